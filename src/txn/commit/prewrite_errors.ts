// SPDX-License-Identifier: Apache-2.0

import type { KeyError, LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { KeyExistsError, TikvError } from "../../errors.ts";
import { lockConflictError, toWriteError } from "../locks/write_error.ts";
import type { CommitMutation, CommitState } from "./commit_state.ts";
import { expandSharedLock } from "../locks/lock.ts";

export interface PrewriteErrors {
  /** A key error that aborts the commit. */
  readonly failure: TikvError | undefined;
  /**
   * An assertion failure. It also aborts the commit, but any other failure takes precedence, as it may have
   * caused this one.
   */
  readonly assertion: TikvError | undefined;
  /** Locks to resolve before the request is retried. */
  readonly locks: readonly LockInfo[];
  /** Whether the error is permanent: no attempt with these keys can succeed, even one still in flight. */
  readonly isPermanent: boolean;
  /**
   * Whether the error proves that no earlier attempt has been applied: TiKV would have found its lock or
   * commit record instead.
   */
  readonly provesNotApplied: boolean;
}

export function classifyKeyErrors(state: CommitState, errors: readonly KeyError[]): PrewriteErrors {
  const { txn, isPessimistic, noWait } = state.options;
  const locks: LockInfo[] = [];
  let assertion: TikvError | undefined;
  for (const error of errors) {
    if (error.locked === undefined) {
      const failure = toPrewriteError(state, error);
      if (failure.kind !== "assertion-failed") {
        const isPermanent = isPermanentError(state, error);
        return { failure, assertion, locks, isPermanent, provesNotApplied: isPermanent };
      }
      assertion ??= failure;
      continue;
    }
    for (const lock of expandSharedLock(error.locked)) {
      // Do not wait for a younger transaction: its commit would be a write conflict anyway.
      if (noWait || (!isPessimistic && lock.lockVersion > txn.startTs)) {
        const failure = lockConflictError(txn, lock);
        return {
          failure,
          assertion,
          locks,
          isPermanent: false,
          provesNotApplied: writesLockOn(state, lock.key),
        };
      }
      locks.push(lock);
    }
  }
  const isPermanent = locks.length === 0;
  const provesNotApplied = isPermanent || locks.some(({ key }) => writesLockOn(state, key));
  return { failure: undefined, assertion, locks, isPermanent, provesNotApplied };
}

function toPrewriteError(state: CommitState, error: KeyError): TikvError {
  const { txn } = state.options;
  const failure = toWriteError(error, { txn, method: "KvPrewrite" });
  if (!(failure instanceof KeyExistsError)) return failure;
  const mutation = findMutation(state, failure.key);
  if (mutation?.op !== "insert" && mutation?.op !== "check-not-exists") {
    return new TikvError(
      "protocol",
      'Invalid response to KvPrewrite: "already exists" for a key that was not inserted',
      { cause: failure },
    );
  }
  return new KeyExistsError(failure.message, {
    key: failure.key,
    value: mutation.value,
    context: failure.context,
  });
}

/**
 * WriteConflict and AlreadyExist are permanent, and TiKV would not return them if an earlier attempt had been
 * applied. The exception is a conflict on a CheckNotExists key: it is not locked, so another transaction may
 * have written it after that attempt.
 */
function isPermanentError(state: CommitState, { conflict, alreadyExist }: KeyError): boolean {
  if (alreadyExist !== undefined) return true;
  return conflict !== undefined && findMutation(state, conflict.key)?.op !== "check-not-exists";
}

function writesLockOn(state: CommitState, key: Uint8Array): boolean {
  const mutation = findMutation(state, key);
  return mutation !== undefined && mutation.op !== "check-not-exists";
}

function findMutation(state: CommitState, key: Uint8Array): CommitMutation | undefined {
  return state.options.mutations.find((mutation) => equalBytes(mutation.key, key));
}
