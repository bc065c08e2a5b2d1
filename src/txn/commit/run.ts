// SPDX-License-Identifier: Apache-2.0

import type { AssertionLevel } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation.ts";
import type { ReadonlyKeyMap } from "../../bytes/key_map.ts";
import { type TikvError, UndeterminedError } from "../../errors.ts";
import type { Timestamp } from "../../types.ts";
import type { AliveOptions } from "../heartbeat.ts";
import { elapsedMsOf, type TxnIdentity } from "../identity.ts";
import { COMMIT_LIMITS, type CommitLimits } from "../limits.ts";
import { type CommitMutation, sizeOfMutation } from "./mutation.ts";

/** How a transaction was committed: `none` when it had nothing to write. */
export type CommitPath = "none" | "1pc" | "async" | "2pc";

/** A commit timestamp has to be above `untilTs`; it is waited for at most `timeoutMs`. */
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

/** The timestamp that ordered a transaction's stamped writes; see `txn/transaction/stamp.ts`. */
export interface CommitStamp {
  /** Allocated after the commit was called. */
  readonly ts: Timestamp;
  /** The latest allowed commit timestamp. */
  readonly deadlineTs: Timestamp;
}

/** What is committed, and how. */
export interface CommitterOptions {
  readonly txn: TxnIdentity;
  /** In the order of their keys; not empty. */
  readonly mutations: readonly CommitMutation[];
  readonly primary: Uint8Array;
  readonly isPessimistic: boolean;
  /** The largest for-update timestamp of its locks; 0 in an optimistic transaction. */
  readonly forUpdateTs: bigint;
  /** The moment that it has read, when that is not its start. */
  readonly readTs?: Timestamp | undefined;
  /** The pessimistic locks, which must still be those that the transaction knows of. */
  readonly held?: ReadonlyKeyMap<{ readonly forUpdateTs: bigint }> | undefined;
  readonly canUseAsyncCommit: boolean;
  readonly canUseOnePc: boolean;
  /** What is wrong by what its own locks have told. It may be that they were lost: the prewrite knows better. */
  readonly stashedError?: TikvError | undefined;
  readonly assertionLevel: AssertionLevel;
  readonly isCausal: boolean;
  readonly commitWait?: CommitWait | undefined;
  /** Waits for keys that others have locked, and locks them. Only pessimistic transactions have it. */
  readonly lockInserts?:
    | ((keys: readonly Uint8Array[], operation: Operation) => Promise<void>)
    | undefined;
  /** Locks in the way are a write conflict at once, and are not resolved. */
  readonly failsOnLock: boolean;
  /** Does not wait for transactions that live while it has keys locked: that is a write conflict. */
  readonly yieldsToLocks?: boolean | undefined;
  /** With `yieldsToLocks`, it never waits: transactions are known to queue for its keys. */
  readonly isContended?: boolean | undefined;
  /** Refuses a commit timestamp; with it neither async commit nor 1PC are used. */
  readonly acceptsCommitTs?: ((commitTs: Timestamp) => boolean) | undefined;
  readonly stamp?: CommitStamp | undefined;
  /** Throws when what the transaction relies on does not hold at a moment at which it is to be committed. */
  readonly checkSchema?: ((ts: Timestamp) => void | PromiseLike<void>) | undefined;
  /**
   * Throws unless the reads are still valid at the commit timestamp. Requires two-phase commit. The locks then
   * have no `min_commit_ts`, so that readers wait instead of pushing it (`actions/check_txn_status.rs`): each
   * push would need another validation, and steady readers would starve the commit.
   */
  readonly validate?: ((commitTs: Timestamp, operation: Operation) => Promise<void>) | undefined;
  /** Begins to keep the primary alive; called when it was prewritten. */
  readonly keepAlive: (options: AliveOptions) => void;
}

/** One commit on its way: what it still may do, and what it has found out. */
export class CommitRun {
  readonly options: CommitterOptions;
  readonly limits: CommitLimits;
  /** Of all keys and values. */
  readonly sizeBytes: number;
  /**
   * For stores, what makes a prewrite a pessimistic one. A check of a constraint is one of those also in
   * a transaction that has no lock yet. It finds versions that are newer than this, and so the moment that
   * was read has to be it where that is older than the start.
   */
  readonly forUpdateTs: bigint;
  triesOnePc: boolean;
  usesAsyncCommit: boolean;
  /** Keys for which no prewrite has gone out so far. */
  unsentKeys: number;
  /** The most that a store may choose by itself; 0 for no limit. */
  maxCommitTs = 0n;
  /** When a store committed it in one phase; 0 when none did. */
  onePcCommitTs = 0n;
  /**
   * A request that may commit in one phase was lost before its region turned out to have split.
   * Without an answer to what followed it, nobody knows whether the transaction is committed.
   */
  hasOnePcDoubt = false;
  /** Regions that it writes to, as far as that was found out. */
  regions = 0;
  /** Parts of the prewrite that wait for locks of others. */
  partsHeldUp = 0;
  /** Says less than any other failure, which may be the reason for it. */
  assertionError: TikvError | undefined;
  /** How long its timestamp was waited for. */
  lag: CommitLag | undefined;
  /** The error that says that nobody knows how it ended, once there is one. */
  doubt: UndeterminedError | undefined;

  constructor(options: CommitterOptions) {
    const { txn, mutations, isPessimistic } = options;
    this.options = options;
    this.limits = { ...COMMIT_LIMITS, ...txn.session.limits };
    this.sizeBytes = mutations.reduce((sum, mutation) => sum + sizeOfMutation(mutation), 0);
    this.unsentKeys = mutations.length;
    this.triesOnePc = options.canUseOnePc;
    this.usesAsyncCommit = options.canUseAsyncCommit;
    const hasChecks = isPessimistic && mutations.some(({ check }) => check === "constraint");
    const { forUpdateTs, readTs = txn.startTs } = options;
    if (hasChecks && readTs < txn.startTs) this.forUpdateTs = readTs;
    else this.forUpdateTs = forUpdateTs === 0n && hasChecks ? txn.startTs : forUpdateTs;
    txn.minCommitTs.beginCommit();
    this.raiseMinCommitTs((forUpdateTs > txn.startTs ? forUpdateTs : txn.startTs) + 1n);
  }

  /** How it is being committed, as far as is known. */
  get path(): Exclude<CommitPath, "none"> {
    if (this.triesOnePc || this.onePcCommitTs !== 0n) return "1pc";
    return this.usesAsyncCommit ? "async" : "2pc";
  }

  /** Its commit is decided by the prewrite, so a lost prewrite may have committed it. */
  get isDecidedByPrewrite(): boolean {
    return this.triesOnePc || this.usesAsyncCommit || this.hasOnePcDoubt;
  }

  /** A prewrite has gone out. */
  get hasSent(): boolean {
    return this.unsentKeys < this.options.mutations.length;
  }

  /** Time since the transaction began, in milliseconds. */
  get elapsedMs(): number {
    return elapsedMsOf(this.options.txn);
  }

  /** The least that the transaction may be committed at. */
  get minCommitTs(): bigint {
    return this.options.txn.minCommitTs.value;
  }

  /** Frees the values: a commit names keys only, and may go on in the background for a while. */
  discardValues(): void {
    for (const mutation of this.options.mutations) mutation.value = undefined;
  }

  raiseMinCommitTs(ts: bigint): void {
    this.options.txn.minCommitTs.raise(ts, "commit");
  }

  /** Goes on with two phases. Locks that an async commit has written are committed like others. */
  fallBack(): void {
    this.triesOnePc = false;
    this.usesAsyncCommit = false;
  }

  /** What the caller gets when the answer that decides was lost. */
  undetermined(error: unknown, operation?: Operation): UndeterminedError {
    const { txn, primary } = this.options;
    // Those of the layers below say the same; what the caller aborted with is kept as it is.
    const isOurs = error instanceof UndeterminedError && operation?.deadline.isAbortReason(error) !== true;
    const cause = isOurs ? error.cause ?? error : error;
    const seen = error instanceof Error ? `: ${error.message}` : "";
    return this.doubt ??= new UndeterminedError(`Commit outcome is undetermined${seen}`, {
      cause,
      startTs: txn.startTs,
      primary,
      resolve: (options) => txn.askFate(primary, options),
    });
  }
}
