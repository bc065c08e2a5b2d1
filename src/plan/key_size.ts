// SPDX-License-Identifier: Apache-2.0

import { shortKey } from "../bytes/redact.ts";
import type { KeyMode } from "../codec/keyspace.ts";
import { TikvError } from "../errors.ts";
import type { Settings } from "../config/settings.ts";

/**
 * Returns the key, unless it is too large for the stores. Pass `"txn"` only for a key that a transaction writes or
 * locks: stores do not limit the keys of reads.
 */
export function assertKeySize(settings: Settings, key: Uint8Array, mode: KeyMode = "raw"): Uint8Array {
  const limit = maxKeyLength(settings, mode);
  if (key.length <= limit) return key;
  const shown = shortKey(key, settings.revealKeys);
  const reason = mode === "txn" ? ` is ${settings.maxKeyBytes}, which applies after key encoding` : "";
  throw new TikvError(
    "too-large",
    `Cannot use key ${shown}: it has ${key.length} bytes, the limit is ${limit} ("maxKeyBytes"${reason})`,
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

// API version 2: a byte for the mode and three for the keyspace.
const KEYSPACE_PREFIX_BYTES = 4;
