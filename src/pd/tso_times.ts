// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../async/time/clock.ts";
import type { Operation } from "../async/operation/operation.ts";
import { noObserver, type Observer } from "../observe/events.ts";

/** A batch that has received its response. */
export interface CompletedBatch {
  readonly address: string;
  readonly sentAt: number;
  readonly waiters: readonly { readonly startedAt: number; readonly operation: Operation | undefined }[];
  /** The first batch of a stream includes the connection time. */
  readonly isFirst: boolean;
}

/** Emits the `timestamps` and `slow-timestamp` events. */
export class TsoLatency {
  readonly #observe: Observer;
  readonly #clock: Clock;
  #slow = 0;
  #longestMs = 0;
  #reportedAt = -Infinity;

  constructor(observe: Observer, clock: Clock) {
    this.#observe = observe;
    this.#clock = clock;
  }

  /** Records a batch when its response arrives. */
  record({ address, sentAt, waiters, isFirst }: CompletedBatch): void {
    if (this.#observe === noObserver) return;
    const now = this.#clock.now();
    const durationMs = now - sentAt;
    const waitsMs = waiters.map(({ startedAt, operation }) => {
      operation?.times?.addStep("timestamp", now - startedAt);
      return now - startedAt;
    });
    this.#observe({ type: "timestamps", address, durationMs, waitsMs });
    if (durationMs <= SLOW_MS || isFirst) return;
    this.#slow++;
    this.#longestMs = Math.max(this.#longestMs, durationMs);
    if (now < this.#reportedAt + SLOW_EVENT_INTERVAL_MS) return;
    this.#observe({ type: "slow-timestamp", address, durationMs: this.#longestMs, requests: this.#slow });
    this.#reportedAt = now;
    this.#slow = 0;
    this.#longestMs = 0;
  }
}

/** client-go's threshold for a slow TSO warning. */
const SLOW_MS = 30;
/** Rate-limits the event, since a distant PD is always slow. */
const SLOW_EVENT_INTERVAL_MS = 60_000;
