// SPDX-License-Identifier: Apache-2.0
// Holds the calls that arrive faster than the process can start them. It starts some in each *step*, after a read of
// the sockets, so it leaves no CPU time unused, and responses are processed before their calls time out.

import { MAX_BURST } from "../../async/time/burst_limiter.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import { afterPendingIo } from "../../async/time/pending_io.ts";
import type { ErrorKind, TikvError } from "../../errors.ts";
import { AdmissionQueue, type Outlet, type QueueDeps, rankOf } from "./queue.ts";
import { WaitingCall } from "./waiting_call.ts";

export class CallQueue implements Outlet<WaitingCall> {
  readonly labels = { address: "", lane: "reads" } as const;
  readonly windowSize = undefined;
  /** The calls that arrived while the process was behind. */
  readonly queue: AdmissionQueue<WaitingCall>;
  /** Whether a step has left calls waiting. New calls must then `wait()`. */
  isBehind = false;
  readonly #deps: QueueDeps;
  /** The calls that began the backlog. Their timeouts have not started, so a `Promise.all()` of any size finishes. */
  readonly #burst: (() => void)[] = [];
  /** The calls since the last sign of a read. */
  #burstSize = 0;
  /** How many more calls may start in this step. */
  #credit = 0;
  /** The calls that have succeeded quickly since the last step. */
  #quickCalls = 0;
  #steppedAt = 0;
  /** The moving means of the time between two steps, and of their size. */
  #stepMs = 0;
  #stepSize = MIN_STEP;

  constructor(deps: QueueDeps) {
    this.#deps = deps;
    this.queue = new AdmissionQueue(this, deps);
  }

  /** Returns a promise if the call is the excess of a burst. Requires that the queue is not behind. */
  enter(): Promise<void> | undefined {
    const { clock } = this.#deps;
    if (this.#burst.length === 0) {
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
    if (!this.isBehind || !queue.hasRejected(this.#steppedAt)) return undefined;
    if (!(this.drainMs(queue.lengthUpTo(rankOf(priority))) > timeoutMs)) return undefined;
    queue.countRejection(timeoutMs, this.#deps.clock.now());
    return this.#deps.calls.rejections.createError(`Cannot run ${name}: ${REASON}`, { operation: name });
  }

  wait(name: string, deadline: Deadline, priority: number | undefined): Promise<void> {
    return new WaitingCall(name, deadline, priority).waitIn(this.queue, deadline.startedAt);
  }

  /** Ends the burst, so that callers that wait for their responses are never delayed. */
  onResponse(): void {
    this.#burstSize = 0;
  }

  /** Makes room for another call if this one had ample time. The steps may be slow because of the application. */
  onSucceeded({ at, startedAt }: Deadline, begunAt: number): void {
    if (this.#deps.clock.now() - begunAt < (at - startedAt) * QUICK_SHARE) this.#quickCalls++;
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

  pass(): void {
    this.#credit--;
  }

  error(call: WaitingCall, kind: ErrorKind, reason: string = REASON): TikvError {
    return call.error(kind, `Cannot run ${call.name}: ${reason}`, this.#deps);
  }

  readonly #addToBurst = (resolve: () => void): void => void this.#burst.push(resolve);

  readonly #step = (): void => {
    const { clock } = this.#deps;
    const now = clock.now();
    this.#stepMs = this.isBehind ? this.#stepMs + (now - this.#steppedAt - this.#stepMs) * STEP_GAIN : 0;
    this.#steppedAt = now;
    const size = Math.min(MIN_STEP + this.#quickCalls, MAX_STEP);
    this.#quickCalls = 0;
    this.#stepSize += (size - this.#stepSize) * STEP_GAIN;
    // The queue goes first, because its timeouts are running.
    const burst = this.#burst.splice(
      0,
      Math.max(Math.min(size - this.queue.length, MAX_BURST), MIN_BURST_STEP),
    );
    for (const resolve of burst) resolve();
    this.#credit = size - burst.length;
    if (this.queue.length > 0) this.queue.dispatch(now);
    this.#burstSize = size - this.#credit;
    this.isBehind = this.#burst.length + this.queue.length > 0;
    if (this.isBehind) afterPendingIo(clock, this.#step);
  };
}

const REASON = "calls arrive faster than the process can start them";
const MIN_STEP = 256;
const MAX_STEP = 4_096;
const QUICK_SHARE = 1 / 4;
const MIN_BURST_STEP = 32;
const STEPS_PER_CALL = 8;
const STEP_GAIN = 1 / 16;
