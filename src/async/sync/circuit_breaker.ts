// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../time/clock.ts";

/** When a {@linkcode CircuitBreaker} lets nothing through any more, and for how long. */
export interface CircuitBreakerSettings {
  /** Share of the calls of a window that are overloaded, from which on it opens. */
  readonly errorPercent: number;
  readonly windowMs: number;
  /** Windows with fewer calls than this for each second are not judged. */
  readonly minCallsPerSecond: number;
  readonly coolDownMs: number;
  /** Calls that have to be served after that, before all are let through again. */
  readonly probes: number;
}

/** How a call ended; one that its caller left says nothing about the server. */
export type CircuitOutcome = "served" | "overloaded" | "left";

/**
 * - `closed`: all calls pass. After each window they are judged by the next one.
 * - `open`: none does, until the time is up.
 * - `half-open`: a few do. One that is overloaded opens it again, enough that are served close it.
 */
type State =
  | { readonly name: "closed"; readonly until: number; served: number; overloaded: number }
  | { readonly name: "open"; readonly until: number }
  | { readonly name: "half-open"; underWay: number; served: number };

/** Keeps calls from a server that is overloaded, so that it can recover. */
export class CircuitBreaker {
  readonly #clock: Clock;
  readonly #settings: CircuitBreakerSettings;
  readonly #onOpen: () => void;
  #state: State;

  constructor(clock: Clock, settings: CircuitBreakerSettings, onOpen: () => void) {
    this.#clock = clock;
    this.#settings = settings;
    this.#onOpen = onOpen;
    this.#state = this.#closed();
  }

  /** Undefined when the call must not be made; otherwise it is to be told how the call ended. */
  enter(): ((outcome: CircuitOutcome) => void) | undefined {
    const now = this.#clock.now();
    if (this.#state.name === "closed" && now >= this.#state.until) {
      if (this.#isTooMuch(this.#state)) this.#open();
      else this.#state = this.#closed();
    }
    if (this.#state.name === "open") {
      if (now < this.#state.until) return undefined;
      this.#state = { name: "half-open", underWay: 0, served: 0 };
    }
    const state = this.#state;
    if (state.name === "half-open") {
      if (state.underWay + state.served >= this.#settings.probes) return undefined;
      state.underWay++;
    }
    return (outcome) => this.#end(state, outcome);
  }

  #end(state: State, outcome: CircuitOutcome): void {
    // What began in an earlier state says nothing about this one.
    if (state !== this.#state || state.name === "open") return;
    if (state.name === "half-open") state.underWay--;
    if (outcome === "left") return;
    if (state.name === "closed") {
      state[outcome]++;
    } else if (outcome === "overloaded") {
      this.#open();
    } else if (++state.served === this.#settings.probes) {
      this.#state = this.#closed();
    }
  }

  #isTooMuch({ served, overloaded }: { readonly served: number; readonly overloaded: number }): boolean {
    const { windowMs, minCallsPerSecond, errorPercent } = this.#settings;
    const all = served + overloaded;
    return overloaded > 0 && all >= windowMs / 1_000 * minCallsPerSecond &&
      overloaded * 100 >= errorPercent * all;
  }

  #open(): void {
    this.#state = { name: "open", until: this.#clock.now() + this.#settings.coolDownMs };
    this.#onOpen();
  }

  #closed(): State {
    return { name: "closed", until: this.#clock.now() + this.#settings.windowMs, served: 0, overloaded: 0 };
  }
}
