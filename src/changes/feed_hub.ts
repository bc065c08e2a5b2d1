// SPDX-License-Identifier: Apache-2.0

import { type Permit, Semaphore } from "../async/sync/semaphore.ts";
import { SingleFlight } from "../async/sync/single_flight.ts";
import type { Deadline } from "../async/time/deadline.ts";
import type { Region } from "../region/cache/region.ts";
import { defaultMemoryLimit } from "../async/runtime.ts";
import { AlignedTimers } from "./aligned_timers.ts";
import { BufferBudget } from "./buffer_budget.ts";
import { CommitIndex } from "./commit_index.ts";
import type { FeedDependencies } from "./feed_dependencies.ts";
import { RegionFeed, type RegionSubscription, type Subscriber } from "./region_feed.ts";
import type { MemoryQuota } from "./row_matcher.ts";

/**
 * Why a watch or live query reads a snapshot: for its first result (`initial`), after a new commit (`commit`), or
 * after a gap or a failed read (`poll`).
 */
export type SnapshotReason = "initial" | "commit" | "poll";

/**
 * State shared by all feeds of one client and data mode, so that cluster load does not grow with the number
 * of feeds.
 */
export class FeedHub {
  readonly timers: AlignedTimers;
  readonly commits: CommitIndex;
  readonly bufferBudget: BufferBudget = new BufferBudget();
  /** Each reason has a separate limit, so that polls of a stalled region do not delay other reads. */
  readonly #readSemaphores: Readonly<Record<SnapshotReason, Semaphore>> = {
    initial: new Semaphore(MAX_READS),
    commit: new Semaphore(MAX_READS),
    poll: new Semaphore(MAX_READS),
  };
  readonly #deps: FeedDependencies;
  readonly #regions = new Map<string, RegionFeed>();
  readonly #lockScans = new Semaphore(MAX_LOCK_SCANS);
  readonly #memoryQuota: MemoryQuota = { freeBytes: MATCHER_QUOTA_BYTES };
  readonly #apiChecks = new SingleFlight<bigint, void>();
  /** The time of the last warning per topic, oldest first. */
  readonly #warnedAt = new Map<string, number>();
  #isApiChecked: boolean;

  constructor(deps: FeedDependencies) {
    this.#deps = deps;
    this.timers = new AlignedTimers(deps.session.settings.environment);
    this.commits = new CommitIndex(deps.keys);
    this.#isApiChecked = deps.keys.mode === "raw";
  }

  subscribe(region: Region, subscriber: Subscriber): RegionSubscription {
    const id = `${region.id}/${region.version}/${region.leader.store.address}`;
    const feed = this.#regions.get(id) ?? new RegionFeed(this.#deps, {
      region,
      timers: this.timers,
      commits: this.commits,
      lockScans: this.#lockScans,
      memoryQuota: this.#memoryQuota,
      onEnd: () => this.#regions.delete(id),
    });
    this.#regions.set(id, feed);
    return feed.subscribe(subscriber);
  }

  /** Limits the concurrent snapshot reads of watches and live queries, and the rate of their polls. */
  async acquireReadPermit(reason: SnapshotReason, deadline: Deadline): Promise<Permit> {
    const permit = await this.#readSemaphores[reason].acquire(deadline, "read the watched keys");
    if (reason !== "poll") return permit;
    const { clock } = this.#deps.session.settings.environment;
    const freeAt = clock.now() + 1_000 * MAX_READS / MAX_POLLS_PER_SECOND;
    const release = (): void =>
      void clock.timer(Math.max(0, freeAt - clock.now()), () => permit.release(), { background: true });
    return { release, [Symbol.dispose]: release };
  }

  /**
   * Verifies the API version with a Get, which TiKV rejects on a mismatch. A CDC registration carries no API
   * version, so a mismatch would silently return the wrong keys, and can crash a V1 store that has raw data.
   */
  async assertApiVersion(
    region: Region,
    { start, ts }: { readonly start: Uint8Array; readonly ts: bigint },
    signal: AbortSignal,
  ): Promise<void> {
    if (this.#isApiChecked) return;
    await this.#apiChecks.run(region.id, {
      deadline: this.#deps.createOperation(signal).deadline,
      action: "check the API version",
      run: async (flightSignal) => {
        const key = start.length === 0 ? FIRST_KEY : start;
        await this.#deps.probeKey(this.#deps, { key, version: ts }, this.#deps.createOperation(flightSignal));
        this.#isApiChecked = true;
      },
    });
  }

  /** Emits a warning, unless one with the same topic was emitted in the last minute. */
  warn(topic: string, message: string, cause?: unknown): void {
    const { environment, observe } = this.#deps.session.settings;
    const now = environment.clock.now();
    for (const [oldTopic, warnedAt] of this.#warnedAt) {
      if (now - warnedAt < WARNING_INTERVAL_MS) break;
      this.#warnedAt.delete(oldTopic);
    }
    if (this.#warnedAt.has(topic)) return;
    this.#warnedAt.set(topic, now);
    observe({ type: "warning", message, cause });
  }
}

export function getOrCreateHub(deps: FeedDependencies): FeedHub {
  const hub = HUBS.get(deps.regions) ?? new FeedHub(deps);
  HUBS.set(deps.regions, hub);
  return hub;
}

/** Keyed by region cache, since there is one per client and data mode. */
const HUBS = new WeakMap<FeedDependencies["regions"], FeedHub>();
const FIRST_KEY = new Uint8Array(1);
const MAX_READS = 128;
const MAX_POLLS_PER_SECOND = 500;
const MAX_LOCK_SCANS = 8;
/**
 * The memory quota for uncommitted prewrites. A transaction that exceeds it is rescanned after its commit.
 */
const MATCHER_QUOTA_BYTES = defaultMemoryLimit({ standardMib: 32, workersMib: 8 });
const WARNING_INTERVAL_MS = 60_000;
