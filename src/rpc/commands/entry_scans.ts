// SPDX-License-Identifier: Apache-2.0
// Scans whose pairs become the entries of a caller. Each pair is one object of two fields, so that it can be
// handed on as it is; with the pairs of `descriptors.ts`, a scanned row would be made twice.

import { Reader } from "../../bytes/reader.ts";
import type { RawScanBody, RawScanReply, ScanBody, ScannedEntry, ScanReply } from "./bodies.ts";
import type { Descriptor } from "./descriptor.ts";
import { kvs, pairsAndError } from "./keyspace_fields.ts";
import * as COMMANDS from "./descriptors.ts";
import { readKvs, readPairs } from "./wire_fields.ts";

export type { ScannedEntry };

/** What a `KvScan` of entries brings. */
export type EntriesReply = ScanReply<ScannedEntry>;

/** Scans raw data. */
export const SCAN_RAW_ENTRIES: Descriptor<RawScanBody, RawScanReply<ScannedEntry>> = {
  ...COMMANDS.RawScan,
  decode: (bytes) => readKvs(new Reader(bytes), "entry"),
  decodeFrom: (reader) => readKvs(reader, "entry"),
  decodeKeys: kvs,
};

/** Scans at a timestamp. */
export const SCAN_ENTRIES: Descriptor<ScanBody, EntriesReply> = {
  ...COMMANDS.KvScan,
  decode: (bytes) => readPairs(new Reader(bytes), "entry"),
  decodeFrom: (reader) => readPairs(reader, "entry"),
  decodeKeys: pairsAndError,
};
