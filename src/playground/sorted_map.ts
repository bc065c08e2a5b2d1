// SPDX-License-Identifier: Apache-2.0

import { compareBytes } from "../bytes/compare.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import type { ChangeListener } from "./watched_map.ts";

export interface SortedEntry<V> {
  readonly key: Uint8Array;
  readonly value: V;
}

/** A chunk is split when it exceeds this size, which keeps inserts cheap. */
const MAX_CHUNK_SIZE = 512;

/**
 * An ordered map. Keys are not copied, so the caller must not modify them.
 *
 * It is a list of sorted chunks, a two-level B-tree, which is enough for test data.
 */
export class SortedMap<V> {
  /** Called for each change. */
  onChange: ChangeListener<Uint8Array, V> | undefined;
  #chunks: SortedEntry<V>[][] = [[]];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(key: Uint8Array): V | undefined {
    const chunk = this.#chunkOf(key);
    const index = lowerBound(chunk, key);
    const entry = chunk[index];
    return entry !== undefined && compareBytes(entry.key, key) === 0 ? entry.value : undefined;
  }

  /** The value of the largest key at or before `key`. */
  floor(key: Uint8Array): V | undefined {
    const chunk = this.#chunkOf(key);
    const index = lowerBound(chunk, key);
    const entry = chunk[index];
    if (entry !== undefined && compareBytes(entry.key, key) === 0) return entry.value;
    return chunk[index - 1]?.value;
  }

  set(key: Uint8Array, value: V): void {
    this.onChange?.(key, value);
    const chunkIndex = this.#chunkIndexOf(key);
    const chunk = this.#chunks[chunkIndex] ?? [];
    const index = lowerBound(chunk, key);
    const entry = chunk[index];
    if (entry !== undefined && compareBytes(entry.key, key) === 0) {
      chunk[index] = { key: entry.key, value };
      return;
    }
    chunk.splice(index, 0, { key, value });
    this.#size++;
    if (chunk.length > MAX_CHUNK_SIZE) {
      this.#chunks.splice(chunkIndex + 1, 0, chunk.splice(chunk.length >> 1));
    }
  }

  delete(key: Uint8Array): boolean {
    const chunkIndex = this.#chunkIndexOf(key);
    const chunk = this.#chunks[chunkIndex] ?? [];
    const index = lowerBound(chunk, key);
    const entry = chunk[index];
    if (entry === undefined || compareBytes(entry.key, key) !== 0) return false;
    this.onChange?.(key, undefined);
    chunk.splice(index, 1);
    this.#size--;
    if (chunk.length === 0 && this.#chunks.length > 1) this.#chunks.splice(chunkIndex, 1);
    return true;
  }

  /** Deletes the entries of the range and returns their number. */
  deleteRange(range: KeyRange): number {
    const keys: Uint8Array[] = [];
    for (const entry of this.ascending(range)) keys.push(entry.key);
    for (const key of keys) this.delete(key);
    return keys.length;
  }

  /** Iterates over the range in ascending order. The map must not change during the iteration. */
  *ascending(range: KeyRange): Generator<SortedEntry<V>, void> {
    const first = this.#chunkIndexOf(range.start);
    for (let chunkIndex = first; chunkIndex < this.#chunks.length; chunkIndex++) {
      const chunk = this.#chunks[chunkIndex] ?? [];
      for (let i = chunkIndex === first ? lowerBound(chunk, range.start) : 0; i < chunk.length; i++) {
        const entry = chunk[i];
        if (entry === undefined) continue;
        if (range.end.length > 0 && compareBytes(entry.key, range.end) >= 0) return;
        yield entry;
      }
    }
  }

  /** Iterates over the range in descending order. The map must not change during the iteration. */
  *descending(range: KeyRange): Generator<SortedEntry<V>, void> {
    const isBounded = range.end.length > 0;
    const last = isBounded ? this.#chunkIndexOf(range.end) : this.#chunks.length - 1;
    for (let chunkIndex = last; chunkIndex >= 0; chunkIndex--) {
      const chunk = this.#chunks[chunkIndex] ?? [];
      const endIndex = chunkIndex === last && isBounded ? lowerBound(chunk, range.end) : chunk.length;
      for (let i = endIndex - 1; i >= 0; i--) {
        const entry = chunk[i];
        if (entry === undefined) continue;
        if (compareBytes(entry.key, range.start) < 0) return;
        yield entry;
      }
    }
  }

  #chunkOf(key: Uint8Array): SortedEntry<V>[] {
    return this.#chunks[this.#chunkIndexOf(key)] ?? [];
  }

  /** The last chunk whose first key is at or before `key`. */
  #chunkIndexOf(key: Uint8Array): number {
    let low = 0;
    let high = this.#chunks.length;
    // Probe the last chunk first, because loading sorted data always inserts there.
    for (let middle = high - 1; low + 1 < high; middle = (low + high) >> 1) {
      const first = this.#chunks[middle]?.[0];
      if (first !== undefined && compareBytes(first.key, key) <= 0) low = middle;
      else high = middle;
    }
    return low;
  }
}

/** The first index whose key is at or after `key`. */
function lowerBound<V>(chunk: readonly SortedEntry<V>[], key: Uint8Array): number {
  let low = 0;
  let high = chunk.length;
  for (let middle = high - 1; low < high; middle = (low + high) >> 1) {
    const entry = chunk[middle];
    if (entry !== undefined && compareBytes(entry.key, key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
