// SPDX-License-Identifier: Apache-2.0

import { EMPTY } from "../../bytes/concat.ts";
import type { Region } from "./region.ts";

/** A run of adjacent cached regions whose keys share one buffer; see `PackedRange`. */
export class RegionPage {
  readonly #regions: Region[] = [];
  #memory: Uint8Array = EMPTY;
  #usedBytes = 0;
  // Upper bound of the bytes needed, if no two regions share a boundary key.
  #maxBytes = 0;

  /** Sorted by start key. */
  get regions(): readonly Region[] {
    return this.#regions;
  }

  insert(index: number, region: Region): void {
    this.#regions.splice(index, 0, region);
    this.#maxBytes += region.keyBytes;
    if (this.#usedBytes + region.keyBytes > this.#memory.length) this.#fill(this.#maxBytes * GROWTH_FACTOR);
    else this.#usedBytes = region.moveTo(this.#memory, this.#usedBytes);
  }

  remove(index: number): void {
    const [region] = this.#regions.splice(index, 1);
    if (region === undefined) return;
    this.#maxBytes -= region.keyBytes;
    // Otherwise a caller that still holds the region would retain the page's buffer.
    region.moveTo(new Uint8Array(region.keyBytes), 0);
    if (this.#maxBytes * SHRINK_RATIO < this.#memory.length) this.#pack();
  }

  /** Moves the regions from `index` on to a new page and returns it. */
  split(index: number): RegionPage {
    const rest = new RegionPage();
    for (const region of this.#regions.splice(index)) rest.#add(region);
    this.#maxBytes -= rest.#maxBytes;
    rest.#pack();
    this.#pack();
    return rest;
  }

  #add(region: Region): void {
    this.#regions.push(region);
    this.#maxBytes += region.keyBytes;
  }

  #pack(): void {
    this.#fill(this.#maxBytes);
    // The first pass measured the size with shared boundaries; shrink to it.
    this.#fill(this.#usedBytes);
  }

  #fill(bytes: number): void {
    this.#memory = new Uint8Array(Math.ceil(bytes));
    this.#usedBytes = 0;
    for (const region of this.#regions) {
      this.#usedBytes = region.moveTo(this.#memory, this.#usedBytes);
    }
  }
}

const GROWTH_FACTOR = 1.5;
const SHRINK_RATIO = 3;
