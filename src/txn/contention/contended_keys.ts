// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../../async/time/clock.ts";
import { KeyMap } from "../../bytes/key_map.ts";

/** A set of keys on which a client has recently met other transactions. It is bounded in size and time. */
export class ContendedKeys {
  readonly #clock: Clock;
  readonly #marks = new KeyMap<{ uncontendedLocks: number; busyUntil: number; expiresAt: number }>();
  #expiresAt = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    if (this.#marks.size > 0 && this.#clock.now() >= this.#expiresAt) this.#marks.clear();
    return this.#marks.size === 0;
  }

  has(key: Uint8Array): boolean {
    return (this.#marks.get(key)?.expiresAt ?? 0) > this.#clock.now();
  }

  /** Whether the lock queue in which the client last waited for the key probably still exists. */
  isBusy(key: Uint8Array): boolean {
    const mark = this.#marks.get(key);
    return mark?.uncontendedLocks === 0 && mark.busyUntil > this.#clock.now();
  }

  add(key: Uint8Array, waitedMs = 0): void {
    if (this.#marks.size >= MAX_KEYS) this.#marks.clear();
    this.#expiresAt = this.#clock.now() + MARK_TTL_MS;
    const busyUntil = this.#clock.now() + BUSY_MS_PER_WAITED_MS * waitedMs;
    this.#marks.set(key, { uncontendedLocks: 0, busyUntil, expiresAt: this.#expiresAt });
  }

  recordUncontendedLock(key: Uint8Array): void {
    const mark = this.#marks.get(key);
    if (mark !== undefined && ++mark.uncontendedLocks === MAX_UNCONTENDED_LOCKS) this.#marks.delete(key);
  }
}

const MAX_UNCONTENDED_LOCKS = 3;
/** Exceeds one round of a long lock queue, since a client renews a mark only when it has the lock. */
const MARK_TTL_MS = 10_000;
const BUSY_MS_PER_WAITED_MS = 16;
const MAX_KEYS = 4_096;
