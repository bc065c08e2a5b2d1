// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../../errors.ts";
import { ConnectionLost } from "../http2/connection_lost.ts";
import { assertAddressArgument, builtInDialer, type Dialer, type Duplex } from "./dialer.ts";

/** The part of a `cloudflare:sockets` socket that the dialer uses. */
export interface CloudflareSocket extends Duplex {
  /** Resolves when the connection is established. */
  readonly opened: Promise<unknown>;
  /** Settles when the connection has ended. */
  readonly closed: Promise<unknown>;
  /** Closes the socket. */
  close(): Promise<void>;
}

/**
 * Returns a dialer that opens plain TCP connections from a Cloudflare Worker.
 *
 * A cluster with TLS fails with `unsupported`: these sockets have no options for a CA, a client certificate or
 * ALPN. Use {@linkcode webSocketDialer} and `tikv relay` for it.
 *
 * @param connect the function of that name in `cloudflare:sockets`
 */
export function cloudflareDialer(connect: (address: string) => CloudflareSocket): Dialer {
  if (typeof connect !== "function") {
    throw new TypeError('Cannot create the dialer: expected the function "connect" of "cloudflare:sockets"');
  }
  return builtInDialer(async (address, options) => {
    assertAddressArgument(address);
    const { tls, signal } = options;
    if (tls !== undefined) {
      throw new TikvError(
        "unsupported",
        'cloudflare:sockets cannot reach a cluster with TLS: use "tikv relay"',
      );
    }
    const socket = connect(address);
    // Ignore this rejection: `opened`, a read or a write reports the same error.
    socket.closed.catch(() => {});
    const close = (): void => void socket.close().catch(() => {});
    signal.addEventListener("abort", close);
    try {
      await socket.opened;
      return socket;
    } catch (cause) {
      // The platform has no error codes that separate a refused connection from a forbidden address.
      throw new ConnectionLost(cause instanceof Error ? cause.message : String(cause), {
        cause,
        isAbsent: true,
      });
    } finally {
      signal.removeEventListener("abort", close);
    }
  });
}
