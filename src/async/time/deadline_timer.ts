// SPDX-License-Identifier: Apache-2.0

import type { Clock, Timer } from "./clock.ts";
import { type AbortListener, listenToAbort, onListenerDone } from "../sync/abort.ts";
import { WaitQueue } from "../sync/wait_queue.ts";
import type { Deadline } from "./deadline.ts";
import { DeadlineHeap, type HeapEntry } from "./deadline_heap.ts";

/**
 * One timer for the earliest of many deadlines. Most calls finish long before their deadline, so a timer per
 * call would be wasted.
 */
export class DeadlineTimer {
  readonly #clock: Clock;
  readonly #expire: (now: number, dueAt: number) => number;
  readonly #isBackground: boolean;
  #timer: Timer | undefined;
  #firesAt = Infinity;
  #isUnrefed = false;

  /**
   * `expire` fails the expired calls and returns the earliest remaining deadline. `dueAt` is the time for which
   * the timer was set.
   */
  constructor(
    clock: Clock,
    expire: (now: number, dueAt: number) => number,
    { background = false }: { readonly background?: boolean } = {},
  ) {
    this.#isBackground = background;
    this.#clock = clock;
    this.#expire = expire;
  }

  /** Ensures that the timer fires no later than `expiresAt`. */
  arm(expiresAt: number): void {
    if (this.#isUnrefed && !this.#isBackground) this.#timer?.keepAlive?.(true);
    this.#isUnrefed = false;
    if (expiresAt >= this.#firesAt) return;
    this.#timer?.cancel();
    this.#firesAt = expiresAt;
    this.#timer = this.#clock.timer(expiresAt - this.#clock.now(), this.#fire, {
      background: this.#isBackground,
    });
  }

  /**
   * Unreferences the timer while no call is pending, so that sequential calls can reuse it. Cancels it
   * instead if the clock does not support unref.
   */
  unref(): void {
    if (this.#timer?.keepAlive === undefined) return this.stop();
    this.#timer.keepAlive(false);
    this.#isUnrefed = true;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#firesAt = Infinity;
  }

  readonly #fire = (): void => {
    const dueAt = this.#firesAt;
    this.#timer = undefined;
    this.#firesAt = Infinity;
    this.arm(this.#expire(this.#clock.now(), dueAt));
  };
}

/** A wait whose deadline {@linkcode SharedDeadlines} enforces. */
export abstract class DeadlineWaiter implements HeapEntry, AbortListener {
  heapIndex = -1;
  isDone = false;
  readonly deadline: Deadline;
  owner: SharedDeadlines | undefined;

  constructor(deadline: Deadline) {
    this.deadline = deadline;
  }

  onAbort(): void {
    this.owner?.stop(this);
    this.onExpired(this.deadline.token?.reason);
  }

  /** Called once on expiry or abort, with the timeout error or the abort reason. */
  abstract onExpired(reason: unknown): void;
}

/** Enforces the deadlines of many short waits with one timer. */
export class SharedDeadlines {
  readonly #action: string;
  readonly #deadlineTimer: DeadlineTimer;
  /** The waits that started since the timer last fired. Most end before it fires again, so they are not sorted. */
  readonly #recent = new WaitQueue<DeadlineWaiter>();
  readonly #sorted = new DeadlineHeap<DeadlineWaiter>();

  /** `action` describes the wait in timeout errors. */
  constructor(clock: Clock, action: string) {
    this.#action = action;
    this.#deadlineTimer = new DeadlineTimer(clock, (now) => this.#expire(now));
  }

  /** Starts a wait. Its deadline must not have expired yet. */
  start(waiter: DeadlineWaiter): void {
    const { token: signal, at } = waiter.deadline;
    if (signal !== undefined) listenToAbort(signal, waiter);
    waiter.owner = this;
    this.#recent.add(waiter);
    this.#deadlineTimer.arm(at);
  }

  /** Ends a wait. Returns false if it had already ended, for example by expiring. */
  stop(waiter: DeadlineWaiter): boolean {
    if (waiter.isDone) return false;
    waiter.isDone = true;
    const { token: signal } = waiter.deadline;
    if (signal !== undefined) onListenerDone(signal);
    if (waiter.heapIndex < 0) this.#recent.recordDone();
    else this.#sorted.remove(waiter);
    if (this.#recent.size + this.#sorted.size === 0) this.#deadlineTimer.unref();
    return true;
  }

  /** Cancels the timer. No waits may be pending. */
  close(): void {
    this.#deadlineTimer.stop();
  }

  /** Fails the expired waits and returns the earliest remaining deadline. */
  #expire(now: number): number {
    for (const waiter of this.#recent.dequeue(Infinity)) this.#sorted.add(waiter, waiter.deadline.at);
    for (;;) {
      const waiter = this.#sorted.first;
      if (waiter === undefined || waiter.deadline.at > now) return this.#sorted.earliestAt;
      this.stop(waiter);
      waiter.onExpired(waiter.deadline.timeoutError(this.#action));
    }
  }
}
