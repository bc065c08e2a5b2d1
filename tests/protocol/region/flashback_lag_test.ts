// SPDX-License-Identifier: Apache-2.0
// A peer returns FlashbackInProgress until it has applied the end of the flashback.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../../mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const CALLS: Record<string, (client: Client) => Promise<unknown>> = {
  KvGet: async (client) => await (await client.snapshot()).get("k"),
  KvPrewrite: (client) => client.transaction((txn) => txn.put("k", "2")),
  KvScanLock: async (client) => await client.gc(await client.pd.timestamp(), { waitMs: 0 }),
};

for (const [method, call] of Object.entries(CALLS)) {
  test(`${method} succeeds once a new leader has applied the end of a flashback`, () =>
    withVirtualCluster(async ({ cluster, client, clock }) => {
      const storeId = (await client.pd.region("k"))?.leader?.storeId;
      const rule = cluster.faults.add({ method, storeId }, fault.flashbackInProgress());
      clock.timer(500, () => rule.remove());
      await call(client);
      assert.ok(rule.hits > 1);
    }, { dataMode: "txn" }));

  test(`${method} finds the leader if the cached one is a follower that lags in a flashback`, () =>
    withVirtualCluster(async ({ cluster, client }) => {
      await call(client);
      const storeId = (await client.pd.region("k"))?.leader?.storeId;
      await cluster.transferLeader(
        "k",
        cluster.stores().find(({ id }) => id !== storeId)?.id ?? assert.fail(),
      );
      const rule = cluster.faults.add({ method, storeId }, fault.flashbackInProgress());
      await call(client);
      assert.ok(rule.hits > 0);
    }, { dataMode: "txn" }));

  test(`${method} fails within two seconds and six requests during a flashback`, () =>
    withVirtualCluster(async ({ cluster, client, clock }) => {
      const rule = cluster.faults.add({ method }, fault.flashbackInProgress());
      const startedAt = clock.now();
      await assert.rejects(call(client), { kind: "region-unavailable", message: /a flashback has closed/ });
      assert.ok(clock.now() - startedAt < 2_000);
      assert.equal(rule.hits, 6);
    }, { dataMode: "txn" }));
}
