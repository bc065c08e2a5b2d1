// SPDX-License-Identifier: Apache-2.0
// GC barriers, and the effect of GC on running transactions and other keyspaces.

import assert from "node:assert/strict";
import { type Client, Rpc, type Transaction } from "../../mod.ts";
import { rejectsKind } from "../helpers/error_kind.ts";
import { until } from "../helpers/until.ts";
import { type Backend, contract, type Fixture } from "./backend.ts";
import { scanAll, text, write } from "./txn_fixture.ts";

const NO_WAIT = { waitMs: 0 };

/** Begins a pipelined transaction and flushes two keys. */
async function beginFlushed({ client, prefix }: Pick<Fixture, "client" | "prefix">): Promise<Transaction> {
  const txn = await client.begin({ pipelined: { flushBytes: 1 } });
  txn.put(`${prefix}count`, "1");
  txn.put(`${prefix}row/1`, "x");
  await txn.ready();
  await until(() => txn.memoryBytes === 0, "the writes are flushed", 30_000);
  return txn;
}

async function connectWithKeyspaceGc({ control, connect }: Fixture): Promise<Client> {
  await control.createKeyspace("own_gc", { gc_management_type: "keyspace_level" });
  return await connect({ keyspace: "own_gc" });
}

export function txnGcSuite(backend: Backend): void {
  const needs = ["gc"] as const;

  contract(
    backend,
    "gc: a transaction whose startTs equals the safe point commits",
    { needs },
    async (fixture) => {
      const { client } = fixture;
      const txn = await beginFlushed(fixture);
      await using _history = await client.acquireGcBarrier({ ts: txn.startTs });
      const { safePoint } = await client.gc(await client.pd.timestamp(), NO_WAIT);
      assert.equal(safePoint, txn.startTs);
      txn.put(`${fixture.prefix}count`, "2");
      txn.put(`${fixture.prefix}row/2`, "x");
      await txn.commit();
      assert.deepEqual(await scanAll(fixture), { "count": "2", "row/1": "x", "row/2": "x" });
    },
  );

  contract(
    backend,
    "gc: a transaction rolled back at the safe point stays aborted",
    { needs },
    async (fixture) => {
      const { client, prefix } = fixture;
      const txn = await beginFlushed(fixture);
      // Roll back as a reader would after the locks expire. GC may then remove the rollback records.
      await client.plan(Rpc.kvBatchRollback, { startVersion: txn.startTs })
        .toKeys([`${prefix}count`, `${prefix}row/1`], (keys) => ({ keys: [...keys] })).retryRegionErrors()
        .run();
      await client.gc(txn.startTs, NO_WAIT);
      await rejectsKind(
        (async () => {
          txn.put(`${prefix}count`, "2");
          await txn.commit();
        })(),
        "txn-aborted",
      );
      assert.deepEqual(await scanAll(fixture), {});
    },
  );

  contract(
    backend,
    "gc: unnamed acquireGcBarrier() calls share one GC barrier at the oldest timestamp",
    { needs },
    async ({ client }) => {
      const ts = await client.pd.timestamp();
      const first = await client.acquireGcBarrier();
      const otherHolds = await Promise.all(Array.from({ length: 200 }, () => client.acquireGcBarrier()));
      const oldestHold = await client.acquireGcBarrier({ ts });
      const barrierTimestamps = async (): Promise<bigint[]> =>
        (await client.pd.safePoints.state()).barriers.map(({ ts }) => ts);
      assert.deepEqual(await barrierTimestamps(), [ts]);
      await oldestHold.release();
      assert.deepEqual(await barrierTimestamps(), [first.ts]);
      await Promise.all([first, ...otherHolds].map((handle) => handle.release()));
      assert.deepEqual(await barrierTimestamps(), []);
    },
  );

  contract(backend, "gc: a detached barrier outlives its client, and another client can release it by name", {
    needs,
  }, async (fixture) => {
    const { client } = fixture;
    const firstClient = await fixture.connect();
    const history = await firstClient.acquireGcBarrier({ name: "nightly-job" });
    const ts = await client.pd.timestamp();
    history.advance(ts);
    await history.detach();
    await history.release();
    await firstClient.close();
    assert.equal((await client.gc(await client.pd.timestamp(), NO_WAIT)).safePoint, ts);
    await (await client.acquireGcBarrier({ name: "nightly-job", ts })).release();
    assert.deepEqual((await client.pd.safePoints.state()).barriers, []);
  });

  contract(
    backend,
    "gc: gc() removes expired barriers even if there are too many for PD to clean up",
    { needs: ["gc", "new-pd"] },
    async ({ client }) => {
      const { safePoints } = client.pd;
      const ts = await client.pd.timestamp();
      for (let i = 0; i < 130; i++) {
        await safePoints.setBarrier({ name: `tikv-client-${i}`, ts, ttlMs: 1_000 }, { isGlobal: i < 10 });
      }
      // PD reports a TTL of 0 during a barrier's last second, so wait for the expiry of a barrier whose TTL
      // is one second longer.
      await safePoints.setBarrier({ name: "last", ts, ttlMs: 2_000 });
      await until(
        async () => (await safePoints.state()).barriers.length === 0,
        "the barriers have expired",
        30_000,
      );
      await safePoints.deleteBarrier("last");
      const { expiredBarriers } = await safePoints.state();
      const targetTs = await client.pd.timestamp();
      assert.equal((await client.gc(targetTs, NO_WAIT)).safePoint, targetTs);
      assert.equal(expiredBarriers?.length, 120);
      assert.equal((await safePoints.state()).expiredBarriers, undefined);
    },
  );

  const withKeyspaces = { needs: [...needs, "keyspaces"] } as const;

  contract(
    backend,
    "gc: a barrier in a keyspace with keyspace-level GC also blocks unified GC",
    { needs: [...{ needs }.needs, "keyspaces"] },
    async (fixture) => {
      const { client, prefix } = fixture;
      const keyspaceOwner = { prefix, client: await connectWithKeyspaceGc(fixture) };
      await write(keyspaceOwner, { x: "old" });
      const history = await keyspaceOwner.client.acquireGcBarrier();
      await write(keyspaceOwner, { x: "new" });
      const txn = await beginFlushed(keyspaceOwner);
      const targetTs = await client.pd.timestamp();
      // Advance the safe point as another GC worker, such as TiDB's, would.
      assert.equal((await client.pd.safePoints.advanceTxnSafePoint(targetTs)).now, history.ts);
      assert.equal((await client.gc(targetTs, NO_WAIT)).safePoint, history.ts);
      assert.equal(
        text(await (await keyspaceOwner.client.snapshot({ ts: history.ts })).get(`${prefix}x`)),
        "old",
      );
      await txn.commit();
      await history.release();

      await keyspaceOwner.client.pd.safePoints.setBarrier({ name: "backup", ts: txn.startTs, ttlMs: 60_000 });
      const { safePoint, blocker } = await client.gc(targetTs, NO_WAIT);
      await keyspaceOwner.client.pd.safePoints.deleteBarrier("backup");
      assert.equal(safePoint, txn.startTs);
      assert.match(blocker ?? "", /backup/);
      assert.equal((await client.gc(targetTs, NO_WAIT)).safePoint, targetTs);
    },
  );

  contract(
    backend,
    "gc: a keyspace with keyspace-level GC rejects reads below the unified GC safe point",
    withKeyspaces,
    async (fixture) => {
      const { client, prefix } = fixture;
      const keyspaceOwner = await connectWithKeyspaceGc(fixture);
      const ts = await client.pd.timestamp();
      await client.gc(await client.pd.timestamp(), NO_WAIT);
      await rejectsKind((await keyspaceOwner.snapshot({ ts })).get(`${prefix}x`), "snapshot-too-old");
      await rejectsKind(keyspaceOwner.acquireGcBarrier({ ts, name: "late" }), "snapshot-too-old");
      assert.deepEqual((await keyspaceOwner.pd.safePoints.state()).barriers, []);
    },
  );
}
