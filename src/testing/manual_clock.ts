// SPDX-License-Identifier: Apache-2.0

import { type Clock, nextTurn, type Timer } from "../async/time/clock.ts";

interface PendingTimer {
  readonly dueAt: number;
  readonly sequence: number;
  readonly callback: () => void;
}

/**
 * A fake clock that advances only when `advance()` or `run()` is called. Timers fire by due time, then in
 * creation order.
 */
export class ManualClock implements Clock {
  #now: number;
  #wallOffset: number;
  #nextSequence = 0;
  #timers: PendingTimer[] = [];
  readonly #pauses = new Set<Promise<unknown>>();

  /**
   * Creates the clock.
   *
   * @param startMs the initial monotonic and wall time
   */
  constructor(startMs: number = 1_000_000) {
    this.#now = startMs;
    this.#wallOffset = 0;
  }

  now(): number {
    return this.#now;
  }

  wallNow(): number {
    return Math.floor(this.#now + this.#wallOffset);
  }

  /** Moves the wall clock only, emulating an NTP step. */
  jumpWall(ms: number): void {
    this.#wallOffset += ms;
  }

  timer(ms: number, callback: () => void): Timer {
    const entry: PendingTimer = {
      dueAt: this.#now + Math.max(0, ms),
      sequence: this.#nextSequence++,
      callback,
    };
    this.#timers.splice(this.#indexOf(entry), 0, entry);
    return {
      cancel: (): void => {
        const index = this.#indexOf(entry);
        if (this.#timers[index] === entry) this.#timers.splice(index, 1);
      },
    };
  }

  /** Keeps `run()` and `advance()` from moving the clock until real work, such as file I/O, has settled. */
  pauseFor<T>(work: Promise<T>): Promise<T> {
    this.#pauses.add(work);
    return work.finally(() => this.#pauses.delete(work));
  }

  /** Number of pending timers. */
  get pendingTimers(): number {
    return this.#timers.length;
  }

  /** The due time of the next timer; undefined if none is pending. */
  get nextTimerAt(): number | undefined {
    return this.#timers[0]?.dueAt;
  }

  /**
   * Advances the clock and fires due timers, letting promises settle after each. Attach rejection handlers
   * before calling it.
   */
  async advance(ms: number): Promise<void> {
    const target = this.#now + ms;
    await this.#settle();
    for (;;) {
      const next = this.#timers[0];
      if (next === undefined || next.dueAt > target) break;
      this.#timers.shift();
      this.#now = Math.max(this.#now, next.dueAt);
      next.callback();
      await this.#settle();
    }
    this.#now = Math.max(this.#now, target);
  }

  /**
   * Fires timers until the promise settles, and returns its result. Rejects if `limitMs` of virtual time
   * passes first, or if no pending timer can settle it.
   */
  async run<T>(promise: Promise<T>, limitMs: number = 600_000): Promise<T> {
    let settled = false;
    const onSettled = (): void => {
      settled = true;
    };
    promise.then(onSettled, onSettled);
    const limit = this.#now + limitMs;
    for (;;) {
      await this.#settle();
      if (settled) return await promise;
      const next = this.#timers[0];
      if (next === undefined) throw new Error("Cannot run: the promise is pending and no timer is left");
      if (next.dueAt > limit) throw new Error(`Cannot run: the promise is pending after ${limitMs} ms`);
      this.#timers.shift();
      this.#now = Math.max(this.#now, next.dueAt);
      next.callback();
    }
  }

  /** Waits for pending microtasks and for the promises passed to `pauseFor()`. */
  async #settle(): Promise<void> {
    await nextTurn();
    while (this.#pauses.size > 0) {
      await Promise.allSettled(this.#pauses);
      await nextTurn();
    }
  }

  /** Binary search for a timer's index or insertion point. */
  #indexOf({ dueAt, sequence }: PendingTimer): number {
    let [low, high] = [0, this.#timers.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const other = this.#timers[middle];
      if (
        other !== undefined && (other.dueAt < dueAt || (other.dueAt === dueAt && other.sequence < sequence))
      ) {
        low = middle + 1;
      } else high = middle;
    }
    return low;
  }
}
