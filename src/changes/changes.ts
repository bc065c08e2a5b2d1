// SPDX-License-Identifier: Apache-2.0
// The public change feed API.

import { attachToJson } from "../bytes/json_form.ts";
import { intersect, type KeyRange, type RangeInput, toRange } from "../bytes/key_range.ts";
import type { KeyInput } from "../bytes/utf8.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import {
  type ByteKeys,
  type ByteValues,
  type EntryCodec,
  type KeyOut,
  ROOT_CODEC,
  subCodec,
  type ValueOut,
  type ViewCodecs,
} from "../codec/coding.ts";
import type { Timestamp } from "../types.ts";
import { type ChangesOptions, checkChangesOptions } from "./changes_options.ts";
import { LazyIterator, type ScopeGuard } from "./lazy_iterator.ts";
import type { FeedOpener } from "./reader.ts";

/** A transaction's change to one key. */
export interface Change<K = Uint8Array, V = Uint8Array> {
  /** The key. */
  readonly key: K;
  /** The new value; undefined for a delete. */
  readonly value: V | undefined;
  /** The previous value; undefined if there was none or it was empty. */
  readonly oldValue: V | undefined;
}

/** A committed transaction or a resolved timestamp. */
export interface ChangeEvent<K = Uint8Array, V = Uint8Array> {
  /**
   * The event type. A `resolved` event has no changes, and marks that every change up to its `ts` has been
   * delivered.
   */
  readonly kind: "transaction" | "resolved";
  /** The commit timestamp, or the resolved timestamp. */
  readonly ts: Timestamp;
  /** The transaction's start timestamp; undefined for a `resolved` event. */
  readonly startTs: Timestamp | undefined;
  /** The transaction's changes within the range, in key order. */
  readonly changes: readonly Change<K, V>[];
  /** Pass it as the `cursor` option to resume after this event. Save it once the event is processed. */
  readonly cursor: string;
}

/**
 * The changes of a range, in commit order. Each iteration opens its own feed from `since`; no request is
 * sent before the first read.
 */
export interface Changes<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues>
  extends AsyncIterable<ChangeEvent<KeyOut<K>, ValueOut<V>>> {
  /** Narrows the feed to `prefix`, optionally with other codecs. Returned keys omit the prefix. */
  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs?: ViewCodecs<K2, V2>,
  ): Changes<K2, V2>;
}

/** Checks the arguments of `client.changes()`. */
export function createChanges(
  { load, guard }: {
    readonly load: (mode: ChangesOptions["dataMode"]) => Promise<FeedOpener>;
    readonly guard: ScopeGuard;
  },
  range: RangeInput = {},
  options: ChangesOptions = {},
): Changes {
  checkChangesOptions(options);
  const { dataMode = options.mode, cursor } = options;
  const effectiveOptions = cursor === undefined ? options : { ...options, since: cursor };
  return new ChangesView(
    { load: () => load(dataMode), guard, options: effectiveOptions },
    toRange(range),
    ROOT_CODEC,
  );
}

interface ChangesViewDependencies {
  readonly load: () => Promise<FeedOpener>;
  readonly guard: ScopeGuard;
  readonly options: ChangesOptions;
}

class ChangesView<K extends KeyCodec<unknown>, V extends Codec<unknown>> implements Changes<K, V> {
  readonly #deps: ChangesViewDependencies;
  readonly #range: KeyRange;
  readonly #codec: EntryCodec<K, V>;

  constructor(deps: ChangesViewDependencies, range: KeyRange, codec: EntryCodec<K, V>) {
    this.#deps = deps;
    this.#range = range;
    this.#codec = codec;
  }

  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs: ViewCodecs<K2, V2> = {},
  ): Changes<K2, V2> {
    const codec = subCodec<K2, V2>(this.#codec, prefix, codecs);
    const range = intersect(this.#range, toRange({ prefix: codec.prefix }));
    if (range === undefined) {
      throw new RangeError("The prefix is outside the change feed's range");
    }
    return new ChangesView(this.#deps, range, codec);
  }

  [Symbol.asyncIterator](): AsyncIterableIterator<ChangeEvent<KeyOut<K>, ValueOut<V>>> {
    const { load, guard, options } = this.#deps;
    const codec = this.#codec;
    return new LazyIterator(guard, async (startSignal) => {
      const { startReader } = await load();
      return startReader([this.#range], { ...options, releasesWhenIdle: true }, startSignal);
    }, ({ kind, ts, startTs, rows, cursor }) =>
      attachToJson({
        kind,
        ts: ts as Timestamp,
        startTs: startTs as Timestamp | undefined,
        // Copy the bytes, which other readers share.
        changes: rows.map(({ key, value, oldValue }) =>
          attachToJson({
            key: codec.decodeKey(key.slice()),
            value: value && codec.decodeValue(value.slice(), key),
            oldValue: oldValue && codec.decodeValue(oldValue.slice(), key),
          })
        ),
        cursor,
      }));
  }
}
