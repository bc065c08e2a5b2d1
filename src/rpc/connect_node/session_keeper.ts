// SPDX-License-Identifier: Apache-2.0

import type { Http2SessionManager } from "@connectrpc/connect-node";
import { TikvError } from "../../errors.ts";
import type { Http2Link } from "../http2/link.ts";
import type { ConnectionKeeper } from "../http2/transport.ts";

type ManagedStream = Awaited<ReturnType<Http2SessionManager["request"]>>;

/** Lets the session managers of `@connectrpc/connect-node` speak HTTP/2, one for each connection. */
export async function loadSessionKeeper(): Promise<ConnectionKeeper> {
  const { Http2SessionManager } = await loadLibrary();
  return ({ pingIntervalMs, pingTimeoutMs }) => (authority, { createConnection, ...http2Options }) => {
    let isUsed = false;
    // Idle connections are closed by the transport, which says so; the manager would end them without a word.
    const keepAlive = { pingIntervalMs, pingTimeoutMs, idleConnectionTimeoutMs: Infinity };
    const manager = new Http2SessionManager(authority, keepAlive, {
      ...http2Options,
      createConnection: (...about) => {
        // The manager would go on with a second connection behind our back. What is said of a connection, such
        // as "close this one", has to mean one only; so the next one gets a manager of its own.
        if (isUsed || createConnection === undefined) throw new Error("The connection is closed");
        isUsed = true;
        return createConnection(...about);
      },
    });
    return {
      session: sessionOf(manager),
      request: (headers) => manager.request("POST", String(headers[":path"]), headers, {}),
      noteRead: (stream) => manager.notifyResponseByteRead(stream as ManagedStream),
      destroy: (loss) => manager.abort(loss),
    };
  };
}

/** Loaded only here: who does not use it does not need to have it. */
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
 * The session of a manager, which shows it by a stream only. The first call of a user cannot be that stream: it
 * would be sent before it is known that the peer speaks HTTP/2, and be in doubt when it does not.
 */
async function sessionOf(manager: Http2SessionManager): Promise<Awaited<Http2Link["session"]>> {
  const headers = { "content-type": "application/grpc", "te": "trailers" };
  const stream = await manager.request("POST", "/grpc.health.v1.Health/Check", headers, {});
  const { session } = stream;
  stream.on("error", () => {});
  stream.close(CANCEL);
  if (session === undefined) throw new Error("The connection was closed as soon as it was made");
  return session as Awaited<Http2Link["session"]>;
}

/** RFC 9113 7. */
const CANCEL = 8;
