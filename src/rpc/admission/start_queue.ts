// SPDX-License-Identifier: Apache-2.0
// Delays the start of `client.transaction()` while every store is shedding. A transaction that is rejected here
// has taken no timestamp and run no callback, so it costs a small part of the memory and CPU time of one that is
// rejected at a store. Its store is not known yet, so a single store that keeps up lets all transactions start.

import type { Deadline } from "../../async/time/deadline.ts";
import type { ErrorKind, TikvError } from "../../errors.ts";
import type { Lane, LaneDeps } from "./lane.ts";
import { AdmissionQueue, type Outlet, type QueueDeps } from "./queue.ts";
import type { ReadRouting } from "./read_routing.ts";
import { NEGLIGIBLE } from "./thresholds.ts";
import { WaitingCall } from "./waiting_call.ts";

export interface StartQueueDeps extends QueueDeps, Pick<LaneDeps, "distanceMs"> {
  readonly routing: ReadRouting;
  /** Whether the write lanes of all known stores match. */
  readonly isEveryLane: (matches: (lane: Lane) => boolean) => boolean;
  readonly transactionMs: (timeoutMs: number) => number;
}

export class StartQueue implements Outlet<WaitingCall> {
  readonly labels = { address: "", lane: "writes" } as const;
  readonly windowSize = undefined;
  readonly queue: AdmissionQueue<WaitingCall>;
  /** The transactions that have succeeded, whether or not they waited. */
  successes = 0;
  readonly #deps: StartQueueDeps;
  /** How many waiters may start now, and when the last one did. */
  #credit = 0;
  #passedAt = -Infinity;

  constructor(deps: StartQueueDeps) {
    this.#deps = deps;
    this.queue = new AdmissionQueue(this, deps);
  }

  /** Returns a promise if the transaction must wait. */
  enter(deadline: Deadline, priority: number | undefined): Promise<void> | undefined {
    if (!this.#deps.isEveryLane(this.#holdsTransactions)) return undefined;
    // A distant transaction would arrive long after the room that started it, and waste its time in the lane.
    if (this.#deps.distanceMs() > (deadline.at - deadline.startedAt) * NEGLIGIBLE) return undefined;
    if (this.queue.length === 0) this.#credit = 0;
    return new WaitingCall("transaction", deadline, priority).waitIn(this.queue, this.#deps.clock.now());
  }

  onSuccess(): void {
    this.successes++;
  }

  /** Called when a store's lane admits the first request of a transaction. */
  onAdmitted(): void {
    if (this.queue.length === 0) return;
    this.#credit += STARTS_PER_ADMISSION;
    this.queue.dispatch(this.#deps.clock.now());
  }

  /** The backlog is never released at once, which would block the event loop until most of it had timed out. */
  nextPassAt(): number {
    if (this.#credit >= 1) return -Infinity;
    return this.#passedAt + (this.#deps.isEveryLane((lane) => lane.isShedding) ? SHEDDING_PACE_MS : PACE_MS);
  }

  /** It holds transactions only while there are too many. */
  drainMs(): number {
    return Infinity;
  }

  neededMs({ startedAt, expiresAt }: WaitingCall): number {
    return this.#deps.transactionMs(expiresAt - startedAt);
  }

  pass(_: WaitingCall, now: number): void {
    this.#passedAt = now;
    this.#credit = Math.max(0, this.#credit - 1);
  }

  error(call: WaitingCall, kind: ErrorKind, reason?: string): TikvError {
    reason ??= `every store is overloaded, and ${this.queue.length} others are waiting`;
    return call.error(kind, `Cannot start the transaction: ${reason}`, this.#deps);
  }

  /** A transaction may turn out to be read-only, and need nothing of a lane that its reads avoid. */
  readonly #holdsTransactions = (lane: Lane): boolean =>
    this.#isOverloaded(lane) && !this.#deps.routing.avoids(lane);

  /** A lane's queue is empty for a moment when its waiters have all been late at once. */
  #isOverloaded(lane: Lane): boolean {
    return (lane.isShedding && lane.queue.finiteBacklog === undefined) ||
      (this.queue.length > 0 && lane.window.state === "limited" &&
        lane.queue.hasRejected(this.#deps.clock.now()));
  }
}

const STARTS_PER_ADMISSION = 1.25;
/** The intervals at which waiters start without credit, because not every transaction sends a request. */
const PACE_MS = 1;
const SHEDDING_PACE_MS = 100;
