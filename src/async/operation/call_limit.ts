// SPDX-License-Identifier: Apache-2.0
// The part of admission control that protects the client itself, before a call's stores are known.
//
// - Memory: at most `maxPendingCalls` are pending. Near that limit, calls stop waiting for failed or overloaded
//   servers, which leaves the rest to the calls that can succeed.
// - CPU: a call that is rejected at a store has already cost most of the CPU time of one that succeeds. So when
//   calls fail for lack of time and the event loop is saturated, only a few more start than succeed.

import { type ErrorKind, TikvError } from "../../errors.ts";
import { type Clock, inNextTurn } from "../time/clock.ts";
import type { LagMeter } from "../time/lag_meter.ts";

export interface CallLimitOptions {
  readonly clock: Clock;
  readonly lag: LagMeter;
  /** See the client option. */
  readonly maxPendingCalls: number;
  readonly onRejected: (error: TikvError) => void;
}

/** Counts the pending calls, without those inside a transaction. */
export class CallLimit {
  /** The most calls that started in one event loop turn, or fewer once they have finished. */
  burstSize = 0;
  /** The transactions that wait to start, each of which weighs as much as another call. */
  unstarted: { readonly length: number } = [];
  readonly #options: CallLimitOptions;
  /** The weight and the number of the pending calls. */
  #pending = 0;
  #pendingCount = 0;
  #calls = 0;
  /** Calls in this event loop turn, counted only while many are pending. */
  #turnCalls = 0;
  /** How many calls may start; `Infinity` unless the client is throttled. */
  #tokens = Infinity;
  #intervalStart = -Infinity;
  #lagAtStartMs = 0;
  /** The outcomes in this interval. */
  #finished = 0;
  #expired = 0;
  #throttled = 0;
  #saturatedError: TikvError | undefined;

  constructor(options: CallLimitOptions) {
    this.#options = options;
  }

  /** Whether the client is near `maxPendingCalls`. */
  get isCrowded(): boolean {
    return this.#charged > this.#options.maxPendingCalls * CROWDED_RATIO;
  }

  /** The weight without the largest burst, each of whose calls may continue with a transaction. */
  get #charged(): number {
    const { burstSize, unstarted: { length } } = this;
    return this.#pending - burstSize * TRANSACTION_WEIGHT -
      Math.max(0, length - burstSize) * (TRANSACTION_WEIGHT - 1);
  }

  /** The retry budget: throws if a failed call would be pending this long while others need its place. */
  assertMayWait(pendingMs: number, cause: unknown): void {
    if (!this.isCrowded || pendingMs < FREE_RETRY_MS) return;
    this.#reject(
      new TikvError("overloaded", 'Cannot retry: the client is near "maxPendingCalls"', { cause }),
    );
  }

  /** Counts a call until `leave()`, or throws `overloaded`. */
  enter(name: string): void {
    const weight = weightOf(name);
    const isDue = this.#pending >= MIN_WATCHED_CALLS && ++this.#calls % CALLS_PER_CLOCK_READ === 0;
    if (isDue || this.#tokens !== Infinity) this.#takeToken();
    const max = this.#options.maxPendingCalls;
    // The largest burst does not count, so that one `Promise.all()` of any size is not rejected.
    const isCounted = this.#pending >= MIN_BURST_PENDING && max > MIN_BURST_PENDING;
    if (isCounted) this.burstSize = Math.max(this.burstSize, this.#turnCalls + 1);
    if (this.#charged >= max) {
      this.#expired++;
      this.#reject(
        new TikvError("overloaded", `Cannot run ${name}: the client has reached "maxPendingCalls" (${max})`),
      );
    }
    if (isCounted && this.#turnCalls++ === 0) inNextTurn(this.#options.clock, () => this.#turnCalls = 0);
    this.#pending += weight;
    this.#pendingCount++;
  }

  leave(name: string, error: ErrorKind | "other" | undefined): void {
    this.#pending -= weightOf(name);
    if (--this.#pendingCount < this.burstSize) this.burstSize = this.#pendingCount;
    if (error === "overloaded" || error === "timeout") this.#expired++;
    else {
      this.#finished++;
      this.#tokens += STARTS_PER_SUCCESS;
    }
  }

  #takeToken(): void {
    const { clock, lag } = this.#options;
    const now = clock.now();
    lag.watch(now);
    const elapsedMs = now - this.#intervalStart;
    if (elapsedMs >= INTERVAL_MS) {
      const lagMs = lag.totalMs(now);
      const isSaturated = lagMs - this.#lagAtStartMs > elapsedMs * SATURATED_RATIO &&
        this.#expired > Math.max(MIN_TOKENS, this.#finished * EXPIRED_RATIO);
      // Throttling ends the saturation, so it lasts for as long as it rejects calls.
      const isThrottled = isSaturated || (this.#throttled > 0 && elapsedMs < 4 * INTERVAL_MS);
      this.#tokens = isThrottled ? Math.min(this.#tokens, this.#finished) + MIN_TOKENS : Infinity;
      this.#intervalStart = now;
      this.#lagAtStartMs = lagMs;
      this.#finished = this.#expired = this.#throttled = 0;
    }
    // A client with few pending calls has CPU time for another.
    if (this.#tokens >= 1) this.#tokens--;
    else if (this.#pending >= MIN_WATCHED_CALLS) {
      this.#throttled++;
      // Constructing an error walks the stack, which would take most of the CPU time of a rejection.
      const template = this.#saturatedError ??= new TikvError(
        "overloaded",
        "Cannot start the call: the event loop is saturated, and calls arrive faster than they finish",
      );
      this.#reject(Object.assign(Object.create(template), template));
    }
  }

  #reject(error: TikvError): never {
    this.#options.onRejected(error);
    throw error;
  }
}

function weightOf(name: string): number {
  return name === "transaction" ? TRANSACTION_WEIGHT : 1;
}

/** A transaction that waits for a store holds about 25 kB, and another call at most 6 kB. */
const TRANSACTION_WEIGHT = 5;
const CROWDED_RATIO = 0.8;
/** Retries that follow a split or a leader transfer are over by then. */
const FREE_RETRY_MS = 1_000;
/** Below this many pending calls, bursts are not measured. A limit up to it is exact. */
const MIN_BURST_PENDING = 1_024;

const MIN_WATCHED_CALLS = 128;
const CALLS_PER_CLOCK_READ = 16;
const INTERVAL_MS = 250;
/** The share of time for which timers are overdue. */
const SATURATED_RATIO = 0.25;
const EXPIRED_RATIO = 0.5;
/** Above 1, so that a fixed number of callers is never throttled, and the rate can rise. */
const STARTS_PER_SUCCESS = 1.25;
const MIN_TOKENS = 16;
