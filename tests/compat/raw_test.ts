// SPDX-License-Identifier: Apache-2.0
// The raw API as used with the first release; see README.md.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type CallOptions, codec, connect, type RawView } from "./entries/client.ts";
import { fault, Playground } from "./entries/playground.ts";
import type {
  AtomicRaw,
  BatchScanOptions,
  ByteKeys,
  ByteValues,
  CoprocessorRange,
  CoprocessorReply,
  CoprocessorRequest,
  KeyIn,
  KeyOut,
  PrefixIn,
  PutEntry,
  PutOptions,
  Raw,
  RawChecksum,
  RawRange,
  ScanOptions,
  ScanResult,
  Swap,
  SwapResult,
  ValueIn,
  ValueOut,
  ViewCodecs,
  ViewOptions,
} from "./entries/raw.ts";

const text = (bytes: Uint8Array | undefined): string | undefined =>
  bytes === undefined ? undefined : new TextDecoder().decode(bytes);

const call: CallOptions = { signal: new AbortController().signal, timeoutMs: 10_000 };

test("raw: point, batch and range calls accept every option", async () => {
  await using cluster = await Playground.start({ apiVersion: "v1ttl", splitKeys: ["m"] });
  await using client = await connect(cluster, { apiVersion: "v1ttl" });
  const raw: Raw = client.raw;
  const put: PutOptions = { ...call, ttlSeconds: 1_000 };

  await raw.put("a", "1", put);
  await raw.put(new Uint8Array([0x62]), new Uint8Array([0x32]));
  assert.equal(text(await raw.get("a", call)), "1");
  assert.equal(await raw.has("a", call), true);
  assert.ok((await raw.ttl("a", call) ?? 0) > 900);
  assert.equal(await raw.ttl("b"), Infinity);
  await raw.delete("a", call);
  assert.equal(await raw.get("a"), undefined);

  const entries: PutEntry<ByteKeys, ByteValues>[] = [["k1", "1"], { key: "k2", value: "2", ttlSeconds: 50 }];
  await raw.batchPut(entries, put);
  await raw.batchPut(new Map([["x1", "8"], ["x2", "9"]]));
  const found = await raw.batchGet(["k1", "k2", "none"], call);
  assert.equal(found.size, 2);
  assert.equal(text(found.get("k2")), "2");
  assert.deepEqual([...found.keys()].map(text), ["k1", "k2"]);
  await raw.batchDelete(["x2"], call);

  const scan: ScanOptions = { ...call, limit: 10, reverse: true, batchSize: 2 };
  const result: ScanResult<{ key: Uint8Array; value: Uint8Array }> = raw.scan({ prefix: "k" }, scan);
  const visited: (string | undefined)[] = [];
  for await (const { key } of result) visited.push(text(key));
  assert.deepEqual(visited, ["k2", "k1"]);
  const pages: number[] = [];
  for await (const page of raw.scan({ start: "a", end: "z" }).pages()) pages.push(page.length);
  assert.equal(pages.reduce((sum, length) => sum + length, 0), 4);
  assert.deepEqual((await raw.scanKeys({}, scan).toArray()).map(text), ["x1", "k2", "k1", "b"]);

  const batchScanOptions: BatchScanOptions = { ...call, eachLimit: 1, reverse: false };
  const lists = await raw.batchScan([{ prefix: "k" }, { start: "x" }], batchScanOptions);
  assert.deepEqual(lists.map((list) => list.map(({ value }) => text(value))), [["1"], ["8"]]);
  assert.deepEqual((await raw.batchScanKeys([{ prefix: "k" }], batchScanOptions))[0]?.map(text), ["k1"]);

  const sum: RawChecksum = await raw.checksum({ prefix: "k" }, call);
  assert.deepEqual([sum.totalKeys, sum.totalBytes, typeof sum.checksum], [2n, 6n, "bigint"]);

  await raw.deleteRange({ start: "k1", end: "k2" }, call);
  await raw.deletePrefix("x", call);
  assert.deepEqual((await raw.scanKeys({}).toArray()).map(text), ["b", "k2"]);
});

test("raw: views support codecs, default options and column families", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  interface User {
    readonly age: number;
  }
  const codecs: ViewCodecs<typeof codec.utf8, ReturnType<typeof codec.json<User>>> = {
    key: codec.utf8,
    value: codec.json<User>(),
  };
  const users = client.raw.sub("user/", codecs);
  await users.put("ada", { age: 36 });
  const ada: User | undefined = await users.get("ada");
  assert.deepEqual(ada, { age: 36 });
  assert.deepEqual(await users.scan({ prefix: "a" }).toArray(), [{ key: "ada", value: { age: 36 } }]);
  assert.deepEqual([...(await users.batchGet(["ada"])).entries()], [["ada", { age: 36 }]]);
  assert.deepEqual(await users.sub("x/").scanKeys({}).toArray(), []);

  const options: ViewOptions = { ...call, columnFamily: "default" };
  assert.equal(await client.raw.with(options).has("user/ada"), true);
  assert.equal(await client.raw.columnFamily("write").has("user/ada"), false);

  const copy = async (view: RawView<typeof codec.utf8, typeof codec.utf8>): Promise<number> => {
    await view.put("from", "1");
    return (await view.scanKeys({}).toArray()).length;
  };
  assert.equal(await copy(client.raw.sub("c/", { key: codec.utf8, value: codec.utf8 })), 1);
});

test("raw: putIfAbsent() and compareAndSwap() report whether they swapped, and the previous value", async () => {
  await using cluster = await Playground.start({ apiVersion: "v2" });
  await using client = await connect(cluster);
  const atomic: AtomicRaw = client.raw.atomic();
  const first: SwapResult<ByteValues> = await atomic.putIfAbsent("k", "1", { ...call, ttlSeconds: 100 });
  assert.deepEqual(first, { swapped: true, previous: undefined });
  const swap: Swap<ByteValues> = { expect: "1", value: "2", ttlSeconds: 100 };
  assert.deepEqual(await atomic.compareAndSwap("k", swap, call), {
    swapped: true,
    previous: new TextEncoder().encode("1"),
  });
  const secondSwap = await atomic.compareAndSwap("k", { expect: null, value: "3" });
  assert.equal(secondSwap.swapped, false);
  const counts = atomic.sub("n/", { key: codec.utf8, value: codec.uint64 }).with({ timeoutMs: 5_000 });
  assert.deepEqual(await counts.putIfAbsent("a", 1n), { swapped: true, previous: undefined });
  assert.equal(typeof atomic.columnFamily, "function");
});

test("raw: coprocessor() passes the ranges to its data callback", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const requestedRanges: (readonly CoprocessorRange[])[] = [];
  const request: CoprocessorRequest = {
    version: "^1.0",
    ranges: [{ prefix: "a" }],
    data: (ranges) => {
      requestedRanges.push(ranges);
      return new Uint8Array([1]);
    },
  };
  cluster.faults.add({ method: "RawCoprocessor" }, fault.grpcStatus(12, "no plugins"));
  const coprocessorError = await client.raw.coprocessor("count", request, { timeoutMs: 5_000 }).then(
    (responses: CoprocessorReply[]) => responses.length,
    (error: unknown) => error,
  );
  assert.ok(coprocessorError instanceof Error);
  assert.deepEqual(requestedRanges[0]?.map(({ start, end }) => [text(start), text(end)]), [["a", "b"]]);
});

test("raw: the key, value and range types are exported", () => {
  type Keys = typeof codec.utf8;
  const key: KeyIn<Keys> = "a";
  const out: KeyOut<Keys> = "a";
  const bytes: KeyIn<ByteKeys> = new Uint8Array(1);
  const value: ValueIn<typeof codec.uint64> = 1n;
  const read: ValueOut<typeof codec.uint64> = 1n;
  const prefix: PrefixIn<Keys> = "a";
  const ranges: RawRange<Keys>[] = [{ prefix }, { start: "a", end: "b" }, {}];
  assert.equal([key, out, bytes, value, read, ...ranges].length, 8);
});
