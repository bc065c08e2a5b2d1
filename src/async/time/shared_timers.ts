// SPDX-License-Identifier: Apache-2.0

import type { Clock, Timer } from "./clock.ts";
import { DeadlineHeap, type HeapEntry } from "./deadline_heap.ts";
import { DeadlineTimer } from "./deadline_timer.ts";

/** A source of timers: a clock, or {@linkcode SharedTimers}. */
export type Timers = Pick<Clock, "timer">;

/**
 * Timers that are almost always canceled, such as those of deadlines and heartbeats. They share one of the
 * clock's timers, and the background ones another. A callback runs in an arbitrary async context, and must not
 * throw.
 */
export class SharedTimers implements Timers {
  readonly #clock: Clock;
  #foreground: TimerQueue | undefined;
  #background: TimerQueue | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  timer(ms: number, callback: () => void, options?: { readonly background?: boolean }): Timer {
    const queue = options?.background === true
      ? this.#background ??= new TimerQueue(this.#clock, options)
      : this.#foreground ??= new TimerQueue(this.#clock, {});
    return queue.add(this.#clock.now() + ms, callback);
  }

  /** Cancels the clock's timers, which otherwise stay set for reuse. No timer may be pending. */
  stop(): void {
    this.#foreground?.stop();
    this.#background?.stop();
  }
}

class TimerQueue {
  readonly #heap = new DeadlineHeap<QueuedTimer>();
  readonly #timer: DeadlineTimer;

  constructor(clock: Clock, options: { readonly background?: boolean }) {
    // The clock's timer decides when a time has come, even if `now()` lags behind it.
    this.#timer = new DeadlineTimer(clock, (now, dueAt) => this.#fire(Math.max(now, dueAt)), options);
  }

  add(at: number, callback: () => void): Timer {
    const timer = new QueuedTimer(this, callback);
    this.#heap.add(timer, at);
    this.#timer.arm(at);
    return timer;
  }

  remove(timer: QueuedTimer): void {
    this.#heap.remove(timer);
    if (this.#heap.size === 0) this.#timer.unref();
  }

  stop(): void {
    this.#timer.stop();
  }

  #fire(now: number): number {
    for (let timer; (timer = this.#heap.takeExpired(now)) !== undefined;) timer.callback();
    return this.#heap.earliestAt;
  }
}

class QueuedTimer implements Timer, HeapEntry {
  heapIndex = -1;
  readonly callback: () => void;
  readonly #queue: TimerQueue;

  constructor(queue: TimerQueue, callback: () => void) {
    this.#queue = queue;
    this.callback = callback;
  }

  cancel(): void {
    this.#queue.remove(this);
  }
}
