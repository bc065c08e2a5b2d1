// SPDX-License-Identifier: Apache-2.0

import type { Random } from "../async/time/clock.ts";
import { runtimeModule } from "../async/runtime.ts";
import { TikvError } from "../errors.ts";
import { messageOf } from "./feed_error.ts";

/** The part of `node:fs` that is used. It is looked up on demand, so the client loads without a file system. */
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
    const fs = runtimeModule<FileSystem>("node:fs") as FileSystem | undefined;
    if (fs === undefined) {
      throw new TikvError("unsupported", '"spillDirectory" needs a runtime with a file system');
    }
    this.#directory = directory;
    this.#fs = fs;
    const path = `${directory}/tikv-changes-${random.next().toString(36).slice(2)}`;
    this.#fd = this.#attempt(() => fs.openSync(path, "wx+", 0o600));
    try {
      this.#attempt(() => fs.unlinkSync(path));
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
    this.#attempt(() => {
      for (let done = 0; done < bytes.length;) {
        const count = this.#fs[method](this.#fd, bytes, done, bytes.length - done, position + done);
        if (count === 0) throw new Error("unexpected end of file");
        done += count;
      }
    });
  }

  #attempt<T>(work: () => T): T {
    try {
      return work();
    } catch (cause) {
      const message = `I/O error in "spillDirectory" ${JSON.stringify(this.#directory)}: ${messageOf(cause)}`;
      throw new TikvError("misuse", message, { cause });
    }
  }
}
