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
  for (let turn = 0; turn < 20 && environment.pendingTimers().length > 0; turn++) {
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  const left = environment.pendingTimers();
  assert.equal(left.length, 0, `${left.length} timers are left:\n${left.join("\n")}`);
}

/** Runs `work` and returns the reasons of any unhandled rejections. */
export async function unhandledDuring(work: () => Promise<void>): Promise<unknown[]> {
  const seen: unknown[] = [];
  const note = (reason: unknown): void => {
    seen.push(reason);
  };
  process.on("unhandledRejection", note);
  try {
    await work();
    // Runtimes report unhandled rejections after the microtask queue drains.
    for (let turn = 0; turn < 3; turn++) await new Promise<void>((resolve) => setImmediate(resolve));
  } finally {
    process.off("unhandledRejection", note);
  }
  return seen;
}
