// SPDX-License-Identifier: Apache-2.0
// The read methods shared by all views: raw, snapshot, transaction and expiry. Each view supplies a
// `ByteSource`.

import type { Clock } from "../async/time/clock.ts";
import { EMPTY } from "../bytes/concat.ts";
import type { KeyMap, ReadonlyKeyMap } from "../bytes/key_map.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import {
  checkIterable,
  type EntryCodec,
  type KeyIn,
  type KeyOut,
  type ValueOut,
  type ViewRange,
} from "../codec/coding.ts";
import type { CallOptions, Entry } from "../types.ts";
import { encodeCursor } from "./cursor.ts";
import {
  checkScanOptions,
  remainingRange,
  type SCAN_OPTIONS_SCHEMA,
  type ScanOptions,
  type ScanRequest,
} from "./scan_options.ts";
import { collect, mapEach, type PageTiming, ScanResult } from "./scan_result.ts";

/** The non-empty pages of a scan. */
export interface Pages<E = Entry> {
  /** Must not be called before the previous call has settled. */
  next(...args: [] | [undefined]): Promise<IteratorResult<readonly E[], void>>;
  /** Ends the scan, and waits for the read in flight. */
  return(value?: undefined): Promise<IteratorResult<readonly E[], void>>;
  [Symbol.asyncIterator](): Pages<E>;
}

/** Starts one pass over a scan's range, reading at most `limit` entries. */
export type PageOpener = (limit: number, timing: PageTiming) => Pages;

/**
 * A value, or a record that holds it with metadata. Accepting both lets a source return its maps without
 * copying.
 */
export type ReadValue = Uint8Array | { readonly value: Uint8Array };

/** The name of each read method in errors, events and spans. */
export type ReadNames = Readonly<Record<"get" | "has" | "batchGet" | "scan" | "scanKeys" | "count", string>>;

/**
 * Reads bytes for a {@linkcode TypedReader}. Each source validates its read options, so it can accept
 * additional ones. Its methods may throw synchronously.
 */
export interface ByteSource {
  readonly names: ReadNames;
  readonly clock: Clock;
  /**
   * The scan options schema; defaults to `SCAN_OPTIONS_SCHEMA`. Parsed options are passed in the
   * `ScanRequest`.
   */
  readonly scanOptions?: Pick<typeof SCAN_OPTIONS_SCHEMA, "read">;
  get(key: Uint8Array, name: string, options: CallOptions | undefined): Promise<ReadValue | undefined>;
  /** Returns a new map, in the order of the keys. The source decides whether to encode them in time slices. */
  batchGet<T>(
    keys: Iterable<T>,
    encode: (key: T) => Uint8Array,
    options: CallOptions | undefined,
  ): Promise<KeyMap<ReadValue | undefined>>;
  /** Prepares a scan without sending a request. Called when the `ScanResult` is created. */
  scan(request: ScanRequest): PageOpener;
  /** Resolves with `undefined` if the stores cannot count for this source; the reader then scans the keys. */
  count(range: KeyRange, options: CallOptions | undefined): Promise<number | undefined>;
  /** Wraps each call that the user awaits, including its encoding and decoding. */
  track?<T>(name: string, work: () => Promise<T>): Promise<T>;
}

/** Returns the operation names for a kind of view, such as `"raw.get"` for `"raw"`. */
export function createReadNames(kind: string): ReadNames {
  return {
    get: `${kind}.get`,
    has: `${kind}.has`,
    batchGet: `${kind}.batchGet`,
    scan: `${kind}.scan`,
    scanKeys: `${kind}.scanKeys`,
    count: `${kind}.count`,
  };
}

// A global symbol, because after a hot reload the view may come from another copy of this module.
const PREFIX: unique symbol = Symbol.for("@tikv/client/prefix");

/** Applies a view's prefix and codecs to a source. The public interfaces document the methods. */
export class TypedReader<K extends KeyCodec<unknown>, V extends Codec<unknown>> {
  readonly #source: ByteSource;
  readonly #codec: EntryCodec<K, V>;

  constructor(source: ByteSource, codec: EntryCodec<K, V>) {
    this.#source = source;
    this.#codec = codec;
  }

  get(key: KeyIn<K>, options?: CallOptions): Promise<ValueOut<V> | undefined> {
    const name = this.#source.names.get;
    return this.#call(name, async () => {
      const result = await this.#source.get(this.#codec.encodeKeyPooled(key), name, options);
      return result === undefined ? undefined : this.#codec.decodeValueOf(valueBytes(result), key);
    });
  }

  has(key: KeyIn<K>, options?: CallOptions): Promise<boolean> {
    const name = this.#source.names.has;
    return this.#call(
      name,
      async () => await this.#source.get(this.#codec.encodeKeyPooled(key), name, options) !== undefined,
    );
  }

  batchGet(keys: Iterable<KeyIn<K>>, options?: CallOptions): Promise<ReadonlyKeyMap<ValueOut<V>, KeyOut<K>>> {
    const source = this.#source;
    const codec = this.#codec;
    return this.#call(source.names.batchGet, async () => {
      const result = await source.batchGet(
        checkIterable(keys, "keys"),
        (key) => codec.encodeKeyPooled(key),
        options,
      );
      return await codec.decodeMap(
        result,
        (value, key) => codec.decodeValue(valueBytes(value), key),
        source.clock,
      );
    });
  }

  scan(range: ViewRange<K>, options?: ScanOptions<KeyIn<K>>): ScanResult<Entry<KeyOut<K>, ValueOut<V>>> {
    return this.#scan({ range, options, isKeysOnly: false }, (page) => this.#codec.decodeEntries(page));
  }

  scanKeys(range: ViewRange<K>, options?: ScanOptions<KeyIn<K>>): ScanResult<KeyOut<K>> {
    const decode = (page: readonly Entry[]): KeyOut<K>[] => page.map(({ key }) => this.#codec.decodeKey(key));
    return this.#scan({ range, options, isKeysOnly: true }, decode);
  }

  count(range: ViewRange<K>, options?: CallOptions): Promise<number> {
    const source = this.#source;
    const name = source.names.count;
    return this.#call(name, async () => {
      const encodedRange = this.#codec.encodeRange(range);
      const storeCount = await source.count(encodedRange, options);
      if (storeCount !== undefined) return storeCount;
      const scan = {
        ...checkScanOptions(options, source.scanOptions),
        name,
        range: encodedRange,
        isKeysOnly: true,
      };
      let keys = 0;
      for await (const page of source.scan(scan)(Infinity, "on-demand")) keys += page.length;
      return keys;
    });
  }

  #scan<T>(
    { range, options, isKeysOnly }: {
      readonly range: ViewRange<K>;
      readonly options: ScanOptions<KeyIn<K>> | undefined;
      readonly isKeysOnly: boolean;
    },
    decode: (page: readonly Entry[]) => readonly T[],
  ): ScanResult<T> {
    const source = this.#source;
    const name = isKeysOnly ? source.names.scanKeys : source.names.scan;
    const scanOptions = checkScanOptions(options, source.scanOptions);
    const { remaining, scope } = remainingRange(this.#codec, range, scanOptions);
    const openPages = source.scan({ ...scanOptions, name, range: remaining, isKeysOnly });
    const { limit } = scanOptions;
    return new ScanResult((timing) => mapEach(openPages(limit, timing), decode), {
      run: (work) => this.#call(name, work),
      readAll: () => collect(openPages(limit, "on-demand"), decode),
      readPage: async () => {
        if (limit === Infinity) throw new TypeError('Cannot read one page: expected a scan with a "limit"');
        const entries: Entry[] = [];
        // Read one extra entry to detect whether there is another page.
        for await (const page of openPages(limit + 1, "on-demand")) entries.push(...page);
        const last = entries.length > limit ? entries[limit - 1] : undefined;
        const cursor = last && encodeCursor(scope, this.#codec.stripPrefix(last.key));
        return { items: [...decode(entries.slice(0, limit))], cursor };
      },
    });
  }

  #call<T>(name: string, work: () => Promise<T>): Promise<T> {
    return this.#source.track === undefined ? work() : this.#source.track(name, work);
  }

  // Not declared as a class member: isolated declarations do not support computed names.
  static {
    Object.defineProperty(this.prototype, PREFIX, {
      get(this: TypedReader<KeyCodec<unknown>, Codec<unknown>>): Uint8Array {
        return this.#codec.prefix;
      },
    });
  }
}

export function prefixOfView(view: object): Uint8Array {
  return (view as { readonly [PREFIX]?: Uint8Array })[PREFIX] ?? EMPTY;
}

function valueBytes(result: ReadValue): Uint8Array {
  return ArrayBuffer.isView(result) ? result : result.value;
}
