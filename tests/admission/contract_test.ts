// SPDX-License-Identifier: Apache-2.0
// Runs a fixed sample of scenes with admission control on and off. `main.ts` runs any others.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOk, findBreaches, servedRequests } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { drawScene, type Workload, WORKLOADS } from "./scene.ts";
import { describeComparison } from "./timeline.ts";

const SLOW = { timeout: 300_000 };
const SEEDS = 16;
/** The first scenes with calls that span stores. */
const SPANNING_SEEDS = [500001, 500002, 500003, 500004, 500005];
/** Scenes that each showed a fault of an earlier design. */
const REGRESSIONS = [
  // A burst that exceeded the attempt timeout was sent twice, so the job ran out of time.
  10271,
  // A burst after a blocked event loop limited the window of a store without a queue.
  10476,
  // Callers that need 88% of their timeout were shed.
  10008,
  // A rate that was underestimated at first left the store to a neighbor.
  11498,
  // The backlog of a frozen store was held after it had thawed.
  5146,
  // A limit outlasted a latency step, slow scans, and a freeze.
  6205,
  6207,
  5890,
  // The first response of a slow store released the whole burst.
  110099,
  // The short timeout of the "high" calls was ignored during an overload.
  110164,
  // The rollbacks of failed transactions raised the budget, so that more transactions failed.
  100039,
  // A write latency that kept changing limited an idle store.
  100134,
  // The requests on a distant link were taken for a queue when the writes slowed down.
  150117,
  // A call was rejected during a short latency step.
  150008,
  // Fewer calls of a frozen store's backlog completed than with admission control off.
  150257,
  // The whole backlog was sent after a silence, and after a small limit whose requests had all timed out.
  1071,
  1120,
  // The first burst of a distant client waited, although no response could arrive in that time.
  1613,
  2870,
  // Callers that need most of their timeout were limited at their start, and shed from then on.
  450231,
  450363,
  450460,
  // The batches in which a slow link delivered timestamps made an unchanged load look like a surge.
  450430,
  // Transactions had a longer budget under a limit, although none of their requests was faster than the others.
  480115,
  // The heartbeats of the waiting commits took the whole store.
  490298,
  // A "high" call was rejected because of the latency of a queue that a new limit had already drained.
  550277,
  1364,
  5532,
];
/** The rules that a scene still breaks at the start of its overload; see "Where it falls short" in the manual. */
const KNOWN_MISSES: Record<number, number[]> = { 5: [4, 5], 10: [4, 5], 1120: [5] };
/** The undetermined calls of the scenes that miss only that part of rule 4. */
const KNOWN_UNDETERMINED: Record<number, number> = { 6: 3 };

for (
  const seed of [...Array.from({ length: SEEDS }, (_, index) => index + 1), ...SPANNING_SEEDS, ...REGRESSIONS]
) {
  const scene = drawScene(seed);
  test(`scene ${seed} (${scene.theme}) keeps the contract`, SLOW, async () => {
    const comparison = { scene, on: await runScene(scene, true), off: await runScene(scene, false) };
    const undetermined = comparison.on.calls.filter(({ outcome }) => outcome === "undetermined").length;
    const isKnown = undetermined <= (KNOWN_UNDETERMINED[seed] ?? 0);
    const breaches = findBreaches(comparison).filter(({ rule, message }) =>
      !KNOWN_MISSES[seed]?.includes(rule) && !(isKnown && message.endsWith("are undetermined"))
    );
    assert.deepEqual(breaches, [], `${JSON.stringify(breaches)}\n${describeComparison(comparison)}`);
  });
}

test("a limit does not reject half of a job whose writes find no queue", SLOW, async () => {
  const { calls } = await runScene(drawScene(450498), true);
  // The scene still breaks rules 1 and 2; see "Where it falls short" in the manual.
  assert.ok(countOk(calls) >= 0.9 * calls.length, `${countOk(calls)} of ${calls.length}`);
});

test("the checker finds harm, and a collapse", SLOW, async () => {
  const scene = drawScene(1);
  const [on, off] = [await runScene(scene, true), await runScene(scene, false)];
  const rules = new Set(findBreaches({ scene, on: off, off: on }).map(({ rule }) => rule));
  assert.ok(rules.has(1) && rules.has(4), `${[...rules]}`);
});

test("the checker's capacity is the rate of a closed loop", SLOW, async () => {
  for (const workload of Object.keys(WORKLOADS).filter((name) => name !== "hot key") as Workload[]) {
    for (const valueBytes of [20, 20_000]) {
      const load = {
        ...LOAD,
        workload,
        valueBytes,
        timeoutMs: 20_000,
        from: 0,
        to: 8_000,
        pace: { callers: 4 },
      };
      const scene = sceneOf({ seed: 1, capacity: 100, roundTripMs: 1, clients: [false], loads: [load] });
      const goodput = servedRequests(scene, (await runScene(scene, false)).calls) / scene.capacity;
      assert.ok(Math.abs(goodput - 1) < 0.1, `${workload} with ${valueBytes} bytes: ${goodput}`);
    }
  }
});
