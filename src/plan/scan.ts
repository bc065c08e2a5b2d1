// SPDX-License-Identifier: Apache-2.0

import { CallTimes } from "../async/operation/call_times.ts";
import { prefetch } from "../async/prefetch.ts";
import type { Operation } from "../async/operation/operation.ts";
import type { Running } from "../async/operation/in_flight_calls.ts";
import { copyBytes } from "../bytes/concat.ts";
import { compareEnds, intersect, isEmptyRange, keyAfter, type KeyRange } from "../bytes/key_range.ts";
import { compareBytes } from "../bytes/compare.ts";
import { YOUNG } from "../bytes/young_array.ts";
import { TikvError } from "../errors.ts";
import { emitCall } from "../observe/call_events.ts";
import { noObserver } from "../observe/events.ts";
import type { Region } from "../region/cache/region.ts";
import { STALE } from "../region/send.ts";
import type { Settings } from "../config/settings.ts";
import type { Entry } from "../types.ts";
import {
  eitherOf,
  type InSpan,
  type OperationStart,
  type Session,
  spanFor,
  startOperation,
} from "./session.ts";
import type { ScanRequest } from "./scan_request.ts";
import type { PageTiming } from "./scan_result.ts";
import type { RegionSource } from "./shard.ts";
import type { Pages } from "./typed_reader.ts";

/** One request of a scan: at most `limit` entries of a range that is within the region. */
export interface PageRequest {
  readonly region: Region;
  readonly range: KeyRange;
  readonly limit: number;
}

/** A page of which not everything that the store sent is an entry. */
export interface PartialPage<E> {
  readonly entries: readonly E[];
  /** The last key that the store sent; undefined when the range has no more. */
  readonly lastKey: Uint8Array | undefined;
}

/** How the pages of a scan are loaded: each is an operation of its own. */
export interface PageCalls {
  readonly regions: RegionSource;
  /** About how many bytes a page should have. */
  readonly pageBytes: number;
  /** Ends the scan; what is under way is cancelled down to the wire. */
  readonly signal: AbortSignal | undefined;
  /** Begins the operation that loads one page; it has to end with the signal. */
  readonly startOperation: (signal: AbortSignal | undefined) => Operation;
  /** Does the work of one page in a span. */
  readonly inSpan?: InSpan | undefined;
  /** Counts each page as a call in flight. */
  readonly running?: Running | undefined;
  /** Called for each page that was read, or could not be. */
  readonly onPage?: ((operation: Operation, error: unknown) => void) | undefined;
  /** @default {"ahead"} */
  readonly timing?: PageTiming | undefined;
}

/** Sends one request. Fewer entries than its `limit` mean that the range has no more. */
export type LoadPage<E> = (
  page: PageRequest,
  operation: Operation,
) => Promise<readonly E[] | PartialPage<E> | typeof STALE>;

type PageEntry = Entry<Uint8Array, Uint8Array | undefined>;

/** How the pages of one public call are loaded. */
export function pageCallsOf(
  session: Session,
  { name, options, defaults }: OperationStart,
  timing?: PageTiming,
): PageCalls {
  const { timeoutMs } = options ?? {};
  const { running, settings: { observe, slowCallMs, scanPageBytes } } = session;
  return {
    ...YOUNG,
    regions: session.routing.regions,
    pageBytes: scanPageBytes,
    timing,
    signal: eitherOf(defaults.signal, options?.signal),
    inSpan: spanFor(session, name),
    running,
    startOperation: (signal) => {
      const timed = slowCallMs === Infinity ? session : { ...session, times: new CallTimes(session.times) };
      const start = { name, options: { timeoutMs }, defaults: { ...defaults, signal } };
      return startOperation(timed, start);
    },
    onPage: observe === noObserver
      ? undefined
      : (operation, error) => emitCall(session.settings, operation, error),
  };
}

/** Loads all pages within one operation. */
export function pageCallsWithin({ routing, settings }: Session, operation: Operation): PageCalls {
  return {
    regions: routing.regions,
    pageBytes: settings.scanPageBytes,
    signal: undefined,
    startOperation: () => operation,
    timing: "on-demand",
  };
}

/**
 * Reads a range page by page, each from one region, and one page ahead of the caller unless `timing` says
 * otherwise. Pages are never empty. Leaving early cancels what is under way.
 */
export function scanPages<E extends PageEntry>(
  scan: ScanRequest,
  load: LoadPage<E>,
  calls: PageCalls,
): Pages<E> {
  const { signal, timing } = calls;
  if (timing === "on-demand") return new PageReader(scan, load, calls);
  const leave = new AbortController();
  const both = signal === undefined ? leave.signal : AbortSignal.any([signal, leave.signal]);
  const pages = prefetch(new PageReader(scan, load, { ...calls, signal: both }), () => leave.abort(LEFT));
  return endWith(pages, signal);
}

/** A scan that the caller aborted has to end even if the next page is there already. */
async function* endWith<T>(
  pages: AsyncGenerator<T, void, undefined>,
  signal: AbortSignal | undefined,
): AsyncGenerator<T, void, undefined> {
  for await (const page of pages) {
    if (signal?.aborted) throw signal.reason;
    yield page;
  }
}

/** Reads each page on demand. Not a generator, which would add a tenth to the CPU time of a short scan. */
class PageReader<E extends PageEntry> implements Pages<E> {
  readonly #load: LoadPage<E>;
  readonly #calls: PageCalls;
  readonly #isReverse: boolean;
  readonly #size: PageSize;
  /** Undefined during a read, and after the last page or an error. */
  #rest: KeyRange | undefined;
  #remaining: number;
  #reading: Promise<unknown> | undefined;
  #isReading = false;
  #isClosed = false;

  constructor(scan: ScanRequest, load: LoadPage<E>, calls: PageCalls) {
    this.#load = load;
    this.#calls = calls;
    this.#isReverse = scan.reverse;
    this.#size = new PageSize(scan.batchSize, calls.pageBytes);
    this.#rest = scan.limit > 0 ? scan.range : undefined;
    this.#remaining = scan.limit;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<IteratorResult<readonly E[], void>> {
    if (this.#isReading) throw new TikvError("misuse", "Cannot read the next page: one is still being read");
    if (this.#rest === undefined) return Promise.resolve({ done: true, value: undefined });
    return this.#reading = this.#next();
  }

  async return(): Promise<IteratorResult<readonly E[], void>> {
    this.#isClosed = true;
    // Its error goes to the caller of `next()`.
    await this.#reading?.catch(() => {});
    return { done: true, value: undefined };
  }

  async #next(): Promise<IteratorResult<readonly E[], void>> {
    const { inSpan, onPage, running, signal, startOperation } = this.#calls;
    while (this.#rest !== undefined && !isEmptyRange(this.#rest) && !this.#isClosed) {
      const rest = this.#rest;
      this.#rest = undefined;
      const operation = startOperation(signal);
      const read = (): Promise<readonly E[]> => this.#read(rest, operation);
      let entries: readonly E[];
      try {
        running?.enter();
        this.#isReading = true;
        try {
          entries = await (inSpan === undefined ? read() : inSpan(read));
        } finally {
          this.#isReading = false;
          running?.leave();
        }
      } catch (error) {
        // Whoever has left early wants no more.
        if (error !== LEFT) onPage?.(operation, error);
        throw operation.fail(error);
      }
      onPage?.(operation, undefined);
      if (entries.length > 0) return { done: false, value: entries };
    }
    return { done: true, value: undefined };
  }

  /** Loads the next page of `rest`, with as many tries as its operation allows. */
  async #read(rest: KeyRange, operation: Operation): Promise<readonly E[]> {
    const { regions } = this.#calls;
    for (;;) {
      operation.deadline.throwIfExpired("scan");
      const region = this.#isReverse
        ? await regions.locateByEnd(rest.end, operation)
        : regions.peek(rest.start) ?? await regions.locate(rest.start, operation);
      const range = intersect(region, rest);
      if (range === undefined) {
        throw new TikvError(
          "protocol",
          `Cannot scan: the lookup returned region ${region.id}, which does not cover the range`,
        );
      }
      const limit = Math.min(this.#size.next(), this.#remaining);
      try {
        const loaded = await this.#load({ ...YOUNG, region, range, limit }, operation);
        if (loaded === STALE) continue;
        return this.#advance(isWhole(loaded) ? pageOf(loaded, limit) : loaded, range, rest);
      } catch (error) {
        // The same request would be too large again; a smaller one need not be.
        if (!TikvError.is(error) || error.kind !== "too-large" || !this.#size.shrink(limit)) throw error;
      }
    }
  }

  /** Moves past a page that was read from `range`. */
  #advance({ entries, lastKey }: PartialPage<E>, range: KeyRange, rest: KeyRange): readonly E[] {
    this.#remaining -= entries.length;
    if (this.#remaining <= 0) return entries;
    this.#size.note(entries);
    const isReverse = this.#isReverse;
    this.#rest = lastKey === undefined ? beyond(range, rest, isReverse) : after(lastKey, rest, isReverse);
    return entries;
  }
}

function isWhole<E>(loaded: readonly E[] | PartialPage<E>): loaded is readonly E[] {
  return Array.isArray(loaded);
}

function pageOf<E extends PageEntry>(
  entries: readonly E[],
  limit: number,
): PartialPage<E> {
  return { entries, lastKey: entries.length < limit ? undefined : entries.at(-1)?.key };
}

/**
 * What a store has sent, as entries for the caller. What interceptors answer may have more in it than the
 * codec of the scan reads.
 */
export function entriesOf(pairs: readonly Entry[], { interceptors }: Settings): readonly Entry[] {
  return interceptors.length === 0 ? pairs : pairs.map(({ key, value }) => ({ key, value }));
}

/** The bounds of a scan as a request has them: a reverse one starts at its exclusive upper bound. */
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
 * A store takes an empty upper bound of a reverse scan for "before the first key", and so finds nothing. In
 * API version 2 the keyspace has an end; before that, a key that is longer than any and has the highest
 * bytes stands for it.
 */
function upperBound(
  end: Uint8Array,
  { apiVersion, maxKeyBytes }: Pick<Settings, "apiVersion" | "maxKeyBytes">,
): Uint8Array {
  if (end.length > 0 || apiVersion === "v2") return end;
  return new Uint8Array(maxKeyBytes + 1).fill(0xff);
}

/** What is left when a region has no more. */
function beyond(done: KeyRange, rest: KeyRange, isReverse: boolean): KeyRange | undefined {
  if (isReverse) {
    return compareBytes(done.start, rest.start) <= 0 ? undefined : { start: rest.start, end: done.start };
  }
  return compareEnds(rest.end, done.end) <= 0 ? undefined : { start: done.end, end: rest.end };
}

/** What is left of a range behind a key. */
export function after(key: Uint8Array, rest: KeyRange, isReverse: boolean): KeyRange | undefined {
  // An exclusive end that is empty would be unbounded; nothing comes before the empty key.
  if (isReverse) return key.length === 0 ? undefined : { start: rest.start, end: copyBytes(key) };
  return { start: keyAfter(key), end: rest.end };
}

/** How many keys to ask for: from what the entries so far weighed, and what was refused. */
class PageSize {
  readonly #isFixed: boolean;
  readonly #pageBytes: number;
  #ceiling = MAX_PAGE_KEYS;
  #keys: number;

  constructor(batchSize: number | undefined, pageBytes: number) {
    this.#isFixed = batchSize !== undefined;
    this.#pageBytes = pageBytes;
    this.#keys = batchSize ?? FIRST_PAGE_KEYS;
  }

  /** How many keys to ask for next. */
  next(): number {
    return this.#keys;
  }

  /** Retains no entry: V8 may pretenure what refers to this object, and then only a full GC would free the page. */
  note(entries: readonly PageEntry[]): void {
    if (this.#isFixed || entries.length === 0) return;
    let bytes = 0;
    for (const { key, value } of entries) bytes += key.length + (value?.length ?? 0);
    const ideal = Math.floor(this.#pageBytes / Math.max(1, bytes / entries.length));
    // Grows step by step: the entries that come need not be as small as those that were.
    this.#keys = Math.max(1, Math.min(ideal, this.#keys * 4, this.#ceiling));
  }

  /** Asks for half as much from now on; false when that is not possible. */
  shrink(refused: number): boolean {
    if (refused <= 1) return false;
    this.#keys = Math.floor(refused / 2);
    this.#ceiling = this.#keys;
    return true;
  }
}

const FIRST_PAGE_KEYS = 256;
// The largest page that client-go asks for (`MaxRawKVScanLimit`); stores are known to serve it.
const MAX_PAGE_KEYS = 10_240;
const LEFT = new DOMException("The scan was closed early", "AbortError");
