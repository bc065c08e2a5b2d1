// SPDX-License-Identifier: Apache-2.0
// The in-memory manifest of a backup.

import type { Timestamp } from "../../mod.ts";
import type { KeyRange } from "../../src/bytes/key_range.ts";
import type { ClusterScope } from "../formats/export_manifest.ts";
import { isFormat1, isTail } from "./names.ts";

export interface BackupFile {
  readonly name: string;
  readonly bytes: number;
  /** Empty for the tail and for a corrupt file. */
  readonly sha256: string;
  readonly entries: number;
}

export interface SnapshotFile extends BackupFile {
  readonly ts: Timestamp;
  /** The data files, in key order. Empty in format 1, where the snapshot file contains the entries. */
  readonly parts: readonly BackupFile[];
  /** The snapshot equals the previous snapshot plus the replayed log. */
  readonly isConfirmed: boolean;
  /** The `previous` of the log that starts at `ts`. */
  readonly previous: string;
  /** When it was completed, by the clock of the backup's host. Undefined before format 3. */
  readonly createdMs: number | undefined;
}

/** All changes committed after `fromTs`, up to and including `toTs`. */
export interface LogFile extends BackupFile {
  readonly fromTs: Timestamp;
  readonly toTs: Timestamp;
  /** Derived from the content. Empty before format 3. */
  readonly id: string;
  /** The `id` of the preceding log. Empty for the first log, and before format 3. */
  readonly previous: string;
}

/**
 * An interval that the log does not cover. Timestamps after `fromTs` are restorable only from a snapshot at
 * `toTs` or later.
 */
export interface Gap {
  readonly cause:
    | "gc"
    | "range-deletion"
    | "late-commit"
    | "source-reverted"
    | "diverged"
    | "mismatch"
    | "missing-records"
    | "unknown";
  readonly fromTs: Timestamp;
  readonly toTs: Timestamp;
  /** The affected keys, if known. */
  readonly range?: KeyRange | undefined;
  readonly detail?: string | undefined;
}

/**
 * A kind of auxiliary key, such as an index entry, that belongs to the backed-up data but is outside its
 * range.
 */
export type Omission = "index" | "expiry" | "queue";

/** The known gaps and omissions of a backup. */
export interface CoverageRecords {
  readonly gaps: readonly Gap[];
  readonly omitted: readonly Omission[];
}

/** The cluster, keyspace and range that are backed up. */
export interface BackupSource extends ClusterScope {
  readonly range: KeyRange;
  /** Empty unless the range was given as a prefix. */
  readonly prefix: Uint8Array;
  /** The name of the backup's GC barrier, also used as the backup ID. */
  readonly barrier: string;
}

/** The files of a backup and its resume position. */
export interface Manifest extends BackupSource, CoverageRecords {
  /** The end of the log. */
  readonly checkpointTs: Timestamp;
  /** The timestamp of a snapshot that is not complete yet. */
  readonly pendingTs: Timestamp | undefined;
  /** Oldest first. */
  readonly snapshots: readonly SnapshotFile[];
  /** Oldest first; the tail is last. */
  readonly logs: readonly LogFile[];
}

export interface Backup {
  readonly directory: string;
  readonly manifest: Manifest;
}

export function dataFilesOf(snapshot: SnapshotFile): readonly BackupFile[] {
  return isFormat1(snapshot.name) ? [snapshot] : snapshot.parts;
}

export function filesOf({ snapshots, logs }: Pick<Manifest, "snapshots" | "logs">): BackupFile[] {
  return [...snapshots.flatMap((snapshot) => [snapshot, ...snapshot.parts]), ...logs];
}

/** The open end of the log. In a copy, earlier logs can also have the name of a tail. */
export function tailOf({ logs }: Pick<Manifest, "logs">): LogFile | undefined {
  const last = logs.at(-1);
  return last !== undefined && isTail(last.name) ? last : undefined;
}

/** Counts the entries of the latest snapshot, and the changes in the logs after it. */
export function countEntries({ snapshots, logs }: Manifest): Record<"entries" | "changes", number> {
  const { ts = 0n, entries = 0 } = snapshots.at(-1) ?? {};
  return { entries, changes: logs.reduce((sum, log) => log.toTs > ts ? sum + log.entries : sum, 0) };
}

export function totalBytesOf(files: readonly BackupFile[]): number {
  return files.reduce((sum, { bytes }) => sum + bytes, 0);
}
