// SPDX-License-Identifier: Apache-2.0
// The only mapping from gRPC status codes to error kinds.

import type { ErrorKind, TikvErrorOptions } from "../errors.ts";
import { TikvError } from "../errors.ts";
import type { ConnectionId, WireStatus } from "./transport.ts";

/** The gRPC status codes, as defined in doc/statuscodes.md of grpc. */
export const GRPC = {
  OK: 0,
  CANCELLED: 1,
  UNKNOWN: 2,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  ALREADY_EXISTS: 6,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  DATA_LOSS: 15,
  UNAUTHENTICATED: 16,
} as const;

/**
 * Error kinds of statuses sent by the peer. Transport failures default to `connection`; see `kindOfStatus()`.
 */
const KIND_BY_CODE: Readonly<Record<number, ErrorKind>> = {
  [GRPC.CANCELLED]: "connection",
  [GRPC.UNKNOWN]: "server",
  [GRPC.INVALID_ARGUMENT]: "server",
  [GRPC.DEADLINE_EXCEEDED]: "timeout",
  [GRPC.NOT_FOUND]: "server",
  [GRPC.ALREADY_EXISTS]: "server",
  [GRPC.PERMISSION_DENIED]: "server",
  [GRPC.RESOURCE_EXHAUSTED]: "too-large",
  [GRPC.FAILED_PRECONDITION]: "server",
  [GRPC.ABORTED]: "connection",
  [GRPC.OUT_OF_RANGE]: "server",
  [GRPC.UNIMPLEMENTED]: "unsupported",
  [GRPC.INTERNAL]: "server",
  [GRPC.UNAVAILABLE]: "connection",
  [GRPC.DATA_LOSS]: "server",
  [GRPC.UNAUTHENTICATED]: "server",
};

/** Details of a failed call. The fields have the same meaning as in {@linkcode WireStatus}. */
export interface RpcErrorOptions extends TikvErrorOptions {
  readonly code: number;
  readonly origin: WireStatus["origin"];
  readonly isMaybeExecuted: boolean;
  readonly isAbsent?: boolean | undefined;
  readonly connection?: ConnectionId | undefined;
}

/** A gRPC or transport failure of a call to one server. */
export class RpcError extends TikvError {
  /** The gRPC status code, one of {@linkcode GRPC}. */
  readonly code: number;
  readonly origin: WireStatus["origin"];
  /** False only if the peer certainly did not execute the request. */
  readonly isMaybeExecuted: boolean;
  /** The server is not listening or cannot be dialed; see {@linkcode WireStatus.isAbsent}. */
  readonly isAbsent: boolean;
  readonly connection: ConnectionId | undefined;

  constructor(kind: ErrorKind, message: string, options: RpcErrorOptions) {
    super(kind, message, options);
    this.name = "RpcError";
    this.code = options.code;
    this.origin = options.origin;
    this.isMaybeExecuted = options.isMaybeExecuted;
    this.isAbsent = options.isAbsent === true;
    this.connection = options.connection;
  }
}

/** Creates the error for a request that the client rejects before sending it. */
export function unsentError(
  kind: ErrorKind,
  message: string,
  options: Omit<RpcErrorOptions, "origin" | "isMaybeExecuted">,
): RpcError {
  return new RpcError(kind, message, { ...options, origin: "caller", isMaybeExecuted: false });
}

/** Converts a call's final status to an error. */
export function errorOfStatus(status: WireStatus, path: string, address: string): RpcError {
  // For plain HTTP, `path` is the method and target. Strip the query, which may contain keys.
  const method = path.startsWith("/") ? path.slice(path.lastIndexOf("/") + 1) : path.replace(/\?.*/, "");
  const reason = status.message === "" ? `status ${status.code}` : status.message;
  const kind = kindOfStatus(status);
  const hint = kind === "too-large" && status.origin === "transport" ? '; raise "maxResponseBytes"' : "";
  return new RpcError(kind, `RPC error (${method} to ${address}): ${reason}${hint}`, {
    code: status.code,
    origin: status.origin,
    isMaybeExecuted: status.isMaybeExecuted && !isRejectedBeforeExecution(status),
    isAbsent: status.isAbsent,
    connection: status.connection,
    cause: status.cause,
    context: { method, address },
  });
}

/** Returns whether the peer rejected the call without executing it. */
function isRejectedBeforeExecution(status: WireStatus): boolean {
  return status.origin === "peer" && (NOT_EXECUTED_CODES.has(status.code) || isClusterIdMismatch(status));
}

const NOT_EXECUTED_CODES: ReadonlySet<number> = new Set([GRPC.UNIMPLEMENTED, GRPC.UNAUTHENTICATED]);

function isClusterIdMismatch({ code, message }: WireStatus): boolean {
  return code === GRPC.INVALID_ARGUMENT && message.includes(CLUSTER_ID_MISMATCH_MESSAGE);
}

/** TiKV's message for a cluster ID mismatch (`reject_if_cluster_id_mismatch` in `kv.rs`). */
const CLUSTER_ID_MISMATCH_MESSAGE = "cluster id of the request does not match";

function kindOfStatus(status: WireStatus): ErrorKind {
  if (status.isTlsFailure === true) return "tls";
  if (TikvError.is(status.cause) && status.origin !== "peer") return status.cause.kind;
  if (status.origin === "transport") return "connection";
  if (status.origin === "peer" && isClusterIdMismatch(status)) return "cluster-mismatch";
  return KIND_BY_CODE[status.code] ?? "server";
}
