// SPDX-License-Identifier: Apache-2.0
// Who speaks HTTP/2 on a socket: the runtime's own module, or a library over it.

import http2 from "node:http2";
import type {
  ClientHttp2Session,
  ClientHttp2Stream,
  OutgoingHttpHeaders,
  SecureClientSessionOptions,
} from "node:http2";
import type { ConnectionLost } from "./connection_lost.ts";
import { guardAgainstGoaway } from "./goaway_guard.ts";

/** HTTP/2 on one socket. */
export interface Http2Link {
  /** The session, whose events tell of the peer. */
  readonly session: ClientHttp2Session | Promise<ClientHttp2Session>;
  /** Opens a stream. When it fails, nothing was sent. */
  request(headers: OutgoingHttpHeaders): ClientHttp2Stream | Promise<ClientHttp2Stream>;
  /** Something arrived on the stream. */
  noteRead(stream: ClientHttp2Stream): void;
  /** Ends the session and its streams. */
  destroy(loss: ConnectionLost): void;
}

/** Begins to speak HTTP/2 on the socket that `options.createConnection` gives. */
export type LinkMaker = (authority: string, options: SecureClientSessionOptions) => Http2Link;

/** The runtime's own module. */
export function linkOfRuntime(authority: string, options: SecureClientSessionOptions): Http2Link {
  const session = http2.connect(authority, options);
  guardAgainstGoaway(session);
  return {
    session,
    request: (headers) => session.request(headers),
    noteRead: () => {},
    // Without an error the streams of Node and Deno just end, and their callers wait for ever.
    destroy: (loss) => session.destroy(loss, http2.constants.NGHTTP2_CANCEL),
  };
}
