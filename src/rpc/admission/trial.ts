// SPDX-License-Identifier: Apache-2.0
// What a new limit does to the latency. The client's own queue falls with its load, and any other latency does not.

import type { Estimator } from "./estimator.ts";
import { FALL_RATIO, MIN_OVERLOAD_REQUESTS, NOISE } from "./thresholds.ts";

export class Trial {
  /** Whether the latency has fallen since the limit began. */
  isEffective = false;
  highestLoad = 0;
  /** Whether a request from before the limit has timed out. */
  #wasNeeded = false;
  #highestMs = 0;
  /** The latest consecutive intervals that had the highest latency with less than half of the highest load. */
  #unaffectedIntervals = 0;

  /** Whether the limit was a mistake. */
  get hasFailed(): boolean {
    return !this.isEffective && !this.#wasNeeded && this.#unaffectedIntervals >= FAILED_INTERVALS;
  }

  onTimeout(sentAt: number, { limitedAt }: Estimator): void {
    this.#wasNeeded ||= sentAt <= limitedAt;
  }

  observe({ latencyMs, jitterMs, load, sentAt, limitedAt }: Estimator): void {
    this.#highestMs = Math.max(this.#highestMs, latencyMs);
    this.highestLoad = Math.max(this.highestLoad, load);
    this.isEffective ||= latencyMs + jitterMs < this.#highestMs * FALL_RATIO;
    const hasYielded = sentAt > limitedAt && this.highestLoad - load > Math.max(load, MIN_OVERLOAD_REQUESTS);
    const isUnaffected = hasYielded && latencyMs * NOISE > this.#highestMs;
    this.#unaffectedIntervals = isUnaffected ? this.#unaffectedIntervals + 1 : 0;
  }
}

/** A single one can be a late batch of responses. */
const FAILED_INTERVALS = 2;
