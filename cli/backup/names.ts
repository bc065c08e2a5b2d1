// SPDX-License-Identifier: Apache-2.0
// The file names of a backup directory. No other file is read or deleted.

import type { Timestamp } from "../../mod.ts";

export const MANIFEST_FILE = "manifest.json";
/** The saved manifest of a directory upgraded from format 1, whose files have no metadata header. */
export const FORMAT_1_MANIFEST_FILE = "manifest-1.json";
/** The active log segment: the only mutable data file. */
export const TAIL_FILE = "tail.tikvseg";

export interface ParsedFileName {
  readonly type: "log" | "snapshot" | "part" | "format 1";
  /** The snapshot timestamp, or the exclusive start of a log segment. */
  readonly ts: Timestamp;
  /** The end of a log segment; otherwise `ts`. */
  readonly toTs: Timestamp;
}

export function logName(fromTs: Timestamp, toTs: Timestamp): string {
  return `log-${fromTs}-${toTs}.tikvseg`;
}

/** The name of a snapshot's index file, which lists its parts and is written last. */
export function snapshotName(ts: Timestamp): string {
  return `snapshot-${ts}.tikvseg`;
}

export function partName(ts: Timestamp, index: number): string {
  return `snapshot-${ts}-${String(index).padStart(6, "0")}.tikvseg`;
}

/** Parses a data file name; undefined for the tail, the manifests and unrelated files. */
export function parseFileName(name: string): ParsedFileName | undefined {
  for (const [type, pattern] of FILE_NAME_PATTERNS) {
    const [, ts, toTs = ts] = pattern.exec(name) ?? [];
    if (ts === undefined || toTs === undefined) continue;
    return { type, ts: BigInt(ts) as Timestamp, toTs: BigInt(toTs) as Timestamp };
  }
  return undefined;
}

export function isFormat1(name: string): boolean {
  return !name.endsWith(".tikvseg");
}

const FILE_NAME_PATTERNS: readonly (readonly [ParsedFileName["type"], RegExp])[] = [
  ["log", /^log-(\d+)-(\d+)\.tikvseg$/],
  ["snapshot", /^snapshot-(\d+)\.tikvseg$/],
  ["part", /^snapshot-(\d+)-\d+\.tikvseg$/],
  ["format 1", /^snapshot-(\d+)\.tikv(?:\.info(?:\.new)?)?$/],
  ["format 1", /^log-(\d+)\.tikvlog$/],
];
