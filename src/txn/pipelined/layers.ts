// SPDX-License-Identifier: Apache-2.0
// Entries of several places that lie over each other, put together in the order of their keys.

import { compareBytes } from "../../bytes/compare.ts";
import { copyBytes, EMPTY } from "../../bytes/concat.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import type { Pages } from "../../plan/typed_reader.ts";
import type { Entry } from "../../types.ts";
import type { BufferEntry, BufferView } from "../buffer/pending_write.ts";

/** One entry of a layer; without a value it hides those below it. */
export interface LayerEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
}

/** Entries in the order of their keys, each once. */
export interface Layer {
  /** The next one; undefined when there is none, or when it has to be waited for. */
  readonly first: LayerEntry | undefined;
  /** Whether `first` is what it says. */
  readonly isReady: boolean;
  /** Goes on to the one behind `first`. */
  next(): void;
}

/** Entries that come in pages. */
export class PageLayer implements Layer {
  readonly #pages: Pages<LayerEntry>;
  #page: readonly LayerEntry[] = [];
  #at = 0;
  #isLast = false;

  constructor(pages: Pages<LayerEntry>) {
    this.#pages = pages;
  }

  get first(): LayerEntry | undefined {
    return this.#page[this.#at];
  }

  get isReady(): boolean {
    return this.#isLast || this.first !== undefined;
  }

  next(): void {
    this.#at++;
  }

  /** Waits until it is ready. */
  async fill(): Promise<void> {
    while (!this.isReady) {
      const { done, value } = await this.#pages.next();
      if (done === true) this.#isLast = true;
      else [this.#page, this.#at] = [value, 0];
    }
  }

  /** Ends what is on its way. */
  async close(): Promise<void> {
    await this.#pages.return();
  }
}

/** The writes of a buffer, for as long as nobody waits for anything. */
export class WritesLayer implements Layer {
  readonly #entries: Iterator<BufferEntry>;
  readonly isReady = true;
  first: LayerEntry | undefined;

  constructor(writes: BufferView, range: KeyRange) {
    this.#entries = writes.entries(range)[Symbol.iterator]();
    this.next();
  }

  next(): void {
    const { done, value: entry } = this.#entries.next();
    if (done === true) this.first = undefined;
    else {
      const { key, write } = entry;
      // The bytes of a buffer are its own.
      this.first = { key: key.slice(), value: write.kind === "value" ? write.value.slice() : undefined };
    }
  }
}

/** A part of what several layers say together. */
export interface MergedPage {
  readonly entries: readonly Entry[];
  /** The last key that was looked at; undefined when there is nothing behind it. */
  readonly lastKey: Uint8Array | undefined;
}

/**
 * Puts together what can be had without a wait, at most `most` entries. Where several layers have a key, the
 * first one of them counts.
 */
export function mergeLayers(
  layers: readonly Layer[],
  { most, isKeysOnly }: { readonly most: number; readonly isKeysOnly: boolean },
): MergedPage {
  const entries: Entry[] = [];
  let lastKey: Uint8Array | undefined;
  while (entries.length < most && layers.every(({ isReady }) => isReady)) {
    const top = lowestOf(layers);
    if (top === undefined) return { entries, lastKey: undefined };
    const { key, value } = top;
    lastKey = key;
    if (value !== undefined) entries.push({ key, value: isKeysOnly ? EMPTY : value });
    for (const layer of layers) {
      if (layer.first !== undefined && compareBytes(layer.first.key, key) === 0) layer.next();
    }
  }
  return { entries, lastKey: lastKey && copyBytes(lastKey) };
}

function lowestOf(layers: readonly Layer[]): LayerEntry | undefined {
  let lowest: LayerEntry | undefined;
  for (const { first } of layers) {
    if (first === undefined) continue;
    if (lowest === undefined || compareBytes(first.key, lowest.key) < 0) lowest = first;
  }
  return lowest;
}
