// SPDX-License-Identifier: Apache-2.0
// Values and cursors behave the same in every runtime.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import vm from "node:vm";
import { connect } from "../../../mod.ts";
import { parseHex } from "../../../src/bytes/hex.ts";
import { packKey } from "../../../src/kv/key.ts";
import { openKv } from "../../../src/kv/mod.ts";
import { decodeV8 } from "../../../src/kv/v8_read.ts";
import { encodeV8 } from "../../../src/kv/v8_write.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { withKv } from "./fixture.ts";

const AES = { name: "AES-GCM", length: 128 };

test("blobs, files, DOM exceptions and secret keys round-trip, and their writes apply in call order", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  using kv = openKv(client, { sweepEveryMs: 0 });
  const blob = new Blob(["hi".repeat(500)], { type: "image/png" });
  const file = new File(["abc"], "a.bin", { lastModified: 5 });
  const key = await crypto.subtle.generateKey(AES, true, ["encrypt"]);
  const value = { blob, file, error: new DOMException("no", "AbortError"), key, again: blob };
  await kv.set(["a"], value);
  const decoded = (await kv.get<typeof value>(["a"])).value;
  assert.ok(decoded?.error instanceof DOMException && decoded.again === decoded.blob);
  assert.deepEqual([decoded.error.name, decoded.error.message], ["AbortError", "no"]);
  assert.deepEqual([await decoded.blob.text(), decoded.blob.type], [await blob.text(), "image/png"]);
  assert.deepEqual([await decoded.file.text(), decoded.file.name, decoded.file.lastModified], [
    "abc",
    "a.bin",
    5,
  ]);
  assert.deepEqual(
    await crypto.subtle.exportKey("jwk", decoded.key),
    await crypto.subtle.exportKey("jwk", key),
  );
  await Promise.all([kv.set(["a"], blob), kv.set(["a"], 2)]);
  assert.equal((await kv.get(["a"])).value, 2);
});

test("objects with internal slots are rejected instead of being stored as empty objects", async () => {
  const values = [
    ...[
      new URL("http://a"),
      new URLSearchParams(),
      new Headers(),
      new Response(),
      new FormData(),
      new Event("e"),
    ],
    ...[new AbortController(), new TextEncoder(), new ReadableStream(), new Intl.Collator(), new WeakRef({})],
    ...[[].values(), (function* (): Generator {})(), Object(Symbol()), new (class extends WeakSet {})()],
    new Uint8Array(new SharedArrayBuffer(1)),
    vm.runInNewContext("Promise.resolve()"),
    await crypto.subtle.generateKey(AES, false, ["encrypt"]),
    await crypto.subtle.generateKey({ name: "ECDSA", namedCurve: "P-256" }, true, ["sign"]),
    new Blob([new Uint8Array(70_000)]),
  ];
  for (const [i, value] of values.entries()) assert.throws(() => encodeV8({ value }, []), TypeError, `${i}`);
});

test("cross-realm values, objects with a toStringTag and Buffers are stored like their plain equivalents", () => {
  const source = "[new Date(1), new Map([[1, {}]]), new Set([2]), /a/g, new Uint16Array(2), Object(1n)]";
  assert.deepEqual(encodeV8(vm.runInNewContext(source)), encodeV8(vm.runInThisContext(source)));
  class Tagged {
    a = 1;
  }
  Object.defineProperty(Tagged.prototype, Symbol.toStringTag, { value: "Tagged" });
  for (const value of [new Tagged(), { a: 1, [Symbol.toStringTag]: "Map" }]) {
    assert.deepEqual(decodeV8(encodeV8(value)), { a: 1 });
  }
  assert.deepEqual(encodeV8([Buffer.from("secret hi").subarray(7)]), encodeV8([Uint8Array.of(104, 105)]));
});

test("typed arrays written by Node and errors written by earlier releases are readable", () => {
  assert.deepEqual(decodeV8(parseHex("ff0f6f2201755c010207087b01")), { u: Uint8Array.of(7, 8) });
  const { name, message, cause, stack } = decodeV8(parseHex("ff0f72546d22016d634902732201732e")) as Error;
  assert.deepEqual([name, message, cause, stack], ["TypeError", "m", 1, "s"]);
});

test("a write is unaffected by later changes to its arguments", () =>
  withKv(async ({ kv }) => {
    const bytes = Buffer.from([1]);
    const operation = kv.atomic().set([bytes], bytes);
    const commit = operation.commit();
    operation.set(["later"], bytes.fill(2));
    await commit;
    const entries = await Array.fromAsync(kv.list({ prefix: [] }), ({ key, value }) => [key, value]);
    assert.deepEqual(entries, [[[Uint8Array.of(1)], Uint8Array.of(1)]]);
  }));

test("current cursors and legacy full-key cursors resume at the same entry, even if keys repeat the prefix", () =>
  withKv(async ({ kv }) => {
    const keys = [["a"], ["a", new Uint8Array(6).fill(251)], ["a", "a"], ["a", "a", "z"], ["a", "b"], [
      "a",
      "z",
    ]];
    for (const key of keys) await kv.set(key, 0);
    for (const selector of [{ prefix: ["a"] }, { prefix: [] }, { start: ["a"], end: ["a", true] }]) {
      for (const reverse of [false, true]) {
        const listFrom = (cursor: string) => Array.fromAsync(kv.list(selector, { cursor, reverse }));
        const remaining = await listFrom("");
        const list = kv.list(selector, { reverse, limit: Infinity });
        for await (const { key } of list) {
          remaining.shift();
          assert.match(list.cursor, /^[\w=-]+$/);
          assert.deepEqual(await listFrom(list.cursor), remaining);
          assert.deepEqual(await listFrom(Buffer.from(packKey(key)).toString("base64")), remaining);
        }
        assert.deepEqual([list.cursor, remaining], ["", []]);
      }
    }
  }));
