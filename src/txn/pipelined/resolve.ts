// SPDX-License-Identifier: Apache-2.0
// Resolves the locks of a finished pipelined transaction by range, since its keys are not retained, and
// broadcasts its status.

import type { Operation } from "../../async/operation/operation.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { runShards } from "../../plan/run.ts";
import { type RangeShard, shardRange } from "../../plan/shard.ts";
import { STALE } from "../../region/stale.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { TxnIdentity } from "../identity.ts";
import { sendToKey } from "../../plan/dispatch.ts";
import { idempotentSender } from "../locks/lock_calls.ts";
import { writeErrorOf } from "../locks/write_error.ts";

export interface FlushedLocks {
  readonly txn: TxnIdentity;
  /** Cover all flushed keys. */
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
  const { regions, sender: plain } = txn.session.routing;
  const sender = idempotentSender(plain);
  const body = { startVersion: txn.startTs, commitVersion: commitTs, keys: [] };
  const request = sender.request(COMMANDS.KvResolveLock, body, { context: txn.writeContext });
  let failure: { readonly error: unknown } | undefined;
  const resolve = async (part: RangeShard, child: Operation): Promise<RangeShard[] | undefined> => {
    const reply = part.region === undefined ? STALE : await sender.send(part.region, request, child);
    if (reply === STALE) return await shardRange(part.range, regions, child);
    if (reply.error !== undefined) throw writeErrorOf(reply.error, { txn, method: "KvResolveLock" });
    return undefined;
  };
  const all = ranges.map((range): RangeShard => ({ region: undefined, range }));
  await runShards(all, async (part, child) => {
    // One timeout covers a region and any that it splits into, so that it cannot hold a slot indefinitely.
    const regionOperation = child.fork({ deadline: child.deadline.within(REGION_TIMEOUT_MS) });
    try {
      if (part.region === undefined) return await resolve(part, regionOperation);
      await runShards([part], resolve, { operation: regionOperation, concurrency });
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
  txn: TxnIdentity,
  primary: Uint8Array,
  operation: Operation,
): Promise<void> {
  const { routing } = txn.session;
  const sender = idempotentSender(routing.sender);
  const body = { startVersion: txn.startTs, keys: [primary] };
  const request = sender.request(COMMANDS.KvBatchRollback, body, { context: txn.context });
  const { error } = await sendToKey({ ...routing, sender }, primary, { request, operation });
  if (error !== undefined) throw writeErrorOf(error, { txn, method: "KvBatchRollback" });
}

/** client-go's `CommitSecondaryMaxBackoff`. */
const REGION_TIMEOUT_MS = 41_000;
