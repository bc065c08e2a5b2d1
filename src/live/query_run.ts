// SPDX-License-Identifier: Apache-2.0
// Each run of a live query is a read-only serializable transaction, which records its read set and commits
// without an RPC.

import type { Clock, Timer } from "../async/time/clock.ts";
import { KeyMap } from "../bytes/key_map.ts";
import { contains, covers, type KeyRange } from "../bytes/key_range.ts";
import { redactKey } from "../bytes/redact.ts";
import type { Client } from "../client/client.ts";
import { ROOT_CODEC } from "../codec/coding.ts";
import { kindOf, TikvError } from "../errors.ts";
import type { ScanRequest } from "../plan/scan_options.ts";
import type { ByteSource, PageOpener, ReadNames, ReadValue } from "../plan/typed_reader.ts";
import type { Reads } from "../txn/serializable/read_set.ts";
import { validate } from "../txn/serializable/validation.ts";
import type { Reader } from "../txn/snapshot/reader.ts";
import { getViewInternals } from "../txn/transaction/composite_call.ts";
import type { TransactionCore } from "../txn/transaction/core.ts";
import { StatementReader, TransactionSource } from "../txn/transaction/reader.ts";
import type { CallOptions, Entry, Timestamp } from "../types.ts";
import { equalBytes, lowerBound } from "../bytes/compare.ts";
import type { Interest } from "../changes/commit_index.ts";
import { RangeIndex } from "../changes/range_index.ts";
import type { RowChange } from "../changes/row_matcher.ts";

export interface Query<T> {
  readonly client: Client;
  /** Sorted and disjoint. */
  readonly ranges: readonly KeyRange[];
  readonly callback: (reader: Reader) => Promise<T> | T;
}

/** Runs the callback at a new timestamp. Calls `onIdle` if it waits for something other than a read. */
export function runQuery<T>(
  { client, ranges, callback }: Query<T>,
  { signal, onIdle }: { readonly signal: AbortSignal; readonly onIdle: () => void },
): Promise<{ readonly value: T; readonly ts: Timestamp; readonly reads: Reads }> {
  let idleTimer: Timer | undefined;
  return inTransaction({ client, signal }, async (core) => {
    const source = new GuardedSource(core, ranges);
    const checkIdle = (): void => {
      if (source.pendingReads === 0) onIdle();
      else idleTimer = source.clock.timer(IDLE_CHECK_MS, checkIdle, { background: true });
    };
    idleTimer = source.clock.timer(IDLE_CHECK_MS, checkIdle, { background: true });
    let value: T;
    try {
      value = await callback(new StatementReader(source, ROOT_CODEC));
    } finally {
      source.throwIfFailed();
    }
    return { value, ts: core.reads.ts, reads: collectReads(core) };
  }).finally(() => idleTimer?.cancel());
}

/**
 * Validates the read set without rerunning the callback. Returns the validation timestamp, or undefined if a
 * read result has changed.
 */
export async function revalidate(
  reads: Reads,
  call: { readonly client: Client; readonly signal: AbortSignal },
): Promise<Timestamp | undefined> {
  try {
    return await inTransaction(call, async (core) => {
      const { txn, validationSource } = core;
      const validation = { ...reads, txn, sourceAt: validationSource, sizeBytes: 0, sentinelRanges: [] };
      await core.run("live", undefined, (operation) => validate(validation, txn.startTs, operation));
      return txn.startTs;
    });
  } catch (error) {
    if (kindOf(error) === "write-conflict") return undefined;
    throw error;
  }
}

function inTransaction<T>(
  { client, signal }: { readonly client: Client; readonly signal: AbortSignal },
  body: (core: TransactionCore) => Promise<T>,
): Promise<T> {
  return client.transaction(
    (txn) => body(getViewInternals(txn).core),
    { signal, mode: "optimistic", isolation: "serializable", maxAttempts: 1 },
  );
}

function collectReads({ reads: { readSet }, settings }: TransactionCore): Reads {
  if (readSet !== undefined && readSet.sizeBytes <= settings.maxReadSetBytes) return readSet.reads();
  throw new TikvError("too-large", `The live query has read more than ${settings.maxReadSetBytes} bytes`);
}

/**
 * Rejects reads outside the subscribed ranges, and records the first failure. A failed read is missing from
 * the read set, so if the callback caught the error, its result would never be refreshed.
 */
class GuardedSource implements ByteSource {
  readonly names: ReadNames;
  readonly clock: Clock;
  pendingReads = 0;
  readonly #inner: TransactionSource;
  readonly #ranges: readonly KeyRange[];
  readonly #revealKeys: boolean;
  #failure: { readonly error: unknown } | undefined;

  constructor(core: TransactionCore, ranges: readonly KeyRange[]) {
    this.#inner = new TransactionSource(core, { writes: core.buffer, isUnvalidated: false });
    this.names = this.#inner.names;
    this.clock = this.#inner.clock;
    this.#ranges = ranges;
    this.#revealKeys = core.txn.session.settings.revealKeys;
  }

  throwIfFailed(): void {
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  get(key: Uint8Array, name: string, options: CallOptions | undefined): Promise<ReadValue | undefined> {
    return this.#track(this.#inner.get(this.#checkKey(key), name, options));
  }

  batchGet<T>(
    keys: Iterable<T>,
    encode: (key: T) => Uint8Array,
    options: CallOptions | undefined,
  ): Promise<KeyMap<ReadValue | undefined>> {
    return this.#track(this.#inner.batchGet(keys, (key) => this.#checkKey(encode(key)), options));
  }

  scan(request: ScanRequest): PageOpener {
    this.#checkRange(request.range);
    const innerScan = this.#inner.scan(request);
    return (limit, timing) => this.#trackPages(innerScan(limit, timing));
  }

  count(range: KeyRange, options: CallOptions | undefined): Promise<number | undefined> {
    this.#checkRange(range);
    return this.#track(this.#inner.count(range, options));
  }

  #track<T>(read: Promise<T>): Promise<T> {
    this.pendingReads++;
    return read.catch(this.#fail).finally(() => this.pendingReads--);
  }

  async *#trackPages(pages: ReturnType<PageOpener>): ReturnType<PageOpener> {
    try {
      for (;;) {
        // Only the wait for a page is a read: the callback may wait for something else between two rows.
        const { done, value } = await this.#track(pages.next());
        if (done) return;
        yield value;
      }
    } finally {
      await this.#track(pages.return());
    }
  }

  #checkKey(key: Uint8Array): Uint8Array {
    if (this.#ranges.some((range) => contains(range, key))) return key;
    return this.#reject(`key ${redactKey(key, this.#revealKeys)}`);
  }

  #checkRange(inner: KeyRange): void {
    if (this.#ranges.some((range) => covers(range, inner))) return;
    this.#reject(
      `from ${redactKey(inner.start, this.#revealKeys)} to ${redactKey(inner.end, this.#revealKeys)}`,
    );
  }

  #reject(description: string): never {
    return this.#fail(
      new RangeError(
        `Cannot read ${description}: it is outside the range of the live query. ` +
          "Pass every range that the callback reads, or the collection itself to include its index prefix",
      ),
    );
  }

  readonly #fail = (error: unknown): never => {
    this.#failure ??= { error };
    throw error;
  };
}

/** The read set of one run, indexed to check whether a committed change invalidates it. */
export class ReadSetIndex {
  readonly reads: Reads;
  readonly #ts: bigint;
  readonly #keys = new KeyMap<RowPredicate[]>();
  readonly #ranges = new RangeIndex<KeyRange & { readonly isChangedBy: RowPredicate }>();

  constructor(reads: Reads, ts: bigint) {
    this.reads = reads;
    this.#ts = ts;
    for (const { key, exists, value } of reads.keys) {
      this.#keys.set(key, [...this.#keys.get(key) ?? [], (row) => invalidatesRead(row, { exists, value })]);
    }
    for (const { range, rows, scan: { isKeysOnly } } of reads.ranges) {
      let entries: Entry[] | undefined;
      const isChangedBy: RowPredicate = (row) => {
        entries ??= rows.unpack();
        const next = entries[lowerBound(entries, row.key)];
        const exists = next !== undefined && equalBytes(next.key, row.key);
        return invalidatesRead(row, { exists, value: isKeysOnly ? undefined : next?.value });
      };
      this.#ranges.add({ ...range, isChangedBy });
    }
    // The feed does not distinguish an empty old value from a missing one, so treat every delete as changing
    // the count.
    const changesCount: RowPredicate = ({ value, oldValue }) => value === undefined || oldValue === undefined;
    for (const { range } of reads.counts) this.#ranges.add({ ...range, isChangedBy: changesCount });
  }

  get interest(): Interest {
    const { keys, ranges, counts } = this.reads;
    return { keys: keys.map(({ key }) => key), ranges: [...ranges, ...counts].map(({ range }) => range) };
  }

  isChangedBy(row: RowChange): boolean {
    if (row.commitTs <= this.#ts) return false;
    if (this.#keys.get(row.key)?.some((check) => check(row)) === true) return true;
    for (const { isChangedBy } of this.#ranges.containing(row.key)) if (isChangedBy(row)) return true;
    return false;
  }
}

type RowPredicate = (row: RowChange) => boolean;

/** Whether a change invalidates a read. A read without a value depends only on whether the key exists. */
function invalidatesRead(
  row: RowChange,
  read: { readonly exists: boolean; readonly value: Uint8Array | undefined },
): boolean {
  if (row.value === undefined) return read.exists;
  return !read.exists || (read.value !== undefined && !equalBytes(read.value, row.value));
}

const IDLE_CHECK_MS = 100;
