// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { Op, RawGetResponseSchema } from "../../../gen/kvrpcpb_pb.ts";
import { BatchCommandsResponse_ResponseSchema } from "../../../gen/tikvpb_pb.ts";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { COMMANDS } from "../../../src/rpc/commands/table.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import type { ServerCall } from "../../../src/rpc/server.ts";
import { ADDRESS, echoResponse, ScriptedStore } from "../../helpers/scripted_store.ts";
import { rpcError } from "../../helpers/error_kind.ts";

test("[RPC-014] a broken stream immediately fails its commands, and not those of other streams", async () => {
  const store = new ScriptedStore();
  const expectedFailure = [1, 2, 3].map((key) => rpcError(store.get(key)));
  const otherStreamCall = store.get(4, { forwardedHost: "store-9:20160" });
  await store.settle();
  const before = store.clock.now();
  store.stream(0).end({ code: GRPC.UNAVAILABLE, message: "going away" });
  for (const error of await Promise.all(expectedFailure)) {
    assert.deepEqual(
      [error.kind, error.code, error.origin, error.isMaybeExecuted, error.context.method],
      ["connection", GRPC.UNAVAILABLE, "transport", true, "RawGet"],
    );
    assert.equal(error.connection?.address, ADDRESS);
  }
  assert.equal(store.clock.now(), before);
  store.stream(1).respond(store.stream(1).batches.flat());
  assert.equal(await otherStreamCall, 4);
});

test("[RPC-014] a lost connection fails the commands of all its streams", async () => {
  // In client-go, only the first stream that detects the disconnect fails its commands; the others time out.
  const store = new ScriptedStore();
  const calls = [rpcError(store.get(1)), rpcError(store.get(2, { forwardedHost: "store-9:20160" }))];
  await store.settle();
  store.network.cut(ADDRESS);
  for (const error of await Promise.all(calls)) {
    assert.deepEqual([error.kind, error.isMaybeExecuted], ["connection", true]);
  }
  assert.equal(store.clock.pendingTimers, 0);
});

test("[RPC-014] the next call after a disconnect opens a new stream", async () => {
  const store = new ScriptedStore();
  const expectedFailure = rpcError(store.get(1));
  await store.settle();
  store.network.cut(ADDRESS);
  await expectedFailure;
  const next = store.get(2);
  await store.settle();
  store.stream(1).respond(store.stream(1).batches.flat());
  assert.equal(await next, 2);
});

test("[RPC-003] a late failure of an old connection does not close the new connection", async () => {
  const store = new ScriptedStore();
  const expectedFailure = rpcError(store.get(1));
  await store.settle();
  const before = rpcError(store.get(2));
  await store.settle();
  store.network.cut(ADDRESS);
  const version = (await expectedFailure).connection?.version;
  await before;
  store.client.closeAddress(ADDRESS, version);
  const next = store.get(3);
  await store.settle();
  store.client.closeAddress(ADDRESS, version);
  store.stream(1).respond(store.stream(1).batches.flat());
  assert.equal(await next, 3);
  const closed = rpcError(store.get(4));
  await store.settle();
  store.client.closeAddress(ADDRESS);
  assert.equal((await closed).kind, "connection");
});

test("a command is reported as not executed if the connection is refused", async () => {
  const store = new ScriptedStore();
  store.network.setLink(ADDRESS, "refusing");
  const error = await rpcError(store.get(1));
  assert.deepEqual([error.kind, error.isMaybeExecuted], ["connection", false]);
});

test("every final stream status is a retryable connection error, except for authentication and permission errors", async () => {
  const kinds = [
    [GRPC.OK, "connection"],
    [GRPC.CANCELLED, "connection"],
    [GRPC.INTERNAL, "connection"],
    [GRPC.UNKNOWN, "connection"],
    [GRPC.RESOURCE_EXHAUSTED, "connection"],
    [GRPC.UNAUTHENTICATED, "server"],
    [GRPC.PERMISSION_DENIED, "server"],
  ] as const;
  for (const [code, kind] of kinds) {
    const store = new ScriptedStore();
    const call = rpcError(store.get(1));
    await store.settle();
    store.stream(0).end({ code, message: "" });
    assert.equal((await call).kind, kind, `status ${code}`);
  }
});

test("a write is reported as possibly executed if authentication fails on a stream that has already received responses", async () => {
  const store = new ScriptedStore();
  const first = store.get(1);
  await store.settle();
  store.stream(0).respond(store.stream(0).batches.flat());
  await first;
  const write = rpcError(store.send("RawPut", PAIR));
  await store.settle();
  store.stream(0).end({ code: GRPC.UNAUTHENTICATED, message: "token expired" });
  assert.equal((await write).isMaybeExecuted, true);
});

test("a malformed batch response fails its stream with a protocol error", async () => {
  const responders: ((store: ScriptedStore) => void)[] = [
    // Garbage, an extra ID, an extra response, and an ID above MAX_SAFE_INTEGER.
    (store) => store.stream(0).call.send(new Uint8Array([0xff, 0xff])),
    (store) => store.stream(0).respond(store.stream(0).batches.flat(), { requestIds: [1n, 2n, 3n] }),
    (store) => store.stream(0).respond(store.stream(0).batches.flat(), { requestIds: [1n] }),
    (store) => store.stream(0).respond(store.stream(0).batches.flat(), { requestIds: [1n, 2n ** 53n + 2n] }),
  ];
  for (const respond of responders) {
    const store = new ScriptedStore();
    const calls = [rpcError(store.get(1)), rpcError(store.get(2))];
    await store.settle();
    respond(store);
    for (const error of await Promise.all(calls)) {
      assert.deepEqual([error.kind, error.isMaybeExecuted], ["protocol", true]);
    }
    await store.settle();
    assert.equal(store.stream(0).call.signal.aborted, true);
    assert.equal(store.network.openCalls(ADDRESS), 0);
  }
});

test("a malformed response within a batch fails only its command", async () => {
  const store = new ScriptedStore();
  const calls = [
    store.get(1),
    rpcError(store.get(2)),
    rpcError(store.get(3)),
    rpcError(store.get(4)),
  ] as const;
  await store.settle();
  const [batch = []] = store.stream(0).batches;
  const responses = batch.map(echoResponse);
  // A response of the wrong type, an empty one and a truncated one.
  responses[1] = create(BatchCommandsResponse_ResponseSchema, { cmd: { case: "RawPut", value: {} } });
  responses[2] = create(BatchCommandsResponse_ResponseSchema);
  const truncatedResponse = create(RawGetResponseSchema);
  truncatedResponse.$unknown = [{ no: 3, wireType: 2, data: new Uint8Array([50]) }];
  responses[3] = create(BatchCommandsResponse_ResponseSchema, {
    cmd: { case: "RawGet", value: truncatedResponse },
  });
  store.stream(0).respond(batch, { responses });
  assert.equal(await calls[0], 1);
  for (const call of calls.slice(1)) {
    const error = await rpcError(Promise.reject(await call));
    assert.deepEqual([error.kind, error.isMaybeExecuted], ["protocol", true]);
  }
  assert.equal(store.stream(0).call.signal.aborted, false);
});

test("an empty response to a command that is newer than the store is reported as unsupported and not executed", async () => {
  const store = new ScriptedStore();
  const key = new Uint8Array([1]);
  const mutations = [{ op: Op.Put, key, value: key }];
  const flush = store.send("KvFlush", { mutations, primaryKey: key, startTs: 5n, generation: 1n });
  const failure = rpcError(flush);
  await store.settle();
  const batch = store.stream(0).batches.flat();
  store.stream(0).respond(batch, { responses: [create(BatchCommandsResponse_ResponseSchema)] });
  const error = await failure;
  assert.deepEqual([error.kind, error.isMaybeExecuted], ["unsupported", false]);
  assert.match(error.message, /TiKV 8.1 or newer/);
});

test("responses with unknown IDs are counted, with at most one warning per second", async () => {
  const store = new ScriptedStore();
  const call = store.get(1);
  await store.settle();
  const [command = assert.fail("nothing was sent")] = store.stream(0).batches.flat();
  const unknownIds = [100n, 101n, 102n].map((id) => ({ ...command, id }));
  store.stream(0).respond(unknownIds.slice(0, 1));
  store.stream(0).respond(unknownIds.slice(1));
  store.stream(0).respond([command]);
  assert.equal(await call, 1);
  assert.equal(store.warnings().length, 1);
  assert.equal(store.client.stats()[0]?.unknownIds, 3);
  await store.clock.advance(1000);
  store.stream(0).respond(unknownIds.slice(0, 1));
  await store.settle();
  assert.deepEqual(store.warnings(), [
    `1 responses from ${ADDRESS} match no request`,
    `3 responses from ${ADDRESS} match no request`,
  ]);
});

test("commands fall back to unary calls if BatchCommands is unimplemented", async () => {
  const store = new ScriptedStore({ rejectWith: { code: GRPC.UNIMPLEMENTED, message: "" } });
  await Promise.all([
    store.send("RawGet", { key: new Uint8Array(1) }),
    store.send("RawDelete", { key: new Uint8Array(1) }),
  ]);
  await store.send("RawGet", { key: new Uint8Array(1) });
  assert.deepEqual(store.unaryCalls.map(({ call }) => call.path.slice("/tikvpb.Tikv/".length)), [
    "RawGet",
    "RawDelete",
    "RawGet",
  ]);
  assert.equal(store.streams.length, 1);
  assert.equal(store.client.stats()[0]?.isBatching, false);
  assert.equal(store.warnings().length, 1);
});

/** A unary handler that implements every RPC except RawDelete. */
function withoutDeletes(call: ServerCall): void {
  if (call.path.endsWith("/RawDelete")) return call.end({ code: GRPC.UNIMPLEMENTED, message: "" });
  call.send(new Uint8Array());
  call.end();
}

const PAIR = { key: new Uint8Array(1), value: new Uint8Array(1) };
const UNKNOWN_COMMAND = { code: GRPC.UNIMPLEMENTED, message: "" };

test("an unimplemented command does not fail the other commands in its batch, and is sent as a unary RPC afterwards", async () => {
  const store = new ScriptedStore({ unary: withoutDeletes });
  const first = store.get(1);
  await store.settle();
  store.stream(0).respond(store.stream(0).batches.flat());
  await first;
  const otherCalls = [store.send("RawPut", PAIR), store.get(2)];
  const unimplementedCall = rpcError(store.send("RawDelete", { key: new Uint8Array(1) }));
  await store.settle();
  store.stream(0).end(UNKNOWN_COMMAND);
  await Promise.all(otherCalls);
  const error = await unimplementedCall;
  assert.deepEqual([error.kind, error.isMaybeExecuted], ["unsupported", false]);
  assert.equal(store.client.stats()[0]?.isBatching, true);
  // RawDelete now stays unary, while other commands are still batched.
  assert.equal((await rpcError(store.send("RawDelete", { key: new Uint8Array(1) }))).kind, "unsupported");
  const next = store.get(3);
  await store.settle();
  store.stream(1).respond(store.stream(1).batches.flat());
  assert.equal(await next, 3);
  assert.equal(store.streams.length, 2);
});

test("an unimplemented command in the first batch does not disable batching", async () => {
  const store = new ScriptedStore({ unary: withoutDeletes });
  const unimplementedCall = rpcError(store.send("RawDelete", { key: new Uint8Array(1) }));
  await store.settle();
  store.stream(0).end(UNKNOWN_COMMAND);
  assert.equal((await unimplementedCall).kind, "unsupported");
  assert.equal(store.client.stats()[0]?.isBatching, true);
});

test("if UNIMPLEMENTED ends the stream, a non-idempotent command is resent only if it was the only command in flight", async () => {
  const store = new ScriptedStore({ unary: withoutDeletes });
  const sendNonIdempotent = () => {
    const command = { ...COMMANDS.RawPut, isIdempotent: false };
    const request = { context: new Uint8Array(), body: command.encode(PAIR), plain: PAIR };
    return store.client.call({ address: ADDRESS }, command, request, {
      deadline: Deadline.after(store.clock, 1000),
    });
  };
  const nonIdempotentCall = rpcError(sendNonIdempotent());
  const unimplementedCall = rpcError(store.send("RawDelete", { key: new Uint8Array(1) }));
  await store.settle();
  store.stream(0).end(UNKNOWN_COMMAND);
  const error = await nonIdempotentCall;
  assert.deepEqual([error.kind, error.isMaybeExecuted], ["connection", true]);
  assert.equal((await unimplementedCall).kind, "unsupported");
  const soleCall = sendNonIdempotent();
  await store.settle();
  store.stream(1).end(UNKNOWN_COMMAND);
  await soleCall;
});

test("a non-idempotent command is undetermined if a timed-out command may have caused UNIMPLEMENTED", async () => {
  const store = new ScriptedStore({ unary: withoutDeletes });
  const command = { ...COMMANDS.RawPut, isIdempotent: false };
  const request = { context: new Uint8Array(), body: command.encode(PAIR), plain: PAIR };
  const timedOutCall = rpcError(store.send("RawDelete", { key: new Uint8Array(1) }, { timeoutMs: 50 }));
  const nonIdempotentCall = rpcError(store.client.call({ address: ADDRESS }, command, request, {
    deadline: Deadline.after(store.clock, 1000),
  }));
  await store.clock.advance(60);
  assert.equal((await timedOutCall).kind, "timeout");
  store.stream(0).end(UNKNOWN_COMMAND);
  const error = await nonIdempotentCall;
  assert.deepEqual([error.kind, error.isMaybeExecuted], ["connection", true]);
  assert.equal(store.unaryCalls.length, 0);
});

test("[RAW-027] RawCoprocessor is always a unary call", async () => {
  const store = new ScriptedStore();
  await store.send("RawCoprocessor", {});
  assert.deepEqual([store.streams.length, store.unaryCalls.length], [0, 1]);
});

test("an oversized response fails its command and leaves batching enabled", async () => {
  const store = new ScriptedStore({ settings: { maxResponseBytes: 100 } });
  const call = rpcError(store.send("RawGet", { key: new Uint8Array(200) }));
  await store.settle();
  store.stream(0).respond(store.stream(0).batches.flat());
  assert.equal((await call).kind, "too-large");
  assert.equal(store.client.stats()[0]?.isBatching, true);
});

test("an oversized response to a timed-out command does not affect other commands", async () => {
  const store = new ScriptedStore({ settings: { maxResponseBytes: 100 } });
  const timedOutCall = rpcError(store.send("RawGet", { key: new Uint8Array(200) }, { timeoutMs: 50 }));
  const call = store.get(1);
  await store.clock.advance(60);
  assert.equal((await timedOutCall).kind, "timeout");
  const stream = store.stream(0);
  stream.respond(stream.batches.flat().slice(0, 1));
  stream.respond(stream.batches.flat().slice(1));
  assert.equal(await call, 1);
});

test("an oversized response fails only its command, not the rest of the batch", async () => {
  const store = new ScriptedStore({ settings: { maxResponseBytes: 100 } });
  const calls = [1, 2, 3].map((key) => store.get(key));
  const oversizedCall = rpcError(store.send("RawGet", { key: new Uint8Array(200) }));
  const put = store.send("RawPut", { key: new Uint8Array([1]), value: new Uint8Array([1]) });
  await store.settle();
  const stream = store.stream(0);
  const [first, ...rest] = stream.batches.flat();
  stream.respond([...rest.reverse(), first ?? assert.fail("nothing was sent")], { transportLayerLoad: 7n });
  assert.deepEqual(await Promise.all(calls), [1, 2, 3]);
  const error = await oversizedCall;
  assert.deepEqual([error.kind, error.isMaybeExecuted], ["too-large", true]);
  assert.equal((await put).error, "");
  assert.deepEqual([store.streams.length, store.unaryCalls.length, store.warnings()], [1, 0, []]);
  assert.equal(store.client.stats()[0]?.transportLayerLoad, 7);
});

test("maxResponseBytes applies to each response, not to the batch message", async () => {
  const store = new ScriptedStore({ settings: { maxResponseBytes: 100 } });
  const calls = Array.from({ length: 100 }, (_, key) => store.get(key));
  await store.settle();
  store.stream(0).respond(store.stream(0).batches.flat());
  assert.deepEqual(await Promise.all(calls), Array.from({ length: 100 }, (_, key) => key));
});
