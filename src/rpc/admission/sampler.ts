// SPDX-License-Identifier: Apache-2.0
// Saves CPU time while a window is *nearly empty*, and would send any request. Consecutive similar requests then form a
// *group*, for which the first one stands. See `docs/contributing/admission.md`.

import type { Estimator } from "./estimator.ts";
import type { AdmissionRequest, Permit } from "./lane_request.ts";
import { INTERVALS_PER_ROUND_TRIP, NEGLIGIBLE } from "./thresholds.ts";
import type { Window } from "./window.ts";

export class Sampler {
  readonly #estimator: Estimator;
  readonly #window: Window;
  /** The first request of the group that can still grow, its priority, and until when others may join it. */
  #first: Permit | undefined;
  #priority: number | undefined;
  #closesAt = 0;

  constructor(estimator: Estimator, window: Window) {
    this.#estimator = estimator;
    this.#window = window;
  }

  /** How long the estimates may stay as they are. */
  get minIntervalMs(): number {
    return this.#isNearlyEmpty() ? Math.min(this.#window.budget.ms * NEGLIGIBLE, MAX_INTERVAL_MS) : 0;
  }

  /** Records a new request that has got a permit without waiting. */
  onAdmitted(permit: Permit, request: AdmissionRequest): void {
    if (!isSingleCall(request) || !this.#isNearlyEmpty()) return;
    this.#first = permit;
    this.#priority = request.priority;
    this.#closesAt = permit.sentAt + permit.flow.latencyMs / INTERVALS_PER_ROUND_TRIP;
  }

  /** Must precede any other event in the lane, because that can change the window, or make a straggler of the group. */
  closeGroup(): void {
    this.#first = undefined;
  }

  /** Returns whether the request has joined a group. It then needs no permit, and counts until the first one ends. */
  tryJoin(request: AdmissionRequest, now: number): boolean {
    const first = this.#first;
    if (first === undefined || first.count >= MAX_GROUP_SIZE || now >= this.#closesAt) return false;
    const { command, priority, operation: { deadline } } = request;
    const isSimilar = command === first.command && priority === this.#priority && isSingleCall(request);
    // A request with less time may have to shorten the budget.
    if (!isSimilar || deadline.at < first.expiresAt) return false;
    first.count++;
    this.#estimator.onJoined(first);
    this.#estimator.arrivals.onCall(now - deadline.startedAt);
    return true;
  }

  /** Whether the requests in flight, and another group, take only a negligible part of the budget. */
  #isNearlyEmpty(): boolean {
    const window = this.#window;
    return this.#estimator.inFlight + MAX_GROUP_SIZE < window.size * NEGLIGIBLE && window.state === "open";
  }
}

/** Whether it is the first request of a call outside any transaction or scan. The lane must follow those of longer work. */
function isSingleCall({ command, operation }: AdmissionRequest): boolean {
  return operation.existingWork === undefined && operation.attempts === 0 && !command.cost.endsLocks;
}

/** A prime, so that calls which take turns between regions all get their share of the measurements. */
const MAX_GROUP_SIZE = 31;
const MAX_INTERVAL_MS = 100;
