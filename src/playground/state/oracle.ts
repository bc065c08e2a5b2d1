// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../../async/time/clock.ts";

/** The last timestamp of a batch. */
export interface TsoTimestamp {
  readonly physical: bigint;
  readonly logical: bigint;
}

/** The number of logical timestamps per millisecond; on overflow the physical part advances. */
const LOGICAL_LIMIT = 1n << 18n;

export class TsoAllocator {
  readonly #clock: Clock;
  readonly #stepMs: number;
  #offsetMs = 0n;
  #stalledUntil = -Infinity;
  #physical = 0n;
  #logical = 0n;
  #maxAllocatedTs = 0n;

  /** The physical time advances every `stepMs` (`UpdateTimestamp` in PD's `pkg/tso/tso.go`). */
  constructor(clock: Clock, stepMs: number = 1) {
    this.#stepMs = stepMs;
    this.#clock = clock;
  }

  /** Allocates `count` consecutive timestamps and returns the largest. */
  next(count: number): TsoTimestamp {
    const now = this.#steppedNow();
    if (now > this.#physical) {
      this.#physical = now;
      this.#logical = 0n;
    }
    const batchSize = BigInt(count);
    if (this.#logical + batchSize >= LOGICAL_LIMIT) {
      this.#physical += 1n;
      this.#logical = 0n;
    }
    this.#logical += batchSize;
    const lastTs = this.current();
    if (lastTs > this.#maxAllocatedTs) this.#maxAllocatedTs = lastTs;
    return { physical: this.#physical, logical: this.#logical };
  }

  /** Ensures that all later timestamps are greater than `timestamp`. */
  advancePast(timestamp: bigint): void {
    const physical = timestamp >> 18n;
    if (physical < this.#physical) return;
    this.#physical = physical + 1n;
    this.#logical = 0n;
  }

  /**
   * Restores the physical time after a restart. If the wall clock is behind `physicalMs`, the difference is
   * kept as an offset. Without it, the physical time would stall and locks would not expire.
   */
  restorePhysical(physicalMs: bigint): void {
    const aheadMs = physicalMs - BigInt(this.#clock.wallNow());
    if (aheadMs > 0n) this.#offsetMs = aheadMs;
    this.advancePast(physicalMs << 18n);
  }

  /** The largest timestamp ever allocated, even before a backward jump. */
  get maxAllocatedTs(): bigint {
    return this.#maxAllocatedTs;
  }

  /** The last allocated timestamp. */
  current(): bigint {
    return (this.#physical << 18n) + this.#logical;
  }

  /** The physical part of the next timestamp. */
  physicalMs(): bigint {
    const now = this.#steppedNow();
    return now > this.#physical ? now : this.#physical;
  }

  /** The remaining time of the current stall. */
  remainingStallMs(): number {
    return Math.max(0, this.#stalledUntil - this.#clock.now());
  }

  /** Delays all responses for `ms` milliseconds. */
  stall(ms: number): void {
    this.#stalledUntil = this.#clock.now() + ms;
  }

  /**
   * Shifts the physical time. A negative shift makes timestamps regress, to test that clients detect a TSO
   * fallback.
   */
  jump(ms: number): void {
    this.#offsetMs += BigInt(ms);
    if (ms < 0) {
      this.#physical += BigInt(ms);
      this.#logical = 0n;
    }
  }

  #steppedNow(): bigint {
    const wallMs = this.#clock.wallNow();
    return BigInt(wallMs - wallMs % this.#stepMs) + this.#offsetMs;
  }
}

export function unixSeconds(clock: Clock): bigint {
  return BigInt(Math.floor(clock.wallNow() / 1_000));
}
