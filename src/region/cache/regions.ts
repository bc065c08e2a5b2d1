// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation.ts";
import { SingleFlight } from "../../async/single_flight.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { hex } from "../../bytes/hex.ts";
import { isEmptyRange, keyAfter, type KeyRange } from "../../bytes/key_range.ts";
import { TikvError } from "../../errors.ts";
import type { Observer } from "../../observe/events.ts";
import { CachedRegions, type CachedRegionsOptions } from "./cached.ts";
import { KeyBatch } from "./key_batch.ts";
import type { BucketsMeta } from "./meta.ts";
import { isFinalMetaError } from "./meta_error.ts";
import type { InvalidReason, PeerContext, Region } from "./region.ts";
import type { LoadOptions, RegionLoader } from "./loader.ts";

/** Options of a new {@linkcode RegionCache}. */
export interface RegionCacheOptions extends CachedRegionsOptions {
  readonly loader: RegionLoader;
}

/** Keys of one region, by their positions in the list that was asked for. */
export interface KeyGroup {
  readonly region: Region;
  readonly indexes: number[];
}

/**
 * The regions by key. What is missing is loaded from PD, once for all who wait for the same part
 * of the key space.
 */
export class RegionCache {
  readonly #loader: RegionLoader;
  readonly #observe: Observer;
  readonly #cached: CachedRegions;
  readonly #loads = new SingleFlight<string, Region>();
  readonly #scans = new SingleFlight<string, boolean>();
  readonly #batch = new KeyBatch((keys) => this.#loadKeys(keys));
  /** The latest regions that stores have rejected for their epoch, by ID. */
  readonly #rejected = new Map<bigint, Region>();
  #prefetching: Promise<void> | undefined;

  constructor(options: RegionCacheOptions) {
    this.#loader = options.loader;
    this.#observe = options.observe;
    this.#cached = new CachedRegions(options);
  }

  /** Bytes that the cached regions have, about. */
  get sizeBytes(): number {
    return this.#cached.sizeBytes;
  }

  /** How many regions are cached. */
  get size(): number {
    return this.#cached.size;
  }

  /** The region of a key, when it can be used without asking PD. */
  peek(key: Uint8Array): Region | undefined {
    return this.#cached.peek(key);
  }

  /** The region in which a range ends that ends at the key, when it can be used without asking PD. */
  peekByEnd(key: Uint8Array): Region | undefined {
    return this.#cached.peekByEnd(key);
  }

  /** The region that has the key. */
  async locate(key: Uint8Array, operation: Operation): Promise<Region> {
    const peek = (): Region | undefined => this.peek(key);
    return peek() ?? await this.#miss({
      part: () => `key:${hex(this.#cached.gapStart(key))}`,
      known: this.#cached.known(key),
      peek,
      has: (region) => region.contains(key),
      load: (options) => this.#loader.byKey(key, options),
      key,
    }, operation);
  }

  /** The region in which a range with this exclusive end (empty: unbounded) ends. */
  async locateByEnd(key: Uint8Array, operation: Operation): Promise<Region> {
    const peek = (): Region | undefined => this.peekByEnd(key);
    return peek() ?? await this.#miss({
      part: () => `end:${hex(key)}`,
      known: this.#cached.knownByEnd(key),
      peek,
      has: (region) => region.containsByEnd(key),
      load: (options) => this.#loader.byEnd(key, options),
    }, operation);
  }

  /** The regions of a range in order, without gaps: all of them, or the first `limit`. Stale ones may overlap. */
  async locateRange(
    range: KeyRange,
    operation: Operation,
    { limit = Infinity }: { readonly limit?: number } = {},
  ): Promise<Region[]> {
    if (this.#prefetching !== undefined) await this.#awaitPrefetch(this.#prefetching, operation);
    const found: Region[] = [];
    let cursor = range.start;
    while (!isEmptyRange({ start: cursor, end: range.end }) && found.length < limit) {
      let region = this.peek(cursor);
      if (region === undefined) {
        const holes = this.#cached.holes({ start: cursor, end: range.end }, SCAN_LIMIT);
        await this.#loadRanges(holes, Math.min(Math.max(SCAN_LIMIT, holes.length), limit), operation);
        // The answer may have left it out, or be older than what is known: then one is asked for.
        region = this.peek(cursor) ?? await this.locate(cursor, operation);
      }
      found.push(region);
      if (region.end.length === 0) break;
      cursor = region.end;
    }
    return found;
  }

  /** Sorts keys by their regions. Each position is in one group; a group's are in order. */
  async groupKeys(keys: readonly Uint8Array[], operation: Operation): Promise<KeyGroup[]> {
    if (this.#prefetching !== undefined) await this.#awaitPrefetch(this.#prefetching, operation);
    const groups = new Map<Region, KeyGroup>();
    let missing = this.#group(keys, keys.keys(), groups);
    while (missing.length > 1) {
      const points = spreadPoints(missing.map((index) => keys[index] as Uint8Array));
      await this.#loadRanges(points, points.length, operation);
      const before = missing.length;
      missing = this.#group(keys, missing, groups);
      if (missing.length === before) break;
    }
    for (const index of missing) {
      addTo(groups, await this.locate(keys[index] as Uint8Array, operation), index);
    }
    return [...groups.values()];
  }

  /** Starts loading the first page of regions, before any key is known. Lookups wait for it. */
  prefetch(signal: AbortSignal): void {
    const options = { signal, leaderOnly: false, why: "missing" };
    this.#prefetching = this.#loader.byRanges([{ start: EMPTY, end: EMPTY }], SCAN_LIMIT, options)
      .then(({ regions }) => regions.forEach((region) => this.#cached.insert(region)))
      // The lookup that follows reports a lasting error.
      .catch(() => {})
      .finally(() => this.#prefetching = undefined);
  }

  /**
   * Reads all regions anew, and tells whether they fit into the cache. What is known stays in use until there is
   * something newer.
   */
  async refresh(signal: AbortSignal): Promise<boolean> {
    let start = EMPTY;
    let hasRoom = true;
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
      for (const region of regions) hasRoom = this.#cached.renew(region) && hasRoom;
      start = last.end;
    } while (start.length > 0 && !this.#cached.isClosed);
    return hasRoom;
  }

  /**
   * Adds a region, for example one that a store told of, unless what is known is newer, and tells
   * whether it did. What it replaces is invalid from then on.
   */
  insert(region: Region): boolean {
    return this.#cached.insert(region);
  }

  /** Gives a region up. Its requests under way go on; the next one looks it up again. */
  invalidate(region: Region, reason: InvalidReason): void {
    this.#cached.invalidate(region, reason);
  }

  /**
   * Records that a store has rejected the region's epoch. Returns true if that epoch was rejected before and has
   * been loaded again since: PD is then behind the stores, and an immediate lookup would repeat it.
   */
  noteStaleEpoch(region: Region): boolean {
    const first = this.#rejected.get(region.id);
    if (first?.isSameVersion(region) === true) return first !== region;
    if (this.#rejected.size >= MAX_REJECTED) this.#rejected.clear();
    this.#rejected.set(region.id, region);
    return false;
  }

  /** Sends a region's requests to another of its peers from now on. */
  updateLeader(region: Region, index: number): void {
    this.#cached.updateLeader(region, index);
  }

  /** Takes borders of a region's buckets over that are newer than the known ones. */
  updateBuckets(region: Region, buckets: BucketsMeta | undefined): void {
    this.#cached.updateBuckets(region, buckets);
  }

  /** Keeps the context of a peer for the next requests to it. */
  keepContext(region: Region, context: PeerContext): void {
    this.#cached.keepContext(region, context);
  }

  /** Forgets all regions. */
  clear(): void {
    this.#cached.clear();
  }

  /** Forgets all regions and takes no more. Idempotent. */
  close(): void {
    this.#cached.close();
  }

  #awaitPrefetch(prefetching: Promise<void>, operation: Operation): Promise<void> {
    return operation.during("region", () => operation.deadline.race(prefetching, "load regions"));
  }

  async #miss(lookup: Lookup, operation: Operation): Promise<Region> {
    if (this.#prefetching !== undefined) {
      await this.#awaitPrefetch(this.#prefetching, operation);
      const hit = lookup.peek();
      if (hit !== undefined) return hit;
    }
    // It still serves: so it does for this lookup too when it cannot be loaded.
    const fallback = this.#cached.takeFallback(lookup.known);
    let leaderOnly = false;
    for (;;) {
      if (this.#cached.isClosed) {
        throw new TikvError("closed", "Cannot look up a region: the client is closed");
      }
      try {
        const load = {
          deadline: operation.deadline,
          what: "load a region",
          run: (signal: AbortSignal) => this.#load(lookup, { signal, leaderOnly }, fallback !== undefined),
        };
        const part = `${leaderOnly}:${lookup.part()}`;
        const region = await operation.during("region", () => this.#loads.run(part, load));
        if (lookup.has(region)) return region;
        // The load was for another key of the same gap, which has become smaller. Those that are still in it are
        // of several regions: they are asked for together.
        if (lookup.key !== undefined) {
          const asked = this.#batch.add(lookup.key);
          await operation.during("region", () => operation.deadline.race(asked, "load a region"));
        }
      } catch (error) {
        if (operation.deadline.isOver()) throw error;
        if (fallback !== undefined) return fallback;
        if (isFinalMetaError(error)) throw error;
        await operation.backoffs.wait("pdRPC", error);
        leaderOnly = true;
      }
      const hit = lookup.peek();
      if (hit !== undefined) return hit;
    }
  }

  // Followers of PD may be behind. An answer that misses the key, or is older than what is known, is
  // asked of the leader once; what that says is used even if it cannot be cached.
  async #load(lookup: Lookup, given: LoadOptions, keepsReplaced: boolean): Promise<Region> {
    const options: LoadOptions = { ...given, why: whyLoaded(lookup.known) };
    if (!options.leaderOnly) {
      try {
        const region = await lookup.load(options);
        if (this.#cached.insert(region, { keepsReplaced })) return region;
        this.#observe({ type: "region-outdated", regionId: region.id });
      } catch (error) {
        if (!TikvError.is(error) || error.kind !== "region-unavailable") throw error;
      }
    }
    const region = await lookup.load({ ...options, leaderOnly: true });
    this.#cached.insert(region, { keepsReplaced });
    return region;
  }

  // Whose region does not come of this is asked for on its own, which also tells what is wrong.
  async #loadKeys(keys: readonly Uint8Array[]): Promise<void> {
    let rest = keys;
    while (rest.length > 0) {
      const regions = await this.#loader.byKeys(rest.slice(0, MOST_KEYS));
      if (regions.length === 0) return;
      for (const region of regions) this.#cached.insert(region);
      rest = rest.slice(MOST_KEYS).filter((key) => this.peek(key) === undefined);
    }
  }

  // Loads the first regions of the ranges. Trouble on the way to PD keeps its followers in use, an
  // answer with gaps does not. When the leader's answer has gaps too, the caller has to cope.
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
          what: "load regions",
          run: async (signal: AbortSignal) => {
            const loaded = await this.#loader.byRanges(ranges, limit, { signal, leaderOnly });
            for (const region of loaded.regions) this.#cached.insert(region);
            return loaded.isComplete;
          },
        };
        const isComplete = await operation.during("region", () => this.#scans.run(name, load));
        if (isComplete || leaderOnly) return;
        cause = new TikvError("region-unavailable", "Cannot load regions: PD's response has gaps");
        leaderOnly = true;
      } catch (error) {
        if (operation.deadline.isOver() || isFinalMetaError(error)) throw error;
        cause = error;
      }
      await operation.backoffs.wait("pdRPC", cause);
    }
  }

  // Puts the keys at some positions into groups, and returns the positions whose region is missing.
  #group(
    keys: readonly Uint8Array[],
    indexes: Iterable<number>,
    groups: Map<Region, KeyGroup>,
  ): number[] {
    const missing: number[] = [];
    for (const index of indexes) {
      const region = this.peek(keys[index] as Uint8Array);
      if (region === undefined) missing.push(index);
      else addTo(groups, region, index);
    }
    return missing;
  }
}

/** One way to look a region up. */
interface Lookup {
  /** Names the part of the key space that is missing: who waits for the same shares one load. */
  part(): string;
  /** What is cached for it, usable or not. */
  readonly known: Region | undefined;
  peek(): Region | undefined;
  has(region: Region): boolean;
  load(options: LoadOptions): Promise<Region>;
  /** For look-ups by key. */
  readonly key?: Uint8Array | undefined;
}

/** Why a region has to be loaded although it may be known. */
function whyLoaded(known: Region | undefined): string {
  if (known === undefined) return "missing";
  if (!known.isValid) return known.invalidReason ?? "other";
  return known.reload === "none" ? "expired" : "reload";
}

function addTo(groups: Map<Region, KeyGroup>, region: Region, index: number): void {
  const group = groups.get(region);
  if (group === undefined) groups.set(region, { region, indexes: [index] });
  else group.indexes.push(index);
}

// Ranges of one key each, in order, spread over the keys: neighbours are often in one region.
function spreadPoints(keys: readonly Uint8Array[]): KeyRange[] {
  const sorted = [...keys].sort(compareBytes);
  const points: KeyRange[] = [];
  const step = Math.max(1, sorted.length / SCAN_LIMIT);
  for (let at = 0; at < sorted.length; at += step) {
    const start = sorted[Math.floor(at)] as Uint8Array;
    const before = points[points.length - 1];
    if (before === undefined || compareBytes(before.start, start) < 0) {
      points.push({ start, end: keyAfter(start) });
    }
  }
  return points;
}

// Regions in one answer of PD (`defaultRegionsPerBatch`).
const SCAN_LIMIT = 128;
// As PD's own client: servers limit how large a question may be.
const MOST_KEYS = 10_000;
// Some 200 kB of an answer. client-go asks for 10,000 of them.
const REFRESH_LIMIT = 1_024;
const MAX_REJECTED = 1_024;
