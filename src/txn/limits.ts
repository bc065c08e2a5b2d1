// SPDX-License-Identifier: Apache-2.0

import type { Settings } from "../config/settings.ts";

/** The sizes at which a commit goes another way. Tests make them small. */
export interface CommitLimits {
  /** Bytes of a request; a key that has more with its value goes alone. */
  readonly batchBytes: number;
  /** Keys of an async commit: its primary lists all of them. */
  readonly asyncMaxKeys: number;
  /** Bytes of all of those keys. */
  readonly asyncMaxKeyBytes: number;
  /** How far ahead of the present a store may choose the timestamp of a commit, in milliseconds. */
  readonly safeWindowMs: number;
  /** Keys in one region from which on it is split before it is written to. */
  readonly preSplitKeys: number;
  /** Bytes of keys and values between two of those splits. */
  readonly preSplitBytes: number;
}

/** The values of client-go (`config/client.go`, `kv/kv.go` and `txnkv/transaction/2pc.go`). */
export const COMMIT_LIMITS: CommitLimits = Object.freeze({
  batchBytes: 16 * 1024,
  asyncMaxKeys: 256,
  asyncMaxKeyBytes: 4 * 1024,
  safeWindowMs: 2_000,
  preSplitKeys: 100_000,
  preSplitBytes: 32 * 1024 * 1024,
});

/**
 * Returns the function that weighs a key, with its value, against `batchBytes` in a request that creates locks.
 *
 * A store writes all locks of a request in one Raft entry, and each lock repeats the primary key. A key therefore
 * weighs its own bytes or its lock's share of half an entry, whichever is more.
 */
export function lockWeigher(
  primary: Uint8Array,
  { batchBytes, settings }: {
    readonly batchBytes: number;
    readonly settings: Pick<Settings, "maxEntryBytes">;
  },
): (item: { readonly key: Uint8Array; readonly value?: Uint8Array | undefined }) => number {
  const budgetBytes = Math.min(Math.max(settings.maxEntryBytes / 2, MIN_BUDGET_BYTES), MAX_BUDGET_BYTES);
  const scale = batchBytes / budgetBytes;
  return ({ key, value }) => {
    const bytes = key.length + (value?.length ?? 0);
    // The key is stored with the lock and again with a long value.
    return Math.max(bytes, (bytes + key.length + primary.length + LOCK_OVERHEAD_BYTES) * scale);
  };
}

/** Timestamps, flags, key padding and protobuf framing of one lock. */
const LOCK_OVERHEAD_BYTES = 128;
/** A very small `maxEntryBytes` is an application's limit on values, not a store's. */
const MIN_BUDGET_BYTES = 32 * 1024;
/** Half of TiKV's default `raft-entry-max-size`. */
const MAX_BUDGET_BYTES = 4 * 1024 * 1024;
