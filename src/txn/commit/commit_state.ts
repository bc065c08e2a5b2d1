// SPDX-License-Identifier: Apache-2.0
// The inputs and the state of one commit, and the mapping from buffered writes to mutations.

import type { AssertionLevel } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import type { ReadonlyKeyMap } from "../../bytes/key_map.ts";
import { type TikvError, UndeterminedError } from "../../errors.ts";
import { type Timestamp, timestampOf } from "../../types.ts";
import type { KeepAliveOptions } from "../heartbeat.ts";
import { elapsedMsOf, type TxnContext } from "../context.ts";
import { type CommitLimits, commitLimitsOf } from "./limits.ts";
import { hasFlag, KEY_FLAG, type KeyFlags } from "../buffer/key_flags.ts";
import type { PendingWrite } from "../buffer/buffer_store.ts";

/** The commit protocol that a transaction used; `none` if it had no writes. */
export type CommitPath = "none" | "1pc" | "async" | "2pc";

/** The commit waits up to `timeoutMs` for a commitTs greater than `untilTs`. */
export interface CommitWait {
  readonly untilTs: Timestamp;
  readonly timeoutMs: number;
}

/** How long a commit waited for the TSO to pass its commit-wait timestamp. */
export interface CommitLag {
  /** The first timestamp that was too early. */
  readonly firstTs: Timestamp;
  /** Number of further timestamps requested. */
  readonly retries: number;
  /** Wait time in milliseconds. */
  readonly waitedMs: number;
}

/** The versionstamp of a transaction's versionstamped writes; see `txn/transaction/plan.ts`. */
export interface CommitVersionstamp {
  /** A timestamp allocated after `commit()` was called. */
  readonly ts: Timestamp;
  /** The latest allowed commit timestamp. */
  readonly deadlineTs: Timestamp;
}

export interface CommitterOptions {
  readonly txn: TxnContext;
  /** Sorted by key; not empty. */
  readonly mutations: readonly CommitMutation[];
  readonly primary: Uint8Array;
  readonly isPessimistic: boolean;
  /** The largest forUpdateTs of the transaction's locks; 0 in an optimistic transaction. */
  readonly forUpdateTs: bigint;
  /** The read timestamp, if it differs from startTs. */
  readonly readTs?: Timestamp | undefined;
  /** The held pessimistic locks, whose for_update_ts the prewrite verifies. */
  readonly held?: ReadonlyKeyMap<{ readonly forUpdateTs: bigint }> | undefined;
  readonly canUseAsyncCommit: boolean;
  readonly canUseOnePc: boolean;
  /**
   * An assertion failure detected from pessimistic lock results. It is thrown after the prewrite, which first
   * verifies that those locks were not lost.
   */
  readonly stashedError?: TikvError | undefined;
  readonly assertionLevel: AssertionLevel;
  readonly isCausal: boolean;
  readonly commitWait?: CommitWait | undefined;
  /** Acquires pessimistic locks on keys that block the prewrite. Pessimistic transactions only. */
  readonly lockInserts?:
    | ((keys: readonly Uint8Array[], operation: Operation) => Promise<void>)
    | undefined;
  /** Fail with a write conflict on any lock, without resolving it. */
  readonly noWait: boolean;
  /** Fail with a write conflict instead of waiting for a live transaction while holding prewrite locks. */
  readonly abortOnLockWait?: boolean | undefined;
  /**
   * Other transactions are queued for these keys. With `abortOnLockWait`, even a single-batch prewrite then
   * fails instead of waiting.
   */
  readonly isContended?: boolean | undefined;
  /** Returns false to reject a commitTs. Disables async commit and 1PC. */
  readonly acceptsCommitTs?: ((commitTs: Timestamp) => boolean) | undefined;
  readonly stamp?: CommitVersionstamp | undefined;
  /** Throws if the caller's schema is not valid at `ts`. */
  readonly checkSchema?: ((ts: Timestamp) => void | PromiseLike<void>) | undefined;
  /**
   * Serializable validation: throws unless the reads are still valid at commitTs. Requires 2PC. The locks are
   * then written without `min_commit_ts`, so that readers wait instead of pushing it
   * (`actions/check_txn_status.rs`). Each push would force a new commitTs and another validation, so
   * continuous reads would starve the commit.
   */
  readonly validate?: ((commitTs: Timestamp, operation: Operation) => Promise<void>) | undefined;
  /** Starts the heartbeat; called once the primary is prewritten. */
  readonly keepAlive: (options: KeepAliveOptions) => void;
}

/** The state of one commit, like client-go's `twoPhaseCommitter`. */
export class CommitState {
  readonly options: CommitterOptions;
  readonly limits: CommitLimits;
  readonly sizeBytes: number;
  /**
   * The prewrite's for_update_ts. DO_CONSTRAINT_CHECK needs a nonzero value even if no lock is held, and
   * fails on versions newer than it. If readTs < startTs, readTs is used, so that writes between the two are
   * conflicts.
   */
  readonly forUpdateTs: bigint;
  triesOnePc: boolean;
  usesAsyncCommit: boolean;
  /** The number of keys for which no prewrite has been sent. */
  unsentKeys: number;
  /** The upper bound of a commitTs that TiKV calculates; 0 for none. */
  maxCommitTs = 0n;
  /** The commitTs of a successful 1PC; otherwise 0. */
  onePcCommitTs = 0n;
  /**
   * A 1PC prewrite got no response, and a region split then forced several batches. The first request may
   * have committed the transaction.
   */
  isOnePcPending = false;
  /** The number of regions written, if known. */
  regions = 0;
  /** The initial prewrite batches; empty for a large commit, whose batches are built lazily. */
  batches: readonly BatchStatus[] = [];
  /** The first write conflict of a rejected batch. The transaction cannot commit, whatever else fails. */
  conflict: TikvError | undefined;
  /** The number of prewrite batches that are waiting for locks. */
  blockedBatches = 0;
  /**
   * An assertion failure. It is thrown only after all batches finish, because another batch's error may have
   * caused it and takes precedence.
   */
  assertionError: TikvError | undefined;
  /** Set if the commit wait had to back off. */
  lag: CommitLag | undefined;
  /** Set once the outcome is undetermined. */
  undeterminedError: UndeterminedError | undefined;

  constructor(options: CommitterOptions) {
    const { txn, mutations, isPessimistic } = options;
    // A copy, so that V8 does not pretenure the caller's literal; see `bytes/pretenure.ts`.
    this.options = { ...options };
    this.limits = commitLimitsOf(txn.session);
    let sizeBytes = 0;
    let hasConstraintChecks = false;
    for (const mutation of mutations) {
      sizeBytes += sizeOfMutation(mutation);
      hasConstraintChecks ||= isPessimistic && mutation.check === "constraint";
    }
    this.sizeBytes = sizeBytes;
    this.unsentKeys = mutations.length;
    this.triesOnePc = options.canUseOnePc;
    this.usesAsyncCommit = options.canUseAsyncCommit;
    const { forUpdateTs, readTs = txn.startTs } = options;
    if (hasConstraintChecks && readTs < txn.startTs) this.forUpdateTs = readTs;
    else this.forUpdateTs = hasConstraintChecks && forUpdateTs === 0n ? txn.startTs : forUpdateTs;
    txn.minCommitTs.beginCommit();
    this.raiseMinCommitTs((forUpdateTs > txn.startTs ? forUpdateTs : txn.startTs) + 1n);
  }

  /** The protocol currently in use. */
  get path(): Exclude<CommitPath, "none"> {
    if (this.triesOnePc || this.onePcCommitTs !== 0n) return "1pc";
    return this.usesAsyncCommit ? "async" : "2pc";
  }

  /** Whether the prewrite is the commit point, so that a lost response leaves the outcome undetermined. */
  get commitsInPrewrite(): boolean {
    return this.triesOnePc || this.usesAsyncCommit || this.isOnePcPending;
  }

  /** Whether any prewrite has been sent. */
  get hasSent(): boolean {
    return this.unsentKeys < this.options.mutations.length;
  }

  get elapsedMs(): number {
    return elapsedMsOf(this.options.txn);
  }

  get minCommitTs(): bigint {
    return this.options.txn.minCommitTs.value;
  }

  /** Frees the values: the commit phase needs only keys, and may continue in the background. */
  discardValues(): void {
    for (const mutation of this.options.mutations) mutation.value = undefined;
  }

  raiseMinCommitTs(ts: bigint): void {
    this.options.txn.minCommitTs.raise(ts, "commit");
  }

  /** Bounds the commitTs that TiKV may calculate by the safe window and the versionstamp's deadline. */
  setMaxCommitTs(currentTs: Timestamp): void {
    const { stamp } = this.options;
    const windowEnd = currentTs + timestampOf(this.limits.safeWindowMs);
    this.maxCommitTs = stamp !== undefined && stamp.deadlineTs < windowEnd ? stamp.deadlineTs : windowEnd;
  }

  /**
   * Restarts the safe window after a wait in the client. TiKV would otherwise fall back to 2PC, which doubles the
   * writes of a store that is already busy. A schema check holds only for the window that follows it.
   */
  renewMaxCommitTs(): void {
    const { txn, checkSchema } = this.options;
    if (checkSchema !== undefined || !this.commitsInPrewrite) return;
    this.setMaxCommitTs((txn.startTs + timestampOf(this.elapsedMs)) as Timestamp);
  }

  /** Falls back to 2PC. Async commit locks that are already written are committed like ordinary ones. */
  fallBack(): void {
    this.triesOnePc = false;
    this.usesAsyncCommit = false;
  }

  /**
   * Marks the commit as undetermined, and returns the error for the caller, whose `resolve()` calls
   * `TxnContext.resolveOutcome()`.
   */
  markUndetermined(error: unknown, operation?: Operation): UndeterminedError {
    const { txn, primary } = this.options;
    // Unwrap an UndeterminedError from a lower layer, but keep the caller's abort reason as it is.
    const isWrapped = error instanceof UndeterminedError && operation?.deadline.isAbortReason(error) !== true;
    const cause = isWrapped ? error.cause ?? error : error;
    const detail = error instanceof Error ? `: ${error.message}` : "";
    return this.undeterminedError ??= new UndeterminedError(`Commit outcome is undetermined${detail}`, {
      cause,
      startTs: txn.startTs,
      primary,
      resolve: (options) => txn.resolveOutcome(primary, options),
    });
  }
}

/** The progress of one prewrite batch. */
export interface BatchStatus {
  readonly mutations: readonly CommitMutation[];
  /** The response to the latest request. */
  response?: Promise<unknown> | undefined;
  /** Every request has failed with a lock or a conflict, in which case TiKV writes none of the keys. */
  isRejected?: boolean;
  /** It has not begun, or has failed before any request was sent. A batch that was regrouped counts as sent. */
  readonly isUnsent: boolean;
}

/** Not a literal, which V8 would pretenure; see `bytes/pretenure.ts`. */
export class CommitMutation {
  readonly op: "put" | "insert" | "delete" | "lock" | "shared-lock" | "check-not-exists";
  readonly key: Uint8Array;
  /** Set for `put` and `insert`; dropped after the prewrite. */
  value?: Uint8Array | undefined;
  readonly assertion: "none" | "exists" | "not-exists";
  /** The prewrite's `pessimistic_actions` entry: verify the pessimistic lock, check constraints, or skip. */
  check: "none" | "lock" | "constraint";

  constructor({ op, key, value, assertion, check }: CommitMutation) {
    this.op = op;
    this.key = key;
    this.value = value;
    this.assertion = assertion;
    this.check = check;
  }
}

/** The buffered state of a key at commit. */
export interface BufferedKey {
  readonly isPessimistic: boolean;
  readonly flags: KeyFlags;
  readonly write: PendingWrite;
  /** The pessimistic lock that the transaction holds, or will acquire, on the key. */
  readonly lock: "none" | "exclusive" | "shared";
  /** The caller's filter excludes the write from the commit. */
  readonly isFiltered: boolean;
}

/**
 * Returns the mutation type for a key, or undefined to omit the key.
 *
 * A locked key gets at least a Lock mutation, so that the commit releases the lock and fails if it was lost.
 * (client-go leaks the lock of a filtered delete.)
 */
export function mutationOpOf(buffered: BufferedKey): CommitMutation["op"] | undefined {
  const { isPessimistic, flags, write, isFiltered } = buffered;
  if (isFiltered || write.kind === "lock-only") return LOCK_OPS[buffered.lock];
  const presumesNotExists = hasFlag(flags, KEY_FLAG.presumeNotExists);
  if (write.kind === "value") return presumesNotExists ? "insert" : "put";
  // Inserted and then deleted: only the uniqueness check remains.
  if (presumesNotExists && !isPessimistic) return "check-not-exists";
  return hasFlag(flags, KEY_FLAG.newlyInserted) ? LOCK_OPS[buffered.lock] : "delete";
}

/** Returns the key's assertion. Both flags together mean "unknown". */
export function assertionOf(flags: KeyFlags): CommitMutation["assertion"] {
  const exists = hasFlag(flags, KEY_FLAG.assertExist);
  const isAbsent = hasFlag(flags, KEY_FLAG.assertNotExist);
  if (exists === isAbsent) return "none";
  return exists ? "exists" : "not-exists";
}

export function pessimisticActionOf({ isPessimistic, flags, lock }: BufferedKey): CommitMutation["check"] {
  if (!isPessimistic) return "none";
  if (lock !== "none") return "lock";
  return hasFlag(flags, KEY_FLAG.needConstraintCheckInPrewrite) ? "constraint" : "none";
}

const LOCK_OPS = {
  "none": undefined,
  "exclusive": "lock",
  "shared": "shared-lock",
} as const satisfies Readonly<Record<BufferedKey["lock"], CommitMutation["op"] | undefined>>;

/** The size of a mutation for batching, in bytes. */
export function sizeOfMutation({ key, value }: CommitMutation): number {
  return key.length + (value?.length ?? 0);
}
