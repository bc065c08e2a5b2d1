// SPDX-License-Identifier: Apache-2.0
// `manifest.json` of a backup directory. The format is specified in docs/backup.md.

import { createHash } from "node:crypto";
import { open, readFile, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import type { Timestamp } from "../../mod.ts";
import { hex, parseHex } from "../../src/bytes/hex.ts";
import type { KeyRange } from "../../src/bytes/key_range.ts";
import type { ExportPlace } from "../export_info.ts";
import { InputError } from "../input.ts";

/** A file of a backup. Only its first `bytes` bytes count. */
export interface BackupFile {
  readonly name: string;
  readonly bytes: number;
  readonly sha256: string;
  readonly entries: number;
}

/** All entries at one timestamp. */
export interface SnapshotFile extends BackupFile {
  readonly ts: Timestamp;
}

/** All changes committed after `fromTs`, up to and including `toTs`. */
export interface LogFile extends BackupFile {
  readonly fromTs: Timestamp;
  readonly toTs: Timestamp;
}

/** What a backup contains, and where it resumes. */
export interface Manifest extends ExportPlace {
  readonly range: KeyRange;
  /** Empty unless the range was given as a prefix. */
  readonly prefix: Uint8Array;
  /** The name of its GC barrier. */
  readonly barrier: string;
  /** The log continues after this timestamp. */
  readonly checkpointTs: Timestamp;
  /** The timestamp of a snapshot that is not complete yet. */
  readonly pendingTs: Timestamp | undefined;
  /** Oldest first, as are the logs. */
  readonly snapshots: readonly SnapshotFile[];
  readonly logs: readonly LogFile[];
}

/** The manifest's name in the directory. */
export const MANIFEST = "manifest.json";

/** The names of data files. Nothing else in the directory is read or deleted. */
export const DATA_FILE: RegExp = /^(?:snapshot-\d+\.tikv|log-\d+\.tikvlog)$/;

/** Reads the manifest; undefined if there is none. */
export async function findManifest(directory: string): Promise<Manifest | undefined> {
  const path = join(directory, MANIFEST);
  let bytes: Uint8Array;
  try {
    bytes = await readFile(path);
  } catch (cause) {
    const { code } = cause as { code?: string };
    if (code === "ENOTDIR") throw new InputError(`"${directory}" is not a directory`);
    if (code === "ENOENT") return undefined;
    throw cause;
  }
  // Windows tools save UTF-16 with a byte order mark. The decoder strips the mark.
  const encoding = bytes[0] === 0xff ? "utf-16le" : bytes[0] === 0xfe ? "utf-16be" : "utf-8";
  const text = new TextDecoder(encoding).decode(bytes);
  try {
    const { sha256, ...stored } = JSON.parse(text) as Stored & { readonly sha256: string };
    if (stored.tikvBackup > VERSION) {
      throw new InputError(
        `"${path}" has format version ${stored.tikvBackup}, and this release reads version ${VERSION}: upgrade it`,
      );
    }
    if (sha256 !== digestOf(stored)) throw new TypeError("SHA-256 mismatch");
    return manifestOf(stored);
  } catch (cause) {
    if (!(cause instanceof TypeError) && !(cause instanceof SyntaxError)) throw cause;
    throw new InputError(`"${path}" is damaged, or is not a backup manifest: ${cause.message}`);
  }
}

/** Reads the manifest of an existing backup. */
export async function readManifest(directory: string): Promise<Manifest> {
  const manifest = await findManifest(directory);
  if (manifest === undefined) throw new InputError(`"${directory}" is not a backup: ${MANIFEST} is missing`);
  return manifest;
}

/** Replaces the manifest atomically and durably. */
export async function writeManifest(directory: string, manifest: Manifest): Promise<void> {
  const stored = storedOf(manifest);
  const path = join(directory, MANIFEST);
  const text = JSON.stringify({ ...stored, sha256: digestOf(stored) }, undefined, 2);
  await writeFile(`${path}.new`, `${text}\n`, { flush: true });
  await rename(`${path}.new`, path);
  // Windows cannot open a directory.
  if (process.platform === "win32") return;
  const handle = await open(directory);
  await handle.sync().finally(() => handle.close());
}

interface Stored {
  readonly tikvBackup: number;
  readonly cluster: string;
  readonly keyspace: string | null;
  readonly startHex: string;
  readonly endHex: string;
  readonly prefixHex: string;
  readonly barrier: string;
  readonly checkpointTs: string;
  readonly pendingTs: string | null;
  readonly snapshots: readonly (BackupFile & { readonly ts: string })[];
  readonly logs: readonly (BackupFile & { readonly fromTs: string; readonly toTs: string })[];
}

/** Of the compact JSON, so that line endings and indentation do not matter. */
function digestOf(stored: Stored): string {
  return createHash("sha256").update(JSON.stringify(stored)).digest("hex");
}

function storedOf(manifest: Manifest): Stored {
  return {
    tikvBackup: VERSION,
    cluster: String(manifest.clusterId),
    keyspace: manifest.keyspace ?? null,
    startHex: hex(manifest.range.start),
    endHex: hex(manifest.range.end),
    prefixHex: hex(manifest.prefix),
    barrier: manifest.barrier,
    checkpointTs: String(manifest.checkpointTs),
    pendingTs: manifest.pendingTs?.toString() ?? null,
    snapshots: manifest.snapshots.map((file) => ({ ...file, ts: String(file.ts) })),
    logs: manifest.logs.map((file) => ({ ...file, fromTs: String(file.fromTs), toTs: String(file.toTs) })),
  };
}

function manifestOf(stored: Stored): Manifest {
  const tsOf = (text: string): Timestamp => BigInt(text) as Timestamp;
  for (const { name } of [...stored.snapshots, ...stored.logs]) {
    if (!DATA_FILE.test(name)) throw new TypeError(`invalid file name "${name}"`);
  }
  return {
    clusterId: BigInt(stored.cluster),
    keyspace: stored.keyspace ?? undefined,
    range: { start: parseHex(stored.startHex), end: parseHex(stored.endHex) },
    prefix: parseHex(stored.prefixHex),
    barrier: stored.barrier,
    checkpointTs: tsOf(stored.checkpointTs),
    pendingTs: stored.pendingTs === null ? undefined : tsOf(stored.pendingTs),
    snapshots: stored.snapshots.map((file) => ({ ...file, ts: tsOf(file.ts) })),
    logs: stored.logs.map((file) => ({ ...file, fromTs: tsOf(file.fromTs), toTs: tsOf(file.toTs) })),
  };
}

const VERSION = 1;
