// SPDX-License-Identifier: Apache-2.0
// How a store with a capacity queues and rejects commands (`src/storage/mod.rs`, `src/read_pool.rs` and
// `src/storage/txn/scheduler.rs` in TiKV 8.5.7). Reads and writes share the workers, as they share the CPUs.
// A queued command runs even if its caller has disconnected, and a lock wait occupies no worker.

import { create, type Message } from "@bufbuild/protobuf";
import {
  type ExecDetailsV2,
  ExecDetailsV2Schema,
  type Mutation,
  TimeDetailSchema,
  TimeDetailV2Schema,
} from "../../../gen/kvrpcpb_pb.ts";
import { deadlineExceeded, RaftStoreError } from "../errors.ts";
import type { FaultTarget } from "../faults.ts";
import type { Backlog } from "../state/capacities.ts";
import { contextOf, type StoreCommand, type StoreScope } from "./command.ts";

/** `readpool.unified.max-tasks-per-worker`. */
const MAX_READS_PER_WORKER = 2_000;

/** `storage.scheduler-pending-write-threshold`. */
const MAX_PENDING_WRITE_BYTES = 100 * 1024 * 1024;

/**
 * Runs a command once a worker has served it. Throws or rejects with a `RaftStoreError` if the store is busy or
 * the command has expired.
 */
export function runQueued(
  { cluster, storeId }: StoreScope,
  { command, request, target, run }: {
    readonly command: StoreCommand;
    readonly request: Message;
    readonly target: () => FaultTarget;
    readonly run: () => Message | Promise<Message>;
  },
): Message | Promise<Message> {
  const { name } = command.method;
  const backlog = cluster.capacities.store(storeId);
  if (!backlog.queue.isLimited || UNQUEUED.has(name)) return run();
  const reads = command.usesReadPool === true ? 1 : 0;
  const writeBytes = writeBytesOf(request);
  if (isFull(backlog, { reads, writeBytes })) {
    throw new RaftStoreError({ serverIsBusy: { reason: "scheduler is busy" } });
  }
  const { clock } = cluster.environment;
  const arrivedAt = clock.now();
  const limitMs = Number(contextOf(request)?.maxExecutionDurationMs ?? 0n);
  const expiresAt = limitMs === 0 || NEVER_EXPIRES.has(name) ? Infinity : arrivedAt + limitMs;
  let startedAt = arrivedAt;
  return new Promise<Message>((resolve, reject) => {
    const leave = (isExpired: boolean): void => {
      backlog.reads -= reads;
      backlog.writeBytes -= writeBytes;
      if (isExpired) return reject(deadlineExceeded());
      try {
        resolve(run());
      } catch (error) {
        reject(error);
      }
    };
    backlog.queue.add({
      target,
      start: (at) => {
        startedAt = at;
        if (at >= expiresAt) leave(true);
        return at < expiresAt;
      },
      // The raftstore checks the deadline of a transactional write again before it proposes the write.
      finish: (at) => leave(at >= expiresAt && reads === 0 && !name.startsWith("Raw")),
    });
    backlog.reads += reads;
    backlog.writeBytes += writeBytes;
  }).then((response) => {
    if (TIMED.has(name)) {
      const waitMs = reads === 0 ? undefined : startedAt - arrivedAt;
      reportTimes(response, { totalMs: clock.now() - arrivedAt, waitMs });
    }
    return response;
  });
}

function writeBytesOf(request: Message): number {
  const { mutations = [] } = request as { readonly mutations?: readonly Mutation[] };
  return mutations.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
}

function isFull(backlog: Backlog, added: Pick<Backlog, "reads" | "writeBytes">): boolean {
  if (added.reads > 0) return backlog.reads >= MAX_READS_PER_WORKER * backlog.queue.concurrency;
  return added.writeBytes > 0 && backlog.writeBytes >= MAX_PENDING_WRITE_BYTES;
}

/** Adds the time in the store to a response. Only reads report their time in the queue. */
function reportTimes(
  response: Message & { execDetailsV2?: ExecDetailsV2 },
  { totalMs, waitMs }: { readonly totalMs: number; readonly waitMs: number | undefined },
): void {
  const toNs = (ms: number): bigint => BigInt(Math.max(0, Math.round(ms * 1_000_000)));
  const details = response.execDetailsV2 ??= create(ExecDetailsV2Schema);
  const coarse = details.timeDetail ??= create(TimeDetailSchema);
  const fine = details.timeDetailV2 ??= create(TimeDetailV2Schema);
  coarse.totalRpcWallTimeNs = fine.totalRpcWallTimeNs = toNs(totalMs);
  if (waitMs === undefined) return;
  fine.waitWallTimeNs = toNs(waitMs);
  fine.processWallTimeNs = toNs(totalMs - waitMs);
  fine.kvReadWallTimeNs = toNs(totalMs);
  coarse.waitWallTimeMs = fine.waitWallTimeNs / 1_000_000n;
  coarse.processWallTimeMs = fine.processWallTimeNs / 1_000_000n;
  coarse.kvReadWallTimeMs = fine.kvReadWallTimeNs / 1_000_000n;
}

/** The RPCs that use neither the read pool nor the scheduler's queue. */
const UNQUEUED: ReadonlySet<string> = new Set([
  "GetHealthFeedback",
  "GetStoreSafeTS",
  "GetLockWaitInfo",
  "SplitRegion",
  "UnsafeDestroyRange",
]);

/** The RPCs for which TiKV ignores `max_execution_duration_ms`. */
const NEVER_EXPIRES: ReadonlySet<string> = new Set([
  "KvScan",
  "KvScanLock",
  "KvDeleteRange",
  "RawGet",
  "RawBatchGet",
  "RawScan",
  "RawBatchScan",
  "RawGetKeyTTL",
  "RawChecksum",
  "BroadcastTxnStatus",
]);

/** The RPCs whose response reports the time in the store (`src/server/service/kv.rs`). */
const TIMED: ReadonlySet<string> = new Set([
  "KvGet",
  "KvBatchGet",
  "KvPrewrite",
  "KvCommit",
  "KvResolveLock",
  "KvPessimisticLock",
  "KvCheckTxnStatus",
  "KvTxnHeartBeat",
  "KvCheckSecondaryLocks",
]);
