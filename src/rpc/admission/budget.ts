// SPDX-License-Identifier: Apache-2.0
// The shortest time that a recent request of a lane could spend on one round trip.

/** A minimum over the current and the previous period. */
export class Budget {
  ms: number = MAX_BUDGET_MS;
  #periodMinMs = MAX_BUDGET_MS;
  #periodStartedAt = -Infinity;

  add(ms: number, now: number): void {
    const ageMs = now - this.#periodStartedAt;
    if (ageMs > PERIOD_MS) {
      this.ms = ageMs > 2 * PERIOD_MS ? MAX_BUDGET_MS : this.#periodMinMs;
      this.#periodMinMs = MAX_BUDGET_MS;
      this.#periodStartedAt = now;
    }
    this.#periodMinMs = Math.min(this.#periodMinMs, ms);
    this.ms = Math.min(this.ms, ms);
  }
}

const PERIOD_MS = 1_000;
const MAX_BUDGET_MS = 3_600_000;
