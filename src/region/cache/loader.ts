// SPDX-License-Identifier: Apache-2.0

import type { Environment } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { compareBytes, equalBytes } from "../../bytes/compare.ts";
import { contains, containsByEnd, type KeyRange } from "../../bytes/key_range.ts";
import { TikvError } from "../../errors.ts";
import type { Observer } from "../../observe/events.ts";
import { isTiFlash } from "../../pd/metadata/region.ts";
import { type MetaOptions, type MetaSource, PD_ATTEMPTS, type PeerMeta, type RegionMeta } from "./meta.ts";
import { findLeaderIndex, type PeerInit, Region, toPeerInit } from "./region.ts";
import type { StoreCache } from "./stores.ts";

export interface RegionLoaderOptions {
  readonly meta: MetaSource;
  readonly stores: Pick<StoreCache, "peek" | "resolveMany">;
  readonly environment: Environment;
  readonly settings: { readonly pdTimeoutMs: number };
  readonly observe: Observer;
}

export interface RegionLoadOptions {
  readonly signal: AbortSignal;
  /** Bypasses PD followers. */
  readonly leaderOnly: boolean;
  /** Reported in the `region-load` event. */
  readonly missReason?: string | undefined;
}

/** The first page of regions, shared between clients. Unset until one of them loads it. */
export interface SharedRegions {
  regions?: readonly RegionMeta[];
}

export interface LoadedRanges {
  readonly regions: readonly Region[];
  /** Whether the regions cover the ranges without gaps, or the response reached the limit. */
  readonly isComplete: boolean;
}

/** Loads regions from PD and resolves their stores, without retries or caching. */
export class RegionLoader {
  readonly #options: RegionLoaderOptions;

  constructor(options: RegionLoaderOptions) {
    this.#options = options;
  }

  async byKey(key: Uint8Array, options: RegionLoadOptions): Promise<Region> {
    const meta = await this.#observedLoad(
      "key",
      options,
      (metaOptions) => this.#options.meta.regionByKey(key, metaOptions),
    );
    if (meta === undefined || !contains(meta, key)) throw notFoundError("no region that contains the key");
    return await this.build(meta, this.#metaOptions(options).deadline);
  }

  /** Loads the region that contains an exclusive end key. An empty key selects the last region. */
  async byEnd(key: Uint8Array, options: RegionLoadOptions): Promise<Region> {
    const { meta: source } = this.#options;
    const meta = await this.#observedLoad("end key", options, async (metaOptions) => {
      if (key.length === 0) return await loadLastRegion(source, metaOptions);
      const candidate = await source.regionByKey(key, metaOptions);
      // An exclusive end on a region boundary belongs to the previous region.
      return candidate !== undefined && equalBytes(candidate.start, key)
        ? await source.previousRegion(key, metaOptions)
        : candidate;
    });
    if (meta === undefined || !containsByEnd(meta, key)) throw notFoundError("no region that ends the range");
    return await this.build(meta, this.#metaOptions(options).deadline);
  }

  /**
   * Loads the distinct regions of many keys in one request. Returns an empty list if the request fails or PD
   * does not support it.
   */
  async byKeys(keys: readonly Uint8Array[]): Promise<readonly Region[]> {
    const { environment, settings, meta } = this.#options;
    const deadline = Deadline.after(environment.clock, settings.pdTimeoutMs);
    const load = { deadline, needBuckets: true, leaderOnly: false };
    try {
      const metas = await this.#recordLoad("keys", () => meta.regionsByKeys(keys, load));
      await this.#resolveStores(metas, deadline);
      return metas.flatMap((candidate) => this.#tryBuild(candidate) ?? []);
    } catch {
      // Each caller falls back to a single lookup, which reports the error.
      return [];
    }
  }

  /**
   * Loads the first `limit` regions of sorted, disjoint ranges. Stores them in `shared`, if given.
   */
  async byRanges(
    ranges: readonly KeyRange[],
    limit: number,
    options: RegionLoadOptions & { readonly shared?: SharedRegions | undefined },
  ): Promise<LoadedRanges> {
    const { shared = {} } = options;
    const scan = { limit, needBuckets: true, containAllKeyRange: true };
    const metas = shared.regions = await this.#observedLoad(
      "ranges",
      options,
      (metaOptions) => this.#options.meta.batchScanRegions(ranges, scan, metaOptions),
    );
    await this.#resolveStores(metas, this.#metaOptions(options).deadline);
    // Skip unusable regions. A later point lookup of such a region reports the error.
    const regions = metas.flatMap((meta) => this.#tryBuild(meta) ?? []);
    return { regions, isComplete: metas.length >= limit || !hasGap(ranges, metas) };
  }

  /** Returns the store on which PD's leader reports the leader of a key's region, if any. */
  async leaderStoreId(key: Uint8Array, signal: AbortSignal): Promise<bigint | undefined> {
    const meta = await this.#observedLoad(
      "key",
      { signal, leaderOnly: true, missReason: "reload" },
      (metaOptions) => this.#options.meta.regionByKey(key, { ...metaOptions, needBuckets: false }),
    );
    return meta?.leader?.storeId;
  }

  /** Builds a region from PD's or TiKV's metadata, resolving unknown stores. */
  async build(meta: RegionMeta, deadline: Deadline): Promise<Region> {
    const context = { regionId: meta.id };
    if (meta.peers.length === 0) {
      throw new TikvError("protocol", `Cannot use region ${meta.id}: it has no peers`, { context });
    }
    await this.#resolveStores([meta], deadline);
    const region = this.#tryBuild(meta);
    if (region !== undefined) return region;
    throw new TikvError(
      "region-unavailable",
      `Cannot use region ${meta.id}: none of its stores has an address`,
      {
        context,
      },
    );
  }

  /** Like `build()`, without I/O. Returns undefined if a store is unresolved or no peer is usable. */
  buildIfResolved(meta: RegionMeta): Region | undefined {
    const { stores } = this.#options;
    return meta.peers.every(({ storeId }) => stores.peek(storeId)) ? this.#tryBuild(meta) : undefined;
  }

  async #resolveStores(metas: readonly RegionMeta[], deadline: Deadline): Promise<void> {
    const { stores } = this.#options;
    const unresolvedIds = new Set<bigint>();
    for (const { peers } of metas) {
      for (const { storeId } of peers) if (stores.peek(storeId) === undefined) unresolvedIds.add(storeId);
    }
    if (unresolvedIds.size > 0) await stores.resolveMany(unresolvedIds, deadline);
  }

  // Requires resolved stores. Returns undefined if no peer's store has an address.
  #tryBuild(meta: RegionMeta): Region | undefined {
    const eligiblePeers = meta.peers.filter((peer) =>
      (peer.id === meta.leader?.id || !peer.isWitness) && !this.#isTiFlash(peer)
    );
    const livePeers = eligiblePeers.filter((peer) => !meta.downPeers.includes(peer.id));
    let peers = this.#buildPeers(livePeers);
    // After a full cluster restart, PD briefly reports every peer as down.
    if (peers.length === 0) peers = this.#buildPeers(eligiblePeers);
    if (peers.length === 0) return undefined;
    const region = new Region({ meta, peers, leaderIndex: findLeaderIndex(peers, meta.leader) });
    // An omitted peer may recover, so the entry must eventually be reloaded.
    if (peers.length < eligiblePeers.length) region.mustExpire = true;
    return region;
  }

  // TiFlash replicas do not serve KV requests.
  #isTiFlash({ storeId }: PeerMeta): boolean {
    const store = this.#options.stores.peek(storeId);
    return store !== undefined && isTiFlash(store);
  }

  #buildPeers(metas: readonly PeerMeta[]): PeerInit[] {
    const peers: PeerInit[] = [];
    for (const meta of metas) {
      const store = this.#options.stores.peek(meta.storeId);
      if (store?.hasAddress === true) peers.push(toPeerInit(meta, store));
    }
    return peers;
  }

  #observedLoad<T extends RegionMeta | readonly RegionMeta[] | undefined>(
    reason: string,
    options: RegionLoadOptions,
    load: (options: MetaOptions) => Promise<T>,
  ): Promise<T> {
    return this.#recordLoad(reason, () => load(this.#metaOptions(options)), options.missReason);
  }

  async #recordLoad<T extends RegionMeta | readonly RegionMeta[] | undefined>(
    reason: string,
    load: () => Promise<T>,
    missReason?: string,
  ): Promise<T> {
    const { environment, observe } = this.#options;
    const start = environment.clock.now();
    let regions = 0;
    let isError = true;
    try {
      const response = await load();
      regions = response === undefined ? 0 : "length" in response ? response.length : 1;
      isError = false;
      return response;
    } finally {
      const durationMs = environment.clock.now() - start;
      observe({ type: "region-load", reason, regions, durationMs, isError, why: missReason });
    }
  }

  // Each waiter enforces its own deadline. This deadline bounds the PD request that they share.
  #metaOptions({ signal, leaderOnly }: RegionLoadOptions): MetaOptions {
    const { environment, settings } = this.#options;
    const deadline = Deadline.after(environment.clock, PD_ATTEMPTS * settings.pdTimeoutMs, signal);
    return { deadline, leaderOnly, needBuckets: true };
  }
}

// PD cannot look up the last region directly, so start at a very large key and walk forward.
async function loadLastRegion(source: MetaSource, options: MetaOptions): Promise<RegionMeta | undefined> {
  let meta = await source.regionByKey(HIGH_KEY, options);
  while (meta !== undefined && meta.end.length > 0) meta = await source.regionByKey(meta.end, options);
  return meta;
}

/** Returns whether the sorted regions leave part of the sorted ranges uncovered. */
export function hasGap(ranges: readonly KeyRange[], regions: readonly KeyRange[]): boolean {
  let index = 0;
  for (const range of ranges) {
    let cursor = range.start;
    for (;;) {
      let region = regions[index];
      while (region !== undefined && region.end.length > 0 && compareBytes(region.end, cursor) <= 0) {
        region = regions[++index];
      }
      if (region === undefined || compareBytes(region.start, cursor) > 0) return true;
      if (region.end.length === 0) break;
      if (range.end.length > 0 && compareBytes(region.end, range.end) >= 0) break;
      cursor = region.end;
    }
  }
  return false;
}

function notFoundError(detail: string): TikvError {
  return new TikvError("region-unavailable", `Cannot load a region: PD has ${detail}`);
}

const HIGH_KEY = new Uint8Array(64).fill(0xff);
