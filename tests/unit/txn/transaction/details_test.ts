// SPDX-License-Identifier: Apache-2.0

import { create, toBinary } from "@bufbuild/protobuf";
import assert from "node:assert/strict";
import { test } from "node:test";
import { ExecDetailsV2Schema } from "../../../../gen/kvrpcpb_pb.ts";
import { TransactionDetails } from "../../../../src/txn/transaction/details.ts";

const MS = 1_000_000n;

/** Records requests with the given send and response times. */
function recordAll(
  details: TransactionDetails,
  requests: readonly (readonly [name: string, sentAt: number, endedAt: number, regionId: bigint])[],
): void {
  let time = 0;
  const now = (): number => time;
  const endCallbacks = new Map<number, (response: undefined) => void>();
  const events = requests.flatMap(([name, sentAt, endedAt, regionId], index) => [
    {
      at: sentAt,
      run: () =>
        endCallbacks.set(index, details.beginRequest(name, { regionId, storeId: regionId * 10n, now })),
    },
    { at: endedAt, run: () => endCallbacks.get(index)?.(undefined) },
  ]);
  for (const { at, run } of events.sort((a, b) => a.at - b.at)) {
    time = at;
    run();
  }
}

test("[TXN-042] requests are aggregated per RPC into a count, a region count, total time, busy time and the slowest request", () => {
  const details = new TransactionDetails();
  recordAll(details, [
    ["KvPrewrite", 0, 10, 1n],
    ["KvPrewrite", 5, 30, 2n],
    ["KvPrewrite", 50, 55, 1n],
    ["KvCommit", 60, 64, 1n],
  ]);
  assert.deepEqual(
    Object.fromEntries([...details.requests].map(([name, stats]) => {
      const { count, totalMs, busyMs, regions, slowest } = stats;
      return [name, { count, totalMs, busyMs, regions, slowest }];
    })),
    {
      KvPrewrite: {
        count: 3,
        totalMs: 40,
        busyMs: 35,
        regions: 2,
        slowest: { ms: 25, regionId: 2n, storeId: 20n },
      },
      KvCommit: {
        count: 1,
        totalMs: 4,
        busyMs: 4,
        regions: 1,
        slowest: { ms: 4, regionId: 1n, storeId: 10n },
      },
    },
  );
});

test("[TXN-042] merge() sums all counters and leaves its argument unchanged", () => {
  const target = new TransactionDetails();
  const source = new TransactionDetails();
  recordAll(target, [["KvPrewrite", 0, 10, 1n]]);
  recordAll(source, [["KvPrewrite", 0, 30, 1n], ["KvPrewrite", 0, 5, 2n], ["KvCommit", 0, 7, 3n]]);
  for (const details of [target, source]) {
    details.addAttempt();
    details.addMutations(2, 20);
    details.addStep("commit", 12);
    details.addLocks(3, 4);
    details.reads.addCacheHits(5);
  }
  source.addStep("lock", 1);
  const before = String(source);
  target.merge(source);
  assert.equal(String(source), before);
  assert.deepEqual([target.attempts, target.writtenKeys, target.writtenBytes], [2, 4, 40]);
  assert.deepEqual([target.locks, target.resolveMs, target.reads.cacheHits], [6, 8, 10]);
  assert.deepEqual([...target.steps], [
    ["commit", { count: 2, totalMs: 24 }],
    ["lock", { count: 1, totalMs: 1 }],
  ]);
  const prewrite = target.requests.get("KvPrewrite");
  assert.deepEqual([prewrite?.count, prewrite?.totalMs, prewrite?.regions], [3, 45, 2]);
  assert.deepEqual(prewrite?.slowest, { ms: 30, regionId: 1n, storeId: 10n });
  assert.deepEqual(target.requests.get("KvCommit")?.count, 1);
});

test("[TXN-042] [RPC-025] [OBS-051] [OBS-061] [OBS-005] the stores' write and time details are summed by stage", () => {
  const details = new TransactionDetails();
  const execDetailsV2Bytes = toBinary(
    ExecDetailsV2Schema,
    create(ExecDetailsV2Schema, {
      timeDetailV2: {
        waitWallTimeNs: 2n * MS,
        processWallTimeNs: 3n * MS,
        processSuspendWallTimeNs: 4n * MS,
        totalRpcWallTimeNs: 9n * MS,
      },
      scanDetailV2: {
        getSnapshotNanos: 1n * MS,
        rocksdbBlockReadNanos: 2n * MS,
        rocksdbKeySkippedCount: 5n,
        rocksdbDeleteSkippedCount: 3n,
      },
      writeDetail: {
        storeBatchWaitNanos: 1n * MS,
        proposeSendWaitNanos: 2n * MS,
        persistLogNanos: 4n * MS,
        raftDbWriteLeaderWaitNanos: 1n * MS,
        raftDbSyncLogNanos: 2n * MS,
        commitLogNanos: 6n * MS,
        applyBatchWaitNanos: 3n * MS,
        applyLogNanos: 5n * MS,
        applyMutexLockNanos: 1n * MS,
        applyWriteLeaderWaitNanos: 1n * MS,
        applyWriteWalNanos: 2n * MS,
        applyWriteMemtableNanos: 1n * MS,
        latchWaitNanos: 7n * MS,
        processNanos: 8n * MS,
        throttleNanos: 9n * MS,
        pessimisticLockWaitNanos: 10n * MS,
      },
    }),
  );
  for (let round = 0; round < 2; round++) {
    const end = details.beginRequest("KvPrewrite", { regionId: 1n, storeId: 1n, now: () => 0 });
    end({ regionError: undefined, execDetailsV2Bytes });
  }
  assert.deepEqual(details.writeTime, {
    latchMs: 14,
    lockWaitMs: 20,
    processMs: 16,
    throttleMs: 18,
    logMs: 18,
    applyMs: 16,
    logWaitMs: 2,
    logSyncMs: 4,
    applyWaitMs: 4,
    applyWriteMs: 6,
  });
  assert.deepEqual(details.time, {
    waitMs: 4,
    processMs: 6,
    kvReadMs: 0,
    suspendMs: 8,
    snapshotMs: 2,
    blockReadMs: 4,
    rpcMs: 18,
  });
});

test("[TXN-042] [OBS-065] toString() summarizes the details in one line", () => {
  const details = new TransactionDetails();
  assert.equal(
    String(details),
    "attempts: 0; written: 0 keys, 0 bytes; steps: none; requests: none; waits: none; " +
      `locks: 0 in 0 ms; reads: (${details.reads})`,
  );
  recordAll(details, [["KvPrewrite", 0, 10, 1n]]);
  details.addStep("commit", 12.34);
  assert.match(
    String(details),
    /steps: 1 commit in 12.3 ms; requests: 1 KvPrewrite to 1 regions in 10 ms \(slowest 10 ms\);/,
  );
});
