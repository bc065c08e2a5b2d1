// SPDX-License-Identifier: Apache-2.0
// The order of the waiters that have the same rank. See `docs/contributing/admission.md`.

import type { Progress } from "../../async/operation/work.ts";
import { DeadlineHeap } from "../../async/time/deadline_heap.ts";
import { RANKS, type Waiter } from "./waiter.ts";

export class Rank<W extends Waiter> {
  readonly #groups: Readonly<Record<Progress, Group<W>>> = {
    here: new Group(),
    elsewhere: new Group(),
    none: new Group(),
  };
  /** The calls that begin with a write. They are not in `none`. */
  readonly #newWrites = new Group<W>();
  size = 0;
  #turn = 0;
  readonly #neededMs: (waiter: W) => number;

  /** @param neededMs see `Outlet` */
  constructor(neededMs: (waiter: W) => number) {
    this.#neededMs = neededMs;
  }

  /** How many belong to work that has started in this lane. */
  get started(): number {
    return this.#groups.here.byAge.size;
  }

  add(waiter: W): void {
    const { byDeadline, byAge } = this.#groupOf(waiter);
    // Transactions with the same deadline would otherwise take turns, and all be unfinished when it passes.
    byDeadline.add(waiter, waiter.expiresAt - waiter.roundTrips * TIE_BREAK_MS);
    byAge.add(waiter.byAge, -waiter.startedAt - waiter.timesChosen * CHOICE_MS);
    this.size++;
  }

  remove(waiter: W): void {
    const { byDeadline, byAge } = this.#groupOf(waiter);
    byDeadline.remove(waiter);
    byAge.remove(waiter.byAge);
    this.size--;
  }

  /**
   * Whether a store that is shedding has admitted the work of a waiter. The stores of a call must choose the same calls,
   * or each would serve parts of those that another rejects.
   */
  get hasChosenWork(): boolean {
    return (this.#groups.elsewhere.byAge.first?.waiter.timesChosen ?? 0) > 0;
  }

  /** The waiter with the earliest deadline. */
  get mostUrgent(): W | undefined {
    if (this.size === 0) return undefined;
    const { here, elsewhere, none } = this.#groups;
    return earlierOf(earlierOf(here, elsewhere), earlierOf(none, this.#newWrites)).byDeadline.first;
  }

  /** The waiter with the earliest deadline of those whose work has sent nothing. */
  get leastPromising(): W | undefined {
    return earlierOf(this.#groups.none, this.#newWrites).byDeadline.first;
  }

  /**
   * The waiter that goes first while the queue is shedding. The queue admits only as much work as it can finish, but
   * other stores can start more. If that went by its deadline, every request would be sent at its last moment.
   */
  mostPromising(isBacklogFinite: boolean, now: number): W | undefined {
    const { here, elsewhere, none } = this.#groups;
    const call = none.next(isBacklogFinite);
    const write = this.#newWrites.next(isBacklogFinite);
    // A transaction that starts too late to commit would waste the turn of a write.
    const isLate = call !== undefined && write !== undefined && call.expiresAt - now <= this.#neededMs(call);
    const newCall = isLate ? write : call ?? write;
    const first = here.byDeadline.first ?? elsewhere.next(isBacklogFinite) ?? newCall;
    if (first === undefined) return undefined;
    if (write !== undefined && this.#turn < this.#turnsBefore(first, write, now)) return write;
    return call !== undefined && this.#turn < this.#turnsBefore(first, call, now) ? call : first;
  }

  onPassed(): void {
    this.#turn = (this.#turn + 1) % TURNS_PER_ROUND;
  }

  /**
   * In how many turns of a round a new call overtakes the first waiter. Started work goes first with each of its
   * requests, so long work could otherwise take the whole store.
   */
  #turnsBefore(first: W, call: W, now: number): number {
    if (outlasts(first, call)) return canWaitFor(first, call, now) ? TURNS_PER_ROUND - 1 : 0;
    if (!call.writesData || first.writesData) return 0;
    // The writes of an import are the longer work, until they run out of time.
    const oldest = this.#newWrites.byDeadline.first ?? call;
    return outlasts(oldest, first) && canWaitFor(oldest, first, now) ? 1 : TURNS_PER_ROUND - 1;
  }

  #groupOf({ rank, progress, writesData }: W): Group<W> {
    const isNewWrite = progress === "none" && writesData && rank !== RANKS.endsLocks;
    return isNewWrite ? this.#newWrites : this.#groups[progress];
  }
}

function outlasts(waiter: Waiter, other: Waiter): boolean {
  return waiter.lifetimeMs > 2 * other.lifetimeMs;
}

function canWaitFor({ startedAt, expiresAt }: Waiter, other: Waiter, now: number): boolean {
  return expiresAt - now > Math.min(2 * other.lifetimeMs, (expiresAt - startedAt) / 2);
}

/** The waiters of a rank that have the same progress. */
class Group<W extends Waiter> {
  readonly byDeadline = new DeadlineHeap<W>();
  /** The one that was chosen most often first, and then the newest. */
  readonly byAge = new DeadlineHeap<Waiter["byAge"]>();

  next(isBacklogFinite: boolean): W | undefined {
    return isBacklogFinite ? this.byDeadline.first : this.byAge.first?.waiter as W | undefined;
  }
}

function earlierOf<W extends Waiter>(a: Group<W>, b: Group<W>): Group<W> {
  return a.byDeadline.size > 0 && a.byDeadline.earliestAt <= b.byDeadline.earliestAt ? a : b;
}

/** Of this many turns, one goes to the longer work. */
const TURNS_PER_ROUND = 4;
const TIE_BREAK_MS = 0.001;
/** Outweighs the differences in age. */
const CHOICE_MS = 3_600_000;
