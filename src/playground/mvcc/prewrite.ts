// SPDX-License-Identifier: Apache-2.0
// The Prewrite and Flush commands (`src/storage/txn/commands/prewrite.rs` and `flush.rs`).

import { compareBytes } from "../../bytes/compare.ts";
import { concatBytes } from "../../bytes/concat.ts";
import { isPrimary } from "./lock_info.ts";
import { type ErrorInner, MvccError, otherAbort, unwrapMvccError } from "./mvcc_error.ts";
import type { MvccTxn } from "./mvcc_txn.ts";
import {
  GenerationOutOfOrder,
  prewriteKey,
  type PrewriteMutation,
  type PrewriteProperties,
} from "./prewrite_key.ts";
import { writeOfLock } from "./records.ts";
import { getTxnCommitRecord } from "./versions.ts";

export interface PrewriteRequest {
  readonly props: PrewriteProperties;
  readonly mutations: readonly PrewriteMutation[];
  /** Undefined unless the transaction uses async commit. */
  readonly secondaries: readonly Uint8Array[] | undefined;
}

/** The result of a prewrite. If `locks` is not empty, nothing was written. */
export interface PrewriteResult {
  readonly locks: readonly ErrorInner[];
  /** 0 without async commit, or after a fallback to 2PC. */
  readonly minCommitTs: bigint;
  /** 0 unless the transaction committed with 1PC. */
  readonly onePcCommitTs: bigint;
}

/** Above this many mutations, TiKV skips the constraint checks if their key range has no versions. */
const FORWARD_MIN_MUTATIONS = 12;

const ENCODED_ZERO_TS: Uint8Array = new Uint8Array(8).fill(0xff);

/** Checks and locks the keys of a transaction, or commits them with 1PC. */
export function prewrite(txn: MvccTxn, request: PrewriteRequest): PrewriteResult {
  let { props, mutations } = request;
  if (props.mode.kind === "optimistic" && mutations.length > FORWARD_MIN_MUTATIONS) {
    mutations = [...mutations].sort((a, b) => compareBytes(a.key, b.key));
    if (!hasVersions(txn, mutations)) {
      props = { ...props, mode: { ...props.mode, skipsConstraintCheck: true } };
    }
  }
  const prewriter = new Prewriter(txn, props, request.secondaries);
  const locks = prewriter.prewriteAll(mutations);
  if (locks.length > 0) {
    txn.clear();
    return { locks, minCommitTs: prewriter.asyncCommitTs(), onePcCommitTs: 0n };
  }
  return { locks, minCommitTs: prewriter.asyncCommitTs(), onePcCommitTs: prewriter.commitOnePc() };
}

/** Writes the locks of one flush of a pipelined transaction. Returns the conflicting locks. */
export function flush(
  txn: MvccTxn,
  props: PrewriteProperties,
  mutations: readonly PrewriteMutation[],
  generation: bigint,
): readonly ErrorInner[] {
  if (generation === 0n) throw otherAbort("generation should be greater than 0 for Flush requests");
  const locks: ErrorInner[] = [];
  let assertionFailure: MvccError | undefined;
  for (const mutation of mutations) {
    try {
      prewriteKey({ txn, props, secondaries: undefined, generation }, mutation);
    } catch (error) {
      if (error instanceof GenerationOutOfOrder) continue;
      const inner = unwrapMvccError(error);
      if (isNewerConflict(inner) || inner.kind === "locked") {
        if (committedTs(txn, mutation.key) !== undefined) {
          txn.clear();
          return [];
        }
        if (inner.kind !== "locked") throw error;
        locks.push(inner);
      } else if (inner.kind === "assertion-failed") assertionFailure ??= error as MvccError;
      else throw error;
    }
  }
  if (assertionFailure !== undefined) throw assertionFailure;
  return locks;
}

/** The state of one Prewrite request, which may fall back from async commit or 1PC to 2PC. */
class Prewriter {
  readonly #txn: MvccTxn;
  #props: PrewriteProperties;
  #secondaries: readonly Uint8Array[] | undefined;
  #triesOnePc: boolean;
  #minCommitTs = 0n;

  constructor(txn: MvccTxn, props: PrewriteProperties, secondaries: readonly Uint8Array[] | undefined) {
    this.#txn = txn;
    this.#props = props;
    this.#secondaries = secondaries;
    this.#triesOnePc = props.commit.kind === "1pc";
  }

  prewriteAll(mutations: readonly PrewriteMutation[]): readonly ErrorInner[] {
    const locks: ErrorInner[] = [];
    let assertionFailure: MvccError | undefined;
    for (const mutation of mutations) {
      const secondaries = this.#secondariesFor(mutation.key);
      const needsTs = secondaries !== undefined || this.#triesOnePc;
      try {
        const context = { txn: this.#txn, props: this.#props, secondaries, generation: 0n };
        const minCommitTs = prewriteKey(context, mutation);
        if (!needsTs) continue;
        if (minCommitTs === 0n) this.#fallBack();
        else if (minCommitTs > this.#minCommitTs) this.#minCommitTs = minCommitTs;
      } catch (error) {
        const inner = unwrapMvccError(error);
        if (inner.kind === "assertion-failed") {
          assertionFailure ??= error as MvccError;
          continue;
        }
        const mayBeCommitted = isNewerConflict(inner) || inner.kind === "pessimistic-lock-not-found" ||
          inner.kind === "commit-ts-too-large" || inner.kind === "locked";
        if (!mayBeCommitted) throw error;
        // The request may be a delayed duplicate whose transaction has already committed.
        const commitTs = committedTs(this.#txn, mutation.key);
        if (commitTs !== undefined) {
          this.#txn.clear();
          this.#minCommitTs = commitTs;
          return [];
        }
        if (inner.kind === "commit-ts-too-large") this.#fallBack();
        else if (inner.kind === "locked") locks.push(inner);
        else throw error;
      }
    }
    if (assertionFailure !== undefined) throw assertionFailure;
    return locks;
  }

  asyncCommitTs(): bigint {
    return this.#secondaries === undefined ? 0n : this.#minCommitTs;
  }

  /** Commits the pending 1PC locks and returns the commit timestamp; 0 if 1PC is not in use. */
  commitOnePc(): bigint {
    if (!this.#triesOnePc) return 0n;
    const commitTs = this.#minCommitTs;
    for (const { key, lock, hadPessimisticLock } of this.#txn.takeOnePcLocks()) {
      this.#txn.putWrite(key, commitTs, writeOfLock(lock));
      if (hadPessimisticLock) this.#txn.unlock(key, commitTs);
    }
    return commitTs;
  }

  #secondariesFor(key: Uint8Array): readonly Uint8Array[] | undefined {
    if (this.#secondaries === undefined) return undefined;
    return isPrimary(key, this.#props.primary) ? this.#secondaries : [];
  }

  /** Falls back to 2PC. Async commit locks that are already buffered stay unchanged. */
  #fallBack(): void {
    this.#props = { ...this.#props, commit: { kind: "2pc" } };
    this.#secondaries = undefined;
    this.#triesOnePc = false;
    this.#minCommitTs = 0n;
    this.#txn.releaseMemoryLocks();
    for (const { key, lock, hadPessimisticLock } of this.#txn.takeOnePcLocks()) {
      this.#txn.putLock(key, { ...lock, usesOnePc: false }, !hadPessimisticLock);
    }
  }
}

function isNewerConflict(inner: ErrorInner): boolean {
  return inner.kind === "write-conflict" && inner.conflictCommitTs > inner.startTs;
}

/** The transaction's commit timestamp on the key; undefined if it has not committed. */
function committedTs(txn: MvccTxn, key: Uint8Array): bigint | undefined {
  const record = getTxnCommitRecord(txn.cfs, key, txn.startTs);
  return record.kind === "own" && record.write.kind !== "rollback" ? record.commitTs : undefined;
}

function hasVersions(txn: MvccTxn, sortedMutations: readonly PrewriteMutation[]): boolean {
  const first = sortedMutations[0];
  const last = sortedMutations[sortedMutations.length - 1];
  if (first === undefined || last === undefined) return false;
  return txn.cfs.hasVersionsIn({ start: first.key, end: concatBytes(last.key, ENCODED_ZERO_TS) });
}
