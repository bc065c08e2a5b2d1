// SPDX-License-Identifier: Apache-2.0
// Converts writes to CDC event rows (`components/cdc/src/delegate.rs` and `initializer.rs` of TiKV).

import type { MessageInitShape } from "@bufbuild/protobuf";
import { Event_LogType, Event_Row_OpType, type Event_RowSchema } from "../../../gen/cdcpb_pb.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import { contains, type KeyRange } from "../../bytes/key_range.ts";
import type { ColumnFamilies, Modify } from "../mvcc/column_families.ts";
import { rawKey } from "../mvcc/lock_info.ts";
import { isShared, type Lock, type Write } from "../mvcc/records.ts";
import { latestPut, loadValue } from "../mvcc/versions.ts";
import type { RawChange } from "../state/raw_log.ts";

export type RowInit = MessageInitShape<typeof Event_RowSchema>;

/** An event row and its encoded key. The key is empty for the row of a Lock record. */
export interface FeedRow {
  readonly key: Uint8Array;
  readonly row: RowInit;
}

export interface RowFilter {
  readonly range: KeyRange;
  /** `filter_loop`: drops the rows of transactions with a `txn_source`, such as TiCDC's own writes. */
  readonly filtersLoop: boolean;
}

/**
 * Applies the range and loop filters. Rows of imports and DDL reorganizations, marked above the low 8 bits of
 * `txn_source`, are always dropped.
 */
export function passesFilter({ range, filtersLoop }: RowFilter, { key, row }: FeedRow): boolean {
  const source = row.txnSource ?? 0n;
  if (source >> 8n !== 0n || (filtersLoop && source !== 0n)) return false;
  return contains(range, key);
}

/** Builds the event rows for a command's writes, which must already be applied. */
export function deltaRows(
  cfs: ColumnFamilies,
  changes: readonly Modify[],
  isOnePc: boolean,
): readonly FeedRow[] {
  const pendingRows = new KeyMap<PendingRow>();
  for (const change of changes) {
    const { key, column } = change;
    if (column === "lock") {
      const { lock } = change;
      if (lock === undefined || isShared(lock) || (lock.kind !== "put" && lock.kind !== "delete")) continue;
      const row = getOrCreateRow(pendingRows, key);
      Object.assign(row, prewriteRow(key, lock));
      row.hasValue ||= lock.shortValue !== undefined;
      row.oldValueTs = lock.forUpdateTs > lock.startTs ? lock.forUpdateTs : lock.startTs;
    } else if (column === "write") {
      if (change.write === undefined) continue;
      const row = getOrCreateRow(pendingRows, key);
      const writeFields = writeRow(key, change.commitTs, change.write);
      if (writeFields === undefined) continue;
      Object.assign(row, writeFields);
      if (isOnePc) {
        row.type = Event_LogType.COMMITTED;
        row.oldValueTs = change.commitTs - 1n;
      }
    } else if (change.value !== undefined) {
      const row = getOrCreateRow(pendingRows, key);
      row.value = change.value;
      row.hasValue = true;
    }
  }
  const rows: FeedRow[] = [];
  for (const [key, { hasValue, oldValueTs, ...row }] of pendingRows) {
    // Skip a rewritten lock whose value is in the default CF: this command's writes do not include the value.
    const isIncomplete = row.type === Event_LogType.PREWRITE && row.opType === Event_Row_OpType.PUT &&
      !hasValue;
    if (isIncomplete) continue;
    const oldValue = oldValueTs === undefined ? EMPTY : valueAt(cfs, key, oldValueTs);
    rows.push({ key: row.key === undefined ? EMPTY : key, row: { ...row, oldValue } });
  }
  return rows;
}

/** The incremental scan: locks, and versions committed after `checkpointTs`. Sorted by key, newest first. */
export function scanRows(cfs: ColumnFamilies, range: KeyRange, checkpointTs: bigint): readonly FeedRow[] {
  const rows = new KeyMap<FeedRow[]>();
  for (const { key, value: lock } of cfs.locks.ascending(range)) {
    if (isShared(lock) || (lock.kind !== "put" && lock.kind !== "delete")) continue;
    const readTs = lock.forUpdateTs > lock.startTs ? lock.forUpdateTs : lock.startTs;
    const value = lock.shortValue ?? cfs.value(key, lock.startTs) ?? EMPTY;
    const row = { ...prewriteRow(key, lock), value, oldValue: valueAt(cfs, key, readTs) };
    rows.set(key, [{ key, row }]);
  }
  for (const key of cfs.versionedKeys(range)) {
    const keyRows = rows.get(key) ?? [];
    for (const { commitTs, write } of cfs.versions(key).toReversed()) {
      if (commitTs <= checkpointTs) break;
      if (write.kind !== "put" && write.kind !== "delete") continue;
      const value = write.kind === "put" ? loadValue(cfs, key, write) : EMPTY;
      const row: RowInit = {
        ...changeRow(key, commitTs, write),
        type: Event_LogType.COMMITTED,
        value,
        oldValue: valueAt(cfs, key, commitTs - 1n),
      };
      keyRows.push({ key, row });
    }
    if (keyRows.length > 0) rows.set(key, keyRows);
  }
  return [...rows].sort(([a], [b]) => compareBytes(a, b)).flatMap(([, keyRows]) => keyRows);
}

/** A raw write needs no prewrite, so it is a single COMMITTED row. */
export function rawRow({ key, value, ts, expiresAt }: RawChange): FeedRow {
  const row: RowInit = {
    type: Event_LogType.COMMITTED,
    startTs: ts,
    commitTs: ts,
    key: rawKey(key),
    value: value ?? EMPTY,
    opType: value === undefined ? Event_Row_OpType.DELETE : Event_Row_OpType.PUT,
    expireTsUnixSecs: expiresAt,
  };
  return { key, row };
}

/** The size of a row, for splitting events. */
export function rowBytes({ key = EMPTY, value = EMPTY, oldValue = EMPTY }: RowInit): number {
  return key.length + value.length + oldValue.length;
}

interface PendingRow extends RowFields {
  hasValue: boolean;
  oldValueTs: bigint | undefined;
}

interface RowFields {
  type?: Event_LogType;
  startTs?: bigint;
  commitTs?: bigint;
  opType?: Event_Row_OpType;
  key?: Uint8Array;
  value?: Uint8Array;
  txnSource?: bigint;
}

/** All writes of a command to one key are merged into one row. */
function getOrCreateRow(pendingRows: KeyMap<PendingRow>, key: Uint8Array): PendingRow {
  let row = pendingRows.get(key);
  if (row === undefined) {
    row = { hasValue: false, oldValueTs: undefined };
    pendingRows.set(key, row);
  }
  return row;
}

function prewriteRow(key: Uint8Array, lock: Lock): RowFields {
  return {
    type: Event_LogType.PREWRITE,
    startTs: lock.startTs,
    key: rawKey(key),
    opType: lock.kind === "put" ? Event_Row_OpType.PUT : Event_Row_OpType.DELETE,
    txnSource: lock.txnSource,
    ...(lock.shortValue === undefined ? {} : { value: lock.shortValue }),
  };
}

/**
 * Converts a write record to row fields. Returns undefined for a Lock record, whose row has no key or type.
 */
function writeRow(key: Uint8Array, commitTs: bigint, write: Write): RowFields | undefined {
  // The record was rewritten to mark an overlapped rollback of the transaction that started at `commitTs`.
  if (write.gcFence !== undefined) return rollbackRow(key, commitTs);
  if (write.kind === "rollback") return rollbackRow(key, write.startTs);
  return write.kind === "lock" ? undefined : changeRow(key, commitTs, write);
}

function rollbackRow(key: Uint8Array, startTs: bigint): RowFields {
  return { type: Event_LogType.ROLLBACK, startTs, commitTs: 0n, key: rawKey(key) };
}

function changeRow(key: Uint8Array, commitTs: bigint, write: Write): RowFields {
  return {
    type: Event_LogType.COMMIT,
    startTs: write.startTs,
    commitTs,
    key: rawKey(key),
    opType: write.kind === "put" ? Event_Row_OpType.PUT : Event_Row_OpType.DELETE,
    txnSource: write.txnSource,
    ...(write.shortValue === undefined ? {} : { value: write.shortValue }),
  };
}

function valueAt(cfs: ColumnFamilies, key: Uint8Array, ts: bigint): Uint8Array {
  const version = latestPut(cfs, key, ts);
  return version === undefined ? EMPTY : loadValue(cfs, key, version.write);
}
