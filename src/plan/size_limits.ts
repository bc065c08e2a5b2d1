// SPDX-License-Identifier: Apache-2.0

import { redactKey } from "../bytes/redact.ts";
import type { ApiVersionName, KeyMode } from "../codec/keyspace.ts";
import { TikvError } from "../errors.ts";
import type { Settings } from "../config/settings.ts";

/**
 * Returns the key; throws if it is too large for the stores. Pass `"txn"` only for a key that a transaction
 * writes or locks: stores do not limit the key size of reads.
 */
export function assertKeySize(settings: Settings, key: Uint8Array, mode: KeyMode = "raw"): Uint8Array {
  const limit = maxKeyLength(settings, mode);
  if (key.length <= limit) return key;
  const redactedKey = redactKey(key, settings.revealKeys);
  const reason = mode === "txn" ? ` is ${settings.maxKeyBytes}, which applies after key encoding` : "";
  throw new TikvError(
    "too-large",
    `Cannot use key ${redactedKey}: it has ${key.length} bytes, the limit is ${limit} ("maxKeyBytes"${reason})`,
  );
}

/**
 * The length of the longest user key that stores accept. They measure a transactional key in its memcomparable
 * encoding: 9 bytes for every 8, with at least one byte of padding (`sched_txn_command` in `src/storage/mod.rs`).
 */
export function maxKeyLength(
  { maxKeyBytes, apiVersion }: Pick<Settings, "maxKeyBytes" | "apiVersion">,
  mode: KeyMode,
): number {
  const bytes = mode === "txn" ? Math.floor(maxKeyBytes / 9) * 8 - 1 : maxKeyBytes;
  return bytes - (apiVersion === "v2" ? KEYSPACE_PREFIX_BYTES : 0);
}

/** The storage encoding of a write: transactional, or raw in an API version. */
export type EntryFormat = "txn" | ApiVersionName;

/**
 * Returns the largest value that fits in a Raft entry together with the key and TiKV's overhead. It assumes
 * the smallest request header and 1PC, so it never rejects a value that a store would accept.
 */
export function maxValueLength(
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
      // The value has an 8-byte expiry suffix.
      return RAW_FRAMING_BYTES + keyBytes + 8;
    case "v2":
      // The key has a keyspace prefix and a timestamp, and the value a byte of flags.
      return RAW_FRAMING_BYTES + encodedBytes(keyBytes + 4) + 8 + 1;
    case "txn":
      // The key is written to both the default CF and the write CF.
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
/** The framing of two puts, with their timestamps and a commit record. */
const TXN_FRAMING_BYTES = 80;

// API version 2: a byte for the mode and three for the keyspace.
const KEYSPACE_PREFIX_BYTES = 4;
