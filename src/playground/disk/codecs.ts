// SPDX-License-Identifier: Apache-2.0
// The primitive encodings of the data directory (docs/contributing/playground-format.md).

import { formatBigJson, parseBigJson } from "../../bytes/big_json.ts";
import type { ProtoReader } from "../../bytes/reader.ts";
import type { ProtoWriter } from "../../bytes/writer.ts";

export interface RecordCodec<T> {
  readonly write: (writer: ProtoWriter, value: T) => void;
  readonly read: (reader: ProtoReader) => T;
}

export const U64: RecordCodec<bigint> = {
  write: (writer, value) => writer.varint64(value),
  read: (reader) => reader.varint64(),
};

export const UINT: RecordCodec<number> = {
  write: (writer, value) => writer.varint(value),
  read: (reader) => reader.varintNumber(),
};

export const BOOL: RecordCodec<boolean> = {
  write: (writer, value) => writer.bool(value),
  read: (reader) => reader.bool(),
};

export const BYTES: RecordCodec<Uint8Array> = {
  write: (writer, value) => writer.bytes(value),
  read: (reader) => reader.copyBytes(),
};

/** Like `BYTES`, but decodes without copying. This is faster, but keeps the whole read buffer in memory. */
export const VALUE: RecordCodec<Uint8Array> = { ...BYTES, read: (reader) => reader.bytes() };

/** The key of a table that has one row. */
export const UNIT_KEY: RecordCodec<null> = { write: () => {}, read: () => null };

/** Encodes a value as JSON. Also used for strings, because JSON preserves lone surrogates. */
export function json<T>(): RecordCodec<T> {
  return {
    write: (writer, value) => writer.string(formatBigJson(value)),
    read: (reader) => parseBigJson(reader.string()) as T,
  };
}

/** Encodes a string enum as an integer. */
export function enumCodec<T extends string>(indexes: Readonly<Record<T, number>>): RecordCodec<T> {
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

export function optional<T>(codec: RecordCodec<T>): RecordCodec<T | undefined> {
  return {
    write: (writer, value) => {
      writer.bool(value !== undefined);
      if (value !== undefined) codec.write(writer, value);
    },
    read: (reader) => reader.bool() ? codec.read(reader) : undefined,
  };
}

export function list<T>(codec: RecordCodec<T>): RecordCodec<readonly T[]> {
  return {
    write: (writer, values) => {
      writer.varint(values.length);
      for (const value of values) codec.write(writer, value);
    },
    read: (reader) => {
      const values: T[] = [];
      for (let remaining = reader.varint32(); remaining > 0; remaining--) values.push(codec.read(reader));
      return values;
    },
  };
}

/** Encodes an object's fields in the given order, without their names. */
export function struct<T>(fields: { readonly [Name in keyof T]-?: RecordCodec<T[Name]> }): RecordCodec<T> {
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

/** Adapts a codec to another type through a pair of conversion functions. */
export function mapCodec<T, Stored>(
  codec: RecordCodec<Stored>,
  { encode, decode }: { readonly encode: (value: T) => Stored; readonly decode: (stored: Stored) => T },
): RecordCodec<T> {
  return {
    write: (writer, value) => codec.write(writer, encode(value)),
    read: (reader) => decode(codec.read(reader)),
  };
}
