// SPDX-License-Identifier: Apache-2.0
// How long an open window holds a burst for its first responses. See `docs/contributing/admission.md`.

import type { Estimator } from "./estimator.ts";
import { MAX_GROWTH, MIN_OPEN_SIZE, NEGLIGIBLE, NOISE } from "./thresholds.ts";

export interface Burst {
  /** The size of the window. */
  readonly provenSize: number;
  /** No wait counts from before this time. */
  readonly openedAt: number;
  readonly budgetMs: number;
  /** See `Window.nextSendAt()`. */
  readonly waitingSince: number;
  readonly timeLeftMs: number;
}

/** Returns when the next request is sent if no response arrives before. */
export function burstSendAt(
  { inFlight, latencyMs, floorMs, respondedAt, distanceMs }: Estimator,
  { provenSize, openedAt, budgetMs, waitingSince, timeLeftMs }: Burst,
): number {
  const hasResponded = waitingSince < respondedAt;
  // Waiting costs a round trip, so a more distant client risks more. A latency above the floor may be a queue, which is
  // no reason to send more. Once the burst has waited for a response, the responses decide.
  const riskedSize = hasResponded ? 0 : Math.min(floorMs * USUAL_RATE, budgetMs * LOWEST_RATE);
  // Even one at a time, a fast store serves this many in a small part of the budget.
  const serialSize = latencyMs > 0 ? Math.sqrt(budgetMs / latencyMs) : 0;
  // The first responses can prove a size that fills the budget before they show a queue, so time must not double it.
  const followsResponses = hasResponded && latencyMs * PACED_ROUND_TRIPS < timeLeftMs;
  const isPaced = followsResponses && latencyMs > floorMs * NOISE;
  const size = Math.max(
    followsResponses ? provenSize / MAX_GROWTH : provenSize,
    MIN_OPEN_SIZE,
    riskedSize,
    serialSize,
  );
  // A paced request has already waited for a round trip.
  if (inFlight < Math.max(size, provenSize * (1 - latencyMs / timeLeftMs))) return -Infinity;
  const waitMs = Math.ceil(Math.log2((inFlight + 1) / size)) * timeLeftMs * NEGLIGIBLE;
  const since = Math.max(waitingSince, openedAt);
  if (isPaced) return Math.min(Math.max(since, respondedAt), since + PACED_ROUND_TRIPS * latencyMs) + waitMs;
  // A wait that ends before the first response can arrive protects nothing.
  return waitMs < (latencyMs || distanceMs()) ? -Infinity : since + waitMs;
}

/** Responses pace a burst that has time for this many round trips. */
const PACED_ROUND_TRIPS = 3;
/** Requests per millisecond. */
const USUAL_RATE = 4;
const LOWEST_RATE = 0.05;
