// SPDX-License-Identifier: Apache-2.0
// Drives a commit: plans the mutations, takes local latches, runs the committer and reports the outcome.

import type { Operation } from "../../async/operation/operation.ts";
import { attachToJson } from "../../bytes/json_form.ts";
import { NO_PRETENURE } from "../../bytes/pretenure.ts";
import { kindOf } from "../../errors.ts";
import { noopObserver } from "../../observe/events.ts";
import { commitPipelined, commitTransaction } from "../commit/committer.ts";
import {
  type CommitMutation,
  CommitState,
  type CommitterOptions,
  type CommitWait,
} from "../commit/commit_state.ts";
import { confirmLockValues } from "../contention/pre_locks.ts";
import type { Pipeline } from "../pipelined/pipeline.ts";
import type { KeepAliveOptions } from "../heartbeat.ts";
import { createValidator, type OnReserved, planCommit, type TxnCommitPlan } from "./plan.ts";
import { invokeCallback } from "../context.ts";
import type { CommitResult, TransactionData } from "./data.ts";
import type { CommitInfo } from "./options.ts";
import type { SnapshotSource } from "./source.ts";
import { KeySet } from "../../bytes/key_map.ts";
import { measureStep } from "./instrument.ts";

export interface CommitContext {
  readonly data: TransactionData;
  readonly commitWait: CommitWait | undefined;
  /** Starts the TTL heartbeat of the primary lock. */
  readonly keepAlive: (primary: Uint8Array, options: KeepAliveOptions) => void;
  /** Called when the committer starts; from then on the committer is responsible for cleanup. */
  readonly onStart: (commitState: CommitState) => void;
}

export function commitWrites(context: CommitContext, operation: Operation): Promise<CommitResult> {
  if (context.data.buffer.versionstamped.length === 0) return planAndCommit(context, operation);
  let release: (() => void) | undefined;
  return planAndCommit(context, operation, (end) => release = end).finally(() => release?.());
}

async function planAndCommit(
  context: CommitContext,
  operation: Operation,
  onReserved?: OnReserved,
): Promise<CommitResult> {
  const { data, onStart } = context;
  const { txn, settings, locks, reads, pipeline } = data;
  if (pipeline !== undefined && (pipeline.hasFlushed || pipeline.needsFlush)) {
    return await commitPipeline(context, pipeline, operation);
  }
  if (data.guards !== undefined) await data.guards.check(data.buffer, storedValueReader(data), operation);
  const isContended = await data.hooks?.beforeCommit(data, operation);
  const plan = await planCommit(data, operation, { isContended, onReserved });
  if (plan === undefined) {
    if (reads.lockValues.length > 0) await confirmLockValues(data, operation);
    // Validate even without writes: locking reads and `current` statements may have read at different
    // timestamps.
    await createValidator(data, [])?.(await txn.session.oracle.timestamp(operation), operation);
    if (locks.mayHold) await locks.rollBack(operation.fork({ isolatesUndetermined: true }));
    return { commitTs: undefined, path: "none" };
  }
  const { mutations } = plan;
  return await commitWithLatches(data, { ...NO_PRETENURE, mutations, operation }, async () => {
    const commitState = new CommitState(toCommitterOptions(context, plan, isContended));
    onStart(commitState);
    // The commit timestamp must exceed every read timestamp, even if the commit skips the TSO request.
    commitState.raiseMinCommitTs(reads.maxReadTs + 1n);
    const size = { keys: mutations.length, sizeBytes: commitState.sizeBytes };
    settings.details?.addMutations(size.keys, size.sizeBytes);
    const onCommit = { name: "onCommit", callback: settings.onCommit };
    try {
      const { commitTs, path } = await commitTransaction(commitState, operation);
      locks.rollBackUndetermined("committed");
      emitCommit(commitState, operation, { ...size, error: undefined });
      if (settings.onCommit) {
        invokeCallback(txn, onCommit, toCommitInfo(commitState, { commitTs, error: undefined }));
      }
      return attachToJson({ commitTs, path });
    } catch (error) {
      emitCommit(commitState, operation, { ...size, error });
      invokeCallback(txn, onCommit, toCommitInfo(commitState, { commitTs: undefined, error }));
      throw error;
    }
  });
}

function storedValueReader({ reads }: TransactionData): Pick<SnapshotSource, "batchGet"> {
  const writes = { get: () => undefined, entries: () => [] };
  return {
    batchGet: (keys, operation) => reads.batchGet(keys, { operation, writes, validation: "nothing" }),
  };
}

/** Commits a pipelined transaction: flushes the remaining writes, then commits the primary. */
async function commitPipeline(
  context: CommitContext,
  pipeline: Pipeline,
  operation: Operation,
): Promise<CommitResult> {
  const { txn, settings, reads } = context.data;
  const onCommit = { name: "onCommit", callback: settings.onCommit };
  let commitState: CommitState | undefined;
  try {
    const primary = await pipeline.finish(operation);
    if (primary === undefined) return { commitTs: undefined, path: "none" };
    commitState = new CommitState(toCommitterOptions(context, {
      mutations: [primary],
      primary: primary.key,
      canUseAsyncCommit: false,
      canUseOnePc: false,
      stashedError: undefined,
      lockInserts: undefined,
      validate: undefined,
    }));
    context.onStart(commitState);
    commitState.raiseMinCommitTs(reads.maxReadTs + 1n);
    settings.details?.addMutations(pipeline.keyCount, pipeline.sizeBytes);
    const commitTs = await commitPipelined(commitState, pipeline, operation);
    emitCommit(commitState, operation, { ...sizeOf(pipeline), error: undefined });
    invokeCallback(txn, onCommit, toCommitInfo(commitState, { commitTs, error: undefined }));
    return attachToJson({ commitTs, path: "2pc" });
  } catch (error) {
    const failure = { commitTs: undefined, error };
    if (commitState !== undefined) emitCommit(commitState, operation, { ...sizeOf(pipeline), error });
    invokeCallback(
      txn,
      onCommit,
      commitState === undefined ? flushFailureInfo(txn, failure) : toCommitInfo(commitState, failure),
    );
    throw error;
  }
}

function countAssertions(
  mutations: readonly CommitMutation[],
  expected: CommitMutation["assertion"],
): number {
  return mutations.reduce((count, { assertion }) => assertion === expected ? count + 1 : count, 0);
}

function sizeOf({ keyCount, sizeBytes }: Pipeline): { readonly keys: number; readonly sizeBytes: number } {
  return { keys: keyCount, sizeBytes };
}

function emitCommit(
  commitState: CommitState,
  operation: Operation,
  { error, keys, sizeBytes }: {
    readonly error: unknown;
    readonly keys: number;
    readonly sizeBytes: number;
  },
): void {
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
    keys,
    sizeBytes,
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

function toCommitterOptions(
  { data, commitWait, keepAlive }: CommitContext,
  plan: TxnCommitPlan,
  isContended?: boolean,
): CommitterOptions {
  const { txn, settings, locks, reads, locksWrites } = data;
  const { isCausal, acceptsCommitTs, checkSchema, noWait, abortOnLockWait, assertionLevel } = settings;
  return {
    ...plan,
    txn,
    isPessimistic: locksWrites,
    forUpdateTs: locksWrites ? locks.forUpdateTs : 0n,
    readTs: reads.ts,
    held: locks.held,
    assertionLevel,
    isCausal,
    commitWait,
    acceptsCommitTs,
    checkSchema,
    noWait,
    abortOnLockWait,
    isContended,
    keepAlive: (options) => keepAlive(plan.primary, options),
  };
}

function toCommitInfo(
  commitState: CommitState,
  { commitTs, error }: Pick<CommitInfo, "commitTs" | "error">,
): CommitInfo {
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

/**
 * Commits under the client's local latches, if enabled. A transaction with pessimistic locks skips them,
 * since its locks already exclude other writers.
 */
async function commitWithLatches(
  data: TransactionData,
  { mutations, operation }: {
    readonly mutations: readonly CommitMutation[];
    readonly operation: Operation;
  },
  commit: () => Promise<CommitResult>,
): Promise<CommitResult> {
  const { session, startTs } = data.txn;
  const { latches, closing, settings } = session;
  if (latches === undefined || data.locksWrites) return await commit();
  const { details } = data.settings;
  const { observe, environment: { clock } } = settings;
  const startedAt = clock.now();
  const latchGuard = await measureStep(
    { details, session },
    { step: "latch" },
    () =>
      latches.acquire(mutations.map(({ key }) => key), {
        startTs,
        deadline: operation.deadline.withSignal(closing),
        revealKeys: settings.revealKeys,
      }),
  );
  observe({ type: "latch", waitMs: clock.now() - startedAt });
  try {
    const result = await commit();
    const checkOnlyKeys = mutations.filter(({ op }) => op === "check-not-exists").map(({ key }) => key);
    latchGuard.release(result.commitTs, new KeySet(checkOnlyKeys));
    return result;
  } finally {
    // A failed or undetermined commit records no commit timestamp in the latches.
    latchGuard.release();
  }
}
