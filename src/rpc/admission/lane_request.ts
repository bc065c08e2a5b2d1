// SPDX-License-Identifier: Apache-2.0
// A request on its way through a lane: as it arrives, while it waits, and once it has a place in the window.

import type { Operation } from "../../async/operation/operation.ts";
import type { Work } from "../../async/operation/work.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import { KvTxnHeartBeat } from "../commands/descriptors.ts";
import type { Estimator } from "./estimator.ts";
import type { Flow, Sample } from "./flow.ts";
import type { AdmissionQueue } from "./queue.ts";
import type { Attempt } from "./silence.ts";
import type { Stalls } from "./stalls.ts";
import { rankOf, RANKS, Waiter } from "./waiter.ts";

/** What a request needs of its lane. */
interface Lane {
  readonly estimator: Estimator;
  readonly queue: AdmissionQueue<WaitingRequest>;
  readonly window: { readonly stalls: Stalls };
  readonly other: Pick<Lane, "estimator"> | undefined;
  settle(permit: Permit, isError: boolean, outcome: unknown, now?: number): void;
  onLateResponse(permit: Permit, response: unknown): void;
}

export interface AdmissionRequest {
  readonly command: Descriptor<unknown, unknown>;
  readonly operation: Operation;
  readonly attemptTimeoutMs: number;
  /** The `CommandPri` of TiKV's request context. */
  readonly priority: number | undefined;
  readonly regionId?: bigint | undefined;
  readonly bytes: number;
  /** After this time in the queue, the error is a `timeout`, on which the caller tries another replica. */
  readonly maxWaitMs?: number | undefined;
}

/** A request's place in the window. */
export class Permit implements Sample, Attempt {
  readonly command: Descriptor<unknown, unknown>;
  readonly work: Work | undefined;
  readonly flow: Flow;
  readonly timeoutMs: number;
  readonly regionId: bigint | undefined;
  readonly sequence: number;
  readonly load: number;
  readonly otherLoad: number;
  readonly flowLoad: number;
  readonly servedBefore: number;
  readonly callRate: number;
  readonly sentAt: number;
  /** When its call times out. */
  readonly expiresAt: number;
  /** Whether the channel has the request, and will call `settle()`. */
  isInChannel = false;
  #isSettled = false;
  readonly #lane: Lane;

  constructor(
    lane: Lane,
    { command, operation }: AdmissionRequest,
    { flow, timeoutMs, regionId }: Attempt,
    now: number,
  ) {
    const { estimator } = lane;
    this.#lane = lane;
    this.command = command;
    this.work = operation.existingWork;
    this.flow = flow;
    this.timeoutMs = timeoutMs;
    this.regionId = regionId;
    this.sequence = estimator.onSent(this.flow, now);
    this.load = estimator.inFlight;
    this.otherLoad = lane.other?.estimator.inFlight ?? 0;
    this.flowLoad = this.flow.inFlight;
    this.servedBefore = this.flow.totalServed;
    this.callRate = estimator.arrivals.callRate;
    this.sentAt = now;
    this.expiresAt = earlierDeadline(operation).at;
  }

  /** Whether it has timed out, and its lane would still learn from the response. */
  get awaitsLateResponse(): boolean {
    return this.#lane.window.stalls.overdue === this;
  }

  /** Frees the place, and learns from the response or error. A further call counts only with a late response. */
  settle(isError: boolean, outcome: unknown, now?: number): void {
    if (!this.#isSettled) {
      this.#isSettled = true;
      this.#lane.settle(this, isError, outcome, now);
    } else if (!isError && this.awaitsLateResponse) this.#lane.onLateResponse(this, outcome);
  }

  /** Frees the place of a request that was not sent. Idempotent. */
  release(): void {
    this.settle(true, undefined);
  }
}

export class WaitingRequest extends Waiter implements Attempt {
  readonly request: AdmissionRequest;
  readonly flow: Flow;
  readonly timeoutMs: number;
  readonly command: Descriptor<unknown, unknown>;
  readonly regionId: bigint | undefined;
  permit: Permit | undefined;
  readonly #lane: Lane;

  constructor(lane: Lane, request: AdmissionRequest, { flow, timeoutMs, regionId }: Attempt, now: number) {
    const { command, operation: { deadline, work }, bytes } = request;
    const { at: expiresAt, startedAt } = earlierDeadline(request.operation);
    super({ rank: queueRankOf(request), startedAt, expiresAt, signal: deadline.token, bytes });
    this.request = request;
    this.flow = flow;
    this.timeoutMs = timeoutMs;
    this.command = command;
    this.regionId = regionId;
    this.progress = work.progressIn(lane);
    this.timesChosen = work.timesChosen;
    this.roundTrips = work.roundTrips;
    this.followsReads = work.hasReroutedReads;
    // The newest call goes first, so the time of its reads and its callback would put it behind every faster one.
    if (this.followsReads && this.progress === "none") this.orderAt = now;
    this.#lane = lane;
  }

  override get writesData(): boolean {
    return this.flow.writesData;
  }

  override get latencyMs(): number {
    return this.flow.typicalMs;
  }

  override get lifetimeMs(): number {
    const { timeoutMs, startedAt = this.startedAt } = this.request.operation.work;
    return timeoutMs < Infinity ? timeoutMs : this.expiresAt - startedAt;
  }

  onWorkStarted(): void {
    const { work } = this.request.operation;
    this.#lane.queue.promote(this, work.progressIn(this.#lane), work.timesChosen);
  }
}

/** The deadline of a call, or that of its transaction. */
export function earlierDeadline(
  { deadline, existingWork: work }: Operation,
): Pick<Deadline, "at" | "startedAt"> {
  return work?.deadline !== undefined && work.deadline.at <= deadline.at ? work.deadline : deadline;
}

export function queueRankOf({ command, command: { cost }, operation, priority }: AdmissionRequest): number {
  if (command === KvTxnHeartBeat) return RANKS.heartbeat;
  const endsLocks = cost.endsLocks || (cost.writesData && operation.existingWork?.hasLocks === true);
  return endsLocks ? RANKS.endsLocks : rankOf(priority);
}
