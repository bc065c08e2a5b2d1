// SPDX-License-Identifier: Apache-2.0
// Timestamp selection for stale reads: fixed staleness (`staleMs`) and bounded staleness (`maxStaleMs`).

import type { Background } from "../../async/operation/background.ts";
import { waitForMost } from "../../async/sync/quorum.ts";
import type { Environment } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { Operation } from "../../async/operation/operation.ts";
import type { Observer } from "../../observe/events.ts";
import { physicalMsOf, type Timestamp, timestampOf } from "../../types.ts";
import type { LockClock } from "../locks/lock_clock.ts";
import { FIRST_RESERVED_TS } from "../../config/checks.ts";

export interface StaleTsProviderOptions {
  readonly clock: Pick<LockClock, "timestamp" | "last">;
  readonly safeTs: Pick<SafeTsCache, "minimum">;
  readonly background: Pick<Background, "start">;
  readonly environment: Environment;
  readonly observe: Observer;
}

/**
 * Derives stale read timestamps from the last TSO timestamp plus the elapsed local time, without a round
 * trip. The result is capped at the last TSO timestamp, so clock drift cannot produce a future timestamp.
 */
export class StaleTsProvider {
  readonly #options: StaleTsProviderOptions;
  #isPrefetching = false;

  constructor(options: StaleTsProviderOptions) {
    this.#options = options;
  }

  /** Returns the timestamp of `ms` ago. Waits for PD only if the last TSO response is older than that. */
  async tsAgo(ms: number, operation: Operation): Promise<Timestamp> {
    const { clock } = this.#options;
    const ageMs = this.#ageMs();
    if (ageMs > ms) await clock.timestamp(operation);
    else if (ageMs > ms / 2) this.#prefetch();
    const { last } = clock;
    if (last === undefined) throw new RangeError("Cluster time is unknown: no timestamp has been received");
    const physicalMs = physicalMsOf(last.ts) + Math.floor(Math.max(0, this.#ageMs())) - ms;
    if (physicalMs <= 0) {
      throw new RangeError(`Cannot read ${ms} ms in the past: that is before the cluster's first timestamp`);
    }
    const staleTs = timestampOf(BigInt(physicalMs), 0n);
    return staleTs < last.ts ? staleTs : last.ts;
  }

  /** Returns the safe timestamp of the stores that match `labels`, but at most `maxMs` in the past. */
  async boundedTs(
    maxMs: number,
    labels: ReadonlyMap<string, string>,
    operation: Operation,
  ): Promise<Timestamp> {
    const { clock, safeTs } = this.#options;
    const oldestAllowedTs = await this.tsAgo(maxMs, operation);
    const minSafeTs = await safeTs.minimum(labels, operation);
    const { last } = clock;
    // A safe timestamp should never exceed the TSO. Cap it at the last timestamp from PD in case a store
    // reports a bad value.
    const readableTs = last !== undefined && minSafeTs > last.ts ? last.ts : minSafeTs;
    return readableTs > oldestAllowedTs ? readableTs as Timestamp : oldestAllowedTs;
  }

  #ageMs(): number {
    const { clock, environment } = this.#options;
    return clock.last === undefined ? Infinity : environment.clock.now() - clock.last.at;
  }

  #prefetch(): void {
    if (this.#isPrefetching) return;
    const { clock, background, environment, observe } = this.#options;
    this.#isPrefetching = background.start(PREFETCH_TASK, async (signal) => {
      const deadline = Deadline.after(environment.clock, PREFETCH_TIMEOUT_MS, signal);
      try {
        await clock.timestamp(new Operation(PREFETCH_TASK, { deadline, environment, observer: observe }));
      } catch (error) {
        if (signal.aborted) return;
        const message = "Failed to prefetch a timestamp; the next stale read may wait for one";
        observe({ type: "warning", message, cause: error });
      } finally {
        this.#isPrefetching = false;
      }
    });
  }
}

export interface SafeTsStore {
  readonly id: bigint;
  readonly address: string;
  readonly labels: ReadonlyMap<string, string>;
}

export interface SafeTsOptions {
  /** Lists the stores that are up. */
  readonly stores: (operation: Operation) => Promise<readonly SafeTsStore[]>;
  /** Fetches a store's safe timestamp; 0 if it has no replicas. */
  readonly load: (store: SafeTsStore, operation: Operation) => Promise<bigint>;
  readonly background: Pick<Background, "start">;
  readonly environment: Environment;
  readonly observe: Observer;
}

interface SafeTsSample {
  readonly labels: ReadonlyMap<string, string>;
  readonly ts: bigint;
}

/**
 * Caches each store's safe timestamp, up to which its replicas can serve stale reads. Refreshed on demand, at
 * most every two seconds.
 */
export class SafeTsCache {
  readonly #options: SafeTsOptions;
  readonly #latestByStore = new Map<bigint, bigint>();
  /** The stores that responded to the last refresh. */
  #samples: readonly SafeTsSample[] = [];
  #refreshedAt = -Infinity;
  #refreshPromise: Promise<void> | undefined;

  constructor(options: SafeTsOptions) {
    this.#options = options;
  }

  /**
   * Returns the minimum safe timestamp of the stores that match all labels, or of all stores if none matches;
   * 0 if unknown. Unresponsive stores are excluded, since reads go to other replicas.
   */
  async minimum(labels: ReadonlyMap<string, string>, operation: Operation): Promise<bigint> {
    const ageMs = this.#options.environment.clock.now() - this.#refreshedAt;
    if (ageMs >= REFRESH_MS) {
      const refreshPromise = this.#refresh();
      // An old safe timestamp is still correct, but makes the read needlessly stale.
      if (ageMs >= MAX_AGE_MS) {
        await operation.deadline.race(refreshPromise, "get safe timestamps from the stores");
      }
    }
    const matching = this.#samples.filter((sample) => matchesLabels(sample.labels, labels));
    const timestamps = (matching.length > 0 ? matching : this.#samples).map(({ ts }) => ts);
    return timestamps.reduce((min, ts) => min === 0n || ts < min ? ts : min, 0n);
  }

  // Resolves when most stores have responded. Never rejects: a failure keeps the cached values.
  #refresh(): Promise<void> {
    if (this.#refreshPromise !== undefined) return this.#refreshPromise;
    const { background, environment, observe } = this.#options;
    const refreshPromise = new Promise<void>((resolve) => {
      const isStarted = background.start(SAFE_TS_TASK, async (signal) => {
        const deadline = Deadline.after(environment.clock, REFRESH_TIMEOUT_MS, signal);
        try {
          await this.#fetchSafeTs(
            new Operation(SAFE_TS_TASK, { deadline, environment, observer: observe }),
            resolve,
          );
        } catch (error) {
          if (signal.aborted) return;
          const message = "Failed to get safe timestamps from the stores; using cached values";
          observe({ type: "warning", message, cause: error });
        } finally {
          this.#refreshPromise = undefined;
          resolve();
        }
      });
      if (!isStarted) resolve();
    });
    // The task cannot finish synchronously, so its `finally` runs after this assignment.
    this.#refreshPromise = refreshPromise;
    return refreshPromise;
  }

  async #fetchSafeTs(operation: Operation, onUsable: () => void): Promise<void> {
    const { stores, load, environment } = this.#options;
    const startedAt = environment.clock.now();
    const targets = await stores(operation);
    const samples: SafeTsSample[] = [];
    const loads = targets.map(async (store): Promise<boolean> => {
      try {
        const ts = await load(store, operation.fork());
        this.#emit(store, ts);
        // 0 means that no replica has a safe timestamp. A reserved timestamp is invalid.
        if (ts > 0n && ts < FIRST_RESERVED_TS) {
          samples.push({ labels: store.labels, ts: this.#raise(store.id, ts) });
        }
        return true;
      } catch (error) {
        if (operation.deadline.isAborted) throw error;
        this.#options.observe({
          type: "safe-ts",
          storeId: store.id,
          address: store.address,
          result: "failed",
        });
        return false;
      }
    });
    await waitForMost(loads, { clock: environment.clock, graceMs: STRAGGLER_GRACE_MS });
    // A store that responds later still adds its sample.
    this.#samples = samples;
    this.#refreshedAt = startedAt;
    onUsable();
    await Promise.all(loads);
  }

  #emit({ id: storeId, address }: SafeTsStore, ts: bigint): void {
    const { environment: { clock }, observe } = this.#options;
    if (ts === 0n || ts >= FIRST_RESERVED_TS) {
      return observe({ type: "safe-ts", storeId, address, result: "none" });
    }
    const result = ts > (this.#latestByStore.get(storeId) ?? 0n) ? "newer" : "same";
    const lagMs = Math.max(0, clock.wallNow() - physicalMsOf(ts as Timestamp));
    observe({ type: "safe-ts", storeId, address, result, lagMs });
  }

  // Keep it monotonic: responses may arrive out of order.
  #raise(storeId: bigint, ts: bigint): bigint {
    const previous = this.#latestByStore.get(storeId) ?? 0n;
    const maxTs = ts > previous ? ts : previous;
    this.#latestByStore.set(storeId, maxTs);
    return maxTs;
  }
}

function matchesLabels(labels: ReadonlyMap<string, string>, matching: ReadonlyMap<string, string>): boolean {
  for (const [key, value] of matching) if (labels.get(key) !== value) return false;
  return true;
}

const SAFE_TS_TASK = "txn.safeTs";
// client-go's `safeTSUpdateInterval`; client-go also polls while idle.
const REFRESH_MS = 2_000;
const MAX_AGE_MS = 10_000;
/** The timeout of a refresh. Stores that miss it are excluded. */
const REFRESH_TIMEOUT_MS = 2_000;
const STRAGGLER_GRACE_MS = 20;

const PREFETCH_TASK = "txn.staleTime";
const PREFETCH_TIMEOUT_MS = 10_000;
