// SPDX-License-Identifier: Apache-2.0
// Who speaks HTTP/2 on a socket: the runtime's own module, or a library over it.

import type { ClientHttp2Session, SecureClientSessionOptions } from "node:http2";
import { builtin } from "./builtin.ts";
import { H2_ERROR, type Http2Streams } from "./connector.ts";
import { guardAgainstGoaway } from "./goaway_guard.ts";

/** HTTP/2 on one socket. */
export interface Http2Link extends Http2Streams {
  /** The session, whose events tell of the peer. */
  readonly session: ClientHttp2Session | Promise<ClientHttp2Session>;
}

/** Begins to speak HTTP/2 on the socket that `options.createConnection` gives. */
export type LinkMaker = (authority: string, options: SecureClientSessionOptions) => Http2Link;

/** The runtime's own module. */
export function linkOfRuntime(authority: string, options: SecureClientSessionOptions): Http2Link {
  const session = builtin("node:http2").connect(authority, options);
  guardAgainstGoaway(session);
  return {
    session,
    request: (headers) => session.request(headers),
    noteRead: () => {},
    // Without an error the streams of Node and Deno just end, and their callers wait for ever.
    destroy: (loss) => session.destroy(loss, H2_ERROR.CANCEL),
  };
}
