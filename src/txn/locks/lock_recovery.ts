// SPDX-License-Identifier: Apache-2.0

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import { TikvError } from "../../errors.ts";
import type { LockRequestContext, LockRpcs } from "./lock_rpcs.ts";
import type { FinalStatus } from "./txn_status.ts";

/** The outcome of an async commit, or `sync` if it fell back to 2PC and the primary decides. */
export type AsyncCommitOutcome = FinalStatus | { readonly state: "sync" };

/** The relevant fields of a CheckSecondaryLocks response. */
export interface SecondariesResponse {
  readonly locks: readonly LockInfo[];
  readonly commitTs: bigint;
}

/**
 * Merges the CheckSecondaryLocks responses of an async commit. It is committed if every key was prewritten,
 * and its commitTs is the largest min_commit_ts of its locks.
 */
export class SecondaryStatuses {
  readonly #startTs: bigint;
  /** The largest min_commit_ts seen. */
  #minCommitTs: bigint;
  /** The commitTs reported for keys without a lock; 0 if they were rolled back. */
  #decidedTs: bigint | undefined;
  #hasFallenBackTo2pc = false;

  constructor(primary: LockInfo) {
    this.#startTs = primary.lockVersion;
    this.#minCommitTs = primary.minCommitTs;
  }

  /** Adds the response to a request with `count` keys. */
  add({ locks, commitTs }: SecondariesResponse, count: number): void {
    if (locks.length < count) {
      // A key without a lock is either committed or rolled back, which decides the transaction.
      if (this.#decidedTs !== undefined && this.#decidedTs !== commitTs) {
        throw this.#protocolError(
          `one key reports ${formatOutcome(this.#decidedTs)}, another ${formatOutcome(commitTs)}`,
        );
      }
      this.#decidedTs = commitTs;
    }
    for (const lock of locks) {
      if (lock.lockVersion !== this.#startTs) {
        throw this.#protocolError(`the response has a lock of transaction ${lock.lockVersion}`);
      }
      if (!lock.useAsyncCommit) this.#hasFallenBackTo2pc = true;
      if (lock.minCommitTs > this.#minCommitTs) this.#minCommitTs = lock.minCommitTs;
    }
  }

  outcome(): AsyncCommitOutcome {
    // A 2PC lock means that the transaction fell back, so only the primary can decide.
    if (this.#hasFallenBackTo2pc) return { state: "sync" };
    if (this.#decidedTs === 0n) return { state: "rolled-back" };
    if (this.#decidedTs === undefined) return { state: "committed", commitTs: this.#minCommitTs };
    if (this.#decidedTs < this.#minCommitTs) {
      throw this.#protocolError(
        `one key was committed at ${this.#decidedTs}, another requires at least ${this.#minCommitTs}`,
      );
    }
    return { state: "committed", commitTs: this.#decidedTs };
  }

  #protocolError(detail: string): TikvError {
    return new TikvError(
      "protocol",
      `Cannot determine the status of transaction ${this.#startTs}: ${detail}`,
    );
  }
}

/** Determines the outcome of an expired async commit from its secondaries. */
export async function recoverAsyncCommit(
  rpcs: LockRpcs,
  primary: LockInfo,
  { operation, context }: LockRequestContext,
): Promise<AsyncCommitOutcome> {
  const secondaries = new SecondaryStatuses(primary);
  await rpcs.checkSecondaries(primary.secondaries, primary.lockVersion, {
    operation,
    context,
    onResponse: (response, keys) => secondaries.add(response, keys.length),
  });
  return secondaries.outcome();
}

function formatOutcome(commitTs: bigint): string {
  return commitTs === 0n ? "that it was rolled back" : `that it was committed at ${commitTs}`;
}
