// SPDX-License-Identifier: Apache-2.0

import type { Deadline } from "../../async/time/deadline.ts";
import { type ErrorKind, TikvError } from "../../errors.ts";
import type { AdmissionQueue, QueueDeps } from "./queue.ts";
import { rankOf, Waiter } from "./waiter.ts";

/** A public call that waits within its timeout, before it has done anything. */
export class WaitingCall extends Waiter {
  readonly name: string;

  constructor(
    name: string,
    { startedAt, at: expiresAt, token: signal }: Deadline,
    priority: number | undefined,
  ) {
    super({ rank: rankOf(priority), startedAt, expiresAt, signal, bytes: 0 });
    this.name = name;
  }

  /** Resolves when the call may start. */
  waitIn(queue: AdmissionQueue<WaitingCall>, now: number): Promise<void> {
    return new Promise((resolve, reject) => {
      queue.add(this, now, (error) => {
        if (this.signal?.aborted) reject(this.signal.reason);
        else if (error === undefined) resolve();
        else reject(error);
      });
    });
  }

  error(kind: ErrorKind, message: string, { clock, calls }: QueueDeps): TikvError {
    const context = {
      operation: this.name,
      attempts: 0,
      elapsedMs: Math.round(clock.now() - this.startedAt),
    };
    return kind === "overloaded"
      ? calls.rejections.createError(message, context)
      : new TikvError(kind, message, { context });
  }
}
