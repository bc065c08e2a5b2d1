// SPDX-License-Identifier: Apache-2.0
// Every API that takes bytes accepts a Uint8Array from another realm, such as a vm context or a test runner's
// sandbox.

import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { codec, connect, KeyMap, KeySet, Rpc } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";

const createCrossRealmBytes: (bytes: readonly number[]) => Uint8Array = runInNewContext(
  "(b) => Uint8Array.from(b)",
);

function crossRealmBytes(text: string): Uint8Array {
  const bytes = createCrossRealmBytes([...new TextEncoder().encode(text)]);
  assert.ok(!(bytes instanceof Uint8Array));
  return bytes;
}

const localBytes = (text: string): Uint8Array => new TextEncoder().encode(text);

test("the raw API accepts cross-realm bytes as keys, values, prefixes and bounds", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const { raw } = client;
  await raw.put(crossRealmBytes("a"), crossRealmBytes("1"));
  await raw.batchPut([[crossRealmBytes("b"), crossRealmBytes("2")], {
    key: crossRealmBytes("c"),
    value: crossRealmBytes("3"),
  }]);
  assert.deepEqual(await raw.get("a"), localBytes("1"));
  assert.deepEqual(
    (await raw.batchGet([crossRealmBytes("b"), crossRealmBytes("c")])).get(crossRealmBytes("c")),
    localBytes("3"),
  );
  assert.deepEqual(await raw.scanKeys({ start: crossRealmBytes("b"), end: crossRealmBytes("c") }).toArray(), [
    localBytes("b"),
  ]);
  assert.deepEqual(await raw.sub(crossRealmBytes("b")).get(crossRealmBytes("")), localBytes("2"));
  const swap = { expect: crossRealmBytes("1"), value: crossRealmBytes("9") };
  assert.deepEqual(await raw.atomic().compareAndSwap(crossRealmBytes("a"), swap), {
    swapped: true,
    previous: localBytes("1"),
  });
  const [response] = await client.plan(Rpc.rawGet, {}).toKeys(
    [crossRealmBytes("a")],
    ([key = localBytes("")]) => ({ key }),
  )
    .run();
  assert.deepEqual(response?.value, localBytes("9"));
  assert.notEqual(await client.pd.region(crossRealmBytes("a")), undefined);
  await client.pd.splitRegions([crossRealmBytes("b")]);
  assert.deepEqual((await client.pd.region("b"))?.start, localBytes("b"));
  await raw.deletePrefix(crossRealmBytes("a"));
  assert.equal(await raw.has(crossRealmBytes("a")), false);
});

test("a Uint8Array from any realm is rejected as a range or a key list", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  await client.raw.put("a", "1");
  for (const bytes of [new Uint8Array(0), crossRealmBytes(""), crossRealmBytes("a"), new Map(), []]) {
    await assert.rejects(async () => await client.raw.deleteRange(bytes as object), TypeError);
  }
  for (const bytes of [localBytes("a"), crossRealmBytes("a")]) {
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
  const options = { resourceGroupTag: crossRealmBytes("tag") };
  await client.transaction(async (txn) => {
    txn.put(crossRealmBytes("k"), crossRealmBytes("v"));
    txn.insert(crossRealmBytes("l"), crossRealmBytes("w"));
    await txn.lock([crossRealmBytes("m")]);
    assert.deepEqual(await txn.get(crossRealmBytes("k")), localBytes("v"));
  }, options);
  const snapshot = await client.snapshot({ resourceGroupTag: () => crossRealmBytes("tag") });
  assert.deepEqual(await snapshot.get(crossRealmBytes("l")), localBytes("w"));
  assert.deepEqual(warnings, []);
});

test("codecs, KeyMap and KeySet accept cross-realm bytes", () => {
  const key = codec.tuple<[Uint8Array, [Uint8Array]]>();
  assert.deepEqual(
    key.encode([crossRealmBytes("a\0"), [crossRealmBytes("b")]]),
    key.encode([localBytes("a\0"), [localBytes("b")]]),
  );
  assert.deepEqual(codec.bytes.encode(crossRealmBytes("a")), localBytes("a"));
  assert.deepEqual(codec.bytes.rangeOfPrefix(crossRealmBytes("a")), {
    start: localBytes("a"),
    end: localBytes("b"),
  });
  assert.equal(codec.utf8.decode(crossRealmBytes("é")), "é");
  assert.equal(codec.uint64.decode(createCrossRealmBytes([0, 0, 0, 0, 0, 0, 0, 7])), 7n);
  assert.equal(new KeyMap([[crossRealmBytes("a"), 1]]).get(localBytes("a")), 1);
  assert.equal(new KeySet([localBytes("a")]).has(crossRealmBytes("a")), true);
});
