// SPDX-License-Identifier: Apache-2.0

import type { Deadline } from "../time/deadline.ts";
import { NO_PRETENURE } from "../../bytes/pretenure.ts";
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
  #available: number;
  /** Created by the first wait. */
  #waiters: WaitQueue<PermitWaiter> | undefined;

  constructor(permits: number) {
    if (!(permits > 0)) {
      throw new RangeError(`Cannot make a semaphore of ${permits} permits: expected more than 0`);
    }
    this.#available = permits;
  }

  get available(): number {
    return this.#available;
  }

  get waiting(): number {
    return this.#waiters?.size ?? 0;
  }

  tryAcquire(): Permit | undefined {
    if (this.#available < 1) return undefined;
    this.#available--;
    return this.#newPermit();
  }

  /** Waits for a permit. Rejects if the deadline expires or is aborted first. */
  acquire(deadline: Deadline, action: string): Promise<Permit> {
    return new Promise((resolve, reject) => {
      if (deadline.isAborted) return reject(deadline.signal?.reason);
      const permit = this.tryAcquire();
      if (permit !== undefined) return resolve(permit);
      const waiter: PermitWaiter = { isDone: false, resolve, stop: () => {} };
      (this.#waiters ??= new WaitQueue()).add(waiter);
      waiter.stop = deadline.onExpired(action, (reason) => {
        waiter.isDone = true;
        this.#waiters?.recordDone();
        reject(reason);
      });
    });
  }

  #newPermit(): Permit {
    let isHeld = true;
    const release = (): void => {
      if (!isHeld) return;
      isHeld = false;
      const next = this.waiting === 0 ? undefined : this.#waiters?.dequeue(1)[0];
      if (next === undefined) {
        this.#available++;
        return;
      }
      next.stop();
      next.resolve(this.#newPermit());
    };
    return { ...NO_PRETENURE, release, [Symbol.dispose]: release };
  }
}
