// SPDX-License-Identifier: Apache-2.0
// When to serve callers in order again after that has proved to be a mistake. See `docs/contributing/admission.md`.

/** Calls that fail in order have used the store in vain, so a load for which the order is wrong must rarely get it. */
export class OrderBackoff {
  /** When the order last proved to be a mistake, and the timeout of its calls. */
  #mistakeAt = -Infinity;
  #timeoutMs = 0;
  /** For how many timeouts it is not retried. */
  #timeouts = 0;

  /** @param isSpike whether a new spike has ended the order, which says nothing about the earlier mistakes */
  onMistake(timeoutMs: number, isSpike: boolean, now: number): void {
    const isRepeated = !isSpike && this.#elapsedTimeouts(timeoutMs, now) < this.#timeouts + BACKOFF_GROWTH;
    this.#timeouts = isRepeated ? Math.min(this.#timeouts * BACKOFF_GROWTH, MAX_BACKOFF) : 1;
    this.#mistakeAt = now;
    this.#timeoutMs = timeoutMs;
  }

  hasEnded(timeoutMs: number, now: number): boolean {
    return this.#elapsedTimeouts(timeoutMs, now) > this.#timeouts;
  }

  /** Whether the last mistake came within a timeout after `at`, and is less than a timeout ago. */
  hasMistakeAfter(at: number, now: number): boolean {
    const mistakeAt = this.#mistakeAt;
    return at < mistakeAt && mistakeAt - at < this.#timeoutMs && now - mistakeAt < this.#timeoutMs;
  }

  /** Later calls with a longer timeout do not prolong the effect of a mistake. */
  #elapsedTimeouts(timeoutMs: number, now: number): number {
    return (now - this.#mistakeAt) / Math.min(this.#timeoutMs, timeoutMs);
  }
}

/** In timeouts. */
const MAX_BACKOFF = 16;
const BACKOFF_GROWTH = 4;
