// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryTable } from "../../../src/rpc/batch/entry.ts";
import { RpcError } from "../../../src/rpc/grpc_status.ts";
import { ADDRESS, ScriptedStore } from "../../helpers/scripted_store.ts";
import { rpcError } from "../../helpers/error_kind.ts";

const timers = (store: ScriptedStore): number => store.clock.pendingTimers;

/** Returns a getter for the number of listeners on `signal`. */
function countListeners(signal: AbortSignal): () => number {
  let listeners = 0;
  const add = signal.addEventListener.bind(signal);
  const remove = signal.removeEventListener.bind(signal);
  signal.addEventListener = (...args: Parameters<typeof add>) => (listeners++, add(...args));
  signal.removeEventListener = (...args: Parameters<typeof remove>) => (listeners--, remove(...args));
  return () => listeners;
}

test("each command times out at its own deadline, using one shared timer", async () => {
  const store = new ScriptedStore();
  const start = store.clock.now();
  const timeouts: [number, number][] = [];
  const calls = [300, 100, 200, 100].map(async (timeoutMs, key) => {
    const error = await rpcError(store.get(key, { timeoutMs }));
    timeouts.push([key, store.clock.now() - start]);
    assert.deepEqual([error.kind, error.isMaybeExecuted, error.origin], ["timeout", true, "caller"]);
  });
  const completedCall = store.get(9, { timeoutMs: 150 });
  await store.settle();
  assert.equal(timers(store), 1);
  store.stream(0).respond(store.stream(0).batches.flat().slice(4));
  assert.equal(await completedCall, 9);
  await store.clock.run(Promise.all(calls));
  assert.deepEqual(timeouts, [[1, 100], [3, 100], [2, 200], [0, 300]]);
  assert.equal(timers(store), 0);
});

test("no timer remains after all responses arrive", async () => {
  const store = new ScriptedStore({ autoRespond: true });
  await Promise.all([store.get(1), store.get(2, { timeoutMs: 5 })]);
  assert.equal(timers(store), 0);
});

test("a command to an unresponsive store times out at its deadline", async () => {
  const store = new ScriptedStore({ autoRespond: true });
  store.network.setLink(ADDRESS, "silent");
  const error = await store.clock.run(rpcError(store.get(1)));
  assert.deepEqual([error.kind, error.isMaybeExecuted], ["timeout", true]);
});

test("a command that times out in the queue is reported as not executed", async () => {
  const store = new ScriptedStore({ settings: { maxInFlightRequests: 1 } });
  const sentCall = rpcError(store.get(1));
  const queuedResult = rpcError(store.get(2, { timeoutMs: 500 }));
  const queuedError = await store.clock.run(queuedResult);
  assert.deepEqual([queuedError.kind, queuedError.isMaybeExecuted], ["timeout", false]);
  assert.equal((await store.clock.run(sentCall)).isMaybeExecuted, true);
  assert.deepEqual(store.client.stats().map(({ queued, queuedBytes }) => [queued, queuedBytes]), [[0, 0]]);
  assert.equal(timers(store), 0);
});

test("a command with an expired deadline is not sent", async () => {
  const store = new ScriptedStore({ autoRespond: true });
  const error = await rpcError(store.get(1, { timeoutMs: 0 }));
  assert.deepEqual([error.kind, error.isMaybeExecuted], ["timeout", false]);
  await store.settle();
  assert.deepEqual([store.streams.length, timers(store)], [0, 0]);
});

test("[RPC-014] a late response is dropped without a warning", async () => {
  const store = new ScriptedStore();
  const timedOutCall = rpcError(store.get(1, { timeoutMs: 10 }));
  await store.clock.run(timedOutCall);
  store.stream(0).respond(store.stream(0).batches.flat());
  const next = store.get(2);
  await store.settle();
  store.stream(0).respond(store.stream(0).batches[1] ?? []);
  assert.equal(await next, 2);
  assert.deepEqual([store.warnings(), store.client.stats()[0]?.unknownIds], [[], 0]);
});

test("[RPC-017] a timed-out command holds its in-flight slot until its response arrives", async () => {
  const store = new ScriptedStore({ settings: { maxInFlightRequests: 2 } });
  const calls = [rpcError(store.get(1, { timeoutMs: 10 })), store.get(2, { timeoutMs: 900 })];
  const third = store.get(3, { timeoutMs: 900 });
  await store.clock.run(calls[0] as Promise<RpcError>);
  // The store may still be executing the first command, so a third would exceed the limit.
  assert.deepEqual(store.stream(0).batches.map(({ length }) => length), [2]);
  assert.deepEqual(store.client.stats().map(({ inFlight, queued }) => [inFlight, queued]), [[2, 1]]);
  store.stream(0).respond(store.stream(0).batches.flat().slice(0, 1));
  await store.settle();
  assert.deepEqual(store.stream(0).batches.map(({ length }) => length), [2, 1]);
  store.stream(0).respond(store.stream(0).batches.flat().slice(1));
  assert.deepEqual([await calls[1], await third], [2, 3]);
});

test("[RPC-017] a command without a response releases its slot after its server-side deadline", async () => {
  const store = new ScriptedStore({ settings: { maxInFlightRequests: 2 } });
  const controller = new AbortController();
  const reason = new Error("gone");
  const start = store.clock.now();
  const stalledCalls = [
    rpcError(store.get(1, { timeoutMs: 50 })),
    store.get(2, { timeoutMs: 400, signal: controller.signal }).catch((error: unknown) => error),
  ];
  const sentAt: number[] = [];
  const queuedResult = [3, 4].map((key) => store.get(key, { timeoutMs: 5_000 }));
  await store.settle();
  controller.abort(reason);
  for (let batches = 1; batches < 3;) {
    await store.clock.advance(10);
    if (store.stream(0).batches.length === batches) continue;
    batches = store.stream(0).batches.length;
    sentAt.push(store.clock.now() - start);
  }
  // The second slot is held until the command's deadline, although its caller aborted first.
  assert.deepEqual(sentAt, [150, 500]);
  assert.deepEqual([(await stalledCalls[0] as RpcError).kind, await stalledCalls[1]], ["timeout", reason]);
  store.stream(0).respond(store.stream(0).batches.slice(1).flat());
  assert.deepEqual(await Promise.all(queuedResult), [3, 4]);
  // Responses that arrive even later cause no warning.
  store.stream(0).respond(store.stream(0).batches[0] ?? []);
  await store.settle();
  assert.deepEqual([store.warnings(), store.client.stats()[0]?.inFlight], [[], 0]);
});

test("an abort rejects queued and sent commands with its reason and removes the listener", async () => {
  const store = new ScriptedStore({ settings: { maxInFlightRequests: 1 } });
  const controller = new AbortController();
  const { signal } = controller;
  const listeners = countListeners(signal);
  const calls = [store.get(1, { signal }), store.get(2, { signal })];
  await store.settle();
  assert.deepEqual([store.stream(0).batches.length, listeners()], [1, 1]);
  const reason = new Error("stop");
  controller.abort(reason);
  for (const call of calls) await assert.rejects(call, (error) => error === reason);
  await assert.rejects(store.get(3, { signal }), (error) => error === reason);
  assert.deepEqual([listeners(), timers(store)], [0, 0]);
  store.stream(0).respond(store.stream(0).batches.flat());
  const next = store.get(4);
  await store.settle();
  store.stream(0).respond(store.stream(0).batches[1] ?? []);
  assert.equal(await next, 4);
});

test("a completed command removes its abort listener, and a later abort has no effect", async () => {
  const store = new ScriptedStore({ autoRespond: true });
  const controller = new AbortController();
  const listeners = countListeners(controller.signal);
  const call = store.get(1, { signal: controller.signal });
  assert.equal(listeners(), 1);
  assert.equal(await call, 1);
  assert.equal(listeners(), 0);
  controller.abort();
  assert.equal(await store.get(2), 2);
});

test("a unary call honors its command's deadline and signal", async () => {
  const store = new ScriptedStore({ settings: { maxBatchSize: 0 }, unary: () => {} });
  const error = await store.clock.run(rpcError(store.send("RawGet", { key: new Uint8Array(1) })));
  assert.deepEqual([error.kind, error.isMaybeExecuted], ["timeout", true]);
  const controller = new AbortController();
  const call = store.get(1, { signal: controller.signal });
  await store.settle();
  const reason = new Error("stop");
  controller.abort(reason);
  await assert.rejects(call, (error) => error === reason);
  await store.settle();
  assert.equal(store.unaryCalls[1]?.call.signal.aborted, true);
  assert.equal(timers(store), 0);
});

test("expiring commands one by one does not visit the others each time", async () => {
  const store = new ScriptedStore();
  const { values } = EntryTable.prototype;
  let visits = 0;
  EntryTable.prototype.values = function (this: EntryTable): ReturnType<typeof values> {
    visits += this.size;
    return values.call(this);
  };
  try {
    const calls = Array.from(
      { length: 1_000 },
      (_, key) => rpcError(store.get(key, { timeoutMs: 100 + key })),
    );
    await store.clock.run(Promise.all(calls));
  } finally {
    EntryTable.prototype.values = values;
  }
  assert.equal(visits, 1_000);
});
