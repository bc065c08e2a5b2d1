// SPDX-License-Identifier: Apache-2.0

import type { KeyError } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { TikvError } from "../../errors.ts";
import { STALE } from "../../region/stale.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import { physicalMsOf, type Timestamp } from "../../types.ts";
import type { CommitRun } from "./run.ts";
import { writeErrorOf } from "../locks/write_error.ts";
import { startInBackground } from "../background.ts";
import { sendKeys, sendPrimary } from "../key_requests.ts";
import { idempotentSender } from "../locks/lock_calls.ts";
import { fetchCommitTs } from "./timestamp.ts";
import { commitBody } from "./requests.ts";

export interface CommitKeys {
  /** The prewritten keys, sorted. */
  readonly keys: readonly Uint8Array[];
  readonly commitTs: Timestamp;
}

/**
 * Commits the batch that contains the primary, and returns the final commitTs and the remaining keys. Rejects
 * with an `UndeterminedError` if the response was lost; any other error means that the transaction is not
 * committed.
 */
export async function commitPrimary(
  run: CommitRun,
  { keys, commitTs }: CommitKeys,
  operation: Operation,
): Promise<CommitKeys> {
  const child = operation.fork({ isolatesUndetermined: true });
  try {
    return await commitPrimaryBatch(run, { keys, commitTs }, child);
  } catch (error) {
    if (child.isUndetermined) throw run.markUndetermined(error, operation);
    throw error;
  } finally {
    operation.join(child);
  }
}

async function commitPrimaryBatch(
  run: CommitRun,
  work: CommitKeys,
  operation: Operation,
): Promise<CommitKeys> {
  const { txn, primary } = run.options;
  const { sender } = txn.session.routing;
  let { commitTs } = work;
  let isRetry = false;
  const keys = await sendPrimary(txn, { keys: work.keys, primary }, {
    operation,
    send: async ({ region, items }) => {
      for (;;) {
        operation.deadline.throwIfExpired("commit the primary");
        const body = commitBody(run, { keys: items, commitTs, role: "primary" });
        const request = sender.request(COMMANDS.KvCommit, body, { context: txn.writeContext, isRetry });
        const reply = await sender.send(region, request, operation);
        isRetry = true;
        if (reply === STALE) return STALE;
        if (reply.error === undefined) return undefined;
        commitTs = await retryCommitTs(run, reply.error, operation);
      }
    },
  });
  return { keys, commitTs };
}

/**
 * Handles CommitTsExpired: a reader has pushed the primary's min_commit_ts past commitTs, so a new one is
 * fetched. Any other key error aborts the transaction.
 */
async function retryCommitTs(run: CommitRun, error: KeyError, operation: Operation): Promise<Timestamp> {
  const { txn, primary } = run.options;
  const { commitTsExpired } = error;
  if (commitTsExpired === undefined || !equalBytes(commitTsExpired.key, primary)) {
    throw writeErrorOf(error, { txn, method: "KvCommit" });
  }
  const { minCommitTs, attemptedCommitTs } = commitTsExpired;
  // No reader is that far ahead, so the lock or the response is corrupt (as in client-go's `commit.go`).
  if (minCommitTs - attemptedCommitTs > MAX_COMMIT_TS_PUSH) {
    const aheadMs = physicalMsOf((minCommitTs - attemptedCommitTs) as Timestamp);
    throw new TikvError(
      "protocol",
      `Cannot commit: the primary lock requires a commit timestamp ${aheadMs} ms ahead of the current one`,
    );
  }
  return await fetchCommitTs(run, operation);
}

/**
 * Commits keys after the commit point. Failures are not returned to the caller: lock resolution commits any
 * remaining lock.
 */
export function commitInBackground(run: CommitRun, { keys, commitTs }: CommitKeys): void {
  if (keys.length === 0) return;
  const { txn, primary } = run.options;
  const sender = idempotentSender(txn.session.routing.sender);
  startInBackground(txn, { kind: "commit", budgetMs: SECONDARIES_TIMEOUT_MS }, async (operation) => {
    await sendKeys(txn, keys, {
      operation,
      send: async ({ region, items }, child) => {
        const role = items.some((key) => equalBytes(key, primary)) ? "primary" : "secondary";
        const body = commitBody(run, { keys: items, commitTs, role });
        const request = sender.request(COMMANDS.KvCommit, body, { context: txn.writeContext });
        const reply = await sender.send(region, request, child);
        if (reply === STALE) return STALE;
        // CommitTsExpired is not retried here: all keys must have the same commitTs.
        if (reply.error !== undefined) throw writeErrorOf(reply.error, { txn, method: "KvCommit" });
        return undefined;
      },
    });
  });
}

/** client-go's `CommitSecondaryMaxBackoff`. */
const SECONDARIES_TIMEOUT_MS = 41_000;
/** One hour, as a TSO difference. */
const MAX_COMMIT_TS_PUSH = 3_600_000n << 18n;
