// SPDX-License-Identifier: Apache-2.0
// A wrapper with the six methods that `Reader` had in 954aacd. It must also type-check.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Codec, connect, type KeyCodec, type ReaderLike } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { expiringCodes, USERS, users } from "./954aacd/samples.ts";

function wrap<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  inner: ReaderLike<K, V>,
): ReaderLike<K, V> {
  return {
    get: (key, options) => inner.get(key, options),
    has: (key, options) => inner.has(key, options),
    batchGet: (keys, options) => inner.batchGet(keys, options),
    scan: (range, options) => inner.scan(range, options),
    scanKeys: (range, options) => inner.scanKeys(range, options),
    sub: (prefix, codecs) => wrap(inner.sub(prefix, codecs)),
  };
}

test("a collection reads, counts and reindexes through a reader without count()", async () => {
  await using cluster = await Playground.start({ mode: "txn" });
  await using client = await connect(cluster);
  await client.transaction(async (txn) => {
    for (const { key, value } of USERS) await users.in(txn).insert(key, value);
  });
  const collection = users.in(wrap(await client.snapshot()));
  assert.deepEqual(await collection.scan({}).toArray(), USERS);
  assert.deepEqual([
    await collection.count({}),
    await collection.count({ start: "b" }),
    await collection.byEmail.count({}),
  ], [
    3,
    2,
    2,
  ]);
  const { entries } = await users.reindex({
    transaction: (body, options) => client.transaction(body, options),
    snapshot: async () => wrap(await client.snapshot()),
  });
  assert.equal(entries, 3);
});

test("expiring entries are read and counted through a reader without count()", async () => {
  await using cluster = await Playground.start({ mode: "txn" });
  await using client = await connect(cluster);
  await client.transaction((txn) => {
    for (let at = 0; at < 300; at++) expiringCodes.in(txn).put(`k${at}`, "1");
    expiringCodes.in(txn).put("expired", "1", { expiresAtMs: 1 });
  });
  const snapshot = await client.snapshot();
  const reader: ReaderLike = snapshot;
  const view = { ...wrap(reader), ts: snapshot.ts };
  assert.equal(await expiringCodes.in(view).count({}), 300);
  assert.equal(await expiringCodes.in(view).get("k1"), "1");
});
