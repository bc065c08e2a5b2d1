// SPDX-License-Identifier: Apache-2.0

import type { Region } from "./region.ts";

/** An intrusive LRU list of regions that tracks their total size. */
export class RegionLru {
  #newest: Region | undefined;
  #oldest: Region | undefined;
  #sizeBytes = 0;

  get newest(): Region | undefined {
    return this.#newest;
  }

  get oldest(): Region | undefined {
    return this.#oldest;
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  add(region: Region): void {
    this.#sizeBytes += region.sizeBytes;
    this.#link(region);
  }

  remove(region: Region): void {
    this.#sizeBytes -= region.sizeBytes;
    this.#unlink(region);
  }

  has(region: Region): boolean {
    return region === this.#newest || region.newer !== undefined;
  }

  /** Marks a region in the list as most recently used. */
  touch(region: Region): void {
    if (region === this.#newest) return;
    this.#unlink(region);
    this.#link(region);
  }

  clear(): void {
    // Unlink each region, so that one still in use does not retain all the others.
    while (this.#oldest !== undefined) this.remove(this.#oldest);
  }

  #link(region: Region): void {
    const newest = this.#newest;
    region.older = newest;
    if (newest === undefined) this.#oldest = region;
    else newest.newer = region;
    this.#newest = region;
  }

  #unlink(region: Region): void {
    const { newer, older } = region;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
    if (older === undefined) this.#oldest = newer;
    else older.newer = newer;
    region.newer = undefined;
    region.older = undefined;
  }
}
