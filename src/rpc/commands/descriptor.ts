// SPDX-License-Identifier: Apache-2.0
// The descriptor type for store RPCs. `descriptors.ts` has one per RPC.

import {
  create,
  type DescMessage,
  fromBinary,
  type Message,
  type MessageInitShape,
  toBinary,
} from "@bufbuild/protobuf";
import type { GenMessage } from "@bufbuild/protobuf/codegenv2";
import type { Chunks } from "../../bytes/chunks.ts";
import { copyBytes } from "../../bytes/concat.ts";
import type { ProtoReader } from "../../bytes/reader.ts";
import type { ApiKeyCodec, ApiVersionName } from "../../codec/keyspace.ts";
import { TIKV_BASELINE } from "../capabilities.ts";
import type { Capability } from "../server_version.ts";

/** Encodes the request of an RPC and decodes its response. */
export interface MessageCodec<I, O> {
  /** Encodes the request without its context (field 1), which is prepended when it is sent. */
  encode(body: I): Uint8Array;
  /** Decodes the response. The result does not share memory with `bytes`. */
  decode(bytes: Uint8Array): O;
  /** Decodes in place from `reader.pos` to `reader.end`. Present only for hot-path commands. */
  readonly decodeFrom?: ((reader: ProtoReader) => O) | undefined;
}

/** The public properties of a store RPC. */
export interface CommandInfo<I, O> extends MessageCodec<I, O> {
  /** The gRPC path for a unary call; empty if the command exists only in batches. */
  readonly path: string;
  /** Its field number in `BatchCommandsRequest.Request`; undefined if it cannot be batched. */
  readonly batchTag: number | undefined;
  /** False for store-level requests whose message has no context. */
  readonly hasContext: boolean;
  /** The data mode of its keys. Raw and transactional data have separate region caches. */
  readonly keys?: "raw" | "txn" | "any" | undefined;
  /** Whether it modifies data, so that a lost response leaves the outcome undetermined. */
  readonly isWrite: boolean;
  /** Whether a retry yields the same state and response. */
  readonly isIdempotent: boolean;
  /** Whether it processes a whole region and therefore has a longer timeout. */
  readonly isLong?: boolean | undefined;
  /** Whether it is a read that a follower may serve. */
  readonly mayReadReplica?: boolean | undefined;
  /** If no supported TiKV version implements the RPC, the reason. */
  readonly unsupportedReason?: string | undefined;
  /** The minimum TiKV version; absent if all supported versions have it. */
  readonly since?: string | undefined;
  /**
   * For a non-idempotent command: whether a retry's response may have been caused by the first attempt's
   * write.
   */
  maySeeOwnWrite?(response: O): boolean;
  /** @deprecated Use `unsupportedReason`. */
  readonly gone?: string | undefined;
  /** @deprecated Use `maySeeOwnWrite`. */
  meetsItself?(response: O): boolean;
}

/** The internal descriptor of a store RPC. */
export interface Descriptor<I, O> extends CommandInfo<I, O>, CommandPolicies<I> {
  /** For errors, events and interceptors. Behavior depends on the other properties, never on the name. */
  readonly name: string;
  /** Adds the keyspace prefix to the keys of a request. Does not modify its argument. */
  encodeKeys(body: I, keys: ApiKeyCodec): I;
  /** Removes the keyspace prefix from the keys of a response, except in a region error. */
  decodeKeys(response: O, keys: ApiKeyCodec): O;
  readonly quirks: CommandTraits<I, O>;
  /**
   * Returns the capability that the RPC or a field of this request needs beyond `TIKV_BASELINE`. Absent if it
   * never needs one.
   */
  readonly needs: Callback<[body: I], Capability | undefined> | undefined;
}

/** The declaration of a store RPC. A property that does not apply is an explicit `undefined`. */
export interface CommandDefinition<I, O> extends CommandPolicies<I> {
  readonly codec: MessageCodec<I, O>;
  readonly call: {
    readonly batchTag: number | undefined;
    /** The kind of operation. Any replica may serve a `replica-read`; a `write-once` is not idempotent. */
    readonly effect: "read" | "replica-read" | "write" | "write-once";
    readonly isLong: boolean;
    /** The capability that the RPC requires. For individual fields, see {@linkcode CommandTraits.fieldNeeds}. */
    readonly needs: Capability;
  };
  readonly keys: {
    readonly mode: "raw" | "txn" | "any";
    readonly encode: (body: I, keys: ApiKeyCodec) => I;
    readonly decode: (response: O, keys: ApiKeyCodec) => O;
  };
  readonly quirks?:
    & CommandTraits<I, O>
    & Partial<Pick<CommandInfo<I, O>, "path" | "hasContext" | "unsupportedReason" | "maySeeOwnWrite">>;
}

/** An RPC's pre-send checks and resource accounting. */
export interface CommandPolicies<I> {
  /**
   * Returns the largest timestamp in the request, which PD must have issued already; see
   * `store/preflight.ts`.
   */
  readonly timestamp: Callback<[body: I], bigint | undefined> | undefined;
  /** Returns why the request would crash or hang TiKV, if it would; see `guards.ts`. */
  readonly guard: Callback<[body: I, apiVersion: ApiVersionName | undefined], string | undefined> | undefined;
  readonly cost: {
    /**
     * Whether the request's keys and values count as written bytes. As in PD's client, small lock records do
     * not.
     */
    readonly writesData: boolean;
    /**
     * Whether the RPC releases or renews locks. Other transactions may be waiting for them, so resource
     * control never throttles it.
     */
    readonly endsLocks: boolean;
  };
  /**
   * `"tidb"` for the commands with `require_request_origin_check` (TiKV at 8e964719,
   * `components/concurrency_manager/src/lib.rs`). For any other origin, a store compares the request's
   * timestamp with a cached TSO that it refreshes every 15 s. If the timestamp is newer than that, the store
   * blocks a scheduler thread for up to 5 s to query PD, and crashes if the timestamp is also ahead of PD.
   * This client makes a stricter check before sending.
   */
  readonly origin: "tidb" | undefined;
}

/** Special cases, each of which applies to one or two RPCs. */
export interface CommandTraits<I, O> {
  /** The RPC is sent as a unary call although it has a batch tag. */
  readonly isUnary?: boolean;
  /** The RPC crashes a store that has TTL disabled; see `store/preflight.ts`. */
  readonly needsTtl?: boolean;
  /**
   * The RPC is sent to a whole store, which interprets its bounds as transactional keys; see
   * `client/keys.ts`.
   */
  readonly destroysRange?: boolean;
  /** The response contains region boundaries, which need decoding even in API V1. */
  readonly returnsRegions?: boolean;
  /** The response has `latestBucketsVersion`. */
  readonly returnsBucketsVersion?: boolean;
  /** The response's error strings come from a plugin, and must not be interpreted. */
  readonly hasOpaqueErrors?: boolean;
  /**
   * Returns the capability required by a field or lock type in this request that was added later than the
   * RPC.
   */
  fieldNeeds?(body: I): Capability | undefined;
  /** Encodes a request with a large value without copying the value. Returns undefined for other requests. */
  encodeInChunks?(body: I): Chunks | undefined;
  /** Returns a deduplication key: concurrent requests to a region with the same key share one RPC. */
  collapseKey?(body: I): string | undefined;
  /** For an RPC that can wait for a lock in the store: whether the response suggests that it did. */
  hasWaitedForLock?(response: O): boolean;
  /** For a prewrite: whether the response proves that it has written no lock, and never will. */
  hasLeftNoLock?(response: O): boolean;
  /** Returns the sizes that the `rpc` event reports. */
  entrySizes?(body: I): { readonly keyBytes: number; readonly valueBytes: number };
  /** Returns the number of keys found, for the `rpc` event of a point or batch read. */
  keysRead?(response: O): number;
}

/** The initializer of a generated request, without the separately encoded context. */
export type Init<D extends DescMessage> = Omit<MessageInitShape<D>, "$typeName" | "$unknown" | "context">;

/** The descriptor of an RPC that uses the generated messages. */
export type GeneratedDescriptor<I extends Message, O extends Message> = Descriptor<Init<GenMessage<I>>, O>;

/** Bivariant like a method, so that code for any RPC can take a `Descriptor<unknown, unknown>`. */
type Callback<A extends unknown[], R> = { call(...parameters: A): R }["call"];

/** Creates a descriptor. All have the same shape, which keeps the request path monomorphic. */
export function define<I, O>(name: string, definition: NoInfer<CommandDefinition<I, O>>): Descriptor<I, O> {
  const { codec, call: { batchTag, effect, isLong, needs }, keys, timestamp, guard, cost, origin } =
    definition;
  const { path = `/tikvpb.Tikv/${name}`, hasContext = true, unsupportedReason, maySeeOwnWrite, ...quirks } =
    definition.quirks ?? {};
  const isBaseline = needs === TIKV_BASELINE;
  return {
    name,
    path,
    batchTag,
    keys: keys.mode,
    hasContext,
    isWrite: effect === "write" || effect === "write-once",
    isIdempotent: effect !== "write-once",
    isLong,
    mayReadReplica: effect === "replica-read",
    unsupportedReason,
    gone: unsupportedReason,
    since: isBaseline ? undefined : needs.since[0],
    needs: isBaseline ? quirks.fieldNeeds : (body) => quirks.fieldNeeds?.(body) ?? needs,
    encode: codec.encode,
    decode: codec.decode,
    decodeFrom: codec.decodeFrom,
    encodeKeys: keys.encode,
    decodeKeys: keys.decode,
    timestamp,
    guard,
    cost,
    origin,
    quirks,
    ...maySeeOwnWrite === undefined ? {} : { maySeeOwnWrite, meetsItself: maySeeOwnWrite },
  };
}

export function schemas<I extends Message, O extends Message>(
  request: GenMessage<I>,
  response: GenMessage<O>,
): MessageCodec<Init<GenMessage<I>>, O> {
  return {
    encode: (body) => toBinary(request, create(request, body as MessageInitShape<GenMessage<I>>)),
    // Copy first, because the generated decoder returns views into its input.
    decode: (bytes) => fromBinary(response, copyBytes(bytes)) as O,
  };
}
