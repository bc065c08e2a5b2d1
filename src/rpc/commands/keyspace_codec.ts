// SPDX-License-Identifier: Apache-2.0

import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import type { ApiKeyCodec, ApiVersionName } from "../../codec/keyspace.ts";
import { decodeRegionError } from "./keyspace_fields.ts";
import type { Descriptor } from "./descriptor.ts";

export interface ApiContext {
  /** `kvrpcpb.APIVersion`. */
  readonly apiVersion: number;
  /** The keyspace ID in API V2; otherwise the null keyspace ID. */
  readonly keyspaceId: number;
  readonly keyspaceName?: string | undefined;
}

/** Adds the keyspace prefix to requests and removes it from responses. */
export interface ApiCodec {
  readonly keys: ApiKeyCodec;
  readonly context: ApiContext;
  /** Returns the body with encoded keys, without modifying the argument. */
  encodeRequest<I>(command: Descriptor<I, unknown>, body: I): I;
  /**
   * Returns the response with decoded keys, including those in errors. A key of another keyspace is a `codec`
   * error, except in regions and store-wide listings, where the entry is dropped.
   */
  decodeResponse<O>(command: Descriptor<unknown, O>, response: O): O;
}

/** Selects the codec for a store-level request. */
export type ApiCodecSelector = (command: Descriptor<unknown, unknown>) => ApiCodec;

export function createApiCodec(keys: ApiKeyCodec, keyspaceName?: string): ApiCodec {
  const context: ApiContext = {
    apiVersion: VERSION_NUMBERS[keys.apiVersion],
    keyspaceId: keys.keyspaceId,
    ...(keyspaceName === undefined ? {} : { keyspaceName }),
  };
  return keys.apiVersion === "v2" ? createV2Codec(keys, context) : createV1Codec(keys, context);
}

function createV2Codec(keys: ApiKeyCodec, context: ApiContext): ApiCodec {
  return {
    keys,
    context,
    encodeRequest: (command, body) => command.encodeKeys(body, keys),
    decodeResponse: (command, response) =>
      withRegionError(response, keys) ?? command.decodeKeys(response, keys),
  };
}

// API V1 keys have no prefix, so only region boundaries may need decoding.
function createV1Codec(keys: ApiKeyCodec, context: ApiContext): ApiCodec {
  return {
    keys,
    context,
    encodeRequest: (_, body) => body,
    decodeResponse: (command, response) =>
      withRegionError(response, keys) ??
        (command.quirks.returnsRegions ? command.decodeKeys(response, keys) : response),
  };
}

// A response with a region error has no other fields.
function withRegionError<O>(response: O, keys: ApiKeyCodec): O | undefined {
  const { regionError } = response as { readonly regionError?: RegionError | undefined };
  return regionError === undefined
    ? undefined
    : { ...response, regionError: decodeRegionError(regionError, keys) };
}

// V1TTL stores require V1 in the context and reject V1TTL (`check_api_version` in TiKV's
// `src/storage/mod.rs`).
const VERSION_NUMBERS = { "v1": 0, "v1ttl": 0, "v2": 2 } as const satisfies Record<ApiVersionName, number>;
