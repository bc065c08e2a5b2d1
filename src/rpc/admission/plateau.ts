// SPDX-License-Identifier: Apache-2.0
// Detects a backlog that has stopped growing by itself, as that of a job or of a fixed number of callers does. Its
// latency is bounded without a limit. See `docs/contributing/admission.md`.

import { NOISE } from "./thresholds.ts";

export class Plateau {
  /** The number of pending requests above which the backlog has risen again. */
  #ceiling = 0;
  /** The times of the latest rises, oldest first. Together, they amount to a doubling. */
  readonly #roseAt: number[] = Array(RISES_PER_DOUBLING).fill(0);
  #interruptedAt = -Infinity;

  /** Records a new request, which `pending` includes. */
  onRequest(pending: number, now: number): void {
    if (2 * pending < this.#ceiling) {
      this.#ceiling = pending;
      this.#roseAt.fill(now);
    }
    while (pending > this.#ceiling) {
      this.#ceiling = this.#ceiling * NOISE + 1;
      this.#roseAt.shift();
      this.#roseAt.push(now);
    }
  }

  /** Records a sign of an overload, whose backlog also stops growing once its calls fail. */
  interrupt(now: number): void {
    this.#interruptedAt = now;
  }

  /**
   * Whether the backlog has not risen for as long as its last doubling took, or for a period.
   * @param periodMs the time that a call has for all of its round trips
   */
  isReached(periodMs: number, now: number): boolean {
    const [firstAt, lastAt] = [this.#roseAt[0] ?? now, this.#roseAt.at(-1) ?? now];
    return now - this.#interruptedAt > 2 * periodMs && now - lastAt > Math.min(lastAt - firstAt, periodMs);
  }
}

const RISES_PER_DOUBLING = Math.round(Math.LN2 / Math.log(NOISE));
