// SPDX-License-Identifier: Apache-2.0
// Every API that takes bytes accepts a Uint8Array from another realm, such as a vm context or a test runner's
// sandbox.

import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { codec, connect, KeyMap, KeySet, Rpc } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";

const makeForeign: (bytes: readonly number[]) => Uint8Array = runInNewContext("(b) => Uint8Array.from(b)");

function foreign(text: string): Uint8Array {
  const bytes = makeForeign([...new TextEncoder().encode(text)]);
  assert.ok(!(bytes instanceof Uint8Array));
  return bytes;
}

const own = (text: string): Uint8Array => new TextEncoder().encode(text);

test("the raw API accepts cross-realm bytes as keys, values, prefixes and bounds", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const { raw } = client;
  await raw.put(foreign("a"), foreign("1"));
  await raw.batchPut([[foreign("b"), foreign("2")], { key: foreign("c"), value: foreign("3") }]);
  assert.deepEqual(await raw.get("a"), own("1"));
  assert.deepEqual((await raw.batchGet([foreign("b"), foreign("c")])).get(foreign("c")), own("3"));
  assert.deepEqual(await raw.scanKeys({ start: foreign("b"), end: foreign("c") }).toArray(), [own("b")]);
  assert.deepEqual(await raw.sub(foreign("b")).get(foreign("")), own("2"));
  const swap = { expect: foreign("1"), value: foreign("9") };
  assert.deepEqual(await raw.atomic().compareAndSwap(foreign("a"), swap), {
    swapped: true,
    previous: own("1"),
  });
  const [reply] = await client.plan(Rpc.rawGet, {}).toKeys([foreign("a")], ([key = own("")]) => ({ key }))
    .run();
  assert.deepEqual(reply?.value, own("9"));
  assert.notEqual(await client.pd.region(foreign("a")), undefined);
  await client.pd.splitRegions([foreign("b")]);
  assert.deepEqual((await client.pd.region("b"))?.start, own("b"));
  await raw.deletePrefix(foreign("a"));
  assert.equal(await raw.has(foreign("a")), false);
});

test("a Uint8Array from any realm is rejected as a range or a key list", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  await client.raw.put("a", "1");
  for (const bytes of [new Uint8Array(0), foreign(""), foreign("a"), new Map(), []]) {
    await assert.rejects(async () => await client.raw.deleteRange(bytes as object), TypeError);
  }
  for (const bytes of [own("a"), foreign("a")]) {
    await assert.rejects(async () => await client.raw.batchDelete(bytes as unknown as string[]), TypeError);
  }
  assert.equal(await client.raw.has("a"), true);
});

test("transactions and snapshots accept cross-realm bytes, including resource group tags", async () => {
  await using cluster = await Playground.start();
  const tags: unknown[] = [];
  await using client = await connect(cluster, {
    dataMode: "txn",
    observe: (event) => event.type === "warning" && tags.push(event),
  });
  const options = { resourceGroupTag: foreign("tag") };
  await client.transaction(async (txn) => {
    txn.put(foreign("k"), foreign("v"));
    txn.insert(foreign("l"), foreign("w"));
    await txn.lock([foreign("m")]);
    assert.deepEqual(await txn.get(foreign("k")), own("v"));
  }, options);
  const snapshot = await client.snapshot({ resourceGroupTag: () => foreign("tag") });
  assert.deepEqual(await snapshot.get(foreign("l")), own("w"));
  assert.deepEqual(tags, []);
});

test("codecs, KeyMap and KeySet accept cross-realm bytes", () => {
  const key = codec.tuple<[Uint8Array, [Uint8Array]]>();
  assert.deepEqual(key.encode([foreign("a\0"), [foreign("b")]]), key.encode([own("a\0"), [own("b")]]));
  assert.deepEqual(codec.bytes.encode(foreign("a")), own("a"));
  assert.deepEqual(codec.bytes.rangeOfPrefix(foreign("a")), { start: own("a"), end: own("b") });
  assert.equal(codec.utf8.decode(foreign("é")), "é");
  assert.equal(codec.uint64.decode(makeForeign([0, 0, 0, 0, 0, 0, 0, 7])), 7n);
  assert.equal(new KeyMap([[foreign("a"), 1]]).get(own("a")), 1);
  assert.equal(new KeySet([own("a")]).has(foreign("a")), true);
});
