// SPDX-License-Identifier: Apache-2.0
// Uses a new queue of reads as evidence about the writes. TiKV responds to writes late and in batches, so their queue
// looks like a latency step. A slow disk or Raft peer leaves the reads alone, whereas a store that is short of CPU time
// queues them too.

import type { Flow } from "./flow.ts";
import { MIN_OVERLOAD_REQUESTS } from "./silence.ts";
import { isQueued, MEMORY_BUDGETS } from "./thresholds.ts";

/** Observes the reads of one priority. */
export class Saturation {
  readonly #reads: Flow;
  /** Their mean latency, and the time that it covers. A noisy latency often exceeds its base, but not this by much. */
  #usualMs = 0;
  #spanMs = 0;
  #saturatedUntil = -Infinity;
  #latencyMs = Infinity;

  constructor(reads: Flow) {
    this.#reads = reads;
  }

  /** Records their estimates of the previous interval. */
  observe(intervalMs: number, budgetMs: number, now: number): void {
    const { latencyMs, load, peak, base } = this.#reads;
    if (load === 0) return;
    const ms = Math.min(intervalMs, budgetMs);
    this.#spanMs = Math.min(this.#spanMs + ms, budgetMs * MEMORY_BUDGETS);
    if (ms > 0) this.#usualMs += (latencyMs - this.#usualMs) * ms / this.#spanMs;
    this.#latencyMs = latencyMs;
    const hasRisen = peak >= MIN_OVERLOAD_REQUESTS && latencyMs > this.#usualMs * RISE_RATIO;
    if (hasRisen && isQueued(latencyMs, base.ms, budgetMs)) this.#saturatedUntil = now + budgetMs;
  }

  /** Whether this latency of the writes is a queue. A latency step on the link would delay the reads as much. */
  explains(latencyMs: number, now: number): boolean {
    return now <= this.#saturatedUntil && this.isSeparateQueue(latencyMs);
  }

  /** Whether writes with this latency wait for something that the reads do not. */
  isSeparateQueue(latencyMs: number): boolean {
    return latencyMs > 2 * this.#latencyMs;
  }
}

const RISE_RATIO = 3;
