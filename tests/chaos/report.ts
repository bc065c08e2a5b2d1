// SPDX-License-Identifier: Apache-2.0
// Constants and types shared by the chaos test and its client processes.

/** Per-call timeout, shorter than the injected outages. */
export const TIMEOUT_MS = 4_000;

export const ACCOUNTS: readonly string[] = ["a", "b", "g", "m", "s", "z"];
export const ACCOUNTS_PREFIX = "chaos/accounts/";
export const INITIAL_BALANCE = 100n;
export const TOTAL: bigint = INITIAL_BALANCE * BigInt(ACCOUNTS.length);

export interface CallRecord {
  readonly kind: "raw read" | "raw write" | "transaction";
  /** Unix time in milliseconds. */
  readonly startedAt: number;
  readonly ms: number;
  /** `ok`, or the `kind` of the error. */
  readonly outcome: string;
  /** The error and its cause, if the outcome is undetermined. */
  readonly undeterminedError?: string | undefined;
}
