// SPDX-License-Identifier: Apache-2.0
// The RPCs for pessimistic locks, heartbeats and transaction status.

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import {
  Action,
  Assertion,
  CheckSecondaryLocksResponseSchema,
  type CheckTxnStatusResponse,
  CheckTxnStatusResponseSchema,
  GetLockWaitInfoResponseSchema,
  Op,
  type PessimisticLockKeyResultSchema,
  PessimisticLockKeyResultType,
  type PessimisticLockRequest,
  type PessimisticLockResponse,
  PessimisticLockResponseSchema,
  PessimisticLockWakeUpMode,
  PessimisticRollbackResponseSchema,
  TxnHeartBeatResponseSchema,
} from "../../../gen/kvrpcpb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { copyBytes } from "../../bytes/concat.ts";
import { encodeBytes } from "../../bytes/memcomparable.ts";
import { Panic, RaftStoreError } from "../errors.ts";
import { toLockInfo } from "../mvcc/lock_info.ts";
import { type ResumeOutcome, WAIT_FOR_LOCK_TIMEOUT_MS } from "../mvcc/lock_manager.ts";
import { extractKeyError, type LockInfoInit, MvccError } from "../mvcc/mvcc_error.ts";
import {
  acquirePessimisticLocks,
  type LockKey,
  type LockParameters,
  type LockResult,
  rollbackPessimistic,
  rollbackPessimisticRange,
} from "../mvcc/pessimistic_lock.ts";
import { checkSecondaryLocks, checkTxnStatus, heartBeat, type MvccTxnStatus } from "../mvcc/txn_status.ts";
import { checkKeySizes, type StoreCommand, type StoreScope } from "./command.ts";
import {
  applyWrites,
  assertKeys,
  checkTxnKeys,
  encodeKeys,
  needsExactTs,
  prepareWrite,
  txnCommand,
} from "./txn_access.ts";

export const TXN_LOCK_COMMANDS: readonly StoreCommand[] = [
  txnCommand(Tikv.method.kvPessimisticLock, "PessimisticLock", (scope, request) => {
    const { context, startVersion, waitTimeout } = request;
    const { mvcc } = scope.cluster;
    const params = toLockParameters(request);
    const targets = toLockKeys(request);
    const keys = targets.map(({ key }) => key);
    checkTxnKeys(scope, "acquire_pessimistic_lock", context, keys);
    checkKeySizes(scope, keys);
    assertKeys("acquirepessimisticlock", keys);
    const region = prepareWrite(scope, context, keys);
    const txn = mvcc.begin(scope.storeId, startVersion);
    const outcome = acquirePessimisticLocks(txn, targets, params);
    applyWrites(region, txn, { isInMemory: true });
    if (outcome.kind === "locked") return lockResponse(params, outcome.results);
    if (outcome.kind === "shrunk") throw keyIsLockedError(outcome.lock);
    // A negative timeout means no wait, and 0 means the store's default.
    if (waitTimeout < 0n) return failedResponse(params, keyIsLockedError(outcome.lock));
    const timeoutMs = waitTimeout === 0n ? WAIT_FOR_LOCK_TIMEOUT_MS : Number(waitTimeout);
    const target = outcome.key;
    const resume = () => resumeLock(scope, request, target, params);
    return mvcc.lockManager.wait({
      storeId: scope.storeId,
      target,
      params,
      timeoutMs,
      resourceGroupTag: context?.resourceGroupTag ?? new Uint8Array(0),
      resume,
    }, outcome.lock).then(
      (result) => lockResponse(params, [result]),
      (error: unknown) => failedResponse(params, error),
    );
  }),

  txnCommand(Tikv.method.kVPessimisticRollback, "PessimisticRollback", (scope, request) => {
    const { context, startVersion, forUpdateTs } = request;
    const keys = encodeKeys(request.keys);
    const target = prepareWrite(scope, context, keys);
    const txn = scope.cluster.mvcc.begin(scope.storeId, startVersion);
    if (keys.length > 0) rollbackPessimistic(txn, keys, forUpdateTs);
    else rollbackPessimisticRange(txn, target.region, forUpdateTs);
    applyWrites(target, txn, { isInMemory: true });
    return create(PessimisticRollbackResponseSchema);
  }),

  txnCommand(Tikv.method.kvTxnHeartBeat, "TxnHeartBeat", (scope, request) => {
    const { context, primaryLock, startVersion, adviseLockTtl, minCommitTs } = request;
    const key = encodeBytes(primaryLock);
    const target = prepareWrite(scope, context, [key]);
    const txn = scope.cluster.mvcc.begin(scope.storeId, startVersion);
    const lock = heartBeat(txn, key, adviseLockTtl, minCommitTs);
    applyWrites(target, txn);
    return create(TxnHeartBeatResponseSchema, { lockTtl: lock.ttlMs });
  }),

  txnCommand(Tikv.method.kvCheckTxnStatus, "CheckTxnStatus", (scope, request) => {
    const key = encodeBytes(request.primaryKey);
    const target = prepareWrite(scope, request.context, [key]);
    const isExact = needsExactTs(request.context);
    const txn = scope.cluster.mvcc.begin(scope.storeId, request.lockTs, { isExact });
    const status = checkTxnStatus(txn, key, {
      callerStartTs: request.callerStartTs,
      currentTs: request.currentTs,
      rollsBackIfMissing: request.rollbackIfNotExist,
      forcesSyncCommit: request.forceSyncCommit,
      isResolvingPessimisticLock: request.resolvingPessimisticLock,
      verifiesPrimary: request.verifyIsPrimary,
    });
    applyWrites(target, txn);
    if (status.kind === "committed") {
      scope.cluster.mvcc.txnStatusCache(scope.storeId).add(request.lockTs, status.commitTs);
    }
    return statusResponse(status);
  }),

  txnCommand(Tikv.method.kvCheckSecondaryLocks, "CheckSecondaryLocks", (scope, request) => {
    const { context, startVersion } = request;
    const keys = encodeKeys(request.keys);
    assertKeys("CheckSecondaryLocks", keys);
    const target = prepareWrite(scope, context, keys);
    const txn = scope.cluster.mvcc.begin(scope.storeId, startVersion, { isExact: needsExactTs(context) });
    const status = checkSecondaryLocks(txn, keys);
    applyWrites(target, txn);
    switch (status.kind) {
      case "locked":
        return create(CheckSecondaryLocksResponseSchema, { locks: [...status.locks] });
      case "committed":
        scope.cluster.mvcc.txnStatusCache(scope.storeId).add(startVersion, status.commitTs);
        return create(CheckSecondaryLocksResponseSchema, { commitTs: status.commitTs });
      case "rolled-back":
        return create(CheckSecondaryLocksResponseSchema);
    }
  }),

  txnCommand(
    Tikv.method.getLockWaitInfo,
    undefined,
    ({ cluster, storeId }) =>
      create(GetLockWaitInfoResponseSchema, { entries: cluster.mvcc.lockManager.entries(storeId) }),
  ),
];

/** Retries a fair locking request after its key was released. */
function resumeLock(
  scope: StoreScope,
  { context, startVersion }: PessimisticLockRequest,
  target: LockKey,
  params: LockParameters,
): ResumeOutcome {
  const region = prepareWrite(scope, context, [target.key]);
  const txn = scope.cluster.mvcc.begin(scope.storeId, startVersion);
  const outcome = acquirePessimisticLocks(txn, [target], params);
  // A resumed request does not mark shared locks shrink-only. It fails with KeyIsLocked, and the client's
  // retry marks them.
  if (outcome.kind === "shrunk") throw keyIsLockedError(outcome.lock);
  if (outcome.kind === "blocked") {
    if ((outcome.lock.sharedLockInfos ?? []).length > 0) throw keyIsLockedError(outcome.lock);
    return { kind: "blocked", lock: outcome.lock };
  }
  applyWrites(region, txn, { isInMemory: true });
  return { kind: "locked", result: outcome.results[0] ?? { kind: "empty" } };
}

function toLockParameters(request: PessimisticLockRequest): LockParameters {
  return {
    primary: copyBytes(request.primaryLock),
    startTs: request.startVersion,
    ttlMs: request.lockTtl,
    forUpdateTs: request.forUpdateTs,
    minCommitTs: request.minCommitTs,
    returnsValues: request.returnValues,
    checksExistence: request.checkExistence,
    locksOnlyIfExists: request.lockOnlyIfExists,
    allowsConflict: request.wakeUpMode === PessimisticLockWakeUpMode.WakeUpModeForceLock,
    isFirstLock: request.isFirstLock,
  };
}

function toLockKeys({ mutations }: PessimisticLockRequest): LockKey[] {
  return mutations.map(({ op, key, assertion }) => {
    if (op !== Op.PessimisticLock && op !== Op.SharedPessimisticLock) {
      throw new Panic("mismatch Op in pessimistic lock mutations");
    }
    return {
      key: encodeBytes(key),
      shouldNotExist: assertion === Assertion.NotExist,
      isShared: op === Op.SharedPessimisticLock,
    };
  });
}

function keyIsLockedError(lock: LockInfoInit): MvccError {
  return new MvccError({ kind: "locked", lock });
}

/** Fair locking returns per-key `results`; otherwise `values` and `not_founds` are parallel to the keys. */
function lockResponse(params: LockParameters, results: readonly LockResult[]): PessimisticLockResponse {
  if (params.allowsConflict) {
    return create(PessimisticLockResponseSchema, { results: results.map(resultMessage) });
  }
  const response = create(PessimisticLockResponseSchema);
  for (const result of results) {
    if (result.kind === "value") {
      response.values.push(result.value ?? new Uint8Array(0));
      response.notFounds.push(result.value === undefined);
    } else if (result.kind === "existence") {
      response.notFounds.push(!result.exists);
    }
  }
  return response;
}

function resultMessage(result: LockResult): MessageInitShape<typeof PessimisticLockKeyResultSchema> {
  const type = PessimisticLockKeyResultType.LockResultNormal;
  switch (result.kind) {
    case "empty":
      return { type };
    case "value":
      return { type, existence: result.value !== undefined, ...(result.value && { value: result.value }) };
    case "existence":
      return { type, existence: result.exists };
    case "locked-with-conflict":
      return {
        type: PessimisticLockKeyResultType.LockResultLockedWithConflict,
        existence: result.value !== undefined,
        ...(result.value && { value: result.value }),
        lockedWithConflictTs: result.conflictTs,
      };
  }
}

/** Builds the response to a failed wait. With fair locking, the error is accompanied by a failed result. */
function failedResponse({ allowsConflict }: LockParameters, error: unknown): PessimisticLockResponse {
  if (!allowsConflict) throw error;
  const results = [{ type: PessimisticLockKeyResultType.LockResultFailed }];
  if (error instanceof RaftStoreError) {
    return create(PessimisticLockResponseSchema, { results, regionError: error.error });
  }
  if (!(error instanceof MvccError)) throw error;
  return create(PessimisticLockResponseSchema, { results, errors: [extractKeyError(error.inner)] });
}

function statusResponse(status: MvccTxnStatus): CheckTxnStatusResponse {
  switch (status.kind) {
    case "committed":
      return create(CheckTxnStatusResponseSchema, { commitVersion: status.commitTs });
    case "alive": {
      const { lock, isMinCommitTsPushed } = status;
      // TiKV sets the `key` of the returned lock to the lock's primary key.
      const lockInfo = toLockInfo(encodeBytes(lock.primary), lock);
      const action = isMinCommitTsPushed ? Action.MinCommitTSPushed : Action.NoAction;
      return create(CheckTxnStatusResponseSchema, { action, lockTtl: lock.ttlMs, lockInfo });
    }
    default:
      return create(CheckTxnStatusResponseSchema, { action: ACTIONS[status.kind] });
  }
}

const ACTIONS: Readonly<Record<Exclude<MvccTxnStatus["kind"], "committed" | "alive">, Action>> = {
  "rolled-back": Action.NoAction,
  "expired": Action.TTLExpireRollback,
  "lock-not-exist": Action.LockNotExistRollback,
  "pessimistic-rolled-back": Action.TTLExpirePessimisticRollback,
  "do-nothing": Action.LockNotExistDoNothing,
};
