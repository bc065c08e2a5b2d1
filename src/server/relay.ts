// SPDX-License-Identifier: Apache-2.0
// The `tikv relay` server: accepts WebSockets, validates their token and target address, and limits
// connections.

import { createHash, timingSafeEqual } from "node:crypto";
import net, { type AddressInfo, type Socket } from "node:net";
import { type Clock, systemClock } from "../async/time/clock.ts";
import { throttleMessages } from "../async/time/throttle_messages.ts";
import type { DialTarget } from "../config/client_options.ts";
import { RELAY_CLOSE, RELAY_PROTOCOL, TOKEN_PREFIX } from "../rpc/edge/relay_protocol.ts";
import { toConnectionLost } from "../rpc/http2/connection_lost.ts";
import type { TlsSource } from "../rpc/http2/tls.ts";
import { Tunnel } from "./relay_tunnel.ts";
import { bind, formatAddress } from "./server.ts";
import { parseUpgrade, type Upgrade } from "./websocket.ts";

/** Options of {@linkcode listenRelay}. */
export interface RelayOptions {
  readonly token: string;
  /** Returns the target for a requested address, or undefined to reject it. */
  readonly route: (address: string) => Promise<DialTarget | undefined>;
  /** Encrypts the connections to the cluster. */
  readonly tls?: TlsSource | undefined;
  /** @default {"127.0.0.1"} */
  readonly host?: string | undefined;
  readonly port?: number | undefined;
  /**
   * The maximum number of tunnels. The same limit applies separately to unauthenticated connections. @default
   * {1024}
   */
  readonly maxConnections?: number | undefined;
  /**
   * The idle timeout of a tunnel. The default exceeds the 3 minutes after which a client closes an idle
   * connection. @default {300000}
   */
  readonly idleMs?: number | undefined;
  readonly clock?: Clock | undefined;
  /** Receives the reason of each failure, which can include an authenticated client's input. */
  readonly warn?: ((message: string) => void) | undefined;
}

export interface Relay {
  /** `host:port` as bound. */
  readonly address: string;
  /** The number of authenticated connections. */
  readonly connections: number;
  /**
   * Stops listening, waits for clients to disconnect, and closes the remaining connections after the timeout.
   */
  close(timeoutMs: number): Promise<void>;
}

/** Starts a relay; resolves when the port is bound. */
export async function listenRelay(options: RelayOptions): Promise<Relay> {
  const { route, tls, warn, maxConnections = 1024, idleMs = 300_000, clock = systemClock } = options;
  const expectedDigest = sha256(TOKEN_PREFIX + options.token);
  const unauthenticatedSockets = new Set<Socket>();
  const tunnels = new Set<Tunnel>();
  // Unauthenticated clients can trigger these warnings, so they are rate-limited.
  const warnThrottled = throttleMessages({ clock, intervalMs: 60_000 }, (message) => warn?.(message));
  const warnRejected = (socket: Socket, reason: string): void =>
    warnThrottled(`refused a connection from ${socket.remoteAddress}: ${reason}`);

  const admit = (socket: Socket, { query, subprotocols }: Upgrade): void => {
    const offeredToken = subprotocols.find((name) => name.startsWith(TOKEN_PREFIX)) ?? "";
    const isAuthenticated = timingSafeEqual(sha256(offeredToken), expectedDigest);
    const address = query.get("address") ?? "";
    const protocol = query.get("protocol") === "http/1.1" ? "http/1.1" : "h2";
    const onFailure = (reason: string): void =>
      isAuthenticated ? warn?.(`${address}: ${reason}`) : warnRejected(socket, reason);
    const tunnel = new Tunnel(socket, { clock, idleMs, onFailure });
    if (!isAuthenticated) return tunnel.close(RELAY_CLOSE.forbidden, "the token is wrong");
    if (tunnels.size >= maxConnections) {
      return tunnel.close(RELAY_CLOSE.failed, `it has reached its limit of ${maxConnections} connections`);
    }
    unauthenticatedSockets.delete(socket);
    tunnels.add(tunnel);
    socket.once("close", () => tunnels.delete(tunnel));
    route(address).then(async (target) => {
      if (target === undefined) tunnel.close(RELAY_CLOSE.forbidden, "PD does not list this address");
      else tunnel.open({ target, credentials: await tls?.(), protocol });
    }).catch((error) => tunnel.close(RELAY_CLOSE.failed, toConnectionLost(error).message));
  };

  const server = net.createServer((socket) => {
    // Errors are handled by the "close" event that follows.
    socket.on("error", () => {});
    socket.setNoDelay(true);
    // Evict the oldest unauthenticated connections, so that idle ones cannot lock out legitimate clients.
    for (const oldest of unauthenticatedSockets) {
      if (unauthenticatedSockets.size < maxConnections) break;
      unauthenticatedSockets.delete(oldest);
      oldest.destroy();
    }
    unauthenticatedSockets.add(socket);
    socket.once("close", () => unauthenticatedSockets.delete(socket));
    readUpgrade(socket, {
      clock,
      onUpgrade: (upgrade) => admit(socket, upgrade),
      onInvalidHandshake: () => warnRejected(socket, INVALID_HANDSHAKE_MESSAGE),
    });
  });
  await bind(server, options.host ?? "127.0.0.1", options.port ?? 0);

  const drain = async (timeoutMs: number): Promise<void> => {
    const closed = new Promise<void>((resolve) => void server.close(() => resolve()));
    const timer = clock.timer(timeoutMs, () => {
      for (const socket of unauthenticatedSockets) socket.destroy();
      for (const tunnel of tunnels) tunnel.close(RELAY_CLOSE.failed, "it is shutting down");
    });
    await closed;
    timer.cancel();
  };
  let closePromise: Promise<void> | undefined;
  return {
    address: formatAddress(server.address() as AddressInfo),
    get connections(): number {
      return tunnels.size;
    },
    close: (timeoutMs) => closePromise ??= drain(timeoutMs),
  };
}

/** Completes the handshake and calls back with the socket paused, or ends the connection. */
function readUpgrade(
  socket: Socket,
  { clock, onUpgrade, onInvalidHandshake }: {
    readonly clock: Clock;
    readonly onUpgrade: (upgrade: Upgrade) => void;
    /** Called for a failed handshake from a relay client, but not from a health check or a browser. */
    readonly onInvalidHandshake: () => void;
  },
): void {
  const timer = clock.timer(HANDSHAKE_TIMEOUT_MS, () => socket.destroy());
  socket.once("close", () => timer.cancel());
  const decoder = new TextDecoder();
  let head = "";
  const onData = (chunk: Uint8Array): void => {
    head += decoder.decode(chunk);
    const end = head.indexOf("\r\n\r\n");
    if (end < 0 && head.length <= MAX_HEAD_BYTES) return;
    socket.off("data", onData);
    // A client must not send frames before it has the response (RFC 6455 4.1).
    const upgrade = end === head.length - 4 && end <= MAX_HEAD_BYTES ? parseUpgrade(head) : undefined;
    if (upgrade?.subprotocols.includes(RELAY_PROTOCOL) !== true) {
      if (head.includes(RELAY_PROTOCOL)) onInvalidHandshake();
      return void socket.resume().end(UPGRADE_REQUIRED);
    }
    timer.cancel();
    socket.pause().write(upgrade.accept(RELAY_PROTOCOL));
    onUpgrade(upgrade);
  };
  socket.on("data", onData);
}

function sha256(text: string): Uint8Array {
  return createHash("sha256").update(text).digest();
}

const HANDSHAKE_TIMEOUT_MS = 10_000;
const MAX_HEAD_BYTES = 16_384;
const INVALID_HANDSHAKE_MESSAGE =
  'the WebSocket handshake is invalid; a proxy must use HTTP/1.1 and forward "Upgrade" and "Connection"';
const UPGRADE_REQUIRED =
  "HTTP/1.1 426 Upgrade Required\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n" +
  "Connection: close\r\n\r\n" +
  'This is a TiKV relay. Connect with webSocketDialer() from "@tikv/client/edge".\n';
