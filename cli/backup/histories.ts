// SPDX-License-Identifier: Apache-2.0
// Separates the files of a backup into its histories, and describes each as if it were alone in the directory.

import { join } from "node:path";
import type { Timestamp } from "../../mod.ts";
import { formatTime } from "../args/duration.ts";
import { gapsAfter, isRetroactive, mergeGapRecords, MIN_RECORDED_GAPS, retainedGaps } from "./gaps.ts";
import { filesOfPath, findLeaves, type HistoryFiles, pathTo, type Position } from "./lineage.ts";
import { INCOMPLETE_COPY_HINT, type Listing } from "./listing.ts";
import {
  type Backup,
  type CoverageRecords,
  filesOf,
  type Gap,
  type LogFile,
  type Manifest,
} from "./manifest.ts";
import type { StoredManifest } from "./manifest_file.ts";
import { FORMAT_2_TAIL_FILE, isTail, parseFileName, tailIdOf } from "./names.ts";
import { haveSameChanges, withoutPrefixTails } from "./overlap.ts";
import { BackupFileError } from "./segment.ts";
import { type Corruption, type CorruptionsByFile, findChain, restorableWindows } from "./windows.ts";

/** One history of a backup, with the corruptions and warnings found while listing its directory. */
export interface History extends Backup {
  /** The format version of the manifest on disk; undefined if it is unreadable or for another history. */
  readonly version: number | undefined;
  /** Missing files, and corruption in the manifest or in files that it does not list, such as the tail. */
  readonly corruptions: CorruptionsByFile;
  /** The corruption, if any, that has cost the end of the log. */
  readonly tailError: Corruption | undefined;
  /** Warnings that the directory was copied while the backup was running. */
  readonly warnings: readonly string[];
  /** The logs and snapshot indexes in the directory that are not part of this history. */
  readonly foreignNames: readonly string[];
}

/** A path through the tree, with what the comparison of other branches needs. */
interface Branch {
  readonly path: readonly Position[];
  readonly indexes: ReadonlyMap<Position, number>;
  readonly files: HistoryFiles & CoverageRecords;
}

/** Returns the histories that differ, newest first. */
export async function findHistories(listing: Listing): Promise<History[]> {
  // Of two tails that end at one timestamp, the one that knows more gaps is the newer.
  const gapCountOf = (log: LogFile): number =>
    mergeGapRecords(recordsOf(listing, { snapshots: [], logs: [log] })).gaps.length;
  const logs = (await withoutPrefixTails(listing.directory, listing.logs))
    .map((log) => ({ log, gapCount: gapCountOf(log) })).sort((a, b) => a.gapCount - b.gapCount).map((
      { log },
    ) => log);
  const branches: Branch[] = [];
  for (const leaf of findLeaves({ snapshots: listing.snapshots, logs })) {
    if (await isRedundant(listing, { leaf, branches })) continue;
    const path = pathTo(leaf);
    const files = filesOfPath(path);
    const records = mergeGapRecords([
      ...recordsOf(listing, files),
      ...listing.stored ? [listing.stored] : [],
    ]);
    const indexes = new Map(path.map((position, index) => [position, index]));
    branches.push({ path, indexes, files: { ...files, ...records } });
  }
  const histories = branches.length === 0 ? [filesOfPath([])] : branches.map(({ files }) => files);
  // The manifest describes the histories that have its newest file. For the others it is valid only as far
  // as they share its files.
  const { stored } = listing;
  const ranks = new Map(
    [...stored?.logs.map(({ name }) => name) ?? [], stored?.tail].map((name, i) => [name, i]),
  );
  const lastListed = histories.map(({ logs }) => logs.findLast(({ name }) => ranks.has(name)));
  const rankOf = (log: LogFile | undefined): number => log === undefined ? -1 : ranks.get(log.name) ?? -1;
  const topRank = Math.max(...lastListed.map(rankOf));
  const isOnlyDescribed = lastListed.filter((log) => rankOf(log) === topRank).length === 1;
  // A gap that some histories record does not concern the others. One that none records may concern any.
  const recordedGaps = histories.map((files) => mergeGapRecords(recordsOf(listing, files)).gaps);
  const hasGap = (gaps: readonly Gap[], { cause, fromTs }: Gap): boolean =>
    gaps.some((gap) => gap.cause === cause && gap.fromTs === fromTs);
  const isUnclaimed = (gap: Gap): boolean => !recordedGaps.some((gaps) => hasGap(gaps, gap));
  const strayGaps = mergeGapRecords([
    { gaps: listing.orphanGaps, omitted: [] },
    ...[...listing.scans.values()].flatMap(({ coverageRecords }) => coverageRecords),
  ]).gaps.filter((gap) => isRetroactive(gap) && isUnclaimed(gap) && !hasGap(stored?.gaps ?? [], gap));
  return histories.map((files, index) => {
    const isDescribed = rankOf(lastListed[index]) === topRank;
    const storedGaps = stored?.gaps.filter((gap) =>
      gap.toTs <= (lastListed[index]?.toTs ?? 0n) || hasGap(recordedGaps[index] ?? [], gap) ||
      (isDescribed && (isOnlyDescribed || isUnclaimed(gap)))
    );
    return describe(listing, {
      files,
      stored: isDescribed ? stored : undefined,
      records: [{ gaps: [...storedGaps ?? [], ...strayGaps], omitted: stored?.omitted ?? [] }],
    });
  });
}

/** Whether the branch that ends at `leaf` only repeats one of the newer `branches`, or restores nothing more. */
async function isRedundant(
  listing: Listing,
  { leaf, branches }: { readonly leaf: Position; readonly branches: readonly Branch[] },
): Promise<boolean> {
  if (branches.length === 0) return false;
  const ownPath = pathTo(leaf, (position) => branches.some(({ indexes }) => indexes.has(position)));
  const [fork, own] = [ownPath[0]?.parent, filesOfPath(ownPath)];
  const { gaps } = mergeGapRecords(recordsOf(listing, own));
  for (const { path, indexes, files } of branches) {
    const start = fork && indexes.get(fork);
    if (fork === undefined || start === undefined) continue;
    const logs: LogFile[] = [];
    for (let index = start; (path[index]?.ts ?? leaf.ts) < leaf.ts; index++) {
      logs.push(...filesOfPath(path.slice(index + 1, index + 2)).logs);
    }
    // Equal logs are not enough: a range deletion appears only as a gap.
    const isRepeated = gapsAfter({ gaps }, files.snapshots[0]?.ts ?? 0n).every((gap) =>
      files.gaps.some(({ fromTs, toTs }) =>
        fromTs <= gap.fromTs && gap.toTs <= toTs
      )
    ) && own.snapshots.every(({ ts }) => findChain(files, ts) !== undefined);
    const backup = { directory: listing.directory, manifest: manifestOf(listing, files) };
    if (isRepeated && await haveSameChanges(backup, [own.logs, logs], { fromTs: fork.ts, toTs: leaf.ts })) {
      return true;
    }
  }
  const endTs = restorableWindows({ ...filesOfPath(pathTo(leaf)), gaps: [] }).at(-1)?.toTs ?? 0n;
  return endTs <= (fork?.ts ?? 0n);
}

/** The gaps and omissions in those of the files that were read. */
function recordsOf({ scans }: Listing, { snapshots, logs }: HistoryFiles): CoverageRecords[] {
  return [...snapshots, ...logs].flatMap(({ name }) => scans.get(name)?.coverageRecords ?? []);
}

function manifestOf(
  { source: { clusterId, keyspace, range, prefix, barrier } }: Listing,
  { snapshots, logs, gaps, omitted }: HistoryFiles & CoverageRecords,
): Manifest {
  const [logTs = 0n as Timestamp, firstTs = logTs] = [logs.at(-1)?.toTs, snapshots[0]?.ts];
  const checkpointTs = logTs > firstTs ? logTs : firstTs;
  return {
    ...{ clusterId, keyspace, range, prefix, barrier, checkpointTs, snapshots, logs, gaps, omitted },
    pendingTs: undefined,
  };
}

function describe(
  listing: Listing,
  { files, stored, records }: {
    readonly files: HistoryFiles;
    readonly stored: StoredManifest | undefined;
    readonly records: readonly CoverageRecords[];
  },
): History {
  const { directory, isOriginal, scans, format1 } = listing;
  const { snapshots } = files;
  const logs = isOriginal ? files.logs : withoutDetachedTails(files);
  const { gaps, omitted } = mergeGapRecords([
    ...format1 ? [format1] : [],
    ...records,
    ...recordsOf(listing, files),
  ]);
  const allGaps = [...isOriginal ? [] : findUnrecordedTime(listing, files), ...gaps];
  const manifest = manifestOf(listing, {
    snapshots,
    logs,
    gaps: retainedGaps({ gaps: allGaps, snapshots }),
    omitted,
  });
  const ownNames = new Set(filesOf(manifest).map(({ name }) => name));
  const [corruptions, warnings] = [new Map(listing.corruptions), [...listing.warnings]];

  const sealedTs = logs.findLast(({ name }) => !isTail(name))?.toTs ?? 0n;
  let tailError: Corruption | undefined;
  for (const [name, { fileError, header, checkpoint }] of scans) {
    if (fileError === undefined) continue;
    const startTs = header?.type === "log" ? header.fromTs : parseFileName(name)?.ts || sealedTs;
    // A damaged copy of the tail costs nothing if another file reaches as far.
    const isCovered = tailIdOf(name) !== undefined && isTail(logs.at(-1)?.name ?? "") &&
      !ownNames.has(name) &&
      (parseFileName(name)?.toTs ?? 0n) <= manifest.checkpointTs;
    const isLast = isTail(name) && startTs >= sealedTs && !isCovered;
    if (!isLast && !ownNames.has(name) && (isTail(name) || header !== undefined)) continue;
    corruptions.set(name, { message: fileError.message, intactTs: checkpoint?.ts });
    if (isLast) tailError = fileError;
  }

  const [endTs, snapshotTs] = [manifest.checkpointTs, snapshots.at(-1)?.ts];
  const reachedTs = stored !== undefined && stored.checkpointTs > endTs ? stored.checkpointTs : endTs;
  // Format 1 has no tail, and its checkpoint can be past the logs.
  const checkpointTs = stored?.tikvBackup === 1 ? reachedTs : endTs;
  if (checkpointTs < reachedTs && snapshotTs !== undefined) {
    const text = `the log ends at ${formatTime(endTs)}, but had reached ${formatTime(reachedTs)}`;
    const name = stored?.tail ?? FORMAT_2_TAIL_FILE;
    if (!isOriginal) warnings.push(`${text}: ${INCOMPLETE_COPY_HINT}`);
    else if (tailError === undefined) {
      tailError = new BackupFileError(join(directory, name), `is missing or truncated: ${text}`);
      corruptions.set(name, { message: tailError.message, intactTs: endTs });
    }
  }
  const pendingTs = (stored?.pendingTs ?? 0n) > (snapshotTs ?? 0n) ? stored?.pendingTs : undefined;
  const foreignNames = [...listing.names].filter((name) => {
    const type = ownNames.has(name) ? undefined : parseFileName(name)?.type;
    return type === "log" || type === "tail" || type === "snapshot";
  });
  return {
    ...{ directory, version: stored?.tikvBackup, corruptions, tailError, warnings, foreignNames },
    manifest: { ...manifest, checkpointTs, pendingTs },
  };
}

/**
 * Files repeat only the latest gaps. If logs are missing, and the next file no longer has the gaps from that
 * time, the unconfirmed time before the hole may be in one of them.
 */
function findUnrecordedTime(listing: Listing, { snapshots, logs }: HistoryFiles): Gap[] {
  const starts = [...snapshots.map((file) => ({ ...file, fromTs: file.ts, toTs: file.ts })), ...logs]
    .sort((a, b) => Number(a.fromTs - b.fromTs));
  const unrecorded: Gap[] = [];
  let endTs = starts[0]?.toTs ?? 0n;
  for (const { name, fromTs, toTs } of starts) {
    const { gaps = [] } = listing.scans.get(name)?.header ?? listing.stored ?? {};
    const mayLackGaps = gaps.length >= MIN_RECORDED_GAPS && gaps.every((gap) => gap.toTs > endTs);
    const snapshot = fromTs > endTs && mayLackGaps ? snapshots.findLast(({ ts }) => ts <= endTs) : undefined;
    if (snapshot !== undefined) {
      unrecorded.push({ cause: "missing-records", fromTs: snapshot.ts, toTs: fromTs });
    }
    if (toTs > endTs) endTs = toTs;
  }
  return unrecorded;
}

/** In a copy, a tail may follow a segment that was sealed after the copy listed the directory. */
function withoutDetachedTails({ snapshots, logs }: HistoryFiles): readonly LogFile[] {
  const snapshotTs = snapshots.at(-1)?.ts;
  const lastIndex = logs.findLastIndex(({ name, fromTs }, index) =>
    !isTail(name) || fromTs === logs[index - 1]?.toTs || fromTs <= (snapshotTs ?? fromTs)
  );
  return logs.slice(0, lastIndex + 1);
}
