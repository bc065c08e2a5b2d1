// SPDX-License-Identifier: Apache-2.0

import { describeType } from "../bytes/utf8.ts";
import { kindOf } from "../errors.ts";
import { packKey, unpackKey } from "./key.ts";
import { checkRead } from "./limits.ts";
import type { KeyedRow, ReadRange } from "./request.ts";
import { formatVersionstamp, unpackValue } from "./row.ts";
import type { KvStore, KvView } from "./store.ts";
import type { KvEntry, KvKey, KvListIterator, KvListOptions, KvListSelector } from "./types.ts";
import { compareBytes, startsWith } from "../bytes/compare.ts";
import { concatBytes } from "../bytes/concat.ts";
import { keyAfter } from "../bytes/key_range.ts";

/** Entries of a range, read in batches. */
export class EntryList<T> implements KvListIterator<T> {
  readonly #store: KvStore;
  readonly #assertOpen: () => void;
  readonly #getRange: () => ListRange;
  readonly #batchSize: number;
  readonly #isReverse: boolean;
  readonly #firstCursor: string | undefined;
  #remaining: number;
  #view: KvView | undefined;
  #batch: readonly KeyedRow[] = [];
  #batchIndex = 0;
  #isLastBatch = false;
  #isExhausted = false;
  #lastKey: Uint8Array | undefined;
  #pendingNext: Promise<unknown> = Promise.resolve();

  constructor(store: KvStore, selector: KvListSelector, options: KvListOptions, assertOpen: () => void) {
    const { limit, cursor, reverse, consistency, batchSize } = options;
    this.#remaining = limit === undefined || limit === Infinity ? Infinity : checkCount("Limit", limit);
    this.#batchSize = checkCount(
      "batchSize",
      batchSize ?? Math.min(limit ?? DEFAULT_BATCH_SIZE, MAX_DEFAULT_BATCH_SIZE),
    );
    checkSelector(selector);
    this.#store = store;
    this.#assertOpen = assertOpen;
    this.#isReverse = reverse === true;
    this.#firstCursor = cursor || undefined;
    // Keys are copied immediately, but as in Deno, an invalid key is reported by `next()`.
    try {
      checkConsistency(consistency);
      const listRange = toListRange(selector);
      this.#getRange = () => listRange;
    } catch (error) {
      this.#getRange = () => {
        throw error;
      };
    }
  }

  get cursor(): string {
    if (this.#isExhausted) return "";
    const cursor = this.#lastKey === undefined
      ? this.#firstCursor
      : encodeCursor(this.#getRange(), this.#lastKey);
    if (cursor === undefined) throw new Error("The cursor is not available before the first iteration");
    return cursor;
  }

  /** Concurrent calls are serialized. */
  next(): Promise<IteratorResult<KvEntry<T>, undefined>> {
    const next = this.#pendingNext.then(() => this.#next());
    this.#pendingNext = next.catch(() => {});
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
    if (this.#remaining === 0) return { done: true, value: undefined };
    if (this.#batchIndex === this.#batch.length && !this.#isLastBatch) await this.#load();
    const next = this.#batch[this.#batchIndex];
    this.#isExhausted = next === undefined;
    if (next === undefined) return { done: true, value: undefined };
    this.#batchIndex++;
    this.#remaining--;
    this.#lastKey = next.key;
    const versionstamp = formatVersionstamp(next.row.versionstamp);
    return {
      done: false,
      value: { key: unpackKey(next.key), value: unpackValue(next.row) as T, versionstamp },
    };
  }

  async #load(): Promise<void> {
    this.#assertOpen();
    const [listRange, reverse, cursor] = [this.#getRange(), this.#isReverse, this.#firstCursor];
    const lastKey = this.#lastKey ?? (cursor === undefined ? undefined : decodeCursor(listRange, cursor));
    const { start, end } = lastKey === undefined
      ? listRange
      : remainingRange(listRange, lastKey, { reverse });
    checkRead([{ start, end, limit: this.#batchSize }]);
    const limit = Math.min(this.#remaining, this.#batchSize);
    this.#batch = await this.#read({ start, end, limit, reverse });
    this.#batchIndex = 0;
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

export function checkConsistency(consistency: unknown): void {
  if ((consistency ?? "strong") === "strong" || consistency === "eventual") return;
  throw new TypeError(`Consistency must be "strong" or "eventual": received ${formatValue(consistency)}`);
}

function checkCount(name: string, value: number): number {
  if (Number.isInteger(value) && value > 0) return value;
  throw new TypeError(`${name} must be a positive integer: received ${formatValue(value)}`);
}

function formatValue(value: unknown): string {
  return typeof value === "string"
    ? `"${value}"`
    : typeof value === "number"
    ? String(value)
    : describeType(value);
}

interface ListRange {
  readonly start: Uint8Array;
  readonly end: Uint8Array;
  /** The common prefix of all keys in the range. Cursors omit it. */
  readonly commonPrefix: Uint8Array;
}

type SelectorFields = { readonly [N in "prefix" | "start" | "end"]?: KvKey };

/** Rejects a selector with an invalid combination of fields. */
function checkSelector(selector: KvListSelector): void {
  const { prefix, start, end }: SelectorFields = selector ?? {};
  if ((prefix === undefined) === (start !== undefined && end !== undefined)) return;
  throw new TypeError(
    "Invalid selector: expected { prefix }, { prefix, start }, { prefix, end } or { start, end }",
  );
}

function toListRange(selector: SelectorFields): ListRange {
  if (selector.prefix === undefined) {
    const [start, end] = [packKey(selector.start as KvKey), packKey(selector.end as KvKey)];
    if (compareBytes(start, end) > 0) return { start, end: start, commonPrefix: start };
    const mismatchIndex = start.findIndex((byte, i) => byte !== end[i]);
    return { start, end, commonPrefix: mismatchIndex < 0 ? start : start.subarray(0, mismatchIndex) };
  }
  const commonPrefix = packKey(selector.prefix);
  const boundOf = (name: "start" | "end", boundaryByte: number): Uint8Array => {
    const key = selector[name];
    const bound = key === undefined ? concatBytes(commonPrefix, Uint8Array.of(boundaryByte)) : packKey(key);
    if (startsWith(bound, commonPrefix)) return bound;
    throw new TypeError(`Invalid selector: "${name}" must begin with "prefix"`);
  };
  const [start, end] = [boundOf("start", 0x00), boundOf("end", 0xff)];
  return { start, end: compareBytes(start, end) > 0 ? start : end, commonPrefix };
}

/**
 * Returns a cursor in Deno's format: the key without the common prefix, in base64url. Cursors of earlier
 * releases hold the full key, so `decodeCursor()` accepts both forms. The full key is used if the suffix is
 * empty or could be mistaken for a full key.
 */
export function encodeCursor(listRange: ListRange, key: Uint8Array): string {
  const suffix = key.subarray(listRange.commonPrefix.length);
  const bytes = suffix.length === 0 || isKeyInRange(listRange, suffix) ? key : suffix;
  return btoa(String.fromCharCode(...bytes)).replaceAll("+", "-").replaceAll("/", "_");
}

function decodeCursor(listRange: ListRange, cursor: string): Uint8Array {
  let bytes: Uint8Array;
  try {
    bytes = Uint8Array.from(
      atob(cursor.replaceAll("-", "+").replaceAll("_", "/")),
      (char) => char.charCodeAt(0),
    );
  } catch (cause) {
    throw new TypeError("Invalid cursor: expected the cursor of an earlier list", { cause });
  }
  return isKeyInRange(listRange, bytes) ? bytes : concatBytes(listRange.commonPrefix, bytes);
}

/** Returns the rest of the range after `key`, in scan direction. */
function remainingRange(
  listRange: ListRange,
  key: Uint8Array,
  { reverse }: { reverse: boolean },
): ListRange {
  const remainder = reverse ? { ...listRange, end: key } : { ...listRange, start: keyAfter(key) };
  if (
    compareBytes(remainder.start, listRange.start) >= 0 && compareBytes(remainder.end, listRange.end) <= 0
  ) {
    return remainder;
  }
  throw new TypeError("Cursor is out of bounds: it belongs to a list with another selector");
}

function isKeyInRange({ start, end }: ListRange, bytes: Uint8Array): boolean {
  if (compareBytes(bytes, start) < 0 || compareBytes(bytes, end) >= 0) return false;
  try {
    unpackKey(bytes);
    return true;
  } catch {
    // The common prefix of a range can end inside a key part.
    return false;
  }
}

const DEFAULT_BATCH_SIZE = 100;
const MAX_DEFAULT_BATCH_SIZE = 500;
