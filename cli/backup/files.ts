// SPDX-License-Identifier: Apache-2.0
// Reads the data files of a backup, and checks them against their checksums and the manifest.

import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { readdir, stat } from "node:fs/promises";
import { join } from "node:path";
import type { Timestamp } from "../../mod.ts";
import { decodeBinary } from "../formats/export_format.ts";
import { megabytes, StatusLine } from "../terminal/progress.ts";
import type { SortedPages } from "../transfer/compare.ts";
import { type Backup, type BackupFile, bytesOf, type LogFile } from "./manifest.ts";
import { isFormat1, TAIL } from "./names.ts";
import { checkpointOf, decodeEntries, readHeader } from "./payloads.ts";
import { FileFault, type SegmentFrame, SegmentReader } from "./segment.ts";
import {
  type Chain,
  chainTo,
  type Corruption,
  type CorruptionsByFile,
  filesOfChain,
  withoutCorruptFiles,
} from "./windows.ts";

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
  const faults = new Map<string, Corruption>();
  const status = new StatusLine();
  const total = megabytes(bytesOf(files));
  let bytes = 0;
  try {
    for (const file of files) {
      let intactTs: Timestamp | undefined;
      try {
        for await (
          const frameOrChunk of (isFormat1(file.name) ? readFormat1 : readFrames)(backup, file, options)
        ) {
          if ("kind" in frameOrChunk && frameOrChunk.kind === "checkpoint") {
            intactTs = checkpointOf(frameOrChunk.payload);
          }
          bytes += ("kind" in frameOrChunk ? frameOrChunk.payload : frameOrChunk).length;
          status.show(() => `verified: ${megabytes(bytes)} of ${total}`);
        }
      } catch (error) {
        if (!(error instanceof FileFault)) throw error;
        faults.set(file.name, { message: error.message, intactTs });
      }
    }
  } finally {
    status.end();
  }
  return faults;
}

/** Finds immutable files that are missing or truncated, using only `stat`. */
export async function checkFileSizes(
  { directory }: Backup,
  files: readonly BackupFile[],
): Promise<FileFault[]> {
  const faults: FileFault[] = [];
  for (const file of files.filter(({ name }) => name !== TAIL)) {
    const path = join(directory, file.name);
    await stat(path).then(
      ({ size }) => size < file.bytes && faults.push(sizeFault(path, size, file)),
      (cause) => faults.push(FileFault.of(path, cause)),
    );
  }
  return faults;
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
    : file.name === TAIL
    ? file.toTs
    : undefined;
  if ("fromTs" in file && file.fromTs === file.toTs) return;
  const reader = await openSegment(backup, file);
  try {
    let reachedTs = 0n;
    for (let frame; (frame = await reader.next()) !== undefined;) {
      signal?.throwIfAborted();
      yield frame;
      if (frame.kind === "checkpoint") reachedTs = checkpointOf(frame.payload);
      if (endTs !== undefined && reachedTs >= endTs) return;
    }
    if (reader.size !== file.bytes) throw sizeFault(reader.path, reader.size, file);
    if (reader.sha256 !== file.sha256 || ("toTs" in file && reachedTs !== file.toTs)) {
      throw reader.damage("it is truncated, or is not the file that was written");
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
      throw new FileFault(reader.path, "belongs to another backup");
    }
    if (fromTs === (header.type === "log" ? header.fromTs : undefined)) return reader;
    throw reader.damage("its header does not match its name");
  } catch (error) {
    await reader?.close();
    if (file.name !== TAIL) throw error;
    // A running backup may have sealed and renamed the tail.
    const name = (await readdir(backup.directory)).find((name) => name.startsWith(`log-${fromTs}-`));
    if (name === undefined) throw error;
    return await openSegment(backup, { ...file, name });
  }
}

/** Format 1 has one checksum per file, so corruption is detected only at the end of the file. */
async function* readFormat1(
  { directory, manifest }: Backup,
  file: BackupFile,
  { signal }: FileReadOptions,
): AsyncGenerator<Uint8Array, void, undefined> {
  const path = join(directory, file.name);
  const { size } = await stat(path).catch((cause) => Promise.reject(FileFault.of(path, cause)));
  // The last log can be longer than recorded: it may have changes after its last checkpoint.
  const isLast = file.name === manifest.logs.findLast(({ name }) => isFormat1(name))?.name;
  if (size < file.bytes || (size > file.bytes && !isLast)) throw sizeFault(path, size, file);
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
      throw FileFault.of(path, cause);
    }
  }
  if (hash.digest("hex") !== file.sha256) throw new FileFault(path, "is damaged: SHA-256 mismatch");
}

function sizeFault(path: string, size: number, { bytes }: BackupFile): FileFault {
  return new FileFault(path, `is damaged: it has ${size} bytes, expected ${bytes}`);
}

/** Finds a verified chain for `ts`, falling back to older snapshots. Also returns the corruptions found. */
export async function findIntactChain(
  backup: Backup,
  ts: Timestamp,
  { signal }: { readonly signal: AbortSignal },
): Promise<{ readonly chain: Chain | undefined; readonly faults: CorruptionsByFile }> {
  const faults = new Map<string, Corruption>();
  for (;;) {
    const chain = chainTo(withoutCorruptFiles(backup.manifest, faults), ts);
    if (chain === undefined) return { chain, faults };
    const newFaults = await verifyFiles(backup, filesOfChain(chain), { untilTs: ts, signal });
    if (newFaults.size === 0) return { chain, faults };
    // A log that fails verification twice is dropped entirely.
    for (const [name, fault] of newFaults) {
      faults.set(name, faults.has(name) ? { message: fault.message } : fault);
    }
  }
}

const CHUNK_BYTES = 1 << 18;
