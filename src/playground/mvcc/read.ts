// SPDX-License-Identifier: Apache-2.0
// Snapshot reads and lock scans (`mvcc/reader/point_getter.rs`, `mvcc/reader/scanner/`).

import { WriteConflict_Reason } from "../../../gen/kvrpcpb_pb.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { concatBytes, EMPTY } from "../../bytes/concat.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { Panic } from "../errors.ts";
import type { SortedEntry } from "../sorted_map.ts";
import type { ColumnFamilies } from "./column_families.ts";
import { checkTsConflict, type ReadView } from "./lock_check.ts";
import { rawKey, toLockInfo } from "./lock_info.ts";
import { type ErrorInner, type LockInfoInit, MvccError } from "./mvcc_error.ts";
import { isShared, type Lock, type LockRecord, MAX_TS, type Version } from "./records.ts";
import { latestPut, loadValue } from "./versions.ts";

export interface MvccValue {
  readonly value: Uint8Array;
  /** Undefined if the value came from a committed transaction's lock. */
  readonly commitTs: bigint | undefined;
}

/** A scanned pair, or the error for a locked key. */
export type ScanItem =
  | { readonly kind: "pair"; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly kind: "error"; readonly error: ErrorInner };

export interface MvccScanRequest {
  readonly range: KeyRange;
  readonly limit: number;
  readonly isReverse: boolean;
  readonly keysOnly: boolean;
  /** Returns only every n-th pair; 0 returns all. */
  readonly sampleStep: number;
}

/**
 * Reads one key. With `needsCommitTs`, even a lock in `committed_locks` blocks the read, because a lock has
 * no commit timestamp.
 */
export function readKey(
  cfs: ColumnFamilies,
  key: Uint8Array,
  view: ReadView,
  needsCommitTs: boolean = false,
): MvccValue | undefined {
  const lock = cfs.lock(key);
  const readThroughLock = lock === undefined ? undefined : lockToReadThrough(key, lock, view, !needsCommitTs);
  return readThroughLock === undefined ? readCommitted(cfs, key, view) : readLock(cfs, key, readThroughLock);
}

/** Scans a range in order. A locked key counts toward the limit. */
export function scanKeys(cfs: ColumnFamilies, request: MvccScanRequest, view: ReadView): ScanItem[] {
  const items: ScanItem[] = [];
  let rowCount = 0;
  if (request.limit === 0) return items;
  for (const { key, value: lock } of mergedKeys(cfs, request.range, request.isReverse)) {
    let result: MvccValue | undefined;
    try {
      const readThroughLock = lock === undefined ? undefined : lockToReadThrough(key, lock, view, true);
      result = readThroughLock === undefined
        ? readCommitted(cfs, key, view)
        : readLock(cfs, key, readThroughLock);
    } catch (error) {
      if (!(error instanceof MvccError) || error.inner.kind !== "locked") throw error;
      items.push({ kind: "error", error: error.inner });
      if (items.length >= request.limit) break;
      continue;
    }
    if (result === undefined) continue;
    rowCount++;
    if (request.sampleStep > 0 && (rowCount - 1) % request.sampleStep !== 0) continue;
    items.push({ kind: "pair", key: rawKey(key), value: request.keysOnly ? EMPTY : result.value });
    if (items.length >= request.limit) break;
  }
  return items;
}

/** BufferBatchGet: the value that a pipelined transaction has flushed for a key; empty for a delete. */
export function readFlushed(cfs: ColumnFamilies, key: Uint8Array, startTs: bigint): Uint8Array | undefined {
  const lock = cfs.lock(key);
  if (lock === undefined || isShared(lock) || lock.startTs !== startTs) return undefined;
  if (lock.kind === "delete") return EMPTY;
  if (lock.kind === "put") return lock.shortValue ?? cfs.value(key, startTs);
  throw new Panic(
    `Unexpected lock of kind ${lock.kind}. pipelined-dml only supports optimistic transactions`,
  );
}

/**
 * Returns the lock if the read must take its value from it (`committed_locks`), or undefined if the lock can
 * be ignored. Throws if the lock blocks the read.
 */
function lockToReadThrough(
  key: Uint8Array,
  record: LockRecord,
  view: ReadView,
  mayReadThrough: boolean,
): Lock | undefined {
  try {
    checkTsConflict(key, record, view);
    return undefined;
  } catch (error) {
    if (mayReadThrough && !isShared(record) && view.accessLocks.has(record.startTs)) return record;
    throw error;
  }
}

function readLock(cfs: ColumnFamilies, key: Uint8Array, lock: Lock): MvccValue | undefined {
  if (lock.kind === "delete") return undefined;
  const value = lock.shortValue ?? cfs.value(key, lock.startTs);
  return value === undefined ? undefined : { value, commitTs: undefined };
}

function readCommitted(cfs: ColumnFamilies, key: Uint8Array, view: ReadView): MvccValue | undefined {
  if (view.isolation === "read-committed-check-ts") checkNoNewerVersion(cfs, key, view.ts);
  const version: Version | undefined = latestPut(cfs, key, view.ts, view.ts);
  if (version === undefined) return undefined;
  return { value: loadValue(cfs, key, version.write), commitTs: version.commitTs };
}

function checkNoNewerVersion(cfs: ColumnFamilies, key: Uint8Array, ts: bigint): void {
  const newestVersion = cfs.seek(key, MAX_TS);
  if (newestVersion === undefined || newestVersion.commitTs <= ts) return;
  const suffix = new Uint8Array(8);
  new DataView(suffix.buffer).setBigUint64(0, ~newestVersion.commitTs);
  throw new MvccError({
    kind: "write-conflict",
    startTs: ts,
    conflictStartTs: 0n,
    conflictCommitTs: newestVersion.commitTs,
    // TiKV reports the write CF key here: the encoded key with its timestamp suffix.
    key: concatBytes(key, suffix),
    primary: EMPTY,
    reason: WriteConflict_Reason.RcCheckTs,
  });
}

/** Merges the keys of the write and lock CFs in scan order. */
function* mergedKeys(
  cfs: ColumnFamilies,
  range: KeyRange,
  isReverse: boolean,
): Generator<{ readonly key: Uint8Array; readonly value: LockRecord | undefined }, void> {
  const locks = isReverse ? cfs.locks.descending(range) : cfs.locks.ascending(range);
  const keys = cfs.versionedKeys(range, isReverse);
  const nextLock = (): SortedEntry<LockRecord> | undefined => locks.next().value ?? undefined;
  const nextKey = (): Uint8Array | undefined => keys.next().value ?? undefined;
  let lock = nextLock();
  let key = nextKey();
  while (lock !== undefined || key !== undefined) {
    const order = lock === undefined ? 1 : key === undefined ? -1 : compareBytes(lock.key, key);
    const isLockFirst = isReverse && lock !== undefined && key !== undefined ? order > 0 : order < 0;
    if (lock !== undefined && (isLockFirst || order === 0)) {
      yield { key: lock.key, value: lock.value };
      if (order === 0) key = nextKey();
      lock = nextLock();
    } else if (key !== undefined) {
      yield { key, value: undefined };
      key = nextKey();
    }
  }
}

/** The locks with a start timestamp up to `maxTs`. Each shared lock counts toward `limit`; 0 is no limit. */
export function scanLocks(
  cfs: ColumnFamilies,
  range: KeyRange,
  maxTs: bigint,
  limit: number,
): LockInfoInit[] {
  const result: LockInfoInit[] = [];
  let count = 0;
  for (const { key, value: record } of cfs.locks.ascending(range)) {
    if (!isShared(record)) {
      if (record.startTs > maxTs) continue;
      result.push(toLockInfo(key, record));
      count++;
    } else {
      const remainingLimit = limit > 0 ? limit - count : record.locks.size;
      const locks = [...record.locks.values()].filter(({ startTs }) => startTs <= maxTs)
        .sort((a, b) => (a.startTs < b.startTs ? -1 : 1)).slice(0, remainingLimit);
      if (locks.length === 0) continue;
      result.push(toLockInfo(key, { ...record, locks: new Map(locks.map((lock) => [lock.startTs, lock])) }));
      count += locks.length;
    }
    if (limit > 0 && count >= limit) break;
  }
  return result;
}

/** The smallest start timestamp among the put and delete locks in the range. */
export function minLockTs(cfs: ColumnFamilies, range: KeyRange): bigint | undefined {
  let oldestTs: bigint | undefined;
  const visit = (lock: Lock): void => {
    if (lock.kind === "pessimistic" || lock.kind === "lock") return;
    if (oldestTs === undefined || lock.startTs < oldestTs) oldestTs = lock.startTs;
  };
  for (const { value: record } of cfs.locks.ascending(range)) {
    if (!isShared(record)) visit(record);
  }
  return oldestTs;
}
