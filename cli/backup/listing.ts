// SPDX-License-Identifier: Apache-2.0
// Lists a backup directory. The data files are authoritative. The manifest is an index, used to avoid reading
// every file and to detect missing files. In a copied directory, the manifest may be older or newer than the
// files, or describe another history.

import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { InputError } from "../formats/input.ts";
import { plural } from "../terminal/output.ts";
import type { HistoryFiles } from "./lineage.ts";
import { type BackupSource, filesOf, type Gap, type LogFile, type SnapshotFile } from "./manifest.ts";
import { readDirectoryId, readManifestFile, type StoredManifest } from "./manifest_file.ts";
import {
  fileIdOf,
  finalFormat1Name,
  isFormat1,
  isSavedManifest,
  LEGACY_MANIFEST_FILE,
  LIVE_DIRECTORY,
  MANIFEST_FILE,
  parseFileName,
} from "./names.ts";
import { BackupFileError } from "./segment.ts";
import { scanSegment, type SegmentScan } from "./segment_scan.ts";
import type { Corruption } from "./windows.ts";

/** The files of one backup in a directory, of all its histories. */
export interface Listing extends HistoryFiles {
  readonly directory: string;
  readonly source: BackupSource;
  /** The manifest, if it is intact and describes this backup. */
  readonly stored: StoredManifest | undefined;
  readonly format1: StoredManifest | undefined;
  /** Whether this is the original directory rather than a copy. If so, a missing file means data loss. */
  readonly isOriginal: boolean;
  /** The files that the manifest does not list, by name. Includes those without a readable header. */
  readonly scans: ReadonlyMap<string, SegmentScan>;
  /** The gaps in the headers of snapshot parts that no snapshot lists. */
  readonly orphanGaps: readonly Gap[];
  /** A corrupt manifest, and the files that are missing from the original directory. */
  readonly corruptions: ReadonlyMap<string, Corruption>;
  readonly warnings: readonly string[];
  /** Every name in the directory. */
  readonly names: ReadonlySet<string>;
}

/** Returns a listing for each backup. With `ignoreMissingFiles`, manifest entries without a file are dropped. */
export async function listBackups(
  directory: string,
  { ignoreMissingFiles = false }: { readonly ignoreMissingFiles?: boolean | undefined },
): Promise<Listing[]> {
  // Read the manifest first, so that the names include every file that it lists. A tail that is sealed after it
  // was scanned is then among the names too.
  const [current, currentError] = await tryReadManifest(join(directory, MANIFEST_FILE));
  const allScans = await scanLiveTails(directory);
  const names = new Set([...await listNames(directory), ...allScans.map(({ file }) => file.name)]);
  const [legacy, legacyError] = await tryReadManifest(join(directory, LEGACY_MANIFEST_FILE));
  const manifestError = names.has(MANIFEST_FILE)
    ? currentError
    : names.has(LEGACY_MANIFEST_FILE)
    ? legacyError
    : undefined;
  const saved: StoredManifest[] = [];
  for (const name of [...names].filter(isSavedManifest)) {
    const [manifest] = await tryReadManifest(join(directory, name));
    if (manifest !== undefined) saved.push(manifest);
  }
  const indexes = [current, legacy?.barrier === current?.barrier ? undefined : legacy].flatMap((index) =>
    index ?? []
  );
  const indexedNames = new Set(indexes.flatMap(filesOf).map(({ name }) => name));
  // Start with the tails, which a running backup deletes.
  for (const name of [...names].reverse()) {
    const type = indexedNames.has(name) || name.includes("/") ? undefined : parseFileName(name)?.type;
    if (type === "log" || type === "tail" || type === "snapshot") {
      allScans.push(await scanSegment(directory, name));
    }
  }
  const partNames = new Set(
    allScans.flatMap(toSnapshotFile).flatMap(({ parts }) => parts.map(({ name }) => name)),
  );
  const orphans: SegmentScan[] = [];
  for (const name of names) {
    if (parseFileName(name)?.type !== "part" || indexedNames.has(name) || partNames.has(name)) continue;
    orphans.push(await scanSegment(directory, name, { isHeaderOnly: true }));
  }
  const sources = new Map(
    [...allScans.map(({ header }) => header), ...saved, ...indexes].flatMap((source) =>
      source === undefined ? [] : [[source.barrier, source as BackupSource] as const]
    ),
  );
  if (sources.size === 0 && manifestError !== undefined) throw manifestError;
  const directoryId = ignoreMissingFiles || indexes.length === 0
    ? undefined
    : await readDirectoryId(directory);

  return [...sources].map(([barrier, source]): Listing => {
    const isOwn = (file: BackupSource | undefined): boolean => file?.barrier === barrier;
    const ownLegacy = legacy?.tikvBackup === 1 && isOwn(legacy) ? [legacy] : [];
    const format1Manifests = [
      ...ownLegacy,
      ...saved.filter(isOwn).map((manifest) => withCopiedLog(manifest, ownLegacy[0]?.logs.at(-1), names)),
    ]
      .sort((a, b) => Number(a.checkpointTs - b.checkpointTs));
    // A copy keeps the manifest of format 1 after the upgrade.
    const isUpgraded = saved.some(isOwn) || allScans.some(({ header }) => isOwn(header));
    const index = indexes.find((index) => isOwn(index) && !(index.tikvBackup === 1 && isUpgraded));
    const [stored, format1] = [index, format1Manifests.at(-1)].map((manifest) =>
      manifest && { ...manifest, ...withFinalNames(manifest, names) }
    );
    const listedNames = new Set(stored && filesOf(stored).map(({ name }) => name));
    // Format 1 required copying in a fixed order, so its manifest is never newer than the files.
    const isOriginal = stored !== undefined &&
      (stored.tikvBackup === 1 || (directoryId !== undefined && stored.directoryId === directoryId));
    const scans = allScans.filter(({ header }) => (header?.barrier ?? barrier) === barrier);
    // A copy keeps the files of format 1 after retention has removed them from the manifest.
    const isUnlisted = ({ name }: { readonly name: string }): boolean =>
      names.has(name) && !listedNames.has(name);
    const storedLogs = stored?.logs.filter(({ name }) => isFormat1(name) && names.has(name)) ?? [];
    const storedEnds = new Map(storedLogs.map(({ fromTs, toTs }) => [fromTs, toTs]));
    const format1Logs = format1?.logs.filter((log) =>
      isUnlisted(log) && log.toTs > (storedEnds.get(log.fromTs) ?? 0n)
    );
    const files = {
      snapshots: [
        ...stored?.snapshots ?? [],
        ...format1?.snapshots.filter(isUnlisted) ?? [],
        ...scans.flatMap(toSnapshotFile),
      ],
      logs: [...stored?.logs ?? [], ...format1Logs ?? [], ...scans.flatMap(toLogFile)],
    };
    const [corruptions, warnings] = [new Map<string, Corruption>(), [] as string[]];
    if (manifestError !== undefined) {
      const message = `${manifestError.message}; it is not needed, and tikv backup rebuild rewrites it`;
      corruptions.set(MANIFEST_FILE, { message });
    }
    // A missing file is corruption in the original directory; in a copy it only shortens the window.
    const missingNames = filesOf(files).map(({ name }) => name).filter((name) => !names.has(name));
    if (isOriginal) {
      for (const name of missingNames) {
        corruptions.set(name, new BackupFileError(join(directory, name), "is missing"));
      }
    } else if (missingNames.length > 0) {
      const count = plural(missingNames.length, "listed file is", "listed files are");
      warnings.push(`${count} missing, such as ${missingNames.at(-1)}: ${INCOMPLETE_COPY_HINT}`);
    }
    const isKept = ({ name }: { readonly name: string }): boolean => isOriginal || names.has(name);
    return {
      ...{ directory, source, stored, format1, isOriginal, corruptions, warnings, names },
      orphanGaps: orphans.flatMap(({ header }) => isOwn(header) ? header?.gaps ?? [] : []),
      scans: new Map(scans.map((scan) => [scan.file.name, scan])),
      snapshots: files.snapshots.filter((file) => [file, ...file.parts].every(isKept)),
      logs: files.logs.filter(isKept),
    };
  });
}

/** The names in a backup directory, starting with those in its {@linkcode LIVE_DIRECTORY}. */
export async function listFiles(directory: string): Promise<string[]> {
  return [...await listLiveNames(directory), ...await listNames(directory)];
}

async function listLiveNames(directory: string): Promise<string[]> {
  const names = await listNames(join(directory, LIVE_DIRECTORY)).catch((error) => {
    if (!(error instanceof InputError)) throw error;
    return [];
  });
  return names.map((name) => `${LIVE_DIRECTORY}/${name}`);
}

/** Starts again if a running backup renames its tail before it is opened. */
async function scanLiveTails(directory: string): Promise<SegmentScan[]> {
  for (let attempt = 1;; attempt++) {
    const scans: SegmentScan[] = [];
    for (const name of await listLiveNames(directory)) {
      if (parseFileName(name) !== undefined) scans.push(await scanSegment(directory, name));
    }
    if (attempt === MAX_SCAN_ATTEMPTS || scans.every(({ header }) => header !== undefined)) return scans;
  }
}

/** Until a copy has a log under its final name, it has the shorter one that its legacy manifest describes. */
function withCopiedLog(
  saved: StoredManifest,
  short: LogFile | undefined,
  names: ReadonlySet<string>,
): StoredManifest {
  const isShort = (log: LogFile): boolean => log.name === short?.name && !names.has(finalFormat1Name(log));
  return { ...saved, logs: saved.logs.map((log) => isShort(log) ? short ?? log : log) };
}

/** Refers to each file of format 1 by its final name, if that is among `names`. */
export function withFinalNames({ snapshots, logs }: HistoryFiles, names: ReadonlySet<string>): HistoryFiles {
  const renamed = <T extends SnapshotFile | LogFile>(file: T): T => {
    const name = finalFormat1Name(file);
    return name !== file.name && names.has(name) ? { ...file, name } : file;
  };
  return { snapshots: snapshots.map(renamed), logs: logs.map(renamed) };
}

export async function tryReadManifest(
  path: string,
): Promise<[StoredManifest, undefined] | [undefined, BackupFileError]> {
  try {
    return [await readManifestFile(path), undefined];
  } catch (error) {
    if (!(error instanceof BackupFileError)) throw error;
    return [undefined, error];
  }
}

async function listNames(directory: string): Promise<string[]> {
  try {
    return (await readdir(directory)).sort();
  } catch (cause) {
    const { code } = cause as { code?: string };
    if (code === "ENOTDIR") throw new InputError(`"${directory}" is not a directory`);
    if (code === "ENOENT") return [];
    throw cause;
  }
}

function toSnapshotFile({ file, header }: SegmentScan): SnapshotFile[] {
  if (header?.type !== "snapshot") return [];
  const { ts, parts, isConfirmed, previous = "", createdMs } = header;
  const entries = parts.reduce((sum, part) => sum + part.entries, 0);
  return [{ ...file, entries, ts, parts, isConfirmed, previous, createdMs }];
}

/**
 * A sealed segment covers the interval in its file name, even if corrupt. A tail covers only up to its last
 * intact checkpoint, and has the ID that it would get if it were sealed there.
 */
function toLogFile({ file, header, checkpoint }: SegmentScan): LogFile[] {
  const parsed = parseFileName(file.name);
  if (header?.type !== "log" || parsed === undefined) return [];
  const { fromTs, previous = "" } = header;
  if (parsed.type === "log") {
    const isWellNamed = parsed.ts === fromTs && parsed.toTs > fromTs;
    return isWellNamed ? [{ ...file, fromTs, toTs: parsed.toTs, previous, id: parsed.id }] : [];
  }
  const { ts: toTs = fromTs, entries = 0, bytes = file.bytes, sha256 = "" } = checkpoint ?? {};
  const id = parsed.id === "" ? "" : fileIdOf(sha256);
  return [{ name: file.name, bytes, sha256: "", entries, fromTs, toTs, previous, id }];
}

const MAX_SCAN_ATTEMPTS = 3;
export const INCOMPLETE_COPY_HINT = "this copy was made while the backup ran, or is incomplete";
