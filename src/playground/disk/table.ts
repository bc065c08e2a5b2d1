// SPDX-License-Identifier: Apache-2.0
// The log stores the cluster as tables of rows. Each operation puts or deletes one row.

import { equalBytes } from "../../bytes/compare.ts";
import { hex } from "../../bytes/hex.ts";
import type { ProtoReader } from "../../bytes/reader.ts";
import { ProtoWriter } from "../../bytes/writer.ts";
import type { ChangeListener } from "../watched_map.ts";
import type { RecordCodec } from "./codecs.ts";

export interface Rows<K, V> {
  entries(): Iterable<readonly [K, V]>;
  /** Replays a logged operation. An undefined value deletes the row. */
  restore(key: K, value: V | undefined): void;
  /** Subscribes to changes. Omitted for small tables of mutable objects, which are polled instead. */
  watch?(listener: ChangeListener<K, V>): void;
}

/** Adds an operation to the next record. */
export type DiskLog = (write: (writer: ProtoWriter) => void) => void;

/** Logs and replays the changes to one in-memory table. */
export interface DiskTable {
  readonly id: number;
  /** Decodes and applies one operation. The caller has already consumed its tag. */
  replay(reader: ProtoReader, kind: "put" | "delete"): void;
  /** Writes a put for every row, and yields after each. */
  snapshot(writer: ProtoWriter): Iterable<void>;
  /** Starts logging changes. For a polled table, returns the poll function, which logs the changed rows. */
  startLogging(log: DiskLog): (() => void) | undefined;
}

/** Defines a table. Its ID is part of the on-disk format. */
export function defineTable<K, V>(
  id: number,
  [keys, values]: readonly [RecordCodec<K>, RecordCodec<V>],
  rows: Rows<K, V>,
): DiskTable {
  const write = (writer: ProtoWriter, key: K, value: V | undefined): void => {
    keys.write(writer.varint(id << 1 | (value === undefined ? 0 : 1)), key);
    if (value !== undefined) values.write(writer, value);
  };
  return {
    id,
    replay: (reader, kind) =>
      rows.restore(keys.read(reader), kind === "put" ? values.read(reader) : undefined),
    *snapshot(writer): Iterable<void> {
      for (const [key, value] of rows.entries()) yield write(writer, key, value);
    },
    startLogging: (log) => {
      const listener: ChangeListener<K, V> = (key, value) => log((writer) => write(writer, key, value));
      if (rows.watch === undefined) return createPoller(rows, [keys, values], listener);
      rows.watch(listener);
      return undefined;
    },
  };
}

/** Returns a function that reports the rows whose encoding has changed since its last call. */
function createPoller<K, V>(
  rows: Rows<K, V>,
  [keys, values]: readonly [RecordCodec<K>, RecordCodec<V>],
  listener: ChangeListener<K, V>,
): () => void {
  const writer = new ProtoWriter();
  const encode = (): Map<string, { readonly key: K; readonly value: V; readonly bytes: Uint8Array }> =>
    new Map(Array.from(rows.entries(), ([key, value]) => {
      keys.write(writer, key);
      const name = hex(writer.finish());
      values.write(writer, value);
      return [name, { key, value, bytes: writer.finish() }];
    }));
  let previousRows = encode();
  return () => {
    const currentRows = encode();
    for (const [name, { key }] of previousRows) if (!currentRows.has(name)) listener(key, undefined);
    for (const [name, { key, value, bytes }] of currentRows) {
      const previousBytes = previousRows.get(name)?.bytes;
      if (previousBytes === undefined || !equalBytes(previousBytes, bytes)) listener(key, value);
    }
    previousRows = currentRows;
  };
}
