// SPDX-License-Identifier: Apache-2.0
// `tikv relay` and `webSocketDialer()`. Every address here belongs to a server that the test has started.

import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import net, { type AddressInfo, type Socket } from "node:net";
import { test } from "node:test";
import { RelayAllowList } from "../../cli/commands/relay.ts";
import { connect, type ConnectOptions } from "../../mod.ts";
import { nextTurn } from "../../src/async/time/clock.ts";
import { concatBytes } from "../../src/bytes/concat.ts";
import { Pd } from "../../src/pd/mod.ts";
import { ManualClock, Playground } from "../../src/playground/mod.ts";
import { type Duplex, streamTransport, webSocketDialer } from "../../src/rpc/edge/mod.ts";
import { parseAddress } from "../../src/rpc/http2/address.ts";
import { createTlsSource } from "../../src/rpc/http2/tls.ts";
import { listenRelay, type Relay, type RelayOptions } from "../../src/server/relay.ts";
import { type FramePart, OPCODE, WebSocketReader } from "../../src/server/websocket.ts";
import { startBrokenTlsServer, startTcpProxy } from "../helpers/network_faults.ts";
import { createAuthority } from "../helpers/certificates.ts";
import { temporaryFiles, tikv } from "../helpers/command_line.ts";
import { RELAY_TOKEN, startRelay } from "../helpers/relay.ts";
import { until } from "../helpers/until.ts";
import { failureOf, wireOptions } from "../helpers/wire.ts";

function viaRelay(url: string, token: string = RELAY_TOKEN): ConnectOptions {
  return { transport: streamTransport(webSocketDialer(url, { token })) };
}

/** Starts a TCP server that passes each socket to `serve`, which echoes by default. */
async function startServer(
  serve: (socket: Socket) => void = (socket) => void socket.pipe(socket),
): Promise<{ readonly address: string; readonly sockets: Socket[] } & AsyncDisposable> {
  const sockets: Socket[] = [];
  const server = net.createServer((socket) => {
    sockets.push(socket.on("error", () => {}));
    serve(socket);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    sockets,
    async [Symbol.asyncDispose](): Promise<void> {
      for (const socket of sockets) socket.destroy();
      await once(server.close(), "close");
    },
  };
}

/** A relay that allows one address. */
async function relayTo(
  address: string,
  options: Partial<RelayOptions> = {},
): Promise<Relay & AsyncDisposable> {
  const route: RelayOptions["route"] = (target) =>
    Promise.resolve(target === address ? parseAddress(target) : undefined);
  const relay = await listenRelay({ token: RELAY_TOKEN, route, ...options });
  return Object.assign(relay, { [Symbol.asyncDispose]: () => relay.close(0) });
}

interface Tunnel extends Disposable {
  /** Sends one byte and asserts that it is echoed. */
  echo(): Promise<void>;
  read(): Promise<unknown>;
}

async function dial(url: string, address: string): Promise<Tunnel> {
  const controller = new AbortController();
  const options = {
    ...parseAddress(address),
    protocol: "h2",
    tls: undefined,
    signal: controller.signal,
  } as const;
  const { readable, writable }: Duplex = await webSocketDialer(url, { token: RELAY_TOKEN })(address, options);
  const [reader, writer] = [readable.getReader(), writable.getWriter()];
  return {
    async echo(): Promise<void> {
      await writer.write(Uint8Array.of(7));
      assert.deepEqual((await reader.read()).value, Uint8Array.of(7));
    },
    read: () => reader.read(),
    [Symbol.dispose]: () => controller.abort(),
  };
}

/** A valid opening handshake, with some headers replaced or removed. */
function handshake(address: string, changes: Record<string, string | undefined> = {}): string {
  const headers = Object.entries({
    "Host": "relay",
    "Connection": "keep-alive, Upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==",
    "Sec-WebSocket-Protocol": `tikv-relay.v1, token.${RELAY_TOKEN}`,
    ...changes,
  }).flatMap(([name, value]) => value === undefined ? [] : `${name}: ${value}\r\n`);
  return `GET /?address=${address} HTTP/1.1\r\n${headers.join("")}\r\n`;
}

/** Opens a WebSocket on a raw socket, so that the test controls when it is read. */
async function rawDial(relay: Relay, address: string): Promise<Socket> {
  const socket = net.connect(parseAddress(relay.address)).on("error", () => {});
  socket.write(
    handshake(address),
  );
  const [response] = await once(socket, "data");
  // The example of RFC 6455 1.3.
  assert.match(String(response), /Accept: s3pPLMBiTxaQ9kYGzzhZRbK\+xOo=\r\n/);
  return socket.pause();
}

test("a client without certificates reaches a cluster with mTLS and microservices through the relay", async () => {
  const ca = createAuthority();
  const tls = { ca: ca.cert, ...ca.issue({ ips: ["127.0.0.1"] }) };
  await using cluster = await Playground.start({ stores: 3, dataMode: "txn", services: {}, ports: { tls } });
  await using file = await temporaryFiles();
  const files = Object.entries({ ca: ca.cert, ...ca.issue() });
  for (const [name, pem] of files) await writeFile(file(name), pem);
  const address = `https://${cluster.pdAddresses[0]?.replace(/.*\/\//, "")}`;
  await using relay = await startRelay(
    "--pd",
    address,
    ...files.flatMap(([name]) => [`--tls-${name}`, file(name)]),
  );
  await using client = await connect(address, { ...viaRelay(relay.url), dataMode: "txn" });
  const value = Uint8Array.from({ length: 1 << 20 }, (_, index) => index % 251);
  await client.transaction((txn) => txn.put("large", value));
  assert.deepEqual(await (await client.snapshot()).get("large"), value);
  assert.equal((await client.pd.hotRegions("read")).length, 1, "the HTTP API of PD");

  await assert.rejects(connect(address, { ...viaRelay(relay.url), tls: { ca: ca.cert } }), {
    kind: "unsupported",
    message: /give it the certificates/,
  });
  await assert.rejects(connect(address.replace("https://", ""), viaRelay(relay.url)), {
    kind: "tls",
    message: /use https:\/\/ addresses, and "tls" for its certificates unless a relay has them/,
  });
});

test("a request is reported as possibly executed if the relay's TLS connection fails after the handshake", async () => {
  await using server = await startBrokenTlsServer();
  await using relay = await relayTo(server.address, { tls: createTlsSource({ ca: server.ca }) });
  const transport = streamTransport(webSocketDialer(`ws://${relay.address}`, { token: RELAY_TOKEN }))();
  const call = transport.http?.(
    { address: server.address, kind: "pd" },
    { method: "POST", target: "/" },
    wireOptions(),
  );
  const { kind, isMaybeExecuted } = await failureOf(call ?? assert.fail());
  await transport.close();
  assert.deepEqual([server.requests, kind, isMaybeExecuted], [1, "connection", true]);
});

test("the relay rejects a wrong token and an address that PD does not list, without dialing", async () => {
  await using cluster = await Playground.start({ ports: {} });
  await using other = await startServer();
  await using relay = await startRelay("--pd", cluster.pdAddresses.join());
  await assert.rejects(connect(cluster.pdAddresses, viaRelay(relay.url, "not-the-token-of-the-relay")), {
    kind: "connection",
    message: /the token is wrong/,
  });
  await assert.rejects(connect(other.address, viaRelay(relay.url)), {
    message: /PD does not list this address/,
  });
  assert.equal(other.sockets.length, 0);
});

test("the relay's allowlist tracks store address changes, and includes seed addresses that PD does not list", async () => {
  await using cluster = await Playground.start({ ports: {} });
  await using pd = await Pd.connect(cluster.pdAddresses);
  await using balancer = await startServer();
  const options = { seeds: [balancer.address], isTls: false, addressMap: new Map(), warn: assert.fail };
  const routes = new RelayAllowList(pd, options);
  const [before = assert.fail()] = await pd.stores();
  assert.deepEqual(await routes.route(before.address), parseAddress(before.address));
  await cluster.readdressStore(before.id);
  const after = await pd.store(before.id) ?? assert.fail();
  assert.deepEqual(await routes.route(after.address), parseAddress(after.address));
  assert.equal(await routes.route(before.address), undefined);
  assert.deepEqual(await routes.route(balancer.address), parseAddress(balancer.address));
});

test("with PD behind a load balancer, a client connects right after the former leader has stopped", async () => {
  await using cluster = await Playground.start({ pdMembers: 3, ports: {} });
  await using pd = await Pd.connect(cluster.pdAddresses);
  const members = await pd.members();
  const [leader, next] = [true, false].map((expectLeader) =>
    members.find(({ isLeader }) => isLeader === expectLeader)
  );
  assert.ok(leader && next);
  const balancer = await startTcpProxy(new URL(next.clientUrls[0] ?? "").host);
  try {
    await using relay = await startRelay("--pd", balancer.address);
    await cluster.transferPdLeader(next.name);
    await cluster.stopPd(leader.name);
    await using client = await connect(balancer.address, viaRelay(relay.url));
    await client.raw.put("k", "v");
  } finally {
    await balancer.close();
  }
});

test("the relay logs a wrong token once per interval, without the token", async () => {
  const clock = new ManualClock();
  const warnings: string[] = [];
  await using server = await startServer();
  await using relay = await relayTo(server.address, { clock, warn: (text) => void warnings.push(text) });
  for (const ms of [0, 1_000, 60_000]) {
    await clock.advance(ms);
    await assert.rejects(
      connect(server.address, viaRelay(`ws://${relay.address}`, "not-the-token-of-the-relay")),
    );
  }
  assert.deepEqual(warnings, Array(2).fill("refused a connection from 127.0.0.1: the token is wrong"));
  await until(() => relay.connections === 0, "no tunnel is open");
});

test("the relay rejects a handshake that violates RFC 6455 with 426 and the supported WebSocket version", async () => {
  await using server = await startServer();
  await using relay = await relayTo(server.address);
  for (
    const changes of [
      { "Host": undefined },
      { "Connection": undefined },
      { "Connection": "close" },
      { "Sec-WebSocket-Key": "x" },
      { "Sec-WebSocket-Version": "8" },
    ]
  ) {
    const socket = net.connect(parseAddress(relay.address));
    socket.write(handshake(server.address, changes));
    const [response] = await once(socket, "data");
    socket.destroy();
    assert.match(
      String(response),
      /^HTTP\/1.1 426 .*\r\nSec-WebSocket-Version: 13\r\n/s,
      JSON.stringify(changes),
    );
  }
  assert.equal(server.sockets.length, 0);
});

test("on SIGTERM the relay rejects new connections, serves open ones, and exits after the last closes", async () => {
  await using cluster = await Playground.start({ ports: {} });
  const relay = await startRelay("--pd", cluster.pdAddresses.join(), "--drain-ms", "600000");
  const client = await connect(cluster.pdAddresses, viaRelay(relay.url));
  await client.raw.put("k", "before");
  const exited = relay.terminate();
  await nextTurn();
  await assert.rejects(connect(cluster.pdAddresses, viaRelay(relay.url)), { message: /relay at 127/ });
  await client.raw.put("k", "during");
  await client.close();
  assert.equal(await exited, 0);
});

test("a transaction that needs a new connection during the drain commits through the next relay", async () => {
  await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
  const route: RelayOptions["route"] = (address) => Promise.resolve(parseAddress(address));
  await using oldRelay = await relayTo("", { route });
  let isRejected = false;
  await using client = await connect(cluster.pdAddresses, {
    ...viaRelay(`ws://${oldRelay.address}`),
    observe: ({ type }) => void (isRejected ||= type === "retry"),
  });
  // The client is not connected to a store yet.
  const txn = await client.begin();
  await txn.put("k", "v");
  void oldRelay.close(600_000);
  const commitPromise = txn.commit();
  await until(() => isRejected, "the commit retries");
  await using next = await relayTo("", { route, port: parseAddress(oldRelay.address).port });
  await commitPromise;
  assert.ok(oldRelay.connections > 0 && next.connections > 0);
  assert.deepEqual(await (await client.snapshot()).get("k"), new TextEncoder().encode("v"));
  await client.close();
});

test("the relay enforces maxConnections, closes idle connections, and closes the remaining ones after the drain timeout", async () => {
  const clock = new ManualClock();
  await using server = await startServer();
  const relay = await relayTo(server.address, { clock, maxConnections: 2, idleMs: 1_000 });
  const url = `ws://${relay.address}`;
  using idleTunnel = await dial(url, server.address);
  using busyTunnel = await dial(url, server.address);
  await Promise.all([idleTunnel.echo(), busyTunnel.echo()]);
  await assert.rejects(async () => await (await dial(url, server.address)).read(), /limit of 2 connections/);
  await clock.advance(600);
  await busyTunnel.echo();
  await clock.advance(600);
  await assert.rejects(idleTunnel.read(), /idle for 1000 ms/);
  await busyTunnel.echo();
  const closed = relay.close(100);
  await clock.advance(100);
  await assert.rejects(busyTunnel.read(), /shutting down/);
  await closed;
  await until(() => server.sockets.every((socket) => socket.destroyed), "the server's connections close");
});

test("connections that send no handshake do not block other clients, and a plain HTTP request gets 426 with a hint", async () => {
  await using server = await startServer();
  await using relay = await relayTo(server.address, { maxConnections: 1 });
  const silentSocket = net.connect(parseAddress(relay.address)).on("error", () => {}).resume();
  const silentSocketClosed = once(silentSocket, "close");
  await once(silentSocket, "connect");
  using tunnel = await dial(`ws://${relay.address}`, server.address);
  await Promise.all([tunnel.echo(), silentSocketClosed]);
  const response = await fetch(`http://${relay.address}/`);
  assert.deepEqual([response.status, (await response.text()).includes("webSocketDialer")], [426, true]);
});

for (const stalled of ["client", "server"] as const) {
  test(`the relay applies backpressure while the ${stalled} does not read`, async () => {
    await using server = await startServer((socket) => socket.pause());
    await using relay = await relayTo(server.address);
    const client = await rawDial(relay, server.address);
    await until(() => server.sockets.length > 0, "the relay dials");
    const [upstream = assert.fail()] = server.sockets;
    const [from, to] = stalled === "client" ? [upstream, client] : [client, upstream];
    // One frame of 4 GiB with a zero mask.
    if (from === client) from.write(Uint8Array.of(0x82, 0xff, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0));
    const chunk = new Uint8Array(1 << 20);
    let sent = 0;
    for (let turns = 0; turns < 300; turns++) {
      if (!from.writableNeedDrain) {
        from.write(chunk);
        sent += chunk.length;
        turns = 0;
      }
      assert.ok(sent < 128 << 20, "more was taken than socket buffers hold");
      await nextTurn();
    }
    let received = 0;
    to.on("data", ({ length }: Uint8Array) => received += length).resume();
    await until(() => received >= sent, "everything arrives");
    client.destroy();
  });
}

test("WebSocket frames are unmasked at any chunk size, and text or unmasked frames are rejected", () => {
  const mask = [1, 2, 4, 8];
  const maskedFrame = (head: number[], payload: number[]): Uint8Array =>
    Uint8Array.of(...head, ...mask, ...payload.map((byte, index) => byte ^ (mask[index % 4] ?? 0)));
  const longPayload = Array.from({ length: 130 }, (_, index) => index);
  const bytes = concatBytes(
    maskedFrame([0x02, 0x83], [1, 2, 3]),
    maskedFrame([0x89, 0x82], [9, 9]),
    maskedFrame([0x80, 0xfe, 0, 130], longPayload),
  );
  for (let size = 1; size <= bytes.length; size++) {
    const reader = new WebSocketReader();
    const frameParts: FramePart[] = [];
    for (let offset = 0; offset < bytes.length; offset += size) {
      frameParts.push(...reader.read(bytes.subarray(offset, offset + size)));
    }
    const payloadsOf = (opcode: number): number[][] =>
      frameParts.filter((frame) => frame.opcode === opcode).map((frame) => [...frame.payload]);
    assert.deepEqual([payloadsOf(OPCODE.BINARY).flat(), payloadsOf(OPCODE.PING)], [
      [1, 2, 3, ...longPayload],
      [[9, 9]],
    ]);
  }
  for (const head of [[0x81, 0x80], [0x82, 0x00], [0x80, 0x80], [0xc2, 0x80], [0x09, 0x80], [0x89, 0xfe]]) {
    assert.throws(() => [...new WebSocketReader().read(Uint8Array.from(head))], /masked binary/);
  }
});

test("the relay requires a token, and webSocketDialer() requires a valid token and URL", async () => {
  await using cluster = await Playground.start({ ports: {} });
  const { code, err } = await tikv("relay", "--pd", cluster.pdAddresses.join(), "--port", "0");
  assert.deepEqual([code, /needs TIKV_RELAY_TOKEN/.test(err)], [2, true]);
  assert.throws(() => webSocketDialer("ws://127.0.0.1:4513", { token: "short" }), /16 to 512 characters/);
  for (const url of ["127.0.0.1:4513", "ws://127.0.0.1:4513/#fragment"]) {
    assert.throws(() => webSocketDialer(url, { token: RELAY_TOKEN }), /expected "ws:/);
  }
});
