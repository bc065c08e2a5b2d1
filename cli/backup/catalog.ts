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
import { directoryIdOf, readManifestFile, type StoredManifest } from "./manifest_file.ts";
import { FORMAT_1_MANIFEST, MANIFEST, parseName, TAIL } from "./names.ts";
import { FileFault } from "./segment.ts";
import { scanSegment, type SegmentScan } from "./segment_scan.ts";
import type { Corruption, CorruptionsByFile } from "./windows.ts";

/** A backup, with the corruptions and warnings found while listing its directory. */
export interface Catalog extends Backup {
  /** The format version of the manifest on disk; undefined if it is missing or corrupt. */
  readonly version: number | undefined;
  /** Missing files, and corruption in the manifest or in files that it does not list, such as the tail. */
  readonly faults: CorruptionsByFile;
  /** Warnings that the directory was copied while the backup was running. */
  readonly warnings: readonly string[];
}

/** Returns the DIR operand. */
export function directoryOf({ command, operands: [directory = ""] }: CommandLine): string {
  if (directory === "") throw new UsageError(`${command} needs DIR`);
  if (!/^[a-z][a-z\d+.-]+:\/\//i.test(directory)) return directory;
  throw new UsageError(
    'DIR is a URL, but a backup is a local directory: copy it with rclone, as in "Off-site copies" of docs/production/backup.md',
  );
}

/** Reads an existing backup. With `ignoreMissingFiles`, manifest entries without a file are dropped. */
export async function readBackup(directory: string, options: FindOptions = {}): Promise<Catalog> {
  const catalog = await findBackup(directory, options);
  if (catalog === undefined) throw new InputError(`"${directory}" is not a backup: ${MANIFEST} is missing`);
  return catalog;
}

interface FindOptions {
  readonly trustsFiles?: boolean | undefined;
}

/** Reads a backup; undefined if the directory has none. */
export async function findBackup(directory: string, options: FindOptions = {}): Promise<Catalog | undefined> {
  for (let attempt = 1; attempt < MAX_LOAD_ATTEMPTS; attempt++) {
    // A running backup may create, rename or delete a file between two of the reads.
    const catalog = await load(directory, options).catch((error) => {
      if (!(error instanceof FileFault)) throw error;
      return false as const;
    });
    if (catalog === undefined || (catalog && catalog.faults.size === 0)) return catalog;
  }
  return await load(directory, options);
}

async function load(directory: string, { trustsFiles = false }: FindOptions): Promise<Catalog | undefined> {
  // List the directory last, so that the listing includes every segment sealed before the manifest and the
  // tail were read.
  const [stored, fault] = await tryReadManifest(join(directory, MANIFEST));
  const tail = await scanSegment(join(directory, TAIL));
  const names = await listFileNames(directory);
  const index = stored ?? (await tryReadManifest(join(directory, FORMAT_1_MANIFEST)))[0];
  const listedNames = new Set(index && filesOf(index).map(({ name }) => name));
  const scans: SegmentScan[] = [];
  for (const name of names) {
    const type = listedNames.has(name) ? undefined : parseName(name)?.type;
    if (type === "log" || type === "snapshot") scans.push(await scanSegment(join(directory, name)));
  }
  if (names.has(TAIL)) scans.push(tail);
  const source = index ?? scans.findLast(({ header }) => header !== undefined)?.header;
  if (source === undefined) {
    if (names.has(MANIFEST)) throw fault;
    return undefined;
  }
  // Format 1 required copying in a fixed order, so its manifest is never newer than the files.
  const isOriginal = stored !== undefined &&
    (stored.tikvBackup === 1 || (!trustsFiles && stored.directoryId === await directoryIdOf(directory)));
  const listing = new Listing(directory, { names, source, isOriginal });
  if (fault !== undefined) {
    const message = `${fault.message}; it is not needed, and tikv backup rebuild rewrites it`;
    if (names.has(MANIFEST)) listing.faults.set(MANIFEST, { message });
    else listing.warnings.push(message);
  }
  const manifest = listing.manifestOf({ index, stored, scans });
  const { faults, warnings } = listing;
  return { directory, manifest, version: stored?.tikvBackup, faults, warnings };
}

async function tryReadManifest(path: string): Promise<[StoredManifest, undefined] | [undefined, FileFault]> {
  try {
    return [await readManifestFile(path), undefined];
  } catch (error) {
    if (!(error instanceof FileFault)) throw error;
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

interface ListingOptions {
  readonly names: ReadonlySet<string>;
  readonly source: BackupSource;
  /** Whether this is the original directory rather than a copy. If so, a missing file means data loss. */
  readonly isOriginal: boolean;
}

/** Reconciles a manifest with the files. */
class Listing {
  readonly faults = new Map<string, Corruption>();
  readonly warnings: string[] = [];
  readonly #directory: string;
  readonly #options: ListingOptions;

  constructor(directory: string, options: ListingOptions) {
    this.#directory = directory;
    this.#options = options;
  }

  manifestOf(
    { index, stored, scans }: Record<"index" | "stored", StoredManifest | undefined> & {
      readonly scans: SegmentScan[];
    },
  ): Manifest {
    const { clusterId, keyspace, range, prefix, barrier } = this.#options.source;
    const ownScans = scans.filter((scan) => this.#belongsToBackup(scan));
    const scannedLogs = ownScans.flatMap(logOf);
    const { snapshots, logs } = this.#filterPresent({
      snapshots: [...index?.snapshots ?? [], ...ownScans.flatMap(snapshotOf)].sort((a, b) =>
        Number(a.ts - b.ts)
      ),
      logs: [...index?.logs ?? [], ...scannedLogs.filter(({ name }) => name !== TAIL)].sort((a, b) =>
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
      name === TAIL && toTs >= sealedTs &&
      (this.#options.isOriginal || fromTs <= sealedTs || fromTs <= (snapshotTs ?? fromTs))
    );
    const endTs = tail?.toTs ?? sealedTs;
    const reachedTs = stored !== undefined && stored.checkpointTs > endTs ? stored.checkpointTs : endTs;
    // Format 1 has no tail, and its checkpoint can be past the logs.
    const checkpointTs = stored?.tikvBackup === 1 ? reachedTs : endTs;
    if (checkpointTs < reachedTs && snapshotTs !== undefined) this.#reportShortLog({ endTs, reachedTs });
    const notes = mergeGapRecords([
      ...index === undefined ? [] : [index],
      ...ownScans.flatMap((scan) => scan.notes),
    ]);
    const pendingTs = stored?.pendingTs;
    return {
      ...{ clusterId, keyspace, range, prefix, barrier, checkpointTs, snapshots },
      pendingTs: pendingTs !== undefined && pendingTs > (snapshotTs ?? 0n) ? pendingTs : undefined,
      logs: tail === undefined ? logs : [...logs, tail],
      gaps: gapsAfter(notes, snapshots[0]?.ts ?? 0n),
      omitted: notes.omitted,
    };
  }

  #belongsToBackup({ header, file: { name }, fault, checkpoint }: SegmentScan): boolean {
    const isSameBackup = header?.barrier === this.#options.source.barrier;
    const path = join(this.#directory, name);
    const { message } = fault ?? new FileFault(path, "belongs to another backup");
    if (fault !== undefined || !isSameBackup) this.faults.set(name, { message, intactTs: checkpoint?.ts });
    return isSameBackup;
  }

  /**
   * Checks that the listed files exist. A missing file is corruption in the original directory; in a copy it
   * only shortens the restorable window.
   */
  #filterPresent(files: Pick<Manifest, "snapshots" | "logs">): Pick<Manifest, "snapshots" | "logs"> {
    const { names, isOriginal } = this.#options;
    const missing = filesOf(files).map(({ name }) => name).filter((name) => !names.has(name));
    if (isOriginal) {
      for (const name of missing) {
        this.faults.set(name, new FileFault(join(this.#directory, name), "is missing"));
      }
      return files;
    }
    if (missing.length > 0) {
      this.warnings.push(
        `${missing.length} listed files are missing, such as ${missing.at(-1)}: ${INCOMPLETE_COPY_HINT}`,
      );
    }
    return {
      snapshots: files.snapshots.filter((file) => [file, ...file.parts].every(({ name }) => names.has(name))),
      logs: files.logs.filter(({ name }) => names.has(name)),
    };
  }

  #reportShortLog({ endTs, reachedTs }: Record<"endTs" | "reachedTs", Timestamp>): void {
    const description = `the log ends at ${formatTime(endTs)}, but had reached ${formatTime(reachedTs)}`;
    if (!this.#options.isOriginal) return void this.warnings.push(`${description}: ${INCOMPLETE_COPY_HINT}`);
    if (this.faults.has(TAIL)) return;
    const { message } = new FileFault(join(this.#directory, TAIL), `is missing or truncated: ${description}`);
    this.faults.set(TAIL, { message, intactTs: endTs });
  }
}

function snapshotOf({ file, header }: SegmentScan): SnapshotFile[] {
  if (header?.type !== "snapshot") return [];
  const { ts, parts, isChecked } = header;
  return [{ ...file, entries: parts.reduce((sum, { entries }) => sum + entries, 0), ts, parts, isChecked }];
}

/**
 * A sealed segment covers the interval in its file name, even if corrupt. The tail covers only up to its last
 * intact checkpoint.
 */
function logOf({ file, header, checkpoint }: SegmentScan): LogFile[] {
  if (header?.type !== "log") return [];
  const { fromTs } = header;
  if (file.name !== TAIL) return [{ ...file, fromTs, toTs: parseName(file.name)?.toTs ?? fromTs }];
  const { ts: toTs = fromTs, entries = 0 } = checkpoint ?? {};
  return [{ ...file, sha256: "", entries, fromTs, toTs }];
}

const MAX_LOAD_ATTEMPTS = 3;
const INCOMPLETE_COPY_HINT = "this copy was made while the backup ran, or is incomplete";
