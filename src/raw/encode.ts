// SPDX-License-Identifier: Apache-2.0

import { EMPTY } from "../bytes/concat.ts";
import type { Clock } from "../async/time/clock.ts";
import { encodeAll, type EncodedItems } from "../async/time/time_slice.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import { checkIterable, type EntryCodec, type KeyIn, type ValueIn } from "../codec/coding.ts";
import { checkNames } from "../config/checks.ts";
import type { PutEntry } from "./api.ts";
import type { RawBatchEntry } from "./batch.ts";
import type { PointEntry } from "./point.ts";
import { checkTtl } from "./options.ts";
import { assertKeySize } from "../plan/size_limits.ts";
import { assertEntrySize, type RawScope } from "./scope.ts";

/** Encodes a view's keys and values and checks their size limits. */
export class ViewEncoder<K extends KeyCodec<unknown>, V extends Codec<unknown>> {
  readonly #scope: RawScope;
  readonly #codec: EntryCodec<K, V>;

  constructor(scope: RawScope, codec: EntryCodec<K, V>) {
    this.#scope = scope;
    this.#codec = codec;
  }

  key(key: KeyIn<K>): Uint8Array {
    return assertKeySize(this.#scope.session.settings, this.#codec.encodeKey(key));
  }

  /** Encodes a key into a short-lived buffer that must not outlive the call. */
  transientKey(key: KeyIn<K>): Uint8Array {
    return assertKeySize(this.#scope.session.settings, this.#codec.encodeKeyPooled(key));
  }

  keys(keys: Iterable<KeyIn<K>>): EncodedItems<Uint8Array> {
    return encodeAll(checkIterable(keys, "keys"), (key) => this.transientKey(key), this.#clock);
  }

  /** Encodes an entry into short-lived buffers that must not outlive the call. */
  entry(key: KeyIn<K>, value: ValueIn<V>, ttl: bigint): PointEntry {
    const codec = this.#codec;
    const entry = {
      ...EMPTY_ENTRY,
      key: codec.encodeKeyPooled(key),
      value: codec.encodeValuePooled(value),
      ttl,
    };
    assertEntrySize(this.#scope, entry.key, entry.value);
    return entry;
  }

  entries(entries: Iterable<PutEntry<K, V>>, defaultTtl: bigint): EncodedItems<RawBatchEntry> {
    return encodeAll(
      checkIterable(entries, "entries"),
      (entry) => this.putEntry(entry, defaultTtl),
      this.#clock,
    );
  }

  get #clock(): Clock {
    return this.#scope.session.settings.environment.clock;
  }

  putEntry(entry: PutEntry<K, V>, defaultTtl: bigint): RawBatchEntry {
    if (isPair(entry)) {
      if (entry.length !== 2) {
        throw new TypeError(`Cannot write an entry of ${entry.length} items: expected [key, value]`);
      }
      return this.#batchEntry(entry[0], entry[1], defaultTtl);
    }
    checkNames("the entry", entry, ENTRY_NAMES);
    const { key, value, ttlSeconds } = entry;
    return this.#batchEntry(key, value, checkTtl(ttlSeconds, defaultTtl));
  }

  #batchEntry(key: KeyIn<K>, value: ValueIn<V>, ttl: bigint): RawBatchEntry {
    const text = this.#codec.textOf(value);
    if (text === undefined) return this.entry(key, value, ttl);
    const encodedKey = this.transientKey(key);
    // A UTF-16 code unit encodes to at most 3 bytes; the factor 4 leaves room for TiKV's overhead. Strings
    // above this bound are encoded now to check their exact size.
    const isSmall = encodedKey.length + text.length * 4 <= this.#scope.session.settings.maxEntryBytes;
    return isSmall ? { key: encodedKey, value: text, ttl } : this.entry(key, value, ttl);
  }
}

function isPair<K, V>(entry: PutEntry<K, V>): entry is Extract<PutEntry<K, V>, readonly unknown[]> {
  return Array.isArray(entry);
}

const ENTRY_NAMES: ReadonlySet<string> = new Set(["key", "value", "ttlSeconds"]);

/**
 * A template for entries. V8 does not pretenure objects created by spreading, so they stay in the young
 * generation.
 */
const EMPTY_ENTRY: PointEntry = { key: EMPTY, value: EMPTY, ttl: 0n };
