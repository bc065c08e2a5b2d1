// SPDX-License-Identifier: Apache-2.0
// A lock request is awaited beyond its timeout, and may be waiting for a lock. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../../mod.ts";
import { Draw } from "../../admission/scene.ts";
import { countOutcomes, offerLoad, recoverySeconds } from "../../helpers/offered_load.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };
const STORE = { stores: 1, storeCapacity: { serviceMs: 10, concurrency: 2 } };

function update(client: Client, key: string, timeoutMs: number): Promise<void> {
  return client.transaction(async (txn) => {
    await txn.getForUpdate(key);
    txn.put(key, "value");
  }, { mode: "pessimistic", timeoutMs });
}

for (let seed = 1; seed <= 6; seed++) {
  test(`pessimistic transactions do not pile up in a frozen store (seed ${seed})`, SLOW, async () => {
    const draw = new Draw(seed);
    const [rate, timeoutMs, frozenMs] = [
      draw.between(30, 55),
      draw.log(500, 1_500),
      draw.between(4_000, 6_000),
    ];
    await withVirtualCluster(async (fixture) => {
      const { cluster, sleep } = fixture;
      const { address } = cluster.stores()[0] ?? assert.fail();
      const client = fixture.client.with({ timeoutMs });
      const load = offerLoad(fixture, [[rate, 20]], (index) => update(client, `${index}`, timeoutMs));
      await sleep(3_000);
      cluster.network.setLink(address, "silent");
      await sleep(frozenMs);
      cluster.network.setLink(address, "up");
      const seconds = recoverySeconds(await load, 3 + frozenMs / 1_000);
      assert.ok(seconds <= 3, `${seconds} s`);
    }, STORE);
  });
}

test("transactions that time out while they wait for a lock do not hold up others", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    await using holder = await (await fixture.open()).begin({ mode: "pessimistic" });
    await holder.getForUpdate("held");
    const [waiters, others] = await Promise.all([
      offerLoad(fixture, [[50, 8]], () => update(fixture.client, "held", 300)),
      offerLoad(fixture, [[2, 8]], (index) => update(fixture.client, `${index}`, 300)),
    ]);
    assert.deepEqual(countOutcomes(waiters), { timeout: waiters.length });
    assert.deepEqual(countOutcomes(others), { ok: others.length });
  }, { stores: 1 });
});
