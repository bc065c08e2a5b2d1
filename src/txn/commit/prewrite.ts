// SPDX-License-Identifier: Apache-2.0
// The prewrite phase: checks each key for conflicts and locks it. In 1PC and async commit, this is the commit
// point.

import { Assertion, Op, PrewriteRequest_PessimisticAction } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation, UndeterminedReason } from "../../async/operation/operation.ts";
import { isPromise } from "../../async/runtime.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { NO_PRETENURE, nonPretenuredArray } from "../../bytes/pretenure.ts";
import { TikvError, TxnAbortedError, WriteConflictError } from "../../errors.ts";
import { LazyBatcher, sendToKey } from "../../plan/dispatch.ts";
import {
  batchByBytes,
  groupByCachedRegion,
  groupByRegion,
  type ItemsShard,
  runShards,
  type ShardSource,
} from "../../plan/shard.ts";
import type { Region } from "../../region/cache/region.ts";
import { setTimedFields } from "../../region/request.ts";
import { STALE, type Stale } from "../../region/stale.ts";
import type {
  ForUpdateTsConstraintBody,
  MutationBody,
  PrewriteBody,
  PrewriteResponse,
} from "../../rpc/commands/bodies.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import { physicalMsOf, type Timestamp } from "../../types.ts";
import { MANAGED_LOCK_TTL_MS } from "../heartbeat.ts";
import { windowAround } from "../key_requests.ts";
import { isPessimisticLock, type LockWaitHandle } from "../locks/lock.ts";
import { lockConflictError, lockWaitError } from "../locks/write_error.ts";
import { lockSizer } from "./limits.ts";
import { classifyKeyErrors } from "./prewrite_errors.ts";
import { type BatchStatus, type CommitMutation, type CommitState, sizeOfMutation } from "./commit_state.ts";

/**
 * Prewrites all keys. Rejects with an `UndeterminedError` if a request without a response may have committed
 * the transaction; any other error means that it is not committed.
 */
export async function prewriteAll(state: CommitState, operation: Operation): Promise<void> {
  const child = operation.fork({ isolatesUndetermined: true });
  try {
    if (state.options.mutations.length >= state.limits.preSplitKeys) await preSplit(state, child);
    const planned = planBatches(state, child);
    let batches: PrewriteBatch[] | LazyBatches | void = isPromise(planned) ? await planned : planned;
    if (!(batches instanceof LazyBatches)) state.batches = batches;
    while (batches !== undefined) batches = await prewriteBatches(state, batches, child);
  } catch (error) {
    return await settleFailure(state, { error, child }, operation);
  } finally {
    operation.join(child);
  }
  if (state.assertionError !== undefined) throw state.assertionError;
}

function planBatches(
  state: CommitState,
  operation: Operation,
): LazyBatches | ReturnType<typeof buildBatches> {
  const { mutations } = state.options;
  const isLarge = mutations.length > LAZY_BATCHING_KEYS && state.sizeBytes > state.limits.batchBytes;
  return isLarge ? new LazyBatches(state) : buildBatches(state, { mutations, parent: undefined }, operation);
}

/** Returns the batches that remain, if there was only one and it had to be regrouped. */
function prewriteBatches(
  state: CommitState,
  batches: PrewriteBatch[] | LazyBatches,
  operation: Operation,
): Promise<PrewriteBatch[] | void> {
  if (Array.isArray(batches) && batches.length === 1) {
    return prewriteBatch(state, batches[0] as PrewriteBatch, operation);
  }
  const { concurrency } = state.options.txn.session.routing;
  return runShards(batches, (batch, shard) => prewriteBatch(state, batch, shard), {
    ...NO_PRETENURE,
    operation,
    concurrency,
  });
}

/** Throws the error for a prewrite that failed in `child`, unless its 1PC turns out to have committed. */
async function settleFailure(
  state: CommitState,
  { error, child }: { readonly error: unknown; readonly child: Operation },
  operation: Operation,
): Promise<void> {
  if (state.undeterminedError !== undefined) throw state.undeterminedError;
  if (state.conflict !== undefined) throw state.conflict;
  // A key that failed its assertion has no lock, so the transaction cannot have committed.
  const { assertionError } = state;
  if (assertionError !== undefined) throw isUndeterminedError(error, child) ? assertionError : error;
  // The transaction may be committed only if a prewrite is undetermined, the prewrite is the commit point
  // (1PC or async commit), and every key was sent.
  if (child.isUndetermined && state.commitsInPrewrite && state.unsentKeys === 0) {
    // After StaleCommand or RegionNotFound, the 1PC proposal is either applied or dropped before any later
    // request, so CheckTxnStatus gives the final outcome. This does not hold after an RPC timeout.
    if (state.triesOnePc && child.undeterminedReason === "lost-proposal" && !operation.deadline.isExpired()) {
      state.onePcCommitTs = await queryOnePcCommitTs(state, operation);
      if (state.onePcCommitTs !== 0n) return;
      throw error;
    }
    throw state.markUndetermined(error, operation);
  }
  if (!isUndeterminedError(error, child)) throw error;
  const { startTs } = state.options.txn;
  throw new TxnAbortedError("Transaction aborted: a store could not confirm a prewrite", {
    startTs,
    cause: error,
  });
}

interface BatchInput {
  readonly mutations: readonly CommitMutation[];
  /** The batch that is being regrouped after a region error. */
  readonly parent: PrewriteBatch | undefined;
}

/** Groups mutations by region and size. Returns a promise only if it must load a region. */
function buildBatches(
  state: CommitState,
  { mutations, parent }: BatchInput,
  operation: Operation,
): PrewriteBatch[] | Promise<PrewriteBatch[]> {
  const grouping = { regions: state.options.txn.session.routing.regions, keyOf, operation };
  const cached = groupByCachedRegion(mutations, grouping);
  if (cached !== undefined) return splitGroups(state, { groups: cached, parent }, operation);
  return groupByRegion(mutations, grouping).then((groups) =>
    splitGroups(state, { groups, parent }, operation)
  );
}

/** Splits each region's mutations by size, the primary's batch first. More than one batch disables 1PC. */
function splitGroups(
  state: CommitState,
  { groups, parent }: Pick<BatchInput, "parent"> & { readonly groups: readonly ItemsShard<CommitMutation>[] },
  operation: Operation,
): PrewriteBatch[] {
  if (parent === undefined) state.regions = groups.length;
  const sizeOf = createMutationSizer(state);
  const batches: PrewriteBatch[] = nonPretenuredArray();
  for (const { region, items } of groups) {
    const chunks = batchByBytes(items, sizeOf, state.limits.batchBytes);
    const isUnsplit = parent !== undefined && groups.length === 1 && chunks.length === 1;
    // After regrouping, the region's key count is unknown: disable resolve-lock-lite.
    const txnSize = isUnsplit ? parent.txnSize : parent === undefined ? BigInt(items.length) : MAX_TXN_SIZE;
    for (const mutations of chunks) {
      const { undeterminedReason } = operation;
      batches.push(new PrewriteBatch({ region, mutations, txnSize, undeterminedReason }, parent));
    }
  }
  if (batches.length === 1) return batches;
  if (state.triesOnePc) {
    state.triesOnePc = false;
    if (operation.isUndetermined) state.isOnePcPending = true;
  }
  const primaryIndex = batches.findIndex((batch) => hasPrimary(state, batch));
  if (primaryIndex > 0) batches.unshift(...batches.splice(primaryIndex, 1));
  return batches;
}

function keyOf({ key }: CommitMutation): Uint8Array {
  return key;
}

function createMutationSizer({ options, limits }: CommitState): (mutation: CommitMutation) => number {
  return lockSizer(options.primary, {
    batchBytes: limits.batchBytes,
    settings: options.txn.session.settings,
  });
}

/** Builds a large commit's batches lazily, primary first, so that sending overlaps with grouping. */
class LazyBatches implements ShardSource<PrewriteBatch> {
  readonly #state: CommitState;
  #secondaries: LazyBatcher<CommitMutation> | undefined;

  constructor(state: CommitState) {
    this.#state = state;
    state.triesOnePc = false;
  }

  get isDone(): boolean {
    return this.#secondaries?.isDone === true;
  }

  async next(operation: Operation): Promise<PrewriteBatch[]> {
    const state = this.#state;
    if (this.#secondaries !== undefined) {
      const batches = await this.#secondaries.next(operation);
      // The region's key count is not known yet.
      return batches.map(({ region, items }) =>
        new PrewriteBatch({ region, mutations: items, txnSize: MAX_TXN_SIZE })
      );
    }
    const { txn, mutations, primary } = state.options;
    const primaryWindow = windowAround(mutations, mutations.findIndex(({ key }) => equalBytes(key, primary)));
    const [first] = await buildBatches(state, { mutations: primaryWindow, parent: undefined }, operation);
    const primaryMutations = new Set(first?.mutations);
    this.#secondaries = new LazyBatcher({
      regions: txn.session.routing.regions,
      items: mutations.filter((mutation) => !primaryMutations.has(mutation)),
      keyOf,
      maxSize: state.limits.batchBytes,
      sizeOf: createMutationSizer(state),
    });
    return first === undefined ? [] : [new PrewriteBatch({ ...first, txnSize: MAX_TXN_SIZE })];
  }
}

/** Prewrites one batch. Returns replacement batches if it must be regrouped. */
async function prewriteBatch(
  state: CommitState,
  batch: PrewriteBatch,
  operation: Operation,
): Promise<PrewriteBatch[] | undefined> {
  batch.isUnsent = false;
  if (batch.undeterminedReason !== undefined) operation.markUndetermined(batch.undeterminedReason);
  try {
    for (;;) {
      operation.deadline.throwIfExpired("prewrite");
      batch.isRejected = false;
      const { attempts } = operation;
      let response: PrewriteResponse | Stale = STALE;
      try {
        response = await (batch.response = sendPrewrite(state, batch, operation));
      } catch (error) {
        if (!isUndeterminedError(error, operation) || state.commitsInPrewrite) throw error;
        // In 2PC a prewrite is idempotent and is not the commit point, so it is safe to retry.
        operation.clearUndetermined();
        await operation.backoffs.wait("regionMiss", error, { regionId: batch.region.id });
      } finally {
        if (operation.attempts > attempts && !batch.isSent) {
          batch.isSent = true;
          state.unsentKeys -= batch.mutations.length;
        }
        // An earlier attempt may have been applied: set is_retry_request.
        if (operation.attempts > attempts + 1 || operation.pastUndeterminedReason === "in-flight") {
          batch.isRetry = true;
        }
      }
      if (response === STALE) {
        const batches = await buildBatches(state, { mutations: batch.mutations, parent: batch }, operation);
        // Each new batch inherits the undetermined state, and clears it when it gets a response.
        if (batches.length > 1) operation.clearUndetermined();
        return batches;
      }
      if (response.errors.length === 0) return void onPrewritten(state, batch, response);
      if (!await handleKeyErrors(state, { batch, errors: response.errors }, operation)) return undefined;
    }
  } catch (error) {
    batch.isUnsent = !batch.isSent;
    if (batch.isRejected === true && error instanceof WriteConflictError) {
      state.conflict ??= error;
      // Throwing cancels the other batches, which would then need a rollback even if TiKV rejects them too.
      const responses = Promise.allSettled(state.batches.map(({ response }) => response));
      await operation.deadline.within(RESPONSE_GRACE_MS).race(responses, "prewrite").catch(() => {});
    }
    throw error;
  } finally {
    if (batch.lockWait !== undefined) {
      batch.lockWait.done();
      state.blockedBatches--;
    }
  }
}

/**
 * Resolves or waits for the locks that block a batch, and returns whether to send it again. A failed assertion
 * is only recorded. Throws for any other key error.
 */
async function handleKeyErrors(
  state: CommitState,
  { batch, errors }: { readonly batch: PrewriteBatch; readonly errors: PrewriteResponse["errors"] },
  operation: Operation,
): Promise<boolean> {
  const { txn, lockInserts, abortOnLockWait = false, isContended = false } = state.options;
  const { locks, startTs, context } = txn;
  const { failure, assertion, locks: blockingLocks, isPermanent, provesNotApplied } = classifyKeyErrors(
    state,
    errors,
  );
  const { pastUndeterminedReason } = operation;
  batch.isRejected = pastUndeterminedReason === undefined && !batch.isRetry &&
    (failure === undefined || failure.kind === "write-conflict");
  // Receiving a response cleared the undetermined flag. Set it again unless this key error proves that the
  // earlier attempt cannot commit. After an RPC failure the request may still be in flight, so only a permanent
  // error proves that. After StaleCommand or RegionNotFound, any error that shows that the attempt was not
  // applied is enough.
  const earlierAttemptCannotCommit = pastUndeterminedReason === "in-flight" ? isPermanent : provesNotApplied;
  if (pastUndeterminedReason !== undefined && !earlierAttemptCannotCommit) {
    operation.markUndetermined(pastUndeterminedReason);
  }
  if (failure !== undefined) {
    if (await replaceConstraintCheck(state, { batch, failure }, operation)) return true;
    throw failure;
  }
  if (assertion !== undefined) state.assertionError ??= assertion;
  const [blocker] = blockingLocks;
  if (blocker === undefined) return false;
  if (lockInserts !== undefined) {
    await lockInserts(blockingLocks.map(({ key }) => key), operation);
    return true;
  }
  // If the lock has changed owner, pessimistic transactions are queued for it. A prewrite cannot join that
  // queue and would starve.
  const hasLockQueue = (isContended && isPessimisticLock(blocker)) ||
    (batch.holderTs ??= blocker.lockVersion) !== blocker.lockVersion;
  if (abortOnLockWait && hasLockQueue) throw lockConflictError(txn, blocker);
  if (batch.lockWait === undefined) {
    batch.lockWait = locks.lockWaits.watch(startTs);
    state.blockedBatches++;
  }
  batch.lockWait.update(blockingLocks);
  const waitMs = await locks.resolveForWrite(
    blockingLocks,
    { startTs, context, releasesRegion: true },
    operation,
  );
  if (waitMs <= 0) return true;
  // If there are other batches, their prewrite locks may block other transactions during this wait.
  const hasOtherBatches = batch.mutations.length < state.options.mutations.length;
  if (abortOnLockWait && (hasOtherBatches || isContended)) throw lockConflictError(txn, blocker);
  const cause = lockWaitError(txn, blocker, "the prewrite is blocked");
  await operation.backoffs.wait("txnLock", cause, { regionId: batch.region.id, maxMs: waitMs });
  return true;
}

/**
 * DO_CONSTRAINT_CHECK fails on any record after startTs, even another transaction's rollback record. After
 * pre-locks, only a record after readTs is a conflict. For an earlier one, this locks the key at readTs and
 * returns true, so that the batch is resent with DO_PESSIMISTIC_CHECK.
 */
async function replaceConstraintCheck(
  { options: { lockInserts, txn, readTs = txn.startTs } }: CommitState,
  { batch, failure }: { readonly batch: PrewriteBatch; readonly failure: TikvError },
  operation: Operation,
): Promise<boolean> {
  if (batch.isRejected !== true || !(failure instanceof WriteConflictError)) return false;
  if (failure.conflictCommitTs <= txn.startTs || failure.conflictCommitTs > readTs) return false;
  const mutation = batch.mutations.find(({ key }) => equalBytes(key, failure.key));
  if (lockInserts === undefined || mutation?.check !== "constraint") return false;
  // At the default assertion level, TiKV does not check the assertion of a key with DO_PESSIMISTIC_CHECK.
  if (mutation.assertion !== "none") return false;
  await lockInserts([mutation.key], operation);
  mutation.check = "lock";
  return true;
}

function sendPrewrite(
  state: CommitState,
  batch: PrewriteBatch,
  operation: Operation,
): Promise<PrewriteResponse | Stale> {
  const { session, writeContext: context } = state.options.txn;
  const { sender } = session.routing;
  const body = prewriteBody(state, batch, hasPrimary(state, batch));
  const { isRetry } = batch;
  const options = context === undefined && !isRetry ? undefined : { ...NO_PRETENURE, context, isRetry };
  const request = sender.request(COMMANDS.KvPrewrite, body, options);
  setTimedFields(request, () => {
    state.renewMaxCommitTs();
    return { lockTtl: prewriteTtl(state), maxCommitTs: body.maxCommitTs === 0n ? 0n : state.maxCommitTs };
  });
  return sender.send(batch.region, request, operation);
}

function onPrewritten(state: CommitState, batch: PrewriteBatch, response: PrewriteResponse): void {
  if (state.triesOnePc) {
    if (response.onePcCommitTs !== 0n) {
      state.onePcCommitTs = response.onePcCommitTs;
      return;
    }
    // TiKV fell back to 2PC and wrote ordinary locks.
    state.fallBack();
    if (response.minCommitTs !== 0n) {
      throw new TikvError("protocol", "Invalid prewrite response: it fell back from 1PC but has a timestamp");
    }
  } else if (response.onePcCommitTs !== 0n) {
    // The store has committed part of the transaction, which cannot be rolled back.
    throw state.markUndetermined(
      new TikvError("protocol", "Invalid prewrite response: unrequested one-phase commit"),
    );
  } else if (state.usesAsyncCommit) {
    // A min_commit_ts of 0 means that TiKV wrote ordinary locks, so the transaction falls back to 2PC.
    if (response.minCommitTs === 0n) state.fallBack();
    else state.raiseMinCommitTs(response.minCommitTs);
  }
  // The primary is locked: keep it alive during lock waits, the commit wait and validation. Most transactions
  // finish before the first heartbeat.
  if (!hasPrimary(state, batch)) return;
  state.options.keepAlive({
    ttlMs: lockTtlMs(state.sizeBytes, 0),
    maxTtlMs: MANAGED_LOCK_TTL_MS,
    // TiKV does not detect deadlocks between prewrites. Pausing heartbeats lets the lock expire and breaks
    // the cycle.
    isBlocked: () => state.blockedBatches > 0,
  });
}

/**
 * Returns the commitTs if an undetermined 1PC prewrite committed the transaction, or 0. CheckTxnStatus is
 * needed because TiKV reports success for a later prewrite or commit of such a transaction without returning
 * its commitTs.
 */
export async function queryOnePcCommitTs(state: CommitState, operation: Operation): Promise<bigint> {
  const { txn, primary } = state.options;
  const { session, startTs, context } = txn;
  const request = session.routing.sender.request(COMMANDS.KvCheckTxnStatus, {
    primaryKey: primary,
    lockTs: startTs,
    // Read-only: zero timestamps neither expire the lock nor push its min_commit_ts.
    callerStartTs: 0n,
    currentTs: 0n,
    rollbackIfNotExist: false,
    verifyIsPrimary: true,
  }, { context });
  const child = operation.fork({ isolatesUndetermined: true });
  try {
    return (await sendToKey(session.routing, primary, { request, operation: child })).commitVersion;
  } catch (error) {
    throw state.markUndetermined(error, operation);
  } finally {
    operation.join(child);
  }
}

function isUndeterminedError(error: unknown, { deadline }: Operation): boolean {
  return TikvError.is(error) && error.kind === "undetermined" && !deadline.isAbortReason(error);
}

function hasPrimary(state: CommitState, { mutations }: PrewriteBatch): boolean {
  for (const { key } of mutations) if (equalBytes(key, state.options.primary)) return true;
  return false;
}

/** The longest time that a write conflict is delayed for the responses of the other batches. */
const RESPONSE_GRACE_MS = 3_000;

/** Above this number of keys, batches are built lazily. */
const LAZY_BATCHING_KEYS = 1_024;

/** The `txn_size` for an unknown number of keys. */
const MAX_TXN_SIZE = 0xffff_ffff_ffff_ffffn;

/** The initial lock TTL, which grows with the transaction's size (client-go's `txnLockTTL`). */
export function lockTtlMs(sizeBytes: number, elapsedMs: number): number {
  if (sizeBytes < TTL_SCALING_THRESHOLD_BYTES) return DEFAULT_TTL_MS + elapsedMs;
  const ttlMs = Math.floor(TTL_FACTOR * Math.sqrt(sizeBytes / (1024 * 1024)));
  return Math.min(MAX_TTL_MS, Math.max(DEFAULT_TTL_MS, ttlMs)) + elapsedMs;
}

class PrewriteBatch implements BatchStatus {
  readonly region: Region;
  readonly mutations: readonly CommitMutation[];
  response: Promise<unknown> | undefined;
  isRejected = false;
  isUnsent = true;
  /** The number of the transaction's keys in the region, or `MAX_TXN_SIZE`. */
  readonly txnSize: bigint;
  /** A request with these keys has been sent. */
  isSent: boolean;
  /** An earlier attempt may have been applied. */
  isRetry: boolean;
  /** The undetermined state of the batch that this one was regrouped from. */
  readonly undeterminedReason?: UndeterminedReason | undefined;
  /** Set once the batch has waited for a lock. */
  lockWait?: LockWaitHandle;
  /** The owner of the first lock that blocked the batch. */
  holderTs?: bigint;

  /** `parent` is the batch that this one was regrouped from. */
  constructor(
    { region, mutations, txnSize, undeterminedReason }: Pick<
      PrewriteBatch,
      "region" | "mutations" | "txnSize" | "undeterminedReason"
    >,
    parent?: PrewriteBatch,
  ) {
    this.region = region;
    this.mutations = mutations;
    this.txnSize = txnSize;
    this.isSent = parent?.isSent ?? false;
    this.isRetry = parent?.isRetry ?? false;
    this.undeterminedReason = undeterminedReason;
  }
}

/** Builds a PrewriteRequest. In async commit, the primary's batch lists all secondaries. */
function prewriteBody(state: CommitState, batch: PrewriteBatch, hasPrimary: boolean): PrewriteBody {
  const { options } = state;
  const { txn, primary, isPessimistic, assertionLevel } = options;
  const { mutations } = batch;
  const { usesAsyncCommit, triesOnePc } = state;
  const body = {
    mutations: mutations.map(mutationBody),
    primaryLock: primary,
    startVersion: txn.startTs,
    lockTtl: prewriteTtl(state),
    pessimisticActions: isPessimistic ? mutations.map(({ check }) => PESSIMISTIC_ACTIONS[check]) : undefined,
    txnSize: batch.txnSize,
    forUpdateTs: isPessimistic ? state.forUpdateTs : 0n,
    minCommitTs: options.validate === undefined ? state.minCommitTs : 0n,
    maxCommitTs: usesAsyncCommit || triesOnePc ? state.maxCommitTs : 0n,
    useAsyncCommit: usesAsyncCommit,
    tryOnePc: triesOnePc,
    secondaries: usesAsyncCommit && hasPrimary ? secondariesOf(state) : undefined,
    assertionLevel,
    forUpdateTsConstraints: forUpdateTsConstraints(state, mutations),
  };
  // A copy, which V8 does not pretenure.
  return { ...body };
}

function prewriteTtl(state: CommitState): bigint {
  const { txn, isPessimistic } = state.options;
  const ttlMs = lockTtlMs(state.sizeBytes, state.elapsedMs);
  if (!isPessimistic || !state.usesAsyncCommit) return BigInt(ttlMs);
  // The lock must not expire before max_commit_ts.
  const windowMs = physicalMsOf(state.maxCommitTs as Timestamp) - physicalMsOf(txn.startTs) + 1;
  return BigInt(Math.max(ttlMs, windowMs));
}

function secondariesOf({ options }: CommitState): Uint8Array[] {
  const secondaries = nonPretenuredArray<Uint8Array>();
  for (const { key } of options.mutations) if (!equalBytes(key, options.primary)) secondaries.push(key);
  return secondaries;
}

/**
 * Pins the for_update_ts of each pessimistic lock. Otherwise TiKV accepts any lock of the transaction
 * (`actions/prewrite.rs`). That includes a lock acquired by an abandoned request, after a write that the
 * transaction has not read.
 */
function forUpdateTsConstraints(
  { options }: CommitState,
  mutations: readonly CommitMutation[],
): ForUpdateTsConstraintBody[] | undefined {
  const { held } = options;
  if (held === undefined || held.size === 0) return undefined;
  const constraints: ForUpdateTsConstraintBody[] = [];
  mutations.forEach(({ key }, index) => {
    const lock = held.get(key);
    if (lock !== undefined) constraints.push({ index, expectedForUpdateTs: lock.forUpdateTs });
  });
  return constraints;
}

export function mutationBody({ op, key, value, assertion }: CommitMutation): MutationBody {
  return { ...NO_PRETENURE, op: OPS[op], key, value, assertion: ASSERTIONS[assertion] };
}

/**
 * Splits the regions that receive very many mutations, to spread the load across stores. The split uses a
 * fraction of the deadline, and only emits a warning if it fails. A failed region lookup fails the commit.
 */
async function preSplit(state: CommitState, operation: Operation): Promise<void> {
  const { session } = state.options.txn;
  const { splitter, settings } = session;
  const { mutations } = state.options;
  if (splitter === undefined) return;
  const { regions } = session.routing;
  const groups = new LazyBatcher({
    regions,
    items: mutations,
    keyOf,
    maxSize: Infinity,
    sizeOf: () => 1,
  });
  const keys: Uint8Array[] = [];
  for (const { items } of await groups.next(operation)) {
    if (items.length >= state.limits.preSplitKeys) keys.push(...chooseSplitKeys(state, items));
  }
  if (keys.length === 0) return;
  const timeoutMs = Math.min(MAX_SPLIT_MS, operation.deadline.remainingMs() * SPLIT_DEADLINE_RATIO);
  const child = operation.fork({
    deadline: operation.deadline.within(timeoutMs),
    isolatesUndetermined: true,
  });
  try {
    await splitter.split(keys, child);
  } catch (cause) {
    operation.deadline.throwIfExpired("split regions before a huge transaction");
    const message = "Failed to pre-split regions for a large transaction; using the existing regions";
    settings.observe({ type: "warning", message, cause });
  } finally {
    operation.join(child);
  }
}

/** Returns a split key every `preSplitBytes`. */
function chooseSplitKeys({ limits }: CommitState, mutations: readonly CommitMutation[]): Uint8Array[] {
  const keys: Uint8Array[] = [];
  let bytes = 0;
  for (const mutation of mutations) {
    bytes += sizeOfMutation(mutation);
    if (bytes < limits.preSplitBytes) continue;
    bytes = 0;
    keys.push(mutation.key);
  }
  return keys;
}

/** The upper bound of client-go's `splitRegionBackoff`. */
const MAX_SPLIT_MS = 120_000;
/** The fraction of the remaining deadline that splitting may use. */
const SPLIT_DEADLINE_RATIO = 0.25;

const OPS = {
  "put": Op.Put,
  "insert": Op.Insert,
  "delete": Op.Del,
  "lock": Op.Lock,
  "shared-lock": Op.SharedLock,
  "check-not-exists": Op.CheckNotExists,
} as const satisfies Record<CommitMutation["op"], Op>;

const ASSERTIONS = {
  "none": Assertion.None,
  "exists": Assertion.Exist,
  "not-exists": Assertion.NotExist,
} as const satisfies Record<CommitMutation["assertion"], Assertion>;

const PESSIMISTIC_ACTIONS = {
  "none": PrewriteRequest_PessimisticAction.SKIP_PESSIMISTIC_CHECK,
  "lock": PrewriteRequest_PessimisticAction.DO_PESSIMISTIC_CHECK,
  "constraint": PrewriteRequest_PessimisticAction.DO_CONSTRAINT_CHECK,
} as const satisfies Record<CommitMutation["check"], PrewriteRequest_PessimisticAction>;

const DEFAULT_TTL_MS = 3_000;
const MAX_TTL_MS = 20_000;
const TTL_FACTOR = 6_000;
const TTL_SCALING_THRESHOLD_BYTES = 16 * 1024;
