// SPDX-License-Identifier: Apache-2.0
// Programs that name an exported type and use its values. They must also type-check.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  codec,
  connect,
  type RawChecksum,
  type Reader,
  type ReaderLike,
  type Snapshot,
  TikvError,
} from "../../mod.ts";
import type { ReaderViews, TransactionRunner } from "../../src/collection/mod.ts";
import type { NewestClient, SnapshotClient } from "../../src/expiry/mod.ts";
import { Playground } from "../../src/playground/mod.ts";

test("f15b5da: the readers of NewestClient, ReaderViews and TransactionRunner have count()", async () => {
  await using cluster = await Playground.start({ mode: "txn" });
  await using client = await connect(cluster);
  await client.transaction((txn) => txn.put("a", "1"));
  const newest: NewestClient = client;
  const runner: TransactionRunner = client;
  const count = (views: ReaderViews): Promise<number> =>
    views.sub("", { key: codec.bytes, value: codec.bytes }).count({});
  const reader: Reader = await runner.snapshot();
  assert.deepEqual(
    [await (await newest.snapshot()).count({}), await count(await client.snapshot()), await reader.count({})],
    [1, 1, 1],
  );
});

test("506cc425: a SnapshotClient, ReaderViews or TransactionRunner may return a ReaderLike, but no less", async () => {
  await using cluster = await Playground.start({ mode: "txn" });
  await using client = await connect(cluster);
  await client.transaction((txn) => txn.put("a", "1"));
  const newest: SnapshotClient = {
    snapshot: (options): Promise<ReaderLike & { readonly ts: Snapshot["ts"] }> => client.snapshot(options),
  };
  const runner: TransactionRunner = {
    transaction: (body, options) => client.transaction(body, options),
    snapshot: (options): Promise<ReaderLike> => client.snapshot(options),
  };
  const reader: ReaderLike = await runner.snapshot();
  const views: ReaderViews = { sub: (prefix): ReaderLike => reader.sub(prefix) };
  // @ts-expect-error: the result is no reader
  const _invalid: ReaderViews = { sub: () => ({ get: reader.get }) };
  assert.deepEqual([await (await newest.snapshot()).has("a"), await views.sub("", {}).has("a")], [
    true,
    true,
  ]);
});

test("a program combines checksums with the fields of f15b5da, or reads those of 506cc425", async () => {
  await using cluster = await Playground.start({ mode: "raw" });
  await using client = await connect(cluster);
  await client.raw.batchPut([{ key: "a", value: "1" }, { key: "b", value: "2" }]);
  const combine = (a: RawChecksum, b: RawChecksum): RawChecksum => ({
    checksum: a.checksum ^ b.checksum,
    totalKeys: a.totalKeys + b.totalKeys,
    totalBytes: a.totalBytes + b.totalBytes,
  });
  const whole: RawChecksum = await client.raw.checksum({});
  const [keys, bytes]: number[] = [whole.keys, whole.bytes];
  assert.deepEqual(
    combine(await client.raw.checksum({ end: "b" }), await client.raw.checksum({ start: "b" })),
    { checksum: whole.checksum, totalKeys: 2n, totalBytes: 4n },
  );
  assert.deepEqual([keys, bytes], [2, 4]);
});

test("the error of a custom codec is the cause of a DecodeError, whatever its class", async () => {
  await using cluster = await Playground.start({ mode: "txn" });
  await using client = await connect(cluster);
  await client.transaction((txn) => txn.put("a", "1"));
  class OwnCodecError extends TikvError<"codec"> {}
  for (
    const thrown of [new RangeError("own"), new OwnCodecError("codec", "own", { cause: new Error("inner") })]
  ) {
    const value: codec.Codec<string> = {
      encode: codec.utf8.encode,
      decode(): string {
        throw thrown;
      },
    };
    const view = (await client.snapshot()).sub("", { value });
    for (const read of [() => view.get("a"), () => view.batchGet(["a"]), () => view.scan({}).toArray()]) {
      await assert.rejects(read, (error) => error instanceof codec.DecodeError && error.cause === thrown);
    }
  }
});
