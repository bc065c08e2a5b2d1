// SPDX-License-Identifier: Apache-2.0
// Detects a fixed number of callers whose calls all have time if they are served in order. While the newest call goes
// first, the same few callers take every turn, so the rejections of the others would never end. See
// `docs/contributing/admission.md`.

import { OrderBackoff } from "./order_backoff.ts";
import { HEADROOM, NOISE } from "./thresholds.ts";
import { RANKS, type Waiter } from "./waiter.ts";

export interface FixedCallersDeps {
  /** The pending calls of the whole client. */
  readonly callers: () => number;
  readonly backlog: (now: number) => CallersBacklog;
}

export interface CallersBacklog {
  /** The requests that are pending in all lanes. */
  readonly pending: number;
  /** The highest `Lane.inOrderMs()`. */
  readonly inOrderMs: number;
  /** Whether every busy lane is predictable; see `Lane`. */
  readonly isPredictable: boolean;
}

export class FixedCallers {
  readonly #deps: FixedCallersDeps;
  /** The calls that have started since then are served in order. */
  #inOrderSince = Infinity;
  /** Calls that end together leave a gap until they are replaced, so a period keeps its highest number. */
  #period = { startedAt: 0, callers: 0, previousCallers: 0, timeoutMs: Infinity };
  /** The number of callers that the latest periods have had in common, and how many periods those are. */
  #level = { callers: 0, periods: 0 };
  /** A moving mean of `inOrderMs` as a part of the timeout. */
  #usedTime = 1;
  /** The latest consecutive periods with a predictable `inOrderMs` within the timeout, even if nothing waited. */
  #fittingPeriods = 0;
  /** The number of callers that the latest periods in order have not exceeded by more than noise, and how many those are. */
  #ordered = { callers: 0, periods: 0 };
  /** How many of the calls that are served in order have run out of time, within about a timeout. */
  #lateCalls = 0;
  /** Whether the current order has had the full reserve at any time. */
  #hadFullReserve = false;
  /** The first counts all mistakes. Callers that barely fit must not delay an order with the full reserve, which has its own. */
  readonly #backoff = new OrderBackoff();
  readonly #fullReserveBackoff = new OrderBackoff();

  constructor(deps: FixedCallersDeps) {
    this.#deps = deps;
  }

  /** Whether the order has lasted with time to spare, and without the growth that it causes in an overload. */
  get isConfirmed(): boolean {
    return this.#ordered.periods > LEVEL_PERIODS;
  }

  /**
   * Records a new waiter, and returns the start time by which a shedding queue orders it, the latest first. The calls
   * that are served in order go before all earlier ones, which may have too little time left to be sent safely.
   */
  onWait({ rank, startedAt, expiresAt, orderAt }: Waiter, now: number): number {
    if (rank > RANKS.endsLocks) {
      const period = this.#period;
      period.callers = Math.max(period.callers, this.#deps.callers());
      period.timeoutMs = Math.min(period.timeoutMs, expiresAt - startedAt);
      if (now - period.startedAt >= period.timeoutMs / PERIODS_PER_TIMEOUT) this.#endPeriod(now);
    }
    const laterMs = orderAt - this.#inOrderSince;
    return laterMs < 0 ? orderAt : this.#inOrderSince - laterMs * ORDER_SCALE;
  }

  /** Records a call that was rejected, timed out or was aborted. */
  onLateCall(startedAt: number): void {
    if (startedAt >= this.#inOrderSince) this.#lateCalls++;
  }

  /** The memory limit keeps the number of calls fixed in any overload. */
  onEvicted(): void {
    this.#level.periods = 0;
  }

  /** Whether a mistaken order has only postponed the rejections of a queue that had its last one at `rejectedAt`. */
  hasPostponed(rejectedAt: number, now: number): boolean {
    return this.#backoff.hasMistakeAfter(rejectedAt, now);
  }

  #endPeriod(now: number): void {
    const { startedAt, callers, previousCallers, timeoutMs } = this.#period;
    const { callers: level, periods } = this.#level;
    const { pending, inOrderMs, isPredictable } = this.#deps.backlog(now);
    const wasInOrder = this.#inOrderSince < Infinity;
    // Calls that are pending for other reasons, such as a long callback, must not widen the tolerances.
    const size = Math.min(pending, level);
    const noise = Math.sqrt(size) * DEVIATIONS;
    // Callers that pause after a failure return once their calls succeed.
    const tolerance = wasInOrder ? Math.max(noise, size * (NOISE - 1)) : noise;
    const hasFallen = callers < level - tolerance || now - startedAt >= timeoutMs;
    const isSame = !hasFallen && callers <= level + tolerance;
    this.#level = isSame ? { callers: level, periods: periods + 1 } : { callers, periods: 1 };
    const usedTime = Math.min(NOISE, inOrderMs / timeoutMs);
    if (inOrderMs > 0) this.#usedTime += (usedTime - this.#usedTime) / LEVEL_PERIODS;
    this.#fittingPeriods = isPredictable && usedTime < 1 ? this.#fittingPeriods + 1 : 0;
    // Callers that only just fit would otherwise be rejected for as long as they run.
    const hasKeptFitting = this.#fittingPeriods >= LEVEL_PERIODS && this.#usedTime * Math.sqrt(NOISE) < 1;
    const hasFullReserve = this.#usedTime * HEADROOM < 1;
    const hasReserve = this.#usedTime * NOISE < 1;
    const fits = hasKeptFitting || (wasInOrder ? hasReserve : hasFullReserve);
    const haveTime = this.#level.periods >= LEVEL_PERIODS && fits && this.#lateCalls <= noise;
    // The backlog of an overload that has been taken for a pool grows more slowly than that of a new spike.
    const isSpike = callers > previousCallers + tolerance;
    if (wasInOrder && !haveTime && !hasFallen) {
      this.#backoff.onMistake(timeoutMs, isSpike, now);
      if (this.#hadFullReserve) this.#fullReserveBackoff.onMistake(timeoutMs, isSpike, now);
    }
    const backoff = hasFullReserve ? this.#fullReserveBackoff : this.#backoff;
    const isInOrder = haveTime && (wasInOrder || backoff.hasEnded(timeoutMs, now));
    this.#hadFullReserve = isInOrder && (this.#hadFullReserve || hasFullReserve);
    this.#inOrderSince = isInOrder ? Math.min(this.#inOrderSince, now) : Infinity;
    // A confirmation can lift a limit, so a wrong one would take the shares of other clients.
    if (isInOrder && hasReserve && callers <= this.#ordered.callers + noise) this.#ordered.periods++;
    else this.#ordered = { callers: isInOrder ? callers : this.#level.callers, periods: 0 };
    this.#lateCalls *= isInOrder ? 1 - 1 / PERIODS_PER_TIMEOUT : 0;
    this.#period = { startedAt: now, callers: 0, previousCallers: callers, timeoutMs: Infinity };
  }
}

const PERIODS_PER_TIMEOUT = 8;
const LEVEL_PERIODS = 4;
/** Standard deviations of the number of calls that random arrivals leave pending. */
const DEVIATIONS = 1 / 4;
/** Keeps the reversed start times close together. */
const ORDER_SCALE = 0.001;
