// SPDX-License-Identifier: Apache-2.0
// Turns the write buffer into mutations, and selects the primary key and the eligible commit protocols.

import { AssertionLevel } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { TimeSlicer } from "../../async/time/time_slice.ts";
import { compareBytes, equalBytes } from "../../bytes/compare.ts";
import { concatBytes, copyBytes } from "../../bytes/concat.ts";
import { nonPretenuredArray } from "../../bytes/pretenure.ts";
import { keyExistsMessage, redactKey } from "../../bytes/redact.ts";
import { KeyMap, KeySet } from "../../bytes/key_map.ts";
import { ALL_KEYS } from "../../bytes/key_range.ts";
import { AssertionFailedError, KeyExistsError, LockWaitTimeoutError, TikvError } from "../../errors.ts";
import { type Timestamp, timestampOf } from "../../types.ts";
import type { BufferEntry, EntryCursor } from "../buffer/buffer_store.ts";
import { commitLimitsOf } from "../commit/limits.ts";
import { lockConflictError } from "../locks/write_error.ts";
import { hasFlag, KEY_FLAG } from "../buffer/key_flags.ts";
import {
  assertionOf,
  type BufferedKey,
  CommitMutation,
  type CommitterOptions,
  type CommitVersionstamp,
  mutationOpOf,
  pessimisticActionOf,
  sizeOfMutation,
} from "../commit/commit_state.ts";
import { adoptPreLocks } from "../contention/pre_locks.ts";
import { type LockTarget, PLAIN_LOCK } from "../pessimistic/pessimistic_request.ts";
import { MAX_LOCK_WAIT_MS, validate } from "../serializable/validation.ts";
import type { TransactionData } from "./data.ts";
import { VERSIONSTAMP_BYTES } from "../buffer/undo_log.ts";
import { measureStep } from "./instrument.ts";
import { rangesWrittenTo } from "../serializable/range_queue.ts";
import type { Reads, ReadSet } from "../serializable/read_set.ts";

export interface TxnCommitPlan {
  /** Sorted by key; never empty. */
  readonly mutations: readonly CommitMutation[];
  readonly primary: Uint8Array;
  readonly canUseAsyncCommit: boolean;
  readonly canUseOnePc: boolean;
  /** An assertion failure detected from the results of pessimistic locks. */
  readonly stashedError: TikvError | undefined;
  /** Locks the keys of lazy inserts whose prewrite encountered a lock; see {@linkcode lockLazyInserts}. */
  readonly lockInserts: CommitterOptions["lockInserts"];
  readonly validate: CommitterOptions["validate"];
  readonly stamp?: CommitterOptions["stamp"];
}

/**
 * Plans a commit in four steps: `lockKeys()`, `addMutations()`, `addVersionstamped()` and `finish()`. Most commits
 * wait in none of them.
 *
 * A pessimistic transaction first locks its unlocked writes with forUpdateTs = readTs, which detects writes
 * after readTs. A transaction with readTs < startTs does the same, because Prewrite detects only writes after
 * startTs (TiKV's `acquire_pessimistic_lock.rs`).
 *
 * A pessimistic lock can be lost in a leader change. Prewrite then amends it if no version is newer than
 * startTs, which would miss writes between readTs and startTs. If readTs < startTs, these mutations therefore
 * use DO_CONSTRAINT_CHECK, like lazy inserts.
 */
export class CommitPlanner {
  /** Sorted by key. */
  readonly mutations: CommitMutation[] = nonPretenuredArray();
  /** Ends the commit's reservation; see {@linkcode versionstampWrites}. */
  endReservation: (() => void) | undefined;
  readonly #data: TransactionData;
  readonly #isContended: boolean | undefined;
  readonly #excludedKeys: KeySet | undefined;
  #lockedAtCommit: KeySet | undefined;
  #entries: EntryCursor | undefined;
  #stashedError: TikvError | undefined;
  #stamp: CommitVersionstamp | undefined;
  /** Ignores versionstamped writes: their keys are unique, so no other transaction holds a lock on them. */
  #hasLazyInsert = false;
  #hasSharedLock = false;
  #hasCheckNotExists = false;

  constructor(data: TransactionData, { isContended }: Pick<CommitterOptions, "isContended">) {
    this.#data = data;
    this.#isContended = isContended;
    this.#excludedKeys = applyFilter(data);
  }

  /** False if `lockKeys()` is known to have no effect. */
  get needsLocks(): boolean {
    const { locks, reads, buffer, locksWrites } = this.#data;
    if (locks.hasPreLocks || reads.lockValues.length > 0) return true;
    if (!locksWrites) return false;
    if (buffer.keyCount > MAX_UNSLICED_KEYS) return true;
    for (const entry = buffer.cursor(); entry.next();) {
      if (isInsert(entry.flags) || !locks.held.has(entry.key)) return true;
    }
    return false;
  }

  /** Adopts the pre-locks, and acquires the pessimistic locks that the prewrite needs. */
  async lockKeys(operation: Operation): Promise<void> {
    const [data, excludedKeys, isContended] = [this.#data, this.#excludedKeys, this.#isContended];
    if (data.locks.hasPreLocks) dropUnusedAssertions(data, excludedKeys);
    // Wait for the other keys first, while the pre-locks can still be released.
    if (data.locks.hasPreLocks && isContended !== true) {
      await lockUnlockedKeys(data, { excludedKeys, operation });
    }
    if (data.locks.hasPreLocks || data.reads.lockValues.length > 0) await adoptPreLocks(data, operation);
    if (!data.locksWrites) return;
    this.#lockedAtCommit = await lockUnlockedKeys(data, { excludedKeys, operation, isContended });
  }

  /** Adds the mutations of the buffered keys until the time slice expires. Returns whether it has added all. */
  addMutations(timeSlicer: TimeSlicer): boolean {
    const data = this.#data;
    const keys = { excludedKeys: this.#excludedKeys, lockedAtCommit: this.#lockedAtCommit };
    const entry = this.#entries ??= data.buffer.cursor();
    while (entry.next()) {
      const mutation = toMutation(data, entry, keys);
      if (mutation !== undefined) this.#add(mutation);
      if (timeSlicer.isExpired()) return false;
    }
    return true;
  }

  /** Requires at least one versionstamped write. */
  async addVersionstamped(operation: Operation): Promise<void> {
    const { stamp, mutations } = await versionstampWrites(
      this.#data,
      operation,
      (end) => this.endReservation = end,
    );
    this.#stamp = stamp;
    for (const mutation of mutations) this.mutations.push(mutation);
    this.mutations.sort((a, b) => compareBytes(a.key, b.key));
  }

  /** Selects the primary and the protocols. Requires at least one mutation. */
  finish(): TxnCommitPlan {
    const data = this.#data;
    const { mutations } = this;
    const { settings: { commit, acceptsCommitTs }, locksWrites } = data;
    // A commit that may still be rejected after prewrite needs 2PC: 1PC and async commit are decided by the
    // prewrite.
    const validate = createValidator(data, mutations);
    const canCommitInPrewrite = !this.#hasSharedLock && acceptsCommitTs === undefined &&
      this.#stashedError === undefined &&
      validate === undefined;
    // Async commit cannot be used with CheckNotExists. A failed check leaves no record, so recovery would find
    // all the locks and commit the transaction.
    const isRecoverable = !this.#hasCheckNotExists;
    // Bound the lock wait of a commit that needs serializable validation. Readers block on its prewrite locks,
    // and the awaited lock may belong to such a reader: a deadlock that TiKV does not detect.
    const waitMs = this.#isContended === true ? 0 : validate === undefined ? Infinity : MAX_LOCK_WAIT_MS;
    // Readers also block on async commit locks. If the prewrite may wait for a lock, use 2PC, where readers can
    // push min_commit_ts instead.
    const mayWait = waitMs > 0 && mutations.length > 1 && this.#hasLazyInsert;
    const primary = choosePrimary(data, mutations);
    if (locksWrites) data.locks.usePrimary(primary);
    return {
      mutations,
      primary,
      canUseAsyncCommit: canCommitInPrewrite && isRecoverable && !mayWait &&
        fitsAsyncCommit(data, mutations) &&
        (commit === "auto" || commit === "async"),
      canUseOnePc: canCommitInPrewrite && (commit === "auto" || commit === "1pc"),
      stashedError: this.#stashedError,
      validate,
      stamp: this.#stamp,
      lockInserts: locksWrites
        ? (keys, batchOperation) => lockLazyInserts(data, { keys, waitMs }, batchOperation)
        : undefined,
    };
  }

  #add(mutation: CommitMutation): void {
    const data = this.#data;
    const { op, key, check } = mutation;
    assertAllowed(data, mutation);
    this.mutations.push(mutation);
    this.#stashedError ??= checkAssertion(data, mutation);
    this.#hasLazyInsert ||= check === "constraint" && !data.locks.held.has(key);
    this.#hasSharedLock ||= op === "shared-lock";
    this.#hasCheckNotExists ||= op === "check-not-exists";
  }
}

/** An assertion on a key without a mutation has no effect. A pre-lock, which adds one, must not change that. */
function dropUnusedAssertions(data: TransactionData, excludedKeys: KeySet | undefined): void {
  for (const entry of [...data.buffer.entries(ALL_KEYS, { lockOnly: true })]) {
    if (mutationOpOf(toBufferedKey(data, entry, excludedKeys)) !== undefined) continue;
    data.buffer.updateFlags(entry.key, ["assert-none"]);
  }
}

/** Returns the keys that the `filter` option excludes. Calls it once per key. */
function applyFilter(data: TransactionData): KeySet | undefined {
  const { filter } = data.settings;
  if (filter === undefined) return undefined;
  const excludedKeys = new KeySet();
  for (const { key, flags, write } of data.buffer.entries()) {
    const isIncluded = filter({
      key: copyBytes(key),
      value: write.kind === "value" ? copyBytes(write.value) : undefined,
      isInsert: hasFlag(flags, KEY_FLAG.presumeNotExists),
      isLocked: lockModeOf(data, key, flags) !== "none",
    });
    if (!isIncluded) excludedKeys.add(key);
  }
  return excludedKeys;
}

/**
 * Acquires pessimistic locks on lazy inserts whose prewrite hit another transaction's lock, so that the wait
 * uses TiKV's lock wait queue and deadlock detector. Resolving the lock as usual would roll back its owner
 * even if it is alive: TiKV reports it with TTL 0, assuming that such keys (TiDB's non-unique index keys) are
 * never locked directly.
 */
async function lockLazyInserts(
  { buffer, locks, reads, txn }: TransactionData,
  { keys, waitMs }: { readonly keys: readonly Uint8Array[]; readonly waitMs: number },
  operation: Operation,
): Promise<void> {
  const targets = keys.map((key) => ({ key, shouldNotExist: isInsert(buffer.flags(key) ?? 0) }));
  try {
    await locks.lock(
      targets,
      { ...PLAIN_LOCK, forUpdateTs: reads.ts, isInCommit: true, waitMs },
      operation,
    );
  } catch (error) {
    if (!(error instanceof LockWaitTimeoutError)) throw error;
    throw lockConflictError(txn, { key: error.key, lockVersion: error.lockTs });
  }
}

interface CommitLockOptions extends Pick<CommitterOptions, "isContended"> {
  readonly excludedKeys: KeySet | undefined;
  readonly operation: Operation;
}

/** Locks the mutated keys that have no pessimistic lock yet, and returns them. */
async function lockUnlockedKeys(
  data: TransactionData,
  { excludedKeys, operation, isContended }: CommitLockOptions,
): Promise<KeySet> {
  const { buffer, locks, reads, settings, txn } = data;
  const targets: LockTarget[] = [];
  const timeSlicer = new TimeSlicer(operation.deadline.clock);
  // An optimistic transaction's lock-only keys have not been locked in TiKV yet.
  for (const entry of buffer.entries(ALL_KEYS, { lockOnly: !settings.isPessimistic })) {
    if (timeSlicer.isExpired()) await timeSlicer.next();
    const { key, flags } = entry;
    const bufferedKey = toBufferedKey(data, entry, excludedKeys);
    const shouldNotExist = isInsert(flags);
    // Keys without a mutation need no lock, nor do lazy inserts, which prewrite checks. An insert that was
    // later deleted still needs its existence check.
    const needsLock = mutationOpOf(bufferedKey) !== undefined || (shouldNotExist && !bufferedKey.isFiltered);
    // A lazy insert that is also flagged as locked is prewritten with DO_PESSIMISTIC_CHECK, which skips the
    // existence check. It therefore needs a lock request.
    const isLazy = !reads.isHistorical && !locks.hasPreLocks &&
      pessimisticActionOf(bufferedKey) === "constraint";
    const heldLock = locks.heldLock(key);
    if (heldLock === undefined && needsLock && !isLazy && !locks.isPreLocked(key)) {
      targets.push({ key, shouldNotExist });
    }
    // An insert reports an existing key at commit, even if the key is pre-locked.
    if (shouldNotExist && !bufferedKey.isFiltered && heldLock?.exists === true) {
      const value = entry.write.kind === "value" ? entry.write.value : undefined;
      throw new KeyExistsError(keyExistsMessage(key, txn.session.settings.revealKeys), { key, value });
    }
  }
  const noWait = isContended === true || (!settings.isPessimistic && settings.noWait);
  try {
    for (let from = 0; from < targets.length; from += LOCK_BATCH_KEYS) {
      const options = { ...PLAIN_LOCK, forUpdateTs: reads.ts, waitMs: noWait ? 0 : Infinity };
      await locks.lock(targets.slice(from, from + LOCK_BATCH_KEYS), options, operation);
    }
  } catch (error) {
    if (!noWait || !(error instanceof LockWaitTimeoutError)) throw error;
    throw lockConflictError(txn, { key: error.key, lockVersion: error.lockTs });
  }
  return new KeySet(targets.map(({ key }) => key));
}

/**
 * Keys per lock call. A larger call would not increase concurrency, and building it would block the event
 * loop.
 */
const LOCK_BATCH_KEYS = 16_384;

function isInsert(flags: number): boolean {
  return hasFlag(flags, KEY_FLAG.presumeNotExists);
}

function toBufferedKey(
  data: TransactionData,
  { key, flags, write }: BufferEntry,
  excludedKeys: KeySet | undefined,
): BufferedKey {
  return {
    isPessimistic: data.locksWrites,
    flags,
    write,
    lock: lockModeOf(data, key, flags),
    isFiltered: excludedKeys?.has(key) === true,
  };
}

function lockModeOf(
  { settings, locks }: TransactionData,
  key: Uint8Array,
  flags: number,
): BufferedKey["lock"] {
  // An optimistic transaction only flags the key; the commit locks it.
  if (!settings.isPessimistic) return hasFlag(flags, KEY_FLAG.locked) ? "exclusive" : "none";
  const heldLock = locks.heldLock(key);
  if (heldLock === undefined) return "none";
  return heldLock.isShared ? "shared" : "exclusive";
}

function toMutation(
  data: TransactionData,
  entry: BufferEntry,
  { excludedKeys, lockedAtCommit }: {
    readonly excludedKeys: KeySet | undefined;
    readonly lockedAtCommit: KeySet | undefined;
  },
): CommitMutation | undefined {
  const bufferedKey = toBufferedKey(data, entry, excludedKeys);
  const op = mutationOpOf(bufferedKey);
  if (op === undefined) return undefined;
  const { key } = entry;
  const { flags, write } = bufferedKey;
  return new CommitMutation({
    op,
    key,
    value: (op === "put" || op === "insert") && write.kind === "value" ? write.value : undefined,
    assertion: data.settings.assertionLevel === AssertionLevel.Off ? "none" : assertionOf(flags),
    check: lockedAtCommit !== undefined && data.reads.isHistorical && lockedAtCommit.has(key)
      ? "constraint"
      : pessimisticActionOf(bufferedKey),
  });
}

/**
 * Rejects a write to a share-locked key, or an insert of a key whose lock found a value. The write may have
 * been buffered before the key was locked, and Prewrite does not recheck locked keys.
 */
function assertAllowed({ locks, txn }: TransactionData, { op, key }: CommitMutation): void {
  if (op !== "shared-lock") locks.assertExclusive(key);
  if (op !== "insert" || locks.heldLock(key)?.exists !== true) return;
  throw new KeyExistsError(keyExistsMessage(key, txn.session.settings.revealKeys), { key });
}

/** Returns an error if the existence reported by a key's lock contradicts its assertion. */
function checkAssertion(
  { locks, txn }: TransactionData,
  { key, assertion }: CommitMutation,
): TikvError | undefined {
  if (assertion === "none") return undefined;
  const exists = locks.heldLock(key)?.exists;
  if (exists === undefined || exists === (assertion === "exists")) return undefined;
  const redactedKey = redactKey(key, txn.session.settings.revealKeys);
  return new AssertionFailedError(
    `Assertion "${assertion}" failed on key ${redactedKey} when it was locked`,
    {
      key,
      startTs: txn.startTs,
      assertion,
      existingStartTs: 0n as Timestamp,
      existingCommitTs: 0n as Timestamp,
    },
  );
}

/**
 * The primary must be prewritten with an exclusive lock, or CheckTxnStatus would not find the transaction.
 */
function choosePrimary({ locks }: TransactionData, mutations: readonly CommitMutation[]): Uint8Array {
  const { primary } = locks;
  const candidate = primary === undefined
    ? mutations.find(({ op }) => op !== "check-not-exists" && op !== "shared-lock")
    : mutations.find(({ key }) => equalBytes(key, primary));
  if (candidate !== undefined && candidate.op !== "shared-lock") return candidate.key;
  const [first] = mutations;
  const hasShared = mutations.some(({ op }) => op === "shared-lock");
  if (primary === undefined && first !== undefined && !hasShared) return first.key;
  const reason = candidate !== undefined || primary === undefined
    ? "a key that is locked in share mode cannot be its primary"
    : "its primary is not among its keys";
  throw new TikvError("misuse", `Cannot commit the transaction: ${reason}`);
}

/** Whether all secondary keys fit in the primary lock, as async commit requires. */
function fitsAsyncCommit({ txn }: TransactionData, mutations: readonly CommitMutation[]): boolean {
  const { asyncMaxKeys, asyncMaxKeyBytes } = commitLimitsOf(txn.session);
  if (mutations.length > asyncMaxKeys) return false;
  let keyBytes = 0;
  let maxMutationBytes = 0;
  for (const mutation of mutations) {
    keyBytes += mutation.key.length;
    maxMutationBytes = Math.max(maxMutationBytes, sizeOfMutation(mutation));
  }
  // The primary lock and its value must fit in one Raft entry.
  const { maxEntryBytes } = txn.session.settings;
  const lockBytes = PRIMARY_LOCK_BASE_BYTES + keyBytes + BYTES_PER_SECONDARY * mutations.length;
  return keyBytes <= asyncMaxKeyBytes &&
    maxMutationBytes + Math.max(MIN_LOCK_BYTES, lockBytes) <= maxEntryBytes;
}

/**
 * Allocates the versionstamp and returns the mutations of the versionstamped writes. Must follow all reads
 * and pessimistic locks of the transaction, so that the versionstamp exceeds that of every transaction it
 * depends on.
 *
 * Each key ends with a deadline: a timestamp that the commit timestamp cannot exceed. A key whose deadline is
 * at or below a snapshot's timestamp can therefore never appear after that snapshot. Every protocol enforces
 * the deadline (TiKV v8.5.7):
 * - In 1PC and async commit it is the prewrite's `max_commit_ts`. A store that would choose a later timestamp
 *   writes a 2PC lock instead (`async_commit_timestamps` in `actions/prewrite.rs`).
 * - Recovery of an async commit uses the largest `min_commit_ts` of its locks. Each is at most
 *   `max_commit_ts`, and readers cannot push it (`actions/check_txn_status.rs`). If one lock fell back, only
 *   the owner can commit.
 * - In 2PC the owner checks each commit timestamp, including the new one after a reader's push.
 *
 * The commit first reserves its turn at the log's store. Its requests then skip the client's queue, so that
 * waiting for an overloaded store does not count against the window.
 */
async function versionstampWrites(
  { buffer, txn, locksWrites }: TransactionData,
  operation: Operation,
  onReserved: (end: () => void) => void,
): Promise<{ readonly stamp: CommitVersionstamp; readonly mutations: readonly CommitMutation[] }> {
  const writes = [...buffer.versionstamped];
  for (const prepare of new Set(writes.map(({ prepare }) => prepare))) {
    await operation.deadline.race(prepare(), "open the log");
  }
  const { prefix, windowMs } = writes.reduce((min, write) => write.windowMs < min.windowMs ? write : min);
  const { regions, reserve } = txn.session.routing;
  if (reserve !== undefined) {
    const end = concatBytes(prefix, Uint8Array.of(0xff));
    onReserved(await reserve(regions.peek(end) ?? await regions.locate(end, operation), operation, windowMs));
  }
  const ts = await txn.session.oracle.timestamp(operation);
  const toDeadlineTs = (windowMs: number): Timestamp => ts + timestampOf(BigInt(windowMs), 0n) as Timestamp;
  const mutations = writes.map(({ prefix, value, windowMs }, index): CommitMutation => {
    const key = new Uint8Array(prefix.length + VERSIONSTAMP_BYTES);
    key.set(prefix);
    const suffix = new DataView(key.buffer, prefix.length);
    suffix.setBigUint64(0, toDeadlineTs(windowMs));
    suffix.setUint32(8, index);
    // Use the constraint check, as for a lazy insert. Without it, a delayed pessimistic prewrite would ignore
    // the transaction's rollback record.
    return { op: "insert", key, value, assertion: "none", check: locksWrites ? "constraint" : "none" };
  });
  return { stamp: { ts, deadlineTs: toDeadlineTs(windowMs) }, mutations };
}

/** Returns the validation step of a commit; undefined if it needs none. */
export function createValidator(
  data: TransactionData,
  mutations: readonly CommitMutation[],
): CommitterOptions["validate"] {
  const { readSet } = data.reads;
  if (readSet === undefined) return undefined;
  const { txn, validationSource: sourceAt, settings: { details, rangeLockRole } } = data;
  const reads = unprotectedReads(data, { readSet, mutations });
  if (reads === undefined) return undefined;
  const validation = {
    ...reads,
    txn,
    sourceAt,
    sizeBytes: readSet.sizeBytes,
    sentinelRanges: rangeLockRole === "yields" ? rangesWrittenTo(reads, mutations) : [],
    role: rangeLockRole,
  };
  return (ts, operation) =>
    measureStep(
      { details, session: txn.session },
      { step: "validate" },
      () => validate(validation, ts, operation),
    );
}

/** Returns the reads that the commit's own locks do not protect; undefined if there are none. */
function unprotectedReads(
  data: TransactionData,
  { readSet, mutations }: { readonly readSet: ReadSet; readonly mutations: readonly CommitMutation[] },
): Reads | undefined {
  const { buffer, locks, reads, txn } = data;
  // A key that was inserted and then deleted must be absent. The commit does not lock it, so validate it as a
  // read.
  const addNotFoundRead = (key: Uint8Array, ts: bigint): void =>
    readSet.main.addKey({ key, exists: false, value: undefined, ts });
  for (const { op, key } of mutations) if (op === "check-not-exists") addNotFoundRead(key, reads.ts);
  for (const [key, { exists, forUpdateTs }] of locks.held) {
    const isInsert = hasFlag(buffer.flags(key) ?? 0, KEY_FLAG.presumeNotExists);
    if (isInsert && exists === false) addNotFoundRead(key, forUpdateTs);
  }
  // Without writes, the transaction is ordered at the timestamp of its reads.
  if (readSet.isOneSnapshot && mutations.every(({ op }) => op === "check-not-exists")) return undefined;
  const { keys: keyReads, ranges, counts } = readSet.reads();
  // For each key that the commit locks, the timestamp from which conflict detection covers it. A read at or
  // after that timestamp needs no validation.
  const protectedFrom = new KeyMap<bigint>();
  for (const { op, key } of keyReads.length === 0 ? [] : mutations) {
    if (op !== "check-not-exists") protectedFrom.set(key, locks.heldLock(key)?.forUpdateTs ?? txn.startTs);
  }
  const keys = keyReads.filter(({ key, ts }) => {
    const protectedFromTs = protectedFrom.get(key);
    return protectedFromTs === undefined || ts < protectedFromTs;
  });
  return keys.length + ranges.length + counts.length === 0 ? undefined : { keys, ranges, counts };
}

/** A pass over this many keys is too short to need time slices. */
const MAX_UNSLICED_KEYS = 1_024;
/** The size of a primary lock at the default async commit limits, plus a margin. */
const MIN_LOCK_BYTES = 16 * 1024;
/** Per-key overhead: the keyspace prefix and the length. */
const BYTES_PER_SECONDARY = 8;
/** The allowance for a primary lock, excluding its secondaries. */
const PRIMARY_LOCK_BASE_BYTES = 10 * 1024;
