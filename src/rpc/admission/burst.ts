// SPDX-License-Identifier: Apache-2.0
// How long a burst waits for responses. See `docs/contributing/admission.md`.

import type { Estimator } from "./estimator.ts";
import type { Flow } from "./flow.ts";
import {
  HEADROOM,
  isSlowToMeasure,
  MAX_GROWTH,
  MIN_OPEN_SIZE,
  NEGLIGIBLE,
  NOISE,
  SILENT_SHARE,
} from "./thresholds.ts";

export interface Burst {
  /** The size of the window. */
  readonly provenSize: number;
  /** No wait counts from before this time. */
  readonly openedAt: number;
  /** Whether the call queue is starting it in steps. */
  readonly hasSteps: boolean;
  readonly budgetMs: number;
  /** See `Window.nextSendAt()`. */
  readonly waitingSince: number;
  readonly timeLeftMs: number;
}

/** Returns when an open window sends the next request if no response arrives before. */
export function burstSendAt(
  { inFlight, load, latencyMs, floorMs, respondedAt, distanceMs }: Estimator,
  { provenSize, openedAt, hasSteps, budgetMs, waitingSince, timeLeftMs }: Burst,
): number {
  // The lane's queue can be empty between two steps, but the next one is not a new burst.
  const isUnderway = hasSteps && load >= MIN_OPEN_SIZE && !isSlowToMeasure(latencyMs, timeLeftMs);
  const hasResponded = waitingSince < respondedAt + (isUnderway ? latencyMs : 0);
  // Waiting costs a round trip, so a more distant client risks more. A latency above the floor may be a queue, which is
  // no reason to send more. Once the burst has waited for a response, the responses decide.
  const riskedSize = hasResponded ? 0 : riskedSizeOf(floorMs, budgetMs);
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
  const waitMs = doublings(size, inFlight) * timeLeftMs * NEGLIGIBLE;
  const since = Math.max(waitingSince, openedAt);
  if (isPaced) return Math.min(Math.max(since, respondedAt), since + PACED_ROUND_TRIPS * latencyMs) + waitMs;
  // A wait that ends before the first response can arrive protects nothing.
  return waitMs < (latencyMs || distanceMs()) ? -Infinity : since + waitMs;
}

/**
 * Returns when a flow has room for another attempt if no response arrives before. Only its own responses count, because
 * the fast reads of transactions can prove a window in which their writes time out.
 */
export function attemptSendAt(flow: Flow, attemptTimeoutMs: number, distanceMs: number): number {
  const { inFlight, ownRate, provenRate, latencyMs } = flow;
  const allowedMs = Math.max(attemptTimeoutMs * ATTEMPT_SHARE, latencyMs * HEADROOM);
  const provenSize = Math.max(ownRate, provenRate) * allowedMs;
  if (inFlight < Math.max(provenSize, riskedSizeOf(distanceMs, attemptTimeoutMs))) return -Infinity;
  // The requests in flight may all be those of a slow region.
  return flow.waitingSince + doublings(MIN_OPEN_SIZE, inFlight) * attemptTimeoutMs * SILENT_SHARE;
}

function riskedSizeOf(roundTripMs: number, budgetMs: number): number {
  return Math.min(roundTripMs * USUAL_RATE, budgetMs * LOWEST_RATE);
}

/** How often a size must double to have room for one more request. */
function doublings(size: number, inFlight: number): number {
  return Math.ceil(Math.log2((inFlight + 1) / size));
}

/** The part of an attempt's timeout that the queue may take while the call has time to wait. */
const ATTEMPT_SHARE = 0.6;
/** Responses pace a burst that has time for this many round trips. */
const PACED_ROUND_TRIPS = 3;
/** Requests per millisecond. */
const USUAL_RATE = 4;
const LOWEST_RATE = 0.05;
