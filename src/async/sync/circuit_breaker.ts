// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../time/clock.ts";

export interface CircuitBreakerSettings {
  /** The breaker opens if this percentage of the calls in a window fail with overload. */
  readonly errorPercent: number;
  readonly windowMs: number;
  /** A window with a lower call rate never opens the breaker. */
  readonly minCallsPerSecond: number;
  readonly coolDownMs: number;
  /** Successful calls needed in the half-open state to close the breaker. */
  readonly probes: number;
}

/** A canceled call counts as neither success nor failure. */
export type CircuitOutcome = "served" | "overloaded" | "canceled";

/**
 * - `closed`: all calls pass. The error rate is evaluated by the first call after each window.
 * - `open`: all calls are rejected until the cool-down ends.
 * - `half-open`: up to `probes` calls pass. One overload reopens the breaker; `probes` successes close it.
 */
type BreakerState =
  | { readonly name: "closed"; readonly expiresAt: number; served: number; overloaded: number }
  | { readonly name: "open"; readonly expiresAt: number }
  | { readonly name: "half-open"; inFlight: number; served: number };

/** Suspends calls to an overloaded server, so that it can recover. */
export class CircuitBreaker {
  readonly #clock: Clock;
  readonly #settings: CircuitBreakerSettings;
  readonly #onOpen: () => void;
  #state: BreakerState;

  constructor(clock: Clock, settings: CircuitBreakerSettings, onOpen: () => void) {
    this.#clock = clock;
    this.#settings = settings;
    this.#onOpen = onOpen;
    this.#state = this.#newClosedState();
  }

  /** Admits a call and returns the callback for its outcome, or undefined if the call is rejected. */
  enter(): ((outcome: CircuitOutcome) => void) | undefined {
    const now = this.#clock.now();
    if (this.#state.name === "closed" && now >= this.#state.expiresAt) {
      if (this.#shouldOpen(this.#state)) this.#open();
      else this.#state = this.#newClosedState();
    }
    if (this.#state.name === "open") {
      if (now < this.#state.expiresAt) return undefined;
      this.#state = { name: "half-open", inFlight: 0, served: 0 };
    }
    const state = this.#state;
    if (state.name === "half-open") {
      if (state.inFlight + state.served >= this.#settings.probes) return undefined;
      state.inFlight++;
    }
    return (outcome) => this.#recordOutcome(state, outcome);
  }

  #recordOutcome(state: BreakerState, outcome: CircuitOutcome): void {
    // Ignore calls that were admitted in an earlier state.
    if (state !== this.#state || state.name === "open") return;
    if (state.name === "half-open") state.inFlight--;
    if (outcome === "canceled") return;
    if (state.name === "closed") {
      state[outcome]++;
    } else if (outcome === "overloaded") {
      this.#open();
    } else if (++state.served === this.#settings.probes) {
      this.#state = this.#newClosedState();
    }
  }

  #shouldOpen({ served, overloaded }: { readonly served: number; readonly overloaded: number }): boolean {
    const { windowMs, minCallsPerSecond, errorPercent } = this.#settings;
    const total = served + overloaded;
    return overloaded > 0 && total >= windowMs / 1_000 * minCallsPerSecond &&
      overloaded * 100 >= errorPercent * total;
  }

  #open(): void {
    this.#state = { name: "open", expiresAt: this.#clock.now() + this.#settings.coolDownMs };
    this.#onOpen();
  }

  #newClosedState(): BreakerState {
    return {
      name: "closed",
      expiresAt: this.#clock.now() + this.#settings.windowMs,
      served: 0,
      overloaded: 0,
    };
  }
}
