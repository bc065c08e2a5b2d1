// SPDX-License-Identifier: Apache-2.0
// Resolves the locks of a finished pipelined transaction by range, since its keys are not retained, and
// broadcasts its status.

import { Operation } from "../../async/operation/operation.ts";
import { Deadline } from "../../async/time/deadline.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { sendToKey } from "../../plan/dispatch.ts";
import { type RangeShard, runShards, shardRange } from "../../plan/shard.ts";
import { STALE } from "../../region/stale.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { TxnContext } from "../context.ts";
import type { TxnSession } from "../session.ts";
import { idempotentSender } from "../locks/lock_rpcs.ts";
import { toWriteError } from "../locks/write_error.ts";

export interface FlushedLocks {
  readonly txn: TxnContext<TxnSession>;
  /** Ranges that cover all flushed keys. */
  readonly ranges: readonly KeyRange[];
  /** 0 rolls the locks back. */
  readonly commitTs: bigint;
  /** The number of regions resolved concurrently. */
  readonly concurrency: number;
}

/** Sends ResolveLock to each region, even after a failure. Throws the first error at the end. */
export async function resolveFlushed(
  { txn, ranges, commitTs, concurrency }: FlushedLocks,
  operation: Operation,
): Promise<void> {
  const { regions, sender: baseSender } = txn.session.routing;
  const sender = idempotentSender(baseSender);
  const body = { startVersion: txn.startTs, commitVersion: commitTs, keys: [] };
  let failure: { readonly error: unknown } | undefined;
  const resolve = async (shard: RangeShard, child: Operation): Promise<RangeShard[] | undefined> => {
    if (shard.region === undefined) return await shardRange(shard.range, regions, child);
    const request = sender.request(COMMANDS.KvResolveLock, body, { context: txn.writeContext });
    const response = await sender.send(shard.region, request, child);
    if (response === STALE) return await shardRange(shard.range, regions, child);
    if (response.error !== undefined) throw toWriteError(response.error, { txn, method: "KvResolveLock" });
    return undefined;
  };
  const shards = ranges.map((range): RangeShard => ({ region: undefined, range }));
  await runShards(shards, async (shard, child) => {
    // One timeout covers a region and any regions that it splits into, so that an unavailable region cannot
    // occupy a concurrency slot indefinitely.
    const regionOperation = child.fork({ deadline: child.deadline.within(REGION_TIMEOUT_MS) });
    try {
      if (shard.region === undefined) return await resolve(shard, regionOperation);
      await runShards([shard], resolve, { operation: regionOperation, concurrency });
    } catch (error) {
      if (operation.deadline.isExpired()) throw error;
      failure ??= { error };
    } finally {
      child.join(regionOperation);
    }
    return undefined;
  }, { operation, concurrency });
  if (failure !== undefined) throw failure.error;
}

/**
 * Rolls back the primary, whether or not it is locked. This must precede the secondaries, so that a late
 * request cannot commit a partly rolled-back transaction.
 */
export async function rollBackPrimary(
  txn: TxnContext<TxnSession>,
  primary: Uint8Array,
  operation: Operation,
): Promise<void> {
  const { routing } = txn.session;
  const sender = idempotentSender(routing.sender);
  const body = { startVersion: txn.startTs, keys: [primary] };
  const request = sender.request(COMMANDS.KvBatchRollback, body, { context: txn.context });
  const { error } = await sendToKey({ ...routing, sender }, primary, { request, operation });
  if (error !== undefined) throw toWriteError(error, { txn, method: "KvBatchRollback" });
}

/** The status of a pipelined transaction, for BroadcastTxnStatus. */
export interface BroadcastStatus {
  /** Readers before this timestamp can skip the transaction's locks. */
  readonly minCommitTs?: bigint | undefined;
  readonly commitTs?: bigint | undefined;
  readonly rolledBack?: boolean | undefined;
  /** All locks are resolved. */
  readonly isCompleted?: boolean | undefined;
}

/**
 * Sends the status to every store's cache, which saves readers a CheckTxnStatus. Best effort: errors are
 * ignored. The primary must already have this status.
 */
export async function broadcast(
  { session, startTs }: Pick<TxnContext<TxnSession>, "session" | "startTs">,
  status: BroadcastStatus,
  operation: Operation,
): Promise<void> {
  const { stores } = session;
  if (stores === undefined) return;
  const { minCommitTs = 0n, commitTs = 0n, rolledBack = false, isCompleted = false } = status;
  const body = { txnStatus: [{ startTs, minCommitTs, commitTs, rolledBack, isCompleted }] };
  const child = operation.fork({
    deadline: operation.deadline.within(BROADCAST_TIMEOUT_MS),
    isolatesUndetermined: true,
  });
  try {
    await runShards(await stores.list(child), async (store, storeOperation) => {
      // An old or unreachable store must not stop the broadcast.
      await stores.send(store, { command: COMMANDS.BroadcastTxnStatus, body }, storeOperation).catch(
        () => {},
      );
      return undefined;
    }, { operation: child, concurrency: BROADCAST_CONCURRENCY });
  } catch {
    // Best effort.
  }
}

/** Broadcasts in the background after a delay, unless the client closes first. */
export function scheduleBroadcast(
  txn: Pick<TxnContext<TxnSession>, "session" | "startTs">,
  status: BroadcastStatus,
  delayMs: number = 0,
): void {
  const { closing, background, settings } = txn.session;
  const { environment, observe: observer } = settings;
  const { clock } = environment;
  if (closing.aborted) return;
  const cancel = (): void => {
    timer.cancel();
    closing.removeEventListener("abort", cancel);
  };
  const timer = clock.timer(delayMs, () => {
    cancel();
    background.start("txn.broadcast", async (signal) => {
      const deadline = Deadline.after(clock, BROADCAST_TIMEOUT_MS, signal);
      await broadcast(txn, status, new Operation("txn.broadcast", { deadline, environment, observer }));
    });
  }, { background: true });
  closing.addEventListener("abort", cancel);
}

/** client-go's `CommitSecondaryMaxBackoff`. */
const REGION_TIMEOUT_MS = 41_000;

/** client-go's per-store timeout. */
const BROADCAST_TIMEOUT_MS = 5_000;
const BROADCAST_CONCURRENCY = 10;
