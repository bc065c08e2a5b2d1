// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import { compareEnds, isEmptyRange, type KeyRange } from "../bytes/key_range.ts";
import { TikvError } from "../errors.ts";
import type { Region } from "../region/cache/region.ts";
import type { Deadline } from "../async/time/deadline.ts";
import { TimeSlicer } from "../async/time/time_slice.ts";
import { RpcError } from "../rpc/grpc_status.ts";

/** Region lookups. Implemented by the region cache. */
export interface RegionSource {
  /** Returns the key's region if it is cached. */
  peek(key: Uint8Array): Region | undefined;
  /** Like `peek()`, for an exclusive end key. */
  peekByEnd(key: Uint8Array): Region | undefined;
  /** Tries to cache a page of the range's regions, from its start. Returns the end of the page. */
  loadPage(range: KeyRange, operation: Operation): Promise<Uint8Array | undefined>;
  locate(key: Uint8Array, operation: Operation): Promise<Region>;
  /**
   * Returns the region that contains the keys just before an exclusive end key; an empty key selects the last
   * region.
   */
  locateByEnd(key: Uint8Array, operation: Operation): Promise<Region>;
  /**
   * Returns the first `limit` regions of a range, in key order. Each region contains the end key of its
   * predecessor, so there are no gaps, but stale regions may overlap.
   */
  locateRange(
    range: KeyRange,
    operation: Operation,
    options: { readonly limit: number },
  ): Promise<readonly Region[]>;
  /** Groups the indexes of the keys by region. */
  groupKeys(
    keys: readonly Uint8Array[],
    operation: Operation,
  ): Promise<readonly { readonly region: Region; readonly indexes: readonly number[] }[]>;
}

export interface ItemsShard<T> {
  readonly region: Region;
  readonly items: readonly T[];
}

/** A subrange within one region, or a remainder whose regions have not been looked up. */
export interface RangeShard {
  readonly region: Region | undefined;
  readonly range: KeyRange;
}

export interface ShardItemsOptions<T> {
  readonly regions: RegionSource;
  readonly operation: Operation;
  readonly keyOf: (item: T) => Uint8Array;
  /** Splits one region's items into batches. */
  readonly toBatches: (items: readonly T[]) => readonly (readonly T[])[];
}

/** Groups items by region, and splits each group into batches. Returns a promise only if it must load a region. */
export function shardItems<T>(
  items: readonly T[],
  options: ShardItemsOptions<T>,
): ItemsShard<T>[] | Promise<ItemsShard<T>[]> {
  const groups = groupByCachedRegion(items, options);
  if (groups !== undefined) return splitGroups(groups, options);
  return groupByRegion(items, options).then((loaded) => splitGroups(loaded, options));
}

/** Groups items by region, in the order of their first items. Returns undefined if a region is not cached. */
export function groupByCachedRegion<T>(
  items: readonly T[],
  { regions, keyOf }: Pick<ShardItemsOptions<T>, "regions" | "keyOf">,
): ItemsShard<T>[] | undefined {
  if (items.length === 0) return [];
  const first = regions.peek(keyOf(items[0] as T));
  if (first === undefined) return undefined;
  let count = 1;
  while (count < items.length && regions.peek(keyOf(items[count] as T)) === first) count++;
  if (count === items.length) return [{ region: first, items }];
  const groups = new Map([[first, items.slice(0, count)]]);
  for (const item of items.slice(count)) {
    const region = regions.peek(keyOf(item));
    if (region === undefined) return undefined;
    const group = groups.get(region);
    if (group === undefined) groups.set(region, [item]);
    else group.push(item);
  }
  return Array.from(groups, ([region, items]) => ({ region, items }));
}

/** Groups items by region, and loads the regions that are not cached. */
export async function groupByRegion<T>(
  items: readonly T[],
  { regions, keyOf, operation }: Omit<ShardItemsOptions<T>, "toBatches">,
): Promise<ItemsShard<T>[]> {
  const groups = await regions.groupKeys(items.map(keyOf), operation);
  return groups.map(({ region, indexes }) => ({ region, items: indexes.map((index) => items[index] as T) }));
}

function splitGroups<T>(
  groups: readonly ItemsShard<T>[],
  { toBatches }: ShardItemsOptions<T>,
): ItemsShard<T>[] {
  const shards: ItemsShard<T>[] = [];
  for (const { region, items } of groups) {
    for (const batch of toBatches(items)) shards.push({ region, items: batch });
  }
  return shards;
}

/**
 * Splits a range at region boundaries, covering each key exactly once. To bound memory, only the first
 * regions are looked up; the remainder is one shard without a region.
 */
export async function shardRange(
  range: KeyRange,
  regions: RegionSource,
  operation: Operation,
): Promise<RangeShard[]> {
  if (isEmptyRange(range)) return [];
  const locatedRegions = await regions.locateRange(range, operation, { limit: REGIONS_PER_LOOKUP });
  const shards: RangeShard[] = [];
  let { start } = range;
  for (const region of locatedRegions) {
    const { end } = region;
    if (compareEnds(end, range.end) >= 0) return [...shards, { region, range: { start, end: range.end } }];
    // Start at the previous shard's end, not at `region.start`: after a merge, the region can overlap a stale
    // predecessor.
    shards.push({ region, range: { start, end } });
    start = end;
  }
  return [...shards, { region: undefined, range: { start, end: range.end } }];
}

/**
 * Splits a shard at its region's bucket boundaries, if any. Stores keep buckets for regions of several
 * gigabytes, too much to read in one request.
 */
export function splitAtBuckets({ region, range }: RangeShard): RangeShard[] {
  if (region?.buckets === undefined) return [{ region, range }];
  const shards: RangeShard[] = [];
  let { start } = range;
  for (;;) {
    const { end } = region.bucketOf(start);
    if (compareEnds(end, range.end) >= 0) break;
    shards.push({ region, range: { start, end } });
    start = end;
  }
  return [...shards, { region, range: { start, end: range.end } }];
}

/** Splits a list into batches of at most `limit` items. */
export function batchByCount<T>(items: readonly T[], limit: number): readonly (readonly T[])[] {
  if (items.length <= limit) return [items];
  const batches: T[][] = [];
  for (let offset = 0; offset < items.length; offset += limit) {
    batches.push(items.slice(offset, offset + limit));
  }
  return batches;
}

/**
 * Splits a list into batches of at most `limitBytes`; a larger item gets a batch to itself. Unlike in
 * client-go, the last item never overshoots the limit, since the batch could then exceed the Raft entry size.
 */
export function batchByBytes<T>(
  items: readonly T[],
  sizeOf: (item: T) => number,
  limitBytes: number,
): readonly (readonly T[])[] {
  if (items.length === 1) return [items];
  const batches: (readonly T[])[] = [];
  let start = 0;
  let bytes = 0;
  for (let index = 0; index < items.length; index++) {
    const size = sizeOf(items[index] as T);
    if (index > start && bytes + size > limitBytes) {
      batches.push(items.slice(start, index));
      start = index;
      bytes = 0;
    }
    bytes += size;
  }
  if (start === 0) return items.length === 0 ? batches : [items];
  batches.push(items.slice(start));
  return batches;
}

/**
 * Splits a batch in half after a `too-large` error. Rethrows if the error is of another kind or the batch has
 * a single item.
 */
export function splitInHalf<T>({ region, items }: ItemsShard<T>, error: unknown): readonly ItemsShard<T>[] {
  if (items.length < 2 || !TikvError.is(error) || error.kind !== "too-large") throw error;
  const middle = items.length >> 1;
  return [items.slice(0, middle), items.slice(middle)].map((half) => ({ region, items: half }));
}

/**
 * Processes one shard. Returns its replacements if it must be resharded (its region split or moved), and
 * undefined when it is done.
 */
export type ShardHandler<P> = (shard: P, operation: Operation) => Promise<readonly P[] | undefined>;

/** Produces shards lazily, while earlier ones run. */
export interface ShardSource<P> {
  readonly isDone: boolean;
  /** Returns the next shards; empty only when exhausted. */
  next(operation: Operation): Promise<readonly P[]>;
}

export interface ShardRunOptions {
  readonly operation: Operation;
  /** Maximum shards in flight. */
  readonly concurrency: number;
  /** Whether a shard's write takes effect even if another shard fails, unlike a prewrite. */
  readonly isIndependent?: boolean | undefined;
}

/**
 * Processes all shards with bounded concurrency. After the first failure, queued shards are dropped, and
 * those in flight are awaited, usually after an abort, so that no work outlives the call.
 */
export function runShards<P>(
  shards: readonly P[] | ShardSource<P>,
  work: ShardHandler<P>,
  options: ShardRunOptions,
): Promise<void> {
  if ("next" in shards || shards.length !== 1) return runAll(shards, work, options);
  return work(shards[0] as P, options.operation).then((next) => next && runAll(next, work, options));
}

async function runAll<P>(
  shards: readonly P[] | ShardSource<P>,
  work: ShardHandler<P>,
  options: ShardRunOptions,
): Promise<void> {
  const { operation } = options;
  const source = "next" in shards ? shards : undefined;
  let pendingShards = "next" in shards ? await shards.next(operation) : shards;
  const isExhausted = source === undefined || source.isDone;
  // A single shard needs neither an abort signal nor a child operation.
  while (isExhausted && pendingShards.length === 1) {
    pendingShards = await work(pendingShards[0] as P, operation) ?? [];
  }
  if (pendingShards.length > 0) {
    await new ShardRunner(work, options, isExhausted ? undefined : source).run(pendingShards);
  }
}

interface ShardTask<P> {
  readonly shard: P;
  readonly operation: Operation;
}

class ShardRunner<P> {
  readonly #work: ShardHandler<P>;
  readonly #parent: Operation;
  readonly #concurrency: number;
  readonly #isIndependent: boolean;
  readonly #source: ShardSource<P> | undefined;
  readonly #abortController = new AbortController();
  readonly #deadline: Deadline;
  readonly #queue: ShardTask<P>[] = [];
  readonly #timeSlicer: TimeSlicer;
  #runningCount = 0;
  #isLoading = false;
  #isYielding = false;
  #failure: { readonly error: unknown } | undefined;
  #isUndetermined = false;
  #settle: () => void = () => {};

  constructor(
    work: ShardHandler<P>,
    { operation, concurrency, isIndependent = false }: ShardRunOptions,
    source: ShardSource<P> | undefined,
  ) {
    this.#work = work;
    this.#parent = operation;
    this.#concurrency = concurrency;
    this.#isIndependent = isIndependent;
    this.#source = source;
    this.#deadline = operation.deadline.withSignal(this.#abortController.signal);
    this.#timeSlicer = new TimeSlicer(operation.deadline.clock);
  }

  async run(shards: readonly P[]): Promise<void> {
    const settled = new Promise<void>((resolve) => this.#settle = resolve);
    this.#add(shards);
    this.#startNext();
    await settled;
    // Release the listeners on the shards' signals.
    this.#abortController.abort(DONE_REASON);
    if (this.#failure === undefined) return;
    const { error } = this.#failure;
    // On timeout or abort, any shard's write may have been applied. A transient error would invite a retry,
    // which an independent write in flight could overwrite. Otherwise the first failure is reported, and the
    // shards canceled because of it do not make the call undetermined.
    const invitesRetry = this.#isIndependent && TikvError.is(error) && error.retry === "call";
    if (this.#isUndetermined && (invitesRetry || this.#parent.deadline.isExpired())) {
      this.#parent.markUndetermined("in-flight");
    }
    throw error;
  }

  #add(shards: readonly P[]): void {
    for (const shard of shards) this.#queue.push({ shard, operation: this.#fork() });
  }

  #fork(): Operation {
    return this.#parent.fork({ deadline: this.#deadline, isolatesUndetermined: true });
  }

  #startNext(): void {
    if (this.#isYielding) return;
    while (this.#runningCount < this.#concurrency && this.#failure === undefined) {
      const task = this.#queue.shift();
      if (task === undefined) break;
      this.#runningCount++;
      void this.#runShard(task);
      // Starting a shard encodes its request synchronously, so yield when the time slice expires.
      if (this.#timeSlicer.isExpired(TIME_SLICE_COST_PER_SHARD)) return void this.#yieldToEventLoop();
    }
    // Prefetch the next shards while the current ones run.
    if (this.#queue.length === 0 && this.#failure === undefined) this.#loadNext();
    if (this.#runningCount === 0 && !this.#isLoading) this.#settle();
  }

  async #yieldToEventLoop(): Promise<void> {
    this.#isYielding = true;
    await this.#timeSlicer.next();
    this.#isYielding = false;
    this.#startNext();
  }

  #loadNext(): void {
    const source = this.#source;
    if (source === undefined || source.isDone || this.#isLoading) return;
    this.#isLoading = true;
    void this.#load(source);
  }

  /** Never rejects. */
  async #load(source: ShardSource<P>): Promise<void> {
    const operation = this.#fork();
    try {
      this.#add(await source.next(operation));
    } catch (error) {
      this.#fail(error);
    }
    this.#parent.join(operation);
    this.#isLoading = false;
    this.#startNext();
  }

  /** Never rejects: `run()` throws the recorded failure. */
  async #runShard({ shard, operation }: ShardTask<P>): Promise<void> {
    try {
      const replacements = await this.#work(shard, operation) ?? [];
      const [firstReplacement] = replacements;
      // The replacements of a shard whose response was lost may never be sent.
      if (this.#isIndependent && operation.isUndetermined) this.#isUndetermined = true;
      // A shard that was not split keeps its backoff state.
      if (replacements.length === 1 && firstReplacement !== undefined) {
        this.#queue.unshift({ shard: firstReplacement, operation });
      } else this.#add(replacements);
    } catch (error) {
      if (operation.isUndetermined) this.#isUndetermined = true;
      if (operation.isUndetermined && this.#failure === undefined) this.#parent.markUndetermined("in-flight");
      this.#fail(error);
    }
    this.#parent.join(operation);
    this.#runningCount--;
    this.#startNext();
  }

  /**
   * The first failure cancels the other shards, unless a store had no room for a part of a call that has begun.
   * Canceling would then make the writes in flight undetermined, and hide their load from admission control. An early
   * rejection still cancels them, because one that keeps retrying would hold the locks of the call until its deadline.
   */
  #fail(error: unknown): void {
    if (this.#failure !== undefined) return;
    this.#failure = { error };
    const isRejected = error instanceof RpcError && error.kind === "overloaded";
    const { attempts, deadline } = this.#parent;
    if (isRejected && attempts > 0 && Math.floor(deadline.remainingMs()) <= deadline.elapsedMs()) return;
    this.#abortController.abort(error);
  }
}

/** At least `TimeSlicer`'s `STEPS_PER_CLOCK_READ`, so that it reads the clock after every shard. */
const TIME_SLICE_COST_PER_SHARD = 64;

// Preallocated: creating an error would cost more than the rest of a small call.
const DONE_REASON = new DOMException("All parts are done", "AbortError");

/** Regions per lookup; several times the default concurrency. */
const REGIONS_PER_LOOKUP = 256;
