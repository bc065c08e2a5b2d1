// SPDX-License-Identifier: Apache-2.0

import { type ErrorKind, TikvError } from "../../errors.ts";
import { GRPC, RpcError } from "../../rpc/grpc_status.ts";

/**
 * The handling of an attempt that got no response.
 * - `probe`: check the store's liveness, back off, and retry on the replica that the selector picks.
 * - `fatal`: a retry on any replica would fail the same way.
 */
export type FailureAction = "probe" | "fatal";

export function classifySendError(error: unknown): FailureAction {
  if (!TikvError.is(error)) return "fatal";
  // A gRPC status from the store that may be transient.
  if (error.kind === "server" && error instanceof RpcError && TRANSIENT_CODES.has(error.code)) return "probe";
  return ACTION_BY_KIND[error.kind];
}

/** Returns whether the RPC was cancelled, but not by the caller. */
export function isCancelledByPeer(error: unknown): error is RpcError {
  return error instanceof RpcError && error.code === GRPC.CANCELLED && error.origin !== "caller";
}

const ACTION_BY_KIND: Readonly<Record<ErrorKind, FailureAction>> = {
  "connection": "probe",
  // The per-attempt timeout. The caller has already checked the operation's deadline.
  "timeout": "probe",
  "server-busy": "probe",
  "region-unavailable": "probe",
  // A retry would present the same certificates.
  "tls": "fatal",
  "closed": "fatal",
  "unsupported": "fatal",
  "too-large": "fatal",
  // A client-side queue is full, and retries would add to the load.
  "overloaded": "fatal",
  "protocol": "fatal",
  "server": "fatal",
  "misuse": "fatal",
  "codec": "fatal",
  "keyspace-not-found": "fatal",
  "cluster-mismatch": "fatal",
  "mixed-mode": "fatal",
  "write-conflict": "fatal",
  "deadlock": "fatal",
  "lock-wait-timeout": "fatal",
  "txn-aborted": "fatal",
  "snapshot-too-old": "fatal",
  "key-exists": "fatal",
  "assertion-failed": "fatal",
  "undetermined": "fatal",
};

const TRANSIENT_CODES: ReadonlySet<number> = new Set([GRPC.UNKNOWN, GRPC.INTERNAL, GRPC.DATA_LOSS]);
