// SPDX-License-Identifier: Apache-2.0

import { type ErrorKind, TikvError, UndeterminedError } from "../../src/errors.ts";
import { GRPC, RpcError } from "../../src/rpc/grpc_status.ts";

/**
 * Errors that a caller may forward with `catch (e) { controller.abort(e) }`: one of each kind, one for an
 * unsent request, and a plain `Error`.
 */
export function abortReasons(): readonly Error[] {
  const message = "Something else has failed";
  return [
    ...(Object.keys(KINDS) as ErrorKind[]).map((kind) => new TikvError(kind, message)),
    new UndeterminedError(message, { cause: new Error("for another reason") }),
    new RpcError("connection", message, {
      code: GRPC.UNAVAILABLE,
      origin: "transport",
      isMaybeExecuted: false,
    }),
    new Error(message),
  ];
}

const KINDS: Readonly<Record<ErrorKind, true>> = {
  "closed": true,
  "misuse": true,
  "unsupported": true,
  "codec": true,
  "too-large": true,
  "keyspace-not-found": true,
  "cluster-mismatch": true,
  "mixed-mode": true,
  "tls": true,
  "timeout": true,
  "connection": true,
  "region-unavailable": true,
  "server-busy": true,
  "overloaded": true,
  "write-conflict": true,
  "deadlock": true,
  "lock-wait-timeout": true,
  "txn-aborted": true,
  "snapshot-too-old": true,
  "key-exists": true,
  "assertion-failed": true,
  "undetermined": true,
  "protocol": true,
  "server": true,
};
