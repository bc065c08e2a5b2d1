// SPDX-License-Identifier: Apache-2.0
// Decides how many requests may be in flight to a store. The state and the size are computed anew from each
// interval's estimates. `docs/contributing/admission.md` gives the invariants and the reason for each constant.

import type { Clock } from "../../async/time/clock.ts";
import type { Backlog } from "./backlog.ts";
import { Budget } from "./budget.ts";
import { burstSendAt } from "./burst.ts";
import type { Estimator } from "./estimator.ts";
import type { Sample } from "./flow.ts";
import { FormerLoad } from "./former_load.ts";
import { Lag } from "./lag.ts";
import type { Permit } from "./lane_request.ts";
import { Limit, MAX_TARGET_MS } from "./limit.ts";
import { OtherLane } from "./other_lane.ts";
import { Plateau } from "./plateau.ts";
import { type Attempt, Silence } from "./silence.ts";
import { Stalls } from "./stalls.ts";
import { SteadyState } from "./steady_state.ts";
import {
  HEADROOM,
  isQueued,
  MAX_GROWTH,
  MEMORY_BUDGETS,
  MIN_OPEN_SIZE,
  MIN_OVERLOAD_REQUESTS,
  NOISE,
  WRITE_SHARE,
} from "./thresholds.ts";

/**
 * - `open`: the load is usual, or there is no sign of a queue. Only a sudden burst waits, and briefly.
 * - `queued`: the load is not usual, and the store has a queue. It may grow, but stays below the budget.
 * - `limited`: the demand does not fit into the budget. The store's queue is kept near the target.
 * - `silent`: requests time out and none is served. Only probes are sent, and the requests that it spares.
 */
export type WindowState = "open" | "queued" | "limited" | "silent";

export class Window {
  readonly budget: Budget = new Budget();
  readonly otherLane: OtherLane = new OtherLane();
  readonly stalls: Stalls = new Stalls(this.budget);
  /** In `open`, the size that responses have proven harmless. In `queued` and `limited`, the limit. */
  size = 0;
  /** When the process first read its sockets after a burst had begun to wait; `Infinity` until then. */
  polledAt = 0;
  /** When its own demand last exceeded the capacity. Two lanes could otherwise keep each other limited. */
  overloadedAt: number = -Infinity;
  readonly #estimator: Estimator;
  readonly #clock: Clock;
  readonly #isProcessBehind: () => boolean;
  readonly #silence = new Silence(this.budget);
  readonly #lag = new Lag();
  readonly #plateau = new Plateau();
  readonly #steady = new SteadyState();
  readonly #formerLoad = new FormerLoad();
  #hasQueue = false;
  #isLivelocked = false;
  #limit: Limit | undefined;
  /** The latency that a mistaken limit did not lower. The next limit adopts it instead of yielding to it again. */
  #testedMs = 0;
  /** When the demand last exceeded the capacity, and when there was last a sign of a queue. */
  #excessAt = -Infinity;
  #queueAt = -Infinity;
  /** When a request last timed out while enough were in flight to overload a store. */
  #timedOutAt = -Infinity;
  #openedAt = 0;
  /** When a limit was last lifted for a fixed number of callers. */
  #liftedAt = -Infinity;
  /** When the state was last confirmed, and when a request was last sent. */
  #confirmedAt = 0;
  #sentAt = 0;

  /** @param isProcessBehind see `LaneDeps` */
  constructor(estimator: Estimator, clock: Clock, isProcessBehind: () => boolean) {
    this.#estimator = estimator;
    this.#clock = clock;
    this.#isProcessBehind = isProcessBehind;
  }

  get state(): WindowState {
    if (this.#silence.flow !== undefined) return "silent";
    return this.#limit !== undefined ? "limited" : this.#hasQueue && !this.#isUsual() ? "queued" : "open";
  }

  /**
   * Returns when the next request may be sent, unless a response makes room earlier.
   * @param waitingSince since when requests have been waiting without interruption
   * @param timeLeftMs the time that the request's call has for this round trip
   */
  nextSendAt(attempt: Attempt, waitingSince: number, timeLeftMs: number): number {
    const { inFlight, respondedAt } = this.#estimator;
    const { state } = this;
    if (state === "silent") {
      return this.#isSpared(attempt)
        ? -Infinity
        : this.#sentAt + this.#silence.probeIntervalMs * WAITING_PROBE_DELAY;
    }
    const hasRoom = inFlight < this.size;
    if (state !== "open") return hasRoom ? -Infinity : Infinity;
    if ((hasRoom && waitingSince >= respondedAt) || this.#isUsual()) return -Infinity;
    const { latencyMs, floorMs } = this.#estimator;
    const { ms: budgetMs } = this.budget;
    const burstAt = burstSendAt(this.#estimator, {
      provenSize: this.size,
      openedAt: Math.max(this.#openedAt, this.polledAt),
      hasSteps: this.#isProcessBehind(),
      budgetMs,
      waitingSince,
      timeLeftMs,
    });
    // If the store is still slow after a silence, the whole backlog would cause the next one. It therefore waits for
    // responses as long as it has time for a whole attempt.
    const isRecovering = !hasRoom && waitingSince < this.#silence.endedAt + QUIET_MS &&
      isQueued(latencyMs, 2 * floorMs, budgetMs);
    if (!isRecovering || inFlight < MIN_OVERLOAD_REQUESTS || timeLeftMs <= attempt.timeoutMs) return burstAt;
    return Math.max(burstAt, waitingSince + timeLeftMs - attempt.timeoutMs);
  }

  /** Like `nextSendAt()`, for a window that is full of requests that may be waiting for a lock. */
  nextSendBesideLockWaitsAt(): number {
    const { respondedAt, latencyMs, rate } = this.#estimator;
    return Math.max(respondedAt + latencyMs, this.#sentAt + 1 / rate);
  }

  /** Whether a silent window sends a new request ahead of the waiters, which have less time left for a probe. */
  sendsAhead(attempt: Attempt, mayProbe: boolean, now: number): boolean {
    return this.#isSpared(attempt) || (mayProbe && now >= this.#sentAt + this.#silence.probeIntervalMs);
  }

  /** Records a new request, ahead of which `waiting` others wait in the client. */
  onRequest(waiting: number, now: number): void {
    const { latencyMs, inFlight } = this.#estimator;
    this.#plateau.onRequest(inFlight + waiting + 1, now);
    if (now - this.#sentAt > Math.max(this.budget.ms, QUIET_MS) * MEMORY_BUDGETS) this.#formerLoad.forget();
    if (this.state === "open" || waiting > 0) return;
    if ((this.#silence.flow ?? this.#estimator).inFlight >= MIN_OVERLOAD_REQUESTS) return;
    if (now - this.#confirmedAt <= QUIET_MS + Math.min(latencyMs, this.budget.ms)) return;
    this.#endLimit();
    this.#silence.flow = undefined;
    this.#hasQueue = false;
    this.size = 0;
  }

  /** Records that a request has left the client's queue, whether or not it was sent. */
  onWaited(now: number): void {
    // Only responses confirm a limit, which would otherwise be kept in place by the waiting that it causes.
    if (this.#limit === undefined) this.#confirmedAt = now;
  }

  onSent(attempt: Attempt, now: number): void {
    // A spared request that has no room is a probe.
    if (!this.#isSpared(attempt)) this.#sentAt = now;
    this.#silence.onSent(attempt);
  }

  /** Records any response, even an error of the store. Returns whether that ends a silence that no overload has caused. */
  onResponse(sample: Sample, now: number): boolean {
    if (!this.#silence.onResponse(sample, now)) return false;
    this.#openedAt = this.#excessAt = now;
    return this.#limit === undefined && this.#isUsual();
  }

  /** Lets a burst grow with each response, because all of its responses may arrive within one interval. */
  onServed({ flow, sentAt }: Sample, now: number): void {
    this.#lag.onServed(this.#estimator.inFlight);
    if (this.state !== "open") return;
    // A fast read proves nothing about the queue of the writes.
    const latencyMs = Math.max(now - sentAt, this.#estimator.latencyMs);
    const grown = Math.min(flow.lastLoad * MAX_GROWTH, flow.provenLoad * this.#allowedMs() / latencyMs);
    this.size = Math.max(this.size, grown);
  }

  /** Records a request that timed out and is not a straggler. */
  onTimeout(sample: Sample & Attempt, now: number): void {
    if (this.#estimator.inFlight >= MIN_OVERLOAD_REQUESTS) this.#timedOutAt = now;
    this.#testedMs = 0;
    this.#steady.interrupt();
    if (this.state !== "open") this.#formerLoad.onOverload(sample.timeoutMs, now);
    this.#plateau.interrupt(now);
    this.#limit?.onTimeout(sample.sentAt);
    this.stalls.onTimeout(sample, this.#estimator.respondedAt, now);
    if (this.state === "open" && this.#isUsual() && this.stalls.explain(sample, now)) {
      // The peaks of the stalls must not hide the queue of a later overload.
      return sample.flow.forgetPeaks();
    }
    // `#hasQueue` says nothing about a pause that follows it. In a silence, an earlier stall does not count.
    const isPaused = this.stalls.hasPaused && this.#mayStall();
    if (this.#hasQueue && !isPaused) this.#lag.onTimeout(this.#estimator.inFlight);
    // A silence outlasts its cause by a round trip, which a short hiccup on a distant link does not justify.
    const isHiccup = this.state === "open" &&
      sample.flow.waitedMs(now) < this.#estimator.distanceMs() * HICCUP_ROUND_TRIPS;
    if (isHiccup || !this.#silence.onTimeout(sample, this.#limit !== undefined, now)) return;
    this.#confirmedAt = now;
    const { latencyMs, floorMs } = this.#estimator;
    // A store that had a queue is overloaded and not frozen. A client that has joined that queue takes it for its base.
    const hadQueue = this.#hasQueue || latencyMs > floorMs + MAX_TARGET_MS;
    if (!hadQueue || this.#isUsual()) return;
    this.size = Math.max(1, this.#startLimit(now).size);
    this.#queueAt = now;
  }

  /** Whether a pause or an earlier stall explains the timeout of a request. */
  isStalled(request: Sample & Attempt, now: number): boolean {
    return this.#mayStall() && (this.stalls.hasPaused || this.stalls.explain(request, now));
  }

  /**
   * Records the response to the overdue request of `stalls`. The first stall shows itself as a silence, which it can end.
   * Returns the same as `onResponse()`.
   */
  onLateResponse(request: Permit, isServed: boolean, now: number): boolean {
    const mayBeStall = this.#mayStall() && (this.state === "silent" || this.stalls.explain(request, now));
    this.stalls.onLateResponse({ isServed, mayBeStall }, now);
    // A call that has outlasted the stall has time to wait for a probe.
    if (!mayBeStall || now < request.expiresAt) return false;
    // Behind a queue, the backlog of the silence would renew an overload.
    const wasOnlyPaused = this.stalls.hasPaused && !this.#hasQueue;
    return wasOnlyPaused && this.stalls.explain(request, now) && this.onResponse(request, now);
  }

  /** Adapts to new estimates. */
  onInterval(backlog: Backlog, now: number): void {
    const { state } = this;
    const { latencyMs, jitterMs, baseMs, load, rate, usualRate } = this.#estimator;
    this.#estimator.arrivals.onBacklog(backlog.pending, this.#estimator.intervalMs);
    if (this.#limit !== undefined) this.#estimator.arrivals.onLimited();
    this.#endUnusedLimit(backlog);
    this.#testedMs = Math.min(this.#testedMs, latencyMs + jitterMs);
    if (this.#limit?.onInterval(now) === true) {
      this.#testedMs = latencyMs;
      // The next interval has the new base, and decides on the state.
      this.size = this.#limit.trial.highestLoad;
      return this.#endLimit();
    }
    const isLivelocked = this.#isLivelocked = backlog.isLivelocked;
    if (isLivelocked) this.#queueAt = this.#excessAt = now;
    this.#recordLoad(backlog, now);
    // The base may be that of the fastest requests. However, TiKV's queue also has jitter.
    const noiseMs = this.#isCongested() ? 0 : Math.min(jitterMs, baseMs);
    const hasTrouble = this.#limit !== undefined || now - this.#timedOutAt < this.budget.ms * MEMORY_BUDGETS;
    const isConclusive = hasTrouble || !this.#estimator.mayBeNoise(this.budget.ms);
    this.#hasQueue = isConclusive && isQueued(latencyMs - noiseMs, baseMs, this.budget.ms);
    const isSteady = this.#steady.matches(backlog.pending, latencyMs);
    const keepsUp = isSteady || !this.#hasQueue;
    this.#lag.observe(this.#estimator, { keepsUp, pending: backlog.pending }, this.budget.ms, now);
    // A large burst is limited as soon as it doubles the latency, before it has filled the whole budget.
    if (this.#hasQueue || latencyMs > 2 * baseMs) this.#queueAt = now;
    if (backlog.hasRejected || this.#estimator.isSaturated || this.#limit?.trial.isEffective === true) {
      this.#plateau.interrupt(now);
    }
    // The rest of a job may fit into a whole budget, but no longer has that much time.
    const isLate = backlog.isLate && this.#limit !== undefined && this.#hasQueue;
    if (isLate && !isSteady) this.#excessAt = now;
    const isBounded = this.#liftsLimit(backlog, now) || (!isLate && this.#isBounded(backlog, now));
    if (!isSteady && !isBounded) this.#detectExcess(backlog, now);
    this.#estimator.settleBase(state === "open" && !this.#hasQueue);
    if (!isBounded && this.#needsLimit(backlog, now)) {
      const limit = this.#startLimit(now);
      limit.drainIfDue(backlog, now, this.#clock.wallNow());
      this.size = limit.size;
      if (backlog.demand >= 1) this.#confirmedAt = now;
      return;
    }
    if (this.#limit !== undefined && !this.#hasQueue) this.#testedMs = latencyMs;
    this.#endLimit();
    // A burst that waits in the client has not reached the store.
    const isAllSent = isSteady || backlog.pending <= this.#estimator.inFlight;
    if (keepsUp && isAllSent && !backlog.isShedding) {
      this.#estimator.arrivals.onSustained(this.#estimator.intervalMs);
    }
    if (state !== "open") this.#openedAt = now;
    if (state !== "silent") this.#confirmedAt = now;
    const grown = Math.min(rate * this.#allowedMs(), Math.max(load * MAX_GROWTH, MIN_OPEN_SIZE));
    this.size = Math.max(
      grown,
      isBounded ? (backlog.pending - backlog.cleanup) * NOISE : 0,
      this.#isCongested() ? 0 : usualRate * this.#allowedMs(),
      MIN_OVERLOAD_REQUESTS,
    );
  }

  /**
   * The latency if this many requests were sent behind the queue of other clients. It is `Infinity` if no limit has found
   * such a queue, or if they would not fit into the budget.
   */
  liftedMs(pending: number, now: number): number {
    return this.#isBehindOthers(now) && this.#fits(pending) ? this.#estimator.latencyAt(pending) : Infinity;
  }

  #recordLoad({ pending, roundTrips, isShedding }: Backlog, now: number): void {
    if (this.#limit !== undefined || isShedding) {
      this.#formerLoad.onOverload(this.#estimator.intervalMs, now);
      return this.#steady.interrupt();
    }
    // A shorter period would end before the transactions of an overload begin to fail.
    const periodMs = Math.max(this.budget.ms * roundTrips, QUIET_MS);
    const halves = this.#steady.observe(this.#estimator, pending, periodMs);
    if (halves !== undefined) this.#formerLoad.observe(...halves, periodMs, now);
  }

  /** Under a limit, fixed callers that would all have time without it only lose their share to other clients. */
  #liftsLimit({ hasFixedCallers, hasRejected, pending, cleanup }: Backlog, now: number): boolean {
    if (!hasFixedCallers || !this.#fits(pending)) return false;
    const isHolding = this.#limit !== undefined && pending - cleanup > this.#estimator.inFlight;
    // Rejections are also what keeps the number of calls fixed in a mild overload.
    if (isHolding && (!hasRejected || this.#isBehindOthers(now))) this.#liftedAt = now;
    return this.#isLifted(now);
  }

  #fits(pending: number): boolean {
    return this.#estimator.latencyAt(pending) * NOISE < this.budget.ms;
  }

  #isBehindOthers(now: number): boolean {
    return this.#isLifted(now) || (this.#limit?.hasAdopted === true && this.#hasQueue);
  }

  /** The rate shows the share of the store that the callers get only after they have all been sent and served. */
  #isLifted(now: number): boolean {
    return now - this.#liftedAt < LIFTED_BUDGETS * this.budget.ms;
  }

  /** A limit that outlasted its overload would take the next rise in latency for more of the same. */
  #endUnusedLimit({ pending, demand }: Backlog): void {
    const { inFlight, arrivals } = this.#estimator;
    if (this.#limit === undefined || pending > inFlight || inFlight + demand >= this.size) return;
    this.#endLimit();
    arrivals.endSurge();
  }

  /** A backlog that has stopped growing needs no reserve, and is admitted unless it clearly exceeds the capacity. */
  #isBounded({ pending, roundTrips, isShedding }: Backlog, now: number): boolean {
    if (isShedding || !this.#plateau.isReached(this.budget.ms * roundTrips, now)) return false;
    // Behind the queue of other clients, the rate of the first requests shows only how few they were.
    return pending <= this.#capacity() / WRITE_SHARE ||
      (this.#hasQueue && this.#estimator.latencyAt(pending) < this.budget.ms);
  }

  /** The demand of one lane fits only because the other yields, so the two are limited together. */
  #detectExcess(backlog: Backlog, now: number): void {
    if (this.#isExcessive(backlog)) this.overloadedAt = this.#excessAt = now;
    if (this.otherLane.isOverloaded) this.#queueAt = this.#excessAt = now;
  }

  /** A client that left an effective limit early would take the shares of those that keep theirs. */
  #isExcessive({ demand, isShedding }: Backlog): boolean {
    const total = this.#estimator.inFlight + demand;
    if (this.#limit?.trial.isEffective !== true) return total > this.#capacity();
    return (isShedding && demand >= 1) || total > this.#capacity() * EXIT_RATIO;
  }

  #needsLimit({ isShedding }: Backlog, now: number): boolean {
    const { latencyMs, sentAt } = this.#estimator;
    const isExcessive = this.#excessAt === now;
    if (this.#limit === undefined) return isExcessive && this.#queueAt === now && !this.#isUsual();
    // TiKV's rate can triple for an interval. Lifting the limit then would send the whole backlog.
    const wasExcessive = now - this.#excessAt <= this.budget.ms;
    if (this.#limit.trial.isEffective) return wasExcessive;
    // The limit may be a mistake, so it also ends once the base has explained the latency for a round trip.
    return (isShedding ? wasExcessive : isExcessive) && sentAt < this.#queueAt + latencyMs;
  }

  #startLimit(now: number): Limit {
    this.#estimator.limitedAt = Math.min(this.#estimator.limitedAt, now);
    return this.#limit ??= new Limit(
      {
        estimator: this.#estimator,
        budget: this.budget,
        otherLane: this.otherLane,
        formerLoad: this.#formerLoad,
      },
      now,
      this.#testedMs,
    );
  }

  #endLimit(): void {
    this.#estimator.limitedAt = Infinity;
    this.#limit = undefined;
  }

  /** Whether a request has room beside the silent flow. */
  #isSpared(attempt: Attempt): boolean {
    const { flow } = this.#silence;
    if (flow === undefined || !this.#silence.spares(attempt)) return false;
    if (this.#limit === undefined) return true;
    return this.#estimator.inFlight - (attempt.flow === flow ? 0 : flow.inFlight) < this.size;
  }

  /** A load that the store has sustained is not held back, because a rise in latency then has another cause. */
  #isUsual(): boolean {
    return !this.#isLivelocked && !this.#lag.isFallingBehind && !this.#estimator.arrivals.isSurge;
  }

  /** Whether timeouts can be those of a stall. Otherwise, this client's load or its limit may explain what follows. */
  #mayStall(): boolean {
    return this.#limit === undefined && this.#isUsual();
  }

  /**
   * Whether there is evidence of a queue beyond a high latency. The usual rate then no longer counts, because TiKV's
   * batches of responses inflate it.
   */
  #isCongested(): boolean {
    return this.#lag.isFallingBehind || this.#estimator.isSaturated;
  }

  /** The requests that the store can serve within the budget. */
  #capacity(): number {
    const { latencyMs, baseMs, rate } = this.#estimator;
    const { ms: budgetMs } = this.budget;
    // Only the latency above the base grows with the load, so a larger load would have a higher rate.
    const scaledMs = budgetMs > baseMs
      ? latencyMs * (budgetMs - baseMs) / Math.max(0, latencyMs - baseMs)
      : 0;
    const ms = Math.min(Math.max(scaledMs, budgetMs), budgetMs * HEADROOM);
    return Math.max(Math.max(this.#limit?.rate ?? 0, rate) * ms, MIN_OVERLOAD_REQUESTS);
  }

  /** The latency that a window allows before it is limited. A queue approaches the budget in steps. */
  #allowedMs(): number {
    const { latencyMs, baseMs } = this.#estimator;
    const reserveMs = this.#hasQueue ? Math.max(0, this.budget.ms - latencyMs) * RESERVE : 0;
    return Math.max(this.budget.ms - reserveMs, baseMs * HEADROOM);
  }
}

const RESERVE = 0.45;
const EXIT_RATIO = 0.55;
const LIFTED_BUDGETS = 2;
const HICCUP_ROUND_TRIPS = 4;
const WAITING_PROBE_DELAY = 1.5;
const QUIET_MS = 1_000;
