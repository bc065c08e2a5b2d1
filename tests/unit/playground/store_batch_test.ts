// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { BatchCommandsResponse } from "../../../gen/tikvpb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import type { FaultEffect, FaultRule } from "../../../src/playground/mod.ts";
import { fault, ManualClock, Playground } from "../../../src/playground/mod.ts";
import type { OpenStream } from "../../helpers/gen_client.ts";
import { bytes, contextFor, leaderAddress, openStream, text, unary } from "../../helpers/gen_client.ts";

type BatchStream = OpenStream<
  typeof Tikv.method.batchCommands.input,
  typeof Tikv.method.batchCommands.output
>;

interface Fixture extends AsyncDisposable {
  readonly cluster: Playground;
  readonly clock: ManualClock;
  readonly stream: BatchStream;
  put(key: string, value: string): BatchRequest;
  get(key: string): BatchRequest;
  send(...requests: readonly (readonly [bigint, BatchRequest])[]): void;
  /** Injects a fault into the next matching command. */
  fail(method: string, effect: FaultEffect, key?: string): FaultRule;
}

type BatchRequest = Extract<Parameters<BatchStream["send"]>[0], { $typeName?: never }>["requests"] extends
  (infer R)[] | undefined ? R : never;

async function start(): Promise<Fixture> {
  const clock = new ManualClock();
  const cluster = await Playground.start({ clock });
  const region = cluster.regionOf("k");
  const context = contextFor(region);
  const { transport } = cluster.connectOptions();
  const stream = openStream(transport, leaderAddress(cluster, region), Tikv.method.batchCommands);
  return {
    cluster,
    clock,
    stream,
    put: (key, value) =>
      ({ cmd: { case: "RawPut", value: { context, key: bytes(key), value: bytes(value) } } }) as BatchRequest,
    get: (key) => ({ cmd: { case: "RawGet", value: { context, key: bytes(key) } } }) as BatchRequest,
    send: (...requests) =>
      stream.send({
        requests: requests.map(([, request]) => request),
        requestIds: requests.map(([id]) => id),
      }),
    fail: (method, effect, key) => cluster.faults.add({ method, times: 1, key }, effect),
    [Symbol.asyncDispose]: () => cluster.close(),
  };
}

/** Formats every response with its request ID, in arrival order. */
function summarize(responses: readonly BatchCommandsResponse[]): string[] {
  return responses.flatMap(({ responses, requestIds }) =>
    responses.map(({ cmd }, index) => {
      const valueSuffix = cmd.case === "RawGet" ? `=${text(cmd.value.value)}` : "";
      return `${requestIds[index]}:${cmd.case ?? "nothing"}${valueSuffix}`;
    })
  );
}

test("[RPC-014] the commands of a batch get one response message with matching request IDs", async () => {
  await using store = await start();
  store.send([7n, store.put("a", "1")], [9n, store.get("a")]);
  assert.deepEqual(summarize(await store.stream.until(1)), ["7:RawPut", "9:RawGet=1"]);
});

test("[RPC-023] health feedback is attached to the first response, and again after a second", async () => {
  await using store = await start();
  store.cluster.setSlowScore(1n, 42);
  for (const id of [1n, 2n]) store.send([id, store.get("a")]);
  await store.stream.until(2);
  await store.clock.advance(1_000);
  store.send([3n, store.get("a")]);
  const responses = await store.stream.until(3);
  assert.deepEqual(responses.map(({ healthFeedback }) => healthFeedback?.slowScore), [42, undefined, 42]);
  assert.deepEqual(responses.map(({ healthFeedback }) => healthFeedback?.feedbackSeqNo), [1n, undefined, 2n]);
});

test("an unknown command gets an empty response", async () => {
  await using store = await start();
  store.send([4n, { cmd: { case: undefined } } as BatchRequest], [5n, store.get("a")]);
  assert.deepEqual(summarize(await store.stream.until(1)), ["4:nothing", "5:RawGet="]);
});

test("an Empty command responds after its delayTime", async () => {
  await using store = await start();
  const empty = { cmd: { case: "Empty", value: { testId: 3n, delayTime: 50n } } } as BatchRequest;
  store.send([1n, empty], [2n, store.get("a")]);
  await store.stream.until(1);
  await store.clock.advance(50);
  assert.deepEqual(summarize(await store.stream.until(2)), ["2:RawGet=", "1:Empty"]);
});

test("a wrong cluster ID cancels the stream without a message", async () => {
  await using store = await start();
  const context = contextFor(store.cluster.regionOf("a"), { clusterId: 3n });
  store.send([1n, { cmd: { case: "RawGet", value: { context, key: bytes("a") } } } as BatchRequest]);
  const status = await store.stream.closed;
  assert.deepEqual([status.code, status.message], [1, ""]);
});

test("a coprocessor DAG request returns an unsupported-type error", async () => {
  await using store = await start();
  const context = contextFor(store.cluster.regionOf("a"));
  store.send([1n, { cmd: { case: "Coprocessor", value: { context, tp: 103n } } } as BatchRequest]);
  const [batchResponse] = await store.stream.until(1);
  const [response] = batchResponse?.responses ?? [];
  assert.match(
    response?.cmd.case === "Coprocessor" ? response.cmd.value.otherError : "",
    /^unsupported tp 103/,
  );
});

test("after a half-close, the stream ends once the last response is sent", async () => {
  await using store = await start();
  store.fail("RawGet", fault.delay(10), "slow");
  store.send([1n, store.get("slow")]);
  store.stream.wire.end();
  await store.clock.advance(10);
  assert.equal((await store.stream.closed).code, 0);
  assert.deepEqual(summarize(store.stream.responses), ["1:RawGet="]);
});

test("a fault affects only the matching command in a batch", async () => {
  await using store = await start();
  const rule = store.fail("RawGet", fault.serverIsBusy({ estimatedWaitMs: 80 }), "b");
  store.send([1n, store.get("a")], [2n, store.get("b")], [3n, store.get("b")]);
  const [response] = await store.stream.until(1);
  const errors = response?.responses.map(({ cmd }) =>
    cmd.case === "RawGet" ? cmd.value.regionError : undefined
  );
  assert.deepEqual(errors?.map((error) => error?.serverIsBusy?.estimatedWaitMs), [undefined, 80, undefined]);
  assert.deepEqual([rule.hits, rule.isActive], [1, false]);
});

test("[TST-010] dropRequest() skips execution and the response, and dropResponse() drops only the response", async () => {
  await using store = await start();
  store.fail("RawPut", fault.dropRequest(), "a");
  store.fail("RawPut", fault.dropResponse(), "b");
  store.send([1n, store.put("a", "1")], [2n, store.put("b", "2")], [3n, store.get("a")], [
    4n,
    store.get("b"),
  ]);
  assert.deepEqual(summarize(await store.stream.until(1)), ["3:RawGet=", "4:RawGet=2"]);
});

test("an internal failure in a batch gets no response, whether or not the command executed", async () => {
  await using store = await start();
  store.fail("RawPut", fault.internalError(), "a");
  store.fail("RawPut", fault.internalError({ isExecuted: true }), "b");
  const gc = { cmd: { case: "GC", value: {} } } as BatchRequest;
  store.send([1n, store.put("a", "1")], [2n, store.put("b", "2")], [3n, gc], [4n, store.get("a")], [
    5n,
    store.get("b"),
  ]);
  assert.deepEqual(summarize(await store.stream.until(1)), ["4:RawGet=", "5:RawGet=2"]);
  // The stream closes without waiting for the commands that got no response.
  store.stream.wire.end();
  assert.equal((await store.stream.closed).code, 0);
});

test("a unary call returns CANCELLED on an internal failure, and KvGC returns UNIMPLEMENTED", async () => {
  await using store = await start();
  const { transport } = store.cluster.connectOptions();
  const address = store.cluster.stores()[0]?.address ?? "";
  store.fail("RawPut", fault.internalError());
  const context = contextFor(store.cluster.regionOf("a"));
  await assert.rejects(unary(transport, address, Tikv.method.rawPut, { context, key: bytes("a") }), {
    code: 1,
  });
  await assert.rejects(unary(transport, address, Tikv.method.kvGC, { context }), { code: 12 });
});

test("delay() lets later commands complete before the delayed one", async () => {
  await using store = await start();
  store.fail("RawPut", fault.delay(30), "a");
  store.send([1n, store.put("a", "1")], [2n, store.get("a")]);
  await store.stream.until(1);
  await store.clock.advance(30);
  assert.deepEqual(summarize(await store.stream.until(2)), ["2:RawGet=", "1:RawPut"]);
});

test("duplicate() executes a command twice and sends both responses", async () => {
  await using store = await start();
  store.fail("RawGet", fault.duplicate());
  store.send([1n, store.get("a")], [2n, store.get("a")]);
  assert.deepEqual(summarize(await store.stream.until(1)), ["1:RawGet=", "1:RawGet=", "2:RawGet="]);
});

test("unknownId() responds with an unknown request ID", async () => {
  await using store = await start();
  store.fail("RawGet", fault.unknownId());
  store.send([1n, store.get("a")]);
  const [response] = await store.stream.until(1);
  assert.equal((response?.requestIds[0] ?? 0n) > 1_000n, true);
});

test("pad() enlarges the response to the given size", async () => {
  await using store = await start();
  store.fail("RawGet", fault.pad(5_000));
  store.send([1n, store.get("a")]);
  const [response] = await store.stream.until(1);
  const cmd = response?.responses[0]?.cmd;
  assert.equal(cmd?.case === "RawGet" && (cmd.value.$unknown?.[0]?.data.length ?? 0) >= 5_000, true);
});

test("resetConnection() drops the connection before or after execution", async () => {
  for (const isExecuted of [false, true]) {
    await using store = await start();
    store.fail("RawPut", fault.resetConnection({ isExecuted }), "a");
    store.send([1n, store.put("a", "1")]);
    const status = await store.stream.closed;
    assert.deepEqual([status.code, status.origin], [14, "transport"]);
    const { transport } = store.cluster.connectOptions();
    const newStream = openStream(
      transport,
      store.cluster.stores()[0]?.address ?? "",
      Tikv.method.batchCommands,
    );
    newStream.send({ requests: [store.get("a")], requestIds: [1n] });
    assert.deepEqual(summarize(await newStream.until(1)), [isExecuted ? "1:RawGet=1" : "1:RawGet="]);
  }
});

test("grpcStatus() ends the stream with that status", async () => {
  await using store = await start();
  store.fail("RawGet", fault.grpcStatus(8, "enough"));
  store.send([1n, store.get("a")]);
  const status = await store.stream.closed;
  assert.deepEqual([status.code, status.message, status.origin], [8, "enough", "peer"]);
});
