// SPDX-License-Identifier: Apache-2.0

import type { Deadline } from "../time/deadline.ts";
import { WaitQueue } from "./wait_queue.ts";

/** A semaphore permit. Releasing it is idempotent. */
export interface Permit {
  release(): void;
  [Symbol.dispose](): void;
}

interface PermitWaiter {
  isDone: boolean;
  resolve(permit: Permit): void;
  stop(): void;
}

/** A counting semaphore with FIFO waiters. */
export class Semaphore {
  #free: number;
  readonly #waiting = new WaitQueue<PermitWaiter>();

  constructor(permits: number) {
    if (!(permits > 0)) {
      throw new RangeError(`Cannot make a semaphore of ${permits} permits: expected more than 0`);
    }
    this.#free = permits;
  }

  /** Number of available permits. */
  get free(): number {
    return this.#free;
  }

  get waiting(): number {
    return this.#waiting.size;
  }

  /** Returns a permit if one is available. */
  tryAcquire(): Permit | undefined {
    if (this.#free < 1) return undefined;
    this.#free--;
    return this.#permit();
  }

  /** Waits for a permit. Rejects if the deadline expires or is aborted first. */
  acquire(deadline: Deadline, what: string): Promise<Permit> {
    return new Promise((resolve, reject) => {
      if (deadline.isAborted) return reject(deadline.signal?.reason);
      const permit = this.tryAcquire();
      if (permit !== undefined) return resolve(permit);
      const waiter: PermitWaiter = { isDone: false, resolve, stop: () => {} };
      this.#waiting.add(waiter);
      waiter.stop = deadline.onExpired(what, (reason) => {
        waiter.isDone = true;
        this.#waiting.noteDone();
        reject(reason);
      });
    });
  }

  #permit(): Permit {
    let isHeld = true;
    const release = (): void => {
      if (!isHeld) return;
      isHeld = false;
      const [next] = this.#waiting.take(1);
      if (next === undefined) {
        this.#free++;
        return;
      }
      next.stop();
      next.resolve(this.#permit());
    };
    return { release, [Symbol.dispose]: release };
  }
}
