// SPDX-License-Identifier: Apache-2.0
// The interface between the client and the network. It exchanges whole gRPC messages as bytes, independently
// of protobuf. Implemented over HTTP/2 (`http2/`, `edge/`) and in memory (`memory/`).

import type { Deadline } from "../async/time/deadline.ts";

/** gRPC metadata with lowercase names. Values of names that end in `-bin` are base64-encoded. */
export type Metadata = Readonly<Record<string, string>>;

/** The target of a call, which the transport resolves to a network address. */
export interface Endpoint {
  /** `host:port` as the cluster advertises it. Connections are pooled by this key. */
  readonly address: string;
  readonly kind: "pd" | "store";
  /** Which of several connections to the address to use; 0 when absent. */
  readonly lane?: number | undefined;
}

/** Identifies one connection, so that a late failure of an old one cannot close its successor. */
export interface ConnectionId {
  readonly address: string;
  readonly version: number;
}

/** The final status of a call. */
export interface WireStatus {
  /** The gRPC status code; 0 is success. */
  readonly code: number;
  readonly message: string;
  readonly trailers: Metadata;
  /** What ended the call: a status from the peer, a transport failure, or the caller. */
  readonly origin: "peer" | "transport" | "caller";
  /** False only if the peer certainly did not execute the request. */
  readonly isMaybeExecuted: boolean;
  /** The TLS handshake failed: trying the same endpoint again cannot help. */
  readonly isTlsFailure?: boolean | undefined;
  /** The connection was refused, the host name does not resolve, or access is not permitted. */
  readonly isAbsent?: boolean | undefined;
  readonly cause?: unknown;
  /** The connection that carried the call, when there was one. */
  readonly connection?: ConnectionId | undefined;
}

/** Stream callbacks, always invoked asynchronously. `onClose` is called exactly once, last. */
export interface StreamHandlers {
  onHeaders?(headers: Metadata): void;
  /** One whole message. It may be a view on a larger buffer: copy it to retain it. */
  onMessage(message: Uint8Array): void;
  /** Returns `size` bytes in which the transport may assemble the next message. They are not zeroed. */
  allocate?(size: number): Uint8Array;
  /**
   * Called when a message exceeds the size limit. The returned sink receives all `size` bytes as they arrive.
   * Without this handler, such a message ends the call.
   */
  onLargeMessage?(size: number): (chunk: Uint8Array) => void;
  /** Called when the send buffer has drained after `send` returned false. */
  onDrain?(): void;
  /**
   * Called when the peer raises its initial flow-control window after this stream opened. Bun does not apply
   * the change to a stream that has already received a window update, which can stall it. The caller should
   * therefore replace a long-lived stream.
   */
  onOutdated?(): void;
  onClose(status: WireStatus): void;
}

/** The sending side of a stream. */
export interface WireStream {
  /**
   * Sends one message, whose bytes the transport then owns. Returns false if the send buffer is full: the
   * message was accepted, but the caller should wait for `onDrain`. On a closed stream, does nothing and
   * returns false.
   */
  send(message: Uint8Array): boolean;
  /**
   * Like `send`, for a message that is the concatenation of the chunks. They must not be modified or transferred,
   * because a retry sends them again. Without this method, the client joins them.
   */
  sendChunks?(chunks: readonly Uint8Array[]): boolean;
  /** Half-closes the stream: the client sends no more messages. */
  end(): void;
  /** Ends the call on both sides; `onClose` follows with `origin: "caller"` and this cause. */
  cancel(cause: unknown): void;
}

/** Options of a call. */
export interface WireOptions {
  /** Timeout and cancellation of the call. The timeout is sent to the peer as `grpc-timeout`. */
  readonly deadline: Deadline;
  readonly metadata?: Metadata | undefined;
  /** Maximum size of a buffered message from the peer; see {@linkcode StreamHandlers.onLargeMessage}. */
  readonly maxMessageBytes?: number | undefined;
}

/** The response to a unary call. */
export interface UnaryResponse {
  readonly headers: Metadata;
  readonly trailers: Metadata;
  /** The message; owned by the receiver. */
  readonly message: Uint8Array;
}

/** A plain HTTP request, for APIs without a gRPC method. */
export interface HttpRequest {
  /** The HTTP method, such as `"GET"`. */
  readonly method: string;
  /** The percent-encoded path and query. */
  readonly target: string;
  /** A UTF-8 JSON body. */
  readonly body?: Uint8Array | undefined;
}

/** The response to a plain HTTP request, whatever its status. */
export interface HttpResponse {
  /** The HTTP status code. */
  readonly status: number;
  /** The whole body; owned by the receiver. */
  readonly body: Uint8Array;
}

/** Carries gRPC calls to the servers of a cluster. */
export interface Transport {
  /**
   * Makes a unary call. Rejects with an `RpcError` (see `grpc_status.ts`) unless the status is 0, and with
   * the signal's own reason when the caller aborted.
   */
  unary(endpoint: Endpoint, path: string, message: Uint8Array, options: WireOptions): Promise<UnaryResponse>;
  /** Returns a stream immediately. Connection failures are reported through the handlers. */
  stream(endpoint: Endpoint, path: string, handlers: StreamHandlers, options: WireOptions): WireStream;
  /**
   * Sends a plain HTTP request. Resolves for any status, and rejects like `unary` if there is no response.
   * Without this method, PD's HTTP API is unavailable.
   */
  http?(endpoint: Endpoint, request: HttpRequest, options: WireOptions): Promise<HttpResponse>;
  /** Connects and resolves when the endpoint can serve calls. */
  connect(endpoint: Endpoint, deadline: Deadline): Promise<void>;
  /**
   * Closes the connections to an address, or only those up to `version`. Their calls end with `origin:
   * "transport"`.
   */
  closeAddress(address: string, version?: number): void;
  /**
   * Whether large messages to an address may stall a long-lived stream (see {@linkcode StreamHandlers.onOutdated}).
   * The client then sends large requests as unary calls.
   */
  mayStall?(address: string): boolean;
  /**
   * Closes each connection after its last call ends. Called when the client that owns the transport becomes
   * idle.
   */
  drain?(): void;
  /**
   * Whether an open connection keeps the process alive. If so, the client keeps the process alive itself
   * after closing idle connections, so that the idle close does not change when the process exits.
   */
  keepsProcessAlive?(): boolean;
  /** Ends every call and resolves when all connections are closed. Idempotent. */
  close(): Promise<void>;
  /**
   * Whether `close()` gives the peer a grace period to finish half-closed streams. Otherwise they are
   * cancelled.
   */
  readonly waitsForEnds?: boolean | undefined;
}
