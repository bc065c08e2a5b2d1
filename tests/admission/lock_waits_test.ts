// SPDX-License-Identifier: Apache-2.0
// Many transactions wait for one hot key, beside calls on other keys of the same store. Each waiter repeats its lock
// request once a second, and that request spends most of its time outside the store's queue.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOk } from "./contract.ts";
import { DEFAULT_TIMEOUT_MS, LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, type Load, type Scene, type Workload, WORKLOADS } from "./scene.ts";

const SLOW = { timeout: 300_000 };

interface Contention {
  readonly workload: Workload;
  /** The other calls and the waiters, as multiples of the requests that the store serves in a second. */
  readonly offered: number;
  readonly waiters: number;
}

function contendedSceneOf(seed: number, draw: Draw, { workload, offered, waiters }: Contention): Scene {
  const timeoutMs = draw.log(500, 1_500);
  const capacity = draw.log(130, 400) * 1_000 / timeoutMs;
  const rate = capacity / WORKLOADS[workload].requests;
  const [from, to] = [1_000, 5_000 + 2 * timeoutMs];
  const hot = { workload: "hot key", timeoutMs: DEFAULT_TIMEOUT_MS, callbackMs: draw.log(20, 300) } as const;
  const loads: Load[] = [
    { ...LOAD, workload, timeoutMs, role: "before", from: 0, to: from, pace: { rate: rate / 4 } },
    { ...LOAD, workload, timeoutMs, from, to, pace: { rate: rate * offered } },
    { ...LOAD, ...hot, role: "beside", from: 0, to, pace: { callers: Math.round(capacity * waiters) } },
  ];
  return sceneOf({ seed, roundTripMs: timeoutMs * draw.log(0.001, 0.04), capacity, clients: [true], loads });
}

/** The calls on other keys that succeed, as a share of those that succeed without the waiters. */
async function shareBesideWaiters(scene: Scene): Promise<number> {
  const countOthers = async (loads: readonly Load[]): Promise<number> => {
    const { calls } = await runScene({ ...scene, loads }, true);
    return countOk(calls.filter(({ load }) => load.role === "main"));
  };
  return await countOthers(scene.loads) / await countOthers(scene.loads.slice(0, -1));
}

for (let seed = 1; seed <= 16; seed++) {
  test(`lock waiters take only their share of an overloaded store (seed ${seed})`, SLOW, async () => {
    const draw = new Draw(seed * 7_919);
    const waiters = draw.between(0.1, 0.22);
    const contention = { workload: "pessimistic", offered: draw.log(1.5, 3), waiters } as const;
    const share = await shareBesideWaiters(contendedSceneOf(seed, draw, contention));
    assert.ok(share >= 0.85 * (1 - waiters), `share ${share} beside ${waiters} of the capacity`);
  });
}

test("lock waiters that could take the whole store still need a place in the window", SLOW, async () => {
  const shares = [];
  for (let seed = 1; seed <= 8; seed++) {
    const draw = new Draw(seed * 7_919);
    const workload = draw.pick(["raw put", "write"]);
    const contention = { workload, offered: draw.between(0.3, 0.7), waiters: draw.log(1, 2) };
    shares.push(await shareBesideWaiters(contendedSceneOf(seed, draw, contention)));
  }
  assert.ok(shares.reduce((sum, share) => sum + share) / shares.length >= 1 / 3, shares.join(", "));
});
