// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../../errors.ts";
import { GRPC } from "../grpc_status.ts";
import type { ConnectionId, WireStatus } from "../transport.ts";

/** A failed dial or a lost connection, normalized across runtimes. */
export class ConnectionLost extends Error {
  /** The TLS handshake failed, so a retry on the same endpoint would fail too. */
  readonly isTlsFailure: boolean;
  /** The connection was refused, the host name does not resolve, or access is not permitted. */
  readonly isAbsent: boolean;

  constructor(
    message: string,
    options: { cause?: unknown; isTlsFailure?: boolean; isAbsent?: boolean } = {},
  ) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = "ConnectionLost";
    this.isTlsFailure = options.isTlsFailure === true;
    this.isAbsent = options.isAbsent === true;
  }

  /** Returns the status of a call that used or waited for this connection. */
  status(connection: ConnectionId | undefined, isMaybeExecuted: boolean): WireStatus {
    return {
      code: GRPC.UNAVAILABLE,
      message: this.message,
      trailers: {},
      origin: "transport",
      isMaybeExecuted,
      isTlsFailure: this.isTlsFailure,
      isAbsent: this.isAbsent,
      cause: this.cause ?? this,
      connection,
    };
  }
}

/** Wraps an error from a socket, session or stream, with a readable message. */
export function toConnectionLost(error: unknown): ConnectionLost {
  if (error instanceof ConnectionLost) return error;
  if (TikvError.is(error)) return new ConnectionLost(error.message, { cause: error });
  const code = codeOf(error);
  const description = code === undefined ? undefined : ERROR_DESCRIPTIONS[code];
  const text = error instanceof Error && error.message !== "" ? error.message : String(code ?? error);
  return new ConnectionLost(description === undefined ? text : `${description} (${code})`, {
    cause: error,
    isAbsent: code === "ECONNREFUSED" || code === "ENOTFOUND" ||
      // Deno's error for a missing network permission has no code, only this name.
      (error instanceof Error && error.name === "NotCapable"),
  });
}

/** Returns a system error's `code`, also from inside an `AggregateError` or a cause. */
export function codeOf(error: unknown): string | undefined {
  let current: unknown = error;
  for (let depth = 0; depth < 4 && typeof current === "object" && current !== null; depth++) {
    if ("code" in current && typeof current.code === "string") return current.code;
    current = "errors" in current && Array.isArray(current.errors)
      ? current.errors[0]
      : "cause" in current
      ? current.cause
      : undefined;
  }
  return undefined;
}

/** Returns whether the code is a network error, as opposed to a TLS or HTTP error. */
export function isNetworkCode(code: string | undefined): boolean {
  return code !== undefined && Object.hasOwn(ERROR_DESCRIPTIONS, code);
}

const ERROR_DESCRIPTIONS: Readonly<Record<string, string>> = {
  ECONNREFUSED: "connection refused",
  ECONNRESET: "the peer reset the connection",
  EPIPE: "the peer closed the connection",
  ENOTFOUND: "the host name does not resolve",
  EAI_AGAIN: "temporary DNS failure",
  EHOSTUNREACH: "there is no route to the host",
  ENETUNREACH: "there is no route to the network",
  ETIMEDOUT: "the connection timed out",
};
