// SPDX-License-Identifier: Apache-2.0
// The key layout of a collection. `mod.ts` documents the format, which must not change. A record's `id` is
// its encoded key without the collection's prefix.

import { equalBytes } from "../bytes/compare.ts";
import { concatBytes } from "../bytes/concat.ts";
import { KeyMap, KeySet } from "../bytes/key_map.ts";
import { describeType } from "../bytes/utf8.ts";
import type { Codec, KeyCodec, PrefixKeyCodec } from "../codec/codec.ts";
import type { EntryCodec } from "../codec/coding.ts";
import { json } from "../codec/json.ts";
import { boolean, bytes, float64, int64, uint64, utf8 } from "../codec/scalars.ts";
import { type Versioning, versioningOf } from "../codec/schema_codec.ts";
import { structured } from "../codec/structured.ts";
import { tuple, type TupleItem, type TuplePrefix } from "../codec/tuple.ts";
import { TikvError } from "../errors.ts";
import { prefixOfView } from "../plan/typed_reader.ts";
import { maxKeyBytesOf } from "../txn/transaction/composite_call.ts";

/** The codec for the part of an index key after the index's prefix. */
export type IndexKeyCodec = PrefixKeyCodec<readonly TupleItem[], TuplePrefix<readonly TupleItem[]>>;

export interface IndexSpec {
  readonly name: string;
  readonly isUnique: boolean;
  /** Whether `extract` returns a list of index values instead of one. */
  readonly isMultiEntry: boolean;
  /** The user's index function. Its result is validated at runtime. */
  readonly extract: (value: unknown) => unknown;
}

export interface IndexEntry {
  readonly spec: IndexSpec;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** The index entries of a record, and the errors of indexes for which none could be computed. */
export interface DerivedEntries {
  readonly entries: readonly IndexEntry[];
  /** A failure without `spec` means that the value cannot be decoded. */
  readonly failures: readonly { readonly spec?: IndexSpec; readonly error: unknown }[];
}

type LayoutOption = "name" | "prefix" | "indexPrefix" | "hasCustomIndexPrefix" | "coding" | "specs";

/** The prefixes, codecs and indexes of a collection. Keys are relative to the view that it is bound to. */
export class Layout<K extends KeyCodec<unknown>, V extends Codec<unknown>> {
  /** The collection's name in error messages. */
  readonly name: string;
  readonly prefix: Uint8Array;
  readonly indexPrefix: Uint8Array;
  /** Whether the definition sets `indexPrefix`, which another collection could then have too. */
  readonly hasCustomIndexPrefix: boolean;
  readonly coding: EntryCodec<K, V>;
  readonly specs: readonly IndexSpec[];
  /** Whether the value codec is built in and has no schema, so that decoding never transforms a value. */
  readonly isSchemaless: boolean;
  /**
   * Whether the value codec is a scalar codec. Scalars are never versioned, so writes skip the version check.
   */
  readonly isScalar: boolean;
  /** Undefined unless the value codec has a schema. */
  readonly versioning: Versioning | undefined;
  readonly #maxKeyBytes: number;

  /** With a `view`, errors report full keys, and index keys are checked against the view's size limit. */
  constructor(
    { name, prefix, indexPrefix, hasCustomIndexPrefix, coding, specs }: Pick<Layout<K, V>, LayoutOption>,
    view: object = {},
  ) {
    this.name = name;
    this.prefix = prefix;
    this.indexPrefix = indexPrefix;
    this.hasCustomIndexPrefix = hasCustomIndexPrefix;
    this.coding = coding.under(concatBytes(prefixOfView(view), prefix));
    this.#maxKeyBytes = maxKeyBytesOf(view);
    this.specs = specs;
    const { decode } = coding.values;
    this.isScalar = [bytes, utf8, uint64, int64, float64, boolean].some((scalar) => scalar.decode === decode);
    this.isSchemaless = this.isScalar || decode === json().decode || decode === structured().decode;
    this.versioning = versioningOf(coding.values);
  }

  /** Returns the key of a record. */
  keyOf(id: Uint8Array): Uint8Array {
    return concatBytes(this.prefix, id);
  }

  /** Returns the key prefix of an index. */
  prefixOf({ name }: IndexSpec): Uint8Array {
    return concatBytes(this.indexPrefix, TUPLE.encode([name]));
  }

  /** Returns a record's distinct entries in an index. */
  indexEntries(spec: IndexSpec, id: Uint8Array, value: unknown): IndexEntry[] {
    const prefix = this.prefixOf(spec);
    const entries = indexValues(spec, value).flatMap((indexValue) => {
      const parts = toTuple(spec, indexValue);
      if (parts === undefined) return [];
      return spec.isUnique
        ? { spec, key: concatBytes(prefix, TUPLE.encode(parts)), value: concatBytes(FORMAT_VERSION, id) }
        : { spec, key: concatBytes(prefix, TUPLE.encode([...parts, id])), value: FORMAT_VERSION };
    });
    return entries.length < 2
      ? entries
      : [...new KeyMap(entries.map((entry) => [entry.key, entry])).values()];
  }

  /** Failures are returned instead of thrown, because a stored record may predate an index. */
  deriveEntries(id: Uint8Array, value: unknown): DerivedEntries {
    const entries: IndexEntry[] = [];
    const failures: DerivedEntries["failures"][number][] = [];
    for (const spec of this.specs) {
      try {
        const indexEntries = this.indexEntries(spec, id, value);
        for (const { key } of indexEntries) {
          if (key.length <= this.#maxKeyBytes) continue;
          const size = `${key.length} bytes, the limit is ${this.#maxKeyBytes} ("maxKeyBytes")`;
          throw new TikvError("too-large", `Key of index "${spec.name}" is too large: ${size}`);
        }
        for (const entry of indexEntries) entries.push(entry);
      } catch (error) {
        failures.push({ spec, error });
      }
    }
    return { entries, failures };
  }

  /** Returns the ID of the record that an index entry points to. */
  recordIdOf({ isUnique }: IndexSpec, parts: readonly TupleItem[], value: Uint8Array): Uint8Array {
    const id = value[0] !== FORMAT_VERSION[0] ? undefined : isUnique ? value.subarray(1) : parts.at(-1);
    if (id instanceof Uint8Array) return id;
    throw new TikvError("codec", `Invalid index entry in "${this.name}": it does not match the definition`);
  }

  /** Returns the index name of an entry of any definition; undefined if the bytes are not an index entry. */
  indexNameOf(key: Uint8Array, value: Uint8Array): string | undefined {
    try {
      const [name, ...parts] = TUPLE.decode(key.subarray(this.indexPrefix.length));
      return typeof name === "string" && parts.length > 0 && value[0] === FORMAT_VERSION[0]
        ? name
        : undefined;
    } catch {
      return undefined;
    }
  }

  /**
   * Returns the index and the record ID of an entry. Returns undefined if the index is no longer defined, or
   * if the key is not valid for a non-unique index.
   */
  parseEntry(
    key: Uint8Array,
    value: Uint8Array,
  ): { readonly spec: IndexSpec; readonly id: Uint8Array } | undefined {
    const [name, ...parts] = TUPLE.decode(key.subarray(this.indexPrefix.length));
    const spec = this.specs.find((spec) => spec.name === name);
    if (spec === undefined || (!spec.isUnique && !(parts.at(-1) instanceof Uint8Array))) return undefined;
    return { spec, id: this.recordIdOf(spec, parts, value) };
  }
}

function indexValues(spec: IndexSpec, value: unknown): readonly unknown[] {
  const result = spec.extract(value);
  if (!spec.isMultiEntry || result === undefined) return [result];
  if (Array.isArray(result) || result instanceof Set) return [...result];
  throw new TypeError(
    `Multi-entry index "${spec.name}" returned ${describeType(result)}: expected an array or a Set`,
  );
}

/**
 * Converts the result of an index function to tuple items. Undefined means that the record is not indexed.
 */
export function toTuple({ name }: IndexSpec, value: unknown): readonly TupleItem[] | undefined {
  if (value === undefined) return undefined;
  if (!Array.isArray(value)) return [value as TupleItem];
  if (value.length > 0) return value;
  throw new TypeError(
    `Empty array as a value of index "${name}": expected at least one item, or { multiEntry } to index each element`,
  );
}

/** The keys of a long list are cached, so the list must not change afterwards. */
export function hasEntry(entries: readonly IndexEntry[], { key }: Pick<IndexEntry, "key">): boolean {
  if (entries.length <= 8) return entries.some((entry) => equalBytes(entry.key, key));
  const keys = KEYS.get(entries) ?? new KeySet(entries.map((entry) => entry.key));
  KEYS.set(entries, keys);
  return keys.has(key);
}

export function entriesIn(entries: readonly IndexEntry[], spec: IndexSpec): IndexEntry[] {
  return entries.filter((entry) => entry.spec === spec);
}

export function entryIn(entries: readonly IndexEntry[], spec: IndexSpec): IndexEntry | undefined {
  return entries.find((entry) => entry.spec === spec);
}

export const TUPLE: IndexKeyCodec = tuple<readonly TupleItem[]>();
const KEYS = new WeakMap<readonly IndexEntry[], KeySet>();
const FORMAT_VERSION = Uint8Array.of(1);
