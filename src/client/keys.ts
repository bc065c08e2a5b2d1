// SPDX-License-Identifier: Apache-2.0
// In which form requests of a client carry their keys.

import { EMPTY } from "../bytes/concat.ts";
import { type ApiKeyCodec, type KeyMode, v1Codec, v1TtlCodec, v2Codec } from "../codec/keyspace.ts";
import { TikvError } from "../errors.ts";
import { type ApiCodec, type ApiOf, createApiCodec } from "../rpc/commands/keyspace_codec.ts";
import type { BodyOf } from "../rpc/commands/table.ts";
import type { Settings } from "../config/settings.ts";
import type { ModeGuard } from "./mode_guard.ts";

/** The keyspace of a client. */
export interface Keyspace {
  readonly id: number;
  readonly name: string;
  readonly hasOwnGc: boolean;
}

/** The keys of one kind of data. */
export function keysOf(settings: Settings, keyspace: Keyspace | undefined, mode: KeyMode): ApiKeyCodec {
  if (keyspace !== undefined) return v2Codec(mode, keyspace.id);
  if (settings.apiVersion !== "v1ttl") return v1Codec(mode);
  if (mode === "raw") return v1TtlCodec();
  throw new TikvError("unsupported", 'Cannot use transactions: API version "v1ttl" supports raw data only');
}

/** The keys of requests to a store as a whole, which tell by nothing else which kind of data is meant. */
export function storeApis(
  raw: ApiCodec,
  keyspace: Keyspace | undefined,
  guard: ModeGuard,
): ApiOf {
  if (keyspace === undefined) {
    const destroying: ApiCodec = {
      ...raw,
      encodeRequest: (command, body) => {
        if (guard.known === "raw") assertPlainBounds(body as BodyOf<"UnsafeDestroyRange">);
        return raw.encodeRequest(command, body);
      },
    };
    // Without keyspaces both kinds have the same keys in requests.
    return ({ quirks }) => quirks.destroysRange ? destroying : raw;
  }
  const txn = createApiCodec(v2Codec("txn", keyspace.id), keyspace.name);
  return ({ name, quirks }) => {
    if (!quirks.destroysRange) return txn;
    if (guard.known !== undefined) return guard.known === "txn" ? txn : raw;
    const used = guard.hasUsedBoth ? "raw data and transactions" : "neither raw data nor transactions";
    throw new TikvError(
      "misuse",
      `Unknown data mode for ${name}: this client has used ${used}; connect with "dataMode" set to "raw" or "txn"`,
    );
  };
}

/**
 * Stores take the bounds of a range to destroy for keys of transactions (`unsafe_destroy_range` in
 * `src/server/service/kv.rs` of TiKV), which have a byte behind every eight. Raw keys of API version 1 have
 * none: with longer bounds keys outside of the range go, and those inside stay.
 */
function assertPlainBounds({ startKey = EMPTY, endKey = EMPTY }: BodyOf<"UnsafeDestroyRange">): void {
  if (Math.max(startKey.length, endKey.length) < 8) return;
  throw new TikvError(
    "unsupported",
    "Cannot send UnsafeDestroyRange: with raw data in API version 1, " +
      "TiKV misreads bounds of 8 bytes or more; use shorter bounds, or raw.deleteRange()",
  );
}
