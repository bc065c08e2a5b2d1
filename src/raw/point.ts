// SPDX-License-Identifier: Apache-2.0
// Requests for one key, in bytes.

import type { Operation } from "../async/operation.ts";
import { EMPTY } from "../bytes/concat.ts";
import { TikvError } from "../errors.ts";
import { sendToCached, sendToKey } from "../plan/dispatch.ts";
import { type RegionRequest, STALE } from "../region/send.ts";
import type { RawGetBody, RawGetReply } from "../rpc/commands/bodies.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import type { Descriptors } from "../rpc/commands/table.ts";
import type { RawScope } from "./scope.ts";
import { assertNoError } from "./server_error.ts";
import { writeCommandsOf } from "./write_commands.ts";

/** The value of a key; undefined if there is none. */
export async function getValue(
  scope: RawScope,
  key: Uint8Array,
  operation: Operation,
): Promise<Uint8Array | undefined> {
  const { routing } = scope.session;
  const request = getRequestOf(scope, key);
  const first = await sendToCached(routing, key, request, operation);
  return valueOf(first === STALE ? await sendToKey(routing, key, { request, operation }) : first);
}

/** Builds the request that reads a key. */
export function getRequestOf(scope: RawScope, key: Uint8Array): RegionRequest<RawGetBody, RawGetReply> {
  return scope.session.routing.sender.request(COMMANDS.RawGet, { ...EMPTY_GET, key, cf: scope.columnFamily });
}

/** Returns the value of a response, or throws its error. */
export function valueOf(reply: RawGetReply): Uint8Array | undefined {
  assertNoError("RawGet", reply.error);
  return reply.notFound ? undefined : reply.value;
}

/** What is written to one key. */
export interface PointEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** In seconds; 0: none. */
  readonly ttl: bigint;
}

/** Writes a value. */
export async function putValue(
  scope: RawScope,
  { key, value, ttl }: PointEntry,
  operation: Operation,
): Promise<void> {
  const { routing } = scope.session;
  const body = { ...EMPTY_PUT, key, value, cf: scope.columnFamily, ttl, forCas: scope.isAtomic };
  const request = routing.sender.request(writeCommandsOf(scope).RawPut, body);
  const first = await sendToCached(routing, key, request, operation);
  const reply = first === STALE ? await sendToKey(routing, key, { request, operation }) : first;
  assertNoError("RawPut", reply.error);
}

/** Removes a key, whether it is there or not. */
export async function deleteKey(scope: RawScope, key: Uint8Array, operation: Operation): Promise<void> {
  const { routing } = scope.session;
  const body = { key, cf: scope.columnFamily, forCas: scope.isAtomic };
  const request = routing.sender.request(writeCommandsOf(scope).RawDelete, body);
  const reply = await sendToKey(routing, key, { request, operation });
  assertNoError("RawDelete", reply.error);
}

/** The seconds that a key has left: `Infinity` if it never expires, undefined if it is not there. */
export async function getTtl(
  scope: RawScope,
  key: Uint8Array,
  operation: Operation,
): Promise<number | undefined> {
  const { routing, settings } = scope.session;
  // A store without TTL does not refuse the question: its process panics (`RawStore::V1` of
  // `raw_get_key_ttl` in `src/storage/raw/store.rs` of TiKV). So it must never be asked.
  if (settings.apiVersion === "v1") throw noTtlError();
  const body = { key, cf: scope.columnFamily ?? "" };
  const request = routing.sender.request(COMMANDS.RawGetKeyTTL, body);
  const reply = await sendToKey(routing, key, { request, operation });
  assertNoError("RawGetKeyTTL", reply.error);
  if (reply.notFound) return undefined;
  return reply.ttl === 0n ? Infinity : Number(reply.ttl);
}

function noTtlError(): TikvError {
  const hint = 'set "apiVersion" to "v1ttl" if the stores have "storage.enable-ttl", or use API version 2';
  return new TikvError(
    "unsupported",
    `Cannot read a TTL: plain API version 1 does not support TTL; ${hint}`,
    {
      context: { method: "RawGetKeyTTL" },
    },
  );
}

/** What a compare-and-swap compares with and writes; `expect` is undefined for "no such key". */
export interface SwapRequest {
  readonly key: Uint8Array;
  readonly expect: Uint8Array | undefined;
  readonly value: Uint8Array;
  readonly ttl: bigint;
  /** The command that is sent; by default the one that is not sent again when its answer is lost. */
  readonly command?: Descriptors["RawCompareAndSwap"] | undefined;
}

/** Writes the value if the key has the expected one, and tells what it had. */
export async function swapValue(
  scope: RawScope,
  { key, expect, value, ttl, command = COMMANDS.RawCompareAndSwap }: SwapRequest,
  operation: Operation,
): Promise<{ readonly isSwapped: boolean; readonly previous: Uint8Array | undefined }> {
  const { routing } = scope.session;
  const request = routing.sender.request(command, {
    key,
    value,
    previousNotExist: expect === undefined,
    previousValue: expect ?? EMPTY,
    cf: scope.columnFamily ?? "",
    ttl,
  });
  const reply = await sendToKey(routing, key, { request, operation });
  assertNoError("RawCompareAndSwap", reply.error);
  return {
    isSwapped: reply.succeed,
    previous: reply.previousNotExist ? undefined : reply.previousValue,
  };
}

// V8 does not pretenure a spread copy. With all fields in place, it is faster than one of `YOUNG`.
const EMPTY_GET = { key: EMPTY, cf: undefined };
const EMPTY_PUT = { key: EMPTY, value: EMPTY, cf: undefined, ttl: 0n, forCas: false };
