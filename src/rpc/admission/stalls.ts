// SPDX-License-Identifier: Apache-2.0
// Tells a *stall* from an overload. A store that stalls stops responding before requests time out, serves them soon
// afterwards, and then catches up. An overloaded one responds until they time out, and then drops them or responds
// later and later. See `docs/contributing/admission.md`.

import type { Budget } from "./budget.ts";
import type { Sample } from "./flow.ts";
import type { Attempt } from "./silence.ts";
import { HEADROOM, MEMORY_BUDGETS } from "./thresholds.ts";

type Request = Sample & Attempt;

interface LateResponse {
  readonly isServed: boolean;
  /** False if this client's own load may have caused the delay, or a limit may have ended it. */
  readonly mayBeStall: boolean;
}

export class Stalls {
  /** A request that has timed out and has had no response. It stands for all, so that only one response is decoded. */
  overdue: Request | undefined;
  /** Whether the timeouts since the last response began with a pause in the responses. */
  hasPaused = false;
  readonly #budget: Budget;
  #timedOutAt = -Infinity;
  /** When a late response last showed a stall, and when one last showed that the store is behind. */
  #stalledAt = -Infinity;
  #behindAt = -Infinity;

  constructor(budget: Budget) {
    this.#budget = budget;
  }

  /** Whether a timeout is probably that of another stall. */
  explain({ flow, timeoutMs }: Request, now: number): boolean {
    return this.#isRecent(this.#stalledAt, now) && now - flow.servedAt < timeoutMs * MAX_STALL_TIMEOUTS;
  }

  /** @param respondedAt that of the whole lane, because an overload can starve one of its flows */
  onTimeout(request: Request, respondedAt: number, now: number): void {
    const { flow, sentAt } = request;
    const pauseMs = now - Math.max(respondedAt, sentAt);
    if (this.#timedOutAt <= respondedAt) this.hasPaused = pauseMs > flow.latencyMs * PAUSE;
    this.#timedOutAt = now;
    if (this.overdue !== undefined && now > tooLateAt(this.overdue)) this.#onBehind(tooLateAt(this.overdue));
    // A request that was sent just before its call's deadline can also expire in an idle store.
    if (now - sentAt >= this.#budget.ms / HEADROOM) this.overdue ??= request;
  }

  /** Records the response to the `overdue` request. */
  onLateResponse({ isServed, mayBeStall }: LateResponse, now: number): void {
    if (this.overdue === undefined) return;
    if (!isServed || now > tooLateAt(this.overdue)) this.#onBehind(now);
    else if (mayBeStall && !this.#isRecent(this.#behindAt, now)) this.#stalledAt = now;
    this.overdue = undefined;
  }

  #onBehind(at: number): void {
    this.#behindAt = at;
    this.#stalledAt = -Infinity;
    this.overdue = undefined;
  }

  #isRecent(at: number, now: number): boolean {
    return now - at < this.#budget.ms * MEMORY_BUDGETS;
  }
}

function tooLateAt({ sentAt, timeoutMs }: Request): number {
  return sentAt + timeoutMs * MAX_STALL_TIMEOUTS;
}

/** The shortest pause, as a part of the latency before it. */
const PAUSE = 1 / 2;
const MAX_STALL_TIMEOUTS = 3;
