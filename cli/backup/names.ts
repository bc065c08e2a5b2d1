// SPDX-License-Identifier: Apache-2.0
// The file names of a backup directory. No other file is read or deleted.
//
// Every file but the manifest is named after its content, and nothing depends on the manifest. So a copy that
// overwrites a file of the same name loses nothing, whichever history or disk image it comes from.

import type { Timestamp } from "../../mod.ts";

export const MANIFEST_FILE = "manifest-4.json";
/** The manifest of formats 1 to 3. It is never written, because a copy in format 1 is unreadable without it. */
export const LEGACY_MANIFEST_FILE = "manifest.json";
/**
 * Marks a directory that may have files of earlier formats. The builds that wrote those would otherwise restore,
 * continue and prune them as the whole backup. They take this file for a log, and reject its version.
 */
export const VERSION_FILE = "log-0-0.tikvseg";
/**
 * The subdirectory of the tail that is being written, which is renamed at every checkpoint. `cp -r` lists a
 * subdirectory just before it copies its files, and slower tools can exclude it.
 */
export const LIVE_DIRECTORY = "live";
export const FORMAT_2_TAIL_FILE = "tail.tikvseg";
/** The subdirectory for data files that are not part of the directory's history. */
export const SET_ASIDE_DIRECTORY = "set-aside";

export interface ParsedFileName {
  readonly type: "log" | "tail" | "snapshot" | "part" | "format 1";
  /** The snapshot timestamp, or the exclusive start of a log segment; 0 for the tail of format 2. */
  readonly ts: Timestamp;
  /** The end of a log segment, if the name has it; otherwise `ts`. */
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

/** The name of an immutable copy of the open log segment. */
export function tailName(fromTs: Timestamp, toTs: Timestamp, id: string): string {
  return segmentName(`tail-${fromTs}-${toTs}`, id);
}

/** The name of the open log segment. Only its content up to the checkpoint with this ID counts. */
export function liveTailName(fromTs: Timestamp, toTs: Timestamp, id: string): string {
  return segmentName(`${LIVE_DIRECTORY}/${fromTs}-${toTs}`, id);
}

/** The ID of the content that counts in a tail; undefined for other files, and before format 4. */
export function tailIdOf(name: string): string | undefined {
  return TAIL_PATTERN.exec(name)?.groups?.["id"];
}

/** The name that an upgrade gives a file of format 1, which grew in place. Other names stay the same. */
export function finalFormat1Name(
  { name, sha256 }: { readonly name: string; readonly sha256: string },
): string {
  return name.replace(/^(\w+-\d+)\.(tikv|tikvlog)$/, `$1.${fileIdOf(sha256)}.$2`);
}

/** The name that an upgrade gives the manifest of format 1, whose files have no metadata header. */
export function savedManifestName(id: string): string {
  return `manifest-1.${id}.json`;
}

export function isSavedManifest(name: string): boolean {
  return /^manifest-1(?:\.[\da-f]{16})?\.json$/.test(name);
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
  if (name === VERSION_FILE) return undefined;
  for (const [type, pattern] of FILE_NAME_PATTERNS) {
    const match = pattern.exec(name);
    if (match === null) continue;
    const { ts = "0", toTs = ts, id = "" } = match.groups ?? {};
    return { type, ts: BigInt(ts) as Timestamp, toTs: BigInt(toTs) as Timestamp, id };
  }
  return undefined;
}

export function isTail(name: string): boolean {
  return name.startsWith("tail") || name.startsWith(`${LIVE_DIRECTORY}/`);
}

export function isFormat1(name: string): boolean {
  return !name.endsWith(".tikvseg");
}

function segmentName(stem: string, id: string): string {
  return id === "" ? `${stem}.tikvseg` : `${stem}.${id}.tikvseg`;
}

const TAIL_PATTERN = /^(?:tail-|live\/)(?<ts>\d+)-(?<toTs>\d+)\.(?<id>[\da-f]{16})\.tikvseg$/;
const FILE_NAME_PATTERNS: readonly (readonly [ParsedFileName["type"], RegExp])[] = [
  ["log", /^log-(?<ts>\d+)-(?<toTs>\d+)(?:\.(?<id>[\da-f]{16}))?\.tikvseg$/],
  ["tail", TAIL_PATTERN],
  ["tail", /^tail(?:-(?<ts>\d+)\.(?<id>[\da-f]{16}))?\.tikvseg$/],
  ["snapshot", /^snapshot-(?<ts>\d+)(?:\.(?<id>[\da-f]{16}))?\.tikvseg$/],
  ["part", /^snapshot-(?<ts>\d+)-\d+(?:\.(?<id>[\da-f]{16}))?\.tikvseg$/],
  ["format 1", /^snapshot-(?<ts>\d+)(?:\.[\da-f]{16})?\.tikv(?:\.info(?:\.new)?)?$/],
  ["format 1", /^log-(?<ts>\d+)(?:\.[\da-f]{16})?\.tikvlog$/],
];
