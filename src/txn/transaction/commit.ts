// SPDX-License-Identifier: Apache-2.0
// Drives a commit: plans the mutations, takes local latches, runs the committer and reports the outcome.

import type { Operation } from "../../async/operation/operation.ts";
import { isPromise } from "../../async/runtime.ts";
import { TimeSlicer } from "../../async/time/time_slice.ts";
import { attachToJson } from "../../bytes/json_form.ts";
import { kindOf } from "../../errors.ts";
import { noopObserver } from "../../observe/events.ts";
import { commitPipelined, commitTransaction } from "../commit/committer.ts";
import { type CommitMutation, CommitState, type CommitWait } from "../commit/commit_state.ts";
import type { Latches, LatchGuard } from "../commit/latches.ts";
import { confirmLockValues } from "../contention/pre_locks.ts";
import type { Pipeline } from "../pipelined/pipeline.ts";
import type { KeepAliveOptions } from "../heartbeat.ts";
import { CommitPlanner, createValidator, type TxnCommitPlan } from "./plan.ts";
import { invokeCallback } from "../context.ts";
import type { CommitResult, TransactionData } from "./data.ts";
import type { CommitInfo } from "./options.ts";
import type { SnapshotSource } from "./source.ts";
import { KeySet } from "../../bytes/key_map.ts";
import { measureStep } from "./instrument.ts";

/** The transaction that is being committed. */
export interface CommitContext extends TransactionData {
  readonly commitWait: CommitWait | undefined;
  /** Starts the TTL heartbeat of the primary lock. */
  keepAlive(primary: Uint8Array, options: KeepAliveOptions): void;
  /** Called when the committer starts; from then on the committer is responsible for cleanup. */
  onCommitStart(commitState: CommitState): void;
}

export async function commitWrites(data: CommitContext, operation: Operation): Promise<CommitResult> {
  const { txn, settings, locks, buffer, pipeline } = data;
  if (pipeline !== undefined && (pipeline.hasFlushed || pipeline.needsFlush)) {
    return await commitPipeline(data, pipeline, operation);
  }
  if (data.guards !== undefined) await data.guards.check(buffer, storedValueReader(data), operation);
  let isContended = data.hooks?.beforeCommit(data, operation);
  if (isPromise(isContended)) isContended = await isContended;
  if ((settings.isPessimistic ? buffer.writeCount : buffer.keyCount) === 0) {
    // No prewrite will run to detect lost locks, so at least check that the heartbeat has not failed.
    if (settings.isPessimistic) locks.assertAlive();
    return await commitNothing(data, operation);
  }
  const planner = new CommitPlanner(data, { isContended });
  let latchGuard: LatchGuard | undefined;
  let commitState: CommitState | undefined;
  try {
    if (planner.needsLocks) await planner.lockKeys(operation);
    const timeSlicer = new TimeSlicer(operation.deadline.clock);
    while (!planner.addMutations(timeSlicer)) await timeSlicer.next();
    if (buffer.versionstamped.length > 0) await planner.addVersionstamped(operation);
    const { mutations } = planner;
    if (mutations.length === 0) return await commitNothing(data, operation);
    // A transaction with pessimistic locks skips the latches, since its locks already exclude other writers.
    const latches = data.locksWrites ? undefined : txn.session.latches;
    if (latches !== undefined) latchGuard = await acquireLatches(data, { latches, mutations }, operation);
    commitState = startCommit(data, planner.finish(), isContended);
    settings.details?.addMutations(mutations.length, commitState.sizeBytes);
    const result = await commitTransaction(commitState, operation);
    locks.rollBackUndetermined("committed");
    reportCommit(data, { commitState, commitTs: result.commitTs, error: undefined }, operation);
    latchGuard?.release(result.commitTs, checkOnlyKeys(mutations));
    return attachToJson(result);
  } catch (error) {
    if (commitState !== undefined) reportCommit(data, { commitState, commitTs: undefined, error }, operation);
    throw error;
  } finally {
    // A failed or undetermined commit records no commit timestamp in the latches.
    latchGuard?.release();
    planner.endReservation?.();
  }
}

/** Ends a transaction that has no mutations. */
async function commitNothing(data: TransactionData, operation: Operation): Promise<CommitResult> {
  const { txn, locks, reads } = data;
  if (reads.lockValues.length > 0) await confirmLockValues(data, operation);
  // Validate even without writes: locking reads and `current` statements may have read at different
  // timestamps.
  await createValidator(data, [])?.(await txn.session.oracle.timestamp(operation), operation);
  if (locks.mayHold) await locks.rollBack(operation.fork({ isolatesUndetermined: true }));
  return { commitTs: undefined, path: "none" };
}

function storedValueReader({ reads }: TransactionData): Pick<SnapshotSource, "batchGet"> {
  const writes = { get: () => undefined, entries: () => [] };
  return {
    batchGet: (keys, operation) => reads.batchGet(keys, { operation, writes, validation: "nothing" }),
  };
}

/** Commits a pipelined transaction: flushes the remaining writes, then commits the primary. */
async function commitPipeline(
  data: CommitContext,
  pipeline: Pipeline,
  operation: Operation,
): Promise<CommitResult> {
  const { txn, settings } = data;
  let commitState: CommitState | undefined;
  try {
    const primary = await pipeline.finish(operation);
    if (primary === undefined) return { commitTs: undefined, path: "none" };
    commitState = startCommit(data, {
      mutations: [primary],
      primary: primary.key,
      canUseAsyncCommit: false,
      canUseOnePc: false,
      stashedError: undefined,
      lockInserts: undefined,
      validate: undefined,
    });
    settings.details?.addMutations(pipeline.keyCount, pipeline.sizeBytes);
    const commitTs = await commitPipelined(commitState, pipeline, operation);
    reportCommit(data, { commitState, commitTs, error: undefined, pipeline }, operation);
    return attachToJson({ commitTs, path: "2pc" });
  } catch (error) {
    const failure = { commitTs: undefined, error };
    if (commitState !== undefined) reportCommit(data, { ...failure, commitState, pipeline }, operation);
    else {invokeCallback(
        txn,
        { name: "onCommit", callback: settings.onCommit },
        flushFailureInfo(txn, failure),
      );}
    throw error;
  }
}

/** Creates the committer's state, and hands the cleanup over to it. */
function startCommit(data: CommitContext, plan: TxnCommitPlan, isContended?: boolean): CommitState {
  const { txn, settings, locks, reads, locksWrites } = data;
  const { primary } = plan;
  const commitState = new CommitState({
    txn,
    mutations: plan.mutations,
    primary,
    canUseAsyncCommit: plan.canUseAsyncCommit,
    canUseOnePc: plan.canUseOnePc,
    stashedError: plan.stashedError,
    lockInserts: plan.lockInserts,
    validate: plan.validate,
    stamp: plan.stamp,
    isPessimistic: locksWrites,
    forUpdateTs: locksWrites ? locks.forUpdateTs : 0n,
    readTs: reads.ts,
    held: locks.held,
    assertionLevel: settings.assertionLevel,
    isCausal: settings.isCausal,
    commitWait: data.commitWait,
    acceptsCommitTs: settings.acceptsCommitTs,
    checkSchema: settings.checkSchema,
    noWait: settings.noWait,
    abortOnLockWait: settings.abortOnLockWait,
    isContended,
    keepAlive: (options) => data.keepAlive(primary, options),
  });
  data.onCommitStart(commitState);
  // The commit timestamp must exceed every read timestamp, even if the commit skips the TSO request.
  commitState.raiseMinCommitTs(reads.maxReadTs + 1n);
  return commitState;
}

interface CommitReport extends Pick<CommitInfo, "commitTs" | "error"> {
  readonly commitState: CommitState;
  /** Set if the transaction has flushed writes, which the committer's mutations omit. */
  readonly pipeline?: Pipeline | undefined;
}

/** Emits the `commit` event and calls `onCommit`. */
function reportCommit(
  { txn, settings: { onCommit: callback } }: TransactionData,
  report: CommitReport,
  operation: Operation,
): void {
  emitCommit(report, operation);
  if (callback !== undefined) invokeCallback(txn, { name: "onCommit", callback }, toCommitInfo(report));
}

function countAssertions(
  mutations: readonly CommitMutation[],
  expected: CommitMutation["assertion"],
): number {
  return mutations.reduce((count, { assertion }) => assertion === expected ? count + 1 : count, 0);
}

function emitCommit({ commitState, error, pipeline }: CommitReport, operation: Operation): void {
  const { txn: { startTs, session }, mutations, canUseOnePc } = commitState.options;
  const { observe } = session.settings;
  if (observe === noopObserver) return;
  const { path, regions, lag } = commitState;
  observe({
    type: "commit",
    startTs,
    path,
    hasOnePcFallback: canUseOnePc && path !== "1pc",
    error: error === undefined ? undefined : kindOf(error),
    keys: pipeline?.keyCount ?? mutations.length,
    sizeBytes: (pipeline ?? commitState).sizeBytes,
    regions,
    asserted: [countAssertions(mutations, "exists"), countAssertions(mutations, "not-exists")],
    waits: operation.waits,
    lagMs: lag?.waitedMs,
    lagRetries: lag?.retries,
  });
}

/** The `onCommit` argument when the final flush fails. */
function flushFailureInfo(
  { startTs }: TransactionData["txn"],
  outcome: Pick<CommitInfo, "commitTs" | "error">,
): CommitInfo {
  return attachToJson({
    startTs,
    path: "2pc",
    hasAsyncFallback: false,
    hasOnePcFallback: false,
    lag: undefined,
    ...outcome,
  });
}

function toCommitInfo({ commitState, commitTs, error }: CommitReport): CommitInfo {
  const { txn, canUseAsyncCommit, canUseOnePc } = commitState.options;
  const { path, lag } = commitState;
  return attachToJson({
    startTs: txn.startTs,
    commitTs,
    path,
    hasAsyncFallback: canUseAsyncCommit && !commitState.usesAsyncCommit,
    hasOnePcFallback: canUseOnePc && path !== "1pc",
    lag,
    error,
  });
}

/** Waits for the client's local latches on the keys. */
async function acquireLatches(
  { txn: { session, startTs }, settings: { details } }: TransactionData,
  { latches, mutations }: { readonly latches: Latches; readonly mutations: readonly CommitMutation[] },
  operation: Operation,
): Promise<LatchGuard> {
  const { observe, environment: { clock }, revealKeys } = session.settings;
  const startedAt = clock.now();
  const deadline = operation.deadline.withSignal(session.closing);
  const latchGuard = await measureStep(
    { details, session },
    { step: "latch" },
    () => latches.acquire(mutations.map(({ key }) => key), { startTs, deadline, revealKeys }),
  );
  observe({ type: "latch", waitMs: clock.now() - startedAt });
  return latchGuard;
}

function checkOnlyKeys(mutations: readonly CommitMutation[]): KeySet {
  return new KeySet(mutations.filter(({ op }) => op === "check-not-exists").map(({ key }) => key));
}
