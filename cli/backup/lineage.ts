// SPDX-License-Identifier: Apache-2.0
// Arranges the files of one backup as a tree. Each path from a root to a leaf is a history.
//
// A position is a point in a history: a timestamp, and the ID of the log file that precedes it. A log leads
// from one position to the next, and a snapshot is attached to one. Two logs that start at the same position
// are a fork, as after a disk image with the directory was put back. Files of formats 1 and 2 have no IDs, so
// their positions are exact timestamps.
//
// Within a history, a log starts where its predecessor ends or strictly later. Joining its files by timestamp,
// as windows.ts does, therefore never crosses to a file of another branch.

import type { Timestamp } from "../../mod.ts";
import type { LogFile, SnapshotFile } from "./manifest.ts";
import { isFormat1, isTail } from "./names.ts";

export interface Position {
  readonly previous: string;
  readonly ts: Timestamp;
  /** The log that leads here from `parent`; undefined after a gap or a missing file. */
  log?: LogFile;
  parent?: Position | undefined;
  readonly snapshots: SnapshotFile[];
  /** Logs of format 1 that start and end here. */
  readonly emptyLogs: LogFile[];
}

export interface HistoryFiles {
  readonly snapshots: readonly SnapshotFile[];
  readonly logs: readonly LogFile[];
}

/** Returns the last position of each branch, newest first. */
export function findLeaves({ snapshots, logs }: HistoryFiles): Position[] {
  const positions = new Map<string, Position>();
  const positionAt = (previous: string, ts: Timestamp): Position => {
    const position = positions.get(`${previous}@${ts}`) ?? { previous, ts, snapshots: [], emptyLogs: [] };
    positions.set(`${previous}@${ts}`, position);
    return position;
  };
  // If a tail and a sealed log end at the same position, the tail wins: it has just been read.
  for (const log of logs.toSorted((a, b) => Number(isTail(a.name)) - Number(isTail(b.name)))) {
    const parent = positionAt(log.previous, log.fromTs);
    const isEmpty = log.toTs === log.fromTs;
    if (isEmpty && isFormat1(log.name)) parent.emptyLogs.push(log);
    else Object.assign(positionAt(isEmpty ? log.name : log.id, log.toTs), { log, parent });
  }
  const logPositions = sortByTs(positions.values());
  for (const snapshot of snapshots) {
    const hosts = snapshot.previous === "" ? findHostsByTime(snapshot.ts, logPositions) : [];
    if (hosts.length === 0) hosts.push(positionAt(snapshot.previous, snapshot.ts));
    for (const host of hosts) {
      if (!host.snapshots.some(({ ts }) => ts === snapshot.ts)) host.snapshots.push(snapshot);
    }
  }
  const sorted = sortByTs(positions.values());
  bridgeHoles(sorted);
  const parents = new Set(sorted.map(({ parent }) => parent));
  return sorted.filter((position) => !parents.has(position)).reverse();
}

/** Returns the positions that lead to `leaf`, oldest first, going back to a root or to an excluded one. */
export function pathTo(
  leaf: Position,
  isExcluded: (position: Position) => boolean = () => false,
): Position[] {
  const path: Position[] = [];
  for (let at: Position | undefined = leaf; at !== undefined && !isExcluded(at); at = at.parent) {
    path.push(at);
  }
  return path.reverse();
}

export function filesOfPath(path: readonly Position[]): HistoryFiles {
  return {
    snapshots: [...new Set(path.flatMap(({ snapshots }) => snapshots))].sort((a, b) => Number(a.ts - b.ts)),
    logs: path.flatMap(({ log, emptyLogs }) => log === undefined ? emptyLogs : [log, ...emptyLogs]),
  };
}

/**
 * Returns the positions for a snapshot that names no predecessor. In formats 1 and 2 it can be ahead of the
 * log, and in format 1 inside a log. If any other log passes it without ending there, it is from another
 * branch.
 */
function findHostsByTime(ts: Timestamp, sorted: readonly Position[]): Position[] {
  const exact = sorted.filter((position) => position.ts === ts);
  if (exact.length > 0) return exact;
  const passing = sorted.filter(({ log }) => log !== undefined && log.fromTs < ts && ts < log.toTs);
  if (passing.length > 0) return passing.filter(({ log }) => log !== undefined && isFormat1(log.name));
  const last = sorted.findLast((position) => position.ts < ts);
  // An empty tail is replaced, so no history continues from its end.
  const host = last?.log?.fromTs === last?.ts ? last?.parent : last;
  return host === undefined ? [] : [host];
}

/**
 * Finds a parent for each position that no log leads to: its named predecessor, if the log was restarted
 * after a gap, or else the latest earlier position. Nothing is restorable across such a step.
 */
function bridgeHoles(sorted: readonly Position[]): void {
  const lastByPrevious = new Map<string, Position>();
  let earlier: Position | undefined;
  for (const [index, position] of sorted.entries()) {
    const { previous, ts } = position;
    if ((sorted[index - 1]?.ts ?? ts) < ts) earlier = sorted[index - 1];
    position.parent ??= lastByPrevious.get(previous) ?? earlier;
    if (previous !== "") lastByPrevious.set(previous, position);
  }
}

/** Among equal timestamps, the position whose log starts later comes later. */
function sortByTs(positions: Iterable<Position>): Position[] {
  return [...positions].sort((a, b) => Number(a.ts - b.ts || (a.log?.fromTs ?? 0n) - (b.log?.fromTs ?? 0n)));
}
