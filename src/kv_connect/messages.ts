// SPDX-License-Identifier: Apache-2.0
// The messages of the KV Connect protocol, by their field numbers.
//
// See denoland/denokv, proto/schema/datapath.proto.

import { Reader } from "../bytes/reader.ts";
import { Writer } from "../bytes/writer.ts";
import type { AtomicWrite, Check, KeyedRow, Mutation, ReadRange } from "../kv/request.ts";
import { ENCODING, type KvData, type KvRow, versionstampOf } from "../kv/row.ts";

/** Reads a `SnapshotRead`. */
export function readSnapshotRead(bytes: Uint8Array): ReadRange[] {
  const reader = new Reader(bytes);
  const ranges: ReadRange[] = [];
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === bytesField(1)) ranges.push(inside(reader, readRange));
    else reader.skip(tag);
  }
  return ranges;
}

/** Writes a `SnapshotReadOutput`. */
export function writeSnapshotReadOutput(ranges: readonly (readonly KeyedRow[])[]): Uint8Array {
  const out = new Writer();
  for (const rows of ranges) {
    const range = out.tag(1, BYTES).fork();
    for (const row of rows) writeEntry(out, 1, row);
    out.join(range);
  }
  // Whoever asks for strong reads takes no others.
  return out.tag(4, VARINT).bool(true).tag(8, VARINT).varint(SUCCESS).finish();
}

/** Reads an `AtomicWrite`, and how many messages for queues it has. */
export function readAtomicWrite(bytes: Uint8Array): AtomicWrite & { readonly messages: number } {
  const reader = new Reader(bytes);
  const checks: Check[] = [];
  const mutations: Mutation[] = [];
  let messages = 0;
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === bytesField(1)) checks.push(inside(reader, readCheck));
    else if (tag === bytesField(2)) mutations.push(inside(reader, readMutation));
    else {
      if (tag === bytesField(3)) messages++;
      reader.skip(tag);
    }
  }
  return { checks, mutations, enqueues: [], messages };
}

/** Writes an `AtomicWriteOutput`; without a stamp a check has failed. */
export function writeAtomicWriteOutput(stamp: bigint | undefined): Uint8Array {
  const out = new Writer(64);
  if (stamp === undefined) return out.tag(1, VARINT).varint(CHECK_FAILED).finish();
  return out.tag(1, VARINT).varint(SUCCESS).tag(2, BYTES).bytes(versionstampOf(stamp)).finish();
}

/** Reads a `Watch`. */
export function readWatch(bytes: Uint8Array): Uint8Array[] {
  const reader = new Reader(bytes);
  const keys: Uint8Array[] = [];
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag !== bytesField(1)) reader.skip(tag);
    else {
      keys.push(inside(reader, (key) => {
        let found: Uint8Array = new Uint8Array(0);
        eachField(key, { [bytesField(1)]: () => found = key.ownBytes() });
        return found;
      }));
    }
  }
  return keys;
}

/** Writes a `WatchOutput` that tells the state of all keys. */
export function writeWatchOutput(
  keys: readonly Uint8Array[],
  rows: readonly (KvRow | undefined)[],
): Uint8Array {
  const out = new Writer().tag(1, VARINT).varint(SUCCESS);
  for (const [i, key] of keys.entries()) {
    const state = out.tag(2, BYTES).fork();
    out.tag(1, VARINT).bool(true);
    const row = rows[i];
    if (row !== undefined) writeEntry(out, 2, { key, row });
    out.join(state);
  }
  return out.finish();
}

function writeEntry(out: Writer, field: number, { key, row }: KeyedRow): void {
  const entry = out.tag(field, BYTES).fork();
  out.tag(1, BYTES).bytes(key).tag(2, BYTES).bytes(row.data).tag(3, VARINT).varint(row.encoding);
  out.tag(4, BYTES).bytes(versionstampOf(row.stamp)).join(entry);
}

function readRange(reader: Reader): ReadRange {
  let start: Uint8Array = new Uint8Array(0);
  let end: Uint8Array = new Uint8Array(0);
  let limit = 0;
  let reverse = false;
  eachField(reader, {
    [bytesField(1)]: () => start = reader.ownBytes(),
    [bytesField(2)]: () => end = reader.ownBytes(),
    [varintField(3)]: () => limit = reader.varint32() | 0,
    [varintField(4)]: () => reverse = reader.bool(),
  });
  return { start, end, limit, reverse };
}

function readCheck(reader: Reader): Check {
  let key: Uint8Array = new Uint8Array(0);
  let versionstamp: Uint8Array | undefined;
  eachField(reader, {
    [bytesField(1)]: () => key = reader.ownBytes(),
    [bytesField(2)]: () => versionstamp = reader.ownBytes(),
  });
  if (versionstamp === undefined || versionstamp.length === 0) return { key, versionstamp: undefined };
  if (versionstamp.length === STAMP_BYTES) return { key, versionstamp };
  throw new RangeError(
    `Invalid versionstamp of ${versionstamp.length} bytes: expected ${STAMP_BYTES}`,
  );
}

function readMutation(reader: Reader): Mutation {
  let key: Uint8Array = new Uint8Array(0);
  let value: KvData | undefined;
  let type = 0;
  let expiresAtMs = 0n;
  let least: Uint8Array | undefined;
  let most: Uint8Array | undefined;
  let isClamped = false;
  eachField(reader, {
    [bytesField(1)]: () => key = reader.ownBytes(),
    [bytesField(2)]: () => value = inside(reader, readValue),
    [varintField(3)]: () => type = reader.varint32(),
    [varintField(4)]: () => expiresAtMs = reader.int64(),
    [bytesField(5)]: () => least = reader.ownBytes(),
    [bytesField(6)]: () => most = reader.ownBytes(),
    [varintField(7)]: () => isClamped = reader.bool(),
  });
  if (key.length === 0) throw new RangeError("Key cannot be empty");
  if (type === MUTATION.delete) return { type: "delete", key };
  const name = MUTATION_NAMES.get(type);
  if (name === undefined || value === undefined) {
    throw new RangeError(
      `Invalid mutation of type ${type}${value === undefined ? " without a value" : ""}`,
    );
  }
  if (name !== "set") return { type: name, key, value, least, most, isClamped };
  if (expiresAtMs < -1n) throw new RangeError(`Invalid expiry time ${expiresAtMs}`);
  const expiry = expiresAtMs > 0n ? { expiresAtMs: Number(expiresAtMs) } : undefined;
  return { type: name, key, value, expiry, isStamped: type === MUTATION.setStamped };
}

function readValue(reader: Reader): KvData {
  let data: Uint8Array = new Uint8Array(0);
  let encoding = 0;
  eachField(reader, {
    [bytesField(1)]: () => data = reader.ownBytes(),
    [varintField(2)]: () => encoding = reader.varint32(),
  });
  if (!(encoding >= ENCODING.v8 && encoding <= ENCODING.bytes)) {
    throw new RangeError(`Unknown value encoding ${encoding}: expected 1, 2 or 3`);
  }
  if (encoding === ENCODING.u64 && data.length !== 8) {
    throw new RangeError(`Invalid KvU64 of ${data.length} bytes: expected 8`);
  }
  return { encoding, data };
}

/** Reads a nested message. */
function inside<T>(reader: Reader, read: (reader: Reader) => T): T {
  const outer = reader.enter();
  const value = read(reader);
  reader.leave(outer);
  return value;
}

/** Calls back for each known field, by its tag. */
function eachField(reader: Reader, fields: Readonly<Record<number, () => unknown>>): void {
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    const read = fields[tag];
    if (read === undefined) reader.skip(tag);
    else read();
  }
}

function bytesField(field: number): number {
  return field << 3 | BYTES;
}

function varintField(field: number): number {
  return field << 3 | VARINT;
}

const VARINT = 0;
const BYTES = 2;
const STAMP_BYTES = 10;

const SUCCESS = 1;
const CHECK_FAILED = 2;

const MUTATION = { set: 1, delete: 2, sum: 3, max: 4, min: 5, setStamped: 9 } as const;
const MUTATION_NAMES: ReadonlyMap<number, "set" | "sum" | "max" | "min"> = new Map([
  [MUTATION.set, "set"],
  [MUTATION.sum, "sum"],
  [MUTATION.max, "max"],
  [MUTATION.min, "min"],
  [MUTATION.setStamped, "set"],
]);
