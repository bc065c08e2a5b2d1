// SPDX-License-Identifier: Apache-2.0

import { cloneError } from "../../errors.ts";
import type { Deadline } from "../time/deadline.ts";

interface Flight<V> {
  readonly result: Promise<V>;
  readonly controller: AbortController;
  waiters: number;
  isSettled: boolean;
  /** Whether a waiter has received the original error. The other waiters get copies. */
  hasThrown: boolean;
}

/** Work that concurrent callers share. */
export interface FlightTask<V> {
  readonly deadline: Deadline;
  /** The action named in timeout errors, such as `"load the region"`. */
  readonly action: string;
  /** The signal is aborted when the task is canceled. */
  run(signal: AbortSignal, isAbandoned: () => boolean): Promise<V>;
}

/**
 * Deduplicates concurrent tasks by key, like Go's `singleflight`. Each waiter has its own deadline, and the
 * task is canceled only when the last waiter leaves.
 */
export class SingleFlight<K, V> {
  readonly #flights = new Map<K, Flight<V>>();
  /** Tasks that continue without a waiter. */
  readonly #abandoned = new Map<K, Flight<V>>();
  #maxAbandoned: number;

  /**
   * @param options.maxAbandoned how many tasks, of different keys, may continue after their last waiter has left. Such a
   * task needs its own timeout. Later callers do not join it, because it may be stuck.
   */
  constructor({ maxAbandoned = 0 }: { readonly maxAbandoned?: number } = {}) {
    this.#maxAbandoned = maxAbandoned;
  }

  get size(): number {
    return this.#flights.size;
  }

  /** Joins the key's task in flight, or starts one. */
  async run(key: K, task: FlightTask<V>): Promise<V> {
    task.deadline.throwIfExpired(task.action);
    const flight = this.#flights.get(key) ?? this.#start(key, task);
    flight.waiters++;
    try {
      return await task.deadline.race(flight.result, task.action);
    } catch (error) {
      if (task.deadline.isAbortReason(error)) throw error;
      if (flight.hasThrown) throw cloneError(error);
      flight.hasThrown = true;
      throw error;
    } finally {
      flight.waiters--;
      if (flight.waiters === 0 && !flight.isSettled) {
        // A later caller must start a new task instead of joining this one.
        this.#remove(key, flight);
        if (this.#abandoned.size < this.#maxAbandoned && !this.#abandoned.has(key)) {
          this.#abandoned.set(key, flight);
        } else flight.controller.abort();
      }
    }
  }

  /** Cancels the tasks that have no waiter, now and in the future. */
  cancelAbandoned(): void {
    this.#maxAbandoned = 0;
    for (const { controller } of this.#abandoned.values()) controller.abort();
  }

  #start(key: K, task: FlightTask<V>): Flight<V> {
    const controller = new AbortController();
    const result = startTask(
      task,
      controller.signal,
      () => this.#abandoned.get(key)?.controller === controller,
    );
    const flight: Flight<V> = { result, controller, waiters: 0, isSettled: false, hasThrown: false };
    this.#flights.set(key, flight);
    const onSettled = (): void => {
      flight.isSettled = true;
      this.#remove(key, flight);
    };
    result.then(onSettled, onSettled);
    return flight;
  }

  #remove(key: K, flight: Flight<V>): void {
    if (this.#flights.get(key) === flight) this.#flights.delete(key);
    if (this.#abandoned.get(key) === flight) this.#abandoned.delete(key);
  }
}

async function startTask<V>(
  task: FlightTask<V>,
  signal: AbortSignal,
  isAbandoned: () => boolean,
): Promise<V> {
  return await task.run(signal, isAbandoned);
}
