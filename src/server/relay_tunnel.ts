// SPDX-License-Identifier: Apache-2.0

import net, { type Socket } from "node:net";
import tls from "node:tls";
import type { Clock, Timer } from "../async/time/clock.ts";
import type { DialTarget } from "../config/client_options.ts";
import { RELAY_CLOSE } from "../rpc/edge/relay_protocol.ts";
import { codeOf, isNetworkCode, toConnectionLost } from "../rpc/http2/connection_lost.ts";
import {
  describeTlsFailure,
  describeValidity,
  isPostHandshakeRejection,
  type PemMaterial,
  tlsConnectOptions,
} from "../rpc/http2/tls.ts";
import { encodeClose, encodeFrame, OPCODE, WebSocketReader } from "./websocket.ts";

export interface TunnelOptions {
  readonly clock: Clock;
  readonly idleMs: number;
  /** Called once if the relay ends the tunnel for any reason but the server's orderly close. */
  readonly onFailure: (reason: string) => void;
}

export interface Upstream {
  readonly target: DialTarget;
  readonly credentials: PemMaterial | undefined;
  readonly protocol: string;
}

/** Copies bytes between an accepted WebSocket and one server, with backpressure in both directions. */
export class Tunnel {
  readonly #client: Socket;
  readonly #options: TunnelOptions;
  #server: Socket | undefined;
  #timer: Timer;
  #lastActivityAt: number;
  #isClosed = false;

  /** @param client paused; it is not read until the server has accepted the connection */
  constructor(client: Socket, options: TunnelOptions) {
    this.#client = client;
    this.#options = options;
    this.#lastActivityAt = options.clock.now();
    this.#timer = options.clock.timer(
      CONNECT_TIMEOUT_MS,
      () => this.close(RELAY_CLOSE.failed, "connecting timed out"),
    );
    client.once("close", () => this.#release());
  }

  open({ target, credentials, protocol }: Upstream): void {
    if (this.#isClosed) return;
    const client = this.#client;
    const { clock } = this.#options;
    const server = this.#server = credentials === undefined
      ? net.connect({ host: target.host, port: target.port })
      : tls.connect({ ...tlsConnectOptions(target, credentials), ALPNProtocols: [protocol] });
    let isConnected = false;
    let hasResponded = false;
    // With TLS 1.3, a server that rejects the client certificate may close without an alert. An HTTP/2 client
    // sends no request before the server's SETTINGS, so no request can have been executed.
    const closeBeforeResponse = (reason: string): void => {
      const validity = credentials === undefined ? "" : describeValidity(credentials, clock.wallNow());
      this.close(validity === "" ? RELAY_CLOSE.failed : RELAY_CLOSE.tls, reason + validity);
    };
    const isBeforeResponse = (): boolean => isConnected && !hasResponded && protocol === "h2";
    server.on("error", (error) => {
      // The TLS close code guarantees to the client that the server has read no request.
      if (
        credentials !== undefined &&
        (isConnected ? isPostHandshakeRejection(error) : !isNetworkCode(codeOf(error)))
      ) {
        const { message } = describeTlsFailure(error, target, {
          credentials,
          wallMs: clock.wallNow(),
        });
        return this.close(RELAY_CLOSE.tls, message);
      }
      const { isAbsent, message } = toConnectionLost(error);
      if (isBeforeResponse()) return closeBeforeResponse(message);
      this.close(isAbsent ? RELAY_CLOSE.absent : RELAY_CLOSE.failed, message);
    });
    server.on("close", () => {
      if (isBeforeResponse()) closeBeforeResponse("the server closed the connection before it responded");
      else this.close(RELAY_CLOSE.ended, "");
    });
    server.on("data", (chunk: Uint8Array) => {
      if (this.#isClosed) return;
      hasResponded = true;
      this.#lastActivityAt = clock.now();
      if (!client.write(encodeFrame(OPCODE.BINARY, chunk))) server.pause();
    });
    client.on("drain", () => server.resume());
    server.on("drain", () => client.resume());
    server.once(credentials === undefined ? "connect" : "secureConnect", () => {
      if (this.#isClosed) return;
      isConnected = true;
      server.setNoDelay(true);
      this.#timer.cancel();
      this.#lastActivityAt = clock.now();
      this.#checkIdleTimeout();
      const reader = new WebSocketReader();
      client.on("data", (chunk: Uint8Array) => this.#forward(reader, { chunk, server }));
      client.resume();
    });
  }

  /** Sends a close frame and lingers so that the client can read it. */
  close(code: number, reason: string): void {
    if (this.#isClosed) return;
    this.#release();
    if (code !== RELAY_CLOSE.ended) this.#options.onFailure(reason);
    // Discard unread input: closing with it pending would reset the connection, and the client could lose the
    // close frame.
    this.#client.resume().end(encodeClose(code, reason));
    this.#timer = this.#options.clock.timer(LINGER_MS, () => this.#client.destroy());
  }

  #forward(reader: WebSocketReader, { chunk, server }: { chunk: Uint8Array; server: Socket }): void {
    if (this.#isClosed) return;
    try {
      for (const { opcode, payload } of reader.read(chunk)) {
        if (opcode === OPCODE.CLOSE) return this.close(RELAY_CLOSE.ended, "");
        if (opcode === OPCODE.BINARY && payload.length > 0) {
          this.#lastActivityAt = this.#options.clock.now();
          if (!server.write(payload)) this.#client.pause();
        } else if (opcode === OPCODE.PING && !this.#client.writableNeedDrain) {
          this.#client.write(encodeFrame(OPCODE.PONG, payload));
        }
      }
    } catch (error) {
      this.close(RELAY_CLOSE.failed, toConnectionLost(error).message);
    }
  }

  #checkIdleTimeout(): void {
    const { clock, idleMs } = this.#options;
    const remainingMs = this.#lastActivityAt + idleMs - clock.now();
    if (remainingMs > 0) this.#timer = clock.timer(remainingMs, () => this.#checkIdleTimeout());
    else this.close(RELAY_CLOSE.failed, `it was idle for ${idleMs} ms`);
  }

  #release(): void {
    this.#isClosed = true;
    this.#timer.cancel();
    this.#server?.destroy();
  }
}

const CONNECT_TIMEOUT_MS = 10_000;
const LINGER_MS = 2_000;
