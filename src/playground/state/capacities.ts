// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../../async/time/clock.ts";
import { type Capacity, WorkQueue } from "./work_queue.ts";

/** The queue of a store, and the queued and running work that counts toward TiKV's limits. */
export interface Backlog {
  readonly queue: WorkQueue;
  reads: number;
  writeBytes: number;
}

/** The queues of the stores and of PD. PD's members and microservices share one. */
export class Capacities {
  readonly pd: WorkQueue;
  readonly #clock: Clock;
  readonly #storeCapacity: Capacity | undefined;
  readonly #stores = new Map<bigint, Backlog>();

  constructor(
    clock: Clock,
    options: { readonly storeCapacity: Capacity | undefined; readonly pdCapacity: Capacity | undefined },
  ) {
    this.#clock = clock;
    this.#storeCapacity = options.storeCapacity;
    this.pd = new WorkQueue(clock, options.pdCapacity);
  }

  store(id: bigint): Backlog {
    let backlog = this.#stores.get(id);
    if (backlog === undefined) {
      backlog = { queue: new WorkQueue(this.#clock, this.#storeCapacity), reads: 0, writeBytes: 0 };
      this.#stores.set(id, backlog);
    }
    return backlog;
  }

  /** Drops the requests of a store that has stopped. */
  clearStore(id: bigint): void {
    const backlog = this.store(id);
    backlog.queue.clear();
    backlog.reads = backlog.writeBytes = 0;
  }

  clear(): void {
    this.pd.clear();
    for (const id of this.#stores.keys()) this.clearStore(id);
  }
}
