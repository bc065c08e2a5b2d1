// SPDX-License-Identifier: Apache-2.0
// Requests that panic TiKV also crash a playground store.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { BatchCommandsRequest_RequestSchema } from "../../../gen/tikvpb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import type { PlaygroundOptions, StoreCrash } from "../../../src/playground/mod.ts";
import { ManualClock, Playground } from "../../../src/playground/mod.ts";
import { bytes, contextFor, leaderAddress, openStream, unary } from "../../helpers/gen_client.ts";
import { at, errorsOf, MvccFixture, Op } from "./mvcc/fixture.ts";

const { method } = Tikv;

/** A method name and its request, loosely typed so that all methods fit in one table. */
type Request = readonly [keyof typeof method, Readonly<Record<string, unknown>>];

/**
 * Sends the request to the region leader. Returns true if a response arrives and its `error` string is empty.
 */
async function responds(cluster: Playground, [name, request]: Request): Promise<boolean> {
  const region = cluster.regionOf("k");
  const address = leaderAddress(cluster, region);
  const call = unary(cluster.network.transport(), address, method[name as "kvGet"], {
    context: contextFor(region),
    ...request,
  });
  return await call.then(
    (response) => typeof response.error !== "string" || response.error === "",
    () => false,
  );
}

async function start(options: PlaygroundOptions = {}): Promise<Playground> {
  return await Playground.start({ stores: 3, clock: new ManualClock(1_000_000), seed: 1, ...options });
}

/** Requests that crash a store in any state, with the panic message. */
const FATAL_REQUESTS: readonly (readonly [string, ...Request, reason: RegExp])[] = [
  ["UnsafeDestroyRange without a start key", "unsafeDestroyRange", { endKey: bytes("z") }, /get_start_key/],
  ["UnsafeDestroyRange without an end key", "unsafeDestroyRange", { startKey: bytes("a") }, /get_end_key/],
  ["RawGetKeyTTL on API V1", "rawGetKeyTTL", { key: bytes("k") }, /get ttl on non-ttl store/],
  [
    "a prewrite with Op.PessimisticLock",
    "kvPrewrite",
    { mutations: [{ op: Op.PessimisticLock, key: bytes("k") }], startVersion: 1n },
    /mismatch Op in prewrite mutations/,
  ],
  [
    "a pessimistic lock request with Op.Put",
    "kvPessimisticLock",
    { mutations: [{ op: Op.Put, key: bytes("k") }], startVersion: 1n },
    /mismatch Op in pessimistic lock mutations/,
  ],
  [
    "ResolveLock with keys but no startTs",
    "kvResolveLock",
    { keys: [bytes("k")] },
    /start_ts.is_zero/,
  ],
  ["an empty prewrite", "kvPrewrite", { startVersion: 1n }, /write lock is expected/],
  [
    "a pessimistic prewrite without an action for each mutation",
    "kvPrewrite",
    { mutations: [{ op: Op.Put, key: bytes("k") }], startVersion: 1n, forUpdateTs: 1n },
    /write lock is expected/,
  ],
  ["an empty pessimistic lock request", "kvPessimisticLock", { startVersion: 1n }, /write lock is expected/],
  ["an empty commit", "kvCommit", { startVersion: 1n, commitVersion: 2n }, /write lock is expected/],
  ["an empty rollback", "kvBatchRollback", { startVersion: 1n }, /write lock is expected/],
  ["an empty flush", "kvFlush", { startTs: 1n, generation: 1n }, /write lock is expected/],
  [
    "CheckSecondaryLocks without keys",
    "kvCheckSecondaryLocks",
    { startVersion: 1n },
    /write lock is expected/,
  ],
  [
    "an async commit at the largest timestamp",
    "kvPrewrite",
    {
      mutations: [{ op: Op.Put, key: bytes("k") }],
      startVersion: 2n ** 64n - 1n,
      useAsyncCommit: true,
    },
    /self.0 < u64::MAX/,
  ],
  [
    "a flush at the largest timestamp",
    "kvFlush",
    { mutations: [{ op: Op.Put, key: bytes("k") }], startTs: 2n ** 64n - 1n, generation: 1n },
    /self.0 < u64::MAX/,
  ],
  [
    "BroadcastTxnStatus of a completed transaction without an outcome",
    "broadcastTxnStatus",
    { txnStatus: [{ startTs: 1n, isCompleted: true }] },
    /txn_state/,
  ],
  ["KvImport", "kvImport", {}, /not implemented/],
  ["a TiFlash MPP task", "dispatchMPPTask", {}, /not implemented/],
  ["an empty atomic RawBatchPut", "rawBatchPut", { forCas: true }, /write lock is expected/],
  ["an empty atomic RawBatchDelete", "rawBatchDelete", { forCas: true }, /write lock is expected/],
];

for (const [name, rpc, request, reason] of FATAL_REQUESTS) {
  test(`a store crashes on ${name}, as TiKV does`, async () => {
    await using cluster = await start();
    const storeId = cluster.regionOf("k").leader?.storeId;
    assert.equal(await responds(cluster, [rpc, request]), false);
    const [crash, ...others] = cluster.crashes;
    assert.deepEqual([crash?.storeId, crash?.method, others], [storeId, method[rpc].name, []]);
    assert.match(crash?.reason ?? "", reason);
    assert.equal(cluster.stores().find(({ id }) => id === storeId)?.isRunning, false);
    assert.notEqual(cluster.regionOf("k").leader?.storeId, storeId);
  });
}

test("a crashed store can be restarted", async () => {
  await using cluster = await start({ stores: 1 });
  assert.equal(await responds(cluster, ["unsafeDestroyRange", {}]), false);
  assert.equal(cluster.regionOf("k").leader, undefined);
  await cluster.startStore(1n);
  assert.equal(await responds(cluster, ["rawGet", { key: bytes("k") }]), true);
});

test('a store stays available after a crash if crashAction is "restart" or "refuse", and onCrash reports the crash', async () => {
  for (const crashAction of ["restart", "refuse"] as const) {
    const reportedCrashes: StoreCrash[] = [];
    await using cluster = await start({ crashAction, onCrash: (crash) => reportedCrashes.push(crash) });
    assert.equal(await responds(cluster, ["unsafeDestroyRange", {}]), false);
    assert.equal(cluster.crashes.length, 1);
    assert.deepEqual(reportedCrashes, cluster.crashes);
    assert.equal(await responds(cluster, ["rawGet", { key: bytes("k") }]), true);
  }
});

test("a crash on one batched command drops the rest of the batch", async () => {
  await using cluster = await start();
  const region = cluster.regionOf("k");
  const context = contextFor(region);
  const stream = openStream(
    cluster.network.transport(),
    leaderAddress(cluster, region),
    method.batchCommands,
  );
  const commit: MessageInitShape<typeof BatchCommandsRequest_RequestSchema> = {
    cmd: { case: "Commit", value: { context, startVersion: 1n, commitVersion: 2n } },
  };
  const put: MessageInitShape<typeof BatchCommandsRequest_RequestSchema> = {
    cmd: { case: "RawPut", value: { context, key: bytes("k"), value: bytes("v") } },
  };
  stream.send({ requests: [commit, put], requestIds: [1n, 2n] });
  await stream.closed;
  assert.deepEqual(stream.responses, []);
  assert.deepEqual(cluster.crashes.map((crash) => crash.method), ["KvCommit"]);
  const { value } = await unary(
    cluster.network.transport(),
    leaderAddress(cluster, cluster.regionOf("k")),
    method.rawGet,
    { context: contextFor(cluster.regionOf("k")), key: bytes("k") },
  );
  assert.deepEqual(value, new Uint8Array(0), "the crashed store executed the put");
});

/** The allowed max_ts drift: 60 s as a timestamp delta. */
const MAX_DRIFT = 60_000n << 18n;
const MAX_TS = 0xffff_ffff_ffff_ffffn;

/** Requests that advance max_ts. With `isExact`, no drift ahead of PD is allowed. */
const MAX_TS_REQUESTS: readonly {
  readonly rpc: keyof typeof method;
  readonly isExact: boolean;
  readonly requestAt: (ts: bigint) => Readonly<Record<string, unknown>>;
}[] = [
  { rpc: "kvGet", isExact: false, requestAt: (version) => ({ key: bytes("k"), version }) },
  { rpc: "kvBatchGet", isExact: false, requestAt: (version) => ({ keys: [bytes("k")], version }) },
  { rpc: "kvBufferBatchGet", isExact: false, requestAt: (version) => ({ keys: [bytes("k")], version }) },
  { rpc: "kvScan", isExact: false, requestAt: (version) => ({ limit: 1, version }) },
  {
    rpc: "kvPrewrite",
    isExact: false,
    requestAt: (startVersion) => ({ mutations: [{ op: Op.Insert, key: bytes("k") }], startVersion }),
  },
  {
    rpc: "kvPessimisticLock",
    isExact: false,
    requestAt: (forUpdateTs) => ({
      mutations: [{ op: Op.PessimisticLock, key: bytes("k") }],
      startVersion: 1n,
      forUpdateTs,
      returnValues: true,
    }),
  },
  { rpc: "kvScanLock", isExact: true, requestAt: (maxVersion) => ({ maxVersion }) },
  { rpc: "kvCheckTxnStatus", isExact: true, requestAt: (lockTs) => ({ primaryKey: bytes("k"), lockTs }) },
  {
    rpc: "kvCheckTxnStatus",
    isExact: true,
    requestAt: (currentTs) => ({ primaryKey: bytes("k"), lockTs: 1n, currentTs }),
  },
  {
    rpc: "kvCheckTxnStatus",
    isExact: true,
    requestAt: (callerStartTs) => ({ primaryKey: bytes("k"), lockTs: 1n, callerStartTs }),
  },
  {
    rpc: "kvCheckSecondaryLocks",
    isExact: true,
    requestAt: (startVersion) => ({ keys: [bytes("k")], startVersion }),
  },
  { rpc: "kvCleanup", isExact: true, requestAt: (startVersion) => ({ key: bytes("k"), startVersion }) },
];

for (const { rpc, isExact, requestAt } of MAX_TS_REQUESTS) {
  const fields = Object.keys(requestAt(1n)).join();
  test(`${rpc} (${fields}) crashes a store if its timestamp is too far ahead of PD`, async () => {
    const now = 1_000_000n << 18n;
    const rows: [ts: bigint, context: Readonly<Record<string, unknown>>, isAlive: boolean][] = [
      [now, {}, true],
      [now + (1_000n << 18n), {}, !isExact],
      [now + MAX_DRIFT + (1_000n << 18n), {}, false],
      [MAX_TS, {}, true],
      // A request from TiDB may be ahead of PD by up to the drift, even if its RPC has `isExact`.
      [now + (1_000n << 18n), { requestOrigin: 1 }, true],
      [now + MAX_DRIFT + (1_000n << 18n), { requestOrigin: 1 }, false],
    ];
    for (const [ts, changes, isAlive] of rows) {
      await using cluster = await start({ dataMode: "txn" });
      const context = contextFor(cluster.regionOf("k"), changes);
      const didRespond = await responds(cluster, [rpc, { ...requestAt(ts), context }]);
      assert.deepEqual([didRespond, cluster.crashes.length], [isAlive, isAlive ? 0 : 1], `${ts - now}`);
      if (!isAlive) assert.match(cluster.crashes[0]?.reason ?? "", /^invalid max_ts update: \d+ exceeds/);
    }
  });
}

test("requests that do not advance max_ts accept any timestamp", async () => {
  await using db = await MvccFixture.start({ maxTsAction: "panic" });
  const futureTs = at(1_000_000_000);
  const staleResponse = await db.call(method.kvGet, "k", { key: bytes("k"), version: futureTs }, {
    staleRead: true,
  });
  assert.equal(staleResponse.notFound, true);
  assert.equal(errorsOf(await db.prewrite({ k: "1" }, futureTs)), "ok");
  assert.deepEqual(db.cluster.crashes, []);
});

test("a store skips the max_ts check while PD is down", async () => {
  await using cluster = await start({ dataMode: "txn" });
  await cluster.stopPd("pd-1");
  const request = { key: bytes("k"), version: 2n ** 62n };
  assert.equal(await responds(cluster, ["kvGet", request]), true);
  assert.deepEqual(cluster.crashes, []);
});

test('maxTsAction "error" rejects a future timestamp, and "log" accepts it', async () => {
  const version = 2n ** 62n;
  for (
    const [maxTsAction, message] of [["error", /^invalid max_ts update: \d+ exceeds/], ["log", /^$/]] as const
  ) {
    await using db = await MvccFixture.start({ maxTsAction });
    const response = await db.call(method.kvGet, "k", { key: bytes("k"), version });
    assert.match(response.regionError?.message ?? "", message);
    assert.deepEqual(db.cluster.crashes, []);
  }
});

test("the store crashes on a rollback if the key has both a lock and a commit record of the transaction", async () => {
  await using db = await MvccFixture.start();
  await db.prewrite({ k: "1" }, at(1));
  await db.commit(["k"], at(1), at(2));
  // The committed transaction locks the key again, as a delayed request or another client with the same
  // startTs would.
  assert.equal(errorsOf(await db.lock(["k"], at(1), at(3))), "ok");
  const rollback = {
    context: contextFor(db.cluster.regionOf("k")),
    keys: [bytes("k")],
    startVersion: at(1),
  };
  assert.equal(await responds(db.cluster, ["kvBatchRollback", rollback]), false);
  assert.match(db.cluster.crashes[0]?.reason ?? "", /^txn record found but not expected/);
});

test("after a rollback with startTs 0, a locking read of the key crashes the store", async () => {
  await using db = await MvccFixture.start();
  const context = contextFor(db.cluster.regionOf("k"));
  const keys = [bytes("k")];
  assert.equal(await responds(db.cluster, ["kvBatchRollback", { context, keys }]), true);
  const lock = {
    mutations: [{ op: Op.PessimisticLock, key: bytes("k") }],
    startVersion: at(1),
    forUpdateTs: at(1),
    returnValues: true,
  };
  assert.equal(await responds(db.cluster, ["kvPessimisticLock", lock]), false);
  assert.equal(db.cluster.crashes[0]?.reason, "assertion failed: self.0 > 0");
});

test("KvBufferBatchGet on a pessimistic lock crashes the store", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(1), at(1));
  const request = { keys: [bytes("k")], version: at(1) };
  assert.equal(await responds(db.cluster, ["kvBufferBatchGet", request]), false);
  assert.match(db.cluster.crashes[0]?.reason ?? "", /pipelined-dml only supports optimistic/);
});

test("a flashback whose commitTs precedes the latest commit crashes the store", async () => {
  await using db = await MvccFixture.start();
  await db.put({ a: "1", k: "1" }, at(1), at(10));
  const flashback = { startKey: bytes("a"), endKey: bytes("z"), startTs: at(3), version: at(2) };
  await db.call(method.kvPrepareFlashbackToVersion, "k", flashback);
  const finish = { ...flashback, commitTs: at(4) };
  assert.equal(await responds(db.cluster, ["kvFlashbackToVersion", finish]), false);
  assert.match(db.cluster.crashes[0]?.reason ?? "", /latest_commit_ts <= flashback_commit_ts/);
});

test("an async commit prewrite with a duplicate key deadlocks and never responds", async () => {
  await using db = await MvccFixture.start();
  const duplicatePut = { op: Op.Put, key: bytes("k"), value: bytes("1") };
  let isSettled = false;
  const call = db.prewrite({}, at(1), { mutations: [duplicatePut, duplicatePut], useAsyncCommit: true });
  call.finally(() => isSettled = true).catch(() => {});
  await db.clock.advance(3_600_000);
  assert.deepEqual([isSettled, await db.locks()], [false, []]);
  assert.equal(errorsOf(await db.prewrite({}, at(2), { mutations: [duplicatePut, duplicatePut] })), "ok");
});
