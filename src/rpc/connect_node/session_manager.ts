// SPDX-License-Identifier: Apache-2.0

import type { Http2SessionManager } from "@connectrpc/connect-node";
import { TikvError } from "../../errors.ts";
import type { SessionHandle } from "../http2/dial.ts";
import type { SessionManagerFactory } from "../http2/transport.ts";

type ManagedStream = Awaited<ReturnType<Http2SessionManager["request"]>>;

/**
 * Returns a connection factory that uses one `Http2SessionManager` of `@connectrpc/connect-node` per
 * connection.
 */
export async function loadSessionManagerFactory(): Promise<SessionManagerFactory> {
  const { Http2SessionManager } = await loadLibrary();
  return ({ pingIntervalMs, pingTimeoutMs }) => (authority, { createConnection, ...http2Options }) => {
    let hasConnected = false;
    // Disable the manager's idle timeout, which closes connections silently. The transport closes them and
    // emits an event.
    const keepAlive = { pingIntervalMs, pingTimeoutMs, idleConnectionTimeoutMs: Infinity };
    const manager = new Http2SessionManager(authority, keepAlive, {
      ...http2Options,
      createConnection: (...args) => {
        // Keep the manager from reconnecting: a `ConnectionId` must identify exactly one connection, so each
        // gets a new manager.
        if (hasConnected || createConnection === undefined) throw new Error("The connection is closed");
        hasConnected = true;
        return createConnection(...args);
      },
    });
    return {
      session: openSession(manager),
      request: (headers) => manager.request("POST", String(headers[":path"]), headers, {}),
      recordRead: (stream) => manager.notifyResponseByteRead(stream as ManagedStream),
      destroy: (connectionError) => manager.abort(connectionError),
    };
  };
}

/** Imported lazily, because the package is an optional dependency. */
async function loadLibrary(): Promise<{ readonly Http2SessionManager: typeof Http2SessionManager }> {
  if ("Deno" in globalThis) {
    throw new TikvError(
      "unsupported",
      'Cannot use "@connectrpc/connect-node" in Deno: ' +
        'a failure while connecting could crash the process; omit the option "transport"',
    );
  }
  try {
    return await import("@connectrpc/connect-node");
  } catch (cause) {
    throw new TikvError(
      "unsupported",
      'Cannot load "@connectrpc/connect-node", which has to be installed beside "@tikv/client": ' +
        "npm install @connectrpc/connect-node",
      { cause },
    );
  }
}

/**
 * Obtains a manager's session, which is exposed only through a stream. Uses a throwaway call, because a real
 * request would be sent before the peer is known to speak HTTP/2, and its outcome would be undetermined if
 * the handshake failed.
 */
async function openSession(manager: Http2SessionManager): Promise<Awaited<SessionHandle["session"]>> {
  const headers = { "content-type": "application/grpc", "te": "trailers" };
  const stream = await manager.request("POST", "/grpc.health.v1.Health/Check", headers, {});
  const { session } = stream;
  stream.on("error", () => {});
  stream.close(CANCEL);
  if (session === undefined) throw new Error("The connection was closed as soon as it was made");
  return session as Awaited<SessionHandle["session"]>;
}

/** The HTTP/2 CANCEL error code (RFC 9113, section 7). */
const CANCEL = 8;
