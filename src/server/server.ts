// SPDX-License-Identifier: Apache-2.0
// The server half over sockets: raw gRPC framing on node:http2, for clients in other processes and
// other languages.

import http2 from "node:http2";
import type { Http2Server, ServerOptions } from "node:http2";
import net from "node:net";
import type { AddressInfo, Server, Socket } from "node:net";
import tls from "node:tls";
import type { TlsOptions } from "node:tls";
import type { Clock } from "../async/time/clock.ts";
import { systemClock } from "../async/time/clock.ts";
import type { Listener, Service } from "../rpc/server.ts";
import { guardAgainstGoaway } from "../rpc/http2/goaway_guard.ts";
import { codeOf } from "../rpc/http2/connection_lost.ts";
import { http1Acceptor, servePlainStream } from "./http1_server.ts";
import { serveStream } from "./server_call.ts";
import type { ServePlan } from "./server_call.ts";
import type { TlsMaterial } from "../rpc/http2/tls.ts";
import { readTlsMaterial } from "../rpc/http2/tls.ts";

/** Certificates of a server. */
export interface ListenTlsOptions extends Pick<TlsMaterial, "ca" | "cert" | "key"> {
  /** Refuses clients without a certificate that `ca` issued. */
  readonly requireClientCertificate?: boolean | undefined;
}

/** Options of {@linkcode listenHttp2}. */
export interface ListenOptions {
  /** @default {"127.0.0.1"} */
  readonly host?: string | undefined;
  /** 0 takes a free one.
   * @default {0} */
  readonly port?: number | undefined;
  readonly tls?: ListenTlsOptions | undefined;
  /** Streams of one connection. As the default of TiKV.
   * @default {1024} */
  readonly maxConcurrentStreams?: number | undefined;
  /** @default {268435456} */
  readonly maxMessageBytes?: number | undefined;
  readonly clock?: Clock | undefined;
  /** Takes plain HTTP requests on the same port, as PD does.
   * @default {false} */
  readonly takesHttp1?: boolean | undefined;
}

/** Serves gRPC over HTTP/2; resolves when the port is bound. */
export async function listenHttp2(service: Service, options: ListenOptions = {}): Promise<Listener> {
  const host = options.host ?? "127.0.0.1";
  const port = options.port ?? 0;
  const sockets: Set<Socket> = new Set();
  const { server, front } = options.takesHttp1 === true
    ? createMixedServer(options, http1Acceptor(() => plan))
    : createServer(options);
  const keep = (socket: Socket): void => {
    sockets.add(socket);
    socket.setNoDelay(true);
    // A peer that goes away in the middle is its own business; the streams hear of it.
    socket.on("error", () => {});
    socket.once("close", () => sockets.delete(socket));
  };
  front.on("connection", keep);
  server.on("sessionError", () => {});
  server.on("session", (session) => guardAgainstGoaway(session.on("error", () => {})));
  await bind(front, host, port);
  const address = addressOf(front.address() as AddressInfo);
  const plan: ServePlan = {
    service,
    localAddress: address,
    clock: options.clock ?? systemClock,
    maxMessageBytes: options.maxMessageBytes ?? 256 * 1024 * 1024,
    servePlain: options.takesHttp1 === true ? servePlainStream : undefined,
  };
  server.on("stream", (stream, headers) => serveStream(plan, stream, headers));
  const disconnectAll = (): void => {
    for (const socket of [...sockets]) socket.destroy();
  };
  let closing: Promise<void> | undefined;
  return {
    address,
    disconnectAll,
    close(): Promise<void> {
      closing ??= new Promise((resolve) => {
        front.close(() => resolve());
        disconnectAll();
      });
      return closing;
    },
  };
}

/** The server that speaks HTTP/2, and the one that listens. */
export interface Servers {
  readonly server: Http2Server;
  readonly front: Server;
}

function createServer(options: ListenOptions): Servers {
  const server = options.tls === undefined
    ? http2.createServer(settingsOf(options))
    : http2.createSecureServer({ ...settingsOf(options), allowHTTP1: false, ...tlsOptionsOf(options.tls) });
  return { server, front: server };
}

/**
 * A server that looks at what a client speaks, and hands its socket on: with TLS it is agreed upon, and without
 * it HTTP/2 begins with a word that is no method.
 */
export function createMixedServer(options: ListenOptions, acceptHttp1: (socket: Socket) => void): Servers {
  const server = http2.createServer(settingsOf(options));
  const accept = (socket: Socket, isHttp2: boolean): void => {
    if (isHttp2) server.emit("connection", socket);
    else acceptHttp1(socket);
  };
  if (options.tls !== undefined) {
    const front = tls.createServer(
      { ...tlsOptionsOf(options.tls), ALPNProtocols: ["h2", "http/1.1"] },
      (socket) => accept(socket, socket.alpnProtocol === "h2"),
    );
    front.on("tlsClientError", () => {});
    return { server, front };
  }
  const front = net.createServer((socket) => {
    // Not "data", after which Node hands the rest of the bytes on before these.
    socket.once("readable", () => {
      const first: Uint8Array | null = socket.read();
      if (first === null) return void socket.destroy();
      socket.unshift(first);
      accept(socket, PREFACE.every((byte, i) => first[i] === undefined || first[i] === byte));
    });
  });
  return { server, front };
}

function settingsOf(options: ListenOptions): ServerOptions {
  return {
    settings: {
      maxConcurrentStreams: options.maxConcurrentStreams ?? 1024,
      initialWindowSize: STREAM_WINDOW_BYTES,
    },
    maxSessionMemory: SESSION_MEMORY_MB,
    // Clients that cancel many calls are no attackers here.
    streamResetBurst: 1_000_000,
    streamResetRate: 1_000_000,
  };
}

function tlsOptionsOf(options: ListenTlsOptions): TlsOptions {
  const { ca, cert, key } = readTlsMaterial(options);
  return {
    ...(ca === undefined ? {} : { ca }),
    ...(cert === undefined ? {} : { cert }),
    ...(key === undefined ? {} : { key }),
    requestCert: options.requireClientCertificate === true,
    rejectUnauthorized: options.requireClientCertificate === true,
  };
}

/** Resolves when the server listens. */
export function bind(server: Server, host: string, port: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const failed = (error: Error): void => {
      const why = codeOf(error) === "EADDRINUSE" ? "the port is in use" : error.message;
      reject(new Error(`Cannot listen on ${host}:${port}: ${why}`, { cause: error }));
    };
    server.once("error", failed);
    server.listen({ host, port }, () => {
      server.off("error", failed);
      server.on("error", () => {});
      resolve();
    });
  });
}

/** An address as `host:port`. */
export function addressOf({ address, port, family }: AddressInfo): string {
  return String(family).endsWith("6") ? `[${address}]:${port}` : `${address}:${port}`;
}

/** That of the connection stays as it is, which is enough on one machine. */
const STREAM_WINDOW_BYTES = 1 << 20;

/** In MB; the default of 10 resets streams with ENHANCE_YOUR_CALM under load. */
const SESSION_MEMORY_MB = 4096;

/** How a client begins that speaks HTTP/2 without TLS (RFC 9113 3.4): "PRI", which is no method. */
const PREFACE: readonly number[] = [0x50, 0x52, 0x49];
