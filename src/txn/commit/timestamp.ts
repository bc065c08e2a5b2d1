// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import { TikvError, TxnAbortedError } from "../../errors.ts";
import { physicalMsOf, type Timestamp, timestampOf } from "../../types.ts";
import type { CommitRun } from "./run.ts";

/**
 * Sets minCommitTs and maxCommitTs and checks the transaction's age. This precedes the prewrite, which is
 * irreversible in 1PC and async commit.
 */
export async function prepareTimestamps(run: CommitRun, operation: Operation): Promise<void> {
  const { txn, isCausal, commitWait, checkSchema, stamp } = run.options;
  if (stamp !== undefined && commitWait === undefined) run.raiseMinCommitTs(stamp.ts + 1n);
  else if (run.isDecidedByPrewrite && (!isCausal || commitWait !== undefined)) {
    // Linearizability: commitTs must exceed the startTs of every transaction that began before this call.
    run.raiseMinCommitTs(await timestampAfterWait(run, operation) + 1n);
  }
  const { latest = txn.startTs } = txn.session.oracle;
  assertAge(run, latest);
  if (!run.isDecidedByPrewrite) return;
  const now = txn.startTs + timestampOf(BigInt(run.elapsedMs), 0n);
  await checkSchema?.(now as Timestamp);
  run.maxCommitTs = now + timestampOf(BigInt(run.limits.safeWindowMs), 0n);
  if (stamp !== undefined && stamp.deadlineTs < run.maxCommitTs) run.maxCommitTs = stamp.deadlineTs;
}

/** Fetches the commitTs of a 2PC after the prewrite. Throws if a check rejects it. */
export async function fetchCommitTs(run: CommitRun, operation: Operation): Promise<Timestamp> {
  const { acceptsCommitTs, checkSchema, validate, txn } = run.options;
  let commitTs = await timestampAfterWait(run, operation);
  // These locks have no min_commit_ts, so TiKV does not enforce it. A fair lock can follow a version whose
  // commitTs TiKV calculated and PD has not allocated yet; committing at that timestamp would overwrite the
  // version.
  while (validate !== undefined && commitTs < run.minCommitTs) {
    const cause = new TikvError("timeout", "Cannot commit: the TSO is behind a version that was read");
    await operation.backoffs.wait("commitTSLag", cause);
    commitTs = await timestampAfterWait(run, operation);
  }
  await checkSchema?.(commitTs);
  assertAge(run, commitTs);
  assertInWindow(run, commitTs);
  if (acceptsCommitTs?.(commitTs) === false) {
    throw new TxnAbortedError("Cannot commit: the caller rejected the commit timestamp", {
      startTs: txn.startTs,
    });
  }
  await validate?.(commitTs, operation);
  return commitTs;
}

/**
 * Fetches a timestamp. With a commit wait, polls the TSO until it passes `untilTs`, and fails immediately if
 * the lag exceeds the timeout.
 */
async function timestampAfterWait(run: CommitRun, operation: Operation): Promise<Timestamp> {
  const { txn, commitWait } = run.options;
  const { oracle } = txn.session;
  const first = await oracle.timestamp(operation);
  if (commitWait === undefined || first > commitWait.untilTs) return first;
  const { untilTs, timeoutMs } = commitWait;
  let lagMs = physicalMsOf(untilTs) - physicalMsOf(first);
  if (timeoutMs <= 0 || lagMs > timeoutMs) throw lagError(lagMs);
  const child = operation.fork({ deadline: operation.deadline.within(timeoutMs) });
  try {
    for (let retries = 1;; retries++) {
      // End the last backoff just before the deadline.
      const maxMs = Math.max(1, Math.min(lagMs + 1, child.deadline.remainingMs() - 1));
      await child.backoffs.wait("commitTSLag", lagError(lagMs), { maxMs });
      const next = await oracle.timestamp(child);
      run.lag = { firstTs: first, retries, waitedMs: child.backoffs.totalWaitMs };
      if (next > untilTs) return next;
      lagMs = physicalMsOf(untilTs) - physicalMsOf(next);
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

function assertAge({ options, elapsedMs }: CommitRun, now: Timestamp): void {
  const { startTs } = options.txn;
  const ageMs = Math.max(physicalMsOf(now) - physicalMsOf(startTs), elapsedMs);
  if (ageMs < MAX_AGE_MS) return;
  throw new TxnAbortedError(
    `Cannot commit: the transaction is ${ageMs} ms old, the limit is ${MAX_AGE_MS} ms`,
    { startTs },
  );
}

function assertInWindow({ options: { stamp, txn } }: CommitRun, commitTs: Timestamp): void {
  if (stamp === undefined || commitTs <= stamp.deadlineTs) return;
  const msUntil = (ts: Timestamp): number => physicalMsOf(ts) - physicalMsOf(stamp.ts);
  throw new TxnAbortedError(
    `Cannot append to the log: the commit took ${msUntil(commitTs)} ms, and the log's "windowMs" is ` +
      `${msUntil(stamp.deadlineTs)}; if this persists, use smaller transactions or a longer window`,
    { startTs: txn.startTs },
  );
}

/** client-go's `MaxTxnTimeUse`. */
const MAX_AGE_MS = 24 * 3_600_000;
