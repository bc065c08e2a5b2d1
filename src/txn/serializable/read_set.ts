// SPDX-License-Identifier: Apache-2.0
// The read set of a serializable transaction, kept for validation at commit.

import { equalBytes } from "../../bytes/compare.ts";
import { copyBytes } from "../../bytes/concat.ts";
import { KeyMap, type KeySet } from "../../bytes/key_map.ts";
import { copyRange, type KeyRange } from "../../bytes/key_range.ts";
import { TikvError } from "../../errors.ts";
import type { ScanRequest } from "../../plan/scan_options.ts";
import type { Entry } from "../../types.ts";

export interface KeyRead {
  readonly key: Uint8Array;
  readonly exists: boolean;
  /** Undefined if the key is absent, or if only its existence was observed. */
  readonly value: Uint8Array | undefined;
  /** The timestamp of the read; 0 if unknown. */
  readonly ts: bigint;
}

export interface RangeRead {
  readonly scan: Pick<ScanRequest, "range" | "isKeysOnly" | "reverse" | "limit">;
  /** The part of the scan's range that contained exactly `rows`. */
  readonly range: KeyRange;
  /** In ascending key order. */
  readonly rows: PackedRows;
  /** Keys excluded from the page, because they were read separately after a pessimistic lock. */
  readonly except: KeySet | undefined;
}

/** The number of keys in a range, as the stores counted them. */
export interface CountRead {
  readonly range: KeyRange;
  readonly count: number;
}

/** Reads that have to be repeated at the commit timestamp. */
export interface Reads {
  readonly keys: readonly KeyRead[];
  readonly ranges: readonly RangeRead[];
  readonly counts: readonly CountRead[];
}

/** The rows that one step of a scan read from TiKV. */
export interface ScannedPage extends Pick<RangeRead, "range" | "except"> {
  /** In the order of the scan. */
  readonly rows: readonly Entry[];
  readonly ts: bigint;
}

/**
 * The reads of one transaction. They are kept when a savepoint or a statement is rolled back, because the
 * caller has seen their results.
 *
 * When a statement is retried, a read of an earlier run is dropped only if a later run repeats it. The
 * application may still use the old result, for example from a cache or in code that ran concurrently with
 * the callback.
 */
export class ReadSet {
  readonly #limitBytes: number;
  readonly #logs = new Set<ReadLog>();
  /** The timestamp of the first read. */
  #ts: bigint | undefined;
  #isSingleSnapshot = true;
  #sizeBytes = 0;
  /**
   * Extra room above the limit: the size of the previous statement run's reads, which the current run is
   * expected to replace.
   */
  #allowanceBytes = 0;
  /** Whether reads were dropped, because of the limit or the end of the transaction. */
  #isDropped = false;
  /** Records the reads outside of `current` statements. */
  readonly main: ReadLog;

  constructor(limitBytes: number) {
    this.#limitBytes = limitBytes;
    this.main = this.createLog();
  }

  /** Whether all reads were at one timestamp, so that they are consistent without validation. */
  get isOneSnapshot(): boolean {
    return this.#isSingleSnapshot;
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Creates the log of a statement run. `previous` is the log of the previous run, if any. */
  createLog(previous?: ReadLog): ReadLog {
    const log = new ReadLog((ts, bytes) => this.#admit(ts, bytes));
    this.#logs.add(log);
    this.#allowanceBytes = previous?.sizeBytes ?? 0;
    return log;
  }

  /** Removes the reads of earlier runs of a statement that the latest run has repeated. */
  supersede(previous: readonly ReadLog[], latestLog: ReadLog): void {
    for (const log of previous) this.#sizeBytes -= log.removeRepeated(latestLog);
    this.#allowanceBytes = 0;
    if (this.#sizeBytes > this.#limitBytes) this.drop();
  }

  /** Returns all reads. Throws if they exceeded the limit. */
  reads(): Reads {
    if (this.#isDropped) {
      throw new TikvError(
        "too-large",
        `Cannot commit: the read set of the serializable transaction exceeds ${this.#limitBytes} bytes; ` +
          'read less, use txn.unvalidated() for some reads, or raise "maxReadSetBytes"',
      );
    }
    const logs = [...this.#logs];
    return {
      keys: logs.flatMap((log) => log.keys()),
      ranges: logs.flatMap((log) => log.ranges),
      counts: logs.flatMap((log) => log.counts),
    };
  }

  /** Returns all reads, unless there are more than `limit` or they were dropped. */
  readsUpTo(limit: number): Reads | undefined {
    let count = 0;
    for (const log of this.#logs) count += log.length;
    return this.#isDropped || count > limit ? undefined : this.reads();
  }

  drop(): void {
    this.#isDropped = true;
    for (const log of this.#logs) log.clear();
  }

  // Exceeding the limit fails the commit, not the read, because a read-only transaction may read any amount.
  #admit(ts: bigint, bytes: number): boolean {
    if (ts === 0n || ts !== (this.#ts ??= ts)) this.#isSingleSnapshot = false;
    if (this.#isDropped) return false;
    this.#sizeBytes += bytes;
    if (this.#sizeBytes > this.#limitBytes + this.#allowanceBytes) this.drop();
    return !this.#isDropped;
  }
}

/** Records reads. It copies all bytes, because the caller may change what a read returned. */
export class ReadLog {
  readonly #admit: (ts: bigint, bytes: number) => boolean;
  /** A key can have several reads with different results, for example before and after a pessimistic lock. */
  readonly #keys = new KeyMap<{ readonly reads: KeyRead[]; calls: number }>();
  ranges: RangeRead[] = [];
  counts: CountRead[] = [];
  sizeBytes = 0;

  /** @param admit accounts for a read, and returns whether to keep it */
  constructor(admit: (ts: bigint, bytes: number) => boolean) {
    this.#admit = admit;
  }

  /** The number of keys, pages and counts. */
  get length(): number {
    return this.#keys.size + this.ranges.length + this.counts.length;
  }

  keys(): KeyRead[] {
    return [...this.#keys.values()].flatMap(({ reads }) => reads);
  }

  addKey(read: KeyRead): void {
    const { exists, ts } = read;
    const entry = this.#keys.get(read.key);
    if (entry !== undefined) entry.calls++;
    const existingReads = entry?.reads;
    const index = existingReads?.findIndex((other) => isSameResult(other, read)) ?? -1;
    const duplicate = existingReads?.[index];
    if (existingReads !== undefined && duplicate !== undefined) {
      // Keep the latest timestamp: a read at or after the key's forUpdateTs needs no validation.
      if (this.#reserve(ts, 0) && ts > duplicate.ts) existingReads[index] = { ...duplicate, ts };
      return;
    }
    if (!this.#reserve(ts, sizeOfKeyRead(read))) return;
    const copy = { key: copyBytes(read.key), exists, value: read.value && copyBytes(read.value), ts };
    if (existingReads === undefined) this.#keys.set(copy.key, { reads: [copy], calls: 1 });
    else existingReads.push(copy);
  }

  /** Records that `range`, a part of the scan's range, contained exactly the rows of a page. */
  addPage(scan: ScanRequest, { range, rows: entries, except, ts }: ScannedPage): void {
    const last = this.ranges.at(-1);
    // An empty final page only extends the previous page's range, which saves a request at validation.
    if (entries.length === 0 && except === undefined && last?.scan === scan) {
      const joined = join(last.range, copyRange(range));
      if (joined !== undefined) {
        if (this.#reserve(ts, sizeOfRange(joined) - sizeOfRange(last.range))) {
          this.ranges[this.ranges.length - 1] = { ...last, range: joined };
        }
        return;
      }
    }
    const rows = new PackedRows(scan.reverse ? entries.toReversed() : entries);
    if (!this.#reserve(ts, rows.sizeBytes + sizeOfRange(range))) return;
    this.ranges.push({ scan, range: copyRange(range), rows, except });
  }

  addCount({ range, count }: CountRead, ts: bigint): void {
    if (!this.#reserve(ts, sizeOfRange(range))) return;
    this.counts.push({ range: copyRange(range), count });
  }

  /**
   * Removes the reads that `laterLog` has repeated at least as often, and returns their size. If a key was
   * read more often here, the extra read may belong to a concurrent caller that still uses its result.
   */
  removeRepeated(laterLog: ReadLog): number {
    const initialBytes = this.sizeBytes;
    for (const [key, { reads, calls }] of [...this.#keys]) {
      const laterEntry = laterLog.#keys.get(key);
      if (laterEntry === undefined || laterEntry.calls < calls) continue;
      // An existence check does not supersede a read of the value.
      const hasValue = laterEntry.reads.some(({ exists, value }) => !exists || value !== undefined);
      if (!hasValue && reads.some(({ value }) => value !== undefined)) continue;
      this.#keys.delete(key);
      for (const read of reads) this.sizeBytes -= sizeOfKeyRead(read);
    }
    const scansOf = (
      { ranges }: ReadLog,
    ): RangeRead["scan"][] => [...new Set(ranges.map(({ scan }) => scan))];
    const scans = filterRepeated(scansOf(this), scansOf(laterLog));
    for (const { scan, range, rows } of this.ranges) {
      if (scans.has(scan)) this.sizeBytes -= rows.sizeBytes + sizeOfRange(range);
    }
    this.ranges = this.ranges.filter(({ scan }) => !scans.has(scan));
    const counts = filterRepeated(this.counts, laterLog.counts);
    for (const { range } of counts) this.sizeBytes -= sizeOfRange(range);
    this.counts = this.counts.filter((read) => !counts.has(read));
    return initialBytes - this.sizeBytes;
  }

  clear(): void {
    this.counts.length = 0;
    this.#keys.clear();
    this.ranges.length = 0;
  }

  #reserve(ts: bigint, bytes: number): boolean {
    if (!this.#admit(ts, bytes)) return false;
    this.sizeBytes += bytes;
    return true;
  }
}

/** Returns the scans or counts of an earlier run that the later run repeats at least as often. */
function filterRepeated<T extends Pick<CountRead, "range"> & Partial<RangeRead["scan"]>>(
  previous: readonly T[],
  laterLog: readonly T[],
): Set<T> {
  const idOf = ({ range, isKeysOnly, reverse, limit }: T): string =>
    [range.start, range.end, isKeysOnly, reverse, limit].join("/");
  const surplus = new Map<string, number>();
  for (const id of previous.map(idOf)) surplus.set(id, (surplus.get(id) ?? 0) + 1);
  for (const id of laterLog.map(idOf)) surplus.set(id, (surplus.get(id) ?? 0) - 1);
  return new Set(previous.filter((read) => (surplus.get(idOf(read)) ?? 0) <= 0));
}

function sizeOfKeyRead({ key, value }: KeyRead): number {
  return key.length + (value?.length ?? 0) + OVERHEAD_BYTES;
}

function sizeOfRange({ start, end }: KeyRange): number {
  return start.length + end.length + OVERHEAD_BYTES;
}

/** Returns the union of two ranges if one ends where the other starts. */
function join(a: KeyRange, b: KeyRange): KeyRange | undefined {
  if (a.end.length > 0 && equalBytes(a.end, b.start)) return { start: a.start, end: b.end };
  return b.end.length > 0 && equalBytes(b.end, a.start) ? { start: b.start, end: a.end } : undefined;
}

function isSameResult(a: KeyRead, b: KeyRead): boolean {
  if (a.value === undefined || b.value === undefined) return a.value === b.value && a.exists === b.exists;
  return equalBytes(a.value, b.value);
}

/** A copy of a page of entries in one buffer. Separate arrays would cost about 200 bytes per entry. */
export class PackedRows {
  readonly #bytes: Uint8Array;
  /** The end offsets of each key and each value, alternating. */
  readonly #endOffsets: Uint32Array;

  constructor(entries: readonly Entry[]) {
    this.#bytes = new Uint8Array(entries.reduce((sum, { key, value }) => sum + key.length + value.length, 0));
    this.#endOffsets = new Uint32Array(2 * entries.length);
    let offset = 0;
    entries.forEach(({ key, value }, index) => {
      this.#bytes.set(key, offset);
      this.#endOffsets[2 * index] = offset += key.length;
      this.#bytes.set(value, offset);
      this.#endOffsets[2 * index + 1] = offset += value.length;
    });
  }

  get count(): number {
    return this.#endOffsets.length / 2;
  }

  get sizeBytes(): number {
    return this.#bytes.length + this.#endOffsets.byteLength;
  }

  unpack(): Entry[] {
    const field = (index: number): Uint8Array =>
      this.#bytes.subarray(this.#endOffsets[index - 1] ?? 0, this.#endOffsets[index]);
    return Array.from(
      { length: this.count },
      (_, index) => ({ key: field(2 * index), value: field(2 * index + 1) }),
    );
  }
}

/** The approximate memory of one record besides its keys and values. */
const OVERHEAD_BYTES = 256;
