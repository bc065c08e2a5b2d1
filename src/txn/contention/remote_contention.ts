// SPDX-License-Identifier: Apache-2.0
// Tracks the keys that other clients contend for. A local permit does not exclude those clients, so such a key
// needs a pessimistic lock.

import type { Clock } from "../../async/time/clock.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { KeyMap } from "../../bytes/key_map.ts";

interface Mark {
  /** The number of uncontended locks after which the mark is removed. */
  remainingLocks: number;
  expiresAt: number;
  /** See {@linkcode RemoteContention.mergeGroups}. */
  group: Uint8Array;
}

/** A set of keys that is bounded in size and time. */
export class RemoteContention {
  readonly #clock: Clock;
  readonly #marks = new KeyMap<Mark>();
  #expiresAt = 0;
  /** A ring buffer with the startTs of this client's latest commit attempts. */
  readonly #localTxns: bigint[] = [];
  #localTxnCount = 0;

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

  /** Records a conflict with another client. */
  add(key: Uint8Array): void {
    if (this.#marks.size >= MAX_KEYS) this.#marks.clear();
    const { group = key } = this.has(key) && this.#marks.get(key) || {};
    this.#expiresAt = this.#clock.now() + MARK_TTL_MS;
    this.#marks.set(key, { remainingLocks: MAX_UNCONTENDED_LOCKS, expiresAt: this.#expiresAt, group });
  }

  delete(key: Uint8Array): void {
    this.#marks.delete(key);
  }

  recordUncontendedLock(key: Uint8Array): void {
    const mark = this.#marks.get(key);
    if (mark !== undefined && --mark.remainingLocks === 0) this.#marks.delete(key);
  }

  /**
   * Puts the contended keys among `keys` in one group, and returns its lowest key. Repeated calls with
   * overlapping sets converge on the same key.
   */
  mergeGroups(keys: readonly Uint8Array[]): Uint8Array | undefined {
    const marks = keys.flatMap((key) => this.has(key) && this.#marks.get(key) || []);
    const [lowest] = marks.map(({ group }) => group).sort(compareBytes);
    for (const mark of marks) mark.group = lowest as Uint8Array;
    return lowest;
  }

  addLocalTxn(startTs: bigint): void {
    this.#localTxns[this.#localTxnCount++ % MAX_LOCAL_TXNS] = startTs;
  }

  /** Whether the transaction that caused a conflict is known to be this client's. */
  isLocalTxn(startTs: bigint): boolean {
    return this.#localTxns.includes(startTs);
  }
}

const MAX_UNCONTENDED_LOCKS = 3;
/** Exceeds one round of a long lock queue, since a client renews a mark only when it has the lock. */
const MARK_TTL_MS = 10_000;
const MAX_KEYS = 4_096;
const MAX_LOCAL_TXNS = 4_096;
