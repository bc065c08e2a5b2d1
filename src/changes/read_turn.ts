// SPDX-License-Identifier: Apache-2.0

import { onAborted } from "../async/sync/abort.ts";
import { Canceler } from "../async/sync/canceler.ts";
import type { Permit } from "../async/sync/semaphore.ts";
import { Deadline } from "../async/time/deadline.ts";
import type { FeedDependencies } from "./feed_dependencies.ts";
import { getOrCreateHub, type SnapshotReason } from "./feed_hub.ts";

/** The place of one watch or live query in the client's queues of snapshot reads. */
export class ReadTurn {
  readonly #deps: FeedDependencies;
  #pollWait: Canceler | undefined;

  constructor(deps: FeedDependencies) {
    this.#deps = deps;
  }

  /** Waits for a permit to read a snapshot. Returns undefined after `cancelPoll()`. Calls must not overlap. */
  async acquire(reason: SnapshotReason, signal: AbortSignal): Promise<Permit | undefined> {
    signal.throwIfAborted();
    const hub = getOrCreateHub(this.#deps);
    const never = Deadline.never(this.#deps.session.settings.environment.clock);
    if (reason !== "poll") return await hub.acquireReadPermit(reason, never.withSignal(signal));
    const wait = this.#pollWait = new Canceler(() => undefined);
    const stopListening = onAborted(signal, () => wait.abort());
    try {
      return await hub.acquireReadPermit(reason, never.withSignal(wait.signal));
    } catch {
      // The wait has no timeout, so it was canceled.
      signal.throwIfAborted();
      return undefined;
    } finally {
      stopListening();
      this.#pollWait = undefined;
    }
  }

  /** Leaves the queue of polls, which can be long, because a reported commit needs a read now. */
  cancelPoll(): void {
    this.#pollWait?.abort();
  }
}
