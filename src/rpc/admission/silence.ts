// SPDX-License-Identifier: Apache-2.0
// Detects a flow whose requests time out while none is served. Such a flow yields no estimates.

import type { Budget } from "./budget.ts";
import type { Flow, Sample } from "./flow.ts";

export const MIN_OVERLOAD_REQUESTS = 8;

export class Silence {
  /** The flow that is silent now. */
  flow: Flow | undefined;
  endedAt: number = -Infinity;
  readonly #budget: Budget;
  /** When the latest request that timed out was sent. */
  #sentAt = 0;

  constructor(budget: Budget) {
    this.#budget = budget;
  }

  get probeIntervalMs(): number {
    return this.#budget.ms / PROBES_PER_BUDGET;
  }

  /** Whether the store went silent again as soon as it got the load back. */
  get isRelapse(): boolean {
    return this.#sentAt - this.endedAt < this.#budget.ms * RELAPSE_BUDGETS;
  }

  /** Whether served requests have overtaken the silent flow. Reads can stay fast while every write times out. */
  spares({ sentAt, latencyMs }: Pick<Flow, "sentAt" | "latencyMs">): boolean {
    return this.flow !== undefined && sentAt - latencyMs > this.#sentAt;
  }

  /** Records a timeout of a request that is not a straggler. Returns whether that starts or confirms a silence. */
  onTimeout({ flow, sentAt }: Sample, now: number): boolean {
    const { ms: budgetMs } = this.#budget;
    const hadTime = now - sentAt >= Math.max(budgetMs / 2, flow.latencyMs);
    if (!hadTime || now - flow.servedAt < budgetMs * SILENT_SHARE || sentAt < this.endedAt) return false;
    this.#sentAt = sentAt;
    if (flow.inFlight < MIN_OVERLOAD_REQUESTS) return false;
    this.flow = flow;
    return true;
  }

  /** Records any response, even an error of the store. Returns whether that ends a silence. */
  onResponse({ flow, sentAt }: Sample, now: number): boolean {
    if (this.flow === undefined) return false;
    if (flow !== this.flow && this.spares({ sentAt, latencyMs: now - sentAt })) return false;
    this.flow = undefined;
    this.endedAt = now;
    return true;
  }
}

const SILENT_SHARE = 0.12;
const PROBES_PER_BUDGET = 4;
const RELAPSE_BUDGETS = 4;
