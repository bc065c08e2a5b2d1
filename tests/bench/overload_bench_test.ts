// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { startCluster } from "../../bench/overload/cluster.ts";
import { offerLoad, summarize } from "../../bench/overload/open_loop.ts";
import { LoadClient, subjectsOf } from "../../bench/overload/subjects.ts";
import { ManualClock } from "../../src/testing/mod.ts";
import { execute } from "../../tools/gate/execute.ts";

test("the overload benchmark prints a row and plots a line for this client, on and off, and for client-go", async () => {
  const folder = mkdtempSync(join(tmpdir(), "overload-"));
  try {
    const file = join(folder, "plot.svg");
    const { success, text } = await execute(Deno.execPath(), [
      ...["run", "-A", "bench/overload/overload_bench.ts", "--playground", "--stores", "3", "--plot", file],
      ...["--clients", "bun,go", "--loads", "0.5,2", "--seconds", "0.2", "--recovery-seconds", "0.3"],
      ...["--timeout-ms", "30000"],
    ]);
    assert.ok(success, text);
    assert.equal(text.match(/^\| 3 \| (Bun|Bun, off|client-go) \|/gm)?.length, 6, text);
    assert.equal(readFileSync(file, "utf8").match(/<polyline points="\d+,\d+ \d+,\d+"/g)?.length, 3);
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test("the timeout applies to the offered load, and does not lower the measured capacity", async () => {
  // This store takes 10 ms for each request.
  await using cluster = await startCluster({ stores: 1, dataMode: "raw", isEmulated: true });
  for (const subject of await subjectsOf("bun")) {
    await using client = new LoadClient(subject, { workload: "raw-get", pd: cluster.pd, timeoutMs: 1 });
    assert.ok(await client.closedLoopRate(16, 100) > 0, subject.name);
    const { samples } = await client.offer([{ rate: 10, ms: 100 }]);
    assert.ok(samples.every(({ outcome }) => outcome !== "ok"), subject.name);
  }
});

test("an open loop keeps its rate while calls are pending, and the summary finds the recovery", async () => {
  const clock = new ManualClock(0);
  const call = (): Promise<void> => {
    const isLost = clock.now() >= 1_500 && clock.now() <= 2_400;
    return new Promise((resolve, reject) =>
      clock.timer(1_000, () => isLost ? reject({ kind: "undetermined" }) : resolve())
    );
  };
  const phases = [{ rate: 100, ms: 2_000 }, { rate: 10, ms: 2_000 }];
  const samples = await clock.run(offerLoad(clock, { phases, call }));
  assert.equal(samples.length, 220);
  const summary = summarize(samples, { overloadMs: 2_000, totalMs: 4_000 });
  assert.deepEqual(summary, { goodput: 100, undetermined: 55 / 220, recoveryMs: 400 });
  assert.equal(summarize(samples, { overloadMs: 2_000, totalMs: 2_500 }).recoveryMs, Infinity);
});
