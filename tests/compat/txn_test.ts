// SPDX-License-Identifier: Apache-2.0
// The transaction and snapshot APIs as used with the first release; see README.md.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type CallOptions, type Client, codec, connect, timestampOf } from "./entries/client.ts";
import { Playground } from "./entries/playground.ts";
import type {
  BackgroundTask,
  BeginOptions,
  CommitInfo,
  CommitLag,
  CommitPath,
  CommitResult,
  CommitWaitOptions,
  ContextOptions,
  InsertOptions,
  IsolationLevel,
  LockOptions,
  Locks,
  PlannedWrite,
  PoolTally,
  Reader,
  ReadLockOptions,
  ReadScanOptions,
  ReplicaRead,
  ReplicaReadOptions,
  ReplicaTally,
  RequestTally,
  ResolvedLocks,
  ResolveLocksOptions,
  ResolvingLock,
  ResourceTagger,
  Savepoint,
  ScanTally,
  SlowestRequest,
  Snapshot,
  SnapshotOptions,
  SnapshotScanOptions,
  StatementOptions,
  StepTally,
  TaggedRequest,
  TimeTally,
  Transaction,
  TransactionOptions,
  TransactionStateName,
  TransactionStep,
  VersionedValue,
  WriteTally,
  WriteTime,
} from "./entries/txn.ts";
import { ReadDetails, TransactionDetails } from "./entries/txn.ts";

const text = (bytes: Uint8Array | undefined): string | undefined =>
  bytes === undefined ? undefined : new TextDecoder().decode(bytes);

const call: CallOptions = { signal: new AbortController().signal, timeoutMs: 10_000 };
const tagged: TaggedRequest["method"][] = [];
const tagger: ResourceTagger = ({ method }) => {
  tagged.push(method);
  return new Uint8Array([1]);
};
const context: ContextOptions = {
  priority: "high",
  resourceGroup: "default",
  resourceGroupTag: tagger,
  requestSource: "tests",
};
const replicas: ReplicaReadOptions = {
  replicaRead: "leader" satisfies ReplicaRead,
  matchLabels: {},
  matchStores: [1n],
  busyThresholdMs: 100,
};

async function start(): Promise<{ readonly client: Client; close(): Promise<void> }> {
  const cluster = await Playground.start({ splitKeys: ["m"] });
  const client = await connect(cluster);
  return {
    client,
    close: async () => {
      await client.close();
      await cluster.close();
    },
  };
}

test("transaction() accepts every option and reports through callbacks and details", async () => {
  const { client, close } = await start();
  const infos: CommitInfo[] = [];
  const tasks: BackgroundTask[] = [];
  const writes: PlannedWrite[] = [];
  const sizes: number[] = [];
  const details = new TransactionDetails();
  const { ts } = await client.snapshot();
  const commitWait: CommitWaitOptions = { untilTs: ts, timeoutMs: 1_000 };
  const options: TransactionOptions = {
    ...call,
    ...context,
    ...replicas,
    mode: "optimistic",
    fairLocking: false,
    commit: "2pc",
    causalConsistency: false,
    commitWait,
    acceptsCommitTs: (commitTs) => commitTs > ts,
    checkSchema: () => {},
    filter: (write) => writes.push(write) > 0,
    onLock: "resolve",
    assertions: "strict",
    onFullDisk: "refuse",
    syncLog: true,
    txnSource: 1n,
    maxEntryBytes: 10_000,
    maxTotalBytes: 100_000,
    maxKeys: 100,
    details,
    onMemoryChange: (bytes) => sizes.push(bytes),
    onCommit: (info) => infos.push(info),
    onBackground: (task) => tasks.push(task),
    maxAttempts: 3,
    pessimisticAfter: 2,
  };
  const result = await client.transaction(async (txn) => {
    txn.put("a", "1");
    txn.put("z", "2");
    return text(await txn.get("a"));
  }, options);
  assert.equal(result, "1");
  const [info] = infos;
  assert.equal(info?.path, "2pc" satisfies CommitPath);
  assert.ok(info !== undefined && info.startTs < (info.commitTs ?? 0n) && info.error === undefined);
  const lag: CommitLag | undefined = info.lag;
  assert.deepEqual([info.hasAsyncFallback, info.hasOnePcFallback, lag], [false, false, undefined]);
  assert.deepEqual(
    writes.map(({ key, value, isInsert, isLocked }) => [text(key), text(value), isInsert, isLocked]),
    [
      ["a", "1", false, false],
      ["z", "2", false, false],
    ],
  );
  for (const { kind, done } of tasks) assert.deepEqual([kind, await done], ["commit", undefined]);
  assert.ok(sizes.length > 0 && tagged.length > 0);

  const requests: ReadonlyMap<string, WriteTally> = details.requests;
  const slowest: SlowestRequest | undefined = [...requests.values()][0]?.slowest;
  const steps: ReadonlyMap<TransactionStep, StepTally> = details.steps;
  const time: TimeTally = details.time;
  const writeTime: WriteTime = details.writeTime;
  assert.ok((slowest?.storeId ?? 0n) > 0n && steps.size > 0 && time.waitMs >= 0 && writeTime.applyMs >= 0);
  assert.deepEqual([details.attempts, details.writtenKeys, details.writtenBytes, details.locks], [
    1,
    2,
    4,
    0,
  ]);
  assert.ok(details.waits.size === 0 && details.resolveMs === 0 && details.toString().length > 0);
  const sum = new TransactionDetails();
  sum.merge(details);
  assert.equal(sum.writtenKeys, 2);
  await close();
});

test("begin() accepts every option and supports writes, locks, savepoints and statements", async () => {
  const { client, close } = await start();
  await client.transaction((txn) => {
    for (const key of ["a", "b", "c"]) txn.put(key, key);
  });
  const { ts } = await client.snapshot();
  const options: BeginOptions = { ...call, mode: "pessimistic", startTs: ts, commit: "auto" };
  await using txn: Transaction = await client.begin(options);
  assert.ok(txn.startTs > 0n);
  assert.deepEqual([txn.mode, txn.state, txn.isReadOnly, txn.keyCount], ["pessimistic", "active", true, 0]);
  const state: TransactionStateName = txn.state;
  const lock: LockOptions = { ...call, waitMs: 500, shared: false };
  const readLock: ReadLockOptions = { ...call, waitMs: 500, onlyIfExists: true };
  const insert: InsertOptions = { lazy: true };
  await txn.lock(["a"], lock);
  assert.equal(text(await txn.getForUpdate("b", readLock)), "b");
  assert.equal(await txn.hasForUpdate("c", readLock), true);
  assert.equal((await txn.batchGetForUpdate(["a", "b", "none"], readLock)).size, 2);
  txn.put("a", "2");
  txn.assertExists("a");
  txn.insert("new", "1", insert);
  txn.assertNotExists("other");
  txn.put("other", "1");
  const savepoint: Savepoint = txn.savepoint();
  txn.delete("b");
  txn.rollbackTo(savepoint);
  const statement: StatementOptions = { current: true, maxRuns: 3, waitMs: 1_000 };
  const before = await txn.statement(async (reader: Reader) => {
    txn.put("c", "3");
    return text(await reader.get("c"));
  }, statement);
  assert.equal(before, "c");
  assert.ok(txn.memoryBytes > 0 && txn.sizeBytes > 0 && state === "active");
  const ages = txn.sub("age/", { key: codec.utf8, value: codec.uint64 });
  ages.put("ada", 36n);
  const scan: ReadScanOptions = { ...call, limit: 5, reverse: false, batchSize: 2 };
  assert.deepEqual(await ages.scan({}, scan).toArray(), [{ key: "ada", value: 36n }]);
  assert.deepEqual(await ages.scanKeys({ prefix: "a" }).toArray(), ["ada"]);
  txn.commitAfter(ts, { timeoutMs: 500 });
  const result: CommitResult = await txn.commit(call);
  assert.deepEqual([txn.state, txn.commitTs], ["committed", result.commitTs]);
  const other = await client.begin();
  other.put("never", "1");
  await other.rollback(call);
  const after = await client.snapshot();
  assert.deepEqual((await after.scanKeys({}).toArray()).map(text), [
    "a",
    "age/ada",
    "b",
    "c",
    "new",
    "other",
  ]);
  await close();
});

test("snapshot() accepts every option and supports versioned and historical reads", async () => {
  const { client, close } = await start();
  const first = await client.transaction((txn) => txn.put("a", "1")).then(() => client.snapshot());
  await client.transaction((txn) => txn.put("a", "2"));
  const details = new ReadDetails();
  const options: SnapshotOptions = {
    ...call,
    ...context,
    ...replicas,
    ts: first.ts,
    isolation: "snapshot" satisfies IsolationLevel,
    fillCache: true,
    taskId: 7n,
    firstAttemptTimeoutMs: 1_000,
    cacheBytes: 10_000,
    details,
  };
  const oldSnapshot: Snapshot = await client.snapshot(options);
  assert.equal(text(await oldSnapshot.get("a")), "1");
  assert.equal(await oldSnapshot.has("b"), false);
  assert.equal((await oldSnapshot.batchGet(["a", "b"], call)).size, 1);
  const version: VersionedValue | undefined = await oldSnapshot.getVersioned("a", call);
  assert.ok(version !== undefined && version.commitTs <= oldSnapshot.ts && text(version.value) === "1");
  assert.equal((await oldSnapshot.batchGetVersioned(["a"], call)).get("a")?.commitTs, version.commitTs);
  const scan: SnapshotScanOptions = { limit: 1, sampleStep: 0 };
  assert.equal((await oldSnapshot.scan({}, scan).toArray()).length, 1);
  assert.equal((await oldSnapshot.scanKeys({}, scan).toArray()).length, 1);
  assert.equal(text(await oldSnapshot.with({ timeoutMs: 5_000 }).get("a")), "1");
  assert.equal(await oldSnapshot.sub("", { key: codec.utf8, value: codec.utf8 }).get("a"), "1");
  const latestSnapshot = await client.snapshot({ ts: "latest" });
  assert.equal(text(await latestSnapshot.get("a")), "2");
  assert.equal(text(await latestSnapshot.at(first.ts).get("a")), "1");
  for (const stale of [{ staleMs: 1 }, { maxStaleMs: 1_000 }, { ts: first.ts, staleRead: true }]) {
    assert.ok((await client.snapshot(stale)).ts > 0n);
  }

  const requests: ReadonlyMap<string, RequestTally> = details.requests;
  const scans: ScanTally = details.scan;
  const pool: PoolTally = details.pool;
  const replicaStats: ReplicaTally = details.replicas;
  assert.ok(requests.size > 0 && scans.totalVersions >= 0n && pool.polls >= 0 && replicaStats.leaders > 0);
  const numbers = [
    ...[...requests.values()].flatMap(({ count, totalMs }) => [count, totalMs]),
    ...[
      scans.processedVersions,
      scans.processedBytes,
      scans.blockReads,
      scans.blockReadBytes,
      scans.blockCacheHits,
    ],
    ...[pool.wallMs, pool.queueMs, pool.maxQueueMs, pool.cpuMs],
    ...[replicaStats.followers, replicaStats.staleHits, replicaStats.staleMisses],
    ...[details.cacheHits, details.locks, details.lockMs, details.waits.size, details.toString().length],
    ...[details.time.waitMs, details.time.processMs, details.time.kvReadMs, details.time.rpcMs],
  ];
  assert.ok(numbers.every((number) => number >= 0));
  await close();
});

test("client.locks lists lock waits, reports a transaction's status and resolves locks", async () => {
  const { client, close } = await start();
  const locks: Locks = client.locks;
  const waiting: readonly ResolvingLock[] = locks.waiting();
  assert.deepEqual(waiting, []);
  const txn = await client.begin();
  txn.put("a", "1");
  await txn.commit();
  const outcome = await locks.endOf({ startTs: txn.startTs, primary: "a" }, call);
  assert.deepEqual(outcome, { state: "committed", commitTs: txn.commitTs });
  const options: ResolveLocksOptions = {
    ...call,
    readTs: timestampOf(1n, 0n),
    onlyThese: true,
    requestSource: "x",
  };
  const resolved: ResolvedLocks = await locks.resolve([], options);
  assert.deepEqual([resolved.waitMs, resolved.ignored, resolved.readThrough], [0, [], []]);
  await close();
});
