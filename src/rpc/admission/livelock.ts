// SPDX-License-Identifier: Apache-2.0
// Detects transactions that time out although each of their requests is served. Clients that start together take each
// other's queue for their base, and never see how many round trips a whole transaction needs.

import type { Work } from "../../async/operation/work.ts";
import type { Estimator } from "./estimator.ts";
import { FALL_RATIO, HEADROOM, MIN_OVERLOAD_REQUESTS } from "./thresholds.ts";

/** A store that is only slow looks the same, so it requires that no call succeeds. A limit then has nothing to lose. */
export class Livelock {
  #successes = 0;
  #succeededAt = -Infinity;
  /** The timeouts since then, the lane's latency at the last of them, and until when they count. */
  #timeouts = 0;
  #latencyMs = 0;
  #expiresAt = -Infinity;

  /** Records a request that outlived its call. It counts if the latency explains that, and not a pause or a callback. */
  onExpired(
    { roundTrips, deadline, timeoutMs, elsewhereMs }: Work,
    { latencyMs, arrivals }: Estimator,
  ): void {
    if (deadline === undefined || deadline.startedAt < this.#succeededAt) return;
    // A first request also times out if the store is only slow. That is likelier under a usual load, or above the timeout.
    if (roundTrips < 2 && (!arrivals.isSurge || latencyMs > timeoutMs)) return;
    // A slow link would have delayed its timestamp as much.
    if (elsewhereMs > latencyMs / 2 || latencyMs * roundTrips * HEADROOM < timeoutMs) return;
    this.#timeouts++;
    this.#latencyMs = latencyMs;
    this.#expiresAt = deadline.at + timeoutMs;
  }

  /**
   * Records an interval, and returns whether the lane is livelocked.
   * @param successes the number of calls that have succeeded so far
   */
  observe(successes: number, latencyMs: number, now: number): boolean {
    if (successes > this.#successes) this.#succeededAt = now;
    if (successes > this.#successes || now > this.#expiresAt) this.#timeouts = 0;
    this.#successes = successes;
    return this.#timeouts >= MIN_OVERLOAD_REQUESTS && latencyMs > this.#latencyMs * FALL_RATIO;
  }
}
