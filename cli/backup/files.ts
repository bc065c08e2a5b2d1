// SPDX-License-Identifier: Apache-2.0
// Reads the data files of a backup, and checks them against their checksums and the manifest.

import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { join } from "node:path";
import type { Timestamp } from "../../mod.ts";
import { decodeBinary } from "../formats/export_format.ts";
import { formatMegabytes, StatusLine } from "../terminal/progress.ts";
import type { SortedPages } from "../transfer/compare.ts";
import { type Backup, type BackupFile, type LogFile, totalBytesOf } from "./manifest.ts";
import { listFiles } from "./listing.ts";
import { isFormat1, isTail, parseFileName } from "./names.ts";
import { decodeCheckpoint, decodeEntries, readHeader } from "./payloads.ts";
import { BackupFileError, type SegmentFrame, SegmentReader } from "./segment.ts";
import { scanSegment } from "./segment_scan.ts";
import {
  type Corruption,
  type CorruptionsByFile,
  filesOfChain,
  findChain,
  type RestoreChain,
  withoutCorruptFiles,
} from "./windows.ts";
import { plural } from "../terminal/output.ts";

export interface FileReadOptions {
  /** Stop reading a log at this timestamp, ignoring any corruption after it. */
  readonly untilTs?: Timestamp | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Yields the entries of the files in order. Throws a {@linkcode BackupFileError} if one is missing or
 * corrupt.
 */
export async function* readEntries(
  backup: Backup,
  files: readonly BackupFile[],
  options: FileReadOptions = {},
): SortedPages {
  for (const file of files) {
    if (isFormat1(file.name)) {
      yield* decodeBinary(readFormat1(backup, file, options));
      continue;
    }
    for await (const { kind, payload } of readFrames(backup, file, options)) {
      if (kind === "entries") yield decodeEntries(payload);
    }
  }
}

/** Verifies the files and returns the corruptions by file name. */
export async function verifyFiles(
  backup: Backup,
  files: readonly BackupFile[],
  options: FileReadOptions = {},
): Promise<Map<string, Corruption>> {
  const corruptions = new Map<string, Corruption>();
  const status = new StatusLine();
  const total = formatMegabytes(totalBytesOf(files));
  let bytes = 0;
  try {
    for (const file of files) {
      let intactTs: Timestamp | undefined;
      try {
        for await (
          const frameOrChunk of (isFormat1(file.name) ? readFormat1 : readFrames)(backup, file, options)
        ) {
          if ("kind" in frameOrChunk && frameOrChunk.kind === "checkpoint") {
            intactTs = decodeCheckpoint(frameOrChunk.payload);
          }
          bytes += ("kind" in frameOrChunk ? frameOrChunk.payload : frameOrChunk).length;
          status.show(() => `verified: ${formatMegabytes(bytes)} of ${total}`);
        }
      } catch (error) {
        if (!(error instanceof BackupFileError)) throw error;
        corruptions.set(file.name, { message: error.message, intactTs });
      }
    }
  } finally {
    status.end();
  }
  return corruptions;
}

/** Finds immutable files that are missing or truncated, using only `stat`. */
export async function checkFileSizes(
  { directory }: Backup,
  files: readonly BackupFile[],
): Promise<BackupFileError[]> {
  const corruptions: BackupFileError[] = [];
  for (const file of files.filter(({ name }) => !isTail(name))) {
    const path = join(directory, file.name);
    await stat(path).then(
      ({ size }) => size < file.bytes && corruptions.push(sizeMismatchError(path, size, file)),
      (cause) => corruptions.push(BackupFileError.of(path, cause)),
    );
  }
  return corruptions;
}

async function* readFrames(
  backup: Backup,
  file: BackupFile | LogFile,
  { untilTs, signal }: FileReadOptions,
): AsyncGenerator<SegmentFrame, void, undefined> {
  const endTs = !("toTs" in file)
    ? undefined
    : untilTs !== undefined && untilTs <= file.toTs
    ? untilTs
    : isTail(file.name)
    ? file.toTs
    : undefined;
  // A running backup replaces a tail that has no changes.
  if ("fromTs" in file && (file.fromTs === file.toTs || (isTail(file.name) && file.entries === 0))) return;
  const reader =
    await ("fromTs" in file && isTail(file.name) ? openTail(backup, file) : openSegment(backup, file));
  try {
    let reachedTs = 0n;
    for (let frame; (frame = await reader.next()) !== undefined;) {
      signal?.throwIfAborted();
      yield frame;
      if (frame.kind === "checkpoint") reachedTs = decodeCheckpoint(frame.payload);
      if (endTs !== undefined && reachedTs >= endTs) return;
    }
    if (reader.size !== file.bytes) throw sizeMismatchError(reader.path, reader.size, file);
    if (reader.sha256 !== file.sha256 || ("toTs" in file && reachedTs !== file.toTs)) {
      throw reader.corruptionError("it is truncated, or is not the file that was written");
    }
  } finally {
    await reader.close();
  }
}

/** Returns a reader positioned after the header. */
async function openSegment(backup: Backup, file: BackupFile | LogFile): Promise<SegmentReader> {
  const fromTs = "fromTs" in file ? file.fromTs : undefined;
  let reader: SegmentReader | undefined;
  try {
    reader = await SegmentReader.open(join(backup.directory, file.name));
    const header = await readHeader(reader);
    if (header.barrier !== backup.manifest.barrier) {
      throw new BackupFileError(reader.path, "belongs to another backup");
    }
    const hasSameStart = fromTs === (header.type === "log" ? header.fromTs : undefined);
    if (hasSameStart && (!("previous" in file) || file.previous === (header.previous ?? ""))) return reader;
    throw reader.corruptionError("its header does not match its name");
  } catch (error) {
    await reader?.close();
    throw error;
  }
}

/** Opens a tail, or the file that starts with the same content: a running backup renames and seals its tail. */
async function openTail(backup: Backup, tail: LogFile): Promise<SegmentReader> {
  const { directory } = backup;
  try {
    return await openSegment(backup, tail);
  } catch (error) {
    if (!(error instanceof BackupFileError)) throw error;
    for (let attempt = 0; attempt < MAX_RENAMES; attempt++) {
      for (const name of await listFiles(directory)) {
        const { type, ts } = parseFileName(name) ?? {};
        if ((type !== "log" && type !== "tail") || ts !== tail.fromTs) continue;
        const [reader, { checkpoint, fileError }] = await Promise.all([
          // If this fails, the file was renamed again, or is not the one.
          openSegment(backup, { ...tail, name }).catch(() => undefined),
          scanSegment(directory, name, { untilId: tail.id || undefined }),
        ]);
        if (reader !== undefined && fileError === undefined && (checkpoint?.ts ?? 0n) >= tail.toTs) {
          return reader;
        }
        await reader?.close();
      }
    }
    throw error;
  }
}

/** Format 1 has one checksum per file, so corruption is detected only at the end of the file. */
async function* readFormat1(
  { directory, manifest }: Backup,
  file: BackupFile,
  { signal }: FileReadOptions,
): AsyncGenerator<Uint8Array, void, undefined> {
  const path = join(directory, file.name);
  const { size } = await stat(path).catch((cause) => Promise.reject(BackupFileError.of(path, cause)));
  // The last log can be longer than recorded: it may have changes after its last checkpoint.
  // So can the log that was the last when a copy was made.
  const index = manifest.logs.findIndex(({ name }) => name === file.name);
  const [log, next] = [manifest.logs[index], manifest.logs[index + 1]];
  const isLast = log !== undefined && (next?.fromTs !== log.toTs || !isFormat1(next.name));
  if (size < file.bytes || (size > file.bytes && !isLast)) throw sizeMismatchError(path, size, file);
  const hash = createHash("sha256");
  if (file.bytes > 0) {
    try {
      for await (const chunk of createReadStream(path, { end: file.bytes - 1, highWaterMark: CHUNK_BYTES })) {
        signal?.throwIfAborted();
        hash.update(chunk);
        yield chunk;
      }
    } catch (cause) {
      signal?.throwIfAborted();
      throw BackupFileError.of(path, cause);
    }
  }
  if (hash.digest("hex") !== file.sha256) throw new BackupFileError(path, "is damaged: SHA-256 mismatch");
}

function sizeMismatchError(path: string, size: number, { bytes }: BackupFile): BackupFileError {
  return new BackupFileError(path, `is damaged: it has ${plural(size, "byte")}, expected ${bytes}`);
}

/** Finds a verified chain for `ts`, falling back to older snapshots. Also returns the corruptions found. */
export async function findIntactChain(
  backup: Backup,
  ts: Timestamp,
  { signal }: { readonly signal: AbortSignal },
): Promise<{ readonly chain: RestoreChain | undefined; readonly corruptions: CorruptionsByFile }> {
  const corruptions = new Map<string, Corruption>();
  for (;;) {
    const chain = findChain(withoutCorruptFiles(backup.manifest, corruptions), ts);
    if (chain === undefined) return { chain, corruptions };
    const newCorruptions = await verifyFiles(backup, filesOfChain(chain), { untilTs: ts, signal });
    if (newCorruptions.size === 0) return { chain, corruptions };
    // A log that fails verification twice is dropped entirely.
    for (const [name, corruption] of newCorruptions) {
      corruptions.set(name, corruptions.has(name) ? { message: corruption.message } : corruption);
    }
  }
}

const MAX_RENAMES = 5;
const CHUNK_BYTES = 1 << 18;
