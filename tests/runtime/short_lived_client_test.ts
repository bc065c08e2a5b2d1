// SPDX-License-Identifier: Apache-2.0
// The round trips that `streamTransport()` saves a client that closes after a few requests.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { connect, type SpanLike } from "../../mod.ts";
import { systemClock } from "../../src/async/time/clock.ts";
import { fault, Playground } from "../../src/playground/mod.ts";
import { type Dialer, streamTransport } from "../../src/rpc/edge/mod.ts";
import { createStreamTransport } from "../../src/rpc/edge/transport.ts";
import { socketDialer } from "../helpers/transports.ts";
import { until } from "../helpers/until.ts";
import { wireOptions } from "../helpers/wire.ts";

const TXN = { dataMode: "txn", stores: 1, ports: {} } as const;
const STORE = { address: "store.invalid:20160", kind: "store" } as const;
/** Keeps shared metadata from expiring, and selects the first PD follower. */
const STOPPED_TIME = { clock: { ...systemClock, now: () => 0, wallNow: () => 0 }, random: { next: () => 0 } };
const EMPTY = new Uint8Array(0);

/** Wraps a dialer and records its writes, with one character per byte. */
function recording(inner: Dialer): { readonly dial: Dialer; readonly writes: string[] } {
  const writes: string[] = [];
  const dial: Dialer = async (address, options) => {
    const duplex = await inner(address, options);
    const writer = duplex.writable.getWriter();
    const write = (chunk: Uint8Array): Promise<void> => {
      writes.push(Buffer.from(chunk).toString("latin1"));
      return writer.write(chunk);
    };
    return { ...duplex, writable: new WritableStream({ write }) };
  };
  return { dial, writes };
}

/** The connection preface and the gRPC methods in a write. The HPACK encoder writes literals. */
function contentsOf(write: string): string[] {
  const methods = [...write.matchAll(/:path.\/[\w.]+\/(\w+)/gs)].map((match) => match[1] ?? "");
  return write.startsWith("PRI * ") ? ["preface", ...methods] : methods;
}

test("a later client sends its first reads with the prefaces, and needs one more write for its timestamp", async () => {
  await using cluster = await Playground.start(TXN);
  const { dial, writes } = recording(socketDialer);
  const transport = streamTransport(dial);
  for (let round = 0; round < 2; round++) {
    writes.length = 0;
    await using client = await connect(cluster.pdAddresses, { transport, environment: STOPPED_TIME });
    assert.equal(await client.transaction((txn) => txn.get("key")), undefined);
  }
  assert.deepEqual(writes.map(contentsOf).filter(({ length }) => length > 0), [
    ["preface", "GetMembers"],
    ["Tso"],
    ["preface", "KvGet"],
  ]);
});

test("a client that keeps working switches to long-lived streams", async () => {
  await using cluster = await Playground.start(TXN);
  const { dial, writes } = recording(socketDialer);
  await using client = await connect(cluster.pdAddresses, { transport: streamTransport(dial) });
  for (let i = 0; i < 8; i++) await client.transaction((txn) => txn.get("key"));
  const count = (method: string): number =>
    writes.flatMap(contentsOf).filter((name) => name === method).length;
  assert.deepEqual(["Tso", "KvGet", "BatchCommands"].map(count), [3, 4, 1]);
});

test("timestamps requested while a one-shot TSO stream is open are sent on the next stream", async () => {
  await using cluster = await Playground.start(TXN);
  const transport = streamTransport(socketDialer);
  await using client = await connect(cluster.pdAddresses, { transport, tsoConcurrency: 4 });
  const pending = [];
  for (let i = 0; i < 50; i++) {
    pending.push(client.pd.timestamp());
    await undefined;
  }
  const timestamps = await Promise.all(pending);
  assert.ok(timestamps.every((ts, i) => ts > (timestamps[i - 1] ?? 0n)), timestamps.join());
});

test("a TSO stream through a PD follower is long-lived from the start", async () => {
  await using cluster = await Playground.start({ ...TXN, pdMembers: 3 });
  const { dial, writes } = recording(socketDialer);
  const options = { transport: streamTransport(dial), tsoFollowerProxy: true, environment: STOPPED_TIME };
  await using client = await connect(cluster.pdAddresses, options);
  for (let i = 0; i < 3; i++) await client.pd.timestamp();
  const opens = writes.filter((write) => contentsOf(write).includes("Tso"));
  assert.deepEqual(opens.map((write) => write.includes("pd-forwarded-host")), [true]);
});

for (const [method, sent] of [["KvGet", ["preface", "KvGet"]], ["KvPrewrite", ["preface"]]] as const) {
  test(`${method} fails as not executed if the peer closes before its SETTINGS, after it received ${sent.join(" and ")}`, async () => {
    const { dial, writes } = recording(() => {
      const written = Promise.withResolvers<void>();
      return {
        readable: new ReadableStream({
          pull: (controller) => written.promise.then(() => controller.close()),
        }),
        writable: new WritableStream({ write: () => written.resolve() }),
      };
    });
    const transport = createStreamTransport(dial, {});
    await assert.rejects(transport.unary(STORE, `/tikvpb.Tikv/${method}`, EMPTY, wireOptions()), {
      kind: "connection",
      isMaybeExecuted: false,
    });
    await transport.close();
    assert.deepEqual(writes.map(contentsOf), [sent]);
  });
}

test("a connection that stays idle after an early read acknowledges SETTINGS and detects the peer's close", async () => {
  await using cluster = await Playground.start(TXN);
  const { dial, writes } = recording(socketDialer);
  const transport = createStreamTransport(dial, {});
  try {
    const pd = { address: cluster.pdAddresses[0]?.replace("http://", "") ?? "", kind: "pd" } as const;
    await transport.unary(pd, "/pdpb.PD/GetMembers", EMPTY, wireOptions());
    await until(() => writes.join("").includes("\0\0\0\x04\x01\0\0\0\0"), "SETTINGS is acknowledged");
    await cluster.close();
    await until(() => transport.stats().sockets === 0, "the socket is closed");
  } finally {
    await transport.close();
  }
});

test("the span of a timestamp from a one-shot TSO stream has PD's address", async () => {
  await using cluster = await Playground.start(TXN);
  const ports: unknown[] = [];
  const startSpan = (name: string): SpanLike => ({
    setAttribute: (key, value) => name === "Tso" && key === "server.port" && ports.push(value),
    end: () => {},
  });
  await using client = await connect(cluster.pdAddresses, {
    transport: streamTransport(socketDialer),
    tracer: { startSpan, startActiveSpan: (name, _, work) => work(startSpan(name)) },
  });
  await client.pd.timestamp();
  assert.deepEqual(ports, [Number(cluster.pdAddresses[0]?.split(":").at(-1))]);
});

for (const [method, kind] of [["RawGet", "closed"], ["RawPut", "undetermined"]] as const) {
  test(`close() fails a first ${method} with ${kind} on a transport that the client does not own`, async () => {
    await using cluster = await Playground.start({ ...TXN, dataMode: "raw" });
    const transport = streamTransport(socketDialer)();
    try {
      const rule = cluster.faults.add({ method }, fault.dropResponse());
      const timeouts = { timeoutMs: 600_000, attemptTimeoutMs: 600_000 };
      const client = await connect(cluster.pdAddresses, { transport, ...timeouts });
      let failure: unknown;
      const call = method === "RawGet" ? client.raw.get("key") : client.raw.put("key", "value");
      call.catch((error) => failure = error.kind);
      await until(() => rule.hits > 0, "the store has the request");
      await client.close({ timeoutMs: 0 });
      await until(() => failure !== undefined, "the call has failed");
      assert.equal(failure, kind);
    } finally {
      await transport.close();
    }
  });
}

test("a dialer, a transport and an interceptor receive native signals, which abort", async () => {
  await using cluster = await Playground.start(TXN);
  const signals = new Map<string, AbortSignal | undefined>();
  const factory = streamTransport((address, options) => {
    signals.set("dialer", options.signal);
    return socketDialer(address, options);
  });
  const client = await connect(cluster.pdAddresses, {
    transport: (options) => {
      const transport = factory(options);
      const unary = transport.unary.bind(transport);
      transport.unary = (endpoint, path, message, wire) => {
        if (path.endsWith("KvGet")) signals.set("transport", wire.deadline.signal);
        return unary(endpoint, path, message, wire);
      };
      return transport;
    },
    interceptors: [(call, next) => {
      signals.set("interceptor", call.signal);
      return next(call);
    }],
  });
  await client.transaction((txn) => txn.get("key")).finally(() => client.close());
  assert.deepEqual(
    [...signals].map(([name, signal]) => [name, signal instanceof AbortSignal && signal.aborted]),
    [["dialer", true], ["interceptor", true], ["transport", true]],
  );
});
