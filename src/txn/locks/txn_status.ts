// SPDX-License-Identifier: Apache-2.0
// Transaction status as reported by CheckTxnStatus, and its cache.

import { Action, type KeyError, type LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { hex } from "../../bytes/hex.ts";
import { attachToJson } from "../../bytes/json_form.ts";
import { TikvError, type WriteOutcome } from "../../errors.ts";
import type { Timestamp } from "../../types.ts";

/** The primary is locked, so the transaction may still commit. */
export interface AliveStatus {
  readonly state: "alive";
  /** The primary lock's TTL, measured from startTs. */
  readonly ttlMs: number;
  /** The transaction can only commit after the request's `caller_start_ts`. */
  readonly isMinCommitTsPushed: boolean;
  /** The primary lock of an async commit, which lists the secondaries. */
  readonly asyncPrimary: LockInfo | undefined;
}

export interface CommittedStatus {
  readonly state: "committed";
  readonly commitTs: bigint;
}

export interface RolledBackStatus {
  readonly state: "rolled-back";
}

/**
 * The pessimistic lock on the queried primary is gone. This is not final: the transaction may have chosen
 * another primary and committed.
 */
export interface ReleasedStatus {
  readonly state: "released";
}

/** A status that can never change. */
export type FinalStatus = CommittedStatus | RolledBackStatus;

/** A transaction's outcome; `unknown` if GC may have removed its commit record. */
export type TxnOutcome = FinalStatus | { readonly state: "unknown" };

export type TxnStatus = AliveStatus | FinalStatus | ReleasedStatus;

/** The result of CheckTxnStatus: a status, `missing` for TxnNotFound, or `mismatch` for PrimaryMismatch. */
export type PrimaryStatus = TxnStatus | { readonly state: "missing" } | { readonly state: "mismatch" };

/** The relevant fields of a CheckTxnStatus response. */
export interface StatusResponse {
  readonly error?: KeyError | undefined;
  readonly lockTtl: bigint;
  readonly commitVersion: bigint;
  readonly action: Action;
  readonly lockInfo?: LockInfo | undefined;
}

/** Decodes a CheckTxnStatus response. Returns undefined for any other key error. */
export function decodeTxnStatus(response: StatusResponse): PrimaryStatus | undefined {
  const { error, lockTtl, commitVersion, action, lockInfo } = response;
  if (error !== undefined) {
    if (error.txnNotFound !== undefined) return { state: "missing" };
    return error.primaryMismatch === undefined ? undefined : { state: "mismatch" };
  }
  if (lockTtl !== 0n || lockInfo !== undefined) {
    return {
      state: "alive",
      ttlMs: Number(lockTtl),
      isMinCommitTsPushed: action === Action.MinCommitTSPushed,
      asyncPrimary: lockInfo?.useAsyncCommit === true ? lockInfo : undefined,
    };
  }
  if (commitVersion !== 0n) return { state: "committed", commitTs: commitVersion };
  return { state: STATE_BY_ACTION[action] ?? "released" };
}

/** The status for each action when the primary is neither locked nor committed. */
const STATE_BY_ACTION: Readonly<Record<number, "rolled-back" | "released">> = {
  [Action.NoAction]: "rolled-back",
  [Action.TTLExpireRollback]: "rolled-back",
  [Action.LockNotExistRollback]: "rolled-back",
  // These write no rollback record.
  [Action.TTLExpirePessimisticRollback]: "released",
  [Action.LockNotExistDoNothing]: "released",
};

/**
 * Identifies a transaction. TiKV uses startTs alone, but a client that supplies its own startTs can create
 * two transactions with the same one and different outcomes.
 */
export interface TxnId {
  readonly startTs: bigint;
  readonly primary: Uint8Array;
}

export interface CachedStatus {
  readonly status: FinalStatus;
  /** The keys of an async commit that may still be locked, including the primary. */
  readonly lockedKeys: readonly Uint8Array[];
}

/** An LRU cache of final statuses, which saves repeated CheckTxnStatus requests. */
export class TxnStatusCache {
  readonly #limit: number;
  readonly #entries = new Map<string, CachedStatus>();

  constructor(limit: number = CACHE_SIZE) {
    this.#limit = limit;
  }

  get size(): number {
    return this.#entries.size;
  }

  get(txn: TxnId): CachedStatus | undefined {
    const id = idOf(txn);
    const cached = this.#entries.get(id);
    if (cached === undefined) return undefined;
    this.#entries.delete(id);
    this.#entries.set(id, cached);
    return cached;
  }

  /** Caches a final status. A contradiction indicates corruption and throws a `protocol` error. */
  add(txn: TxnId, status: FinalStatus, lockedKeys: readonly Uint8Array[] = []): void {
    const id = idOf(txn);
    const existing = this.#entries.get(id);
    if (existing !== undefined) {
      if (!isSameStatus(existing.status, status)) {
        const detail = `it was ${formatStatus(existing.status)} before and is ${formatStatus(status)} now`;
        throw new TikvError(
          "protocol",
          `Cannot determine the status of transaction ${txn.startTs}: ${detail}`,
        );
      }
      return;
    }
    this.#entries.set(id, { status, lockedKeys });
    if (this.#entries.size <= this.#limit) return;
    for (const oldest of this.#entries.keys()) {
      this.#entries.delete(oldest);
      break;
    }
  }

  /** Records that all of the transaction's keys are resolved. */
  markResolved(txn: TxnId): void {
    const id = idOf(txn);
    const cached = this.#entries.get(id);
    if (cached !== undefined) this.#entries.set(id, { status: cached.status, lockedKeys: [] });
  }
}

function idOf({ startTs, primary }: TxnId): string {
  return `${startTs}/${hex(primary)}`;
}

export function isFinal(status: PrimaryStatus): status is FinalStatus {
  return status.state === "committed" || status.state === "rolled-back";
}

export function toWriteOutcome(outcome: TxnOutcome): WriteOutcome {
  return outcome.state === "committed"
    ? attachToJson({ state: "committed", commitTs: outcome.commitTs as Timestamp })
    : { state: outcome.state };
}

/** Returns all keys of an async commit, without duplicates. */
export function asyncCommitKeys(primary: Uint8Array, secondaries: readonly Uint8Array[]): Uint8Array[] {
  return [primary, ...secondaries.filter((key) => !equalBytes(key, primary))];
}

function isSameStatus(a: FinalStatus, b: FinalStatus): boolean {
  if (a.state === "rolled-back" || b.state === "rolled-back") return a.state === b.state;
  return a.commitTs === b.commitTs;
}

function formatStatus(status: FinalStatus): string {
  return status.state === "committed" ? `committed at ${status.commitTs}` : "rolled back";
}

/** client-go's `ResolvedCacheSize`. */
const CACHE_SIZE = 2048;
