// SPDX-License-Identifier: Apache-2.0

import type { Deadline } from "../../src/async/time/deadline.ts";
import { DeadlineWaiter, type SharedDeadlines } from "../../src/async/time/deadline_timer.ts";

/** Starts a wait that invokes the callback on expiry or abort. Returns a function that ends it. */
export function startWait(
  deadlines: SharedDeadlines,
  deadline: Deadline,
  callback: (reason: unknown) => void,
): () => void {
  const waiter = new class extends DeadlineWaiter {
    onExpired(reason: unknown): void {
      callback(reason);
    }
  }(deadline);
  deadlines.start(waiter);
  return () => void deadlines.stop(waiter);
}
