// SPDX-License-Identifier: Apache-2.0

import { onAborted } from "./sync/abort.ts";
import type { Clock } from "./time/clock.ts";
import type { Deadline } from "./time/deadline.ts";
import { DeadlineWatch } from "./time/deadline_watch.ts";
import { WaitQueue } from "./sync/wait_queue.ts";

interface Wait {
  readonly deadline: Deadline;
  readonly end: (reason: unknown) => void;
  isDone: boolean;
}

/** Enforces the deadlines of many short waits with one timer. */
export class SharedDeadlines {
  readonly #what: string;
  readonly #watch: DeadlineWatch;
  readonly #waits = new WaitQueue<Wait>();

  /** `what` names the action in timeout errors. */
  constructor(clock: Clock, what: string) {
    this.#what = what;
    this.#watch = new DeadlineWatch(clock, (now) => this.#expire(now));
  }

  /** Like {@linkcode Deadline.onExpired}. The deadline must not have expired yet. */
  onExpired(deadline: Deadline, callback: (reason: unknown) => void): () => void {
    const { signal } = deadline;
    const stop = (): void => {
      if (wait.isDone) return;
      wait.isDone = true;
      stopListening?.();
      this.#waits.noteDone();
      if (this.#waits.size === 0) this.#watch.pause();
    };
    const end = (reason: unknown): void => {
      stop();
      callback(reason);
    };
    const wait: Wait = { deadline, end, isDone: false };
    const stopListening = signal && onAborted(signal, () => end(signal.reason));
    this.#waits.add(wait);
    this.#watch.watch(deadline.at);
    return stop;
  }

  /** Cancels the timer. No waits may be pending. */
  close(): void {
    this.#watch.stop();
  }

  /** Fails the expired waits and returns the earliest remaining deadline. */
  #expire(now: number): number {
    let earliest = Infinity;
    for (const { deadline, end } of this.#waits) {
      if (deadline.at <= now) end(deadline.timeoutError(this.#what));
      else earliest = Math.min(earliest, deadline.at);
    }
    return earliest;
  }
}
