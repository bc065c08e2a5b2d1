// SPDX-License-Identifier: Apache-2.0
// Computes the restorable windows of a backup and the files that each needs.

import type { Timestamp } from "../../mod.ts";
import { formatTime } from "../args/duration.ts";
import { gapsAfter } from "./gaps.ts";
import {
  type BackupFile,
  dataFilesOf,
  filesOf,
  type LogFile,
  type Manifest,
  type SnapshotFile,
} from "./manifest.ts";

/** A timestamp interval. In a restorable window, both bounds are inclusive. */
export interface TimestampWindow {
  readonly fromTs: Timestamp;
  readonly toTs: Timestamp;
}

/** A snapshot and the logs that continue it without a gap. */
export interface RestoreChain extends TimestampWindow {
  readonly snapshot: SnapshotFile;
  readonly logs: readonly LogFile[];
}

export interface Corruption {
  readonly message: string;
  /** For a log, the last checkpoint before the corruption. */
  readonly intactTs?: Timestamp | undefined;
}

export type CorruptionsByFile = ReadonlyMap<string, Corruption>;

type BackupFiles = Pick<Manifest, "snapshots" | "logs" | "gaps">;

/** The restorable windows, oldest first. */
export function restorableWindows(files: BackupFiles): TimestampWindow[] {
  const windows: TimestampWindow[] = [];
  for (const snapshot of files.snapshots) {
    if (snapshot.ts <= (windows.at(-1)?.toTs ?? 0n)) continue;
    const { fromTs, toTs } = buildChain(snapshot, files);
    if (toTs >= fromTs) windows.push({ fromTs, toTs });
  }
  return windows;
}

/** Returns the gaps in log coverage between the first snapshot and the checkpoint. */
export function findCoverageGaps(
  { snapshots, logs, checkpointTs }: Omit<BackupFiles, "gaps"> & Pick<Manifest, "checkpointTs">,
): TimestampWindow[] {
  const windows = restorableWindows({ snapshots, logs, gaps: [] });
  // A new snapshot can be later than the checkpoint until the log catches up; that is not a gap.
  return windows.flatMap(({ toTs: fromTs }, index) =>
    fromTs >= checkpointTs ? [] : [{ fromTs, toTs: windows[index + 1]?.fromTs ?? checkpointTs }]
  );
}

/** Returns the intervals that no snapshot has confirmed. They may lack writes that bypassed the log. */
export function unconfirmedWindows(
  { snapshots, gaps }: Omit<BackupFiles, "logs">,
  windows: readonly TimestampWindow[],
): TimestampWindow[] {
  const confirmed = snapshots.flatMap(({ ts: toTs, isConfirmed }, index): TimestampWindow[] => {
    const previousTs = snapshots[index - 1]?.ts ?? toTs;
    // If there is a gap since the previous listed snapshot, this one was compared with a snapshot that is
    // missing from the directory. Only its own timestamp then counts as confirmed.
    const hasGap = gapsAfter({ gaps }, previousTs).some(({ fromTs }) => fromTs < toTs);
    return isConfirmed ? [{ fromTs: hasGap ? toTs : previousTs, toTs }] : [];
  });
  return windows.flatMap(({ fromTs, toTs }) => {
    const unconfirmed: TimestampWindow[] = [];
    for (const interval of confirmed) {
      if (interval.toTs < fromTs || interval.fromTs > toTs) continue;
      if (interval.fromTs > fromTs) unconfirmed.push({ fromTs, toTs: interval.fromTs - 1n as Timestamp });
      fromTs = interval.toTs + 1n as Timestamp;
    }
    return fromTs <= toTs ? [...unconfirmed, { fromTs, toTs }] : unconfirmed;
  });
}

/** Returns the backup's latest timestamp, which is not necessarily restorable. */
export function latestTs({ snapshots, checkpointTs }: Manifest): Timestamp {
  const snapshotTs = snapshots.at(-1)?.ts ?? checkpointTs;
  return snapshotTs > checkpointTs ? snapshotTs : checkpointTs;
}

/** Returns the files needed to restore to `ts`, or undefined if `ts` is not restorable. */
export function findChain(files: BackupFiles, ts: Timestamp): RestoreChain | undefined {
  const snapshot = files.snapshots.findLast((file) => file.ts <= ts);
  const logs = snapshot?.ts === ts ? [] : files.logs.filter(({ fromTs }) => fromTs < ts);
  const chain = snapshot && buildChain(snapshot, { ...files, logs });
  return chain !== undefined && chain.toTs >= ts ? { ...chain, toTs: ts } : undefined;
}

export function filesOfChain({ snapshot, logs }: RestoreChain): BackupFile[] {
  return [...dataFilesOf(snapshot), ...logs];
}

/**
 * Like `filesOfChain()`, plus the file that lists the snapshot's parts, which is needed to rebuild the
 * manifest.
 */
export function allFilesOfChain({ snapshot, logs }: RestoreChain): BackupFile[] {
  return filesOf({ snapshots: [snapshot], logs });
}

/** Drops corrupt snapshots and truncates each corrupt log at its last intact checkpoint. */
export function withoutCorruptFiles<T extends BackupFiles>(files: T, corruptions: CorruptionsByFile): T {
  return {
    ...files,
    snapshots: files.snapshots.filter((file) =>
      dataFilesOf(file).every(({ name }) => !corruptions.has(name))
    ),
    logs: files.logs.flatMap((log) => {
      const toTs = corruptions.has(log.name) ? corruptions.get(log.name)?.intactTs : log.toTs;
      return toTs === undefined ? [] : [{ ...log, toTs }];
    }),
  };
}

/** For example `2026-01-01T00:00:00.000Z to 2026-01-02T00:00:00.000Z`. */
export function formatWindows(windows: readonly TimestampWindow[]): string {
  const texts = windows.map(({ fromTs, toTs }) => `${formatTime(fromTs)} to ${formatTime(toTs)}`);
  return texts.join(", and ") || "nothing";
}

/** The longest chain from a snapshot. `toTs` is before `fromTs` if the snapshot itself is in a gap. */
function buildChain(snapshot: SnapshotFile, files: BackupFiles): RestoreChain {
  const logs: LogFile[] = [];
  let toTs = snapshot.ts;
  for (const log of files.logs) {
    if (log.fromTs > toTs) break;
    if (log.toTs <= toTs) continue;
    logs.push(log);
    toTs = log.toTs;
  }
  for (const { fromTs } of gapsAfter(files, snapshot.ts)) if (fromTs < toTs) toTs = fromTs;
  return { snapshot, logs, fromTs: snapshot.ts, toTs };
}
