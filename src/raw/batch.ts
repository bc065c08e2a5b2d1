// SPDX-License-Identifier: Apache-2.0
// Requests for many keys, in bytes: grouped by region, cut into requests of bounded size.

import type { Operation } from "../async/operation.ts";
import { KeyMap, KeySet } from "../bytes/key_map.ts";
import { type KeyInput, toBytes } from "../bytes/utf8.ts";
import { YOUNG } from "../bytes/young_array.ts";
import { sendItems } from "../plan/dispatch.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import type { RawScope } from "./scope.ts";
import { assertNoError, assertNoPairError } from "./server_error.ts";
import { writeCommandsOf } from "./write_commands.ts";

/** One write of a batch. */
export interface BatchEntry {
  readonly key: Uint8Array;
  /** A string stands for its UTF-8, which is made when it is sent. */
  readonly value: KeyInput;
  /** In seconds; 0: none. */
  readonly ttl: bigint;
}

/** Reads keys. Each is in the map once, in their order; undefined is what does not exist. */
export async function getValues(
  scope: RawScope,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<KeyMap<Uint8Array | undefined>> {
  const { routing } = scope.session;
  const found = new KeyMap<Uint8Array | undefined>().reserve(keys.length);
  await sendItems(routing, {
    ...YOUNG,
    items: keys,
    keyOf: same,
    admits: (key) => found.add(key, undefined),
    most: KEYS_PER_REQUEST,
    request: (items) => {
      const body = { keys: items, cf: scope.columnFamily };
      return routing.sender.request(COMMANDS.RawBatchGet, body);
    },
    take: ({ pairs }) => {
      for (const { key, value, error } of pairs) {
        // client-go takes a pair that could not be read for one that is not there.
        assertNoPairError("RawBatchGet", error);
        found.replace(key, value);
      }
    },
  }, operation);
  return found;
}

/** Writes entries. Of several with the same key only the last is sent. */
export async function putValues(
  scope: RawScope,
  entries: readonly BatchEntry[],
  operation: Operation,
): Promise<void> {
  const { routing } = scope.session;
  const sent = new KeySet().reserve(entries.length);
  await sendItems(routing, {
    items: entries,
    keyOf: (entry) => entry.key,
    // From the end on, so that the last one of a key is known before the first request goes out.
    isReverse: true,
    admits: ({ key }) => sent.tryAdd(key),
    most: PUT_BYTES_PER_REQUEST,
    sizeOf: ({ key, value }) => key.length + value.length,
    request: (items) =>
      routing.sender.request(writeCommandsOf(scope).RawBatchPut, {
        pairs: items.map(({ key, value }) => ({ key, value: toBytes(value) })),
        cf: scope.columnFamily,
        // Stores that keep a TTL want one for each pair; those of old read the first one only.
        ttl: items[0]?.ttl ?? 0n,
        ttls: items.map((entry) => entry.ttl),
        forCas: scope.isAtomic,
      }),
    take: ({ error }) => assertNoError("RawBatchPut", error),
  }, operation);
}

/** Removes keys, whether they are there or not. */
export async function deleteKeys(
  scope: RawScope,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<void> {
  const { routing } = scope.session;
  const sent = new KeySet().reserve(keys.length);
  await sendItems(routing, {
    items: keys,
    keyOf: same,
    admits: (key) => sent.tryAdd(key),
    most: KEYS_PER_REQUEST,
    request: (items) =>
      routing.sender.request(writeCommandsOf(scope).RawBatchDelete, {
        keys: items,
        cf: scope.columnFamily,
        forCas: scope.isAtomic,
      }),
    take: ({ error }) => assertNoError("RawBatchDelete", error),
  }, operation);
}

function same<T>(value: T): T {
  return value;
}

// client-go's `rawBatchPairCount`.
const KEYS_PER_REQUEST = 512;
// client-go's `rawBatchPutSize`.
const PUT_BYTES_PER_REQUEST = 16 * 1024;
