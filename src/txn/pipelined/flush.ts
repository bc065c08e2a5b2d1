// SPDX-License-Identifier: Apache-2.0
// One flush: writes of a transaction that still runs, as locks in the stores.

import { Assertion, type AssertionLevel, type KeyError, type LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { EMPTY } from "../../bytes/concat.ts";
import type { KeyMap } from "../../bytes/key_map.ts";
import { KeyExistsError, TxnAbortedError } from "../../errors.ts";
import type { RequestSender } from "../../plan/dispatch.ts";
import { runParts } from "../../plan/run.ts";
import { cutByBytes, shardItems } from "../../plan/shard.ts";
import { STALE } from "../../region/stale.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { BodyOf } from "../../rpc/commands/table.ts";
import type { CommitMutation } from "../commit/mutation.ts";
import { mutationBody } from "../commit/requests.ts";
import { MANAGED_LOCK_TTL_MS } from "../heartbeat.ts";
import { elapsedMsOf, type TxnIdentity } from "../identity.ts";
import { sendToKey } from "../../plan/dispatch.ts";
import { COMMIT_LIMITS, lockWeigher } from "../limits.ts";
import { singleLocksOf } from "../locks/lock.ts";
import { repeating } from "../locks/lock_calls.ts";
import type { LockWatch } from "../locks/lock_registry.ts";
import { conflictWithLock, lockWaitError, writeErrorOf } from "../locks/write_error.ts";
import type { FlushedRanges } from "./flushed_ranges.ts";
import { type FlushPart, FlushParts } from "./mutations.ts";

/** What is flushed, and how. */
export interface Flush {
  readonly txn: TxnIdentity;
  /** Counts the flushes from 1: stores keep what a later one has written. */
  readonly generation: bigint;
  readonly primary: Uint8Array;
  readonly mutations: Iterable<CommitMutation, void>;
  readonly concurrency: number;
  readonly failsOnLock: boolean;
  readonly assertionLevel: AssertionLevel;
  /** Get every key before it is sent. */
  readonly ranges: FlushedRanges;
  /** What earlier flushes have written of keys; empty for a delete. */
  readonly readEarlier: (keys: readonly Uint8Array[], operation: Operation) => Promise<KeyMap<Uint8Array>>;
  /** An earlier flush has locked the primary. */
  readonly isPrimaryFlushed: boolean;
  /** The primary has its lock. */
  readonly onPrimary: () => void;
}

/** Writes everything. After any error the transaction cannot be committed any more. */
export async function flushWrites(flush: Flush, operation: Operation): Promise<void> {
  const { session } = flush.txn;
  const { regions, sender } = session.routing;
  const { batchBytes } = { ...COMMIT_LIMITS, ...session.limits };
  // A store that has done it already does nothing the second time (`GenerationOutOfOrder` in TiKV).
  const again = repeating(sender);
  const weigh = lockWeigher(flush.primary, { batchBytes, settings: session.settings });
  const cut = (items: readonly CommitMutation[]) => cutByBytes(items, weigh, batchBytes);
  const parts = new FlushParts(flush.mutations, { regions, cut });
  await runParts<FlushPart>(parts, async (part, ofPart) => {
    const rest = await flushPart(flush, part, { sender: again, operation: ofPart });
    if (rest === undefined) return undefined;
    return await shardItems(rest, { regions, operation: ofPart, keyOf: ({ key }) => key, cut });
  }, { operation, concurrency: flush.concurrency });
}

/** Returns what has to find its region again, if anything. */
async function flushPart(
  flush: Flush,
  { region, items }: FlushPart,
  { sender, operation }: { readonly sender: RequestSender; readonly operation: Operation },
): Promise<readonly CommitMutation[] | undefined> {
  const { txn, primary, onPrimary } = flush;
  const [first] = items;
  const last = items.at(-1);
  if (first !== undefined && last !== undefined) flush.ranges.add(region.id, first.key, last.key);
  let mutations = items;
  let watch: LockWatch | undefined;
  const { clock } = operation.deadline;
  let heldUpAt: number | undefined;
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
        // Whoever has it may wait for a lock of this transaction, which no store finds out.
        heldUpAt ??= clock.now();
        if (clock.now() - heldUpAt >= LOCK_WAIT_MS) throw conflictWithLock(txn, blocker);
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
    // From its start on. client-go leaves out the time until now, so that a lock may be over when it is written.
    lockTtl: BigInt(elapsedMsOf(txn) + MANAGED_LOCK_TTL_MS),
    assertionLevel,
  };
}

interface Refused {
  readonly mutations: readonly CommitMutation[];
  readonly errors: readonly KeyError[];
}

/**
 * The mutations without the mistake that a store makes about an insert over a delete of the same transaction:
 * it looks for a value among those that are committed, and not at the delete, which is only a lock
 * (`check_for_newer_version` in TiKV). Undefined when that is not what is wrong.
 */
async function withoutOwnDeletes(
  { generation, readEarlier }: Flush,
  { mutations, errors }: Refused,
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

/** The locks that are in the way; throws whatever else is wrong. */
function locksOf({ txn, failsOnLock }: Flush, { mutations, errors }: Refused): readonly LockInfo[] {
  const locks: LockInfo[] = [];
  for (const error of errors) {
    if (error.locked === undefined) {
      const failure = writeErrorOf(error, { txn, method: "KvFlush" });
      if (!(failure instanceof KeyExistsError)) throw failure;
      const { message, key, context } = failure;
      const value = mutations.find((mutation) => equalBytes(mutation.key, key))?.value;
      throw new KeyExistsError(message, { key, value, context });
    }
    for (const lock of singleLocksOf(error.locked)) {
      // Whoever began later will not be waited for: this transaction would find its write anyway.
      if (failsOnLock || lock.lockVersion > txn.startTs) throw conflictWithLock(txn, lock);
      locks.push(lock);
    }
  }
  return locks;
}

/** client-go waits as long for everything that a flush may meet. */
const LOCK_WAIT_MS = 20_000;
