// SPDX-License-Identifier: Apache-2.0

import { prefetch } from "../async/sync/queue.ts";
import type { Operation } from "../async/operation/operation.ts";
import { Work } from "../async/operation/work.ts";
import { copyBytes } from "../bytes/concat.ts";
import { compareEnds, intersect, isEmptyRange, keyAfter, type KeyRange } from "../bytes/key_range.ts";
import { compareBytes } from "../bytes/compare.ts";
import { NO_PRETENURE } from "../bytes/pretenure.ts";
import { TikvError } from "../errors.ts";
import type { Region } from "../region/cache/region.ts";
import { STALE } from "../region/send.ts";
import type { Settings } from "../config/settings.ts";
import type { Entry } from "../types.ts";
import { anySignal } from "../async/sync/abort.ts";
import { type OperationInit, runOperation } from "../observe/lifecycle.ts";
import type { Session } from "./dispatch.ts";
import type { ScanRequest } from "./scan_options.ts";
import type { PageTiming } from "./scan_result.ts";
import type { RegionSource } from "./shard.ts";
import type { Pages } from "./typed_reader.ts";

/** One scan request: at most `limit` entries of a range within the region. */
export interface PageRequest {
  readonly region: Region;
  readonly range: KeyRange;
  readonly limit: number;
}

/** A page from which some of the store's pairs were filtered out. */
export interface PartialPage<E> {
  readonly entries: readonly E[];
  /** The last key that the store returned; undefined if the range is exhausted. */
  readonly lastKey: Uint8Array | undefined;
}

export interface ScanContext {
  readonly regions: RegionSource;
  readonly pageBytes: number;
  /** Cancels the scan, including the request in flight. */
  readonly signal: AbortSignal | undefined;
  readonly runPage: PageRunner;
  /** @default {"ahead"} */
  readonly timing?: PageTiming | undefined;
}

/** Runs the load of one page in an operation; `signal` cancels it. */
export type PageRunner = <T>(
  signal: AbortSignal | undefined,
  load: (operation: Operation) => Promise<T>,
) => Promise<T>;

/** Sends one request. Fewer entries than `limit` means that the range is exhausted. */
export type LoadPage<E> = (
  page: PageRequest,
  operation: Operation,
) => Promise<readonly E[] | PartialPage<E> | typeof STALE>;

type PageEntry = Entry<Uint8Array, Uint8Array | undefined>;

/** Loads each page as a separate call, with its own timeout, span and events. */
export function createScanContext(
  session: Session,
  { name, options, defaults, priority }: OperationInit,
  timing?: PageTiming,
): ScanContext {
  const { timeoutMs } = options ?? {};
  const work = new Work();
  let pages = 0;
  return {
    ...NO_PRETENURE,
    regions: session.routing.regions,
    pageBytes: session.settings.scanPageBytes,
    timing,
    signal: anySignal(defaults.signal, options?.signal),
    runPage: (signal, load) =>
      runOperation(session, {
        name,
        options: { timeoutMs },
        defaults: { ...defaults, signal },
        work,
        priority,
        isExempt: pages++ > 0,
        pageCancelReason: EARLY_CLOSE_REASON,
      }, load),
  };
}

/** Loads all pages within one operation. */
export function createNestedScanContext({ routing, settings }: Session, operation: Operation): ScanContext {
  return {
    regions: routing.regions,
    pageBytes: settings.scanPageBytes,
    signal: undefined,
    runPage: (_, load) => runNestedPage(operation, load),
    timing: "on-demand",
  };
}

/** Loads a page within an enclosing operation, which handles tracking, tracing and events. */
export async function runNestedPage<T>(
  operation: Operation,
  load: (operation: Operation) => Promise<T>,
): Promise<T> {
  try {
    return await load(operation);
  } catch (error) {
    throw operation.fail(error);
  }
}

/**
 * Reads a range in non-empty pages, each from one region. Prefetches one page unless `timing` is
 * `"on-demand"`. An early exit cancels the request in flight.
 */
export function scanPages<E extends PageEntry>(
  scan: ScanRequest,
  load: LoadPage<E>,
  scanContext: ScanContext,
): Pages<E> {
  const { signal, timing } = scanContext;
  if (timing === "on-demand") return new PageReader(scan, load, scanContext);
  const abortController = new AbortController();
  const combinedSignal = signal === undefined
    ? abortController.signal
    : AbortSignal.any([signal, abortController.signal]);
  const pages = prefetch(
    new PageReader(scan, load, { ...scanContext, signal: combinedSignal }),
    () => abortController.abort(EARLY_CLOSE_REASON),
  );
  return stopOnAbort(pages, signal);
}

/** Ends an aborted scan even if the next page has already been prefetched. */
async function* stopOnAbort<T>(
  pages: AsyncGenerator<T, void, undefined>,
  signal: AbortSignal | undefined,
): AsyncGenerator<T, void, undefined> {
  for await (const page of pages) {
    if (signal?.aborted) throw signal.reason;
    yield page;
  }
}

/** Reads each page on demand. Not a generator, which would add 10% to the CPU time of a short scan. */
class PageReader<E extends PageEntry> implements Pages<E> {
  readonly #load: LoadPage<E>;
  readonly #context: ScanContext;
  readonly #isReverse: boolean;
  readonly #pageSize: PageSize;
  /** Undefined during a read, and after the last page or an error. */
  #remainingRange: KeyRange | undefined;
  #remainingLimit: number;
  #pendingRead: Promise<unknown> | undefined;
  /** Whether the next page starts in another region than the last one. */
  #isAtBoundary = false;
  /** The end of the last page of regions that a reverse scan has loaded. */
  #loadedEnd: Uint8Array | undefined;
  #isReading = false;
  #isClosed = false;

  constructor(scan: ScanRequest, load: LoadPage<E>, scanContext: ScanContext) {
    this.#load = load;
    this.#context = scanContext;
    this.#isReverse = scan.reverse;
    this.#pageSize = new PageSize(scan.batchSize, scanContext.pageBytes);
    this.#remainingRange = scan.limit > 0 ? scan.range : undefined;
    this.#remainingLimit = scan.limit;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<IteratorResult<readonly E[], void>> {
    if (this.#isReading) throw new TikvError("misuse", "Cannot read the next page: one is still being read");
    if (this.#remainingRange === undefined) return Promise.resolve({ done: true, value: undefined });
    return this.#pendingRead = this.#next();
  }

  async return(): Promise<IteratorResult<readonly E[], void>> {
    this.#isClosed = true;
    // A failed read is reported to the caller of `next()`.
    await this.#pendingRead?.catch(() => {});
    return { done: true, value: undefined };
  }

  async #next(): Promise<IteratorResult<readonly E[], void>> {
    const { signal, runPage } = this.#context;
    while (this.#remainingRange !== undefined && !isEmptyRange(this.#remainingRange) && !this.#isClosed) {
      const remainingRange = this.#remainingRange;
      this.#remainingRange = undefined;
      this.#isReading = true;
      try {
        const entries = await runPage(signal, (operation) => this.#read(remainingRange, operation));
        if (entries.length > 0) return { done: false, value: entries };
      } finally {
        this.#isReading = false;
      }
    }
    return { done: true, value: undefined };
  }

  /** Loads the next page of `remainingRange`, retrying until the deadline. */
  async #read(remainingRange: KeyRange, operation: Operation): Promise<readonly E[]> {
    const { regions } = this.#context;
    if (this.#isAtBoundary) await this.#loadRegions(remainingRange, operation);
    for (;;) {
      operation.deadline.throwIfExpired("scan");
      const region = this.#isReverse
        ? await regions.locateByEnd(remainingRange.end, operation)
        : regions.peek(remainingRange.start) ?? await regions.locate(remainingRange.start, operation);
      const range = intersect(region, remainingRange);
      if (range === undefined) {
        throw new TikvError(
          "protocol",
          `Cannot scan: the lookup returned region ${region.id}, which does not cover the range`,
        );
      }
      const limit = Math.min(this.#pageSize.next(), this.#remainingLimit);
      try {
        const page = await this.#load({ ...NO_PRETENURE, region, range, limit }, operation);
        if (page === STALE) continue;
        return this.#advance(isEntryList(page) ? toPartialPage(page, limit) : page, range, remainingRange);
      } catch (error) {
        // Retry with a smaller page.
        if (!TikvError.is(error) || error.kind !== "too-large" || !this.#pageSize.shrink(limit)) throw error;
      }
    }
  }

  /**
   * Loads a page of regions if the next one is not cached. PD lists regions only in ascending order, so a reverse
   * scan loads pages from the far end of its range, one per miss, until it meets them.
   */
  async #loadRegions({ start, end }: KeyRange, operation: Operation): Promise<void> {
    const { regions } = this.#context;
    if (!this.#isReverse) {
      if (regions.peek(start) === undefined) await regions.loadPage({ start, end }, operation);
    } else if (regions.peekByEnd(end) === undefined && compareEnds(this.#loadedEnd ?? end, end) <= 0) {
      const page = { start: this.#loadedEnd ?? start, end };
      if (!isEmptyRange(page)) this.#loadedEnd = await regions.loadPage(page, operation) ?? this.#loadedEnd;
    }
  }

  /** Advances the scan position past a page that was read from `range`. */
  #advance({ entries, lastKey }: PartialPage<E>, range: KeyRange, remainingRange: KeyRange): readonly E[] {
    this.#remainingLimit -= entries.length;
    if (this.#remainingLimit <= 0) return entries;
    this.#pageSize.record(entries);
    const isReverse = this.#isReverse;
    this.#isAtBoundary = lastKey === undefined;
    this.#remainingRange = lastKey === undefined
      ? rangeAfterRegion(range, remainingRange, isReverse)
      : rangeAfterKey(lastKey, remainingRange, isReverse);
    return entries;
  }
}

function isEntryList<E>(page: readonly E[] | PartialPage<E>): page is readonly E[] {
  return Array.isArray(page);
}

function toPartialPage<E extends PageEntry>(
  entries: readonly E[],
  limit: number,
): PartialPage<E> {
  return { entries, lastKey: entries.length < limit ? undefined : entries.at(-1)?.key };
}

/**
 * Returns a response's pairs as entries. An interceptor's response may have extra fields, which are dropped.
 */
export function toEntries(pairs: readonly Entry[], { interceptors }: Settings): readonly Entry[] {
  return interceptors.length === 0 ? pairs : pairs.map(({ key, value }) => ({ key, value }));
}

/** Returns the request bounds of a scan. A reverse scan starts at its exclusive upper bound. */
export function requestBounds(
  { start, end }: KeyRange,
  isReverse: boolean,
  settings: Pick<Settings, "apiVersion" | "maxKeyBytes">,
): { readonly startKey: Uint8Array; readonly endKey: Uint8Array } {
  return isReverse
    ? { startKey: upperBound(end, settings), endKey: start }
    : { startKey: start, endKey: end };
}

/**
 * TiKV treats an empty upper bound of a reverse scan as "before the first key" and returns nothing. In API V2
 * the keyspace provides a bound; in V1, use a key above all valid keys.
 */
function upperBound(
  end: Uint8Array,
  { apiVersion, maxKeyBytes }: Pick<Settings, "apiVersion" | "maxKeyBytes">,
): Uint8Array {
  if (end.length > 0 || apiVersion === "v2") return end;
  return new Uint8Array(maxKeyBytes + 1).fill(0xff);
}

/** Returns the remaining range after a region is exhausted. */
function rangeAfterRegion(
  scannedRange: KeyRange,
  remainingRange: KeyRange,
  isReverse: boolean,
): KeyRange | undefined {
  if (isReverse) {
    return compareBytes(scannedRange.start, remainingRange.start) <= 0
      ? undefined
      : { start: remainingRange.start, end: scannedRange.start };
  }
  return compareEnds(remainingRange.end, scannedRange.end) <= 0
    ? undefined
    : { start: scannedRange.end, end: remainingRange.end };
}

/** Returns the remaining range after a key, in the scan direction. */
export function rangeAfterKey(
  key: Uint8Array,
  remainingRange: KeyRange,
  isReverse: boolean,
): KeyRange | undefined {
  // Nothing precedes the empty key, and an empty end would mean unbounded.
  if (isReverse) return key.length === 0 ? undefined : { start: remainingRange.start, end: copyBytes(key) };
  return { start: keyAfter(key), end: remainingRange.end };
}

/** Adapts the page limit to the average entry size and to `too-large` errors. */
class PageSize {
  readonly #isFixed: boolean;
  readonly #pageBytes: number;
  #maxLimit = MAX_PAGE_KEYS;
  #limit: number;

  constructor(batchSize: number | undefined, pageBytes: number) {
    this.#isFixed = batchSize !== undefined;
    this.#pageBytes = pageBytes;
    this.#limit = batchSize ?? FIRST_PAGE_KEYS;
  }

  next(): number {
    return this.#limit;
  }

  /**
   * Updates the limit from the size of a page. It must not retain the entries: V8 may pretenure this object,
   * and then only a full GC would free the page.
   */
  record(entries: readonly PageEntry[]): void {
    if (this.#isFixed || entries.length === 0) return;
    let bytes = 0;
    for (const { key, value } of entries) bytes += key.length + (value?.length ?? 0);
    const idealLimit = Math.floor(this.#pageBytes / Math.max(1, bytes / entries.length));
    // Grow gradually, since later entries may be larger.
    this.#limit = Math.max(1, Math.min(idealLimit, this.#limit * 4, this.#maxLimit));
  }

  /** Halves the limit permanently. Returns false if it cannot shrink further. */
  shrink(rejectedLimit: number): boolean {
    if (rejectedLimit <= 1) return false;
    this.#limit = Math.floor(rejectedLimit / 2);
    this.#maxLimit = this.#limit;
    return true;
  }
}

const FIRST_PAGE_KEYS = 256;
// client-go's largest page (`MaxRawKVScanLimit`), which stores are known to serve.
const MAX_PAGE_KEYS = 10_240;
const EARLY_CLOSE_REASON = new DOMException("The scan was closed early", "AbortError");
