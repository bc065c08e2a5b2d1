// SPDX-License-Identifier: Apache-2.0

/**
 * Measures how long a server has not responded, across calls. If every call ends before its attempt times out, none of
 * them finds out by itself that the server hangs.
 */
export class UnresponsivePeriod {
  #respondedAt = -Infinity;
  #startedAt = Infinity;

  /** Whether a request has ended without a response, and none has had one since. */
  get isOngoing(): boolean {
    return this.#startedAt < Infinity;
  }

  /** Ends the period. The next one cannot begin before `at`. */
  end(at: number): void {
    this.#respondedAt = at;
    this.#startedAt = Infinity;
  }

  /** Records a request that ended without a response, and returns the length of the period in milliseconds. */
  extend(sentAt: number, now: number): number {
    this.#startedAt = Math.min(this.#startedAt, Math.max(sentAt, this.#respondedAt));
    return now - this.#startedAt;
  }
}
