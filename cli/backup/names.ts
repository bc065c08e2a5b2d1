// SPDX-License-Identifier: Apache-2.0
// The file names of a backup directory. No other file is read or deleted.
//
// An immutable file is named after its content, and a tail after the run that writes it. So when two histories
// are copied to one place, only their manifests overwrite each other.

import type { Timestamp } from "../../mod.ts";

export const MANIFEST_FILE = "manifest.json";
/** The saved manifest of a directory upgraded from format 1, whose files have no metadata header. */
export const FORMAT_1_MANIFEST_FILE = "manifest-1.json";
export const FORMAT_2_TAIL_FILE = "tail.tikvseg";
/** The subdirectory for data files that are not part of the directory's history. */
export const SET_ASIDE_DIRECTORY = "set-aside";

export interface ParsedFileName {
  readonly type: "log" | "tail" | "snapshot" | "part" | "format 1";
  /** The snapshot timestamp, or the exclusive start of a log segment; 0 for the tail of format 2. */
  readonly ts: Timestamp;
  /** The end of a sealed log segment; otherwise `ts`. */
  readonly toTs: Timestamp;
  /** Empty before format 3. */
  readonly id: string;
}

/** The ID of a file with this SHA-256. */
export function fileIdOf(sha256: string): string {
  return sha256.slice(0, 16);
}

export function logName(fromTs: Timestamp, toTs: Timestamp, id: string): string {
  return segmentName(`log-${fromTs}-${toTs}`, id);
}

/** The name of the active log segment, the only mutable data file. */
export function tailName(fromTs: Timestamp, runId: string): string {
  return segmentName(`tail-${fromTs}`, runId);
}

/** The name of a snapshot's index file, which lists its parts and is written last. */
export function snapshotName(ts: Timestamp, id: string = ""): string {
  return segmentName(`snapshot-${ts}`, id);
}

export function partName(ts: Timestamp, index: number, id: string = ""): string {
  return segmentName(`snapshot-${ts}-${String(index).padStart(6, "0")}`, id);
}

/** Parses a data file name; undefined for the manifests and unrelated files. */
export function parseFileName(name: string): ParsedFileName | undefined {
  for (const [type, pattern] of FILE_NAME_PATTERNS) {
    const match = pattern.exec(name);
    if (match === null) continue;
    const { ts = "0", toTs = ts, id = "" } = match.groups ?? {};
    return { type, ts: BigInt(ts) as Timestamp, toTs: BigInt(toTs) as Timestamp, id };
  }
  return undefined;
}

export function isTail(name: string): boolean {
  return name.startsWith("tail");
}

export function isFormat1(name: string): boolean {
  return !name.endsWith(".tikvseg");
}

function segmentName(stem: string, id: string): string {
  return id === "" ? `${stem}.tikvseg` : `${stem}.${id}.tikvseg`;
}

const FILE_NAME_PATTERNS: readonly (readonly [ParsedFileName["type"], RegExp])[] = [
  ["log", /^log-(?<ts>\d+)-(?<toTs>\d+)(?:\.(?<id>[\da-f]{16}))?\.tikvseg$/],
  ["tail", /^tail(?:-(?<ts>\d+)\.(?<id>[\da-f]{16}))?\.tikvseg$/],
  ["snapshot", /^snapshot-(?<ts>\d+)(?:\.(?<id>[\da-f]{16}))?\.tikvseg$/],
  ["part", /^snapshot-(?<ts>\d+)-\d+(?:\.(?<id>[\da-f]{16}))?\.tikvseg$/],
  ["format 1", /^snapshot-(?<ts>\d+)\.tikv(?:\.info(?:\.new)?)?$/],
  ["format 1", /^log-(?<ts>\d+)\.tikvlog$/],
];
