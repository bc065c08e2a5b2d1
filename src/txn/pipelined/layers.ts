// SPDX-License-Identifier: Apache-2.0
// A merging iterator over sorted layers, in which upper layers shadow lower ones.

import { compareBytes } from "../../bytes/compare.ts";
import { copyBytes, EMPTY } from "../../bytes/concat.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import type { Pages } from "../../plan/typed_reader.ts";
import type { Entry } from "../../types.ts";
import type { BufferEntry, BufferView } from "../buffer/buffer_store.ts";

/** An entry without a value is a tombstone. */
export interface LayerEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
}

/** A cursor over entries with distinct, sorted keys. */
export interface Layer {
  /** The current entry; undefined at the end or while not ready. */
  readonly current: LayerEntry | undefined;
  /** False while the next page has to be loaded. */
  readonly isReady: boolean;
  next(): void;
}

export class PageLayer implements Layer {
  readonly #pages: Pages<LayerEntry>;
  #page: readonly LayerEntry[] = [];
  #index = 0;
  #isExhausted = false;

  constructor(pages: Pages<LayerEntry>) {
    this.#pages = pages;
  }

  get current(): LayerEntry | undefined {
    return this.#page[this.#index];
  }

  get isReady(): boolean {
    return this.#isExhausted || this.current !== undefined;
  }

  next(): void {
    this.#index++;
  }

  /** Loads pages until the layer is ready. */
  async fill(): Promise<void> {
    while (!this.isReady) {
      const { done, value } = await this.#pages.next();
      if (done === true) this.#isExhausted = true;
      else [this.#page, this.#index] = [value, 0];
    }
  }

  async close(): Promise<void> {
    await this.#pages.return();
  }
}

/** A layer over a write buffer. It is valid only until the next `await`. */
export class BufferLayer implements Layer {
  readonly #entries: Iterator<BufferEntry>;
  readonly isReady = true;
  current: LayerEntry | undefined;

  constructor(writes: BufferView, range: KeyRange) {
    this.#entries = writes.entries(range)[Symbol.iterator]();
    this.next();
  }

  next(): void {
    const { done, value: entry } = this.#entries.next();
    if (done === true) this.current = undefined;
    else {
      const { key, write } = entry;
      // Copy: the buffer owns these bytes.
      this.current = { key: key.slice(), value: write.kind === "value" ? write.value.slice() : undefined };
    }
  }
}

export interface MergedPage {
  readonly entries: readonly Entry[];
  /** The last key consumed; undefined if all layers are exhausted. */
  readonly lastKey: Uint8Array | undefined;
}

/** Merges entries until a layer needs to load a page. For equal keys, the first layer wins. */
export function mergeLayers(
  layers: readonly Layer[],
  { maxEntries, isKeysOnly }: { readonly maxEntries: number; readonly isKeysOnly: boolean },
): MergedPage {
  const entries: Entry[] = [];
  let lastKey: Uint8Array | undefined;
  while (entries.length < maxEntries && layers.every(({ isReady }) => isReady)) {
    const minEntry = findMinEntry(layers);
    if (minEntry === undefined) return { entries, lastKey: undefined };
    const { key, value } = minEntry;
    lastKey = key;
    if (value !== undefined) entries.push({ key, value: isKeysOnly ? EMPTY : value });
    for (const layer of layers) {
      if (layer.current !== undefined && compareBytes(layer.current.key, key) === 0) layer.next();
    }
  }
  return { entries, lastKey: lastKey && copyBytes(lastKey) };
}

function findMinEntry(layers: readonly Layer[]): LayerEntry | undefined {
  let min: LayerEntry | undefined;
  for (const { current } of layers) {
    if (current === undefined) continue;
    if (min === undefined || compareBytes(current.key, min.key) < 0) min = current;
  }
  return min;
}
