// SPDX-License-Identifier: Apache-2.0

import type { Clock, Timer } from "../../async/clock.ts";
import type { CustomBatchPolicy } from "../../config/batch_policy.ts";

/** See the client's options of these names. */
export interface BatchWaitSettings {
  readonly batchPolicy: "none" | "overload" | "adaptive" | "always" | CustomBatchPolicy;
  readonly maxBatchWaitMs: number;
  readonly batchWaitSize: number;
  readonly overloadThreshold: number;
  readonly maxBatchSize: number;
}

/** Decides whether the commands queued for a store wait for more, and ends that wait. */
export class BatchWait {
  /** The store's gRPC threads' CPU usage in percent, from its latest response. */
  load = 0;
  readonly #settings: BatchWaitSettings;
  readonly #clock: Clock;
  readonly #flush: () => void;
  #timer: Timer | undefined;
  #isDue = false;
  #arrivedAt = -Infinity;
  /** Absent unless the wait depends on the arrivals. */
  readonly #policy: Policy | undefined;
  /** Moving average of the time between arrivals, in units of `maxBatchWaitMs`. */
  #interval: number;
  /** Moving average of the fraction of arrivals that a wait would have caught. */
  #probability = 0;
  /** Moving average of the batch size. */
  #size: number;

  constructor(settings: BatchWaitSettings, clock: Clock, flush: () => void) {
    this.#settings = settings;
    this.#clock = clock;
    this.#flush = flush;
    const { batchPolicy } = settings;
    if (typeof batchPolicy === "object") this.#policy = policyOf(batchPolicy);
    else if (batchPolicy === "adaptive") this.#policy = policyOf({ strategy: "interval" });
    this.#interval = this.#policy?.maxInterval ?? 0;
    this.#size = settings.batchWaitSize;
  }

  /** Notes the first command of an event loop callback; the others join its batch without a wait. */
  noteArrival(now: number): void {
    if (this.#policy === undefined) return;
    const { weight, maxInterval } = this.#policy;
    const interval = (now - this.#arrivedAt) / this.#settings.maxBatchWaitMs;
    this.#interval += weight * (Math.min(interval, maxInterval) - this.#interval);
    this.#probability += weight * ((interval < 1 ? 1 : 0) - this.#probability);
    this.#arrivedAt = now;
  }

  /** Whether the queued commands must not be sent yet. If so, `flush` is called when their time is up. */
  holds(queued: number, inFlight: number): boolean {
    const { batchWaitSize, maxBatchSize, maxBatchWaitMs } = this.#settings;
    const roundUpAt = this.#policy?.roundSizeUpAt;
    const wanted = roundUpAt === undefined ? batchWaitSize : Math.floor(this.#size + 1 - roundUpAt);
    const size = Math.min(wanted, maxBatchSize);
    if (queued === 0 || queued >= size || this.#isDue || !this.#isWorthwhile(inFlight)) {
      this.cancel();
      return false;
    }
    this.#timer ??= this.#clock.timer(maxBatchWaitMs, () => {
      this.#isDue = true;
      this.#flush();
    });
    return true;
  }

  /** Notes the number of commands of a batch that was sent. */
  noteBatch(commands: number): void {
    this.#size += WEIGHT * (commands - this.#size);
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#isDue = false;
  }

  #isWorthwhile(inFlight: number): boolean {
    const { batchPolicy, overloadThreshold } = this.#settings;
    if (batchPolicy === "always" || this.load > overloadThreshold) return true;
    // With nothing in flight, the arrivals may be those of one caller, who would wait for itself.
    if (this.#policy === undefined || inFlight === 0) return false;
    const { strategy, threshold } = this.#policy;
    return strategy === "interval" ? this.#interval < threshold : this.#probability > threshold;
  }
}

interface Policy extends CustomBatchPolicy {
  readonly threshold: number;
  readonly weight: number;
  readonly maxInterval: number;
}

function policyOf(custom: CustomBatchPolicy): Policy {
  const { threshold = custom.strategy === "interval" ? 1 : 0.5, weight = WEIGHT, maxInterval = 5 } = custom;
  return { ...custom, threshold, weight, maxInterval };
}

/** The weight of the latest sample in a moving average, as in client-go. */
const WEIGHT = 0.2;
