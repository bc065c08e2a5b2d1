// SPDX-License-Identifier: Apache-2.0
// Flashback of a range to an earlier version (`actions/flashback_to_version.rs`). The prepare phase locks the
// first key that will change, which blocks the resolved timestamp. The second phase rewrites the old values
// and commits that key last.

import { equalBytes } from "../../bytes/compare.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { Panic } from "../errors.ts";
import { rawKey } from "./lock_info.ts";
import { invalidTso, MvccError } from "./mvcc_error.ts";
import type { MvccTxn } from "./mvcc_txn.ts";
import { isShared, lockOf, makeLock, makeWrite, MAX_TS, type Write, writeOfLock } from "./records.ts";
import { rollbackLock, rollbackSharedLock } from "./rollback.ts";
import { latestPut, loadValue } from "./versions.ts";

export interface FlashbackRequest {
  readonly range: KeyRange;
  /** The timestamp to flash back to. */
  readonly version: bigint;
  readonly startTs: bigint;
}

/** Rolls back all locks of the range and locks the first key that will change. */
export function prepareFlashback(txn: MvccTxn, { range, version, startTs }: FlashbackRequest): void {
  for (const { key, value: record } of txn.cfs.locks.ascending(range)) {
    const lockStartTimestamps = isShared(record) ? [...record.locks.keys()] : [record.startTs];
    for (const lockTs of lockStartTimestamps) {
      if (lockTs === startTs) continue;
      txn.startTs = lockTs;
      const current = txn.lock(key);
      if (current === undefined) continue;
      if (isShared(current)) rollbackSharedLock(txn, key, current, true);
      else rollbackLock(txn, key, current, true);
    }
  }
  txn.startTs = startTs;
  const firstKey = firstChangedKey(txn, range, version);
  if (firstKey === undefined || txn.lock(firstKey) !== undefined) return;
  const oldVersion = latestPut(txn.cfs, firstKey, version);
  if (oldVersion !== undefined && oldVersion.write.shortValue === undefined) {
    txn.putValue(firstKey, startTs, loadValue(txn.cfs, firstKey, oldVersion.write));
  }
  txn.putLock(
    firstKey,
    makeLock({
      kind: oldVersion === undefined ? "delete" : "put",
      primary: firstKey,
      startTs,
      ttlMs: 0n,
      shortValue: oldVersion?.write.shortValue,
      txnSize: 1n,
    }),
    false,
  );
}

/** Rewrites the old version of every changed key. Returns false if the flashback was not prepared. */
export function finishFlashback(
  txn: MvccTxn,
  { range, version, startTs }: FlashbackRequest,
  commitTs: bigint,
): boolean {
  if (commitTs <= startTs) throw invalidTso(startTs, commitTs);
  const { cfs } = txn;
  const firstKey = firstChangedKey(txn, range, version);
  if (firstKey === undefined) return true;
  const lock = lockOf(cfs.lock(firstKey), startTs);
  if (lock === undefined) {
    const newest = cfs.seek(firstKey, commitTs);
    return cfs.lock(firstKey) === undefined && newest?.commitTs === commitTs &&
      newest.write.startTs === startTs;
  }
  for (const key of cfs.versionedKeys(range)) {
    if (equalBytes(key, firstKey)) continue;
    const latestCommitTs = latestChangeTs(txn, key);
    if (latestCommitTs !== undefined && latestCommitTs > commitTs) {
      throw new Panic("assertion failed: latest_commit_ts <= flashback_commit_ts");
    }
    if (latestCommitTs === undefined || latestCommitTs <= version || latestCommitTs === commitTs) continue;
    txn.putWrite(key, commitTs, rewriteOldVersion(txn, key, version, startTs));
  }
  if (lock.kind === "pessimistic") {
    throw new MvccError({
      kind: "lock-not-found",
      startTs,
      commitTs,
      key: rawKey(firstKey),
      mvcc: undefined,
    });
  }
  txn.putWrite(firstKey, commitTs, writeOfLock(lock));
  txn.unlock(firstKey, commitTs);
  return true;
}

function rewriteOldVersion(txn: MvccTxn, key: Uint8Array, version: bigint, startTs: bigint): Write {
  const oldVersion = latestPut(txn.cfs, key, version);
  if (oldVersion === undefined) return makeWrite({ kind: "delete", startTs });
  if (oldVersion.write.shortValue === undefined) {
    txn.putValue(key, startTs, loadValue(txn.cfs, key, oldVersion.write));
  }
  return makeWrite({ kind: "put", startTs, shortValue: oldVersion.write.shortValue });
}

function firstChangedKey(txn: MvccTxn, range: KeyRange, version: bigint): Uint8Array | undefined {
  for (const key of txn.cfs.versionedKeys(range)) {
    const latestCommitTs = latestChangeTs(txn, key);
    if (latestCommitTs !== undefined && latestCommitTs > version) return key;
  }
  return undefined;
}

/** The commit timestamp of the key's newest put or delete. */
function latestChangeTs({ cfs }: MvccTxn, key: Uint8Array): bigint | undefined {
  let version = cfs.seek(key, MAX_TS);
  while (version !== undefined && version.write.kind !== "put" && version.write.kind !== "delete") {
    version = version.commitTs === 0n ? undefined : cfs.seek(key, version.commitTs - 1n);
  }
  return version?.commitTs;
}
