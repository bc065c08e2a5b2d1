// SPDX-License-Identifier: Apache-2.0
// An overload in which some requests fail without waiting in the store's queue. TiKV rejects an invalid raw request
// before it queues, and a read that meets a lock in memory skips the read quota.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOutcomes, goodput, offerLoad } from "../helpers/offered_load.ts";
import { withVirtualCluster } from "../helpers/virtual_cluster.ts";
import { Draw } from "./scene.ts";

const SLOW = { timeout: 300_000 };
const TIMEOUTS = 12;

for (let seed = 1; seed <= 8; seed++) {
  test(`requests that fail at once do not hide an overload (seed ${seed})`, SLOW, async () => {
    const draw = new Draw(seed * 7_919);
    const timeoutMs = draw.log(600, 3_000);
    const capacity = draw.log(60, 150) * 1_000 / timeoutMs;
    const rate = capacity * draw.log(2, 5);
    const seconds = TIMEOUTS * timeoutMs / 1_000;
    const isWrite = draw.chance(0.5);
    await withVirtualCluster(async (fixture) => {
      const { raw } = await fixture.open({ dataMode: "raw", timeoutMs });
      fixture.cluster.faults.add({ method: ["RawGet", "RawPut"] }, {
        type: "delay",
        ms: timeoutMs * draw.log(0.001, 0.1),
      });
      fixture.cluster.faults.add({ key: "bad" }, { type: "request-error", message: "invalid request" });
      const call = (key: string): Promise<unknown> => isWrite ? raw.put(key, "1") : raw.get(key);
      const [calls] = await Promise.all([
        offerLoad(fixture, [[rate, seconds]], (index) => call(`${index}`)),
        offerLoad(fixture, [[rate * draw.log(0.03, 0.6), seconds]], () => call("bad")),
      ]);
      const later = calls.filter(({ startedAt }) => startedAt > seconds * 1_000 / 2);
      assert.equal(countOutcomes(later).undetermined, undefined);
      const share = goodput(calls, seconds / 2, seconds) / capacity;
      assert.ok(share >= 0.8, `goodput is ${share}`);
    }, { stores: 1, storeCapacity: { serviceMs: 1_000 / capacity } });
  });
}
