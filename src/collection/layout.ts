// SPDX-License-Identifier: Apache-2.0
// Where a collection keeps what, in bytes. `mod.ts` has the format, which stays for ever.

import { equalBytes } from "../bytes/compare.ts";
import { concatBytes } from "../bytes/concat.ts";
import type { Codec, KeyCodec, PrefixKeyCodec } from "../codec/codec.ts";
import type { Coding } from "../codec/coding.ts";
import { json } from "../codec/json.ts";
import { boolean, bytes, float64, int64, uint64, utf8 } from "../codec/scalars.ts";
import { type Versioning, versioningOf } from "../codec/schema_codec.ts";
import { structured } from "../codec/structured.ts";
import { tuple, type TupleItem, type TuplePrefix } from "../codec/tuple.ts";
import { TikvError } from "../errors.ts";
import { prefixOfView } from "../plan/typed_reader.ts";
import { maxKeyBytesOf } from "../txn/transaction/composed_call.ts";
import { UniqueIndexError } from "./unique_index_error.ts";

/** The codec of what follows the prefix of the indexes. */
export type PartsCodec = PrefixKeyCodec<readonly TupleItem[], TuplePrefix<readonly TupleItem[]>>;

/** One index of a collection. */
export interface IndexRule {
  readonly name: string;
  readonly isUnique: boolean;
  /** The caller's function: what it gives need not be what its type says. */
  readonly of: (value: unknown) => unknown;
}

/** An entry of an index. */
export interface IndexEntry {
  readonly rule: IndexRule;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** The index entries of a record, and why others could not be computed. */
export interface Indexing {
  readonly entries: readonly IndexEntry[];
  /** A failure without a rule means that the value cannot be decoded. */
  readonly failures: readonly { readonly rule?: IndexRule; readonly error: unknown }[];
}

type LayoutOption = "name" | "prefix" | "indexPrefix" | "coding" | "rules";

/** The keys and the codecs of a collection. Keys are those of the view that the collection is used on. */
export class Layout<K extends KeyCodec<unknown>, V extends Codec<unknown>> {
  /** For errors. */
  readonly name: string;
  readonly prefix: Uint8Array;
  readonly indexPrefix: Uint8Array;
  readonly coding: Coding<K, V>;
  readonly rules: readonly IndexRule[];
  /** Whether the value codec is a built-in one without a schema, which returns exactly what is stored. */
  readonly isPlain: boolean;
  /** Whether it is a scalar codec, whose values cannot be version 1 of a schema. */
  readonly isScalar: boolean;
  /** Undefined unless the value codec has a schema. */
  readonly versioning: Versioning | undefined;
  readonly #maxKeyBytes: number;

  /** With a `view`, errors report whole keys and index keys are checked against its size limit. */
  constructor(
    { name, prefix, indexPrefix, coding, rules }: Pick<Layout<K, V>, LayoutOption>,
    view: object = {},
  ) {
    this.name = name;
    this.prefix = prefix;
    this.indexPrefix = indexPrefix;
    this.coding = coding.under(concatBytes(prefixOfView(view), prefix));
    this.#maxKeyBytes = maxKeyBytesOf(view);
    this.rules = rules;
    const { decode } = coding.values;
    this.isScalar = [bytes, utf8, uint64, int64, float64, boolean].some((scalar) => scalar.decode === decode);
    this.isPlain = this.isScalar || decode === json().decode || decode === structured().decode;
    this.versioning = versioningOf(coding.values);
  }

  /** The key of an entry of which the own key is given. */
  keyOf(own: Uint8Array): Uint8Array {
    return concatBytes(this.prefix, own);
  }

  /** What all keys of an index begin with. */
  prefixOf({ name }: IndexRule): Uint8Array {
    return concatBytes(this.indexPrefix, TUPLE.encode([name]));
  }

  /** What an index has of an entry; undefined when that is nothing. */
  indexEntry(rule: IndexRule, own: Uint8Array, value: unknown): IndexEntry | undefined {
    const parts = partsOf(rule, rule.of(value));
    if (parts === undefined) return undefined;
    const prefix = this.prefixOf(rule);
    return rule.isUnique
      ? { rule, key: concatBytes(prefix, TUPLE.encode(parts)), value: concatBytes(VERSION, own) }
      : { rule, key: concatBytes(prefix, TUPLE.encode([...parts, own])), value: VERSION };
  }

  /**
   * Indexes an encoded value, so index functions see what readers will see. Failures are returned instead of thrown,
   * because a stored record may predate an index or the codec.
   */
  index(own: Uint8Array, encoded: Uint8Array | undefined): Indexing {
    if (this.rules.length === 0 || encoded === undefined) return { entries: [], failures: [] };
    let value: unknown;
    try {
      value = this.coding.values.decode(encoded);
    } catch (error) {
      return { entries: [], failures: [{ error }] };
    }
    return this.indexValue(own, value);
  }

  /** The same for a decoded value. */
  indexValue(own: Uint8Array, value: unknown): Indexing {
    const entries: IndexEntry[] = [];
    const failures: Indexing["failures"][number][] = [];
    for (const rule of this.rules) {
      try {
        const entry = this.indexEntry(rule, own, value);
        if (entry === undefined) continue;
        if (entry.key.length > this.#maxKeyBytes) {
          const size = `${entry.key.length} bytes, the limit is ${this.#maxKeyBytes} ("maxKeyBytes")`;
          throw new TikvError("too-large", `Key of index "${rule.name}" is too large: ${size}`);
        }
        entries.push(entry);
      } catch (error) {
        failures.push({ rule, error });
      }
    }
    return { entries, failures };
  }

  /** The own key of the entry that an entry of an index leads to. */
  ownerOf({ isUnique }: IndexRule, parts: readonly TupleItem[], value: Uint8Array): Uint8Array {
    const own = value[0] !== VERSION[0] ? undefined : isUnique ? value.subarray(1) : parts.at(-1);
    if (own instanceof Uint8Array) return own;
    throw new TikvError("codec", `Invalid index entry in "${this.name}": it does not match the definition`);
  }

  /**
   * Where an entry of any index leads to; undefined for those of an index that is not in the definition, or was
   * another kind of index.
   */
  leadOf(
    key: Uint8Array,
    value: Uint8Array,
  ): { readonly rule: IndexRule; readonly own: Uint8Array } | undefined {
    const [name, ...parts] = TUPLE.decode(key.subarray(this.indexPrefix.length));
    const rule = this.rules.find((rule) => rule.name === name);
    if (rule === undefined || (!rule.isUnique && !(parts.at(-1) instanceof Uint8Array))) return undefined;
    return { rule, own: this.ownerOf(rule, parts, value) };
  }

  /** The error for what another entry has. */
  taken({ name }: IndexRule, key: Uint8Array): UniqueIndexError {
    const message = `Unique index "${name}" of "${this.name}" is violated: another record has the same value`;
    return new UniqueIndexError(message, { key, index: name });
  }
}

/** The parts of the value of an index; undefined for an entry that is not in it. */
export function partsOf({ name }: IndexRule, value: unknown): readonly TupleItem[] | undefined {
  if (value === undefined) return undefined;
  if (!Array.isArray(value)) return [value as TupleItem];
  if (value.length > 0) return value;
  throw new TypeError(`Empty array as a value of index "${name}": expected at least one item`);
}

/** Whether an entry is among others. */
export function hasEntry(entries: readonly IndexEntry[], { key }: Pick<IndexEntry, "key">): boolean {
  return entries.some((entry) => equalBytes(entry.key, key));
}

export const TUPLE: PartsCodec = tuple<readonly TupleItem[]>();
const VERSION = Uint8Array.of(1);
