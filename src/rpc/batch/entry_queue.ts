// SPDX-License-Identifier: Apache-2.0

import type { BatchEntry, EntryHolder } from "./entry.ts";

/**
 * A priority queue of unsent commands, FIFO within a priority. Settled entries are removed lazily, and
 * compacted once they make up half of the queue.
 */
export class EntryQueue implements EntryHolder {
  #entries: BatchEntry[] = [];
  #head = 0;
  #live = 0;
  #bytes = 0;

  /** Number of unsettled entries. */
  get length(): number {
    return this.#live;
  }

  /** Total size of the unsettled entries. */
  get bytes(): number {
    return this.#bytes;
  }

  push(entry: BatchEntry): void {
    entry.holder = this;
    this.#live++;
    this.#bytes += entry.size;
    const entries = this.#entries;
    if (entry.priority > 0) {
      let at = entries.length;
      while (at > this.#head && (entries[at - 1] as BatchEntry).priority < entry.priority) at--;
      if (at < entries.length) {
        entries.splice(at, 0, entry);
        return;
      }
    }
    entries.push(entry);
  }

  peek(): BatchEntry | undefined {
    const entries = this.#entries;
    while (this.#head < entries.length) {
      const entry = entries[this.#head] as BatchEntry;
      if (!entry.isSettled) return entry;
      this.#head++;
    }
    this.#reset();
    return undefined;
  }

  /** Removes the entry that `peek()` returned. */
  shift(): void {
    const entry = this.#entries[this.#head] as BatchEntry;
    this.#head++;
    this.#live--;
    this.#bytes -= entry.size;
    if (this.#head === this.#entries.length) this.#reset();
  }

  abandon(entry: BatchEntry): void {
    this.#live--;
    this.#bytes -= entry.size;
    const waiting = this.#entries.length - this.#head;
    if (waiting < MIN_COMPACT || waiting < 2 * this.#live) return;
    this.#entries = this.#entries.slice(this.#head).filter((other) => !other.isSettled);
    this.#head = 0;
  }

  /** Returns the unsettled entries, in order. */
  waiting(): BatchEntry[] {
    return this.#entries.slice(this.#head).filter((entry) => !entry.isSettled);
  }

  /** Removes and returns the unsettled entries, in order. */
  takeAll(): BatchEntry[] {
    const waiting = this.waiting();
    for (const entry of waiting) entry.holder = undefined;
    this.#live = 0;
    this.#bytes = 0;
    this.#reset();
    return waiting;
  }

  #reset(): void {
    this.#entries = [];
    this.#head = 0;
  }
}

// Shorter queues are not compacted.
const MIN_COMPACT = 64;
