// SPDX-License-Identifier: Apache-2.0
// The capacity of a server: a fixed number of workers behind a FIFO queue.

import { WaitQueue } from "../../async/sync/wait_queue.ts";
import type { Clock, Timer } from "../../async/time/clock.ts";
import { DeadlineHeap, type HeapEntry } from "../../async/time/deadline_heap.ts";
import { checkNames, optionNames } from "../../config/checks.ts";
import type { FaultTarget } from "../faults.ts";

/** The capacity of a server: `concurrency * 1000 / serviceMs` requests per second. Further requests queue. */
export interface Capacity {
  /** How long a request occupies a worker, in milliseconds, or a function that returns it for a request. */
  readonly serviceMs: number | ((request: FaultTarget) => number);
  /**
   * Number of workers.
   *
   * @default {1}
   */
  readonly concurrency?: number | undefined;
}

/** A request that needs a worker. The times are clock times. */
export interface Work {
  readonly target: () => FaultTarget;
  /** Called when a worker is free. If it returns false, the request is dropped at no cost. */
  start(at: number): boolean;
  finish(at: number): void;
}

interface QueuedWork {
  readonly work: Work;
  readonly arrivedAt: number;
  readonly serviceMs: number;
  readonly isDone: false;
}

interface RunningWork extends HeapEntry {
  readonly work: Work;
}

/** Validates a capacity; undefined means unlimited. */
export function checkCapacity(name: string, capacity: Capacity | undefined): Capacity | undefined {
  if (capacity === undefined) return undefined;
  checkNames(`"${name}"`, capacity, CAPACITY_NAMES);
  const { serviceMs, concurrency = 1 } = capacity;
  if (typeof serviceMs !== "function") checkServiceMs(`${name}.serviceMs`, serviceMs);
  if (!Number.isInteger(concurrency) || concurrency < 1) {
    throw new RangeError(`Invalid ${name}.concurrency: ${concurrency}, expected a positive integer`);
  }
  return { serviceMs, concurrency };
}

/**
 * Serves requests in order of arrival. A worker starts its next request at the time at which the previous one
 * was due, so a timer that fires late does not reduce the capacity.
 */
export class WorkQueue {
  readonly #clock: Clock;
  #capacity: Capacity | undefined;
  #queued = new WaitQueue<QueuedWork>();
  #running = new DeadlineHeap<RunningWork>();
  #timer: Timer | undefined;
  #firesAt = Infinity;
  #queuedServiceMs = 0;

  constructor(clock: Clock, capacity: Capacity | undefined) {
    this.#clock = clock;
    this.#capacity = capacity;
  }

  /** Whether a new request must go through {@linkcode WorkQueue.add}. */
  get isLimited(): boolean {
    return this.#capacity !== undefined;
  }

  get concurrency(): number {
    return this.#capacity?.concurrency ?? Infinity;
  }

  /** How long a new request would wait for a worker. */
  get estimatedWaitMs(): number {
    return this.#queued.size === 0 ? 0 : this.#queuedServiceMs / this.concurrency;
  }

  /** Changes the capacity. Queued requests keep their service time. */
  setCapacity(capacity: Capacity | undefined): void {
    this.#capacity = capacity;
    this.#startQueued(this.#clock.now());
    this.#arm();
  }

  add(work: Work): void {
    const cost = this.#capacity?.serviceMs ?? 0;
    const serviceMs = typeof cost === "number" ? cost : checkServiceMs("serviceMs", cost(work.target()));
    const arrivedAt = this.#clock.now();
    this.#queued.add({ work, arrivedAt, serviceMs, isDone: false });
    this.#queuedServiceMs += serviceMs;
    this.#startQueued(arrivedAt);
    this.#arm();
  }

  /** Drops every request without a response, as a crash does. */
  clear(): void {
    this.#queued = new WaitQueue();
    this.#running = new DeadlineHeap();
    this.#queuedServiceMs = 0;
    this.#arm();
  }

  #startQueued(freeAt: number): void {
    while (this.#running.size < this.concurrency) {
      const [next] = this.#queued.dequeue(1);
      if (next === undefined) return;
      this.#queuedServiceMs -= next.serviceMs;
      const at = Math.max(freeAt, next.arrivedAt);
      if (next.work.start(at)) this.#running.add({ work: next.work, heapIndex: -1 }, at + next.serviceMs);
    }
  }

  #arm(): void {
    const dueAt = this.#running.earliestAt;
    if (dueAt === this.#firesAt) return;
    this.#timer?.cancel();
    this.#firesAt = dueAt;
    this.#timer = dueAt === Infinity ? undefined : this.#clock.timer(dueAt - this.#clock.now(), this.#fire);
  }

  readonly #fire = (): void => {
    // Rounding can make a timer fire just before its due time.
    const now = Math.max(this.#clock.now(), this.#firesAt);
    this.#timer = undefined;
    this.#firesAt = Infinity;
    for (let at = this.#running.earliestAt; at <= now; at = this.#running.earliestAt) {
      this.#running.takeExpired(at)?.work.finish(at);
      this.#startQueued(at);
    }
    this.#arm();
  };
}

function checkServiceMs(name: string, value: number): number {
  if (Number.isFinite(value) && value >= 0) return value;
  throw new RangeError(`Invalid ${name}: ${String(value)}, expected a non-negative number of milliseconds`);
}

const CAPACITY_NAMES = optionNames<Capacity>({ serviceMs: true, concurrency: true });
