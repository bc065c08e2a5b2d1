// SPDX-License-Identifier: Apache-2.0
// Drives a commit: plans the mutations, takes local latches, runs the committer and reports the outcome.

import type { Operation } from "../../async/operation/operation.ts";
import { withJson } from "../../bytes/json_form.ts";
import { YOUNG } from "../../bytes/young_array.ts";
import { kindOf } from "../../errors.ts";
import { noopObserver } from "../../observe/events.ts";
import { commitPipelined, commitTransaction } from "../commit/committer.ts";
import { type CommitMutation, CommitState, type CommitterOptions, type CommitWait } from "../commit/run.ts";
import type { Pipeline } from "../pipelined/pipeline.ts";
import type { KeepAliveOptions } from "../heartbeat.ts";
import { planOf, type TxnCommitPlan, validatorOf } from "./plan.ts";
import { invokeCallback } from "../identity.ts";
import type { CommitResult, TransactionData } from "./data.ts";
import type { CommitInfo } from "./options.ts";
import type { SnapshotSource } from "./source.ts";
import { KeySet } from "../../bytes/key_map.ts";
import { measured } from "./measured.ts";

export interface CommitSource {
  readonly data: TransactionData;
  readonly commitWait: CommitWait | undefined;
  /** Starts the TTL heartbeat of the primary lock. */
  readonly keepAlive: (primary: Uint8Array, options: KeepAliveOptions) => void;
  /** Called when the committer starts; from then on the committer is responsible for cleanup. */
  readonly onRun: (run: CommitState) => void;
}

export async function commitWrites(source: CommitSource, operation: Operation): Promise<CommitResult> {
  const { data, onRun } = source;
  const { txn, settings, locks, reads, pipeline } = data;
  if (pipeline !== undefined && (pipeline.hasFlushed || pipeline.isDue)) {
    return await commitFlushed(source, pipeline, operation);
  }
  if (data.guards !== undefined) await data.guards.check(data.buffer, storedValueReader(data), operation);
  const isContended = await data.hooks?.beforeCommit(data, operation);
  const plan = await planOf(data, operation, { isContended });
  if (plan === undefined) {
    // Validate even without writes: locking reads and `current` statements may have read at different
    // timestamps.
    await validatorOf(data, [])?.(await txn.session.oracle.timestamp(operation), operation);
    await locks.rollBack(operation.fork({ isolatesUndetermined: true }));
    return { commitTs: undefined, path: "none" };
  }
  const { mutations } = plan;
  return await commitLatched(data, { ...YOUNG, mutations, operation }, async () => {
    const run = new CommitState(committerOptionsOf(source, plan, isContended));
    onRun(run);
    // The commit timestamp must exceed every read timestamp, even if the commit skips the TSO request.
    run.raiseMinCommitTs(reads.newestTs + 1n);
    const size = { keys: mutations.length, sizeBytes: run.sizeBytes };
    settings.details?.addMutations(size.keys, size.sizeBytes);
    const onCommit = { name: "onCommit", callback: settings.onCommit };
    try {
      const { commitTs, path } = await commitTransaction(run, operation);
      locks.rollBackUndetermined("committed");
      emitCommit(run, operation, { ...size, error: undefined });
      invokeCallback(txn, onCommit, commitInfoOf(run, { commitTs, error: undefined }));
      return withJson({ commitTs, path });
    } catch (error) {
      emitCommit(run, operation, { ...size, error });
      invokeCallback(txn, onCommit, commitInfoOf(run, { commitTs: undefined, error }));
      throw error;
    }
  });
}

function storedValueReader({ reads }: TransactionData): Pick<SnapshotSource, "batchGet"> {
  const writes = { get: () => undefined, entries: () => [] };
  return { batchGet: (keys, operation) => reads.batchGet(keys, { operation, writes, validates: "nothing" }) };
}

/** Commits a pipelined transaction: flushes the remaining writes, then commits the primary. */
async function commitFlushed(
  source: CommitSource,
  pipeline: Pipeline,
  operation: Operation,
): Promise<CommitResult> {
  const { txn, settings, reads } = source.data;
  const onCommit = { name: "onCommit", callback: settings.onCommit };
  let run: CommitState | undefined;
  try {
    const primary = await pipeline.finish(operation);
    if (primary === undefined) return { commitTs: undefined, path: "none" };
    run = new CommitState(committerOptionsOf(source, {
      mutations: [primary],
      primary: primary.key,
      canUseAsyncCommit: false,
      canUseOnePc: false,
      stashedError: undefined,
      lockInserts: undefined,
      validate: undefined,
    }));
    source.onRun(run);
    run.raiseMinCommitTs(reads.newestTs + 1n);
    settings.details?.addMutations(pipeline.keyCount, pipeline.sizeBytes);
    const commitTs = await commitPipelined(run, pipeline, operation);
    emitCommit(run, operation, { ...sizeOf(pipeline), error: undefined });
    invokeCallback(txn, onCommit, commitInfoOf(run, { commitTs, error: undefined }));
    return withJson({ commitTs, path: "2pc" });
  } catch (error) {
    const failure = { commitTs: undefined, error };
    if (run !== undefined) emitCommit(run, operation, { ...sizeOf(pipeline), error });
    invokeCallback(txn, onCommit, run === undefined ? flushInfoOf(txn, failure) : commitInfoOf(run, failure));
    throw error;
  }
}

function countOf(mutations: readonly CommitMutation[], expected: CommitMutation["assertion"]): number {
  return mutations.reduce((count, { assertion }) => assertion === expected ? count + 1 : count, 0);
}

function sizeOf({ keyCount, sizeBytes }: Pipeline): { readonly keys: number; readonly sizeBytes: number } {
  return { keys: keyCount, sizeBytes };
}

function emitCommit(
  run: CommitState,
  operation: Operation,
  { error, keys, sizeBytes }: {
    readonly error: unknown;
    readonly keys: number;
    readonly sizeBytes: number;
  },
): void {
  const { txn: { startTs, session }, mutations, canUseOnePc } = run.options;
  const { observe } = session.settings;
  if (observe === noopObserver) return;
  const { path, regions, lag } = run;
  observe({
    type: "commit",
    startTs,
    path,
    hasOnePcFallback: canUseOnePc && path !== "1pc",
    error: error === undefined ? undefined : kindOf(error),
    keys,
    sizeBytes,
    regions,
    asserted: [countOf(mutations, "exists"), countOf(mutations, "not-exists")],
    waits: operation.causes,
    lagMs: lag?.waitedMs,
    lagRetries: lag?.retries,
  });
}

/** The `onCommit` argument when the final flush fails. */
function flushInfoOf(
  { startTs }: TransactionData["txn"],
  outcome: Pick<CommitInfo, "commitTs" | "error">,
): CommitInfo {
  return withJson({
    startTs,
    path: "2pc",
    hasAsyncFallback: false,
    hasOnePcFallback: false,
    lag: undefined,
    ...outcome,
  });
}

function committerOptionsOf(
  { data, commitWait, keepAlive }: CommitSource,
  plan: TxnCommitPlan,
  isContended?: boolean,
): CommitterOptions {
  const { txn, settings, locks, reads, commitsLocked } = data;
  const { isCausal, acceptsCommitTs, checkSchema, failsOnLock, yieldsToLocks, assertionLevel } = settings;
  return {
    ...YOUNG,
    txn,
    ...plan,
    isPessimistic: commitsLocked,
    forUpdateTs: commitsLocked ? locks.forUpdateTs : 0n,
    readTs: reads.ts,
    held: locks.held,
    assertionLevel,
    isCausal,
    commitWait,
    acceptsCommitTs,
    checkSchema,
    failsOnLock,
    yieldsToLocks,
    isContended,
    keepAlive: (options) => keepAlive(plan.primary, options),
  };
}

function commitInfoOf(
  run: CommitState,
  { commitTs, error }: Pick<CommitInfo, "commitTs" | "error">,
): CommitInfo {
  const { txn, canUseAsyncCommit, canUseOnePc } = run.options;
  const { path, lag } = run;
  return withJson({
    startTs: txn.startTs,
    commitTs,
    path,
    hasAsyncFallback: canUseAsyncCommit && !run.usesAsyncCommit,
    hasOnePcFallback: canUseOnePc && path !== "1pc",
    lag,
    error,
  });
}

/**
 * Commits under the client's local latches, if enabled. A transaction with pessimistic locks skips them,
 * since its locks already exclude other writers.
 */
async function commitLatched(
  data: TransactionData,
  { mutations, operation }: {
    readonly mutations: readonly CommitMutation[];
    readonly operation: Operation;
  },
  commit: () => Promise<CommitResult>,
): Promise<CommitResult> {
  const { session, startTs } = data.txn;
  const { latches, closing, settings } = session;
  if (latches === undefined || data.commitsLocked) return await commit();
  const { details } = data.settings;
  const { observe, environment: { clock } } = settings;
  const startedAt = clock.now();
  const latchGuard = await measured(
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
