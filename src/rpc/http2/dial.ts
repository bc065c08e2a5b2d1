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
import { codeOf, ConnectionLost, isNetworkCode, lossOfError } from "./connection_lost.ts";
import { type Dialing, type DialListener, type DialPlan, H2_ERROR, type Http2Streams } from "./connector.ts";
import { sniffPeer } from "./sniff.ts";
import { describeTlsFailure, describeValidity, type PemMaterial, tlsConnectOptions } from "./tls.ts";
import { microtask } from "../../async/time/clock.ts";
import { guardAgainstGoaway } from "./goaway_guard.ts";

export interface SocketDialPlan extends DialPlan {
  readonly link: LinkMaker;
}

export function dial(plan: SocketDialPlan, listener: DialListener): Dialing {
  const attempt = new DialAttempt(plan, listener);
  attempt.start();
  return attempt;
}

type Stage = "preparing" | "socket" | "handshake" | "settings" | "connected" | "over";

/** The timeout message for each stage. */
export const WAITING_FOR: Readonly<Record<Stage, string>> = {
  preparing: "the address was not resolved or the TLS material not loaded",
  socket: "no TCP connection was made",
  handshake: "the TLS handshake did not complete",
  settings: "the peer accepted the connection but sent no HTTP/2 SETTINGS (is it a gRPC server?)",
  connected: "no connection step is pending",
  over: "the connection attempt did not complete",
};

class DialAttempt implements Dialing {
  readonly #plan: SocketDialPlan;
  readonly #listener: DialListener;
  #stage: Stage = "preparing";
  #socket: Socket | undefined;
  #link: Http2Link | undefined;
  #stopSniff: (() => void) | undefined;

  constructor(plan: SocketDialPlan, listener: DialListener) {
    this.#plan = plan;
    this.#listener = listener;
  }

  start(): void {
    this.#prepare().then(
      ([target, material]) => this.#open(target, material),
      (error) => this.#fail(lossOfError(error)),
    );
  }

  cancel(): void {
    this.#stage = "over";
    this.#discard(new ConnectionLost("the connection attempt was aborted"));
  }

  describeStage(): string {
    return WAITING_FOR[this.#stage];
  }

  async #prepare(): Promise<[DialTarget, PemMaterial | undefined]> {
    // Fail before opening a socket if the runtime lacks `node:http2`.
    builtin("node:http2");
    const target = await this.#plan.target();
    const material = this.#plan.tls === undefined ? undefined : await this.#plan.tls();
    return [target, material];
  }

  #open(target: DialTarget, material: PemMaterial | undefined): void {
    if (this.#stage === "over") return;
    this.#stage = "socket";
    let socket: Socket;
    try {
      socket = material === undefined
        ? builtin("node:net").connect({ host: target.host, port: target.port })
        : builtin("node:tls").connect(tlsConnectOptions(target, material));
    } catch (error) {
      // Invalid TLS material throws here.
      this.#fail(
        material === undefined
          ? lossOfError(error)
          : describeTlsFailure(error, target, { material, wallMs: this.#plan.clock.wallNow() }),
      );
      return;
    }
    this.#socket = socket;
    this.#plan.sockets.add(socket);
    socket.on("error", (error) => this.#broken(error, target, material));
    socket.on("close", () => this.#broken(undefined, target, material));
    socket.on("connect", () => {
      if (this.#stage !== "socket") return;
      socket.setNoDelay(true);
      if (material === undefined) this.#startHttp2(socket, target, material);
      else this.#stage = "handshake";
    });
    if (material !== undefined) {
      socket.on("secureConnect", () => {
        if (this.#stage === "socket" || this.#stage === "handshake") {
          this.#startHttp2(socket, target, material);
        }
      });
    }
  }

  #startHttp2(socket: Socket, target: DialTarget, material: PemMaterial | undefined): void {
    this.#stage = "settings";
    const scheme = material === undefined ? "http" : "https";
    coalesceFrames(socket);
    let link: Http2Link;
    try {
      link = this.#plan.link(`${scheme}://${this.#plan.address}`, {
        createConnection: () => socket,
        // The stream window must equal the connection window: Bun applies the latter to its streams, and
        // never replenishes a smaller stream window.
        settings: { enablePush: false, initialWindowSize: this.#plan.limits.windowBytes },
        maxSessionMemory: SESSION_MEMORY_MB,
        // Otherwise a `grpc-message` with leading or trailing space, which PD sometimes sends, is silently
        // dropped.
        strictFieldWhitespaceValidation: false,
      });
    } catch (error) {
      return this.#fail(lossOfLink(error));
    }
    this.#link = link;
    const listen = (h2: ClientHttp2Session): void => {
      h2.on("error", (error) => this.#broken(error, target, material));
      h2.on("close", () => this.#broken(undefined, target, material));
      h2.once("remoteSettings", () => {
        if (this.#stage !== "settings") return;
        if (!h2.destroyed) h2.setLocalWindowSize(this.#plan.limits.windowBytes);
        this.#stage = "connected";
        this.#listener.connected({ h2, link, socket });
      });
    };
    if (!isPromise(link.session)) listen(link.session);
    else link.session.then(listen, (error) => this.#broken(error, target, material));
  }

  /** Handles the end of the socket or the session, with or without an error. */
  #broken(error: unknown, target: DialTarget, material: PemMaterial | undefined): void {
    const stage = this.#stage;
    if (stage === "over") return;
    if (stage === "connected") {
      this.#listener.lost(error === undefined ? closedByPeer() : lossOfError(error));
      return;
    }
    if (material !== undefined && error !== undefined && !isNetworkCode(codeOf(error))) {
      this.#fail(describeTlsFailure(error, target, { material, wallMs: this.#plan.clock.wallNow() }));
    } else if (stage === "settings") {
      this.#diagnose(error, target, material);
    } else {
      const observed = error === undefined ? closedByPeer() : lossOfError(error);
      // PD and TiKV without TLS close the connection on a ClientHello, without an alert.
      const isEnded = material !== undefined && (error === undefined || codeOf(error) === "ECONNRESET");
      const message = `${observed.message} during the TLS handshake (does it speak TLS?)`;
      this.#fail(isEnded ? new ConnectionLost(message, { cause: observed.cause }) : observed);
    }
  }

  /** The peer accepted the connection but sent no SETTINGS. Identifies its protocol for the error message. */
  #diagnose(error: unknown, target: DialTarget, material: PemMaterial | undefined): void {
    this.#stage = "over";
    const observed = error === undefined ? closedByPeer() : lossOfError(error);
    this.#discard(observed);
    this.#stopSniff = sniffPeer(this.#plan, target, material, (finding) => {
      const message = finding ?? `${observed.message} before it sent HTTP/2 SETTINGS${this.#hint(material)}`;
      const cause = finding === undefined
        ? observed.cause
        : new TikvError("protocol", finding, { cause: error });
      this.#listener.lost(new ConnectionLost(message, { cause }));
    });
  }

  /** Suggests a likely cause when the peer closes silently, though it may simply have stopped. */
  #hint(material: PemMaterial | undefined): string {
    if (material === undefined) return " (does it expect TLS?)";
    if (material.cert === undefined) return "";
    const validity = describeValidity(material, this.#plan.clock.wallNow());
    return ` (did it refuse the client certificate?${validity})`;
  }

  #fail(loss: ConnectionLost): void {
    if (this.#stage === "over") return;
    this.#stage = "over";
    this.#discard(loss);
    this.#listener.lost(loss);
  }

  #discard(loss: ConnectionLost): void {
    this.#stopSniff?.();
    // Deferred: destroying a session from one of its event handlers crashes Deno.
    this.#plan.clock.timer(0, () => {
      this.#link?.destroy(loss);
      this.#socket?.destroy();
    });
  }
}

/** Cloudflare Workers have `node:http2`, but its functions are stubs that throw. */
function lossOfLink(error: unknown): ConnectionLost {
  return lossOfError(/not implemented/i.test(String(error)) ? missingBuiltin("node:http2", error) : error);
}

export function closedByPeer(): ConnectionLost {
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
export interface Http2Link extends Http2Streams {
  readonly session: ClientHttp2Session | Promise<ClientHttp2Session>;
}

/** Starts HTTP/2 on the socket that `options.createConnection` returns. */
export type LinkMaker = (authority: string, options: SecureClientSessionOptions) => Http2Link;

/** Starts a session with `node:http2`. */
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

const FULL_FRAME_BYTES = 16_384;

/** The default of 10 MB resets streams with ENHANCE_YOUR_CALM under load. */
const SESSION_MEMORY_MB = 4096;
