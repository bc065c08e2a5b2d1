// SPDX-License-Identifier: Apache-2.0
// How long an open window holds a burst for its first responses. See `docs/contributing/admission.md`.

import type { Estimator } from "./estimator.ts";
import { MIN_OPEN_SIZE, NEGLIGIBLE } from "./thresholds.ts";

export interface Burst {
  /** The size of the window, which the requests in flight have reached. */
  readonly provenSize: number;
  readonly budgetMs: number;
  /** See `Window.nextSendAt()`. */
  readonly waitingSince: number;
  readonly timeLeftMs: number;
}

/** Returns how long the next request waits if no response arrives, or 0 if it is sent at once. */
export function burstWaitMs(
  { inFlight, latencyMs, floorMs, respondedAt, distanceMs }: Estimator,
  { provenSize, budgetMs, waitingSince, timeLeftMs }: Burst,
): number {
  // Waiting costs a round trip, so a more distant client risks more. A latency above the floor may be a queue, which is
  // no reason to send more. Once the burst has waited for a response, the responses decide.
  const riskedSize = waitingSince < respondedAt ? 0 : Math.min(floorMs * USUAL_RATE, budgetMs * LOWEST_RATE);
  // Even one at a time, a fast store serves this many in a small part of the budget.
  const serialSize = latencyMs > 0 ? Math.sqrt(budgetMs / latencyMs) : 0;
  const size = Math.max(provenSize, MIN_OPEN_SIZE, riskedSize, serialSize);
  if (inFlight < size) return 0;
  const waitMs = Math.ceil(Math.log2((inFlight + 1) / size)) * timeLeftMs * NEGLIGIBLE;
  // A wait that ends before the first response can arrive protects nothing.
  return waitMs < (latencyMs || distanceMs()) ? 0 : waitMs;
}

/** Requests per millisecond. */
const USUAL_RATE = 4;
const LOWEST_RATE = 0.05;
