// SPDX-License-Identifier: Apache-2.0

import type { Entry } from "../../mod.ts";
import { contains, covers, type KeyRange } from "../../src/bytes/key_range.ts";
import { joinEntries, type Pages } from "../compare.ts";
import { Status } from "../progress.ts";
import { spillDirectory } from "../spill_directory.ts";
import { ChangeSorter } from "./change_sorter.ts";
import { readEntries } from "./files.ts";
import { commitTsOf, logValueOf } from "./log_record.ts";
import { type Backup, dataFilesOf } from "./manifest.ts";
import type { Chain } from "./windows.ts";

export interface StateOptions {
  readonly chain: Chain;
  readonly range: KeyRange;
  readonly signal: AbortSignal;
  /** Called with the keys of the backup that are outside the range. */
  readonly onSkipped?: ((key: Uint8Array) => void) | undefined;
}

/** The entries of a range at the end of a chain: its snapshot, overlaid with the last change of each key. */
export class RestoredState {
  readonly #backup: Backup;
  readonly #options: StateOptions;
  readonly #changes: ChangeSorter;
  #hasChanges = false;

  constructor(backup: Backup, options: StateOptions) {
    this.#backup = backup;
    this.#options = options;
    this.#changes = new ChangeSorter(spillDirectory() ?? backup.directory);
  }

  /** Sorts the logs by key. Call it once, before {@linkcode pages}. */
  async load(): Promise<void> {
    const { chain: { logs, fromTs, toTs }, signal } = this.#options;
    const status = new Status();
    const total = logs.reduce((sum, { entries }) => sum + entries, 0);
    let count = 0;
    try {
      for await (const page of readEntries(this.#backup, logs, { untilTs: toTs, signal })) {
        const changes = this.#inRange(page.filter(({ value }) => {
          const ts = commitTsOf(value);
          return ts > fromTs && ts <= toTs;
        }));
        await this.#changes.add(changes);
        this.#hasChanges ||= changes.length > 0;
        count += page.length;
        status.show(`sorted: ${count} of ${total} changes`);
      }
    } finally {
      status.end();
    }
  }

  /** The entries in key order. It can be called repeatedly. */
  async *pages(): Pages {
    if (!this.#hasChanges) return yield* this.#snapshot();
    for await (const pairs of joinEntries(this.#changes.sorted(), this.#snapshot())) {
      const page: Entry[] = [];
      for (const [change, entry] of pairs) {
        if (change === undefined) {
          page.push(entry);
          continue;
        }
        const value = logValueOf(change.value);
        if (value !== undefined) page.push({ key: change.key, value });
      }
      yield page;
    }
  }

  close(): void {
    this.#changes.close();
  }

  async *#snapshot(): Pages {
    const { chain: { snapshot }, signal } = this.#options;
    for await (const page of readEntries(this.#backup, dataFilesOf(snapshot), { signal })) {
      yield this.#inRange(page);
    }
  }

  #inRange(page: readonly Entry[]): readonly Entry[] {
    const { range, onSkipped } = this.#options;
    if (covers(range, this.#backup.manifest.range)) return page;
    return page.filter(({ key }) => {
      if (contains(range, key)) return true;
      onSkipped?.(key);
      return false;
    });
  }
}
