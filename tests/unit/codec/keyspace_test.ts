// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { compareBytes } from "../../../src/bytes/compare.ts";
import { concatBytes, EMPTY } from "../../../src/bytes/concat.ts";
import { hex, parseHex } from "../../../src/bytes/hex.ts";
import { contains, isEmptyRange, type KeyRange } from "../../../src/bytes/key_range.ts";
import { decodeBytes, encodeBytes } from "../../../src/bytes/memcomparable.ts";
import {
  type ApiKeyCodec,
  DEFAULT_KEYSPACE_ID,
  NULL_KEYSPACE_ID,
  v1Codec,
  v1TtlCodec,
  v2Codec,
} from "../../../src/codec/keyspace.ts";
import { keys } from "../../helpers/arbitraries.ts";
import { throwsKind } from "../../helpers/error_kind.ts";

const b = parseHex;
const range = (start: string, end: string): KeyRange => ({ start: b(start), end: b(end) });
const hexRange = (r: KeyRange | undefined) => r === undefined ? undefined : [hex(r.start), hex(r.end)];

// Transactional keyspace 0x010203 covers the keys in [78010203, 78010204).
const txn = v2Codec("txn", 0x010203);
const raw = v2Codec("raw", 0);

const ALL_CODECS: readonly ApiKeyCodec[] = [
  v1Codec("raw"),
  v1Codec("txn"),
  v1TtlCodec(),
  raw,
  txn,
  v2Codec("raw", 0xffffff),
  v2Codec("txn", 0xffffff),
];
const V2: readonly ApiKeyCodec[] = ALL_CODECS.filter((codec) => codec.apiVersion === "v2");

const ranges = () => fc.record({ start: keys(3), end: keys(3) }, { noNullPrototype: true });

test("[KS-001] each codec reports its API version, mode and keyspace ID", () => {
  assert.deepEqual(ALL_CODECS.map((codec) => [codec.apiVersion, codec.mode, codec.keyspaceId]), [
    ["v1", "raw", NULL_KEYSPACE_ID],
    ["v1", "txn", NULL_KEYSPACE_ID],
    ["v1ttl", "raw", NULL_KEYSPACE_ID],
    ["v2", "raw", 0],
    ["v2", "txn", 0x010203],
    ["v2", "raw", 0xffffff],
    ["v2", "txn", 0xffffff],
  ]);
  assert.equal(NULL_KEYSPACE_ID, 0xffffffff);
});

test("[KS-001] keys, ranges, region keys and region ranges round-trip", async () => {
  await fc.assert(
    fc.property(fc.constantFrom(...ALL_CODECS), keys(), ranges(), (codec, key, r) => {
      assert.deepEqual(codec.decodeKey(codec.encodeKey(key)), key);
      assert.deepEqual(codec.decodeRegionKey(codec.encodeRegionKey(key)), key);
      if (isEmptyRange(r)) return;
      assert.deepEqual(codec.decodeRange(codec.encodeRange(r)), r);
      assert.deepEqual(codec.decodeRegionRange(codec.encodeRegionRange(r)), r);
    }),
    { numRuns: 500 },
  );
});

test("[KS-001] key and region key encodings preserve order", async () => {
  await fc.assert(fc.property(fc.constantFrom(...ALL_CODECS), keys(), keys(), (codec, left, right) => {
    const order = Math.sign(compareBytes(left, right));
    assert.equal(Math.sign(compareBytes(codec.encodeKey(left), codec.encodeKey(right))), order);
    assert.equal(Math.sign(compareBytes(codec.encodeRegionKey(left), codec.encodeRegionKey(right))), order);
  }));
});

test("[KS-002] V1 raw leaves keys and ranges unchanged", () => {
  for (const codec of [v1Codec("raw"), v1TtlCodec()]) {
    const key = b("010203");
    for (const method of ["encodeKey", "decodeKey", "encodeRegionKey", "decodeRegionKey"] as const) {
      assert.deepEqual(codec[method](key), key);
      assert.deepEqual(codec[method](EMPTY), EMPTY);
    }
    for (const method of ["encodeRange", "decodeRange", "encodeRegionRange", "decodeRegionRange"] as const) {
      assert.deepEqual(codec[method](range("01", "")), range("01", ""));
    }
  }
});

test("[KS-002] V1 txn uses plain keys in requests and memcomparable keys for region boundaries", () => {
  const codec = v1Codec("txn");
  assert.deepEqual(codec.encodeKey(b("01")), b("01"));
  assert.deepEqual(codec.encodeRange(range("01", "")), range("01", ""));
  assert.equal(hex(codec.encodeRegionKey(b("01"))), "0100000000000000f8");
  assert.deepEqual(hexRange(codec.encodeRegionRange(range("", ""))), ["0000000000000000f7", ""]);
  assert.deepEqual(hexRange(codec.encodeRegionRange(range("01", "02"))), [
    "0100000000000000f8",
    "0200000000000000f8",
  ]);
  assert.deepEqual(codec.decodeRegionRange(range("", "")), range("", ""));
  assert.deepEqual(codec.decodeRegionRange(range("", "0100000000000000f8")), range("", "01"));
  throwsKind(() => codec.decodeRegionRange(range("01", "")), "codec");
  throwsKind(() => codec.decodeRegionRange(range("", "01")), "codec");
  throwsKind(() => codec.decodeRegionKey(b("01")), "codec");
});

test("[KS-003] the V2 prefix is the mode byte and a 24-bit keyspace ID, and the range ends at the next prefix", () => {
  const rows: readonly (readonly [codec: ApiKeyCodec, first: string, end: string])[] = [
    [v2Codec("raw", 0), "72000000", "72000001"],
    [v2Codec("raw", 0xff), "720000ff", "72000100"],
    [v2Codec("raw", 0xffffff), "72ffffff", `72${"ff".repeat(8191)}`],
    [v2Codec("txn", 0x010203), "78010203", "78010204"],
    [v2Codec("txn", 0xffffff), "78ffffff", `78${"ff".repeat(8191)}`],
  ];
  for (const [codec, first, end] of rows) {
    assert.deepEqual(hexRange(codec.encodeRange(range("", ""))), [first, end]);
    assert.equal(hex(codec.encodeKey(b("6b"))), `${first}6b`);
  }
});

test("[KS-003] a keyspace ID that does not fit in 24 bits throws a RangeError", () => {
  for (const id of [-1, 0x1000000, NULL_KEYSPACE_ID, 1.5, NaN, Infinity]) {
    assert.throws(() => v2Codec("raw", id), RangeError);
    assert.throws(() => v2Codec("txn", id), RangeError);
  }
});

test("[KS-003] the default keyspace has ID 0", () => {
  assert.equal(DEFAULT_KEYSPACE_ID, 0);
});

test("[KS-003] encoded keys never share memory with each other, the key or the codec", () => {
  const key = b("6b");
  const first = txn.encodeKey(key);
  const end = txn.encodeRange(range("", "")).end;
  first.fill(0xff);
  end.fill(0xff);
  assert.equal(hex(txn.encodeKey(key)), "780102036b");
  assert.equal(hex(txn.encodeRange(range("", "")).end), "78010204");
  assert.deepEqual(key, b("6b"));
});

test("[KS-004] decoding a key of another keyspace or mode throws a codec error that redacts the key", () => {
  for (const foreignKey of ["780102046b", "780102026b", "720102036b", "780102", "78", "6b"]) {
    const error = throwsKind(() => txn.decodeKey(b(foreignKey)), "codec");
    assert.equal(error.message.includes(foreignKey), false);
    throwsKind(() => txn.decodeRegionKey(encodeBytes(b(foreignKey))), "codec");
  }
});

test("[KS-004] decodeKey() leaves an empty (unset) key empty", () => {
  for (const codec of ALL_CODECS) assert.deepEqual(codec.decodeKey(EMPTY), EMPTY);
});

test("[KS-005] V2 region keys are prefixed and memcomparable-encoded, even for raw data", async () => {
  for (const codec of V2) {
    const fullRange = codec.encodeRange(range("", ""));
    await fc.assert(fc.property(keys(), (key) => {
      assert.deepEqual(codec.encodeRegionKey(key), encodeBytes(codec.encodeKey(key)));
    }));
    assert.deepEqual(codec.encodeRegionRange(range("", "")), {
      start: encodeBytes(fullRange.start),
      end: encodeBytes(fullRange.end),
    });
  }
  assert.equal(hex(raw.encodeRegionKey(b("6b"))), "720000006b000000fc");
  assert.deepEqual(hexRange(raw.encodeRegionRange(range("", "6b"))), [
    "7200000000000000fb",
    "720000006b000000fc",
  ]);
  // An unbounded range ends at the start of the next keyspace.
  assert.deepEqual(hexRange(raw.encodeRegionRange(range("", ""))), [
    "7200000000000000fb",
    "7200000100000000fb",
  ]);
});

test("[KS-006] decodeRegionRange() strips the prefix from boundaries in the keyspace and clamps the others", () => {
  const regionKey = (key: string) => key === "" ? "" : hex(encodeBytes(b(key)));
  const rows: readonly (readonly [start: string, end: string, decoded: readonly string[] | undefined])[] = [
    ["", "", ["", ""]],
    ["780102036b", "780102036c", ["6b", "6c"]],
    ["78010203", "78010204", ["", ""]],
    ["78010202ff", "780102036b", ["", "6b"]],
    ["780102036b", "7801020400", ["6b", ""]],
    ["780102036b", "", ["6b", ""]],
    ["72", "79", ["", ""]],
    ["", "7801020300", ["", "00"]],
    // Ranges entirely before or after the keyspace.
    ["", "78010203", undefined],
    ["78010202", "7801020265", undefined],
    ["78010204", "", undefined],
    ["7801020400", "79", undefined],
  ];
  for (const [start, end, decoded] of rows) {
    assert.deepEqual(
      hexRange(txn.decodeRegionRange(range(regionKey(start), regionKey(end)))),
      decoded,
      `${start} to ${end}`,
    );
    assert.deepEqual(hexRange(txn.decodeRange(range(start, end))), decoded, `${start} to ${end}`);
  }
});

test("[KS-006] decodeRange() contains exactly the user keys whose encoding is in the range", async () => {
  const boundaries = () =>
    fc.constantFrom("", "78010202", "7801020200", "78010203", "7801020300", "7801020361", "78010204", "79");
  await fc.assert(
    fc.property(boundaries(), boundaries(), keys(2), (start, end, key) => {
      const stored = range(start, end);
      if (isEmptyRange(stored)) return;
      const decoded = txn.decodeRange(stored);
      assert.equal(decoded !== undefined && contains(decoded, key), contains(stored, txn.encodeKey(key)));
    }),
    { numRuns: 1000 },
  );
});

test("[KS-006] malformed region boundaries throw a codec error", () => {
  for (const codec of V2) {
    for (const malformedKey of ["78010203", "78010203000000fb", "ffffffffffffffffff", "7801020300000001fb"]) {
      throwsKind(() => codec.decodeRegionRange(range(malformedKey, "")), "codec");
      throwsKind(() => codec.decodeRegionRange(range("", malformedKey)), "codec");
      throwsKind(() => codec.decodeRegionKey(b(malformedKey)), "codec");
    }
  }
});

test("[KS-010] decodeBucketKeys() clamps the outer boundaries, strips the prefix from inner ones and drops those of other keyspaces", () => {
  const decode = (...boundaries: string[]) =>
    txn.decodeBucketKeys(boundaries.map((key) => key === "" ? EMPTY : encodeBytes(b(key)))).map(hex);
  assert.deepEqual(decode("78010203", "7801020361", "7801020362", "78010204"), ["", "61", "62", ""]);
  assert.deepEqual(decode("", "7801020361", ""), ["", "61", ""]);
  assert.deepEqual(decode("78010202", "7801020361", "7801020500"), ["", "61", ""]);
  // Inner boundaries in other keyspaces are dropped.
  assert.deepEqual(decode("7200", "78010202", "7801020361", "78010205", "79"), ["", "61", ""]);
  // The keyspace's start key appears only once.
  assert.deepEqual(decode("78010202", "78010203", "7801020361", ""), ["", "61", ""]);
  assert.deepEqual(decode("7801020361", "7801020362"), ["61", "62"]);
  assert.deepEqual(decode("7801020361", "7801020362", ""), ["61", "62", ""]);
  assert.deepEqual(decode(), []);
  throwsKind(() => txn.decodeBucketKeys([b("01")]), "codec");
});

test("[KS-010] V1 decodes each bucket boundary as a region key", () => {
  const boundaries = ["", "61", "62", ""].map(b);
  const encoded = boundaries.map((key) => key.length === 0 ? EMPTY : encodeBytes(key));
  assert.deepEqual(v1Codec("txn").decodeBucketKeys(encoded), boundaries);
  assert.deepEqual(v1Codec("raw").decodeBucketKeys(boundaries), boundaries);
  throwsKind(() => v1Codec("txn").decodeBucketKeys([b("61")]), "codec");
});

test("[KS-015] a V2 region key is the memcomparable encoding of the prefixed key", async () => {
  await fc.assert(fc.property(fc.constantFrom(...V2), keys(), (codec, key) => {
    assert.deepEqual(decodeBytes(codec.encodeRegionKey(key)), concatBytes(codec.encodeKey(EMPTY), key));
  }));
});
