// SPDX-License-Identifier: Apache-2.0
// RawBatchGet, RawBatchPut and RawBatchDelete, grouped by region and split into bounded requests.

import type { Operation } from "../async/operation/operation.ts";
import { KeyMap, KeySet } from "../bytes/key_map.ts";
import { type KeyInput, toBytes } from "../bytes/utf8.ts";
import { NO_PRETENURE } from "../bytes/pretenure.ts";
import { sendItems } from "../plan/dispatch.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import { type RawScope, writeCommandsOf } from "./scope.ts";
import { assertNoError, assertNoPairError } from "./server_error.ts";

export interface RawBatchEntry {
  readonly key: Uint8Array;
  /** Strings are encoded as UTF-8 when the request is built. */
  readonly value: KeyInput;
  /** In seconds; 0 means no expiry. */
  readonly ttl: bigint;
}

/** Returns the deduplicated keys in request order. Missing keys map to undefined. */
export async function getValues(
  scope: RawScope,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<KeyMap<Uint8Array | undefined>> {
  const { routing } = scope.session;
  const values = new KeyMap<Uint8Array | undefined>().reserve(keys.length);
  await sendItems(routing, {
    ...NO_PRETENURE,
    items: keys,
    keyOf: identity,
    filter: (key) => values.add(key, undefined),
    maxSize: KEYS_PER_REQUEST,
    request: (items) => {
      const body = { keys: items, cf: scope.columnFamily };
      return routing.sender.request(COMMANDS.RawBatchGet, body);
    },
    onResponse: ({ pairs }) => {
      for (const { key, value, error } of pairs) {
        // Throw on a pair error. client-go instead treats it as a missing key.
        assertNoPairError("RawBatchGet", error);
        values.replace(key, value);
      }
    },
  }, operation);
  return values;
}

/** For duplicate keys, only the last entry is sent. */
export async function putValues(
  scope: RawScope,
  entries: readonly RawBatchEntry[],
  operation: Operation,
): Promise<void> {
  const { routing } = scope.session;
  const seenKeys = new KeySet().reserve(entries.length);
  await sendItems(routing, {
    items: entries,
    keyOf: (entry) => entry.key,
    // Iterate backwards so that deduplication keeps the last entry of each key.
    isReverse: true,
    filter: ({ key }) => seenKeys.tryAdd(key),
    maxSize: PUT_BYTES_PER_REQUEST,
    sizeOf: ({ key, value }) => key.length + value.length,
    request: (items) =>
      routing.sender.request(writeCommandsOf(scope).RawBatchPut, {
        pairs: items.map(({ key, value }) => ({ key, value: toBytes(value) })),
        cf: scope.columnFamily,
        // TiKV expects one TTL per pair in `ttls`; older versions read only `ttl`.
        ttl: items[0]?.ttl ?? 0n,
        ttls: items.map((entry) => entry.ttl),
        forCas: scope.isAtomic,
      }),
    onResponse: ({ error }) => assertNoError("RawBatchPut", error),
  }, operation);
}

export async function deleteKeys(
  scope: RawScope,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<void> {
  const { routing } = scope.session;
  const seenKeys = new KeySet().reserve(keys.length);
  await sendItems(routing, {
    items: keys,
    keyOf: identity,
    filter: (key) => seenKeys.tryAdd(key),
    maxSize: KEYS_PER_REQUEST,
    request: (items) =>
      routing.sender.request(writeCommandsOf(scope).RawBatchDelete, {
        keys: items,
        cf: scope.columnFamily,
        forCas: scope.isAtomic,
      }),
    onResponse: ({ error }) => assertNoError("RawBatchDelete", error),
  }, operation);
}

function identity<T>(value: T): T {
  return value;
}

// client-go's `rawBatchPairCount`.
const KEYS_PER_REQUEST = 512;
// client-go's `rawBatchPutSize`.
const PUT_BYTES_PER_REQUEST = 16 * 1024;
