// SPDX-License-Identifier: Apache-2.0
// The recent peaks of a flow's latency. A queue falls only with its load, whereas a latency that varies for another
// reason also falls while the load stays the same. See `docs/contributing/admission.md`.

import {
  FALL_RATIO,
  INTERVALS_PER_ROUND_TRIP,
  MEMORY_BUDGETS,
  MIN_OVERLOAD_REQUESTS,
  NEGLIGIBLE,
} from "./thresholds.ts";

interface Interval {
  readonly latencyMs: number;
  readonly load: number;
  readonly at: number;
}

export class Peaks {
  /** The intervals of the last round trip that follow the latest peak, oldest first. */
  readonly #intervals: Interval[] = [];
  readonly #peaks: Interval[] = [];
  #risingIntervals = 0;

  /** Records an interval in which the flow was served. */
  observe({ latencyMs, load }: Omit<Interval, "at">, budgetMs: number, now: number): void {
    for (const list of [this.#intervals, this.#peaks]) {
      while (now - (list[0]?.at ?? now) > budgetMs * MEMORY_BUDGETS) list.shift();
    }
    const previous = this.#intervals.at(-1);
    const isRising = previous !== undefined && latencyMs > previous.latencyMs && load > previous.load;
    this.#risingIntervals = isRising ? this.#risingIntervals + 1 : 0;
    // A latency that keeps rising with the load is a queue, which earlier peaks must not hide.
    if (this.#risingIntervals >= INTERVALS_PER_ROUND_TRIP) this.clear();
    let peak: Interval | undefined;
    for (const earlier of this.#intervals) {
      const explainedMs = earlier.latencyMs * Math.min(1, load / earlier.load);
      const hasFallen = latencyMs < (explainedMs - budgetMs * NEGLIGIBLE) * FALL_RATIO;
      if (hasFallen && earlier.latencyMs > (peak?.latencyMs ?? 0)) peak = earlier;
    }
    if (peak !== undefined) {
      this.#intervals.length = 0;
      if (this.#peaks.push(peak) > MAX_PEAKS) this.#peaks.shift();
    }
    if (this.#intervals.push({ latencyMs, load, at: now }) > INTERVALS_PER_ROUND_TRIP) {
      this.#intervals.shift();
    }
  }

  clear(): void {
    this.#peaks.length = 0;
  }

  /**
   * Returns a latency that these requests in flight have not caused, because it has been reached twice with half as
   * many, or with very few. A single peak may have been a hiccup.
   */
  recurringMs(inFlight: number): number {
    let [highestMs, secondMs] = [0, 0];
    for (const { latencyMs, load } of this.#peaks) {
      if (load > Math.max(inFlight / 2, MIN_OVERLOAD_REQUESTS)) continue;
      secondMs = Math.max(secondMs, Math.min(highestMs, latencyMs));
      highestMs = Math.max(highestMs, latencyMs);
    }
    return secondMs;
  }
}

const MAX_PEAKS = 16;
