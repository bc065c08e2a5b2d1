// SPDX-License-Identifier: Apache-2.0

import type { Deadline } from "../async/time/deadline.ts";
import { equalBytes } from "../bytes/compare.ts";
import type { KeySet } from "../bytes/key_map.ts";
import { shortKey } from "../bytes/redact.ts";
import { WriteConflictError } from "../errors.ts";
import { physicalMsOf, type Timestamp } from "../types.ts";

/** The latches held by one commit. */
export interface LatchHold {
  /**
   * Releases the latches; only the first call has an effect. With `commitTs`, transactions that started
   * before it fail on these keys. Omit it if the commit failed or is undetermined. `unwritten` lists the keys
   * that the commit only checked.
   *
   * @param unwritten keys of which the commit has left nothing
   */
  release(commitTs?: Timestamp, unwritten?: KeySet): void;
}

/** The transaction that acquires latches. */
export interface LatchCall {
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
  #releases = 0;
  #recycledMs = 0;

  /**
   * `slots` is rounded up to a power of two. Each slot holds the latches of a few keys.
   *
   * @param slots rounded up to a power of two; each remembers a few keys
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
  async acquire(keys: readonly Uint8Array[], call: LatchCall): Promise<LatchHold> {
    const held: Latch[] = [];
    try {
      for (const key of keys) held.push(await this.#take(key, call));
    } catch (error) {
      for (const latch of held) this.#free(latch);
      throw error;
    }
    let isReleased = false;
    return {
      release: (commitTs, unwritten) => {
        if (isReleased) return;
        isReleased = true;
        for (const latch of held) {
          const isWritten = commitTs !== undefined && unwritten?.has(latch.key) !== true;
          if (isWritten && commitTs > latch.commitTs) latch.commitTs = commitTs;
          this.#free(latch);
        }
        if (commitTs !== undefined) this.#recycleAll(physicalMsOf(commitTs));
      },
    };
  }

  async #take(key: Uint8Array, call: LatchCall): Promise<Latch> {
    const latch = this.#latchOf(key, call);
    if (latch.commitTs > call.startTs) throw staleError(latch, call);
    if (!latch.isHeld) {
      latch.isHeld = true;
      return latch;
    }
    const waiter: Waiter = { ...call, state: "waiting", settle: () => {} };
    const turn = new Promise<void>((resolve) => waiter.settle = resolve);
    latch.waiters.push(waiter);
    try {
      await call.deadline.race(turn, "wait for another commit of this client");
    } catch (error) {
      if (waiter.state === "granted") this.#free(latch);
      else latch.waiters = latch.waiters.filter((other) => other !== waiter);
      throw error;
    }
    if (waiter.state === "stale") throw staleError(latch, call);
    return latch;
  }

  /**
   * Fails the waiters that started before the last commit, and grants the latch to the first remaining one.
   */
  #free(latch: Latch): void {
    for (const waiter of latch.waiters) {
      if (latch.commitTs > waiter.startTs) settle(waiter, "stale");
    }
    latch.waiters = latch.waiters.filter(({ state }) => state === "waiting");
    const next = latch.waiters.shift();
    if (next !== undefined) return settle(next, "granted");
    latch.isHeld = false;
    if (latch.commitTs === 0n) this.#forget(latch);
  }

  #latchOf(key: Uint8Array, { startTs }: LatchCall): Latch {
    const number = hashOf(key) & this.#mask;
    const slot = this.#slots.get(number) ?? [];
    const found = slot.find((latch) => equalBytes(latch.key, key));
    if (found !== undefined) return found;
    const kept = slot.length < SLOT_LATCHES ? slot : this.#recycle(number, physicalMsOf(startTs));
    // If the slot is still full, evict its oldest idle latch.
    if (kept.length >= MAX_SLOT_LATCHES) {
      const oldest = kept.findIndex(isIdle);
      if (oldest >= 0) kept.splice(oldest, 1);
    }
    const latch: Latch = { key: key.slice(), number, commitTs: 0n, isHeld: false, waiters: [] };
    kept.push(latch);
    this.#slots.set(number, kept);
    return latch;
  }

  #forget(latch: Latch): void {
    const rest = (this.#slots.get(latch.number) ?? []).filter((other) => other !== latch);
    if (rest.length === 0) this.#slots.delete(latch.number);
    else this.#slots.set(latch.number, rest);
  }

  /** Evicts a slot's idle latches whose last commit is older than `EXPIRY_MS`. `nowMs` is TSO time. */
  #recycle(number: number, nowMs: number): Latch[] {
    const rest = (this.#slots.get(number) ?? []).filter((latch) =>
      !isIdle(latch) || nowMs - physicalMsOf(latch.commitTs as Timestamp) < REMEMBER_MS
    );
    if (rest.length === 0) this.#slots.delete(number);
    else this.#slots.set(number, rest);
    return rest;
  }

  #recycleAll(nowMs: number): void {
    if (++this.#releases < RECYCLE_RELEASES && nowMs - this.#recycledMs < RECYCLE_MS) return;
    this.#releases = 0;
    this.#recycledMs = nowMs;
    for (const number of [...this.#slots.keys()]) this.#recycle(number, nowMs);
  }
}

interface Latch {
  readonly key: Uint8Array;
  readonly number: number;
  /** The key's latest known commitTs, or 0. */
  commitTs: bigint;
  isHeld: boolean;
  waiters: Waiter[];
}

interface Waiter extends LatchCall {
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

function staleError({ key, commitTs }: Latch, { startTs, revealKeys }: LatchCall): WriteConflictError {
  const shown = shortKey(key, revealKeys);
  return new WriteConflictError(
    `Write conflict on key ${shown}: another transaction of this client committed it first`,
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
const SLOT_LATCHES = 5;
/** The maximum slot size, unless all its latches are in use. client-go has no limit. */
const MAX_SLOT_LATCHES = 16;
/** How long a commitTs is kept. Transactions that started before it have usually finished by then. */
const REMEMBER_MS = 120_000;
const RECYCLE_MS = 60_000;
const RECYCLE_RELEASES = 50_000;
