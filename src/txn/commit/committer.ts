// SPDX-License-Identifier: Apache-2.0
// The commit protocol: Percolator's two-phase commit (2PC), with TiKV's async commit and one-phase commit (1PC).
//
// A commit prewrites every mutation, which checks it for conflicts and writes a lock that names the primary
// key. The commit point is the durable event after which the transaction can no longer be rolled back:
//
//   protocol  commit point                            commitTs
//   2PC       Commit of the primary is applied        from PD, after the prewrite
//   async     the last Prewrite batch is applied      the largest min_commit_ts of the locks
//   1PC       the only Prewrite request is applied    calculated by TiKV; no lock is written
//
// 1PC is disabled if there are several batches. TiKV can decline 1PC or async commit, for example beyond
// max_commit_ts; the commit then continues as 2PC. A commit ends in one of three states:
//
// - Committed. The remaining locks are committed in the background, or by lock resolution if that fails.
// - Failed: the commit point was not reached and never will be. The locks are rolled back in the background.
// - Undetermined: a request that could reach the commit point was sent, and its response was lost or was
//   UndeterminedResult, and no retry settled it. That request is the primary's Commit in 2PC, and a Prewrite in
//   async commit or 1PC. It may have been applied, or may still be. The caller gets an `UndeterminedError`.
//
// A lost Prewrite is not undetermined in 2PC, nor if another key was never sent or failed its assertion. A
// response to a retry normally settles the lost attempt, since Prewrite and Commit are idempotent. A key error
// does so only if that attempt cannot succeed either; see `prewrite_errors.ts`. A 1PC that is no longer in
// flight is settled with CheckTxnStatus.
//
// Invariants:
// - An undetermined transaction is neither rolled back nor retried: a rollback could remove secondaries of a
//   committed transaction, and a retry could apply it twice. Lock resolution (`locks/lock_resolver.ts`)
//   decides it: when another transaction encounters a lock, or through `TxnContext.forceOutcome()`, which
//   runs for `UndeterminedError.resolve()` and in the background once the requests have returned, unless their
//   responses show that there is no lock.
// - In 2PC the primary is committed before any other batch. A rollback also starts with the primary,
//   unless its prewrite was never sent or TiKV rejected it.
// - All keys have the same commitTs. Only the primary's Commit may be retried with a later one, after a reader
//   has pushed its min_commit_ts.
// - commitTs exceeds startTs, forUpdateTs, and the timestamp of every read of the transaction.

import { CommitRole, type KeyError } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { KeySet } from "../../bytes/key_map.ts";
import { NO_PRETENURE } from "../../bytes/pretenure.ts";
import { TikvError, TxnAbortedError } from "../../errors.ts";
import { STALE } from "../../region/stale.ts";
import type { CommitBody } from "../../rpc/commands/bodies.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import { physicalMsOf, type Timestamp, timestampOf } from "../../types.ts";
import { startInBackground } from "../background.ts";
import { type SendKeys, sendKeys, sendPrimary } from "../key_requests.ts";
import { idempotentSender } from "../locks/lock_rpcs.ts";
import { toWriteError } from "../locks/write_error.ts";
import { CLEANUP_TIMEOUT_MS, pessimisticRollbackInBackground } from "../pessimistic/pessimistic_rollback.ts";
import type { Pipeline } from "../pipelined/pipeline.ts";
import { prewriteAll, queryOnePcCommitTs } from "./prewrite.ts";
import type { CommitMutation, CommitPath, CommitState, CommitWait } from "./commit_state.ts";

export interface CommitOutcome {
  readonly commitTs: Timestamp;
  readonly path: Exclude<CommitPath, "none">;
}

/**
 * Commits a transaction with 1PC, async commit or 2PC, depending on the options and the cluster.
 *
 * Resolves at the commit point; secondaries may still be committing in the background. Rejects with an
 * `UndeterminedError` if the outcome is unknown. Any other error means that the transaction will never
 * commit, and its locks are rolled back in the background.
 */
export async function commitTransaction(state: CommitState, operation: Operation): Promise<CommitOutcome> {
  const { options } = state;
  emitIfLarge(state);
  try {
    // These steps precede the prewrite, which is irreversible in 1PC and async commit.
    const { txn, checkSchema } = options;
    // Awaited even if it is no promise, so that an abort right after `commit()` prevents the prewrite.
    let ts = await timestampBeforePrewrite(state, operation);
    if (ts !== undefined) {
      const minTs = state.minCommitTs - 1n;
      if (isTooEarly(state, { ts, minTs })) ts = await fetchLaterTs(state, { ts, minTs }, operation);
      state.raiseMinCommitTs(ts + 1n);
    }
    const { elapsedMs } = state;
    assertNotTooOld(state, txn.session.oracle.latest ?? txn.startTs, elapsedMs);
    if (state.commitsInPrewrite) {
      const currentTs = (txn.startTs + timestampOf(elapsedMs)) as Timestamp;
      if (checkSchema !== undefined) await checkSchema(currentTs);
      state.setMaxCommitTs(currentTs);
    }
    const pendingCheck = txn.checkSafePoint?.(operation);
    if (pendingCheck !== undefined) await pendingCheck;
    operation.deadline.throwIfExpired("commit");
    await prewriteAll(state, operation);
    state.discardValues();
    if (options.stashedError !== undefined) throw options.stashedError;
    if (state.triesOnePc) return { ...NO_PRETENURE, commitTs: state.onePcCommitTs as Timestamp, path: "1pc" };
    return await commitLocks(state, operation);
  } catch (error) {
    if (error === state.undeterminedError) throw error;
    rollBackInBackground(state);
    throw await preferSchemaError(state, error, operation);
  }
}

/** Commits the locks that a successful prewrite has written. */
async function commitLocks(state: CommitState, operation: Operation): Promise<CommitOutcome> {
  // A CheckNotExists mutation writes no lock.
  const mutations = state.options.mutations.filter(({ op }) => op !== "check-not-exists");
  const keys = mutations.map(({ key }) => key);
  if (state.usesAsyncCommit) {
    const commitTs = state.minCommitTs as Timestamp;
    commitInBackground(state, { keys, commitTs });
    return { commitTs, path: "async" };
  }
  if (state.isOnePcPending) {
    state.onePcCommitTs = await queryOnePcCommitTs(state, operation);
    if (state.onePcCommitTs !== 0n) return { commitTs: state.onePcCommitTs as Timestamp, path: "1pc" };
    state.isOnePcPending = false;
  }
  const commitTs = await fetchCommitTs(state, operation);
  // Only CheckNotExists mutations: there is no lock to commit.
  if (keys.length === 0) return { commitTs, path: "2pc" };
  const secondaries = await commitPrimary(state, { keys, commitTs }, operation);
  commitInBackground(state, secondaries);
  return { commitTs: secondaries.commitTs, path: "2pc" };
}

/**
 * Rolls back a failed commit in the background. Must not be called after an `UndeterminedError`, because the
 * transaction may be committed.
 */
function rollBackInBackground(state: CommitState): void {
  const { txn, held, mutations, primary } = state.options;
  const isLocked = ({ key, check }: CommitMutation): boolean => check === "lock" || held?.has(key) === true;
  if (state.triesOnePc || !state.hasSent) {
    // No prewrite lock exists, only pessimistic locks acquired before or during the prewrite.
    void pessimisticRollbackInBackground(txn, { keys: mutations.filter(isLocked).map(({ key }) => key) });
    return;
  }
  // Skip the keys that were never locked. BatchRollback would write a rollback record, and hold the key's
  // scheduler latch for a Raft round trip, which on a hot key delays the transactions that can commit. An
  // overloaded store would get a rollback for every prewrite that admission control has kept from it.
  const unlocked = state.batches.flatMap((batch) =>
    batch.isRejected === true || batch.isUnsent ? batch.mutations : []
  );
  const skipped = new KeySet(unlocked.flatMap((mutation) => isLocked(mutation) ? [] : mutation.key));
  if (skipped.size === mutations.length) return;
  // Even a rejected primary needs a rollback record if another key was locked. Once client-go has encountered
  // that lock, it polls the primary until it finds a record or the TTL expires (`getTxnStatusFromLock`).
  // That wait is accepted if the primary's batch, which is the first, could not even be sent.
  const isPrimaryUnlocked = skipped.has(primary);
  if (state.batches[0]?.isUnsent !== true) skipped.delete(primary);
  const keys = mutations.map(({ key }) => key).filter((key) => !skipped.has(key));
  startInBackground(txn, { kind: "clean-up", budgetMs: CLEANUP_TIMEOUT_MS }, async (operation) => {
    const sender = idempotentSender(txn.session.routing.sender);
    const send: SendKeys = async ({ region, items }, child) => {
      const body = { startVersion: txn.startTs, keys: [...items] };
      const request = sender.request(COMMANDS.KvBatchRollback, body, { context: txn.context });
      const response = await sender.send(region, request, child);
      if (response === STALE) return STALE;
      if (response.error !== undefined) {
        throw toWriteError(response.error, { txn, method: "KvBatchRollback" });
      }
      return undefined;
    };
    // Roll back the primary first: if it could still commit after a secondary is rolled back, the transaction
    // would not be atomic. A primary without a lock cannot commit.
    const rest = isPrimaryUnlocked ? keys : await sendPrimary(txn, { keys, primary }, { operation, send });
    await sendKeys(txn, rest, { operation, send });
  });
}

/** A schema change can cause an assertion failure, so an error from `checkSchema` takes precedence. */
async function preferSchemaError(state: CommitState, error: unknown, operation: Operation): Promise<unknown> {
  const { checkSchema, txn } = state.options;
  if (checkSchema === undefined || operation.deadline.isAbortReason(error)) return error;
  if (!TikvError.is(error) || error.kind !== "assertion-failed") return error;
  let currentTs: Timestamp;
  try {
    currentTs = await txn.session.oracle.timestamp(operation);
  } catch {
    // The assertion failure is more useful than the TSO error.
    return error;
  }
  try {
    await checkSchema(currentTs);
    return error;
  } catch (reason) {
    return reason;
  }
}

/** Emits `large-commit` at the thresholds at which client-go logs a large transaction. */
function emitIfLarge({ options, sizeBytes }: CommitState): void {
  const { txn, mutations: { length: keys } } = options;
  if (keys <= LARGE_TXN_KEYS && sizeBytes <= LARGE_TXN_BYTES) return;
  txn.session.settings.observe({ type: "large-commit", startTs: txn.startTs, keys, sizeBytes });
}

interface CommitKeys {
  /** The prewritten keys, sorted. */
  readonly keys: readonly Uint8Array[];
  readonly commitTs: Timestamp;
}

/**
 * Commits the batch that contains the primary, and returns the final commitTs and the remaining keys. Rejects
 * with an `UndeterminedError` if the response was lost; any other error means that the transaction is not
 * committed.
 */
async function commitPrimary(
  state: CommitState,
  { keys, commitTs }: CommitKeys,
  operation: Operation,
): Promise<CommitKeys> {
  const child = operation.fork({ isolatesUndetermined: true });
  try {
    return await commitPrimaryBatch(state, { keys, commitTs }, child);
  } catch (error) {
    if (child.isUndetermined) throw state.markUndetermined(error, operation);
    throw error;
  } finally {
    operation.join(child);
  }
}

async function commitPrimaryBatch(
  state: CommitState,
  commitKeys: CommitKeys,
  operation: Operation,
): Promise<CommitKeys> {
  const { txn, primary } = state.options;
  const { sender } = txn.session.routing;
  let { commitTs } = commitKeys;
  let isRetry = false;
  const keys = await sendPrimary(txn, { keys: commitKeys.keys, primary }, {
    operation,
    send: async ({ region, items }) => {
      for (;;) {
        operation.deadline.throwIfExpired("commit the primary");
        const body = commitBody(state, { keys: items, commitTs, role: "primary" });
        const request = sender.request(COMMANDS.KvCommit, body, { context: txn.writeContext, isRetry });
        const response = await sender.send(region, request, operation);
        isRetry = true;
        if (response === STALE) return STALE;
        if (response.error === undefined) return undefined;
        commitTs = await handleCommitTsExpired(state, response.error, operation);
      }
    },
  });
  return { keys, commitTs };
}

/**
 * Handles CommitTsExpired: a reader has pushed the primary's min_commit_ts past commitTs, so a new one is
 * fetched. Any other key error aborts the transaction.
 */
async function handleCommitTsExpired(
  state: CommitState,
  error: KeyError,
  operation: Operation,
): Promise<Timestamp> {
  const { txn, primary } = state.options;
  const { commitTsExpired } = error;
  if (commitTsExpired === undefined || !equalBytes(commitTsExpired.key, primary)) {
    throw toWriteError(error, { txn, method: "KvCommit" });
  }
  const { minCommitTs, attemptedCommitTs } = commitTsExpired;
  // No reader can push min_commit_ts that far, so the lock or the response is corrupt. client-go's
  // `commit.go` has the same check.
  if (minCommitTs - attemptedCommitTs > MAX_COMMIT_TS_PUSH) {
    const aheadMs = physicalMsOf((minCommitTs - attemptedCommitTs) as Timestamp);
    throw new TikvError(
      "protocol",
      `Cannot commit: the primary lock requires a commit timestamp ${aheadMs} ms ahead of the current one`,
    );
  }
  return await fetchCommitTs(state, operation);
}

/**
 * Commits keys after the commit point. Failures are not returned to the caller: lock resolution commits any
 * remaining lock.
 */
function commitInBackground(state: CommitState, { keys, commitTs }: CommitKeys): void {
  if (keys.length === 0) return;
  const { txn, primary } = state.options;
  const sender = idempotentSender(txn.session.routing.sender);
  startInBackground(txn, { kind: "commit", budgetMs: SECONDARIES_TIMEOUT_MS }, async (operation) => {
    await sendKeys(txn, keys, {
      operation,
      send: async ({ region, items }, child) => {
        const role = items.some((key) => equalBytes(key, primary)) ? "primary" : "secondary";
        const body = commitBody(state, { keys: items, commitTs, role });
        const request = sender.request(COMMANDS.KvCommit, body, { context: txn.writeContext });
        const response = await sender.send(region, request, child);
        if (response === STALE) return STALE;
        // CommitTsExpired is not retried here: all keys must have the same commitTs.
        if (response.error !== undefined) throw toWriteError(response.error, { txn, method: "KvCommit" });
        return undefined;
      },
    });
  });
}

function commitBody(
  state: CommitState,
  { keys, commitTs, role }: {
    readonly keys: readonly Uint8Array[];
    readonly commitTs: Timestamp;
    readonly role: "primary" | "secondary";
  },
): CommitBody {
  const { txn, primary } = state.options;
  return {
    startVersion: txn.startTs,
    keys,
    commitVersion: commitTs,
    commitRole: role === "primary" ? CommitRole.Primary : CommitRole.Secondary,
    primaryKey: primary,
    useAsyncCommit: state.usesAsyncCommit,
  };
}

/**
 * Commits the primary of a pipelined transaction; the flushed locks are resolved in the background. Rejects
 * with an `UndeterminedError` if the response was lost (client-go returns the plain RPC error); any other
 * error means that the transaction is not committed.
 */
export async function commitPipelined(
  state: CommitState,
  pipeline: Pipeline,
  operation: Operation,
): Promise<Timestamp> {
  const { txn, primary } = state.options;
  const { keyCount: keys, sizeBytes } = pipeline;
  txn.session.settings.observe({ type: "large-commit", startTs: txn.startTs, keys, sizeBytes });
  // The conflict checks of all flushes are valid only if GC has not passed startTs.
  await txn.checkSafePoint?.(operation);
  const commitKeys = { keys: [primary], commitTs: await fetchCommitTs(state, operation) };
  const { commitTs } = await commitPrimary(state, commitKeys, operation);
  pipeline.commitSecondaries(commitTs);
  return commitTs;
}

/** Returns a timestamp that commitTs must exceed, if the commit needs one before its prewrite. */
function timestampBeforePrewrite(
  state: CommitState,
  operation: Operation,
): Timestamp | Promise<Timestamp> | undefined {
  const { isCausal, commitWait, stamp } = state.options;
  if (stamp !== undefined && commitWait === undefined && stamp.ts + 1n >= state.minCommitTs) return stamp.ts;
  if (!state.commitsInPrewrite || (isCausal && commitWait === undefined && stamp === undefined)) {
    return undefined;
  }
  // Linearizability: commitTs must exceed the startTs of every transaction that began before this call, and
  // must not exceed that of one that begins after it.
  return state.options.txn.session.oracle.timestamp(operation);
}

/** Fetches the commitTs of a 2PC after the prewrite. Throws if a check rejects it. */
async function fetchCommitTs(state: CommitState, operation: Operation): Promise<Timestamp> {
  const { acceptsCommitTs, checkSchema, validate, txn } = state.options;
  // With serializable validation the locks have no min_commit_ts, so the client must enforce it. Committing
  // at the timestamp of a locked version would overwrite that version.
  const minTs = validate === undefined ? 0n : state.minCommitTs;
  const ts = await txn.session.oracle.timestamp(operation);
  const commitTs = isTooEarly(state, { ts, minTs })
    ? await fetchLaterTs(state, { ts, minTs }, operation)
    : ts;
  await checkSchema?.(commitTs);
  assertNotTooOld(state, commitTs);
  assertVersionstampDeadline(state, commitTs);
  if (acceptsCommitTs?.(commitTs) === false) {
    throw new TxnAbortedError("Cannot commit: the caller rejected the commit timestamp", {
      startTs: txn.startTs,
    });
  }
  await validate?.(commitTs, operation);
  return commitTs;
}

/** A timestamp from PD, and the least that the commit can use. */
interface TsCandidate {
  readonly ts: Timestamp;
  readonly minTs: bigint;
}

/** A fair lock can be granted on top of an async commit or 1PC whose commitTs PD has not allocated yet. */
function isTooEarly({ options: { commitWait } }: CommitState, { ts, minTs }: TsCandidate): boolean {
  return ts < minTs || (commitWait !== undefined && ts <= commitWait.untilTs);
}

/** Fetches timestamps until one is not too early. */
async function fetchLaterTs(
  state: CommitState,
  { ts, minTs }: TsCandidate,
  operation: Operation,
): Promise<Timestamp> {
  const { txn, commitWait } = state.options;
  for (;; ts = await txn.session.oracle.timestamp(operation)) {
    if (commitWait !== undefined && ts <= commitWait.untilTs) {
      ts = await waitForTso(state, { ...commitWait, firstTs: ts }, operation);
    }
    if (ts >= minTs) return ts;
    const cause = new TikvError("timeout", "Cannot commit: the TSO is behind a version that was read");
    await operation.backoffs.wait("commitTSLag", cause);
  }
}

/** Polls the TSO until it passes `untilTs`. Fails immediately if the lag of `firstTs` exceeds the timeout. */
async function waitForTso(
  state: CommitState,
  { untilTs, timeoutMs, firstTs }: CommitWait & { readonly firstTs: Timestamp },
  operation: Operation,
): Promise<Timestamp> {
  const { oracle } = state.options.txn.session;
  let lagMs = physicalMsOf(untilTs) - physicalMsOf(firstTs);
  if (timeoutMs <= 0 || lagMs > timeoutMs) throw lagError(lagMs);
  const child = operation.fork({ deadline: operation.deadline.within(timeoutMs) });
  try {
    for (let retries = 1;; retries++) {
      // End the last backoff just before the deadline.
      const maxMs = Math.max(1, Math.min(lagMs + 1, child.deadline.remainingMs() - 1));
      await child.backoffs.wait("commitTSLag", lagError(lagMs), { maxMs });
      const nextTs = await oracle.timestamp(child);
      state.lag = { firstTs, retries, waitedMs: child.backoffs.totalWaitMs };
      if (nextTs > untilTs) return nextTs;
      lagMs = physicalMsOf(untilTs) - physicalMsOf(nextTs);
    }
  } finally {
    operation.join(child);
  }
}

function lagError(lagMs: number): TikvError<"timeout"> {
  return new TikvError(
    "timeout",
    `Cannot commit: the TSO is ${lagMs} ms behind the commit-wait timestamp`,
  );
}

function assertNotTooOld(state: CommitState, currentTs: Timestamp, elapsedMs = state.elapsedMs): void {
  const { startTs } = state.options.txn;
  const ageMs = Math.max(physicalMsOf(currentTs) - physicalMsOf(startTs), elapsedMs);
  if (ageMs < MAX_TXN_AGE_MS) return;
  throw new TxnAbortedError(
    `Cannot commit: the transaction is ${ageMs} ms old, the limit is ${MAX_TXN_AGE_MS} ms`,
    { startTs },
  );
}

function assertVersionstampDeadline({ options: { stamp, txn } }: CommitState, commitTs: Timestamp): void {
  if (stamp === undefined || commitTs <= stamp.deadlineTs) return;
  const msUntil = (ts: Timestamp): number => physicalMsOf(ts) - physicalMsOf(stamp.ts);
  throw new TxnAbortedError(
    `Cannot append to the log: the commit took ${msUntil(commitTs)} ms, and the log's "windowMs" is ` +
      `${msUntil(stamp.deadlineTs)}; if this persists, use smaller transactions or a longer window`,
    { startTs: txn.startTs },
  );
}

/** client-go's `MaxTxnTimeUse`. */
const MAX_TXN_AGE_MS = 24 * 3_600_000;

/** client-go's `CommitSecondaryMaxBackoff`. */
const SECONDARIES_TIMEOUT_MS = 41_000;
/** One hour, as a TSO difference. */
const MAX_COMMIT_TS_PUSH = timestampOf(3_600_000);

const LARGE_TXN_KEYS = 10_000;
const LARGE_TXN_BYTES = 4 * 1024 * 1024;
