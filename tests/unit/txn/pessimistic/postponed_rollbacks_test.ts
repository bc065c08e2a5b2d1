// SPDX-License-Identifier: Apache-2.0
// The rollback of a key whose lock request still waits in the store. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client, Transaction } from "../../../../mod.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { rejectsKind } from "../../../helpers/error_kind.ts";
import { type VirtualCluster, withVirtualCluster } from "../../../helpers/virtual_cluster.ts";

const PESSIMISTIC = { mode: "pessimistic" } as const;

async function lockedKeys({ client }: VirtualCluster): Promise<string[]> {
  return await Array.fromAsync(client.locks.scan({}), ({ key }) => new TextDecoder().decode(key));
}

async function abortLock({ sleep }: VirtualCluster, txn: Transaction): Promise<void> {
  const controller = new AbortController();
  const failure = assert.rejects(txn.getForUpdate("hot", { signal: controller.signal }), /gone/);
  await sleep(100);
  controller.abort(new Error("gone"));
  await failure;
}

/** Each abandons a request for "hot" after 100 ms, and returns its transaction if that is still open. */
const WAITERS: Record<string, (fixture: VirtualCluster, client: Client) => Promise<Transaction | void>> = {
  "times out": async (_, client) => {
    const options = { ...PESSIMISTIC, timeoutMs: 100 };
    await rejectsKind(client.transaction((txn) => txn.getForUpdate("hot"), options), "timeout");
  },
  "continues": async (fixture, client) => {
    const txn = await client.begin(PESSIMISTIC);
    await abortLock(fixture, txn);
    return txn;
  },
  "commits": async (fixture, client) => {
    const txn = await client.begin(PESSIMISTIC);
    await abortLock(fixture, txn);
    txn.put("other", "value");
    await txn.commit();
  },
};

for (const [name, abandon] of Object.entries(WAITERS)) {
  for (const heldMs of [300, 3_000]) {
    test(`a waiter that ${name} sends one rollback, after its response (held for ${heldMs} ms)`, async () => {
      await withVirtualCluster(async (fixture) => {
        let rollbacks = 0;
        const client = await fixture.open({
          interceptors: [(call, next) => {
            if (call.method === "KVPessimisticRollback") rollbacks++;
            return next(call);
          }],
        });
        const holder = await fixture.client.begin(PESSIMISTIC);
        await holder.getForUpdate("hot");
        holder.put("hot", "value");
        const txn = await abandon(fixture, client);
        await fixture.sleep(100);
        assert.equal(rollbacks, 0);
        await fixture.sleep(heldMs);
        await holder.commit();
        await fixture.sleep(100);
        assert.deepEqual(await lockedKeys(fixture), []);
        await fixture.sleep(30_000);
        assert.equal(rollbacks, 1);
        await txn?.rollback();
      });
    });
  }

  test(`a waiter that ${name} releases a lock whose response is lost`, async () => {
    await withVirtualCluster(async (fixture) => {
      fixture.cluster.faults.add({ method: "KvPessimisticLock", times: 1 }, fault.dropResponse());
      const txn = await abandon(fixture, fixture.client);
      await fixture.sleep(1_100);
      assert.deepEqual(await lockedKeys(fixture), []);
      await txn?.rollback();
    });
  });

  test(`a waiter that ${name} releases such a lock when its client closes`, async () => {
    await withVirtualCluster(async (fixture) => {
      const client = await fixture.open();
      fixture.cluster.faults.add({ method: "KvPessimisticLock", times: 1 }, fault.dropResponse());
      await abandon(fixture, client);
      await client.close({ timeoutMs: 200 });
      assert.deepEqual(await lockedKeys(fixture), []);
    });
  });
}

test("a transaction that times out releases its other locks immediately", async () => {
  await withVirtualCluster(async (fixture) => {
    await using holder = await fixture.client.begin(PESSIMISTIC);
    await holder.getForUpdate("hot");
    const waiter = fixture.client.transaction(async (txn) => {
      await txn.getForUpdate("other");
      await txn.getForUpdate("hot");
    }, { ...PESSIMISTIC, timeoutMs: 100 });
    await rejectsKind(waiter, "timeout");
    await fixture.sleep(50);
    assert.deepEqual(await lockedKeys(fixture), ["hot"]);
  });
});

test("a postponed rollback spares a lock that the transaction has acquired since", async () => {
  await withVirtualCluster(async (fixture) => {
    fixture.cluster.faults.add({ method: "KvPessimisticLock", times: 1 }, fault.dropResponse());
    const txn = await fixture.client.begin(PESSIMISTIC);
    await abortLock(fixture, txn);
    await txn.getForUpdate("hot");
    await fixture.sleep(3_000);
    assert.deepEqual(await lockedKeys(fixture), ["hot"]);
    txn.put("hot", "value");
    await txn.commit();
  });
});

test("the rollback of such a lock is not postponed", async () => {
  await withVirtualCluster(async (fixture) => {
    fixture.cluster.faults.add({ method: "KvPessimisticLock", times: 1 }, fault.dropResponse());
    const waiter = fixture.client.transaction(async (txn) => {
      await abortLock(fixture, txn);
      await txn.getForUpdate("hot");
      await fixture.sleep(1_000);
    }, { ...PESSIMISTIC, timeoutMs: 700 });
    await rejectsKind(waiter, "timeout");
    await fixture.sleep(50);
    assert.deepEqual(await lockedKeys(fixture), []);
  });
});
