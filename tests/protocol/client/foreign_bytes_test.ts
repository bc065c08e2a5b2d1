// SPDX-License-Identifier: Apache-2.0
// Every API that takes bytes accepts a Uint8Array from another realm, such as a vm context or a test runner's
// sandbox.

import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { codec, connect, KeyMap, KeySet, Rpc } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";

const makeForeign: (bytes: readonly number[]) => Uint8Array = runInNewContext("(b) => Uint8Array.from(b)");

function foreignBytes(text: string): Uint8Array {
  const bytes = makeForeign([...new TextEncoder().encode(text)]);
  assert.ok(!(bytes instanceof Uint8Array));
  return bytes;
}

const localBytes = (text: string): Uint8Array => new TextEncoder().encode(text);

test("the raw API accepts cross-realm bytes as keys, values, prefixes and bounds", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const { raw } = client;
  await raw.put(foreignBytes("a"), foreignBytes("1"));
  await raw.batchPut([[foreignBytes("b"), foreignBytes("2")], {
    key: foreignBytes("c"),
    value: foreignBytes("3"),
  }]);
  assert.deepEqual(await raw.get("a"), localBytes("1"));
  assert.deepEqual(
    (await raw.batchGet([foreignBytes("b"), foreignBytes("c")])).get(foreignBytes("c")),
    localBytes("3"),
  );
  assert.deepEqual(await raw.scanKeys({ start: foreignBytes("b"), end: foreignBytes("c") }).toArray(), [
    localBytes("b"),
  ]);
  assert.deepEqual(await raw.sub(foreignBytes("b")).get(foreignBytes("")), localBytes("2"));
  const swap = { expect: foreignBytes("1"), value: foreignBytes("9") };
  assert.deepEqual(await raw.atomic().compareAndSwap(foreignBytes("a"), swap), {
    swapped: true,
    previous: localBytes("1"),
  });
  const [response] = await client.plan(Rpc.rawGet, {}).toKeys(
    [foreignBytes("a")],
    ([key = localBytes("")]) => ({ key }),
  )
    .run();
  assert.deepEqual(response?.value, localBytes("9"));
  assert.notEqual(await client.pd.region(foreignBytes("a")), undefined);
  await client.pd.splitRegions([foreignBytes("b")]);
  assert.deepEqual((await client.pd.region("b"))?.start, localBytes("b"));
  await raw.deletePrefix(foreignBytes("a"));
  assert.equal(await raw.has(foreignBytes("a")), false);
});

test("a Uint8Array from any realm is rejected as a range or a key list", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  await client.raw.put("a", "1");
  for (const bytes of [new Uint8Array(0), foreignBytes(""), foreignBytes("a"), new Map(), []]) {
    await assert.rejects(async () => await client.raw.deleteRange(bytes as object), TypeError);
  }
  for (const bytes of [localBytes("a"), foreignBytes("a")]) {
    await assert.rejects(async () => await client.raw.batchDelete(bytes as unknown as string[]), TypeError);
  }
  assert.equal(await client.raw.has("a"), true);
});

test("transactions and snapshots accept cross-realm bytes, including resource group tags", async () => {
  await using cluster = await Playground.start();
  const warnings: unknown[] = [];
  await using client = await connect(cluster, {
    dataMode: "txn",
    observe: (event) => event.type === "warning" && warnings.push(event),
  });
  const options = { resourceGroupTag: foreignBytes("tag") };
  await client.transaction(async (txn) => {
    txn.put(foreignBytes("k"), foreignBytes("v"));
    txn.insert(foreignBytes("l"), foreignBytes("w"));
    await txn.lock([foreignBytes("m")]);
    assert.deepEqual(await txn.get(foreignBytes("k")), localBytes("v"));
  }, options);
  const snapshot = await client.snapshot({ resourceGroupTag: () => foreignBytes("tag") });
  assert.deepEqual(await snapshot.get(foreignBytes("l")), localBytes("w"));
  assert.deepEqual(warnings, []);
});

test("codecs, KeyMap and KeySet accept cross-realm bytes", () => {
  const key = codec.tuple<[Uint8Array, [Uint8Array]]>();
  assert.deepEqual(
    key.encode([foreignBytes("a\0"), [foreignBytes("b")]]),
    key.encode([localBytes("a\0"), [localBytes("b")]]),
  );
  assert.deepEqual(codec.bytes.encode(foreignBytes("a")), localBytes("a"));
  assert.deepEqual(codec.bytes.rangeOfPrefix(foreignBytes("a")), {
    start: localBytes("a"),
    end: localBytes("b"),
  });
  assert.equal(codec.utf8.decode(foreignBytes("é")), "é");
  assert.equal(codec.uint64.decode(makeForeign([0, 0, 0, 0, 0, 0, 0, 7])), 7n);
  assert.equal(new KeyMap([[foreignBytes("a"), 1]]).get(localBytes("a")), 1);
  assert.equal(new KeySet([localBytes("a")]).has(foreignBytes("a")), true);
});
