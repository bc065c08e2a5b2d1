// SPDX-License-Identifier: Apache-2.0
// Single-key raw requests, and the compare-and-swap loops built on them.

import type { Operation } from "../async/operation/operation.ts";
import { copyBytes, EMPTY } from "../bytes/concat.ts";
import { TikvError } from "../errors.ts";
import { sendToCached, sendToKey } from "../plan/dispatch.ts";
import { type RegionRequest, STALE } from "../region/send.ts";
import type { RawGetBody, RawGetResponse, RawPutBody, RawResponse } from "../rpc/commands/bodies.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import type { Descriptors } from "../rpc/commands/table.ts";
import { assertEntrySize, type RawScope, writeCommandsOf } from "./scope.ts";
import { assertNoError } from "./server_error.ts";

export async function getValue(
  scope: RawScope,
  key: Uint8Array,
  operation: Operation,
): Promise<Uint8Array | undefined> {
  const { routing } = scope.session;
  const request = createGetRequest(scope, key);
  const firstResponse = await sendToCached(routing, key, request, operation);
  const response = firstResponse === STALE
    ? await sendToKey(routing, key, { request, operation })
    : firstResponse;
  assertNoError("RawGet", response.error);
  return response.notFound ? undefined : response.value;
}

export function createGetRequest(
  scope: RawScope,
  key: Uint8Array,
): RegionRequest<RawGetBody, RawGetResponse> {
  return scope.session.routing.sender.request(COMMANDS.RawGet, { ...EMPTY_GET, key, cf: scope.columnFamily });
}

export interface PointEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** In seconds; 0 means no expiry. */
  readonly ttl: bigint;
}

export async function putValue(
  scope: RawScope,
  entry: PointEntry,
  operation: Operation,
): Promise<void> {
  const { key } = entry;
  const { routing } = scope.session;
  const request = createPutRequest(scope, entry);
  const firstResponse = await sendToCached(routing, key, request, operation);
  const response = firstResponse === STALE
    ? await sendToKey(routing, key, { request, operation })
    : firstResponse;
  assertNoError("RawPut", response.error);
}

export function createPutRequest(
  scope: RawScope,
  { key, value, ttl }: PointEntry,
): RegionRequest<RawPutBody, RawResponse> {
  const body = { ...EMPTY_PUT, key, value, cf: scope.columnFamily, ttl, forCas: scope.isAtomic };
  return scope.session.routing.sender.request(writeCommandsOf(scope).RawPut, body);
}

export async function deleteKey(scope: RawScope, key: Uint8Array, operation: Operation): Promise<void> {
  const { routing } = scope.session;
  const body = { key, cf: scope.columnFamily, forCas: scope.isAtomic };
  const request = routing.sender.request(writeCommandsOf(scope).RawDelete, body);
  const response = await sendToKey(routing, key, { request, operation });
  assertNoError("RawDelete", response.error);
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
  const response = await sendToKey(routing, key, { request, operation });
  assertNoError("RawGetKeyTTL", response.error);
  if (response.notFound) return undefined;
  return response.ttl === 0n ? Infinity : Number(response.ttl);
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

export interface SwapResponse {
  readonly isSwapped: boolean;
  readonly previous: Uint8Array | undefined;
}

/** Sends RawCompareAndSwap and returns the previous value. */
export async function compareAndSwap(
  scope: RawScope,
  { key, expect, value, ttl, command = COMMANDS.RawCompareAndSwap }: SwapRequest,
  operation: Operation,
): Promise<SwapResponse> {
  const { routing } = scope.session;
  const request = routing.sender.request(command, {
    key,
    value,
    previousNotExist: expect === undefined,
    previousValue: expect ?? EMPTY,
    cf: scope.columnFamily ?? "",
    ttl,
  });
  const response = await sendToKey(routing, key, { request, operation });
  assertNoError("RawCompareAndSwap", response.error);
  return {
    isSwapped: response.succeed,
    previous: response.previousNotExist ? undefined : response.previousValue,
  };
}

/** A read-modify-write of one key. */
export interface UpdateRequest {
  readonly key: Uint8Array;
  /** In seconds; 0 means no expiry. */
  readonly ttl: bigint;
  /** Returns the new value, or undefined to leave the key unchanged. Called once per attempt. */
  readonly change: (current: Uint8Array | undefined) => Promise<Uint8Array | undefined>;
}

/** Runs a compare-and-swap loop until it succeeds, and returns the resulting value. */
export async function updateValue(
  scope: RawScope,
  { key, ttl, change }: UpdateRequest,
  operation: Operation,
): Promise<Uint8Array | undefined> {
  // Closing the client must also abort a callback that never settles.
  const deadline = operation.deadline.withSignal(scope.session.closing);
  let value: Uint8Array | undefined;
  const swap = async (expect: Uint8Array | undefined): Promise<SwapResponse | undefined> => {
    // Pass a copy: the callback may mutate it.
    value = await deadline.race(change(expect && copyBytes(expect)), "run the update callback");
    if (value === undefined) return undefined;
    assertEntrySize(scope, key, value);
    // Throws `undetermined` if the response is lost, because a retry could apply the change twice.
    return await compareAndSwap(scope, { key, expect, value, ttl }, operation);
  };
  const previous = await runSwapLoop(scope, { key, swap }, operation);
  return value ?? previous;
}

/** Resets a key's TTL. Returns whether the key exists. */
export async function touchValue(
  scope: RawScope,
  { key, ttl }: { readonly key: Uint8Array; readonly ttl: bigint },
  operation: Operation,
): Promise<boolean> {
  // Swapping a value for itself is idempotent.
  const swap = async (value: Uint8Array | undefined): Promise<SwapResponse | undefined> =>
    value &&
    await compareAndSwap(scope, { key, expect: value, value, ttl, command: RETRIED_SWAP }, operation);
  return await runSwapLoop(scope, { key, swap }, operation) !== undefined;
}

export interface SwapLoop {
  readonly key: Uint8Array;
  /** Tries to replace the current value. Returning undefined ends the loop without a swap. */
  readonly swap: (current: Uint8Array | undefined) => Promise<SwapResponse | undefined>;
}

/**
 * Calls `swap` until it succeeds, and returns the value that the last call received. Each round reads the key,
 * because a value from before the backoff is probably stale. A lost swap is first retried with the value that
 * it returned, which puts it one round trip ahead of the winner's next read-modify-write.
 */
export async function runSwapLoop(
  scope: RawScope,
  { key, swap }: SwapLoop,
  operation: Operation,
): Promise<Uint8Array | undefined> {
  const { deadline, environment: { random } } = operation;
  for (let backoffMs = 0;;) {
    const startMs = deadline.elapsedMs();
    let current = await getValue(scope, key, operation);
    for (let swaps = 0; swaps < SWAPS_PER_ROUND; swaps++) {
      const response = await swap(current);
      if (response === undefined || response.isSwapped) return current;
      current = response.previous;
    }
    // Swaps of one key queue in the store, so the duration of a round reflects the number of writers. Unbounded
    // doubling would starve the writers that have lost most often. The deadline's share leaves time for retries.
    const roundMs = 1 + deadline.elapsedMs() - startMs;
    backoffMs = Math.min(
      2 * Math.max(backoffMs, roundMs),
      MAX_BACKOFF_ROUNDS * roundMs,
      deadline.remainingMs() / 4 + roundMs,
      MAX_BACKOFF_MS,
    );
    await deadline.withSignal(scope.session.closing).sleep(
      random.next() * backoffMs,
      "update the value: every attempt conflicted with a concurrent write",
    );
  }
}

/** A swap that is resent after a lost response. The caller must interpret a failure of the resent swap. */
export const RETRIED_SWAP: Descriptors["RawCompareAndSwap"] = {
  ...COMMANDS.RawCompareAndSwap,
  isIdempotent: true,
  maySeeOwnWrite: () => false,
};
const SWAPS_PER_ROUND = 2;
const MAX_BACKOFF_ROUNDS = 16;
const MAX_BACKOFF_MS = 5_000;

// Request body templates. Spreading them avoids V8 pretenuring, and is faster than `{ ...NO_PRETENURE }`
// because the object shape is already complete.
const EMPTY_GET = { key: EMPTY, cf: undefined };
const EMPTY_PUT = { key: EMPTY, value: EMPTY, cf: undefined, ttl: 0n, forCas: false };
