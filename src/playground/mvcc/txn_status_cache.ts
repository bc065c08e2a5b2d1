// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../../async/time/clock.ts";

/** `CACHE_ITEMS_REQUIRED_KEEP_TIME`. */
const KEEP_MS = 30_000;

/**
 * The transactions that a store has recently seen commit. A late duplicate prewrite of one is treated as a
 * retry, so that it does not skip the constraint check.
 */
export class TxnStatusCache {
  readonly #clock: Clock;
  readonly #committed = new Map<bigint, { readonly commitTs: bigint; readonly at: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(startTs: bigint, commitTs: bigint): void {
    const now = this.#clock.now();
    this.#committed.delete(startTs);
    this.#committed.set(startTs, { commitTs, at: now });
    for (const [oldest, { at }] of this.#committed) {
      if (now - at < KEEP_MS) break;
      this.#committed.delete(oldest);
    }
  }

  commitTs(startTs: bigint): bigint | undefined {
    return this.#committed.get(startTs)?.commitTs;
  }
}
