// SPDX-License-Identifier: Apache-2.0
// Detects transactions that time out although each of their requests is served. Clients that start together take each
// other's queue for their base, and never see how many round trips a whole transaction needs.

import type { Work } from "../../async/operation/work.ts";
import type { Estimator } from "./estimator.ts";
import { MIN_OVERLOAD_REQUESTS } from "./silence.ts";
import { HEADROOM } from "./thresholds.ts";
import { FALL_RATIO } from "./variation.ts";

export class Livelock {
  /** The recent requests that were served, and those of the transactions that then timed out. */
  #served = 0;
  #wasted = 0;
  #timeouts = 0;
  /** The lane's latency at the last of those timeouts. */
  #latencyMs = 0;

  onServed(): void {
    this.#served++;
  }

  /** Records a request that outlived its call. It counts if the latency explains that, and not a pause or a callback. */
  onExpired({ roundTrips, deadline, elsewhereMs }: Work, latencyMs: number): void {
    if (deadline === undefined || roundTrips < 2) return;
    // A slow link would have delayed its timestamp as much.
    if (elsewhereMs > latencyMs / 2) return;
    if (latencyMs * roundTrips * HEADROOM < deadline.at - deadline.startedAt) return;
    this.#timeouts++;
    this.#wasted += roundTrips;
    this.#latencyMs = latencyMs;
  }

  /** Records an interval. Returns whether most requests are wasted, and the latency has not fallen since. */
  observe({ latencyMs, intervalMs }: Estimator, budgetMs: number): boolean {
    const isLivelocked = this.#timeouts >= MIN_OVERLOAD_REQUESTS && this.#wasted > this.#served / 2 &&
      latencyMs > this.#latencyMs * FALL_RATIO;
    const decay = Math.exp(-intervalMs / (budgetMs * DECAY_BUDGETS));
    this.#served *= decay;
    this.#wasted *= decay;
    this.#timeouts *= decay;
    return isLivelocked;
  }
}

const DECAY_BUDGETS = 2;
