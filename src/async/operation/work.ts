// SPDX-License-Identifier: Apache-2.0

import type { Deadline } from "../time/deadline.ts";

/** Where a work has sent requests, as one admission lane sees it. */
export type Progress = "none" | "elsewhere" | "here";

/** A request that waits for admission to a store. */
export interface WaitingRequest {
  readonly isDone: boolean;
  /** Called when a lane admits its first request of the same work. */
  onWorkStarted(): void;
}

/**
 * The requests that are only useful together: those of a call, a scan or a transaction. Once one has been sent,
 * admission control prefers the others to new work.
 */
export class Work {
  readonly isTransaction: boolean;
  /** The deadline of the enclosing `client.transaction()`, which its calls do not inherit. */
  readonly deadline: Pick<Deadline, "at" | "startedAt"> | undefined;
  /** When the call that made its first request began. */
  startedAt: number | undefined;
  /** The admission lane of its latest request. In any other lane, it counts as a new call. */
  lane: { onShortTransaction(): void; onReadOnlyTransaction(): void } | undefined;
  /** The `TransactionProfile` that has recorded its latest request. */
  profile: object | undefined;
  /** How many lanes have admitted it while they were shedding other work. */
  timesChosen = 0;
  /** Whether it has requested pessimistic locks, so that others may be waiting for its commit. */
  hasLocks = false;
  /** Whether a transaction has sent reads that avoided a lane of writes. They do not start it. */
  hasReroutedReads = false;
  /** How often a transaction has sent requests after waiting for earlier ones. */
  roundTrips = 0;
  /** When a transaction began or was last served, until its next request, and the sum of those periods. */
  idleSince: number | undefined;
  elsewhereMs = 0;
  /** While it holds a reservation, its requests are sent without waiting. */
  reservations = 0;
  /** The writes that were sent and then cancelled or timed out, and whose responses have not arrived. */
  abandonedWrites = 0;
  /** The prewrites that were sent, including retries and an interceptor's copies. */
  sentPrewrites = 0;
  /** The abandoned prewrites whose responses have shown that they left no lock. */
  #locklessPrewrites = 0;
  /** Called when `abandonedWrites` returns to 0. */
  onWritesReturned: (() => void) | undefined;
  /** The lanes that have admitted its requests. Most work has only one. */
  #firstLane: object | undefined;
  #otherLanes: Set<object> | undefined;
  #waiting: WaitingRequest[] | undefined;

  /** @param transaction the deadline of a transaction; `Infinity` if the caller commits it */
  constructor(transaction?: Pick<Deadline, "at" | "startedAt">) {
    this.isTransaction = transaction !== undefined;
    this.deadline = transaction;
  }

  /** The timeout of the enclosing `client.transaction()`. It is `Infinity` if each call has only its own. */
  get timeoutMs(): number {
    return this.deadline === undefined ? Infinity : this.deadline.at - this.deadline.startedAt;
  }

  /** Whether late responses have shown that no prewrite left a lock. */
  get hasLeftNoLock(): boolean {
    return this.sentPrewrites > 0 && this.#locklessPrewrites === this.sentPrewrites;
  }

  progressIn(lane: object): Progress {
    if (this.#firstLane === undefined) return "none";
    return this.#firstLane === lane || this.#otherLanes?.has(lane) === true ? "here" : "elsewhere";
  }

  /** Registers a request that waits before the work has started in its lane. */
  addWaiting(request: WaitingRequest): void {
    (this.#waiting ??= []).push(request);
  }

  /** Records that its transaction has succeeded. */
  onSuccess(): void {
    if (this.roundTrips === 1) this.lane?.onShortTransaction();
  }

  /** Records that its transaction has ended without a write or a lock. One whose last read failed may have had some. */
  onReadOnlyEnd(): void {
    if (this.idleSince !== undefined) this.lane?.onReadOnlyTransaction();
  }

  onLateWriteResponse(hasLeftNoLock: boolean): void {
    if (hasLeftNoLock) this.#locklessPrewrites++;
    if (--this.abandonedWrites === 0) this.onWritesReturned?.();
  }

  /** Without a lane, it records the requests that preceded this object. */
  start(lane: object = this, isShedding = false): void {
    if (this.progressIn(lane) === "here") return;
    if (isShedding) this.timesChosen++;
    if (this.#firstLane === undefined) this.#firstLane = lane;
    else (this.#otherLanes ??= new Set()).add(lane);
    if (this.#waiting === undefined) return;
    this.#waiting = this.#waiting.filter(({ isDone }) => !isDone);
    for (const request of this.#waiting) request.onWorkStarted();
  }
}
