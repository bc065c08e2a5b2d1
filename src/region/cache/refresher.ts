// SPDX-License-Identifier: Apache-2.0

import type { Environment } from "../../async/clock.ts";
import type { Observer } from "../../observe/events.ts";
import type { RegionCache } from "./regions.ts";

/** Options of {@linkcode startRefresh}. */
export interface RefreshOptions {
  readonly environment: Environment;
  readonly observe: Observer;
  /** Time from the end of one round to the next. */
  readonly intervalMs: number;
  /** Ends it for good. */
  readonly closing: AbortSignal;
  /** Those that there are at the moment. */
  readonly caches: () => readonly RegionCache[];
}

/** Reads all regions anew at an interval, for each cache that is in use. */
export function startRefresh(options: RefreshOptions): void {
  const { environment: { clock }, observe, intervalMs, closing, caches } = options;
  const round = async (): Promise<void> => {
    for (const cache of caches()) {
      // Nobody has asked for one: of two kinds of data, mostly one is used.
      if (cache.size === 0) continue;
      try {
        if (await cache.refresh(closing)) continue;
        const message = 'Not all regions were refreshed: they do not fit in "regionCacheBytes"';
        observe({ type: "warning", message });
      } catch (cause) {
        // What is known goes on being used.
        if (!closing.aborted) {
          observe({ type: "warning", message: "Failed to refresh the region cache", cause });
        }
      }
    }
  };
  const wait = (): void => {
    const timer = clock.timer(intervalMs, () => {
      closing.removeEventListener("abort", stop);
      round().then(() => {
        if (!closing.aborted) wait();
      });
    }, { background: true });
    const stop = (): void => timer.cancel();
    closing.addEventListener("abort", stop, { once: true });
  };
  wait();
}
