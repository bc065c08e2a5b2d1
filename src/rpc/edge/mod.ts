// SPDX-License-Identifier: Apache-2.0

/**
 * A transport for runtimes without `node:http2`, such as Cloudflare Workers: an HTTP/2 client over web streams.
 *
 * {@linkcode streamTransport} takes a function that opens a connection. {@linkcode cloudflareDialer} uses
 * `cloudflare:sockets`, and {@linkcode webSocketDialer} goes through `tikv relay`.
 *
 * @example Connect with a custom dialer
 * ```ts
 * import assert from "node:assert/strict";
 * import { once } from "node:events";
 * import net from "node:net";
 * import { Readable } from "node:stream";
 * import { connect } from "@tikv/client";
 * import { streamTransport } from "@tikv/client/edge";
 *
 * const transport = streamTransport(async (_address, { host, port }) => {
 *   const socket = net.connect({ host, port, noDelay: true });
 *   await once(socket, "connect");
 *   return {
 *     readable: Readable.toWeb(socket) as ReadableStream<Uint8Array>,
 *     writable: new WritableStream({ write: (chunk) => new Promise((done) => socket.write(chunk, () => done())) }),
 *     close: () => void socket.destroy(),
 *   };
 * });
 * const client = await connect("http://127.0.0.1:2379", { transport });
 * await client.raw.put("greeting", "hello");
 * assert.deepEqual(await client.raw.get("greeting"), new TextEncoder().encode("hello"));
 * await client.close();
 * ```
 *
 * @module
 */

import type { HttpResponse, UnaryResponse } from "../transport.ts";

export { connectTxn, type TxnConnectOptions } from "../../client/connect_txn.ts";
export type { TxnClient } from "../../client/txn_client.ts";
export { cloudflareDialer, type CloudflareSocket } from "./cloudflare.ts";
export type { Dialer, DialOptions, DialTls, Duplex } from "./dialer.ts";
export { streamTransport } from "./transport.ts";
export { webSocketDialer, type WebSocketDialerOptions } from "./websocket.ts";
export type { Http2TransportOptions } from "../http2/transport.ts";

// For implementing a custom `Transport`.
export type { Deadline } from "../../async/time/deadline.ts";
export { errorOfStatus, GRPC, RpcError, type RpcErrorOptions } from "../grpc_status.ts";
export type {
  ConnectionId,
  Endpoint,
  HttpRequest,
  HttpResponse,
  Metadata,
  StreamHandlers,
  Transport,
  UnaryResponse,
  WireOptions,
  WireStatus,
  WireStream,
} from "../transport.ts";

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode HttpResponse}.
 */
export type HttpReply = HttpResponse;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode UnaryResponse}.
 */
export type UnaryReply = UnaryResponse;
