// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../../async/time/clock.ts";
import { KeyMap, KeySet } from "../../bytes/key_map.ts";
import { LOCK_WAIT_MS, type Stall } from "./stalled_keys.ts";

/**
 * The waits of one call for stalled keys, over all its attempts.
 *
 * A call that needs two stalled keys would starve if it always released one to wait for the other, and would
 * spread one holder's delay to a second key if it never did. The history tells the cases apart. The first
 * holder of a key may be its only one, but time spent behind later holders will be spent again after a
 * release. So a call keeps its stalled keys for about twice the longest such time. If that is too short, its wait
 * for the next key continues without them, and lengthens the limit.
 */
export class StallHistory {
  /** The keys for which a request of this call has timed out. It keeps no others. */
  readonly stalledKeys: KeySet = new KeySet();
  /** The stalled keys without which the callback has run. */
  readonly skippedKeys: KeySet = new KeySet();
  readonly #clock: Clock;
  readonly #firstHolders = new KeyMap<bigint>();
  /** When the current wait first saw a holder other than its key's first. */
  #waitingSince: number | undefined;
  #longestWaitMs = 0;
  #lockedAt = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** How much longer the call keeps the stalled keys that it has locked, while it waits for another. */
  get keepMs(): number {
    return this.#lockedAt + 2 * (LOCK_WAIT_MS + this.#longestWaitMs) - this.#clock.now();
  }

  onWait({ key, holderTs }: Stall): void {
    this.#firstHolders.add(key, holderTs);
    if (this.#firstHolders.get(key) !== holderTs) this.#waitingSince ??= this.#clock.now();
  }

  onLocked(): void {
    const now = this.#lockedAt = this.#clock.now();
    this.#longestWaitMs = Math.max(this.#longestWaitMs, now - (this.#waitingSince ?? now));
    this.#waitingSince = undefined;
  }

  onSkipped(key: Uint8Array): void {
    this.skippedKeys.add(key);
    this.#waitingSince = undefined;
  }
}
