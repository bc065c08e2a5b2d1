// SPDX-License-Identifier: Apache-2.0

import type { PeerContext, Region } from "./region.ts";

/** Bounds the number of regions with a `HotState`, which takes more memory than the region itself. */
export class HotRegions {
  // A ring buffer: when it is full, a new region replaces the oldest.
  readonly #regions: Region[] = [];
  #next = 0;

  /** Caches a context on its region, replacing any for the same store. */
  keep(region: Region, context: PeerContext): void {
    const { hot } = region;
    if (hot !== undefined) {
      const others = hot.contexts.filter(({ store }) => store !== context.store);
      region.hot = { ...hot, contexts: [...others, context] };
      return;
    }
    const oldest = this.#regions[this.#next];
    if (oldest !== undefined) oldest.hot = undefined;
    this.#regions[this.#next] = region;
    this.#next = (this.#next + 1) % MAX_HOT_REGIONS;
    region.hot = { start: region.start, end: region.end, contexts: [context] };
  }

  clear(): void {
    for (const region of this.#regions) region.hot = undefined;
    this.#regions.length = 0;
    this.#next = 0;
  }
}

// About 2 MB in total.
const MAX_HOT_REGIONS = 2_048;
