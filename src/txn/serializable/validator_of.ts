// SPDX-License-Identifier: Apache-2.0

import { KeyMap } from "../../bytes/key_map.ts";
import { hasFlag, KEY_FLAG } from "../buffer/key_flags.ts";
import type { CommitMutation } from "../commit/mutation.ts";
import type { CommitterOptions } from "../commit/run.ts";
import type { TransactionData } from "../transaction/data.ts";
import { measured } from "../transaction/measured.ts";
import { rangesWrittenTo } from "./range_queue.ts";
import type { Reads, ReadSet } from "./read_set.ts";
import { validate } from "./validation.ts";

/** Returns the validation step of a commit; undefined if it needs none. */
export function validatorOf(
  data: TransactionData,
  mutations: readonly CommitMutation[],
): CommitterOptions["validate"] {
  const { txn, validationSource: sourceAt, reads: { readSet }, settings: { details, queueRole } } = data;
  if (readSet === undefined) return undefined;
  const reads = unprotectedReads(data, { readSet, mutations });
  if (reads === undefined) return undefined;
  const validation = {
    ...reads,
    txn,
    sourceAt,
    sizeBytes: readSet.sizeBytes,
    yieldsTo: queueRole === "yields" ? rangesWrittenTo(reads, mutations) : [],
    hasQueued: queueRole === "holds",
  };
  return (ts, operation) =>
    measured(
      { details, session: txn.session },
      { step: "validate" },
      () => validate(validation, ts, operation),
    );
}

/** Returns the reads that the commit's own locks do not protect; undefined if there are none. */
function unprotectedReads(
  data: TransactionData,
  { readSet, mutations }: { readonly readSet: ReadSet; readonly mutations: readonly CommitMutation[] },
): Reads | undefined {
  const { buffer, locks, reads, txn } = data;
  // A key that was inserted and deleted again must be absent, but the commit does not lock it.
  const addAbsent = (key: Uint8Array, ts: bigint): void =>
    readSet.main.addKey({ key, exists: false, value: undefined, ts });
  for (const { op, key } of mutations) if (op === "check-not-exists") addAbsent(key, reads.ts);
  for (const [key, { exists, forUpdateTs }] of locks.held) {
    const isInsert = hasFlag(buffer.flags(key) ?? 0, KEY_FLAG.presumeNotExists);
    if (isInsert && exists === false) addAbsent(key, forUpdateTs);
  }
  // Without writes, the transaction is ordered at the timestamp of its reads.
  if (readSet.isOneSnapshot && mutations.every(({ op }) => op === "check-not-exists")) return undefined;
  const { keys: all, ranges, counts } = readSet.reads();
  // A commit fails if a key that it locks has a version after this timestamp.
  const unchangedSince = new KeyMap<bigint>();
  for (const { op, key } of all.length === 0 ? [] : mutations) {
    if (op !== "check-not-exists") unchangedSince.set(key, locks.heldLock(key)?.forUpdateTs ?? txn.startTs);
  }
  const keys = all.filter(({ key, ts }) => {
    const since = unchangedSince.get(key);
    return since === undefined || ts < since;
  });
  return keys.length + ranges.length + counts.length === 0 ? undefined : { keys, ranges, counts };
}
