// SPDX-License-Identifier: Apache-2.0
// What remains of a lock call whose last request was not sent.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fault } from "../../../../src/playground/mod.ts";
import { rejectsKind } from "../../../helpers/error_kind.ts";
import { withVirtualCluster } from "../../../helpers/virtual_cluster.ts";

const PESSIMISTIC = { mode: "pessimistic" } as const;

for (const keys of [["b"], ["a", "b"]]) {
  test(`a fair lock that was granted despite a region error is released (${keys})`, async () => {
    await withVirtualCluster(async ({ client: other, cluster, open, sleep }) => {
      const controller = new AbortController();
      const client = await open({
        observe: (event) => void (event.type === "retry" && controller.abort(new Error("gone"))),
      });
      const holder = await other.begin(PESSIMISTIC);
      await holder.getForUpdate("b");
      holder.put("b", "1");
      const txn = await client.begin(PESSIMISTIC);
      await txn.getForUpdate("primary");
      txn.put("primary", "1");
      // Several keys are first requested together, without a wait.
      cluster.faults.add(
        { method: "KvPessimisticLock", key: "b", skip: keys.length - 1, times: 1 },
        fault.staleCommand({ isExecuted: true }),
      );
      cluster.faults.add({ method: "KVPessimisticRollback" }, fault.delay(500));
      const failure = assert.rejects(txn.batchGetForUpdate(keys, { signal: controller.signal }), /gone/);
      await sleep(100);
      await holder.commit();
      await failure;
      await txn.commit();
      await sleep(2_000);
      for await (const lock of other.locks.scan({})) assert.fail(`${lock.key} is locked`);
    });
  });
}

test("a statement keeps a lock alive that it reuses as its primary after a failed call", async () => {
  await withVirtualCluster(async ({ client, cluster, sleep }) => {
    const txn = await client.begin(PESSIMISTIC);
    let runs = 0;
    await txn.statement(async () => {
      if (++runs === 2) {
        using _ = cluster.faults.add({ method: "KvPessimisticLock" }, fault.serverIsBusy());
        await assert.rejects(txn.getForUpdate("a", { timeoutMs: 100 }));
      }
      await txn.lock(["a"]);
      await txn.get("b");
      if (runs === 1) await client.transaction((other) => other.put("b", "0"));
      txn.put("b", "1");
    }, { current: true });
    assert.equal(runs, 2);
    await sleep(24_000);
    const rival = client.transaction((other) => other.getForUpdate("a", { waitMs: 500 }), PESSIMISTIC);
    await rejectsKind(rival, "lock-wait-timeout");
    await txn.commit();
  });
});
