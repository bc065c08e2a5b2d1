// SPDX-License-Identifier: Apache-2.0
// The queue in which requests wait for a store, and transactions for their start.
//
// Waiters are ordered by rank: heartbeats (see `#next()`), those that end locks (see `yieldsTo()`), then by priority.
// Within a priority:
// - While all can be served in time, the earliest deadline goes first.
// - While the queue is *shedding*, work that has started here goes first, then work that has started elsewhere, and
//   then new calls. The last two go newest first, or every call would wait for its whole timeout.
// - In three of four turns, a short new call may overtake longer work.
// - The short calls of a *finite* backlog go by their deadlines. The store will have time for the newer ones afterwards.
//   Beside longer work, they also get the share of the turns that the store's own queue would give them.
// - The calls of a fixed number of callers that have time go oldest first, even while the queue is shedding.
// - Work that another shedding lane has *chosen* leads the second group, and imposes the shedding order on any queue.

import type { CallLimit, Evictable } from "../../async/operation/call_limit.ts";
import type { Progress } from "../../async/operation/work.ts";
import { listenToAbort, onListenerDone } from "../../async/sync/abort.ts";
import type { Clock } from "../../async/time/clock.ts";
import { DeadlineTimer } from "../../async/time/deadline_timer.ts";
import type { ErrorKind, TikvError } from "../../errors.ts";
import type { EventOf, Observer } from "../../observe/events.ts";
import type { FixedCallers } from "./fixed_callers.ts";
import { Rank } from "./rank.ts";
import { isShort, type ShortCalls } from "./short_calls.ts";
import { RANKS, type Waiter } from "./waiter.ts";

export interface QueueDeps {
  readonly clock: Clock;
  readonly observer: Observer | undefined;
  readonly calls: CallLimit;
  /** Absent in the call queue, which is limited by the process and not by a store. */
  readonly fixedCallers?: FixedCallers;
  readonly onRejected: (error: TikvError) => void;
}

/** What a queue leads to. */
export interface Outlet<W> {
  readonly labels: Pick<EventOf<"admission">, "address" | "lane">;
  readonly windowSize: number | undefined;
  /** Returns when the next waiter may pass, unless `dispatch()` is called earlier. */
  nextPassAt(waiter: W, waitingSince: number, now: number): number;
  /** How long it takes until this many calls have passed; 0 if that is unknown. */
  drainMs(count: number): number;
  /** The short calls, if their backlog is that of a burst or of a fixed number of callers, and not of a lasting overload. */
  finiteBacklog?(now: number): ShortCalls | undefined;
  /** The time that a waiter needs after it has passed. */
  neededMs(waiter: W): number;
  /** Whether a waiter that ends locks lets the next one of another rank go first. */
  yieldsTo?(waiter: W, other: W): boolean;
  pass(waiter: W, now: number): void;
  /** Called for a waiter that is rejected, unless it is a heartbeat. */
  onRejected?(waiter: W): void;
  /** Creates the error of a waiter that did not pass. Without a reason, it describes the overload. */
  error(waiter: W, kind: ErrorKind, reason?: string): TikvError;
}

export class AdmissionQueue<W extends Waiter> implements Evictable {
  length = 0;
  /** Whether some waiters cannot be served in time. */
  isShedding = false;
  /** See `Outlet`. */
  finiteBacklog: ShortCalls | undefined;
  totalRejections = 0;
  /** Whether the last `admission` event had a window. */
  hasReportedWindow = false;
  readonly #deps: QueueDeps;
  readonly #outlet: Outlet<W>;
  readonly #ranks = Object.values(RANKS).map(() => new Rank<W>((waiter) => this.#outlet.neededMs(waiter)));
  readonly #timer: DeadlineTimer;
  #bytes = 0;
  /** Since when the queue has not been empty, and the latest deadline since then. */
  #waitingSince = 0;
  #lastExpiresAt: number | undefined;
  /** The number of rejections at the time of the last one, and the time constant with which that decays. */
  readonly #rejections = { count: 0, at: -Infinity, memoryMs: 1 };
  #isDispatching = false;
  #dispatchedAt = 0;
  #turnsSinceHeartbeat = Infinity;
  /** The longest wait of a waiter that passed, and the rejections, since the last `admission` event. */
  #queueMs = 0;
  #rejected = 0;
  #reportedAt = -Infinity;
  #reportedLength = 0;

  constructor(outlet: Outlet<W>, deps: QueueDeps) {
    this.#outlet = outlet;
    this.#deps = deps;
    this.#timer = new DeadlineTimer(deps.clock, (now) => {
      this.dispatch(now);
      return Infinity;
    });
  }

  /** The waiter with the earliest deadline, except for heartbeats. */
  get mostUrgent(): W | undefined {
    let earliest: W | undefined;
    for (let index = RANKS.endsLocks; index <= RANKS.low; index++) {
      const waiter = this.#ranks[index]?.mostUrgent;
      if (waiter !== undefined && waiter.expiresAt < (earliest?.expiresAt ?? Infinity)) earliest = waiter;
    }
    return earliest;
  }

  /** The waiters whose work has started here. */
  get started(): number {
    return this.#ranks.reduce((sum, { started }) => sum + started, 0);
  }

  /** Whether a raw write leads the new writes of a rank. */
  get hasRawWrites(): boolean {
    return this.#ranks.some(({ newWrite }) => newWrite !== undefined && isShort(newWrite, "raw writes"));
  }

  /** The waiters that end or extend locks. */
  get cleanup(): number {
    return this.lengthUpTo(RANKS.endsLocks);
  }

  /** Calls `onTurn` once: without an error when the waiter has passed, and otherwise with one. */
  add(waiter: W, now: number, onTurn: (error?: TikvError) => void): void {
    if (this.length++ === 0) {
      this.#waitingSince = now;
      this.#lastExpiresAt = undefined;
      this.#deps.calls.queues.add(this);
    }
    // The long timeout of one cleanup request would make any backlog look as if it could be served in time.
    if (waiter.rank > RANKS.endsLocks) {
      this.#lastExpiresAt = Math.max(this.#lastExpiresAt ?? now, waiter.expiresAt);
    }
    this.#bytes += waiter.bytes;
    waiter.queuedAt = now;
    waiter.orderAt = this.#deps.fixedCallers?.onWait(waiter, now) ?? waiter.orderAt;
    waiter.queue = this;
    waiter.onTurn = onTurn;
    this.#ranks[waiter.rank]?.add(waiter);
    if (waiter.signal !== undefined) listenToAbort(waiter.signal, waiter);
    this.dispatch(now);
    while (this.isShedding && this.#deps.calls.isFullWith(this.#bytes) && this.evict());
  }

  /** Rejects the waiters that have run out of time, and lets those pass for which there is room. */
  dispatch(now: number): void {
    if (this.#isDispatching) return;
    this.#isDispatching = true;
    this.#dispatchedAt = now;
    this.finiteBacklog = this.#outlet.finiteBacklog?.(now);
    let wakeAt = this.#rejectLate(now);
    this.isShedding = this.hasRejected(now) ||
      now + this.#outlet.drainMs(this.length) > (this.#lastExpiresAt ?? Infinity);
    for (let waiter = this.#next(); waiter !== undefined; waiter = this.#next()) {
      const passAt = this.#outlet.nextPassAt(waiter, this.#waitingSince, now);
      if (now >= this.#lateAt(waiter)) this.#reject(waiter, now);
      else if (now >= passAt) this.#pass(waiter, now);
      else {
        wakeAt = Math.min(wakeAt, passAt);
        break;
      }
    }
    this.#isDispatching = false;
    if (this.length > 0) this.#timer.arm(Math.max(wakeAt, now + 1));
    this.#settle(now);
  }

  /** Whether a waiter goes before every request of this rank. */
  outranks(rank: number): boolean {
    return (this.#next()?.rank ?? rank) < rank;
  }

  /** The waiters of this rank and of those that go before it. */
  lengthUpTo(rank: number): number {
    return this.#ranks.reduce((sum, { size }, index) => index > rank ? sum : sum + size, 0);
  }

  /** The waiters, and the rejected calls that would still be waiting if they had been sent. */
  demand(now: number): number {
    const { count, at, memoryMs } = this.#rejections;
    return this.length + count * Math.exp((at - now) / memoryMs);
  }

  /** Whether a waiter was rejected recently. That keeps the queue shedding, so that its order is stable. */
  hasRejected(now: number): boolean {
    const { at, memoryMs } = this.#rejections;
    return now - at < 2 * memoryMs || this.#deps.fixedCallers?.hasPostponed(at, now) === true;
  }

  /** Records the rejection of a call, whether or not it has waited. */
  countRejection(timeoutMs: number, now: number): void {
    this.#rejected++;
    this.countOverflow(timeoutMs, now);
  }

  /** Records a call that the outlet has no room for. The `admission` event counts it only if it is rejected. */
  countOverflow(timeoutMs: number, now: number): void {
    this.totalRejections++;
    const rejections = this.#rejections;
    rejections.count = this.demand(now) - this.length + 1;
    rejections.at = now;
    rejections.memoryMs = Math.min(Math.max(timeoutMs, 1) / 4, MAX_MEMORY_MS);
    this.isShedding = true;
  }

  /** Ends the effect of the earlier rejections on the order and the demand. */
  forgetRejections(): void {
    this.#rejections.at = -Infinity;
  }

  /** Rejects the waiter of the lowest rank that has the least time left, unless all belong to started work. */
  evict(): boolean {
    const waiter = this.#ranks.findLast((rank) => rank.leastPromising !== undefined)?.leastPromising;
    if (waiter === undefined) return false;
    const now = this.#deps.clock.now();
    this.#deps.fixedCallers?.onEvicted();
    this.#reject(waiter, now, 'the client has reached "maxPendingCalls"');
    this.#settle(now);
    return true;
  }

  /** Moves a waiter ahead of new work, because its own has started. */
  promote(waiter: W, progress: Progress, timesChosen: number): void {
    if (waiter.progress === progress && waiter.timesChosen === timesChosen) return;
    this.#ranks[waiter.rank]?.remove(waiter);
    waiter.progress = progress;
    waiter.timesChosen = timesChosen;
    this.#ranks[waiter.rank]?.add(waiter);
  }

  /** Fails a waiter that its caller no longer waits for. */
  cancel(waiter: W, kind: ErrorKind = "closed", reason = "the call was aborted while it waited"): void {
    if (waiter.isDone) return;
    this.#remove(waiter);
    waiter.onTurn?.(this.#outlet.error(waiter, kind, reason));
    this.#settle(this.#deps.clock.now());
  }

  failAll(kind: ErrorKind, reason: string): void {
    for (let waiter = this.#next(); waiter !== undefined; waiter = this.#next()) {
      this.cancel(waiter, kind, reason);
    }
  }

  /** Emits an `admission` event. */
  report(now: number): void {
    const { labels, windowSize } = this.#outlet;
    this.#deps.observer?.({
      type: "admission",
      ...labels,
      window: windowSize === undefined ? undefined : Math.ceil(windowSize),
      waiting: this.length,
      queueMs: this.#queueMs,
      rejected: this.#rejected,
    });
    this.hasReportedWindow = windowSize !== undefined;
    this.#reportedAt = now;
    this.#reportedLength = this.length;
    this.#queueMs = this.#rejected = 0;
  }

  /** Every waiting transaction sends heartbeats. If they all went first, none of those transactions could finish. */
  #next(): W | undefined {
    const heartbeat = this.#ranks[RANKS.heartbeat]?.mostUrgent;
    if (heartbeat !== undefined && this.#turnsSinceHeartbeat >= TURNS_BETWEEN_HEARTBEATS) return heartbeat;
    return this.#nextOther() ?? heartbeat;
  }

  #nextOther(): W | undefined {
    const first = this.#firstFrom(RANKS.endsLocks);
    if (first?.rank !== RANKS.endsLocks) return first;
    const second = this.#firstFrom(RANKS.high);
    return second !== undefined && this.#outlet.yieldsTo?.(first, second) === true ? second : first;
  }

  #firstFrom(highestRank: number): W | undefined {
    for (let index = highestRank; index <= RANKS.low; index++) {
      const rank = this.#ranks[index];
      // Every lock must be ended, so choosing among those waiters would only keep the oldest locks in place.
      const isChoosing = index !== RANKS.endsLocks && (this.isShedding || rank?.hasChosenWork === true);
      const waiter = isChoosing
        ? rank?.mostPromising(this.finiteBacklog, this.#dispatchedAt)
        : rank?.next(this.finiteBacklog);
      if (waiter !== undefined) return waiter;
    }
    return undefined;
  }

  /** Returns when the next waiter will be late. */
  #rejectLate(now: number): number {
    let nextAt = Infinity;
    for (const rank of this.#ranks) {
      for (let waiter = rank.mostUrgent; waiter !== undefined; waiter = rank.mostUrgent) {
        const lateAt = this.#lateAt(waiter);
        if (now >= lateAt) this.#reject(waiter, now);
        else {
          nextAt = Math.min(nextAt, lateAt);
          break;
        }
      }
    }
    return nextAt;
  }

  /** A margin cannot make a call late in the first half of its timeout, so a wrong one is always corrected. */
  #lateAt(waiter: W): number {
    const { startedAt, expiresAt } = waiter;
    const neededMs = this.#outlet.neededMs(waiter);
    return expiresAt - Math.min(neededMs + TIMER_MARGIN_MS, (expiresAt - startedAt) / 2);
  }

  #pass(waiter: W, now: number): void {
    this.#queueMs = Math.max(this.#queueMs, now - waiter.queuedAt);
    this.#turnsSinceHeartbeat = waiter.rank === RANKS.heartbeat ? 0 : this.#turnsSinceHeartbeat + 1;
    this.#remove(waiter);
    this.#ranks[waiter.rank]?.onPassed();
    this.#outlet.pass(waiter, now);
    waiter.onTurn?.();
  }

  #reject(waiter: W, now: number, reason?: string): void {
    // A heartbeat is retried, and does not show that any call lacks time.
    const isCounted = waiter.rank !== RANKS.heartbeat;
    if (isCounted) {
      this.countRejection(waiter.expiresAt - waiter.startedAt, now);
      this.#outlet.onRejected?.(waiter);
    }
    this.#remove(waiter);
    this.#deps.calls.rejections.limiter.run(() => {
      const error = this.#outlet.error(waiter, "overloaded", reason);
      if (isCounted) this.#deps.onRejected(error);
      waiter.onTurn?.(error);
    });
  }

  #remove(waiter: W): void {
    this.#ranks[waiter.rank]?.remove(waiter);
    this.length--;
    this.#bytes -= waiter.bytes;
    waiter.queue = undefined;
    if (waiter.signal !== undefined) onListenerDone(waiter.signal);
  }

  #settle(now: number): void {
    if (this.length === 0) {
      this.#timer.stop();
      this.#deps.calls.queues.delete(this);
    }
    // A report of waiters is followed by one without them.
    const isFinal = this.length === 0 && (this.#reportedLength > 0 || this.#rejected > 0);
    if (isFinal || now - this.#reportedAt >= REPORT_INTERVAL_MS) this.report(now);
  }
}

const TURNS_BETWEEN_HEARTBEATS = 4;
const TIMER_MARGIN_MS = 5;
const MAX_MEMORY_MS = 1_250;
const REPORT_INTERVAL_MS = 100;
