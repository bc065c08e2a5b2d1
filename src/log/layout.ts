// SPDX-License-Identifier: Apache-2.0
// The stored format; see `mod.ts`.

import { concatBytes } from "../bytes/concat.ts";
import { describeType } from "../bytes/utf8.ts";
import type { Codec } from "../codec/codec.ts";
import type { ByteKeys, EntryCodec, ValueIn, ValueOut } from "../codec/coding.ts";
import * as schema from "../config/schema.ts";
import { TikvError } from "../errors.ts";
import { type Entry, physicalMsOf, type Timestamp } from "../types.ts";

export interface LogLayout<V extends Codec<unknown>> {
  /** Holds the log's prefix and value codec. */
  readonly codec: EntryCodec<ByteKeys, V>;
  readonly windowMs: number;
}

/** The keys of a log, relative to its prefix. */
export const HEADER_KEY: Uint8Array = Uint8Array.of(0);
export const TRIM_MARKER_KEY: Uint8Array = Uint8Array.of(1);
export const ENTRY_PREFIX: Uint8Array = Uint8Array.of(2);

/** A position that sorts before every entry. */
export const FIRST_POSITION: string = "0".repeat(24);
/** A position that sorts after every entry. */
export const LAST_POSITION: string = "f".repeat(24);

export const POSITION_OPTION: schema.Field<string | Timestamp, string> = schema.custom((name, value) => {
  if (typeof value === "bigint") return lastPositionAt(schema.timestamp.check(name, value));
  if (typeof value === "string" && /^[0-9a-f]{24}$/.test(value)) return value;
  throw new TypeError(
    `Cannot use ${describeType(value)} as "${name}": expected a log position or a timestamp`,
  );
});

/** The last position that a snapshot at `ts` may read. */
export function lastPositionAt(ts: bigint): string {
  return `${ts.toString(16).padStart(16, "0")}ffffffff`;
}

export function timestampAt(position: string): Timestamp {
  return BigInt(`0x${position.slice(0, 16)}`) as Timestamp;
}

/** Returns 0 if a snapshot at `ts` may read the position. */
export function msUntilReadable(position: string, ts: Timestamp): number {
  const deadlineTs = timestampAt(position);
  return deadlineTs <= ts ? 0 : physicalMsOf(deadlineTs) - physicalMsOf(ts) + 1;
}

/** The steps in which PD advances the physical time (`defaultTSOUpdatePhysicalInterval`). */
export const TSO_STEP_MS = 50;

export function encodeHeader(windowMs: number): Uint8Array {
  const header = Uint8Array.of(VERSION, 0, 0, 0, 0);
  new DataView(header.buffer).setUint32(1, windowMs);
  return header;
}

/** Returns the `windowMs` stored in the header. */
export function decodeHeader(header: Uint8Array): number {
  if (header[0] !== VERSION || header.length !== 5) throw formatError("header");
  return new DataView(header.buffer, header.byteOffset).getUint32(1);
}

export function encodeEntry<V extends Codec<unknown>>(
  { codec }: LogLayout<V>,
  value: ValueIn<V>,
): Uint8Array {
  return concatBytes(Uint8Array.of(VERSION), codec.borrowValue(value));
}

export function decodeEntry<V extends Codec<unknown>>(
  { codec }: LogLayout<V>,
  { key, value: stored }: Entry,
): ValueOut<V> {
  if (stored[0] !== VERSION) throw formatError("entry");
  return codec.decodeValue(stored.subarray(1), key);
}

function formatError(recordType: string): TikvError {
  return new TikvError(
    "codec",
    `Cannot decode a log ${recordType}: the prefix has other data, or a newer format`,
  );
}

const VERSION = 1;
