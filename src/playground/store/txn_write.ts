// SPDX-License-Identifier: Apache-2.0
// The RPCs that prewrite, commit, roll back and resolve locks.

import { create } from "@bufbuild/protobuf";
import {
  Assertion,
  AssertionLevel,
  BatchRollbackResponseSchema,
  CleanupResponseSchema,
  CommitResponseSchema,
  CommitRole,
  FlushResponseSchema,
  type Mutation,
  Op,
  type PrewriteRequest,
  PrewriteRequest_PessimisticAction,
  PrewriteResponseSchema,
  ResolveLockResponseSchema,
} from "../../../gen/kvrpcpb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { copyBytes } from "../../bytes/concat.ts";
import { encodeBytes } from "../../bytes/memcomparable.ts";
import { Panic } from "../errors.ts";
import { commitKeys, resolveKeys, resolveRange, rollbackKeys } from "../mvcc/commit.ts";
import { extractKeyError, MvccError } from "../mvcc/mvcc_error.ts";
import { flush, prewrite } from "../mvcc/prewrite.ts";
import type {
  AssertionKind,
  CommitKind,
  PessimisticAction,
  PrewriteMutation,
  PrewriteOp,
  PrewriteProperties,
  TransactionKind,
} from "../mvcc/prewrite_key.ts";
import { nextTs } from "../mvcc/records.ts";
import { cleanup } from "../mvcc/rollback.ts";
import { checkKeySizes, type StoreCommand, type StoreScope } from "./command.ts";
import {
  applyWrites,
  assertKeys,
  checkTxnKeys,
  encodeKeys,
  needsExactTs,
  prepareWrite,
  txnCommand,
  writeExecDetails,
} from "./txn_access.ts";

export const TXN_WRITE_COMMANDS: readonly StoreCommand[] = [
  txnCommand(Tikv.method.kvPrewrite, "Prewrite", (scope, request) => {
    const { context, startVersion, useAsyncCommit } = request;
    const { mvcc } = scope.cluster;
    const isPessimistic = request.forUpdateTs !== 0n;
    const mutations = toMutations(request, isPessimistic);
    checkWriteKeys(scope, "prewrite", request, mutations);
    const regionScope = prepareWrite(scope, context, mutations.map(({ key }) => key));
    const statusCache = mvcc.txnStatusCache(scope.storeId);
    const isAlreadyCommitted = isPessimistic && statusCache.commitTs(startVersion) !== undefined;
    const txn = mvcc.begin(scope.storeId, startVersion);
    const result = prewrite(txn, {
      props: toPrewriteProperties(request, (context?.isRetryRequest ?? false) || isAlreadyCommitted),
      mutations,
      secondaries: useAsyncCommit ? request.secondaries.map(copyBytes) : undefined,
    });
    applyWrites(regionScope, txn, { isOnePc: result.onePcCommitTs !== 0n });
    if (result.onePcCommitTs !== 0n) statusCache.add(startVersion, result.onePcCommitTs);
    return create(PrewriteResponseSchema, {
      errors: result.locks.map(extractKeyError),
      minCommitTs: result.minCommitTs,
      onePcCommitTs: result.onePcCommitTs,
      execDetailsV2: writeExecDetails(txn),
    });
  }),

  txnCommand(Tikv.method.kvFlush, "Flush", (scope, request) => {
    const { context, startTs, primaryKey, generation, lockTtl } = request;
    const mutations = request.mutations.map((mutation) => toMutation(mutation, "skip"));
    checkWriteKeys(scope, "flush", request, mutations);
    const regionScope = prepareWrite(scope, context, mutations.map(({ key }) => key));
    const txn = scope.cluster.mvcc.begin(scope.storeId, startTs);
    const locks = flush(
      txn,
      {
        startTs,
        mode: { kind: "optimistic", skipsConstraintCheck: false },
        commit: { kind: "2pc" },
        primary: copyBytes(primaryKey),
        txnSize: 0xffff_ffff_ffff_ffffn,
        lockTtlMs: lockTtl,
        minCommitTs: nextTs(startTs),
        isRetry: context?.isRetryRequest ?? false,
        assertionLevel: toAssertionLevel(request.assertionLevel),
        txnSource: context?.txnSource ?? 0n,
      },
      mutations,
      generation,
    );
    // Unlike a prewrite, a flush that encounters locks still writes its other keys.
    applyWrites(regionScope, txn);
    return create(FlushResponseSchema, { errors: locks.map(extractKeyError) });
  }),

  txnCommand(Tikv.method.kvCommit, "Commit", (scope, request) => {
    const { context, startVersion, commitVersion, commitRole } = request;
    const keys = encodeKeys(request.keys);
    assertKeys("commit", keys);
    const regionScope = prepareWrite(scope, context, keys);
    const txn = scope.cluster.mvcc.begin(scope.storeId, startVersion);
    commitKeys(txn, keys, commitVersion, toCommitRole(commitRole));
    applyWrites(regionScope, txn);
    scope.cluster.mvcc.txnStatusCache(scope.storeId).add(startVersion, commitVersion);
    return create(CommitResponseSchema, { commitVersion, execDetailsV2: writeExecDetails(txn) });
  }),

  txnCommand(Tikv.method.kvCleanup, "Cleanup", (scope, { context, key, startVersion, currentTs }) => {
    const encoded = encodeBytes(key);
    const regionScope = prepareWrite(scope, context, [encoded]);
    const txn = scope.cluster.mvcc.begin(scope.storeId, startVersion, { isExact: needsExactTs(context) });
    txn.raiseMaxTs(startVersion, "cleanup");
    try {
      cleanup(txn, encoded, currentTs, true);
    } catch (error) {
      if (!(error instanceof MvccError) || error.inner.kind !== "committed") throw error;
      return create(CleanupResponseSchema, { commitVersion: error.inner.commitTs });
    }
    applyWrites(regionScope, txn);
    return create(CleanupResponseSchema);
  }),

  txnCommand(Tikv.method.kvBatchRollback, "BatchRollback", (scope, { context, keys, startVersion }) => {
    const encoded = encodeKeys(keys);
    assertKeys("rollback", encoded);
    const regionScope = prepareWrite(scope, context, encoded);
    const txn = scope.cluster.mvcc.begin(scope.storeId, startVersion);
    rollbackKeys(txn, encoded);
    applyWrites(regionScope, txn);
    return create(BatchRollbackResponseSchema);
  }),

  txnCommand(Tikv.method.kvResolveLock, "ResolveLock", (scope, request) => {
    const { context, startVersion, commitVersion } = request;
    const { mvcc } = scope.cluster;
    const statusCache = mvcc.txnStatusCache(scope.storeId);
    const keys = encodeKeys(request.keys);
    if (keys.length > 0 && startVersion === 0n) throw new Panic("assertion failed: !start_ts.is_zero()");
    const regionScope = prepareWrite(scope, context, keys);
    const txn = mvcc.begin(scope.storeId, startVersion);
    if (keys.length > 0) {
      resolveKeys(txn, keys, commitVersion);
      applyWrites(regionScope, txn);
      if (commitVersion !== 0n) statusCache.add(startVersion, commitVersion);
      return create(ResolveLockResponseSchema);
    }
    const txnStatus = startVersion > 0n
      ? new Map([[startVersion, commitVersion]])
      : new Map(request.txnInfos.map((info) => [info.txn, info.status]));
    const committed = resolveRange(txn, regionScope.region, txnStatus);
    applyWrites(regionScope, txn, { isSplit: true });
    for (const [startTs, commitTs] of committed) statusCache.add(startTs, commitTs);
    return create(ResolveLockResponseSchema);
  }),
];

const OPS: Readonly<Record<number, PrewriteOp>> = {
  [Op.Put]: "put",
  [Op.Del]: "delete",
  [Op.Lock]: "lock",
  [Op.SharedLock]: "shared-lock",
  [Op.Insert]: "insert",
  [Op.CheckNotExists]: "check-not-exists",
};

const ACTIONS: Readonly<Record<number, PessimisticAction>> = {
  [PrewriteRequest_PessimisticAction.SKIP_PESSIMISTIC_CHECK]: "skip",
  [PrewriteRequest_PessimisticAction.DO_PESSIMISTIC_CHECK]: "pessimistic-check",
  [PrewriteRequest_PessimisticAction.DO_CONSTRAINT_CHECK]: "constraint-check",
};

const ASSERTIONS: Readonly<Record<number, AssertionKind>> = {
  [Assertion.None]: "none",
  [Assertion.Exist]: "exist",
  [Assertion.NotExist]: "not-exist",
};

function toMutation({ op, key, value, assertion }: Mutation, action: PessimisticAction): PrewriteMutation {
  const kind = OPS[op];
  if (kind === undefined) throw new Panic("mismatch Op in prewrite mutations");
  return {
    op: kind,
    key: encodeBytes(key),
    // Copy the value, because it is a view of the request buffer, which the client may reuse.
    value: kind === "put" || kind === "insert" ? copyBytes(value) : undefined,
    assertion: ASSERTIONS[assertion] ?? "none",
    action,
  };
}

function toMutations(request: PrewriteRequest, isPessimistic: boolean): PrewriteMutation[] {
  if (!isPessimistic) return request.mutations.map((mutation) => toMutation(mutation, "skip"));
  // TiKV zips mutations with actions, and drops mutations without one.
  const mutations = request.mutations.slice(0, request.pessimisticActions.length).map((mutation, index) =>
    toMutation(mutation, ACTIONS[request.pessimisticActions[index] ?? 0] ?? "skip")
  );
  for (const { index, expectedForUpdateTs } of request.forUpdateTsConstraints) {
    const mutation = mutations[index];
    if (mutation === undefined) {
      const text =
        `prewrite request invalid: for_update_ts constraint set for index ${index} while ${mutations.length} mutations were given`;
      throw new MvccError({ kind: "abort", debug: `Error(Txn(Error(Other("${text}"))))` });
    }
    mutations[index] = { ...mutation, expectedForUpdateTs };
  }
  return mutations;
}

function toPrewriteProperties(request: PrewriteRequest, isRetry: boolean): PrewriteProperties {
  const { maxCommitTs } = request;
  const mode: TransactionKind = request.forUpdateTs === 0n
    ? { kind: "optimistic", skipsConstraintCheck: request.skipConstraintCheck }
    : { kind: "pessimistic", forUpdateTs: request.forUpdateTs };
  const commit: CommitKind = request.tryOnePc
    ? { kind: "1pc", maxCommitTs }
    : request.useAsyncCommit
    ? { kind: "async", maxCommitTs }
    : { kind: "2pc" };
  return {
    startTs: request.startVersion,
    mode,
    commit,
    primary: copyBytes(request.primaryLock),
    txnSize: request.txnSize,
    lockTtlMs: request.lockTtl,
    minCommitTs: request.minCommitTs,
    isRetry,
    assertionLevel: toAssertionLevel(request.assertionLevel),
    txnSource: request.context?.txnSource ?? 0n,
  };
}

function toAssertionLevel(level: AssertionLevel): PrewriteProperties["assertionLevel"] {
  if (level === AssertionLevel.Off) return "off";
  return level === AssertionLevel.Strict ? "strict" : "fast";
}

function toCommitRole(role: CommitRole): "primary" | "secondary" | undefined {
  if (role === CommitRole.Primary) return "primary";
  return role === CommitRole.Secondary ? "secondary" : undefined;
}

function checkWriteKeys(
  scope: StoreScope,
  command: string,
  { context }: Pick<PrewriteRequest, "context">,
  mutations: readonly PrewriteMutation[],
): void {
  const keys = mutations.map(({ key }) => key);
  checkTxnKeys(scope, command, context, keys);
  checkKeySizes(scope, keys);
  assertKeys(command, keys);
}
