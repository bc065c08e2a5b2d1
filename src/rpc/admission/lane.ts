// SPDX-License-Identifier: Apache-2.0
// The requests to one store that share a window and a queue.

import type { Operation } from "../../async/operation/operation.ts";
import { withoutStackTrace } from "../../async/operation/rejections.ts";
import type { Work } from "../../async/operation/work.ts";
import { type ErrorKind, TikvError } from "../../errors.ts";
import type { EventOf } from "../../observe/events.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import { GRPC, type RpcError, unsentError } from "../grpc_status.ts";
import { Estimator, type Flow, type Sample } from "./estimator.ts";
import { AdmissionQueue, type Outlet, type QueueDeps, rankOf, RANKS, Waiter } from "./queue.ts";
import { Window } from "./window.ts";

export interface LaneDeps extends QueueDeps {
  /** Called when a transaction sends its first request. */
  readonly onTransaction: () => void;
  /** The lane's share of the transactions that wait to start. */
  readonly waitingStarts: (lane: Lane) => number;
}

export interface AdmissionRequest {
  readonly command: Descriptor<unknown, unknown>;
  readonly operation: Operation;
  readonly attemptTimeoutMs: number;
  /** The `CommandPri` of TiKV's request context. */
  readonly priority: number | undefined;
  readonly bytes: number;
  /** After this time in the queue, the error is a `timeout`, on which the caller tries another replica. */
  readonly maxWaitMs?: number | undefined;
}

/** A request's place in the window. */
export class Permit implements Sample {
  readonly command: Descriptor<unknown, unknown>;
  readonly work: Work | undefined;
  readonly flow: Flow;
  readonly sequence: number;
  readonly inFlightAtSend: number;
  readonly sentAt: number;
  /** When its call times out. */
  readonly expiresAt: number;
  /** Whether the channel has the request, and will call `settle()`. */
  isInChannel = false;
  #lane: Lane | undefined;

  constructor(lane: Lane, { command, operation, priority }: AdmissionRequest, now: number) {
    const { estimator } = lane;
    this.#lane = lane;
    this.command = command;
    this.work = operation.existingWork;
    this.flow = estimator.flow(command, priority);
    this.sequence = estimator.onSent(this.flow, now);
    this.inFlightAtSend = estimator.inFlight;
    this.sentAt = now;
    this.expiresAt = Math.min(operation.deadline.at, this.work?.deadline?.at ?? Infinity);
  }

  /** Frees the place, and learns from the response or error. Idempotent. */
  settle(isError: boolean, outcome: unknown): void {
    const lane = this.#lane;
    this.#lane = undefined;
    lane?.settle(this, isError, outcome);
  }

  /** Frees the place of a request that was not sent. Idempotent. */
  release(): void {
    this.settle(true, undefined);
  }
}

class WaitingRequest extends Waiter {
  readonly request: AdmissionRequest;
  permit: Permit | undefined;

  constructor(request: AdmissionRequest) {
    const { command, operation: { deadline, work }, priority, bytes } = request;
    const { at: expiresAt, startedAt } = work.deadline !== undefined && work.deadline.at < deadline.at
      ? work.deadline
      : deadline;
    const rank = command.cost.endsLocks || (command.cost.writesData && work.hasLocks)
      ? RANKS.endsLocks
      : rankOf(priority);
    super({ rank, startedAt, expiresAt, signal: deadline.token, bytes });
    this.request = request;
    this.isStarted = work.isStarted;
  }
}

export class Lane implements Outlet<WaitingRequest> {
  readonly labels: Pick<EventOf<"admission">, "address" | "lane">;
  readonly estimator: Estimator = new Estimator();
  readonly window: Window = new Window(this.estimator);
  readonly queue: AdmissionQueue<WaitingRequest>;
  readonly #deps: LaneDeps;
  /** The round trips that most transactions need at most. */
  #roundTrips = 1;
  /** The pending requests that can wait for a lock in the store. */
  #lockRequests = 0;

  constructor(labels: Lane["labels"], deps: LaneDeps) {
    this.labels = labels;
    this.#deps = deps;
    this.queue = new AdmissionQueue<WaitingRequest>(this, deps);
  }

  get isIdle(): boolean {
    return this.estimator.inFlight + this.queue.length === 0;
  }

  /** Whether the store serves all that it can, and the requests that wait will not all be sent in time. */
  get isShedding(): boolean {
    return this.window.state === "limited" && this.queue.length > 0 && this.queue.isShedding;
  }

  /** The time that a transaction should have left when it sends its first request. */
  get transactionMs(): number {
    return this.window.state === "limited" ? this.estimator.highestMs * this.#roundTrips * WRITE_MARGIN : 0;
  }

  /** Returns a permit if the request can be sent now. Otherwise, the caller must `wait()`. */
  tryAcquire(request: AdmissionRequest, now: number): Permit | undefined {
    const { window, window: { state }, queue } = this;
    const { command, operation, attemptTimeoutMs, priority } = request;
    const timeoutMs = this.#timeoutPerRoundTripMs(request);
    const share = rankOf(priority) === RANKS.high ? HIGH_SHARE : command.isWrite ? WRITE_SHARE : 1;
    window.onRequest(Math.min(timeoutMs, attemptTimeoutMs) * share, queue.length, now);
    if (state !== window.state && state !== "rising" && window.state === "open") queue.report(now);
    const hasRoom = queue.length === 0 && window.nextSendAt(now, timeoutMs) <= now;
    return hasRoom || (operation.existingWork?.reservations ?? 0) > 0 ? this.#admit(request, now) : undefined;
  }

  /** Resolves to a permit, or to the error of a request that was not sent. */
  wait(request: AdmissionRequest, now: number): Promise<Permit | TikvError> {
    return new Promise((resolve) => {
      const waiter = new WaitingRequest(request);
      const { maxWaitMs, operation: { work } } = request;
      const timer = maxWaitMs === undefined
        ? undefined
        : this.#deps.clock.timer(maxWaitMs, () =>
          this.queue.cancel(waiter, "timeout", "its turn did not come in time"));
      if (!work.isStarted) work.addWaiting(waiter);
      this.queue.add(waiter, now, (error) => {
        timer?.cancel();
        this.window.onWaited(this.#deps.clock.now(), { isRejected: error?.kind === "overloaded" });
        resolve(error ?? waiter.permit as Permit);
      });
    });
  }

  settle(permit: Permit, isError: boolean, outcome: unknown): void {
    const now = this.#deps.clock.now();
    if (canWaitForLock(permit.command)) this.#lockRequests--;
    if (isError) this.#onError(permit, outcome, now);
    else {
      this.estimator.onResponse(now);
      this.window.onResponse(permit, now);
    }
    if (isError || !isServed(permit.command, outcome)) {
      this.estimator.onUnserved(permit);
      // A retry is not another of the round trips that the transaction needs.
      if (permit.work !== undefined) permit.work.sentAt = Infinity;
    } else if (this.estimator.onServed(permit, now)) {
      this.window.onInterval(permit, this.queue.length + this.#deps.waitingStarts(this), now);
    }
    if (this.queue.length > 0) this.queue.dispatch(now);
  }

  get windowSize(): number | undefined {
    const { state, size } = this.window;
    return state === "open" ? undefined : state === "silent" ? 1 : size;
  }

  nextPassAt({ request, queuedAt, expiresAt }: WaitingRequest, waitingSince: number): number {
    const timeLeftMs = Math.min(this.#timeoutPerRoundTripMs(request), expiresAt - queuedAt);
    const at = this.window.nextSendAt(waitingSince, timeLeftMs);
    // The holder of the lock may be in the queue.
    const mayBeBlocked = at === Infinity && 2 * this.#lockRequests > this.estimator.inFlight;
    return mayBeBlocked ? this.window.nextSendBesideLockWaitsAt() : at;
  }

  drainMs(count: number): number {
    return this.window.state === "limited"
      ? (count + this.#deps.waitingStarts(this)) * this.#roundTrips / this.estimator.rate
      : 0;
  }

  neededMs({ request: { command, operation }, isStarted, startedAt, expiresAt }: WaitingRequest): number {
    if (this.window.state !== "limited") return 0;
    const { highestMs, latencyMs, inFlight, rate } = this.estimator;
    if (command.isWrite && Math.min(highestMs, latencyMs) > expiresAt - startedAt) return Infinity;
    if (operation.work.isTransaction && !isStarted) return this.transactionMs;
    if (!command.isWrite) return highestMs;
    // `highestMs` falls as this client's requests drain, even if other clients refill the store's queue.
    return Math.max(highestMs, Math.min(latencyMs, (inFlight + 1) / rate)) * WRITE_MARGIN;
  }

  pass(waiter: WaitingRequest, now: number): void {
    waiter.permit = this.#admit(waiter.request, now);
  }

  error({ request }: Pick<WaitingRequest, "request">, kind: ErrorKind, reason?: string): RpcError {
    const { name: method } = request.command;
    const { address } = this.labels;
    const { latencyMs, inFlight } = this.estimator;
    reason ??= this.window.state === "silent"
      ? "the store does not respond"
      : `the store is overloaded, with a latency of ${Math.round(latencyMs)} ms, ` +
        `${inFlight} requests in flight and ${this.queue.length} waiting`;
    const message = `RPC error (${method} to ${address}): ${reason}; the request was not sent`;
    const code = kind === "overloaded" ? GRPC.RESOURCE_EXHAUSTED : GRPC.UNAVAILABLE;
    // The frames of the queue would say nothing, and the call adds those of its caller.
    return withoutStackTrace(() => unsentError(kind, message, { code, context: { method, address } }));
  }

  #timeoutPerRoundTripMs({ operation: { deadline, existingWork: work } }: AdmissionRequest): number {
    const timeoutMs = deadline.at - deadline.startedAt;
    if (work?.deadline === undefined) return timeoutMs;
    return Math.min(timeoutMs, (work.deadline.at - work.deadline.startedAt) / this.#roundTrips);
  }

  #admit(request: AdmissionRequest, now: number): Permit {
    const work = request.operation.existingWork;
    // Requests that are sent together are one round trip.
    if (work?.deadline !== undefined && (work.roundTrips === 0 || this.estimator.respondedAt > work.sentAt)) {
      const excess = ++work.roundTrips - this.#roundTrips;
      this.#roundTrips += excess * (excess > 0 ? ROUND_TRIPS_RISE : ROUND_TRIPS_DECAY);
    }
    if (work !== undefined) work.sentAt = now;
    if (canWaitForLock(request.command)) {
      this.#lockRequests++;
      if (work !== undefined) work.hasLocks = true;
    }
    if (work?.isTransaction === true && !work.isStarted) this.#deps.onTransaction();
    work?.start();
    this.window.onSent(now);
    return new Permit(this, request, now);
  }

  #onError(permit: Permit, error: unknown, now: number): void {
    const kind = TikvError.is(error) ? error.kind : undefined;
    const hasTimeLeft = now < permit.expiresAt;
    // A transaction that times out aborts its reads.
    const isSilent = kind === "timeout" || !hasTimeLeft
      ? this.window.onTimeout(permit, now, canWaitForLock(permit.command))
      : kind === "connection" && this.estimator.respondedAt < permit.sentAt;
    // Had the waiting requests been sent, they would now be retried too, and find their regions' new leaders.
    if (kind !== undefined && isSilent && hasTimeLeft) this.queue.failAll(kind, "the store does not respond");
  }
}

function canWaitForLock({ quirks }: Descriptor<unknown, unknown>): boolean {
  return quirks.hasWaitedForLock !== undefined;
}

/** A response with an error may have skipped a part of the store's queue, or waited for a lock. */
function isServed({ quirks }: Descriptor<unknown, unknown>, response: unknown): boolean {
  const { regionError, errors } = response as {
    readonly regionError?: unknown;
    readonly errors?: readonly unknown[];
  };
  return regionError === undefined && !errors?.length && quirks.hasWaitedForLock?.(response) !== true;
}

/** The part of its time that a write, or a request of high priority, allows the store's queue to take. */
const WRITE_SHARE = 0.9;
const HIGH_SHARE = 0.5;
/** A write is sent only with this many times the expected latency left. */
const WRITE_MARGIN = 1.5;
/** The weights of a transaction with more, or fewer, round trips than the estimate. */
const ROUND_TRIPS_RISE = 1 / 4;
const ROUND_TRIPS_DECAY = 1 / 256;
