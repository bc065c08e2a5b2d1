// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../../errors.ts";
import type { Clock } from "../time/clock.ts";
import type { IdleDetector } from "../time/idle_detector.ts";
import { captureRequestScope } from "../runtime.ts";
import type { CallLimit } from "./call_limit.ts";

/** Counts a client's in-flight public calls, and rejects new ones during shutdown. */
export class InFlightCalls {
  /** Each in-flight call keeps the client from becoming idle. */
  readonly idleDetector: IdleDetector | undefined;
  readonly limit: CallLimit | undefined;
  readonly #isInScope = captureRequestScope();
  #size = 0;
  #isClosed = false;
  #onDrained: (() => void) | undefined;

  constructor(idleDetector?: IdleDetector, limit?: CallLimit) {
    this.limit = limit;
    this.idleDetector = idleDetector;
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

  /** Counts a call as in flight until `leave()`. */
  enter(): void {
    this.assertInScope();
    this.#size++;
    this.idleDetector?.hold();
  }

  leave(): void {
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

  isInScope(): boolean {
    return this.#isInScope?.() !== false;
  }

  /** Throws in a Worker request other than the one that created the client. */
  assertInScope(): void {
    if (this.isInScope()) return;
    throw new TikvError(
      "misuse",
      "Cannot use a client of another request: in Cloudflare Workers, connect once per request or keep the " +
        "client in a Durable Object",
    );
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

/** Microtasks to wait on a fake clock: more than run between a response and the caller's next call. */
const YIELD_MICROTASKS = 64;
