// SPDX-License-Identifier: Apache-2.0
// A store limits the Raft entry of a write, which is larger than its key and value.

import type { ApiVersionName } from "../codec/keyspace.ts";

/** How an entry is written: by a transaction, or as raw data of an API version. */
export type EntryFormat = "txn" | ApiVersionName;

/**
 * The longest value that can fit into a Raft entry with a key. It assumes the smallest request header and, for a
 * transaction, one-phase commit, so that no value is rejected that a store accepts.
 */
export function mostValueBytes(
  keyBytes: number,
  { format, maxEntryBytes }: { readonly format: EntryFormat; readonly maxEntryBytes: number },
): number {
  // A smaller `maxEntryBytes` is usually an application's own limit, which counts only the key and the value.
  return Math.max(maxEntryBytes, DEFAULT_ENTRY_BYTES) - overheadBytes(keyBytes, format);
}

function overheadBytes(keyBytes: number, format: EntryFormat): number {
  switch (format) {
    case "v1":
      return RAW_FRAMING_BYTES + keyBytes;
    case "v1ttl":
      // The value ends in its expiry time.
      return RAW_FRAMING_BYTES + keyBytes + 8;
    case "v2":
      // The key has a keyspace prefix and a timestamp, and the value a byte of flags.
      return RAW_FRAMING_BYTES + encodedBytes(keyBytes + 4) + 8 + 1;
    case "txn":
      // The key is stored with the value and again with the commit record.
      return TXN_FRAMING_BYTES + 2 * encodedBytes(keyBytes);
  }
}

function encodedBytes(keyBytes: number): number {
  return ((keyBytes >>> 3) + 1) * 9;
}

/** TiKV's default `raftstore.raft-entry-max-size`. */
const DEFAULT_ENTRY_BYTES = 8 * 1024 * 1024;
/** The header and protobuf framing of a `RaftCmdRequest` with one put. */
const RAW_FRAMING_BYTES = 35;
/** The same with two puts, their timestamps and a commit record. */
const TXN_FRAMING_BYTES = 80;
