// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { type ErrorKind, TikvError, UndeterminedError } from "../../src/errors.ts";
import { GRPC, RpcError } from "../../src/rpc/grpc_status.ts";

/** A validator for `assert.rejects()` and `assert.throws()` that requires a `TikvError` of this kind. */
export function hasKind(kind: ErrorKind): (error: unknown) => true {
  return (error) => {
    assert.ok(TikvError.is(error), `expected a TikvError of kind "${kind}", got ${error}`);
    assert.equal(error.kind, kind, error.message);
    return true;
  };
}

/** Asserts that a promise rejects with a {@linkcode TikvError} of one of these kinds, and returns it. */
export async function rejectsKind(promise: Promise<unknown>, ...kinds: ErrorKind[]): Promise<TikvError> {
  const error = await promise.then(
    (value) => assert.fail(`expected an error of kind ${kinds}, got ${value}`),
    (reason) => reason as unknown,
  );
  assert.ok(TikvError.is(error), `expected a TikvError of kind ${kinds}, got ${error}`);
  assert.ok(kinds.includes(error.kind), `expected kind ${kinds}, got ${error.kind}: ${error.message}`);
  return error;
}

/** Asserts that `action` throws a {@linkcode TikvError} of this kind, and returns it. */
export function throwsKind(action: () => unknown, kind: ErrorKind, message = ""): TikvError {
  try {
    action();
  } catch (error) {
    assert.ok(TikvError.is(error), `expected a TikvError, got ${error}`);
    assert.equal(error.kind, kind, message);
    return error;
  }
  assert.fail(`expected a TikvError of kind "${kind}", nothing was thrown ${message}`);
}

/** Asserts that a promise rejects with an {@linkcode RpcError}, and returns it. */
export async function rpcError(promise: Promise<unknown>): Promise<RpcError> {
  const error: unknown = await promise.then(() => undefined, (error) => error);
  assert.ok(error instanceof RpcError, `expected an RpcError, got ${error}`);
  return error;
}

/**
 * Errors that a caller may forward with `catch (e) { controller.abort(e) }`: one of each kind, one for an
 * unsent request, and a plain `Error`.
 */
export function abortReasons(): readonly Error[] {
  const message = "An unrelated operation failed";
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
