// SPDX-License-Identifier: Apache-2.0

/**
 * A transport over the HTTP/2 sessions of `@connectrpc/connect-node`, which must be installed separately. For Node
 * and Bun.
 *
 * Pass {@linkcode createConnectNodeTransport} as the `transport` option of `connect()`. `Http2SessionManager`
 * then manages the sessions of all calls: PD calls, unary store requests and batch streams.
 *
 * @example Connect
 * ```ts over_connect_node.ts
 * import assert from "node:assert/strict";
 * import { connect } from "@tikv/client";
 * import { createConnectNodeTransport } from "@tikv/client/connect-node";
 *
 * const client = await connect("http://127.0.0.1:2379", { transport: createConnectNodeTransport });
 * await client.raw.put("greeting", "hello");
 * assert.deepEqual(await client.raw.get("greeting"), new TextEncoder().encode("hello"));
 * await client.close();
 * ```
 *
 * @module
 */

import { createHttp2Transport, type Http2TransportOptions } from "../http2/transport.ts";
import type { Transport } from "../transport.ts";
import { loadSessionManagerFactory } from "./session_manager.ts";

export type { Http2TransportOptions } from "../http2/transport.ts";
export type { Transport } from "../transport.ts";

/**
 * Creates a transport that uses the sessions of `@connectrpc/connect-node`.
 *
 * TLS, addresses, timeouts, errors and undetermined writes behave as with the default transport, except:
 *
 * - **Runtimes**: Node and Bun only. In Deno a failure while connecting could crash the process, so it
 *   rejects with `unsupported`.
 * - **On the wire**: each connection starts with a health check that is cancelled immediately, because the
 *   session manager exposes its session only through a stream.
 * - **Time**: pings use the system clock, regardless of `environment`.
 * - **Process exit**: in Bun, an idle client does not keep the process alive.
 *
 * It rejects with `unsupported` as well when `@connectrpc/connect-node` is not installed.
 *
 * @param options supplied by `connect()`. Pass them to share one transport between clients; its creator must
 * then close it.
 */
export async function createConnectNodeTransport(options: Http2TransportOptions = {}): Promise<Transport> {
  return createHttp2Transport(options, await loadSessionManagerFactory());
}
