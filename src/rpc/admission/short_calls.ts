// SPDX-License-Identifier: Apache-2.0
// Which calls of a lane are *short*, because they probably need only one round trip. Only their backlog can be finite: a
// longer transaction that starts close to its deadline can fail halfway. See `docs/contributing/admission.md`.

import { RANKS, type Waiter } from "./waiter.ts";

/**
 * - `all`: the lane has no longer transactions.
 * - `new calls`: it has some, but most transactions succeed with one round trip.
 * - `raw writes`: most transactions need more, so only raw writes are short.
 */
export type ShortCalls = "all" | "new calls" | "raw writes";

export function isShort(
  { rank, progress, roundTrips, writesData }: Waiter,
  shortCalls: ShortCalls | undefined,
): boolean {
  if (shortCalls === undefined || shortCalls === "all") return shortCalls === "all";
  // The calls of a high priority may be of another kind than the majority.
  if (rank <= RANKS.high || progress !== "none") return false;
  return shortCalls === "new calls" || (writesData && roundTrips === 0);
}

/** Whether its work may need several round trips, unlike the remaining parts of a batch. */
export function mayBeLonger({ progress, roundTrips }: Waiter): boolean {
  return roundTrips > (progress === "none" ? 0 : 1);
}
