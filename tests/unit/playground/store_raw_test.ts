// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import type { PlaygroundOptions } from "../../../src/playground/mod.ts";
import { ManualClock, Playground } from "../../../src/playground/mod.ts";
import { bytes, contextFor, leaderAddress, text, unary } from "../../helpers/gen_client.ts";

const { method } = Tikv;

interface Fixture extends AsyncDisposable {
  readonly cluster: Playground;
  /** Calls the leader of the region that contains `regionKey`, with a valid Context. */
  call<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    regionKey: string,
    request: Record<string, unknown>,
  ): Promise<MessageShape<O>>;
}

async function start(options: PlaygroundOptions = {}): Promise<Fixture> {
  const cluster = await Playground.start({
    stores: 3,
    dataMode: "raw",
    clock: new ManualClock(),
    ...options,
  });
  const { transport } = cluster.connectOptions();
  const apiVersion = options.apiVersion === "v2" ? 2 : 0;
  return {
    cluster,
    call: async (method, regionKey, request) => {
      const region = cluster.regionOf(regionKey);
      const context = contextFor(region, { apiVersion });
      const init = { context, ...request } as unknown as MessageInitShape<typeof method.input>;
      return await unary(transport, leaderAddress(cluster, region), method, init);
    },
    [Symbol.asyncDispose]: () => cluster.close(),
  };
}

async function startWithData(options: PlaygroundOptions = {}): Promise<Fixture> {
  const store = await start(options);
  for (const key of ["a", "b", "c", "d", "e"]) {
    await store.call(method.rawPut, key, { key: bytes(key), value: bytes(`v${key}`) });
  }
  await store.cluster.split("b");
  await store.cluster.split("d");
  return store;
}

const keysOf = (pairs: readonly { readonly key: Uint8Array }[]) => pairs.map(({ key }) => text(key)).join("");

test("[RAW-004] RawGet distinguishes a missing value from an empty one", async () => {
  await using store = await start();
  await store.call(method.rawPut, "k", { key: bytes("k") });
  const emptyValueResponse = await store.call(method.rawGet, "k", { key: bytes("k") });
  assert.deepEqual([emptyValueResponse.notFound, emptyValueResponse.value.length], [false, 0]);
  const missingKeyResponse = await store.call(method.rawGet, "k", { key: bytes("other") });
  assert.equal(missingKeyResponse.notFound, true);
});

test("[RAW-005] RawBatchGet omits missing keys and reports out-of-region keys per pair", async () => {
  await using store = await startWithData();
  const response = await store.call(method.rawBatchGet, "b", { keys: ["b", "x", "c", "nope"].map(bytes) });
  assert.equal(response.regionError, undefined);
  assert.deepEqual(response.pairs.map(({ key, error }) => [text(key), error !== undefined]), [
    ["b", false],
    ["", true],
    ["c", false],
    ["", true],
  ]);
});

test("[RAW-012] RawScan returns the keys in [start, end) within its region, up to the limit", async () => {
  await using store = await startWithData();
  const scan = async (regionKey: string, request: Record<string, unknown>) => {
    const response = await store.call(method.rawScan, regionKey, { limit: 10, ...request });
    return response.regionError === undefined ? keysOf(response.kvs) : "region error";
  };
  assert.equal(await scan("b", { startKey: bytes("b") }), "bc");
  assert.equal(await scan("b", { startKey: bytes("b"), endKey: bytes("c") }), "b");
  assert.equal(await scan("b", { startKey: bytes("b"), endKey: bytes("z") }), "bc");
  assert.equal(await scan("b", { startKey: bytes("b"), limit: 1 }), "b");
  assert.equal(await scan("b", { startKey: bytes("b"), limit: 0 }), "");
  // A scan may start at the region's end key, but not beyond it.
  assert.equal(await scan("b", { startKey: bytes("d") }), "");
  assert.equal(await scan("b", { startKey: bytes("d\0") }), "region error");
  assert.equal(await scan("b", { startKey: bytes("a") }), "region error");
});

test("[RAW-013] a reverse RawScan runs from the exclusive start key down to the inclusive end key", async () => {
  await using store = await startWithData();
  const scan = async (regionKey: string, startKey: string, endKey: string) => {
    const request = { reverse: true, limit: 10, startKey: bytes(startKey), endKey: bytes(endKey) };
    return keysOf((await store.call(method.rawScan, regionKey, request)).kvs);
  };
  assert.equal(await scan("b", "d", "b"), "cb");
  assert.equal(await scan("b", "c", ""), "b");
  assert.equal(await scan("d", "z", ""), "ed");
  assert.equal(await scan("a", "", ""), "");
});

test("[RAW-014] RawScan with key_only omits values", async () => {
  await using store = await startWithData();
  const { kvs } = await store.call(method.rawScan, "b", { startKey: bytes("b"), limit: 9, keyOnly: true });
  assert.deepEqual(kvs.map(({ value }) => value.length), [0, 0]);
});

test("[RAW-027] RawBatchScan scans each range, and an empty end key defaults to the next range's start key", async () => {
  await using store = await startWithData();
  await store.cluster.merge("b");
  await store.cluster.merge("d");
  const scan = (ranges: readonly (readonly [string, string])[], extraFields: Record<string, unknown> = {}) =>
    store.call(method.rawBatchScan, "a", {
      eachLimit: 2,
      ranges: ranges.map(([startKey, endKey]) => ({ startKey: bytes(startKey), endKey: bytes(endKey) })),
      ...extraFields,
    });
  assert.equal(keysOf((await scan([["a", ""], ["c", ""]])).kvs), "abcd");
  assert.equal(keysOf((await scan([["c", "a"], ["e", ""]], { reverse: true })).kvs), "badc");
  const rejected = await scan([["c", "a"]]);
  assert.match(rejected.kvs[0]?.error?.abort ?? "", /Invalid KeyRanges/);
});

test("[RAW-011] RawDeleteRange rejects a range that extends beyond its region", async () => {
  await using store = await startWithData();
  const remove = async (regionKey: string, startKey: string, endKey: string) =>
    (await store.call(method.rawDeleteRange, regionKey, { startKey: bytes(startKey), endKey: bytes(endKey) }))
      .regionError;
  assert.equal(await remove("b", "b", "c"), undefined);
  assert.notEqual((await remove("b", "b", "e"))?.keyNotInRegion, undefined);
  // An empty end key is unbounded, so only the last region accepts it.
  assert.notEqual((await remove("b", "b", ""))?.keyNotInRegion, undefined);
  assert.equal(await remove("d", "e", ""), undefined);
  const responses = await Promise.all(
    ["a", "b", "c", "d", "e"].map((key) => store.call(method.rawGet, key, { key: bytes(key) })),
  );
  assert.deepEqual(responses.map(({ notFound }) => notFound), [false, true, false, false, true]);
});

test("[RAW-008] RawBatchPut accepts one TTL for all pairs or one TTL per pair", async () => {
  await using store = await start({ apiVersion: "v1ttl" });
  const pairs = ["a", "b"].map((key) => ({ key: bytes(key), value: bytes("v") }));
  const put = async (ttls: bigint[]) => (await store.call(method.rawBatchPut, "a", { pairs, ttls })).error;
  const ttls = async () =>
    await Promise.all(
      ["a", "b"].map(async (key) => (await store.call(method.rawGetKeyTTL, key, { key: bytes(key) })).ttl),
    );
  assert.equal(await put([]), "");
  assert.deepEqual(await ttls(), [0n, 0n]);
  assert.equal(await put([7n]), "");
  assert.deepEqual(await ttls(), [7n, 7n]);
  assert.equal(await put([3n, 5n]), "");
  assert.deepEqual(await ttls(), [3n, 5n]);
  assert.equal(await put([1n, 2n, 3n]), "The length of ttls does not equal to the length of pairs");
});

test("[RAW-007] [RAW-019] RawPut rejects a TTL if TTL is not enabled", async () => {
  await using store = await start();
  const put = await store.call(method.rawPut, "k", { key: bytes("k"), ttl: 5n });
  assert.equal(put.error, "ttl is not enabled, but get put request with ttl");
});

test("[RAW-007] RawGetKeyTTL distinguishes a missing key from one without a TTL", async () => {
  await using store = await start({ apiVersion: "v1ttl" });
  await store.call(method.rawPut, "k", { key: bytes("k") });
  const noTtlResponse = await store.call(method.rawGetKeyTTL, "k", { key: bytes("k") });
  assert.deepEqual([noTtlResponse.notFound, noTtlResponse.ttl], [false, 0n]);
  assert.equal((await store.call(method.rawGetKeyTTL, "k", { key: bytes("x") })).notFound, true);
});

test("an oversized key is rejected, except in atomic writes", async () => {
  await using store = await start({ limits: { maxKeyBytes: 4 } });
  const put = async (key: string, forCas: boolean) =>
    (await store.call(method.rawPut, "k", { key: bytes(key), forCas })).error;
  assert.equal(await put("1234", false), "");
  assert.equal(await put("12345", false), "max key size exceeded, size: 5, limit: 4");
  assert.equal(await put("12345", true), "");
});

test("a write above the Raft entry limit returns RaftEntryTooLarge and writes nothing", async () => {
  await using store = await start({ limits: { maxEntryBytes: 1_000 } });
  const value = new Uint8Array(600);
  const pairs = ["a", "b"].map((key) => ({ key: bytes(key), value }));
  const { regionError } = await store.call(method.rawBatchPut, "a", { pairs });
  assert.equal(regionError?.raftEntryTooLarge?.regionId, store.cluster.regionOf("a").id);
  assert.equal((regionError?.raftEntryTooLarge?.entrySize ?? 0n) > 1_000n, true);
  assert.equal((await store.call(method.rawGet, "a", { key: bytes("a") })).notFound, true);
  assert.equal(
    (await store.call(method.rawBatchPut, "a", { pairs: pairs.slice(1) })).regionError,
    undefined,
  );
});

test("a batch with a key outside the region writes nothing", async () => {
  await using store = await startWithData();
  const pairs = ["b", "e"].map((key) => ({ key: bytes(key), value: bytes("new") }));
  const { regionError } = await store.call(method.rawBatchPut, "b", { pairs });
  assert.notEqual(regionError?.keyNotInRegion, undefined);
  assert.equal(text((await store.call(method.rawGet, "b", { key: bytes("b") })).value), "vb");
});

test("[RAW-010] RawBatchDelete and RawDelete remove keys and ignore missing ones", async () => {
  await using store = await startWithData();
  await store.call(method.rawBatchDelete, "b", { keys: ["b", "bb"].map(bytes) });
  await store.call(method.rawDelete, "c", { key: bytes("c") });
  const { kvs } = await store.call(method.rawScan, "b", { startKey: bytes("b"), limit: 9 });
  assert.equal(keysOf(kvs), "");
});

test("[RAW-016] RawCompareAndSwap returns the previous value", async () => {
  await using store = await start({ apiVersion: "v1ttl" });
  const swap = (request: Record<string, unknown>) =>
    store.call(method.rawCompareAndSwap, "n", { key: bytes("n"), ...request });
  const first = await swap({ previousNotExist: true, value: bytes("1"), ttl: 9n });
  assert.deepEqual([first.succeed, first.previousNotExist], [true, true]);
  const second = await swap({ previousNotExist: true, value: bytes("2") });
  assert.deepEqual([second.succeed, second.previousNotExist, text(second.previousValue)], [
    false,
    false,
    "1",
  ]);
  const third = await swap({ previousValue: bytes("1"), value: bytes("2") });
  assert.deepEqual([third.succeed, text(third.previousValue)], [true, "1"]);
  const deleteResponse = await swap({ previousValue: bytes("2"), delete: true });
  assert.equal(deleteResponse.succeed, true);
  assert.equal((await store.call(method.rawGet, "n", { key: bytes("n") })).notFound, true);
});

test("[RAW-015] RawChecksum covers only its region", async () => {
  await using store = await startWithData();
  const response = await store.call(method.rawChecksum, "b", { ranges: [{ startKey: bytes("b") }] });
  assert.deepEqual([response.totalKvs, response.totalBytes], [2n, 6n]);
});

test("[RAW-027] RawCoprocessor reports that plugins are disabled", async () => {
  await using store = await start();
  const response = await store.call(method.rawCoprocessor, "k", { coprName: "x" });
  assert.equal(response.error, "Coprocessor plugin is disabled!");
});

test("[RAW-023] in API V2, keys and checksums include the keyspace prefix, and region boundaries are encoded", async () => {
  await using store = await start({ apiVersion: "v2", keyspaces: ["orders"] });
  const key = (name: string) => bytes(`r\0\0\0${name}`);
  for (const name of ["a", "b"]) {
    await store.call(method.rawPut, name, { key: key(name), value: bytes("v") });
  }
  await store.cluster.split("b");
  assert.equal((await store.call(method.rawGet, "b", { key: key("b") })).notFound, false);
  const wrongRegionResponse = await store.call(method.rawGet, "a", { key: key("b") });
  assert.notEqual(wrongRegionResponse.regionError?.keyNotInRegion, undefined);
  const ranges = [{ startKey: key(""), endKey: bytes("r\0\0\x01") }];
  const checksumResponse = await store.call(method.rawChecksum, "a", { ranges });
  assert.deepEqual([checksumResponse.totalKvs, checksumResponse.totalBytes], [1n, 6n]);
  const scanned = await store.call(method.rawScan, "a", {
    startKey: key(""),
    endKey: bytes("r\0\0\x01"),
    limit: 9,
  });
  assert.equal(keysOf(scanned.kvs), "r\0\0\0a");
  assert.match((await store.call(method.rawPut, "a", { key: bytes("a") })).error, /Key mode mismatched/);
});

test("an unsupported command returns UNIMPLEMENTED with the method name in the message", async () => {
  await using store = await start();
  await assert.rejects(store.call(method.kvGC, "k", {}), { code: 12, message: /KvGC/ });
});

test("[TST-002] SplitRegion splits at raw or encoded keys and returns all resulting regions", async () => {
  await using store = await start();
  const splitResponse = await store.call(method.splitRegion, "k", {
    splitKeys: ["f", "c"].map(bytes),
    isRawKv: true,
  });
  assert.deepEqual(splitResponse.regions.map(({ startKey }) => text(startKey)), ["", "c", "f"]);
  assert.deepEqual([splitResponse.left, splitResponse.right], [undefined, undefined]);
  const singleSplitResponse = await store.call(method.splitRegion, "x", {
    splitKeys: [bytes("x")],
    isRawKv: false,
  });
  assert.deepEqual(
    singleSplitResponse.right?.startKey,
    Uint8Array.from([...bytes("x"), 0, 0, 0, 0, 0, 0, 0, 0xf8]),
  );
  const split = async (key: string) =>
    (await store.call(method.splitRegion, "x", { splitKeys: [bytes(key)], isRawKv: true })).regionError;
  assert.notEqual((await split("a"))?.keyNotInRegion, undefined);
  assert.equal((await split("f"))?.message, "no valid key found for split");
});
