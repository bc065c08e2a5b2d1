// SPDX-License-Identifier: Apache-2.0
// Establishes a connection: address resolution, TCP, TLS, then HTTP/2 up to the peer's SETTINGS.
//
// The socket is created here and passed to node:http2, which is the only way to observe every failure: in
// Node, a TLS alert after the handshake destroys the session without an event, and Deno has no
// `session.socket` on "connect". Listeners stay attached for the socket's lifetime, because an unhandled
// error event crashes the process (or, in Deno, spins the event loop).

import type { ClientHttp2Session, SecureClientSessionOptions } from "node:http2";
import type { Socket } from "node:net";
import { isPromise } from "../../async/runtime.ts";
import type { DialTarget } from "../../config/client_options.ts";
import { TikvError } from "../../errors.ts";
import { builtin, missingBuiltin } from "./builtin.ts";
import { codeOf, ConnectionLost, isNetworkCode, toConnectionLost } from "./connection_lost.ts";
import {
  type DialConfig,
  type DialListener,
  H2_ERROR,
  type PendingDial,
  type StreamOpener,
} from "./connector.ts";
import { sniffPeer } from "./sniff.ts";
import { describeTlsFailure, describeValidity, type PemMaterial, tlsConnectOptions } from "./tls.ts";
import { microtask } from "../../async/time/clock.ts";
import { guardAgainstGoaway } from "./goaway_guard.ts";

export interface SocketDialConfig extends DialConfig {
  readonly factory: SessionFactory;
}

export function dial(config: SocketDialConfig, listener: DialListener): PendingDial {
  const attempt = new DialAttempt(config, listener);
  attempt.start();
  return attempt;
}

type Stage = "preparing" | "socket" | "handshake" | "settings" | "connected" | "over";

export const STAGE_TIMEOUT_MESSAGES: Readonly<Record<Stage, string>> = {
  preparing: "the address was not resolved or the TLS material not loaded",
  socket: "no TCP connection was made",
  handshake: "the TLS handshake did not complete",
  settings: "the peer accepted the connection but sent no HTTP/2 SETTINGS (is it a gRPC server?)",
  connected: "no connection step is pending",
  over: "the connection attempt did not complete",
};

class DialAttempt implements PendingDial {
  readonly #config: SocketDialConfig;
  readonly #listener: DialListener;
  #stage: Stage = "preparing";
  #socket: Socket | undefined;
  #handle: SessionHandle | undefined;
  #stopSniff: (() => void) | undefined;

  constructor(config: SocketDialConfig, listener: DialListener) {
    this.#config = config;
    this.#listener = listener;
  }

  start(): void {
    this.#prepare().then(
      ([target, credentials]) => this.#open(target, credentials),
      (error) => this.#fail(toConnectionLost(error)),
    );
  }

  cancel(): void {
    this.#stage = "over";
    this.#discard(new ConnectionLost("the connection attempt was aborted"));
  }

  describeStage(): string {
    return STAGE_TIMEOUT_MESSAGES[this.#stage];
  }

  async #prepare(): Promise<[DialTarget, PemMaterial | undefined]> {
    // Fail before opening a socket if the runtime lacks `node:http2`.
    builtin("node:http2");
    const target = await this.#config.target();
    const credentials = this.#config.tls === undefined ? undefined : await this.#config.tls();
    return [target, credentials];
  }

  #open(target: DialTarget, credentials: PemMaterial | undefined): void {
    if (this.#stage === "over") return;
    this.#stage = "socket";
    let socket: Socket;
    try {
      socket = credentials === undefined
        ? builtin("node:net").connect({ host: target.host, port: target.port })
        : builtin("node:tls").connect(tlsConnectOptions(target, credentials));
    } catch (error) {
      // Invalid TLS material throws here.
      this.#fail(
        credentials === undefined
          ? toConnectionLost(error)
          : describeTlsFailure(error, target, { credentials, wallMs: this.#config.clock.wallNow() }),
      );
      return;
    }
    this.#socket = socket;
    this.#config.sockets.add(socket);
    socket.on("error", (error) => this.#onClosed(error, target, credentials));
    socket.on("close", () => this.#onClosed(undefined, target, credentials));
    socket.on("connect", () => {
      if (this.#stage !== "socket") return;
      socket.setNoDelay(true);
      if (credentials === undefined) this.#startHttp2(socket, target, credentials);
      else this.#stage = "handshake";
    });
    if (credentials !== undefined) {
      socket.on("secureConnect", () => {
        if (this.#stage === "socket" || this.#stage === "handshake") {
          this.#startHttp2(socket, target, credentials);
        }
      });
    }
  }

  #startHttp2(socket: Socket, target: DialTarget, credentials: PemMaterial | undefined): void {
    this.#stage = "settings";
    const scheme = credentials === undefined ? "http" : "https";
    coalesceFrames(socket);
    let handle: SessionHandle;
    try {
      handle = this.#config.factory(`${scheme}://${this.#config.address}`, {
        createConnection: () => socket,
        // The stream window must equal the connection window. Bun uses the connection window size for streams
        // too, so it never replenishes a smaller stream window.
        settings: { enablePush: false, initialWindowSize: this.#config.limits.windowBytes },
        maxSessionMemory: SESSION_MEMORY_MB,
        // Otherwise a `grpc-message` with leading or trailing space, which PD sometimes sends, is silently
        // dropped.
        strictFieldWhitespaceValidation: false,
      });
    } catch (error) {
      return this.#fail(toSessionError(error));
    }
    this.#handle = handle;
    const listen = (h2: ClientHttp2Session): void => {
      h2.on("error", (error) => this.#onClosed(error, target, credentials));
      h2.on("close", () => this.#onClosed(undefined, target, credentials));
      h2.once("remoteSettings", () => {
        if (this.#stage !== "settings") return;
        if (!h2.destroyed) h2.setLocalWindowSize(this.#config.limits.windowBytes);
        this.#stage = "connected";
        this.#listener.onConnected({ h2, opener: handle, socket });
      });
    };
    if (!isPromise(handle.session)) listen(handle.session);
    else handle.session.then(listen, (error) => this.#onClosed(error, target, credentials));
  }

  /** Handles the end of the socket or the session, with or without an error. */
  #onClosed(error: unknown, target: DialTarget, credentials: PemMaterial | undefined): void {
    const stage = this.#stage;
    if (stage === "over") return;
    if (stage === "connected") {
      this.#listener.onLost(error === undefined ? peerClosedError() : toConnectionLost(error));
      return;
    }
    if (credentials !== undefined && error !== undefined && !isNetworkCode(codeOf(error))) {
      this.#fail(describeTlsFailure(error, target, { credentials, wallMs: this.#config.clock.wallNow() }));
    } else if (stage === "settings") {
      this.#diagnose(error, target, credentials);
    } else {
      const closeError = error === undefined ? peerClosedError() : toConnectionLost(error);
      // A PD or TiKV server that has TLS disabled closes the connection on a ClientHello, without an alert.
      const closedInHandshake = credentials !== undefined &&
        (error === undefined || codeOf(error) === "ECONNRESET");
      const message = `${closeError.message} during the TLS handshake (does it speak TLS?)`;
      this.#fail(closedInHandshake ? new ConnectionLost(message, { cause: closeError.cause }) : closeError);
    }
  }

  /** The peer accepted the connection but sent no SETTINGS. Identifies its protocol for the error message. */
  #diagnose(error: unknown, target: DialTarget, credentials: PemMaterial | undefined): void {
    this.#stage = "over";
    const closeError = error === undefined ? peerClosedError() : toConnectionLost(error);
    this.#discard(closeError);
    this.#stopSniff = sniffPeer(this.#config, target, credentials, (diagnosis) => {
      const message = diagnosis ??
        `${closeError.message} before it sent HTTP/2 SETTINGS${this.#hint(credentials)}`;
      const cause = diagnosis === undefined
        ? closeError.cause
        : new TikvError("protocol", diagnosis, { cause: error });
      this.#listener.onLost(new ConnectionLost(message, { cause }));
    });
  }

  /**
   * Suggests a likely cause when the peer closes without sending anything. The peer may also just have shut
   * down.
   */
  #hint(credentials: PemMaterial | undefined): string {
    if (credentials === undefined) return " (does it expect TLS?)";
    if (credentials.cert === undefined) return "";
    const validity = describeValidity(credentials, this.#config.clock.wallNow());
    return ` (did it refuse the client certificate?${validity})`;
  }

  #fail(connectionError: ConnectionLost): void {
    if (this.#stage === "over") return;
    this.#stage = "over";
    this.#discard(connectionError);
    this.#listener.onLost(connectionError);
  }

  #discard(connectionError: ConnectionLost): void {
    this.#stopSniff?.();
    // Deferred: destroying a session from one of its event handlers crashes Deno.
    this.#config.clock.timer(0, () => {
      this.#handle?.destroy(connectionError);
      this.#socket?.destroy();
    });
  }
}

/** Cloudflare Workers have `node:http2`, but its functions are stubs that throw. */
function toSessionError(error: unknown): ConnectionLost {
  return toConnectionLost(
    /not implemented/i.test(String(error)) ? missingBuiltin("node:http2", error) : error,
  );
}

export function peerClosedError(): ConnectionLost {
  return new ConnectionLost("the peer closed the connection");
}

/**
 * Deno's `node:http2` writes each frame to the socket separately, which costs a large message one system call per
 * 16 KiB. After a full frame, this corks the socket until the frames that follow synchronously are queued too.
 */
function coalesceFrames(socket: Socket): void {
  if (!("Deno" in globalThis)) return;
  const write = socket.write.bind(socket) as (chunk: Uint8Array | string, ...rest: unknown[]) => boolean;
  socket.write = (chunk: Uint8Array | string, ...rest: unknown[]): boolean => {
    if (chunk.length >= FULL_FRAME_BYTES && socket.writableCorked === 0) {
      socket.cork();
      microtask(() => socket.uncork());
    }
    return write(chunk, ...rest);
  };
}

/** An HTTP/2 implementation bound to one socket: `node:http2` or a library on top of it. */
export interface SessionHandle extends StreamOpener {
  readonly session: ClientHttp2Session | Promise<ClientHttp2Session>;
}

/** Starts HTTP/2 on the socket that `options.createConnection` returns. */
export type SessionFactory = (authority: string, options: SecureClientSessionOptions) => SessionHandle;

/** Starts a session with `node:http2`. */
export function createNativeSession(authority: string, options: SecureClientSessionOptions): SessionHandle {
  const session = builtin("node:http2").connect(authority, options);
  guardAgainstGoaway(session);
  return {
    session,
    request: (headers) => session.request(headers),
    recordRead: () => {},
    // Pass an error: without one, streams in Node and Deno end silently and their callers hang.
    destroy: (connectionError) => session.destroy(connectionError, H2_ERROR.CANCEL),
  };
}

const FULL_FRAME_BYTES = 16_384;

/** The default of 10 MB resets streams with ENHANCE_YOUR_CALM under load. */
const SESSION_MEMORY_MB = 4096;
