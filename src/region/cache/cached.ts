// SPDX-License-Identifier: Apache-2.0

import type { Environment, Timer } from "../../async/time/clock.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { keyAfter, type KeyRange } from "../../bytes/key_range.ts";
import type { Observer } from "../../observe/events.ts";
import type { InvalidReason, PeerContext, Region } from "./region.ts";
import type { BucketsMeta } from "./meta.ts";
import { RegionIndex } from "./region_index.ts";

export interface CachedRegionsOptions {
  readonly environment: Environment;
  readonly settings: {
    readonly regionCacheBytes: number;
    /** The TTL of a cached region, measured from its last access. */
    readonly regionCacheTtlMs: number;
  };
  readonly observe: Observer;
}

/** The in-memory part of the region cache, with TTL expiry and LRU eviction. Does no I/O. */
export class CachedRegions {
  readonly #options: CachedRegionsOptions;
  readonly #index = new RegionIndex();
  readonly #lru = new RegionLru();
  readonly #recent = new RecentRegions();
  // The time of the last sweep or miss. Reading the clock would double the cost of a hit, and expiring a
  // second late is harmless.
  #nowMs: number;
  #sweepTimer: Timer | undefined;
  #sweepCursor: Uint8Array = EMPTY;
  #sweepSize = 0;
  #isClosed = false;

  constructor(options: CachedRegionsOptions) {
    this.#options = options;
    this.#nowMs = options.environment.clock.now();
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get sizeBytes(): number {
    return this.#lru.sizeBytes;
  }

  get size(): number {
    return this.#index.size;
  }

  /** Returns the region that contains the key, if it is usable. */
  peek(key: Uint8Array): Region | undefined {
    const region = this.#index.find(key);
    return region !== undefined && this.#tryUse(region) ? region : undefined;
  }

  /** Like `peek()`, for an exclusive end key. */
  peekByEnd(key: Uint8Array): Region | undefined {
    const region = this.#index.findByEnd(key);
    return region !== undefined && this.#tryUse(region) ? region : undefined;
  }

  /** Returns the start of the uncached range around a key. */
  gapStart(key: Uint8Array): Uint8Array {
    return this.#index.gapAt(key).start;
  }

  /**
   * Clears a region's `on-access` reload flag, so that other requests keep using the region during the
   * reload. Returns the region, or undefined if it is not flagged or has expired.
   */
  takeFallback(region: Region | undefined): Region | undefined {
    this.#nowMs = this.#options.environment.clock.now();
    if (region?.reload !== "on-access" || region.expiresAt <= this.#nowMs) return undefined;
    region.reload = "none";
    return region;
  }

  /** Like `peek()`, but also returns expired and invalid regions. */
  peekAny(key: Uint8Array): Region | undefined {
    return this.#index.find(key);
  }

  /** Like `peekAny()`, for an exclusive end key. */
  peekAnyByEnd(key: Uint8Array): Region | undefined {
    return this.#index.findByEnd(key);
  }

  /** Returns the first `limit` uncached subranges of a range. */
  gaps(range: KeyRange, limit: number): KeyRange[] {
    const gaps: KeyRange[] = [];
    let cursor = range.start;
    for (let steps = 0; steps < MAX_GAP_SCAN_REGIONS && gaps.length < limit; steps++) {
      const region = this.#index.find(cursor);
      const isCached = region !== undefined && region.expiresAt > this.#nowMs;
      let end = isCached ? region.end : this.#index.gapAt(cursor).end;
      const isLast = end.length === 0 || (range.end.length > 0 && compareBytes(end, range.end) >= 0);
      if (isLast) end = range.end;
      const previousGap = gaps[gaps.length - 1];
      if (!isCached && previousGap !== undefined && compareBytes(previousGap.end, cursor) === 0) {
        gaps[gaps.length - 1] = { start: previousGap.start, end };
      } else if (!isCached) {
        gaps.push({ start: cursor, end });
      }
      if (isLast) break;
      cursor = end;
    }
    return gaps;
  }

  /**
   * Inserts a region and invalidates the regions it replaces, unless `keepsReplaced` is set. Returns false if
   * the cache has a newer version.
   */
  insert(region: Region, { keepsReplaced = false }: { readonly keepsReplaced?: boolean } = {}): boolean {
    if (this.#isClosed) return false;
    const removed = this.#index.insert(region);
    if (removed === undefined) return false;
    this.#nowMs = this.#options.environment.clock.now();
    const [first] = removed;
    if (first !== undefined) {
      const hadBuckets = region.buckets !== undefined;
      if (region.updateBuckets(first.buckets) && hadBuckets) {
        this.#options.observe({ type: "region-outdated", regionId: region.id, isBuckets: true });
      }
      // PD still reports the peer that returned NotLeader, so start with the next peer.
      if (first.invalidReason === "no-leader" && first.leaderId === region.leaderId) {
        region.setLeader((region.leaderIndex + 1) % region.peerCount);
      }
    }
    for (const oldRegion of removed) {
      this.#lru.remove(oldRegion);
      if (!keepsReplaced) oldRegion.invalidate("other");
    }
    region.expiresAt = this.#nextExpiresAt();
    this.#lru.add(region);
    this.#evict();
    this.#startSweep();
    return true;
  }

  /**
   * Applies a background refresh. An unchanged region gets a new TTL. Returns false without inserting if the
   * region is not cached and would evict others.
   */
  renew(region: Region): boolean {
    const cached = this.#index.byId(region.id);
    const isUnchanged = cached?.isValid === true && cached.isSameVersion(region) &&
      cached.leaderId === region.leaderId && cached.reload === "none" && !cached.mustExpire;
    if (cached !== undefined && isUnchanged) {
      this.#nowMs = this.#options.environment.clock.now();
      cached.expiresAt = this.#nextExpiresAt();
      return true;
    }
    const { regionCacheBytes } = this.#options.settings;
    if (cached === undefined && this.#lru.sizeBytes + region.sizeBytes > regionCacheBytes) return false;
    this.insert(region);
    return true;
  }

  /** Invalidates a region. In-flight requests continue; the next lookup reloads it. */
  invalidate(region: Region, reason: InvalidReason): void {
    if (!region.invalidate(reason)) return;
    this.#options.observe({ type: "region-invalidated", regionId: region.id, reason });
  }

  updateLeader(region: Region, index: number): void {
    if (!region.setLeader(index)) return;
    this.#options.observe({ type: "region-leader", regionId: region.id, storeId: region.leader.storeId });
  }

  updateBuckets(region: Region, buckets: BucketsMeta | undefined): void {
    const isInLru = this.#lru.has(region);
    // Remove and re-add the region, because buckets change its size in the LRU list.
    if (isInLru) this.#lru.remove(region);
    region.updateBuckets(buckets);
    if (isInLru) this.#lru.add(region);
  }

  keepContext(region: Region, context: PeerContext): void {
    this.#recent.keep(region, context);
  }

  clear(): void {
    this.#recent.clear();
    this.#index.clear();
    this.#lru.clear();
    this.#sweepTimer?.cancel();
    this.#sweepTimer = undefined;
  }

  /** Clears the cache and ignores later inserts. Idempotent. */
  close(): void {
    this.#isClosed = true;
    this.clear();
  }

  // Returns whether a region is usable and, if so, updates its TTL and LRU position.
  #tryUse(region: Region): boolean {
    const nowMs = this.#nowMs;
    if (region.expiresAt <= nowMs || region.reload === "on-access") return false;
    if (!region.mustExpire && region.expiresAt < nowMs + this.#options.settings.regionCacheTtlMs) {
      region.expiresAt = this.#nextExpiresAt();
    }
    this.#lru.touch(region);
    return true;
  }

  // Jittered, so that regions loaded together do not expire together.
  #nextExpiresAt(): number {
    const { regionCacheTtlMs } = this.#options.settings;
    return this.#nowMs + regionCacheTtlMs * (1 + TTL_JITTER * this.#options.environment.random.next());
  }

  #drop(region: Region): void {
    this.#index.remove(region);
    this.#lru.remove(region);
  }

  #evict(): void {
    while (this.#lru.sizeBytes > this.#options.settings.regionCacheBytes && this.#index.size > 1) {
      const { oldest } = this.#lru;
      if (oldest === undefined) return;
      this.#drop(oldest);
      this.#options.observe({ type: "region-invalidated", regionId: oldest.id, reason: "evicted" });
    }
  }

  #startSweep(): void {
    this.#sweepTimer ??= this.#options.environment.clock.timer(SWEEP_MS, () => {
      this.#sweepTimer = undefined;
      this.#sweepOnce();
      if (this.#index.size > 0) this.#startSweep();
    }, { background: true });
  }

  // Visits a bounded number of regions and drops expired ones. Stops extending the TTL of regions with a peer
  // on an unreachable store; otherwise frequent access would keep them cached forever.
  #sweepOnce(): void {
    this.#nowMs = this.#options.environment.clock.now();
    // Compute the round size once per pass, so that the sweep does not slow down as it drops regions.
    if (this.#sweepCursor === EMPTY) this.#sweepSize = Math.ceil(this.#index.size / MAX_SWEEP_ROUNDS);
    const count = Math.max(SWEEP_REGIONS, this.#sweepSize);
    const regions = this.#index.from(this.#sweepCursor, count);
    const last = regions[regions.length - 1];
    this.#sweepCursor = last === undefined || regions.length < count ? EMPTY : keyAfter(last.start);
    for (const region of regions) {
      if (region.expiresAt <= this.#nowMs) {
        this.#drop(region);
        continue;
      }
      if (region.reload === "delayed") region.reload = "on-access";
      if (region.peers.some((p) => p.store.liveness !== "reachable" || p.store.epoch !== p.storeEpoch)) {
        region.mustExpire = true;
      }
    }
  }
}

/** An intrusive LRU list of regions that tracks their total size. */
class RegionLru {
  #newest: Region | undefined;
  #oldest: Region | undefined;
  #sizeBytes = 0;

  get newest(): Region | undefined {
    return this.#newest;
  }

  get oldest(): Region | undefined {
    return this.#oldest;
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  add(region: Region): void {
    this.#sizeBytes += region.sizeBytes;
    this.#link(region);
  }

  remove(region: Region): void {
    this.#sizeBytes -= region.sizeBytes;
    this.#unlink(region);
  }

  has(region: Region): boolean {
    return region === this.#newest || region.newer !== undefined;
  }

  /** Marks a region in the list as most recently used. */
  touch(region: Region): void {
    if (region === this.#newest) return;
    this.#unlink(region);
    this.#link(region);
  }

  clear(): void {
    // Unlink each region, so that one still in use does not retain all the others.
    while (this.#oldest !== undefined) this.remove(this.#oldest);
  }

  #link(region: Region): void {
    const newest = this.#newest;
    region.older = newest;
    if (newest === undefined) this.#oldest = region;
    else newest.newer = region;
    this.#newest = region;
  }

  #unlink(region: Region): void {
    const { newer, older } = region;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
    if (older === undefined) this.#oldest = newer;
    else older.newer = newer;
    region.newer = undefined;
    region.older = undefined;
  }
}

/** Limits how many regions have a `RecentRegionState`, which takes more memory than the region itself. */
export class RecentRegions {
  // A ring buffer: when it is full, a new region replaces the oldest.
  readonly #regions: Region[] = [];
  #next = 0;

  /** Caches a context on its region, replacing any for the same store. */
  keep(region: Region, context: PeerContext): void {
    const { recent } = region;
    if (recent !== undefined) {
      const otherContexts = recent.contexts.filter(({ store }) => store !== context.store);
      region.recent = { ...recent, contexts: [...otherContexts, context] };
      return;
    }
    const oldest = this.#regions[this.#next];
    if (oldest !== undefined) oldest.recent = undefined;
    this.#regions[this.#next] = region;
    this.#next = (this.#next + 1) % MAX_RECENT_REGIONS;
    region.recent = { id: region.id, start: region.start, end: region.end, contexts: [context] };
  }

  clear(): void {
    for (const region of this.#regions) region.recent = undefined;
    this.#regions.length = 0;
    this.#next = 0;
  }
}

// The state of this many regions takes about 2 MB.
const MAX_RECENT_REGIONS = 2_048;

// As in client-go's `gcRoundFunc`: 50 regions per second.
const SWEEP_MS = 1_000;
const SWEEP_REGIONS = 50;
// A large cache sweeps more regions per round, so that a full pass finishes within the TTL.
const MAX_SWEEP_ROUNDS = 300;
// client-go adds up to 60 s to its TTL of 600 s.
const TTL_JITTER = 0.1;
// Maximum number of regions that `gaps()` visits.
const MAX_GAP_SCAN_REGIONS = 4_096;
