// SPDX-License-Identifier: Apache-2.0
// An external merge sort by commit timestamp. A run is a sequence of records, one per commit timestamp. Each
// record ends with the timestamp and length of the next, so the merge needs one read per record and no buffers.

import type { RowChange } from "./row_matcher.ts";
import type { Random } from "../async/time/clock.ts";
import { loadBuiltin } from "../async/runtime.ts";
import { TikvError } from "../errors.ts";
import { messageOf } from "./feed_error.ts";

interface SpilledRun {
  readonly file: SpillFile;
  readonly position: number;
  readonly length: number;
  readonly commitTs: bigint;
}

export class SpilledChanges {
  readonly #createFile: () => SpillFile;
  /** In descending order of their next commitTs. */
  readonly #runs: SpilledRun[] = [];
  /** Oldest first. A file is closed, which frees its space, when its runs have been read. */
  readonly #files = new Set<SpillFile>();

  constructor(createFile: () => SpillFile) {
    this.#createFile = createFile;
  }

  get isEmpty(): boolean {
    return this.#runs.length === 0;
  }

  /** Writes one run. Each group has the rows of one commitTs, and the groups are sorted by it. */
  write(groups: readonly (readonly RowChange[])[]): void {
    const commitTs = groups[0]?.[0]?.commitTs;
    if (commitTs === undefined) return;
    const lengths = groups.map((rows) =>
      rows.reduce((sum, row) => sum + encodedLength(row), RECORD_TRAILER_BYTES)
    );
    const bytes = new Uint8Array(lengths.reduce((sum, length) => sum + length));
    const view = new DataView(bytes.buffer);
    let offset = 0;
    for (const [index, rows] of groups.entries()) {
      for (const { startTs, txnSource, key, value, oldValue } of rows) {
        view.setBigUint64(offset, startTs);
        view.setBigUint64(offset + 8, txnSource);
        offset += 16;
        for (const field of [key, value, oldValue]) {
          view.setInt32(offset, field?.length ?? -1);
          if (field !== undefined) bytes.set(field, offset + 4);
          offset += 4 + (field?.length ?? 0);
        }
      }
      view.setBigUint64(offset, groups[index + 1]?.[0]?.commitTs ?? 0n);
      view.setFloat64(offset + 8, lengths[index + 1] ?? 0);
      offset += RECORD_TRAILER_BYTES;
    }
    const lastFile = [...this.#files].at(-1);
    const file = lastFile !== undefined && lastFile.size < MAX_FILE_BYTES ? lastFile : this.#createFile();
    this.#files.add(file);
    const position = file.size;
    file.append(bytes);
    this.#insert({ file, position, length: lengths[0] ?? 0, commitTs });
  }

  /**
   * Pops the rows with the smallest commit timestamp, or returns no rows if it exceeds `maxTs`. If
   * `isPartial`, reads only one run.
   */
  takeOldest(maxTs: bigint, { isPartial }: { readonly isPartial: boolean }): RowChange[] {
    const rows: RowChange[] = [];
    for (;;) {
      const run = this.#runs.at(-1);
      if (run === undefined || run.commitTs > (rows[0]?.commitTs ?? maxTs)) return rows;
      this.#runs.pop();
      const next = readRecord(run, rows);
      if (next.length > 0) this.#insert(next);
      else if (!this.#runs.some(({ file }) => file === run.file)) {
        this.#files.delete(run.file);
        run.file.close();
      }
      if (isPartial) return rows;
    }
  }

  close(): void {
    for (const file of this.#files) file.close();
    this.#files.clear();
    this.#runs.length = 0;
  }

  #insert(run: SpilledRun): void {
    let low = 0;
    for (let high = this.#runs.length; low < high;) {
      const middle = (low + high) >>> 1;
      if ((this.#runs[middle]?.commitTs ?? 0n) >= run.commitTs) low = middle + 1;
      else high = middle;
    }
    this.#runs.splice(low, 0, run);
  }
}

function encodedLength({ key, value, oldValue }: RowChange): number {
  return ROW_HEADER_BYTES + key.length + (value?.length ?? 0) + (oldValue?.length ?? 0);
}

/** Appends the record's rows and returns the rest of the run. */
function readRecord({ file, position, length, commitTs }: SpilledRun, rows: RowChange[]): SpilledRun {
  const bytes = file.read(position, length);
  const view = new DataView(bytes.buffer);
  let offset = 0;
  const field = (): Uint8Array | undefined => {
    const size = view.getInt32(offset);
    offset += 4;
    return size < 0 ? undefined : bytes.slice(offset, offset += size);
  };
  while (offset < length - RECORD_TRAILER_BYTES) {
    const startTs = view.getBigUint64(offset);
    const source = view.getBigUint64(offset + 8);
    offset += 16;
    rows.push({
      key: field() ?? new Uint8Array(),
      value: field(),
      oldValue: field(),
      startTs,
      commitTs,
      txnSource: source,
    });
  }
  return {
    file,
    position: position + length,
    commitTs: view.getBigUint64(offset),
    length: view.getFloat64(offset + 8),
  };
}

/**
 * The subset of `node:fs` used for spilling. The module is loaded on demand, so that the client works in
 * runtimes without a file system.
 */
interface FileSystem {
  openSync(path: string, flags: string, mode: number): number;
  unlinkSync(path: string): void;
  closeSync(fd: number): void;
  readSync(fd: number, bytes: Uint8Array, offset: number, length: number, position: number): number;
  writeSync(fd: number, bytes: Uint8Array, offset: number, length: number, position: number): number;
}

/**
 * A temporary file, unlinked on creation so that a crash leaves nothing behind. I/O is synchronous: the
 * stream that fills it cannot be paused, and asynchronous writes would queue in memory.
 */
export class SpillFile {
  readonly #directory: string;
  readonly #fs: FileSystem;
  readonly #fd: number;
  size = 0;

  constructor(directory: string, random: Random) {
    const fs = loadBuiltin<FileSystem>("node:fs") as FileSystem | undefined;
    if (fs === undefined) {
      throw new TikvError("unsupported", '"spillDirectory" needs a runtime with a file system');
    }
    this.#directory = directory;
    this.#fs = fs;
    const path = `${directory}/tikv-changes-${random.next().toString(36).slice(2)}`;
    this.#fd = this.#wrapIoErrors(() => fs.openSync(path, "wx+", 0o600));
    try {
      this.#wrapIoErrors(() => fs.unlinkSync(path));
    } catch (error) {
      this.close();
      throw error;
    }
  }

  append(bytes: Uint8Array): void {
    this.#transfer("writeSync", bytes, this.size);
    this.size += bytes.length;
  }

  read(position: number, length: number): Uint8Array {
    const bytes = new Uint8Array(length);
    this.#transfer("readSync", bytes, position);
    return bytes;
  }

  close(): void {
    this.#fs.closeSync(this.#fd);
  }

  #transfer(method: "readSync" | "writeSync", bytes: Uint8Array, position: number): void {
    this.#wrapIoErrors(() => {
      for (let transferred = 0; transferred < bytes.length;) {
        const count = this.#fs[method](
          this.#fd,
          bytes,
          transferred,
          bytes.length - transferred,
          position + transferred,
        );
        if (count === 0) throw new Error("unexpected end of file");
        transferred += count;
      }
    });
  }

  #wrapIoErrors<T>(work: () => T): T {
    try {
      return work();
    } catch (cause) {
      const message = `I/O error in "spillDirectory" ${JSON.stringify(this.#directory)}: ${messageOf(cause)}`;
      throw new TikvError("misuse", message, { cause });
    }
  }
}

const ROW_HEADER_BYTES = 2 * 8 + 3 * 4;
const RECORD_TRAILER_BYTES = 2 * 8;
const MAX_FILE_BYTES = 1024 * 1024 * 1024;
