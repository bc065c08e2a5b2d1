// SPDX-License-Identifier: Apache-2.0
// What of a transaction has to be committed, and how that may be done.

import { AssertionLevel } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation.ts";
import { Pace } from "../../async/pace.ts";
import { compareBytes, equalBytes } from "../../bytes/compare.ts";
import { copyBytes } from "../../bytes/concat.ts";
import { keyExistsMessage, shortKey } from "../../bytes/redact.ts";
import { KeySet } from "../../bytes/key_map.ts";
import { ALL_KEYS } from "../../bytes/key_range.ts";
import { YOUNG } from "../../bytes/young_array.ts";
import { AssertionFailedError, KeyExistsError, LockWaitTimeoutError, TikvError } from "../../errors.ts";
import type { Timestamp } from "../../types.ts";
import type { BufferEntry } from "../buffer/pending_write.ts";
import { COMMIT_LIMITS } from "../limits.ts";
import { conflictWithLock } from "../locks/write_error.ts";
import { hasFlag, KEY_FLAG } from "../buffer/key_flags.ts";
import {
  assertionOf,
  checkOf,
  type CommitMutation,
  type MutationFacts,
  opOf,
  sizeOfMutation,
} from "../commit/mutation.ts";
import type { CommitterOptions } from "../commit/run.ts";
import { adoptLocks } from "../contention/lock_ahead.ts";
import type { LockTarget, LockWishes } from "../pessimistic/pessimistic_request.ts";
import { MAX_LOCK_WAIT_MS } from "../serializable/validation.ts";
import { validatorOf } from "../serializable/validator_of.ts";
import type { TransactionData } from "./data.ts";
import { stampWrites } from "./stamp.ts";

/** What is committed. */
export interface CommitPlan {
  /** In the order of their keys; not empty. */
  readonly mutations: readonly CommitMutation[];
  readonly primary: Uint8Array;
  readonly canUseAsyncCommit: boolean;
  readonly canUseOnePc: boolean;
  /** What is wrong by what its own locks have told. */
  readonly stashedError: TikvError | undefined;
  /** Locks keys that the prewrite was to insert and others have locked; see {@linkcode lockUnlocked}. */
  readonly lockInserts: CommitterOptions["lockInserts"];
  readonly validate: CommitterOptions["validate"];
  readonly stamp?: CommitterOptions["stamp"];
}

/**
 * Plans the commit; undefined when there is nothing to commit. A pessimistic transaction locks here
 * what it has written without a lock: as of its reads, so that whoever wrote in between is noticed.
 *
 * So does every transaction that reads an older moment than its start. A prewrite finds only what was
 * written after the start, as the start is all that it knows. A pessimistic lock names a moment of its own,
 * and is a conflict when there is anything newer (`acquire_pessimistic_lock.rs` of TiKV). Such a lock may be
 * lost with its leader, and a prewrite takes its place when there is nothing newer than the start, which is
 * not enough here: so that looks at the moment as well, as for a lazy insert.
 */
export async function planOf(
  data: TransactionData,
  operation: Operation,
  { isContended }: Pick<CommitterOptions, "isContended"> = {},
): Promise<CommitPlan | undefined> {
  const { isPessimistic } = data.settings;
  if (isPessimistic && !hasWrites(data)) {
    // What is written shows whether the locks are still there; here it is all there is to know.
    data.locks.assertKept();
    return undefined;
  }
  const filtered = filteredKeys(data);
  if (!isPessimistic && data.buffer.keyCount === 0) return undefined;
  adoptLocks(data);
  const late = data.commitsLocked ? await lockMissing(data, { filtered, operation, isContended }) : undefined;
  const mutations: CommitMutation[] = [];
  let stashedError: TikvError | undefined;
  const pace = new Pace(operation.deadline.clock);
  for (const entry of data.buffer.entries(ALL_KEYS, { lockOnly: true })) {
    if (pace.isOver()) await pace.next();
    const mutation = mutationOf(data, entry, { filtered, late });
    if (mutation === undefined) continue;
    assertAllowed(data, mutation);
    mutations.push(mutation);
    stashedError ??= contradictionOf(data, mutation);
  }
  const stamped = data.buffer.stamped.length === 0 ? undefined : await stampWrites(data, operation);
  if (stamped !== undefined) {
    for (const mutation of stamped.mutations) mutations.push(mutation);
    mutations.sort((a, b) => compareBytes(a.key, b.key));
  }
  if (mutations.length === 0) return undefined;
  const { commit, acceptsCommitTs } = data.settings;
  const isShared = mutations.some(({ op }) => op === "shared-lock");
  // A transaction of which something seems to be wrong must not be committed before that is found out.
  const validate = validatorOf(data, mutations);
  const isDecidable = !isShared && acceptsCommitTs === undefined && stashedError === undefined &&
    validate === undefined;
  // A failed check leaves no trace, so recovery would find all locks of an async commit and commit it.
  const isRecoverable = mutations.every(({ op }) => op !== "check-not-exists");
  // Readers wait for the prewrites of a validated commit, unseen by the deadlock detector. The holder may be one.
  const waitMs = validate === undefined ? Infinity : MAX_LOCK_WAIT_MS;
  const primary = primaryOf(data, mutations);
  if (data.commitsLocked) data.locks.usePrimary(primary);
  return {
    ...YOUNG,
    mutations,
    primary,
    canUseAsyncCommit: isDecidable && isRecoverable && isSmall(data, mutations) &&
      (commit === "auto" || commit === "async"),
    canUseOnePc: isDecidable && (commit === "auto" || commit === "1pc"),
    stashedError,
    validate,
    stamp: stamped?.stamp,
    lockInserts: data.commitsLocked
      ? (keys, ofPart) => lockUnlocked(data, { keys, waitMs }, ofPart)
      : undefined,
  };
}

function hasWrites({ buffer }: Pick<TransactionData, "buffer">): boolean {
  return buffer.stamped.length > 0 || !buffer.entries().next().done;
}

/** Keys whose write the caller does not want committed. Each is asked for once. */
function filteredKeys(data: TransactionData): KeySet | undefined {
  const { filter } = data.settings;
  if (filter === undefined) return undefined;
  const filtered = new KeySet();
  for (const { key, flags, write } of data.buffer.entries()) {
    const isKept = filter({
      key: copyBytes(key),
      value: write.kind === "value" ? copyBytes(write.value) : undefined,
      isInsert: hasFlag(flags, KEY_FLAG.presumeNotExists),
      isLocked: lockOf(data, key, flags) !== "none",
    });
    if (!isKept) filtered.add(key);
  }
  return filtered;
}

/**
 * Locks keys of lazy inserts that turned out to be locked by others. That is how any write of a pessimistic
 * transaction waits: in line, and not for somebody who waits for this one. A store would tell the prewrite
 * to take such locks away, whoever has them: it is made for keys that have no locks of their own.
 */
async function lockUnlocked(
  { buffer, locks, reads, txn }: TransactionData,
  { keys, waitMs }: { readonly keys: readonly Uint8Array[]; readonly waitMs: number },
  operation: Operation,
): Promise<void> {
  const targets = keys.map((key) => ({ key, shouldNotExist: isInsert(buffer.flags(key) ?? 0) }));
  try {
    await locks.lock(targets, { ...AS_OF_READS, forUpdateTs: reads.ts, isInCommit: true, waitMs }, operation);
  } catch (error) {
    if (!(error instanceof LockWaitTimeoutError)) throw error;
    throw conflictWithLock(txn, { key: error.key, lockVersion: error.lockTs });
  }
}

interface MissingLocks extends Pick<CommitterOptions, "isContended"> {
  readonly filtered: KeySet | undefined;
  readonly operation: Operation;
}

/** Returns the keys that it has locked. */
async function lockMissing(
  data: TransactionData,
  { filtered, operation, isContended }: MissingLocks,
): Promise<KeySet> {
  const { buffer, locks, reads, settings, txn } = data;
  const targets: LockTarget[] = [];
  const pace = new Pace(operation.deadline.clock);
  // What an optimistic transaction only locks is a wish until now.
  for (const entry of buffer.entries(ALL_KEYS, { lockOnly: !settings.isPessimistic })) {
    if (pace.isOver()) await pace.next();
    const { key, flags } = entry;
    const facts = factsOf(data, entry, filtered);
    const shouldNotExist = isInsert(flags);
    // What is not written needs no lock, and what the prewrite checks has none. An insert that was
    // deleted again still has to find out that it was allowed to be one.
    const isOwed = opOf(facts) !== undefined || (shouldNotExist && !facts.isFiltered);
    const isLazy = !reads.isPast && hasFlag(flags, KEY_FLAG.needConstraintCheckInPrewrite);
    const held = locks.heldLock(key);
    if (held === undefined && isOwed && !isLazy) targets.push({ key, shouldNotExist });
    // An optimistic insert is checked at commit, also if its key was locked ahead.
    if (!settings.isPessimistic && shouldNotExist && !facts.isFiltered && held?.exists === true) {
      const value = entry.write.kind === "value" ? entry.write.value : undefined;
      throw new KeyExistsError(keyExistsMessage(key, txn.session.settings.revealKeys), { key, value });
    }
  }
  const failsOnLock = isContended === true || (!settings.isPessimistic && settings.failsOnLock);
  const wishes = { ...AS_OF_READS, forUpdateTs: data.reads.ts, waitMs: failsOnLock ? 0 : Infinity };
  try {
    let from = 0;
    do {
      await locks.lock(targets.slice(from, from + LOCKS_AT_ONCE), wishes, operation);
      from += LOCKS_AT_ONCE;
    } while (from < targets.length);
  } catch (error) {
    if (!failsOnLock || !(error instanceof LockWaitTimeoutError)) throw error;
    throw conflictWithLock(txn, { key: error.key, lockVersion: error.lockTs });
  }
  return new KeySet(targets.map(({ key }) => key));
}

/** As many as are under way at a time anyway; all that is noted of more would hold others up. */
const LOCKS_AT_ONCE = 16_384;

function isInsert(flags: number): boolean {
  return hasFlag(flags, KEY_FLAG.presumeNotExists);
}

const AS_OF_READS = {
  waitMs: Infinity,
  returnsValues: false,
  checksExistence: true,
  locksOnlyIfExists: false,
  isShared: false,
  // Whoever wrote in between is to be noticed.
  isFair: false,
} as const satisfies LockWishes;

function factsOf(
  data: TransactionData,
  { key, flags, write }: BufferEntry,
  filtered: KeySet | undefined,
): MutationFacts {
  return {
    isPessimistic: data.commitsLocked,
    flags,
    write,
    lock: lockOf(data, key, flags),
    isFiltered: filtered?.has(key) === true,
  };
}

function lockOf({ settings, locks }: TransactionData, key: Uint8Array, flags: number): MutationFacts["lock"] {
  // In an optimistic transaction it is a wish that the commit grants.
  if (!settings.isPessimistic) return hasFlag(flags, KEY_FLAG.locked) ? "exclusive" : "none";
  const held = locks.heldLock(key);
  if (held === undefined) return "none";
  return held.isShared ? "shared" : "exclusive";
}

function mutationOf(
  data: TransactionData,
  entry: BufferEntry,
  { filtered, late }: { readonly filtered: KeySet | undefined; readonly late: KeySet | undefined },
): CommitMutation | undefined {
  const facts = factsOf(data, entry, filtered);
  const op = opOf(facts);
  if (op === undefined) return undefined;
  const { key, flags, write } = entry;
  return {
    op,
    key,
    value: (op === "put" || op === "insert") && write.kind === "value" ? write.value : undefined,
    assertion: data.settings.assertionLevel === AssertionLevel.Off ? "none" : assertionOf(flags),
    check: data.reads.isPast && late?.has(key) === true ? "constraint" : checkOf(facts),
  };
}

/**
 * Refuses what would have been refused at once, had its lock been there already: stores do not check
 * again what a lock has checked.
 */
function assertAllowed({ locks, txn }: TransactionData, { op, key }: CommitMutation): void {
  if (op !== "shared-lock") locks.assertExclusive(key);
  if (op !== "insert" || locks.heldLock(key)?.exists !== true) return;
  throw new KeyExistsError(keyExistsMessage(key, txn.session.settings.revealKeys), { key });
}

/** Whether what a lock told of its key is not what is asserted of it. */
function contradictionOf(
  { locks, txn }: TransactionData,
  { key, assertion }: CommitMutation,
): TikvError | undefined {
  if (assertion === "none") return undefined;
  const exists = locks.heldLock(key)?.exists;
  if (exists === undefined || exists === (assertion === "exists")) return undefined;
  const shown = shortKey(key, txn.session.settings.revealKeys);
  return new AssertionFailedError(
    `Assertion "${assertion}" failed on key ${shown} when it was locked`,
    {
      key,
      startTs: txn.startTs,
      assertion,
      existingStartTs: 0n as Timestamp,
      existingCommitTs: 0n as Timestamp,
    },
  );
}

/** A key without a lock of its own would look like a transaction that was never there. */
function primaryOf({ locks }: TransactionData, mutations: readonly CommitMutation[]): Uint8Array {
  const { primary } = locks;
  const chosen = primary === undefined
    ? mutations.find(({ op }) => op !== "check-not-exists" && op !== "shared-lock")
    : mutations.find(({ key }) => equalBytes(key, primary));
  if (chosen !== undefined && chosen.op !== "shared-lock") return chosen.key;
  const [first] = mutations;
  const hasShared = mutations.some(({ op }) => op === "shared-lock");
  if (primary === undefined && first !== undefined && !hasShared) return first.key;
  const seen = chosen !== undefined || primary === undefined
    ? "a key that is locked in share mode cannot be its primary"
    : "its primary is not among its keys";
  throw new TikvError("misuse", `Cannot commit the transaction: ${seen}`);
}

/** Whether the lock of the primary has room for the names of all others. */
function isSmall({ txn }: TransactionData, mutations: readonly CommitMutation[]): boolean {
  const { asyncMaxKeys, asyncMaxKeyBytes } = { ...COMMIT_LIMITS, ...txn.session.limits };
  if (mutations.length > asyncMaxKeys) return false;
  let keyBytes = 0;
  let largestBytes = 0;
  for (const mutation of mutations) {
    keyBytes += mutation.key.length;
    largestBytes = Math.max(largestBytes, sizeOfMutation(mutation));
  }
  // Beside a value that just fits into an entry of a store's log there is none.
  const { maxEntryBytes } = txn.session.settings;
  const lockBytes = LOCK_ROOM_BYTES + keyBytes + BYTES_PER_SECONDARY * mutations.length;
  return keyBytes <= asyncMaxKeyBytes && largestBytes + Math.max(MIN_LOCK_BYTES, lockBytes) <= maxEntryBytes;
}

/** Of a primary lock within the default limits of async commit, with some to spare. */
const MIN_LOCK_BYTES = 16 * 1024;
/** The keyspace prefix and the length of a key. */
const BYTES_PER_SECONDARY = 8;
/** Of a primary lock without its secondaries. */
const LOCK_ROOM_BYTES = 10 * 1024;
