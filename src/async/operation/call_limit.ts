// SPDX-License-Identifier: Apache-2.0
// The client's memory limit: at most `maxPendingCalls` are pending. The calls that wait for a failed or overloaded
// store give way first, which leaves the room to the calls that can succeed.

import { TikvError } from "../../errors.ts";
import { type Clock, inNextTurn } from "../time/clock.ts";
import { Rejections } from "./rejections.ts";

export interface CallLimitOptions {
  readonly clock: Clock;
  /** See the client option. */
  readonly maxPendingCalls: number;
  readonly onRejected: (error: TikvError) => void;
}

/** A queue of calls that have had no effect yet. */
export interface Evictable {
  readonly length: number;
  /** Rejects the call that is least likely to succeed, and returns whether there was one. */
  evict(): boolean;
}

/** Counts the pending calls, without those inside a transaction. */
export class CallLimit {
  readonly rejections: Rejections;
  /** The queues that are not empty. */
  readonly queues: Set<Evictable> = new Set();
  /** The pending calls of transactions that their callers commit. They do not count toward the limit. */
  manualCalls = 0;
  /** Called with the start time of each of the `callers` that is rejected, times out or is aborted. */
  onLateCall: ((startedAt: number) => void) | undefined;
  readonly #options: CallLimitOptions;
  #pending = 0;
  /**
   * The most calls that started in one event loop turn, or fewer once they have finished. They do not count, so
   * that one `Promise.all()` of any size is not rejected.
   */
  #burstSize = 0;
  #turnCalls = 0;

  constructor(options: CallLimitOptions) {
    this.#options = options;
    this.rejections = new Rejections(options.clock);
  }

  /** The pending calls that the application has started itself. */
  get callers(): number {
    return this.#pending + this.manualCalls;
  }

  /** Counts a call until `leave()`, or returns its error if there is no room. */
  enter(name: string, isExempt: boolean, isHighPriority = false): TikvError | undefined {
    const { clock, maxPendingCalls: max, onRejected } = this.#options;
    if (!isExempt && this.#pending - this.#burstSize >= max && !this.#evict(isHighPriority)) {
      const message = `Cannot run ${name}: the client has reached "maxPendingCalls" (${max})`;
      const error = this.rejections.createError(message, { operation: name });
      onRejected(error);
      return error;
    }
    if (++this.#pending > MIN_BURST_PENDING && max > MIN_BURST_PENDING) {
      if (this.#turnCalls++ === 0) inNextTurn(clock, () => this.#turnCalls = 0);
      this.#burstSize = Math.max(this.#burstSize, this.#turnCalls);
    }
    return undefined;
  }

  leave(): void {
    if (--this.#pending < this.#burstSize) this.#burstSize = this.#pending;
  }

  /** Whether waiting requests of this total size exceed the limit on their own. */
  isFullWith(bytes: number): boolean {
    return bytes > Math.max(this.#options.maxPendingCalls, MIN_BURST_PENDING) * BYTES_PER_CALL;
  }

  /** Throws if a failed call would be pending this long while others need its place. */
  assertMayWait(pendingMs: number, cause: unknown): void {
    const { maxPendingCalls, onRejected } = this.#options;
    if (this.#pending - this.#burstSize <= maxPendingCalls * CROWDED_RATIO || pendingMs < FREE_RETRY_MS) {
      return;
    }
    const error = new TikvError("overloaded", 'Cannot retry: the client is near "maxPendingCalls"', {
      cause,
    });
    onRejected(error);
    throw error;
  }

  #evict(isHighPriority: boolean): boolean {
    // Refusing the new call takes less CPU time, which is short if the rejections are behind.
    if (this.rejections.limiter.isBehind && !isHighPriority) return false;
    let longest: Evictable | undefined;
    for (const queue of this.queues) if (queue.length > (longest?.length ?? 0)) longest = queue;
    return longest?.evict() === true;
  }
}

/** Below this many pending calls, bursts are not measured. A limit up to it is exact. */
const MIN_BURST_PENDING = 1_024;
/** About the memory of a pending call without its value. */
const BYTES_PER_CALL = 4_096;
/** A call in a backoff cannot be evicted, so it must give way before the limit is reached. */
const CROWDED_RATIO = 0.8;
/** Retries that follow a split or a leader transfer are over by then. */
const FREE_RETRY_MS = 1_000;
