// SPDX-License-Identifier: Apache-2.0

import type { Clock, Timer } from "../../async/time/clock.ts";
import type { CustomBatchPolicy } from "../../config/batch_policy.ts";

/** See the client options of the same names. */
export interface BatchWaitSettings {
  readonly batchPolicy: "none" | "overload" | "adaptive" | "always" | CustomBatchPolicy;
  readonly maxBatchWaitMs: number;
  readonly batchWaitSize: number;
  readonly overloadThreshold: number;
  readonly maxBatchSize: number;
}

/** Decides whether a store's queued commands wait for a larger batch, and flushes when the wait expires. */
export class BatchWaitPolicy {
  /** CPU usage of the store's gRPC threads in percent, from its latest response. */
  load = 0;
  readonly #settings: BatchWaitSettings;
  readonly #clock: Clock;
  readonly #flush: () => void;
  #timer: Timer | undefined;
  #hasExpired = false;
  #lastArrivalAt = -Infinity;
  /** Set only for policies based on arrival intervals. */
  readonly #policy: ResolvedPolicy | undefined;
  /** Moving average of the time between arrivals, in units of `maxBatchWaitMs`. */
  #interval: number;
  /** Moving average of the fraction of arrivals within `maxBatchWaitMs` of the previous one. */
  #probability = 0;
  #avgBatchSize: number;

  constructor(settings: BatchWaitSettings, clock: Clock, flush: () => void) {
    this.#settings = settings;
    this.#clock = clock;
    this.#flush = flush;
    const { batchPolicy } = settings;
    if (typeof batchPolicy === "object") this.#policy = resolvePolicy(batchPolicy);
    else if (batchPolicy === "adaptive") this.#policy = resolvePolicy({ strategy: "interval" });
    this.#interval = this.#policy?.maxInterval ?? 0;
    this.#avgBatchSize = settings.batchWaitSize;
  }

  /** Records an arrival. Commands submitted in the same event loop callback count as one arrival. */
  recordArrival(now: number): void {
    if (this.#policy === undefined) return;
    const { weight, maxInterval } = this.#policy;
    const interval = (now - this.#lastArrivalAt) / this.#settings.maxBatchWaitMs;
    this.#interval += weight * (Math.min(interval, maxInterval) - this.#interval);
    this.#probability += weight * ((interval < 1 ? 1 : 0) - this.#probability);
    this.#lastArrivalAt = now;
  }

  /** Returns whether to keep waiting. If so, `flush` is called when the wait expires. */
  shouldWait(queued: number, inFlight: number): boolean {
    const { batchWaitSize, maxBatchSize, maxBatchWaitMs } = this.#settings;
    const roundUpAt = this.#policy?.roundSizeUpAt;
    const targetSize = roundUpAt === undefined
      ? batchWaitSize
      : Math.floor(this.#avgBatchSize + 1 - roundUpAt);
    const size = Math.min(targetSize, maxBatchSize);
    if (queued === 0 || queued >= size || this.#hasExpired || !this.#benefitsFromWaiting(inFlight)) {
      this.cancel();
      return false;
    }
    this.#timer ??= this.#clock.timer(maxBatchWaitMs, () => {
      this.#hasExpired = true;
      this.#flush();
    });
    return true;
  }

  recordBatch(commands: number): void {
    this.#avgBatchSize += EWMA_WEIGHT * (commands - this.#avgBatchSize);
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#hasExpired = false;
  }

  #benefitsFromWaiting(inFlight: number): boolean {
    const { batchPolicy, overloadThreshold } = this.#settings;
    if (batchPolicy === "always" || this.load > overloadThreshold) return true;
    // With nothing in flight, the arrivals may come from one sequential caller, which a wait would only
    // delay.
    if (this.#policy === undefined || inFlight === 0) return false;
    const { strategy, threshold } = this.#policy;
    return strategy === "interval" ? this.#interval < threshold : this.#probability > threshold;
  }
}

interface ResolvedPolicy extends CustomBatchPolicy {
  readonly threshold: number;
  readonly weight: number;
  readonly maxInterval: number;
}

function resolvePolicy(customPolicy: CustomBatchPolicy): ResolvedPolicy {
  const {
    threshold = customPolicy.strategy === "interval" ? 1 : 0.5,
    weight = EWMA_WEIGHT,
    maxInterval = 5,
  } = customPolicy;
  return { ...customPolicy, threshold, weight, maxInterval };
}

/** The weight of the latest sample in a moving average, as in client-go. */
const EWMA_WEIGHT = 0.2;
