// SPDX-License-Identifier: Apache-2.0

import type { Clock, Timer } from "./clock.ts";

/**
 * Measures how long the event loop has been blocked, by how late a timer fires. Responses are delayed by as
 * much, which says nothing about the server. Disabled on a fake clock.
 */
export class LagMeter {
  readonly #clock: Clock;
  #timer: Timer | undefined;
  #dueAt = Infinity;
  #totalMs = 0;
  #idleTicks = 0;
  #laggedAt = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The total lag so far. Only differences are meaningful. */
  totalMs(now: number): number {
    return now > this.#dueAt ? this.#totalMs + now - this.#dueAt : this.#totalMs;
  }

  /** Whether the event loop has recently been blocked for a whole interval. */
  isLagging(): boolean {
    const now = this.#clock.now();
    this.watch(now);
    return now - this.#dueAt > INTERVAL_MS || now - this.#laggedAt < RECENT_MS;
  }

  /** Keeps measuring for `MAX_IDLE_TICKS` more intervals. */
  watch(now: number): void {
    this.#idleTicks = 0;
    if (this.#timer === undefined && this.#clock.turn !== undefined) this.#schedule(now);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#dueAt = Infinity;
  }

  #schedule(now: number): void {
    this.#dueAt = now + INTERVAL_MS;
    this.#timer = this.#clock.timer(INTERVAL_MS, this.#tick, { background: true });
  }

  readonly #tick = (): void => {
    const now = this.#clock.now();
    this.#totalMs = this.totalMs(now);
    if (now - this.#dueAt > INTERVAL_MS) this.#laggedAt = now;
    if (this.#idleTicks++ < MAX_IDLE_TICKS) this.#schedule(now);
    else this.stop();
  };
}

const INTERVAL_MS = 20;
const RECENT_MS = 250;
const MAX_IDLE_TICKS = 5;
