// SPDX-License-Identifier: Apache-2.0
// The request units that one resource group has in this client: PD grants some, requests use them up, and wait
// while there are none.

import type { Clock, Timer } from "../../async/time/clock.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { TikvError } from "../../errors.ts";
import type { PdResourceGroup } from "../api/resource_groups.ts";
import { type Consumption, noConsumption } from "./request_units.ts";

/** What PD grants. */
export interface UnitGrant {
  readonly units: number;
  /** Over which they come in; 0: at once. */
  readonly trickleMs: number;
  readonly isUnlimited: boolean;
}

/** What a budget tells PD. */
export interface BudgetReport {
  /** Units that are needed until the next time. */
  readonly units: number;
  /** What was used since the last report that arrived. */
  readonly used: Consumption;
}

interface Waiter {
  readonly units: number;
  readonly admit: () => void;
  readonly refuse: (error: unknown) => void;
}

/** How a {@linkcode GroupBudget} reaches the others. */
export interface BudgetOptions {
  readonly clock: Clock;
  /** Called when there is little left. */
  readonly onLow: () => void;
}

/** The units of one group. A request may go as soon as there are any, and then owes what it costs. */
export class GroupBudget {
  readonly #options: BudgetOptions;
  #group: PdResourceGroup;
  #isUnlimited: boolean;
  #units: number;
  #unitsPerMs = 0;
  #filledAt: number;
  /** Fewer than that are few. */
  #few: number;
  /** When what comes in over time is over; 0: nothing does. */
  #trickleUntil = 0;
  readonly #waiters: Waiter[] = [];
  #timer: Timer | undefined;
  readonly #used = noConsumption();
  #reported = noConsumption();
  #reportedAt = -Infinity;
  /** When consumption was last reported. */
  #usedAt: number;
  /** Units per millisecond lately, and how far they were counted. */
  #speed = 0;
  #countedUnits = 0;
  #countedAt: number;
  /** What stores have answered for, and how much of it each of them knew of when it was asked last. */
  readonly #answered = noConsumption();
  readonly #knownTo = new Map<bigint, Consumption>();

  constructor(group: PdResourceGroup, options: BudgetOptions) {
    this.#options = options;
    this.#group = group;
    const now = options.clock.now();
    this.#filledAt = now;
    this.#usedAt = now;
    this.#countedAt = now;
    this.#isUnlimited = typeof group.burst === "string";
    // A second of the group's own, until PD has said what this client gets.
    this.#units = group.unitsPerSecond;
    this.#few = group.unitsPerSecond * FIRST_FEW;
  }

  /** Its settings. */
  get group(): PdResourceGroup {
    return this.#group;
  }

  set group(group: PdResourceGroup) {
    this.#group = group;
  }

  /** Whether requests wait, or soon will. */
  get isLow(): boolean {
    if (this.#isUnlimited) return false;
    if (this.#options.clock.now() < this.#trickleUntil - TRICKLE_RESERVE_MS) return false;
    return this.#waiters.length > 0 || this.#fill() < this.#few;
  }

  /** Nobody has used it for so long that it can be forgotten. */
  isIdle(now: number): boolean {
    return this.#waiters.length === 0 && this.#openUnits() < LEAST_UNITS && now - this.#usedAt > IDLE_MS;
  }

  /** Takes units for a request; a promise where it has to wait for them. */
  take(cost: Consumption, operation: Operation): Promise<void> | undefined {
    const units = unitsOf(cost);
    addTo(this.#used, cost);
    if (this.#isUnlimited) return undefined;
    if (this.#waiters.length === 0 && this.#fill() > 0) {
      this.#spend(units);
      return undefined;
    }
    return this.#wait(cost, units, operation);
  }

  /** Takes units without a wait, for what was done already or must not be held up. */
  charge(cost: Consumption): void {
    addTo(this.#used, cost);
    if (!this.#isUnlimited) this.#spend(unitsOf(cost));
  }

  /**
   * What the group has used at other stores since this one was asked last, which the request tells it: a store sees
   * its own part only, and lets those wait that use much elsewhere (`onRequestWaitImpl()` of PD's client).
   */
  penaltyAt(storeId: bigint): Consumption | undefined {
    const known = this.#knownTo.get(storeId);
    this.#knownTo.set(storeId, { ...this.#answered });
    if (known === undefined) return undefined;
    const penalty = { ...this.#answered };
    addTo(penalty, known, -1);
    return unitsOf(penalty) > 0 ? penalty : undefined;
  }

  /** A store has answered a request that cost this much in all. */
  noteAnswer(storeId: bigint, cost: Consumption): void {
    addTo(this.#answered, cost);
    const known = this.#knownTo.get(storeId);
    if (known !== undefined) addTo(known, cost);
  }

  /** Gives back what was taken for something that nobody did. */
  giveBack(cost: Consumption): void {
    addTo(this.#used, cost, -1);
    if (!this.#isUnlimited) this.#units += unitsOf(cost);
  }

  /** What PD has to hear; undefined as long as it can wait. */
  report(now: number): BudgetReport | undefined {
    this.#count(now);
    const open = this.#openUnits();
    const sinceMs = now - this.#reportedAt;
    const isDue = sinceMs >= PERIOD_MS * MOST_PERIODS || (sinceMs >= PERIOD_MS && open >= MANY_UNITS);
    if (!this.isLow && !isDue) return undefined;
    const used = noConsumption();
    // What was given back after a report is made up for by what follows: PD cannot count down.
    for (const name of Object.keys(used) as (keyof Consumption)[]) {
      used[name] = Math.max(0, this.#used[name] - this.#reported[name]);
    }
    const waiting = this.#waiters.reduce((sum, { units }) => sum + units, 0);
    // Some more than lately: what is granted decides how fast it can become.
    const wanted = Math.max(this.#speed * PERIOD_MS * GROWTH, waiting) - this.#fill();
    return { units: this.#isUnlimited ? 0 : Math.max(0, wanted), used };
  }

  /** PD has heard of it, and said what the client gets. */
  grant({ units, trickleMs, isUnlimited }: UnitGrant, { used }: BudgetReport): void {
    const now = this.#options.clock.now();
    this.#reportedAt = now;
    if (unitsOf(used) >= LEAST_UNITS) this.#usedAt = now;
    const reported = { ...this.#reported };
    addTo(reported, used);
    this.#reported = reported;
    this.#fill();
    // What was still to come in comes with the new ones.
    const rest = Math.max(0, this.#trickleUntil - now) * this.#unitsPerMs;
    this.#isUnlimited = isUnlimited;
    if (trickleMs > 0) {
      this.#unitsPerMs = (units + rest) / trickleMs;
      this.#trickleUntil = now + trickleMs;
      this.#few = 1;
    } else {
      this.#units += units + rest;
      this.#unitsPerMs = 0;
      this.#trickleUntil = 0;
      this.#few = Math.min(this.#units, this.#speed * PERIOD_MS) * FEW;
    }
    this.#admit();
  }

  /** PD cannot be asked: the client goes on with what the group gets each second. */
  goAlone(): void {
    if (this.#isUnlimited) return;
    this.#fill();
    this.#unitsPerMs = Math.max(this.#unitsPerMs, this.#group.unitsPerSecond / 1_000);
    this.#admit();
  }

  /** Lets all that wait go on, as nothing limits them any more. */
  release(): void {
    this.#isUnlimited = true;
    this.#admit();
  }

  /** Ends all waits with this error. */
  close(error: unknown): void {
    this.#timer?.cancel();
    for (const waiter of [...this.#waiters]) waiter.refuse(error);
  }

  #wait(cost: Consumption, units: number, operation: Operation): Promise<void> {
    const { deadline } = operation;
    const what = `get request units of resource group "${this.#group.name}"`;
    const ahead = this.#waiters.reduce((sum, waiter) => sum + waiter.units, 0) - this.#units;
    const waitMs = ahead / this.#bestUnitsPerMs;
    // One that cannot get its turn in time, though all of the group's units came here, need not wait for it.
    if (waitMs > deadline.remainingMs()) {
      addTo(this.#used, cost, -1);
      throw new TikvError(
        "overloaded",
        `Cannot ${what}: none are available for ${Math.ceil(waitMs)} ms, ` +
          `and the call has ${Math.ceil(deadline.remainingMs())} ms left`,
      );
    }
    return new Promise((resolve, reject) => {
      const refuse = (reason: unknown): void => {
        const index = this.#waiters.indexOf(waiter);
        if (index >= 0) this.#waiters.splice(index, 1);
        addTo(this.#used, cost, -1);
        reject(reason);
      };
      const stop = deadline.onExpired(what, refuse);
      const waiter: Waiter = {
        units,
        admit: () => {
          stop();
          resolve();
        },
        refuse: (error) => {
          stop();
          refuse(error);
        },
      };
      this.#waiters.push(waiter);
      this.#admit();
      this.#options.onLow();
    });
  }

  /** The most that can come in; a group that saves up units may get them all at once. */
  get #bestUnitsPerMs(): number {
    const { burst, unitsPerSecond } = this.#group;
    if (typeof burst === "string" || burst > unitsPerSecond) return Infinity;
    return Math.max(this.#unitsPerMs, unitsPerSecond / 1_000);
  }

  /** Lets those who wait go on, first come, first served. */
  #admit(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    while (this.#waiters.length > 0 && (this.#isUnlimited || this.#fill() > 0)) {
      const waiter = this.#waiters.shift();
      if (waiter === undefined) return;
      this.#units -= waiter.units;
      waiter.admit();
    }
    if (this.#waiters.length === 0 || this.#unitsPerMs <= 0) return;
    const ms = Math.max(1, Math.ceil((LEAST_UNITS - this.#units) / this.#unitsPerMs));
    this.#timer = this.#options.clock.timer(ms, () => this.#admit());
  }

  #spend(units: number): void {
    this.#units = this.#fill() - units;
    if (this.isLow) this.#options.onLow();
  }

  /** The units that there are, with those that came in meanwhile. */
  #fill(): number {
    const now = this.#options.clock.now();
    this.#units += this.#unitsPerMs * (now - this.#filledAt);
    this.#filledAt = now;
    return this.#units;
  }

  #openUnits(): number {
    return unitsOf(this.#used) - unitsOf(this.#reported);
  }

  #count(now: number): void {
    const sinceMs = Math.max(LEAST_COUNT_MS, now - this.#countedAt);
    const speed = (unitsOf(this.#used) - this.#countedUnits) / sinceMs;
    // What has just begun must not look as if it were half as fast.
    this.#speed = this.#speed === 0 ? speed : (this.#speed + speed) / 2;
    if (now - this.#countedAt < LEAST_COUNT_MS) return;
    this.#countedUnits = unitsOf(this.#used);
    this.#countedAt = now;
  }
}

function unitsOf({ rRU, wRU }: Consumption): number {
  return rRU + wRU;
}

function addTo(sum: Consumption, more: Consumption, sign: 1 | -1 = 1): void {
  for (const name of Object.keys(sum) as (keyof Consumption)[]) sum[name] += sign * more[name];
}

/** How long granted units are to last, as PD's own client has it (`group_controller.go` at a186e0cc). */
export const PERIOD_MS = 5_000;
const MOST_PERIODS = 4;
const MANY_UNITS = 100;
const GROWTH = 1.1;
const FEW = 0.1;
const FIRST_FEW = 0.8;
/** Before a trickle ends, the next one is asked for. */
const TRICKLE_RESERVE_MS = 1_250;
const LEAST_COUNT_MS = 900;
const LEAST_UNITS = 0.001;
const IDLE_MS = 300_000;
