// SPDX-License-Identifier: Apache-2.0
// A gRPC server on node:http2, for clients in other processes and languages.

import http2 from "node:http2";
import type { Http2Server, ServerHttp2Stream, ServerOptions } from "node:http2";
import net from "node:net";
import type { AddressInfo, Server, Socket } from "node:net";
import tls from "node:tls";
import type { TlsOptions } from "node:tls";
import type { Clock } from "../async/time/clock.ts";
import { systemClock } from "../async/time/clock.ts";
import type { Listener, Service } from "../rpc/server.ts";
import { guardAgainstGoaway } from "../rpc/http2/goaway_guard.ts";
import { codeOf } from "../rpc/http2/connection_lost.ts";
import { http1Acceptor, serveHttpStream } from "./http1_server.ts";
import { serveStream } from "./server_call.ts";
import type { ServeConfig } from "./server_call.ts";
import type { TransportTlsMaterial } from "../rpc/http2/tls.ts";
import { readTlsMaterial } from "../rpc/http2/tls.ts";

export interface ListenTlsOptions extends Pick<TransportTlsMaterial, "ca" | "cert" | "key"> {
  /** Rejects clients without a certificate issued by `ca`. */
  readonly requireClientCertificate?: boolean | undefined;
}

export interface ListenOptions {
  /** @default {"127.0.0.1"} */
  readonly host?: string | undefined;
  /**
   * 0 selects a free port.
   *
   * @default {0}
   */
  readonly port?: number | undefined;
  readonly tls?: ListenTlsOptions | undefined;
  /**
   * The stream limit per connection. The default matches TiKV.
   *
   * @default {1024}
   */
  readonly maxConcurrentStreams?: number | undefined;
  /** @default {268435456} */
  readonly maxMessageBytes?: number | undefined;
  readonly clock?: Clock | undefined;
  /**
   * Also serves plain HTTP on the same port, as PD does.
   *
   * @default {false}
   */
  readonly allowHttp1?: boolean | undefined;
  /**
   * Responds to an invalid `grpc-timeout` with HTTP status 400, as PD does, instead of ignoring it.
   *
   * @default {false}
   */
  readonly rejectsInvalidTimeout?: boolean | undefined;
}

/** Serves gRPC over HTTP/2; resolves when the port is bound. */
export async function listenHttp2(service: Service, options: ListenOptions = {}): Promise<Listener> {
  const host = options.host ?? "127.0.0.1";
  const port = options.port ?? 0;
  const sockets: Set<Socket> = new Set();
  const { server, acceptor } = options.allowHttp1 === true
    ? createMixedServer(options, http1Acceptor(() => config))
    : createServer(options);
  const trackSocket = (socket: Socket): void => {
    sockets.add(socket);
    socket.setNoDelay(true);
    // Ignore socket errors: each stream reports the client's disconnect.
    socket.on("error", () => {});
    socket.once("close", () => sockets.delete(socket));
  };
  acceptor.on("connection", trackSocket);
  server.on("sessionError", () => {});
  server.on("session", (session) => guardAgainstGoaway(session.on("error", () => {})));
  await bind(acceptor, host, port);
  const address = formatAddress(acceptor.address() as AddressInfo);
  const config: ServeConfig = {
    service,
    localAddress: address,
    clock: options.clock ?? systemClock,
    maxMessageBytes: options.maxMessageBytes ?? 256 * 1024 * 1024,
    serveHttp: options.allowHttp1 === true ? serveHttpStream : undefined,
    rejectsInvalidTimeout: options.rejectsInvalidTimeout,
  };
  server.on("stream", (stream, headers) => serveStream(config, stream as ServerHttp2Stream, headers));
  const disconnectAll = (): void => {
    for (const socket of [...sockets]) socket.destroy();
  };
  let closePromise: Promise<void> | undefined;
  return {
    address,
    disconnectAll,
    close(): Promise<void> {
      closePromise ??= new Promise((resolve) => {
        acceptor.close(() => resolve());
        disconnectAll();
      });
      return closePromise;
    },
  };
}

/** The HTTP/2 server and the listening server in front of it, which may be the same. */
export interface ServerPair {
  readonly server: Http2Server;
  readonly acceptor: Server;
}

function createServer(options: ListenOptions): ServerPair {
  const server = options.tls === undefined
    ? http2.createServer(toServerOptions(options))
    : http2.createSecureServer({
      ...toServerOptions(options),
      allowHTTP1: false,
      ...toTlsOptions(options.tls),
    });
  return { server, acceptor: server };
}

/** Dispatches each socket to HTTP/2 or HTTP/1.1: by ALPN with TLS, otherwise by the HTTP/2 preface. */
export function createMixedServer(options: ListenOptions, acceptHttp1: (socket: Socket) => void): ServerPair {
  const server = http2.createServer(toServerOptions(options));
  const accept = (socket: Socket, isHttp2: boolean): void => {
    if (isHttp2) server.emit("connection", socket);
    else acceptHttp1(socket);
  };
  if (options.tls !== undefined) {
    const acceptor = tls.createServer(
      { ...toTlsOptions(options.tls), ALPNProtocols: ["h2", "http/1.1"] },
      (socket) => accept(socket, socket.alpnProtocol === "h2"),
    );
    acceptor.on("tlsClientError", () => {});
    return { server, acceptor };
  }
  const acceptor = net.createServer((socket) => {
    // Peek with "readable": after a "data" event, Node would deliver later bytes before the unshifted ones.
    socket.once("readable", () => {
      const firstChunk: Uint8Array | null = socket.read();
      if (firstChunk === null) return void socket.destroy();
      socket.unshift(firstChunk);
      accept(socket, PREFACE.every((byte, i) => firstChunk[i] === undefined || firstChunk[i] === byte));
    });
  });
  return { server, acceptor };
}

function toServerOptions(options: ListenOptions): ServerOptions {
  return {
    settings: {
      maxConcurrentStreams: options.maxConcurrentStreams ?? 1024,
      initialWindowSize: STREAM_WINDOW_BYTES,
    },
    maxSessionMemory: SESSION_MEMORY_MB,
    // Relax the rapid reset protection: legitimate clients cancel many calls.
    streamResetBurst: 1_000_000,
    streamResetRate: 1_000_000,
  };
}

function toTlsOptions(options: ListenTlsOptions): TlsOptions {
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
    const onError = (error: Error): void => {
      const reason = codeOf(error) === "EADDRINUSE" ? "the port is in use" : error.message;
      reject(new Error(`Cannot listen on ${host}:${port}: ${reason}`, { cause: error }));
    };
    server.once("error", onError);
    server.listen({ host, port }, () => {
      server.off("error", onError);
      server.on("error", () => {});
      resolve();
    });
  });
}

export function formatAddress({ address, port, family }: AddressInfo): string {
  return String(family).endsWith("6") ? `[${address}]:${port}` : `${address}:${port}`;
}

/** The stream flow control window. The connection window keeps its default, which suffices on loopback. */
const STREAM_WINDOW_BYTES = 1 << 20;

/** The default of 10 MB resets streams with ENHANCE_YOUR_CALM under load. */
const SESSION_MEMORY_MB = 4096;

/** "PRI", the start of the HTTP/2 client preface (RFC 9113 3.4), which is not an HTTP/1.1 method. */
const PREFACE: readonly number[] = [0x50, 0x52, 0x49];
