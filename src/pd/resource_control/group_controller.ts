// SPDX-License-Identifier: Apache-2.0
// The client-side token bucket of one resource group. PD grants request units (RUs), and requests consume
// them or wait for them.

import type { Clock, Timer } from "../../async/time/clock.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { TikvError } from "../../errors.ts";
import type { PdResourceGroup } from "../api/resource_groups.ts";
import { type Consumption, zeroConsumption } from "./request_units.ts";

export interface TokenGrant {
  readonly units: number;
  /** The period over which the tokens become available; 0 is immediately. */
  readonly trickleMs: number;
  readonly isUnlimited: boolean;
}

export interface TokenRequest {
  /** RUs needed for the next period. */
  readonly units: number;
  /** Consumption since the last acknowledged report. */
  readonly usage: Consumption;
}

interface TokenWaiter {
  readonly units: number;
  readonly admit: () => void;
  readonly cancel: (error: unknown) => void;
}

export interface GroupControllerOptions {
  readonly clock: Clock;
  readonly onLow: () => void;
}

/**
 * The resource controller of one group, a token bucket. A request is admitted while the balance is positive,
 * and may overdraw it.
 */
export class GroupController {
  readonly #options: GroupControllerOptions;
  #group: PdResourceGroup;
  #isUnlimited: boolean;
  #tokens: number;
  #fillRatePerMs = 0;
  #filledAt: number;
  /** The balance below which more tokens are requested. */
  #lowThreshold: number;
  /** The end of the current trickle; 0 if there is none. */
  #trickleUntil = 0;
  readonly #waiters: TokenWaiter[] = [];
  #timer: Timer | undefined;
  readonly #consumption = zeroConsumption();
  #reported = zeroConsumption();
  #reportedAt = -Infinity;
  /** When consumption was last reported. */
  #lastActiveAt: number;
  /**
   * The moving average of RUs per millisecond. The next two fields are the total RUs and the time at the last
   * sample.
   */
  #avgRuPerMs = 0;
  #sampledUnits = 0;
  #sampledAt: number;
  /**
   * The total cost of completed requests. `#storeCounters` holds, per store, the share already accounted for
   * there.
   */
  readonly #globalCounter = zeroConsumption();
  readonly #storeCounters = new Map<bigint, Consumption>();

  constructor(group: PdResourceGroup, options: GroupControllerOptions) {
    this.#options = options;
    this.#group = group;
    const now = options.clock.now();
    this.#filledAt = now;
    this.#lastActiveAt = now;
    this.#sampledAt = now;
    this.#isUnlimited = typeof group.burst === "string";
    // Start with one second of the group's fill rate, until PD's first grant.
    this.#tokens = group.unitsPerSecond;
    this.#lowThreshold = group.unitsPerSecond * INITIAL_LOW_RATIO;
  }

  get group(): PdResourceGroup {
    return this.#group;
  }

  set group(group: PdResourceGroup) {
    this.#group = group;
  }

  /** Whether requests are being throttled, or soon will be. */
  get isLow(): boolean {
    if (this.#isUnlimited) return false;
    if (this.#options.clock.now() < this.#trickleUntil - TRICKLE_RESERVE_MS) return false;
    return this.#waiters.length > 0 || this.#refill() < this.#lowThreshold;
  }

  /** Whether the bucket has been unused long enough to be dropped. */
  isIdle(now: number): boolean {
    return this.#waiters.length === 0 && this.#unreportedUnits() < MIN_UNITS &&
      now - this.#lastActiveAt > IDLE_MS;
  }

  /** Acquires tokens for a request. Returns a promise only if the request must wait. */
  acquire(cost: Consumption, operation: Operation): Promise<void> | undefined {
    const units = unitsOf(cost);
    addConsumption(this.#consumption, cost);
    if (this.#isUnlimited) return undefined;
    if (this.#waiters.length === 0 && this.#refill() > 0) {
      this.#consume(units);
      return undefined;
    }
    return this.#wait(cost, units, operation);
  }

  /** Consumes tokens without waiting, for completed work or requests that must not be throttled. */
  charge(cost: Consumption): void {
    addConsumption(this.#consumption, cost);
    if (!this.#isUnlimited) this.#consume(unitsOf(cost));
  }

  /**
   * Returns the group's consumption at other stores since the last request to this one. A store measures only
   * local usage, and uses this penalty to deprioritize heavy groups (`onRequestWaitImpl()` of PD's Go
   * client).
   */
  penalty(storeId: bigint): Consumption | undefined {
    const storeCounter = this.#storeCounters.get(storeId);
    this.#storeCounters.set(storeId, { ...this.#globalCounter });
    if (storeCounter === undefined) return undefined;
    const penalty = { ...this.#globalCounter };
    addConsumption(penalty, storeCounter, -1);
    return unitsOf(penalty) > 0 ? penalty : undefined;
  }

  /** Records the total cost of a request that a store has served. */
  onResponse(storeId: bigint, cost: Consumption): void {
    addConsumption(this.#globalCounter, cost);
    const storeCounter = this.#storeCounters.get(storeId);
    if (storeCounter !== undefined) addConsumption(storeCounter, cost);
  }

  /** Refunds the tokens of a request that was not executed. */
  refund(cost: Consumption): void {
    addConsumption(this.#consumption, cost, -1);
    if (!this.#isUnlimited) this.#tokens += unitsOf(cost);
  }

  /** Returns the next token request; undefined if none is needed yet. */
  nextRequest(now: number): TokenRequest | undefined {
    this.#sampleRate(now);
    const unreportedUnits = this.#unreportedUnits();
    const elapsedMs = now - this.#reportedAt;
    const shouldReport = elapsedMs >= PERIOD_MS * MAX_PERIODS ||
      (elapsedMs >= PERIOD_MS && unreportedUnits >= REPORT_THRESHOLD_UNITS);
    if (!this.isLow && !shouldReport) return undefined;
    const usage = zeroConsumption();
    // PD's counters cannot decrease, so a refund after a report is offset against later consumption.
    for (const name of Object.keys(usage) as (keyof Consumption)[]) {
      usage[name] = Math.max(0, this.#consumption[name] - this.#reported[name]);
    }
    const waitingUnits = this.#waiters.reduce((sum, { units }) => sum + units, 0);
    // Request slightly more than the recent rate, since the grant limits how fast usage can grow.
    const neededTokens = Math.max(this.#avgRuPerMs * PERIOD_MS * REQUEST_HEADROOM, waitingUnits) -
      this.#refill();
    return { units: this.#isUnlimited ? 0 : Math.max(0, neededTokens), usage };
  }

  /** Applies PD's response to a token request. */
  grant({ units, trickleMs, isUnlimited }: TokenGrant, { usage }: TokenRequest): void {
    const now = this.#options.clock.now();
    this.#reportedAt = now;
    if (unitsOf(usage) >= MIN_UNITS) this.#lastActiveAt = now;
    const reported = { ...this.#reported };
    addConsumption(reported, usage);
    this.#reported = reported;
    this.#refill();
    // Add the unused tokens of the previous trickle to the new grant.
    const remainingTrickle = Math.max(0, this.#trickleUntil - now) * this.#fillRatePerMs;
    this.#isUnlimited = isUnlimited;
    if (trickleMs > 0) {
      this.#fillRatePerMs = (units + remainingTrickle) / trickleMs;
      this.#trickleUntil = now + trickleMs;
      this.#lowThreshold = 1;
    } else {
      this.#tokens += units + remainingTrickle;
      this.#fillRatePerMs = 0;
      this.#trickleUntil = 0;
      this.#lowThreshold = Math.min(this.#tokens, this.#avgRuPerMs * PERIOD_MS) * LOW_RATIO;
    }
    this.#admit();
  }

  /** Falls back to the group's configured fill rate while PD is unavailable. */
  enterDegradedMode(): void {
    if (this.#isUnlimited) return;
    this.#refill();
    this.#fillRatePerMs = Math.max(this.#fillRatePerMs, this.#group.unitsPerSecond / 1_000);
    this.#admit();
  }

  /** Removes the limit and admits all waiters. */
  disableLimit(): void {
    this.#isUnlimited = true;
    this.#admit();
  }

  /** Rejects all waiters with the error. */
  close(error: unknown): void {
    this.#timer?.cancel();
    for (const waiter of [...this.#waiters]) waiter.cancel(error);
  }

  #wait(cost: Consumption, units: number, operation: Operation): Promise<void> {
    const { deadline } = operation;
    const action = `get request units of resource group "${this.#group.name}"`;
    const deficit = this.#waiters.reduce((sum, waiter) => sum + waiter.units, 0) - this.#tokens;
    const waitMs = deficit / this.#maxFillRatePerMs;
    // Fail fast if the deadline would expire even at the group's full rate.
    if (waitMs > deadline.remainingMs()) {
      addConsumption(this.#consumption, cost, -1);
      throw new TikvError(
        "overloaded",
        `Cannot ${action}: none are available for ${Math.ceil(waitMs)} ms, ` +
          `and the call has ${Math.ceil(deadline.remainingMs())} ms left`,
      );
    }
    return new Promise((resolve, reject) => {
      const cancel = (reason: unknown): void => {
        const index = this.#waiters.indexOf(waiter);
        if (index >= 0) this.#waiters.splice(index, 1);
        addConsumption(this.#consumption, cost, -1);
        reject(reason);
      };
      const stop = deadline.onExpired(action, cancel);
      const waiter: TokenWaiter = {
        units,
        admit: () => {
          stop();
          resolve();
        },
        cancel: (error) => {
          stop();
          cancel(error);
        },
      };
      this.#waiters.push(waiter);
      this.#admit();
      this.#options.onLow();
    });
  }

  /** The highest possible fill rate. A group with burst capacity may get all its tokens in one grant. */
  get #maxFillRatePerMs(): number {
    const { burst, unitsPerSecond } = this.#group;
    if (typeof burst === "string" || burst > unitsPerSecond) return Infinity;
    return Math.max(this.#fillRatePerMs, unitsPerSecond / 1_000);
  }

  /** Admits waiters in FIFO order until the tokens are exhausted. */
  #admit(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    while (this.#waiters.length > 0 && (this.#isUnlimited || this.#refill() > 0)) {
      const waiter = this.#waiters.shift();
      if (waiter === undefined) return;
      this.#tokens -= waiter.units;
      waiter.admit();
    }
    if (this.#waiters.length === 0 || this.#fillRatePerMs <= 0) return;
    const ms = Math.max(1, Math.ceil((MIN_UNITS - this.#tokens) / this.#fillRatePerMs));
    this.#timer = this.#options.clock.timer(ms, () => this.#admit());
  }

  #consume(units: number): void {
    this.#tokens = this.#refill() - units;
    if (this.isLow) this.#options.onLow();
  }

  /** Adds the tokens accrued since the last call, and returns the balance. */
  #refill(): number {
    const now = this.#options.clock.now();
    this.#tokens += this.#fillRatePerMs * (now - this.#filledAt);
    this.#filledAt = now;
    return this.#tokens;
  }

  #unreportedUnits(): number {
    return unitsOf(this.#consumption) - unitsOf(this.#reported);
  }

  #sampleRate(now: number): void {
    const elapsedMs = Math.max(MIN_SAMPLE_MS, now - this.#sampledAt);
    const rate = (unitsOf(this.#consumption) - this.#sampledUnits) / elapsedMs;
    // Do not average the first sample with zero, which would halve it.
    this.#avgRuPerMs = this.#avgRuPerMs === 0 ? rate : (this.#avgRuPerMs + rate) / 2;
    if (now - this.#sampledAt < MIN_SAMPLE_MS) return;
    this.#sampledUnits = unitsOf(this.#consumption);
    this.#sampledAt = now;
  }
}

function unitsOf({ rRU, wRU }: Consumption): number {
  return rRU + wRU;
}

function addConsumption(sum: Consumption, delta: Consumption, sign: 1 | -1 = 1): void {
  for (const name of Object.keys(sum) as (keyof Consumption)[]) sum[name] += sign * delta[name];
}

/** The target period of a grant, as in PD's Go client (`group_controller.go` at a186e0cc). */
export const PERIOD_MS = 5_000;
const MAX_PERIODS = 4;
const REPORT_THRESHOLD_UNITS = 100;
const REQUEST_HEADROOM = 1.1;
const LOW_RATIO = 0.1;
const INITIAL_LOW_RATIO = 0.8;
/** How long before the end of a trickle the next one is requested. */
const TRICKLE_RESERVE_MS = 1_250;
const MIN_SAMPLE_MS = 900;
const MIN_UNITS = 0.001;
const IDLE_MS = 300_000;
