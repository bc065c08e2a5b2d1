// SPDX-License-Identifier: Apache-2.0
// Compares the entry decoders of scans with the full KvPair decoders.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type DescMessage, type Message, toBinary } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import * as kvrpc from "../../../../gen/kvrpcpb_pb.ts";
import { concatBytes } from "../../../../src/bytes/concat.ts";
import { SCAN_ENTRIES, SCAN_RAW_ENTRIES } from "../../../../src/rpc/commands/entry_scans.ts";
import { COMMANDS } from "../../../../src/rpc/commands/table.ts";
import { arbitraryMessage, unknownFields } from "../../../helpers/arbitraries.ts";

interface DecodedPair {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly error: unknown;
}

function entryOf({ key, value, error }: DecodedPair): unknown {
  return error === undefined ? { key, value } : { key, value, error };
}

function bytesOf(schema: DescMessage, response: Message, unknownBytes: Uint8Array): Uint8Array {
  return concatBytes(toBinary(schema, response), unknownBytes);
}

test("[RPC-033] the RawScan entry decoder matches the full decoder, omitting unset fields", async () => {
  const responses = arbitraryMessage(kvrpc.RawScanResponseSchema);
  await fc.assert(fc.property(responses, unknownFields, (response, unknownBytes) => {
    const bytes = bytesOf(kvrpc.RawScanResponseSchema, response, unknownBytes);
    const { regionError, kvs } = COMMANDS.RawScan.decode(bytes);
    assert.deepEqual(SCAN_RAW_ENTRIES.decode(bytes), { regionError, kvs: kvs.map(entryOf) });
  }));
});

test("[RPC-033] the KvScan entry decoder matches the full decoder, omitting unset fields", async () => {
  const responses = arbitraryMessage(kvrpc.ScanResponseSchema);
  await fc.assert(fc.property(responses, unknownFields, (response, unknownBytes) => {
    const bytes = bytesOf(kvrpc.ScanResponseSchema, response, unknownBytes);
    const { regionError, error, pairs } = COMMANDS.KvScan.decode(bytes);
    assert.deepEqual(SCAN_ENTRIES.decode(bytes), { regionError, error, pairs: pairs.map(entryOf) });
  }));
});

test("an entry is a plain object with a key and a value", () => {
  const pair = { key: Uint8Array.of(1), value: Uint8Array.of(2) };
  const response = create(kvrpc.ScanResponseSchema, { pairs: [pair] });
  const [entry] = SCAN_ENTRIES.decode(toBinary(kvrpc.ScanResponseSchema, response)).pairs;
  assert.deepEqual(entry, pair);
  assert.deepEqual(Object.keys(entry ?? {}), ["key", "value"]);
  assert.equal(Object.getPrototypeOf(entry), Object.prototype);
});
