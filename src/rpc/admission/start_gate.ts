// SPDX-License-Identifier: Apache-2.0
// Delays the start of `client.transaction()` while it could only wait: for PD, for the event loop, or because
// every store has a queue. A transaction that waits here holds about 3 kB instead of 25, and rejecting it takes
// little CPU time. Its store is not known yet, so a single store with room opens the gate.

import type { Operation } from "../../async/operation/operation.ts";
import { Work } from "../../async/operation/work.ts";
import { inNextTurn } from "../../async/time/clock.ts";
import { type ErrorKind, TikvError } from "../../errors.ts";
import { Gate, type GateDeps, Waiter } from "./gate.ts";

export interface StartGateDeps extends GateDeps {
  /** Whether the stores' queues can take more than this many new transactions. */
  readonly storesHaveRoom: (count: number) => boolean;
}

export class StartGate extends Gate<Waiter> {
  protected readonly windowSize: number = Infinity;
  protected readonly latencyMs = 0;
  readonly #deps: StartGateDeps;
  /** The transactions that wait for their start timestamp. */
  #starting = 0;
  /** The transactions that have passed since `#onTurn()`. */
  #passed = 0;
  #isScheduled = false;

  constructor(deps: StartGateDeps) {
    super(deps, { address: "", lane: "writes" }, MAX_BACKLOG);
    this.#deps = deps;
    deps.calls.unstarted = this.queue;
  }

  /** Calls `start` once the transaction may start, which must lead to `onTimestamp()`. */
  run<T>(operation: Operation, start: () => Promise<T>): Promise<T> {
    if (this.queue.length === 0 && this.hasRoom()) {
      this.pass();
      return start();
    }
    const { deadline, times } = operation;
    const now = deadline.clock.now();
    return new Promise<TikvError | undefined>((resolve) => {
      const timeoutMs = deadline.at - deadline.startedAt;
      const waiter = new Waiter(this, { work: NEW_WORK, deadline, timeoutMs });
      waiter.expiresAt -= Math.min(timeoutMs * MARGIN_RATIO, MAX_MARGIN_MS);
      waiter.onTurn = resolve;
      this.add(waiter, now, Infinity);
      this.wake();
    }).then((error) => {
      times?.addStep("turn", deadline.clock.now() - now);
      if (error === undefined) return start();
      throw deadline.isAborted ? deadline.signal?.reason : error;
    });
  }

  /** Called when a transaction has its start timestamp, or has failed to get it. */
  onTimestamp(): void {
    this.#starting--;
    this.wake();
  }

  /** Checks the waiters in the next event loop turn, when those that have started have reached a store's queue. */
  wake(): void {
    if (this.#isScheduled || (this.queue.length === 0 && 2 * this.#passed < MAX_PER_TURN)) return;
    this.#isScheduled = true;
    inNextTurn(this.#deps.clock, this.#onTurn);
  }

  error(_: Waiter, kind: ErrorKind, reason: string): TikvError {
    return new TikvError(kind, `Cannot start the transaction: ${reason}`);
  }

  protected describeOverload(): string {
    if (this.#starting >= MAX_STARTING) return `${this.#starting} others are waiting for a timestamp from PD`;
    return `the client or every store is overloaded, and ${this.queue.length - 1} others are waiting`;
  }

  protected hasRoom(): boolean {
    // Limiting the starts per turn lets the event loop finish as many transactions as it starts.
    if (this.#passed >= MAX_PER_TURN || this.#starting >= MAX_STARTING) return false;
    if (this.#starting >= MAX_STARTING_WITH_LAG && this.#deps.lag.isLagging()) return false;
    return this.#deps.storesHaveRoom(this.#starting);
  }

  protected pass(): void {
    this.#starting++;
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
/** About 25 MB. With fewer, a pause of a few seconds would reject transactions that have time to wait. */
const MAX_BACKLOG = 10_240;
/** A transaction does not start with less than this part of its timeout. */
const MARGIN_RATIO = 1 / 4;
const MAX_MARGIN_MS = 1_000;
