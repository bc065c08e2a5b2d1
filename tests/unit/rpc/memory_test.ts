// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { GRPC, RpcError } from "../../../src/rpc/grpc_status.ts";
import { MemoryNetwork, type MemoryNetworkOptions } from "../../../src/rpc/memory/transport.ts";
import type { ServerCall, Service } from "../../../src/rpc/server.ts";
import type { Endpoint, Transport, WireOptions, WireStatus, WireStream } from "../../../src/rpc/transport.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
import { rpcError } from "../../helpers/error_kind.ts";

const ADDRESS = "store-1:20160";
const ENDPOINT: Endpoint = { address: ADDRESS, kind: "store" };

const echo: Service = (call) => ({
  onMessage: (message) => void call.send(message),
  onEnd: () => call.end(),
});

interface Setup {
  readonly clock: ManualClock;
  readonly network: MemoryNetwork;
  readonly transport: Transport;
}

function setup(service: Service = echo, options: MemoryNetworkOptions = {}): Setup {
  const clock = new ManualClock();
  const network = new MemoryNetwork({ clock, random: new SeededRandom(1) }, options);
  network.listen(ADDRESS, service);
  return { clock, network, transport: network.transport() };
}

interface OpenedStream {
  readonly stream: WireStream;
  /** Received events in order: each message's first byte, "drain" and the status. */
  readonly received: unknown[];
  readonly status: () => WireStatus;
}

function open(
  { transport, clock }: Setup,
  options: Partial<WireOptions> = {},
  endpoint = ENDPOINT,
): OpenedStream {
  const received: unknown[] = [];
  let end: WireStatus | undefined;
  const stream = transport.stream(endpoint, "/test.Test/Echo", {
    onHeaders: () => received.push("headers"),
    onMessage: (message) => received.push(message[0]),
    onDrain: () => received.push("drain"),
    onClose: (status) => {
      assert.equal(end, undefined, "closed twice");
      end = status;
      received.push(`status ${status.code}`);
    },
  }, { deadline: Deadline.never(clock), ...options });
  return { stream, received, status: () => end ?? assert.fail("the stream is open") };
}

function unary(
  { transport, clock }: Setup,
  timeoutMs = Infinity,
  extraOptions: Partial<WireOptions> = {},
): Promise<number | undefined> {
  const deadline = Deadline.after(clock, timeoutMs);
  const callPromise = transport.unary(ENDPOINT, "/test.Test/Echo", new Uint8Array([7]), {
    deadline,
    ...extraOptions,
  });
  return callPromise.then(({ message }) => message[0]);
}

test("messages arrive asynchronously and in order, followed by exactly one status", async () => {
  const net = setup();
  const { stream, received } = open(net);
  for (const byte of [1, 2, 3]) assert.equal(stream.send(new Uint8Array([byte])), true);
  stream.end();
  assert.deepEqual(received, []);
  await net.clock.advance(0);
  assert.deepEqual(received, ["headers", 1, 2, 3, "status 0"]);
  assert.deepEqual([stream.send(new Uint8Array([4])), net.network.openCalls(ADDRESS)], [false, 0]);
});

test("messages stay in order with varying latency", async () => {
  const delays = [50, 10, 30, 0, 5, 0];
  const net = setup(echo, { latencyMs: ({ direction }) => direction === "reply" ? 0 : delays.shift() ?? 0 });
  const { stream, received } = open(net);
  for (const byte of [1, 2, 3]) stream.send(new Uint8Array([byte]));
  await net.clock.advance(49);
  assert.deepEqual(received, []);
  await net.clock.advance(1);
  assert.deepEqual(received, ["headers", 1, 2, 3]);
});

test("request and response latencies add up", async () => {
  const net = setup(echo, { latencyMs: ({ direction }) => direction === "request" ? 3 : 4 });
  const start = net.clock.now();
  await net.clock.run(unary(net));
  assert.equal(net.clock.now() - start, 7);
});

test("a unary() error has the kind, status code and isMaybeExecuted of its failure", async () => {
  const endWith = (status?: { code: number; message: string }): Service => (call) => ({
    onMessage: () => call.end(status),
  });
  const rows: [Service, string, number, boolean][] = [
    [() => undefined, "unsupported", GRPC.UNIMPLEMENTED, false],
    [endWith({ code: GRPC.INTERNAL, message: "no" }), "server", GRPC.INTERNAL, true],
    [endWith(), "protocol", GRPC.INTERNAL, true],
    [
      (call) => ({ onMessage: (m) => (call.send(m), call.send(m), call.end()) }),
      "protocol",
      GRPC.INTERNAL,
      true,
    ],
    [() => ({ onMessage: () => assert.fail("thrown by the service") }), "server", GRPC.INTERNAL, true],
    [() => assert.fail("thrown by the service"), "server", GRPC.INTERNAL, true],
  ];
  for (const [service, kind, code, isMaybeExecuted] of rows) {
    const error = await rpcError(unary(setup(service)));
    assert.deepEqual([error.kind, error.code, error.isMaybeExecuted], [kind, code, isMaybeExecuted]);
  }
});

test("a service receives the metadata, path, address and remaining timeout", async () => {
  let call: ServerCall | undefined;
  const net = setup((incoming) => ((call = incoming), echo(incoming)));
  await unary(net, 500, { metadata: { a: "b" } });
  assert.deepEqual([call?.path, call?.metadata, call?.localAddress, call?.timeoutMs], [
    "/test.Test/Echo",
    { a: "b" },
    ADDRESS,
    500,
  ]);
  await unary(net);
  assert.equal(call?.timeoutMs, undefined);
});

test("a call is reported as not executed if the address has no listener or refuses connections", async () => {
  const net = setup();
  const unboundStream = open(net, {}, { address: "unbound:1", kind: "store" });
  unboundStream.stream.send(new Uint8Array(1));
  net.network.setLink(ADDRESS, "refusing");
  const connectError = await rpcError(unary(net));
  for (const status of [unboundStream.status(), connectError]) {
    assert.deepEqual([status.code, status.origin, status.isMaybeExecuted], [
      GRPC.UNAVAILABLE,
      "transport",
      false,
    ]);
  }
  net.network.setLink(ADDRESS, "up");
  assert.equal(await unary(net), 7);
});

test("cut() fails all calls of an address on both sides and drops in-flight messages", async () => {
  const signals: AbortSignal[] = [];
  const net = setup((call) => (signals.push(call.signal), echo(call)));
  const [usedStream, unusedStream] = [open(net), open(net)];
  await net.clock.advance(0);
  usedStream.stream.send(new Uint8Array([1]));
  net.network.cut(ADDRESS);
  await net.clock.advance(0);
  assert.deepEqual([usedStream.received, unusedStream.received], [["status 14"], ["status 14"]]);
  assert.deepEqual([usedStream.status().isMaybeExecuted, unusedStream.status().isMaybeExecuted], [
    true,
    false,
  ]);
  assert.deepEqual(usedStream.status().connection, { address: ADDRESS, version: 1 });
  assert.deepEqual(signals.map(({ aborted }) => aborted), [true, true]);
  assert.equal(await unary(net), 7);
});

test('a blackholed ("silent") link buffers messages until it is up again', async () => {
  const net = setup();
  const openStream = open(net);
  openStream.stream.send(new Uint8Array([1]));
  await net.clock.advance(0);
  net.network.setLink(ADDRESS, "silent");
  openStream.stream.send(new Uint8Array([2]));
  const delayedCall = unary(net);
  const error = await net.clock.run(rpcError(unary(net, 30)));
  assert.deepEqual([error.kind, error.isMaybeExecuted, error.origin], ["timeout", true, "caller"]);
  assert.deepEqual(openStream.received, ["headers", 1]);
  net.network.setLink(ADDRESS, "up");
  assert.equal(await delayedCall, 7);
  assert.deepEqual(openStream.received, ["headers", 1, 2]);
});

test("isolate() fails open calls and refuses new connections", async () => {
  const net = setup();
  const openCall = open(net);
  await net.clock.advance(0);
  net.network.isolate(ADDRESS);
  assert.equal((await rpcError(unary(net))).isMaybeExecuted, false);
  assert.equal(openCall.status().code, GRPC.UNAVAILABLE);
});

test("an abort ends the call on both sides and rejects with its reason", async () => {
  let signal: AbortSignal | undefined;
  const net = setup((call) => ((signal = call.signal), { onMessage: () => {} }));
  const controller = new AbortController();
  const deadline = Deadline.after(net.clock, 1000, controller.signal);
  const callPromise = net.transport.unary(ENDPOINT, "/a", new Uint8Array(), { deadline });
  await net.clock.advance(0);
  const reason = new Error("stop");
  controller.abort(reason);
  await assert.rejects(callPromise, (error) => error === reason);
  await net.clock.advance(0);
  assert.deepEqual([signal?.aborted, net.clock.pendingTimers], [true, 0]);
  await assert.rejects(
    net.transport.unary(ENDPOINT, "/a", new Uint8Array(), { deadline }),
    (error) => error === reason,
  );
});

test("cancel() ends the call on both sides and reports its cause in the status", async () => {
  let signal: AbortSignal | undefined;
  const net = setup((call) => ((signal = call.signal), echo(call)));
  const { stream, status, received } = open(net);
  await net.clock.advance(0);
  const cause = new Error("enough");
  stream.cancel(cause);
  assert.deepEqual(received, []);
  await net.clock.advance(0);
  assert.deepEqual([status().origin, status().cause, signal?.aborted], ["caller", cause, true]);
});

test("an oversized message fails the call and aborts the service's signal", async () => {
  let signal: AbortSignal | undefined;
  const net = setup((call) => ((signal = call.signal), echo(call)));
  const { stream, received, status } = open(net, { maxMessageBytes: 4 });
  stream.send(new Uint8Array([1, 2, 3, 4]));
  stream.send(new Uint8Array([2, 2, 3, 4, 5]));
  stream.send(new Uint8Array([3]));
  await net.clock.advance(0);
  assert.deepEqual(received, ["headers", 1, "status 8"]);
  assert.deepEqual([(status().cause as RpcError).kind, signal?.aborted], ["too-large", true]);
});

test("send() returns false when the window is full, and onDrain is called once there is capacity", async () => {
  const net = setup(echo, { windowMessages: 2 });
  const { stream, received } = open(net);
  const sent = [1, 2, 3].map((byte) => stream.send(new Uint8Array([byte])));
  // Opening the stream also counts against the window.
  assert.deepEqual(sent, [false, false, false]);
  await net.clock.advance(0);
  assert.deepEqual([...received].sort(), [1, 2, 3, "drain", "headers"]);
});

test("a service gets backpressure from a slow caller", async () => {
  const log: unknown[] = [];
  const service: Service = (call) => ({
    onMessage: (message) => log.push(call.send(message), call.send(message)),
    onDrain: () => log.push("drain"),
  });
  const net = setup(service, { windowMessages: 2 });
  open(net).stream.send(new Uint8Array([1]));
  await net.clock.advance(0);
  assert.deepEqual(log, [true, false, "drain"]);
});

test("messages are passed by reference, or copied with copiesMessages", async () => {
  for (const copiesMessages of [false, true]) {
    const incoming: Uint8Array[] = [];
    const net = setup(() => ({ onMessage: (message) => incoming.push(message) }), { copiesMessages });
    const message = new Uint8Array([1]);
    open(net).stream.send(message);
    await net.clock.advance(0);
    message[0] = 2;
    assert.equal(incoming[0]?.[0], copiesMessages ? 1 : 2);
  }
});

test("connect() resolves only if the address is reachable", async () => {
  const net = setup(() => assert.fail("unexpected call"));
  await net.transport.connect(ENDPOINT, Deadline.after(net.clock, 10));
  net.network.setLink(ADDRESS, "refusing");
  assert.equal(
    (await rpcError(net.transport.connect(ENDPOINT, Deadline.after(net.clock, 10)))).kind,
    "connection",
  );
  net.network.setLink(ADDRESS, "silent");
  const timeoutError = rpcError(net.transport.connect(ENDPOINT, Deadline.after(net.clock, 10)));
  assert.equal((await net.clock.run(timeoutError)).kind, "timeout");
});

test("closeAddress() keeps connections newer than the given version", async () => {
  const net = setup();
  const oldStream = open(net);
  await net.clock.advance(0);
  net.transport.closeAddress(ADDRESS, 1);
  const newStream = open(net);
  const other = open(net, {}, { ...ENDPOINT, lane: 1 });
  net.transport.closeAddress(ADDRESS, 1);
  await net.clock.advance(0);
  assert.deepEqual([oldStream.received, newStream.received, other.received], [["status 14"], [], []]);
  net.transport.closeAddress(ADDRESS);
  await net.clock.advance(0);
  assert.deepEqual([newStream.status().connection?.version, other.status().connection?.version], [2, 3]);
});

test("an address allows only one listener, and closing the listener fails its calls and frees the address", async () => {
  const clock = new ManualClock();
  const network = new MemoryNetwork({ clock, random: new SeededRandom(1) });
  const net = { clock, network, transport: network.transport() };
  const listener = network.listen(ADDRESS, echo);
  assert.throws(() => network.listen(ADDRESS, echo), TypeError);
  const [first, second] = [open(net), open(net)];
  await clock.advance(0);
  listener.disconnectAll();
  await clock.advance(0);
  assert.equal(first.status().code + second.status().code, 2 * GRPC.UNAVAILABLE);
  await listener.close();
  await listener.close();
  assert.equal((await rpcError(unary(net))).kind, "connection");
  network.listen(ADDRESS, echo);
  assert.equal(await unary(net), 7);
});

test("close() fails a transport's open and new calls without affecting other transports", async () => {
  const net = setup();
  const other = { ...net, transport: net.network.transport() };
  const [closedStream, otherStream] = [open(net), open(other)];
  await net.clock.advance(0);
  await net.transport.close();
  await net.transport.close();
  assert.equal((await rpcError(unary(net))).kind, "closed");
  otherStream.stream.send(new Uint8Array([1]));
  await net.clock.advance(0);
  assert.equal((closedStream.status().cause as RpcError).kind, "closed");
  assert.deepEqual(otherStream.received, ["headers", 1]);
});
