// SPDX-License-Identifier: Apache-2.0
// Decides which of a store's lanes the reads of transactions take. They usually wait with the writes, so that no more
// transactions start than can commit. If only the writes have a queue, that would reject read-only transactions
// without relieving the store. See `docs/contributing/admission.md`.

import type { Work } from "../../async/operation/work.ts";
import type { Clock } from "../../async/time/clock.ts";
import type { Estimator } from "./estimator.ts";
import { MEMORY_BUDGETS } from "./thresholds.ts";
import type { Window } from "./window.ts";

/** What the routing needs of a store's lane of writes. */
interface WriteLane {
  readonly estimator: Estimator;
  readonly window: Window;
  readonly isIdle: boolean;
  readonly other: { readonly estimator: Estimator } | undefined;
}

export class ReadRouting {
  readonly #clock: Clock;
  /** When a transaction last ended after it had only read, on any store. */
  #readOnlyAt = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  onReadOnlyTransaction(): void {
    this.#readOnlyAt = this.#clock.now();
  }

  /** Whether a transaction has recently ended after it had only read. */
  hasReadOnlyTransactions(budgetMs: number): boolean {
    return this.#clock.now() - this.#readOnlyAt <= budgetMs * MEMORY_BUDGETS;
  }

  /** Whether the reads of transactions avoid this lane, and take that of the store's other reads. */
  avoids({ estimator, window, isIdle, other }: WriteLane): boolean {
    if (!estimator.hasFastReads || isIdle || other === undefined) return false;
    const { state, budget } = window;
    // A silence already spares the reads, and their responses keep its limit in place.
    if (state === "open" || state === "silent") return false;
    // If every transaction writes, the excess would only read and run its callbacks in vain.
    if (!this.hasReadOnlyTransactions(budget.ms)) return false;
    // The rerouted reads may have caused a queue of their own. A longer pause would reject them after each slow batch.
    const { respondedAt, latencyMs } = other.estimator;
    return this.#clock.now() - respondedAt > latencyMs || estimator.isBypassedBy(latencyMs, budget.ms);
  }
}

/** Whether a request of this work in this lane is a transaction's read that avoids the writes. */
export function isRerouted(
  work: Work | undefined,
  { labels }: { readonly labels: { readonly lane: "reads" | "writes" } },
): boolean {
  return work?.isTransaction === true && labels.lane === "reads";
}
