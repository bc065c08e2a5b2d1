// SPDX-License-Identifier: Apache-2.0
// Ends the wait of a read that another replica can serve. Its error is a `timeout`, on which the caller tries the next
// replica, as it does after an attempt that was sent. See `docs/contributing/admission.md`.

import type { Clock, Timer } from "../../async/time/clock.ts";
import type { Estimator } from "./estimator.ts";
import type { WaitingRequest } from "./lane_request.ts";
import type { AdmissionQueue } from "./queue.ts";
import { isQueued } from "./thresholds.ts";
import type { Window } from "./window.ts";

export interface ReplicaWaitOptions {
  readonly clock: Clock;
  readonly queue: AdmissionQueue<WaitingRequest>;
  /** Whether the waiter may be rejected here, and a follower has room. It is undefined if there is no other. */
  readonly shouldLeave: (() => boolean) | undefined;
}

/** Returns what to cancel when the waiter has had its turn. */
export function limitWait(
  waiter: WaitingRequest,
  { clock, queue, shouldLeave }: ReplicaWaitOptions,
): Timer | undefined {
  const { maxWaitMs, attemptTimeoutMs } = waiter.request;
  const leave = (): void => queue.cancel(waiter, "timeout", "its turn did not come in time");
  if (maxWaitMs !== undefined) return clock.timer(maxWaitMs, leave);
  if (shouldLeave === undefined) return undefined;
  const nextTimer = (): Timer | undefined =>
    clock.now() + attemptTimeoutMs < waiter.expiresAt ? clock.timer(attemptTimeoutMs, check) : undefined;
  const check = (): void => {
    if (!shouldLeave()) {
      timer = nextTimer();
      return;
    }
    // The queue would otherwise stop shedding, and every read would wait until it was almost late.
    queue.countOverflow(waiter.expiresAt - waiter.startedAt, clock.now());
    leave();
  };
  let timer = nextTimer();
  return timer && { cancel: () => timer?.cancel() };
}

/** What `hasRoom()` needs of a lane. */
interface FollowerLane {
  readonly estimator: Estimator;
  readonly window: Window;
  readonly queue: { readonly length: number };
}

/** Whether one more request would find no queue. An idle lane has room, because only a request can update its estimates. */
export function hasRoom({ estimator, window, queue }: FollowerLane, budgetMs: number): boolean {
  if (queue.length > 0 || window.state === "silent") return false;
  const { inFlight, expectedMs, floorMs } = estimator;
  return inFlight === 0 || !isQueued(expectedMs, floorMs, budgetMs);
}
