// SPDX-License-Identifier: Apache-2.0
// The manifest in every format version. It is specified in docs/production/backup-format.md.

import { createHash } from "node:crypto";
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { parseHex } from "../../src/bytes/hex.ts";
import { readText, replaceFile } from "../transfer/files.ts";
import { type Backup, filesOf, type Gap, type Manifest, tailOf } from "./manifest.ts";
import { isTail, MANIFEST_FILE, parseFileName, tailIdOf, tailName } from "./names.ts";
import { FORMAT_VERSION, parseStoredJson, toStoredJson, unsupportedVersionError } from "./payloads.ts";
import { BackupFileError, temporaryPath } from "./segment.ts";
import { findCoverageGaps } from "./windows.ts";

export interface StoredManifest extends Manifest {
  readonly tikvBackup: number;
  /** The result of {@linkcode readDirectoryId} when the manifest was written. */
  readonly directoryId?: string | undefined;
  /** The name of the tail, or since format 4 the name that a copy of it would have. Absent before format 3. */
  readonly tail?: string | undefined;
}

/** Throws a {@linkcode BackupFileError} if the manifest is missing or corrupt. */
export async function readManifestFile(path: string): Promise<StoredManifest> {
  const content = await readText(path).catch((cause) => Promise.reject(BackupFileError.of(path, cause)));
  try {
    const { sha256, ...stored } = JSON.parse(content);
    const text = JSON.stringify(stored);
    if (sha256 !== digestOf(text)) {
      throw new TypeError("SHA-256 mismatch");
    }
    if (stored.tikvBackup > FORMAT_VERSION) throw unsupportedVersionError(path, stored.tikvBackup);
    const manifest = stored.tikvBackup === 1 ? fromFormat1(stored) : parseStoredJson<StoredManifest>(text);
    for (const { name } of filesOf(manifest)) {
      if (parseFileName(name) === undefined) throw new TypeError(`invalid file name "${name}"`);
    }
    if (stored.tikvBackup > 2) return manifest;
    return {
      ...manifest,
      snapshots: manifest.snapshots.map((file) => ({ ...file, previous: "" })),
      logs: manifest.logs.map((file) => ({ ...file, previous: "", id: "" })),
    };
  } catch (cause) {
    if (!(cause instanceof TypeError) && !(cause instanceof SyntaxError)) throw cause;
    throw new BackupFileError(path, `is damaged, or is not a backup manifest: ${cause.message}`);
  }
}

export async function writeManifestFile({ directory, manifest }: Backup): Promise<void> {
  const { clusterId, keyspace, range, prefix, barrier, checkpointTs, pendingTs, gaps, omitted } = manifest;
  const tail = tailOf(manifest);
  const text = toStoredJson({
    tikvBackup: FORMAT_VERSION,
    directoryId: await readDirectoryId(directory),
    ...{ clusterId, keyspace, range, prefix, barrier, checkpointTs, pendingTs, gaps, omitted },
    snapshots: manifest.snapshots,
    logs: manifest.logs.filter(({ name }) => !isTail(name)),
    tail: tail && (tailIdOf(tail.name) === undefined ? tail.name : tailName(tail.fromTs, tail.toTs, tail.id)),
  });
  const textWithChecksum = JSON.stringify({ ...JSON.parse(text), sha256: digestOf(text) }, undefined, 2);
  await writeDurably(join(directory, MANIFEST_FILE), `${textWithChecksum}\n`);
}

/** Writes a file of the backup directory atomically and durably. */
export function writeDurably(path: string, content: string | Uint8Array): Promise<void> {
  return replaceFile(path, content, { tempPath: temporaryPath(path), syncsDirectory: true });
}

/**
 * Returns an ID that distinguishes a directory from its copies. It includes the creation time, because inodes
 * are reused.
 */
export async function readDirectoryId(directory: string): Promise<string> {
  const { ino, birthtimeMs } = await stat(directory);
  return `${ino}-${Math.floor(birthtimeMs)}`;
}

/** Hashes the compact JSON, so that line endings and indentation do not matter. */
function digestOf(text: string): string {
  return createHash("sha256").update(text).digest("hex");
}

interface ManifestV1 {
  readonly cluster: string;
  readonly keyspace: string | null;
  readonly startHex: string;
  readonly endHex: string;
  readonly prefixHex: string;
  readonly pendingTs: string | null;
}

function fromFormat1(
  { cluster, keyspace, startHex, endHex, prefixHex, pendingTs, ...otherFields }: ManifestV1,
): StoredManifest {
  const stored = parseStoredJson<StoredManifest>(
    JSON.stringify({ ...otherFields, pendingTs: pendingTs ?? undefined }),
  );
  const files = {
    snapshots: stored.snapshots.map((file) => ({ ...file, parts: [], isConfirmed: false })),
    logs: stored.logs,
  };
  return {
    ...stored,
    ...files,
    clusterId: BigInt(cluster),
    keyspace: keyspace ?? undefined,
    range: { start: parseHex(startHex), end: parseHex(endHex) },
    prefix: parseHex(prefixHex),
    // Format 1 has no gap records, so derive the gaps from the log coverage. Its manifest lists every file,
    // and GC is the only possible cause.
    gaps: findCoverageGaps({ ...stored, ...files }).map((gap): Gap => ({ ...gap, cause: "gc" })),
    omitted: [],
  };
}
