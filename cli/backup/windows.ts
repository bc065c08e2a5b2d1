// SPDX-License-Identifier: Apache-2.0
// Which timestamps a backup can restore, and which files each needs.

import { physicalMsOf, type Timestamp } from "../../mod.ts";
import { showMoment } from "../duration.ts";
import type { LogFile, Manifest, SnapshotFile } from "./manifest.ts";

/** Restorable timestamps; both bounds are inclusive. */
export interface Window {
  readonly fromTs: Timestamp;
  readonly toTs: Timestamp;
}

/** A snapshot and the logs that continue it without a gap. */
export interface Chain extends Window {
  readonly snapshot: SnapshotFile;
  readonly logs: readonly LogFile[];
}

type Files = Pick<Manifest, "snapshots" | "logs">;

/** The restorable windows, oldest first. There is a gap between any two. */
export function windowsOf({ snapshots, logs }: Files): Window[] {
  const windows: Window[] = [];
  for (const snapshot of snapshots) {
    if (snapshot.ts <= (windows.at(-1)?.toTs ?? 0n)) continue;
    const { fromTs, toTs } = chainOf(snapshot, logs);
    windows.push({ fromTs, toTs });
  }
  return windows;
}

/** The gaps of the log: no timestamp between the bounds of one is restorable, although later ones were logged. */
export function gapsOf(manifest: Manifest): Window[] {
  const windows = windowsOf(manifest);
  // A new snapshot is ahead of the log until the log catches up.
  return windows.flatMap(({ toTs: fromTs }, at) =>
    fromTs >= manifest.checkpointTs
      ? []
      : [{ fromTs, toTs: windows[at + 1]?.fromTs ?? manifest.checkpointTs }]
  );
}

/** The files that restore a timestamp; undefined if it is in no window. */
export function chainTo({ snapshots, logs }: Files, ts: Timestamp): Chain | undefined {
  const snapshot = snapshots.findLast((file) => file.ts <= ts);
  const chain = snapshot &&
    chainOf(snapshot, snapshot.ts === ts ? [] : logs.filter(({ fromTs }) => fromTs < ts));
  return chain !== undefined && chain.toTs >= ts ? { ...chain, toTs: ts } : undefined;
}

/** The files that keep the last `retainMs` before the checkpoint restorable. */
export function retained({ snapshots, logs, checkpointTs }: Manifest, retainMs: number): Files {
  const oldest = snapshots.findLast(({ ts }) =>
    ts <= checkpointTs && physicalMsOf(checkpointTs) - physicalMsOf(ts) >= retainMs
  );
  if (oldest === undefined) return { snapshots, logs };
  return {
    snapshots: snapshots.filter(({ ts }) => ts >= oldest.ts),
    // The last log may still be open.
    logs: logs.filter((log) => log.toTs > oldest.ts || log === logs.at(-1)),
  };
}

/** For example `2026-01-01T00:00:00.000Z to 2026-01-02T00:00:00.000Z`. */
export function showWindows(windows: readonly Window[]): string {
  return windows.map(({ fromTs, toTs }) => `${showMoment(fromTs)} to ${showMoment(toTs)}`).join(", and ");
}

function chainOf(snapshot: SnapshotFile, all: readonly LogFile[]): Chain {
  const logs: LogFile[] = [];
  let toTs = snapshot.ts;
  for (const log of all) {
    if (log.fromTs > toTs) break;
    if (log.toTs <= toTs) continue;
    logs.push(log);
    toTs = log.toTs;
  }
  return { snapshot, logs, fromTs: snapshot.ts, toTs };
}
