// SPDX-License-Identifier: Apache-2.0
// Safe points and barriers, as PD has them.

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
  const cluster = await Playground.start({ stores: 1, ...options });
  const client = await connect(cluster, { mode: "txn" });
  try {
    await work(client, cluster);
  } finally {
    await client.close();
    await cluster.close();
  }
}

function isTooOld(ts: Timestamp, safePoint: Timestamp): (error: unknown) => true {
  return (error) => {
    assert.ok(error instanceof SnapshotTooOldError, String(error));
    assert.deepEqual([error.ts, error.safePoint], [ts, safePoint]);
    return true;
  };
}

test("[PD-073] safe points never go back, whoever moves them, and stores do not overtake transactions", async () => {
  await withCluster(async (client) => {
    const { gc } = client.pd;
    const early = await client.pd.timestamp();
    const late = await client.pd.timestamp();
    await assert.rejects(gc.advanceGcSafePoint(early), {
      name: "RangeError",
      message: /transaction safe point is 0/,
    });
    const moved = await gc.advanceTxnSafePoint(late);
    assert.deepEqual({ ...moved }, { before: 0n, now: late, blocker: undefined });
    await assert.rejects(gc.advanceTxnSafePoint(early), {
      name: "RangeError",
      message: /expected a later one/,
    });
    assert.equal(await gc.advanceGcSafePoint(late), late);
    assert.equal(await gc.advanceGcSafePoint(early), late);
  });
});

test("[PD-070] a barrier keeps the safe point, under its name, until it is taken away", async () => {
  await withCluster(async (client) => {
    const { gc } = client.pd;
    const ts = await client.pd.timestamp();
    const later = await client.pd.timestamp();
    const barrier: PdGcBarrier = { name: "backup", ts: later, ttlMs: 1500 };
    // PD counts in seconds, and never less than it was asked for.
    assert.deepEqual({ ...await gc.setBarrier(barrier) }, { ...barrier, ttlMs: 2000 });
    await gc.setBarrier({ name: "backup", ts, ttlMs: Infinity });
    const { now, blocker } = await gc.advanceTxnSafePoint(await client.pd.timestamp());
    assert.equal(now, ts);
    assert.match(blocker ?? "", /backup/);
    const state = await gc.state();
    const barriers = [{ name: "backup", ts, ttlMs: Infinity }];
    assert.deepEqual(state, { keyspaceId: undefined, txnSafePoint: ts, gcSafePoint: 0n, barriers });
    assert.deepEqual(await gc.deleteBarrier("backup"), barriers[0]);
    assert.equal(await gc.deleteBarrier("backup"), undefined);
    const safePoint = await client.pd.timestamp();
    await gc.advanceTxnSafePoint(safePoint);
    await assert.rejects(gc.setBarrier(barrier), isTooOld(later, safePoint));
  });
});

test("[PD-070] a barrier whose time is over holds nothing, though PD lists it until somebody advances", async () => {
  const clock = new ManualClock(1_000_000);
  await withCluster(async (client) => {
    const { gc } = client.pd;
    const ts = await client.pd.timestamp();
    await gc.setBarrier({ name: "backup", ts, ttlMs: 2000 });
    await clock.advance(3000);
    assert.deepEqual((await gc.state()).barriers, []);
    const later = await client.pd.timestamp();
    assert.deepEqual({ ...await gc.advanceTxnSafePoint(later) }, {
      before: 0n,
      now: later,
      blocker: undefined,
    });
    assert.equal(await gc.deleteBarrier("backup"), undefined);
  }, { clock });
});

test("[PD-070] barriers and safe points that cannot be meant are refused before PD is asked", async () => {
  await withCluster(async (client, cluster) => {
    const { gc } = client.pd;
    const ts = await client.pd.timestamp();
    const good = { name: "backup", ts, ttlMs: 1000 };
    for (const name of ["", "gc_worker"]) {
      await assert.rejects(gc.setBarrier({ ...good, name }), RangeError);
      await assert.rejects(gc.deleteBarrier(name), RangeError);
    }
    for (const ttlMs of [0, -1, NaN]) await assert.rejects(gc.setBarrier({ ...good, ttlMs }), RangeError);
    for (const bad of [{ name: 1 }, { ts: 1 }, { ttlMs: "1" }]) {
      await assert.rejects(gc.setBarrier({ ...good, ...bad } as never), TypeError);
    }
    for (const bad of [0n, -1n, 2n ** 63n] as Timestamp[]) {
      await assert.rejects(gc.setBarrier({ ...good, ts: bad }), RangeError);
      await assert.rejects(gc.advanceTxnSafePoint(bad), RangeError);
      await assert.rejects(gc.advanceGcSafePoint(bad), RangeError);
    }
    await assert.rejects(gc.setBarrier(good, { isglobal: true } as never), TypeError);
    await assert.rejects(gc.setBarrier(undefined as never), TypeError);
    assert.deepEqual(["SetGCBarrier", "AdvanceTxnSafePoint"].map((name) => cluster.calls.get(name)), [0, 0]);
  });
});

test("[PD-071] [PD-072] barriers can be for all keyspaces, and all states can be listed", async () => {
  await withCluster(async (client) => {
    const { gc } = client.pd;
    const ts = await client.pd.timestamp();
    const barrier = { name: "backup", ts, ttlMs: Infinity };
    assert.deepEqual({ ...await gc.setBarrier(barrier, { isGlobal: true }) }, barrier);
    const { states, barriers } = await gc.states();
    assert.deepEqual(barriers, [barrier]);
    assert.deepEqual(states, [{ keyspaceId: undefined, txnSafePoint: 0n, gcSafePoint: 0n, barriers: [] }]);
    assert.equal((await gc.advanceTxnSafePoint(await client.pd.timestamp())).now, ts);
    assert.deepEqual({ ...await gc.deleteBarrier("backup", { isGlobal: true }) }, barrier);
    assert.equal(await gc.deleteBarrier("backup", { isGlobal: true }), undefined);
    const safePoint = await client.pd.timestamp();
    await gc.advanceTxnSafePoint(safePoint);
    await assert.rejects(gc.setBarrier(barrier, { isGlobal: true }), isTooOld(ts, safePoint));
  });
});

test("[PD-070] [PD-073] an older PD keeps barriers as safe points of services", async () => {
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
    const { gc } = client.pd;
    const ts = await client.pd.timestamp();
    const barrier = { name: "backup", ts, ttlMs: 60_000 };
    assert.deepEqual(await gc.setBarrier(barrier), barrier);
    const wanted = await client.pd.timestamp();
    assert.deepEqual({ ...await gc.advanceTxnSafePoint(wanted) }, { before: 0n, now: ts, blocker: "backup" });
    assert.equal(await gc.deleteBarrier("backup"), undefined);
    assert.equal((await gc.advanceTxnSafePoint(wanted)).now, wanted);
    assert.equal(await gc.advanceGcSafePoint(wanted), wanted);
    await assert.rejects(gc.setBarrier(barrier), isTooOld(ts, wanted));
    await assert.rejects(gc.states(), hasKind("unsupported"));
    await assert.rejects(
      gc.setBarrier({ ...barrier, ts: wanted }, { isGlobal: true }),
      hasKind("unsupported"),
    );
  });
});

test("[KS-014] [PD-072] keyspaces have a garbage collection of their own, or share that of the cluster", async () => {
  const cluster = await Playground.start({ stores: 1, apiVersion: 2, keyspaces: ["shared"] });
  const configs = {
    own: { gc_management_type: "keyspace_level" },
    old: { safe_point_version: "v2" },
    newer: { gc_management_type: "unified", safe_point_version: "v2" },
  };
  for (const [name, config] of Object.entries(configs)) cluster.createKeyspace(name, { config });
  const own = await connect(cluster, { keyspace: "own", mode: "txn" });
  const shared = await connect(cluster, { keyspace: "shared", mode: "txn" });
  try {
    const hasOwn: Record<string, boolean> = {};
    for await (const { name, hasOwnGc } of own.pd.keyspaces.list()) hasOwn[name] = hasOwnGc;
    const { DEFAULT: _, ...others } = hasOwn;
    assert.deepEqual(others, { shared: false, own: true, old: true, newer: false });
    const [ofOwn, ofShared] = [await own.pd.timestamp(), await own.pd.timestamp()];
    await own.pd.gc.advanceTxnSafePoint(ofOwn);
    await shared.pd.gc.advanceTxnSafePoint(ofShared);
    const id = (await own.pd.keyspaces.get("own"))?.id;
    const { states } = await own.pd.gc.states();
    assert.deepEqual(states.map(({ keyspaceId, txnSafePoint }) => [keyspaceId, txnSafePoint]), [
      [undefined, ofShared],
      [id, ofOwn],
    ]);
  } finally {
    await own.close();
    await shared.close();
    await cluster.close();
  }
});
