// SPDX-License-Identifier: Apache-2.0

import type { ExecDetailsV2, WriteDetail } from "../../gen/kvrpcpb_pb.ts";
import type { FinishedSpan } from "../async/operation/tracing.ts";

/**
 * Converts `ExecDetailsV2` to a span tree with client-go's span names. TiKV reports only durations, so start
 * times are inferred as in client-go: the root span ends when the response arrives, and child spans follow
 * each other.
 */
export function toStoreSpan(
  { timeDetailV2: ns, timeDetail: ms, scanDetailV2: scan, writeDetail: write }: ExecDetailsV2,
  respondedAt: number,
): FinishedSpan | undefined {
  const waitMs = ns === undefined ? Number(ms?.waitWallTimeMs ?? 0n) : nanosToMs(ns.waitWallTimeNs);
  const readMs = ns === undefined ? Number(ms?.processWallTimeMs ?? 0n) : nanosToMs(ns.processWallTimeNs);
  const parts: readonly StorePhase[] = [
    {
      name: "tikv.Wait",
      ms: waitMs,
      parts: [{ name: "tikv.GetSnapshot", ms: nanosToMs(scan?.getSnapshotNanos) }],
    },
    { name: "tikv.LatchWait", ms: nanosToMs(write?.latchWaitNanos) },
    {
      name: "tikv.Process",
      // Writes report their processing time in `WriteDetail`.
      ms: Math.max(readMs, nanosToMs(write?.processNanos)),
      parts: write === undefined
        ? [{ name: "tikv.RocksDBBlockRead", ms: nanosToMs(scan?.rocksdbBlockReadNanos) }]
        : [],
    },
    { name: "tikv.Suspend", ms: nanosToMs(ns?.processSuspendWallTimeNs) },
    { name: "tikv.LockWait", ms: nanosToMs(write?.pessimisticLockWaitNanos) },
    { name: "tikv.Throttle", ms: nanosToMs(write?.throttleNanos) },
    ...write === undefined ? [] : [toWritePhase(write)],
  ];
  const reportedMs = nanosToMs(ns?.totalRpcWallTimeNs ?? ms?.totalRpcWallTimeNs);
  const totalMs = Math.max(reportedMs, totalDurationMs(parts));
  if (totalMs === 0) return undefined;
  return toSpan({ name: "tikv.RPC", ms: totalMs, parts }, respondedAt - totalMs);
}

interface StorePhase {
  readonly name: string;
  /** Defaults to the duration of its children. */
  readonly ms?: number | undefined;
  readonly parts?: readonly StorePhase[] | undefined;
  /** Runs concurrently with the next phase. */
  readonly overlaps?: boolean | undefined;
}

/** The time from proposing a write until it is applied (`WriteDetail` in kvproto). */
function toWritePhase(write: WriteDetail): StorePhase {
  return {
    name: "tikv.AsyncWrite",
    parts: [
      { name: "tikv.StoreBatchWait", ms: nanosToMs(write.storeBatchWaitNanos) },
      { name: "tikv.ProposeSendWait", ms: nanosToMs(write.proposeSendWaitNanos) },
      {
        name: "tikv.PersistLog",
        ms: nanosToMs(write.persistLogNanos),
        // Replication (CommitLog) overlaps the local write.
        overlaps: true,
        parts: [
          { name: "tikv.RaftDBWriteWait", ms: nanosToMs(write.raftDbWriteLeaderWaitNanos) },
          { name: "tikv.RaftDBWriteWAL", ms: nanosToMs(write.raftDbSyncLogNanos) },
          { name: "tikv.RaftDBWriteMemtable", ms: nanosToMs(write.raftDbWriteMemtableNanos) },
        ],
      },
      { name: "tikv.CommitLog", ms: nanosToMs(write.commitLogNanos) },
      { name: "tikv.ApplyBatchWait", ms: nanosToMs(write.applyBatchWaitNanos) },
      {
        name: "tikv.ApplyLog",
        ms: nanosToMs(write.applyLogNanos),
        parts: [
          { name: "tikv.ApplyMutexLock", ms: nanosToMs(write.applyMutexLockNanos) },
          { name: "tikv.ApplyWriteLeaderWait", ms: nanosToMs(write.applyWriteLeaderWaitNanos) },
          { name: "tikv.ApplyWriteWAL", ms: nanosToMs(write.applyWriteWalNanos) },
          { name: "tikv.ApplyWriteMemtable", ms: nanosToMs(write.applyWriteMemtableNanos) },
        ],
      },
    ],
  };
}

function phaseDurationMs({ ms, parts = [] }: StorePhase): number {
  return ms ?? totalDurationMs(parts);
}

/** Returns the total duration of consecutive phases, counting overlaps once. */
function totalDurationMs(parts: readonly StorePhase[]): number {
  let endMs = 0;
  let longestMs = 0;
  for (const child of parts) {
    const childEndMs = endMs + phaseDurationMs(child);
    longestMs = Math.max(longestMs, childEndMs);
    if (child.overlaps !== true) endMs = longestMs;
  }
  return longestMs;
}

/** Converts a phase to a span, omitting children with zero duration. */
function toSpan(phase: StorePhase, startedAt: number): FinishedSpan {
  const parts: FinishedSpan[] = [];
  let startMs = startedAt;
  let endMs = startedAt;
  for (const child of phase.parts ?? []) {
    const durationMs = phaseDurationMs(child);
    if (durationMs > 0) parts.push(toSpan(child, startMs));
    endMs = Math.max(endMs, startMs + durationMs);
    if (child.overlaps !== true) startMs = endMs;
  }
  return { name: phase.name, startedAt, durationMs: phaseDurationMs(phase), parts };
}

function nanosToMs(nanos: bigint | undefined): number {
  return Number(nanos ?? 0n) / 1_000_000;
}
