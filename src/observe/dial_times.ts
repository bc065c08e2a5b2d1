// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../async/time/clock.ts";
import type { ClientEvent } from "./events.ts";

interface Dial {
  /** Number of connection attempts in progress. */
  pending: number;
  startedAt: number;
  endedAt: number;
}

/** Tracks the latest connection attempt to each address, from `connection` events. */
export class DialTimes {
  readonly #clock: Clock;
  readonly #dials = new Map<string, Dial>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  record(event: ClientEvent): void {
    if (event.type !== "connection") return;
    const { address, state } = event;
    const now = this.#clock.now();
    const dial = this.#dials.get(address);
    if (state === "connecting") {
      if (dial !== undefined && dial.pending > 0) dial.pending++;
      else this.#dials.set(address, { pending: 1, startedAt: now, endedAt: Infinity });
    } else if (dial !== undefined && dial.pending > 0 && --dial.pending === 0) dial.endedAt = now;
  }

  /** Returns how much of the interval was spent connecting to the address. */
  dialMs(address: string, from: number, to: number): number {
    const dial = this.#dials.get(address);
    return dial === undefined ? 0 : Math.max(0, Math.min(to, dial.endedAt) - Math.max(from, dial.startedAt));
  }
}
