// SPDX-License-Identifier: Apache-2.0
// Scans whose pairs become the entries of a caller. Each pair is one object of two fields, so that it can be
// handed on as it is; with the pairs of `table.ts`, a scanned row would be made twice.

import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import type { KeyError } from "../../../gen/kvrpcpb_pb.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { Reader } from "../../bytes/reader.ts";
import type { RawScanBody, RegionReply, ScanBody } from "./bodies.ts";
import { COMMANDS } from "./table.ts";
import type { Descriptor } from "./descriptor.ts";
import { BYTES, readKeyError, readRegionError } from "./wire_fields.ts";

/** A key with its value, or with the error that there was instead. */
export interface ScannedEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Absent when the store sent none. */
  readonly error?: KeyError | undefined;
}

/** What a `RawScan` of entries brings. */
export interface RawEntriesReply extends RegionReply {
  kvs: ScannedEntry[];
}

/** What a `KvScan` of entries brings. */
export interface EntriesReply extends RegionReply {
  pairs: ScannedEntry[];
  error: KeyError | undefined;
}

/** Scans raw data. */
export const SCAN_RAW_ENTRIES: Descriptor<RawScanBody, RawEntriesReply> = {
  ...COMMANDS.RawScan,
  decode: (bytes) => readRawEntries(new Reader(bytes)),
  decodeFrom: readRawEntries,
};

/** Scans at a timestamp. */
export const SCAN_ENTRIES: Descriptor<ScanBody, EntriesReply> = {
  ...COMMANDS.KvScan,
  decode: (bytes) => readEntries(new Reader(bytes)),
  decodeFrom: readEntries,
};

function readRawEntries(reader: Reader): RawEntriesReply {
  // A raw scan has the same fields, without the error.
  const { regionError, pairs } = readEntries(reader);
  return { regionError, kvs: pairs };
}

/** region_error 1, pairs 2, error 3. */
function readEntries(reader: Reader): EntriesReply {
  let regionError: RegionError | undefined;
  let error: KeyError | undefined;
  const pairs: ScannedEntry[] = [];
  reader.startSharing();
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === (2 << 3 | BYTES)) pairs.push(readEntry(reader));
    else if (tag === (1 << 3 | BYTES)) regionError = readRegionError(reader);
    else if (tag === (3 << 3 | BYTES)) error = readKeyError(reader);
    else reader.skip(tag);
  }
  return { regionError, pairs, error };
}

/** error 1, key 2, value 3. Scans are not told of commit timestamps. */
function readEntry(reader: Reader): ScannedEntry {
  const outer = reader.enter();
  let error: KeyError | undefined;
  let key = EMPTY;
  let value = EMPTY;
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === (2 << 3 | BYTES)) key = reader.sharedBytes();
    else if (tag === (3 << 3 | BYTES)) value = reader.sharedBytes();
    else if (tag === (1 << 3 | BYTES)) error = readKeyError(reader);
    else reader.skip(tag);
  }
  reader.leave(outer);
  return error === undefined ? { key, value } : { key, value, error };
}
