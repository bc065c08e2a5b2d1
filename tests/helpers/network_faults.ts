// SPDX-License-Identifier: Apache-2.0

import net from "node:net";
import { once } from "node:events";
import tls from "node:tls";
import { createAuthority } from "./certificates.ts";
import { listenAndReserve } from "../../src/server/held_ports.ts";

/** A TCP proxy that injects network faults. */
export interface TcpProxy {
  readonly address: string;
  readonly accepted: number;
  /** Bytes from clients. */
  readonly sentBytes: number;
  /** Bytes from the target. */
  readonly receivedBytes: number;
  /** Makes the current connections half-open: they stay open but forward nothing. */
  freeze(): void;
  /** Ends the open connections with FIN. */
  fin(): void;
  /** Ends the open connections with RST. */
  rst(): void;
  close(): Promise<void>;
}

interface Pair {
  readonly client: net.Socket;
  readonly upstream: net.Socket;
  isFrozen: boolean;
}

/** Starts a proxy for `target` (`host:port`). `onClientData` receives the bytes that clients send. */
export async function startTcpProxy(
  target: string,
  onClientData?: (chunk: Uint8Array) => void,
): Promise<TcpProxy> {
  const [host, port] = target.split(":");
  const pairs: Set<Pair> = new Set();
  let accepted = 0;
  let [sentBytes, receivedBytes] = [0, 0];
  const server = net.createServer((client) => {
    accepted++;
    const upstream = net.connect({ host: host ?? "", port: Number(port) });
    const pair: Pair = { client, upstream, isFrozen: false };
    pairs.add(pair);
    client.setNoDelay(true);
    upstream.setNoDelay(true);
    if (onClientData !== undefined) client.on("data", onClientData);
    for (const [from, to] of [[client, upstream], [upstream, client]] as const) {
      from.on("data", (chunk: Uint8Array) => {
        if (from === client) sentBytes += chunk.length;
        else receivedBytes += chunk.length;
        if (!pair.isFrozen) to.write(chunk);
      });
      from.on("error", () => {});
      from.on("close", () => {
        if (!pair.isFrozen) to.destroy();
        if (client.destroyed && upstream.destroyed) pairs.delete(pair);
      });
    }
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return {
    address: `127.0.0.1:${(server.address() as net.AddressInfo).port}`,
    get sentBytes(): number {
      return sentBytes;
    },
    get receivedBytes(): number {
      return receivedBytes;
    },
    get accepted(): number {
      return accepted;
    },
    freeze(): void {
      for (const pair of pairs) pair.isFrozen = true;
    },
    fin(): void {
      for (const { client } of pairs) client.end();
    },
    rst(): void {
      for (const { client } of pairs) client.resetAndDestroy();
    },
    close(): Promise<void> {
      return new Promise((resolve) => {
        server.close(() => resolve());
        for (const { client, upstream } of pairs) {
          client.destroy();
          upstream.destroy();
        }
      });
    },
  };
}

/** A server that completes the TLS handshake, reads a request, and responds with an invalid TLS record. */
export interface BrokenTlsServer extends AsyncDisposable {
  readonly address: string;
  readonly ca: string;
  readonly requests: number;
}

/** The server supports a single connection. */
export async function startBrokenTlsServer(): Promise<BrokenTlsServer> {
  const ca = createAuthority();
  const sockets: net.Socket[] = [];
  const track = (socket: net.Socket): net.Socket => (sockets.push(socket), socket.on("error", () => {}));
  const portOf = (server: net.Server): number => (server.address() as net.AddressInfo).port;
  let requests = 0;
  const tlsServer = tls.createServer(ca.issue({ ips: ["127.0.0.1"] }), (socket) => {
    track(socket).once("data", () => {
      requests++;
      sockets[0]?.write("this is not a TLS record");
    });
  });
  // A TLS socket cannot write plain bytes, so a proxy does.
  const proxy = net.createServer((socket) => {
    track(socket).pipe(track(net.connect(portOf(tlsServer), "127.0.0.1"))).pipe(socket);
  });
  for (const server of [tlsServer, proxy]) await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    address: `127.0.0.1:${portOf(proxy)}`,
    ca: ca.cert,
    get requests(): number {
      return requests;
    },
    async [Symbol.asyncDispose](): Promise<void> {
      for (const socket of sockets) socket.destroy();
      for (const server of [tlsServer, proxy]) await once(server.close(), "close");
    },
  };
}

/** Returns a port with no listener, reserved for the lifetime of this process. */
export async function closedPort(): Promise<number> {
  const { listener } = await listenAndReserve((port) => Promise.resolve(port));
  return listener;
}

/** Returns `host:port` for a {@linkcode closedPort}. */
export async function closedAddress(): Promise<string> {
  return `127.0.0.1:${await closedPort()}`;
}
