// SPDX-License-Identifier: Apache-2.0
// What a lane tells its window about its queue in each interval.

/** The requests that the window has kept from the store. */
export interface Backlog {
  /** Those that wait, and those that were rejected recently. */
  readonly demand: number;
  /** Those that wait, together with those in flight. */
  readonly pending: number;
  /** The waiters that end or extend locks. On a plateau, they get no room of their own ahead of later requests. */
  readonly cleanup: number;
  /** Whether the most urgent waiter expires before a limited window can serve all of their calls. */
  readonly isLate: boolean;
  readonly isShedding: boolean;
  readonly hasRejected: boolean;
  /** See `Livelock`. */
  readonly isLivelocked: boolean;
  /** See `FixedCallers.isConfirmed`. */
  readonly hasFixedCallers: boolean;
  /** How many times the latency each of their calls takes. */
  readonly roundTrips: number;
}
