// SPDX-License-Identifier: Apache-2.0

import type { Environment } from "../../async/time/clock.ts";
import type { Observer } from "../../observe/events.ts";
import type { RegionCache } from "./regions.ts";

export interface RefreshOptions {
  readonly environment: Environment;
  readonly observe: Observer;
  /** Time from the end of one round to the next. */
  readonly intervalMs: number;
  /** Aborting it stops the refresh permanently. */
  readonly closing: AbortSignal;
  readonly caches: () => readonly RegionCache[];
}

/** Periodically reloads all regions of each non-empty cache. */
export function startRefresh(options: RefreshOptions): void {
  const { environment: { clock }, observe, intervalMs, closing, caches } = options;
  const refreshAll = async (): Promise<void> => {
    for (const cache of caches()) {
      // Most clients use only one of the raw and transactional caches.
      if (cache.size === 0) continue;
      try {
        if (await cache.refresh(closing)) continue;
        const message = 'Not all regions were refreshed: they do not fit in "regionCacheBytes"';
        observe({ type: "warning", message });
      } catch (cause) {
        // The cached regions remain in use.
        if (!closing.aborted) {
          observe({ type: "warning", message: "Failed to refresh the region cache", cause });
        }
      }
    }
  };
  const scheduleNext = (): void => {
    const timer = clock.timer(intervalMs, () => {
      closing.removeEventListener("abort", stop);
      refreshAll().then(() => {
        if (!closing.aborted) scheduleNext();
      });
    }, { background: true });
    const stop = (): void => timer.cancel();
    closing.addEventListener("abort", stop, { once: true });
  };
  scheduleNext();
}
