// SPDX-License-Identifier: Apache-2.0
// Selects the key encoding of a client's requests.

import { EMPTY } from "../bytes/concat.ts";
import { type ApiKeyCodec, type KeyMode, v1Codec, v1TtlCodec, v2Codec } from "../codec/keyspace.ts";
import { TikvError } from "../errors.ts";
import { type ApiCodec, type ApiCodecSelector, createApiCodec } from "../rpc/commands/keyspace_codec.ts";
import type { BodyOf } from "../rpc/commands/table.ts";
import type { Settings } from "../config/settings.ts";
import type { ModeGuard } from "./mode_guard.ts";

export interface KeyspaceIdentity {
  readonly id: number;
  readonly name: string;
  readonly hasOwnGc: boolean;
}

export function createKeyCodec(
  settings: Settings,
  keyspace: KeyspaceIdentity | undefined,
  mode: KeyMode,
): ApiKeyCodec {
  if (keyspace !== undefined) return v2Codec(mode, keyspace.id);
  if (settings.apiVersion !== "v1ttl") return v1Codec(mode);
  if (mode === "raw") return v1TtlCodec();
  throw new TikvError("unsupported", 'Cannot use transactions: API version "v1ttl" supports raw data only');
}

/** Selects the key codec for store-level requests, which do not specify a data mode. */
export function storeCodecSelector(
  raw: ApiCodec,
  keyspace: KeyspaceIdentity | undefined,
  guard: ModeGuard,
): ApiCodecSelector {
  if (keyspace === undefined) {
    const destroyRangeCodec: ApiCodec = {
      ...raw,
      encodeRequest: (command, body) => {
        if (guard.exclusiveMode === "raw") assertShortRawBounds(body as BodyOf<"UnsafeDestroyRange">);
        return raw.encodeRequest(command, body);
      },
    };
    // Without keyspaces, both modes encode request keys alike.
    return ({ quirks }) => quirks.destroysRange ? destroyRangeCodec : raw;
  }
  const txn = createApiCodec(v2Codec("txn", keyspace.id), keyspace.name);
  return ({ name, quirks }) => {
    if (!quirks.destroysRange) return txn;
    if (guard.exclusiveMode !== undefined) return guard.exclusiveMode === "txn" ? txn : raw;
    const usedModes = guard.hasUsedBoth ? "raw data and transactions" : "neither raw data nor transactions";
    throw new TikvError(
      "misuse",
      `Unknown data mode for ${name}: this client has used ${usedModes}; connect with "dataMode" set to "raw" or "txn"`,
    );
  };
}

/**
 * TiKV memcomparable-encodes the bounds of `UnsafeDestroyRange` (`src/server/service/kv.rs`), which inserts a
 * marker after every 8 bytes. API V1 stores raw keys unencoded, so longer bounds would delete keys outside
 * the range and miss keys inside it.
 */
function assertShortRawBounds({ startKey = EMPTY, endKey = EMPTY }: BodyOf<"UnsafeDestroyRange">): void {
  if (Math.max(startKey.length, endKey.length) < 8) return;
  throw new TikvError(
    "unsupported",
    "Cannot send UnsafeDestroyRange: with raw data in API version 1, " +
      "TiKV misreads bounds of 8 bytes or more; use shorter bounds, or raw.deleteRange()",
  );
}
