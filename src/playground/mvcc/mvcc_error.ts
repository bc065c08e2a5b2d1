// SPDX-License-Identifier: Apache-2.0
// The errors of transactional commands, and their conversion to `KeyError` (`extract_key_error` in
// `src/storage/errors.rs`).

import type { MessageInitShape } from "@bufbuild/protobuf";
import type { WaitForEntrySchema } from "../../../gen/deadlock_pb.ts";
import {
  type Assertion,
  type KeyErrorSchema,
  type LockInfoSchema,
  type MvccInfoSchema,
  WriteConflict_Reason,
} from "../../../gen/kvrpcpb_pb.ts";

export type LockInfoInit = MessageInitShape<typeof LockInfoSchema>;

export type KeyErrorInit = MessageInitShape<typeof KeyErrorSchema>;

export type WaitForEntryInit = MessageInitShape<typeof WaitForEntrySchema>;

/** The variants of TiKV's `mvcc::ErrorInner`. Keys are user keys. */
export type ErrorInner =
  | { readonly kind: "locked"; readonly lock: LockInfoInit }
  | {
    readonly kind: "write-conflict";
    readonly startTs: bigint;
    readonly conflictStartTs: bigint;
    readonly conflictCommitTs: bigint;
    readonly key: Uint8Array;
    readonly primary: Uint8Array;
    readonly reason: WriteConflict_Reason;
  }
  | { readonly kind: "already-exists"; readonly key: Uint8Array; readonly existingStartTs: bigint }
  | {
    readonly kind: "lock-not-found";
    readonly startTs: bigint;
    readonly commitTs: bigint;
    readonly key: Uint8Array;
    readonly mvcc: MessageInitShape<typeof MvccInfoSchema> | undefined;
  }
  | { readonly kind: "txn-not-found"; readonly startTs: bigint; readonly key: Uint8Array }
  | {
    readonly kind: "deadlock";
    readonly startTs: bigint;
    readonly lockTs: bigint;
    readonly lockKey: Uint8Array;
    readonly keyHash: bigint;
    readonly waitChain: readonly WaitForEntryInit[];
  }
  | {
    readonly kind: "commit-ts-expired";
    readonly startTs: bigint;
    readonly commitTs: bigint;
    readonly key: Uint8Array;
    readonly minCommitTs: bigint;
    readonly mvcc: MessageInitShape<typeof MvccInfoSchema> | undefined;
  }
  | { readonly kind: "commit-ts-too-large"; readonly minCommitTs: bigint }
  | {
    readonly kind: "assertion-failed";
    readonly startTs: bigint;
    readonly key: Uint8Array;
    readonly assertion: Assertion;
    readonly existingStartTs: bigint;
    readonly existingCommitTs: bigint;
  }
  | { readonly kind: "primary-mismatch"; readonly lock: LockInfoInit }
  | {
    readonly kind: "committed";
    readonly startTs: bigint;
    readonly commitTs: bigint;
    readonly key: Uint8Array;
  }
  | {
    readonly kind: "pessimistic-lock-not-found";
    readonly startTs: bigint;
    readonly key: Uint8Array;
    readonly reason: string;
  }
  /** Any error for which `KeyError` has no field. */
  | { readonly kind: "abort"; readonly debug: string };

export class MvccError extends Error {
  readonly inner: ErrorInner;

  constructor(inner: ErrorInner) {
    super(inner.kind === "abort" ? inner.debug : inner.kind);
    this.name = "MvccError";
    this.inner = inner;
  }
}

/** An MVCC error in Rust's `Debug` format, which TiKV returns in `KeyError.abort`. */
export function mvccAbort(variant: string, fields: Readonly<Record<string, DebugValue>>): MvccError {
  return new MvccError({ kind: "abort", debug: txnDebug(`Mvcc(Error(${formatVariant(variant, fields)}))`) });
}

/** TiKV's `ErrorInner::Other`. */
export function otherAbort(text: string): MvccError {
  return new MvccError({ kind: "abort", debug: txnDebug(`Mvcc(Error(Other("${text}")))`) });
}

export function invalidTso(startTs: bigint, commitTs: bigint): MvccError {
  const debug = formatVariant("InvalidTxnTso", { start_ts: startTs, commit_ts: commitTs });
  return new MvccError({ kind: "abort", debug: txnDebug(debug) });
}

export function extractKeyError(inner: ErrorInner): KeyErrorInit {
  switch (inner.kind) {
    case "locked":
      return { locked: inner.lock };
    case "write-conflict": {
      const { startTs, conflictStartTs, conflictCommitTs, key, primary, reason } = inner;
      return {
        conflict: { startTs, conflictTs: conflictStartTs, conflictCommitTs, key, primary, reason },
        retryable: mvccDebug("WriteConflict", {
          start_ts: startTs,
          conflict_start_ts: conflictStartTs,
          conflict_commit_ts: conflictCommitTs,
          key,
          primary,
          reason: reasonName(reason),
        }),
      };
    }
    case "already-exists":
      return { alreadyExist: { key: inner.key } };
    case "lock-not-found": {
      const { startTs, commitTs, key, mvcc } = inner;
      return {
        txnLockNotFound: { key },
        retryable: mvccDebug("TxnLockNotFound", {
          start_ts: startTs,
          commit_ts: commitTs,
          key,
          mvcc_info: "None",
        }),
        ...debugInfo(key, mvcc),
      };
    }
    case "txn-not-found":
      return { txnNotFound: { startTs: inner.startTs, primaryKey: inner.key } };
    case "deadlock": {
      const { lockTs, lockKey, keyHash, waitChain } = inner;
      return { deadlock: { lockTs, lockKey, deadlockKeyHash: keyHash, waitChain: [...waitChain] } };
    }
    case "commit-ts-expired": {
      const { startTs, commitTs, key, minCommitTs, mvcc } = inner;
      return {
        commitTsExpired: { startTs, attemptedCommitTs: commitTs, key, minCommitTs },
        ...debugInfo(key, mvcc),
      };
    }
    case "commit-ts-too-large":
      return { commitTsTooLarge: { commitTs: inner.minCommitTs } };
    case "assertion-failed": {
      const { startTs, key, assertion, existingStartTs, existingCommitTs } = inner;
      return { assertionFailed: { startTs, key, assertion, existingStartTs, existingCommitTs } };
    }
    case "primary-mismatch":
      return { primaryMismatch: { lockInfo: inner.lock } };
    case "committed": {
      const { startTs, commitTs, key } = inner;
      return { abort: mvccDebug("Committed", { start_ts: startTs, commit_ts: commitTs, key }) };
    }
    case "pessimistic-lock-not-found": {
      const { startTs, key, reason } = inner;
      return { abort: mvccDebug("PessimisticLockNotFound", { start_ts: startTs, key, reason }) };
    }
    case "abort":
      return { abort: inner.debug };
  }
}

/** Unwraps an {@linkcode MvccError}; rethrows any other error. */
export function unwrapMvccError(error: unknown): ErrorInner {
  if (error instanceof MvccError) return error.inner;
  throw error;
}

function reasonName(reason: WriteConflict_Reason): string {
  const entry = Object.entries(WriteConflict_Reason).find(([, value]) => value === reason);
  return entry?.[0] ?? String(reason);
}

type DebugValue = bigint | Uint8Array | string | boolean | undefined;

function mvccDebug(variant: string, fields: Readonly<Record<string, DebugValue>>): string {
  return txnDebug(`Mvcc(Error(${formatVariant(variant, fields)}))`);
}

function txnDebug(inner: string): string {
  return `Error(Txn(Error(${inner})))`;
}

function formatVariant(variant: string, fields: Readonly<Record<string, DebugValue>>): string {
  const formattedFields = Object.entries(fields).map(([name, value]) => `${name}: ${debugValue(value)}`);
  return `${variant} { ${formattedFields.join(", ")} }`;
}

function debugValue(value: DebugValue): string {
  if (typeof value === "bigint") return `TimeStamp(${value})`;
  if (value instanceof Uint8Array) return `[${[...value].join(", ")}]`;
  return String(value);
}

/** TiKV omits the values from the debug info. */
function debugInfo(
  key: Uint8Array,
  mvcc: MessageInitShape<typeof MvccInfoSchema> | undefined,
): Pick<KeyErrorInit, "debugInfo"> {
  return mvcc === undefined ? {} : { debugInfo: { mvccInfo: [{ key, mvcc: { ...mvcc, values: [] } }] } };
}
