// SPDX-License-Identifier: Apache-2.0

import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import type { ApiKeyCodec, ApiVersionName } from "../../codec/keyspace.ts";
import { decodeRegionError } from "./keyspace_fields.ts";
import type { Descriptor } from "./descriptor.ts";

/** What requests say about the API version in their context. */
export interface ApiContext {
  /** The number of `kvrpcpb.APIVersion`. */
  readonly apiVersion: number;
  /** The null keyspace unless the version has keyspaces. */
  readonly keyspaceId: number;
  readonly keyspaceName?: string | undefined;
}

/** Translates requests and replies between the user's keys and those of the cluster. */
export interface ApiCodec {
  readonly keys: ApiKeyCodec;
  readonly context: ApiContext;
  /** The body with the keys of the cluster. The one that was given stays as it is. */
  encodeRequest<I>(command: Descriptor<I, unknown>, body: I): I;
  /**
   * The reply with the user's keys, those of its errors too. A key of another keyspace is a `codec`
   * error, except where a store tells of all keyspaces, and in regions: those are left out.
   */
  decodeReply<O>(command: Descriptor<unknown, O>, reply: O): O;
}

/** Selects the codec for a request to a whole store. */
export type ApiOf = (command: Descriptor<unknown, unknown>) => ApiCodec;

/** Makes the codec for the keys of one API version; `keyspaceName` goes into requests as it is. */
export function createApiCodec(keys: ApiKeyCodec, keyspaceName?: string): ApiCodec {
  const context: ApiContext = {
    apiVersion: VERSION_NUMBERS[keys.apiVersion],
    keyspaceId: keys.keyspaceId,
    ...(keyspaceName === undefined ? {} : { keyspaceName }),
  };
  return keys.apiVersion === "v2" ? v2Api(keys, context) : v1Api(keys, context);
}

function v2Api(keys: ApiKeyCodec, context: ApiContext): ApiCodec {
  return {
    keys,
    context,
    encodeRequest: (command, body) => command.encodeKeys(body, keys),
    decodeReply: (command, reply) => withRegionError(reply, keys) ?? command.decodeKeys(reply, keys),
  };
}

// Keys of version 1 are the user's own, so only borders of regions can need a translation.
function v1Api(keys: ApiKeyCodec, context: ApiContext): ApiCodec {
  return {
    keys,
    context,
    encodeRequest: (_, body) => body,
    decodeReply: (command, reply) =>
      withRegionError(reply, keys) ??
        (command.quirks.returnsRegions ? command.decodeKeys(reply, keys) : reply),
  };
}

// A reply with a region error has nothing else in it.
function withRegionError<O>(reply: O, keys: ApiKeyCodec): O | undefined {
  const { regionError } = reply as { readonly regionError?: RegionError | undefined };
  return regionError === undefined
    ? undefined
    : { ...reply, regionError: decodeRegionError(regionError, keys) };
}

// Stores with a TTL in version 1 take requests of version 1 and refuse their own number
// (`check_api_version` in `src/storage/mod.rs` of TiKV).
const VERSION_NUMBERS = { "v1": 0, "v1ttl": 0, "v2": 2 } as const satisfies Record<ApiVersionName, number>;
