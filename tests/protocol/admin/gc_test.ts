// SPDX-License-Identifier: Apache-2.0
// `gc()` and `acquireGcBarrier()` on an embedded cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type Client,
  type ClientEvent,
  connect,
  type GcProgress,
  physicalMsOf,
  type Snapshot,
  SnapshotTooOldError,
  type Timestamp,
  timestampOf,
} from "../../../mod.ts";
import { utf8Decode } from "../../../src/bytes/utf8.ts";
import { fault, Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { hasKind } from "../../helpers/error_kind.ts";
import { leaveLock } from "../../helpers/orphan_locks.ts";
import { inVirtualTime } from "../../helpers/virtual_cluster.ts";

const NO_WAIT = { waitMs: 0 };

async function withCluster(
  work: (client: Client, cluster: Playground) => Promise<void>,
  options: PlaygroundOptions = {},
): Promise<void> {
  await using cluster = await Playground.start({ stores: 1, ...options });
  await using client = await connect(cluster, { dataMode: "txn" });
  await work(client, cluster);
}

async function put(client: Client, value: string, keys: readonly string[] = ["a"]): Promise<void> {
  await client.transaction((txn) => {
    for (const key of keys) txn.put(key, value);
  });
}

async function read(snapshot: Snapshot, key: string, signal?: AbortSignal): Promise<string | undefined> {
  const value = await snapshot.get(key, { signal });
  return value === undefined ? undefined : utf8Decode(value);
}

/** RPCs that PD 8.5 does not implement. */
const GC_STATE_RPCS = [
  "GetGCState",
  "GetAllKeyspacesGCStates",
  "SetGCBarrier",
  "DeleteGCBarrier",
  "AdvanceTxnSafePoint",
  "AdvanceGCSafePoint",
];

function disableGcStateRpcs(cluster: Playground): void {
  for (const method of GC_STATE_RPCS) cluster.faults.add({ method }, fault.grpcStatus(GRPC.UNIMPLEMENTED));
}

test("[TXN-183] [KV-010] gc() resolves locks below the safe point in all regions and advances both safe points", () =>
  withCluster(async (client) => {
    await client.pd.splitRegions(["g", "n", "t"]);
    const keys = Array.from({ length: 26 }, (_, index) => String.fromCharCode(97 + index));
    await put(client, "1", keys);
    // A live transaction whose lock has not expired.
    const liveTxn = await client.begin({ mode: "pessimistic" });
    await liveTxn.getForUpdate("h");
    await put(client, "2", ["a", "z"]);
    const safePoint = await client.pd.timestamp();
    const result = await client.gc(safePoint, NO_WAIT);
    assert.deepEqual({ ...result }, { safePoint, blocker: undefined, locks: 1, regions: 4 });
    for await (const lock of client.locks.scan({})) assert.fail(`${lock.lockVersion} has a lock`);
    const { txnSafePoint, gcSafePoint } = await client.pd.safePoints.state();
    assert.deepEqual([txnSafePoint, gcSafePoint], [safePoint, safePoint]);
    const values = await (await client.snapshot()).batchGet(keys);
    assert.deepEqual([...values.values()].map((value) => utf8Decode(value)).join(""), `2${"1".repeat(24)}2`);
  }));

test("[TXN-183] gc() resolves and counts locks in many regions concurrently", () =>
  withCluster(async (client) => {
    const keys = Array.from({ length: 20 }, (_, index) => String.fromCharCode(97 + index));
    await client.pd.splitRegions(keys);
    const txns = await Promise.all(keys.map(() => client.begin({ mode: "pessimistic" })));
    await Promise.all(txns.map((txn, index) => txn.lock([keys[index] ?? ""])));
    const { locks, regions } = await client.gc(await client.pd.timestamp(), { ...NO_WAIT, concurrency: 7 });
    assert.deepEqual([locks, regions], [20, 21]);
    for (const txn of txns) await txn.rollback();
  }));

test("[TXN-183] locks.scan() groups the shared locks of a key, even at a page boundary", () =>
  withCluster(async (client) => {
    const leadingKeys = Array.from({ length: 1_020 }, (_, index) => `a${1_000 + index}`);
    const holder = await client.begin({ mode: "pessimistic" });
    await holder.lock([...leadingKeys, "c"]);
    const sharedLockHolders = await Promise.all(
      Array.from({ length: 10 }, () => client.begin({ mode: "pessimistic" })),
    );
    for (const [index, sharedHolder] of sharedLockHolders.entries()) {
      await sharedHolder.lock([`own${index}`]);
      await sharedHolder.lock(["b"], { shared: true });
    }
    const lockCounts: [string, number][] = [];
    for await (const { key, sharedLockInfos } of client.locks.scan({ end: "d" })) {
      lockCounts.push([utf8Decode(key), sharedLockInfos.length]);
    }
    assert.deepEqual(lockCounts, [...leadingKeys.map((key) => [key, 0]), ["b", 10], ["c", 0]]);
    await Promise.all([holder, ...sharedLockHolders].map((txn) => txn.rollback()));
  }));

test("[TXN-168] [TXN-183] gc() commits a leftover secondary lock whose primary is committed", () =>
  withCluster(async (client, cluster) => {
    await leaveLock(cluster, ["a", "z"]);
    const { locks } = await client.gc(await client.pd.timestamp(), NO_WAIT);
    assert.equal(locks, 1);
    assert.equal(await read(await client.snapshot(), "z"), "1");
  }));

test("[TXN-183] gc() rejects a safe point in the future or below the current one", () =>
  withCluster(async (client) => {
    const earlierTs = await client.pd.timestamp();
    const safePoint = await client.pd.timestamp();
    const futureTs = timestampOf((safePoint >> 18n) + 3_600_000n, 0n);
    await assert.rejects(client.gc(futureTs, NO_WAIT), {
      name: "RangeError",
      message: /ahead of the cluster/,
    });
    assert.equal((await client.pd.safePoints.state()).txnSafePoint, 0n);
    await client.gc(safePoint, NO_WAIT);
    await assert.rejects(client.gc(earlierTs, NO_WAIT), {
      name: "RangeError",
      message: /expected a later one/,
    });
    assert.equal((await client.pd.safePoints.state()).txnSafePoint, safePoint);
    // Repeating the same safe point succeeds, so a caller can retry after a lost response.
    assert.deepEqual((await client.gc(safePoint, NO_WAIT)).safePoint, safePoint);
    await assert.rejects(client.gc(0n as Timestamp, NO_WAIT), RangeError);
    await assert.rejects(client.gc(1 as never, NO_WAIT), TypeError);
  }));

test("[TXN-183] gc() aborted during the wait for readers does not advance the GC safe point", () =>
  withCluster(async (client) => {
    const safePoint = await client.pd.timestamp();
    const controller = new AbortController();
    const reason = new Error("enough");
    const onProgress = ({ step }: GcProgress): void => step === "wait" ? controller.abort(reason) : undefined;
    const { signal } = controller;
    await assert.rejects(client.gc(safePoint, { signal, onProgress }), (error) => error === reason);
    assert.equal((await client.pd.safePoints.state()).txnSafePoint, safePoint);
    assert.equal((await client.pd.safePoints.state()).gcSafePoint, 0n);
    await client.gc(safePoint, NO_WAIT);
    assert.equal((await client.pd.safePoints.state()).gcSafePoint, safePoint);
  }));

test("[TXN-184] [PD-070] acquireGcBarrier() blocks gc(), which reports the blocker", () =>
  withCluster(async (client) => {
    await put(client, "1");
    const history = await client.acquireGcBarrier({ name: "export" });
    const liveTxn = await client.begin({ mode: "pessimistic" });
    await liveTxn.getForUpdate("b");
    await put(client, "2");
    const targetTs = await client.pd.timestamp();
    const blockedResult = await client.gc(targetTs, NO_WAIT);
    // Only locks below the new safe point are resolved; this transaction started after it.
    assert.deepEqual([blockedResult.safePoint, blockedResult.locks], [history.ts, 0]);
    await liveTxn.commit();
    assert.match(blockedResult.blocker ?? "", /export/);
    const snapshot = await client.snapshot({ ts: history.ts });
    assert.equal(await read(snapshot, "a", history.signal), "1");
    const { barriers } = await client.pd.safePoints.state();
    assert.deepEqual(barriers.map(({ name, ts }) => ({ name, ts })), [{ name: "export", ts: history.ts }]);
    await history.release();
    await history.release();
    assert.ok(history.signal.aborted);
    assert.deepEqual((await client.pd.safePoints.state()).barriers, []);
    assert.equal((await client.gc(targetTs, NO_WAIT)).safePoint, targetTs);
  }));

test("[TXN-184] close() deletes the GC barrier of acquireGcBarrier()", () =>
  withCluster(async (client, cluster) => {
    const other = await connect(cluster, { dataMode: "txn" });
    const history = await other.acquireGcBarrier({ name: "export" });
    assert.deepEqual((await client.pd.safePoints.state()).barriers.map(({ name }) => name), ["export"]);
    await other.close();
    assert.deepEqual((await client.pd.safePoints.state()).barriers, []);
    assert.ok(hasKind("closed")(history.signal.reason));
    await history.release();
  }));

test("[TXN-184] a failed release() rejects and can be retried, and the barrier expires after its TTL", () =>
  withCluster(async (client, cluster) => {
    const history = await client.acquireGcBarrier({ name: "export", ttlMs: 1000 });
    const rule = cluster.faults.add({ method: "DeleteGCBarrier" }, fault.grpcStatus(GRPC.PERMISSION_DENIED));
    await assert.rejects(history.release());
    assert.ok(history.signal.aborted);
    rule.remove();
    const targetTs = await client.pd.timestamp();
    while ((await client.gc(targetTs, NO_WAIT)).safePoint !== targetTs);
    const other = await client.acquireGcBarrier({ name: "report" });
    cluster.faults.add({ method: "DeleteGCBarrier", times: 1 }, fault.grpcStatus(GRPC.PERMISSION_DENIED));
    await assert.rejects(other.release());
    await other.release();
    assert.deepEqual((await client.pd.safePoints.state()).barriers, []);
  }));

test("[TXN-184] disposing of an acquireGcBarrier() handle deletes its GC barrier, and emits a warning if that fails", async () => {
  await using cluster = await Playground.start({ stores: 1 });
  const warnings: string[] = [];
  const observe = (event: ClientEvent): void => {
    if (event.type === "warning") warnings.push(event.message);
  };
  await using client = await connect(cluster, { dataMode: "txn", observe });
  const first = await client.acquireGcBarrier({ name: "one" });
  await first[Symbol.asyncDispose]();
  assert.deepEqual((await client.pd.safePoints.state()).barriers, []);
  const second = await client.acquireGcBarrier({ name: "two" });
  cluster.faults.add({ method: "DeleteGCBarrier" }, fault.grpcStatus(GRPC.PERMISSION_DENIED));
  await second[Symbol.asyncDispose]();
  assert.deepEqual(warnings, ['Failed to release GC barrier "two"; it remains until its TTL expires']);
});

test("[TXN-183] gc() reports its progress", () =>
  withCluster(async (client) => {
    await client.pd.splitRegions(["m"]);
    const steps: string[] = [];
    const safePoint = await client.pd.timestamp();
    const onProgress = (progress: GcProgress): void =>
      void steps.push(`${progress.step} ${progress.regions}`);
    await client.gc(safePoint, { ...NO_WAIT, onProgress });
    assert.deepEqual(steps, ["wait 0", "locks 0", "locks 1", "locks 2", "done 2"]);
    await client.gc(safePoint, { ...NO_WAIT, onProgress });
    assert.deepEqual(steps.slice(5), ["done 0"]);
  }));

test("[TXN-183] gc({ keepMs }) uses TSO time and resumes an interrupted run", () =>
  withCluster(async (client) => {
    const { safePoint } = await client.gc({ keepMs: 3_600_000 }, NO_WAIT);
    const now = await client.pd.timestamp();
    assert.ok(Math.abs(physicalMsOf(now) - physicalMsOf(safePoint) - 3_600_000) < 60_000);
    await client.pd.safePoints.advanceTxnSafePoint(now);
    // The txn safe point is now ahead of the GC safe point, as after an interrupted run.
    assert.equal((await client.gc({ keepMs: 7_200_000 }, NO_WAIT)).safePoint, now);
    assert.equal((await client.pd.safePoints.state()).gcSafePoint, now);
    for (const invalidTarget of [{}, { keepMs: "1" }, { keep: 1 }, undefined, new Date()]) {
      await assert.rejects(client.gc(invalidTarget as never, NO_WAIT), TypeError);
    }
    for (const keepMs of [-1, NaN, Infinity]) {
      await assert.rejects(client.gc({ keepMs }, NO_WAIT), RangeError);
    }
  }));

test("[TXN-183] gc({ keepMs }) succeeds if a concurrent run advances the safe point first", async () => {
  for (const isOldPd of [false, true]) {
    await inVirtualTime({ stores: 1 }, async ({ client, cluster, sleep }) => {
      if (isOldPd) disableGcStateRpcs(cluster);
      const method = isOldPd ? "UpdateServiceGCSafePoint" : "AdvanceTxnSafePoint";
      const rule = cluster.faults.add({ method, times: 1 }, fault.delay(1_000));
      const slowGc = client.gc({ keepMs: 0 }, NO_WAIT);
      await sleep(500);
      assert.equal(rule.hits, 1);
      const laterTs = await client.pd.timestamp();
      const fastResult = await client.gc(laterTs, NO_WAIT);
      assert.deepEqual([(await slowGc).safePoint, fastResult.safePoint], [laterTs, laterTs]);
    });
  }
});

test("[TXN-183] on PD 8.5, gc() resumes at the safe point that a failed run set, even with a larger keepMs", () =>
  withCluster(async (client, cluster) => {
    disableGcStateRpcs(cluster);
    await put(client, "1");
    const advancedSafePoint = await client.pd.timestamp();
    const rule = cluster.faults.add(
      { method: "UpdateGCSafePoint" },
      fault.grpcStatus(GRPC.PERMISSION_DENIED),
    );
    await assert.rejects(client.gc(advancedSafePoint, NO_WAIT));
    rule.remove();
    const { safePoint } = await client.gc({ keepMs: 60_000 }, NO_WAIT);
    assert.equal(safePoint, advancedSafePoint);
    assert.equal((await client.pd.safePoints.state()).gcSafePoint, advancedSafePoint);
  }));

test("[TXN-184] acquireGcBarrier() rejects a timestamp below the safe point, a reserved name and a short TTL", () =>
  withCluster(async (client) => {
    const ts = await client.pd.timestamp();
    const safePoint = await client.pd.timestamp();
    await client.gc(safePoint, NO_WAIT);
    await assert.rejects(client.acquireGcBarrier({ ts }), (error) => {
      assert.ok(error instanceof SnapshotTooOldError);
      assert.deepEqual([error.ts, error.safePoint], [ts, safePoint]);
      return true;
    });
    await assert.rejects(client.acquireGcBarrier({ name: "gc_worker" }), RangeError);
    await assert.rejects(client.acquireGcBarrier({ ttlMs: 1 }), RangeError);
  }));

test("[TXN-184] acquireGcBarrier() renews its barrier, and aborts its signal if GC passes the expired barrier", () =>
  inVirtualTime({ stores: 1 }, async ({ client, cluster, sleep }) => {
    const history = await client.acquireGcBarrier({ ttlMs: 30_000 });
    await sleep(300_000);
    const targetTs = await client.pd.timestamp();
    assert.equal((await client.gc(targetTs, NO_WAIT)).safePoint, history.ts);
    // Renewals fail for longer than the TTL.
    const outage = cluster.faults.add({ method: "SetGCBarrier" }, fault.grpcStatus(GRPC.PERMISSION_DENIED));
    await sleep(60_000);
    assert.equal((await client.gc(targetTs, NO_WAIT)).safePoint, targetTs);
    assert.ok(!history.signal.aborted);
    outage.remove();
    await sleep(30_000);
    assert.ok(history.signal.reason instanceof SnapshotTooOldError);
    await history.release();
  }));

test("[PD-070] [PD-073] gc() and acquireGcBarrier() fall back to service safe points on a PD without GC states", () =>
  withCluster(async (client, cluster) => {
    disableGcStateRpcs(cluster);
    await put(client, "1");
    const history = await client.acquireGcBarrier({ name: "export" });
    await put(client, "2");
    const targetTs = await client.pd.timestamp();
    const { safePoint, blocker } = await client.gc(targetTs, NO_WAIT);
    assert.deepEqual([safePoint, blocker], [history.ts, "export"]);
    assert.equal((await client.pd.safePoints.state()).gcSafePoint, history.ts);
    await history.release();
    assert.equal((await client.gc(targetTs, NO_WAIT)).safePoint, targetTs);
    await assert.rejects(client.acquireGcBarrier({ ts: history.ts }), hasKind("snapshot-too-old"));
    await assert.rejects(client.gc(history.ts, NO_WAIT), RangeError);
  }));

test("[TXN-183] gc() does not advance the GC safe point if lock resolution fails, and can be retried", () =>
  withCluster(async (client, cluster) => {
    await put(client, "1");
    const liveTxn = await client.begin({ mode: "pessimistic" });
    await liveTxn.getForUpdate("b");
    await put(client, "2");
    const safePoint = await client.pd.timestamp();
    const rule = cluster.faults.add({ method: "KvCheckTxnStatus" }, fault.grpcStatus(GRPC.PERMISSION_DENIED));
    await assert.rejects(client.gc(safePoint, NO_WAIT));
    assert.equal((await client.pd.safePoints.state()).gcSafePoint, 0n);
    assert.ok(rule.hits > 0);
    rule.remove();
    const { locks } = await client.gc(safePoint, NO_WAIT);
    assert.equal(locks, 1);
    assert.equal((await client.pd.safePoints.state()).gcSafePoint, safePoint);
  }));

test("[TXN-183] gc() is undetermined if PD's response is lost, and a retry completes it", async () => {
  for (const method of ["AdvanceTxnSafePoint", "AdvanceGCSafePoint"]) {
    await inVirtualTime({ stores: 1 }, async ({ client, cluster }) => {
      const safePoint = await client.pd.timestamp();
      const rule = cluster.faults.add({ method }, fault.dropResponse());
      await assert.rejects(client.gc(safePoint, { ...NO_WAIT, timeoutMs: 300 }), hasKind("undetermined"));
      rule.remove();
      assert.equal((await client.gc(safePoint, NO_WAIT)).safePoint, safePoint);
      assert.equal((await client.pd.safePoints.state()).gcSafePoint, safePoint);
    });
  }
});

test("[KS-014] [TXN-183] gc() resolves locks in all keyspaces and advances the shared safe point under unified GC", async () => {
  const cluster = await Playground.start({ stores: 1, apiVersion: 2, keyspaces: ["one", "two"] });
  cluster.createKeyspace("own", { config: { gc_management_type: "keyspace_level" } });
  const clients = await Promise.all(
    ["one", "two", "own"].map((keyspace) => connect(cluster, { keyspace, dataMode: "txn" })),
  );
  const [first, second] = clients as [Client, Client];
  try {
    for (const client of clients) {
      const liveTxn = await client.begin({ mode: "pessimistic" });
      await liveTxn.getForUpdate("a");
    }
    const safePoint = await first.pd.timestamp();
    const result = await first.gc(safePoint, NO_WAIT);
    // Stores without keyspace-level GC apply the shared safe point to every keyspace.
    assert.deepEqual([result.safePoint, result.locks], [safePoint, 3]);
    for (const client of clients) {
      for await (const lock of client.locks.scan({})) assert.fail(`${lock.lockVersion} has a lock`);
    }
    assert.equal((await second.pd.safePoints.state()).gcSafePoint, safePoint);
  } finally {
    for (const client of clients) await client.close();
    await cluster.close();
  }
});

test("[KS-014] [TXN-183] gc() on a client without a keyspace resolves locks and advances the safe point for all keyspaces", async () => {
  await using cluster = await Playground.start({ stores: 1, apiVersion: 2, keyspaces: ["one"] });
  await using first = await connect(cluster, { keyspace: "one", dataMode: "txn" });
  const { pd, transport, environment } = cluster.connectOptions();
  await using v1Client = await connect(pd, { transport, environment, apiVersion: 1, dataMode: "txn" });
  const liveTxn = await first.begin({ mode: "pessimistic" });
  await liveTxn.getForUpdate("a");
  const safePoint = await first.pd.timestamp();
  assert.equal((await v1Client.gc(safePoint, NO_WAIT)).locks, 1);
  assert.equal((await first.pd.safePoints.state()).gcSafePoint, safePoint);
});

test("[KS-014] [PD-072] gc() in a keyspace with keyspace-level GC does not affect other keyspaces", async () => {
  await using cluster = await Playground.start({ stores: 1, apiVersion: 2, keyspaces: ["two"] });
  cluster.createKeyspace("one", { config: { gc_management_type: "keyspace_level" } });
  await using first = await connect(cluster, { keyspace: "one", dataMode: "txn" });
  await using second = await connect(cluster, { keyspace: "two", dataMode: "txn" });
  const keyspace = await first.pd.keyspaces.get("one");
  assert.equal(keyspace?.hasOwnGc, true);
  const liveTxn = await second.begin({ mode: "pessimistic" });
  await liveTxn.getForUpdate("a");
  const safePoint = await first.pd.timestamp();
  const { locks, regions } = await first.gc(safePoint, NO_WAIT);
  assert.deepEqual([locks, regions], [0, 1]);
  assert.equal((await first.pd.safePoints.state()).keyspaceId, keyspace.id);
  assert.equal((await second.pd.safePoints.state()).gcSafePoint, 0n);
  const { states } = await second.pd.safePoints.states();
  assert.deepEqual(
    states.map(({ keyspaceId, gcSafePoint }) => [keyspaceId, gcSafePoint]),
    [[undefined, 0n], [keyspace.id, safePoint]],
  );
  await liveTxn.rollback();
});

test("gc({ keepMs }) keeps recent history after PD's clock jumps forward", () =>
  withCluster(async (client, cluster) => {
    const ts = await client.pd.timestamp();
    cluster.jumpTso(7_200_000);
    const { safePoint, blocker, isBlockedByClock } = await client.gc({ keepMs: 3_600_000 }, NO_WAIT);
    assert.deepEqual([safePoint < ts, isBlockedByClock], [true, true]);
    assert.match(blocker ?? "", /local clock/);
  }));
