// SPDX-License-Identifier: Apache-2.0

import type { PeerContext, Region } from "./region.ts";

/** Bounds the number of regions with a `HotState`, which takes more memory than the region itself. */
export class BusyRegions {
  // A ring buffer: when it is full, a new region replaces the oldest.
  readonly #regions: Region[] = [];
  #next = 0;

  /** Caches a context on its region, replacing any for the same store. */
  keep(region: Region, context: PeerContext): void {
    const { atHand } = region;
    if (atHand !== undefined) {
      const others = atHand.contexts.filter(({ store }) => store !== context.store);
      region.atHand = { ...atHand, contexts: [...others, context] };
      return;
    }
    const oldest = this.#regions[this.#next];
    if (oldest !== undefined) oldest.atHand = undefined;
    this.#regions[this.#next] = region;
    this.#next = (this.#next + 1) % MOST;
    region.atHand = { start: region.start, end: region.end, contexts: [context] };
  }

  clear(): void {
    for (const region of this.#regions) region.atHand = undefined;
    this.#regions.length = 0;
    this.#next = 0;
  }
}

// About 2 MB in total.
const MOST = 2_048;
