// SPDX-License-Identifier: Apache-2.0
// Delays the start of `client.transaction()` while it could only wait: for PD, for the event loop, or because
// every store has a queue. A transaction that waits here holds under 2 kB instead of 25, and rejecting it takes
// little CPU time. Its store is not known yet, so a single store with room opens the gate.

import { Work } from "../../async/operation/work.ts";
import { inNextTurn } from "../../async/time/clock.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import { BurstLimiter } from "../../async/time/time_slice.ts";
import { type ErrorKind, TikvError } from "../../errors.ts";
import { Gate, type GateDeps, Waiter } from "./gate.ts";

export interface StartGateDeps extends GateDeps {
  /** Whether the stores' queues can take more than this many new transactions, which arrive within `startMs`. */
  readonly storesHaveRoom: (count: number, startMs: number) => boolean;
}

export class StartGate extends Gate<Waiter> {
  /** Paces a burst before its timeouts begin, so that they do not include the wait for the client's own CPU. */
  readonly limiter: BurstLimiter;
  protected readonly windowSize: number = Infinity;
  protected readonly latencyMs = 0;
  readonly #deps: StartGateDeps;
  /** The transactions that wait for their start timestamp. */
  #starting = 0;
  /** The transactions that have passed since `#onTurn()`. */
  #passed = 0;
  #isScheduled = false;
  /** The time for which a transaction waits for its timestamp, measured for one at a time. */
  #startMs = 0;
  #sampledAt = 0;
  /** The timestamps that are due until that transaction has its own. */
  #untilSample = 0;

  constructor(deps: StartGateDeps) {
    super(deps, { address: "", lane: "writes" }, MAX_BACKLOG);
    this.#deps = deps;
    this.limiter = new BurstLimiter(deps.clock, { perTurn: MAX_PER_TURN, isExclusive: true });
  }

  /** Returns a promise if the transaction must wait. Unless that rejects, `onTimestamp()` must follow. */
  enter(deadline: Deadline): Promise<void> | undefined {
    if (this.queue.length === 0 && this.hasRoom()) return void this.pass();
    const timeoutMs = deadline.at - deadline.startedAt;
    const waiter = new Waiter(this, { work: NEW_WORK, deadline, timeoutMs });
    waiter.expiresAt -= Math.min(timeoutMs * MARGIN_RATIO, MAX_MARGIN_MS);
    return new Promise((resolve, reject) => {
      waiter.onTurn = (error) =>
        error === undefined ? resolve() : reject(deadline.isAborted ? deadline.signal?.reason : error);
      this.add(waiter, deadline.clock.now(), Infinity);
      this.wake();
    });
  }

  /** Called when a transaction has its start timestamp, or has failed to get it. */
  onTimestamp(): void {
    this.#starting--;
    if (this.#untilSample > 0 && --this.#untilSample === 0) {
      this.#startMs = this.#deps.clock.now() - this.#sampledAt;
    }
    this.wake();
  }

  /** Checks the waiters in the next event loop turn, when those that have started have reached a store's queue. */
  wake(): void {
    if (this.#isScheduled || (this.queue.length === 0 && 2 * this.#passed < MAX_PER_TURN)) return;
    this.#isScheduled = true;
    inNextTurn(this.#deps.clock, this.#onTurn);
  }

  error({ deadline }: Waiter, kind: ErrorKind, reason: string): TikvError {
    const message = `Cannot start the transaction: ${reason}`;
    const context = { operation: "transaction", attempts: 0, elapsedMs: Math.round(deadline.elapsedMs()) };
    return kind === "overloaded"
      ? this.#deps.calls.rejections.createError(message, context)
      : new TikvError(kind, message, { context });
  }

  protected describeOverload(): string {
    if (this.#starting >= MAX_STARTING) return `${this.#starting} others are waiting for a timestamp from PD`;
    return `the client or every store is overloaded, and ${this.queue.length - 1} others are waiting`;
  }

  protected hasRoom(): boolean {
    // Limiting the starts per turn lets the event loop finish as many transactions as it starts.
    if (this.#passed >= MAX_PER_TURN || this.#starting >= MAX_STARTING) return false;
    if (this.#starting >= MAX_STARTING_WITH_LAG && this.#deps.lag.isLagging()) return false;
    return this.#deps.storesHaveRoom(this.#starting, this.#startMs);
  }

  protected pass(_?: Waiter, now?: number): void {
    this.#starting++;
    if (now !== undefined && this.#untilSample === 0) {
      this.#untilSample = this.#starting;
      this.#sampledAt = now;
    }
    this.queue.recordCompletion();
    if (this.#deps.clock.turn !== undefined) this.#passed++;
    this.wake();
  }

  readonly #onTurn = (): void => {
    this.#isScheduled = false;
    this.#passed = 0;
    if (this.queue.length > 0) this.dispatch(this.#deps.clock.now());
  };
}

const NEW_WORK = new Work();
/** Enough for 80,000 transactions per second when PD is 50 ms away. */
const MAX_STARTING = 4_096;
/** While the event loop lags, the round trip to PD is not what limits the rate. */
const MAX_STARTING_WITH_LAG = 256;
const MAX_PER_TURN = 128;
/** About 15 MB. With fewer, a pause of a few seconds would reject transactions that have time to wait. */
const MAX_BACKLOG = 10_240;
/** A transaction does not start with less than this part of its timeout. */
const MARGIN_RATIO = 1 / 4;
const MAX_MARGIN_MS = 1_000;
