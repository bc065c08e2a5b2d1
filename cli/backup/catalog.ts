// SPDX-License-Identifier: Apache-2.0
// Lists a backup directory. The data files are authoritative. The manifest is an index, used to avoid reading
// every file and to detect missing files. In a copied directory, the manifest may be older or newer than the
// files.

import { readdir } from "node:fs/promises";
import { join } from "node:path";
import type { Timestamp } from "../../mod.ts";
import { UsageError } from "../args/arguments.ts";
import { formatTime } from "../args/duration.ts";
import type { CommandLine } from "../args/options.ts";
import { InputError } from "../formats/input.ts";
import { gapsAfter, mergeGapRecords } from "./gaps.ts";
import {
  type Backup,
  type BackupSource,
  filesOf,
  type LogFile,
  type Manifest,
  type SnapshotFile,
} from "./manifest.ts";
import { readDirectoryId, readManifestFile, type StoredManifest } from "./manifest_file.ts";
import { FORMAT_1_MANIFEST_FILE, MANIFEST_FILE, parseFileName, TAIL_FILE } from "./names.ts";
import { BackupFileError } from "./segment.ts";
import { scanSegment, type SegmentScan } from "./segment_scan.ts";
import type { Corruption, CorruptionsByFile } from "./windows.ts";
import { plural } from "../terminal/output.ts";

/** A backup, with the corruptions and warnings found while listing its directory. */
export interface Catalog extends Backup {
  /** The format version of the manifest on disk; undefined if it is missing or corrupt. */
  readonly version: number | undefined;
  /** Missing files, and corruption in the manifest or in files that it does not list, such as the tail. */
  readonly corruptions: CorruptionsByFile;
  /** Warnings that the directory was copied while the backup was running. */
  readonly warnings: readonly string[];
}

/** Returns the DIR operand. */
export function getDirectoryOperand({ command, operands: [directory = ""] }: CommandLine): string {
  if (directory === "") throw new UsageError(`${command} needs DIR`);
  if (!/^[a-z][a-z\d+.-]+:\/\//i.test(directory)) return directory;
  throw new UsageError(
    'DIR is a URL, but a backup is a local directory: copy it with rclone, as in "Off-site copies" of docs/production/backup.md',
  );
}

/** Reads an existing backup. With `ignoreMissingFiles`, manifest entries without a file are dropped. */
export async function readBackup(directory: string, options: ReadBackupOptions = {}): Promise<Catalog> {
  const catalog = await findBackup(directory, options);
  if (catalog === undefined) {
    throw new InputError(`"${directory}" is not a backup: ${MANIFEST_FILE} is missing`);
  }
  return catalog;
}

interface ReadBackupOptions {
  readonly ignoreMissingFiles?: boolean | undefined;
}

/** Reads a backup; undefined if the directory has none. */
export async function findBackup(
  directory: string,
  options: ReadBackupOptions = {},
): Promise<Catalog | undefined> {
  for (let attempt = 1; attempt < MAX_LOAD_ATTEMPTS; attempt++) {
    // A running backup may create, rename or delete a file between two of the reads.
    const catalog = await load(directory, options).catch((error) => {
      if (!(error instanceof BackupFileError)) throw error;
      return false as const;
    });
    if (catalog === undefined || (catalog && catalog.corruptions.size === 0)) return catalog;
  }
  return await load(directory, options);
}

async function load(
  directory: string,
  { ignoreMissingFiles = false }: ReadBackupOptions,
): Promise<Catalog | undefined> {
  // List the directory last, so that the listing includes every segment sealed before the manifest and the
  // tail were read.
  const [storedManifest, fileError] = await tryReadManifest(join(directory, MANIFEST_FILE));
  const tail = await scanSegment(join(directory, TAIL_FILE));
  const names = await listFileNames(directory);
  const index = storedManifest ?? (await tryReadManifest(join(directory, FORMAT_1_MANIFEST_FILE)))[0];
  const listedNames = new Set(index && filesOf(index).map(({ name }) => name));
  const scans: SegmentScan[] = [];
  for (const name of names) {
    const type = listedNames.has(name) ? undefined : parseFileName(name)?.type;
    if (type === "log" || type === "snapshot") scans.push(await scanSegment(join(directory, name)));
  }
  if (names.has(TAIL_FILE)) scans.push(tail);
  const source = index ?? scans.findLast(({ header }) => header !== undefined)?.header;
  if (source === undefined) {
    if (names.has(MANIFEST_FILE)) throw fileError;
    return undefined;
  }
  // Format 1 required copying in a fixed order, so its manifest is never newer than the files.
  const isOriginal = storedManifest !== undefined &&
    (storedManifest.tikvBackup === 1 ||
      (!ignoreMissingFiles && storedManifest.directoryId === await readDirectoryId(directory)));
  const reconciler = new ManifestReconciler(directory, { names, source, isOriginal });
  if (fileError !== undefined) {
    const message = `${fileError.message}; it is not needed, and tikv backup rebuild rewrites it`;
    if (names.has(MANIFEST_FILE)) reconciler.corruptions.set(MANIFEST_FILE, { message });
    else reconciler.warnings.push(message);
  }
  const manifest = reconciler.reconcile({ index, stored: storedManifest, scans });
  const { corruptions, warnings } = reconciler;
  return { directory, manifest, version: storedManifest?.tikvBackup, corruptions, warnings };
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

interface ReconcilerOptions {
  readonly names: ReadonlySet<string>;
  readonly source: BackupSource;
  /** Whether this is the original directory rather than a copy. If so, a missing file means data loss. */
  readonly isOriginal: boolean;
}

/** Reconciles a manifest with the files. */
class ManifestReconciler {
  readonly corruptions = new Map<string, Corruption>();
  readonly warnings: string[] = [];
  readonly #directory: string;
  readonly #options: ReconcilerOptions;

  constructor(directory: string, options: ReconcilerOptions) {
    this.#directory = directory;
    this.#options = options;
  }

  reconcile(
    { index, stored: storedManifest, scans }: Record<"index" | "stored", StoredManifest | undefined> & {
      readonly scans: SegmentScan[];
    },
  ): Manifest {
    const { clusterId, keyspace, range, prefix, barrier } = this.#options.source;
    const matchingScans = scans.filter((scan) => this.#belongsToBackup(scan));
    const scannedLogs = matchingScans.flatMap(toLogFile);
    const { snapshots, logs } = this.#filterPresent({
      snapshots: [...index?.snapshots ?? [], ...matchingScans.flatMap(toSnapshotFile)].sort((a, b) =>
        Number(a.ts - b.ts)
      ),
      logs: [...index?.logs ?? [], ...scannedLogs.filter(({ name }) => name !== TAIL_FILE)].sort((a, b) =>
        Number(a.fromTs - b.fromTs)
      ),
    });
    const sealedTs = logs.reduce(
      (ts, { toTs }) => toTs > ts ? toTs : ts,
      snapshots[0]?.ts ?? 0n as Timestamp,
    );
    const snapshotTs = snapshots.at(-1)?.ts;
    // In a copy, the tail may be older than the sealed segments, or follow a segment that was sealed after
    // the copy listed the directory.
    const tail = scannedLogs.find(({ name, fromTs, toTs }) =>
      name === TAIL_FILE && toTs >= sealedTs &&
      (this.#options.isOriginal || fromTs <= sealedTs || fromTs <= (snapshotTs ?? fromTs))
    );
    const endTs = tail?.toTs ?? sealedTs;
    const reachedTs = storedManifest !== undefined && storedManifest.checkpointTs > endTs
      ? storedManifest.checkpointTs
      : endTs;
    // Format 1 has no tail, and its checkpoint can be past the logs.
    const checkpointTs = storedManifest?.tikvBackup === 1 ? reachedTs : endTs;
    if (checkpointTs < reachedTs && snapshotTs !== undefined) this.#reportTruncatedLog({ endTs, reachedTs });
    const coverageRecords = mergeGapRecords([
      ...index === undefined ? [] : [index],
      ...matchingScans.flatMap((scan) => scan.coverageRecords),
    ]);
    const pendingTs = storedManifest?.pendingTs;
    return {
      ...{ clusterId, keyspace, range, prefix, barrier, checkpointTs, snapshots },
      pendingTs: pendingTs !== undefined && pendingTs > (snapshotTs ?? 0n) ? pendingTs : undefined,
      logs: tail === undefined ? logs : [...logs, tail],
      gaps: gapsAfter(coverageRecords, snapshots[0]?.ts ?? 0n),
      omitted: coverageRecords.omitted,
    };
  }

  #belongsToBackup({ header, file: { name }, fileError, checkpoint }: SegmentScan): boolean {
    const isSameBackup = header?.barrier === this.#options.source.barrier;
    const path = join(this.#directory, name);
    const { message } = fileError ?? new BackupFileError(path, "belongs to another backup");
    if (fileError !== undefined || !isSameBackup) {
      this.corruptions.set(name, { message, intactTs: checkpoint?.ts });
    }
    return isSameBackup;
  }

  /**
   * Checks that the listed files exist. A missing file is corruption in the original directory; in a copy it
   * only shortens the restorable window.
   */
  #filterPresent(files: Pick<Manifest, "snapshots" | "logs">): Pick<Manifest, "snapshots" | "logs"> {
    const { names, isOriginal } = this.#options;
    const missingNames = filesOf(files).map(({ name }) => name).filter((name) => !names.has(name));
    if (isOriginal) {
      for (const name of missingNames) {
        this.corruptions.set(name, new BackupFileError(join(this.#directory, name), "is missing"));
      }
      return files;
    }
    if (missingNames.length > 0) {
      this.warnings.push(
        `${plural(missingNames.length, "listed file is", "listed files are")} missing, such as ${
          missingNames.at(-1)
        }: ${INCOMPLETE_COPY_HINT}`,
      );
    }
    return {
      snapshots: files.snapshots.filter((file) => [file, ...file.parts].every(({ name }) => names.has(name))),
      logs: files.logs.filter(({ name }) => names.has(name)),
    };
  }

  #reportTruncatedLog({ endTs, reachedTs }: Record<"endTs" | "reachedTs", Timestamp>): void {
    const description = `the log ends at ${formatTime(endTs)}, but had reached ${formatTime(reachedTs)}`;
    if (!this.#options.isOriginal) return void this.warnings.push(`${description}: ${INCOMPLETE_COPY_HINT}`);
    if (this.corruptions.has(TAIL_FILE)) return;
    const { message } = new BackupFileError(
      join(this.#directory, TAIL_FILE),
      `is missing or truncated: ${description}`,
    );
    this.corruptions.set(TAIL_FILE, { message, intactTs: endTs });
  }
}

function toSnapshotFile({ file, header }: SegmentScan): SnapshotFile[] {
  if (header?.type !== "snapshot") return [];
  const { ts, parts, isChecked } = header;
  return [{ ...file, entries: parts.reduce((sum, { entries }) => sum + entries, 0), ts, parts, isChecked }];
}

/**
 * A sealed segment covers the interval in its file name, even if corrupt. The tail covers only up to its last
 * intact checkpoint.
 */
function toLogFile({ file, header, checkpoint }: SegmentScan): LogFile[] {
  if (header?.type !== "log") return [];
  const { fromTs } = header;
  if (file.name !== TAIL_FILE) return [{ ...file, fromTs, toTs: parseFileName(file.name)?.toTs ?? fromTs }];
  const { ts: toTs = fromTs, entries = 0 } = checkpoint ?? {};
  return [{ ...file, sha256: "", entries, fromTs, toTs }];
}

const MAX_LOAD_ATTEMPTS = 3;
const INCOMPLETE_COPY_HINT = "this copy was made while the backup ran, or is incomplete";
