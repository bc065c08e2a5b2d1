// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import { TikvError } from "../../errors.ts";
import type { Timestamp } from "../../types.ts";
import { commitInBackground, commitPrimary } from "./commit.ts";
import { rollBackInBackground } from "./clean_up.ts";
import type { CommitPath, CommitRun } from "./run.ts";
import { fetchCommitTs, prepareTimestamps } from "./timestamp.ts";
import { queryOnePcCommitTs } from "./one_phase.ts";
import { prewriteAll } from "./prewrite.ts";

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
export async function commitTransaction(run: CommitRun, operation: Operation): Promise<CommitOutcome> {
  const { options } = run;
  emitIfLarge(run);
  try {
    await prepareTimestamps(run, operation);
    await options.txn.checkSafePoint?.(operation);
    operation.deadline.throwIfExpired("commit");
    await prewriteAll(run, operation);
    run.discardValues();
    if (options.stashedError !== undefined) throw options.stashedError;
    return await finishCommit(run, operation);
  } catch (error) {
    if (error === run.undeterminedError) throw error;
    rollBackInBackground(run);
    throw await preferSchemaError(run, error, operation);
  }
}

/** Completes the commit after a successful prewrite. */
async function finishCommit(run: CommitRun, operation: Operation): Promise<CommitOutcome> {
  // A CheckNotExists mutation writes no lock.
  const mutations = run.options.mutations.filter(({ op }) => op !== "check-not-exists");
  const keys = mutations.map(({ key }) => key);
  if (run.triesOnePc) return { commitTs: run.onePcCommitTs as Timestamp, path: "1pc" };
  if (run.usesAsyncCommit) {
    const commitTs = run.minCommitTs as Timestamp;
    commitInBackground(run, { keys, commitTs });
    return { commitTs, path: "async" };
  }
  if (run.isOnePcPending) {
    run.onePcCommitTs = await queryOnePcCommitTs(run, operation);
    if (run.onePcCommitTs !== 0n) return { commitTs: run.onePcCommitTs as Timestamp, path: "1pc" };
    run.isOnePcPending = false;
  }
  const commitTs = await fetchCommitTs(run, operation);
  // Only CheckNotExists mutations: there is no lock to commit.
  if (keys.length === 0) return { commitTs, path: "2pc" };
  const rest = await commitPrimary(run, { keys, commitTs }, operation);
  commitInBackground(run, rest);
  return { commitTs: rest.commitTs, path: "2pc" };
}

/** A schema change can cause an assertion failure, so an error from `checkSchema` takes precedence. */
async function preferSchemaError(run: CommitRun, error: unknown, operation: Operation): Promise<unknown> {
  const { checkSchema, txn } = run.options;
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
function emitIfLarge({ options, sizeBytes }: CommitRun): void {
  const { txn, mutations: { length: keys } } = options;
  if (keys <= LARGE_KEYS && sizeBytes <= LARGE_BYTES) return;
  txn.session.settings.observe({ type: "large-commit", startTs: txn.startTs, keys, sizeBytes });
}

const LARGE_KEYS = 10_000;
const LARGE_BYTES = 4 * 1024 * 1024;
