// SPDX-License-Identifier: Apache-2.0
// The interface to an HTTP/2 implementation: the subset of `node:http2` that subchannels, sessions and calls
// use. `rpc/edge/` implements it over web streams.

import type { Clock } from "../../async/time/clock.ts";
import type { DialTarget } from "../../config/client_options.ts";
import type { HeaderFields } from "../grpc_metadata.ts";
import type { HttpRequest, HttpResponse, Metadata } from "../transport.ts";
import type { ConnectionLost } from "./connection_lost.ts";
import type { PemMaterial, TlsSource } from "./tls.ts";

export interface Connector {
  /** Starts an HTTP/2 connection. The listener is never called synchronously. */
  dial(config: DialConfig, listener: DialListener): PendingDial;
  /** Sends one HTTP/1.1 request on a new connection. */
  exchange(config: ExchangeConfig, request: HttpRequest): Promise<HttpResponse>;
  /** Whether the connector sends keepalive pings itself, in which case the session sends none. */
  readonly sendsPings?: boolean | undefined;
}

export interface SessionLimits {
  readonly connectTimeoutMs: number;
  readonly pingIntervalMs: number;
  readonly pingTimeoutMs: number;
  readonly idleCloseMs: number;
  /** The receive window of the connection and of each stream. */
  readonly windowBytes: number;
}

export interface DialConfig {
  /** The advertised address, for `:authority`. */
  readonly address: string;
  readonly clock: Clock;
  readonly sockets: SocketTracker;
  readonly target: () => DialTarget | Promise<DialTarget>;
  readonly tls: TlsSource | undefined;
  readonly limits: SessionLimits;
}

/** The destination and limits of an HTTP/1.1 request. */
export interface ExchangeConfig {
  readonly clock: Clock;
  readonly target: DialTarget;
  readonly credentials: PemMaterial | undefined;
  /** All request headers, with lowercase names. */
  readonly headers: Metadata;
  readonly maxBodyBytes: number;
  readonly signal: AbortSignal;
}

/** Receives the outcome of a dial. `onLost` may also be called later, and more than once. */
export interface DialListener {
  onConnected(connected: EstablishedConnection): void;
  onLost(connectionError: ConnectionLost): void;
}

export interface PendingDial {
  /** Cancels the dial. The listener is not called afterwards. */
  cancel(): void;
  /** Describes the pending dial stage, for use at the start of a timeout message. */
  describeStage(): string;
  /** Opens a stream that is sent with the connection preface, before the peer's SETTINGS (RFC 9113 3.4). */
  request?(headers: Metadata): Http2Stream;
}

/** A connection on which the peer's SETTINGS have arrived. */
export interface EstablishedConnection {
  readonly h2: Http2Peer;
  readonly opener: StreamOpener;
  readonly socket: { readonly destroyed: boolean; destroy(): void };
}

/** The peer's connection-level state and events. */
export interface Http2Peer {
  readonly destroyed: boolean;
  readonly remoteSettings: {
    readonly maxConcurrentStreams?: number | undefined;
    readonly initialWindowSize?: number | undefined;
  };
  on(event: "remoteSettings", listener: () => void): void;
  on(event: "goaway", listener: (code: number, lastStreamId: number) => void): void;
  ping(callback: (error: Error | null) => void): void;
}

/** Opens and ends the streams of a connection. */
export interface StreamOpener {
  /** Opens a stream. If this fails, nothing was sent. */
  request(headers: Metadata): Http2Stream | Promise<Http2Stream>;
  /** Records activity on the stream, for keepalive. */
  recordRead(stream: Http2Stream): void;
  /** Ends the session and its streams. */
  destroy(connectionError: ConnectionLost): void;
  /**
   * Whether `destroy()` is safe to call in a microtask. Otherwise it is deferred to a later event loop turn.
   */
  readonly canDestroyInMicrotask?: boolean | undefined;
}

export type ResponseHeaders = HeaderFields & {
  readonly ":status"?: number | undefined;
  readonly "content-type"?: string | undefined;
};

/** One HTTP/2 stream. Its last event is always `close`. */
export interface Http2Stream {
  readonly id?: number | undefined;
  /** The error code of the RST_STREAM that closed it. */
  readonly rstCode: number | undefined;
  /** Bytes written but not yet sent. */
  readonly writableLength: number;
  /** Returns false if `drain` will follow. */
  write(chunk: Uint8Array): boolean;
  end(chunk?: Uint8Array): void;
  cork(): void;
  uncork(): void;
  /** Resets the stream. */
  close(code: number): void;
  on(event: "response", listener: (headers: ResponseHeaders, flags: number) => void): void;
  on(event: "trailers", listener: (trailers: ResponseHeaders) => void): void;
  on(event: "data", listener: (chunk: Uint8Array) => void): void;
  on(event: "end" | "error" | "close" | "drain", listener: () => void): void;
}

/** Error codes of RST_STREAM and GOAWAY (RFC 9113, section 7). */
export const H2_ERROR = {
  NO_ERROR: 0,
  PROTOCOL_ERROR: 1,
  FLOW_CONTROL_ERROR: 3,
  FRAME_SIZE_ERROR: 6,
  REFUSED_STREAM: 7,
  CANCEL: 8,
  COMPRESSION_ERROR: 9,
  ENHANCE_YOUR_CALM: 11,
} as const;

/** The flag of the last DATA or HEADERS frame of a stream. */
export const END_STREAM = 1;

/** Counts open sockets, so that `close()` can wait for the last one and tests can detect leaks. */
export class SocketTracker {
  #count = 0;
  #waiters: (() => void)[] = [];

  get count(): number {
    return this.#count;
  }

  /** Counts the socket until it has closed. */
  add(socket: { once(event: "close", listener: () => void): unknown }): void {
    this.#count++;
    socket.once("close", () => {
      this.#count--;
      if (this.#count > 0) return;
      const waiters = this.#waiters;
      this.#waiters = [];
      for (const resolve of waiters) resolve();
    });
  }

  allClosed(): Promise<void> {
    if (this.#count === 0) return Promise.resolve();
    return new Promise((resolve) => this.#waiters.push(resolve));
  }
}
