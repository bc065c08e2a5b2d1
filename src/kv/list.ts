// SPDX-License-Identifier: Apache-2.0

import { nameOf } from "../bytes/utf8.ts";
import { kindOf } from "../errors.ts";
import { unpackKey } from "./key.ts";
import { checkRead } from "./limits.ts";
import type { KeyedRow, ReadRange } from "./request.ts";
import { stampText, unpackValue } from "./row.ts";
import {
  checkSelector,
  cursorOf,
  keyOfCursor,
  remainderOf,
  type Selection,
  selectionOf,
} from "./selector.ts";
import type { KvStore, KvView } from "./store.ts";
import type { KvEntry, KvListIterator, KvListOptions, KvListSelector } from "./types.ts";

/** Entries of a range, read in batches. */
export class EntryList<T> implements KvListIterator<T> {
  readonly #store: KvStore;
  readonly #assertOpen: () => void;
  readonly #selection: () => Selection;
  readonly #batchSize: number;
  readonly #isReverse: boolean;
  readonly #firstCursor: string | undefined;
  #left: number;
  #view: KvView | undefined;
  #batch: readonly KeyedRow[] = [];
  #at = 0;
  #isLastBatch = false;
  #isExhausted = false;
  #lastKey: Uint8Array | undefined;
  #running: Promise<unknown> = Promise.resolve();

  constructor(store: KvStore, selector: KvListSelector, options: KvListOptions, assertOpen: () => void) {
    const { limit, cursor, reverse, consistency, batchSize } = options;
    this.#left = limit === undefined || limit === Infinity ? Infinity : checkCount("Limit", limit);
    this.#batchSize = checkCount(
      "batchSize",
      batchSize ?? Math.min(limit ?? DEFAULT_BATCH_SIZE, MAX_DEFAULT_BATCH_SIZE),
    );
    checkSelector(selector);
    this.#store = store;
    this.#assertOpen = assertOpen;
    this.#isReverse = reverse === true;
    this.#firstCursor = cursor || undefined;
    // Keys are copied immediately, but as in Deno an invalid one rejects `next()`.
    try {
      checkConsistency(consistency);
      const selection = selectionOf(selector);
      this.#selection = () => selection;
    } catch (error) {
      this.#selection = () => {
        throw error;
      };
    }
  }

  get cursor(): string {
    if (this.#isExhausted) return "";
    const cursor = this.#lastKey === undefined
      ? this.#firstCursor
      : cursorOf(this.#selection(), this.#lastKey);
    if (cursor === undefined) throw new Error("The cursor is not available before the first iteration");
    return cursor;
  }

  /** Concurrent calls are serialized. */
  next(): Promise<IteratorResult<KvEntry<T>, undefined>> {
    const next = this.#running.then(() => this.#next());
    this.#running = next.catch(() => {});
    return next;
  }

  /** There is nothing to release, and iteration can resume after a `break`. */
  return(): Promise<IteratorResult<KvEntry<T>, undefined>> {
    return Promise.resolve({ done: true, value: undefined });
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async #next(): Promise<IteratorResult<KvEntry<T>, undefined>> {
    if (this.#left === 0) return { done: true, value: undefined };
    if (this.#at === this.#batch.length && !this.#isLastBatch) await this.#load();
    const next = this.#batch[this.#at];
    this.#isExhausted = next === undefined;
    if (next === undefined) return { done: true, value: undefined };
    this.#at++;
    this.#left--;
    this.#lastKey = next.key;
    const versionstamp = stampText(next.row.stamp);
    return {
      done: false,
      value: { key: unpackKey(next.key), value: unpackValue(next.row) as T, versionstamp },
    };
  }

  async #load(): Promise<void> {
    this.#assertOpen();
    const [all, reverse, cursor] = [this.#selection(), this.#isReverse, this.#firstCursor];
    const after = this.#lastKey ?? (cursor === undefined ? undefined : keyOfCursor(all, cursor));
    const { start, end } = after === undefined ? all : remainderOf(all, after, { reverse });
    checkRead([{ start, end, limit: this.#batchSize }]);
    const limit = Math.min(this.#left, this.#batchSize);
    this.#batch = await this.#read({ start, end, limit, reverse });
    this.#at = 0;
    this.#isLastBatch = this.#batch.length < limit;
  }

  async #read(range: ReadRange): Promise<readonly KeyedRow[]> {
    try {
      if (this.#view === undefined) await this.#store.pendingWritesIn(range);
      this.#view ??= await this.#store.view();
      return (await this.#view.read([range]))[0] ?? [];
    } catch (error) {
      if (kindOf(error) !== "snapshot-too-old") throw error;
      // The GC safe point has passed the snapshot; continue on a new one.
      this.#view = await this.#store.view();
      return (await this.#view.read([range]))[0] ?? [];
    }
  }
}

/** Rejects an unknown consistency level. */
export function checkConsistency(consistency: unknown): void {
  if ((consistency ?? "strong") === "strong" || consistency === "eventual") return;
  throw new TypeError(`Consistency must be "strong" or "eventual": received ${describe(consistency)}`);
}

function checkCount(name: string, value: number): number {
  if (Number.isInteger(value) && value > 0) return value;
  throw new TypeError(`${name} must be a positive integer: received ${describe(value)}`);
}

function describe(value: unknown): string {
  return typeof value === "string" ? `"${value}"` : typeof value === "number" ? String(value) : nameOf(value);
}

const DEFAULT_BATCH_SIZE = 100;
const MAX_DEFAULT_BATCH_SIZE = 500;
