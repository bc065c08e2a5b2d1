// SPDX-License-Identifier: Apache-2.0

import { STALE } from "../../region/stale.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { CommitRun } from "./run.ts";
import { writeErrorOf } from "../locks/write_error.ts";
import { startInBackground } from "../background.ts";
import { type SendKeys, sendKeys, sendPrimary } from "../key_requests.ts";
import { idempotentSender } from "../locks/lock_calls.ts";
import { CLEANUP_MS, releaseInBackground } from "../pessimistic/lock_releases.ts";

/**
 * Rolls back a failed commit in the background. Must not be called after an `UndeterminedError`, because the
 * transaction may be committed.
 */
export function rollBackInBackground(run: CommitRun): void {
  const { txn, held, mutations, primary } = run.options;
  if (run.triesOnePc || !run.hasSent) {
    // No prewrite lock exists, only pessimistic locks acquired before or during the prewrite.
    const locked = mutations.filter(({ key, check }) => check === "lock" || held?.has(key) === true);
    void releaseInBackground(txn, { keys: locked.map(({ key }) => key) });
    return;
  }
  const keys = mutations.map(({ key }) => key);
  startInBackground(txn, { kind: "clean-up", budgetMs: CLEANUP_MS }, async (operation) => {
    const sender = idempotentSender(txn.session.routing.sender);
    const send: SendKeys = async ({ region, items }, child) => {
      const body = { startVersion: txn.startTs, keys: [...items] };
      const request = sender.request(COMMANDS.KvBatchRollback, body, { context: txn.context });
      const reply = await sender.send(region, request, child);
      if (reply === STALE) return STALE;
      if (reply.error !== undefined) throw writeErrorOf(reply.error, { txn, method: "KvBatchRollback" });
      return undefined;
    };
    // Roll back the primary first: if it could still commit after a secondary is rolled back, the transaction
    // would not be atomic.
    const rest = await sendPrimary(txn, { keys, primary }, { operation, send });
    await sendKeys(txn, rest, { operation, send });
  });
}
