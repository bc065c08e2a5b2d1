// SPDX-License-Identifier: Apache-2.0

import { equalBytes } from "../bytes/compare.ts";
import { KeyMap, KeySet } from "../bytes/key_map.ts";
import type { Transaction, UpdateOptions } from "../txn/transaction/api.ts";
import { WRITE_BASE, type WriteBase } from "../txn/transaction/write_base.ts";
import type { Entry } from "../types.ts";

/**
 * Batches the reads of a synchronous computation: run it, `load()` what it missed, and run it again. Buffered
 * writes take precedence, so its last run sees what concurrent calls of the transaction have written.
 */
export class ReadCache {
  readonly base: WriteBase;
  readonly #txn: Transaction;
  readonly #options: UpdateOptions | undefined;
  #cache = new KeyMap<Uint8Array | null>();
  #generation: bigint | undefined;
  #missed = new KeySet();

  constructor(txn: Transaction, options?: UpdateOptions) {
    this.base = (txn as Transaction & { [WRITE_BASE](): WriteBase })[WRITE_BASE]();
    this.#txn = txn;
    this.#options = options;
  }

  /** Whether every `get()` since the last `load()` had its value. */
  get isComplete(): boolean {
    return this.#missed.size === 0;
  }

  isLoaded(key: Uint8Array): boolean {
    return this.#values.has(key);
  }

  /** Returns undefined also for a key that is not loaded yet. */
  get(key: Uint8Array): Uint8Array | undefined {
    const buffered = this.base.buffered(key);
    if (buffered !== undefined) return buffered.value;
    if (!this.isLoaded(key)) this.#missed.add(key);
    return this.#values.get(key) ?? undefined;
  }

  /** Whether the key has exactly this value. */
  has({ key, value }: Entry): boolean {
    const stored = this.get(key);
    return stored !== undefined && equalBytes(stored, value);
  }

  /** Reads the missed keys and `others`. A pessimistic transaction locks them. */
  async load(others: readonly Uint8Array[] = []): Promise<void> {
    for (const key of others) this.get(key);
    if (this.isComplete) return;
    const [keys, values] = [[...this.#missed], this.#values];
    const { waitMs: _, ...call } = this.#options ?? {};
    const found = this.#txn.mode === "pessimistic"
      ? await this.#txn.batchGetForUpdate(keys, this.#options)
      : await this.#txn.batchGet(keys, call);
    for (const key of keys) values.set(key, found.get(key) ?? null);
    this.#missed = new KeySet();
  }

  /** A flush of a pipelined transaction takes writes out of the buffer, so it invalidates what was read before. */
  get #values(): KeyMap<Uint8Array | null> {
    const generation = this.base.generation();
    if (generation !== this.#generation) [this.#generation, this.#cache] = [generation, new KeyMap()];
    return this.#cache;
  }
}
