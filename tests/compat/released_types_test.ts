// SPDX-License-Identifier: Apache-2.0
// Programs that name an exported type and use its values. They must also type-check.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  codec,
  connect,
  type Raw,
  type RawChecksum,
  type ReaderLike,
  type Snapshot,
  TikvError,
} from "../../mod.ts";
import type { ReaderViews, TransactionRunner } from "../../src/collection/mod.ts";
import type { SnapshotClient } from "../../src/expiry/mod.ts";
import { Playground } from "../../src/playground/mod.ts";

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

test("506cc425: a RawChecksum has keys and bytes, and is the result of an own checksum()", async () => {
  await using cluster = await Playground.start({ mode: "raw" });
  await using client = await connect(cluster);
  await client.raw.batchPut([{ key: "a", value: "1" }, { key: "b", value: "2" }]);
  const sum: RawChecksum = await client.raw.checksum({});
  const own: Pick<Raw, "checksum"> = { checksum: (): Promise<RawChecksum> => Promise.resolve(sum) };
  const size: { keys: number; bytes: number } = sum;
  assert.deepEqual([size.keys, size.bytes, (await own.checksum({})).totalKeys], [2, 4, 2n]);
});

test("506cc425: the last upgrade may return a value that only the schema converts", () => {
  // Like Zod's `z.object({ age: z.number().catch(0) })`, whose input type is narrower than what it accepts.
  const schema: codec.StandardSchema<{ age: number }> = {
    "~standard": {
      validate: (input) => ({ value: { age: Number(Object(input).age) } }),
    },
  };
  const json = codec.json(schema, { upgrades: [(old: { years: string }) => ({ age: old.years })] });
  const structured = codec.structured(schema, {
    upgrades: [(old: { years: string }) => ({ age: old.years })],
  });
  assert.deepEqual(
    [
      json.decode(codec.json().encode({ years: "7" })),
      structured.decode(codec.structured().encode({ years: "7" })),
    ],
    [{ age: 7 }, { age: 7 }],
  );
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
