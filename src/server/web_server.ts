// SPDX-License-Identifier: Apache-2.0
// Serves requests of the web's own kind, over HTTP/1.1 and HTTP/2 on one port.

import http, { type IncomingHttpHeaders, type IncomingMessage, type ServerResponse } from "node:http";
import type { Http2ServerRequest, Http2ServerResponse, ServerHttp2Session } from "node:http2";
import type { AddressInfo, Socket } from "node:net";
import { type Clock, systemClock } from "../async/time/clock.ts";
import { joinBytes } from "../bytes/concat.ts";
import { guardAgainstGoaway } from "../rpc/http2/goaway_guard.ts";
import { IdleSockets } from "./idle_sockets.ts";
import { addressOf, bind, createMixedServer, type ListenOptions } from "./server.ts";

/** Answers a request. Its signal is aborted when the caller is gone, and when the server is to end. */
export type WebHandler = (request: Request) => Promise<Response>;

/** What a request begins with. */
export type RequestHead = Pick<Request, "method" | "headers">;

/** Options of {@linkcode listenWeb}. */
export interface WebListenOptions extends Pick<ListenOptions, "host" | "port" | "tls"> {
  /** The largest body of a request; what is larger is answered with 413. */
  readonly maxBodyBytes: number;
  /** Looks at a request before its body is read, and answers it if it is to be refused. */
  readonly refuse?: ((head: RequestHead) => Response | undefined) | undefined;
  readonly clock?: Clock | undefined;
}

/** A server that runs. */
export interface WebListener {
  /** `host:port` as bound. */
  readonly address: string;
  /** Takes nothing new, lets what runs finish within a time, and cuts what is left. Idempotent. */
  close(timeoutMs: number): Promise<void>;
}

type AnyRequest = IncomingMessage | Http2ServerRequest;
type AnyResponse = ServerResponse | Http2ServerResponse;

/** Serves requests; resolves when the port is bound. */
export async function listenWeb(handler: WebHandler, options: WebListenOptions): Promise<WebListener> {
  const { host = "127.0.0.1", port = 0, tls, maxBodyBytes, refuse, clock = systemClock } = options;
  const ending = new AbortController();
  const running = new Set<Promise<void>>();
  const sockets = new Set<Socket>();
  const sessions = new Map<ServerHttp2Session, Promise<void>>();
  const idle = new IdleSockets(clock);
  const serve = (request: AnyRequest, response: AnyResponse): void => {
    const plan = { handler, maxBodyBytes, refuse, idle, ending: ending.signal };
    // What breaks behind the head of an answer is told by cutting it off.
    const answered = exchange(request, response, plan).catch(() => void response.destroy())
      .finally(() => running.delete(answered));
    running.add(answered);
  };
  const http1 = http.createServer(serve);
  const { server: http2, front } = createMixedServer(
    { tls },
    (socket) => void http1.emit("connection", socket),
  );
  http2.on("request", serve);
  http2.on("sessionError", () => {});
  http2.on("session", (session) => {
    session.on("error", () => {});
    guardAgainstGoaway(session);
    const closed = new Promise<void>((resolve) => void session.once("close", () => resolve()));
    sessions.set(session, closed.then(() => void sessions.delete(session)));
    // It says to the peer that it is about to end, also when the peer has said so first. Deno 2.9.6 ends the process
    // then, if streams are open. A connection ends with its socket.
    session.close = () => {};
  });
  front.on("connection", (socket) => {
    sockets.add(socket);
    idle.add(socket);
    socket.setNoDelay(true);
    socket.on("error", () => {});
    socket.once("close", () => sockets.delete(socket));
  });
  await bind(front, host, port);
  /** Waits for all of `work`, but no longer than `ms`. */
  const allWithin = async (work: Iterable<Promise<void>>, ms: number): Promise<void> => {
    const late = Promise.withResolvers<void>();
    const timer = clock.timer(ms, late.resolve);
    await Promise.race([Promise.all(work), late.promise]);
    timer.cancel();
  };
  const finish = async (timeoutMs: number): Promise<void> => {
    const closed = new Promise<void>((resolve) => void front.close(() => resolve()));
    ending.abort();
    await allWithin(running, timeoutMs);
    // A peer that writes to a closed connection may not read its last answers any more: it is told to leave first.
    for (const session of sessions.keys()) if (!session.destroyed) session.goaway(0, LAST_STREAM);
    await allWithin(sessions.values(), LEAVE_MS);
    for (const socket of [...sockets]) socket.destroy();
    await closed;
  };
  let closing: Promise<void> | undefined;
  return {
    address: addressOf(front.address() as AddressInfo),
    close: (timeoutMs) => closing ??= finish(timeoutMs),
  };
}

interface ExchangePlan {
  readonly handler: WebHandler;
  readonly maxBodyBytes: number;
  readonly refuse: WebListenOptions["refuse"];
  readonly idle: IdleSockets;
  readonly ending: AbortSignal;
}

/** Resolves when the answer has left, or the caller. */
async function exchange(request: AnyRequest, response: AnyResponse, plan: ExchangePlan): Promise<void> {
  const gone = new AbortController();
  const closed = new Promise<void>((resolve) => {
    response.on("close", () => {
      gone.abort();
      resolve();
    });
  });
  request.on("error", () => {});
  response.on("error", () => {});
  const signal = AbortSignal.any([gone.signal, plan.ending]);
  const head = headOf(request);
  const refusal = plan.refuse?.(head);
  // What is refused is read as well, but not kept: the connection goes on behind it.
  const body = await readBody(request, refusal === undefined ? plan.maxBodyBytes : 0);
  if (body === "cut" || gone.signal.aborted) return;
  if (refusal === undefined) {
    const release = plan.idle.hold(request.socket);
    // An HTTP/2 client keeps its one connection, and closing it could race with a write.
    if (request.httpVersionMajor === 1) void closed.then(release);
  }
  const answer = refusal !== undefined
    ? refusal
    : plan.ending.aborted
    ? new Response("The server is shutting down", { status: 503 })
    : body === "too large"
    ? new Response(`The body has more than ${plan.maxBodyBytes} bytes`, { status: 413 })
    : await answerOf(() => plan.handler(webRequest(request, { ...head, body, signal })));
  if (gone.signal.aborted) return void await answer.body?.cancel();
  const fields: Record<string, string> = Object.fromEntries(answer.headers);
  // The connection ends with it, which only the older protocol says here.
  if (plan.ending.aborted && request.httpVersionMajor === 1) fields["connection"] = "close";
  // Both have the same methods, but not one type for them.
  const out = response as ServerResponse;
  out.writeHead(answer.status, fields);
  if (answer.body !== null) await pour(answer.body, out, gone.signal);
  out.end();
  await closed;
}

async function answerOf(handle: () => Promise<Response>): Promise<Response> {
  try {
    return await handle();
  } catch (error) {
    // A target that is no URL, or a fault of the handler.
    const isTarget = error instanceof TypeError && "code" in error && error.code === "ERR_INVALID_URL";
    return new Response("Cannot serve the request", { status: isTarget ? 400 : 500 });
  }
}

async function pour(body: ReadableStream<Uint8Array>, out: ServerResponse, gone: AbortSignal): Promise<void> {
  const reader = body.getReader();
  const stop = (): void => void reader.cancel().catch(() => {});
  gone.addEventListener("abort", stop);
  try {
    for (let part = await reader.read(); part.value !== undefined; part = await reader.read()) {
      if (out.write(part.value) || gone.aborted) continue;
      await new Promise<void>((resolve) => {
        const goOn = (): void => {
          out.removeListener("drain", goOn);
          gone.removeEventListener("abort", goOn);
          resolve();
        };
        out.on("drain", goOn);
        gone.addEventListener("abort", goOn);
      });
    }
  } finally {
    gone.removeEventListener("abort", stop);
  }
}

/** The whole body. One that was cut off is none: its beginning may be a whole message of another meaning. */
function readBody(request: AnyRequest, maxBytes: number): Promise<Uint8Array | "too large" | "cut"> {
  return new Promise((resolve) => {
    const chunks: Uint8Array[] = [];
    let length = 0;
    request.on("data", (chunk: Uint8Array) => {
      length += chunk.length;
      if (length <= maxBytes) return void chunks.push(chunk);
      chunks.length = 0;
      resolve("too large");
    });
    request.on("end", () => resolve(request.aborted ? "cut" : joinBytes(chunks)));
    request.on("close", () => resolve("cut"));
  });
}

function headOf(request: AnyRequest): RequestHead {
  const headers = new Headers();
  for (const [name, value] of Object.entries(request.headers as IncomingHttpHeaders)) {
    if (name.startsWith(":") || value === undefined) continue;
    headers.set(name, Array.isArray(value) ? value.join(", ") : value);
  }
  return { method: request.method ?? "GET", headers };
}

function webRequest(
  request: AnyRequest,
  { method, headers, body, signal }: RequestHead & {
    readonly body: Uint8Array;
    readonly signal: AbortSignal;
  },
): Request {
  const target = request.url ?? "/";
  // The name by which it was called is the caller's word, and no address. A path may begin with two slashes.
  const url = new URL(target.startsWith("/") ? `http://localhost${target}` : target, "http://localhost");
  const hasBody = method !== "GET" && method !== "HEAD";
  return new Request(url, {
    method,
    headers,
    signal,
    ...hasBody ? { body: body as Uint8Array<ArrayBuffer> } : {},
  });
}

/** The greatest that there is: what a peer has sent before it hears of the end is answered as well. */
const LAST_STREAM = 2 ** 31 - 1;

const LEAVE_MS = 500;
