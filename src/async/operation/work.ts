// SPDX-License-Identifier: Apache-2.0

import type { Deadline } from "../time/deadline.ts";

/** A request that waits for admission to a store. */
export interface WaitingRequest {
  /** Called when another request of the same work is sent. */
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
  isStarted = false;
  /** The admission lane of its latest request. In any other lane, it counts as a new call. */
  lane: object | undefined;
  /** Whether it has requested pessimistic locks, so that others may be waiting for its commit. */
  hasLocks = false;
  /** How often a transaction has sent requests after waiting for earlier ones. */
  roundTrips = 0;
  /** When a transaction began or was last served, until its next request, and the sum of those periods. */
  idleSince: number | undefined;
  elsewhereMs = 0;
  /** While it holds a reservation, its requests are sent without waiting. */
  reservations = 0;
  /** The writes that were sent and then cancelled or timed out, and whose responses have not arrived. */
  abandonedWrites = 0;
  /** Called when `abandonedWrites` returns to 0. */
  onWritesReturned: (() => void) | undefined;
  #waiting: WaitingRequest[] | undefined;

  /** @param transaction the deadline of a transaction; `Infinity` if the caller commits it */
  constructor(transaction?: Pick<Deadline, "at" | "startedAt">) {
    this.isTransaction = transaction !== undefined;
    this.deadline = transaction;
  }

  /** Registers a request that waits before the work has started. */
  addWaiting(request: WaitingRequest): void {
    (this.#waiting ??= []).push(request);
  }

  onLateWriteResponse(): void {
    if (--this.abandonedWrites === 0) this.onWritesReturned?.();
  }

  start(): void {
    this.isStarted = true;
    const waiting = this.#waiting;
    if (waiting === undefined) return;
    this.#waiting = undefined;
    for (const request of waiting) request.onWorkStarted();
  }
}
