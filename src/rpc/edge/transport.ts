// SPDX-License-Identifier: Apache-2.0

import { createTransportOver, type Http2Transport, type Http2TransportOptions } from "../http2/transport.ts";
import type { Transport } from "../transport.ts";
import type { Dialer } from "./dialer.ts";
import { exchangeOverStreams } from "./http1.ts";
import { StreamDial } from "./stream_dial.ts";

/**
 * Returns a value for the `transport` option of `connect()` that speaks HTTP/2 on the dialer's streams. It holds
 * no connections, so it can be created at module scope and used for any number of clients.
 *
 * Timeouts, keepalive, errors and undetermined writes behave as with the default transport. TLS is the dialer's
 * responsibility.
 */
export function streamTransport(dial: Dialer): (options?: Http2TransportOptions) => Transport {
  if (typeof dial !== "function") {
    throw new TypeError("Cannot create the transport: expected a dial function");
  }
  return (options = {}) => createStreamTransport(dial, options);
}

export function createStreamTransport(dial: Dialer, options: Http2TransportOptions): Http2Transport {
  return createTransportOver({
    dial: (plan, listener) => new StreamDial(dial, { plan, listener }),
    exchange: (plan, request) => exchangeOverStreams(dial, { plan, request }),
  }, options);
}
