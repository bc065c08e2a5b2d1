// SPDX-License-Identifier: Apache-2.0
// The order in which waiting requests are sent.
//
// 1. `finishing`: requests that commit, or that release or renew locks. They get at most three of four turns, so
//    that a wave of cleanup cannot stop all other calls.
// 2. `started` and `new`, first come first served, with a head start for work that has already sent a request.
// 3. `backlog`, the latest first: when nothing else waits, and in every fourth turn of new work once the overload
//    has ended.
//
// A burst or a fixed number of callers never reaches the backlog, however long the queue. A store is
// *overloaded* when its queue keeps growing and is already too long for the callers' timeouts. Serving in order
// would then give every request the longest possible wait, also long after the load has fallen. So requests that
// are not sent promptly move to the backlog, where they succeed if the load falls in time.

import type { Work } from "../../async/operation/work.ts";

/** A member of at most one list. */
export interface Queued {
  readonly work: Work;
  readonly bytes: number;
  readonly isFinishing: boolean;
  readonly timeoutMs: number;
  /** The latest time at which it can be sent. */
  readonly expiresAt: number;
  queuedAt: number;
  list: WaiterList<this> | undefined;
  previous: this | undefined;
  next: this | undefined;
}

/** A doubly linked list, so that any member is removed in constant time. */
export class WaiterList<W extends Queued> {
  first: W | undefined;
  last: W | undefined;
  length = 0;
  bytes = 0;
  /** The members that belong to a `client.transaction()`. */
  transactions = 0;

  push(waiter: W): void {
    waiter.list = this;
    waiter.previous = this.last;
    if (this.last === undefined) this.first = waiter;
    else this.last.next = waiter;
    this.last = waiter;
    this.length++;
    this.bytes += waiter.bytes;
    if (waiter.work.deadlineAt !== Infinity) this.transactions++;
  }

  remove(waiter: W): void {
    const { previous, next } = waiter;
    if (previous === undefined) this.first = next;
    else previous.next = next;
    if (next === undefined) this.last = previous;
    else next.previous = previous;
    waiter.list = waiter.previous = waiter.next = undefined;
    this.length--;
    this.bytes -= waiter.bytes;
    if (waiter.work.deadlineAt !== Infinity) this.transactions--;
  }
}

export class AdmissionQueue<W extends Queued> {
  length = 0;
  isOverloaded = false;
  readonly #finishing = new WaiterList<W>();
  readonly #started = new WaiterList<W>();
  readonly #new = new WaiterList<W>();
  readonly #backlog = new WaiterList<W>();
  #finishingStreak = 0;
  #newStreak = 0;
  #intervalStart = 0;
  /** Counts of the requests in this interval. `starts` are those sent that began new work. */
  #completed = 0;
  #added = 0;
  #sent = 0;
  #starts = 0;
  #hasDropped = false;
  /** Whether the previous interval sent any. */
  #wasSending = false;
  /** Work started per millisecond, or requests sent if none was; the recent maximum. */
  #rate = 0;
  /** Consecutive intervals in which more requests were added than completed. */
  #growthStreak = 0;
  /** The decaying sum of that growth. The overload ends when it is no longer positive. */
  #excess = 0;

  /** The transactions that wait in order to send their first request. */
  get newTransactions(): number {
    return this.#new.transactions;
  }

  add(waiter: W, now: number): void {
    if (this.length++ === 0 && now - this.#intervalStart > 2 * INTERVAL_MS) {
      this.#startInterval(now);
      this.#growthStreak = this.#excess = 0;
      this.isOverloaded = false;
    }
    this.#added++;
    waiter.queuedAt = now;
    (waiter.isFinishing ? this.#finishing : waiter.work.isStarted ? this.#started : this.#new).push(waiter);
  }

  /** Moves a waiter ahead of new work, because its own has started. */
  promote(waiter: W, now: number): void {
    const { list } = waiter;
    if (list !== this.#new && list !== this.#backlog) return;
    list.remove(waiter);
    waiter.queuedAt = now;
    this.#started.push(waiter);
  }

  /** Returns the waiter whose turn it is. */
  peek(now: number): W | undefined {
    const finishing = this.#finishing.first;
    if (finishing !== undefined && this.#finishingStreak < MAX_STREAK) return finishing;
    const started = this.#started.first;
    const fresh = this.#new.first;
    const starter = this.#newStreak < MAX_STREAK || this.isOverloaded ? fresh : this.#backlog.last ?? fresh;
    if (started === undefined || fresh === undefined) {
      return started ?? starter ?? finishing ?? this.#backlog.last;
    }
    return now - fresh.queuedAt > STARTED_ADVANTAGE * (now - started.queuedAt) + PROMPT_MS
      ? starter
      : started;
  }

  /** How long started work is waiting for its next request. */
  startedWaitMs(now: number): number {
    return now - (this.#started.first?.queuedAt ?? now);
  }

  /** Removes a waiter that is being sent. */
  take(waiter: W): void {
    this.#finishingStreak = waiter.isFinishing ? this.#finishingStreak + 1 : 0;
    if (waiter.list === this.#new) this.#newStreak++;
    else if (waiter.list === this.#backlog) this.#newStreak = 0;
    this.#sent++;
    if (!waiter.work.isStarted && !waiter.isFinishing) this.#starts++;
    this.#remove(waiter);
  }

  /** Records that a request in flight has ended. A fixed number of callers adds one request for each. */
  recordCompletion(): void {
    this.#completed++;
  }

  /** Assumes a sustained overload, for a queue that only stopped growing because its calls are rejected earlier. */
  markOverloaded(): void {
    this.isOverloaded = true;
    this.#growthStreak = Math.max(this.#growthStreak, SUSTAINED_INTERVALS);
  }

  /** Removes a waiter that will not be sent. */
  drop(waiter: W, now: number): void {
    if (now - waiter.queuedAt >= PROMPT_MS) this.#hasDropped = true;
    this.#remove(waiter);
  }

  /** Detects overload and fills the backlog. */
  update(now: number, latencyMs: number): void {
    if (now - this.#intervalStart >= INTERVAL_MS) this.#endInterval(now);
    if (this.#hasDropped && this.#growthStreak > 0) this.isOverloaded = true;
    if (this.isOverloaded) {
      this.#demote(this.#new, now - PROMPT_MS);
      this.#demote(this.#started, now - Math.max(STARTED_PROMPT_MS, 4 * latencyMs));
    }
  }

  /**
   * Returns the oldest waiter of the backlog if it would expire even if the load ended now, or if the backlog is
   * too large for a sustained overload.
   */
  hopeless(now: number, maxLength: number): W | undefined {
    const { first, length, bytes } = this.#backlog;
    if (first === undefined) return undefined;
    const isSustained = this.#growthStreak >= SUSTAINED_INTERVALS;
    const rate = isSustained ? this.#rate : this.#rate * EARLY_RATE_MARGIN;
    const isTooLate = rate > 0 && now + length / rate > first.expiresAt;
    return isTooLate || (isSustained && (length > maxLength || bytes > MAX_BACKLOG_BYTES))
      ? first
      : undefined;
  }

  #remove(waiter: W): void {
    waiter.list?.remove(waiter);
    this.length--;
  }

  #demote(list: WaiterList<W>, queuedBefore: number): void {
    for (
      let waiter = list.first;
      waiter !== undefined && waiter.queuedAt < queuedBefore;
      waiter = list.first
    ) {
      list.remove(waiter);
      this.#backlog.push(waiter);
    }
  }

  #endInterval(now: number): void {
    const elapsedMs = now - this.#intervalStart;
    // A store that has stopped may resume at its former rate, and at the very end of an interval.
    if (this.#sent > 0 && this.#wasSending) {
      this.#rate = Math.max(this.#rate * RATE_DECAY, (this.#starts || this.#sent) / elapsedMs);
    }
    const growth = this.#added - this.#completed * GROWTH_RATIO;
    this.#growthStreak = growth > 0 ? this.#growthStreak + 1 : 0;
    this.#excess = Math.max(0, this.#excess * EXCESS_DECAY + growth);
    const waitMs = elapsedMs * Math.max(
      (this.#started.length + this.#new.length) / this.#sent,
      this.#starts > 0 ? this.#new.length / this.#starts : 0,
    );
    const maxWaitMs = Math.min((this.#new.first?.timeoutMs ?? Infinity) / 2, MAX_ORDERED_WAIT_MS);
    if (this.#excess === 0) this.isOverloaded = false;
    else if (this.#growthStreak > 1 && waitMs > maxWaitMs) this.isOverloaded = true;
    this.#startInterval(now);
  }

  #startInterval(now: number): void {
    this.#intervalStart = now;
    this.#wasSending = this.#sent > 0;
    this.#added =
      this.#completed =
      this.#sent =
      this.#starts =
        0;
    this.#hasDropped = false;
  }
}

const MAX_STREAK = 3;
/** The head start of started work, and how long new work waits in order while the store is overloaded. */
const PROMPT_MS = 100;
/** New work waits this many times as long as started work, but no longer: a long scan must not starve it. */
const STARTED_ADVANTAGE = 3;
const STARTED_PROMPT_MS = 1_000;
/** The default `attemptTimeoutMs`: a store's own queue could not be longer without timeouts. */
const MAX_ORDERED_WAIT_MS = 5_000;

const INTERVAL_MS = 500;
/** Above the fluctuation of a fixed number of callers. */
const GROWTH_RATIO = 1.05;
/** Longer than it takes to start a large burst of calls. */
const SUSTAINED_INTERVALS = 6;
/** Until then, the rate may still rise by this factor. */
const EARLY_RATE_MARGIN = 4;
const EXCESS_DECAY = 0.8;
const RATE_DECAY = 0.9;
const MAX_BACKLOG_BYTES = 64 * 1024 * 1024;
