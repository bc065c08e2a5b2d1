// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import { sendToKey } from "../../plan/dispatch.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { CommitRun } from "./run.ts";

/**
 * Returns the commitTs if an undetermined 1PC prewrite committed the transaction, or 0. CheckTxnStatus is
 * needed because TiKV reports success for a later prewrite or commit of such a transaction without returning
 * its commitTs.
 */
export async function queryOnePcCommitTs(run: CommitRun, operation: Operation): Promise<bigint> {
  const { txn, primary } = run.options;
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
    throw run.markUndetermined(error, operation);
  } finally {
    operation.join(child);
  }
}
