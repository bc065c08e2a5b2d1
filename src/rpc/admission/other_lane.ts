// SPDX-License-Identifier: Apache-2.0
// What the other lane of a store means for a window. If the two lanes took each other for clients that do not yield,
// each would fill the queue that the other has drained. See `docs/contributing/admission.md`.

import type { Budget } from "./budget.ts";
import type { Estimator } from "./estimator.ts";
import type { Sample } from "./flow.ts";
import { FALL_RATIO } from "./thresholds.ts";

/** The parts of a `Lane` that the other one reads. */
interface ObservedLane {
  readonly estimator: Estimator;
  readonly queue: { readonly length: number };
  readonly window: {
    readonly state: string;
    readonly budget: Budget;
    readonly overloadedAt: number;
  };
}

/** The initial values are those of an idle lane, and have no effect. */
export class OtherLane {
  /** Whether it shares this lane's queue, and is limited because of its own demand. */
  isOverloaded = false;
  /** Its budget, if this lane's limit must respect that. The lane with more time would otherwise take the store. */
  budgetMs: number = Infinity;
  /** The part of this lane's latency that it may be causing, while it has no limit. */
  queueMs = 0;
  /** Its requests in flight or waiting, if it has the same latency and no limit; otherwise `Infinity`. */
  #pending = Infinity;
  #sharedAt = -Infinity;

  /** Records an interval of this lane, which has these estimates and this budget. */
  observe(other: ObservedLane, { latencyMs, load }: Estimator, budgetMs: number, now: number): void {
    const { estimator: { inFlight, latencyMs: otherMs }, queue, window } = other;
    const pending = inFlight + queue.length;
    const commonMs = Math.min(latencyMs, otherMs);
    const hasSameLatency = commonMs > Math.max(latencyMs, otherMs) * FALL_RATIO;
    const sharesQueue = hasSameLatency && inFlight > 0;
    if (sharesQueue) this.#sharedAt = now;
    const isLimited = window.state === "limited";
    this.isOverloaded = sharesQueue && isLimited && now - window.overloadedAt < window.budget.ms;
    this.#pending = hasSameLatency && !isLimited ? pending : Infinity;
    // A light lane is often idle for a moment.
    this.budgetMs = now - this.#sharedAt < budgetMs || (isLimited && pending > 0)
      ? window.budget.ms
      : Infinity;
    // A target near the budget would make this lane's own requests time out.
    this.queueMs = isLimited || window.state === "silent"
      ? 0
      : Math.min(commonMs * inFlight / (inFlight + load), budgetMs / 2);
  }

  /**
   * A lane's rate is its share of the store's. Returns the factor by which that share has grown since a request was
   * sent, as it does when a burst of the other lane ends.
   * @param pending this lane's requests in flight or waiting
   */
  shareGrowth({ load, otherLoad }: Sample, pending: number): number {
    const share = (pending + 1) / (pending + 1 + this.#pending);
    return Math.max(1, share * (load + otherLoad) / load);
  }
}
