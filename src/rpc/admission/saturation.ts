// SPDX-License-Identifier: Apache-2.0
// Uses the queue of a fast flow as evidence about the slower ones. TiKV responds to writes late and in batches, so
// their queue looks like a latency step. A slow disk or Raft peer leaves the reads alone, whereas a store that is short
// of CPU time queues them too.

import type { Flow } from "./flow.ts";
import { isQueued } from "./thresholds.ts";

export class Saturation {
  /** When each flow last had a queue. */
  readonly #queuedAt = new Map<Flow, number>();
  /** The fastest flow that has had a queue within the last budget, and its latency. */
  #flow: Flow | undefined;
  #latencyMs = Infinity;

  /** Records the flows' estimates of the previous interval. */
  observe(flows: readonly (Flow | undefined)[], budgetMs: number, now: number): void {
    this.#latencyMs = Infinity;
    for (const flow of flows) {
      if (flow === undefined || flow.hasLockWaits || flow.load === 0) continue;
      if (isQueued(flow.latencyMs, flow.base.ms, budgetMs)) this.#queuedAt.set(flow, now);
      const isRecent = now - (this.#queuedAt.get(flow) ?? -Infinity) <= budgetMs;
      if (!isRecent || flow.latencyMs >= this.#latencyMs) continue;
      this.#flow = flow;
      this.#latencyMs = flow.latencyMs;
    }
  }

  /** Whether this latency of a flow is a queue. A latency step on the link would delay both flows alike. */
  explains(flow: Flow, latencyMs: number): boolean {
    return flow !== this.#flow && latencyMs > 2 * this.#latencyMs;
  }
}
