// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import { SingleFlight } from "../../async/sync/single_flight.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { hex } from "../../bytes/hex.ts";
import { contains, containsByEnd, isEmptyRange, keyAfter, type KeyRange } from "../../bytes/key_range.ts";
import { TikvError } from "../../errors.ts";
import type { Observer } from "../../observe/events.ts";
import { CachedRegions, type CachedRegionsOptions } from "./cached.ts";
import { type BucketsMeta, isPermanentMetaError, type RegionMeta } from "./meta.ts";
import type { InvalidReason, PeerContext, Region } from "./region.ts";
import type { RegionLoader, RegionLoadOptions, SharedRegions } from "./loader.ts";

export interface RegionCacheOptions extends CachedRegionsOptions {
  readonly loader: RegionLoader;
}

/** The keys in one region, as indexes into the input of `groupKeys()`. */
export interface KeyGroup {
  readonly region: Region;
  readonly indexes: number[];
}

/**
 * Maps keys to regions, loading misses from PD. Concurrent misses in the same uncached range share one
 * request.
 */
export class RegionCache {
  readonly #loader: RegionLoader;
  readonly #observe: Observer;
  readonly #cached: CachedRegions;
  readonly #loads = new SingleFlight<string, Region>(LOOKUPS);
  readonly #scans = new SingleFlight<string, boolean>(LOOKUPS);
  readonly #pages = new SingleFlight<string, Uint8Array | undefined>(LOOKUPS);
  readonly #batch = new MissBatch((keys) => this.#loadKeys(keys));
  /** Regions that recently got EpochNotMatch, by ID. */
  readonly #staleEpochs = new Map<bigint, Region>();
  #prefetch: Promise<void> | undefined;
  #shared: SharedRegions | undefined;
  /** Shared regions that have not been looked up yet. Building all of them would dominate a short-lived client's CPU. */
  #unbuilt: RegionMeta[] = [];

  constructor(options: RegionCacheOptions) {
    this.#loader = options.loader;
    this.#observe = options.observe;
    this.#cached = new CachedRegions(options);
  }

  /** Estimated memory use. */
  get sizeBytes(): number {
    return this.#cached.sizeBytes;
  }

  get size(): number {
    return this.#cached.size;
  }

  /** Returns the key's region if it is cached and usable. */
  peek(key: Uint8Array): Region | undefined {
    return this.#cached.peek(key) ?? this.#buildShared(key, contains);
  }

  /** Like `peek()`, for an exclusive end key. */
  peekByEnd(key: Uint8Array): Region | undefined {
    return this.#cached.peekByEnd(key) ?? this.#buildShared(key, containsByEnd);
  }

  /** Returns the key's region, loading it from PD on a miss. */
  async locate(key: Uint8Array, operation: Operation): Promise<Region> {
    const peek = (): Region | undefined => this.peek(key);
    return peek() ?? await this.#loadOnMiss({
      flightKey: () => `key:${hex(this.#cached.gapStart(key))}`,
      cached: this.#cached.peekAny(key),
      peek,
      has: (region) => region.contains(key),
      load: (options) => this.#loader.byKey(key, options),
      key,
    }, operation);
  }

  /** Like `locate()`, for an exclusive end key (empty: unbounded). */
  async locateByEnd(key: Uint8Array, operation: Operation): Promise<Region> {
    const peek = (): Region | undefined => this.peekByEnd(key);
    return peek() ?? await this.#loadOnMiss({
      flightKey: () => `end:${hex(key)}`,
      cached: this.#cached.peekAnyByEnd(key),
      peek,
      has: (region) => region.containsByEnd(key),
      load: (options) => this.#loader.byEnd(key, options),
    }, operation);
  }

  /** Returns up to `limit` regions of a range, in order and without gaps. Stale ones may overlap. */
  async locateRange(
    range: KeyRange,
    operation: Operation,
    { limit = Infinity }: { readonly limit?: number } = {},
  ): Promise<Region[]> {
    if (this.#prefetch !== undefined) await this.#awaitPrefetch(this.#prefetch, operation);
    const regions: Region[] = [];
    let cursor = range.start;
    while (!isEmptyRange({ start: cursor, end: range.end }) && regions.length < limit) {
      let region = this.peek(cursor);
      if (region === undefined) {
        const gaps = this.#cached.gaps({ start: cursor, end: range.end }, SCAN_LIMIT);
        await this.#loadRanges(gaps, Math.min(Math.max(SCAN_LIMIT, gaps.length), limit), operation);
        // The scan may have omitted the region or returned a stale version; fall back to a single lookup.
        region = this.peek(cursor) ?? await this.locate(cursor, operation);
      }
      regions.push(region);
      if (region.end.length === 0) break;
      cursor = region.end;
    }
    return regions;
  }

  /**
   * Loads the first page of a range's uncached regions, and returns the end of the last one. Best effort: returns
   * undefined after an error, which a later lookup reports if it persists.
   */
  async loadPage(range: KeyRange, operation: Operation): Promise<Uint8Array | undefined> {
    const gaps = this.#cached.gaps(range, SCAN_LIMIT);
    if (gaps.length === 0) return undefined;
    const load = {
      deadline: operation.deadline,
      action: "load regions",
      run: async (signal: AbortSignal, isAbandoned: () => boolean) => {
        const { regions } = await this.#loader.byRanges(gaps, SCAN_LIMIT, { signal, leaderOnly: false });
        for (const region of regions) this.#insertLoaded(region, isAbandoned());
        return regions.at(-1)?.end;
      },
    };
    const name = `${hex(range.start)}:${hex(range.end)}`;
    return await operation.during("region", () => this.#pages.run(name, load)).catch(() => undefined);
  }

  /** Groups keys by region. Each index appears in exactly one group, in input order. */
  async groupKeys(keys: readonly Uint8Array[], operation: Operation): Promise<KeyGroup[]> {
    if (this.#prefetch !== undefined) await this.#awaitPrefetch(this.#prefetch, operation);
    const groups = new Map<Region, KeyGroup>();
    let missedIndexes = this.#group(keys, keys.keys(), groups);
    while (missedIndexes.length > 1) {
      const pointRanges = samplePointRanges(missedIndexes.map((index) => keys[index] as Uint8Array));
      await this.#loadRanges(pointRanges, pointRanges.length, operation);
      const previous = missedIndexes.length;
      missedIndexes = this.#group(keys, missedIndexes, groups);
      if (missedIndexes.length === previous) break;
    }
    for (const index of missedIndexes) {
      addToGroup(groups, await this.locate(keys[index] as Uint8Array, operation), index);
    }
    return [...groups.values()];
  }

  /** Starts loading the first page of regions, before any key is known. Lookups wait for it. Sends no request if another client has shared the page. */
  prefetch(signal: AbortSignal, shared?: SharedRegions): void {
    this.#shared = shared;
    this.#unbuilt = [...shared?.regions ?? []];
    if (this.#unbuilt.length > 0) return;
    const options = { signal, leaderOnly: false, missReason: "missing", shared };
    this.#prefetch = this.#loader.byRanges([{ start: EMPTY, end: EMPTY }], SCAN_LIMIT, options)
      .then(({ regions }) => regions.forEach((region) => this.#cached.insert(region)))
      // Ignore the error: if it persists, the next lookup reports it.
      .catch(() => {})
      .finally(() => this.#prefetch = undefined);
  }

  /**
   * Reloads all regions and returns whether they fit in the cache. Cached entries stay usable until replaced.
   */
  async refresh(signal: AbortSignal): Promise<boolean> {
    let start = EMPTY;
    let fitsInCache = true;
    do {
      const page = [{ start, end: EMPTY }];
      const { regions } = await this.#loader.byRanges(page, REFRESH_LIMIT, { signal, leaderOnly: false });
      const last = regions.at(-1);
      if (last === undefined || (last.end.length > 0 && compareBytes(last.end, start) <= 0)) {
        throw new TikvError(
          "region-unavailable",
          `Cannot refresh regions: PD has none from ${hex(start)} on`,
        );
      }
      for (const region of regions) fitsInCache = this.#cached.renew(region) && fitsInCache;
      start = last.end;
    } while (start.length > 0 && !this.#cached.isClosed);
    return fitsInCache;
  }

  /**
   * Inserts a region, such as one from EpochNotMatch, and invalidates the regions it replaces. Returns false
   * if the cache has a newer one.
   */
  insert(region: Region): boolean {
    return this.#cached.insert(region);
  }

  /** Invalidates a region. In-flight requests continue; the next lookup reloads it. */
  invalidate(region: Region, reason: InvalidReason): void {
    this.#unshare(region);
    this.#cached.invalidate(region, reason);
  }

  /**
   * Records an EpochNotMatch. Returns true if TiKV rejected this epoch before and a reload returned it again.
   * In that case PD lags the stores, so the caller should back off before the next lookup.
   */
  noteStaleEpoch(region: Region): boolean {
    const first = this.#staleEpochs.get(region.id);
    if (first?.isSameVersion(region) === true) return first !== region;
    if (this.#staleEpochs.size >= MAX_STALE_EPOCHS) this.#staleEpochs.clear();
    this.#staleEpochs.set(region.id, region);
    return false;
  }

  updateLeader(region: Region, index: number): void {
    if (index !== region.leaderIndex) this.#unshare(region);
    this.#cached.updateLeader(region, index);
  }

  /** Updates the buckets if their version is newer. */
  updateBuckets(region: Region, buckets: BucketsMeta | undefined): void {
    this.#cached.updateBuckets(region, buckets);
  }

  /** Caches an encoded context for later requests to the peer. */
  keepContext(region: Region, context: PeerContext): void {
    this.#cached.keepContext(region, context);
  }

  clear(): void {
    this.#unbuilt = [];
    this.#cached.clear();
  }

  /** Clears the cache and ignores later inserts. Idempotent. */
  close(): void {
    this.#cached.close();
    for (const flights of [this.#loads, this.#scans, this.#pages]) flights.cancelAbandoned();
  }

  /** Moves the key's region from the shared page into the cache. Each is used once, because it may be stale. */
  #buildShared(key: Uint8Array, has: typeof contains): Region | undefined {
    const index = this.#unbuilt.findIndex((meta) => has(meta, key));
    const [meta] = index < 0 ? [] : this.#unbuilt.splice(index, 1);
    const region = meta && this.#loader.buildIfResolved(meta);
    return region && this.#cached.insert(region) ? region : undefined;
  }

  /** Evicts the shared page if it has this stale region, so that new clients do not repeat the retry. */
  #unshare(region: Region): void {
    if (this.#shared?.regions?.some(({ id }) => id === region.id)) delete this.#shared.regions;
  }

  #awaitPrefetch(prefetch: Promise<void>, operation: Operation): Promise<void> {
    return operation.during("region", () => operation.deadline.race(prefetch, "load regions"));
  }

  async #loadOnMiss(lookup: Lookup, operation: Operation): Promise<Region> {
    if (this.#prefetch !== undefined) {
      await this.#awaitPrefetch(this.#prefetch, operation);
      const hit = lookup.peek();
      if (hit !== undefined) return hit;
    }
    // A region that is only due for a reload remains usable if the reload fails.
    const fallback = this.#cached.takeFallback(lookup.cached);
    let leaderOnly = false;
    for (;;) {
      if (this.#cached.isClosed) {
        throw new TikvError("closed", "Cannot look up a region: the client is closed");
      }
      try {
        const load = {
          deadline: operation.deadline,
          action: "load a region",
          run: (signal: AbortSignal, isAbandoned: () => boolean) =>
            this.#load(
              lookup,
              { signal, leaderOnly },
              (region) =>
                this.#insertLoaded(region, isAbandoned(), { keepsReplaced: fallback !== undefined }),
            ),
        };
        const flightKey = `${leaderOnly}:${lookup.flightKey()}`;
        const region = await operation.during("region", () => this.#loads.run(flightKey, load));
        if (lookup.has(region)) return region;
        // The shared load was for another key in the same gap. The remaining waiters may span several
        // regions, so batch their keys.
        if (lookup.key !== undefined) {
          const batchLoad = this.#batch.add(lookup.key);
          await operation.during("region", () => operation.deadline.race(batchLoad, "load a region"));
        }
      } catch (error) {
        if (operation.deadline.isExpired()) throw error;
        if (fallback !== undefined) return fallback;
        if (isPermanentMetaError(error)) throw error;
        await operation.backoffs.wait("pdRPC", error);
        leaderOnly = true;
      }
      const hit = lookup.peek();
      if (hit !== undefined) return hit;
    }
  }

  // PD followers may lag. If the returned region does not contain the key or is older than the cached one,
  // retry once on the PD leader, and use that response even if it cannot be cached.
  async #load(
    lookup: Lookup,
    baseOptions: RegionLoadOptions,
    insert: (region: Region) => boolean,
  ): Promise<Region> {
    const options: RegionLoadOptions = { ...baseOptions, missReason: loadReason(lookup.cached) };
    if (!options.leaderOnly) {
      try {
        const region = await lookup.load(options);
        if (insert(region)) return region;
        this.#observe({ type: "region-outdated", regionId: region.id });
      } catch (error) {
        if (!TikvError.is(error) || error.kind !== "region-unavailable") throw error;
      }
    }
    const region = await lookup.load({ ...options, leaderOnly: true });
    insert(region);
    return region;
  }

  /** A lookup whose calls have ended may have been overtaken, and the epoch does not show which leader is newer. */
  #insertLoaded(
    region: Region,
    isAbandoned: boolean,
    options?: { readonly keepsReplaced: boolean },
  ): boolean {
    if (isAbandoned && this.#cached.peek(region.start)?.isSameVersion(region) === true) return true;
    return this.#cached.insert(region, options);
  }

  // Best effort: a key that is still missing gets a single lookup, which reports any error.
  async #loadKeys(keys: readonly Uint8Array[]): Promise<void> {
    let remainingKeys = keys;
    while (remainingKeys.length > 0) {
      const regions = await this.#loader.byKeys(remainingKeys.slice(0, MAX_BATCH_KEYS));
      if (regions.length === 0) return;
      for (const region of regions) this.#cached.insert(region);
      remainingKeys = remainingKeys.slice(MAX_BATCH_KEYS).filter((key) => this.peek(key) === undefined);
    }
  }

  // Loads the first `limit` regions of the ranges. Retries on the PD leader after a response with gaps, but
  // not after an RPC error. The caller must handle gaps in the leader's response.
  async #loadRanges(ranges: readonly KeyRange[], limit: number, operation: Operation): Promise<void> {
    const [first] = ranges;
    const last = ranges[ranges.length - 1];
    if (first === undefined || last === undefined) return;
    let leaderOnly = false;
    for (;;) {
      let cause: unknown;
      try {
        const name = `${leaderOnly}:${ranges.length}:${limit}:${hex(first.start)}:${hex(last.end)}`;
        const load = {
          deadline: operation.deadline,
          action: "load regions",
          run: async (signal: AbortSignal, isAbandoned: () => boolean) => {
            const loaded = await this.#loader.byRanges(ranges, limit, { signal, leaderOnly });
            for (const region of loaded.regions) this.#insertLoaded(region, isAbandoned());
            return loaded.isComplete;
          },
        };
        const isComplete = await operation.during("region", () => this.#scans.run(name, load));
        if (isComplete || leaderOnly) return;
        cause = new TikvError("region-unavailable", "Cannot load regions: PD's response has gaps");
        leaderOnly = true;
      } catch (error) {
        if (operation.deadline.isExpired() || isPermanentMetaError(error)) throw error;
        cause = error;
      }
      await operation.backoffs.wait("pdRPC", cause);
    }
  }

  // Adds the keys at `indexes` to `groups`, and returns the indexes that missed the cache.
  #group(
    keys: readonly Uint8Array[],
    indexes: Iterable<number>,
    groups: Map<Region, KeyGroup>,
  ): number[] {
    const missedIndexes: number[] = [];
    for (const index of indexes) {
      const region = this.peek(keys[index] as Uint8Array);
      if (region === undefined) missedIndexes.push(index);
      else addToGroup(groups, region, index);
    }
    return missedIndexes;
  }
}

/** A lookup by key or by end key. */
interface Lookup {
  /** Identifies the uncached range. Lookups with the same value share one load. */
  flightKey(): string;
  /** The cached entry, usable or not. */
  readonly cached: Region | undefined;
  peek(): Region | undefined;
  has(region: Region): boolean;
  load(options: RegionLoadOptions): Promise<Region>;
  /** Unset for lookups by end key. */
  readonly key?: Uint8Array | undefined;
}

/** The `why` of the `region-load` event. */
function loadReason(cached: Region | undefined): string {
  if (cached === undefined) return "missing";
  if (!cached.isValid) return cached.invalidReason ?? "other";
  return cached.reload === "none" ? "expired" : "reload";
}

function addToGroup(groups: Map<Region, KeyGroup>, region: Region, index: number): void {
  const group = groups.get(region);
  if (group === undefined) groups.set(region, { region, indexes: [index] });
  else group.indexes.push(index);
}

// Samples sorted single-key ranges evenly from the keys, since adjacent keys often share a region.
function samplePointRanges(keys: readonly Uint8Array[]): KeyRange[] {
  const sorted = [...keys].sort(compareBytes);
  const pointRanges: KeyRange[] = [];
  const step = Math.max(1, sorted.length / SCAN_LIMIT);
  for (let position = 0; position < sorted.length; position += step) {
    const start = sorted[Math.floor(position)] as Uint8Array;
    const previous = pointRanges[pointRanges.length - 1];
    if (previous === undefined || compareBytes(previous.start, start) < 0) {
      pointRanges.push({ start, end: keyAfter(start) });
    }
  }
  return pointRanges;
}

/**
 * Coalesces concurrent cache misses into one PD request. Results go to the cache; a caller whose key is still
 * missing afterwards loads it individually.
 */
class MissBatch {
  readonly #load: (keys: readonly Uint8Array[]) => Promise<void>;
  #keys: Uint8Array[] = [];
  #next: Promise<void> | undefined;

  /** @param load never rejects; it is not called for a single key */
  constructor(load: (keys: readonly Uint8Array[]) => Promise<void>) {
    this.#load = load;
  }

  /** Adds a key to the current batch and resolves when the batch has been loaded. */
  add(key: Uint8Array): Promise<void> {
    this.#keys.push(key);
    return this.#next ??= this.#flush();
  }

  async #flush(): Promise<void> {
    // Yield, so that the other callers woken by the same response can add their keys.
    await undefined;
    const keys = this.#keys;
    this.#keys = [];
    this.#next = undefined;
    if (keys.length > 1) await this.#load(keys);
  }
}

// A lookup that is slower than every call's timeout must still fill the cache. The limit bounds the load on a slow PD.
const LOOKUPS = { maxAbandoned: 16 };
// Regions per scan request; the same as client-go's `defaultRegionsPerBatch`.
const SCAN_LIMIT = 128;
// Keys per request, as in PD's Go client: servers limit the request size.
const MAX_BATCH_KEYS = 10_000;
// About 200 kB per response. client-go requests 10,000 regions.
const REFRESH_LIMIT = 1_024;
const MAX_STALE_EPOCHS = 1_024;
