// SPDX-License-Identifier: Apache-2.0
// What the client processes of the chaos test and the test itself agree on.

/** Time limit of each call: shorter than what happens to the servers. */
export const TIMEOUT_MS = 4_000;

/** Accounts that all processes move money between. */
export const ACCOUNTS: readonly string[] = ["a", "b", "g", "m", "s", "z"];
export const ACCOUNTS_PREFIX = "chaos/accounts/";
export const EACH = 100n;
export const TOTAL: bigint = EACH * BigInt(ACCOUNTS.length);

/** A call of a client process, and what it came to. */
export interface CallRecord {
  readonly kind: "raw read" | "raw write" | "transaction";
  /** Milliseconds since 1970. */
  readonly startedAt: number;
  readonly ms: number;
  /** `ok`, or the `kind` of the error. */
  readonly outcome: string;
  /** The error, when the write is in doubt. */
  readonly doubt?: string | undefined;
}
