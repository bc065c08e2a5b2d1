// SPDX-License-Identifier: Apache-2.0
// The server side of the transport interface, implemented over sockets (`server/server.ts`) and in memory
// (`memory/transport.ts`).

import type { Metadata } from "./transport.ts";

/** The status with which a service ends a call; absent means success. */
export interface ServerStatus {
  /** The gRPC status code. */
  readonly code: number;
  readonly message: string;
  readonly trailers?: Metadata | undefined;
}

/** The server side of a call. */
export interface ServerCall {
  /**
   * The RPC's path, such as `/tikvpb.Tikv/RawGet`. For a plain HTTP request it starts with the method, as in
   * `GET /pd/api/v1/stores?state=0`, and the response is one message with the trailer
   * {@linkcode HTTP_STATUS}.
   */
  readonly path: string;
  readonly metadata: Metadata;
  /** The listener's address. */
  readonly localAddress: string;
  /** Aborted when the caller cancelled, the connection was lost, or the call timed out. */
  readonly signal: AbortSignal;
  /** The caller's remaining timeout when the call arrived. */
  readonly timeoutMs?: number | undefined;
  /** Sends one message. Returns false if the send buffer is full; `onDrain` follows. */
  send(message: Uint8Array): boolean;
  /** Ends the call; later sends and ends do nothing. */
  end(status?: ServerStatus): void;
}

/** A service's callbacks for an accepted call. */
export interface ServerHandlers {
  /** One whole message. It may be a view on a larger buffer: copy it to retain it. */
  onMessage(message: Uint8Array): void;
  /** The caller half-closed. */
  onEnd?(): void;
  onDrain?(): void;
}

/** Accepts a call, or returns undefined for an unknown method (gRPC `UNIMPLEMENTED`). */
export type Service = (call: ServerCall) => ServerHandlers | undefined;

/** A running listener. */
export interface Listener {
  /** `host:port` as bound. */
  readonly address: string;
  /** Stops listening and drops every connection. Idempotent. */
  close(): Promise<void>;
  /** Drops every connection but keeps listening. */
  disconnectAll(): void;
}

/** The trailer that sets the status of a plain HTTP response, by default 200. */
export const HTTP_STATUS = "http-status";
