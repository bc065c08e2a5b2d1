// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../../async/time/clock.ts";
import { KeyMap } from "../../bytes/key_map.ts";

/** The wait for a pre-lock after which its key is stalled. For that long it delays a retry's other keys. */
export const LOCK_WAIT_MS = 300;
/**
 * The wait for a stalled key, after which the attempt checks its holder. It equals TiKV's own limit. Shorter
 * waits would lose turns on a slow cluster, because a waiter is not in TiKV's queue between its requests.
 */
export const STALL_WAIT_MS = 1_000;

/** A key whose pre-lock was not granted in time. */
export interface Stall {
  readonly key: Uint8Array;
  /** The startTs of the transaction that had the lock when the last wait ended. */
  holderTs: bigint;
  /** When that holder was first seen. */
  firstSeenAt: number;
  lastSeenAt: number;
  /** Set while an attempt waits for the key in TiKV. The client's other attempts wait for this promise. */
  turn: Promise<void> | undefined;
}

/** The stalled keys of a client. A key is forgotten when the client locks it, or after `STALL_TTL_MS`. */
export class StalledKeys {
  readonly #clock: Clock;
  readonly #stalls = new KeyMap<Stall>();
  #expiresAt = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    if (this.#clock.now() >= this.#expiresAt && this.#stalls.size > 0) this.#stalls.clear();
    return this.#stalls.size === 0;
  }

  get(key: Uint8Array): Stall | undefined {
    const stall = this.#stalls.get(key);
    return stall !== undefined && this.#clock.now() < stall.lastSeenAt + STALL_TTL_MS ? stall : undefined;
  }

  add(key: Uint8Array, holderTs: bigint): void {
    const now = this.#clock.now();
    this.#expiresAt = now + STALL_TTL_MS;
    const stall = this.get(key);
    if (stall === undefined) {
      if (this.#stalls.size >= MAX_KEYS) this.#stalls.clear();
      this.#stalls.set(key, { key, holderTs, firstSeenAt: now, lastSeenAt: now, turn: undefined });
      return;
    }
    if (stall.holderTs !== holderTs) stall.firstSeenAt = now;
    stall.holderTs = holderTs;
    stall.lastSeenAt = now;
  }

  delete(key: Uint8Array): void {
    this.#stalls.delete(key);
  }
}

/** Takes the turn to wait for a stalled key in TiKV, and returns an idempotent function that ends it. */
export function takeTurn(stall: Stall): () => void {
  const { promise, resolve } = Promise.withResolvers<void>();
  stall.turn = promise;
  return () => {
    if (stall.turn === promise) stall.turn = undefined;
    resolve();
  };
}

const STALL_TTL_MS = 10_000;
const MAX_KEYS = 4_096;
