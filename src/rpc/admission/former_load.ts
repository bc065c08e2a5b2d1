// SPDX-License-Identifier: Apache-2.0
// The load that a store served before an overload. If a limit aims below the latency of that load, its rejections can
// outlast their cause, because other clients keep the share that it has yielded. Only the lane's past shows that all
// of its calls could succeed behind them. See `docs/contributing/admission.md`.

import { type MeanLoad, STEADY } from "./steady_state.ts";
import { MEMORY_BUDGETS, NOISE } from "./thresholds.ts";

export class FormerLoad implements MeanLoad {
  /** Moving means, which start at 0 so that a short history counts only in part. */
  pending = 0;
  latencyMs = 0;
  /** When there was last a sign of an overload, and for how long there have been such signs since the last update. */
  #overloadedAt = -Infinity;
  #overloadedMs = 0;

  /** Whether the store now serves fewer requests, although it has a shorter queue. */
  hasLostShare(rate: number, latencyMs: number): boolean {
    return latencyMs < this.latencyMs && rate * NOISE * this.latencyMs < this.pending;
  }

  /**
   * Records two halves of a period, unless they may be part of an overload. A mild one makes the queue grow, and one
   * that several clients share leaves some of them without a limit for a while.
   */
  observe(first: MeanLoad, second: MeanLoad, periodMs: number, now: number): void {
    const hasGrown = second.pending >= first.pending * (1 + STEADY) ||
      second.latencyMs >= first.latencyMs * (1 + STEADY);
    // A new client that joins a queue is often limited for a moment.
    if (hasGrown || now - this.#overloadedAt < Math.min(this.#overloadedMs, periodMs) * MEMORY_BUDGETS) {
      return;
    }
    this.#overloadedMs = 0;
    this.pending += (Math.min(first.pending, second.pending) - this.pending) * GAIN;
    this.latencyMs += (Math.min(first.latencyMs, second.latencyMs) - this.latencyMs) * GAIN;
  }

  /** Records an interval with a limit or a shedding queue, or a timeout in a window that is not open. */
  onOverload(durationMs: number, now: number): void {
    this.#overloadedMs += durationMs;
    this.#overloadedAt = now;
  }

  forget(): void {
    this.pending = this.latencyMs = 0;
  }
}

const GAIN = 1 / 2;
