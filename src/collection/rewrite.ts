// SPDX-License-Identifier: Apache-2.0
// What migrate() would store for a record, what that would lose, and whether the record may belong to a nested
// collection. Nothing stored names a record's collection, so the last is inferred from its key.

import { equalBytes } from "../bytes/compare.ts";
import { copyBytes } from "../bytes/concat.ts";
import { KeyMap } from "../bytes/key_map.ts";
import { writeCbor } from "../codec/cbor_write.ts";
import { json } from "../codec/json.ts";
import { isPlainObject } from "../codec/same_value.ts";
import type { AnyLayout, StoredRecord } from "./stored_record.ts";

export interface Rewrite {
  /** Absent if the record needs no rewrite, or cannot have one. */
  readonly newValue?: Uint8Array;
  readonly error?: string;
  /** The paths of the stored fields that the new value lacks. */
  readonly droppedFields?: readonly string[];
  /** The IDs that the record's key extends. If such a record exists, this one may be nested in it. */
  readonly parentIds?: readonly Uint8Array[];
}

export function planRewrite(layout: AnyLayout, { id, encoded, isDecodable }: StoredRecord): Rewrite {
  if (encoded === undefined || !isDecodable) return {};
  const { coding, isSchemaless } = layout;
  const decode = (bytes: Uint8Array): unknown => coding.values.decode(copyBytes(bytes));
  try {
    const value = decode(encoded);
    const newValue = coding.encodeValue(value);
    // Skip built-in, schemaless codecs: re-encoding gains nothing and could lose the precision of numbers
    // written by clients in other languages.
    if (isSchemaless || equalBytes(newValue, encoded)) return {};
    const roundTripped = decode(newValue);
    // A randomized encoding, such as encryption, never reproduces its bytes, so the values are compared.
    const isStable = equalBytes(coding.encodeValue(roundTripped), newValue) ||
      equalBytes(writeCbor(roundTripped), writeCbor(value));
    if (!isStable) return { error: "The codec changes the value on each rewrite" };
    // A downgrade may omit a field that the upgrade restores.
    const [before, stored] = [storedValue(layout, encoded), storedValue(layout, newValue)];
    const unreadable = new Set(missingFields(before, isPlainObject(roundTripped) ? roundTripped : stored));
    const droppedFields = missingFields(before, stored).filter((field) => unreadable.has(field));
    return { newValue, droppedFields, parentIds: parentIdsOf(layout, id) };
  } catch (error) {
    return { error: formatError(error) };
  }
}

/** A record that a rewrite would strip. */
export interface FieldLoss {
  readonly id: Uint8Array;
  readonly fields: readonly string[];
  /** The number of IDs that its key extends. */
  readonly depth: number;
  readonly hasParent: boolean;
}

/**
 * Returns the records that appear to be nested, with the fields that only they would lose. A field belongs to
 * the collection if a record with a shorter path loses it too. Otherwise it belongs to a nested collection if
 * a record with a parent has it, and that also protects the records whose parent is gone.
 *
 * `depths` carries this between pages: for each field, the least depth that lost it, or `Infinity` if nested.
 */
export function findNested(losses: readonly FieldLoss[], depths: Map<string, number>): KeyMap<string[]> {
  const nested = new KeyMap<string[]>();
  const ordered = losses.toSorted((a, b) => a.depth - b.depth || Number(b.hasParent) - Number(a.hasParent));
  for (const { id, fields, depth, hasParent } of ordered) {
    const own = fields.filter((field) =>
      hasParent ? (depths.get(field) ?? Infinity) >= depth : depth > 0 && depths.get(field) === Infinity
    );
    if (own.length > 0) nested.set(id, own);
    for (const field of own.length > 0 ? own : fields) {
      if (!depths.has(field) && depths.size >= MAX_FIELDS) continue;
      depths.set(field, own.length > 0 ? Infinity : Math.min(depth, depths.get(field) ?? Infinity));
    }
  }
  return nested;
}

export function formatError(error: unknown): string {
  return error instanceof Error && error.cause !== undefined ? `${error} (${error.cause})` : String(error);
}

/** Returns the value before upgrades and validation; undefined in a custom format other than JSON. */
function storedValue({ versioning }: AnyLayout, encoded: Uint8Array): unknown {
  try {
    const [stored] = versioning?.decodeVersions(copyBytes(encoded)) ?? [json().decode(encoded)];
    return stored;
  } catch {
    return undefined;
  }
}

/** Returns paths such as `body` and `items[].note`. */
function missingFields(before: unknown, after: unknown): string[] {
  const paths = new Set<string>();
  const visited = new Set<unknown>();
  const visit = (old: unknown, next: unknown, path: string): void => {
    if (typeof old !== "object" || visited.has(old)) return;
    visited.add(old);
    if (Array.isArray(old) && Array.isArray(next)) {
      old.forEach((item, index) => visit(item, next[index], `${path}[]`));
    } else if (isPlainObject(old) && isPlainObject(next)) {
      for (const [name, value] of Object.entries(old)) {
        const field = path === "" ? name : `${path}.${name}`;
        if (Object.hasOwn(next, name)) visit(value, next[name], field);
        else if (value !== undefined) paths.add(field);
      }
    }
  };
  visit(before, after, "");
  return [...paths];
}

/** Throws if the ID is not a key of this collection. */
function parentIdsOf({ coding, prefix }: AnyLayout, id: Uint8Array): Uint8Array[] {
  const key = coding.decodeKey(copyBytes(id));
  const parents: Uint8Array[] = [];
  const last = String.fromCharCode(prefix.at(-1) ?? 0);
  const separators = /[a-z\d]/i.test(last) ? "/:" : `/:${last}`;
  const isText = typeof key === "string" || key instanceof Uint8Array;
  if (Array.isArray(key)) {
    for (let items = 1; items < Math.min(key.length, MAX_PARENTS); items++) {
      try {
        parents.push(coding.encodeKey(key.slice(0, items)));
      } catch {
        // A custom key codec need not accept a shorter array.
      }
    }
  }
  for (let length = 1; isText && length < id.length && parents.length < MAX_PARENTS; length++) {
    if (separators.includes(String.fromCharCode(id[length] ?? 0))) parents.push(id.subarray(0, length));
  }
  return parents;
}

const MAX_PARENTS = 8;
const MAX_FIELDS = 1_000;
