// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import test from "node:test";
import { ErrorType } from "../../../gen/pdpb_pb.ts";
import { TikvError } from "../../../src/errors.ts";
import {
  actionOf,
  hasPdMessage,
  headerToError,
  isUnimplemented,
  mayHaveApplied,
  withPdKind,
} from "../../../src/pd/errors.ts";
import { errorOfStatus, GRPC, type RpcError } from "../../../src/rpc/grpc_status.ts";

const CALL_CONTEXT = { method: "GetStore", address: "pd:2379" };

function status(
  code: number,
  message = "",
  origin: "peer" | "transport" | "caller" = "peer",
  isMaybeExecuted = true,
): RpcError {
  return errorOfStatus(
    { code, message, trailers: {}, origin, isMaybeExecuted },
    "/pdpb.PD/GetStore",
    "pd:2379",
  );
}

test("[PD-013] each pdpb.ErrorType maps to an error kind and a retry action", () => {
  assert.equal(headerToError(undefined, CALL_CONTEXT), undefined);
  assert.equal(headerToError({ type: ErrorType.OK, message: "" }, CALL_CONTEXT), undefined);
  const rows = {
    UNKNOWN: ["server", "fail"],
    NOT_BOOTSTRAPPED: ["region-unavailable", "follow"],
    STORE_TOMBSTONE: ["server", "fail"],
    ALREADY_BOOTSTRAPPED: ["server", "fail"],
    INCOMPATIBLE_VERSION: ["unsupported", "fail"],
    REGION_NOT_FOUND: ["region-unavailable", "fail"],
    GLOBAL_CONFIG_NOT_FOUND: ["server", "fail"],
    DUPLICATED_ENTRY: ["server", "fail"],
    ENTRY_NOT_FOUND: ["server", "fail"],
    INVALID_VALUE: ["misuse", "fail"],
    DATA_COMPACTED: ["server", "fail"],
    REGIONS_NOT_CONTAIN_ALL_KEY_RANGE: ["region-unavailable", "wait"],
  } as const;
  assert.deepEqual(Object.keys(rows), Object.keys(ErrorType).filter((name) => name !== "OK"));
  for (const [name, [kind, action]] of Object.entries(rows)) {
    const error = headerToError({ type: ErrorType[name as keyof typeof rows], message: "why" }, CALL_CONTEXT);
    assert.equal(error?.kind, kind, name);
    assert.equal(error?.code, name);
    assert.equal(actionOf(error), action, name);
    assert.equal(error?.message, `RPC error (GetStore to pd:2379): PD returned ${name}: why`);
  }
  const unknownError = headerToError({ type: 99, message: "new" }, CALL_CONTEXT);
  assert.deepEqual([unknownError?.kind, unknownError?.code], ["server", "UNKNOWN"]);
});

test("[PD-035] each gRPC status maps to a retry action", () => {
  const redirectCodes: number[] = [
    GRPC.CANCELLED,
    GRPC.DEADLINE_EXCEEDED,
    GRPC.ABORTED,
    GRPC.INTERNAL,
    GRPC.UNAVAILABLE,
  ];
  for (const code of Object.values(GRPC)) {
    if (code === GRPC.OK) continue;
    const isTransient = code === GRPC.RESOURCE_EXHAUSTED || code === GRPC.NOT_FOUND;
    const expected = redirectCodes.includes(code) ? "follow" : isTransient ? "wait" : "fail";
    assert.equal(actionOf(status(code)), expected, `status ${code}`);
  }
  assert.equal(actionOf(status(GRPC.UNAVAILABLE, "lost", "transport")), "follow");
  assert.equal(actionOf(new TikvError("timeout", "late")), "follow");
  assert.equal(actionOf(new TikvError("protocol", "no message")), "fail");
  assert.equal(actionOf(new TikvError("tls", "wrong name")), "fail");
  assert.equal(actionOf(new Error("what")), "fail");
});

test("[PD-035] PD error messages are matched only if the error code is UNKNOWN", () => {
  for (
    const text of [
      "no leader",
      "pd is not leader of cluster",
      "is not served",
      "not primary",
      "retry timeout",
      "server not started",
    ]
  ) {
    assert.equal(hasPdMessage(status(GRPC.UNKNOWN, text), "leader-changed"), true, text);
    assert.equal(actionOf(status(GRPC.UNKNOWN, text)), "follow");
    assert.equal(actionOf(headerToError({ type: ErrorType.UNKNOWN, message: text }, CALL_CONTEXT)), "follow");
    assert.equal(hasPdMessage(status(GRPC.PERMISSION_DENIED, text), "leader-changed"), false, text);
    assert.equal(hasPdMessage(status(GRPC.UNKNOWN, text, "transport"), "leader-changed"), false, text);
    assert.equal(
      hasPdMessage(
        headerToError({ type: ErrorType.INVALID_VALUE, message: text }, CALL_CONTEXT),
        "leader-changed",
      ),
      false,
    );
    assert.equal(hasPdMessage(new Error(text), "leader-changed"), false);
  }
  const storeNotFound = "invalid store ID 5, not found";
  assert.equal(hasPdMessage(status(GRPC.UNKNOWN, storeNotFound), "store-not-found"), true);
  assert.equal(hasPdMessage(status(GRPC.UNKNOWN, "not found"), "store-not-found"), false);
  assert.equal(actionOf(status(GRPC.UNKNOWN, storeNotFound)), "fail");
});

test("transient etcd and microservice errors are retried, and only etcd errors leave a write undetermined", () => {
  const rows = [
    ["[PD:etcd:ErrEtcdKVPut]etcdserver: request timed out", "follow", true],
    ["etcdserver: leader changed", "follow", true],
    ["context deadline exceeded", "follow", true],
    ["[PD:etcd:ErrEtcdTxnConflict]etcd transaction failed, conflicted and rolled back", "follow", false],
    ["[PD:tso:ErrGetMinTS]get min ts failed, no tso servers", "wait", false],
    ["rpc error: code = NotFound desc = not found scheduling address", "wait", false],
    ["[PD:gc:ErrDecreasingGCSafePoint]trying to update GC safe point", "fail", false],
  ] as const;
  for (const [text, action, isUndetermined] of rows) {
    for (
      const error of [
        status(GRPC.UNKNOWN, text),
        headerToError({ type: ErrorType.UNKNOWN, message: text }, CALL_CONTEXT),
      ]
    ) {
      assert.equal(actionOf(error), action, text);
      assert.equal(mayHaveApplied(error), isUndetermined, text);
    }
    const typedError = headerToError({ type: ErrorType.INVALID_VALUE, message: text }, CALL_CONTEXT);
    assert.deepEqual([actionOf(typedError), mayHaveApplied(typedError)], ["fail", false], text);
  }
});

test("a write may have been applied unless PD rejected it or it was not sent", () => {
  assert.equal(mayHaveApplied(status(GRPC.UNAVAILABLE, "", "transport", true)), true);
  assert.equal(mayHaveApplied(status(GRPC.UNAVAILABLE, "", "transport", false)), false);
  assert.equal(mayHaveApplied(status(GRPC.DEADLINE_EXCEEDED, "", "caller", true)), true);
  assert.equal(mayHaveApplied(status(GRPC.DEADLINE_EXCEEDED)), true);
  assert.equal(mayHaveApplied(status(GRPC.INTERNAL)), true);
  assert.equal(mayHaveApplied(status(GRPC.UNAVAILABLE, "not leader")), false);
  assert.equal(mayHaveApplied(status(GRPC.RESOURCE_EXHAUSTED)), false);
  assert.equal(mayHaveApplied(status(GRPC.UNKNOWN)), false);
  assert.equal(mayHaveApplied(status(GRPC.PERMISSION_DENIED)), false);
  assert.equal(
    mayHaveApplied(headerToError({ type: ErrorType.INVALID_VALUE, message: "" }, CALL_CONTEXT)),
    false,
  );
});

test("[PD-015] a callee ID mismatch is retried, not treated as a cluster ID mismatch", () => {
  const text = "mismatch callee id, need http://tso-1:3379 but got tso-2:3379";
  for (const code of [GRPC.FAILED_PRECONDITION, GRPC.UNKNOWN]) {
    const error = withPdKind(status(code, text));
    assert.equal(hasPdMessage(error, "wrong-server"), true);
    assert.equal(actionOf(error), "follow");
  }
});

test("[PD-007] FAILED_PRECONDITION from PD maps to a cluster ID mismatch error", () => {
  const mismatchError = withPdKind(status(GRPC.FAILED_PRECONDITION, "mismatch cluster id, need 1 but got 2"));
  assert.ok(TikvError.is(mismatchError));
  assert.equal(mismatchError.kind, "cluster-mismatch");
  const other = status(GRPC.NOT_FOUND);
  assert.equal(withPdKind(other), other);
  assert.equal(isUnimplemented(status(GRPC.UNIMPLEMENTED)), true);
  assert.equal(isUnimplemented(status(GRPC.UNIMPLEMENTED, "", "transport")), false);
});
