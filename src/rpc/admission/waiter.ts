// SPDX-License-Identifier: Apache-2.0
// A call or a request in an `AdmissionQueue`.

import type { Progress } from "../../async/operation/work.ts";
import type { AbortListener } from "../../async/sync/abort.ts";
import type { HeapEntry } from "../../async/time/deadline_heap.ts";
import type { TikvError } from "../../errors.ts";
import { HIGH_PRIORITY } from "../commands/context.ts";

/** In the order in which they are served. */
export const RANKS = { heartbeat: 0, endsLocks: 1, high: 2, normal: 3, low: 4 } as const;

/** Returns the rank of a `CommandPri` of TiKV's request context. */
export function rankOf(priority: number | undefined): number {
  return priority === HIGH_PRIORITY ? RANKS.high : priority === 1 ? RANKS.low : RANKS.normal;
}

export interface WaiterOptions {
  readonly rank: number;
  /** When its call began, and when that times out. */
  readonly startedAt: number;
  readonly expiresAt: number;
  readonly signal: AbortSignal | undefined;
  readonly bytes: number;
}

export class Waiter implements HeapEntry, AbortListener {
  readonly rank: number;
  readonly startedAt: number;
  readonly expiresAt: number;
  readonly signal: AbortSignal | undefined;
  readonly bytes: number;
  /** See `Work`. */
  progress: Progress = "none";
  timesChosen = 0;
  /** The round trips that its transaction has begun. */
  roundTrips = 0;
  /** Whether its transaction has sent rerouted reads. */
  followsReads = false;
  heapIndex = -1;
  /** Its entry in the heap that is ordered by age. */
  readonly byAge: HeapEntry & { readonly waiter: Waiter } = { heapIndex: -1, waiter: this };
  queuedAt = 0;
  /** The start time by which it is ordered in `byAge`; see `FixedCallers.onWait()`. */
  orderAt: number;
  /** Set only while it waits. */
  queue: { cancel(waiter: Waiter): void } | undefined;
  onTurn: ((error?: TikvError) => void) | undefined;

  constructor({ rank, startedAt, expiresAt, signal, bytes }: WaiterOptions) {
    this.rank = rank;
    this.startedAt = this.orderAt = startedAt;
    this.expiresAt = expiresAt;
    this.signal = signal;
    this.bytes = bytes;
  }

  get isDone(): boolean {
    return this.queue === undefined;
  }

  /** A write of data is among the last requests of its work. */
  get writesData(): boolean {
    return false;
  }

  /** The typical latency of its kind of request; 0 if unknown. */
  get latencyMs(): number {
    return 0;
  }

  /** The timeout of its work. If that has none, as a scan does, it is the time from its start to `expiresAt`. */
  get lifetimeMs(): number {
    return this.expiresAt - this.startedAt;
  }

  onAbort(): void {
    this.queue?.cancel(this);
  }
}
