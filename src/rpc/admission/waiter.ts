// SPDX-License-Identifier: Apache-2.0
// A call or a request in an `AdmissionQueue`, and the order of those of one rank.

import type { Progress } from "../../async/operation/work.ts";
import type { AbortListener } from "../../async/sync/abort.ts";
import { DeadlineHeap, type HeapEntry } from "../../async/time/deadline_heap.ts";
import type { TikvError } from "../../errors.ts";
import { HIGH_PRIORITY } from "../commands/context.ts";

/** In the order in which they are served. */
export const RANKS = { heartbeat: 0, endsLocks: 1, high: 2, normal: 3, low: 4 } as const;

/** Returns the rank of a `CommandPri` of TiKV's request context. */
export function rankOf(priority: number | undefined): number {
  return priority === HIGH_PRIORITY ? RANKS.high : priority === 1 ? RANKS.low : RANKS.normal;
}

export interface WaiterOptions {
  readonly rank: number;
  /** When its call began, and when that times out. */
  readonly startedAt: number;
  readonly expiresAt: number;
  readonly signal: AbortSignal | undefined;
  readonly bytes: number;
}

export class Waiter implements HeapEntry, AbortListener {
  readonly rank: number;
  readonly startedAt: number;
  readonly expiresAt: number;
  readonly signal: AbortSignal | undefined;
  readonly bytes: number;
  /** See `Work`. */
  progress: Progress = "none";
  timesChosen = 0;
  /** The round trips that its transaction has begun. */
  roundTrips = 0;
  heapIndex = -1;
  /** Its entry in the heap that is ordered by age. */
  readonly byAge: HeapEntry & { readonly waiter: Waiter } = { heapIndex: -1, waiter: this };
  queuedAt = 0;
  /** Set only while it waits. */
  queue: { cancel(waiter: Waiter): void } | undefined;
  onTurn: ((error?: TikvError) => void) | undefined;

  constructor({ rank, startedAt, expiresAt, signal, bytes }: WaiterOptions) {
    this.rank = rank;
    this.startedAt = startedAt;
    this.expiresAt = expiresAt;
    this.signal = signal;
    this.bytes = bytes;
  }

  get isDone(): boolean {
    return this.queue === undefined;
  }

  onAbort(): void {
    this.queue?.cancel(this);
  }
}

/** The waiters of one rank. */
export class Rank<W extends Waiter> {
  readonly #groups: Readonly<Record<Progress, Group<W>>> = {
    here: new Group(),
    elsewhere: new Group(),
    none: new Group(),
  };
  size = 0;

  add(waiter: W): void {
    const { byDeadline, byAge } = this.#groups[waiter.progress];
    // Transactions with the same deadline would otherwise take turns, and all be unfinished when it passes.
    byDeadline.add(waiter, waiter.expiresAt - waiter.roundTrips * TIE_BREAK_MS);
    byAge.add(waiter.byAge, -waiter.startedAt - waiter.timesChosen * CHOICE_MS);
    this.size++;
  }

  remove(waiter: W): void {
    const { byDeadline, byAge } = this.#groups[waiter.progress];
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
    return earlierOf(here, earlierOf(elsewhere, none)).byDeadline.first;
  }

  /** The waiter with the earliest deadline of those whose work has sent nothing. */
  get leastPromising(): W | undefined {
    return this.#groups.none.byDeadline.first;
  }

  /**
   * The waiter that goes first while the queue is shedding. The queue admits only as much work as it can finish, but
   * other stores can start more. If that went by its deadline, every request would be sent at its last moment.
   */
  mostPromising(isBacklogFinite: boolean): W | undefined {
    const { here, elsewhere, none } = this.#groups;
    const { byDeadline, byAge } = elsewhere.byAge.size > 0 ? elsewhere : none;
    return here.byDeadline.first ??
      (isBacklogFinite ? byDeadline.first : byAge.first?.waiter as W | undefined);
  }
}

/** The waiters of a rank that have the same progress. */
class Group<W extends Waiter> {
  readonly byDeadline = new DeadlineHeap<W>();
  /** The one that was chosen most often first, and then the newest. */
  readonly byAge = new DeadlineHeap<Waiter["byAge"]>();
}

function earlierOf<W extends Waiter>(a: Group<W>, b: Group<W>): Group<W> {
  return a.byDeadline.size > 0 && a.byDeadline.earliestAt <= b.byDeadline.earliestAt ? a : b;
}

const TIE_BREAK_MS = 0.001;
/** Outweighs the differences in age. */
const CHOICE_MS = 3_600_000;
