// SPDX-License-Identifier: Apache-2.0
// Derives the budget of a lane's window from the timeouts of its requests. See `docs/contributing/admission.md`.

import { KvTxnHeartBeat } from "../commands/descriptors.ts";
import type { Estimator } from "./estimator.ts";
import type { Flow } from "./flow.ts";
import type { AdmissionRequest } from "./lane_request.ts";
import { NEGLIGIBLE, NOISE, WRITE_SHARE } from "./thresholds.ts";
import type { TransactionProfile } from "./transaction_profile.ts";
import { rankOf, RANKS } from "./waiter.ts";
import type { Window } from "./window.ts";

export class RequestBudgets {
  readonly #estimator: Estimator;
  readonly #window: Window;
  readonly #transactions: TransactionProfile;

  constructor(estimator: Estimator, window: Window, transactions: TransactionProfile) {
    this.#estimator = estimator;
    this.#window = window;
    this.#transactions = transactions;
  }

  /** Records a new request, and returns the time that its call has for one round trip. */
  onRequest(
    { command, operation, attemptTimeoutMs, priority }: AdmissionRequest,
    flow: Flow,
    now: number,
  ): number {
    const { budget } = this.#window;
    const { existingWork: work } = operation;
    const rank = rankOf(priority);
    if (work?.isTransaction === true) this.#transactions.onRequest(work, command, this.#weightOf(flow), now);
    else if (!command.cost.endsLocks) this.#transactions.countRoundTrip(true);
    const timeoutMs = this.#transactions.timeoutPerRoundTripMs(operation, rank === RANKS.high);
    const budgetMs = this.#budgetOf(command.isWrite, rank, Math.min(timeoutMs, attemptTimeoutMs));
    if (rank === RANKS.low) budget.onLowPriority(now);
    else if (rank === RANKS.high) budget.onHighPriority(this.#window.state === "limited", now);
    if (!command.cost.endsLocks) budget.add(budgetMs, this.#estimator.baseMs, now);
    else if (command !== KvTxnHeartBeat) budget.addCleanup(budgetMs, now);
    return timeoutMs;
  }

  /** Gives the time that fast reads save to the writes, unless calls of high priority need the store's queue short. */
  weighReads(now: number): void {
    const { budget } = this.#window;
    const transactions = this.#transactions;
    const roundTrips = transactions.weightedRoundTrips();
    transactions.readWeight = budget.remembersHighPriority(now) ? 1 : this.#estimator.readWeight;
    if (transactions.weightedRoundTrips() * NOISE < roundTrips) budget.restart();
  }

  /** A flow's base as a part of the lane's. Latencies far below the budget count as equal. */
  #weightOf({ base, latencyMs }: Flow): number {
    const estimator = this.#estimator;
    const negligibleMs = this.#window.budget.ms * NEGLIGIBLE;
    const weight = (base.ms + negligibleMs) / (estimator.baseMs + negligibleMs);
    if (this.#window.state !== "limited") return Math.min(1, weight);
    // Bases that differ by chance would give equal clients different targets, and so very different shares.
    const latencyWeight = NOISE * (latencyMs + negligibleMs) / (estimator.latencyMs + negligibleMs);
    return Math.min(1, Math.max(weight, latencyWeight));
  }

  /** The latency that a request allows, given its time for this round trip. */
  #budgetOf(isWrite: boolean, rank: number, ms: number): number {
    if (rank === RANKS.high) return ms - Math.max(0, ms - this.#estimator.baseMs) / 2;
    return isWrite ? ms * WRITE_SHARE : ms;
  }
}
