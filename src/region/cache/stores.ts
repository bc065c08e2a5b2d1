// SPDX-License-Identifier: Apache-2.0

import { Background } from "../../async/operation/background.ts";
import type { Environment, Timer } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { runDetached } from "../../async/context.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { SingleFlight } from "../../async/sync/single_flight.ts";
import { noopObserver, type Observer } from "../../observe/events.ts";
import type { Liveness } from "../../rpc/store/probe.ts";
import { isPermanentMetaError, type MetaSource, PD_ATTEMPTS, type StoreMeta } from "./meta.ts";
import { SlowScores } from "./slow_score.ts";
import { CachedStore } from "./store.ts";

export interface StoreCacheOptions {
  readonly meta: Pick<MetaSource, "store" | "stores">;
  readonly environment: Environment;
  readonly settings: {
    readonly pdTimeoutMs: number;
    /** With 0, a send failure marks the store unreachable without a probe. */
    readonly storeLivenessTimeoutMs: number;
    readonly storesRefreshMs: number;
  };
  readonly observe: Observer;
  /** Checks the liveness of the server at an address. */
  readonly probe: (address: string, deadline: Deadline, timeoutMs: number) => Promise<Liveness>;
  /** Requests a store's slow score. */
  readonly loadScore?: ((store: CachedStore, deadline: Deadline) => Promise<number>) | undefined;
  /** Closes the connections to an address that no longer belongs to a store. */
  readonly closeAddress: (address: string) => void;
}

/** A request that has timed out or was aborted. */
export interface MissingResponse {
  readonly sentAt: number;
  /** The timeout of an attempt. */
  readonly timeoutMs: number;
  /** See {@linkcode StoreCache.onSendFailure}. */
  readonly keepsEpoch: boolean;
}

/** The store list, shared between clients. Unset until one of them loads it. */
export interface SharedStores {
  stores?: readonly StoreMeta[];
}

/**
 * Caches store addresses and liveness. Stores are resolved on first use and refreshed periodically. An
 * unreachable store is health-checked until it recovers.
 */
export class StoreCache {
  readonly #options: StoreCacheOptions;
  readonly #stores = new Map<bigint, CachedStore>();
  readonly #resolveFlights = new SingleFlight<bigint, CachedStore>();
  readonly #listFlights = new SingleFlight<"stores", void>();
  readonly #probeFlights = new SingleFlight<CachedStore, Liveness>();
  readonly #healthChecks = new Map<CachedStore, () => void>();
  /** The stores that `onNoResponse()` is checking. */
  readonly #suspects = new Set<CachedStore>();
  readonly #background: Background;
  #refreshTimer: Timer | undefined;
  #shared: SharedStores | undefined;

  constructor(options: StoreCacheOptions) {
    this.#options = options;
    this.#background = new Background((name, cause) => {
      options.observe({ type: "warning", message: `Cannot ${name}`, cause });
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

  /**
   * Probes a store after a send failure. If it is unreachable, increments its epoch (unless `keepsEpoch`) so
   * that regions skip it, reloads its address and starts health checks.
   */
  async onSendFailure(
    store: CachedStore,
    deadline: Deadline,
    { keepsEpoch = false }: { readonly keepsEpoch?: boolean } = {},
  ): Promise<Liveness> {
    if (store.liveness !== "reachable") return store.liveness;
    const liveness = await this.#probeFlights.run(store, {
      deadline,
      action: `check the liveness of store ${store.id}`,
      run: (signal) => this.#probe(store, signal),
    });
    if (liveness !== "reachable" && store.liveness === "reachable") {
      this.#markUnreachable(store, liveness, keepsEpoch);
    }
    return store.liveness;
  }

  /** Checks a store in the background once it has stopped responding, because its callers may have no time for that. */
  onNoResponse(store: CachedStore, request: MissingResponse): void {
    const { storeLivenessTimeoutMs } = this.#options.settings;
    if (storeLivenessTimeoutMs === 0 || store.liveness !== "reachable" || this.#suspects.has(store)) return;
    if (store.unresponsive.extend(request.sentAt, this.#now()) < storeLivenessTimeoutMs) return;
    this.#suspects.add(store);
    const check = async (signal: AbortSignal): Promise<void> => {
      await this.#checkSuspect(store, request, signal);
      this.#suspects.delete(store);
      store.unresponsive.end(this.#now());
    };
    runDetached(() => this.#background.start(`check the liveness of store ${store.id}`, check));
  }

  /** Increments a store's epoch without a probe, so that its regions are reloaded. */
  invalidate(store: CachedStore): void {
    store.epoch++;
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
    for (const stop of this.#healthChecks.values()) stop();
    this.#healthChecks.clear();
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
        this.#stopHealthCheck(store);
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
      if (this.#healthChecks.has(store)) this.#startHealthCheck(store, 0);
    }
    store.transition("resolved");
    return store;
  }

  async #probe(
    store: CachedStore,
    signal: AbortSignal,
    timeoutMs: number = this.#options.settings.storeLivenessTimeoutMs,
  ): Promise<Liveness> {
    const { environment, probe } = this.#options;
    if (!store.hasAddress) return "unknown";
    if (timeoutMs === 0) return "unreachable";
    const deadline = Deadline.after(environment.clock, timeoutMs, signal);
    const { id: storeId, address } = store;
    let isReachable = false;
    try {
      const liveness = await probe(address, deadline, timeoutMs);
      isReachable = liveness === "reachable";
      return liveness;
    } catch (error) {
      if (signal.aborted) throw error;
      // Any error that fails the probe would also fail requests.
      return "unreachable";
    } finally {
      const durationMs = deadline.elapsedMs();
      this.#options.observe({ type: "probe", storeId, address, durationMs, isReachable });
    }
  }

  /**
   * Waits for a whole attempt and then probes, as a call with enough time would. Short timeouts, or a blocked event loop,
   * therefore cannot make a slow store unreachable.
   */
  async #checkSuspect(
    store: CachedStore,
    { timeoutMs, keepsEpoch }: MissingResponse,
    signal: AbortSignal,
  ): Promise<void> {
    const { address } = store;
    const isSuspect = (): boolean =>
      store.unresponsive.isOngoing && store.hasAddress && store.address === address;
    const deadline = Deadline.never(this.#options.environment.clock).withSignal(signal);
    if (await this.#probe(store, signal, timeoutMs) === "reachable") return;
    await deadline.sleep(Math.max(0, timeoutMs - deadline.elapsedMs()), "wait for a response");
    if (!isSuspect()) return;
    const liveness = await this.#probe(store, signal);
    if (liveness !== "reachable" && isSuspect()) this.#markUnreachable(store, liveness, keepsEpoch);
  }

  #markUnreachable(store: CachedStore, liveness: Liveness, keepsEpoch: boolean): void {
    store.liveness = liveness;
    store.unresponsive.end(this.#now());
    this.markSlow(store);
    this.#options.observe({
      type: "store",
      storeId: store.id,
      state: "unreachable",
      address: store.address,
    });
    if (!keepsEpoch) store.epoch++;
    this.markNeedsCheck(store);
    this.#startHealthCheck(store, HEALTH_CHECK_INTERVAL_MS);
  }

  // Probes the store after `delayMs`, and repeats until it is reachable or removed.
  #startHealthCheck(store: CachedStore, delayMs: number, rounds = 1): void {
    this.#stopHealthCheck(store);
    if (this.#background.isClosed) return;
    const timer = this.#options.environment.clock.timer(delayMs, () => {
      this.#healthChecks.set(store, () => {});
      this.#background.start(`watch store ${store.id}`, async (signal) => {
        const address = store.address;
        const liveness = await this.#probe(store, signal);
        if (store.state === "tombstone") return;
        // The store moved during the probe, so the result is obsolete.
        if (address !== store.address) return this.#startHealthCheck(store, 0);
        store.liveness = liveness;
        if (liveness === "reachable") {
          this.#stopHealthCheck(store);
          this.#options.observe({ type: "store", storeId: store.id, state: "reachable", address });
          return;
        }
        this.#startHealthCheck(store, HEALTH_CHECK_INTERVAL_MS, rounds + 1);
        if (rounds === 1 || rounds % RE_RESOLVE_ROUNDS === 0) {
          await this.#loadStore(store.id, this.#deadline(signal));
        }
      });
    }, { background: true });
    this.#healthChecks.set(store, () => timer.cancel());
  }

  #stopHealthCheck(store: CachedStore): void {
    this.#healthChecks.get(store)?.();
    this.#healthChecks.delete(store);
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

// client-go's `startHealthCheckLoop` also probes every second, but re-resolves the address only every 30 s. A
// store that restarts at a new address would stay unreachable for that long.
const HEALTH_CHECK_INTERVAL_MS = 1_000;
const RE_RESOLVE_ROUNDS = 3;
// Above this many unknown stores, one GetAllStores replaces individual GetStore calls. client-go always uses
// GetStore.
const GET_ALL_STORES_THRESHOLD = 8;
