// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Clock, systemClock, systemEnvironment } from "../../src/async/time/clock.ts";
import { Deadline } from "../../src/async/time/deadline.ts";
import type { ClientEvent } from "../../src/observe/events.ts";
import { listenHttp2 } from "../../src/server/server.ts";
import type { ServerCall } from "../../src/rpc/server.ts";
import type { WireStatus } from "../../src/rpc/transport.ts";
import { usesConnectNode, usesEdgeTransport } from "../helpers/transports.ts";
import { FRAME, startPeer } from "../helpers/h2_peer.ts";
import { closedAddress, closedPort, startTcpProxy } from "../helpers/network_faults.ts";
import { until } from "../helpers/until.ts";
import {
  assertLost,
  collect,
  echoService,
  failureOf,
  store,
  wireOptions,
  withListener,
  withTransport,
} from "../helpers/wire.ts";
import { withGrowingTimeout } from "../helpers/growing_timeout.ts";

const MAX_CONCURRENT_STREAMS = 3;
const ONE = Uint8Array.of(1);

function deadlineOf(ms: number = 20_000): Deadline {
  return Deadline.after(systemClock, ms);
}

test("no stream opens before the peer's SETTINGS, and MAX_CONCURRENT_STREAMS applies from the start", async () => {
  await using peer = await startPeer(() => {});
  await withTransport({}, async (transport) => {
    const calls = [1, 2, 3].map(() => transport.unary(store(peer.address), "/test/A", ONE, wireOptions()));
    await until(() => peer.connections.length === 1, "the connection");
    const connection = peer.connections[0] ?? assert.fail();
    await connection.next(FRAME.SETTINGS);
    assert.deepEqual(connection.frames.filter((frame) => frame.type === FRAME.HEADERS), []);
    connection.settings([MAX_CONCURRENT_STREAMS, 1]);
    for (const _ of calls) {
      const { streamId } = await connection.next(FRAME.HEADERS);
      assert.deepEqual(connection.frames.filter((frame) => frame.type === FRAME.HEADERS), []);
      assert.equal(transport.stats().streams, 1);
      connection.respond(streamId, ONE);
    }
    await Promise.all(calls);
  });
});

// Node's server keeps counting the stream that connect-node opens first on a connection.
for (const isWarm of usesConnectNode ? [] : [true, false]) {
  test(`1000 concurrent calls succeed with a limit of 100 streams, on a ${isWarm ? "warm" : "cold"} connection`, async () => {
    await withListener(
      echoService(),
      { maxConcurrentStreams: 100 },
      (listener) =>
        withTransport({}, async (transport) => {
          const endpoint = store(listener.address);
          if (isWarm) await transport.connect(endpoint, deadlineOf());
          const calls = Array.from(
            { length: 1000 },
            (_, index) => transport.unary(endpoint, "/test/Echo", Uint8Array.of(index & 0xff), wireOptions()),
          );
          if (isWarm) {
            assert.equal(transport.stats().streams, 100);
            assert.equal(transport.stats().waitingCalls, 900);
          }
          const responses = await Promise.all(calls);
          assert.ok(responses.every((response, index) => response.message[0] === (index & 0xff)));
        }),
    );
  });
}

test("queued calls start when the peer raises MAX_CONCURRENT_STREAMS", async () => {
  await using peer = await startPeer((connection) => connection.settings([MAX_CONCURRENT_STREAMS, 0]));
  await withTransport({}, async (transport) => {
    const call = transport.unary(store(peer.address), "/test/A", ONE, wireOptions());
    await until(() => transport.stats().connections.ready === 1, "the connection is ready");
    assert.equal(transport.stats().waitingCalls, 1);
    const connection = peer.connections[0] ?? assert.fail();
    connection.settings([MAX_CONCURRENT_STREAMS, 10]);
    connection.respond((await connection.next(FRAME.HEADERS)).streamId, ONE);
    await call;
  });
});

test("calls beyond maxWaitingCalls fail as overloaded without being sent", async () => {
  await using peer = await startPeer(() => {});
  await withTransport({ maxWaitingCalls: 2 }, async (transport) => {
    const pendingCalls = [1, 2].map(() =>
      failureOf(transport.unary(store(peer.address), "/test/A", ONE, wireOptions()))
    );
    const error = await failureOf(transport.unary(store(peer.address), "/test/A", ONE, wireOptions()));
    assert.equal(error.kind, "overloaded");
    assert.equal(error.isMaybeExecuted, false);
    await transport.close();
    assert.deepEqual((await Promise.all(pendingCalls)).map((callError) => callError.kind), [
      "closed",
      "closed",
    ]);
  });
});

test("after GOAWAY, in-flight calls finish and new calls use a new connection", async () => {
  await using peer = await startPeer();
  await withTransport({}, async (transport) => {
    const endpoint = store(peer.address);
    const oldCall = transport.unary(endpoint, "/test/A", ONE, wireOptions());
    await until(() => peer.connections.length === 1, "the connection");
    const first = peer.connections[0] ?? assert.fail();
    const { streamId } = await first.next(FRAME.HEADERS);
    first.goaway(0x7fffffff);
    first.goaway(streamId);
    await until(() => transport.stats().connections.draining === 1, "draining");
    const next = transport.unary(endpoint, "/test/A", ONE, wireOptions());
    await until(() => peer.connections.length === 2, "the second connection");
    const second = peer.connections[1] ?? assert.fail();
    second.respond((await second.next(FRAME.HEADERS)).streamId, Uint8Array.of(2));
    assert.deepEqual((await next).message, Uint8Array.of(2));
    first.respond(streamId, Uint8Array.of(1));
    assert.deepEqual((await oldCall).message, Uint8Array.of(1));
    await until(() => first.isClosed && transport.stats().sockets === 1, "the old connection closed");
  });
});

test("calls above a GOAWAY's last stream ID fail as not executed", async () => {
  await using peer = await startPeer();
  await withTransport({}, async (transport) => {
    const calls = [1, 2].map(() => transport.unary(store(peer.address), "/test/A", ONE, wireOptions()));
    await until(() => peer.connections.length === 1, "the connection");
    const connection = peer.connections[0] ?? assert.fail();
    const first = await connection.next(FRAME.HEADERS);
    await connection.next(FRAME.HEADERS);
    connection.goaway(first.streamId);
    assertLost(await failureOf(calls[1] ?? assert.fail()), false);
    connection.respond(first.streamId, ONE);
    await calls[0];
  });
});

test("a GOAWAY with an error fails all calls, and reports calls up to its last stream ID as possibly executed", async () => {
  await using peer = await startPeer();
  await withTransport({}, async (transport) => {
    const calls = [1, 2].map(() =>
      failureOf(transport.unary(store(peer.address), "/test/A", ONE, wireOptions()))
    );
    await until(() => peer.connections.length === 1, "the connection");
    const connection = peer.connections[0] ?? assert.fail();
    const first = await connection.next(FRAME.HEADERS);
    await connection.next(FRAME.HEADERS);
    connection.goaway(first.streamId, 11);
    connection.socket.end();
    const [acceptedCallError, refusedCallError] = await Promise.all(calls);
    assertLost(acceptedCallError ?? assert.fail(), true);
    assertLost(refusedCallError ?? assert.fail(), false);
  });
});

test("a stream reset with REFUSED_STREAM fails as not executed, and with any other code as possibly executed", async () => {
  await using peer = await startPeer();
  await withTransport({}, async (transport) => {
    for (const [code, isMaybeExecuted] of [[7, false], [8, true], [2, true], [11, true]] as const) {
      const call = failureOf(transport.unary(store(peer.address), "/test/A", ONE, wireOptions()));
      await until(() => peer.connections.length === 1, "the connection");
      const connection = peer.connections[0] ?? assert.fail();
      connection.reset((await connection.next(FRAME.HEADERS)).streamId, code);
      assertLost(await call, isMaybeExecuted);
    }
    assert.equal(peer.connections.length, 1);
  });
});

for (const rejectionFrame of ["REFUSED_STREAM", "GOAWAY"] as const) {
  test(`a call that received headers is reported as possibly executed, even if ${rejectionFrame} follows`, async () => {
    await using peer = await startPeer();
    await withTransport({}, async (transport) => {
      const closed = Promise.withResolvers<WireStatus>();
      const responded = Promise.withResolvers<unknown>();
      const handlers = { onHeaders: responded.resolve, onMessage: () => {}, onClose: closed.resolve };
      transport.stream(store(peer.address), "/test/A", handlers, wireOptions()).send(ONE);
      await until(() => peer.connections.length === 1, "the connection");
      const connection = peer.connections[0] ?? assert.fail();
      const { streamId } = await connection.next(FRAME.HEADERS);
      connection.headers(streamId, { ":status": "200", "content-type": "application/grpc" });
      await responded.promise;
      if (rejectionFrame === "GOAWAY") connection.goaway(0);
      else connection.reset(streamId, 7);
      connection.socket.end();
      assert.equal((await closed.promise).isMaybeExecuted, true);
    });
  });
}

for (const closeMethod of ["fin", "rst"] as const) {
  test(`a connection closed by ${closeMethod} fails unary and streaming calls alike, and the next call reconnects`, async () => {
    const calls: ServerCall[] = [];
    await withListener(echoService(calls), {}, async (listener) => {
      const proxy = await startTcpProxy(listener.address);
      await withTransport({}, async (transport) => {
        const endpoint = store(proxy.address);
        const unary = failureOf(transport.unary(endpoint, "/test/Hang", ONE, wireOptions()));
        const stream = collect(transport, endpoint, "/test/Echo");
        stream.stream.send(ONE);
        await until(() => calls.length === 2 && stream.messages.length === 1, "the calls arrived");
        proxy[closeMethod]();
        const error = await unary;
        assertLost(error, true);
        const status = await stream.closed;
        assert.equal(status.origin, "transport");
        assert.equal(status.isMaybeExecuted, true);
        assert.deepEqual(error.connection, status.connection);
        await transport.unary(endpoint, "/test/Echo", ONE, wireOptions());
        assert.equal(proxy.accepted, 2);
      });
      await proxy.close();
    });
  });
}

test("a peer that closes right after accepting fails the calls without crashing the process", async () => {
  await using peer = await startPeer((connection) => connection.socket.destroy());
  await withTransport({}, async (transport) => {
    for (let attempt = 0; attempt < 5; attempt++) {
      assertLost(await failureOf(transport.unary(store(peer.address), "/test/A", ONE, wireOptions())), false);
    }
    const stream = collect(transport, store(peer.address), "/test/A");
    assert.equal((await stream.closed).origin, "transport");
  });
});

test("[RPC-004] [CFG-002] a keepalive ping detects a half-open connection while calls are in flight", () =>
  withGrowingTimeout(100, async (timeoutMs) => {
    const calls: ServerCall[] = [];
    await withListener(echoService(calls), {}, async (listener) => {
      const proxy = await startTcpProxy(listener.address);
      await withTransport({ pingIntervalMs: 50, pingTimeoutMs: timeoutMs }, async (transport) => {
        const endpoint = store(proxy.address);
        const call = failureOf(transport.unary(endpoint, "/test/Hang", ONE, wireOptions()));
        await until(() => calls.length === 1, "the call arrived");
        proxy.freeze();
        assertLost(await call, true);
        await transport.unary(endpoint, "/test/Echo", ONE, wireOptions());
        assert.equal(proxy.accepted, 2);
      }).finally(() => proxy.close());
    });
  }));

test("calls to a slow peer stay open while it acknowledges pings", async () => {
  await using peer = await startPeer();
  await withTransport({ pingIntervalMs: 20, pingTimeoutMs: 60_000 }, async (transport) => {
    const call = transport.unary(store(peer.address), "/test/A", ONE, wireOptions());
    await until(() => peer.connections.length === 1, "the connection");
    const connection = peer.connections[0] ?? assert.fail();
    const { streamId } = await connection.next(FRAME.HEADERS);
    for (let pings = 0; pings < 3; pings++) await connection.next(FRAME.PING);
    connection.respond(streamId, ONE);
    await call;
  });
});

test("[RPC-004] [CFG-002] PD is pinged less often than stores, because it closes connections that ping too often", async () => {
  const [pd, tikv] = [await startPeer(), await startPeer()];
  try {
    await withTransport({ pingIntervalMs: 20 }, async (transport) => {
      const calls = [{ address: pd.address, kind: "pd" as const }, store(tikv.address)].map((endpoint) =>
        failureOf(transport.unary(endpoint, "/test/A", ONE, wireOptions()))
      );
      await until(() => pd.connections.length + tikv.connections.length === 2, "both connections");
      const [pdConnection = assert.fail(), storeConnection = assert.fail()] = [
        ...pd.connections,
        ...tikv.connections,
      ];
      await pdConnection.next(FRAME.HEADERS);
      for (let pings = 0; pings < 4; pings++) await storeConnection.next(FRAME.PING);
      assert.deepEqual(pdConnection.frames.filter((frame) => frame.type === FRAME.PING), []);
      await transport.close();
      await Promise.all(calls);
    });
  } finally {
    await Promise.all([pd.close(), tikv.close()]);
  }
});

test("an idle connection is pinged before reuse, and the call reconnects if it is dead", () =>
  withGrowingTimeout(200, async (timeoutMs) => {
    await withListener(echoService(), {}, async (listener) => {
      const proxy = await startTcpProxy(listener.address);
      await withTransport({ pingIntervalMs: 30, pingTimeoutMs: timeoutMs }, async (transport) => {
        const endpoint = store(proxy.address);
        await transport.unary(endpoint, "/test/Echo", ONE, wireOptions());
        await until(() => transport.stats().streams === 0, "idle");
        const idleSince = performance.now();
        await until(() => performance.now() - idleSince > 40, "idle for longer than the ping interval");
        await transport.unary(endpoint, "/test/Echo", ONE, wireOptions());
        assert.equal(proxy.accepted, 1);
        const silentSince = performance.now();
        await until(() => performance.now() - silentSince > 40, "idle again");
        proxy.freeze();
        const call = transport.unary(endpoint, "/test/Echo", Uint8Array.of(9), wireOptions());
        assert.equal(transport.stats().waitingCalls, usesConnectNode ? 0 : 1);
        assert.deepEqual((await call).message, Uint8Array.of(9));
        assert.equal(proxy.accepted, 2);
      }).finally(() => proxy.close());
    });
  }));

test("no pings are sent on an idle connection", async () => {
  await using peer = await startPeer();
  await withTransport({ pingIntervalMs: 10, idleCloseMs: 200 }, async (transport) => {
    await transport.connect(store(peer.address), deadlineOf());
    const connection = peer.connections[0] ?? assert.fail();
    await until(() => connection.isClosed, "the idle close");
    assert.deepEqual(connection.frames.filter((frame) => frame.type === FRAME.PING), []);
  });
});

test("[RPC-008] [RPC-007] [OBS-020] [OBS-024] [OBS-031] an idle connection closes after idleCloseMs, and the next call reconnects", async () => {
  const events: ClientEvent[] = [];
  await withListener(
    echoService(),
    {},
    (listener) =>
      withTransport({ idleCloseMs: 40, observer: (event) => events.push(event) }, async (transport) => {
        const endpoint = store(listener.address);
        const openCall = collect(transport, endpoint, "/test/Echo");
        openCall.stream.send(ONE);
        await until(() => openCall.messages.length === 1, "the echo");
        const startTime = performance.now();
        await until(() => performance.now() - startTime > 90, "longer than the idle time, with a call open");
        assert.equal(transport.stats().connections.ready, 1);
        openCall.stream.end();
        await openCall.closed;
        await until(() => transport.stats().sockets === 0, "the idle close");
        await transport.unary(endpoint, "/test/Echo", ONE, wireOptions());
        assert.deepEqual(events.map((event) => event.type === "connection" ? event.state : event.type), [
          "connecting",
          "ready",
          "draining",
          "closed",
          "connecting",
          "ready",
        ]);
      }),
  );
  // Neither an idle close nor `close()` is an error.
  assert.deepEqual(events.filter((event) => event.type === "connection" && event.isError), []);
});

test("[RPC-002] [CFG-001] [PD-005] each lane (connection pool slot) of an address opens a separate connection on its first call", async () => {
  await withListener(echoService(), {}, async (listener) => {
    const proxy = await startTcpProxy(listener.address);
    await withTransport({}, async (transport) => {
      const lanes = [0, 1, 2, 3].map((lane) => store(proxy.address, lane));
      await transport.unary(lanes[2] ?? assert.fail(), "/test/Echo", ONE, wireOptions());
      assert.equal(proxy.accepted, 1);
      for (let round = 0; round < 3; round++) {
        await Promise.all(lanes.map((lane) => transport.unary(lane, "/test/Echo", ONE, wireOptions())));
      }
      assert.equal(proxy.accepted, 4);
      assert.equal(transport.stats().connections.ready, 4);
    });
    await proxy.close();
  });
});

test("[RPC-003] closeAddress() with a connection version closes connections up to that version and keeps newer ones", async () => {
  const calls: ServerCall[] = [];
  await withListener(echoService(calls), {}, (listener) =>
    withTransport({}, async (transport) => {
      const endpoint = store(listener.address);
      const first = failureOf(transport.unary(endpoint, "/test/Hang", ONE, wireOptions()));
      await until(() => calls.length === 1, "the call arrived");
      transport.closeAddress(listener.address);
      const oldResponse = await first;
      assertLost(oldResponse, true);
      const second = transport.unary(endpoint, "/test/Hang", ONE, wireOptions());
      await until(() => calls.length === 2, "the second call arrived");
      transport.closeAddress(listener.address, oldResponse.connection?.version);
      assert.equal(transport.stats().streams, 1);
      transport.closeAddress(await closedAddress(), undefined);
      const callError = failureOf(second);
      transport.closeAddress(listener.address, (oldResponse.connection?.version ?? 0) + 1);
      assertLost(await callError, true);
    }));
});

test("concurrent calls share one dial, and all fail if the dial fails", async () => {
  await using peer = await startPeer(() => {});
  await withTransport({}, async (transport) => {
    const calls = Array.from(
      { length: 10_000 },
      () => failureOf(transport.unary(store(peer.address), "/test/A", ONE, wireOptions())),
    );
    await until(() => peer.connections.length === 1, "the connection");
    assert.equal(transport.stats().waitingCalls, 10_000);
    peer.connections[0]?.socket.destroy();
    const errors = await Promise.all(calls);
    for (const error of errors) assertLost(error, false);
    // `node:http2` hides the peer's first bytes, so a second connection probes its protocol.
    assert.equal(peer.connections.length, usesEdgeTransport ? 1 : 2);
  });
});

test("[RPC-004] [PD-005] a failed dial is retried once immediately, then calls fail fast during the backoff", async () => {
  const events: ClientEvent[] = [];
  const address = await closedAddress();
  // Freeze `now()` so that a slow machine cannot outlast the backoff. Timers stay real.
  let now = 0;
  const clock: Clock = {
    now: () => now,
    wallNow: () => systemClock.wallNow(),
    timer: (ms, callback, options) => systemClock.timer(ms, callback, options),
  };
  const environment = { ...systemEnvironment, clock };
  await withTransport({ environment, observer: (event) => events.push(event) }, async (transport) => {
    const dials = (): number =>
      events.filter((event) => event.type === "connection" && event.state === "connecting").length;
    const call = () => failureOf(transport.unary(store(address), "/test/A", ONE, wireOptions()));
    assertLost(await call(), false);
    assertLost(await call(), false);
    assert.equal(dials(), 2);
    const errors = await Promise.all(Array.from({ length: 100 }, call));
    for (const error of errors) assertLost(error, false);
    assert.equal(dials(), 2);
    now += 200;
    assertLost(await call(), false);
    assert.equal(dials(), 3);
  });
});

test("[RPC-004] a dial fails after connectTimeoutMs if the peer sends no SETTINGS", () =>
  withGrowingTimeout(100, async (timeoutMs) => {
    await using peer = await startPeer(() => {});
    await withTransport({ connectTimeoutMs: timeoutMs }, async (transport) => {
      const error = await failureOf(transport.unary(store(peer.address), "/test/A", ONE, wireOptions()));
      assertLost(error, false);
      assert.ok(error.message.includes("SETTINGS"), error.message);
    });
  }));

test("a deadline or abort ends the wait for a connection without canceling the dial", async () => {
  await using peer = await startPeer(() => {});
  await withTransport({}, async (transport) => {
    const endpoint = store(peer.address);
    const timeoutError = await failureOf(transport.unary(endpoint, "/test/A", ONE, wireOptions(30)));
    assert.equal(timeoutError.kind, "timeout");
    assert.equal(timeoutError.isMaybeExecuted, false);
    const controller = new AbortController();
    const aborted = transport.unary(endpoint, "/test/A", ONE, wireOptions(20_000, controller.signal));
    const connectPromise = transport.connect(
      endpoint,
      Deadline.after(systemClock, 20_000, controller.signal),
    );
    controller.abort();
    await assert.rejects(aborted, (error) => error === controller.signal.reason);
    await assert.rejects(connectPromise, (error) => error === controller.signal.reason);
    assert.equal(transport.stats().waitingCalls, 0);
    assert.equal(transport.stats().connections.connecting, 1);
  });
});

test("connect() resolves once the connection is ready, and rejects if the dial fails", async () => {
  const listener = await listenHttp2(echoService(), { port: await closedPort() });
  await withTransport({}, async (transport) => {
    await transport.connect(store(listener.address), deadlineOf());
    assert.equal(transport.stats().connections.ready, 1);
    await listener.close();
    await until(() => transport.stats().sockets === 0, "the connection is gone");
    assertLost(await failureOf(transport.connect(store(listener.address), deadlineOf())), false);
  });
});

test("resolve() runs for each dial, and its error fails the call", async () => {
  await withListener(echoService(), {}, (listener) => {
    const port = Number(listener.address.split(":")[1]);
    const resolved: string[] = [];
    const calls: ServerCall[] = [];
    return withTransport({
      resolve: async (address, { kind }) => {
        resolved.push(`${kind} ${address}`);
        if (address === "gone:1") throw new Error("no such store");
        return await Promise.resolve({ host: "127.0.0.1", port });
      },
    }, async (transport) => {
      await transport.unary(store("tikv-0:20160"), "/test/Echo", ONE, wireOptions());
      transport.closeAddress("tikv-0:20160");
      await transport.unary({ address: "tikv-0:20160", kind: "pd" }, "/test/Echo", ONE, wireOptions());
      assert.deepEqual(resolved, ["store tikv-0:20160", "pd tikv-0:20160"]);
      assertLost(await failureOf(transport.unary(store("gone:1"), "/test/Echo", ONE, wireOptions())), false);
      assert.equal(calls.length, 0);
    });
  });
});

test("[RPC-036] close() fails in-flight, queued and subsequent calls with a closed error", async () => {
  const calls: ServerCall[] = [];
  await withListener(echoService(calls), {}, (listener) =>
    withTransport({}, async (transport) => {
      const silentPeer = await startPeer(() => {});
      const inFlight = failureOf(transport.unary(store(listener.address), "/test/Hang", ONE, wireOptions()));
      const pendingCall = failureOf(
        transport.unary(store(silentPeer.address), "/test/A", ONE, wireOptions()),
      );
      const stream = collect(transport, store(listener.address), "/test/Hang");
      await until(() => calls.length === 2, "the calls arrived");
      await Promise.all([transport.close(), transport.close()]);
      assert.deepEqual(
        [await inFlight, await pendingCall].map(({ kind, isMaybeExecuted }) => ({ kind, isMaybeExecuted })),
        [{ kind: "closed", isMaybeExecuted: true }, { kind: "closed", isMaybeExecuted: false }],
      );
      assert.equal((await stream.closed).origin, "transport");
      const afterCloseError = await failureOf(
        transport.unary(store(listener.address), "/test/Echo", ONE, wireOptions()),
      );
      assert.equal(afterCloseError.kind, "closed");
      await assert.rejects(transport.connect(store(listener.address), deadlineOf()), { kind: "closed" });
      await silentPeer.close();
    }));
});
