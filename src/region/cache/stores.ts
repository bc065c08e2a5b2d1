// SPDX-License-Identifier: Apache-2.0

import { Background } from "../../async/operation/background.ts";
import type { Environment, Timer } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { runDetached } from "../../async/context.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { SingleFlight } from "../../async/sync/single_flight.ts";
import { noopObserver, type Observer } from "../../observe/events.ts";
import { isPermanentMetaError, type MetaSource, PD_ATTEMPTS, type StoreMeta } from "./meta.ts";
import { SlowScores } from "./slow_score.ts";
import { CachedStore } from "./store.ts";
import { type AvoidOptions, StoreMonitor, type StoreMonitorDeps } from "./store_monitor.ts";

export interface StoreCacheOptions {
  readonly meta: Pick<MetaSource, "store" | "stores">;
  readonly environment: Environment;
  readonly settings: StoreMonitorDeps["settings"] & {
    readonly pdTimeoutMs: number;
    readonly storesRefreshMs: number;
  };
  readonly observe: Observer;
  readonly probe: StoreMonitorDeps["probe"];
  /** Requests a store's slow score. */
  readonly loadScore?: ((store: CachedStore, deadline: Deadline) => Promise<number>) | undefined;
  /** Closes the connections to an address that no longer belongs to a store. */
  readonly closeAddress: (address: string) => void;
}

/** The store list, shared between clients. Unset until one of them loads it. */
export interface SharedStores {
  stores?: readonly StoreMeta[];
}

/** Caches the stores, which are resolved on first use and refreshed periodically. */
export class StoreCache {
  readonly monitor: StoreMonitor;
  readonly #options: StoreCacheOptions;
  readonly #stores = new Map<bigint, CachedStore>();
  readonly #resolveFlights = new SingleFlight<bigint, CachedStore>();
  readonly #listFlights = new SingleFlight<"stores", void>();
  readonly #background: Background;
  #refreshTimer: Timer | undefined;
  #shared: SharedStores | undefined;

  constructor(options: StoreCacheOptions) {
    this.#options = options;
    this.#background = new Background((name, cause) => {
      options.observe({ type: "warning", message: `Cannot ${name}`, cause });
    });
    this.monitor = new StoreMonitor({
      clock: options.environment.clock,
      background: this.#background,
      observe: options.observe,
      settings: options.settings,
      probe: options.probe,
      invalidate: (store, avoidOptions) => this.invalidate(store, avoidOptions),
      reload: (store, signal) => this.#loadStore(store.id, this.#deadline(signal)),
    });
  }

  get size(): number {
    return this.#stores.size;
  }

  /** Returns the store if it is resolved or a tombstone. */
  peek(storeId: bigint): CachedStore | undefined {
    const store = this.#stores.get(storeId);
    return store === undefined || store.state === "unresolved" ? undefined : store;
  }

  /** Returns all resolved stores and tombstones. */
  all(): CachedStore[] {
    return [...this.#stores.values()].filter((store) => store.state !== "unresolved");
  }

  /**
   * Resolves a store, retrying until the operation's deadline. A removed store is returned as a tombstone.
   */
  async get(storeId: bigint, operation: Operation): Promise<CachedStore> {
    for (;;) {
      try {
        return this.peek(storeId) ?? await this.resolve(storeId, operation.deadline);
      } catch (error) {
        if (operation.deadline.isExpired() || isPermanentMetaError(error)) throw error;
        await operation.backoffs.wait("pdRPC", error, { storeId });
      }
    }
  }

  /** Like {@linkcode StoreCache.get}, without retries. */
  async resolve(storeId: bigint, deadline: Deadline): Promise<CachedStore> {
    const cached = this.peek(storeId);
    if (cached !== undefined) return cached;
    return await this.#loadStore(storeId, deadline);
  }

  /** Resolves several stores, with a single GetAllStores if there are many. */
  async resolveMany(storeIds: Iterable<bigint>, deadline: Deadline): Promise<void> {
    const isUnknown = (id: bigint): boolean => this.peek(id) === undefined;
    let ids = [...storeIds].filter(isUnknown);
    const exceedsThreshold = ids.length > GET_ALL_STORES_THRESHOLD;
    if (exceedsThreshold || this.#listFlights.size > 0) {
      await this.#list(deadline).catch((error) => {
        // A small number of stores can still be resolved individually.
        if (exceedsThreshold) throw error;
      });
      // GetAllStores omits tombstones.
      ids = ids.filter(isUnknown);
    }
    await Promise.all(ids.map((id) => this.resolve(id, deadline)));
  }

  /**
   * Starts loading all stores, so that the first region lookup needs no extra round trip to resolve its
   * stores.
   */
  prefetch(shared?: SharedStores): void {
    this.#shared = shared;
    // Use the shared list only if the cache is empty, because it may be older than metadata already loaded.
    if (shared?.stores !== undefined && this.#stores.size === 0) return this.#applyAll(shared.stores);
    // Ignore the error: if it persists, the next lookup reports it.
    this.#background.start(
      "list the stores",
      (signal) => this.#list(this.#deadline(signal), shared).catch(() => {}),
    );
  }

  /** Reloads a store in the background, after a response suggested that its metadata changed. */
  markNeedsCheck(store: CachedStore): void {
    if (!store.transition("needs-check")) return;
    delete this.#shared?.stores;
    const reload = async (signal: AbortSignal): Promise<void> => {
      await this.#loadStore(store.id, this.#deadline(signal));
    };
    // Run outside the async context of the operation that triggered the reload.
    runDetached(() => this.#background.start(`look up store ${store.id} again`, reload));
  }

  /**
   * Reloads a store after another server responded at its address, and returns whether the address changed.
   */
  async hasMoved(store: CachedStore, deadline: Deadline): Promise<boolean> {
    const { address } = store;
    try {
      await this.#loadStore(store.id, deadline);
    } catch (error) {
      if (deadline.isAborted) throw error;
      // PD is unavailable, so no new address is known.
      return false;
    }
    return store.address !== address || !store.hasAddress;
  }

  /** Increments a store's epoch, so that its regions skip it and are reloaded, and reloads its address. */
  invalidate(store: CachedStore, { keepsEpoch = false }: AvoidOptions = {}): void {
    if (!keepsEpoch) store.epoch++;
    this.markSlow(store);
    this.markNeedsCheck(store);
  }

  /** Returns whether reads should avoid the store. Periodically refreshes a slow store's score. */
  isSlow(store: CachedStore): boolean {
    const { scores } = store;
    if (scores === undefined) return false;
    const now = this.#now();
    if (!scores.isSlow(now)) return false;
    const { loadScore } = this.#options;
    if (loadScore !== undefined && store.liveness === "reachable" && scores.shouldPoll(now)) {
      this.#background.start(`load the slow score of store ${store.id}`, async (signal) => {
        scores.report(await loadScore(store, this.#deadline(signal)), this.#now());
        this.#emitScores(store, scores);
      });
    }
    return true;
  }

  /** Records a store's self-reported slow score, from 1 to 100. */
  onSlowScore(storeId: bigint, score: number): void {
    const store = this.#stores.get(storeId);
    // Keep no state for healthy stores.
    if (store === undefined || (score <= 1 && store.scores === undefined)) return;
    const scores = this.#getOrCreateScores(store);
    scores.report(score, this.#now());
    this.#emitScores(store, scores);
  }

  /** Records a read's latency for the store's slow score. */
  recordRead(store: CachedStore, durationMs: number): void {
    const scores = this.#getOrCreateScores(store);
    scores.record(durationMs, this.#now());
    this.#emitScores(store, scores);
  }

  /** Makes replica reads avoid the store until its score decays. */
  markSlow(store: CachedStore): void {
    const scores = this.#getOrCreateScores(store);
    scores.markSlow(this.#now());
    this.#emitScores(store, scores);
  }

  /** Stops all background tasks. Idempotent. */
  async close(): Promise<void> {
    this.#background.abort();
    this.#refreshTimer?.cancel();
    this.monitor.close();
    await this.#background.close(Deadline.after(this.#options.environment.clock, 0));
  }

  #emitScores({ id: storeId, address }: CachedStore, scores: SlowScores): void {
    const { observe } = this.#options;
    if (observe === noopObserver) return;
    const changes = scores.changes(this.#now());
    if (changes !== undefined) observe({ type: "store-slowness", storeId, address, ...changes });
  }

  #getOrCreateScores(store: CachedStore): SlowScores {
    return store.scores ??= new SlowScores(this.#now());
  }

  #now(): number {
    return this.#options.environment.clock.now();
  }

  #list(deadline: Deadline, shared?: SharedStores): Promise<void> {
    const run = async (signal: AbortSignal): Promise<void> => void await this.#loadAllStores(signal, shared);
    return this.#listFlights.run("stores", { deadline, action: "look up the stores", run });
  }

  async #loadStore(storeId: bigint, deadline: Deadline): Promise<CachedStore> {
    return await this.#resolveFlights.run(storeId, {
      deadline,
      action: `look up store ${storeId}`,
      run: async (signal) => {
        const meta = await this.#options.meta.store(storeId, { deadline: this.#deadline(signal) });
        return this.#apply(storeId, meta);
      },
    });
  }

  #apply(storeId: bigint, meta: StoreMeta | undefined): CachedStore {
    const { observe, closeAddress } = this.#options;
    const store = this.#stores.get(storeId) ?? new CachedStore(storeId);
    this.#stores.set(storeId, store);
    if (this.#refreshTimer === undefined) this.#scheduleRefresh();
    const oldAddress = store.address;
    if (meta === undefined || meta.state === "tombstone") {
      if (store.transition("tombstone")) {
        store.epoch++;
        this.monitor.unwatch(store);
        observe({ type: "store", storeId, state: "removed", address: oldAddress });
        if (oldAddress !== "") closeAddress(oldAddress);
      }
      return store;
    }
    // The store is still joining; the next lookup retries.
    if (meta.address === "") return store;
    // Keep the epoch, so that cached regions simply use the new address. Close the old connections now
    // instead of waiting for StoreNotMatch.
    if (store.update(meta)) {
      observe({ type: "store", storeId, state: "moved", address: meta.address, previousAddress: oldAddress });
      closeAddress(oldAddress);
      this.monitor.onMoved(store);
    }
    store.transition("resolved");
    return store;
  }

  #scheduleRefresh(): void {
    const { settings, environment, observe } = this.#options;
    const periodMs = settings.storesRefreshMs / 4;
    if (periodMs === 0 || periodMs === Infinity || this.#background.isClosed) return;
    this.#refreshTimer = environment.clock.timer(periodMs, () => {
      this.#background.start("refresh the stores", async (signal) => {
        try {
          await this.#refresh(signal);
        } catch (cause) {
          if (!signal.aborted) {
            observe({ type: "warning", message: "Failed to refresh the store list", cause });
          }
        }
        this.#scheduleRefresh();
      });
    }, { background: true });
  }

  /** Loads all stores except tombstones, and returns their IDs. */
  async #loadAllStores(signal: AbortSignal, shared: SharedStores = {}): Promise<ReadonlySet<bigint>> {
    const metas = shared.stores = await this.#options.meta.stores({ deadline: this.#deadline(signal) });
    this.#applyAll(metas);
    return new Set(metas.map(({ id }) => id));
  }

  #applyAll(metas: readonly StoreMeta[]): void {
    for (const meta of metas) {
      if (meta.address !== "" || meta.state === "tombstone") this.#apply(meta.id, meta);
    }
  }

  // Uses one GetAllStores, then GetStore for each cached store that it omits.
  async #refresh(signal: AbortSignal): Promise<void> {
    const listedIds = await this.#loadAllStores(signal);
    for (const store of this.all()) {
      if (!listedIds.has(store.id) && store.state !== "tombstone") {
        await this.#loadStore(store.id, this.#deadline(signal));
      }
    }
  }

  #deadline(signal: AbortSignal): Deadline {
    const { environment, settings } = this.#options;
    return Deadline.after(environment.clock, PD_ATTEMPTS * settings.pdTimeoutMs, signal);
  }
}

// Above this many unknown stores, one GetAllStores replaces individual GetStore calls. client-go always uses
// GetStore.
const GET_ALL_STORES_THRESHOLD = 8;
