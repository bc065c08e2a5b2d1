// SPDX-License-Identifier: Apache-2.0

import { resolveSettings } from "../../src/config/settings.ts";
import { maxKeyLength, maxValueLength } from "../../src/plan/size_limits.ts";
import { type CommandLine, loadConnectOptions } from "../args/options.ts";

export interface SizeLimits {
  readonly keyBytes: number;
  /** The maximum combined size of a key and its value. */
  readonly entryBytes: number;
  /** The maximum value size that fits in a Raft entry with a key of this length. */
  valueBytes(keyBytes: number): number;
}

export async function loadSizeLimits(args: CommandLine): Promise<SizeLimits> {
  const settings = resolveSettings(await loadConnectOptions(args));
  const mode = args.values.txn === true || TXN_COMMANDS.has(args.command) ? "txn" : "raw";
  const { apiVersion, maxEntryBytes } = settings;
  const format = mode === "txn" ? mode : apiVersion;
  // Only `load` reserves a margin for the Raft header. An import or restore must accept every entry that a
  // store has accepted.
  const marginBytes = args.command === "load" ? HEADER_MARGIN_BYTES : 0;
  return {
    keyBytes: maxKeyLength(settings, mode),
    entryBytes: maxEntryBytes,
    valueBytes: (keyBytes) => maxValueLength(keyBytes, { format, maxEntryBytes }) - marginBytes,
  };
}

/** Returns an error message if the entry exceeds a size limit. */
export function sizeLimitError(
  [key, value]: readonly [key: Uint8Array, value: Uint8Array],
  { keyBytes, entryBytes, valueBytes }: SizeLimits,
): string | undefined {
  if (key.length > keyBytes) return `the key has ${key.length} bytes, expected at most ${keyBytes}`;
  const size = key.length + value.length;
  const limit = size > entryBytes ? entryBytes : key.length + valueBytes(key.length);
  return size <= limit ? undefined : `the key and its value have ${size} bytes, expected at most ${limit}`;
}

/** The maximum Raft entry overhead of IDs, epochs and the keyspace prefix. */
const HEADER_MARGIN_BYTES = 64;
/** Commands that write transactional data without `--txn`. */
const TXN_COMMANDS: ReadonlySet<string> = new Set(["txn import", "restore"]);
