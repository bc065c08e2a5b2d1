// SPDX-License-Identifier: Apache-2.0
// Lists a backup directory. The data files are authoritative. The manifest is an index, used to avoid reading
// every file and to detect missing files. In a copied directory, the manifest may be older or newer than the
// files, or describe another history.

import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { InputError } from "../formats/input.ts";
import { plural } from "../terminal/output.ts";
import type { HistoryFiles } from "./lineage.ts";
import { type BackupSource, filesOf, type LogFile, type SnapshotFile } from "./manifest.ts";
import { readDirectoryId, readManifestFile, type StoredManifest } from "./manifest_file.ts";
import { fileIdOf, FORMAT_1_MANIFEST_FILE, MANIFEST_FILE, parseFileName } from "./names.ts";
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
  // Read the manifest first, so that the names include every file that it lists.
  const [manifest, manifestError] = await tryReadManifest(join(directory, MANIFEST_FILE));
  const names = await listFileNames(directory);
  const [format1Manifest] = await tryReadManifest(join(directory, FORMAT_1_MANIFEST_FILE));
  const listedNames = new Set(manifest && filesOf(manifest).map(({ name }) => name));
  const allScans: SegmentScan[] = [];
  // Start with the tails, which a running backup renames.
  for (const name of [...names].reverse()) {
    const type = listedNames.has(name) ? undefined : parseFileName(name)?.type;
    if (type === "log" || type === "tail" || type === "snapshot") {
      allScans.push(await scanSegment(join(directory, name)));
    }
  }
  const sources = new Map(
    [...allScans.map(({ header }) => header), format1Manifest, manifest].flatMap((source) =>
      source === undefined ? [] : [[source.barrier, source as BackupSource] as const]
    ),
  );
  if (sources.size === 0 && names.has(MANIFEST_FILE)) throw manifestError;
  // Format 1 required copying in a fixed order, so its manifest is never newer than the files.
  const isOriginalDirectory = manifest !== undefined &&
    (manifest.tikvBackup === 1 ||
      (!ignoreMissingFiles && manifest.directoryId === await readDirectoryId(directory)));

  return [...sources].map(([barrier, source]): Listing => {
    const [stored, format1] = [manifest, format1Manifest].map((index) =>
      index?.barrier === barrier ? index : undefined
    );
    const isOriginal = stored !== undefined && isOriginalDirectory;
    const scans = allScans.filter(({ header }) => (header?.barrier ?? barrier) === barrier);
    // A copy keeps the files of format 1 after retention has removed them from the manifest.
    const isUnlisted = ({ name }: { readonly name: string }): boolean =>
      names.has(name) && !listedNames.has(name);
    const files = {
      snapshots: [
        ...stored?.snapshots ?? [],
        ...format1?.snapshots.filter(isUnlisted) ?? [],
        ...scans.flatMap(toSnapshotFile),
      ],
      logs: [...stored?.logs ?? [], ...format1?.logs.filter(isUnlisted) ?? [], ...scans.flatMap(toLogFile)],
    };
    const [corruptions, warnings] = [new Map<string, Corruption>(), [] as string[]];
    if (manifestError !== undefined) {
      const message = `${manifestError.message}; it is not needed, and tikv backup rebuild rewrites it`;
      if (names.has(MANIFEST_FILE)) corruptions.set(MANIFEST_FILE, { message });
      else warnings.push(message);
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
      scans: new Map(scans.map((scan) => [scan.file.name, scan])),
      snapshots: files.snapshots.filter((file) => [file, ...file.parts].every(isKept)),
      logs: files.logs.filter(isKept),
    };
  });
}

async function tryReadManifest(
  path: string,
): Promise<[StoredManifest, undefined] | [undefined, BackupFileError]> {
  try {
    return [await readManifestFile(path), undefined];
  } catch (error) {
    if (!(error instanceof BackupFileError)) throw error;
    return [undefined, error];
  }
}

async function listFileNames(directory: string): Promise<ReadonlySet<string>> {
  try {
    return new Set((await readdir(directory)).sort());
  } catch (cause) {
    const { code } = cause as { code?: string };
    if (code === "ENOTDIR") throw new InputError(`"${directory}" is not a directory`);
    if (code === "ENOENT") return new Set();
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

export const INCOMPLETE_COPY_HINT = "this copy was made while the backup ran, or is incomplete";
