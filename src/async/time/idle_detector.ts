// SPDX-License-Identifier: Apache-2.0

import type { Clock, Environment, Timer } from "./clock.ts";
import { runDetached } from "../context.ts";

interface MaintenanceTimer {
  readonly at: number;
  readonly callback: () => void;
  timer: Timer | undefined;
}

/**
 * Detects that a client is unused, so that it can drop its timers and connections. Becoming idle never
 * interrupts work: it only postpones maintenance and ends streams without requests, which are reopened on
 * demand.
 */
export class IdleDetector {
  /**
   * The environment for maintenance, such as cache refreshes. Its background timers are suspended while the
   * client is idle. Overdue timers fire when it becomes active again, without blocking the call that
   * activated it.
   */
  readonly environment: Environment;
  readonly #clock: Clock;
  readonly #afterMs: number;
  readonly #maintenance = new Set<MaintenanceTimer>();
  readonly #releases: (() => void)[] = [];
  #holds = 0;
  #usedAt = 0;
  #check: Timer | undefined;
  #isIdle = false;
  #isClosed = false;

  /** The idle timeout starts with the first `touch()` or `release()`. */
  constructor({ clock, random }: Environment, afterMs: number) {
    this.#clock = clock;
    this.#afterMs = afterMs;
    const pausing: Clock = {
      now: () => clock.now(),
      wallNow: () => clock.wallNow(),
      timer: (ms, callback, options) =>
        options?.background === true ? this.#maintain(ms, callback) : clock.timer(ms, callback, options),
      ...clock.turn && { turn: clock.turn.bind(clock) },
      ...clock.pauseFor && { pauseFor: clock.pauseFor.bind(clock) },
    };
    this.environment = { clock: pausing, random };
  }

  /** Marks the client active until the matching {@linkcode IdleDetector.release}. */
  hold(): void {
    this.#holds++;
    if (this.#isIdle) this.#wake();
  }

  release(): void {
    if (--this.#holds === 0) this.touch();
  }

  /** Marks the client active and restarts the idle timeout. */
  touch(): void {
    this.#usedAt = this.#clock.now();
    if (this.#isIdle) this.#wake();
    if (this.#check === undefined) this.#checkIn(this.#afterMs);
  }

  /**
   * Registers a callback that frees resources; callbacks run in reverse order. A callback that finds work in
   * flight calls `touch()`, which defers the remaining ones to the next idle timeout.
   */
  onIdle(release: () => void): void {
    this.#releases.unshift(release);
  }

  /** Stops idle detection. Maintenance timers must be canceled by their owners. */
  close(): void {
    this.#isClosed = true;
    this.#isIdle = false;
    this.#check?.cancel();
  }

  #checkIn(ms: number): void {
    if (this.#isClosed) return;
    this.#check = this.#clock.timer(ms, () => {
      this.#check = undefined;
      if (this.#holds > 0) return;
      const leftMs = this.#usedAt + this.#afterMs - this.#clock.now();
      if (leftMs > 0) this.#checkIn(leftMs);
      else this.#sleep();
    }, { background: true });
  }

  #sleep(): void {
    this.#isIdle = true;
    for (const entry of this.#maintenance) {
      entry.timer?.cancel();
      entry.timer = undefined;
    }
    for (const release of this.#releases) if (this.#isIdle) release();
  }

  #wake(): void {
    this.#isIdle = false;
    const now = this.#clock.now();
    for (const entry of [...this.#maintenance]) {
      // An earlier callback may have cancelled it.
      if (!this.#maintenance.has(entry)) continue;
      if (entry.at > now) this.#start(entry, entry.at - now);
      else runDetached(() => this.#fire(entry));
    }
  }

  #maintain(ms: number, callback: () => void): Timer {
    const entry: MaintenanceTimer = { at: this.#clock.now() + ms, callback, timer: undefined };
    this.#maintenance.add(entry);
    if (!this.#isIdle) this.#start(entry, ms);
    return {
      cancel: () => {
        this.#maintenance.delete(entry);
        entry.timer?.cancel();
      },
    };
  }

  #start(entry: MaintenanceTimer, ms: number): void {
    entry.timer = this.#clock.timer(ms, () => this.#fire(entry), { background: true });
  }

  #fire(entry: MaintenanceTimer): void {
    this.#maintenance.delete(entry);
    entry.callback();
  }
}
