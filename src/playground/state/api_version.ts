// SPDX-License-Identifier: Apache-2.0
// Validates requests against the store's API version and the key prefixes (`check_api_version` and
// `check_api_version_ranges` in TiKV's `src/storage/mod.rs`), and encodes raw keys for storage.

import { hex } from "../../bytes/hex.ts";
import { decodeBytes, encodeBytes } from "../../bytes/memcomparable.ts";
import type { ColumnFamily } from "./raw_engine.ts";

/** The API version of the stores: `storage.api-version` and `storage.enable-ttl` of TiKV. */
export type ApiVersionName = "v1" | "v1ttl" | "v2";

/** TiKV's `storage::Error`. `message` goes into a response's `error`, and `debug` into a pair's `abort`. */
export class StorageError extends Error {
  readonly debug: string;

  constructor(message: string, debug: string) {
    super(message);
    this.name = "StorageError";
    this.debug = `Error(${debug})`;
  }
}

/** The range of a request. As in TiKV, an absent end differs from an empty one. */
export interface RequestRange {
  readonly start: Uint8Array;
  readonly end: Uint8Array | undefined;
}

export type CommandMode = "raw" | "txn";

type ParsedKeyMode = "raw" | "txn" | "tidb" | "unknown";

/** `kvrpcpb.APIVersion` by number, as TiKV prints it. */
const VERSION_NAMES: Readonly<Record<number, string>> = { 0: "V1", 1: "V1ttl", 2: "V2", 3: "V3" };

const STORAGE_NAMES: Readonly<Record<ApiVersionName, string>> = { v1: "V1", v1ttl: "V1ttl", v2: "V2" };

const RAW_PREFIX = 0x72;
const TXN_PREFIX = 0x78;
const TIDB_META_PREFIX = 0x6d;
const TIDB_TABLE_PREFIX = 0x74;

export class ApiVersionRules {
  readonly version: ApiVersionName;
  #firstMode: CommandMode | undefined;
  /** Whether raw pairs can have a TTL. */
  readonly hasTtl: boolean;

  constructor(version: ApiVersionName) {
    this.version = version;
    this.hasTtl = version !== "v1";
  }

  /** Encodes a raw key as it is stored and compared with region boundaries. */
  encodeRawKey(key: Uint8Array): Uint8Array {
    return this.version === "v2" ? encodeBytes(key) : key;
  }

  decodeRawKey(key: Uint8Array): Uint8Array {
    return this.version === "v2" ? decodeBytes(key) : key;
  }

  /** The mode of the first validated command. */
  get firstMode(): CommandMode | undefined {
    return this.#firstMode;
  }

  /** Throws if the request's API version or the mode of a key does not match the store's API version. */
  checkKeys(command: string, mode: CommandMode, requestVersion: number, keys: readonly Uint8Array[]): void {
    this.#firstMode ??= mode;
    const requiredMode = this.#requiredMode(command, mode, requestVersion);
    if (requiredMode === undefined) return;
    for (const key of keys) {
      if (keyModeOf(key) === requiredMode) continue;
      const keyDescription = hex(key).toUpperCase();
      throw this.#keyModeError(
        command,
        `key: ${keyDescription}`,
        `InvalidKeyMode`,
        `key: "${keyDescription}"`,
      );
    }
  }

  /** Like {@linkcode checkKeys}, for ranges. */
  checkRanges(
    command: string,
    mode: CommandMode,
    requestVersion: number,
    ranges: readonly RequestRange[],
  ): void {
    this.#firstMode ??= mode;
    const requiredMode = this.#requiredMode(command, mode, requestVersion);
    if (requiredMode === undefined) return;
    for (const range of ranges) {
      if (rangeModeOf(range) === requiredMode) continue;
      const end = range.end === undefined ? "None" : `Some("${hex(range.end).toUpperCase()}")`;
      const keyDescription = `range: (Some("${hex(range.start).toUpperCase()}"), ${end})`;
      throw this.#keyModeError(command, keyDescription, `InvalidKeyRangeMode`, keyDescription);
    }
  }

  /** Resolves the `cf` of a request. API V2 rejects any explicit name. */
  columnFamily(name: string): ColumnFamily {
    if (name === "") return "default";
    if (this.version === "v2") {
      throw new StorageError(`cf is deprecated in API V2, cf name: ${name}`, `CfDeprecated("${name}")`);
    }
    if (name === "default" || name === "lock" || name === "write") return name;
    throw new StorageError(`invalid cf name: ${name}`, `InvalidCf("${name}")`);
  }

  /** The required key mode; undefined if any key is allowed. Throws on an API version mismatch. */
  #requiredMode(command: string, mode: CommandMode, requestVersion: number): ParsedKeyMode | undefined {
    const request = VERSION_NAMES[requestVersion] ?? String(requestVersion);
    if (this.version === "v1" && request === "V1") return undefined;
    if (this.version === "v1ttl" && request === "V1" && mode === "raw") return undefined;
    if (this.version === "v2" && request === "V2") return mode;
    // TiDB sends V1 requests for its own key prefixes.
    if (this.version === "v2" && request === "V1" && mode === "txn") return "tidb";
    const storage = STORAGE_NAMES[this.version];
    throw new StorageError(
      `Api version in request does not match with TiKV storage, cmd: ${command}, storage: ${storage}, request: ${request}`,
      `ApiVersionNotMatched { cmd: ${command}, storage_api_version: ${storage}, req_api_version: ${request} }`,
    );
  }

  #keyModeError(command: string, keyDescription: string, variant: string, debug: string): StorageError {
    const storage = STORAGE_NAMES[this.version];
    return new StorageError(
      `Key mode mismatched with the request mode, cmd: ${command}, storage: ${storage}, ${keyDescription}`,
      `${variant} { cmd: ${command}, storage_api_version: ${storage}, ${debug} }`,
    );
  }
}

function keyModeOf(key: Uint8Array): ParsedKeyMode {
  switch (key[0]) {
    case RAW_PREFIX:
      return "raw";
    case TXN_PREFIX:
      return "txn";
    case TIDB_META_PREFIX:
    case TIDB_TABLE_PREFIX:
      return "tidb";
    default:
      return "unknown";
  }
}

/**
 * The key mode of a range. Both bounds must have the same prefix byte, or the end must be that prefix's
 * exclusive upper bound.
 */
function rangeModeOf({ start, end }: RequestRange): ParsedKeyMode {
  const startByte = start[0];
  const endByte = end?.[0];
  if (startByte === undefined || endByte === undefined || end === undefined) return "unknown";
  return startByte === endByte || (end.length === 1 && endByte === startByte + 1)
    ? keyModeOf(start)
    : "unknown";
}
