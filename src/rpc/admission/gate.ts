// SPDX-License-Identifier: Apache-2.0

import type { CallLimit } from "../../async/operation/call_limit.ts";
import type { Work } from "../../async/operation/work.ts";
import { type AbortListener, listenToAbort, onListenerDone } from "../../async/sync/abort.ts";
import type { Clock } from "../../async/time/clock.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import { DeadlineHeap, type HeapEntry } from "../../async/time/deadline_heap.ts";
import { DeadlineTimer } from "../../async/time/deadline_timer.ts";
import type { LagMeter } from "../../async/time/lag_meter.ts";
import type { ErrorKind, TikvError } from "../../errors.ts";
import type { EventOf, Observer } from "../../observe/events.ts";
import { AdmissionQueue, type Queued, type WaiterList } from "./queue.ts";

export interface GateDeps {
  readonly clock: Clock;
  readonly lag: LagMeter;
  readonly observer: Observer | undefined;
  readonly calls: CallLimit;
  readonly onRejected: (error: TikvError) => void;
}

/** A request or a transaction in the queue of a gate. */
export class Waiter implements Queued, HeapEntry, AbortListener {
  readonly work: Work;
  readonly deadline: Deadline;
  readonly timeoutMs: number;
  bytes = 0;
  isFinishing = false;
  expiresAt: number;
  heapIndex = -1;
  queuedAt = 0;
  list: WaiterList<this> | undefined;
  previous: this | undefined;
  next: this | undefined;
  /** Set only while it waits. */
  onTurn: ((error?: TikvError) => void) | undefined;
  readonly #gate: { cancel(waiter: Waiter): void };

  constructor(
    gate: { cancel(waiter: Waiter): void },
    { work, deadline, timeoutMs }: Pick<Waiter, "work" | "deadline" | "timeoutMs">,
  ) {
    this.#gate = gate;
    this.work = work;
    this.deadline = deadline;
    this.timeoutMs = timeoutMs;
    this.expiresAt = Math.min(deadline.at, work.deadlineAt);
  }

  /** Part of `AbortListener`. */
  get isDone(): boolean {
    return this.onTurn === undefined;
  }

  onAbort(): void {
    this.#gate.cancel(this);
  }
}

/** A queue whose waiters pass when there is room for them, and are rejected when they run out of time. */
export abstract class Gate<W extends Waiter> {
  protected readonly queue: AdmissionQueue<W> = new AdmissionQueue();
  protected readonly timer: DeadlineTimer;
  protected needsReport = false;
  readonly #deps: GateDeps;
  readonly #labels: Pick<EventOf<"admission">, "address" | "lane">;
  readonly #maxBacklog: number;
  readonly #expiries = new DeadlineHeap<W>();
  #isDispatching = false;
  /** The longest wait of a waiter that passed, and the rejections, since the last `admission` event. */
  #queueMs = 0;
  #rejected = 0;
  #reportedAt = -Infinity;

  /** @param maxBacklog how many may wait during a sustained overload */
  constructor(deps: GateDeps, labels: Pick<EventOf<"admission">, "address" | "lane">, maxBacklog: number) {
    this.#deps = deps;
    this.#labels = labels;
    this.#maxBacklog = maxBacklog;
    this.timer = new DeadlineTimer(deps.clock, (now) => {
      this.dispatch(now);
      return Infinity;
    });
  }

  /** Creates the error of a waiter that did not pass. */
  abstract error(waiter: W, kind: ErrorKind, reason: string): TikvError;
  protected abstract describeOverload(): string;
  protected abstract get windowSize(): number;
  protected abstract get latencyMs(): number;
  protected isTooLate?(waiter: W, now: number): boolean;
  protected abstract hasRoom(waiter: W, now: number): boolean;
  protected abstract pass(waiter: W, now: number): void;

  cancel(waiter: W): void {
    const now = this.#deps.clock.now();
    this.#fail(waiter, now, this.error(waiter, "closed", "the call was aborted before it was sent"));
    this.dispatch(now);
  }

  /** Fails the waiters. */
  failAll(kind: ErrorKind, reason: string): void {
    const now = this.#deps.clock.now();
    for (let waiter = this.queue.peek(now); waiter !== undefined; waiter = this.queue.peek(now)) {
      this.#fail(waiter, now, this.error(waiter, kind, reason));
    }
    this.timer.stop();
  }

  /** Queues a waiter. After `maxWaitMs`, it fails with a `timeout`. */
  protected add(waiter: W, now: number, maxWaitMs: number): void {
    const { token } = waiter.deadline;
    this.queue.add(waiter, now);
    // Expire just before the caller's own timeout, which could not name the cause.
    this.#expiries.add(waiter, Math.min(waiter.expiresAt - EXPIRY_LEAD_MS, now + maxWaitMs));
    if (token !== undefined) listenToAbort(token, waiter);
  }

  /** Rejects the waiters that have run out of time, and lets pass those for which there is room. */
  protected dispatch(now: number): void {
    if (this.#isDispatching) return;
    this.#isDispatching = true;
    const { queue } = this;
    let waiter: W | undefined;
    while ((waiter = this.#expiries.takeExpired(now)) !== undefined) {
      if (now >= waiter.expiresAt - EXPIRY_LEAD_MS) this.reject(waiter, now);
      else this.#fail(waiter, now, this.error(waiter, "timeout", "it could not be sent in time"));
    }
    const { calls } = this.#deps;
    const maxBacklog = this.#maxBacklog + calls.burstSize;
    if (queue.length > maxBacklog && calls.isRejecting(now)) queue.markOverloaded();
    queue.update(now, this.latencyMs);
    for (
      let count = 0;
      count < MAX_SHED && (waiter = queue.hopeless(now, maxBacklog)) !== undefined;
      count++
    ) {
      this.reject(waiter, now);
    }
    while ((waiter = queue.peek(now)) !== undefined) {
      if (this.isTooLate?.(waiter, now)) this.reject(waiter, now);
      else if (this.hasRoom(waiter, now)) this.#pass(waiter, now);
      else break;
    }
    this.#isDispatching = false;
    if (queue.length === 0) this.timer.stop();
    else this.timer.arm(this.#expiries.earliestAt);
    if ((this.needsReport && this.isIdle) || now - this.#reportedAt >= REPORT_INTERVAL_MS) this.report(now);
  }

  get isIdle(): boolean {
    return this.queue.length === 0;
  }

  protected reject(waiter: W, now: number): void {
    this.#rejected++;
    const error = this.error(waiter, "overloaded", this.describeOverload());
    this.#deps.onRejected(error);
    this.#fail(waiter, now, error);
  }

  protected report(now: number): void {
    const { windowSize, queue: { length } } = this;
    this.#deps.observer?.({
      type: "admission",
      ...this.#labels,
      window: windowSize === Infinity ? undefined : Math.floor(windowSize),
      waiting: length,
      queueMs: this.#queueMs,
      rejected: this.#rejected,
    });
    // A report of waiters is followed by one without them.
    this.needsReport = length > 0 || this.#queueMs > 0;
    this.#reportedAt = now;
    this.#queueMs = this.#rejected = 0;
  }

  #pass(waiter: W, now: number): void {
    this.queue.take(waiter);
    this.#expiries.remove(waiter);
    this.#queueMs = Math.max(this.#queueMs, now - waiter.queuedAt);
    this.pass(waiter, now);
    this.#notify(waiter, undefined);
  }

  #fail(waiter: W, now: number, error: TikvError): void {
    this.queue.drop(waiter, now);
    this.#expiries.remove(waiter);
    this.#notify(waiter, error);
  }

  #notify(waiter: W, error: TikvError | undefined): void {
    const { onTurn, deadline: { token } } = waiter;
    waiter.onTurn = undefined;
    this.needsReport = true;
    if (token !== undefined) onListenerDone(token);
    onTurn?.(error);
  }
}

/** Rejecting a whole backlog at once would block the event loop, and delay the responses to writes. */
const MAX_SHED = 512;
const EXPIRY_LEAD_MS = 5;
const REPORT_INTERVAL_MS = 100;
