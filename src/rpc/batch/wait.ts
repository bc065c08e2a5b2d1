// SPDX-License-Identifier: Apache-2.0

import type { Clock, Timer } from "../../async/clock.ts";

/** See the client's options of these names. */
export interface BatchWaitSettings {
  readonly batchPolicy: "none" | "overload" | "adaptive" | "always";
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
  /** Moving average of the time between arrivals, as in client-go's `standard` policy. */
  #intervalMs: number;

  constructor(settings: BatchWaitSettings, clock: Clock, flush: () => void) {
    this.#settings = settings;
    this.#clock = clock;
    this.#flush = flush;
    this.#intervalMs = IDLE_WAITS * settings.maxBatchWaitMs;
  }

  /** Notes the first command of an event loop callback; the others join its batch without a wait. */
  noteArrival(now: number): void {
    const intervalMs = Math.min(now - this.#arrivedAt, IDLE_WAITS * this.#settings.maxBatchWaitMs);
    this.#intervalMs += WEIGHT * (intervalMs - this.#intervalMs);
    this.#arrivedAt = now;
  }

  /** Whether the queued commands must not be sent yet. If so, `flush` is called when their time is up. */
  holds(queued: number, inFlight: number): boolean {
    const { batchWaitSize, maxBatchSize, maxBatchWaitMs } = this.#settings;
    const size = Math.min(batchWaitSize, maxBatchSize);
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

  cancel(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#isDue = false;
  }

  #isWorthwhile(inFlight: number): boolean {
    const { batchPolicy, maxBatchWaitMs, overloadThreshold } = this.#settings;
    if (batchPolicy === "always" || this.load > overloadThreshold) return true;
    // With nothing in flight, the arrivals may be those of one caller, who would wait for itself.
    return batchPolicy === "adaptive" && inFlight > 0 && this.#intervalMs < maxBatchWaitMs;
  }
}

/** The weight of the latest interval in the average. */
const WEIGHT = 0.2;

/** An interval counts as at most this many times `maxBatchWaitMs`, so that the average recovers after a pause. */
const IDLE_WAITS = 5;
