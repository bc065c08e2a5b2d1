// SPDX-License-Identifier: Apache-2.0

import type { Deadline } from "../../async/time/deadline.ts";
import { equalBytes } from "../../bytes/compare.ts";
import type { KeySet } from "../../bytes/key_map.ts";
import { redactKey } from "../../bytes/redact.ts";
import { WriteConflictError } from "../../errors.ts";
import { physicalMsOf, type Timestamp } from "../../types.ts";

/** The latches held by one commit. */
export interface LatchGuard {
  /**
   * Releases the latches; only the first call has an effect. With `commitTs`, transactions that started
   * before it fail on these keys. Omit it if the commit failed or is undetermined.
   *
   * @param checkOnlyKeys keys that the commit only checked, which record no commitTs
   */
  release(commitTs?: Timestamp, checkOnlyKeys?: KeySet): void;
}

/** The transaction that acquires latches. */
export interface LatchOptions {
  readonly startTs: Timestamp;
  readonly deadline: Deadline;
  /** Disables key redaction in error messages. */
  readonly revealKeys: boolean;
}

/**
 * Detects write conflicts among this client's commits before prewrite, like client-go's `latch` package. A
 * commit waits for the holder of each key, and fails if the key was committed after its startTs.
 *
 * This only saves RPCs. TiKV detects all conflicts, so an idle latch can be evicted at any time.
 */
export class Latches {
  readonly #mask: number;
  readonly #slots = new Map<number, Latch[]>();
  #releaseCount = 0;
  #lastRecycleMs = 0;

  /**
   * Each slot holds the latches of a few keys.
   *
   * @param slots the number of slots, rounded up to a power of two
   */
  constructor(slots: number) {
    this.#mask = 2 ** Math.ceil(Math.log2(slots)) - 1;
  }

  /** The number of latches, held or idle. */
  get size(): number {
    let size = 0;
    for (const slot of this.#slots.values()) size += slot.length;
    return size;
  }

  /**
   * Acquires the latches of `keys`, which must be sorted and distinct so that commits cannot deadlock.
   * Rejects with a {@linkcode WriteConflictError} if a key was committed after startTs.
   */
  async acquire(keys: readonly Uint8Array[], options: LatchOptions): Promise<LatchGuard> {
    const acquiredLatches: Latch[] = [];
    try {
      for (const key of keys) acquiredLatches.push(await this.#acquireOne(key, options));
    } catch (error) {
      for (const latch of acquiredLatches) this.#release(latch);
      throw error;
    }
    let isReleased = false;
    return {
      release: (commitTs, checkOnlyKeys) => {
        if (isReleased) return;
        isReleased = true;
        for (const latch of acquiredLatches) {
          const isWritten = commitTs !== undefined && checkOnlyKeys?.has(latch.key) !== true;
          if (isWritten && commitTs > latch.commitTs) latch.commitTs = commitTs;
          this.#release(latch);
        }
        if (commitTs !== undefined) this.#recycleAll(physicalMsOf(commitTs));
      },
    };
  }

  async #acquireOne(key: Uint8Array, options: LatchOptions): Promise<Latch> {
    const latch = this.#getOrCreateLatch(key, options);
    if (latch.commitTs > options.startTs) throw staleLatchError(latch, options);
    if (!latch.isHeld) {
      latch.isHeld = true;
      return latch;
    }
    const waiter: Waiter = { ...options, state: "waiting", settle: () => {} };
    const wakeUp = new Promise<void>((resolve) => waiter.settle = resolve);
    latch.waiters.push(waiter);
    try {
      await options.deadline.race(wakeUp, "wait for another commit of this client");
    } catch (error) {
      if (waiter.state === "granted") this.#release(latch);
      else latch.waiters = latch.waiters.filter((other) => other !== waiter);
      throw error;
    }
    if (waiter.state === "stale") throw staleLatchError(latch, options);
    return latch;
  }

  /**
   * Fails the waiters that started before the last commit, and grants the latch to the first remaining one.
   */
  #release(latch: Latch): void {
    for (const waiter of latch.waiters) {
      if (latch.commitTs > waiter.startTs) settle(waiter, "stale");
    }
    latch.waiters = latch.waiters.filter(({ state }) => state === "waiting");
    const next = latch.waiters.shift();
    if (next !== undefined) return settle(next, "granted");
    latch.isHeld = false;
    if (latch.commitTs === 0n) this.#retain(latch.slotIndex, (other) => other !== latch);
  }

  #getOrCreateLatch(key: Uint8Array, { startTs }: LatchOptions): Latch {
    const slotIndex = hashOf(key) & this.#mask;
    const slot = this.#slots.get(slotIndex) ?? [];
    const existing = slot.find((latch) => equalBytes(latch.key, key));
    if (existing !== undefined) return existing;
    const liveLatches = slot.length < RECYCLE_THRESHOLD
      ? slot
      : this.#recycle(slotIndex, physicalMsOf(startTs));
    // If the slot is still full, evict its oldest idle latch.
    if (liveLatches.length >= MAX_SLOT_LATCHES) {
      const oldestIdleIndex = liveLatches.findIndex(isIdle);
      if (oldestIdleIndex >= 0) liveLatches.splice(oldestIdleIndex, 1);
    }
    const latch: Latch = { key: key.slice(), slotIndex, commitTs: 0n, isHeld: false, waiters: [] };
    liveLatches.push(latch);
    this.#slots.set(slotIndex, liveLatches);
    return latch;
  }

  /** Evicts the latches of a slot that do not match `predicate`, and returns the remaining ones. */
  #retain(slotIndex: number, predicate: (latch: Latch) => boolean): Latch[] {
    const retained = (this.#slots.get(slotIndex) ?? []).filter(predicate);
    if (retained.length === 0) this.#slots.delete(slotIndex);
    else this.#slots.set(slotIndex, retained);
    return retained;
  }

  /** Evicts a slot's idle latches whose last commit is older than `EXPIRY_MS`. `nowMs` is TSO time. */
  #recycle(slotIndex: number, nowMs: number): Latch[] {
    return this.#retain(
      slotIndex,
      (latch) => !isIdle(latch) || nowMs - physicalMsOf(latch.commitTs as Timestamp) < EXPIRY_MS,
    );
  }

  #recycleAll(nowMs: number): void {
    if (++this.#releaseCount < RELEASES_PER_RECYCLE && nowMs - this.#lastRecycleMs < RECYCLE_INTERVAL_MS) {
      return;
    }
    this.#releaseCount = 0;
    this.#lastRecycleMs = nowMs;
    for (const slotIndex of [...this.#slots.keys()]) this.#recycle(slotIndex, nowMs);
  }
}

interface Latch {
  readonly key: Uint8Array;
  readonly slotIndex: number;
  /** The key's latest known commitTs, or 0. */
  commitTs: bigint;
  isHeld: boolean;
  waiters: Waiter[];
}

interface Waiter extends LatchOptions {
  state: "waiting" | "granted" | "stale";
  settle: () => void;
}

function settle(waiter: Waiter, state: "granted" | "stale"): void {
  waiter.state = state;
  waiter.settle();
}

function isIdle({ isHeld, waiters }: Latch): boolean {
  return !isHeld && waiters.length === 0;
}

function staleLatchError(
  { key, commitTs }: Latch,
  { startTs, revealKeys }: LatchOptions,
): WriteConflictError {
  const redactedKey = redactKey(key, revealKeys);
  return new WriteConflictError(
    `Write conflict on key ${redactedKey}: another transaction of this client committed it first`,
    {
      key,
      startTs,
      conflictTs: 0n as Timestamp,
      conflictCommitTs: commitTs as Timestamp,
      reason: "local-latch",
    },
  );
}

/** FNV-1a, which spreads keys that differ only in their last bytes. */
function hashOf(key: Uint8Array): number {
  let hash = 0x811c9dc5;
  for (const byte of key) hash = Math.imul(hash ^ byte, 0x01000193);
  return (hash ^ (hash >>> 15)) >>> 0;
}

/** The slot size at which expired latches are evicted; client-go's `latchListCount`. */
const RECYCLE_THRESHOLD = 5;
/** The maximum slot size, unless all its latches are in use. client-go has no limit. */
const MAX_SLOT_LATCHES = 16;
/** How long a commitTs is kept. Transactions that started before it have usually finished by then. */
const EXPIRY_MS = 120_000;
const RECYCLE_INTERVAL_MS = 60_000;
const RELEASES_PER_RECYCLE = 50_000;
