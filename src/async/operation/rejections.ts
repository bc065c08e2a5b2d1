// SPDX-License-Identifier: Apache-2.0
// An overloaded client may reject ten calls for each that it serves, so a rejection must take little CPU time.
// Most of that would go to stack traces: Deno captures one for every `throw`, too.

import { type ErrorContext, TikvError } from "../../errors.ts";
import { BurstLimiter } from "../time/burst_limiter.ts";
import type { Clock } from "../time/clock.ts";
import { markForCallerFrames } from "./caller_frames.ts";

/** Creates `overloaded` errors, and delays them until the next event loop turn. */
export class Rejections {
  /** Paces the failure of waiters, thousands of which can be late at once. */
  readonly limiter: BurstLimiter;
  readonly #clock: Clock;
  #nextTurn: Promise<void> | undefined;
  /** The errors of the current period, and its start. */
  #count = 0;
  #countedSince = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.limiter = new BurstLimiter(clock);
  }

  /** Otherwise, callers that retry at once would keep the event loop from finishing the pending calls. */
  nextTurn(): Promise<void> {
    return this.#nextTurn ??= new Promise<void>((resolve) =>
      this.#clock.turn === undefined ? resolve() : this.#clock.turn(resolve)
    ).then(() => {
      this.#nextTurn = undefined;
    });
  }

  /** Counts an error, and returns whether it is one of the few in this period that get a stack trace. */
  takeStackTrace(): boolean {
    const now = this.#clock.now();
    if (now - this.#countedSince >= PERIOD_MS) {
      this.#countedSince = now;
      this.#count = 0;
    }
    return this.#count++ < STACK_TRACES_PER_PERIOD;
  }

  createError(message: string, context: ErrorContext): TikvError {
    const create = (): TikvError => new TikvError("overloaded", message, { context });
    if (!this.takeStackTrace()) return withoutStackTrace(create);
    const error = create();
    markForCallerFrames(error);
    return error;
  }

  /** Returns a promise that rejects in the next turn. */
  reject(error: TikvError): Promise<never> {
    return new Promise((_, reject) => void this.nextTurn().then(() => reject(error)));
  }
}

/** Creates an error whose stack has no frames. `Reflect.set()` does not throw if `Error` is frozen. */
export function withoutStackTrace<E extends Error>(create: () => E): E {
  const limit: unknown = Reflect.get(Error, "stackTraceLimit");
  // With a limit of 0, Deno would still walk the stack twice.
  Reflect.set(Error, "stackTraceLimit", undefined);
  try {
    const error = create();
    // In Bun, an assignment would make it enumerable.
    Object.defineProperty(error, "stack", {
      value: `${error.name}: ${error.message}`,
      configurable: true,
      writable: true,
    });
    return error;
  } finally {
    Reflect.set(Error, "stackTraceLimit", limit);
  }
}

const STACK_TRACES_PER_PERIOD = 16;
const PERIOD_MS = 100;
