// SPDX-License-Identifier: Apache-2.0
// Snapshot reads against scripted responses: empty values, first-attempt timeouts, timestamp validation and
// `ReadDetails`.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { Action, ExecDetailsV2Schema } from "../../../gen/kvrpcpb_pb.ts";
import { TikvError } from "../../../src/errors.ts";
import { STALE } from "../../../src/region/send.ts";
import { ResolvedLockSet } from "../../../src/txn/snapshot/snapshot_context.ts";
import { ReadDetails } from "../../../src/txn/snapshot/read_details.ts";
import { type Timestamp, timestampOf } from "../../../src/types.ts";
import { bytes, text } from "../../helpers/fake_store.ts";
import {
  COMMITTED,
  EMPTY_RESPONSE,
  GET_RESPONSE,
  keysOf,
  LOCK_TS,
  locked,
  pair,
  READ_TS,
  scriptedFixture,
  START_MS,
} from "./scripted_fixture.ts";
import { hasKind } from "../../helpers/error_kind.ts";

test("[TXN-141] [TXN-144] an empty value differs from a missing key, and both are cached", async () => {
  const { snapshot, clock, regions } = scriptedFixture(({ body }) => {
    const notFound = text((body as { key: Uint8Array }).key) === "missing";
    return { ...GET_RESPONSE, value: bytes(""), notFound };
  });
  const reader = await snapshot();
  for (let round = 0; round < 2; round++) {
    assert.deepEqual(await clock.run(reader.get("empty")), bytes(""));
    assert.equal(await clock.run(reader.has("empty")), true);
    assert.equal(await clock.run(reader.get("missing")), undefined);
    assert.equal(await clock.run(reader.has("missing")), false);
  }
  assert.equal(regions.sent.length, 2);
});

test("[TXN-153] firstAttemptTimeoutMs does not apply to batches retried after a split", async () => {
  let isSplit = false;
  const { snapshot, clock, regions } = scriptedFixture((sent) => {
    if (isSplit) return { ...EMPTY_RESPONSE, pairs: keysOf(sent).map((key) => pair(key)) };
    isSplit = true;
    regions.splitAt(["m"]);
    return STALE;
  });
  const reader = await snapshot({ firstAttemptTimeoutMs: 50 });
  const result = await clock.run(reader.batchGet(["a", "z"]));
  assert.deepEqual([...result.keys()].map(text), ["a", "z"]);
  assert.deepEqual(regions.sent.map(keysOf), [["a", "z"], ["a"], ["z"]]);
  const limits = regions.sentOptions.map(({ firstAttemptTimeoutMs }) => firstAttemptTimeoutMs);
  assert.deepEqual(limits, [50, undefined, undefined]);
});

test("[TXN-153] firstAttemptTimeoutMs applies to each scan page but not to its retries", async () => {
  const { snapshot, clock, regions } = scriptedFixture((_, round) => {
    if (round === 1) return STALE;
    return { ...EMPTY_RESPONSE, pairs: round === 2 ? [pair("a"), pair("b")] : [pair("c")] };
  });
  const reader = await snapshot({ firstAttemptTimeoutMs: 50 });
  const keys = await clock.run(reader.scanKeys({}, { batchSize: 2 }).toArray());
  assert.deepEqual(keys.map(text), ["a", "b", "c"]);
  const limits = regions.sentOptions.map(({ firstAttemptTimeoutMs }) => firstAttemptTimeoutMs);
  assert.deepEqual(limits, [50, undefined, 50]);
});

test('[TXN-149] locks ignored by one "latest" read are not ignored by the next', async () => {
  const other = LOCK_TS + 1n;
  const aliveStatus = { ...EMPTY_RESPONSE, lockTtl: 60_000n, commitVersion: 0n, action: Action.NoAction };
  const { snapshot, clock, regions } = scriptedFixture(({ method }, round) => {
    if (method === "KvCheckTxnStatus") return aliveStatus;
    if (round === 1) return { ...GET_RESPONSE, error: locked("k") };
    return round === 3 ? { ...GET_RESPONSE, error: locked("k", { lockVersion: other }) } : GET_RESPONSE;
  });
  const latest = await snapshot({ ts: "latest" });
  await clock.run(latest.get("k"));
  await clock.run(latest.get("k"));
  const contexts = regions.optionsSentTo("KvGet").map(({ context }) => context?.resolvedLocks);
  assert.deepEqual(contexts, [undefined, undefined, [other], undefined]);
  // Only the first lock's status is checked.
  assert.equal(regions.sent.filter(({ method }) => method === "KvCheckTxnStatus").length, 1);
});

test("[TXN-149] ResolvedLockSet is bounded and evicts the oldest entry", () => {
  const lockSet = new ResolvedLockSet({ priority: 2 });
  assert.deepEqual({ ...lockSet.context }, { priority: 2 });
  lockSet.ignore(Array.from({ length: 1_030 }, (_, index) => BigInt(index)));
  lockSet.readThrough([5n]);
  lockSet.readThrough([5n, 6n]);
  assert.equal(lockSet.context?.resolvedLocks?.length, 1_024);
  assert.equal(lockSet.context?.resolvedLocks?.[0], 6n);
  assert.deepEqual([lockSet.context?.committedLocks, lockSet.context?.priority], [[5n, 6n], 2]);
});

test("ResolvedLockSet keeps the initial committed_locks when it adds resolved locks", () => {
  const locks = new ResolvedLockSet({ committedLocks: [1n] });
  locks.ignore([2n]);
  locks.readThrough([3n]);
  assert.deepEqual([locks.context?.resolvedLocks, locks.context?.committedLocks], [[2n], [1n, 3n]]);
});

test("[TXN-010] [ORA-009] a future timestamp is rejected when the snapshot opens or at its first read", async () => {
  const { snapshot, clock, timestamps, regions } = scriptedFixture(() => GET_RESPONSE);
  const futureTs = timestampOf(START_MS + 10_000n, 0n);
  await assert.rejects(snapshot({ ts: futureTs }), RangeError);
  assert.equal(timestamps.requests, 1);
  const currentSnapshot = await snapshot();
  // A timestamp below the last cached timestamp needs no TSO request.
  assert.equal(timestamps.requests, 1);
  const futureSnapshot = currentSnapshot.at(futureTs);
  await assert.rejects(clock.run(futureSnapshot.get("k")), RangeError);
  await assert.rejects(clock.run(futureSnapshot.batchGet(["k"])), RangeError);
  await assert.rejects(clock.run(futureSnapshot.scan({}).toArray()), RangeError);
  assert.equal(regions.sent.length, 0);
  await clock.advance(10_000);
  assert.equal(text(await clock.run(futureSnapshot.get("k")) ?? bytes("")), "v");
  const requests = timestamps.requests;
  await clock.run(futureSnapshot.get("l"));
  const latest = await snapshot({ ts: "latest" });
  await clock.run(latest.get("k"));
  assert.equal(timestamps.requests, requests);
});

test("[TXN-010] [ORA-009] concurrent reads share one TSO request to validate their timestamp", async () => {
  const { snapshot, clock, timestamps } = scriptedFixture(() => GET_RESPONSE);
  const reader = await snapshot();
  await clock.run(Promise.all(["a", "b", "c"].map((key) => reader.get(key))));
  assert.equal(timestamps.requests, 1);
  timestamps.fails = true;
  await assert.rejects(snapshot({ ts: timestampOf(START_MS, 2_000n) }), hasKind("connection"));
});

test("[TXN-154] ReadDetails counts a backoff once, regardless of the number of requests", async () => {
  const { snapshot, clock, regions } = scriptedFixture(({ method }, round) => {
    if (method === "KvCheckTxnStatus") {
      return { ...EMPTY_RESPONSE, lockTtl: 40n, commitVersion: 0n, action: Action.NoAction };
    }
    if (round === 1) return { ...EMPTY_RESPONSE, error: locked("b"), pairs: [] };
    return round === 3 ? STALE : { ...EMPTY_RESPONSE, pairs: [pair("a")] };
  });
  const details = new ReadDetails();
  const reader = await snapshot({ details });
  await clock.run(reader.scan({}).toArray());
  assert.equal(regions.sent.filter(({ method }) => method === "KvScan").length, 3);
  assert.equal(details.requests.get("KvScan")?.count, 3);
  const [wait, ...others] = [...details.waits.values()];
  assert.deepEqual([wait?.reason, wait?.count, others], ["txnLockFast", 1, []]);
  assert.deepEqual([details.locks, details.requests.has("KvCheckTxnStatus")], [1, false]);
});

test("[TXN-154] ReadDetails sums the stores' exec details and formats them in one line", async () => {
  const execDetailsV2Bytes = toBinary(
    ExecDetailsV2Schema,
    create(ExecDetailsV2Schema, {
      scanDetailV2: { processedVersions: 1n, totalVersions: 3n, rocksdbBlockReadCount: 2n },
      timeDetailV2: { processWallTimeNs: 2_000_000n, waitWallTimeNs: 500_000n },
      readPoolTaskDetails: {
        pollCount: 2n,
        totalWallNanos: 3_000_000n,
        totalQueueWaitNanos: 1_000_000n,
        maxQueueWaitNanos: 700_000n,
        pollCpuNanos: 1_500_000n,
      },
    }),
  );
  const { snapshot, clock } = scriptedFixture(() => ({ ...GET_RESPONSE, execDetailsV2Bytes }));
  const details = new ReadDetails();
  const reader = await snapshot({ details });
  await clock.run(reader.get("a"));
  await clock.run(reader.get("b"));
  await clock.run(reader.get("b"));
  assert.deepEqual(
    [details.scan.processedVersions, details.scan.totalVersions, details.scan.blockReads],
    [2n, 6n, 4n],
  );
  assert.deepEqual([details.time.processMs, details.time.waitMs], [4, 1]);
  assert.deepEqual(details.pool, { polls: 4, wallMs: 6, queueMs: 2, maxQueueMs: 0.7, cpuMs: 3 });
  assert.equal(
    String(details),
    "requests: 2 KvGet in 0 ms; waits: none; locks: 0 in 0 ms; cache hits: 1; versions: 2 of 6; " +
      "stores: 4 ms after 1 ms",
  );
});

test("[TXN-149] a transaction committed after the read goes in resolved_locks, not committed_locks", async () => {
  const laterCommit = { ...COMMITTED, commitVersion: READ_TS + 1n };
  const { snapshot, clock, regions } = scriptedFixture(({ method }, round) => {
    if (method === "KvCheckTxnStatus") return laterCommit;
    return method === "KvGet" && round === 1 ? { ...GET_RESPONSE, error: locked("k") } : GET_RESPONSE;
  });
  await clock.run((await snapshot()).get("k"));
  const [, second] = regions.optionsSentTo("KvGet");
  assert.deepEqual([second?.context?.resolvedLocks, second?.context?.committedLocks], [[LOCK_TS], []]);
});

test("[TXN-149] getVersioned() sets need_commit_ts and resolves a committed lock before it retries", async () => {
  const { snapshot, clock, regions } = scriptedFixture(({ method }, round) => {
    if (method === "KvCheckTxnStatus") return COMMITTED;
    if (method === "KvResolveLock") return EMPTY_RESPONSE;
    return round === 1
      ? { ...GET_RESPONSE, error: locked("k") }
      : { ...GET_RESPONSE, commitTs: LOCK_TS + 1n };
  });
  const result = await clock.run((await snapshot()).getVersioned("k"));
  assert.equal(result?.commitTs, (LOCK_TS + 1n) as Timestamp);
  const methods = regions.sent.map(({ method }) => method);
  assert.deepEqual(methods, ["KvGet", "KvCheckTxnStatus", "KvResolveLock", "KvGet"]);
  assert.equal((regions.sent[0]?.body as { needCommitTs: boolean }).needCommitTs, true);
});

test("[TXN-155] [TXN-153] [TXN-148] every request of a snapshot carries its context options", async () => {
  const { snapshot, clock, regions } = scriptedFixture(({ method }) =>
    method === "KvGet" ? GET_RESPONSE : { ...EMPTY_RESPONSE, pairs: [pair("a")] }
  );
  const tag = Buffer.from("tag");
  const options = {
    resourceGroup: "analysts",
    resourceGroupTag: tag,
    requestSource: "report",
    priority: "low",
    taskId: 9n,
    fillCache: false,
    isolation: "read-committed",
  } as const;
  const reader = await snapshot(options);
  tag.fill(0);
  await clock.run(reader.get("k"));
  await clock.run(reader.batchGet(["a"]));
  await clock.run(reader.scan({}).toArray());
  await clock.run(reader.at((READ_TS - 1n) as Timestamp).get("k"));
  const expected = {
    priority: 1,
    isolationLevel: 1,
    notFillCache: true,
    taskId: 9n,
    resourceGroup: "analysts",
    resourceGroupTag: bytes("tag"),
    requestSource: "report",
  };
  assert.deepEqual(regions.sent.map(({ method }) => method), ["KvGet", "KvBatchGet", "KvScan", "KvGet"]);
  for (const { context } of regions.sentOptions) assert.deepEqual({ ...context }, expected);
  // Without options the context is undefined, so the cached default is used.
  await clock.run((await snapshot()).get("k"));
  assert.equal(regions.sentOptions.at(-1)?.context, undefined);
});

test("[TXN-155] context options of the wrong type are rejected", async () => {
  const { snapshot } = scriptedFixture(() => GET_RESPONSE);
  for (
    const invalidOptions of [{ resourceGroupTag: "tag" }, { requestSource: 5 }, { resourceGroup: {} }, {
      taskId: 1,
    }]
  ) {
    await assert.rejects(snapshot(invalidOptions as object), TypeError);
  }
});

test("[TXN-154] ReadDetails counts attempts that fail or get a region error", async () => {
  const { snapshot, clock } = scriptedFixture(({ method }, round) => {
    if (method === "KvBatchGet") throw new TikvError("connection", "unreachable");
    return round === 1 ? STALE : GET_RESPONSE;
  });
  const details = new ReadDetails();
  const reader = await snapshot({ details });
  await clock.run(reader.get("k"));
  await assert.rejects(clock.run(reader.batchGet(["a"])), TikvError);
  const counts = [...details.requests].map(([name, { count }]) => [name, count]);
  assert.deepEqual(counts, [["KvGet", 2], ["KvBatchGet", 1]]);
});

test("[TXN-163] the locks of several transactions are resolved concurrently", async () => {
  let maxInFlight = 0;
  const fixture = scriptedFixture(async ({ method, operation }) => {
    if (method === "KvCheckTxnStatus") return COMMITTED;
    maxInFlight = Math.max(maxInFlight, fixture.regions.inFlight);
    await operation.deadline.sleep(10, "resolve the lock");
    return EMPTY_RESPONSE;
  });
  const locks = Array.from({ length: 8 }, (_, index) => {
    const { locked: lock } = locked(`k${index}`, { lockVersion: LOCK_TS - BigInt(index) });
    return lock === undefined ? [] : [lock];
  });
  const before = fixture.clock.now();
  await fixture.clock.run(
    fixture.locks.resolve(locks.flat(), { callerTs: 0n, mode: "write" }, fixture.operation()),
  );
  assert.equal(maxInFlight, 4);
  assert.equal(fixture.clock.now() - before, 20);
});
