// SPDX-License-Identifier: Apache-2.0

import type { Clock, Environment, Timer } from "./clock.ts";
import { runDetached } from "../context.ts";

interface MaintenanceTimer {
  readonly at: number;
  readonly callback: () => void;
  timer: Timer | undefined;
}

/**
 * Detects that a client is idle, so that it can release its timers and connections. Becoming idle never
 * interrupts work: it only postpones maintenance and closes unused streams, which are reopened on demand.
 */
export class IdleDetector {
  /**
   * The environment for maintenance, such as cache refreshes. Its background timers are suspended while the
   * client is idle. Overdue timers fire when the next call arrives, and that call does not wait for their
   * work.
   */
  readonly environment: Environment;
  readonly #clock: Clock;
  readonly #idleTimeoutMs: number;
  readonly #maintenanceTimers = new Set<MaintenanceTimer>();
  readonly #idleCallbacks: (() => void)[] = [];
  #activeCount = 0;
  #lastUsedAt = 0;
  #checkTimer: Timer | undefined;
  #isIdle = false;
  #isClosed = false;

  /** The idle timeout starts with the first `touch()` or `release()`. */
  constructor({ clock, random }: Environment, idleTimeoutMs: number) {
    this.#clock = clock;
    this.#idleTimeoutMs = idleTimeoutMs;
    const maintenanceClock: Clock = {
      now: () => clock.now(),
      wallNow: () => clock.wallNow(),
      timer: (ms, callback, options) =>
        options?.background === true
          ? this.#addMaintenanceTimer(ms, callback)
          : clock.timer(ms, callback, options),
      ...clock.turn && { turn: clock.turn.bind(clock) },
      ...clock.pauseFor && { pauseFor: clock.pauseFor.bind(clock) },
    };
    this.environment = { clock: maintenanceClock, random };
  }

  /** Marks the client active until the matching {@linkcode IdleDetector.release}. */
  hold(): void {
    this.#activeCount++;
    if (this.#isIdle) this.#resume();
  }

  release(): void {
    if (--this.#activeCount === 0) this.touch();
  }

  /** Marks the client active and restarts the idle timeout. */
  touch(): void {
    this.#lastUsedAt = this.#clock.now();
    if (this.#isIdle) this.#resume();
    if (this.#checkTimer === undefined) this.#scheduleCheck(this.#idleTimeoutMs);
  }

  /**
   * Registers a callback that frees resources when the client becomes idle. Callbacks run in reverse
   * registration order. One that finds work in flight calls `touch()`, which defers the remaining callbacks
   * to the next idle timeout.
   */
  onIdle(release: () => void): void {
    this.#idleCallbacks.unshift(release);
  }

  /** Stops idle detection. Maintenance timers must be canceled by their owners. */
  close(): void {
    this.#isClosed = true;
    this.#isIdle = false;
    this.#checkTimer?.cancel();
  }

  #scheduleCheck(ms: number): void {
    if (this.#isClosed) return;
    this.#checkTimer = this.#clock.timer(ms, () => {
      this.#checkTimer = undefined;
      if (this.#activeCount > 0) return;
      const remainingMs = this.#lastUsedAt + this.#idleTimeoutMs - this.#clock.now();
      if (remainingMs > 0) this.#scheduleCheck(remainingMs);
      else this.#becomeIdle();
    }, { background: true });
  }

  #becomeIdle(): void {
    this.#isIdle = true;
    for (const entry of this.#maintenanceTimers) {
      entry.timer?.cancel();
      entry.timer = undefined;
    }
    for (const release of this.#idleCallbacks) if (this.#isIdle) release();
  }

  #resume(): void {
    this.#isIdle = false;
    const now = this.#clock.now();
    for (const entry of [...this.#maintenanceTimers]) {
      // An earlier callback may have canceled this timer.
      if (!this.#maintenanceTimers.has(entry)) continue;
      if (entry.at > now) this.#start(entry, entry.at - now);
      else runDetached(() => this.#fire(entry));
    }
  }

  #addMaintenanceTimer(ms: number, callback: () => void): Timer {
    const entry: MaintenanceTimer = { at: this.#clock.now() + ms, callback, timer: undefined };
    this.#maintenanceTimers.add(entry);
    if (!this.#isIdle) this.#start(entry, ms);
    return {
      cancel: () => {
        this.#maintenanceTimers.delete(entry);
        entry.timer?.cancel();
      },
    };
  }

  #start(entry: MaintenanceTimer, ms: number): void {
    entry.timer = this.#clock.timer(ms, () => this.#fire(entry), { background: true });
  }

  #fire(entry: MaintenanceTimer): void {
    this.#maintenanceTimers.delete(entry);
    entry.callback();
  }
}
