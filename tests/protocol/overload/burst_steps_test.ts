// SPDX-License-Identifier: Apache-2.0
// A burst of writes that the process starts in steps, on a store whose latency rises as soon as the burst begins.

import assert from "node:assert/strict";
import { test } from "node:test";
import { POLL_TURNS } from "../../../src/async/time/pending_io.ts";
import { kindOf } from "../../../src/errors.ts";
import { Draw } from "../../admission/scene.ts";
import { countOutcomes, offerLoad } from "../../helpers/offered_load.ts";
import { openWithTurns } from "../../helpers/slow_turns.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const CALLS = 24_000;
const SLOW = { timeout: 300_000 };

/** @param share the part of the burst that the store can serve within one timeout */
async function runBurst(seed: number, share: number): Promise<Record<string, number>> {
  const draw = new Draw(seed);
  const timeoutMs = draw.log(500, 2_000);
  const stepMs = timeoutMs * draw.between(0.008, 0.025);
  let outcomes: string[] = [];
  await withVirtualCluster(async (fixture) => {
    const { cluster } = fixture;
    const rate = share * CALLS * 1_000 / timeoutMs;
    for (const { id } of cluster.stores()) {
      cluster.setStoreCapacity(id, { serviceMs: 1_000 / rate, concurrency: 1 });
    }
    // A step takes as many turns as the runtime needs to read its sockets.
    const client = await openWithTurns(fixture, stepMs / POLL_TURNS, { timeoutMs });
    const put = (index: number) => client.raw.put(`key/${index}`, "value");
    await offerLoad(fixture, [[700_000 / timeoutMs, timeoutMs / 1_000]], put);
    cluster.faults.add({ method: "RawPut" }, { type: "delay", ms: timeoutMs * draw.between(0.08, 0.11) });
    const calls = Array.from({ length: CALLS }, (_, index) => put(index).then(() => "ok", kindOf));
    outcomes = await Promise.all(calls);
  });
  return countOutcomes(outcomes.map((outcome) => ({ outcome })));
}

// In these scenes, the lane's queue is empty between two steps. Some others, such as seed 1 at a share of 0.35, still
// send the whole burst; see "Where it falls short" in the manual.
for (const [seed, share] of [[2, 0.55], [4, 0.55], [5, 0.35]] as const) {
  test(`seed ${seed}: the later steps of a burst wait for room in the window`, SLOW, async () => {
    const { ok = 0, overloaded = 0, ...others } = await runBurst(seed, share);
    assert.deepEqual(others, {});
    assert.ok(ok >= 0.95 * share * CALLS, `${ok} calls succeed, and ${overloaded} are rejected`);
  });

  test(`seed ${seed}: a burst that has time finishes although its steps wait`, SLOW, async () => {
    assert.deepEqual(await runBurst(seed, 1.5), { ok: CALLS });
  });
}
