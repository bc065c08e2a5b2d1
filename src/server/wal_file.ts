// SPDX-License-Identifier: Apache-2.0
// A write-ahead log of checksummed records: a snapshot, followed by the records appended since. The format is
// documented in docs/contributing/playground-format.md.

import {
  closeSync,
  fstatSync,
  fsyncSync,
  ftruncateSync,
  openSync,
  readSync,
  renameSync,
  rmSync,
  statSync,
  writeSync,
} from "node:fs";
import { crc32 } from "node:zlib";
import { equalBytes } from "../bytes/compare.ts";
import { EMPTY } from "../bytes/concat.ts";
import { utf8Encode } from "../bytes/utf8.ts";

/** The suffix of the file that a compaction writes before it replaces the log. */
export const TEMPORARY_SUFFIX = ".tmp";

/** A WAL file. I/O is synchronous, so a record is always written before its response is sent. */
export class WalFile {
  readonly #path: string;
  #fd: number | undefined;
  /** The end offsets of the snapshot and of the last complete record. */
  #snapshotEnd = 0;
  #end = 0;
  /** The file size. Exceeds `#end` while the file has a torn tail. */
  #fileBytes = 0;

  constructor(path: string) {
    this.#path = path;
  }

  /**
   * Whether the appended records are larger than the snapshot. This threshold keeps total compaction cost
   * linear.
   */
  get needsCompaction(): boolean {
    return this.#end - this.#snapshotEnd > Math.max(this.#snapshotEnd, MIN_COMPACTION_BYTES);
  }

  /** Opens the file and yields its complete records without modifying it. Throws if it is corrupt. */
  *read(): Generator<Uint8Array, void> {
    const fd = this.#fd = openSync(this.#path, "r+");
    const size = this.#fileBytes = fstatSync(fd).size;
    const bytesAt = bufferedReader(fd, size);
    this.#snapshotEnd = this.#readHeader(bytesAt(0, HEADER_BYTES));
    let position = HEADER_BYTES;
    while (size - position >= FRAME_HEADER_BYTES) {
      const frame = viewOf(bytesAt(position, FRAME_HEADER_BYTES));
      const [length, checksum] = [frame.getUint32(0, true), frame.getUint32(4, true)];
      // The length is checksummed separately, because a corrupt one would look like a torn tail.
      if (frame.getUint32(8, true) !== frameChecksum(position, length, checksum)) {
        // After a power loss, a file can end in blocks that were allocated but never written.
        if (isZeroFrom(bytesAt, position, size)) break;
        throw this.#corruptionError(position, "a record header does not match its checksum");
      }
      if (length > size - position - FRAME_HEADER_BYTES) break;
      const record = bytesAt(position + FRAME_HEADER_BYTES, length);
      if (crc32(record) !== checksum) {
        throw this.#corruptionError(position, "a record does not match its checksum");
      }
      yield record;
      position += FRAME_HEADER_BYTES + length;
    }
    // The snapshot was synced before the rename, so a crash cannot have torn it.
    if (position < this.#snapshotEnd) {
      throw this.#corruptionError(position, "the file ends inside its snapshot");
    }
    this.#end = position;
  }

  /** Appends a record without fsync. On return it survives a process crash, but not a power loss. */
  append(record: Uint8Array): void {
    const fd = this.#checkedFd();
    if (this.#fileBytes > this.#end) ftruncateSync(fd, this.#end);
    this.#fileBytes = this.#end = writeRecord(fd, record, this.#end);
  }

  /** Atomically replaces the file, or creates it, with a snapshot that consists of these records. */
  rewrite(records: Iterable<Uint8Array>): void {
    // If the directory was replaced, its temporary file belongs to another playground.
    this.#assertAtPath();
    const temporaryPath = this.#path + TEMPORARY_SUFFIX;
    const fd = openSync(temporaryPath, "w");
    let end = HEADER_BYTES;
    try {
      for (const record of records) end = writeRecord(fd, record, end);
      writeFully(fd, encodeHeader(end), 0);
      // Sync before the rename; otherwise a power loss could replace the old log with an incomplete file.
      fsyncSync(fd);
      this.#assertAtPath();
      // Windows cannot replace an open file.
      if (this.#fd !== undefined) closeSync(this.#checkedFd());
      this.#fd = undefined;
      renameSync(temporaryPath, this.#path);
    } catch (error) {
      closeSync(fd);
      rmSync(temporaryPath, { force: true });
      throw error;
    }
    this.#fd = fd;
    this.#snapshotEnd = this.#fileBytes = this.#end = end;
  }

  sync(): void {
    fsyncSync(this.#checkedFd());
  }

  close(): void {
    if (this.#fd !== undefined) closeSync(this.#fd);
    this.#fd = undefined;
  }

  /**
   * Returns the file descriptor. Throws in the two cases that the directory lock cannot prevent: the file was
   * deleted, or a process in another container wrote to it.
   */
  #checkedFd(): number {
    if (this.#fd === undefined) throw new Error(`"${this.#path}" is not open`);
    const { size, nlink } = fstatSync(this.#fd);
    if (nlink === 0) throw new Error(`"${this.#path}" was deleted or replaced`);
    if (size !== this.#fileBytes) throw new Error(`"${this.#path}" was modified by another process`);
    return this.#fd;
  }

  /**
   * Throws if the path no longer refers to the open file. After the directory is renamed, the path may name
   * another playground's log.
   */
  #assertAtPath(): void {
    if (this.#fd === undefined) return;
    const openFileStats = fstatSync(this.#checkedFd(), { bigint: true });
    const pathStats = statSync(this.#path, { bigint: true, throwIfNoEntry: false });
    if (pathStats?.ino !== openFileStats.ino || pathStats.dev !== openFileStats.dev) {
      throw new Error(`"${this.#path}" was moved or replaced`);
    }
  }

  /** Returns the snapshot's end offset. */
  #readHeader(header: Uint8Array): number {
    if (header.length < HEADER_BYTES) throw this.#corruptionError(0, "the file ends inside its header");
    if (!equalBytes(header.subarray(0, MAGIC.length), MAGIC)) {
      throw new Error(
        `"${this.#path}" is corrupt or not a playground log: it does not start with "TIKVPLAY"`,
      );
    }
    const view = viewOf(header);
    if (view.getUint32(20, true) !== crc32(header.subarray(0, 20))) {
      throw this.#corruptionError(0, "the file header does not match its checksum");
    }
    const version = view.getUint32(8, true);
    if (version !== VERSION) {
      throw new Error(
        `"${this.#path}" has format version ${version}, but this release reads version ${VERSION}; ` +
          "upgrade @tikv/client",
      );
    }
    return Number(view.getBigUint64(12, true));
  }

  #corruptionError(position: number, reason: string): Error {
    const hint = position > 0 && position >= this.#snapshotEnd
      ? `restore a copy, or truncate the file to ${position} bytes to discard all later writes`
      : "restore a copy, or delete the directory to start empty";
    return new Error(`"${this.#path}" is corrupt at byte ${position}: ${reason}; ${hint}`);
  }
}

/** Returns `length` bytes at an offset, or fewer at the end of the file. Offsets must not decrease. */
type OffsetReader = (offset: number, length: number) => Uint8Array;

function bufferedReader(fd: number, size: number): OffsetReader {
  let chunk: Uint8Array = EMPTY;
  let chunkOffset = 0;
  return (offset, length) => {
    if (offset + length > chunkOffset + chunk.length) {
      chunk = new Uint8Array(Math.min(Math.max(length, CHUNK_BYTES), size - offset));
      chunkOffset = offset;
      for (let bytesRead = 0; bytesRead < chunk.length;) {
        const count = readSync(fd, chunk, bytesRead, chunk.length - bytesRead, offset + bytesRead);
        if (count === 0) throw new Error("the log was truncated while it was being read");
        bytesRead += count;
      }
    }
    return chunk.subarray(offset - chunkOffset, offset - chunkOffset + length);
  };
}

function isZeroFrom(bytesAt: OffsetReader, offset: number, size: number): boolean {
  for (let position = offset; position < size; position += CHUNK_BYTES) {
    if (bytesAt(position, CHUNK_BYTES).some((byte) => byte !== 0)) return false;
  }
  return true;
}

/**
 * The checksum of a record header. It covers the offset, so that a removed, repeated or moved record is
 * detected.
 */
function frameChecksum(offset: number, length: number, checksum: number): number {
  const bytes = new Uint8Array(16);
  const view = viewOf(bytes);
  view.setUint32(0, length, true);
  view.setUint32(4, checksum, true);
  view.setBigUint64(8, BigInt(offset), true);
  return crc32(bytes);
}

/** Returns the record's end offset. */
function writeRecord(fd: number, record: Uint8Array, offset: number): number {
  const bytes = new Uint8Array(FRAME_HEADER_BYTES + record.length);
  const view = viewOf(bytes);
  const checksum = crc32(record);
  view.setUint32(0, record.length, true);
  view.setUint32(4, checksum, true);
  view.setUint32(8, frameChecksum(offset, record.length, checksum), true);
  bytes.set(record, FRAME_HEADER_BYTES);
  writeFully(fd, bytes, offset);
  return offset + bytes.length;
}

function encodeHeader(snapshotEnd: number): Uint8Array {
  const header = new Uint8Array(HEADER_BYTES);
  const view = viewOf(header);
  header.set(MAGIC);
  view.setUint32(8, VERSION, true);
  view.setBigUint64(12, BigInt(snapshotEnd), true);
  view.setUint32(20, crc32(header.subarray(0, 20)), true);
  return header;
}

/** Loops on short writes, which a nearly full disk causes before it returns an error. */
function writeFully(fd: number, bytes: Uint8Array, offset: number): void {
  for (let bytesWritten = 0; bytesWritten < bytes.length;) {
    bytesWritten += writeSync(fd, bytes, bytesWritten, bytes.length - bytesWritten, offset + bytesWritten);
  }
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}

const MAGIC: Uint8Array = utf8Encode("TIKVPLAY");
/** The format version, which covers the framing and the tables of `playground/disk/`. */
const VERSION = 1;
const HEADER_BYTES = 24;
const FRAME_HEADER_BYTES = 12;
const CHUNK_BYTES = 1 << 20;
const MIN_COMPACTION_BYTES = 1 << 20;
