// SPDX-License-Identifier: Apache-2.0
// The protocol between `webSocketDialer()` and `tikv relay`.
//
// One WebSocket carries one TCP connection as binary messages with arbitrary boundaries. The URL has the
// query parameters `address` and `protocol`. The token is sent as a subprotocol, because the WebSocket API
// cannot set headers and URLs are logged. The relay rejects a connection with a close frame after the
// upgrade, because the WebSocket API hides the HTTP status.

/** The subprotocol that the relay selects. */
export const RELAY_PROTOCOL = "tikv-relay.v1";

/** The prefix of the subprotocol that carries the token. */
export const TOKEN_PREFIX = "token.";

export const RELAY_CLOSE = {
  /** The server closed its connection. */
  ended: 1000,
  /** The token is wrong or the address is not allowed. */
  forbidden: 4001,
  /** No server is listening at the address. */
  absent: 4002,
  /** The relay's TLS handshake with the server failed. */
  tls: 4003,
  /** Any other failure; a retry may succeed. */
  failed: 4004,
} as const;

/** The token format, for error messages. */
export const RELAY_TOKEN_FORMAT = '16 to 512 characters of A-Z, a-z, 0-9, ".", "_", "~" and "-"';

export function isRelayToken(value: unknown): value is string {
  return typeof value === "string" && /^[\w.~-]{16,512}$/.test(value);
}
