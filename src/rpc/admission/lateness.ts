// SPDX-License-Identifier: Apache-2.0
// How much time a request must have left to be worth sending. See `docs/contributing/admission.md`.

import type { Operation } from "../../async/operation/operation.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import type { Estimator } from "./estimator.ts";
import { RANKS, type Waiter } from "./queue.ts";
import { type Attempt, MIN_OVERLOAD_REQUESTS } from "./silence.ts";
import type { TransactionProfile } from "./transaction_profile.ts";
import type { Window } from "./window.ts";

interface WaitingRequest extends Waiter, Attempt {
  readonly request: { readonly command: Descriptor<unknown, unknown>; readonly operation: Operation };
}

export class Lateness {
  readonly #estimator: Estimator;
  readonly #window: Window;
  readonly #transactions: TransactionProfile;

  constructor(estimator: Estimator, window: Window, transactions: TransactionProfile) {
    this.#estimator = estimator;
    this.#window = window;
    this.#transactions = transactions;
  }

  /** The time that a write should have left, because it would be undetermined if it timed out. */
  get writeMs(): number {
    const { state } = this.#window;
    if (state === "open") return 0;
    const { expectedMs, scaledMs, sharedMs, highestMs, latencyMs, baseMs, inFlight } = this.#estimator;
    if (state === "silent") return sharedMs;
    if (state === "queued") return inFlight < MIN_OVERLOAD_REQUESTS ? 0 : Math.max(scaledMs, sharedMs);
    const queueMs = Math.max(expectedMs, sharedMs, highestMs, baseMs) - baseMs;
    // Those estimates fall as this client's requests drain, but the queue of other clients may stay.
    return Math.max(latencyMs, baseMs + queueMs * WRITE_MARGIN);
  }

  /** The time that a transaction should have left when it sends its first request. */
  get transactionMs(): number {
    const { weightedRoundTrips, elsewhereMs } = this.#transactions;
    // About half of the time elsewhere precedes the first request.
    return this.#window.state === "limited" ? this.writeMs * weightedRoundTrips + elsewhereMs / 2 : 0;
  }

  /** A waiter with less time left is rejected. */
  neededMs(waiter: WaitingRequest, isShedding: boolean): number {
    // With nothing in flight, no response could correct the estimates.
    if (this.#estimator.inFlight === 0) return 0;
    // An estimate can exceed the timeout of an attempt, but no request does.
    const attempts = waiter.flow.writesData ? 1 : this.#transactions.roundTrips;
    return Math.min(this.#estimateMs(waiter, isShedding), waiter.timeoutMs * attempts);
  }

  /**
   * Whether a call would time out, and delay others that would not. It is held and not rejected, because the latency
   * may fall. A call with less than the budget is sent, because holding it would only block the queue.
   */
  isFutile(waiter: WaitingRequest, isShedding: boolean, now: number): boolean {
    const { flow, isStarted, startedAt, expiresAt } = waiter;
    const { inFlight, latencyMs, sharedMs, baseMs } = this.#estimator;
    const { state, budget } = this.#window;
    if (state === "silent" || inFlight === 0 || expiresAt - startedAt + 1 < Math.max(baseMs, budget.ms)) {
      return false;
    }
    const leftMs = expiresAt - now;
    // Started work is at the head of the queue, so it is held only if it would be undetermined.
    if (isStarted) return state === "limited" && flow.writesData && leftMs < sharedMs;
    return (state === "limited" || isShedding) &&
      leftMs < Math.min(Math.max(sharedMs, baseMs), latencyMs, flow.typicalMs);
  }

  #estimateMs(
    { request: { command, operation }, rank, isStarted }: WaitingRequest,
    isShedding: boolean,
  ): number {
    const { state } = this.#window;
    const { highestMs, latencyMs, baseMs, scaledMs } = this.#estimator;
    if (rank === RANKS.high) return state === "limited" ? latencyMs : 0;
    if (state !== "limited") {
      return command.cost.writesData ? this.writeMs : state === "queued" ? scaledMs : 0;
    }
    const { isTransaction, roundTrips } = operation.work;
    if (isTransaction && !isStarted) return this.transactionMs;
    const ms = command.isWrite ? this.writeMs : Math.max(highestMs, baseMs);
    if (!isTransaction || command.cost.writesData || !isShedding) return ms;
    return Math.max(ms, latencyMs * (this.#transactions.roundTrips - roundTrips + 1));
  }
}

/** Under a limit, a write is sent only with this many times the expected queueing delay left. */
const WRITE_MARGIN = 1.3;
