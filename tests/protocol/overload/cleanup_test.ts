// SPDX-License-Identifier: Apache-2.0
// The cleanup of calls that an overload has failed adds to that overload. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

test("a lock request that expires in the store's queue gets one rollback record", async () => {
  await withVirtualCluster(async ({ cluster, open, sleep }) => {
    const client = await open({ admissionControl: false, timeoutMs: 1_000 });
    let records = 0;
    cluster.setStoreCapacity(cluster.stores()[0]?.id ?? 0n, {
      serviceMs: ({ method }) => {
        if (method === "KvCheckSecondaryLocks") records++;
        return method === "KvPessimisticLock" ? 1_500 : 10;
      },
    });
    const keys = Array.from({ length: 10 }, (_, index) => `${index}`);
    await Promise.all(
      keys.map((key) =>
        assert.rejects(client.transaction((txn) => txn.getForUpdate(key), { mode: "pessimistic" }), {
          kind: "timeout",
        })
      ),
    );
    await sleep(5_000);
    assert.equal(records, keys.length);
  }, { stores: 1 });
});
