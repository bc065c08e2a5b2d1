// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { GRPC } from "../../src/rpc/grpc_status.ts";
import type { ServerCall } from "../../src/rpc/server.ts";
import { FRAME, startPeer, uint32 } from "../helpers/h2_peer.ts";
import { until } from "../helpers/until.ts";
import {
  collect,
  echoService,
  failureOf,
  store,
  wireOptions,
  withListener,
  withTransport,
} from "../helpers/wire.ts";
import { closedAddress } from "../helpers/network_faults.ts";
import { withGrowingTimeout } from "../helpers/growing_timeout.ts";

const MIB = 1024 * 1024;

function patternOf(length: number, seed: number): Uint8Array {
  const bytes = new Uint8Array(length);
  for (let offset = 0; offset < length; offset += 4093) bytes[offset] = (offset + seed) & 0xff;
  return bytes;
}

test("unary() sends metadata and returns trailers, leaving -bin values unchanged", async () => {
  const calls: ServerCall[] = [];
  const service = (call: ServerCall) => {
    calls.push(call);
    return {
      onMessage(message: Uint8Array): void {
        call.send(message.slice());
        call.end({ code: 0, message: "", trailers: { "x-trailer": "t", "y-bin": "AAE=" } });
      },
    };
  };
  await withListener(service, {}, (listener) =>
    withTransport({}, async (transport) => {
      const response = await transport.unary(store(listener.address), "/test/Any", Uint8Array.of(1, 2), {
        ...wireOptions(),
        metadata: { "tikv-forwarded-host": "h:1", "x-bin": "AAE=" },
      });
      assert.deepEqual(response.message, Uint8Array.of(1, 2));
      assert.deepEqual(response.trailers, { "grpc-status": "0", "x-trailer": "t", "y-bin": "AAE=" });
      assert.equal(response.headers["content-type"], "application/grpc");
      const metadata = calls[0]?.metadata ?? {};
      assert.equal(metadata["tikv-forwarded-host"], "h:1");
      assert.equal(metadata["x-bin"], "AAE=");
      assert.equal(metadata["te"], "trailers");
      assert.match(metadata["user-agent"] ?? "", /^tikv-client-ts\//);
    }));
});

test("unary() rejects reserved metadata with a TypeError", async () => {
  await withTransport({}, async (transport) => {
    const call = transport.unary(store(await closedAddress()), "/test/Echo", new Uint8Array(0), {
      ...wireOptions(),
      metadata: { "grpc-status": "0" },
    });
    await assert.rejects(call, TypeError);
  });
});

test("unary() reports the status and the UTF-8 message of the peer", async () => {
  const service = (call: ServerCall) => ({
    onMessage(): void {
      call.end({
        code: GRPC.NOT_FOUND,
        message: "größe 100 %",
        trailers: { "grpc-status-details-bin": "CAU=" },
      });
    },
  });
  await withListener(service, {}, (listener) =>
    withTransport({}, async (transport) => {
      const error = await failureOf(
        transport.unary(store(listener.address), "/test/Any", new Uint8Array(1), wireOptions()),
      );
      assert.equal(error.kind, "server");
      assert.equal(error.code, GRPC.NOT_FOUND);
      assert.equal(error.origin, "peer");
      assert.ok(error.message.includes("größe 100 %"), error.message);
    }));
});

test("unary() sends and receives messages of 4 and 16 MiB", async () => {
  await withListener(echoService(), {}, (listener) =>
    withTransport({}, async (transport) => {
      for (const size of [4 * MIB, 16 * MIB, 0, 65_531]) {
        const message = patternOf(size, size & 0xff);
        const response = await transport.unary(
          store(listener.address),
          "/test/Echo",
          message.slice(),
          wireOptions(),
        );
        assert.equal(Buffer.compare(response.message, message), 0, `${size} bytes`);
      }
    }));
});

test("[CFG-005] the stream and connection receive windows default to 4 MiB", async () => {
  await using peer = await startPeer();
  await withTransport({}, async (transport) => {
    const call = transport.unary(store(peer.address), "/test/A", Uint8Array.of(1), wireOptions());
    await until(() => peer.connections.length === 1, "the connection");
    const connection = peer.connections[0] ?? assert.fail();
    connection.respond((await connection.next(FRAME.HEADERS)).streamId);
    await call;
    // SETTINGS_INITIAL_WINDOW_SIZE has ID 4. The connection window starts at 65,535 bytes (RFC 9113 6.9.2).
    const { payload: settings } = await connection.next(FRAME.SETTINGS);
    assert.ok(Buffer.from(settings).includes(Buffer.from([0, 4, ...uint32(4 * MIB)])));
    await until(() => connection.frames.some(({ type }) => type === FRAME.WINDOW_UPDATE), "more room");
    const { streamId, payload } = await connection.next(FRAME.WINDOW_UPDATE);
    assert.deepEqual([streamId, ...payload], [0, ...uint32(4 * MIB - 65_535)]);
  });
});

test("64 concurrent calls of 2 MiB succeed on one connection without hitting maxSessionMemory", async () => {
  await withListener(echoService(), {}, (listener) =>
    withTransport({}, async (transport) => {
      const responses = await Promise.all(Array.from({ length: 64 }, (_, index) =>
        transport.unary(
          store(listener.address),
          "/test/Echo",
          patternOf(2 * MIB, index),
          wireOptions(60_000),
        )));
      responses.forEach((response, index) => {
        assert.equal(Buffer.compare(response.message, patternOf(2 * MIB, index)), 0, `call ${index}`);
      });
      assert.equal(transport.stats().sockets, 1);
    }));
});

test("one connection carries 2000 concurrent calls", async () => {
  const openCalls: ServerCall[] = [];
  const service = (call: ServerCall) => ({
    onMessage(message: Uint8Array): void {
      call.send(message.slice());
      openCalls.push(call);
      if (openCalls.length === 2000) { for (const other of openCalls) other.end(); }
    },
  });
  await withListener(
    service,
    { maxConcurrentStreams: 5000 },
    (listener) =>
      withTransport({}, async (transport) => {
        const responses = await Promise.all(Array.from({ length: 2000 }, (_, index) =>
          transport.unary(
            store(listener.address),
            "/test/Any",
            Uint8Array.from(uint32(index)),
            wireOptions(60_000),
          )));
        assert.deepEqual(responses.map((response) => new DataView(response.message.buffer).getUint32(0)), [
          ...Array(2000).keys(),
        ]);
      }),
  );
});

test("a bidirectional stream delivers 1000 round trips and a burst of 10,000 messages in order", async () => {
  await withListener(echoService(), {}, (listener) =>
    withTransport({}, async (transport) => {
      const received: number[] = [];
      await new Promise<void>((resolve) => {
        const stream = transport.stream(store(listener.address), "/test/Echo", {
          onMessage(message): void {
            received.push(message[0] ?? -1);
            if (received.length < 1000) stream.send(Uint8Array.of(received.length & 0xff));
            else stream.end();
          },
          onClose: () => resolve(),
        }, wireOptions());
        stream.send(Uint8Array.of(0));
      });
      assert.deepEqual(received, Array.from({ length: 1000 }, (_, index) => index & 0xff));

      const burst = collect(transport, store(listener.address), "/test/Echo");
      for (let index = 0; index < 10_000; index++) burst.stream.send(Uint8Array.from(uint32(index)));
      burst.stream.end();
      assert.equal((await burst.closed).code, GRPC.OK);
      assert.deepEqual(burst.messages.map((m) => new DataView(m.buffer).getUint32(0)), [
        ...Array(10_000).keys(),
      ]);
    }));
});

test("send() returns false under backpressure, and onDrain fires when the window opens", async () => {
  await using peer = await startPeer();
  await withTransport({ sendBufferBytes: MIB }, async (transport) => {
    const call = collect(transport, store(peer.address), "/test/Slow");
    await until(() => transport.stats().streams === 1, "the stream is open");
    let sent = 0;
    while (call.stream.send(new Uint8Array(64 * 1024))) {
      if (++sent > 100) assert.fail("send() never returned false");
    }
    assert.ok(sent * 64 * 1024 >= MIB - 64 * 1024, `only ${sent} messages were taken`);
    assert.equal(call.drains, 0);
    const [connection] = peer.connections;
    const { streamId } = await (connection ?? assert.fail()).next(FRAME.HEADERS);
    const windowIncrement = Uint8Array.from(uint32(16 * MIB));
    connection?.send(FRAME.WINDOW_UPDATE, 0, 0, windowIncrement);
    connection?.send(FRAME.WINDOW_UPDATE, 0, streamId, windowIncrement);
    await until(() => call.drains === 1, "onDrain after the peer read");
    assert.equal(call.stream.send(new Uint8Array(1)), true);
    call.stream.cancel(new Error("done"));
    await call.closed;
  });
});

test("send() applies backpressure before the connection is ready, and loses no message", async () => {
  await withListener(
    echoService(),
    {},
    (listener) =>
      withTransport({ sendBufferBytes: 1000 }, async (transport) => {
        const call = collect(transport, store(listener.address), "/test/Echo");
        assert.equal(call.stream.send(new Uint8Array(900)), true);
        assert.equal(call.stream.send(new Uint8Array(900)), false);
        await until(() => call.drains === 1, "onDrain once connected");
        call.stream.end();
        assert.equal((await call.closed).code, GRPC.OK);
        assert.deepEqual(call.messages.map((message) => message.length), [900, 900]);
        assert.equal(call.stream.send(new Uint8Array(1)), false);
      }),
  );
});

test("aborting a call rejects it with the signal's reason and cancels it on the server", async () => {
  const calls: ServerCall[] = [];
  await withListener(echoService(calls), {}, (listener) =>
    withTransport({}, async (transport) => {
      const reason = new Error("not needed any more");
      const abortedSignal = AbortSignal.abort(reason);
      await assert.rejects(
        transport.unary(
          store(listener.address),
          "/test/Hang",
          new Uint8Array(1),
          wireOptions(20_000, abortedSignal),
        ),
        (error) => error === reason,
      );
      const controller = new AbortController();
      const pending = transport.unary(
        store(listener.address),
        "/test/Hang",
        new Uint8Array(1),
        wireOptions(20_000, controller.signal),
      );
      await until(() => calls.length === 1, "the call arrived");
      controller.abort(reason);
      await assert.rejects(pending, (error) => error === reason);
      await until(() => calls[0]?.signal.aborted === true, "the server's call is aborted");
    }));
});

test("one signal aborts 200 concurrent calls", async () => {
  const calls: ServerCall[] = [];
  await withListener(echoService(calls), {}, (listener) =>
    withTransport({}, async (transport) => {
      const controller = new AbortController();
      const pending = Array.from({ length: 200 }, () =>
        transport.unary(
          store(listener.address),
          "/test/Hang",
          new Uint8Array(1),
          wireOptions(20_000, controller.signal),
        ));
      await until(() => calls.length === 200, "the calls arrived");
      controller.abort();
      const results = await Promise.allSettled(pending);
      assert.ok(
        results.every((result) => result.status === "rejected" && result.reason === controller.signal.reason),
      );
      await until(() => calls.every((call) => call.signal.aborted), "all server calls are aborted");
      await until(() => transport.stats().streams === 0, "the streams closed");
    }));
});

test("an expired deadline fails the call with timeout, and the server receives grpc-timeout", () =>
  withGrowingTimeout(200, async (timeoutMs) => {
    const calls: ServerCall[] = [];
    await withListener(echoService(calls), {}, (listener) =>
      withTransport({}, async (transport) => {
        const error = await failureOf(
          transport.unary(store(listener.address), "/test/Hang", new Uint8Array(1), wireOptions(timeoutMs)),
        );
        const { kind, code, origin, isMaybeExecuted } = error;
        assert.deepEqual({ kind, code, origin, isMaybeExecuted }, {
          kind: "timeout",
          code: GRPC.DEADLINE_EXCEEDED,
          origin: "caller",
          isMaybeExecuted: true,
        });
        const receivedMs = calls[0]?.timeoutMs ?? 0;
        assert.ok(receivedMs > 0 && receivedMs <= timeoutMs + 1, String(receivedMs));
        await until(() => calls[0]?.signal.aborted === true, "the server's call is aborted");
      }));
  }));

test("a call with an expired deadline is not sent, and fails asynchronously", async () => {
  const calls: ServerCall[] = [];
  await withListener(echoService(calls), {}, (listener) =>
    withTransport({}, async (transport) => {
      let isSynchronous = true;
      const status = await new Promise<{ code: number; isMaybeExecuted: boolean }>((resolve) => {
        const stream = transport.stream(store(listener.address), "/test/Echo", {
          onMessage: () => assert.fail(),
          onClose(closeStatus): void {
            assert.equal(isSynchronous, false);
            resolve(closeStatus);
          },
        }, wireOptions(0));
        stream.send(new Uint8Array(1));
        isSynchronous = false;
      });
      assert.equal(status.code, GRPC.DEADLINE_EXCEEDED);
      assert.equal(status.isMaybeExecuted, false);
      assert.equal(calls.length, 0);
    }));
});

test("cancel() closes the stream with the first cause and delivers no further message", async () => {
  await withListener(echoService(), {}, (listener) =>
    withTransport({}, async (transport) => {
      const call = collect(transport, store(listener.address), "/test/Echo");
      call.stream.send(new Uint8Array(10));
      await until(() => call.messages.length === 1, "the echo");
      call.stream.send(new Uint8Array(10));
      const cause = new Error("enough");
      call.stream.cancel(cause);
      call.stream.cancel(new Error("again"));
      const status = await call.closed;
      assert.equal(status.origin, "caller");
      assert.equal(status.cause, cause);
      await until(() => transport.stats().streams === 0, "the stream closed");
      assert.equal(call.messages.length, 1);
    }));
});

test("an oversized response fails with too-large, and the connection stays usable", async () => {
  await withListener(
    echoService(),
    {},
    (listener) =>
      withTransport({ maxMessageBytes: 1000 }, async (transport) => {
        const error = await failureOf(
          transport.unary(store(listener.address), "/test/Echo", new Uint8Array(1001), wireOptions()),
        );
        assert.equal(error.kind, "too-large");
        assert.equal(error.code, GRPC.RESOURCE_EXHAUSTED);
        const callOptions = { ...wireOptions(), maxMessageBytes: 10 };
        const perCallLimitError = failureOf(
          transport.unary(store(listener.address), "/test/Echo", new Uint8Array(11), callOptions),
        );
        assert.equal((await perCallLimitError).kind, "too-large");
        const maxSizeResponse = await transport.unary(
          store(listener.address),
          "/test/Echo",
          new Uint8Array(1000),
          wireOptions(),
        );
        assert.equal(maxSizeResponse.message.length, 1000);
        assert.equal(transport.stats().sockets, 1);
      }),
  );
});

test("a handler that throws fails only its call", async () => {
  await withListener(echoService(), {}, (listener) =>
    withTransport({}, async (transport) => {
      const handlerError = new Error("broken handler");
      const status = await new Promise<{ cause?: unknown }>((resolve) => {
        const stream = transport.stream(store(listener.address), "/test/Echo", {
          onMessage(): void {
            throw handlerError;
          },
          onClose: resolve,
        }, wireOptions());
        stream.send(new Uint8Array(1));
      });
      assert.equal(status.cause, handlerError);
      const response = await transport.unary(
        store(listener.address),
        "/test/Echo",
        Uint8Array.of(5),
        wireOptions(),
      );
      assert.deepEqual(response.message, Uint8Array.of(5));
    }));
});
