// SPDX-License-Identifier: Apache-2.0
// Holds the calls that arrive faster than the process can start them. It starts some in each *step*, after a read of
// the sockets, so it leaves no CPU time unused, and responses are processed before their calls time out.

import { MAX_BURST } from "../../async/time/burst_limiter.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import { afterPendingIo } from "../../async/time/pending_io.ts";
import type { ErrorKind, TikvError } from "../../errors.ts";
import { AdmissionQueue, type Outlet, type QueueDeps } from "./queue.ts";
import { rankOf, RANKS } from "./waiter.ts";
import { WaitingCall } from "./waiting_call.ts";

export class CallQueue implements Outlet<WaitingCall> {
  readonly labels = { address: "", lane: "reads" } as const;
  readonly windowSize = undefined;
  /** The calls that arrived while the process was behind. */
  readonly queue: AdmissionQueue<WaitingCall>;
  /** Whether a step has left calls waiting. */
  isBehind = false;
  readonly #deps: QueueDeps;
  /** The excess of bursts. Its timeouts have not started, so the size of a `Promise.all()` does not count against them. */
  readonly #burst: (() => void)[] = [];
  /** The calls since the last sign of a read. */
  #burstSize = 0;
  /** The calls that have entered the queue in this step, and the steps of this backlog that had a burst of them. */
  #arrivals = 0;
  #bursts = 0;
  #stepSize = MAX_BURST;
  /** How many more calls may start in this step, and the longest timeout of those that did. */
  #credit = 0;
  #timeoutMs = 0;
  #steppedAt = 0;
  #lastStepMs = 0;
  /** The moving mean of the time between two steps. */
  #stepMs = 0;

  constructor(deps: QueueDeps) {
    this.#deps = deps;
    this.queue = new AdmissionQueue(this, deps);
  }

  /** Whether a new call must `wait()`. Otherwise, it must `enter()`. Bursts that keep coming are an overload. */
  mustWait(priority: number | undefined): boolean {
    return this.isBehind &&
      (this.#arrivals < MAX_STEP || this.#bursts >= MAX_BURSTS || rankOf(priority) === RANKS.high);
  }

  /** Returns a promise if the call is the excess of a burst. */
  enter(): Promise<void> | undefined {
    const { clock } = this.#deps;
    if (this.#burst.length === 0 && !this.isBehind) {
      if (clock.turn === undefined || ++this.#burstSize <= MAX_BURST) return undefined;
      afterPendingIo(clock, this.#step);
    }
    return new Promise(this.#addToBurst);
  }

  /**
   * Returns an error if calls already fail here, and those that wait would take this one's whole timeout. A call that
   * waits first costs several times the CPU time, mostly in garbage collection.
   */
  refuse(name: string, timeoutMs: number, priority: number | undefined): TikvError | undefined {
    const { queue } = this;
    if (!this.mustWait(priority) || !queue.hasRejected(this.#steppedAt)) return undefined;
    // The call itself reports an invalid timeout.
    if (!Number.isFinite(timeoutMs) || timeoutMs <= 0) return undefined;
    if (this.drainMs(queue.lengthUpTo(rankOf(priority))) <= timeoutMs) return undefined;
    queue.countRejection(timeoutMs, this.#deps.clock.now());
    const error = this.#deps.calls.rejections.createError(`Cannot run ${name}: ${REASON}`, {
      operation: name,
    });
    this.#deps.onRejected(error);
    return error;
  }

  wait(name: string, deadline: Deadline, priority: number | undefined): Promise<void> {
    this.#arrivals++;
    return new WaitingCall(name, deadline, priority).waitIn(this.queue, deadline.startedAt);
  }

  /** Ends the burst, so that callers that wait for their responses are never delayed. */
  onResponse(): void {
    this.#burstSize = 0;
  }

  nextPassAt(): number {
    return this.#credit > 0 ? -Infinity : Infinity;
  }

  drainMs(count: number): number {
    return count / this.#stepSize * this.#stepMs;
  }

  neededMs(): number {
    return this.#stepMs * STEPS_PER_CALL;
  }

  pass({ startedAt, expiresAt }: WaitingCall): void {
    this.#timeoutMs = Math.max(this.#timeoutMs, expiresAt - startedAt);
    this.#credit--;
  }

  error(call: WaitingCall, kind: ErrorKind, reason: string = REASON): TikvError {
    return call.error(kind, `Cannot run ${call.name}: ${reason}`, this.#deps);
  }

  readonly #addToBurst = (resolve: () => void): void => void this.#burst.push(resolve);

  readonly #step = (): void => {
    const { clock } = this.#deps;
    const now = clock.now();
    this.#adapt(now - this.#steppedAt);
    this.#steppedAt = now;
    const { queue } = this;
    const size = Math.round(this.#stepSize);
    // The queue goes first, because its timeouts are running, unless it cannot be drained anyway.
    const burstSize = Math.max(
      size - queue.length,
      size * (queue.hasRejected(now) ? 1 / 2 : MIN_BURST_SHARE),
    );
    const burst = this.#burst.splice(0, Math.min(burstSize, MAX_BURST));
    for (const resolve of burst) resolve();
    this.#credit = size - burst.length;
    this.#arrivals = this.#timeoutMs = 0;
    if (queue.length > 0) queue.dispatch(now);
    this.#burstSize = size - this.#credit;
    this.isBehind = this.#burst.length + queue.length > 0;
    if (this.isBehind) afterPendingIo(clock, this.#step);
  };

  /** Keeps the steps as large as the timeouts allow, because they may be slow only because of the application. */
  #adapt(stepMs: number): void {
    if (!this.isBehind) {
      this.#stepSize = MAX_BURST;
      this.#stepMs = this.#bursts = 0;
      return;
    }
    if (this.#arrivals >= MAX_STEP) this.#bursts++;
    // One long turn says nothing about the next.
    this.#stepMs += (Math.min(stepMs, 2 * this.#lastStepMs) - this.#stepMs) * STEP_GAIN;
    this.#lastStepMs = stepMs;
    if (this.#timeoutMs === 0) return;
    if (stepMs * STEPS_PER_CALL <= this.#timeoutMs) {
      this.#stepSize = Math.min(this.#stepSize * GROWTH, MAX_STEP);
    } else if (this.queue.isShedding) this.#stepSize = Math.max(this.#stepSize / 2, MIN_STEP);
  }
}

const REASON = "calls arrive faster than the process can start them";
const MIN_STEP = 256;
const MAX_STEP = 2 * MAX_BURST;
const GROWTH = 1.125;
const MAX_BURSTS = 4;
const MIN_BURST_SHARE = 1 / 8;
const STEPS_PER_CALL = 10;
const STEP_GAIN = 1 / 16;
