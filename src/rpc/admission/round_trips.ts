// SPDX-License-Identifier: Apache-2.0
// The round trips to a store that most transactions need at most. See `docs/contributing/admission.md`.

/**
 * Transactions are grouped by their timeouts. A batch job with many round trips and much time would otherwise make the
 * short transactions beside it look as if they had almost no time for each of theirs.
 */
export class RoundTrips {
  readonly #all = new Estimate();
  readonly #groups = new Map<number, Estimate>();

  /** Without a timeout, returns the estimate for all transactions. That of a group is never higher. */
  of(timeoutMs?: number): number {
    const group = timeoutMs === undefined ? undefined : this.#groups.get(groupKeyOf(timeoutMs));
    return Math.min(this.#all.count, group?.count ?? Infinity);
  }

  /** Records that a transaction has begun this many round trips. */
  observe(count: number, timeoutMs: number, now: number): void {
    const key = groupKeyOf(timeoutMs);
    let group = this.#groups.get(key);
    if (group === undefined) this.#groups.set(key, group = new Estimate());
    group.observe(count, timeoutMs, now);
    this.#all.observe(count, timeoutMs, now);
  }
}

class Estimate {
  count = 1;
  #updatedAt = 0;
  /** When a transaction last needed `count` round trips. */
  #confirmedAt = 0;

  observe(count: number, timeoutMs: number, now: number): void {
    // However few transactions follow a long one, it is forgotten in about twice their timeout.
    const age = Math.min(1, (now - this.#updatedAt) / timeoutMs);
    this.#updatedAt = now;
    const excess = count - this.count;
    if (excess >= 0) this.#confirmedAt = now;
    // The first requests of transactions that run in step do not show that they have become shorter.
    const fallGain = now - this.#confirmedAt < timeoutMs ? SLOW_GAIN : Math.max(SLOW_GAIN, age);
    this.count += excess * (excess > 0 ? FAST_GAIN : fallGain);
  }
}

/** The timeouts of a group differ by less than a factor of two. */
function groupKeyOf(timeoutMs: number): number {
  return Math.round(Math.log2(timeoutMs));
}

export const FAST_GAIN = 1 / 4;
const SLOW_GAIN = 1 / 256;
