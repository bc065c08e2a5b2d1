// SPDX-License-Identifier: Apache-2.0
// The requests to one store that share a window and a queue.

import { afterPendingIo } from "../../async/time/pending_io.ts";
import { withoutStackTrace } from "../../async/operation/rejections.ts";
import type { Work } from "../../async/operation/work.ts";
import { type ErrorKind, TikvError } from "../../errors.ts";
import type { EventOf } from "../../observe/events.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import { KvBatchRollback } from "../commands/descriptors.ts";
import { GRPC, type RpcError, unsentError } from "../grpc_status.ts";
import { Estimator } from "./estimator.ts";
import { Excess } from "./excess.ts";
import {
  type AdmissionRequest,
  earlierDeadline,
  Permit,
  queueRankOf,
  WaitingRequest,
} from "./lane_request.ts";
import { Lateness } from "./lateness.ts";
import { Livelock } from "./livelock.ts";
import { AdmissionQueue, type Outlet, type QueueDeps } from "./queue.ts";
import { isRerouted } from "./read_routing.ts";
import { limitWait } from "./replica_wait.ts";
import { RequestBudgets } from "./request_budgets.ts";
import { isMeasurable, isSuccess } from "./responses.ts";
import { mayBeLonger, type ShortCalls } from "./short_calls.ts";
import type { Attempt } from "./silence.ts";
import { TransactionProfile } from "./transaction_profile.ts";
import { rankOf } from "./waiter.ts";
import { Window } from "./window.ts";

export interface LaneDeps extends QueueDeps {
  /** The client's round trip to the cluster, without the queue of any store. It is 0 if unknown. */
  readonly distanceMs: () => number;
  /** The current round trip to PD. It is 0 if unknown. */
  readonly pdLatencyMs: () => number;
  /** Called when a transaction sends its first request, other than a rerouted read. */
  readonly onTransaction: () => void;
  /** Called when a transaction ends after it has only read. */
  readonly onReadOnlyTransaction: () => void;
  /** See `ReadRouting`. */
  readonly hasReadOnlyTransactions: (budgetMs: number) => boolean;
  /** How many `client.transaction()` calls have succeeded, on any store. */
  readonly succeededTransactions: () => number;
  /** Whether so many background tasks are pending that the client may soon skip new ones. */
  readonly isCleanupUrgent: () => boolean;
  /** Whether the call queue has calls left for a later step. */
  readonly isProcessBehind: () => boolean;
  /** The part of the length, the demand and the rejections of the call queue and the start queue that a lane can expect. */
  readonly waitingBefore: (lane: Lane) => number;
  readonly demandBefore: (lane: Lane, now: number) => number;
  readonly rejectionsBefore: (lane: Lane) => number;
}

export class Lane implements Outlet<WaitingRequest> {
  readonly labels: Pick<EventOf<"admission">, "address" | "lane">;
  readonly estimator: Estimator;
  readonly window: Window;
  readonly lateness: Lateness;
  readonly queue: AdmissionQueue<WaitingRequest>;
  /** The other lane of the same store. */
  other: Lane | undefined;
  readonly #deps: LaneDeps;
  readonly #transactions = new TransactionProfile();
  readonly #budgets: RequestBudgets;
  readonly #livelock = new Livelock();
  readonly #excess = new Excess();
  /** The requests that were served outside `client.transaction()`, without cleanup. */
  #successes = 0;
  /** The pending requests that can wait for a lock in the store. */
  #lockRequests = 0;
  /** Whether a request has shown that calls may be waiting for locks, since the queue was last empty. */
  #mayHaveContention = false;

  constructor(labels: Lane["labels"], deps: LaneDeps) {
    this.labels = labels;
    this.#deps = deps;
    this.estimator = new Estimator(deps.distanceMs, deps.pdLatencyMs);
    this.window = new Window(this.estimator, deps.clock, deps.isProcessBehind);
    this.lateness = new Lateness(this.estimator, this.window, this.#transactions);
    this.#budgets = new RequestBudgets(this.estimator, this.window, this.#transactions);
    this.queue = new AdmissionQueue<WaitingRequest>(this, deps);
  }

  get isIdle(): boolean {
    return this.estimator.inFlight + this.queue.length === 0;
  }

  /** The requests in flight and waiting, and the calls that it can expect from the queues before it. */
  get pending(): number {
    return this.estimator.inFlight + this.queue.length + this.#deps.waitingBefore(this);
  }

  /** Whether the store serves all that it can, and the requests that wait will not all be sent in time. */
  get isShedding(): boolean {
    return this.window.state === "limited" && this.queue.length > 0 && this.queue.isShedding;
  }

  /** Returns a permit if the request can be sent now. Otherwise, the caller must `wait()`. */
  tryAcquire(request: AdmissionRequest, now: number): Permit | undefined {
    const { estimator, window, queue } = this;
    const { command, operation, operation: { existingWork: work } } = request;
    const attempt = this.#attemptOf(request);
    const timeoutMs = this.#budgets.onRequest(request, attempt.flow, now);
    const isNewCall = !command.cost.endsLocks &&
      (work === undefined ? operation.attempts === 0 : !this.#continues(work));
    const deadline = earlierDeadline(operation);
    if (work !== undefined) {
      work.lane = this;
      work.startedAt ??= deadline.startedAt;
    }
    estimator.arrivals.onRequest(window.budget.ms * this.#transactions.weightedRoundTrips(), now);
    if (isNewCall) {
      estimator.arrivals.onCall(now - deadline.startedAt);
      // The lane of the writes would otherwise take the rerouting for the end of its surge.
      if (isRerouted(work, this)) this.other?.estimator.arrivals.onCall(now - deadline.startedAt);
    }
    window.onRequest(queue.length, now);
    if (queue.hasReportedWindow && window.state === "open") queue.report(now);
    const isLate = command.cost.writesData &&
      this.lateness.holdsWrite(attempt.flow, deadline.at - now);
    const hasRoom = queue.length === 0 && !isLate && window.nextSendAt(attempt, now, timeoutMs) <= now &&
      this.lateness.attemptAt(request, attempt.flow, deadline.at) <= now;
    const maySend = hasRoom || (work?.reservations ?? 0) > 0 ||
      (window.state === "silent" && window.sendsAhead(attempt, !queue.outranks(queueRankOf(request)), now));
    return maySend ? this.#admit(request, attempt, now) : undefined;
  }

  /**
   * Resolves to a permit, or to the error of a request that was not sent.
   * @param hasSpareReplica for a read that other stores can serve, whether one of them has room
   */
  wait(request: AdmissionRequest, now: number, hasSpareReplica?: () => boolean): Promise<Permit | TikvError> {
    return new Promise((resolve) => {
      const waiter = new WaitingRequest(this, request, this.#attemptOf(request), now);
      const { work } = request.operation;
      const timer = limitWait(waiter, {
        clock: this.#deps.clock,
        queue: this.queue,
        shouldLeave: hasSpareReplica &&
          (() => this.isShedding && this.#mayOnlyRead(work) && hasSpareReplica()),
      });
      if (this.queue.length === 0) this.#startBacklog();
      this.#countExcess(now);
      // A rollback also follows a transaction that this queue has rejected.
      this.#mayHaveContention ||= waiter.flow.hasLockWaits && waiter.command !== KvBatchRollback;
      // A single call has no work until it waits.
      work.lane = this;
      if (waiter.progress !== "here" && !isRerouted(work, this)) work.addWaiting(waiter);
      this.queue.add(waiter, now, (error) => {
        timer?.cancel();
        this.window.onWaited(this.#deps.clock.now());
        resolve(error ?? waiter.permit as Permit);
      });
    });
  }

  settle(permit: Permit, isError: boolean, outcome: unknown, now: number = this.#deps.clock.now()): void {
    if (canWaitForLock(permit.command)) this.#lockRequests--;
    if (!permit.flow.isStraggler(permit)) this.estimator.onEnded(permit);
    const hasExpired = now >= permit.expiresAt && !permit.command.cost.endsLocks;
    if (hasExpired && permit.work !== undefined && !this.window.isStalled(permit, now)) {
      this.#livelock.onExpired(permit.work, this.estimator);
    }
    if (!isError) {
      this.estimator.respondedAt = now;
      // The whole backlog is sent now. If the newest calls went first, the oldest would time out behind them.
      if (this.window.onResponse(permit, now)) this.queue.forgetRejections();
      if (isMeasurable(permit, outcome)) this.#onServed(permit, now);
      else permit.flow.onUnmeasured(permit, now);
    } else if (permit.isInChannel) this.#onError(permit, outcome, now);
    if (this.queue.length > 0) this.queue.dispatch(now);
  }

  onLateResponse(permit: Permit, response: unknown): void {
    const now = this.#deps.clock.now();
    if (!this.window.onLateResponse(permit, isSuccess(permit, response), now)) return;
    this.queue.forgetRejections();
    if (this.queue.length > 0) this.queue.dispatch(now);
  }

  get windowSize(): number | undefined {
    const { state, size } = this.window;
    return state === "open" ? undefined : state === "silent" ? 1 : size;
  }

  nextPassAt(waiter: WaitingRequest, waitingSince: number, now: number): number {
    if (this.lateness.isFutile(waiter, this.queue.isShedding, now)) return Infinity;
    // The holder of the lock may be in the queue.
    const mayBeBlocked = 2 * this.#lockRequests > this.estimator.inFlight;
    if (!mayBeBlocked && this.lateness.lacksMargin(waiter, this.#alternatives, this.queue, now)) {
      return Infinity;
    }
    // A waiter with a long timeout, such as a background commit, also delays those behind it.
    const { request, queuedAt, expiresAt } = this.queue.mostUrgent ?? waiter;
    const attemptAt = this.lateness.attemptAt(waiter.request, waiter.flow, expiresAt);
    if (attemptAt > now) return attemptAt;
    const timeLeftMs = Math.min(
      this.#transactions.timeoutPerRoundTripMs(request.operation),
      expiresAt - queuedAt,
    );
    const at = this.window.nextSendAt(waiter, waitingSince, timeLeftMs);
    return Math.min(
      at,
      at === Infinity && mayBeBlocked ? this.window.nextSendBesideLockWaitsAt() : Infinity,
      this.lateness.lastChanceAt(waiter, this.queue.length),
    );
  }

  /** Too high an estimate would start the shedding, and make the oldest calls fail although all had time. */
  drainMs(count: number): number {
    if (this.window.state !== "limited") return 0;
    const { started } = this.queue;
    const newCalls = count - started + this.#deps.waitingBefore(this);
    return (started + newCalls * this.#transactions.meanRoundTrips) / this.estimator.rate;
  }

  finiteBacklog(now: number): ShortCalls | undefined {
    const { state, budget } = this.window;
    if (state === "open" || state === "silent") return undefined;
    const { shortCalls } = this.#transactions;
    // Fixed callers are already served in order, but the short ones still need their share beside longer work.
    const needsShare = shortCalls !== "all" && this.#hasFixedCallers;
    if (!needsShare && !this.#excess.isBurst(budget.ms, now)) return undefined;
    // Without a limit, only the rejections of longer work keep a queue shedding.
    if (shortCalls === "all") return state === "limited" ? shortCalls : undefined;
    // Longer work of a high priority goes first, so the short calls cannot count on their share.
    if (budget.hasHighPriority(now)) return undefined;
    return shortCalls === "new calls" || this.queue.hasRawWrites ? shortCalls : undefined;
  }

  /** How long a call would take behind all pending calls. It is 0 if none waits. */
  inOrderMs(now: number): number {
    if (this.queue.length === 0) return 0;
    if (this.window.state === "silent") return Infinity;
    const { meanRoundTrips, elsewhereMs } = this.#transactions;
    const { pending } = this;
    const ms = Math.min(pending / this.estimator.rate, this.window.liftedMs(pending, now));
    return ms * meanRoundTrips + elsewhereMs;
  }

  /** Whether `inOrderMs()` varies little: calls have about one round trip, and the store has no long queue of other clients. */
  get isPredictable(): boolean {
    return this.#transactions.shortCalls === "all" && 2 * this.estimator.latencyMs < this.window.budget.ms;
  }

  onRejected(waiter: WaitingRequest): void {
    if (this.#transactions.shortCalls === "all" || !mayBeLonger(waiter)) return;
    // A first read can be that of a longer transaction even if most calls are short.
    if (waiter.roundTrips > 1 || !waiter.writesData) this.#excess.onLongerRejection();
  }

  /** Records a transaction that has succeeded with one round trip. */
  onShortTransaction(): void {
    this.#excess.onShortSuccess();
    this.#transactions.onShortTransaction();
  }

  onReadOnlyTransaction(): void {
    this.#deps.onReadOnlyTransaction();
  }

  neededMs(waiter: WaitingRequest): number {
    return this.lateness.neededMs(waiter, this.#alternatives, this.queue);
  }

  /** Keeps commits from using up the time of more important calls, or of the other transactions of their burst. */
  yieldsTo({ request, queuedAt, expiresAt }: WaitingRequest, other: WaitingRequest): boolean {
    // Calls of higher priority go first, unless they are an overload that would keep the locks in place.
    const ahead = this.queue.lengthUpTo(other.rank) - this.queue.cleanup;
    if (other.rank < rankOf(request.priority) && ahead <= Math.max(1, this.window.size)) return true;
    if (this.#mayHaveContention || !request.command.cost.endsLocks || this.#deps.isCleanupUrgent()) {
      return false;
    }
    if (other.rank > rankOf(request.priority) || other.expiresAt >= expiresAt) return false;
    if (other.progress !== "none" && other.flow.writesData && other.queuedAt < queuedAt) return true;
    if (request.operation.work.isTransaction) return false;
    // Postponed rollbacks would make room for more transactions that another store rejects, and so for more rollbacks.
    if (this.queue.isShedding && !request.command.cost.writesData) return false;
    return other.startedAt < queuedAt && other.expiresAt < queuedAt + request.attemptTimeoutMs;
  }

  pass(waiter: WaitingRequest, now: number): void {
    waiter.permit = this.#admit(waiter.request, waiter, now);
  }

  error({ request }: Pick<WaitingRequest, "request">, kind: ErrorKind, reason?: string): RpcError {
    const { name: method } = request.command;
    const { address } = this.labels;
    const { latencyMs, inFlight } = this.estimator;
    reason ??= this.window.state === "silent"
      ? "the store does not respond"
      : `the store is overloaded, with ${latencyMs > 0 ? `a latency of ${Math.ceil(latencyMs)} ms, ` : ""}` +
        `${inFlight} requests in flight and ${this.queue.length} waiting`;
    const message = `RPC error (${method} to ${address}): ${reason}; the request was not sent`;
    const code = kind === "overloaded" ? GRPC.RESOURCE_EXHAUSTED : GRPC.UNAVAILABLE;
    // The frames of the queue would say nothing, and the call adds those of its caller.
    return withoutStackTrace(() => unsentError(kind, message, { code, context: { method, address } }));
  }

  get #hasFixedCallers(): boolean {
    return this.#deps.fixedCallers?.isConfirmed === true;
  }

  /** How many other calls could use the place of a waiter. */
  get #alternatives(): number {
    const { queue } = this;
    return Math.max(0, queue.length - queue.cleanup - 1) + this.#deps.waitingBefore(this);
  }

  /** A transaction that writes would return from a follower, and go before the new calls. */
  #mayOnlyRead({ isTransaction }: Work): boolean {
    return !isTransaction || this.#deps.hasReadOnlyTransactions(this.window.budget.ms);
  }

  #startBacklog(): void {
    const { window, queue } = this;
    const { clock } = this.#deps;
    this.#mayHaveContention = this.#lockRequests > 0;
    if (window.state !== "open" || window.polledAt === Infinity || clock.turn === undefined) return;
    // No response can arrive while the process starts the calls of a burst.
    window.polledAt = Infinity;
    afterPendingIo(clock, () => {
      window.polledAt = clock.now();
      if (queue.length > 0) queue.dispatch(window.polledAt);
    });
  }

  #countExcess(now: number): void {
    const { queue } = this;
    const rejections = queue.totalRejections + this.#deps.rejectionsBefore(this);
    if (queue.length === 0 && !queue.hasRejected(now)) this.#excess.restart(rejections, now);
    // The background commits of a burst would make it look like a lasting overload.
    this.#excess.onWait(this.pending - queue.cleanup + 1, rejections, now);
  }

  #attemptOf({ command, priority, operation, attemptTimeoutMs, regionId }: AdmissionRequest): Attempt {
    const { at, startedAt } = earlierDeadline(operation);
    return {
      flow: this.estimator.flow(command, priority),
      timeoutMs: Math.min(at - startedAt, attemptTimeoutMs),
      command,
      regionId,
    };
  }

  /** Whether the work's latest request was in this lane. A transaction can use both lanes of a store. */
  #continues({ lane, isTransaction }: Work): boolean {
    return lane === this || (isTransaction && lane === this.other);
  }

  #admit(request: AdmissionRequest, attempt: Attempt, now: number): Permit {
    const work = request.operation.existingWork;
    if (canWaitForLock(request.command)) {
      this.#lockRequests++;
      if (work !== undefined) work.hasLocks = true;
    }
    // A rerouted read gains its transaction no precedence over new calls, and shows no room for more of them.
    if (work !== undefined && isRerouted(work, this)) work.hasReroutedReads = true;
    else {
      if (work?.isTransaction === true && work.progressIn(this) === "none") this.#deps.onTransaction();
      work?.start(this, this.isShedding);
    }
    this.window.onSent(attempt, now);
    return new Permit(this, request, attempt, now);
  }

  #onServed(permit: Permit, now: number): void {
    const { estimator, window, queue } = this;
    if (permit.work?.isTransaction === true) permit.work.idleSince = now;
    if ((permit.work?.deadline?.at ?? Infinity) === Infinity && !permit.command.cost.endsLocks) {
      this.#successes++;
      this.#excess.onShortSuccess();
    }
    if (permit.flow.isStraggler(permit)) return;
    if (estimator.onServed(permit, window.budget.ms, now)) {
      const demand = queue.demand(now) + this.#deps.demandBefore(this, now);
      const { pending } = this;
      const hasRejected = queue.hasRejected(now);
      const isShedding = this.isShedding || hasRejected;
      this.#budgets.weighReads(now);
      const roundTrips = this.#transactions.weightedRoundTrips();
      const successes = this.#successes + this.#deps.succeededTransactions();
      const isLivelocked = this.#livelock.observe(successes, estimator.latencyMs, now);
      if (this.other !== undefined) window.otherLane.observe(this.other, estimator, window.budget.ms, now);
      if (window.state !== "limited") estimator.rate *= window.otherLane.shareGrowth(permit, pending);
      const { cleanup, length, mostUrgent } = queue;
      const isLate = now + this.drainMs(length - cleanup) > (mostUrgent?.expiresAt ?? Infinity);
      window.onInterval({
        demand,
        pending,
        cleanup,
        isLate,
        isShedding,
        hasRejected,
        isLivelocked,
        hasFixedCallers: this.#hasFixedCallers,
        roundTrips,
      }, now);
    }
    window.onServed(permit, now);
  }

  #onError(permit: Permit, error: unknown, now: number): void {
    const kind = TikvError.is(error) ? error.kind : undefined;
    const hasTimeLeft = now < permit.expiresAt;
    // A transaction that times out aborts its reads.
    const isSilent = kind === "timeout" || !hasTimeLeft
      ? this.#onTimeout(permit, now)
      : kind === "connection" && this.estimator.respondedAt < permit.sentAt;
    // Had the waiting requests been sent, they would now be retried too, and find their regions' new leaders.
    if (kind !== undefined && isSilent && hasTimeLeft) this.queue.failAll(kind, "the store does not respond");
  }

  /** Returns whether the store has been silent since the request was sent. */
  #onTimeout(permit: Permit, now: number): boolean {
    const { window, estimator: { respondedAt } } = this;
    const { flow, command, sentAt } = permit;
    if (flow.isStraggler(permit)) return false;
    window.onTimeout(permit, now);
    return respondedAt < sentAt && now - sentAt >= window.budget.ms / 2 && !canWaitForLock(command);
  }
}

function canWaitForLock({ quirks }: Descriptor<unknown, unknown>): boolean {
  return quirks.hasWaitedForLock !== undefined;
}
