// SPDX-License-Identifier: Apache-2.0
// Commit size limits and min_commit_ts tracking.

import type { Settings } from "../../config/settings.ts";

/** Size thresholds of the commit protocol. Tests lower them. */
export interface CommitLimits {
  /** The target size of a request. A larger mutation is sent alone. */
  readonly batchBytes: number;
  /** The maximum number of keys in an async commit, whose primary lock lists them all. */
  readonly asyncMaxKeys: number;
  /** The maximum total size of those keys. */
  readonly asyncMaxKeyBytes: number;
  /** How far max_commit_ts is ahead of the current time, in milliseconds. */
  readonly safeWindowMs: number;
  /** A region that receives at least this many keys is split before the prewrite. */
  readonly preSplitKeys: number;
  /** A region is pre-split once per this many bytes of mutations. */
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

/** Returns the limits of a client, with defaults applied. */
export function commitLimitsOf(
  { limits }: { readonly limits?: Partial<CommitLimits> | undefined },
): CommitLimits {
  if (limits === undefined) return COMMIT_LIMITS;
  let resolved = RESOLVED_LIMITS.get(limits);
  if (resolved === undefined) RESOLVED_LIMITS.set(limits, resolved = { ...COMMIT_LIMITS, ...limits });
  return resolved;
}

const RESOLVED_LIMITS = new WeakMap<Partial<CommitLimits>, CommitLimits>();

/**
 * Returns a function that computes a mutation's size for batching, in a request that writes locks.
 *
 * TiKV writes all locks of a request in one Raft entry, and each lock repeats the primary key. The size is
 * therefore the larger of the mutation's bytes and its lock's bytes, scaled so that a full batch fills half
 * an entry.
 */
export function lockSizer(
  primary: Uint8Array,
  { batchBytes, settings }: {
    readonly batchBytes: number;
    readonly settings: Pick<Settings, "maxEntryBytes">;
  },
): (item: { readonly key: Uint8Array; readonly value?: Uint8Array | undefined }) => number {
  const maxRequestBytes = Math.min(
    Math.max(settings.maxEntryBytes / 2, MIN_REQUEST_BYTES),
    MAX_REQUEST_BYTES,
  );
  const scale = batchBytes / maxRequestBytes;
  return ({ key, value }) => {
    const bytes = key.length + (value?.length ?? 0);
    // The key is written to the lock CF, and also to the default CF unless the value is a short value.
    return Math.max(bytes, (bytes + key.length + primary.length + LOCK_OVERHEAD_BYTES) * scale);
  };
}

export type MinCommitTsWriter = "heartbeat" | "commit";

/**
 * A transaction's min_commit_ts, which only increases. Once the commit begins, only the committer may raise
 * it, so that a late heartbeat cannot change the value that the commit uses.
 */
export class MinCommitTs {
  #value = 0n;
  #isCommitting = false;

  get value(): bigint {
    return this.#value;
  }

  beginCommit(): void {
    this.#isCommitting = true;
  }

  raise(ts: bigint, writer: MinCommitTsWriter): void {
    if (writer === "heartbeat" && this.#isCommitting) return;
    if (ts > this.#value) this.#value = ts;
  }
}

/** Timestamps, flags, key padding and protobuf framing of one lock. */
const LOCK_OVERHEAD_BYTES = 128;
/**
 * The minimum request size. A tiny `maxEntryBytes` is probably an application-level cap on value size, not
 * TiKV's `raft-entry-max-size`.
 */
const MIN_REQUEST_BYTES = 32 * 1024;
/** Half of TiKV's default `raft-entry-max-size`. */
const MAX_REQUEST_BYTES = 4 * 1024 * 1024;
