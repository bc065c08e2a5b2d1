// SPDX-License-Identifier: Apache-2.0

import type { Clock, Timer } from "../../async/time/clock.ts";

export interface PipeLink {
  readonly clock: Clock;
  /** The next message's latency; with 0 it is delivered through {@linkcode PipeLink.defer}. */
  delayMs(): number;
  /** Schedules an asynchronous delivery. */
  defer(deliver: () => void): void;
  /** While true, messages stay queued, as in a socket buffer. */
  isHeld(): boolean;
}

/** One direction of an in-memory stream. Delivers items asynchronously and in order. */
export class Pipe<T> {
  readonly #link: PipeLink;
  readonly #deliver: (item: T) => void;
  #queue: T[] = [];
  #head = 0;
  // The arrival time of each queued item.
  #dues: number[] = [];
  #lastDue = -Infinity;
  #isScheduled = false;
  #timer: Timer | undefined;

  constructor(link: PipeLink, deliver: (item: T) => void) {
    this.#link = link;
    this.#deliver = deliver;
  }

  /** Number of undelivered items. */
  get length(): number {
    return this.#queue.length - this.#head;
  }

  push(item: T): void {
    const now = this.#link.clock.now();
    // Preserve order even if this item has a shorter delay.
    this.#lastDue = Math.max(this.#lastDue, now + this.#link.delayMs());
    this.#queue.push(item);
    this.#dues.push(this.#lastDue);
    this.#schedule();
  }

  /** Resumes delivery after the link was held. */
  resume(): void {
    this.#schedule();
  }

  /** Drops all undelivered items. */
  clear(): void {
    this.#queue = [];
    this.#dues = [];
    this.#head = 0;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #schedule(): void {
    if (this.#isScheduled || this.#timer !== undefined || this.length === 0) return;
    const wait = (this.#dues[this.#head] ?? 0) - this.#link.clock.now();
    if (wait <= 0) {
      this.#isScheduled = true;
      this.#link.defer(this.#run);
    } else {
      this.#timer = this.#link.clock.timer(wait, this.#run);
    }
  }

  readonly #run = (): void => {
    this.#isScheduled = false;
    this.#timer = undefined;
    try {
      while (this.#head < this.#queue.length && !this.#link.isHeld()) {
        if ((this.#dues[this.#head] ?? 0) > this.#link.clock.now()) break;
        const item = this.#queue[this.#head] as T;
        this.#head++;
        if (this.#head === this.#queue.length) {
          this.#queue = [];
          this.#dues = [];
          this.#head = 0;
        }
        this.#deliver(item);
      }
    } finally {
      // Keep delivering even if the receiver threw.
      if (!this.#link.isHeld()) this.#schedule();
    }
  };
}
