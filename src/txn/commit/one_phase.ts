// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation.ts";
import { sendToKey } from "../../plan/dispatch.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { CommitRun } from "./run.ts";

/**
 * When a request that was lost had committed in one phase; 0 when it had not. A store takes further
 * prewrites of such a transaction, and commits of it, as done already, and does not say when that was.
 */
export async function onePcCommitTs(run: CommitRun, operation: Operation): Promise<bigint> {
  const { txn, primary } = run.options;
  const { session, startTs, context } = txn;
  const request = session.routing.sender.request(COMMANDS.KvCheckTxnStatus, {
    primaryKey: primary,
    lockTs: startTs,
    // Only a question: no lock is too old at this time, and no reader asks.
    callerStartTs: 0n,
    currentTs: 0n,
    rollbackIfNotExist: false,
    verifyIsPrimary: true,
  }, { context });
  const part = operation.fork({ isolatesUndetermined: true });
  try {
    return (await sendToKey(session.routing, primary, { request, operation: part })).commitVersion;
  } catch (error) {
    throw run.undetermined(error, operation);
  } finally {
    operation.join(part);
  }
}
