// SPDX-License-Identifier: Apache-2.0
// Timestamps ahead of the TSO, which make TiKV panic when it updates max_ts.

import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestOrigin } from "../../../../gen/kvrpcpb_pb.ts";
import { Rpc, type Timestamp } from "../../../../mod.ts";
import { CommitFixture } from "../../../helpers/commit_fixture.ts";
import { startClientFixture } from "../client_fixture.ts";

const HOUR_MS = 3_600_000;

test("[ORA-009] [TXN-010] a future timestamp is rejected before any request reaches a store", async () => {
  await using fixture = await startClientFixture();
  const { clock, client, cluster } = fixture;
  const futureTs = await clock.run(client.pd.timestamp()) + (BigInt(HOUR_MS) << 18n) as Timestamp;
  cluster.calls.clear();
  await assert.rejects(clock.run(client.begin({ startTs: futureTs })), RangeError);
  await assert.rejects(clock.run(client.snapshot({ ts: futureTs })), RangeError);
  await assert.rejects(clock.run(client.locks.outcome({ startTs: futureTs, primary: "a" })), RangeError);
  await assert.rejects(clock.run(client.locks.resolve([], { readTs: futureTs })), RangeError);
  for (const maxVersion of [futureTs, 0x7fff_ffff_ffff_ffffn]) {
    const plan = client.plan(Rpc.kvScanLock, { maxVersion, limit: 10 }).toRegionsOf({}, () => ({}));
    await assert.rejects(clock.run(plan.run()), { kind: "misuse" });
  }
  const write = client.plan(Rpc.kvBatchRollback, { startVersion: futureTs })
    .toKeys(["a"], (keys) => ({ keys: [...keys] }));
  // The write definitely did not happen, so the error is not undetermined.
  await assert.rejects(clock.run(write.run()), { kind: "misuse" });
  const received = ["KvGet", "KvCheckTxnStatus", "KvScanLock", "KvBatchRollback"].map((name) =>
    cluster.calls.get(name)
  );
  assert.deepEqual([received, cluster.crashes], [[0, 0, 0, 0], []]);
});

test("the status of a lock with a future startTs is not checked until the TSO reaches it", async () => {
  await using fixture = await startClientFixture();
  const { clock, cluster } = fixture;
  const skewedClient = await fixture.open();
  // Simulates a client that derives timestamps from its local clock.
  cluster.jumpTso(HOUR_MS);
  const futureTxn = await clock.run(skewedClient.begin({ mode: "pessimistic" }));
  await clock.run(futureTxn.lock(["a"]));
  cluster.jumpTso(-HOUR_MS);
  const checkedLockTs: bigint[] = [];
  const client = await fixture.open({
    interceptors: [(call, next) => {
      if (call.method === "KvCheckTxnStatus") checkedLockTs.push((call.request as { lockTs: bigint }).lockTs);
      return next(call);
    }],
  });
  const txn = await clock.run(client.begin({ mode: "pessimistic" }));
  await assert.rejects(clock.run(txn.lock(["a"], { waitMs: 5_000 })), { kind: "lock-wait-timeout" });
  assert.deepEqual(checkedLockTs, []);
  await clock.run(txn.rollback());
  cluster.jumpTso(HOUR_MS + 60_000);
  const laterTxn = await clock.run(client.begin({ mode: "pessimistic" }));
  await clock.run(laterTxn.lock(["a"]));
  assert.deepEqual([checkedLockTs, cluster.crashes], [[futureTxn.startTs], []]);
  await clock.run(laterTxn.rollback());
});

test("[RPC-032] lock status checks set the TiDB request origin, so that stores do not query PD to validate them", async () => {
  await using fixture = await CommitFixture.start();
  const startTs = await fixture.base.ts();
  await fixture.base.prewrite(["p", "s"], { startTs, secondaries: ["s"], ttlMs: 1n });
  await fixture.settle(10);
  await fixture.run(fixture.txns.run((txn) => txn.put("s", "1")));
  const origins = (name: "CheckTxnStatus" | "CheckSecondaryLocks" | "Prewrite"): number[] => [
    ...new Set(fixture.contexts(name).map(({ requestOrigin }) => requestOrigin)),
  ];
  assert.deepEqual([origins("CheckTxnStatus"), origins("CheckSecondaryLocks"), origins("Prewrite")], [
    [RequestOrigin.RequestOriginTiDB],
    [RequestOrigin.RequestOriginTiDB],
    [RequestOrigin.RequestOriginUnknown],
  ]);
});
