// SPDX-License-Identifier: Apache-2.0
// What becomes of the locks of a pipelined transaction that is over. Nobody remembers their keys, only the range.

import type { Operation } from "../../async/operation.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { runParts } from "../../plan/run.ts";
import { type RangePart, shardRange } from "../../plan/shard.ts";
import { STALE } from "../../region/stale.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { TxnIdentity } from "../identity.ts";
import { sendToKey } from "../../plan/dispatch.ts";
import { repeating } from "../locks/lock_calls.ts";
import { writeErrorOf } from "../locks/write_error.ts";

/** Whose locks, and what they become. */
export interface FlushedLocks {
  readonly txn: TxnIdentity;
  /** Have all of them. */
  readonly ranges: readonly KeyRange[];
  /** 0 takes them away. */
  readonly commitTs: bigint;
  /** Regions at a time. */
  readonly concurrency: number;
}

/**
 * Makes all locks what their transaction is, region by region. What fails in one region does not keep others
 * from being done; the first error is thrown in the end.
 */
export async function resolveFlushed(
  { txn, ranges, commitTs, concurrency }: FlushedLocks,
  operation: Operation,
): Promise<void> {
  const { regions, sender: plain } = txn.session.routing;
  const sender = repeating(plain);
  const body = { startVersion: txn.startTs, commitVersion: commitTs, keys: [] };
  const request = sender.request(COMMANDS.KvResolveLock, body, { context: txn.writeContext });
  let failure: { readonly error: unknown } | undefined;
  const resolve = async (part: RangePart, ofPart: Operation): Promise<RangePart[] | undefined> => {
    const reply = part.region === undefined ? STALE : await sender.send(part.region, request, ofPart);
    if (reply === STALE) return await shardRange(part.range, regions, ofPart);
    if (reply.error !== undefined) throw writeErrorOf(reply.error, { txn, method: "KvResolveLock" });
    return undefined;
  };
  const all = ranges.map((range): RangePart => ({ region: undefined, range }));
  await runParts(all, async (part, ofPart) => {
    // Whatever becomes of a region meanwhile, what it was takes no longer: others wait for their turn.
    const ofRegion = ofPart.fork({ deadline: ofPart.deadline.within(REGION_MS) });
    try {
      if (part.region === undefined) return await resolve(part, ofRegion);
      await runParts([part], resolve, { operation: ofRegion, concurrency });
    } catch (error) {
      if (operation.deadline.isExpired()) throw error;
      failure ??= { error };
    } finally {
      ofPart.join(ofRegion);
    }
    return undefined;
  }, { operation, concurrency });
  if (failure !== undefined) throw failure.error;
}

/**
 * Rolls the primary back, whether its lock is there or not. It comes before everything else: from then on no
 * request that is late can make the transaction a committed one, of which half would be gone.
 */
export async function rollBackPrimary(
  txn: TxnIdentity,
  primary: Uint8Array,
  operation: Operation,
): Promise<void> {
  const { routing } = txn.session;
  const sender = repeating(routing.sender);
  const body = { startVersion: txn.startTs, keys: [primary] };
  const request = sender.request(COMMANDS.KvBatchRollback, body, { context: txn.context });
  const { error } = await sendToKey({ ...routing, sender }, primary, { request, operation });
  if (error !== undefined) throw writeErrorOf(error, { txn, method: "KvBatchRollback" });
}

/** As client-go for a region (`CommitSecondaryMaxBackoff`). */
const REGION_MS = 41_000;
