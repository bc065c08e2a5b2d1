// SPDX-License-Identifier: Apache-2.0
// `keyHistory()`: the MVCC versions and the lock of a key.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Rpc, type Transaction } from "../../../mod.ts";
import { EMPTY } from "../../../src/bytes/concat.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { fault } from "../../../src/playground/mod.ts";
import { hasKind } from "../../helpers/error_kind.ts";
import { startClientFixture } from "./client_fixture.ts";

for (const apiVersion of [1, 2] as const) {
  test(`[TXN-188] keyHistory() returns every version, newest first (API version ${apiVersion})`, async () => {
    await using fixture = await startClientFixture({}, { stores: 1, apiVersion });
    const { client, run } = fixture;
    const expectedVersions: unknown[] = [];
    const write = async (
      kind: string,
      work: (txn: Transaction) => Promise<void> | void,
      value?: Uint8Array,
    ): Promise<void> => {
      const txn = await run(client.begin({ mode: "pessimistic" }));
      await run(Promise.resolve(work(txn)));
      const { commitTs } = await run(txn.commit());
      expectedVersions.unshift({ kind, startTs: txn.startTs, commitTs, value });
    };
    // A long value goes to the default CF instead of the write record.
    for (const value of [Uint8Array.of(1), new Uint8Array(1_000).fill(7)]) {
      await write("put", (txn) => txn.put("k", value), value);
    }
    await write("delete", (txn) => txn.delete("k"));
    await write("lock", async (txn) => {
      await txn.lock(["k"]);
      txn.put("other", "1");
    });
    const { versions, lock } = await run(client.keyHistory("k"));
    assert.deepEqual(versions.map((version) => ({ ...version })), expectedVersions);
    assert.equal(lock, undefined);
    assert.deepEqual({ ...await run(client.keyHistory("missing")) }, { versions: [], lock: undefined });
  });
}

test("[TXN-188] keyHistory() returns the lock and its pending value", async () => {
  await using fixture = await startClientFixture({}, { stores: 1 });
  const { client, cluster, run } = fixture;
  const lockHolder = await run(client.begin({ mode: "pessimistic" }));
  await run(lockHolder.lock(["first", "k"]));
  const { lock: pessimisticLock } = await run(client.keyHistory("k"));
  const primary = utf8Encode("first");
  assert.deepEqual({ ...pessimisticLock }, {
    kind: "pessimistic",
    startTs: lockHolder.startTs,
    primary,
    value: undefined,
  });
  await run(lockHolder.rollback());

  cluster.faults.add({ method: "KvCommit" }, fault.dropRequest());
  const txn = await run(client.begin({ commit: "2pc" }));
  txn.put("first", "1");
  txn.put("k", "2");
  await assert.rejects(run(txn.commit({ timeoutMs: 300 })), hasKind("undetermined"));
  const { lock, versions } = await run(client.keyHistory("k"));
  assert.deepEqual({ ...lock }, { kind: "put", startTs: txn.startTs, primary, value: utf8Encode("2") });
  assert.deepEqual(versions, []);
});

test("[TXN-188] keyHistory() returns rollbacks, including an overlapped rollback", async () => {
  await using fixture = await startClientFixture({}, { stores: 1 });
  const { client, run } = fixture;
  const txn = await run(client.begin());
  txn.put("k", "1");
  const { commitTs } = await run(txn.commit());
  assert.ok(commitTs !== undefined);
  let laterTs = commitTs;
  while (laterTs <= commitTs) laterTs = await run(client.pd.timestamp());
  // Writes two rollback records; the first has the commitTs of the version as its startTs.
  for (const startVersion of [commitTs, laterTs]) {
    const cleanup = client.plan(Rpc.kvCleanup, { startVersion }).toKeys(["k"], ([key = EMPTY]) => ({ key }));
    await run(cleanup.run());
  }
  const { versions } = await run(client.keyHistory("k"));
  const rollback = { kind: "rollback", commitTs: undefined, value: undefined };
  assert.deepEqual(versions.map((version) => ({ ...version })), [
    { ...rollback, startTs: laterTs },
    { ...rollback, startTs: commitTs },
    { kind: "put", startTs: txn.startTs, commitTs, value: utf8Encode("1") },
  ]);
});

test("[TXN-188] keyHistory() serializes to JSON, retries region errors and rejects invalid input", async () => {
  await using fixture = await startClientFixture({}, { stores: 1 });
  const { client, cluster, run } = fixture;
  await run(client.transaction((txn) => txn.put("k", "1")));
  cluster.faults.add({ method: "MvccGetByKey", times: 2 }, fault.epochNotMatch());
  const history = JSON.parse(JSON.stringify(await run(client.keyHistory("k"))));
  assert.equal(history.versions[0].value, "31");
  await assert.rejects(client.keyHistory("x".repeat(9_000)), hasKind("too-large"));
  await assert.rejects(client.keyHistory(5 as never), TypeError);
  await assert.rejects(client.keyHistory("k", { limit: 1 } as never), TypeError);
  cluster.faults.add({ method: "MvccGetByKey" }, fault.requestError("the disk is gone"));
  await assert.rejects(run(client.keyHistory("k")), hasKind("server"));
});

test("[TXN-188] plan() can send GetLockWaitInfo and MvccGetByStartTs", async () => {
  await using fixture = await startClientFixture({}, { stores: 1 });
  const { client, run } = fixture;
  const holder = await run(client.begin({ mode: "pessimistic" }));
  await run(holder.lock(["k"]));
  const waiter = await run(client.begin({ mode: "pessimistic" }));
  const lockPromise = run(waiter.lock(["k"], { waitMs: 500 }));
  const waits = (async () => {
    for (;;) {
      const [response] = await client.plan(Rpc.getLockWaitInfo, {}).toStores().run();
      const [entry] = response?.entries ?? [];
      if (entry !== undefined) return [entry.txn, entry.waitForTxn];
      await Promise.resolve();
    }
  })();
  assert.deepEqual(await run(waits), [waiter.startTs, holder.startTs]);
  await assert.rejects(lockPromise, hasKind("lock-wait-timeout"));
  holder.put("k", "1");
  const { commitTs } = await run(holder.commit());
  const body = { startTs: holder.startTs };
  const [mvccResponse] = await run(client.plan(Rpc.mvccGetByStartTs, body).toRegionsOf({}, () => ({})).run());
  assert.deepEqual([mvccResponse?.key, mvccResponse?.info?.writes[0]?.commitTs], [utf8Encode("k"), commitTs]);
  await run(waiter.rollback());
});
