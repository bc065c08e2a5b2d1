// SPDX-License-Identifier: Apache-2.0
// Bursts whose first responses are late, in virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOk } from "../../admission/contract.ts";
import { LOAD, sceneOf } from "../../admission/one_store.ts";
import { runScene } from "../../admission/run.ts";
import { Draw } from "../../admission/scene.ts";
import { countOutcomes, offerLoad } from "../../helpers/offered_load.ts";
import { openWithTurns } from "../../helpers/slow_turns.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };
const TIMEOUT_MS = 1_500;
const WRITES_PER_TIMEOUT = 400;

for (let seed = 1; seed <= 8; seed++) {
  test(`the time that a burst takes to start does not release it (seed ${seed})`, SLOW, () => {
    return withVirtualCluster(async (fixture) => {
      const { clock, cluster } = fixture;
      const draw = new Draw(seed);
      const raftMs = draw.between(3, 10);
      let [busyUntil, freeAt] = [0, 0];
      const turnMs = (): number => Math.max(0.01, busyUntil - clock.now());
      const client = await openWithTurns(fixture, turnMs, { timeoutMs: TIMEOUT_MS });
      const put = (index: number): Promise<void> => client.raw.put(`${index}`, "v");
      cluster.faults.add({ method: "RawPut" }, {
        type: "delay",
        get ms(): number {
          freeAt = Math.max(freeAt, busyUntil, clock.now()) + TIMEOUT_MS / WRITES_PER_TIMEOUT;
          return freeAt + raftMs - clock.now();
        },
      });
      for (let index = 1; index <= 50; index++) await put(-index);
      const busyShare = draw.between(0.04, 0.15);
      busyUntil = clock.now() + TIMEOUT_MS * busyShare;
      const count = WRITES_PER_TIMEOUT * draw.between(1.5, 2.5);
      const { ok = 0, undetermined = 0 } = countOutcomes(
        await offerLoad(fixture, [[count / 0.01, 0.01]], put),
      );
      assert.ok(
        undetermined === 0 && ok >= 0.8 * (1 - busyShare) * WRITES_PER_TIMEOUT,
        JSON.stringify({ ok, undetermined }),
      );
    }, { stores: 1 });
  });

  test(`the responses of a fast region do not pace a burst to a slow one (seed ${seed})`, SLOW, async () => {
    const draw = new Draw(seed);
    const load = { ...LOAD, workload: draw.pick(["raw get", "raw put"]), timeoutMs: 1_000 };
    const loads = [
      { ...load, from: 0, to: 2_000, pace: { rate: 10 } },
      { ...load, region: 1, from: 0, to: 3_000, pace: { rate: draw.log(50, 200) } },
      { ...load, region: 0, from: 2_000, to: 2_010, pace: { rate: draw.log(500, 1_500) / 0.01 } },
    ];
    const { calls } = await runScene({
      ...sceneOf({ seed, roundTripMs: draw.between(30, 80), capacity: 100_000, clients: [true], loads }),
      disturbance: {
        kind: "slow region",
        from: 2_000,
        to: 3_000,
        delayMs: draw.between(550, 680),
        slowdown: 1,
      },
    }, true);
    assert.equal(countOk(calls), calls.length);
  });
}
