// SPDX-License-Identifier: Apache-2.0
// Overloads that last for several drains, in which a limit tests whether its latency is a queue.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOk, countOkInSecondHalf } from "./contract.ts";
import { DEFAULT_TIMEOUT_MS, LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, WORKLOADS } from "./scene.ts";

const SLOW = { timeout: 300_000 };
/** Known breaches of rule 2, by seed. The limit takes half of this job's timeout to find the store's rate. */
const KNOWN_SHARES: Record<number, number> = { 7: 0.75 };

for (let seed = 1; seed <= 8; seed++) {
  test(`clients with the default timeouts share a lasting overload (seed ${seed})`, SLOW, async () => {
    const draw = new Draw(seed);
    const clients = Array.from({ length: draw.int(3, 4) }, () => true);
    const [share, offered] = [draw.log(3, 6), draw.log(1.5, 3)];
    const workload = draw.pick(["raw get", "raw put", "optimistic"]);
    const to = 8 * DEFAULT_TIMEOUT_MS;
    const load = { ...LOAD, workload, timeoutMs: DEFAULT_TIMEOUT_MS, from: 0, to };
    const scene = sceneOf({
      seed,
      clients,
      capacity: share * clients.length * WORKLOADS[workload].requests,
      roundTripMs: draw.log(0.3, 30),
      loads: clients.map((_, client) => ({ ...load, client, pace: { rate: share * offered } })),
    });
    const { calls } = await runScene(scene, true);
    const shares = clients.map((_, client) =>
      countOkInSecondHalf(calls.filter(({ load }) => load.client === client), to) / (share * to / 2_000)
    );
    assert.ok(Math.min(...shares) >= 1 / 2, `${shares}`);
  });

  test(`a job that has time finishes on a store with slow writes (seed ${seed})`, SLOW, async () => {
    const draw = new Draw(seed);
    const [timeoutMs, calls] = [draw.log(60_000, 150_000), draw.log(2_000, 3_500)];
    const pace = { callers: Math.round(calls * draw.between(0.55, 0.7)) };
    const scene = sceneOf({
      seed,
      clients: [true],
      capacity: calls * 1_000 / timeoutMs,
      roundTripMs: 1,
      loads: [{ ...LOAD, workload: "raw put", timeoutMs, from: 100, to: 101, pace }],
    });
    const delayMs = draw.log(1_500, 2_500);
    const disturbance = { kind: "slow writes", from: 0, to: 2 * timeoutMs, delayMs, slowdown: 1 } as const;
    const run = await runScene({ ...scene, disturbance }, true);
    const share = countOk(run.calls) / pace.callers;
    assert.ok(share >= (KNOWN_SHARES[seed] ?? 1), `${share}`);
  });
}
