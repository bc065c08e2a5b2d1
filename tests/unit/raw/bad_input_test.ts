// SPDX-License-Identifier: Apache-2.0
// Invalid arguments are rejected before any request is sent, and leave the client usable.

import assert from "node:assert/strict";
import { test } from "node:test";
import { TikvError } from "../../../src/errors.ts";
import type { Raw } from "../../../src/raw/api.ts";
import { json, utf8 } from "../../../src/codec/mod.ts";
import { bytes, fakeStore } from "../../helpers/fake_store.ts";

type InvalidArgument = never;

const INVALID_CALLS: readonly [what: string, expected: ErrorConstructor, call: (raw: Raw) => unknown][] = [
  ["a number as a key", TypeError, (raw) => raw.get(5 as InvalidArgument)],
  ["an undefined key", TypeError, (raw) => raw.get(undefined as InvalidArgument)],
  ["null as a value", TypeError, (raw) => raw.put("k", null as InvalidArgument)],
  ["a lone surrogate", TypeError, (raw) => raw.put("\ud800", "v")],
  ["an unknown option", TypeError, (raw) => raw.get("k", { timeout: 5 } as InvalidArgument)],
  ["non-object options", TypeError, (raw) => raw.get("k", 500 as InvalidArgument)],
  ["a TTL for a read", TypeError, (raw) => raw.get("k", { ttlSeconds: 5 } as InvalidArgument)],
  ["a string as a timeout", TypeError, (raw) => raw.get("k", { timeoutMs: "5" } as InvalidArgument)],
  ["a timeout of 0", RangeError, (raw) => raw.get("k", { timeoutMs: 0 })],
  ["a negative timeout", RangeError, (raw) => raw.delete("k", { timeoutMs: -1 })],
  ["a timeout that is NaN", RangeError, (raw) => raw.put("k", "v", { timeoutMs: NaN })],
  ["an infinite timeout", RangeError, (raw) => raw.get("k", { timeoutMs: Infinity })],
  ["an invalid signal", TypeError, (raw) => raw.get("k", { signal: {} as InvalidArgument })],
  ["a negative TTL", RangeError, (raw) => raw.put("k", "v", { ttlSeconds: -1 })],
  ["a TTL that is NaN", RangeError, (raw) => raw.put("k", "v", { ttlSeconds: NaN })],
  ["a fractional TTL", RangeError, (raw) => raw.put("k", "v", { ttlSeconds: 1.5 })],
  ["a string as a TTL", TypeError, (raw) => raw.put("k", "v", { ttlSeconds: "60" as InvalidArgument })],
  [
    "a negative TTL in a batch entry",
    RangeError,
    (raw) => raw.batchPut([{ key: "k", value: "v", ttlSeconds: -5 }]),
  ],
  ["an entry with too few items", TypeError, (raw) => raw.batchPut([["k"] as InvalidArgument])],
  [
    "an entry with an unknown field",
    TypeError,
    (raw) => raw.batchPut([{ key: "k", value: "v", ttl: 5 } as InvalidArgument]),
  ],
  ["a string as a list of keys", TypeError, (raw) => raw.batchGet("abc")],
  ["bytes as a list of keys", TypeError, (raw) => raw.batchDelete(bytes("abc") as InvalidArgument)],
  ["an object as a list of entries", TypeError, (raw) => raw.batchPut({ a: "1" } as InvalidArgument)],
  ["start after end", RangeError, (raw) => raw.scan({ start: "b", end: "a" })],
  ["start after end in deleteRange", RangeError, (raw) => raw.deleteRange({ start: "b", end: "a" })],
  ["start after end in checksum", RangeError, (raw) => raw.checksum({ start: "b", end: "a" })],
  [
    "start after end in batchScan",
    RangeError,
    (raw) => raw.batchScan([{ start: "b", end: "a" }], { eachLimit: 1 }),
  ],
  ["a range with an unknown field", TypeError, (raw) => raw.deleteRange({ from: "a" } as InvalidArgument)],
  ["a prefix that is undefined", TypeError, (raw) => raw.deletePrefix(undefined as InvalidArgument)],
  ["a prefix with bounds", TypeError, (raw) => raw.scan({ prefix: "a", end: "b" } as InvalidArgument)],
  ["an undefined range", TypeError, (raw) => raw.scan(undefined as InvalidArgument)],
  ["a limit of 0", RangeError, (raw) => raw.scan({}, { limit: 0 })],
  ["a negative limit", RangeError, (raw) => raw.scan({}, { limit: -1 })],
  ["a limit that is NaN", RangeError, (raw) => raw.scan({}, { limit: NaN })],
  ["a fractional limit", RangeError, (raw) => raw.scan({}, { limit: 2.5 })],
  ["a limit as a bigint", TypeError, (raw) => raw.scan({}, { limit: 10n as InvalidArgument })],
  ["a batch size of 0", RangeError, (raw) => raw.scan({}, { batchSize: 0 })],
  [
    "a string as the reverse option",
    TypeError,
    (raw) => raw.scanKeys({}, { reverse: "yes" as InvalidArgument }),
  ],
  ["a scan with an invalid signal", TypeError, (raw) => raw.scan({}, { signal: 5 as InvalidArgument })],
  ["a scan with a timeout of 0", RangeError, (raw) => raw.scan({}, { timeoutMs: 0 })],
  ["batchScan without eachLimit", TypeError, (raw) => raw.batchScan([{}], {} as InvalidArgument)],
  ["batchScan with eachLimit 0", RangeError, (raw) => raw.batchScan([{}], { eachLimit: 0 })],
  [
    "compareAndSwap() without expect",
    TypeError,
    (raw) => raw.atomic().compareAndSwap("k", { value: "v" } as InvalidArgument),
  ],
  [
    "compareAndSwap() without a value",
    TypeError,
    (raw) => raw.atomic().compareAndSwap("k", { expect: null } as InvalidArgument),
  ],
  [
    "putIfAbsent() with a negative TTL",
    RangeError,
    (raw) => raw.atomic().putIfAbsent("k", "v", { ttlSeconds: -1 }),
  ],
  ["an invalid codec", TypeError, (raw) => raw.sub("p/", { key: "utf8" as InvalidArgument })],
  ["a misspelled codec option", TypeError, (raw) => raw.sub("p/", { keys: utf8 } as InvalidArgument)],
  ["a number as a view prefix", TypeError, (raw) => raw.sub(5 as InvalidArgument)],
  ["an unknown view option", TypeError, (raw) => raw.with({ cf: "write" } as InvalidArgument)],
  ["a non-string column family", TypeError, (raw) => raw.columnFamily(5 as InvalidArgument)],
  [
    "a value that JSON cannot encode",
    TypeError,
    (raw) => raw.sub("p/", { value: json<unknown>() }).put("k", undefined),
  ],
  [
    "a plugin without a version",
    TypeError,
    (raw) => raw.coprocessor("p", { ranges: [], data: bytes("") } as InvalidArgument),
  ],
];

for (const [description, expected, call] of INVALID_CALLS) {
  test(`the raw API rejects ${description}`, async () => {
    const { raw, regions, clock } = fakeStore();
    await assert.rejects(async () => await call(raw), expected);
    assert.equal(regions.sent.length, 0);
    assert.equal(clock.pendingTimers, 0);
    await raw.put("still", "works");
    assert.deepEqual(await raw.get("still"), bytes("works"));
  });
}

test("async methods reject instead of throwing synchronously", async () => {
  const { raw } = fakeStore();
  const results = [
    raw.get(5 as InvalidArgument),
    raw.put("k", null as InvalidArgument),
    raw.batchGet("abc"),
    raw.batchScan([], {} as InvalidArgument),
  ];
  await Promise.all(results.map((result) => assert.rejects(result, TypeError)));
});

test("an oversized key or entry fails with a too-large error and is not sent", async () => {
  const { raw, regions } = fakeStore({ client: { maxKeyBytes: 8, maxEntryBytes: 16 } });
  const isTooLarge = (error: unknown): boolean => TikvError.is(error) && error.kind === "too-large";
  await assert.rejects(raw.get("123456789"), isTooLarge);
  await assert.rejects(raw.put("123456789", ""), isTooLarge);
  await assert.rejects(raw.put("12345678", "123456789"), isTooLarge);
  await assert.rejects(raw.batchPut([["k", "v"], ["k2", "x".repeat(20)]]), isTooLarge);
  await assert.rejects(raw.batchDelete(["123456789"]), isTooLarge);
  await assert.rejects(raw.sub("prefix/").get("12"), isTooLarge);
  await assert.rejects(raw.atomic().compareAndSwap("k", { expect: null, value: "x".repeat(20) }), isTooLarge);
  assert.equal(regions.sent.length, 0);
  await raw.put("12345678", "12345678");
  const v2 = fakeStore({ client: { apiVersion: 2, maxKeyBytes: 8 } });
  await v2.raw.get("1234");
  await assert.rejects(v2.raw.get("12345"), isTooLarge);
});

test("keys are redacted in error messages unless revealKeys is set", async () => {
  const key = "account/4711/secret-name";
  const messageOf = async (revealKeys: boolean): Promise<string> => {
    const { raw } = fakeStore({ client: { maxKeyBytes: 8, revealKeys } });
    return await raw.get(key).then(() => "", (error) => String(error.message));
  };
  const hexOfKey = Array.from(bytes(key), (byte) => byte.toString(16).padStart(2, "0")).join("")
    .toUpperCase();
  const redactedMessage = (await messageOf(false)).toUpperCase();
  assert.ok(!redactedMessage.includes(hexOfKey) && !redactedMessage.includes("SECRET"), redactedMessage);
  const revealedMessage = (await messageOf(true)).toUpperCase();
  assert.ok(revealedMessage.includes(hexOfKey) || revealedMessage.includes("SECRET"), revealedMessage);
});
