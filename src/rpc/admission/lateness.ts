// SPDX-License-Identifier: Apache-2.0
// How much time a request must have left to be worth sending. See `docs/contributing/admission.md`.

import type { Operation } from "../../async/operation/operation.ts";
import { attemptSendAt } from "./burst.ts";
import type { Estimator } from "./estimator.ts";
import type { Flow } from "./flow.ts";
import { type AdmissionRequest, type WaitingRequest } from "./lane_request.ts";
import type { AdmissionQueue } from "./queue.ts";
import { isShort } from "./short_calls.ts";
import { HEADROOM, isQueued, isSlowToMeasure, MIN_OPEN_SIZE, MIN_OVERLOAD_REQUESTS } from "./thresholds.ts";
import type { TransactionProfile } from "./transaction_profile.ts";
import { rankOf, RANKS, type Waiter } from "./waiter.ts";
import type { Window } from "./window.ts";

type QueueState = Pick<AdmissionQueue<Waiter>, "isShedding" | "finiteBacklog" | "started">;

export class Lateness {
  readonly #estimator: Estimator;
  readonly #window: Window;
  readonly #transactions: TransactionProfile;

  constructor(estimator: Estimator, window: Window, transactions: TransactionProfile) {
    this.#estimator = estimator;
    this.#window = window;
    this.#transactions = transactions;
  }

  /** The time that a write should have left, because it would be undetermined if it timed out. */
  get writeMs(): number {
    const { state, budget } = this.#window;
    if (state === "open") return 0;
    const { expectedMs, scaledMs, leastMs, latencyMs, baseMs, floorMs, inFlight } = this.#estimator;
    if (state === "silent") return leastMs;
    if (state === "queued") return inFlight < MIN_OVERLOAD_REQUESTS ? 0 : Math.max(scaledMs, leastMs);
    // At the floor, the rate shows only how much was sent.
    const loadMs = isQueued(latencyMs, floorMs, budget.ms) ? expectedMs : scaledMs;
    // The other estimates fall as this client's requests drain, but the queue of other clients may stay.
    return baseMs + (Math.max(latencyMs, loadMs, baseMs) - baseMs) * WRITE_MARGIN;
  }

  /** Whether a new write must wait, even if the window has room. */
  holdsWrite(flow: Flow, leftMs: number): boolean {
    return leftMs < this.writeMs || this.#hasTooManyWrites(flow, leftMs);
  }

  /**
   * When a request of a surge may be sent, unless a response makes room earlier. A window risks timeouts so that no call
   * fails by waiting, which is needless while the call has time for all of its attempts.
   * @param expiresAt the earliest deadline of this request and of those that wait behind it
   */
  attemptAt(request: AdmissionRequest, flow: Flow, expiresAt: number): number {
    const { arrivals, distanceMs } = this.#estimator;
    if (flow.inFlight < MIN_OPEN_SIZE || flow.hasLockWaits || !arrivals.isSurge) return -Infinity;
    const { command, operation, attemptTimeoutMs, priority } = request;
    // The prewrite of a pessimistic transaction waits too, or all that have got their locks would overrun the store.
    if (this.#window.state === "silent" || command.cost.endsLocks || rankOf(priority) === RANKS.high) {
      return -Infinity;
    }
    // Any number of requests can follow the read of a transaction.
    if (flow.isRead && operation.existingWork?.isTransaction === true) return -Infinity;
    if (isSlowToMeasure(flow.lightMs, attemptTimeoutMs)) return -Infinity;
    const attempts = HEADROOM + laterRoundTrips(operation, this.#transactions.roundTrips());
    return Math.min(
      attemptSendAt(flow, attemptTimeoutMs, distanceMs()),
      expiresAt - attemptTimeoutMs * attempts,
    );
  }

  /** The time that a transaction should have left when it sends its first request. */
  transactionMs(timeoutMs: number): number {
    if (this.#window.state !== "limited") return 0;
    const transactions = this.#transactions;
    // About half of the time elsewhere precedes the first request.
    return this.writeMs * transactions.weightedRoundTrips(timeoutMs) + transactions.elsewhereMs / 2;
  }

  /**
   * A waiter with less time left is rejected.
   * @param alternatives how many other calls wait, and could use its place
   */
  neededMs(waiter: WaitingRequest, alternatives: number, queue: QueueState): number {
    // A futile waiter that stayed held would block those behind it until they were as late, and no call would succeed.
    const futileMs = this.#window.state === "limited" ? this.#futileMs(waiter, queue.isShedding) : 0;
    return Math.max(Math.min(futileMs, waiter.timeoutMs), this.#remainingMs(waiter, alternatives, queue));
  }

  /** The time that a waiter's call will take, with the margin that the queue can afford. */
  #remainingMs(
    waiter: WaitingRequest,
    alternatives: number,
    queue: QueueState,
  ): number {
    const { isShedding } = queue;
    const isBacklogFinite = isShort(waiter, queue.finiteBacklog);
    // With nothing in flight, no response could correct the estimates.
    if (this.#estimator.inFlight === 0) return 0;
    const roundTrips = isBacklogFinite
      ? 1
      : this.#transactions.roundTrips(waiter.request.operation.work.timeoutMs);
    const meanRoundTrips = Math.min(roundTrips, this.#transactions.meanRoundTrips);
    // An estimate can exceed the timeout of an attempt, but no request does.
    const attempts = waiter.flow.writesData ? 1 : roundTrips;
    const ms = Math.min(this.#estimateMs(waiter), waiter.timeoutMs * attempts);
    if (this.#window.state !== "limited") return ms;
    // While all waiters can be served, rejecting a read makes room for no other call.
    if (!isShedding && !waiter.flow.writesData) return Math.min(ms, this.#likelyMs(waiter, meanRoundTrips));
    const likelyMs = this.#likelyMs(waiter, roundTrips);
    if (isBacklogFinite && mayWaitForMargin(waiter)) return Math.min(ms, likelyMs);
    // A margin costs nothing only while other calls keep the store busy. Beyond that, it would reject a whole burst.
    const marginMs = alternatives / this.#estimator.rate;
    // So much started work is the result of a burst, and rejecting its writes would waste all of its reads.
    const endsBurst = waiter.writesData && waiter.progress === "here" && queue.started > MIN_OPEN_SIZE;
    if (!endsBurst && (!isShedding || !isBacklogFinite)) return Math.min(ms, likelyMs + marginMs);
    // The latest latency is that of the burst's first requests, and each call that it rejects is one fewer served.
    // However, the waiter with the least time goes first, so even a single read needs more than the base.
    const isSingleRead = waiter.flow.isRead && !waiter.request.operation.work.isTransaction;
    return Math.min(isSingleRead ? waiter.timeoutMs : ms, likelyMs + marginMs, likelyMs * WRITE_MARGIN);
  }

  /**
   * When a `queued` window must send a waiter without room. If the store's queue is that of other clients, waiting does
   * not lower the latency.
   * @param waiting the number of waiters. Many of them would be an overload of their own.
   */
  lastChanceAt({ expiresAt, request }: WaitingRequest, waiting: number): number {
    const { state, size } = this.#window;
    const { inFlight, latencyMs } = this.#estimator;
    if (state !== "queued" || inFlight + waiting > size * OVERSHOOT) return Infinity;
    const total = this.#transactions.roundTrips(request.operation.work.timeoutMs);
    const roundTrips = 1 + laterRoundTrips(request.operation, total);
    return expiresAt - latencyMs * OVERSHOOT * roundTrips;
  }

  /** Whether a call would time out, and delay others that would not. It is held at first, because the latency may fall. */
  isFutile(waiter: WaitingRequest, isShedding: boolean, now: number): boolean {
    const leftMs = waiter.expiresAt - now;
    return (waiter.writesData && this.#hasTooManyWrites(waiter.flow, leftMs)) ||
      leftMs < this.#futileMs(waiter, isShedding);
  }

  /**
   * Whether a write must wait until fewer requests are in flight. A `queued` window and a finite backlog reject it only
   * if it is late without a margin, but an estimate that is slightly too low would make it undetermined. The margin
   * shrinks with the requests in flight, so holding it does not leave the store idle.
   * @param alternatives see `neededMs()`
   */
  lacksMargin(
    waiter: WaitingRequest,
    alternatives: number,
    { finiteBacklog }: QueueState,
    now: number,
  ): boolean {
    const isBacklogFinite = isShort(waiter, finiteBacklog);
    const { startedAt, expiresAt } = waiter;
    const { state, budget } = this.#window;
    if ((state !== "queued" && !isBacklogFinite) || !mayWaitForMargin(waiter)) return false;
    const { inFlight, baseMs, scaledMs } = this.#estimator;
    if (inFlight < MIN_OVERLOAD_REQUESTS || expiresAt - startedAt < budget.ms) return false;
    const margin = Math.min(WRITE_MARGIN, 1 + alternatives / (inFlight + 1));
    const neededMs = state === "queued"
      ? baseMs + (scaledMs - baseMs) * margin
      : Math.max(baseMs, this.#likelyMs(waiter, 1)) * margin;
    return expiresAt - now < neededMs;
  }

  /** A call with less than the budget is sent, because holding it would only block the queue. */
  #futileMs(
    { flow, progress, startedAt, expiresAt }: WaitingRequest,
    isShedding: boolean,
  ): number {
    const { inFlight, latencyMs, leastMs, baseMs } = this.#estimator;
    const { state, budget } = this.#window;
    if (state === "silent" || inFlight === 0 || expiresAt - startedAt + 1 < Math.max(baseMs, budget.ms)) {
      return 0;
    }
    // Started work is at the head of the queue, so it is held only if it would be undetermined.
    if (progress === "here") return state === "limited" && flow.writesData ? leastMs : 0;
    return state === "limited" || isShedding
      ? Math.min(Math.max(leastMs, baseMs), latencyMs, flow.typicalMs)
      : 0;
  }

  /**
   * The lane's rate holds only for the mix of requests that was measured. A burst of transactions replaces its reads
   * with writes, which TiKV serves much more slowly, so only the writes' own rate shows how many fit.
   */
  #hasTooManyWrites({ inFlight, share, ownRate }: Flow, leftMs: number): boolean {
    const { state, budget } = this.#window;
    if (state === "open" || state === "silent") return false;
    const { floorMs, isSaturated } = this.#estimator;
    if (state === "queued" && !isSaturated && isSlowToMeasure(floorMs, budget.ms)) return false;
    // Without a limit, a small change is more likely to be the peak of a varying latency.
    const hasMixChanged = inFlight > this.#estimator.inFlight * share * (state === "limited" ? 1 : HEADROOM);
    return hasMixChanged &&
      inFlight >= Math.max(MIN_OPEN_SIZE, ownRate * Math.min(leftMs / WRITE_MARGIN, budget.ms));
  }

  /** The time that a call needs under a limit, without a margin. */
  #likelyMs({ flow, request }: WaitingRequest, roundTrips: number): number {
    const { expectedMs, scaledMs, baseMs, inFlight, rate, usualRate } = this.#estimator;
    // The lane's rate may still include reads that have ended.
    if (flow.writesData) return Math.max(expectedMs, (flow.inFlight + 1) / Math.max(flow.ownRate, usualRate));
    const laterMs = Math.max(baseMs, Math.min(inFlight, this.#window.size) / rate);
    return scaledMs + laterMs * laterRoundTrips(request.operation, roundTrips);
  }

  #estimateMs({ request: { command, operation }, rank, progress }: WaitingRequest): number {
    const { state } = this.#window;
    const { baseMs, scaledMs, leastMs } = this.#estimator;
    if (rank === RANKS.high) return state === "limited" ? leastMs : 0;
    if (state !== "limited") {
      return command.cost.writesData ? this.writeMs : state === "queued" ? scaledMs : 0;
    }
    if (operation.work.isTransaction && progress === "none") {
      return this.transactionMs(operation.work.timeoutMs);
    }
    if (command.isWrite) return this.writeMs;
    // Started work goes by its deadline. If there is too much of it, each read would be sent just too late.
    return progress === "here" ? Math.max(baseMs, leastMs) : baseMs;
  }
}

/** A write that ends locks or has a high priority would also hold back every rank behind it. */
function mayWaitForMargin({ writesData, rank }: WaitingRequest): boolean {
  return writesData && rank > RANKS.high;
}

/** The round trips that follow a request, if its transaction has `total` of them. */
function laterRoundTrips({ existingWork: work }: Operation, total: number): number {
  return work?.isTransaction === true ? Math.max(0, total - work.roundTrips) : 0;
}

/** A write should have this many times the expected queueing delay left. */
const WRITE_MARGIN = 1.3;
/** A `queued` window may exceed its size by this factor, which can raise the latency as much. */
const OVERSHOOT = 1.5;
