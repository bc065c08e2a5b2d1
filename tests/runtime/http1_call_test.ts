// SPDX-License-Identifier: Apache-2.0
// The transport's HTTP/1.1 requests, as used for PD's HTTP API.

import assert from "node:assert/strict";
import net from "node:net";
import type { AddressInfo, Socket } from "node:net";
import { test } from "node:test";
import { Pd } from "../../src/pd/mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import type { RpcError } from "../../src/rpc/grpc_status.ts";
import type { TransportTlsOptions } from "../../src/rpc/http2/tls.ts";
import { closedAddress, startBrokenTlsServer } from "../helpers/network_faults.ts";
import { createAuthority } from "../helpers/certificates.ts";
import { usesEdgeTransport } from "../helpers/transports.ts";
import { failureOf, wireOptions, withTransport } from "../helpers/wire.ts";
import { withGrowingTimeout } from "../helpers/growing_timeout.ts";

const GET = { method: "GET", target: "/pd/api/v1/members?key=secret" };

/** Runs a server that writes `response` to each connection, or nothing if it is undefined. */
async function withPeer(
  response: string | undefined,
  work: (address: string) => Promise<void>,
  onRequest: (request: string) => void = () => {},
): Promise<void> {
  const sockets = new Set<Socket>();
  const server = net.createServer((socket) => {
    sockets.add(socket);
    socket.on("error", () => {});
    socket.once("data", (request) => {
      onRequest(String(request));
      if (response !== undefined) socket.end(response);
    });
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  try {
    await work(`127.0.0.1:${(server.address() as AddressInfo).port}`);
  } finally {
    for (const socket of sockets) socket.destroy();
    await new Promise((resolve) => server.close(resolve));
  }
}

async function requestError(
  address: string,
  { timeoutMs, ...options }: { tls?: TransportTlsOptions; maxMessageBytes?: number; timeoutMs?: number } = {},
): Promise<RpcError> {
  let failure: RpcError | undefined;
  await withTransport(options, async (transport) => {
    failure = await failureOf(
      transport.http?.({ address, kind: "pd" }, GET, wireOptions(timeoutMs)) ?? assert.fail(),
    );
  });
  return failure ?? assert.fail();
}

test("[PD-080] http() sends and receives large bodies over TCP", async () => {
  await using cluster = await Playground.start({ ports: {} });
  const pd = await Pd.connect(cluster.members()[0]?.url ?? "");
  const labels = Object.fromEntries(Array.from({ length: 20_000 }, (_, i) => [`label-${i}`, "ä".repeat(20)]));
  await pd.http("POST", "/pd/api/v1/store/1/label", { body: labels });
  const { store } = await pd.http("GET", "/pd/api/v1/store/1") as { store: { labels: object[] } };
  assert.deepEqual(store.labels.at(-1), { key: "label-19999", value: "ä".repeat(20) });
  await pd.close();
  await assert.rejects(pd.http("GET", "/pd/api/v1/stores"), { kind: "closed" });
});

test("[KV-002] [PD-080] http() uses the client's certificates", async () => {
  const ca = createAuthority();
  const server = ca.issue({ ips: ["127.0.0.1"] });
  const tls = { ca: ca.cert, ...ca.issue({ commonName: "client" }) };
  await using cluster = await Playground.start({ ports: { tls: { ...server, ca: ca.cert } } });
  const url = cluster.members()[0]?.url ?? "";
  const pd = await Pd.connect(url, { tls });
  assert.deepEqual(await pd.hotRegions("read"), []);
  await pd.close();
  const address = url.slice("https://".length);
  for (const invalidTls of [{ ca: ca.cert }, { ...tls, ca: createAuthority("Another CA").cert }]) {
    const { kind, isMaybeExecuted } = await requestError(address, { tls: invalidTls });
    // A dialer's errors are opaque to the edge transport.
    assert.deepEqual([kind, isMaybeExecuted], usesEdgeTransport ? ["connection", true] : ["tls", false]);
  }
});

test("[PD-080] the error for a missing or incomplete response reports whether the request may have been executed", () =>
  withGrowingTimeout(500, async (timeoutMs) => {
    await withPeer(undefined, async (address) => {
      const timeoutError = await requestError(address, { timeoutMs });
      assert.deepEqual([timeoutError.kind, timeoutError.isMaybeExecuted], ["timeout", true]);
      assert.equal(timeoutError.message.includes("secret"), false);
    });
    const dialError = await requestError(await closedAddress());
    assert.deepEqual([dialError.kind, dialError.isMaybeExecuted], ["connection", false]);
    for (const response of ["", "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n{}", "\0\0\0\0"]) {
      await withPeer(response, async (address) => {
        const truncationError = await requestError(address);
        assert.deepEqual(
          [truncationError.kind, truncationError.isMaybeExecuted],
          ["connection", true],
          response,
        );
      });
    }
  }));

test("[PD-080] a request is reported as possibly executed if TLS fails after the handshake", async () => {
  await using server = await startBrokenTlsServer();
  await withTransport({ tls: { ca: server.ca } }, async (transport) => {
    const call = transport.http?.({ address: server.address, kind: "pd" }, GET, wireOptions());
    const { kind, isMaybeExecuted } = await failureOf(call ?? assert.fail());
    assert.deepEqual([server.requests, kind, isMaybeExecuted], [1, "connection", true]);
  });
});

test("[PD-080] a request waiting for address resolution fails on timeout or when the transport closes", async () => {
  await withTransport({ resolve: () => new Promise(() => {}) }, async (transport) => {
    const endpoint = { address: "pd:2379", kind: "pd" } as const;
    const timeoutError = await failureOf(transport.http?.(endpoint, GET, wireOptions(10)) ?? assert.fail());
    assert.deepEqual([timeoutError.kind, timeoutError.isMaybeExecuted], ["timeout", false]);
    const pendingFailure = failureOf(transport.http?.(endpoint, GET, wireOptions()) ?? assert.fail());
    await transport.close();
    assert.equal((await pendingFailure).kind, "closed");
  });
});

test("[PD-080] a request carries its metadata and the Host header", async () => {
  let head = "";
  const onRequest = (text: string) => head += text;
  await withPeer("HTTP/1.1 204 No Content\r\n\r\n", (address) =>
    withTransport({}, async (transport) => {
      const options = { ...wireOptions(), metadata: { "x-caller-id": "me" } };
      const response = await transport.http?.({ address, kind: "pd" }, GET, options);
      assert.deepEqual(response, { status: 204, body: new Uint8Array(0) });
      const [first, ...lines] = head.toLowerCase().split("\r\n");
      assert.equal(first, `get ${GET.target} http/1.1`);
      for (const line of ["x-caller-id: me", `host: ${address}`]) assert.ok(lines.includes(line), head);
    }), onRequest);
});

test("[PD-080] an oversized response fails with too-large", async () => {
  await withPeer(`HTTP/1.1 200 OK\r\ncontent-length: 999\r\n\r\n${"x".repeat(999)}`, async (address) => {
    assert.equal((await requestError(address, { maxMessageBytes: 99 })).kind, "too-large");
  });
});
