// SPDX-License-Identifier: Apache-2.0
// Plain HTTP/1.1 for PD's HTTP API. Avoids `fetch()`, whose certificate options differ between runtimes or
// are missing. Requests are rare, so each opens a new connection.

import type { IncomingMessage } from "node:http";
import type { Clock } from "../../async/time/clock.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import { onResponseOverdue } from "../../async/time/pending_io.ts";
import { joinBytes } from "../../bytes/concat.ts";
import type { DialTarget } from "../../config/client_options.ts";
import { TikvError } from "../../errors.ts";
import { errorOfStatus, GRPC } from "../grpc_status.ts";
import type { HttpRequest, HttpResponse, Metadata } from "../transport.ts";
import { builtin } from "./builtin.ts";
import { codeOf, ConnectionLost, isNetworkCode, toConnectionLost } from "./connection_lost.ts";
import type { Connector, ExchangeConfig } from "./connector.ts";
import type { PemMaterial, TlsSource } from "./tls.ts";
import { describeTlsFailure, isPostHandshakeRejection, tlsConnectOptions } from "./tls.ts";

export interface HttpCallConfig {
  readonly address: string;
  readonly clock: Clock;
  readonly target: () => DialTarget | Promise<DialTarget>;
  readonly tls: TlsSource | undefined;
  /** Request headers, with lowercase names. */
  readonly headers: Metadata;
  readonly maxBodyBytes: number;
  /** Aborted with a `ConnectionLost` when the transport closes. */
  readonly closing: AbortSignal;
  readonly connector: Connector;
}

interface ResolvedEndpoint {
  readonly target: DialTarget;
  readonly credentials: PemMaterial | undefined;
}

/** Sends a request and reads the whole response. */
export async function callHttp(
  config: HttpCallConfig,
  request: HttpRequest,
  deadline: Deadline,
): Promise<HttpResponse> {
  const { address, clock, closing } = config;
  const name = `${request.method} ${request.target}`;
  const controller = new AbortController();
  const callDeadline = deadline.withSignal(closing);
  let endpoint: ResolvedEndpoint | undefined;
  const isSent = (): boolean => endpoint !== undefined && request.method !== "GET";
  const stop = onResponseOverdue(
    callDeadline,
    { action: `call ${name}`, isSent },
    (reason) => controller.abort(reason),
  );
  try {
    controller.signal.throwIfAborted();
    endpoint = await callDeadline.race(prepare(config), `call ${name}`);
    const headers = requestHeaders(config, request);
    const { maxBodyBytes, connector } = config;
    return await connector.exchange(
      { ...endpoint, clock, headers, maxBodyBytes, signal: controller.signal },
      request,
    );
  } catch (error) {
    if (deadline.isAborted) throw deadline.signal?.reason;
    if (controller.signal.aborted && !closing.aborted) {
      throw errorOfStatus(
        {
          code: GRPC.DEADLINE_EXCEEDED,
          message: "the request timed out",
          trailers: {},
          origin: "caller",
          isMaybeExecuted: endpoint !== undefined,
          cause: controller.signal.reason,
        },
        name,
        address,
      );
    }
    const connectionError = toConnectionLost(closing.aborted ? closing.reason : error);
    const isMaybeExecuted = endpoint !== undefined && !connectionError.isTlsFailure &&
      !connectionError.isAbsent;
    throw errorOfStatus(connectionError.status(undefined, isMaybeExecuted), name, address);
  } finally {
    stop();
  }
}

/** Resolves the address and loads the TLS material. Both may call slow user callbacks. */
async function prepare(config: HttpCallConfig): Promise<ResolvedEndpoint> {
  return { target: await config.target(), credentials: await config.tls?.() };
}

function requestHeaders({ headers, address }: HttpCallConfig, { body }: HttpRequest): Metadata {
  return {
    ...headers,
    "host": address,
    "connection": "close",
    ...(body === undefined ? {} : { "content-type": "application/json", "content-length": `${body.length}` }),
  };
}

/** Sends a request with the runtime's `node:http`. */
export async function exchangeOverSocket(
  config: ExchangeConfig,
  request: HttpRequest,
): Promise<HttpResponse> {
  const response = await open(config, request).catch((error) => {
    const { target, credentials, clock } = config;
    if (credentials === undefined || !isTlsError(error)) throw error;
    throw describeTlsFailure(error, target, { credentials, wallMs: clock.wallNow() });
  });
  const body = await read(response, config.maxBodyBytes).catch((error) =>
    Promise.reject(toConnectionLost(error))
  );
  return { status: response.statusCode ?? 0, body };
}

function open(
  { target, credentials, headers, signal }: ExchangeConfig,
  { method, target: path, body }: HttpRequest,
): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const options = { method, path, signal, agent: false, headers };
    const tls = credentials && { ...tlsConnectOptions(target, credentials), ALPNProtocols: ["http/1.1"] };
    const request = tls === undefined
      ? builtin("node:http").request({ ...options, host: target.host, port: target.port })
      : builtin("node:https").request({ ...options, ...tls });
    let isSecured = false;
    request.once("socket", (socket) => socket.once("secureConnect", () => isSecured = true));
    request.on(
      "error",
      (error) => reject(isSecured && !isPostHandshakeRejection(error) ? toConnectionLost(error) : error),
    );
    request.on("response", resolve);
    request.end(body);
  });
}

async function read(response: IncomingMessage, maxBytes: number): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of response as AsyncIterable<Uint8Array>) {
    size += chunk.length;
    chunks.push(chunk);
    assertBodySize(size, maxBytes);
  }
  if (!response.complete) throw new ConnectionLost("the peer closed the connection during the response");
  return joinBytes(chunks);
}

export function assertBodySize(size: number, maxBytes: number): void {
  if (size <= maxBytes) return;
  const message = `the response is larger than the limit of ${maxBytes} bytes`;
  throw new ConnectionLost(message, { cause: new TikvError("too-large", `Cannot receive: ${message}`) });
}

/** Treats any error that is not from this library, the network or the HTTP parser as a TLS error. */
function isTlsError(error: unknown): boolean {
  const code = codeOf(error);
  return !(error instanceof ConnectionLost) && !isNetworkCode(code) && code?.startsWith("HPE_") !== true;
}
