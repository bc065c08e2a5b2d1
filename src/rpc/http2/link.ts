// SPDX-License-Identifier: Apache-2.0

import type { ClientHttp2Session, SecureClientSessionOptions } from "node:http2";
import { builtin } from "./builtin.ts";
import { H2_ERROR, type Http2Streams } from "./connector.ts";
import { guardAgainstGoaway } from "./goaway_guard.ts";

/** An HTTP/2 implementation bound to one socket: `node:http2` or a library on top of it. */
export interface Http2Link extends Http2Streams {
  readonly session: ClientHttp2Session | Promise<ClientHttp2Session>;
}

/** Starts HTTP/2 on the socket that `options.createConnection` returns. */
export type LinkMaker = (authority: string, options: SecureClientSessionOptions) => Http2Link;

/** Links through `node:http2`. */
export function linkOfRuntime(authority: string, options: SecureClientSessionOptions): Http2Link {
  const session = builtin("node:http2").connect(authority, options);
  guardAgainstGoaway(session);
  return {
    session,
    request: (headers) => session.request(headers),
    noteRead: () => {},
    // Without an error, streams in Node and Deno end silently and their callers hang.
    destroy: (loss) => session.destroy(loss, H2_ERROR.CANCEL),
  };
}
