// SPDX-License-Identifier: Apache-2.0
// Serves plain HTTP on the gRPC port. Each request becomes a `ServerCall` whose path starts with the HTTP
// method and whose response is one message.

import http from "node:http";
import type { IncomingHttpHeaders, ServerHttp2Stream } from "node:http2";
import type { Socket } from "node:net";
import type { Readable } from "node:stream";
import { joinBytes } from "../bytes/concat.ts";
import { TikvError } from "../errors.ts";
import { headersToMetadata } from "../rpc/grpc_metadata.ts";
import { GRPC } from "../rpc/grpc_status.ts";
import { HTTP_STATUS, type ServerCall, type ServerStatus } from "../rpc/server.ts";
import type { Metadata } from "../rpc/transport.ts";
import type { ServeConfig } from "./server_call.ts";

/** Returns a handler for accepted HTTP/1.1 sockets. */
export function http1Acceptor(config: () => ServeConfig): (socket: Socket) => void {
  const server = http.createServer((request, response) => {
    const requestHead = {
      method: request.method ?? "GET",
      target: request.url ?? "/",
      fields: request.headers,
    };
    serveHttp(config(), requestHead, {
      body: request,
      isOpen: () => !response.destroyed && !response.writableEnded,
      respond: ({ status, type, body }) => {
        response.writeHead(status, { "content-type": type, "content-length": body.length });
        response.end(body);
      },
    });
  });
  return (socket) => void server.emit("connection", socket);
}

/** Serves a non-gRPC request over HTTP/2, which TLS clients negotiate through ALPN. */
export function serveHttpStream(
  config: ServeConfig,
  stream: ServerHttp2Stream,
  fields: IncomingHttpHeaders,
): void {
  const requestHead = { method: String(fields[":method"]), target: String(fields[":path"] ?? "/"), fields };
  serveHttp(config, requestHead, {
    body: stream,
    isOpen: () => !stream.destroyed && !stream.headersSent,
    respond: ({ status, type, body }) => {
      stream.respond({ ":status": status, "content-type": type });
      stream.end(body);
    },
  });
}

interface BufferedResponse {
  readonly status: number;
  readonly type: string;
  readonly body: Uint8Array;
}

interface Exchange {
  readonly body: Readable;
  isOpen(): boolean;
  respond(response: BufferedResponse): void;
}

function serveHttp(
  config: ServeConfig,
  requestHead: { readonly method: string; readonly target: string; readonly fields: IncomingHttpHeaders },
  exchange: Exchange,
): void {
  const call = new HttpServerCall(
    config,
    `${requestHead.method} ${requestHead.target}`,
    requestHead.fields,
    exchange,
  );
  const chunks: Uint8Array[] = [];
  exchange.body.on("error", () => {});
  exchange.body.on("close", () => call.onClose());
  exchange.body.on("data", (chunk: Uint8Array) => chunks.push(chunk));
  exchange.body.on("end", () => {
    try {
      const handlers = config.service(call);
      if (handlers === undefined) return call.end({ code: GRPC.UNIMPLEMENTED, message: "" });
      handlers.onMessage(joinBytes(chunks));
      handlers.onEnd?.();
    } catch (error) {
      call.end({ code: GRPC.INTERNAL, message: String(error) });
    }
  });
}

class HttpServerCall implements ServerCall {
  readonly path: string;
  readonly metadata: Metadata;
  readonly localAddress: string;
  readonly #exchange: Exchange;
  readonly #abort = new AbortController();
  #body: Uint8Array = new Uint8Array(0);
  #hasEnded = false;

  constructor(config: ServeConfig, path: string, fields: IncomingHttpHeaders, exchange: Exchange) {
    this.path = path;
    this.metadata = headersToMetadata(fields);
    this.localAddress = config.localAddress;
    this.#exchange = exchange;
  }

  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  send(message: Uint8Array): boolean {
    this.#body = message;
    return true;
  }

  end(status?: ServerStatus): void {
    if (this.#hasEnded || !this.#exchange.isOpen()) return;
    this.#hasEnded = true;
    const code = status?.code ?? GRPC.OK;
    this.#exchange.respond(
      code === GRPC.OK
        ? {
          status: Number(status?.trailers?.[HTTP_STATUS] ?? 200),
          type: "application/json",
          body: this.#body,
        }
        : {
          status: HTTP_STATUS_BY_CODE[code] ?? 500,
          type: "text/plain",
          body: new TextEncoder().encode(status?.message),
        },
    );
  }

  onClose(): void {
    if (this.#hasEnded || this.#exchange.isOpen()) return;
    this.#abort.abort(new TikvError("connection", "Cannot serve the request: the caller disconnected"));
  }
}

const HTTP_STATUS_BY_CODE: Readonly<Record<number, number>> = {
  [GRPC.UNIMPLEMENTED]: 404,
  [GRPC.UNAVAILABLE]: 503,
};
