// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { ScriptedStream } from "../../helpers/scripted_store.ts";
import { ADDRESS, ScriptedStore } from "../../helpers/scripted_store.ts";
import { rpcError } from "../../helpers/error_kind.ts";

/** Returns the requested keys of each batch. */
function keys({ batches }: ScriptedStream): (number | undefined)[][] {
  return batches.map((batch) => batch.map(({ cmd }) => cmd.case === "RawGet" ? cmd.value.key[0] : undefined));
}

test("[RPC-017] [REG-040] [CFG-013] commands above the in-flight limit are queued and sent as slots are released", async () => {
  const store = new ScriptedStore({ settings: { maxInFlightRequests: 2 } });
  const calls = [1, 2, 3, 4, 5].map((key) => store.get(key));
  await store.settle();
  const stream = store.stream(0);
  assert.deepEqual(keys(stream), [[1, 2]]);
  stream.respond(stream.batches.flat().slice(1, 2));
  await store.settle();
  assert.deepEqual(keys(stream), [[1, 2], [3]]);
  stream.respond([...stream.batches.flat().slice(0, 1), ...stream.batches.flat().slice(2)]);
  await store.settle();
  assert.deepEqual(keys(stream), [[1, 2], [3], [4, 5]]);
  stream.respond(stream.batches[2] ?? []);
  assert.deepEqual(await Promise.all(calls), [1, 2, 3, 4, 5]);
});

test("[RPC-017] the in-flight limit is shared by all connections to a store", async () => {
  const store = new ScriptedStore({ settings: { maxInFlightRequests: 1100, connectionsPerStore: 2 } });
  const calls = Array.from({ length: 1200 }, (_, index) => store.get(index & 0xff));
  await store.settle();
  assert.equal(store.streams.flatMap(({ batches }) => batches.flat()).length, 1100);
  for (const stream of store.streams) stream.respond(stream.batches.flat());
  await store.settle();
  for (const stream of store.streams) stream.respond(stream.batches.flat());
  await Promise.all(calls);
});

test("[RPC-016] [RPC-017] high-priority commands bypass the in-flight limit, and others are queued by priority", async () => {
  const store = new ScriptedStore({ settings: { maxInFlightRequests: 1 } });
  const stream = () => store.stream(0);
  const priorities = [0, 0, 1, 9, 9, 1];
  const calls = priorities.map((priority, key) => store.get(key, { priority }));
  await store.settle();
  // Commands of one event loop turn are sorted before the first is sent.
  assert.deepEqual(keys(stream()), [[3]]);
  calls.push(store.get(6, { priority: 10 }), store.get(7, { priority: 11 }));
  await store.settle();
  assert.deepEqual(keys(stream()), [[3], [7, 6]]);
  for (let round = 0; round < 6; round++) {
    stream().respond(stream().batches.at(-1) ?? []);
    if (round === 0) stream().respond(stream().batches[0] ?? []);
    await store.settle();
  }
  assert.deepEqual(keys(stream()), [[3], [7, 6], [4], [2], [5], [0], [1]]);
  stream().respond(stream().batches.at(-1) ?? []);
  await Promise.all(calls);
});

test("a full queue rejects a command as overloaded and not executed", async () => {
  const store = new ScriptedStore({ settings: { maxInFlightRequests: 1, maxQueuedBytes: 1000 } });
  const put = (length: number) =>
    store.send("RawPut", { key: new Uint8Array(1), value: new Uint8Array(length) });
  const calls = [put(1)];
  await store.settle();
  // An empty queue accepts a command larger than its limit.
  calls.push(put(5000));
  const error = await rpcError(put(1));
  assert.deepEqual([error.kind, error.isMaybeExecuted], ["overloaded", false]);
  store.stream(0).respond(store.stream(0).batches.flat());
  await store.settle();
  calls.push(put(600));
  assert.equal((await rpcError(put(600))).kind, "overloaded");
  calls.push(put(10));
  assert.deepEqual(store.client.stats().map(({ queued }) => queued), [2]);
  for (let round = 0; round < 3; round++) {
    store.stream(0).respond(store.stream(0).batches.at(-1) ?? []);
    await store.settle();
  }
  await Promise.all(calls);
  assert.deepEqual(store.client.stats().map(({ queued, queuedBytes }) => [queued, queuedBytes]), [[0, 0]]);
});

test("timed-out commands are removed from the queue", async () => {
  const store = new ScriptedStore({ settings: { maxInFlightRequests: 1 } });
  const inFlightCall = rpcError(store.get(0, { timeoutMs: 100_000 }));
  for (let round = 0; round < 50; round++) {
    const queuedCalls = Array.from({ length: 100 }, () => rpcError(store.get(1, { timeoutMs: 10 })));
    await store.clock.advance(10);
    for (const error of await Promise.all(queuedCalls)) assert.equal(error.kind, "timeout");
  }
  assert.deepEqual(store.client.stats().map(({ queued, queuedBytes }) => [queued, queuedBytes]), [[0, 0]]);
  store.network.cut(ADDRESS);
  await inFlightCall;
});

test("a batched or unary request above maxRequestBytes is rejected before sending", async () => {
  const store = new ScriptedStore({ autoRespond: true, settings: { maxRequestBytes: 100 } });
  for (const name of ["RawPut", "RawCompareAndSwap"] as const) {
    const error = await rpcError(store.send(name, { key: new Uint8Array(1), value: new Uint8Array(100) }));
    assert.deepEqual([error.kind, error.isMaybeExecuted, error.context.method], ["too-large", false, name]);
  }
  await store.settle();
  assert.deepEqual([store.streams.length, store.unaryCalls.length], [0, 0]);
});

test("under stream backpressure, commands use the next connection and then queue", async () => {
  const store = new ScriptedStore({
    autoRespond: true,
    settings: { connectionsPerStore: 2, maxBatchSize: 1 },
    network: { windowMessages: 1 },
  });
  store.network.setLink(ADDRESS, "silent");
  const calls = [1, 2, 3].map((key) => store.get(key));
  await store.settle();
  assert.deepEqual(store.client.stats().map(({ streams, inFlight, queued }) => [streams, inFlight, queued]), [
    [2, 2, 1],
  ]);
  store.network.setLink(ADDRESS, "up");
  assert.deepEqual(await Promise.all(calls), [1, 2, 3]);
  assert.deepEqual(store.streams.map(({ batches }) => batches.length).sort(), [1, 2]);
});
