// SPDX-License-Identifier: Apache-2.0
// One flush of a pipelined transaction: writes its buffered mutations to TiKV as locks.

import { Assertion, type AssertionLevel, type KeyError, type LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { EMPTY } from "../../bytes/concat.ts";
import type { KeyMap } from "../../bytes/key_map.ts";
import { KeyExistsError, TxnAbortedError } from "../../errors.ts";
import { type RequestSender, sendToKey } from "../../plan/dispatch.ts";
import { runShards } from "../../plan/run.ts";
import { batchByBytes, shardItems } from "../../plan/shard.ts";
import { STALE } from "../../region/stale.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { BodyOf } from "../../rpc/commands/table.ts";
import type { CommitMutation } from "../commit/mutation.ts";
import { mutationBody } from "../commit/requests.ts";
import { MANAGED_LOCK_TTL_MS } from "../heartbeat.ts";
import { elapsedMsOf, type TxnIdentity } from "../identity.ts";
import { COMMIT_LIMITS, lockSizer } from "../commit/limits.ts";
import { expandSharedLock } from "../locks/lock.ts";
import { idempotentSender } from "../locks/lock_calls.ts";
import type { LockWatch } from "../locks/lock_registry.ts";
import { conflictWithLock, lockWaitError, writeErrorOf } from "../locks/write_error.ts";
import type { FlushedRanges } from "./flushed_ranges.ts";
import { type FlushBatch, FlushBatches } from "./mutations.ts";

export interface Flush {
  readonly txn: TxnIdentity;
  /** Numbers the flushes from 1. TiKV never overwrites a lock with an older generation. */
  readonly generation: bigint;
  readonly primary: Uint8Array;
  readonly mutations: Iterable<CommitMutation, void>;
  readonly concurrency: number;
  readonly failsOnLock: boolean;
  readonly assertionLevel: AssertionLevel;
  /** Records each key before it is sent. */
  readonly ranges: FlushedRanges;
  /** Reads the values of earlier flushes; a delete is an empty value. */
  readonly readEarlier: (keys: readonly Uint8Array[], operation: Operation) => Promise<KeyMap<Uint8Array>>;
  /** An earlier flush has locked the primary. */
  readonly isPrimaryFlushed: boolean;
  /** Called once the primary is locked. */
  readonly onPrimary: () => void;
}

/** Flushes all mutations. After an error the transaction cannot commit. */
export async function flushWrites(flush: Flush, operation: Operation): Promise<void> {
  const { session } = flush.txn;
  const { regions, sender } = session.routing;
  const { batchBytes } = { ...COMMIT_LIMITS, ...session.limits };
  // Flush is idempotent: TiKV ignores a repeated generation (`GenerationOutOfOrder`).
  const retryingSender = idempotentSender(sender);
  const sizeOf = lockSizer(flush.primary, { batchBytes, settings: session.settings });
  const cut = (items: readonly CommitMutation[]) => batchByBytes(items, sizeOf, batchBytes);
  const batches = new FlushBatches(flush.mutations, { regions, cut });
  await runShards<FlushBatch>(batches, async (batch, child) => {
    const rest = await flushBatch(flush, batch, { sender: retryingSender, operation: child });
    if (rest === undefined) return undefined;
    return await shardItems(rest, { regions, operation: child, keyOf: ({ key }) => key, cut });
  }, { operation, concurrency: flush.concurrency });
}

/** Returns the mutations to regroup after a region error, if any. */
async function flushBatch(
  flush: Flush,
  { region, items }: FlushBatch,
  { sender, operation }: { readonly sender: RequestSender; readonly operation: Operation },
): Promise<readonly CommitMutation[] | undefined> {
  const { txn, primary, onPrimary } = flush;
  const [first] = items;
  const last = items.at(-1);
  if (first !== undefined && last !== undefined) flush.ranges.add(region.id, first.key, last.key);
  let mutations = items;
  let watch: LockWatch | undefined;
  const { clock } = operation.deadline;
  let blockedAt: number | undefined;
  try {
    while (mutations.length > 0) {
      operation.deadline.throwIfExpired("flush the writes");
      if (flush.isPrimaryFlushed && mutations.some(({ key }) => equalBytes(key, primary))) {
        await assertPrimaryLocked(flush, { sender, operation });
      }
      const request = sender.request(COMMANDS.KvFlush, bodyOf(flush, mutations), {
        context: txn.writeContext,
      });
      const reply = await sender.send(region, request, operation);
      if (reply === STALE) return mutations;
      const { errors } = reply;
      if (errors.length === 0) break;
      const corrected = await withoutOwnDeletes(flush, { mutations, errors }, operation);
      if (corrected !== undefined) {
        mutations = corrected;
        continue;
      }
      const locks = locksOf(flush, { mutations, errors });
      watch ??= txn.locks.waits.watch(txn.startTs);
      watch.update(locks);
      const { startTs, context } = txn;
      const waitMs = await txn.locks.breakLocks(locks, { startTs, context }, operation);
      const [blocker] = locks;
      if (waitMs > 0 && blocker !== undefined) {
        // TiKV does not detect deadlocks between flushes, so the wait is bounded.
        blockedAt ??= clock.now();
        if (clock.now() - blockedAt >= LOCK_WAIT_MS) throw conflictWithLock(txn, blocker);
        const cause = lockWaitError(txn, blocker, "the flush is blocked");
        await operation.backoffs.wait("txnLock", cause, { regionId: region.id, maxMs: waitMs });
      }
    }
    if (mutations.some(({ op, key }) => op !== "check-not-exists" && equalBytes(key, primary))) onPrimary();
    return undefined;
  } finally {
    watch?.done();
  }
}

/**
 * GC removes a rollback record even at the safe point itself. Writing the primary again would then revive a
 * transaction whose other keys were rolled back, so its lock is checked and extended first.
 */
async function assertPrimaryLocked(
  { txn, primary }: Flush,
  { sender, operation }: { readonly sender: RequestSender; readonly operation: Operation },
): Promise<void> {
  const { startTs, context, session: { routing } } = txn;
  const adviseLockTtl = BigInt(elapsedMsOf(txn) + MANAGED_LOCK_TTL_MS);
  const body = { primaryLock: primary, startVersion: startTs, adviseLockTtl };
  const request = sender.request(COMMANDS.KvTxnHeartBeat, body, { context });
  const { error } = await sendToKey({ ...routing, sender }, primary, { request, operation });
  if (error === undefined) return;
  const cause = writeErrorOf(error, { txn, method: "KvTxnHeartBeat" });
  throw new TxnAbortedError(`Transaction ${startTs} was rolled back: its primary lock is gone`, {
    startTs,
    cause,
  });
}

function bodyOf(flush: Flush, mutations: readonly CommitMutation[]): BodyOf<"KvFlush"> {
  const { txn, generation, primary, assertionLevel } = flush;
  return {
    mutations: mutations.map((mutation) => {
      const { op, key, value = EMPTY, assertion = Assertion.None } = mutationBody(mutation);
      return { op, key, value, assertion };
    }),
    primaryKey: primary,
    startTs: txn.startTs,
    minCommitTs: txn.startTs + 1n,
    generation,
    // Measured from startTs. client-go omits the elapsed time, so its locks can be expired when written.
    lockTtl: BigInt(elapsedMsOf(txn) + MANAGED_LOCK_TTL_MS),
    assertionLevel,
  };
}

interface RejectedBatch {
  readonly mutations: readonly CommitMutation[];
  readonly errors: readonly KeyError[];
}

/**
 * Corrects a false AlreadyExist for an insert over the transaction's own flushed delete: TiKV checks only
 * committed versions, and the delete is still a lock (`check_for_newer_version`). Returns undefined if the
 * errors have another cause.
 */
async function withoutOwnDeletes(
  { generation, readEarlier }: Flush,
  { mutations, errors }: RejectedBatch,
  operation: Operation,
): Promise<readonly CommitMutation[] | undefined> {
  if (generation === 1n || errors.every(({ alreadyExist }) => alreadyExist === undefined)) return undefined;
  const inserts = mutations.filter(({ op }) => op === "insert" || op === "check-not-exists");
  const earlier = await readEarlier(inserts.map(({ key }) => key), operation);
  const isDeleted = ({ key }: CommitMutation): boolean => earlier.get(key)?.length === 0;
  if (!inserts.some(isDeleted)) return undefined;
  return mutations.flatMap((mutation): readonly CommitMutation[] => {
    const { op } = mutation;
    if ((op !== "insert" && op !== "check-not-exists") || !isDeleted(mutation)) return [mutation];
    return op === "insert" ? [{ ...mutation, op: "put" }] : [];
  });
}

/** Returns the locks to resolve; throws for any other key error. */
function locksOf({ txn, failsOnLock }: Flush, { mutations, errors }: RejectedBatch): readonly LockInfo[] {
  const locks: LockInfo[] = [];
  for (const error of errors) {
    if (error.locked === undefined) {
      const failure = writeErrorOf(error, { txn, method: "KvFlush" });
      if (!(failure instanceof KeyExistsError)) throw failure;
      const { message, key, context } = failure;
      const value = mutations.find((mutation) => equalBytes(mutation.key, key))?.value;
      throw new KeyExistsError(message, { key, value, context });
    }
    for (const lock of expandSharedLock(error.locked)) {
      // Do not wait for a younger transaction: its commit would be a write conflict anyway.
      if (failsOnLock || lock.lockVersion > txn.startTs) throw conflictWithLock(txn, lock);
      locks.push(lock);
    }
  }
  return locks;
}

/** client-go's total backoff for a flush. */
const LOCK_WAIT_MS = 20_000;
