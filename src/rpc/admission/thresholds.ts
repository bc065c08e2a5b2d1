// SPDX-License-Identifier: Apache-2.0
// What separates a change in latency from noise. See `docs/contributing/admission.md`.

/** Latencies within this factor are equal. */
export const NOISE = 1.15;
/** Values within this factor are near each other. */
export const HEADROOM = 1.3;
/** A fall to this part of a latency is more than noise. */
export const FALL_RATIO = 0.6;
/** A latency below this part of the budget is harmless. */
export const NEGLIGIBLE = 0.04;
/** A gap between responses below this part of the budget is batching. */
export const SILENT_SHARE = 0.12;
/** A random count rarely exceeds its mean by this many standard deviations. */
export const PEAK_DEVIATIONS = 2;
/** How long the earlier behavior of a store counts. */
export const MEMORY_BUDGETS = 8;
/** Fewer requests cannot overload a store. */
export const MIN_OVERLOAD_REQUESTS = 8;
/** This many requests are sent to a store without evidence that it can serve them. */
export const MIN_OPEN_SIZE = 32;
/** The part of its time that a write allows the store's queue to take. */
export const WRITE_SHARE = 0.9;
/** A load proves at most this many times its size. */
export const MAX_GROWTH = 8;
/** How often the estimates are updated. */
export const INTERVALS_PER_ROUND_TRIP = 5;
/** A latency that lasts for this many intervals has settled. */
export const SETTLED_INTERVALS = 10;

/** Whether a latency is clearly above its base. */
export function isQueued(latencyMs: number, baseMs: number, budgetMs: number): boolean {
  return latencyMs > Math.max(baseMs * NOISE, baseMs + budgetMs * NEGLIGIBLE);
}

/** Finding a rate takes several round trips, during which other requests wait. */
export function isSlowToMeasure(roundTripMs: number, budgetMs: number): boolean {
  return roundTripMs * MEASURED_ROUND_TRIPS > budgetMs;
}

/** Requests wait for a rate to be measured only if the budget has room for this many round trips. */
const MEASURED_ROUND_TRIPS = 8;
