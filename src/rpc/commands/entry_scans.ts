// SPDX-License-Identifier: Apache-2.0
// Scan descriptors that decode each pair directly into the `{ key, value }` entry returned to the caller. The
// general scan descriptors in `descriptors.ts` would allocate two objects per row.

import { ProtoReader } from "../../bytes/reader.ts";
import type { RawScanBody, RawScanResponse, ScanBody, ScannedEntry, ScanResponse } from "./bodies.ts";
import type { Descriptor } from "./descriptor.ts";
import { decodePairsAndError, kvs } from "./keyspace_fields.ts";
import * as COMMANDS from "./descriptors.ts";
import { readKvs, readPairs } from "./wire_fields.ts";

export type { ScannedEntry };

export type EntriesResponse = ScanResponse<ScannedEntry>;

export const SCAN_RAW_ENTRIES: Descriptor<RawScanBody, RawScanResponse<ScannedEntry>> = {
  ...COMMANDS.RawScan,
  decode: (bytes) => readKvs(new ProtoReader(bytes), "entry"),
  decodeFrom: (reader) => readKvs(reader, "entry"),
  decodeKeys: kvs,
};

export const SCAN_ENTRIES: Descriptor<ScanBody, EntriesResponse> = {
  ...COMMANDS.KvScan,
  decode: (bytes) => readPairs(new ProtoReader(bytes), "entry"),
  decodeFrom: (reader) => readPairs(reader, "entry"),
  decodeKeys: decodePairsAndError,
};
