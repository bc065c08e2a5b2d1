// SPDX-License-Identifier: Apache-2.0
// Non-gRPC and misbehaving peers: each call fails promptly with a typed error, and the transport stays
// usable.

import assert from "node:assert/strict";
import http from "node:http";
import net from "node:net";
import { test } from "node:test";
import { GRPC, type RpcError } from "../../src/rpc/grpc_status.ts";
import { FRAME, type PeerConnection, startPeer, uint32 } from "../helpers/h2_peer.ts";
import { until } from "../helpers/until.ts";
import {
  assertLost,
  echoService,
  failureOf,
  store,
  wireOptions,
  withListener,
  withTransport,
} from "../helpers/wire.ts";

const ONE = Uint8Array.of(1);

async function withServer(server: net.Server, body: (address: string) => Promise<void>): Promise<void> {
  const sockets: Set<net.Socket> = new Set();
  server.on("connection", (socket) => {
    sockets.add(socket);
    socket.on("error", () => {});
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", () => resolve()));
  try {
    await body(`127.0.0.1:${(server.address() as net.AddressInfo).port}`);
  } finally {
    const closed = new Promise<void>((resolve) => server.close(() => resolve()));
    for (const socket of sockets) socket.destroy();
    await closed;
  }
}

/** Returns the error of a call whose response is written by `respond`. */
async function errorOfResponse(respond: (peer: PeerConnection, streamId: number) => void): Promise<RpcError> {
  await using peer = await startPeer();
  let error: RpcError | undefined;
  await withTransport({}, async (transport) => {
    const call = failureOf(transport.unary(store(peer.address), "/test/A", ONE, wireOptions()));
    await until(() => peer.connections.length === 1, "the connection");
    const connection = peer.connections[0] ?? assert.fail();
    respond(connection, (await connection.next(FRAME.HEADERS)).streamId);
    error = await call;
    await until(() => transport.stats().streams === 0, "the stream closed");
  });
  return error ?? assert.fail();
}

const GRPC_HEADERS = { ":status": "200", "content-type": "application/grpc" };

test("a call to an HTTP/1 server fails with a protocol error that includes the status line", async () => {
  await withServer(
    http.createServer((_request, response) => response.end("hello")),
    (address) =>
      withTransport({}, async (transport) => {
        const error = await failureOf(transport.unary(store(address), "/test/A", ONE, wireOptions()));
        assert.equal(error.kind, "protocol");
        assert.equal(error.isMaybeExecuted, false);
        assert.match(error.message, /HTTP\/1\.1 400.*not a gRPC server/);
      }),
  );
});

test("a call to a non-HTTP server fails with a protocol error that includes the server's greeting", async () => {
  const server = net.createServer((socket) => socket.once("data", () => socket.write("220 mail ready\r\n")));
  await withServer(server, (address) =>
    withTransport({}, async (transport) => {
      const error = await failureOf(transport.unary(store(address), "/test/A", ONE, wireOptions()));
      assert.equal(error.kind, "protocol");
      assert.match(error.message, /"220 mail ready".*not a gRPC server/);
    }));
});

test("a binary non-HTTP/2 response fails with a protocol error that includes its first bytes in hex", async () => {
  const server = net.createServer((socket) =>
    socket.once("data", () => socket.write(Uint8Array.of(0xff, 0xfe, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9)))
  );
  await withServer(server, (address) =>
    withTransport({}, async (transport) => {
      const error = await failureOf(transport.unary(store(address), "/test/A", ONE, wireOptions()));
      assert.equal(error.kind, "protocol");
      assert.match(error.message, /ff fe 00 01/);
    }));
});

test("a response without grpc-status is a protocol error", async () => {
  const error = await errorOfResponse((peer, streamId) => {
    peer.headers(streamId, GRPC_HEADERS);
    peer.send(FRAME.DATA, 1, streamId, Uint8Array.of(0, 0, 0, 0, 1, 7));
  });
  assert.equal(error.kind, "protocol");
  assert.equal(error.isMaybeExecuted, true);
});

test("trailers without a gRPC status are a protocol error", async () => {
  const error = await errorOfResponse((peer, streamId) => {
    peer.headers(streamId, GRPC_HEADERS);
    peer.headers(streamId, { "x-other": "1" }, true);
  });
  assert.equal(error.kind, "protocol");
});

test("a headers-only response without grpc-status is a protocol error", async () => {
  const error = await errorOfResponse((peer, streamId) => peer.headers(streamId, GRPC_HEADERS, true));
  assert.equal(error.kind, "protocol");
});

test("a trailers-only response fails the call with its status", async () => {
  const error = await errorOfResponse((peer, streamId) =>
    peer.headers(streamId, { ...GRPC_HEADERS, "grpc-status": "8", "grpc-message": "too%20much" }, true)
  );
  const { kind, code, origin } = error;
  assert.deepEqual({ kind, code, origin }, {
    kind: "too-large",
    code: GRPC.RESOURCE_EXHAUSTED,
    origin: "peer",
  });
  assert.match(error.message, /too much/);
});

test("grpc-message keeps its leading and trailing spaces", async () => {
  // A Go server sends such a message if the last argument of its error is empty. Spaces are not
  // percent-encoded.
  const statusText = " invalid argument for barrierID: ";
  const trailers = { "grpc-status": "2", "grpc-message": statusText };
  const trailersOnlyError = await errorOfResponse((peer, streamId) =>
    peer.headers(streamId, { ...GRPC_HEADERS, ...trailers }, true)
  );
  const trailersError = await errorOfResponse((peer, streamId) => {
    peer.headers(streamId, GRPC_HEADERS);
    peer.headers(streamId, trailers, true);
  });
  for (const { message, code } of [trailersOnlyError, trailersError]) {
    assert.deepEqual([message.endsWith(`: ${statusText}`), code], [true, GRPC.UNKNOWN], message);
  }
});

for (
  const [status, code] of [["404", GRPC.UNIMPLEMENTED], ["503", GRPC.UNAVAILABLE], [
    "500",
    GRPC.UNKNOWN,
  ]] as const
) {
  test(`an HTML response with HTTP status ${status} is a protocol error with code ${code}`, async () => {
    const error = await errorOfResponse((peer, streamId) => {
      peer.headers(streamId, { ":status": status, "content-type": "text/html" });
      peer.send(FRAME.DATA, 1, streamId, new TextEncoder().encode("<html>"));
    });
    assert.equal(error.kind, "protocol");
    assert.equal(error.code, code);
    assert.match(error.message, new RegExp(`${status}.*text/html`));
  });
}

test("an unexpected compressed message is a protocol error", async () => {
  const error = await errorOfResponse((peer, streamId) => {
    peer.headers(streamId, GRPC_HEADERS);
    peer.send(FRAME.DATA, 0, streamId, Uint8Array.of(1, 0, 0, 0, 1, 7));
  });
  assert.equal(error.kind, "protocol");
  assert.match(error.message, /compressed/);
});

test("a truncated message is a protocol error, even with status OK", async () => {
  const error = await errorOfResponse((peer, streamId) => {
    peer.headers(streamId, GRPC_HEADERS);
    peer.send(FRAME.DATA, 0, streamId, Uint8Array.of(0, 0, 0, 0, 9, 7));
    peer.headers(streamId, { "grpc-status": "0" }, true);
  });
  assert.equal(error.kind, "protocol");
});

for (const [count, frames] of [[0, []], [2, [0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 5]]] as const) {
  test(`a unary response with ${count} messages is a protocol error`, async () => {
    const error = await errorOfResponse((peer, streamId) => {
      peer.headers(streamId, GRPC_HEADERS);
      peer.send(FRAME.DATA, 0, streamId, Uint8Array.from(frames));
      peer.headers(streamId, { "grpc-status": "0" }, true);
    });
    assert.equal(error.kind, "protocol");
    assert.match(error.message, new RegExp(`${count} messages`));
  });
}

test("an error status takes precedence over an earlier message", async () => {
  const error = await errorOfResponse((peer, streamId) => {
    peer.headers(streamId, GRPC_HEADERS);
    peer.send(FRAME.DATA, 0, streamId, Uint8Array.of(0, 0, 0, 0, 1, 5));
    peer.headers(streamId, { "grpc-status": "14", "grpc-message": "shutting down" }, true);
  });
  const { kind, code, origin } = error;
  assert.deepEqual({ kind, code, origin }, { kind: "connection", code: GRPC.UNAVAILABLE, origin: "peer" });
});

test("a status that arrives before the client half-closes closes the stream", async () => {
  await using peer = await startPeer();
  await withTransport({}, async (transport) => {
    const closed = new Promise<number>((resolve) => {
      const stream = transport.stream(store(peer.address), "/test/A", {
        onMessage(): void {},
        onClose: (status) => resolve(status.code),
      }, wireOptions());
      stream.send(ONE);
    });
    await until(() => peer.connections.length === 1, "the connection");
    const connection = peer.connections[0] ?? assert.fail();
    const { streamId } = await connection.next(FRAME.HEADERS);
    connection.headers(streamId, { ...GRPC_HEADERS, "grpc-status": "12" }, true);
    assert.equal(await closed, GRPC.UNIMPLEMENTED);
    await until(() => transport.stats().streams === 0, "the stream closed");
  });
});

test("an HTTP/2 violation during a call is reported as a lost connection", async () => {
  const error = await errorOfResponse((peer, streamId) => {
    // A zero WINDOW_UPDATE on the connection (RFC 9113 6.9), then DATA on an idle stream.
    peer.send(FRAME.WINDOW_UPDATE, 0, 0, Uint8Array.from(uint32(0)));
    peer.send(FRAME.DATA, 0, streamId + 100, ONE);
  });
  assertLost(error, true);
});

test("the transport stays usable after a protocol error", async () => {
  const peer = await startPeer((connection) => connection.socket.write("HTTP/1.0 500 no\r\n\r\n"));
  await withListener(echoService(), {}, (listener) =>
    withTransport({}, async (transport) => {
      assert.equal(
        (await failureOf(transport.unary(store(peer.address), "/test/A", ONE, wireOptions()))).kind,
        "protocol",
      );
      await peer.close();
      await transport.unary(store(listener.address), "/test/Echo", ONE, wireOptions());
    }));
});

test("onOutdated fires when the peer raises the initial window of an open stream (Bun workaround)", async () => {
  await using peer = await startPeer();
  await withTransport({}, async (transport) => {
    let outdatedCount = 0;
    const closed: unknown[] = [];
    const stream = transport.stream(store(peer.address), "/test/Hang", {
      onMessage: () => {},
      onOutdated: () => outdatedCount++,
      onClose: (status) => closed.push(status),
    }, wireOptions());
    await until(() => peer.connections.length === 1, "the connection");
    const connection = peer.connections[0] ?? assert.fail();
    await connection.next(FRAME.HEADERS);
    assert.equal(outdatedCount, 0);
    const INITIAL_WINDOW_SIZE = 4;
    connection.settings([INITIAL_WINDOW_SIZE, 200_000]);
    await until(() => outdatedCount === 1, "onOutdated fires");
    connection.settings([INITIAL_WINDOW_SIZE, 100_000]);
    connection.settings([INITIAL_WINDOW_SIZE, 300_000]);
    await until(() => outdatedCount === 2, "onOutdated fires again");
    stream.cancel(new Error("enough"));
    await until(() => closed.length === 1, "the stream closed");
  });
});

test("mayStall() is true only in Bun, and only if the peer's initial flow-control window is small or unknown", async () => {
  const INITIAL_WINDOW_SIZE = 4;
  const isBun = "Bun" in globalThis;
  // The initial windows of gRPC-Go and TiKV.
  for (const [windowBytes, mayStall] of [[65_535, isBun], [4_194_303, false]] as const) {
    await using peer = await startPeer((connection) =>
      connection.settings([INITIAL_WINDOW_SIZE, windowBytes])
    );
    await withTransport({}, async (transport) => {
      assert.equal(transport.mayStall?.(peer.address), isBun);
      await transport.connect(store(peer.address), wireOptions().deadline);
      let isOutdated = false;
      transport.stream(store(peer.address), "/test/Hang", {
        onMessage: () => {},
        onOutdated: () => isOutdated = true,
        onClose: () => {},
      }, wireOptions());
      // A later window increase does not change mayStall(), because the next connection would start with the
      // small window again.
      peer.connections[0]?.settings([INITIAL_WINDOW_SIZE, 16 * 1024 * 1024]);
      await until(() => isOutdated, "the window has grown");
      assert.equal(transport.mayStall?.(peer.address), mayStall);
    });
  }
});
