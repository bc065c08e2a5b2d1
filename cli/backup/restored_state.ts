// SPDX-License-Identifier: Apache-2.0

import type { Entry } from "../../mod.ts";
import { contains, type KeyRange } from "../../src/bytes/key_range.ts";
import { joinEntries, type Pages } from "../compare.ts";
import { unpacked } from "../export_form.ts";
import { Status } from "../progress.ts";
import { spillDirectory } from "../spill_directory.ts";
import { ChangeSorter } from "./change_sorter.ts";
import { type Backup, readVerified } from "./files.ts";
import { commitTsOf, valueOf } from "./log_record.ts";
import type { Chain } from "./windows.ts";

/** The entries of a range at the end of a chain: its snapshot, overlaid with the last change of each key. */
export class RestoredState {
  readonly #backup: Backup;
  readonly #chain: Chain;
  readonly #range: KeyRange;
  readonly #changes: ChangeSorter;

  constructor(backup: Backup, { chain, range }: { readonly chain: Chain; readonly range: KeyRange }) {
    this.#backup = backup;
    this.#chain = chain;
    this.#range = range;
    this.#changes = new ChangeSorter(spillDirectory() ?? backup.directory);
  }

  /** Sorts the logs by key. Call it once, before {@linkcode pages}. */
  async load(signal: AbortSignal): Promise<void> {
    const { logs, fromTs, toTs } = this.#chain;
    const status = new Status();
    const total = logs.reduce((sum, { entries }) => sum + entries, 0);
    let count = 0;
    try {
      for (const log of logs) {
        for await (const page of unpacked(readVerified(this.#backup, log))) {
          signal.throwIfAborted();
          await this.#changes.add(page.filter(({ key, value }) => {
            const ts = commitTsOf(value);
            return ts > fromTs && ts <= toTs && contains(this.#range, key);
          }));
          count += page.length;
          status.show(`sorted: ${count} of ${total} changes`);
        }
      }
    } finally {
      status.end();
    }
  }

  /** The entries in key order. It can be called repeatedly. */
  async *pages(): Pages {
    const snapshot = unpacked(readVerified(this.#backup, this.#chain.snapshot));
    for await (const pairs of joinEntries(this.#changes.sorted(), snapshot)) {
      const page: Entry[] = [];
      for (const [change, entry] of pairs) {
        if (change === undefined) {
          if (contains(this.#range, entry.key)) page.push(entry);
          continue;
        }
        const value = valueOf(change.value);
        if (value !== undefined) page.push({ key: change.key, value });
      }
      yield page;
    }
  }

  close(): void {
    this.#changes.close();
  }
}
