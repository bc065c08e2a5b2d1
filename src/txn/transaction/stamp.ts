// SPDX-License-Identifier: Apache-2.0
// Completes the keys of stamped writes with a deadline: a timestamp that the commit timestamp cannot exceed. No key
// with a deadline at or below a snapshot's timestamp can therefore appear after that snapshot.
//
// Every protocol enforces the deadline (TiKV v8.5.7):
// - In 1PC and async commit it is the prewrite's `max_commit_ts`. A store that would choose a later timestamp writes
//   a two-phase lock instead (`async_commit_timestamps` in `actions/prewrite.rs`).
// - Recovery of an async commit uses the largest `min_commit_ts` of its locks. Each passed that check, and readers do
//   not push it (`actions/check_txn_status.rs`). If one lock fell back, only the owner can commit.
// - In two phases the owner checks each commit timestamp, including the new one after a reader's push.

import type { Operation } from "../../async/operation/operation.ts";
import { type Timestamp, timestampOf } from "../../types.ts";
import { STAMP_BYTES } from "../buffer/stamped_write.ts";
import type { CommitMutation } from "../commit/mutation.ts";
import type { CommitStamp } from "../commit/run.ts";
import type { TransactionData } from "./data.ts";

/**
 * Takes the stamp and returns the mutations of the stamped writes. Must follow all reads and pessimistic locks of the
 * transaction, so that its stamp is above that of every transaction it depends on.
 */
export async function stampWrites(
  { buffer, txn, commitsLocked }: TransactionData,
  operation: Operation,
): Promise<{ readonly stamp: CommitStamp; readonly mutations: readonly CommitMutation[] }> {
  const writes = [...buffer.stamped];
  for (const prepare of new Set(writes.map(({ prepare }) => prepare))) {
    await operation.deadline.race(prepare(), "open the log");
  }
  const ts = await txn.session.oracle.timestamp(operation);
  const deadlineOf = (windowMs: number): Timestamp => ts + timestampOf(BigInt(windowMs), 0n) as Timestamp;
  const mutations = writes.map(({ prefix, value, windowMs }, index): CommitMutation => {
    const key = new Uint8Array(prefix.length + STAMP_BYTES);
    key.set(prefix);
    const suffix = new DataView(key.buffer, prefix.length);
    suffix.setBigUint64(0, deadlineOf(windowMs));
    suffix.setUint32(8, index);
    // As for a lazy insert: without the check, a late prewrite would ignore its own rollback record.
    return { op: "insert", key, value, assertion: "none", check: commitsLocked ? "constraint" : "none" };
  });
  const windowMs = writes.reduce((least, { windowMs }) => Math.min(least, windowMs), Infinity);
  return { stamp: { ts, deadlineTs: deadlineOf(windowMs) }, mutations };
}
