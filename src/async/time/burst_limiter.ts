// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "./clock.ts";
import { afterPendingIo } from "./pending_io.ts";

/**
 * Bounds the work that begins between two reads of the sockets. The excess begins after later reads, in FIFO order.
 * Otherwise, starting or rejecting ten thousand calls would delay every response, until the calls that were served
 * timed out too. Disabled on a fake clock.
 */
export class BurstLimiter {
  readonly #clock: Clock;
  readonly #waiters: (() => void)[] = [];
  /** The entries since the last sign of a read. A new event loop turn is none; see `pending_io.ts`. */
  #burstSize = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether more is waiting than the next read will admit. */
  get isBehind(): boolean {
    return this.#waiters.length > MAX_BURST;
  }

  /** Returns a promise only if the caller must wait. */
  enter(): Promise<void> | undefined {
    return this.#tryEnter() ? undefined : new Promise(this.#enqueue);
  }

  /** Like `enter()`, with a callback that must not throw. */
  run(callback: () => void): void {
    if (this.#tryEnter()) callback();
    else this.#enqueue(callback);
  }

  /** Ends the burst, so that callers that wait for their responses are never delayed. */
  onResponse(): void {
    this.#burstSize = 0;
  }

  #tryEnter(): boolean {
    return this.#clock.turn === undefined || (this.#waiters.length === 0 && ++this.#burstSize <= MAX_BURST);
  }

  readonly #enqueue = (callback: () => void): void => {
    if (this.#waiters.push(callback) === 1) afterPendingIo(this.#clock, this.#admit);
  };

  readonly #admit = (): void => {
    const callbacks = this.#waiters.splice(0, MAX_BURST);
    this.#burstSize = callbacks.length;
    if (this.#waiters.length > 0) afterPendingIo(this.#clock, this.#admit);
    for (const callback of callbacks) callback();
  };
}

/** Few programs start more calls at once, and starting that many takes a few milliseconds. */
export const MAX_BURST = 1_024;
