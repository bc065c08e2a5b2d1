// SPDX-License-Identifier: Apache-2.0

/** The `Op` of a prewrite mutation. */
export type PrewriteOp = "put" | "delete" | "lock" | "shared-lock" | "insert" | "check-not-exists";

/** `PrewriteRequest.PessimisticAction`: the check for a key of a pessimistic transaction. */
export type PessimisticAction = "skip" | "pessimistic-check" | "constraint-check";

/** `kvrpcpb.Assertion`. */
export type AssertionKind = "none" | "exist" | "not-exist";

export interface PrewriteMutation {
  readonly op: PrewriteOp;
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
  readonly assertion: AssertionKind;
  readonly action: PessimisticAction;
  /** The exact `for_update_ts` that the pessimistic lock must have. */
  readonly expectedForUpdateTs?: bigint | undefined;
}

/** The commit protocol. */
export type CommitKind =
  | { readonly kind: "2pc" }
  | { readonly kind: "1pc" | "async"; readonly maxCommitTs: bigint };

export type TransactionKind =
  | { readonly kind: "optimistic"; readonly skipsConstraintCheck: boolean }
  | { readonly kind: "pessimistic"; readonly forUpdateTs: bigint };

/** The properties shared by all mutations of a prewrite. */
export interface PrewriteProperties {
  readonly startTs: bigint;
  readonly mode: TransactionKind;
  readonly commit: CommitKind;
  readonly primary: Uint8Array;
  readonly txnSize: bigint;
  readonly lockTtlMs: bigint;
  readonly minCommitTs: bigint;
  readonly isRetry: boolean;
  readonly assertionLevel: "off" | "fast" | "strict";
  readonly txnSource: bigint;
}

export function isPessimistic({ mode }: PrewriteProperties): boolean {
  return mode.kind === "pessimistic";
}
