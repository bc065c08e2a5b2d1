// SPDX-License-Identifier: Apache-2.0
// Serves Fetch API requests over HTTP/1.1 and HTTP/2 on one port.

import http, { type IncomingHttpHeaders, type IncomingMessage, type ServerResponse } from "node:http";
import type { Http2ServerRequest, Http2ServerResponse, ServerHttp2Session } from "node:http2";
import type { AddressInfo, Socket } from "node:net";
import { type Clock, systemClock, type Timer } from "../async/time/clock.ts";
import { joinBytes } from "../bytes/concat.ts";
import { guardAgainstGoaway } from "../rpc/http2/goaway_guard.ts";
import { bind, createMixedServer, formatAddress, type ListenOptions } from "./server.ts";

/** Handles a request. Its signal aborts when the client disconnects or the server shuts down. */
export type WebHandler = (request: Request) => Promise<Response>;

export type RequestHead = Pick<Request, "method" | "headers">;

export interface WebListenOptions extends Pick<ListenOptions, "host" | "port" | "tls"> {
  /** A larger request body gets status 413. */
  readonly maxBodyBytes: number;
  /** Called before the body is read. Returns a response to reject the request. */
  readonly reject?: ((head: RequestHead) => Response | undefined) | undefined;
  readonly clock?: Clock | undefined;
}

export interface WebListener {
  /** `host:port` as bound. */
  readonly address: string;
  /**
   * Rejects new requests, waits up to `timeoutMs` for in-flight ones, then drops all connections. Idempotent.
   */
  close(timeoutMs: number): Promise<void>;
}

type AnyRequest = IncomingMessage | Http2ServerRequest;
type AnyResponse = ServerResponse | Http2ServerResponse;

/** Serves requests; resolves when the port is bound. */
export async function listenWeb(handler: WebHandler, options: WebListenOptions): Promise<WebListener> {
  const { host = "127.0.0.1", port = 0, tls, maxBodyBytes, reject, clock = systemClock } = options;
  const shutdown = new AbortController();
  const inFlight = new Set<Promise<void>>();
  const sockets = new Set<Socket>();
  const sessions = new Map<ServerHttp2Session, Promise<void>>();
  const idleSockets = new IdleSockets(clock);
  const serve = (request: AnyRequest, response: AnyResponse): void => {
    const exchangeOptions = { handler, maxBodyBytes, reject, idleSockets, shutdownSignal: shutdown.signal };
    // After the response headers, an error can only be signalled by aborting the response.
    const handling = exchange(request, response, exchangeOptions).catch(() => void response.destroy())
      .finally(() => inFlight.delete(handling));
    inFlight.add(handling);
  };
  const http1 = http.createServer(serve);
  const { server: http2, acceptor } = createMixedServer(
    { tls },
    (socket) => void http1.emit("connection", socket),
  );
  http2.on("request", serve);
  http2.on("sessionError", () => {});
  http2.on("session", (session) => {
    session.on("error", () => {});
    guardAgainstGoaway(session);
    const closedPromise = new Promise<void>((resolve) => void session.once("close", () => resolve()));
    sessions.set(session, closedPromise.then(() => void sessions.delete(session)));
    // close() sends GOAWAY, even in response to the peer's, which crashes Deno 2.9.6 if streams are open. The
    // session ends with its socket instead.
    session.close = () => {};
  });
  acceptor.on("connection", (socket) => {
    sockets.add(socket);
    idleSockets.add(socket);
    socket.setNoDelay(true);
    socket.on("error", () => {});
    socket.once("close", () => sockets.delete(socket));
  });
  await bind(acceptor, host, port);
  const waitForAll = async (work: Iterable<Promise<void>>, ms: number): Promise<void> => {
    const timeout = Promise.withResolvers<void>();
    const timer = clock.timer(ms, timeout.resolve);
    await Promise.race([Promise.all(work), timeout.promise]);
    timer.cancel();
  };
  const shutDown = async (timeoutMs: number): Promise<void> => {
    const closedPromise = new Promise<void>((resolve) => void acceptor.close(() => resolve()));
    shutdown.abort();
    await waitForAll(inFlight, timeoutMs);
    // A client that writes to a closed connection may lose its unread responses, so send GOAWAY first.
    for (const session of sessions.keys()) if (!session.destroyed) session.goaway(0, MAX_STREAM_ID);
    await waitForAll(sessions.values(), GOAWAY_GRACE_MS);
    for (const socket of [...sockets]) socket.destroy();
    await closedPromise;
  };
  let closePromise: Promise<void> | undefined;
  return {
    address: formatAddress(acceptor.address() as AddressInfo),
    close: (timeoutMs) => closePromise ??= shutDown(timeoutMs),
  };
}

interface WebExchangeOptions {
  readonly handler: WebHandler;
  readonly maxBodyBytes: number;
  readonly reject: WebListenOptions["reject"];
  readonly idleSockets: IdleSockets;
  readonly shutdownSignal: AbortSignal;
}

/** Resolves when the response is sent or the client disconnects. */
async function exchange(
  request: AnyRequest,
  response: AnyResponse,
  exchangeOptions: WebExchangeOptions,
): Promise<void> {
  const disconnect = new AbortController();
  const closedPromise = new Promise<void>((resolve) => {
    response.on("close", () => {
      disconnect.abort();
      resolve();
    });
  });
  request.on("error", () => {});
  response.on("error", () => {});
  const signal = AbortSignal.any([disconnect.signal, exchangeOptions.shutdownSignal]);
  const head = toRequestHead(request);
  const rejection = exchangeOptions.reject?.(head);
  // Read and discard a rejected request's body, so that the connection can be reused.
  const body = await readBody(request, rejection === undefined ? exchangeOptions.maxBodyBytes : 0);
  if (body === "truncated" || disconnect.signal.aborted) return;
  if (rejection === undefined) {
    const release = exchangeOptions.idleSockets.suspendTimeout(request.socket);
    // Only HTTP/1.1 restarts the idle timeout. An HTTP/2 client reuses a single connection, and closing it
    // could race with a write.
    if (request.httpVersionMajor === 1) void closedPromise.then(release);
  }
  const result = rejection !== undefined
    ? rejection
    : exchangeOptions.shutdownSignal.aborted
    ? new Response("The server is shutting down", { status: 503 })
    : body === "too large"
    ? new Response(`The body has more than ${exchangeOptions.maxBodyBytes} bytes`, { status: 413 })
    : await runHandler(() => exchangeOptions.handler(toWebRequest(request, { ...head, body, signal })));
  if (disconnect.signal.aborted) return void await result.body?.cancel();
  const responseHeaders: Record<string, string> = Object.fromEntries(result.headers);
  // Only HTTP/1.1 announces the close in a header.
  if (exchangeOptions.shutdownSignal.aborted && request.httpVersionMajor === 1) {
    responseHeaders["connection"] = "close";
  }
  // The two response types have the same methods but no common type.
  const serverResponse = response as ServerResponse;
  serverResponse.writeHead(result.status, responseHeaders);
  if (result.body !== null) await pipeBody(result.body, serverResponse, disconnect.signal);
  serverResponse.end();
  await closedPromise;
}

async function runHandler(handle: () => Promise<Response>): Promise<Response> {
  try {
    return await handle();
  } catch (error) {
    // An invalid request target, or a handler error.
    const isInvalidUrl = error instanceof TypeError && "code" in error && error.code === "ERR_INVALID_URL";
    return new Response("Cannot serve the request", { status: isInvalidUrl ? 400 : 500 });
  }
}

async function pipeBody(
  body: ReadableStream<Uint8Array>,
  serverResponse: ServerResponse,
  disconnect: AbortSignal,
): Promise<void> {
  const reader = body.getReader();
  const stop = (): void => void reader.cancel().catch(() => {});
  disconnect.addEventListener("abort", stop);
  try {
    for (let chunk = await reader.read(); chunk.value !== undefined; chunk = await reader.read()) {
      if (serverResponse.write(chunk.value) || disconnect.aborted) continue;
      await new Promise<void>((resolve) => {
        const resume = (): void => {
          serverResponse.removeListener("drain", resume);
          disconnect.removeEventListener("abort", resume);
          resolve();
        };
        serverResponse.on("drain", resume);
        disconnect.addEventListener("abort", resume);
      });
    }
  } finally {
    disconnect.removeEventListener("abort", stop);
  }
}

/**
 * Reads the whole body. A truncated one is discarded, because its prefix may be a valid but different
 * message.
 */
function readBody(request: AnyRequest, maxBytes: number): Promise<Uint8Array | "too large" | "truncated"> {
  return new Promise((resolve) => {
    const chunks: Uint8Array[] = [];
    let length = 0;
    request.on("data", (chunk: Uint8Array) => {
      length += chunk.length;
      if (length <= maxBytes) return void chunks.push(chunk);
      chunks.length = 0;
      resolve("too large");
    });
    request.on("end", () => resolve(request.aborted ? "truncated" : joinBytes(chunks)));
    request.on("close", () => resolve("truncated"));
  });
}

function toRequestHead(request: AnyRequest): RequestHead {
  const headers = new Headers();
  for (const [name, value] of Object.entries(request.headers as IncomingHttpHeaders)) {
    if (name.startsWith(":") || value === undefined) continue;
    headers.set(name, Array.isArray(value) ? value.join(", ") : value);
  }
  return { method: request.method ?? "GET", headers };
}

function toWebRequest(
  request: AnyRequest,
  { method, headers, body, signal }: RequestHead & {
    readonly body: Uint8Array;
    readonly signal: AbortSignal;
  },
): Request {
  const target = request.url ?? "/";
  // The Host header is untrusted, so use a fixed origin. Concatenate, because a path may start with "//".
  const url = new URL(target.startsWith("/") ? `http://localhost${target}` : target, "http://localhost");
  const hasBody = method !== "GET" && method !== "HEAD";
  return new Request(url, {
    method,
    headers,
    signal,
    ...hasBody ? { body: body as Uint8Array<ArrayBuffer> } : {},
  });
}

interface WebConnection {
  readonly socket: Socket;
  activeRequests: number;
  timer?: Timer | undefined;
}

/**
 * Closes connections that do not send a complete request in time. Node enforces `headersTimeout` only on a
 * listening server, not on sockets passed to it.
 */
class IdleSockets {
  readonly #clock: Clock;
  /** By peer address, because a request's socket is a TLS or HTTP/2 wrapper of the accepted one. */
  readonly #connections = new Map<string, WebConnection>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Starts the timeout of an accepted socket. */
  add(socket: Socket): void {
    const peer = peerAddress(socket);
    const connection: WebConnection = { socket, activeRequests: 0 };
    this.#connections.set(peer, connection);
    this.#arm(connection);
    socket.once("close", () => {
      connection.timer?.cancel();
      if (this.#connections.get(peer) === connection) this.#connections.delete(peer);
    });
  }

  /** Suspends the timeout until the returned function is called. */
  suspendTimeout(socket: Socket): () => void {
    const connection = this.#connections.get(peerAddress(socket));
    if (connection === undefined) return () => {};
    connection.activeRequests++;
    connection.timer?.cancel();
    return () => {
      if (--connection.activeRequests === 0 && !connection.socket.destroyed) this.#arm(connection);
    };
  }

  #arm(connection: WebConnection): void {
    connection.timer = this.#clock.timer(IDLE_TIMEOUT_MS, () => connection.socket.destroy(), {
      background: true,
    });
  }
}

function peerAddress({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress} ${remotePort}`;
}

/** Node's default `headersTimeout`. */
const IDLE_TIMEOUT_MS = 60_000;

/**
 * The last stream ID in GOAWAY. With the maximum, requests sent before the client receives GOAWAY are still
 * served.
 */
const MAX_STREAM_ID = 2 ** 31 - 1;

const GOAWAY_GRACE_MS = 500;
