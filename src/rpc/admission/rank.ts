// SPDX-License-Identifier: Apache-2.0
// The order of the waiters that have the same rank. See `docs/contributing/admission.md`.

import type { Progress } from "../../async/operation/work.ts";
import { DeadlineHeap } from "../../async/time/deadline_heap.ts";
import { isShort, mayBeLonger, type ShortCalls } from "./short_calls.ts";
import { HEADROOM } from "./thresholds.ts";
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

  /** The most urgent of the calls that begin with a write. */
  get newWrite(): W | undefined {
    return this.#newWrites.byDeadline.first;
  }

  add(waiter: W): void {
    const { byDeadline, byAge } = this.#groupOf(waiter);
    // Transactions with the same deadline would otherwise take turns, and all be unfinished when it passes.
    byDeadline.add(waiter, waiter.expiresAt - waiter.roundTrips * TIE_BREAK_MS);
    byAge.add(waiter.byAge, -waiter.orderAt - waiter.timesChosen * CHOICE_MS);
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

  /** The waiter that goes first while the queue is not shedding. */
  next(finiteBacklog: ShortCalls | undefined): W | undefined {
    const first = this.mostUrgent;
    if (first === undefined || finiteBacklog === undefined) return first;
    // Longer work keeps its early deadline for all of its requests, so it would get more than its share.
    const call = largerOf(this.#newWrites, this.#groups.none).byDeadline.first;
    if (call === undefined || outlasts(call, first)) return first;
    return this.#hasTurn(this.#fairRound(call, first, finiteBacklog)) ? call : first;
  }

  /**
   * The waiter that goes first while the queue is shedding. The queue admits only as much work as it can finish, but
   * other stores can start more. If that went by its deadline, every request would be sent at its last moment.
   */
  mostPromising(finiteBacklog: ShortCalls | undefined, now: number): W | undefined {
    const { here, elsewhere, none } = this.#groups;
    const call = none.next(finiteBacklog);
    const write = this.#newWrites.next(finiteBacklog);
    // A transaction that starts too late to commit would waste the turn of a write.
    const isLate = call !== undefined && write !== undefined && call.expiresAt - now <= this.#neededMs(call);
    const newCall = isLate ? write : call ?? write;
    const first = here.byDeadline.first ?? elsewhere.next(finiteBacklog) ?? newCall;
    if (first === undefined) return undefined;
    if (write !== undefined && this.#overtakes(write, first, finiteBacklog, now)) return write;
    return call !== undefined && this.#overtakes(call, first, finiteBacklog, now) ? call : first;
  }

  onPassed(): void {
    this.#turn++;
  }

  /**
   * Whether a new call takes this turn from the first waiter. Started work goes first with each of its requests, so long
   * work could otherwise take the whole store.
   */
  #overtakes(call: W, first: W, finiteBacklog: ShortCalls | undefined, now: number): boolean {
    const fairRound = this.#fairRound(call, first, finiteBacklog);
    const round = Math.max(TURNS_PER_ROUND, fairRound);
    if (outlasts(first, call)) return this.#hasTurn(round) && canWaitFor(first, call, now);
    // The calls of an import are the longer work, until they run out of time.
    const oldest = this.#groupOf(call).byDeadline.first ?? call;
    const isImport = outlasts(oldest, first) && canWaitFor(oldest, first, now);
    if (!countsAsWrite(call) || countsAsWrite(first)) return !isImport && this.#hasTurn(fairRound);
    return isImport ? this.#turn % TURNS_PER_ROUND === 0 : this.#hasTurn(round);
  }

  /**
   * Of how many turns the store's own queue would give one to the waiters outside a call's group. It is 1 unless the call
   * is part of a finite backlog, and the first waiter may be longer work.
   */
  #fairRound(call: W, first: W, finiteBacklog: ShortCalls | undefined): number {
    if (finiteBacklog === "all" || !isShort(call, finiteBacklog) || !mayBeLonger(first)) return 1;
    // TiKV's reads do not wait behind its writes.
    if (first.latencyMs * HEADROOM < call.latencyMs) return 1;
    return Math.floor(this.size / Math.max(1, this.size - this.#groupOf(call).byAge.size));
  }

  /** Whether a call may overtake now, if it may in all but one turn of a round. */
  #hasTurn(turnsPerRound: number): boolean {
    return this.#turn % turnsPerRound < turnsPerRound - 1;
  }

  #groupOf(waiter: W): Group<W> {
    const { rank, progress } = waiter;
    const isNewWrite = progress === "none" && countsAsWrite(waiter) && rank !== RANKS.endsLocks;
    return isNewWrite ? this.#newWrites : this.#groups[progress];
  }
}

/** A write that follows reads in the store's other lane takes the place of its transaction's first read. */
function countsAsWrite({ writesData, progress, followsReads }: Waiter): boolean {
  return writesData && (progress !== "none" || !followsReads);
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

  next(finiteBacklog: ShortCalls | undefined): W | undefined {
    const { first } = this.byDeadline;
    return first === undefined || isShort(first, finiteBacklog) ? first : this.byAge.first?.waiter as W;
  }
}

function earlierOf<W extends Waiter>(a: Group<W>, b: Group<W>): Group<W> {
  return a.byDeadline.size > 0 && a.byDeadline.earliestAt <= b.byDeadline.earliestAt ? a : b;
}

function largerOf<W extends Waiter>(a: Group<W>, b: Group<W>): Group<W> {
  return a.byAge.size >= b.byAge.size ? a : b;
}

/** Of this many turns, one goes to the longer work, unless it is a smaller part of a finite backlog's queue. */
const TURNS_PER_ROUND = 4;
const TIE_BREAK_MS = 0.001;
/** Outweighs the differences in age. */
const CHOICE_MS = 3_600_000;
