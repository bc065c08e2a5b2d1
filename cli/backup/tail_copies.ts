// SPDX-License-Identifier: Apache-2.0
// Immutable copies of the tail. A copy tool lists a directory long before it opens the files, and by then the
// tail has another name. These copies trail it by half a minute, and stay for a minute after they are replaced.

import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import type { LogFile } from "./manifest.ts";
import { writeDurably } from "./manifest_file.ts";
import { tailName } from "./names.ts";

export class TailCopies {
  readonly #directory: string;
  /** Oldest first. */
  #copies: { readonly log: LogFile; readonly at: number }[] = [];

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Copies a tail that ends with its checkpoint. */
  async add(tail: LogFile): Promise<LogFile> {
    const log = { ...tail, name: tailName(tail.fromTs, tail.toTs, tail.id) };
    await writeDurably(join(this.#directory, log.name), await readFile(join(this.#directory, tail.name)));
    this.#copies = [...this.#copies.filter((copy) => copy.log.id !== log.id), { log, at: performance.now() }];
    await this.removeReplaced(GRACE_MS);
    return log;
  }

  /** Copies the tail if the last copy is old and lacks changes. */
  async refresh(tail: LogFile): Promise<void> {
    const { log, at = -Infinity } = this.#copies.at(-1) ?? {};
    if (tail.entries !== log?.entries && performance.now() - at >= INTERVAL_MS) await this.add(tail);
    else await this.removeReplaced(GRACE_MS);
  }

  /** Returns the last copy if it equals the tail. */
  find(tail: LogFile): LogFile | undefined {
    const log = this.#copies.at(-1)?.log;
    return log?.id === tail.id ? log : undefined;
  }

  /** Deletes the copies that were replaced at least `graceMs` ago. */
  async removeReplaced(graceMs: number): Promise<void> {
    const count = this.#copies.findLastIndex(({ at }) => performance.now() - at >= graceMs);
    for (const { log } of this.#copies.splice(0, count)) {
      await rm(join(this.#directory, log.name), { force: true });
    }
  }
}

const INTERVAL_MS = 30_000;
const GRACE_MS = 60_000;
