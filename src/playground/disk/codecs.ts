// SPDX-License-Identifier: Apache-2.0
// The primitive encodings of the data directory (docs/contributing/playground-format.md).

import { formatBigJson, parseBigJson } from "../../bytes/big_json.ts";
import type { Reader } from "../../bytes/reader.ts";
import type { Writer } from "../../bytes/writer.ts";

export interface Codec<T> {
  readonly write: (writer: Writer, value: T) => void;
  readonly read: (reader: Reader) => T;
}

export const U64: Codec<bigint> = {
  write: (writer, value) => writer.varint64(value),
  read: (reader) => reader.varint64(),
};

export const UINT: Codec<number> = {
  write: (writer, value) => writer.varint(value),
  read: (reader) => reader.varintNumber(),
};

export const BOOL: Codec<boolean> = {
  write: (writer, value) => writer.bool(value),
  read: (reader) => reader.bool(),
};

export const BYTES: Codec<Uint8Array> = {
  write: (writer, value) => writer.bytes(value),
  read: (reader) => reader.ownBytes(),
};

/** Like `BYTES`, but returns a view, which loads faster but retains its file chunk. */
export const VALUE: Codec<Uint8Array> = { ...BYTES, read: (reader) => reader.bytes() };

/** The key of a table that has one row. */
export const NOTHING: Codec<null> = { write: () => {}, read: () => null };

/** JSON text. Strings use it too, because it can represent lone surrogates. */
export function json<T>(): Codec<T> {
  return {
    write: (writer, value) => writer.string(formatBigJson(value)),
    read: (reader) => parseBigJson(reader.string()) as T,
  };
}

/** A member of a union of strings, as its index among the names. */
export function choice<T extends string>(indexes: Readonly<Record<T, number>>): Codec<T> {
  const names = new Map(Object.entries<number>(indexes).map(([name, index]) => [index, name as T]));
  return {
    write: (writer, value) => writer.varint(indexes[value]),
    read: (reader) => {
      const index = reader.varint32();
      const name = names.get(index);
      if (name === undefined) throw new Error(`a record has the unknown enum value ${index}`);
      return name;
    },
  };
}

export function optional<T>(codec: Codec<T>): Codec<T | undefined> {
  return {
    write: (writer, value) => {
      writer.bool(value !== undefined);
      if (value !== undefined) codec.write(writer, value);
    },
    read: (reader) => reader.bool() ? codec.read(reader) : undefined,
  };
}

export function list<T>(codec: Codec<T>): Codec<readonly T[]> {
  return {
    write: (writer, values) => {
      writer.varint(values.length);
      for (const value of values) codec.write(writer, value);
    },
    read: (reader) => {
      const values: T[] = [];
      for (let left = reader.varint32(); left > 0; left--) values.push(codec.read(reader));
      return values;
    },
  };
}

/** Every field of an object, in the order given. The names are not stored. */
export function struct<T>(fields: { readonly [Name in keyof T]-?: Codec<T[Name]> }): Codec<T> {
  const names = Object.keys(fields) as (keyof T)[];
  return {
    write: (writer, value) => {
      for (const name of names) fields[name].write(writer, value[name]);
    },
    read: (reader) => {
      const value: Partial<T> = {};
      for (const name of names) value[name] = fields[name].read(reader);
      return value as T;
    },
  };
}

/** Stores a value as another type. */
export function converted<T, Stored>(
  codec: Codec<Stored>,
  { encode, decode }: { readonly encode: (value: T) => Stored; readonly decode: (stored: Stored) => T },
): Codec<T> {
  return {
    write: (writer, value) => codec.write(writer, encode(value)),
    read: (reader) => decode(codec.read(reader)),
  };
}
