// SPDX-License-Identifier: Apache-2.0

import { compareEnds, type KeyRange } from "../../bytes/key_range.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { type CompactU64, type Region, toCompactU64 } from "./region.ts";

/**
 * Regions ordered by start key.
 *
 * A two-level sorted array: lookups are as fast as in a flat one, and an insert or eviction moves only a few
 * kilobytes, even with a million regions.
 */
export class RegionIndex {
  /** No page is empty, unless it is the only one. */
  readonly #pages: RegionPage[] = [new RegionPage()];
  readonly #byId = new Map<CompactU64, Region>();
  #size = 0;
  // Consecutive lookups often hit the same region.
  #lastHit: Region | undefined;

  get size(): number {
    return this.#size;
  }

  /** Returns the latest cached version of a region, valid or not. */
  byId(id: bigint): Region | undefined {
    return this.#byId.get(toCompactU64(id));
  }

  /** Returns the region that contains the key, valid or not. */
  find(key: Uint8Array): Region | undefined {
    const last = this.#lastHit;
    if (last !== undefined && last.contains(key)) return last;
    const { regions } = this.#pages[this.#findPage(key, INCLUSIVE)] as RegionPage;
    const count = searchRegions(regions, key, INCLUSIVE);
    const region = regions[count - 1];
    // The next region starts after the key, so the end comparison is needed only if there may be a gap.
    if (region === undefined || !(region.sharesEnd(regions[count]) || region.endsAfter(key))) {
      return undefined;
    }
    if (!region.isShadowed) this.#lastHit = region;
    return region;
  }

  /** Like `find()`, for an exclusive end key (empty: unbounded). */
  findByEnd(key: Uint8Array): Region | undefined {
    const last = this.#lastHit;
    if (last !== undefined && last.containsByEnd(key)) return last;
    const region = key.length === 0 ? this.#pages.at(-1)?.regions.at(-1) : this.#findPrevious(key, EXCLUSIVE);
    if (region === undefined || !region.containsByEnd(key)) return undefined;
    if (!region.isShadowed) this.#lastHit = region;
    return region;
  }

  /**
   * Returns the range to load for a key without a usable region. It ends at or before the next region's
   * start.
   */
  gapAt(key: Uint8Array): KeyRange {
    const previous = this.#findPrevious(key, INCLUSIVE);
    const end = this.#findNext(key, INCLUSIVE)?.start ?? EMPTY;
    if (previous === undefined) return { start: EMPTY, end };
    if (previous.contains(key)) {
      return { start: previous.start, end: compareEnds(previous.end, end) <= 0 ? previous.end : end };
    }
    return { start: previous.end, end };
  }

  /**
   * Inserts a region and returns the regions it replaced, or `undefined` if the index has a newer one. A
   * region that overlaps it from the left is kept, because it is the only entry for its remaining keys; its
   * next request gets a region error that corrects it.
   */
  insert(region: Region): Region[] | undefined {
    const cached = this.#byId.get(region.compactId);
    if (cached !== undefined && (cached.version > region.version || cached.confVer > region.confVer)) {
      return undefined;
    }
    const start = region.startView;
    const leftNeighbor = this.#findPrevious(start, EXCLUSIVE);
    const overlapsLeft = leftNeighbor?.endsAfter(start) === true;
    if (overlapsLeft && leftNeighbor.version > region.version) return undefined;
    const replaced: Region[] = [];
    let next = this.#findNext(start, EXCLUSIVE);
    while (next !== undefined && region.endsAfter(next.startView)) {
      if (next.version > region.version) return undefined;
      replaced.push(next);
      next = this.#findNext(next.startView, INCLUSIVE);
    }
    for (const oldRegion of replaced) this.remove(oldRegion);
    if (overlapsLeft) leftNeighbor.isShadowed = true;
    this.#add(region);
    this.#lastHit = undefined;
    return replaced;
  }

  remove(region: Region): void {
    if (this.#byId.get(region.compactId) === region) this.#byId.delete(region.compactId);
    this.#lastHit = undefined;
    const start = region.startView;
    const pageIndex = this.#findPage(start, INCLUSIVE);
    const page = this.#pages[pageIndex] as RegionPage;
    const index = searchRegions(page.regions, start, EXCLUSIVE);
    if (page.regions[index] !== region) return;
    page.remove(index);
    this.#size--;
    if (page.regions.length === 0 && this.#pages.length > 1) this.#pages.splice(pageIndex, 1);
  }

  /** Returns up to `count` regions that start at or after `start`, in key order. */
  from(start: Uint8Array, count: number): Region[] {
    let pageIndex = this.#findPage(start, EXCLUSIVE);
    const { regions } = this.#pages[pageIndex] as RegionPage;
    const index = searchRegions(regions, start, EXCLUSIVE);
    const result = regions.slice(index, index + count);
    while (result.length < count && ++pageIndex < this.#pages.length) {
      result.push(...(this.#pages[pageIndex] as RegionPage).regions.slice(0, count - result.length));
    }
    return result;
  }

  clear(): void {
    this.#pages.length = 0;
    this.#pages.push(new RegionPage());
    this.#size = 0;
    this.#byId.clear();
    this.#lastHit = undefined;
  }

  #add(region: Region): void {
    const start = region.startView;
    const pageIndex = this.#findPage(start, EXCLUSIVE);
    const page = this.#pages[pageIndex] as RegionPage;
    const index = searchRegions(page.regions, start, EXCLUSIVE);
    page.insert(index, region);
    this.#size++;
    this.#byId.set(region.compactId, region);
    if (page.regions.length <= MAX_PAGE_REGIONS) return;
    // Split unevenly when appending, so that sequential inserts leave full pages.
    const isLast = index === MAX_PAGE_REGIONS && pageIndex === this.#pages.length - 1;
    this.#pages.splice(pageIndex + 1, 0, page.split(isLast ? MAX_PAGE_REGIONS : MAX_PAGE_REGIONS >> 1));
  }

  /** Returns the last region that starts before the key (or at it, with `INCLUSIVE`). */
  #findPrevious(key: Uint8Array, bound: Bound): Region | undefined {
    const { regions } = this.#pages[this.#findPage(key, bound)] as RegionPage;
    return regions[searchRegions(regions, key, bound) - 1];
  }

  /** Returns the successor of the region that `#findPrevious()` returns. */
  #findNext(key: Uint8Array, bound: Bound): Region | undefined {
    const pageIndex = this.#findPage(key, bound);
    const { regions } = this.#pages[pageIndex] as RegionPage;
    return regions[searchRegions(regions, key, bound)] ?? this.#pages[pageIndex + 1]?.regions[0];
  }

  /** Returns the last page that starts before the key (or at it, with `INCLUSIVE`), or else 0. */
  #findPage(key: Uint8Array, bound: Bound): number {
    const pages = this.#pages;
    let low = 0;
    let high = pages.length;
    while (low + 1 < high) {
      const middle = (low + high) >>> 1;
      if ((pages[middle]?.regions[0] as Region).compareStart(key) <= bound) low = middle;
      else high = middle;
    }
    return low;
  }
}

/** Counts the regions that start before the key (or at it, with `INCLUSIVE`). */
function searchRegions(list: readonly Region[], key: Uint8Array, bound: Bound): number {
  let low = 0;
  let high = list.length;
  // A prefix that the key shares with both search bounds is common to all regions between them, and can be
  // skipped.
  let lowPrefixLength = 0;
  let highPrefixLength = 0;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const region = list[middle] as Region;
    const prefixLength = region.commonPrefixLength(
      key,
      lowPrefixLength < highPrefixLength ? lowPrefixLength : highPrefixLength,
    );
    if (region.compareStartFrom(key, prefixLength) <= bound) {
      low = middle + 1;
      lowPrefixLength = prefixLength;
    } else {
      high = middle;
      highPrefixLength = prefixLength;
    }
  }
  return low;
}

/** The largest `compareStart()` result that counts as before the key. */
type Bound = typeof INCLUSIVE | typeof EXCLUSIVE;

/** A run of adjacent cached regions whose keys share one buffer; see `PackedRange`. */
class RegionPage {
  readonly #regions: Region[] = [];
  #buffer: Uint8Array = EMPTY;
  #usedBytes = 0;
  // An upper bound on the buffer size, which assumes that no two regions share a boundary key.
  #maxBytes = 0;

  /** Sorted by start key. */
  get regions(): readonly Region[] {
    return this.#regions;
  }

  insert(index: number, region: Region): void {
    this.#regions.splice(index, 0, region);
    this.#maxBytes += region.keyBytes;
    if (this.#usedBytes + region.keyBytes > this.#buffer.length) {
      this.#reallocate(this.#maxBytes * GROWTH_FACTOR);
    } else this.#usedBytes = region.moveTo(this.#buffer, this.#usedBytes);
  }

  remove(index: number): void {
    const [region] = this.#regions.splice(index, 1);
    if (region === undefined) return;
    this.#maxBytes -= region.keyBytes;
    // Copy the keys out, so that a caller that still holds the region does not retain the page's buffer.
    region.moveTo(new Uint8Array(region.keyBytes), 0);
    if (this.#maxBytes * SHRINK_RATIO < this.#buffer.length) this.#pack();
  }

  /** Moves the regions from `index` on to a new page and returns it. */
  split(index: number): RegionPage {
    const rightPage = new RegionPage();
    for (const region of this.#regions.splice(index)) rightPage.#add(region);
    this.#maxBytes -= rightPage.#maxBytes;
    rightPage.#pack();
    this.#pack();
    return rightPage;
  }

  #add(region: Region): void {
    this.#regions.push(region);
    this.#maxBytes += region.keyBytes;
  }

  #pack(): void {
    this.#reallocate(this.#maxBytes);
    // The first reallocation deduplicated boundary keys; shrink the buffer to the size it used.
    this.#reallocate(this.#usedBytes);
  }

  #reallocate(bytes: number): void {
    this.#buffer = new Uint8Array(Math.ceil(bytes));
    this.#usedBytes = 0;
    for (const region of this.#regions) {
      this.#usedBytes = region.moveTo(this.#buffer, this.#usedBytes);
    }
  }
}

const GROWTH_FACTOR = 1.5;
const SHRINK_RATIO = 3;

const INCLUSIVE = 0;
const EXCLUSIVE = -1;

const MAX_PAGE_REGIONS = 512;
