// SPDX-License-Identifier: Apache-2.0
// The seam between the client and the network: whole gRPC messages as bytes, in and out. It knows
// nothing of protobuf. Two implementations: HTTP/2 (`http2/`) and in memory (`memory/transport.ts`).

import type { Deadline } from "../async/time/deadline.ts";

/** gRPC metadata with lower-case names; a value of a name that ends in `-bin` is base64 text. */
export type Metadata = Readonly<Record<string, string>>;

/** The target of a call, which the transport resolves to a network address. */
export interface Endpoint {
  /** `host:port` as the cluster advertises it; also the key under which connections are kept. */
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

/** How a call ended. */
export interface WireStatus {
  /** The gRPC status code; 0 is success. */
  readonly code: number;
  readonly message: string;
  readonly trailers: Metadata;
  /** What ended the call: a status from the peer, a transport failure, or the caller. */
  readonly origin: "peer" | "transport" | "caller";
  /** False only when the peer certainly never saw the request. */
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
   * The peer raised its initial flow-control window after this stream opened. Bun does not apply that to
   * streams that already received a window update, which can stall them, so replace long-lived streams.
   */
  onOutdated?(): void;
  onClose(status: WireStatus): void;
}

/** The sending side of a stream. */
export interface WireStream {
  /**
   * Sends one message; the transport owns the bytes from then on. Returns false when the peer does
   * not keep up: the message was taken, and the caller should wait for `onDrain`.
   * After the close it does nothing and returns false.
   */
  send(message: Uint8Array): boolean;
  /**
   * Like `send`, for a message that is the concatenation of the chunks. They must not be modified or transferred,
   * because a retry sends them again. Without this method, the client joins them.
   */
  sendChunks?(chunks: readonly Uint8Array[]): boolean;
  /** Half-closes: no message follows. */
  end(): void;
  /** Ends the call on both sides; `onClose` follows with `origin: "caller"` and this cause. */
  cancel(cause: unknown): void;
}

/** Options of a call. */
export interface WireOptions {
  /** Timeout and cancellation of the call. The timeout is sent to the peer as `grpc-timeout`. */
  readonly deadline: Deadline;
  readonly metadata?: Metadata | undefined;
  /** The largest message taken from the peer as a whole; see {@linkcode StreamHandlers.onLargeMessage}. */
  readonly maxMessageBytes?: number | undefined;
}

/** The response to a unary call. */
export interface UnaryReply {
  readonly headers: Metadata;
  readonly trailers: Metadata;
  /** The message; owned by the receiver. */
  readonly message: Uint8Array;
}

/** A plain HTTP request, for what a server has no gRPC method for. */
export interface HttpRequest {
  /** Such as `"GET"`. */
  readonly method: string;
  /** The path and the query, encoded. */
  readonly target: string;
  /** JSON, encoded. */
  readonly body?: Uint8Array | undefined;
}

/** The response to a plain HTTP request, whatever its status. */
export interface HttpReply {
  /** Such as 200 or 404. */
  readonly status: number;
  /** The whole body; owned by the receiver. */
  readonly body: Uint8Array;
}

/** A way to reach the servers of a cluster. */
export interface Transport {
  /**
   * Makes a unary call. Rejects with an `RpcError` (see `grpc_status.ts`) unless the status is 0, and with
   * the signal's own reason when the caller aborted.
   */
  unary(endpoint: Endpoint, path: string, message: Uint8Array, options: WireOptions): Promise<UnaryReply>;
  /** Opens a stream at once; connecting, and failing to, is reported through the handlers. */
  stream(endpoint: Endpoint, path: string, handlers: StreamHandlers, options: WireOptions): WireStream;
  /**
   * Sends a plain HTTP request. Resolves for any status, and rejects like `unary` if there is no response.
   * Without this method, PD's HTTP API is unavailable.
   */
  http?(endpoint: Endpoint, request: HttpRequest, options: WireOptions): Promise<HttpReply>;
  /** Connects and resolves when the endpoint can serve calls. */
  connect(endpoint: Endpoint, deadline: Deadline): Promise<void>;
  /**
   * Closes the connections to an address: all of them, or with a version only those that are not
   * newer. Calls on them end with `origin: "transport"`.
   */
  closeAddress(address: string, version?: number): void;
  /**
   * Whether large messages to an address may stall a long-lived stream (see {@linkcode StreamHandlers.onOutdated}).
   * The client then sends large requests as unary calls.
   */
  mayStall?(address: string): boolean;
  /** Closes each connection after its last call. A client that owns the transport calls it when it becomes idle. */
  drain?(): void;
  /** Whether an open connection keeps the process alive. An idle client then does so in its place. */
  keepsProcessAlive?(): boolean;
  /** Ends every call and connection; resolves when nothing is left. Idempotent. */
  close(): Promise<void>;
  /**
   * Whether `close()` gives the peer a grace period to finish half-closed streams. Otherwise they are
   * cancelled.
   */
  readonly waitsForEnds?: boolean | undefined;
}
