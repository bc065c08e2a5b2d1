// SPDX-License-Identifier: Apache-2.0
// Resolves `--until` to a timestamp and selects the files needed to restore to it.

import { physicalMsOf, type Timestamp, timestampOf } from "../../mod.ts";
import { contains, type KeyRange } from "../../src/bytes/key_range.ts";
import { UsageError } from "../args/arguments.ts";
import { formatTime, parseDuration, parseIsoTime } from "../args/duration.ts";
import { InputError } from "../formats/input.ts";
import { warn } from "../terminal/log.ts";
import { type Catalog, formatChoice } from "./catalog.ts";
import { findIntactChain, readEntries } from "./files.ts";
import { formatGap, gapsAfter } from "./gaps.ts";
import type { Backup, Manifest } from "./manifest.ts";
import { MANIFEST_FILE } from "./names.ts";
import { commitTsOf } from "./payloads.ts";
import { BackupFileError } from "./segment.ts";
import {
  type CorruptionsByFile,
  filesOfChain,
  findChain,
  formatWindows,
  latestTs,
  restorableWindows,
  type RestoreChain,
  withoutCorruptFiles,
} from "./windows.ts";

/** A restorable timestamp of a backup. Its files have not been verified yet. */
export interface RestorePoint {
  readonly backup: Backup;
  readonly ts: Timestamp;
}

/** Returns the only history, or any if all restore `target` from the same files, as before their fork. */
export function chooseHistory(histories: readonly [Catalog, ...Catalog[]], target: RestoreTarget): Catalog {
  const chains = new Set(histories.map(({ manifest }) => {
    const chain = findChain(manifest, resolveTimestamp(target, manifest));
    return chain && `${chain.toTs} ${filesOfChain(chain).map(({ name }) => name)}`;
  }));
  if (histories.length === 1 || (chains.size === 1 && !chains.has(undefined))) return histories[0];
  throw new InputError(
    formatChoice(histories, "Nothing is written; pass --history to choose one").join("\n"),
  );
}

/** Throws unless the backup covers `target`. With `ignoresGaps`, an incomplete log is only a warning. */
export function resolveRestorePoint(
  catalog: Catalog,
  target: RestoreTarget,
  { ignoresGaps }: { readonly ignoresGaps: boolean },
): RestorePoint {
  const { directory, manifest, corruptions } = catalog;
  const manifestError = corruptions.get(MANIFEST_FILE)?.message ?? [];
  for (const warning of catalog.warnings.concat(manifestError)) warn(warning);
  const messages = [...corruptions].flatMap(([name, { message }]) => name === MANIFEST_FILE ? [] : [message]);
  if (manifest.snapshots.length === 0) {
    throw new InputError(
      [...messages, `"${directory}" has no complete snapshot yet: rerun tikv backup`].join("\n"),
    );
  }
  const ts = resolveTimestamp(target, manifest);
  const fallbackHint = formatFallbackHint(catalog, { ts, corruptions });
  // If the tail is corrupt, "latest" would silently restore an older state.
  if (target === "latest" && catalog.tailError !== undefined) {
    throw new InputError([...messages, fallbackHint].join("\n"));
  }

  const manifestWithoutGaps = { ...manifest, gaps: [] };
  const gaps = gapsAfter(manifest, manifest.snapshots.findLast((file) => file.ts <= ts)?.ts ?? ts);
  const causes = gaps.filter(({ fromTs }) => fromTs < ts).map((gap) => formatGap(gap, manifest));
  if (findChain(manifest, ts) !== undefined) {
    for (const gap of target === "latest" ? gaps : []) warn(formatGap(gap, manifest));
    return { backup: catalog, ts };
  }
  const hasFiles = findChain(manifestWithoutGaps, ts) !== undefined;
  if (hasFiles && ignoresGaps) {
    for (const cause of causes) warn(`${cause}; the restored state may never have existed`);
    return { backup: { directory, manifest: manifestWithoutGaps }, ts };
  }
  const isWithinBackup = ts >= (manifest.snapshots[0]?.ts ?? ts) && ts <= latestTs(manifest);
  throw new InputError([
    `${formatTime(ts)} is ${isWithinBackup ? "in a gap of" : "outside"} the backup, which covers ${
      formatWindows(restorableWindows(withoutCorruptFiles(manifest, corruptions)))
    }`,
    ...isWithinBackup && causes.length === 0 && messages.length === 0 ? ["Files of the log are missing"] : [],
    ...isWithinBackup ? causes : [],
    ...messages,
    ...isWithinBackup
      ? [hasFiles ? `${fallbackHint}, or --ignore-gaps to restore what the incomplete log has` : fallbackHint]
      : [],
  ].join("\n"));
}

/**
 * Verifies the files of a restore. Falling back to an older snapshot requires `skipCorrupt`, because the log
 * after it may be unconfirmed.
 */
export async function verifyChain(
  { backup, ts }: RestorePoint,
  { skipCorrupt, signal }: { readonly skipCorrupt: boolean; readonly signal: AbortSignal },
): Promise<RestoreChain> {
  const { chain, corruptions } = await findIntactChain(backup, ts, { signal });
  const messages = [...corruptions.values()].map(({ message }) => message);
  if (chain === undefined) {
    throw new InputError([...messages, formatFallbackHint(backup, { ts, corruptions })].join("\n"));
  }
  if (chain.fromTs === findChain(backup.manifest, ts)?.fromTs) return chain;
  if (!skipCorrupt) {
    const hint = "Nothing is written; pass --skip-damaged to start from an older snapshot";
    throw new InputError([...messages, hint].join("\n"));
  }
  for (const message of messages) warn(message);
  console.error(`(starting from the older snapshot of ${formatTime(chain.fromTs)})`);
  return chain;
}

/** The commits that may have happened after a wall-clock time, although their timestamps are not later. */
export interface MarginCommits {
  readonly commits: number;
  /** The last timestamp that excludes them. */
  readonly excludingTs: Timestamp;
}

/** Finds the commits to `range` within {@linkcode TSO_MARGIN_MS} before a restore point. */
export async function findMarginCommits(
  { backup, ts }: RestorePoint,
  { range, signal }: { readonly range: KeyRange; readonly signal: AbortSignal },
): Promise<MarginCommits | undefined> {
  const sinceTs = timestampOf(physicalMsOf(ts) - TSO_MARGIN_MS);
  const commitTimes = new Set<bigint>();
  for (const log of backup.manifest.logs.filter(({ fromTs, toTs }) => toTs >= sinceTs && fromTs < ts)) {
    try {
      for await (const page of readEntries(backup, [log], { untilTs: ts, signal })) {
        for (const { key, value } of page) {
          const commitTs = commitTsOf(value);
          if (commitTs >= sinceTs && commitTs <= ts && contains(range, key)) commitTimes.add(commitTs);
        }
      }
    } catch (error) {
      // The log precedes the snapshot that is restored; the files of the restore itself are intact.
      if (!(error instanceof BackupFileError)) throw error;
      warn(`could not look for commits just before this time: ${error.message}`);
    }
  }
  const [firstTs] = commitTimes;
  return firstTs === undefined
    ? undefined
    : { commits: commitTimes.size, excludingTs: firstTs - 1n as Timestamp };
}

/** Formats a hint with the last restorable timestamp before `ts`, given the corruptions and gaps. */
function formatFallbackHint(
  { manifest }: Backup,
  { ts, corruptions }: { readonly ts: Timestamp; readonly corruptions: CorruptionsByFile },
): string {
  const toTs = restorableWindows(withoutCorruptFiles(manifest, corruptions)).findLast(({ fromTs }) =>
    fromTs <= ts
  )?.toTs;
  if (toTs === undefined) return "Nothing is written";
  return `Nothing is written; pass --until ${toTs} to restore ${formatTime(toTs)}`;
}

/** An exact timestamp, Unix milliseconds, or the end of the backup. */
export type RestoreTarget = Timestamp | number | "latest";

/** Parses a timestamp, an ISO 8601 time, an age, or `latest`. */
export function parseUntil(text: string | undefined): RestoreTarget {
  if (text === undefined) throw new UsageError(`restore needs --until: ${UNTIL_FORMATS}`);
  if (text === "latest") return text;
  if (/^\d{15,19}$/.test(text)) return BigInt(text) as Timestamp;
  const ageMs = parseDuration(text);
  if (ageMs !== undefined) return Math.floor(Date.now() - ageMs);
  const [, date, time, hours, minutes = "00"] = ISO_TIME.exec(text.toUpperCase().replace(",", ".")) ?? [];
  const ms = parseIsoTime(`${date}T${time}${hours === undefined ? "Z" : `${hours}:${minutes}`}`);
  if (Number.isNaN(ms)) throw new UsageError(`--until is "${text}", expected ${UNTIL_FORMATS}`);
  return ms;
}

/**
 * Resolves `--until`. A wall-clock time maps to the last timestamp of its millisecond, or to the end of a
 * restorable window that ends in that millisecond.
 */
function resolveTimestamp(target: RestoreTarget, manifest: Manifest): Timestamp {
  if (typeof target === "bigint") return target;
  // Do not fall back to the end of an earlier window: that would hide a gap.
  if (target === "latest") return latestTs(manifest);
  const windowEnds = restorableWindows(manifest).map(({ toTs }) => toTs);
  return windowEnds.findLast((ts) => physicalMsOf(ts) === target) ??
    timestampOf(BigInt(Math.max(0, target)), MAX_LOGICAL);
}

/**
 * How far a timestamp can trail the wall clock. PD advances the physical part every 50 ms
 * (`defaultTSOUpdatePhysicalInterval` in its `server/config/config.go`, v8.5.7), and a step can be late.
 */
export const TSO_MARGIN_MS = 100;
const UNTIL_FORMATS =
  "a time with its zone such as 2026-01-31T14:05:00Z, an age such as 10m, a TSO timestamp, or latest";
const ISO_TIME = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(?:Z|UTC|([+-]\d\d):?(\d\d)?)$/;
const MAX_LOGICAL = 2n ** 18n - 1n;
