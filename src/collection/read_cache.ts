// SPDX-License-Identifier: Apache-2.0

import { equalBytes } from "../bytes/compare.ts";
import { concatBytes, copyBytes } from "../bytes/concat.ts";
import { KeyMap, KeySet } from "../bytes/key_map.ts";
import { toRange } from "../bytes/key_range.ts";
import { createScanContext } from "../plan/scan.ts";
import { checkScanOptions } from "../plan/scan_options.ts";
import type { Transaction, UpdateOptions } from "../txn/transaction/api.ts";
import { getViewInternals, type ViewInternals } from "../txn/transaction/composite_call.ts";
import type { Entry } from "../types.ts";

/**
 * Batches the reads of a synchronous computation: run it, `load()` the cache misses, and run it again.
 * Buffered writes take precedence, so the last run observes the writes of concurrent calls in the same
 * transaction.
 */
export class ReadCache {
  readonly #txn: Transaction;
  readonly #view: ViewInternals;
  readonly #options: UpdateOptions | undefined;
  #cache = new KeyMap<Uint8Array | null>();
  #generation: bigint | undefined;
  #missedKeys = new KeySet();

  constructor(txn: Transaction, options?: UpdateOptions) {
    this.#txn = txn;
    this.#view = getViewInternals(txn);
    this.#options = options;
  }

  /** Whether there was no cache miss since the last `load()`. */
  get isComplete(): boolean {
    return this.#missedKeys.size === 0;
  }

  isLoaded(key: Uint8Array): boolean {
    return this.#values.has(key);
  }

  /** Returns undefined for an absent key, and also for a cache miss, which it records. */
  get(key: Uint8Array): Uint8Array | undefined {
    const write = this.#view.core.buffer.get(concatBytes(this.#view.prefix, key));
    if (write?.kind === "value") return copyBytes(write.value);
    if (write !== undefined && write.kind !== "lock-only") return undefined;
    if (!this.isLoaded(key)) this.#missedKeys.add(key);
    return this.#values.get(key) ?? undefined;
  }

  /** Whether the key has exactly this value. */
  has({ key, value }: Entry): boolean {
    const stored = this.get(key);
    return stored !== undefined && equalBytes(stored, value);
  }

  /** Reads the missed keys and `extraKeys`. A pessimistic transaction locks them. */
  async load(extraKeys: readonly Uint8Array[] = []): Promise<void> {
    for (const key of extraKeys) this.get(key);
    if (this.isComplete) return;
    const [keys, values] = [[...this.#missedKeys], this.#values];
    const { waitMs: _, ...call } = this.#options ?? {};
    const fetched = this.#txn.mode === "pessimistic"
      ? await this.#txn.batchGetForUpdate(keys, this.#options)
      : await this.#txn.batchGet(keys, call);
    for (const key of keys) values.set(key, fetched.get(key) ?? null);
    this.#missedKeys = new KeySet();
  }

  /** Scans committed entries at the latest `forUpdateTs`, or else the snapshot. Bypasses the read set. */
  async *scan(prefix: Uint8Array, limit: number): AsyncIterable<Entry> {
    const { core, core: { reads, locks, txn, defaults }, prefix: viewPrefix } = this.#view;
    const name = "txn.scan";
    const options = { signal: this.#options?.signal, timeoutMs: this.#options?.timeoutMs };
    const range = toRange({ prefix: concatBytes(viewPrefix, prefix) });
    const source = locks.size > 0 && locks.forUpdateTs > reads.ts
      ? reads.forUpdateSnapshot()
      : reads.snapshot;
    const scan = { ...checkScanOptions(options), name, range, limit, isKeysOnly: false };
    const scanContext = createScanContext(txn.session, { name, options, defaults });
    for await (const page of source.scanPages(scan, scanContext)) {
      core.assertActive(name);
      for (const { key, value } of page) yield { key: key.subarray(viewPrefix.length), value };
    }
  }

  /** A pipelined flush removes writes from the buffer, so it invalidates the cached values. */
  get #values(): KeyMap<Uint8Array | null> {
    const generation = this.#view.core.pipeline?.generation;
    if (generation !== this.#generation) [this.#generation, this.#cache] = [generation, new KeyMap()];
    return this.#cache;
  }
}
