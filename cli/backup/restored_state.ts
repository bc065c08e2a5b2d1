// SPDX-License-Identifier: Apache-2.0

import { type Entry, KeyMap } from "../../mod.ts";
import { systemRandom } from "../../src/async/time/clock.ts";
import { compareBytes } from "../../src/bytes/compare.ts";
import { copyBytes } from "../../src/bytes/concat.ts";
import { contains, covers, type KeyRange } from "../../src/bytes/key_range.ts";
import { SpillFile } from "../../src/changes/spilled_changes.ts";
import { decodeBinary, encodeBinary } from "../formats/export_format.ts";
import { StatusLine } from "../terminal/progress.ts";
import { joinEntries, type SortedPages } from "../transfer/compare.ts";
import { spillDirectory } from "../transfer/files.ts";
import { readEntries } from "./files.ts";
import { type Backup, dataFilesOf } from "./manifest.ts";
import { commitTsOf, logValueOf } from "./payloads.ts";
import type { RestoreChain } from "./windows.ts";
import { plural } from "../terminal/output.ts";

export interface RestoredStateOptions {
  readonly chain: RestoreChain;
  readonly range: KeyRange;
  readonly signal: AbortSignal;
  /** Called with the keys of the backup that are outside the range. */
  readonly onSkipped?: ((key: Uint8Array) => void) | undefined;
}

/** The entries of a range at the end of a chain: its snapshot, overlaid with the last change of each key. */
export class RestoredState {
  readonly #backup: Backup;
  readonly #options: RestoredStateOptions;
  readonly #changes: ChangeSorter;
  #hasChanges = false;

  constructor(backup: Backup, options: RestoredStateOptions) {
    this.#backup = backup;
    this.#options = options;
    this.#changes = new ChangeSorter(spillDirectory() ?? backup.directory);
  }

  /** Sorts the logs by key. Call it once, before {@linkcode pages}. */
  async load(): Promise<void> {
    const { chain: { logs, fromTs, toTs }, signal } = this.#options;
    const status = new StatusLine();
    const total = logs.reduce((sum, { entries }) => sum + entries, 0);
    let count = 0;
    try {
      for await (const page of readEntries(this.#backup, logs, { untilTs: toTs, signal })) {
        const changes = this.#filterRange(page.filter(({ value }) => {
          const ts = commitTsOf(value);
          return ts > fromTs && ts <= toTs;
        }));
        await this.#changes.add(changes);
        this.#hasChanges ||= changes.length > 0;
        count += page.length;
        status.show(`sorted: ${count} of ${plural(total, "change")}`);
      }
    } finally {
      status.end();
    }
  }

  /** Yields the entries in key order. May be called repeatedly. */
  async *pages(): SortedPages {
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

  async *#snapshot(): SortedPages {
    const { chain: { snapshot }, signal } = this.#options;
    for await (const page of readEntries(this.#backup, dataFilesOf(snapshot), { signal })) {
      yield this.#filterRange(page);
    }
  }

  #filterRange(page: readonly Entry[]): readonly Entry[] {
    const { range, onSkipped } = this.#options;
    if (covers(range, this.#backup.manifest.range)) return page;
    return page.filter(({ key }) => {
      if (contains(range, key)) return true;
      onSkipped?.(key);
      return false;
    });
  }
}

interface SortedRun {
  readonly file: SpillFile;
  /** The number of merge passes that produced the run. */
  readonly level: number;
}

/** An external merge sort by key that keeps the last entry of each key. */
export class ChangeSorter {
  readonly #directory: string;
  readonly #maxBytes: number;
  /** Oldest first, with non-increasing levels. */
  readonly #runs: SortedRun[] = [];
  #buffer = new KeyMap<Uint8Array>();
  #bytes = 0;

  constructor(directory: string, maxBytes: number = BUFFER_BYTES) {
    this.#directory = directory;
    this.#maxBytes = maxBytes;
  }

  async add(entries: readonly Entry[]): Promise<void> {
    for (const { key, value } of entries) {
      const previous = this.#buffer.get(key);
      this.#bytes += value.length +
        (previous === undefined ? ENTRY_OVERHEAD_BYTES + 2 * key.length : -previous.length);
      // Copy the value: a subarray would retain the whole file chunk.
      this.#buffer.set(key, copyBytes(value));
      if (this.#bytes >= this.#maxBytes) await this.#spill();
    }
  }

  /** Yields the entries in key order. May be called repeatedly. */
  sorted(): SortedPages {
    return mergeSorted([...this.#runs.map(readRun), sortedPagesOf(this.#buffer)]);
  }

  close(): void {
    for (const { file } of this.#runs.splice(0)) file.close();
  }

  async #spill(): Promise<void> {
    await this.#write(sortedPagesOf(this.#buffer), 0);
    [this.#buffer, this.#bytes] = [new KeyMap(), 0];
    for (let level = 0; this.#runs.at(-FAN_IN)?.level === level; level++) {
      const runs = this.#runs.splice(-FAN_IN);
      try {
        await this.#write(mergeSorted(runs.map(readRun)), level + 1);
      } finally {
        for (const { file } of runs) file.close();
      }
    }
  }

  async #write(pages: SortedPages, level: number): Promise<void> {
    const file = new SpillFile(this.#directory, systemRandom);
    this.#runs.push({ file, level });
    for await (const page of pages) file.append(encodeBinary(page));
  }
}

/** Merges sorted streams. For duplicate keys, the later stream wins. */
async function* mergeSorted(streams: readonly SortedPages[]): SortedPages {
  if (streams.length <= 1) return yield* streams[0] ?? [];
  const middle = streams.length >>> 1;
  for await (
    const pairs of joinEntries(mergeSorted(streams.slice(0, middle)), mergeSorted(streams.slice(middle)))
  ) {
    yield pairs.map(([older, newer]) => older === undefined ? newer : newer ?? older);
  }
}

async function* sortedPagesOf(buffer: KeyMap<Uint8Array>): SortedPages {
  const entries = Array.from(buffer, ([key, value]) => ({ key, value }));
  entries.sort((a, b) => compareBytes(a.key, b.key));
  for (let pos = 0; pos < entries.length; pos += PAGE_ENTRIES) yield entries.slice(pos, pos + PAGE_ENTRIES);
}

function readRun({ file }: SortedRun): SortedPages {
  return decodeBinary(async function* (): AsyncGenerator<Uint8Array, void, undefined> {
    for (let pos = 0; pos < file.size; pos += CHUNK_BYTES) {
      yield file.read(pos, Math.min(CHUNK_BYTES, file.size - pos));
    }
  }());
}

const BUFFER_BYTES = 24 * 1024 * 1024;
/** The heap overhead of a buffered entry. */
const ENTRY_OVERHEAD_BYTES = 500;
const FAN_IN = 8;
const PAGE_ENTRIES = 1_024;
const CHUNK_BYTES = 1 << 15;
