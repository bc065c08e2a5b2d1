// SPDX-License-Identifier: Apache-2.0
// Segments, the container format of all data files since format 2: a header and checksummed frames. See
// docs/production/backup-format.md.

import { createHash } from "node:crypto";
import { type FileHandle, open, rm, stat } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { equalBytes } from "../../src/bytes/compare.ts";
import { concatBytes } from "../../src/bytes/concat.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import { InputError } from "../formats/input.ts";
import { renameDurably, writeAt } from "../transfer/files.ts";

/** A frame whose checksum has been verified. */
export interface SegmentFrame {
  readonly kind: keyof typeof FRAME_TYPE_CODES;
  readonly payload: Uint8Array;
}

/** A file is missing, unreadable or corrupt. */
export class BackupFileError extends InputError {
  constructor(path: string, reason: string) {
    super(`"${path}" ${reason}`);
  }

  /** Wraps the error of a system call. */
  static of(path: string, cause: unknown): BackupFileError {
    const { code, message } = cause as Error & { code?: string };
    return new BackupFileError(path, code === "ENOENT" ? "is missing" : `is unreadable: ${message}`);
  }
}

/** Writes a file under a temporary name, until it is published. */
export class SegmentWriter {
  readonly #handle: FileHandle;
  #hash = createHash("sha256");
  #synced = { bytes: 0, hash: this.#hash.copy() };
  #path: string;
  #isPublished = false;
  bytes = 0;

  private constructor(path: string, handle: FileHandle) {
    this.#path = path;
    this.#handle = handle;
  }

  static async create(path: string, header: Uint8Array): Promise<SegmentWriter> {
    const tempPath = temporaryPath(path);
    const writer = new SegmentWriter(tempPath, await open(tempPath, "w"));
    try {
      writer.#hash.update(MAGIC);
      await writer.#write(MAGIC);
      await writer.append("header", header);
      return writer;
    } catch (error) {
      await writer.close();
      throw error;
    }
  }

  /** The SHA-256 of the bytes written so far. */
  get sha256(): string {
    return this.#hash.copy().digest("hex");
  }

  async append(kind: SegmentFrame["kind"], payload: Uint8Array): Promise<void> {
    const frameHeader = new Uint8Array(FRAME_HEADER_BYTES);
    const view = new DataView(frameHeader.buffer);
    view.setUint32(0, payload.length);
    view.setUint32(4, ~payload.length >>> 0);
    frameHeader[8] = FRAME_TYPE_CODES[kind];
    const checksum = this.#hash.update(frameHeader).update(payload).copy().digest().subarray(
      0,
      CHECKSUM_BYTES,
    );
    this.#hash.update(checksum);
    await this.#write(concatBytes(frameHeader, payload, checksum));
  }

  /** Syncs the file. Throws if it was deleted, replaced or resized by another process. */
  async sync(): Promise<void> {
    await this.#handle.datasync();
    const [handleStat, pathStat] = await Promise.all([
      this.#handle.stat(),
      stat(this.#path).catch(() => undefined),
    ]);
    if (pathStat?.ino !== handleStat.ino || pathStat.size !== this.bytes) {
      throw new Error(`"${this.#path}" was deleted or modified while the backup was writing it`);
    }
    this.#synced = { bytes: this.bytes, hash: this.#hash.copy() };
  }

  /** Discards the frames after the last {@linkcode sync}. */
  async rewind(): Promise<void> {
    await this.#handle.truncate(this.#synced.bytes);
    [this.bytes, this.#hash] = [this.#synced.bytes, this.#synced.hash.copy()];
  }

  /** Renames the file to its final path, atomically and durably. */
  async publish(path: string): Promise<void> {
    await this.sync();
    await renameDurably(this.#path, path);
    [this.#path, this.#isPublished] = [path, true];
  }

  /** Deletes the file unless it was published. */
  async close(): Promise<void> {
    await this.#handle.close();
    if (!this.#isPublished) await rm(this.#path, { force: true });
  }

  async #write(bytes: Uint8Array): Promise<void> {
    await writeAt(this.#handle, bytes, this.bytes);
    this.bytes += bytes.length;
  }
}

/**
 * Reads frames up to the size that the file had when it was opened. Every failure is a
 * {@linkcode BackupFileError}.
 */
export class SegmentReader {
  readonly path: string;
  readonly size: number;
  readonly #handle: FileHandle;
  readonly #hash = createHash("sha256");
  #chunk = new Uint8Array(0);
  #chunkOffset = 0;
  /** The end of the last frame that was returned. */
  offset = 0;

  private constructor(path: string, handle: FileHandle, size: number) {
    this.path = path;
    this.#handle = handle;
    this.size = size;
  }

  static async open(path: string): Promise<SegmentReader> {
    let handle: FileHandle | undefined;
    try {
      handle = await open(path);
      return new SegmentReader(path, handle, (await handle.stat()).size);
    } catch (cause) {
      await handle?.close();
      throw BackupFileError.of(path, cause);
    }
  }

  /** The SHA-256 of the file up to {@linkcode offset}. */
  get sha256(): string {
    return this.#hash.copy().digest("hex");
  }

  /** Returns the next frame; undefined at the end of the file or at a torn frame. */
  async next(): Promise<SegmentFrame | undefined> {
    if (this.offset === 0) {
      const magic = await this.#read(0, MAGIC.length);
      if (!equalBytes(magic, MAGIC)) throw this.corruptionError("it is not a backup segment");
      this.#hash.update(magic);
      this.offset = magic.length;
    }
    const frameHeader = await this.#read(this.offset, FRAME_HEADER_BYTES);
    if (frameHeader.length < FRAME_HEADER_BYTES) return undefined;
    const view = new DataView(frameHeader.buffer, frameHeader.byteOffset);
    const length = view.getUint32(0);
    if (view.getUint32(4) !== ~length >>> 0) {
      throw this.corruptionError(`invalid frame length at byte ${this.offset}`);
    }
    const end = FRAME_HEADER_BYTES + length;
    const frame = await this.#read(this.offset, end + CHECKSUM_BYTES);
    if (frame.length < end + CHECKSUM_BYTES) return undefined;
    const checksum = this.#hash.update(frame.subarray(0, end)).copy().digest().subarray(0, CHECKSUM_BYTES);
    if (!equalBytes(checksum, frame.subarray(end))) {
      throw this.corruptionError(`SHA-256 mismatch at byte ${this.offset}`);
    }
    const kind = KIND_BY_CODE.get(frameHeader[8]);
    if (kind === undefined) throw this.corruptionError(`unknown frame type at byte ${this.offset}`);
    this.#hash.update(checksum);
    this.offset += frame.length;
    return { kind, payload: frame.subarray(FRAME_HEADER_BYTES, end) };
  }

  corruptionError(reason: string): BackupFileError {
    return new BackupFileError(this.path, `is damaged: ${reason}`);
  }

  close(): Promise<void> {
    return this.#handle.close();
  }

  /** Reads `length` bytes, or fewer at the end of the file. Offsets must not decrease. */
  async #read(offset: number, length: number): Promise<Uint8Array> {
    if (offset + length > this.#chunkOffset + this.#chunk.length) {
      const chunk = new Uint8Array(Math.min(Math.max(length, CHUNK_BYTES), this.size - offset));
      let filledBytes = 0;
      try {
        for (let count = -1; filledBytes < chunk.length && count !== 0; filledBytes += count) {
          count =
            (await this.#handle.read(chunk, filledBytes, chunk.length - filledBytes, offset + filledBytes))
              .bytesRead;
        }
      } catch (cause) {
        throw BackupFileError.of(this.path, cause);
      }
      [this.#chunk, this.#chunkOffset] = [chunk.subarray(0, filledBytes), offset];
    }
    return this.#chunk.subarray(offset - this.#chunkOffset, offset - this.#chunkOffset + length);
  }
}

/** The temporary name of a file. It starts with a dot, so that copy tools can exclude it. */
export function temporaryPath(path: string): string {
  return join(dirname(path), `.${basename(path)}.new`);
}

const MAGIC = utf8Encode("TIKVBKUP");
/** Frame type codes: ASCII H, E, N, C and Z. */
const FRAME_TYPE_CODES = { header: 0x48, entries: 0x45, notes: 0x4e, checkpoint: 0x43, end: 0x5a } as const;
const KIND_BY_CODE: ReadonlyMap<number | undefined, SegmentFrame["kind"]> = new Map(
  (Object.keys(FRAME_TYPE_CODES) as SegmentFrame["kind"][]).map((kind) => [FRAME_TYPE_CODES[kind], kind]),
);
const FRAME_HEADER_BYTES = 9;
export const CHECKSUM_BYTES = 16;
const CHUNK_BYTES = 1 << 19;
