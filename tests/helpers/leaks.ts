// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { type Environment, systemEnvironment, type Timer } from "../../src/async/time/clock.ts";
import process from "node:process";

export interface CountingEnvironment extends Environment {
  /** The creation stack of each pending timer. */
  pendingTimers(): readonly string[];
}

/** Wraps an environment to track each timer until it fires or is cancelled. */
export function countingEnvironment(base: Environment = systemEnvironment): CountingEnvironment {
  const pending = new Map<number, Error>();
  let next = 0;
  return {
    random: base.random,
    clock: {
      now: () => base.clock.now(),
      wallNow: () => base.clock.wallNow(),
      timer(ms, callback, options): Timer {
        const id = next++;
        pending.set(id, new Error(`timer of ${ms} ms`));
        const timer = base.clock.timer(ms, () => {
          pending.delete(id);
          callback();
        }, options);
        return {
          cancel(): void {
            pending.delete(id);
            timer.cancel();
          },
        };
      },
    },
    pendingTimers: () => [...pending.values()].map(({ stack }) => stack ?? ""),
  };
}

/** Fails with the creation stacks of any timers still pending after a short grace period. */
export async function assertNoTimers(environment: CountingEnvironment): Promise<void> {
  for (let tick = 0; tick < 20 && environment.pendingTimers().length > 0; tick++) {
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  const leakedTimers = environment.pendingTimers();
  assert.equal(leakedTimers.length, 0, `${leakedTimers.length} timers are left:\n${leakedTimers.join("\n")}`);
}

/** Runs `work` and returns the reasons of any unhandled rejections. */
export async function unhandledDuring(work: () => Promise<void>): Promise<unknown[]> {
  const rejections: unknown[] = [];
  const onUnhandled = (reason: unknown): void => {
    rejections.push(reason);
  };
  process.on("unhandledRejection", onUnhandled);
  try {
    await work();
    // Runtimes report unhandled rejections after the microtask queue drains.
    for (let tick = 0; tick < 3; tick++) await new Promise<void>((resolve) => setImmediate(resolve));
  } finally {
    process.off("unhandledRejection", onUnhandled);
  }
  return rejections;
}
