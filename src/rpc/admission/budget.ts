// SPDX-License-Identifier: Apache-2.0
// The shortest time that a recent request of a lane could spend on one round trip.

/** A minimum over the current and the previous period. */
export class Budget {
  ms: number = MAX_BUDGET_MS;
  #periodMinMs = MAX_BUDGET_MS;
  #periodStartedAt = -Infinity;
  /** When the latest request other than cleanup arrived. */
  #requestedAt = -Infinity;
  /** The share of the recent requests that had little more time than the base latency. */
  #tightShare = 0;
  /** When a request of high priority last arrived, and when one last took effect; see `onHighPriority()`. */
  #anyHighPriorityAt = -Infinity;
  #highPriorityAt = -Infinity;
  #lowPriorityAt = -Infinity;

  /** Whether a request of high priority may have set the minimum. Such requests are often too rare to restore it. */
  remembersHighPriority(now: number): boolean {
    return !this.#hasExpired(this.#anyHighPriorityAt, now);
  }

  /** Lets the next request start a new minimum. */
  restart(): void {
    this.#periodStartedAt = -Infinity;
  }

  onLowPriority(now: number): void {
    this.#lowPriorityAt = now;
  }

  /** Lets a minority of tight requests count for a while, if the others must wait anyway or have agreed to. */
  onHighPriority(isLimited: boolean, now: number): void {
    this.#anyHighPriorityAt = now;
    if (isLimited || now - this.#lowPriorityAt < PERIOD_MS) this.#highPriorityAt = now;
  }

  /** Whether `onHighPriority()` has recently taken effect. */
  hasHighPriority(now: number): boolean {
    return now - this.#highPriorityAt <= PERIOD_MS;
  }

  /** Failed calls cause cleanup, whose long timeouts must not displace theirs. */
  addCleanup(ms: number, now: number): void {
    if (this.#hasExpired(this.#requestedAt, now)) this.ms = Math.min(MAX_BUDGET_MS, ms);
  }

  /**
   * Ignores a minority of tight requests. Those also time out when the latency merely varies, and no limit on the others
   * prevents that. It also ignores a request that would be late at the base. If it has recently ignored all, the
   * latest one counts, because that base may be the queue of an overload.
   */
  add(ms: number, baseMs: number, now: number): void {
    this.#requestedAt = now;
    if (this.#hasExpired(this.#periodStartedAt, now)) this.ms = Math.min(MAX_BUDGET_MS, ms);
    const tightMs = baseMs * TIGHT_RATIO;
    this.#tightShare += (Number(ms < tightMs) - this.#tightShare) * SHARE_GAIN;
    const isTightRare = this.#tightShare < 1 / 2 && !this.hasHighPriority(now);
    if (ms <= baseMs || (isTightRare && ms < tightMs)) return;
    // The minimum may date from before the base was known.
    if (isTightRare && this.ms < tightMs) this.#periodStartedAt = -Infinity;
    const ageMs = now - this.#periodStartedAt;
    if (ageMs > PERIOD_MS) {
      this.ms = ageMs > 2 * PERIOD_MS ? MAX_BUDGET_MS : this.#periodMinMs;
      this.#periodMinMs = MAX_BUDGET_MS;
      this.#periodStartedAt = now;
    }
    this.#periodMinMs = Math.min(this.#periodMinMs, ms);
    this.ms = Math.min(this.ms, ms);
  }

  /** Whether the periods around this time are over, and their requests have ended. */
  #hasExpired(at: number, now: number): boolean {
    return now - at > 2 * PERIOD_MS + this.ms;
  }
}

const TIGHT_RATIO = 3;
const SHARE_GAIN = 1 / 16;
const PERIOD_MS = 1_000;
const MAX_BUDGET_MS = 3_600_000;
