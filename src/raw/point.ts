// SPDX-License-Identifier: Apache-2.0
// Single-key raw requests, and the compare-and-swap loops built on them.

import type { Operation } from "../async/operation/operation.ts";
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

export function getRequestOf(scope: RawScope, key: Uint8Array): RegionRequest<RawGetBody, RawGetReply> {
  return scope.session.routing.sender.request(COMMANDS.RawGet, { ...EMPTY_GET, key, cf: scope.columnFamily });
}

/** Returns the value of a response, or throws its error. */
export function valueOf(reply: RawGetReply): Uint8Array | undefined {
  assertNoError("RawGet", reply.error);
  return reply.notFound ? undefined : reply.value;
}

export interface PointEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** In seconds; 0 means no expiry. */
  readonly ttl: bigint;
}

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

export async function deleteKey(scope: RawScope, key: Uint8Array, operation: Operation): Promise<void> {
  const { routing } = scope.session;
  const body = { key, cf: scope.columnFamily, forCas: scope.isAtomic };
  const request = routing.sender.request(writeCommandsOf(scope).RawDelete, body);
  const reply = await sendToKey(routing, key, { request, operation });
  assertNoError("RawDelete", reply.error);
}

/** Returns the remaining TTL in seconds: `Infinity` without expiry, undefined for a missing key. */
export async function getTtl(
  scope: RawScope,
  key: Uint8Array,
  operation: Operation,
): Promise<number | undefined> {
  const { routing, settings } = scope.session;
  // Never send RawGetKeyTTL to a store without TTL support: it panics (`RawStore::V1` in `raw_get_key_ttl`,
  // TiKV's `src/storage/raw/store.rs`).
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

/** A compare-and-swap. An undefined `expect` requires that the key does not exist. */
export interface SwapRequest {
  readonly key: Uint8Array;
  readonly expect: Uint8Array | undefined;
  readonly value: Uint8Array;
  readonly ttl: bigint;
  /** Defaults to the non-idempotent command, which is not retried after a lost response. */
  readonly command?: Descriptors["RawCompareAndSwap"] | undefined;
}

/** Sends RawCompareAndSwap and returns the previous value. */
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
