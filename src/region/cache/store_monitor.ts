// SPDX-License-Identifier: Apache-2.0
// Decides when requests avoid a store, and when they return to it. The evidence is kept across calls, and checked in
// the background, because no single call may have enough time for that.

import { runDetached } from "../../async/context.ts";
import type { Background } from "../../async/operation/background.ts";
import { SingleFlight } from "../../async/sync/single_flight.ts";
import type { Clock, Timer } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import type { Observer } from "../../observe/events.ts";
import type { Liveness } from "../../rpc/store/probe.ts";
import type { CachedStore } from "./store.ts";

export interface StoreMonitorDeps {
  readonly clock: Clock;
  readonly background: Background;
  readonly observe: Observer;
  readonly settings: {
    readonly attemptTimeoutMs: number;
    /** With 0, a send failure marks the store unreachable without a probe. */
    readonly storeLivenessTimeoutMs: number;
  };
  /** Checks the liveness of the server at an address. */
  readonly probe: (address: string, deadline: Deadline, timeoutMs: number) => Promise<Liveness>;
  readonly invalidate: (store: CachedStore, options?: AvoidOptions) => void;
  readonly reload: (store: CachedStore, signal: AbortSignal) => Promise<unknown>;
}

export interface AvoidOptions {
  /** Keeps the store as the target of its regions, so that another store can forward to it. */
  readonly keepsEpoch?: boolean;
}

/** The health checks of an unreachable store at one address. */
interface Recovery {
  /** When the next probe may start; infinite while one is in flight. */
  nextProbeAt: number;
  probeTimer?: Timer;
  reloadTimer?: Timer;
}

export class StoreMonitor {
  readonly #deps: StoreMonitorDeps;
  readonly #probeFlights = new SingleFlight<CachedStore, Liveness>();
  readonly #recoveries = new Map<CachedStore, Recovery>();
  /** The stores that `onNoResponse()` is checking. */
  readonly #suspects = new Set<CachedStore>();
  /** The stores that `onUnserved()` is checking. */
  readonly #stalled = new Set<CachedStore>();

  constructor(deps: StoreMonitorDeps) {
    this.#deps = deps;
  }

  /** Probes a store after a send failure. If that fails, regions skip the store until it passes a health check. */
  async onSendFailure(store: CachedStore, deadline: Deadline, options: AvoidOptions = {}): Promise<Liveness> {
    if (store.liveness !== "reachable") return store.liveness;
    const startedAt = this.#deps.clock.now();
    const liveness = await this.#probeFlights.run(store, {
      deadline,
      action: `check the liveness of store ${store.id}`,
      run: (signal) => this.#probe(store, signal, this.#deps.settings.storeLivenessTimeoutMs),
    });
    if (liveness !== "reachable" && store.liveness === "reachable") {
      this.#markUnreachable(store, { liveness, startedAt }, options);
    }
    return store.liveness;
  }

  /** Records a request that has timed out or was aborted, and checks a store that has stopped responding. */
  onNoResponse(store: CachedStore, sentAt: number, options: AvoidOptions = {}): void {
    const { clock, settings: { storeLivenessTimeoutMs } } = this.#deps;
    if (storeLivenessTimeoutMs === 0 || store.liveness !== "reachable" || this.#suspects.has(store)) return;
    if (store.unresponsive.extend(sentAt, clock.now()) < storeLivenessTimeoutMs) return;
    this.#suspects.add(store);
    this.#start(`check the liveness of store ${store.id}`, async (signal) => {
      await this.#checkSuspect(store, options, signal);
      this.#suspects.delete(store);
      store.unresponsive.end(clock.now());
    });
  }

  /**
   * Records a request that a leader did not serve. A stuck store does not learn that it has lost its regions, and
   * may still pass its health check. While it serves nothing, PD is therefore asked about one of them per interval.
   * If that one has a new leader, all regions of the store ask their followers.
   */
  onUnserved(store: CachedStore, hasNewLeader: (signal: AbortSignal) => Promise<boolean>): void {
    const now = this.#deps.clock.now();
    if (store.liveness !== "reachable" || this.#stalled.has(store)) return;
    if (now - (store.stalledAt ??= now) < CHECK_INTERVAL_MS) return;
    store.stalledAt = now;
    this.#stalled.add(store);
    this.#start(`check the leaders of store ${store.id}`, async (signal) => {
      const isReplaced = await hasNewLeader(signal).finally(() => this.#stalled.delete(store));
      if (isReplaced && store.stalledAt !== undefined && store.liveness === "reachable") {
        this.#deps.invalidate(store);
      }
    });
  }

  /**
   * Records that a call needs the store. If it is unreachable, the next probe starts without a pause, and may take as
   * long as a request. A store is thus used as soon as it resumes, even if it is slow.
   */
  onNeeded(store: CachedStore): void {
    const recovery = this.#recoveries.get(store);
    if (recovery === undefined || this.#deps.clock.now() < recovery.nextProbeAt) return;
    const { attemptTimeoutMs, storeLivenessTimeoutMs } = this.#deps.settings;
    this.#checkRecovery(store, recovery, Math.max(attemptTimeoutMs, storeLivenessTimeoutMs));
  }

  onMoved(store: CachedStore): void {
    if (this.#recoveries.has(store)) this.#watch(store, { nextProbeAt: 0 }, 0);
  }

  /** Stops the health checks of a store, and ignores the result of one in flight. */
  unwatch(store: CachedStore): void {
    const recovery = this.#recoveries.get(store);
    recovery?.probeTimer?.cancel();
    recovery?.reloadTimer?.cancel();
    this.#recoveries.delete(store);
  }

  close(): void {
    for (const store of this.#recoveries.keys()) this.unwatch(store);
  }

  async #probe(store: CachedStore, signal: AbortSignal, timeoutMs: number): Promise<Liveness> {
    const { clock, probe, observe } = this.#deps;
    if (!store.hasAddress) return "unknown";
    if (timeoutMs === 0) return "unreachable";
    const deadline = Deadline.after(clock, timeoutMs, signal);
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
      observe({ type: "probe", storeId, address, durationMs: deadline.elapsedMs(), isReachable });
    }
  }

  /**
   * Waits for a whole attempt and then probes, as a call with enough time would. Short timeouts, or a blocked event loop,
   * therefore cannot make a slow store unreachable.
   */
  async #checkSuspect(store: CachedStore, options: AvoidOptions, signal: AbortSignal): Promise<void> {
    const { clock, settings } = this.#deps;
    const { address } = store;
    const isSuspect = (): boolean =>
      store.unresponsive.isOngoing && store.hasAddress && store.address === address;
    const deadline = Deadline.never(clock).withSignal(signal);
    if (await this.#probe(store, signal, settings.attemptTimeoutMs) === "reachable") return;
    await deadline.sleep(
      Math.max(0, settings.attemptTimeoutMs - deadline.elapsedMs()),
      "wait for a response",
    );
    if (!isSuspect()) return;
    const startedAt = clock.now();
    const liveness = await this.#probe(store, signal, settings.storeLivenessTimeoutMs);
    if (liveness !== "reachable" && isSuspect()) {
      this.#markUnreachable(store, { liveness, startedAt }, options);
    }
  }

  #markUnreachable(
    store: CachedStore,
    probe: { readonly liveness: Liveness; readonly startedAt: number },
    options: AvoidOptions,
  ): void {
    const { clock, observe, invalidate } = this.#deps;
    store.liveness = probe.liveness;
    store.unresponsive.end(clock.now());
    invalidate(store, options);
    observe({ type: "store", storeId: store.id, state: "unreachable", address: store.address });
    this.#watch(store, { nextProbeAt: probe.startedAt + CHECK_INTERVAL_MS }, CHECK_INTERVAL_MS);
  }

  #watch(store: CachedStore, recovery: Recovery, delayMs: number): void {
    this.unwatch(store);
    if (this.#deps.background.isClosed || store.state === "tombstone") return;
    this.#recoveries.set(store, recovery);
    this.#scheduleProbe(store, recovery, delayMs);
    this.#scheduleReload(store, recovery, CHECK_INTERVAL_MS);
  }

  /** The probes that no call needs are short, and have pauses between them. */
  #scheduleProbe(store: CachedStore, recovery: Recovery, delayMs: number): void {
    const { clock, settings } = this.#deps;
    const timeoutMs = settings.storeLivenessTimeoutMs;
    recovery.probeTimer = clock.timer(
      delayMs,
      () => this.#checkRecovery(store, recovery, timeoutMs),
      BACKGROUND,
    );
  }

  #checkRecovery(store: CachedStore, recovery: Recovery, timeoutMs: number): void {
    const { clock, observe } = this.#deps;
    const startedAt = clock.now();
    recovery.probeTimer?.cancel();
    recovery.nextProbeAt = Infinity;
    this.#start(`watch store ${store.id}`, async (signal) => {
      const liveness = await this.#probe(store, signal, timeoutMs);
      if (this.#recoveries.get(store) !== recovery) return;
      store.liveness = liveness;
      recovery.nextProbeAt = startedAt + CHECK_INTERVAL_MS;
      if (liveness !== "reachable") return this.#scheduleProbe(store, recovery, CHECK_INTERVAL_MS);
      this.unwatch(store);
      observe({ type: "store", storeId: store.id, state: "reachable", address: store.address });
    });
  }

  #scheduleReload(store: CachedStore, recovery: Recovery, delayMs: number): void {
    const { clock, reload } = this.#deps;
    recovery.reloadTimer = clock.timer(delayMs, () => {
      this.#start(`watch store ${store.id}`, async (signal) => {
        await reload(store, signal).finally(() => {
          if (this.#recoveries.get(store) === recovery) {
            this.#scheduleReload(store, recovery, Math.min(2 * delayMs, MAX_RELOAD_INTERVAL_MS));
          }
        });
      });
    }, BACKGROUND);
  }

  /** Runs a task outside the async context of the call that has caused it. */
  #start(name: string, task: (signal: AbortSignal) => Promise<void>): void {
    runDetached(() => this.#deps.background.start(name, task));
  }
}

const BACKGROUND = { background: true };
// client-go's `startHealthCheckLoop` also probes every second, but re-resolves the address only every 30 s. A
// store that restarts at a new address would stay unreachable for that long.
const CHECK_INTERVAL_MS = 1_000;
const MAX_RELOAD_INTERVAL_MS = 3_000;
