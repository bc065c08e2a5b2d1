// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect, SnapshotTooOldError, type Timestamp } from "../../../mod.ts";
import type { PdGcBarrier } from "../../../src/pd/mod.ts";
import { fault, ManualClock, Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { hasKind } from "../../helpers/error_kind.ts";

async function withCluster(
  work: (client: Client, cluster: Playground) => Promise<void>,
  options: PlaygroundOptions = {},
): Promise<void> {
  await using cluster = await Playground.start({ stores: 1, ...options });
  await using client = await connect(cluster, { dataMode: "txn" });
  await work(client, cluster);
}

function isTooOld(ts: Timestamp, safePoint: Timestamp): (error: unknown) => true {
  return (error) => {
    assert.ok(error instanceof SnapshotTooOldError, String(error));
    assert.deepEqual([error.ts, error.safePoint], [ts, safePoint]);
    return true;
  };
}

test("[PD-073] safe points never regress, and the GC safe point cannot pass the transaction safe point", async () => {
  await withCluster(async (client) => {
    const { safePoints } = client.pd;
    const earlierTs = await client.pd.timestamp();
    const laterTs = await client.pd.timestamp();
    await assert.rejects(safePoints.advanceGcSafePoint(earlierTs), {
      name: "RangeError",
      message: /transaction safe point is 0/,
    });
    const advanceResult = await safePoints.advanceTxnSafePoint(laterTs);
    assert.deepEqual({ ...advanceResult }, { before: 0n, now: laterTs, blocker: undefined });
    await assert.rejects(safePoints.advanceTxnSafePoint(earlierTs), {
      name: "RangeError",
      message: /expected a later one/,
    });
    assert.equal(await safePoints.advanceGcSafePoint(laterTs), laterTs);
    assert.equal(await safePoints.advanceGcSafePoint(earlierTs), laterTs);
  });
});

test("[PD-070] a GC barrier blocks the transaction safe point until it is deleted", async () => {
  await withCluster(async (client) => {
    const { safePoints } = client.pd;
    const ts = await client.pd.timestamp();
    const laterTs = await client.pd.timestamp();
    const barrier: PdGcBarrier = { name: "backup", ts: laterTs, ttlMs: 1500 };
    // PD stores the TTL in seconds, rounded up.
    assert.deepEqual({ ...await safePoints.setBarrier(barrier) }, { ...barrier, ttlMs: 2000 });
    await safePoints.setBarrier({ name: "backup", ts, ttlMs: Infinity });
    const { now, blocker } = await safePoints.advanceTxnSafePoint(await client.pd.timestamp());
    assert.equal(now, ts);
    assert.match(blocker ?? "", /backup/);
    const state = await safePoints.state();
    const barriers = [{ name: "backup", ts, ttlMs: Infinity }];
    assert.deepEqual(state, { keyspaceId: undefined, txnSafePoint: ts, gcSafePoint: 0n, barriers });
    assert.deepEqual(await safePoints.deleteBarrier("backup"), barriers[0]);
    assert.equal(await safePoints.deleteBarrier("backup"), undefined);
    const safePoint = await client.pd.timestamp();
    await safePoints.advanceTxnSafePoint(safePoint);
    await assert.rejects(safePoints.setBarrier(barrier), isTooOld(laterTs, safePoint));
  });
});

test("[PD-070] an expired barrier is not listed and does not block the safe point", async () => {
  const clock = new ManualClock(1_000_000);
  await withCluster(async (client) => {
    const { safePoints } = client.pd;
    const ts = await client.pd.timestamp();
    await safePoints.setBarrier({ name: "backup", ts, ttlMs: 2000 });
    await clock.advance(3000);
    assert.deepEqual((await safePoints.state()).barriers, []);
    const laterTs = await client.pd.timestamp();
    assert.deepEqual({ ...await safePoints.advanceTxnSafePoint(laterTs) }, {
      before: 0n,
      now: laterTs,
      blocker: undefined,
    });
    assert.equal(await safePoints.deleteBarrier("backup"), undefined);
  }, { clock });
});

test("[PD-070] invalid barriers and safe points are rejected without an RPC", async () => {
  await withCluster(async (client, cluster) => {
    const { safePoints } = client.pd;
    const ts = await client.pd.timestamp();
    const validBarrier = { name: "backup", ts, ttlMs: 1000 };
    for (const name of ["", "gc_worker"]) {
      await assert.rejects(safePoints.setBarrier({ ...validBarrier, name }), RangeError);
      await assert.rejects(safePoints.deleteBarrier(name), RangeError);
    }
    for (const ttlMs of [0, -1, NaN]) {
      await assert.rejects(safePoints.setBarrier({ ...validBarrier, ttlMs }), RangeError);
    }
    for (const invalidValue of [{ name: 1 }, { ts: 1 }, { ttlMs: "1" }]) {
      await assert.rejects(safePoints.setBarrier({ ...validBarrier, ...invalidValue } as never), TypeError);
    }
    for (const invalidValue of [0n, -1n, 2n ** 63n] as Timestamp[]) {
      await assert.rejects(safePoints.setBarrier({ ...validBarrier, ts: invalidValue }), RangeError);
      await assert.rejects(safePoints.advanceTxnSafePoint(invalidValue), RangeError);
      await assert.rejects(safePoints.advanceGcSafePoint(invalidValue), RangeError);
    }
    await assert.rejects(safePoints.setBarrier(validBarrier, { isglobal: true } as never), TypeError);
    await assert.rejects(safePoints.setBarrier(undefined as never), TypeError);
    assert.deepEqual(["SetGCBarrier", "AdvanceTxnSafePoint"].map((name) => cluster.calls.get(name)), [0, 0]);
  });
});

test("[PD-071] [PD-072] a global barrier blocks the safe point and is listed by states()", async () => {
  await withCluster(async (client) => {
    const { safePoints } = client.pd;
    const ts = await client.pd.timestamp();
    const barrier = { name: "backup", ts, ttlMs: Infinity };
    assert.deepEqual({ ...await safePoints.setBarrier(barrier, { isGlobal: true }) }, barrier);
    const { states, barriers } = await safePoints.states();
    assert.deepEqual(barriers, [barrier]);
    assert.deepEqual(states, [{ keyspaceId: undefined, txnSafePoint: 0n, gcSafePoint: 0n, barriers: [] }]);
    assert.equal((await safePoints.advanceTxnSafePoint(await client.pd.timestamp())).now, ts);
    assert.deepEqual({ ...await safePoints.deleteBarrier("backup", { isGlobal: true }) }, barrier);
    assert.equal(await safePoints.deleteBarrier("backup", { isGlobal: true }), undefined);
    const safePoint = await client.pd.timestamp();
    await safePoints.advanceTxnSafePoint(safePoint);
    await assert.rejects(safePoints.setBarrier(barrier, { isGlobal: true }), isTooOld(ts, safePoint));
  });
});

test("[PD-070] [PD-073] barriers fall back to service safe points on a PD without the GC state API", async () => {
  await withCluster(async (client, cluster) => {
    const method = [
      "GetGCState",
      "SetGCBarrier",
      "DeleteGCBarrier",
      "AdvanceTxnSafePoint",
      "AdvanceGCSafePoint",
      "GetAllKeyspacesGCStates",
      "SetGlobalGCBarrier",
    ];
    cluster.faults.add({ method }, fault.grpcStatus(GRPC.UNIMPLEMENTED));
    const { safePoints } = client.pd;
    const ts = await client.pd.timestamp();
    const barrier = { name: "backup", ts, ttlMs: 60_000 };
    assert.deepEqual(await safePoints.setBarrier(barrier), barrier);
    const targetTs = await client.pd.timestamp();
    assert.deepEqual({ ...await safePoints.advanceTxnSafePoint(targetTs) }, {
      before: 0n,
      now: ts,
      blocker: "backup",
    });
    assert.equal(await safePoints.deleteBarrier("backup"), undefined);
    assert.equal((await safePoints.advanceTxnSafePoint(targetTs)).now, targetTs);
    assert.equal(await safePoints.advanceGcSafePoint(targetTs), targetTs);
    await assert.rejects(safePoints.setBarrier(barrier), isTooOld(ts, targetTs));
    await assert.rejects(safePoints.states(), hasKind("unsupported"));
    await assert.rejects(
      safePoints.setBarrier({ ...barrier, ts: targetTs }, { isGlobal: true }),
      hasKind("unsupported"),
    );
  });
});

test("[KS-014] [PD-072] a keyspace uses keyspace-level or unified GC according to its config", async () => {
  const cluster = await Playground.start({ stores: 1, apiVersion: 2, keyspaces: ["shared"] });
  const configs = {
    own: { gc_management_type: "keyspace_level" },
    old: { safe_point_version: "v2" },
    newer: { gc_management_type: "unified", safe_point_version: "v2" },
  };
  for (const [name, config] of Object.entries(configs)) cluster.createKeyspace(name, { config });
  const keyspaceGcClient = await connect(cluster, { keyspace: "own", dataMode: "txn" });
  const unifiedGcClient = await connect(cluster, { keyspace: "shared", dataMode: "txn" });
  try {
    const hasOwnGcByName: Record<string, boolean> = {};
    for await (const { name, hasOwnGc } of keyspaceGcClient.pd.keyspaces.list()) {
      hasOwnGcByName[name] = hasOwnGc;
    }
    const { DEFAULT: _, ...others } = hasOwnGcByName;
    assert.deepEqual(others, { shared: false, own: true, old: true, newer: false });
    const [keyspaceSafePoint, unifiedSafePoint] = [
      await keyspaceGcClient.pd.timestamp(),
      await keyspaceGcClient.pd.timestamp(),
    ];
    await keyspaceGcClient.pd.safePoints.advanceTxnSafePoint(keyspaceSafePoint);
    await unifiedGcClient.pd.safePoints.advanceTxnSafePoint(unifiedSafePoint);
    const id = (await keyspaceGcClient.pd.keyspaces.get("own"))?.id;
    const { states } = await keyspaceGcClient.pd.safePoints.states();
    assert.deepEqual(states.map(({ keyspaceId, txnSafePoint }) => [keyspaceId, txnSafePoint]), [
      [undefined, unifiedSafePoint],
      [id, keyspaceSafePoint],
    ]);
  } finally {
    await keyspaceGcClient.close();
    await unifiedGcClient.close();
    await cluster.close();
  }
});
