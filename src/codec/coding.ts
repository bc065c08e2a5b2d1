// SPDX-License-Identifier: Apache-2.0
// Converts between a view's typed keys and values and the stored bytes. A full key includes the view's
// prefix; a relative key does not.

import type { Clock } from "../async/time/clock.ts";
import { TimeSlicer } from "../async/time/time_slice.ts";
import { pooledBytes, pooledCopy } from "../bytes/pool.ts";
import { concatBytes, copyBytes, EMPTY } from "../bytes/concat.ts";
import {
  getStorage,
  type KeyArgument,
  type KeyMap,
  type KeyMapCodec,
  type ReadonlyKeyMap,
  TypedKeyMap,
} from "../bytes/key_map.ts";
import {
  type BoundsInput,
  type KeyRange,
  type PrefixInput,
  prefixRange,
  type RangeInput,
  toRange,
} from "../bytes/key_range.ts";
import { unshareEmpty } from "../bytes/ownership.ts";
import {
  asBytes,
  assertWellFormed,
  describeType,
  type KeyInput,
  toBytes,
  toBytesExpecting,
} from "../bytes/utf8.ts";
import { checkMethods, checkNames } from "../config/checks.ts";
import {
  type BoundOf,
  type Codec,
  type KeyCodec,
  type PrefixKeyCodec,
  type PrefixOf,
  type RangeInputOf,
  toKeyRange,
  type ValueOf,
} from "./codec.ts";
import { DecodeError } from "./decode_error.ts";
import { bytes } from "./scalars.ts";
import { newerVersionError } from "./schema_codec.ts";
import type { StandardSchema } from "./standard_schema.ts";
import { TikvError } from "../errors.ts";
import type { Entry } from "../types.ts";

/** The output type of a view's keys. */
export type KeyOut<K> = ValueOf<K>;
/** The input type of a view's keys. Byte keys also accept strings, encoded as UTF-8. */
export type KeyIn<K> = KeyArgument<ValueOf<K>>;
/** The output type of a view's values. */
export type ValueOut<V> = ValueOf<V>;
/**
 * The input type of a view's values. Byte values also accept strings; a schema codec also accepts its
 * schema's input type.
 */
export type ValueIn<V> =
  | KeyArgument<ValueOf<V>>
  | (V extends { readonly schema: StandardSchema<infer I, unknown> } ? I : never);
/**
 * A range of a view: `{ prefix }`, or `{ start, end }` with `start` inclusive and `end` exclusive. Both
 * bounds are optional; `{}` is the whole view.
 */
export type ViewRange<K> = PrefixInput<KeyArgument<PrefixOf<K>>> | BoundsInput<KeyArgument<BoundOf<K>>>;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode ViewRange}.
 */
export type RawRange<K> = ViewRange<K>;

/** The codecs of a view. Omitted ones are inherited from the parent view. */
export interface ViewCodecs<K, V> {
  /** Codec of the keys. */
  readonly key?: K | undefined;
  /** Codec of the values. */
  readonly value?: V | undefined;
}

/** The default key codec. */
export type ByteKeys = PrefixKeyCodec<Uint8Array>;
/** The default value codec. */
export type ByteValues = Codec<Uint8Array>;

/**
 * The prefix and codecs of a view. Encoding copies the codec's output, because it may be the caller's array
 * or a buffer that the codec reuses.
 */
export class EntryCodec<K extends KeyCodec<unknown>, V extends Codec<unknown>> {
  readonly prefix: Uint8Array;
  readonly keys: K;
  readonly values: V;
  // Byte keys and values bypass the codec, because they may also be strings, which `codec.bytes` rejects.
  readonly #hasByteKeys: boolean;
  readonly #hasByteValues: boolean;
  /** Prepended to the keys in errors. */
  #outerPrefix: Uint8Array = EMPTY;
  readonly #mapKeys: KeyMapCodec<KeyOut<K>, KeyIn<K>> = {
    encode: (key) => this.prefix.length === 0 ? this.#encodeRelativeKey(key) : this.encodeKeyPooled(key),
    // Copied, because the map still needs the encoded key for lookups.
    decode: (encoded) => this.#decodeRelativeKey(copyBytes(this.stripPrefix(encoded))),
  };

  constructor(prefix: Uint8Array, keys: K, values: V) {
    this.prefix = prefix;
    this.keys = keys;
    this.values = values;
    this.#hasByteKeys = (keys as KeyCodec<unknown>) === bytes;
    this.#hasByteValues = (values as Codec<unknown>) === bytes;
  }

  /** Returns a copy whose errors report full keys, for data that is read through a view with this prefix. */
  under(outerPrefix: Uint8Array): EntryCodec<K, V> {
    const codec = new EntryCodec(this.prefix, this.keys, this.values);
    codec.#outerPrefix = outerPrefix;
    return codec;
  }

  /** Encodes a key, including the view's prefix. */
  encodeKey(key: KeyIn<K>): Uint8Array {
    const relativeKey = this.#encodeRelativeKey(key);
    return this.#hasByteKeys && typeof key === "string"
      ? this.addPrefix(relativeKey)
      : concatBytes(this.prefix, relativeKey);
  }

  /** Like `encodeKey()`, but uses a pooled buffer, which must not outlive the call. */
  encodeKeyPooled(key: KeyIn<K>): Uint8Array {
    const pooled = this.#hasByteKeys && typeof key === "string" ? pooledBytes(this.prefix, key) : undefined;
    return pooled ?? pooledCopy(this.prefix, this.#encodeRelativeKey(key));
  }

  /** Encodes without a copy if possible, for a consumer that copies synchronously. */
  borrowKey(key: KeyIn<K>): Uint8Array {
    const isEncoded = this.#hasByteKeys && this.prefix.length === 0 && typeof key !== "string";
    return isEncoded ? this.#encodeRelativeKey(key) : this.encodeKeyPooled(key);
  }

  decodeKey(encoded: Uint8Array): KeyOut<K> {
    return this.#decodeRelativeKey(unshareEmpty(this.stripPrefix(encoded)));
  }

  /** Converts a full key to a relative key. */
  stripPrefix(encoded: Uint8Array): Uint8Array {
    return this.prefix.length === 0 ? encoded : encoded.subarray(this.prefix.length);
  }

  /** Converts a relative key to a full key. */
  addPrefix(relativeKey: Uint8Array): Uint8Array {
    return this.prefix.length === 0 ? relativeKey : concatBytes(this.prefix, relativeKey);
  }

  encodeValue(value: ValueIn<V>): Uint8Array {
    const encoded = this.#valueBytes(value);
    return this.#hasByteValues && typeof value === "string" ? encoded : copyBytes(encoded);
  }

  /** Like `encodeValue()`, but uses a pooled buffer, which must not outlive the call. */
  encodeValuePooled(value: ValueIn<V>): Uint8Array {
    const encoded = this.borrowValue(value);
    return this.#hasByteValues && typeof value === "string" ? encoded : pooledCopy(EMPTY, encoded);
  }

  /** Encodes without a copy, for a consumer that copies synchronously. */
  borrowValue(value: ValueIn<V>): Uint8Array {
    const pooled = this.#hasByteValues && typeof value === "string" ? pooledBytes(EMPTY, value) : undefined;
    return pooled ?? this.#valueBytes(value);
  }

  /** Returns the value if it is a string whose UTF-8 encoding can be deferred; otherwise undefined. */
  textOf(value: ValueIn<V>): string | undefined {
    if (!this.#hasByteValues || typeof value !== "string") return undefined;
    assertWellFormed(value);
    return value;
  }

  /** Decodes the value stored under the encoded `key`. */
  decodeValue(encoded: Uint8Array, key: Uint8Array): ValueOut<V> {
    try {
      return this.#decodeValue(encoded);
    } catch (error) {
      throw this.decodeError(error, { key, value: encoded });
    }
  }

  /** Like `decodeValue()`, with a typed key that is encoded only on error. */
  decodeValueOf(encoded: Uint8Array, key: KeyIn<K>): ValueOut<V> {
    try {
      return this.#decodeValue(encoded);
    } catch (error) {
      throw this.decodeError(error, { key: this.encodeKey(key), value: encoded });
    }
  }

  /** Throws a `DecodeError` if the value has a newer schema version than the codec supports. */
  assertNotNewer(encoded: Uint8Array | undefined, key: Uint8Array): void {
    if (encoded === undefined) return;
    const error = newerVersionError(this.values, encoded);
    if (error !== undefined) throw this.decodeError(error, { key, value: encoded });
  }

  /**
   * Wraps a codec error in a `DecodeError` for the entry. The message of a third-party error is omitted,
   * because it may quote data.
   */
  decodeError(error: unknown, { key, value }: Entry): DecodeError {
    const isCodecError = TikvError.is(error) && error.kind === "codec";
    // A codec's own subclass must stay reachable, so only the package's wrappers are dropped.
    const isWrapper = isCodecError && (error.constructor === TikvError || error instanceof DecodeError);
    return new DecodeError(
      isCodecError ? error.message : `Cannot decode ${value.length} bytes: the codec threw`,
      {
        key: concatBytes(this.#outerPrefix, key),
        value,
        cause: isWrapper ? error.cause ?? error : error,
      },
    );
  }

  /** Decodes stored entries. A byte view without a prefix returns them without copying. */
  decodeEntries(entries: readonly Entry[]): readonly Entry<KeyOut<K>, ValueOut<V>>[] {
    if (
      this.#hasByteKeys && this.#hasByteValues && this.prefix.length === 0 &&
      !entries.some(hasEmptyKeyOrValue)
    ) {
      return entries as readonly Entry<KeyOut<K>, ValueOut<V>>[];
    }
    return entries.map(({ key, value }) => ({
      key: this.decodeKey(key),
      value: this.decodeValue(value, key),
    }));
  }

  /** Encodes a range, including the view's prefix. */
  encodeRange(range: ViewRange<K>): KeyRange {
    const relativeKey = this.#hasByteKeys
      ? toRange(range as RangeInput)
      : toKeyRange(this.keys, range as RangeInputOf<K>);
    return this.prefix.length === 0 ? relativeKey : prefixRange(this.prefix, relativeKey);
  }

  /**
   * Converts a map of stored entries to a typed map, dropping undefined values. Decodes in place, so
   * `storedEntries` must not be shared, and yields to the event loop periodically.
   */
  async decodeMap<T, U>(
    storedEntries: KeyMap<T | undefined>,
    decode: (value: T, key: Uint8Array) => U,
    clock: Clock,
  ): Promise<ReadonlyKeyMap<U, KeyOut<K>>> {
    const timeSlicer = new TimeSlicer(clock);
    const { table, values } = getStorage<unknown>(storedEntries);
    for (let index = 0; index < values.length; index++) {
      const value = values[index];
      if (value === undefined) table.remove(index);
      else values[index] = decode(value as T, table.keys[index] ?? EMPTY);
      if (timeSlicer.isExpired()) await timeSlicer.next();
    }
    return new TypedKeyMap(this.#mapKeys, storedEntries as KeyMap<unknown> as KeyMap<U>);
  }

  #decodeValue(encoded: Uint8Array): ValueOut<V> {
    const input = unshareEmpty(encoded);
    return (this.#hasByteValues ? input : this.values.decode(input)) as ValueOut<V>;
  }

  #valueBytes(value: ValueIn<V>): Uint8Array {
    return this.#hasByteValues
      ? toBytesExpecting(value as KeyInput, EXPECTED_VALUE)
      : checkEncoded(this.values.encode(value), "value");
  }

  #encodeRelativeKey(key: KeyIn<K>): Uint8Array {
    return this.#hasByteKeys ? toBytes(key as KeyInput) : checkEncoded(this.keys.encode(key), "key");
  }

  #decodeRelativeKey(encoded: Uint8Array): KeyOut<K> {
    return (this.#hasByteKeys ? encoded : this.keys.decode(encoded)) as KeyOut<K>;
  }
}

// The hint is for callers who pass an object, as with a document database.
const EXPECTED_VALUE = 'a Uint8Array or a string, or a view with a codec: sub("", { value: codec.json() })';

/** The coding of a root view: no prefix, byte keys and byte values. */
export const ROOT_CODEC: EntryCodec<ByteKeys, ByteValues> = new EntryCodec<ByteKeys, ByteValues>(
  EMPTY,
  bytes,
  bytes,
);

export function subCodec<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  parent: EntryCodec<KeyCodec<unknown>, Codec<unknown>>,
  prefix: KeyInput,
  codecs: ViewCodecs<K, V>,
): EntryCodec<K, V> {
  checkNames("the codecs", codecs, CODEC_NAMES);
  checkMethods("key", codecs.key, ["encode", "decode"]);
  checkMethods("value", codecs.value, ["encode", "decode"]);
  // An omitted codec is inherited. The cast is safe because `K` and `V` default to the outer view's codec
  // types.
  const keys = codecs.key ?? parent.keys as K;
  const values = codecs.value ?? parent.values as V;
  // `concatBytes` copies the prefix, which the caller may modify later.
  return new EntryCodec(concatBytes(parent.prefix, toBytes(prefix)), keys, values);
}

function hasEmptyKeyOrValue({ key, value }: Entry): boolean {
  return key.length === 0 || value.length === 0;
}

/** Validates the result of a user-supplied codec at runtime. */
function checkEncoded(encoded: unknown, label: string): Uint8Array {
  const result = asBytes(encoded);
  if (result !== undefined) return result;
  throw new TypeError(`The codec returned ${describeType(encoded)} for the ${label}: expected bytes`);
}

/** Validates a list argument. Strings and byte arrays are iterable, but are rejected as a likely mistake. */
export function checkIterable<T>(values: Iterable<T>, label: string): Iterable<T> {
  const value: unknown = values;
  const isIterable = typeof value === "object" && value !== null && Symbol.iterator in value;
  if (isIterable && !ArrayBuffer.isView(value)) return values;
  throw new TypeError(
    `Cannot use ${describeType(value)} as a list of ${label}: expected an iterable of them`,
  );
}

const CODEC_NAMES: ReadonlySet<string> = new Set(["key", "value"]);
