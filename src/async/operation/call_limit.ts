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
import { Rejections } from "./rejections.ts";

export interface CallLimitOptions {
  readonly clock: Clock;
  readonly lag: LagMeter;
  /** See the client option. */
  readonly maxPendingCalls: number;
  /** The calls that wait for the event loop. */
  readonly backlog: { readonly length: number };
  readonly onRejected: (error: TikvError) => void;
}

/** Counts the pending calls, without those inside a transaction. */
export class CallLimit {
  readonly rejections: Rejections;
  readonly #options: CallLimitOptions;
  #pending = 0;
  /** The running attempts of transactions. */
  #attempts = 0;
  #burstSize = 0;
  #rejectedAt = -Infinity;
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

  constructor(options: CallLimitOptions) {
    this.#options = options;
    this.rejections = new Rejections(options.clock);
  }

  /** The most calls that started in one event loop turn, or fewer once they have finished. */
  get burstSize(): number {
    return this.#burstSize;
  }

  /** Whether calls have just been rejected before they could start. */
  isRejecting(now: number): boolean {
    return now - this.#rejectedAt < INTERVAL_MS;
  }

  /** Whether the client is near `maxPendingCalls`. */
  get isCrowded(): boolean {
    return this.#charged > this.#options.maxPendingCalls * CROWDED_RATIO;
  }

  /** The weight without the largest burst, each of whose calls may continue with a transaction. */
  get #charged(): number {
    return this.#pending - this.#burstSize + Math.max(0, this.#attempts - this.#burstSize) * ATTEMPT_WEIGHT;
  }

  /** The retry budget: throws if a failed call would be pending this long while others need its place. */
  assertMayWait(pendingMs: number, cause: unknown): void {
    if (!this.isCrowded || pendingMs < FREE_RETRY_MS) return;
    const error = new TikvError("overloaded", 'Cannot retry: the client is near "maxPendingCalls"', {
      cause,
    });
    this.#options.onRejected(error);
    throw error;
  }

  /** Returns the error of a call that may not start. Otherwise, `enter()` must follow. */
  check(name: string): TikvError | undefined {
    const weight = this.#pending + this.#attempts * ATTEMPT_WEIGHT;
    const isDue = weight >= MIN_WATCHED_CALLS && ++this.#calls % CALLS_PER_CLOCK_READ === 0;
    if ((isDue || this.#tokens !== Infinity) && !this.#takeToken(weight)) {
      return this.#reject(
        name,
        "Cannot start the call: the event loop is saturated, and calls arrive faster than they finish",
      );
    }
    const max = this.#options.maxPendingCalls;
    // The largest burst does not count, so that one `Promise.all()` of any size is not rejected.
    const isCounted = weight >= MIN_BURST_PENDING && max > MIN_BURST_PENDING;
    if (isCounted) this.#burstSize = Math.max(this.#burstSize, this.#turnCalls + 1);
    if (weight >= max && this.#charged >= max) {
      this.#expired++;
      return this.#reject(name, `Cannot run ${name}: the client has reached "maxPendingCalls" (${max})`);
    }
    if (isCounted && this.#turnCalls++ === 0) inNextTurn(this.#options.clock, () => this.#turnCalls = 0);
    return undefined;
  }

  /** Counts a call until `leave()`. */
  enter(): void {
    this.#pending++;
  }

  leave(error: ErrorKind | "other" | undefined): void {
    if (--this.#pending < this.#burstSize) this.#burstSize = this.#pending;
    if (error === "overloaded" || error === "timeout") this.#expired++;
    else {
      this.#finished++;
      if (this.#tokens !== Infinity) this.#tokens += STARTS_PER_SUCCESS;
    }
  }

  /** Counts an attempt of a transaction that begins or ends. */
  countAttempt(change: 1 | -1): void {
    this.#attempts += change;
  }

  #takeToken(weight: number): boolean {
    const { clock, lag, backlog } = this.#options;
    const now = clock.now();
    lag.watch(now);
    const elapsedMs = now - this.#intervalStart;
    if (elapsedMs >= INTERVAL_MS) {
      const lagMs = lag.totalMs(now);
      const lagRatio = (lagMs - this.#lagAtStartMs) / elapsedMs;
      const isSaturated = lagRatio > SATURATED_RATIO &&
        this.#expired > Math.max(MIN_TOKENS, this.#finished * EXPIRED_RATIO);
      // Throttling ends the saturation, so it lasts for as long as it rejects calls.
      const isThrottled = isSaturated || (this.#throttled > 0 && elapsedMs < 4 * INTERVAL_MS);
      // The calls to a failed store earn no tokens, and must not keep the rate down while there is CPU time.
      const bonus = lagRatio < IDLE_RATIO ? this.#finished : 0;
      this.#tokens = isThrottled ? Math.min(this.#tokens, this.#finished) + bonus + MIN_TOKENS : Infinity;
      // Many calls in one turn are now more likely the result of a long turn than a burst.
      if (isThrottled) this.#burstSize >>= 1;
      this.#intervalStart = now;
      this.#lagAtStartMs = lagMs;
      this.#finished = this.#expired = this.#throttled = 0;
    }
    // A client with few pending calls has CPU time for another.
    if (this.#tokens === Infinity || weight < MIN_WATCHED_CALLS) return true;
    const hasToken = this.#tokens >= 1 && backlog.length === 0;
    if (hasToken) this.#tokens--;
    else this.#throttled++;
    return hasToken;
  }

  #reject(operation: string, message: string): TikvError {
    const error = this.rejections.createError(message, { operation });
    this.#rejectedAt = this.#options.clock.now();
    this.#options.onRejected(error);
    return error;
  }
}

/** An attempt that waits for a store holds about 25 kB, and a call at most 6 kB. */
const ATTEMPT_WEIGHT = 4;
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
const IDLE_RATIO = 0.1;
const EXPIRED_RATIO = 0.5;
/** Above 1, so that a fixed number of callers is never throttled, and the rate can rise. */
const STARTS_PER_SUCCESS = 1.25;
const MIN_TOKENS = 16;
