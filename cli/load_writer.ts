// SPDX-License-Identifier: Apache-2.0

import type { TextPosition } from "./input.ts";
import type { DataStore, StoredEntry } from "./store.ts";

/** Batch limits, small enough for one transaction. */
const CHUNK_ROWS = 1_024;
const CHUNK_BYTES = 1 << 20;

/** An entry, and when it expires in Unix milliseconds. */
export interface LoadedEntry extends StoredEntry {
  readonly expiresAtMs: number | undefined;
}

/** Writes entries in batches and in order, so that the last one of a key wins. */
export class LoadWriter {
  readonly #store: DataStore;
  readonly #skippedRows: number;
  #toSkip: number;
  #chunk: LoadedEntry[] = [];
  #bytes = 0;
  #last: TextPosition | undefined;
  #writtenTo: TextPosition | undefined;

  /** Rows that are known to be written. */
  written = 0;
  /** Rows that were skipped because their TTL had expired. */
  expired = 0;
  /** Whether a write has begun. */
  hasStarted = false;

  constructor(store: DataStore, skippedRows: number) {
    this.#store = store;
    this.#skippedRows = skippedRows;
    this.#toSkip = skippedRows;
  }

  async add(entry: LoadedEntry, position: TextPosition): Promise<void> {
    if (this.#toSkip-- > 0) return;
    // Write a large value alone, so that it commits with 1PC. Otherwise its lock also needs room for the
    // primary key.
    if (entry.value.length >= CHUNK_BYTES) await this.flush();
    this.#chunk.push(entry);
    this.#bytes += entry.key.length + entry.value.length;
    this.#last = position;
    if (this.#chunk.length >= CHUNK_ROWS || this.#bytes >= CHUNK_BYTES) await this.flush();
  }

  async flush(): Promise<void> {
    if (this.#chunk.length === 0) return;
    const now = Date.now();
    const live = this.#chunk.filter(({ expiresAtMs = Infinity }) => expiresAtMs > now)
      .map(({ key, value, ttlSeconds, expiresAtMs }) => ({
        key,
        value,
        ttlSeconds: expiresAtMs === undefined ? ttlSeconds : Math.ceil((expiresAtMs - now) / 1_000),
      }));
    this.hasStarted = true;
    await this.#store.restore(live);
    this.written += live.length;
    this.expired += this.#chunk.length - live.length;
    this.#writtenTo = this.#last;
    this.#chunk = [];
    this.#bytes = 0;
  }

  /** The progress so far and how to resume, for error messages. */
  get state(): string {
    if (this.#writtenTo === undefined) {
      return this.hasStarted ? "some of the first rows may be written" : "nothing is written";
    }
    const rows = this.#skippedRows + this.written + this.expired;
    return `${this.written} rows are written, up to line ${this.#writtenTo.line}; ` +
      `resume with --skip-rows ${rows}`;
  }
}
