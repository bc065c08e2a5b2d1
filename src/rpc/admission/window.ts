// SPDX-License-Identifier: Apache-2.0
// Decides how many requests may be in flight to a store. `docs/contributing/admission.md` gives the transitions,
// the invariants and the reason for each constant.

import { type Estimator, MIN_OVERLOAD_REQUESTS, NOISE, type Sample } from "./estimator.ts";

/**
 * - `open`: there is no sign of a queue. Only a sudden burst waits, and briefly.
 * - `rising`: the store's queue has grown. It may grow further, but stays below the budget.
 * - `limited`: the demand does not fit into the budget. The store's queue is kept near the target.
 * - `silent`: requests time out and none is answered. Only probes are sent.
 */
export type WindowState = "open" | "rising" | "limited" | "silent";

/** A series of cuts of the window, which tests whether the latency is this client's own queue. */
interface Trial {
  /** The window and the rate before the first cut. */
  readonly size: number;
  readonly rate: number;
  /** The latency before the last cut, and how many cuts in a row have not changed it. */
  latencyMs: number;
  failures: number;
  cuts: number;
}

export class Window {
  state: WindowState = "open";
  /** The shortest time that a recent request could spend on one round trip. */
  budgetMs: number = Infinity;
  /** In `open`, the size that responses have proven harmless. In `rising` and `limited`, the limit. */
  size = 0;
  readonly #estimator: Estimator;
  /** The shortest budget in the current interval. */
  #lowestBudgetMs = Infinity;
  /** In `open`, the factor by which a response raises the size above what was in flight with its request. */
  #gain = 2;
  #openedAt = 0;
  /** In `limited`, the latency that this client cannot lower; 0 while that is not known. */
  #baseMs = 0;
  #trial: Trial | undefined;
  #cutAt = 0;
  /**
   * In `limited`, until a request is rejected or times out: when the limit began, and the responses since then.
   */
  #unconfirmed: { readonly since: number; responses: number } | undefined;
  /** The intervals in a row with a latency above half of the budget. */
  #slowIntervals = 0;
  /** In `silent`, whether this client's own requests are the likely cause. */
  #isOwnSilence = false;
  #silenceEndedAt = -Infinity;
  /** When a request last waited, and when one was last sent. */
  #waitedAt = 0;
  #sentAt = 0;

  constructor(estimator: Estimator) {
    this.#estimator = estimator;
  }

  /**
   * Returns when the next request may be sent, unless a response makes room earlier.
   * @param waitingSince since when requests have been waiting without interruption
   * @param timeLeftMs the time that the request's call has for this round trip
   */
  nextSendAt(waitingSince: number, timeLeftMs: number): number {
    const { inFlight, lowestMs, latencyMs, usualRate, quietSince } = this.#estimator;
    if (this.state === "silent") return this.#sentAt + this.budgetMs / PROBES_PER_BUDGET;
    if (this.state !== "open") return inFlight < this.size ? -Infinity : Infinity;
    // A burst waits for the first responses, which costs a round trip. The longer that is, the more is risked.
    const roundTripMs = lowestMs === Infinity ? 0 : lowestMs;
    const burstSize = Math.min(roundTripMs * USUAL_RATE, this.budgetMs * LOWEST_RATE);
    const size = Math.max(this.size, MIN_OPEN_SIZE, burstSize);
    if (inFlight < size) return -Infinity;
    const waitMs = Math.ceil(Math.log2((inFlight + 1) / size)) * timeLeftMs * DOUBLING_TIME;
    // A wait that ends before the first response can arrive protects nothing.
    if (waitMs < roundTripMs) return -Infinity;
    // A load that the store has been serving is no burst, although a latency step puts more of it in flight.
    const steadyAt = quietSince - latencyMs + (inFlight + 1) / (usualRate * STEADY_MARGIN);
    return Math.min(steadyAt, Math.max(waitingSince, this.#openedAt) + waitMs);
  }

  /** Like `nextSendAt()`, for a window that is full of requests that may be waiting for a lock. */
  nextSendBesideLockWaitsAt(): number {
    const { respondedAt, latencyMs, rate } = this.#estimator;
    return Math.max(respondedAt + latencyMs, this.#sentAt + 1 / rate);
  }

  /** Records a new request, ahead of which `waiting` others wait in the client. */
  onRequest(budgetMs: number, waiting: number, now: number): void {
    const { restingMs, latencyMs, respondedAt } = this.#estimator;
    // A request that would be late without any queue is no reason to shorten the queue.
    if (budgetMs > (this.state === "limited" ? this.#baseMs : restingMs) || this.budgetMs === Infinity) {
      this.#lowestBudgetMs = Math.min(this.#lowestBudgetMs, budgetMs);
      this.budgetMs = Math.min(this.budgetMs, budgetMs);
    }
    if (this.state === "open") return;
    if (waiting === 0 && now - this.#waitedAt > QUIET_MS + Math.min(latencyMs, this.budgetMs)) {
      this.#open(now);
    } else if (this.state === "rising") this.#limitIfLate(waiting, now);
    else if (waiting > 0 && now - respondedAt > 2 * this.budgetMs) this.#silence(respondedAt, now);
  }

  /** Records that a request has left the client's queue, whether or not it was sent. */
  onWaited(now: number, { isRejected }: { readonly isRejected: boolean }): void {
    if (isRejected) this.#unconfirmed = undefined;
    this.#waitedAt = now;
  }

  onSent(now: number): void {
    this.#sentAt = now;
  }

  /** Records any response, even an error of the store. */
  onResponse({ inFlightAtSend }: Sample, now: number): void {
    if (this.#unconfirmed !== undefined) this.#unconfirmed.responses++;
    if (this.state === "silent") {
      if (this.#isOwnSilence) this.#limit(now, { isConfirmed: true });
      else this.#open(now);
      this.#silenceEndedAt = now;
    } else if (this.state === "open") this.size = Math.max(this.size, inFlightAtSend * this.#gain);
  }

  /** Records a request whose time ran out in flight, and returns whether the store has been silent since. */
  onTimeout(sample: Sample, now: number, mayHaveWaitedForLock: boolean): boolean {
    const { flow, sequence, sentAt } = sample;
    const { respondedAt, inFlight, latencyMs } = this.#estimator;
    if (sequence < flow.served) return false;
    const isSilent = respondedAt < sentAt && now - sentAt >= this.budgetMs / 2 && !mayHaveWaitedForLock;
    this.#estimator.onTimeout(sample, now);
    if (inFlight < MIN_OVERLOAD_REQUESTS) return isSilent;
    const hasUsedBudget = now - sentAt >= this.budgetMs * (1 - NOISE);
    // A series of cuts that ended now would take a backlog of expired requests for the base.
    if (hasUsedBudget) this.#trial = this.#unconfirmed = undefined;
    // A client that joined a full queue has never measured a lower latency.
    const isQueueFull = hasUsedBudget && latencyMs > this.budgetMs * CUT;
    // On a slow link, the calls with the least time to spare time out without any queue.
    const isWidespread = this.state === "rising" || flow.timeoutRatio > MAX_TIMEOUT_RATIO;
    if (isSilent) this.#silence(sentAt, now);
    else if (this.state === "silent" || this.state === "limited") return false;
    else if (isWidespread && this.#isStrained && (this.#mayHaveQueue || isQueueFull)) {
      this.#limit(now, { isConfirmed: true });
    }
    return isSilent;
  }

  /** Adapts to new estimates. `sample` has completed the interval. */
  onInterval({ inFlightAtSend }: Sample, waiting: number, now: number): void {
    const { latencyMs, rate, intervalMs, isRising } = this.#estimator;
    if (this.#lowestBudgetMs !== Infinity) {
      this.budgetMs = Math.min(this.#lowestBudgetMs, this.budgetMs * 2 ** (intervalMs / QUIET_MS));
    }
    this.#lowestBudgetMs = Infinity;
    if (this.state === "open") this.#waitedAt = now;
    this.#slowIntervals = latencyMs > this.budgetMs / 2 ? this.#slowIntervals + 1 : 0;
    // Halfway to the budget, on a logarithmic scale.
    const halfwayMs = Math.sqrt(latencyMs * this.budgetMs);
    this.#gain = Math.max(2, halfwayMs / latencyMs);
    // The latency may have stopped rising only because requests wait.
    const isHoldingBack = this.state === "rising" && waiting > 0 && this.#mayHaveQueue;
    if (this.state === "limited" && !this.#isLimitNeedless(waiting, now)) this.#adapt(waiting, now);
    else if (isRising || isHoldingBack) {
      this.state = "rising";
      const size = rate * Math.min(halfwayMs, Math.max(this.budgetMs * RISING_TARGET, latencyMs));
      this.size = size + Math.sqrt(size);
      this.#limitIfLate(waiting, now);
    } else {
      if (this.state !== "open") this.#open(now);
      this.size = Math.max(inFlightAtSend * this.#gain, this.size / 2);
    }
  }

  /**
   * An early estimate of the rate can be too low. If the demand fits after all, a smaller window would only leave
   * the store to other clients. The responses are counted, because a few fast reads can inflate the estimate.
   */
  #isLimitNeedless(waiting: number, now: number): boolean {
    if (this.#unconfirmed === undefined) return false;
    const { since, responses } = this.#unconfirmed;
    const { inFlight, rate } = this.#estimator;
    return inFlight + waiting < Math.min(rate, responses / (now - since)) * this.budgetMs * CUT;
  }

  /** Whether a cut could lower the latency. A smaller excess can be jitter. */
  get #mayHaveQueue(): boolean {
    return this.#estimator.latencyMs * CUT > this.#estimator.lowestMs;
  }

  /** A pause of the store makes only one interval slow. */
  get #isStrained(): boolean {
    return this.#slowIntervals > 1;
  }

  #open(now: number): void {
    this.state = "open";
    this.size = 0;
    this.#openedAt = now;
  }

  /** @param sentAt when the first of the unanswered requests was sent */
  #silence(sentAt: number, now: number): void {
    if (this.state === "silent") return;
    this.#isOwnSilence = this.state === "limited" || (this.#isStrained && this.#mayHaveQueue) ||
      sentAt - this.#silenceEndedAt < this.budgetMs;
    this.state = "silent";
    this.#waitedAt = now;
  }

  #limitIfLate(waiting: number, now: number): void {
    const { inFlight, rate } = this.#estimator;
    const isLate = inFlight + waiting > Math.max(rate * this.budgetMs, MIN_OVERLOAD_REQUESTS);
    if (isLate && this.#mayHaveQueue) this.#limit(now, { isConfirmed: false });
  }

  #limit(now: number, { isConfirmed }: { readonly isConfirmed: boolean }): void {
    const { rate, lowestMs, floorMs } = this.#estimator;
    // A store that has only responded with errors has no rate to derive a limit from.
    if (rate === 0) return this.#open(now);
    this.state = "limited";
    this.#unconfirmed = isConfirmed ? undefined : { since: now, responses: 0 };
    this.#baseMs = floorMs;
    this.size = Math.max(1, rate * this.#targetMs);
    this.#trial = { size: this.size, rate, latencyMs: lowestMs, failures: 0, cuts: 1 };
    this.#waitedAt = this.#cutAt = now;
  }

  /** The same for all clients with equal timeouts and no base, which is what makes their shares equal. */
  get #targetMs(): number {
    const baseMs = this.#baseMs;
    const marginMs = Math.max(Math.min(baseMs / 2, (this.budgetMs - baseMs) / 3), baseMs * NOISE);
    return Math.max(Math.min(this.budgetMs * TARGET, MAX_TARGET_MS), baseMs + marginMs);
  }

  #adapt(waiting: number, now: number): void {
    const { latencyMs, pendingMs, sentAt } = this.#estimator;
    // Fast reads say nothing about the writes that have not been answered.
    if (latencyMs <= this.#targetMs && pendingMs > this.#targetMs) return;
    this.#baseMs = Math.min(this.#baseMs, Math.max(latencyMs, pendingMs));
    // Only a request that was sent after the last cut shows its effect.
    if (sentAt < this.#cutAt) return;
    if (latencyMs > this.#targetMs) return this.#cut(now);
    // After a cut that has helped, test a lower base: the cause of the latency may have gone.
    if (this.#trial !== undefined) {
      this.#baseMs = Math.max(this.#estimator.floorMs, this.#baseMs * (1 - NOISE));
    }
    this.#trial = undefined;
    if (waiting > 0) this.#grow();
  }

  /**
   * Doubles per round trip to just below the target, and then adds a square root per round trip, which evens out
   * the shares.
   */
  #grow(): void {
    const { latencyMs, pendingMs, rate, intervalMs } = this.#estimator;
    const hasQueue = latencyMs > this.#baseMs * (1 + NOISE);
    const roundTrips = Math.min(1, intervalMs / Math.max(latencyMs, pendingMs));
    const goal = rate * this.#targetMs * (hasQueue ? CUT : 1) * Math.min(1, latencyMs / pendingMs);
    this.size = Math.max(
      this.size + Math.sqrt(this.size) * roundTrips,
      Math.min(goal, this.size * 2 ** roundTrips),
    );
  }

  #cut(now: number): void {
    const { latencyMs, lowestMs, rate } = this.#estimator;
    const trial = this.#trial ??= { size: this.size, rate, latencyMs: Infinity, failures: 0, cuts: 0 };
    // The cuts and increases of other clients can keep the latency just above the target for a while.
    const isTelling = latencyMs > SHARED_QUEUE * this.#targetMs || latencyMs < lowestMs * (1 + NOISE);
    const isUnchanged = Math.abs(latencyMs - trial.latencyMs) <= latencyMs * NOISE;
    trial.failures = isTelling && isUnchanged ? trial.failures + 1 : 0;
    trial.latencyMs = latencyMs;
    this.#cutAt = now;
    if (trial.failures < FAILED_CUTS && trial.cuts++ < MAX_CUTS) {
      this.size = Math.max(1, this.size * CUT * Math.max(this.#targetMs / latencyMs, 1 / SHARED_QUEUE));
      return;
    }
    // The latency is not this client's queue.
    this.#baseMs = latencyMs;
    this.size = Math.max(trial.size, trial.rate * latencyMs);
    this.#trial = undefined;
  }
}

const MIN_OPEN_SIZE = 32;
/** Requests per millisecond. */
const USUAL_RATE = 4;
const LOWEST_RATE = 0.05;
const STEADY_MARGIN = 1.5;
const DOUBLING_TIME = 0.04;
const RISING_TARGET = 0.6;
const TARGET = 0.2;
const MAX_TARGET_MS = 400;
const CUT = 0.75;
const SHARED_QUEUE = 2;
const FAILED_CUTS = 2;
const MAX_CUTS = 6;
const MAX_TIMEOUT_RATIO = 0.3;
const PROBES_PER_BUDGET = 4;
const QUIET_MS = 1_000;
