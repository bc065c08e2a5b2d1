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
import type { IndexEntry } from "./layout.ts";
import { type AnyLayout, StoredRecord } from "./stored_record.ts";

/**
 * Runs a synchronous step until all its reads hit the cache, loading the misses of each run in one batch. Only
 * the writes of the last run are buffered. That run observes the writes of concurrent calls in the same
 * transaction, and none can interleave with it.
 */
export class WritePlan {
  readonly layout: AnyLayout;
  readonly #txn: Transaction;
  readonly #view: ViewInternals;
  readonly #options: UpdateOptions | undefined;
  readonly #records = new KeyMap<StoredRecord[]>();
  readonly #missedKeys = new KeySet();
  readonly #tasks: (() => Promise<unknown>)[] = [];
  readonly #writes = new KeyMap<{ readonly value: Uint8Array | undefined; readonly isInsert: boolean }>();
  #cache = new KeyMap<Uint8Array | undefined>();
  #generation: bigint | undefined;

  constructor(txn: Transaction, layout: AnyLayout, options?: UpdateOptions) {
    this.layout = layout;
    this.#txn = txn;
    this.#view = getViewInternals(txn);
    this.#options = options;
  }

  /** Whether this run has had no cache miss. Otherwise its result is discarded, and it must not throw. */
  get isComplete(): boolean {
    return this.#missedKeys.size + this.#tasks.length === 0;
  }

  async run<T>(step: () => T): Promise<T> {
    for (;; await this.#load()) {
      this.#writes.clear();
      const result = step();
      if (!this.isComplete) continue;
      const savepoint = this.#txn.savepoint();
      try {
        for (const [key, { value, isInsert }] of this.#writes) {
          if (value === undefined) this.#txn.delete(key);
          else this.#txn[isInsert ? "insert" : "put"](key, value);
        }
        return result;
      } catch (error) {
        this.#txn.rollbackTo(savepoint);
        throw error;
      }
    }
  }

  /** Schedules a task before the next run, like a cache miss. */
  defer(task: () => Promise<unknown>): void {
    this.#tasks.push(task);
  }

  /** An undefined value deletes the key. */
  set(key: Uint8Array, value: Uint8Array | undefined, { isInsert = false } = {}): void {
    this.#writes.set(key, { value, isInsert });
  }

  /** Whether the transaction has buffered a write of the key. */
  isWritten(key: Uint8Array): boolean {
    const kind = this.#view.core.buffer.get(concatBytes(this.#view.prefix, key))?.kind;
    return kind === "value" || kind === "tombstone";
  }

  isLoaded(key: Uint8Array): boolean {
    return this.#values.has(key);
  }

  /** Returns undefined for an absent key, and also for a cache miss. */
  get(key: Uint8Array): Uint8Array | undefined {
    if (this.#writes.has(key)) return this.#writes.get(key)?.value;
    const write = this.#view.core.buffer.get(concatBytes(this.#view.prefix, key));
    if (write?.kind === "value") return copyBytes(write.value);
    if (write?.kind === "tombstone") return undefined;
    if (!this.isLoaded(key)) this.#missedKeys.add(key);
    return this.#values.get(key);
  }

  /** Whether the key has exactly this value. */
  has({ key, value }: Entry): boolean {
    return isSameValue(this.get(key), value);
  }

  /** Decodes each value once, so that a random default yields the same entries in every run. */
  record(id: Uint8Array): StoredRecord {
    const [encoded, known] = [this.get(this.layout.keyOf(id)), this.#records.get(id) ?? []];
    const record = known.find((record) => isSameValue(record.encoded, encoded)) ??
      new StoredRecord(this.layout, id, encoded);
    if (!known.includes(record)) this.#records.set(id, [...known, record]);
    return record;
  }

  /** Returns the live record, other than the entry's own, that holds the entry's key in a unique index. */
  otherOwner(entry: IndexEntry): StoredRecord | undefined {
    const value = entry.spec.isUnique && !this.has(entry) ? this.get(entry.key) : undefined;
    const owner = value && this.record(this.layout.recordIdOf(entry.spec, [], value));
    return owner?.encoded && owner;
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

  /** A pessimistic transaction locks the keys. */
  async #load(): Promise<void> {
    for (const task of this.#tasks.splice(0)) await task();
    const [keys, values] = [[...this.#missedKeys], this.#values];
    if (keys.length === 0) return;
    this.#missedKeys.clear();
    const { waitMs: _, ...call } = this.#options ?? {};
    const fetched = this.#txn.mode === "pessimistic"
      ? await this.#txn.batchGetForUpdate(keys, this.#options)
      : await this.#txn.batchGet(keys, call);
    for (const key of keys) values.set(key, fetched.get(key));
  }

  /** A pipelined flush removes writes from the buffer, so it invalidates the cached values. */
  get #values(): KeyMap<Uint8Array | undefined> {
    const generation = this.#view.core.pipeline?.generation;
    if (generation !== this.#generation) [this.#generation, this.#cache] = [generation, new KeyMap()];
    return this.#cache;
  }
}

export function isSameValue(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  return a === undefined || b === undefined ? a === b : equalBytes(a, b);
}
