// SPDX-License-Identifier: Apache-2.0
// Negative controls: each gate check fails on the fault it targets.

import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { test } from "node:test";
import { syncFolder } from "../../tools/api/main.ts";
import { tikvSteps, upgradeStep } from "../../tools/gate/cluster_steps.ts";
import { execute } from "../../tools/gate/execute.ts";
import {
  FAILED,
  finalReport,
  type Outcome,
  PASSED,
  runSteps,
  selectSteps,
  type Step,
  sum,
} from "../../tools/gate/step.ts";
import { ALL_STEPS, QUICK_STEPS } from "../../tools/gate/steps.ts";
import { runSuite, RUNTIMES, testFiles } from "../../tools/gate/suite.ts";
import type { RuntimeName } from "../../tools/runtimes.ts";
import { sharding } from "../helpers/shard.ts";
import { temporaryFiles } from "../helpers/command_line.ts";

async function runCode(runtime: RuntimeName, code: string): Promise<Outcome & { output: string }> {
  await using path = await temporaryFiles();
  const file = path("control.mjs");
  await writeFile(file, `import { test } from "node:test"; import net from "node:net"; ${code}`);
  let output = "";
  const outcome = await runSuite({ name: "control", runtime, files: [file] }, (text) => output += text);
  return { ...outcome, output };
}

test("every test file belongs to a step of the gate or of `deno task cluster`", () => {
  const binaries = { pd: "pd-server", store: "tikv-server" };
  const all = [
    ...ALL_STEPS,
    ...tikvSteps(() => Promise.resolve(binaries), { isLong: false }),
    upgradeStep(binaries, binaries),
  ];
  const orphans = (steps: readonly Step[]) =>
    testFiles(".").filter((file) => !steps.some(({ files }) => files?.includes(file)));
  assert.deepEqual(orphans(all), []);
  assert.deepEqual(orphans(all.filter(({ name }) => !name.startsWith("nginx"))), testFiles("proxy"));
  assert.throws(() => testFiles("no-such-folder"), /ENOENT/);
  assert.throws(() => selectSteps(ALL_STEPS, "unit,typo"), /Unknown step "typo"/);
});

test("the overload simulations are split, so that adding files does not make a process time out", () => {
  const rows = [["admission", /\(deno\)$/], ["protocol/overload", /\(deno\)$/], [
    "protocol/overload",
    /\((bun|node)\)$/,
  ]] as const;
  for (const [folder, runtimes] of rows) {
    const all = testFiles(folder);
    const parts = ALL_STEPS.filter(({ name }) => runtimes.test(name))
      .map(({ files = [] }) => files).filter((files) => files.some((file) => all.includes(file)));
    // The nightly run repeats them in more runtimes.
    assert.deepEqual([...new Set(parts.flat())].sort(), all);
    assert.ok(parts.every(({ length }) => length <= 15), `${folder}, ${runtimes}`);
  }
});

test("the nightly run uses every runtime for the suites that the gate runs in only one or two", async () => {
  const args = ["run", "-A", "tools/gate/main.ts", "--full", "--list"];
  const { text } = await execute(Deno.execPath(), args, { env: { TIKV_MATRIX: "full" } });
  const shardTitles = ["contract in memory 1/2", "contract in memory 2/2"];
  const checkers = ["Porcupine and replay", "Elle"];
  const overload = ["protocol under overload 1/2", "protocol under overload 2/2"];
  for (const title of [...shardTitles, ...overload, "simulation", "simulator", "fault points", ...checkers]) {
    for (const runtime of RUNTIMES) {
      assert.ok(text.includes(`\n${title} (${runtime})`), `${title}, ${runtime}`);
    }
  }
});

test("the quick steps have no prerequisites", () => {
  assert.deepEqual(QUICK_STEPS.flatMap(({ prerequisites }) => prerequisites ?? []), []);
});

test("a step with a missing prerequisite is skipped with an installation hint, or fails if the prerequisite is required", async () => {
  const prerequisites = [{ name: "go", remedy: "install Go", isPresent: () => Promise.resolve(false) }];
  const steps = [{ name: "interop", prerequisites, run: () => Promise.resolve(PASSED) }];
  let output = "";
  const log = (text: string) => output += text;
  assert.deepEqual(await runSteps(steps, { log }), {
    passed: 0,
    failed: 0,
    skipped: 1,
    skips: ["interop: needs go; install Go"],
  });
  assert.match(output, /interop.*\n.*skipped: needs go; install Go/);
  assert.deepEqual(await runSteps(steps, { log, required: ["go"] }), FAILED);
});

test("a skipped step says why its prerequisite is missing, and a check that throws fails the step", async () => {
  const elle = { name: "elle", remedy: "retry", reason: () => Promise.resolve("no module") };
  let output = "";
  const run = (isPresent: () => Promise<boolean>) =>
    runSteps([{ name: "a", prerequisites: [{ ...elle, isPresent }], run: () => Promise.resolve(PASSED) }], {
      log: (text) => output += text,
    });
  assert.equal((await run(() => Promise.resolve(false))).skipped, 1);
  assert.match(output, /skipped: needs elle \(no module\); retry/);
  assert.deepEqual(await run(() => Promise.reject(new Error("syntax error"))), FAILED);
});

test("the last lines of a run name each skipped step and test, and end with the counts", async () => {
  const prerequisites = [{ name: "go", remedy: "install Go", isPresent: () => Promise.resolve(false) }];
  const unit = () => runCode("deno", `test("good", () => {}); test.skip("later", () => {});`);
  const quick = await runSteps([{ name: "unit", run: unit }], { log: () => {} });
  const remaining = await runSteps([{ name: "interop", prerequisites, run: unit }], { log: () => {} });
  assert.deepEqual(finalReport(sum([quick, remaining])).split("\n"), [
    'Skipped unit: the test "later": no reason given; use testUnless()',
    "Skipped interop: needs go; install Go",
    "1 passed, 0 failed, 2 skipped",
  ]);
});

for (const runtime of RUNTIMES) {
  test(`a skipped test is reported with its reason (${runtime})`, async () => {
    const { passed, skips } = await runCode(
      runtime,
      `import { testUnless } from "${import.meta.resolve("../helpers/skip.ts")}";
      testUnless(false)("good", () => {});
      testUnless("Go (1.26) is missing")("later", () => bad());`,
    );
    assert.deepEqual({ passed, skips }, { passed: 1, skips: ['the test "later": Go (1.26) is missing'] });
  });
}

test("the output of a failed step is repeated at the end", async () => {
  const fail = (print: (text: string) => void) => Promise.resolve(FAILED).finally(() => print("the cause"));
  const steps = [{ name: "a", run: fail }, { name: "b", needs: ["a"], run: () => Promise.resolve(PASSED) }];
  let output = "";
  await runSteps(steps, { log: (text) => output += `${text}\n` });
  assert.match(output, /== b: 1 passed.*\n\nFailures:\n== a: .*\nthe cause\n\nRan 2 of 2 steps/);
});

for (const failingStep of ["format", "lint", "types"]) {
  test(`no test starts after the ${failingStep} step fails`, async () => {
    const started: Step[] = [];
    const steps = QUICK_STEPS.map((step) => ({
      ...step,
      run: () => {
        started.push(step);
        return Promise.resolve(step.name === failingStep ? FAILED : PASSED);
      },
    }));
    assert.equal((await runSteps(steps, { log: () => {} })).failed, 1);
    assert.deepEqual(started.filter(({ files }) => files !== undefined), []);
  });
}

test("shards cover each test exactly once", () => {
  const tests = [0, 1, 2, 3, 4, 5, 6];
  assert.deepEqual(["1/3", "2/3", "3/3"].flatMap((shard) => tests.filter(sharding(shard))).sort(), tests);
  for (const shard of ["0/3", "4/3", "2"]) assert.throws(() => sharding(shard), RangeError);
});

test("checking the API report finds drift without rewriting the report", async () => {
  await using path = await temporaryFiles();
  const report = new Map([["a.d.ts", "a"], ["b.d.ts", "b"]]);
  await syncFolder(path(""), report, { check: false });
  assert.deepEqual(await syncFolder(path(""), report, { check: true }), []);
  const drifted = new Map([["a.d.ts", "a, new"], ["c.d.ts", "c"]]);
  await assert.rejects(syncFolder(path(""), drifted, { check: true }), /a\.d\.ts, b\.d\.ts, c\.d\.ts/);
  assert.equal(await readFile(path("a.d.ts"), "utf8"), "a");
});

for (const runtime of RUNTIMES) {
  test(`a suite fails if a test fails, the process crashes, or all tests are skipped (${runtime})`, async () => {
    const passingTest = `test("good", () => {});`;
    assert.equal((await runCode(runtime, passingTest)).failed, 0);
    for (
      const code of [
        `${passingTest} test("bad", () => bad());`,
        `${passingTest} bad();`,
        `test.skip("skip", () => {});`,
      ]
    ) {
      assert.ok((await runCode(runtime, code)).failed > 0, code);
    }
  });
}

for (const runtime of ["deno", "node"] as const) {
  test(`a test that leaks a timer or a server fails (${runtime})`, async () => {
    const { passed, failed, output } = await runCode(
      runtime,
      `let timer, server;
      test("timer", () => { timer = setInterval(() => {}, 1000); });
      test("server", () => new Promise((resolve) => server = net.createServer().listen(0, "127.0.0.1", resolve)));
      test("cleanup", () => { clearInterval(timer); server.close(); });`,
    );
    assert.deepEqual({ passed, failed }, { passed: 3, failed: 1 }, output);
    assert.match(output, /"timer" leaked: Timeout/);
    if (runtime === "node") assert.match(output, /"server" leaked: TCPServerWrap/);
  });
}
