// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, connect } from "../../../mod.ts";
import { defineCollection } from "../../../src/collection/mod.ts";
import { defineExpiring } from "../../../src/expiry/mod.ts";
import { Playground } from "../../../src/playground/mod.ts";

const CAUSE = new Error("secret");
const CODECS = {
  key: codec.utf8,
  value: {
    encode: codec.utf8.encode,
    decode: (): string => {
      throw CAUSE;
    },
  },
};

async function assertDecodeErrors(key: string, reads: (() => Promise<unknown>)[]): Promise<void> {
  for (const read of reads) {
    const error = await read().catch((error) => error);
    assert.ok(error instanceof codec.DecodeError, `${read}: ${error}`);
    const actual = [error.kind, codec.utf8.decode(error.key), codec.utf8.decode(error.value), error.cause];
    assert.deepEqual(actual, ["codec", key, "bad", CAUSE], String(read));
    assert.doesNotMatch(error.message, /secret|bad/);
  }
}

test("every transactional read of an undecodable value reports its full key, bytes and cause", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const definition = { prefix: "p/", ...CODECS, unique: { byValue: (value: string) => value } };
  const since = await client.pd.timestamp();
  await client.transaction(async (txn) => {
    await defineCollection({ ...definition, value: codec.utf8 }).in(txn.sub("t/")).put("k", "bad");
  });
  const collection = defineCollection(definition);
  const snapshot = await client.snapshot();
  await using txn = await client.begin({ mode: "pessimistic" });
  const [reader, writer, records] = [
    snapshot.sub("t/p/", CODECS),
    txn.sub("t/p/", CODECS),
    collection.in(txn.sub("t/")),
  ];
  const first = async (feed: AsyncIterable<object>): Promise<void> => {
    for await (const _ of feed);
  };
  await assertDecodeErrors("t/p/k", [
    ...[reader, writer, records].flatMap((view) => [
      () => view.get("k"),
      () => view.batchGet(["a", "k"]),
      () => view.scan({}).toArray(),
    ]),
    () => reader.getVersioned("k"),
    () => reader.batchGetVersioned(["k"]),
    () => writer.getForUpdate("k"),
    () => writer.batchGetForUpdate(["k"]),
    () => writer.scanForUpdate({}, { limit: 1 }),
    () => writer.update("k", () => "x"),
    () => records.update("k", () => "x"),
    () => records.byValue.get("bad"),
  ]);
  await txn.rollback();
  await assertDecodeErrors("t/p/k", [
    () => first(client.changes({}, { since }).sub("t/").sub(collection.prefix, collection.codecs)),
    () => first(client.watch(["t/p/k"], { value: CODECS.value })),
  ]);
});

test("every read of an undecodable expiring entry reports its full key", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const expiringCodes = defineExpiring({ prefix: "p/", ...CODECS });
  await client.transaction((txn) =>
    [txn, txn.sub("t/")].forEach((view) => expiringCodes.in(view).put("k", "bad"))
  );
  const view = expiringCodes.in((await client.snapshot()).sub("t/"));
  await assertDecodeErrors("t/p/k", [
    () => view.get("k"),
    () => view.batchGet(["k"]),
    () => view.scan({}).toArray(),
  ]);
  await assertDecodeErrors("p/k", [() => expiringCodes.get(client, "k")]);
  await client.transaction((txn) => txn.put("p/a", "no header"));
  const error = { name: "DecodeError", message: /expiry header/, key: codec.utf8.encode("p/a") };
  await assert.rejects(expiringCodes.get(client, "a"), error);
  await assert.rejects(expiringCodes.in(await client.snapshot()).scan({}).toArray(), error);
  // A large range is counted through the expiry index.
  await client.transaction((txn) => {
    for (let i = 0; i < 300; i++) expiringCodes.in(txn).put(`${i}`, "x");
    expiringCodes.in(txn).put("a", "x", { expiresAtMs: 1 });
    txn.put("p/a", "no header");
  });
  await assert.rejects(expiringCodes.in(await client.snapshot()).count({}), error);
});

test("every raw read of an undecodable value reports its full key, with the parser's error as the cause for JSON", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const view = client.raw.atomic().sub("p/", CODECS);
  await view.put("k", "bad");
  await assertDecodeErrors("p/k", [
    () => view.get("k"),
    () => view.batchGet(["k"]),
    () => view.scan({}).toArray(),
    () => view.update("k", () => "x"),
    () => view.compareAndSwap("k", { expect: null, value: "x" }),
  ]);
  const error = await view.sub("", { value: codec.json() }).get("k").catch((error) => error);
  assert.ok(error instanceof codec.DecodeError && error.cause instanceof SyntaxError);
  assert.match(error.message, /3 bytes as JSON/);
});
