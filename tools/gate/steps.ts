// SPDX-License-Identifier: Apache-2.0
// The steps of `deno task test` and `deno task ok`. They start in list order, so the long ones come first.

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { sharding } from "../../tests/helpers/shard.ts";
import { goProgram } from "../native_programs.ts";
import { runtimeBinary, type RuntimeName, SCRIPT_ARGUMENTS } from "../runtimes.ts";
import { execute } from "./execute.ts";
import { CC, CHROMIUM, ELLE, GIT, GO, NGINX, RCLONE } from "./prerequisites.ts";
import { FAILED, PASSED, type Step } from "./step.ts";
import { passedTests, REPORTS, runSuite, RUNTIMES, type Suite, testFiles } from "./suite.ts";

type Traits = Omit<Step, "name" | "run" | "files">;
type SuiteTraits = Traits & Pick<Suite, "files" | "env">;

const INSTALLED = "install runtimes";
const INSTALLED_OLD = "install the oldest Node";
const BUILT = "build Go programs";
const WITH_GO: Traits = { prerequisites: [GO], needs: [INSTALLED, BUILT] };

/** The CPU load of a step that mostly waits for servers or timers, and of one that waits part of the time. */
const WAITING = 0.35;
const MIXED = 0.6;

/** The nightly run sets `TIKV_MATRIX=full`: it shards nothing between the runtimes, and omits no repetition. */
const IS_NIGHTLY = Deno.env.get("TIKV_MATRIX") === "full";

function shardOf(index: number, count: number = RUNTIMES.length): string {
  return IS_NIGHTLY ? "1/1" : `${index % count + 1}/${count}`;
}

/** A step that is one command. Its output is printed if it fails. */
function command(
  name: string,
  args: readonly string[],
  { runtime = "deno", ...traits }: Traits & { readonly runtime?: RuntimeName } = {},
): Step {
  return {
    name,
    ...traits,
    run: async (print) => {
      const { success, text } = await execute(await runtimeBinary(runtime), args);
      if (!success) print(text);
      return success ? PASSED : FAILED;
    },
  };
}

function suite(title: string, runtime: RuntimeName, { files, env, ...traits }: SuiteTraits): Step {
  const name = `${title} (${runtime})`;
  return {
    name,
    files,
    needs: [INSTALLED],
    ...traits,
    run: (print) => runSuite({ name, runtime, files, env }, print),
  };
}

function everywhere(title: string, traits: SuiteTraits): Step[] {
  return RUNTIMES.map((runtime) => suite(title, runtime, traits));
}

/** A runtime-independent suite. Only the nightly run repeats it in Bun and Node. */
function once(title: string, traits: SuiteTraits): Step[] {
  return IS_NIGHTLY ? everywhere(title, traits) : [suite(title, "deno", traits)];
}

/** Splits a suite that reads `TIKV_SHARD` between the runtimes. */
function sharded(title: string, traits: Omit<SuiteTraits, "env">, runtimes = RUNTIMES): Step[] {
  return (IS_NIGHTLY ? RUNTIMES : runtimes).map((runtime, index) =>
    suite(title, runtime, { ...traits, env: { TIKV_SHARD: shardOf(index, runtimes.length) } })
  );
}

/** The simulations of an overload take about a minute per file, and `execute()` kills a process after 30 minutes. */
const MAX_SIMULATION_FILES = 15;

/** Splits the files of such simulations evenly between as many suites as they need. */
function inParts(title: string, files: readonly string[]): { title: string; files: string[] }[] {
  const count = Math.ceil(files.length / MAX_SIMULATION_FILES);
  return Array.from({ length: count }, (_, index) => {
    const shard = `${index + 1}/${count}`;
    return { title: `${title} ${shard}`, files: files.filter(sharding(shard)) };
  });
}

function install(name: string, runtimes: readonly RuntimeName[]): Step {
  return {
    name,
    isFatal: true,
    run: async () => {
      for (const runtime of runtimes) await runtimeBinary(runtime);
      return PASSED;
    },
  };
}

function demo(runtime: RuntimeName): Step {
  return command(`demo (${runtime})`, [...SCRIPT_ARGUMENTS[runtime], "tools/demo/demo.ts", "src/rpc"], {
    runtime,
    needs: [INSTALLED],
  });
}

function buildGo(): Step {
  return {
    name: BUILT,
    prerequisites: [GO],
    // Without a build cache it takes every core for minutes.
    isAlone: true,
    run: async () => {
      for (const folder of ["tests/interop/go", "tests/checkers/go", "bench/go"]) {
        const program = await goProgram(folder);
        if (program.state === "absent") assert.fail(`Cannot build ${folder}: ${program.reason}`);
      }
      // This check builds Elle. If its module is unavailable, the step that needs it says so.
      if (await CC.isPresent()) await ELLE.isPresent();
      return PASSED;
    },
  };
}

/** Runs last: it needs the names of all tests that have passed. */
function parity(): Step {
  const file = join(REPORTS, "passed.json");
  const check = command("parity", ["task", "parity", "--ran", file], { isAlone: true, prerequisites: [GO] });
  return {
    ...check,
    run: async (print) => {
      await writeFile(file, JSON.stringify([...passedTests]));
      return await check.run(print);
    },
  };
}

function except(files: readonly string[], others: readonly string[]): string[] {
  return files.filter((file) => !others.includes(file));
}

const SWEEPS = testFiles(
  "protocol/txn/commit/commit_faults_test.ts",
  "protocol/txn/commit/resolver_faults_test.ts",
);
const LOCK_SWEEP = testFiles("protocol/txn/locks/lock_faults_test.ts");
const OVERLOAD = testFiles("protocol/overload");
const OWNERSHIP = testFiles("protocol/ownership/buffer_ownership_test.ts");
const MEMORY = testFiles("protocol/client/memory_cost_test.ts");
const SIMULATOR = testFiles("simulation/simulator_test.ts");
const LIST_APPEND = testFiles("checkers/list_append_test.ts");
const JSR_ROUTE = testFiles("pack/jsr_test.ts");
const CLUSTER_TOOL = testFiles("tools/cluster_test.ts");
const BACKUP = testFiles(
  ...["accidents", "alarms", "copies", "files", "gaps", "histories", "outages"].map((what) =>
    `cli/backup/${what}_test.ts`
  ),
);
const CLI_COMMANDS = testFiles("cli/commands");
const SELF_TESTS = testFiles("tools/gate_test.ts", "tools/known_bugs_test.ts");
const HTTP2 = ["calls", "connections", "peers", "tls"].map((what) => `runtime/http2_${what}_test.ts`);
const CONNECT = ["connect", "guard", "dashboard"].map((what) => `contract/${what}_test.ts`);

/** Tests of every layer. As with {@linkcode once}, the slow runtime-independent ones are not repeated. */
function layers(runtime: RuntimeName): Step[] {
  const isWhole = runtime === "deno" || IS_NIGHTLY;
  const contracts = ["1/2", "2/2"].map((shard) =>
    suite(`contract in memory ${shard}`, runtime, {
      files: testFiles("contract/playground_test.ts"),
      env: { TIKV_SHARD: shard },
      load: WAITING,
    })
  );
  const model = suite("simulation", runtime, { files: except(testFiles("simulation"), SIMULATOR) });
  // Bun and Node repeat these between them.
  const overload = inParts("protocol under overload", OVERLOAD)
    .filter(sharding(isWhole ? "1/1" : runtime === "bun" ? "1/2" : "2/2"));
  const elsewhere = [...SWEEPS, ...OVERLOAD, ...OWNERSHIP, ...MEMORY, ...isWhole ? [] : LOCK_SWEEP];
  return [
    suite("runtime", runtime, { files: [...testFiles("runtime"), ...CLI_COMMANDS], load: MIXED }),
    ...overload.map(({ title, files }) => suite(title, runtime, { files })),
    suite("protocol", runtime, { files: except(testFiles("protocol"), elsewhere) }),
    ...isWhole ? [...contracts, model] : [],
    suite("unit", runtime, { files: testFiles("unit", "types") }),
  ];
}

const SOURCES = ["mod.ts", "src/", "gen/mod.ts", "cli/", "tests/", "tools/", "bench/"];

const CHECKS: readonly Step[] = [
  command("types", ["check", "--quiet", ...SOURCES], { isFatal: true }),
  command("format", ["fmt", "--check"], { isFatal: true }),
  command("lint", ["lint"], { isFatal: true }),
  install(INSTALLED, ["bun", "node"]),
  command("API report", ["task", "api", "--check"]),
  // No test starts before the checks above have passed.
  command("manifests", ["run", "-A", "tools/pack/check_manifests.ts"], { isAlone: true }),
];

const QUICK_TESTS: readonly Step[] = [
  ...layers("deno"),
  ...everywhere("smoke", { files: testFiles("compat", ...CONNECT), load: MIXED }),
  suite("gate self-test", "deno", { files: SELF_TESTS }),
  ...RUNTIMES.map(demo),
];

/** What needs only Node and npm. */
export const QUICK_STEPS: readonly Step[] = [...CHECKS, ...QUICK_TESTS];

/** The full gate. */
export const ALL_STEPS: readonly Step[] = [
  ...CHECKS,
  install(INSTALLED_OLD, ["oldestNode"]),
  buildGo(),
  ...QUICK_TESTS,
  ...inParts("admission contract", testFiles("admission")).flatMap(({ title, files }) =>
    once(title, { files })
  ),
  suite("chaos", "deno", { files: testFiles("chaos/data_dir_test.ts"), load: MIXED }),
  ...sharded("contract on ports", { files: testFiles("contract/ports_test.ts"), load: WAITING }),
  suite("contract on 8.5", "deno", { files: testFiles("contract/playground_lts_test.ts"), load: WAITING }),
  suite("connect-node", "node", {
    files: testFiles(...HTTP2, "contract/connect_node_test.ts"),
    env: { TIKV_TRANSPORT: "connect-node" },
    load: MIXED,
  }),
  suite("edge transport", "bun", {
    files: testFiles(
      ...HTTP2.filter((file) => !file.includes("tls")),
      "runtime/http1_call_test.ts",
      "runtime/compression_test.ts",
      "contract/edge_test.ts",
    ),
    env: { TIKV_TRANSPORT: "edge", TIKV_SHARD: shardOf(0) },
    load: MIXED,
  }),
  suite("workerd", "deno", { files: testFiles("edge") }),
  suite("nginx", "deno", { files: testFiles("proxy"), prerequisites: [NGINX], load: MIXED }),
  suite("browser", "deno", { files: testFiles("browser"), prerequisites: [CHROMIUM], load: MIXED }),
  command("known bugs", ["task", "known-bugs", "--jobs", "1"]),
  suite("package", "deno", {
    files: except(testFiles("pack"), JSR_ROUTE),
    needs: [INSTALLED, INSTALLED_OLD],
    prerequisites: [GIT],
  }),
  suite("cluster tool", "deno", { files: CLUSTER_TOOL, load: MIXED }),
  suite("tools", "deno", {
    files: except(testFiles("tools", "cli"), [...SELF_TESTS, ...CLUSTER_TOOL, ...BACKUP, ...CLI_COMMANDS]),
    load: MIXED,
  }),
  suite("backup", "deno", { files: BACKUP, load: WAITING }),
  suite("off-site backup", "deno", { files: testFiles("offsite"), prerequisites: [RCLONE], load: WAITING }),
  suite("integrations", "deno", { files: testFiles("integrations"), load: MIXED }),
  ...RUNTIMES.map((runtime, index) =>
    suite("interop with client-go", runtime, {
      files: testFiles("interop").filter(sharding(shardOf(index))),
      ...WITH_GO,
      load: MIXED,
    })
  ),
  ...everywhere("recipes", { files: testFiles("recipes"), load: WAITING }),
  // Node's test runner tracks every promise, which makes these 70% slower there.
  ...sharded("fault points", { files: SWEEPS }, ["deno", "bun"]),
  ...layers("node"),
  ...layers("bun"),
  command("documentation", ["task", "docs"]),
  command("site", ["task", "site"], { needs: [INSTALLED] }),
  ...once("simulator", { files: SIMULATOR }),
  ...everywhere("buffer ownership", { files: OWNERSHIP }),
  // In a process of its own: garbage of other tests would distort the heap sizes.
  ...everywhere("memory", { files: MEMORY }),
  suite("JSR", "deno", { files: JSR_ROUTE }),
  command("generated code", ["task", "gen", "--check", "gen"], { prerequisites: [GO] }),
  command("protobuf definitions", ["run", "-A", "tools/gen/compare_kvproto.ts"], { prerequisites: [GO] }),
  ...once("Porcupine and replay", { files: except(testFiles("checkers"), LIST_APPEND), ...WITH_GO }),
  ...once("Elle", { files: LIST_APPEND, ...WITH_GO, prerequisites: [GO, CC, ELLE] }),
  suite("benchmark", "deno", { files: testFiles("bench"), ...WITH_GO }),
  command("Deno example", ["task", "--config", "examples/deno-test/deno.json", "test"]),
  // Also tests the task's launcher, and the released alias of `oldestNode`.
  command("demo (oldestNode)", ["task", "demo", "--runtime", "node22", "--", "src/rpc"], {
    needs: [INSTALLED_OLD],
  }),
  parity(),
];
