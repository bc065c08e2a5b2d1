// SPDX-License-Identifier: Apache-2.0
// What admission control has learned must not outlast its cause. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOutcomes, offerLoad, WORKLOADS } from "../../helpers/offered_load.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };
const SMALL_STORE = { stores: 1, storeCapacity: { serviceMs: 20, concurrency: 4 } };

test("writes succeed again after a store's latency has exceeded their timeout", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const { cluster } = fixture;
    const client = await fixture.open({ timeoutMs: 1_000 });
    const put = (index: number) => client.raw.put(`${index}`, "value");
    const id = cluster.stores()[0]?.id ?? 0n;
    await offerLoad(fixture, [[50, 1]], put);
    cluster.setStoreCapacity(id, { serviceMs: 1_500, concurrency: 1 });
    let isRunning = true;
    const steady = (async () => {
      for (await fixture.sleep(1_000); isRunning; await fixture.sleep(20)) put(0).catch(() => {});
    })();
    await Promise.allSettled(
      Array.from(
        { length: 10 },
        (_, index) => client.raw.put(`long/${index}`, "value", { timeoutMs: 200_000 }),
      ),
    );
    cluster.setStoreCapacity(id, SMALL_STORE.storeCapacity);
    await fixture.sleep(3_000);
    isRunning = false;
    assert.deepEqual(countOutcomes(await offerLoad(fixture, [[50, 2]], put)), { ok: 100 });
    await steady;
  }, SMALL_STORE);
});

test("an earlier long transaction does not make a job's short ones look late", SLOW, async () => {
  await withVirtualCluster(async ({ open, sleep }) => {
    const client = await open({ timeoutMs: 5_000 });
    await client.transaction(async (txn) => {
      for (let row = 0; row < 100; row++) await txn.get(`${row}`);
    });
    await sleep(5_000);
    const { run } = WORKLOADS["optimistic transactions"];
    const results = await Promise.allSettled(Array.from({ length: 450 }, (_, index) => run(client, index)));
    assert.equal(results.filter(({ status }) => status === "rejected").length, 0);
  }, SMALL_STORE);
});
