// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { fromBinary } from "@bufbuild/protobuf";
import { RawGetRequestSchema } from "../../../gen/kvrpcpb_pb.ts";
import { encodeRegionContext } from "../../../src/rpc/commands/context.ts";
import { ScriptedStore } from "../../helpers/scripted_store.ts";

const range = (count: number): number[] => Array.from({ length: count }, (_, index) => index);
const sizes = (batches: readonly (readonly unknown[])[]): number[] => batches.map(({ length }) => length);

test("[RPC-014] commands issued in one event loop turn are sent in one message", async () => {
  const store = new ScriptedStore({ autoRespond: true });
  const first = [1, 2, 3].map((key) => store.get(key));
  assert.deepEqual(await Promise.all(first), [1, 2, 3]);
  assert.deepEqual(await Promise.all([store.get(4), store.get(5)]), [4, 5]);
  assert.deepEqual(sizes(store.stream(0).batches), [3, 2]);
  assert.equal(store.streams.length, 1);
});

test("callers that resume a few microtasks apart stay in one batch", async () => {
  const store = new ScriptedStore({ autoRespond: true });
  await Promise.all(
    range(8).map(async (caller) => {
      for (let round = 0; round < 3; round++) {
        await store.get(caller);
        for (let step = 0; step < caller; step++) await undefined;
      }
    }),
  );
  assert.deepEqual(sizes(store.stream(0).batches), [8, 8, 8]);
});

test("[RPC-014] a batch has at most maxBatchSize commands, and request IDs are not reused", async () => {
  const store = new ScriptedStore({ autoRespond: true, settings: { maxBatchSize: 10 } });
  await Promise.all(range(25).map((key) => store.get(key)));
  await Promise.all(range(3).map((key) => store.get(key)));
  const { batches } = store.stream(0);
  assert.deepEqual(sizes(batches), [10, 10, 5, 3]);
  const ids = batches.flat().map(({ id }) => id);
  assert.deepEqual(ids, range(28).map((index) => BigInt(index + 1)));
});

test("[RPC-014] responses are matched by request ID, in any order and across messages", async () => {
  const store = new ScriptedStore();
  const calls = range(6).map((key) => store.get(key));
  await store.settle();
  const [batch = []] = store.stream(0).batches;
  store.stream(0).respond([...batch].reverse().slice(0, 4));
  store.stream(0).respond(batch.slice(0, 2).reverse());
  assert.deepEqual(await Promise.all(calls), range(6));
});

test("[RPC-029] each batched command includes its Context", async () => {
  const store = new ScriptedStore({ autoRespond: true });
  const peer = { id: 3n, storeId: 4n, role: "voter" } as const;
  const context = encodeRegionContext({ regionId: 9n, confVer: 1n, version: 2n, peer, apiVersion: 2 });
  await store.get(1, { context });
  const cmd = store.stream(0).batches[0]?.[0]?.cmd;
  assert.ok(cmd?.case === "RawGet");
  assert.deepEqual([cmd.value.context?.regionId, cmd.value.context?.apiVersion, cmd.value.key[0]], [
    9n,
    2,
    1,
  ]);
});

test("[RPC-013] [RPC-012] stream metadata has the connection index and the forwarded host", async () => {
  const store = new ScriptedStore({ autoRespond: true });
  await Promise.all([store.get(1), store.get(2, { forwardedHost: "store-9:20160" }), store.get(3)]);
  assert.deepEqual(store.streams.map(({ call, batches }) => [call.metadata, sizes(batches)]), [
    [{ "tikv-batch-conn-index": "0" }, [2]],
    [{ "tikv-batch-conn-index": "0", "tikv-forwarded-host": "store-9:20160" }, [1]],
  ]);
});

test("[RPC-002] commands spill to the next connection when one is full, and return when it drains", async () => {
  const store = new ScriptedStore();
  const calls = range(1500).map((key) => store.get(key & 0xff));
  await store.settle();
  // Batches stay full; round-robin would have split them four ways.
  assert.deepEqual(store.streams.map(({ batches }) => sizes(batches)), [Array(8).fill(128), [
    128,
    128,
    128,
    92,
  ]]);
  assert.equal(store.stream(1).call.metadata["tikv-batch-conn-index"], "1");
  store.stream(0).respond(store.stream(0).batches.flat());
  const extraCall = store.get(7);
  await store.settle();
  assert.equal(store.stream(0).batches.length, 9);
  store.stream(0).respond(store.stream(0).batches[8] ?? []);
  store.stream(1).respond(store.stream(1).batches.flat());
  await Promise.all([...calls, extraCall]);
});

test("[RPC-002] the least loaded connection is used when all are full", async () => {
  const store = new ScriptedStore({ settings: { connectionsPerStore: 2 } });
  const calls = range(2 * 1024).map((key) => store.get(key & 0xff));
  await store.settle();
  const [first, second] = [store.stream(0), store.stream(1)];
  second.respond(second.batches[0] ?? []);
  await store.settle();
  // 1,024 and 896 in flight: the second connection fills up, then batches alternate.
  calls.push(...range(128 + 256).map((key) => store.get(key & 0xff)));
  await store.settle();
  assert.deepEqual([first.batches.length, second.batches.length, store.streams.length], [9, 10, 2]);
  for (const stream of [first, second]) {
    stream.respond(stream.batches.flat().slice(stream === second ? 128 : 0));
  }
  await Promise.all(calls);
});

test("large commands use a separate stream, and commands above 1 MiB use unary RPCs", async () => {
  const store = new ScriptedStore({ autoRespond: true });
  const put = (length: number) =>
    store.send("RawPut", { key: new Uint8Array(1), value: new Uint8Array(length) });
  await Promise.all([put(10), put(600_000), put(2_000_000), put(70_000), put(600_000), put(10)]);
  assert.deepEqual(store.streams.map(({ batches }) => sizes(batches)), [[2], [2, 1]]);
  assert.deepEqual(store.unaryCalls.map(({ call }) => call.path), ["/tikvpb.Tikv/RawPut"]);
});

test("large commands that do not fit in the queue are sent as unary RPCs instead of failing", async () => {
  const store = new ScriptedStore({ autoRespond: true, settings: { maxQueuedBytes: 250_000 } });
  const body = { key: new Uint8Array(1), value: new Uint8Array(100_000) };
  await Promise.all(range(5).map(() => store.send("RawPut", body)));
  assert.deepEqual([sizes(store.stream(0).batches), store.unaryCalls.length], [[2], 3]);
});

test("a batch holds at most 1 MiB of commands", async () => {
  const store = new ScriptedStore({ autoRespond: true });
  const value = new Uint8Array(60_000);
  await Promise.all(
    Array.from({ length: 20 }, () => store.send("RawPut", { key: new Uint8Array(1), value })),
  );
  assert.deepEqual(sizes(store.stream(0).batches), [17, 3]);
});

test("[RPC-009] a command is sent as a unary RPC if it cannot be batched or batching is disabled", async () => {
  const batchingStore = new ScriptedStore({ autoRespond: true });
  await batchingStore.send("RawCompareAndSwap", { key: new Uint8Array(1) });
  assert.deepEqual(batchingStore.unaryCalls.map(({ call }) => call.path), ["/tikvpb.Tikv/RawCompareAndSwap"]);
  const unaryStore = new ScriptedStore({ settings: { maxBatchSize: 0 } });
  const peer = { id: 3n, storeId: 4n, role: "voter" } as const;
  const context = encodeRegionContext({ regionId: 9n, confVer: 1n, version: 2n, peer, apiVersion: 0 });
  await unaryStore.send("RawGet", { key: new Uint8Array([7]) }, { context, forwardedHost: "store-9:20160" });
  assert.equal(unaryStore.streams.length, 0);
  const [{ call, message } = assert.fail("nothing was called")] = unaryStore.unaryCalls;
  assert.deepEqual([call.path, call.metadata], ["/tikvpb.Tikv/RawGet", {
    "tikv-forwarded-host": "store-9:20160",
  }]);
  assert.equal(call.timeoutMs, 1000);
  const request = fromBinary(RawGetRequestSchema, message);
  assert.deepEqual([request.context?.regionId, request.key[0]], [9n, 7]);
});

test("[RPC-029] a store-level command is sent without a Context", async () => {
  const store = new ScriptedStore();
  await store.send("GetStoreSafeTS", {}, { context: new Uint8Array([8, 1]) });
  assert.equal(store.unaryCalls[0]?.message.length, 0);
});

test("the Empty command requires batching", async () => {
  const store = new ScriptedStore({ autoRespond: true });
  await store.send("Empty", { testId: 1n });
  assert.equal(store.stream(0).batches[0]?.[0]?.cmd.case, "Empty");
  const unaryStore = new ScriptedStore({ settings: { maxBatchSize: 0 } });
  await assert.rejects(unaryStore.send("Empty", {}), { kind: "unsupported" });
});
