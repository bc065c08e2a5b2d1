// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { HealthFeedbackSchema } from "../../../gen/kvrpcpb_pb.ts";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { ADDRESS, ScriptedStore } from "../../helpers/scripted_store.ts";
import { rpcError } from "../../helpers/error_kind.ts";

test("[RPC-036] close() fails queued and in-flight commands and rejects new ones", async () => {
  const store = new ScriptedStore({ settings: { maxInFlightRequests: 1, idleCloseMs: 60_000 } });
  const [inFlightCall, queuedCall] = [rpcError(store.get(1)), rpcError(store.get(2))];
  await store.settle();
  store.client.close();
  store.client.close();
  assert.deepEqual([(await inFlightCall).kind, (await inFlightCall).isMaybeExecuted], ["closed", true]);
  assert.deepEqual([(await queuedCall).kind, (await queuedCall).isMaybeExecuted], ["closed", false]);
  await assert.rejects(store.get(3), { kind: "closed" });
  await assert.rejects(store.client.probe(ADDRESS, Deadline.never(store.clock)), { kind: "closed" });
  await store.settle();
  assert.equal(store.stream(0).call.signal.aborted, true);
  assert.deepEqual([store.clock.pendingTimers, store.network.openCalls(ADDRESS), store.client.stats()], [
    0,
    0,
    [],
  ]);
});

test("[RPC-008] an idle store's streams are closed, and reopened on the next call", async () => {
  const store = new ScriptedStore({ autoRespond: true, settings: { idleCloseMs: 60_000 } });
  await store.get(1);
  await store.clock.advance(60_000);
  // The stream was used since the last idle check, so it stays open for another period.
  assert.equal(store.stream(0).isEnded, false);
  await store.get(2);
  await store.clock.advance(60_000);
  assert.equal(store.stream(0).isEnded, false);
  await store.clock.advance(60_000);
  assert.equal(store.stream(0).isEnded, true);
  assert.deepEqual([store.client.stats(), store.clock.pendingTimers], [[], 0]);
  // A call that races with the close gets a new stream.
  assert.equal(await store.get(3), 3);
  assert.equal(store.streams.length, 2);
});

test("[RPC-008] a store with a command in flight is not idle", async () => {
  const store = new ScriptedStore({ settings: { idleCloseMs: 60_000 } });
  const call = store.get(1, { timeoutMs: 1_000_000 });
  await store.clock.advance(300_000);
  assert.equal(store.stream(0).isEnded, false);
  store.stream(0).respond(store.stream(0).batches.flat());
  assert.equal(await call, 1);
});

test("[RPC-023] [RPC-024] health feedback is forwarded and the transport layer load is recorded", async () => {
  const store = new ScriptedStore();
  const call = store.get(1);
  await store.settle();
  store.stream(0).respond(store.stream(0).batches.flat(), {
    transportLayerLoad: 250n,
    healthFeedback: { storeId: 4n, feedbackSeqNo: 9n, slowScore: 80 },
  });
  await call;
  assert.deepEqual(store.health, [{ storeId: 4n, sequence: 9n, slowScore: 80 }]);
  assert.equal(store.client.stats()[0]?.transportLayerLoad, 250);
});

test("[RPC-023] malformed health feedback does not fail the responses in its message", async () => {
  const store = new ScriptedStore();
  const call = store.get(1);
  await store.settle();
  const healthFeedback = create(HealthFeedbackSchema);
  healthFeedback.$unknown = [{ no: 1, wireType: 0, data: new Uint8Array([0x80]) }];
  store.stream(0).respond(store.stream(0).batches.flat(), { healthFeedback });
  assert.equal(await call, 1);
  assert.deepEqual([store.health.length, store.warnings().length], [0, 1]);
});

test("[RPC-027] [OBS-003] [OBS-007] each batched or unary attempt emits an rpc event", async () => {
  const store = new ScriptedStore({ network: { latencyMs: () => 5 } });
  const calls = [
    store.get(1),
    rpcError(store.get(2, { timeoutMs: 20 })),
    store.send("RawCompareAndSwap", { key: new Uint8Array(1) }),
  ];
  await store.clock.advance(5);
  store.stream(0).respond(store.stream(0).batches.flat().slice(0, 1));
  await store.clock.run(Promise.all(calls));
  const rpcEvents = store.events.flatMap((event) =>
    event.type === "rpc" ? [[event.method, event.durationMs, event.isError]] : []
  );
  assert.deepEqual(rpcEvents, [["RawCompareAndSwap", 10, false], ["RawGet", 10, false], [
    "RawGet",
    20,
    true,
  ]]);
});

test("stats() reports streams, in-flight and queued commands, and batch counts", async () => {
  const store = new ScriptedStore({ settings: { maxInFlightRequests: 2 } });
  const calls = [1, 2, 3].map((key) => store.get(key));
  await store.settle();
  assert.deepEqual(store.client.stats(), [{
    address: ADDRESS,
    streams: 1,
    inFlight: 2,
    queued: 1,
    queuedBytes: 27,
    batches: 1,
    batchedCommands: 2,
    unaryCalls: 0,
    unknownIds: 0,
    transportLayerLoad: 0,
    isBatching: true,
  }]);
  for (let round = 0; round < 2; round++) {
    store.stream(0).respond(store.stream(0).batches.at(-1) ?? []);
    await store.settle();
  }
  await Promise.all(calls);
});
