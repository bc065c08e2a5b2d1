// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../../errors.ts";
import { type Clock, microtask } from "../time/clock.ts";
import type { IdleDetector } from "../time/idle_detector.ts";
import { captureRequestScope } from "../runtime.ts";

export interface PendingLimit {
  /** See the client option. */
  readonly maxPendingCalls: number;
  /** Called for each call that is rejected because too many are pending. */
  readonly onRejected: (error: TikvError) => void;
}

/** Counts a client's in-flight public calls, and rejects new ones during shutdown or above the limit. */
export class InFlightCalls {
  /** Each in-flight call keeps the client from becoming idle. */
  readonly idleDetector: IdleDetector | undefined;
  readonly #isInScope = captureRequestScope();
  #size = 0;
  #isClosed = false;
  #onDrained: (() => void) | undefined;

  readonly #limit: PendingLimit | undefined;
  /** In-flight calls, without those inside a transaction. */
  #pending = 0;
  /** Calls since the last microtask checkpoint, counted only while many are pending. */
  #burstSize = 0;
  /** The size of the largest such burst, or fewer once its calls have finished. */
  #allowance = 0;

  constructor(idleDetector?: IdleDetector, limit?: PendingLimit) {
    this.idleDetector = idleDetector;
    this.#limit = limit;
  }

  /** Whether the client is near the limit, so that calls should not wait for a store that is in trouble. */
  get isCrowded(): boolean {
    return this.#pending - this.#allowance > (this.#limit?.maxPendingCalls ?? Infinity) * CROWDED_RATIO;
  }

  get size(): number {
    return this.#size;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Rejects new calls; in-flight calls continue. */
  close(): void {
    this.assertInScope();
    this.#isClosed = true;
  }

  /** Throws if the client is closing, or belongs to another Worker request. */
  assertOpen(name: string): void {
    if (this.#isClosed) throw new TikvError("closed", `Cannot run ${name}: the client is closed`);
    this.assertInScope();
  }

  /** The retry budget: throws if a failed call would be pending this long while others need its place. */
  assertMayWait(pendingMs: number, cause: unknown): void {
    if (!this.isCrowded || pendingMs < FREE_RETRY_MS) return;
    this.#reject(`Cannot retry: ${this.#pending} calls are pending, which is near "maxPendingCalls"`, cause);
  }

  /** Counts a call as in flight until `leave()`. Throws above the limit, unless it is part of a transaction. */
  enter(isNested = false): void {
    this.assertInScope();
    if (!isNested) this.#addPending();
    this.#size++;
    this.idleDetector?.hold();
  }

  leave(isNested = false): void {
    if (!isNested && --this.#pending < this.#allowance) this.#allowance = this.#pending;
    this.idleDetector?.release();
    if (--this.#size === 0) this.#onDrained?.();
  }

  /**
   * Resolves when no call is in flight, or on abort. The count must stay zero for a whole event loop turn,
   * because a sequential caller has no call in flight between two calls.
   */
  async drain(clock: Clock, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.#size > 0) await this.#waitForDrain(signal);
      await yieldToEventLoop(clock);
      if (this.#size === 0) return;
    }
  }

  /** Throws in a Worker request other than the one that created the client. */
  assertInScope(): void {
    if (this.#isInScope?.() !== false) return;
    throw new TikvError(
      "misuse",
      "Cannot use a client of another request: in Cloudflare Workers, connect once per request or keep the " +
        "client in a Durable Object",
    );
  }

  // The largest burst does not count, so that one `Promise.all()` of any size is never rejected.
  #addPending(): void {
    const max = this.#limit?.maxPendingCalls ?? Infinity;
    if (this.#pending >= MIN_BURST_PENDING && max > MIN_BURST_PENDING) {
      if (this.#burstSize === 0) microtask(() => this.#burstSize = 0);
      if (this.#burstSize >= this.#allowance && this.#pending - this.#burstSize < max) this.#allowance++;
      this.#burstSize++;
    }
    if (this.#pending - this.#allowance >= max) {
      this.#burstSize = Math.min(this.#burstSize, 1);
      this.#reject(`Cannot start the call: ${this.#pending} calls are pending; see "maxPendingCalls"`);
    }
    this.#pending++;
  }

  #reject(message: string, cause?: unknown): never {
    const error = new TikvError("overloaded", message, { cause });
    this.#limit?.onRejected(error);
    throw error;
  }

  #waitForDrain(signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const done = (): void => {
        signal.removeEventListener("abort", done);
        this.#onDrained = undefined;
        resolve();
      };
      signal.addEventListener("abort", done);
      this.#onDrained = done;
    });
  }
}

/** Yields until pending continuations have run. */
async function yieldToEventLoop(clock: Clock): Promise<void> {
  if (clock.turn !== undefined) return await new Promise((resolve) => clock.turn?.(resolve));
  for (let i = 0; i < YIELD_MICROTASKS; i++) await undefined;
}

const CROWDED_RATIO = 0.8;
/** Retries that follow a split or a leader transfer are over by then. */
const FREE_RETRY_MS = 1_000;
/** Below this many pending calls, bursts are not measured. A lower limit is exact. */
const MIN_BURST_PENDING = 1_024;

/** Microtasks to wait on a fake clock: more than run between a response and the caller's next call. */
const YIELD_MICROTASKS = 64;
