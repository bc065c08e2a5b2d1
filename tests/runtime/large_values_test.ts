// SPDX-License-Identifier: Apache-2.0
// Large values are sent zero-copy and received into reused buffers. Both must be transparent to the caller.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { fromBinary } from "@bufbuild/protobuf";
import { RawGetResponseSchema } from "../../gen/kvrpcpb_pb.ts";
import { connect, Rpc } from "../../mod.ts";
import { equalBytes } from "../../src/bytes/compare.ts";
import { Playground } from "../../src/playground/mod.ts";
import { createHttp2Transport } from "../../src/rpc/http2/transport.ts";

/** Sizes around the thresholds for zero-copy sends, for the large-request stream, and for batching. */
const SIZES = [1, 16_383, 16_384, 65_400, 65_536, 70_000, 300_000, 1_048_400, 1_048_576, 100];

function randomValues(): Uint8Array[] {
  return [...SIZES, ...SIZES.toReversed()].map((size) => new Uint8Array(randomBytes(size)));
}

function assertAllEqual(actual: readonly (Uint8Array | undefined)[], expected: readonly Uint8Array[]): void {
  const mismatches = expected.filter((value, index) => !equalBytes(value, actual[index] ?? new Uint8Array()));
  assert.deepEqual(mismatches.map(({ length }) => length), []);
}

test("raw values are not corrupted when the caller's buffer or the receive buffer is reused", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {}, apiVersion: "v2" });
  await using client = await connect([...cluster.pdAddresses], { apiVersion: "v2" });
  const raw = client.raw.atomic();
  const values = randomValues();
  const keys = values.map((_, index) => `key${String(index).padStart(2, "0")}`);
  const reusedBuffer = new Uint8Array(Math.max(...SIZES));
  const puts = values.map((value, index) => {
    reusedBuffer.set(value);
    return raw.put(keys[index] ?? "", reusedBuffer.subarray(0, value.length), { ttlSeconds: 600 });
  });
  reusedBuffer.fill(0);
  await Promise.all(puts);

  const sequential = [];
  for (const key of keys) sequential.push(await raw.get(key));
  const concurrent = await Promise.all(keys.map((key) => raw.get(key)));
  const batch = await raw.batchGet(keys);
  const rows = await raw.scan({ prefix: "key" }, { batchSize: 3 }).toArray();
  // RawCompareAndSwap responses use the generated decoder.
  const swaps = await Promise.all(keys.map((key) => raw.compareAndSwap(key, { expect: "other", value: "" })));
  const ttl = await raw.ttl("key04") ?? 0;
  assert.ok(ttl > 0 && ttl <= 600, `TTL ${ttl}`);
  for (const readValues of [sequential, concurrent, [...batch.values()], rows.map(({ value }) => value)]) {
    assertAllEqual(readValues, values);
  }
  assertAllEqual(swaps.map(({ previous }) => previous), values);
});

test("large transactional values stay intact in reads, cached reads and locking reads", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {} });
  await using client = await connect([...cluster.pdAddresses]);
  const values = randomValues();
  await Promise.all(values.map((value, index) => client.transaction((txn) => txn.put(`key${index}`, value))));
  const snapshot = await client.snapshot();
  const read = (): Promise<(Uint8Array | undefined)[]> =>
    Promise.all(values.map((_, index) => snapshot.get(`key${index}`)));
  const [fromStore, fromCache] = [await read(), await read()];
  const locked = await client.transaction(
    (txn) => Promise.all(values.map((_, index) => txn.getForUpdate(`key${index}`))),
    { mode: "pessimistic" },
  );
  for (const readValues of [fromStore, fromCache, locked]) assertAllEqual(readValues, values);
});

test("a plan uses a command's custom encoder for large values, and buffer views retained by a custom decoder stay valid", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {} });
  await using client = await connect([...cluster.pdAddresses]);
  const retainedViews: Uint8Array[] = [];
  const put: typeof Rpc.rawPut = {
    ...Rpc.rawPut,
    encode: (body) => Rpc.rawPut.encode({ ...body, value: body.value?.toReversed() ?? new Uint8Array() }),
  };
  const get: typeof Rpc.rawGet = {
    ...Rpc.rawGet,
    decode(bytes): ReturnType<typeof Rpc.rawGet.decode> {
      retainedViews.push(fromBinary(RawGetResponseSchema, bytes).value);
      return Rpc.rawGet.decode(bytes);
    },
  };
  const key = Uint8Array.of(1);
  const values = [100, 300_000, 300_000].map((size) => new Uint8Array(randomBytes(size)));
  for (const value of values) {
    await client.plan(put, { key, value }).toKeys([key], () => ({})).run();
    assertAllEqual([await client.raw.get(key)], [value.toReversed()]);
    await client.plan(get, { key }).toKeys([key], () => ({})).run();
  }
  assertAllEqual(retainedViews, values.map((value) => value.toReversed()));
});

test("large requests use unary RPCs if the BatchCommands stream may stall", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {} });
  for (const mayStall of [true, false]) {
    const batchedFlags: unknown[] = [];
    await using client = await connect([...cluster.pdAddresses], {
      transport: (options) => Object.assign(createHttp2Transport(options), { mayStall: () => mayStall }),
      observe(event): void {
        if (event.type === "rpc" && event.method === "RawPut") batchedFlags.push(event.isBatched);
      },
    });
    for (const size of [100, 70_000]) await client.raw.put("key", new Uint8Array(size));
    assert.deepEqual(batchedFlags, [true, !mayStall]);
  }
});
