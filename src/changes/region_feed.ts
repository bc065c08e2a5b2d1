// SPDX-License-Identifier: Apache-2.0
// One live registration for a whole region, shared by all readers of a client.
//
// It must cover the whole region: since TiKV 8.3 a registration's resolved timestamp waits only for locks in its own
// range, and a flashback locks just one key per region. Subscribers get their history from a backfill: a temporary
// registration for their own range, which ends once both it and the live one have finished their scans.

import type { Timer } from "../async/time/clock.ts";
import { Deadline } from "../async/time/deadline.ts";
import type { Permit, Semaphore } from "../async/sync/semaphore.ts";
import { compareBytes } from "../bytes/compare.ts";
import { compareEnds, covers, type KeyRange } from "../bytes/key_range.ts";
import type { Region } from "../region/cache/region.ts";
import type { CachedStore } from "../region/cache/store.ts";
import { MAX_TS, timestampOf } from "../types.ts";
import type { AlignedTimers } from "./aligned_timers.ts";
import type { CommitIndex } from "./commit_index.ts";
import { classifyFeedError, classifyStatus, type FeedFailure, messageOf } from "./feed_error.ts";
import type { FeedDependencies } from "./feed_dependencies.ts";
import { RangeIndex } from "./range_index.ts";
import { type MemoryQuota, type RowChange, RowMatcher } from "./row_matcher.ts";

/**
 * A subscriber to a subrange of a region. No callback runs during `subscribe()`, or after `onFailure` or
 * `cancel()`.
 */
export interface Subscriber {
  readonly range: KeyRange;
  /** The subscriber receives every change committed after this timestamp, possibly more than once. */
  readonly checkpointTs: bigint;
  /**
   * The CDC request ID. A store batches the resolved timestamps of all regions registered under the same ID.
   */
  readonly requestId: bigint;
  /** A multiplier of the timeouts for an unresponsive store. */
  readonly timeoutScale: number;
  /** Undefined if the subscriber gets its rows from the `CommitIndex`. */
  readonly onChanges: ((changes: readonly RowChange[]) => void) | undefined;
  /** The incremental scan has finished. Precedes `onResolvedTs`. */
  onInitialized(): void;
  onResolvedTs(ts: bigint): void;
  onFailure(failure: FeedFailure): void;
}

export interface RegionSubscription {
  cancel(): void;
  /**
   * Clears locks in the background if the region's resolved timestamp is blocked. Rate-limited per region.
   * `hasFailed` means that an earlier subscription ended before the subscriber advanced.
   */
  resolveBlockingLocks(options: { readonly hasFailed: boolean }): void;
  /**
   * Explains why the resolved timestamp is not advancing. `isTentative` is set if the cause may be in another
   * region.
   */
  diagnose(): { readonly cause: string; readonly isTentative: boolean };
}

export interface RegionFeedOptions {
  readonly region: Region;
  readonly timers: AlignedTimers;
  readonly commits: CommitIndex;
  readonly lockScans: Semaphore;
  readonly memoryQuota: MemoryQuota;
  /** Called when the last subscription has been cancelled or has failed. */
  readonly onEnd: () => void;
}

/** A subscriber, with its range in encoded keys. */
interface SubscriberState extends KeyRange {
  readonly subscriber: Subscriber;
  isInitialized: boolean;
  hasResolvedTs: boolean;
}

interface Registration {
  readonly members: Set<SubscriberState>;
  readonly matcher: RowMatcher;
  readonly timeoutScale: number;
  readonly cancel: () => void;
  receivedAt: number;
}

/** Distributes the changes of one region epoch on one store. */
export class RegionFeed {
  readonly #deps: FeedDependencies;
  readonly #options: RegionFeedOptions;
  readonly #store: CachedStore;
  readonly #members = new Set<SubscriberState>();
  /** The members that have `onChanges`. */
  readonly #index = new RangeIndex<SubscriberState>();
  /** Waiting for a backfill slot. */
  readonly #pendingBackfills = new Set<SubscriberState>();
  readonly #backfills = new Set<Registration>();
  readonly #abortController = new AbortController();
  #liveRegistration: Registration | undefined;
  /**
   * The first subscriber, if its range covers the region. It needs no backfill, because the live registration
   * scans from its checkpoint.
   */
  #initialMember: SubscriberState | undefined;
  #timer: Timer | undefined;
  #resolvedTs = 0n;
  /** The lowest commitTs of any transaction that a registration dropped for exceeding the memory quota. */
  #minDroppedCommitTs: bigint = MAX_TS;
  #advancedAt = Infinity;
  #nextLockScanAt = -Infinity;
  /** The result of the last lock scan; cleared when the resolved timestamp advances. */
  #stallReason: string | undefined;
  /** When the last lock scan that found no blocking lock began. */
  #foundNoLockAt = -Infinity;

  constructor(deps: FeedDependencies, options: RegionFeedOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#store = options.region.leader.store;
  }

  subscribe(subscriber: Subscriber): RegionSubscription {
    const { start, end } = this.#deps.keys.encodeRange(subscriber.range);
    const member: SubscriberState = { start, end, subscriber, isInitialized: false, hasResolvedTs: false };
    this.#members.add(member);
    if (subscriber.onChanges !== undefined) this.#index.add(member);
    if (this.#liveRegistration === undefined) this.#start(member);
    if (member !== this.#initialMember) this.#pendingBackfills.add(member);
    this.#startBackfills();
    return {
      cancel: () => this.#remove([member]),
      resolveBlockingLocks: ({ hasFailed }) => {
        // A registration that the store resets often never gets old enough to count as blocked.
        const isBlocked = this.#now - this.#advancedAt >= RESOLVE_LOCKS_AFTER_MS ||
          (hasFailed && member.hasResolvedTs);
        if (isBlocked) void this.#resolveBlockingLocks();
      },
      diagnose: () => this.#diagnose(member),
    };
  }

  get #now(): number {
    return this.#deps.session.settings.environment.clock.now();
  }

  #start(member: SubscriberState): void {
    const { region } = this.#options;
    const { subscriber } = member;
    if (covers(subscriber.range, region)) this.#initialMember = member;
    const request = member === this.#initialMember
      ? subscriber
      : { range: region, checkpointTs: LOCKS_ONLY_CHECKPOINT, timeoutScale: subscriber.timeoutScale };
    this.#liveRegistration = this.#register(this.#members, request);
    this.#scheduleTimeoutCheck();
  }

  /** If more subscribers are waiting than there are slots, those with similar checkpoints share a scan. */
  #startBackfills(): void {
    for (const first of this.#pendingBackfills) {
      if (this.#backfills.size >= MAX_BACKFILLS) return;
      let { range: { start, end }, checkpointTs } = first.subscriber;
      const members = new Set<SubscriberState>();
      for (const member of this.#pendingBackfills.size > MAX_BACKFILLS ? this.#pendingBackfills : [first]) {
        const { range, checkpointTs: ts } = member.subscriber;
        const distance = ts - first.subscriber.checkpointTs;
        if (distance > MAX_CHECKPOINT_DISTANCE || -distance > MAX_CHECKPOINT_DISTANCE) continue;
        if (compareBytes(range.start, start) < 0) start = range.start;
        if (compareEnds(range.end, end) > 0) end = range.end;
        if (ts < checkpointTs) checkpointTs = ts;
        members.add(member);
        this.#pendingBackfills.delete(member);
      }
      const { timeoutScale } = first.subscriber;
      this.#backfills.add(this.#register(members, { range: { start, end }, checkpointTs, timeoutScale }));
    }
  }

  #register(
    members: Set<SubscriberState>,
    request: Pick<Subscriber, "range" | "checkpointTs" | "timeoutScale"> & { readonly requestId?: bigint },
  ): Registration {
    const { streams, keys, stores, session } = this.#deps;
    const { range, checkpointTs, timeoutScale, requestId = streams.nextRequestId() } = request;
    const { id: regionId, version, confVer } = this.#options.region;
    const { address } = this.#store;
    const isLive = members === this.#members;
    const isIndexed = [...members].some(({ subscriber }) => subscriber.onChanges === undefined);
    const changes: RowChange[] = [];
    // The live registration filters nothing, because later subscribers may have earlier checkpoints.
    const matcher = new RowMatcher(
      isLive ? 0n : checkpointTs,
      (change) => changes.push(change),
      this.#options.memoryQuota,
    );
    const deregister = streams.register(requestId, {
      address,
      regionId,
      version,
      confVer,
      range: keys.encodeRegionRange(range),
      isRaw: keys.mode === "raw",
      checkpointTs,
    }, {
      onRows: (rows) => {
        registration.receivedAt = this.#now;
        const outcomes = rows.map((row) => matcher.processRow(row));
        if (outcomes.includes("lost-prewrite")) {
          return this.#fail(members, {
            kind: "busy",
            waitMs: 0,
            cause: "a commit arrived without its prewrite",
          });
        }
        const { minDroppedCommitTs = MAX_TS } = matcher;
        if (minDroppedCommitTs < this.#minDroppedCommitTs) this.#minDroppedCommitTs = minDroppedCommitTs;
        if (isLive || isIndexed) this.#options.commits.dispatch(changes, isLive ? this.#resolvedTs : 0n);
        this.#deliver(changes.splice(0), members);
        if (!outcomes.includes("initialized")) return;
        if (isLive) this.#advancedAt = this.#now;
        this.#finishScans();
      },
      onResolvedTs: (ts) => {
        registration.receivedAt = this.#now;
        if (isLive && matcher.isInitialized) this.#onResolvedTs(ts);
      },
      onError: (error) => this.#fail(members, classifyFeedError(error)),
      onStreamClosed: (status) => {
        // Trigger a health check of the store, so that its regions are reloaded if it is down.
        stores.monitor.onSendFailure(this.#store, this.#deps.createOperation(session.closing).deadline).catch(
          () => {},
        );
        this.#fail(this.#members, classifyStatus(status, address));
      },
    });
    const cancel = (): void => {
      deregister();
      matcher.close();
    };
    const registration: Registration = {
      members,
      matcher,
      timeoutScale,
      cancel,
      receivedAt: this.#now,
    };
    return registration;
  }

  /**
   * Filters changes by each subscriber's range. TiKV's range filter is insufficient: it is off for an
   * unbounded range and for raw scans.
   */
  #deliver(changes: readonly RowChange[], members: ReadonlySet<SubscriberState>): void {
    const batches = new Map<SubscriberState, RowChange[]>();
    for (const change of changes) {
      for (const member of this.#index.containing(change.key)) {
        if (!members.has(member) || change.commitTs <= member.subscriber.checkpointTs) continue;
        const batch = batches.get(member) ?? [];
        batch.push(change);
        batches.set(member, batch);
      }
    }
    for (const [member, batch] of batches) if (members.has(member)) member.subscriber.onChanges?.(batch);
  }

  /**
   * Ends the finished backfills, once the live registration's scan has finished too. No change is missed at
   * the handover: a store sends a scan's rows after all earlier live rows on the stream (the barrier in
   * `initializer.rs`). Whichever registration took its snapshot first has therefore delivered all changes up
   * to the later snapshot.
   */
  #finishScans(): void {
    if (this.#liveRegistration?.matcher.isInitialized !== true) return;
    const finishedBackfills = [...this.#backfills].filter(({ matcher }) => matcher.isInitialized);
    for (const backfill of finishedBackfills) this.#endBackfill(backfill);
    const initializedMembers = finishedBackfills.flatMap(({ members }) => [...members]);
    if (this.#initialMember !== undefined) initializedMembers.push(this.#initialMember);
    this.#initialMember = undefined;
    for (const member of initializedMembers) {
      member.isInitialized = true;
      if (this.#members.has(member)) member.subscriber.onInitialized();
    }
    this.#startBackfills();
  }

  #onResolvedTs(ts: bigint): void {
    // A store sends the minimum resolved timestamp of a batch of regions, so a region's value can regress.
    if (ts > this.#resolvedTs) {
      this.#resolvedTs = ts;
      this.#advancedAt = this.#now;
      this.#stallReason = undefined;
    }
    const completeTs = ts < this.#minDroppedCommitTs ? ts : this.#minDroppedCommitTs - 1n;
    for (const member of this.#members) {
      if (!member.isInitialized) continue;
      member.hasResolvedTs = true;
      member.subscriber.onResolvedTs(completeTs);
    }
    // The resolved timestamp has passed the dropped transaction, so its locks are gone. Resubscribe: the new
    // scan returns it as committed rows, which need no matching.
    if (completeTs < ts) {
      this.#fail(this.#members, { kind: "busy", waitMs: 0, cause: "a large transaction is fetched again" });
    }
  }

  #fail(members: ReadonlySet<SubscriberState>, failure: FeedFailure): void {
    const failedMembers = [...members];
    this.#remove(failedMembers);
    for (const { subscriber } of failedMembers) subscriber.onFailure(failure);
  }

  #remove(members: readonly SubscriberState[]): void {
    if (this.#abortController.signal.aborted) return;
    for (const member of members) {
      this.#members.delete(member);
      this.#pendingBackfills.delete(member);
      this.#index.delete(member);
      for (const backfill of this.#backfills) {
        if (backfill.members.delete(member) && backfill.members.size === 0) this.#endBackfill(backfill);
      }
    }
    if (this.#members.size > 0) return this.#startBackfills();
    this.#liveRegistration?.cancel();
    this.#timer?.cancel();
    this.#abortController.abort();
    this.#options.onEnd();
  }

  #endBackfill(backfill: Registration): void {
    this.#backfills.delete(backfill);
    backfill.cancel();
  }

  /**
   * Schedules the periodic timeout check, because a registration can stop without an error. Deregistering a
   * region's last registration also resets the store's lock tracker.
   */
  #scheduleTimeoutCheck(): void {
    const { timers } = this.#options;
    this.#timer = timers.scheduleAt(timers.nextTick(CHECK_INTERVAL_MS), () => {
      this.#scheduleTimeoutCheck();
      for (const registration of [this.#liveRegistration, ...this.#backfills]) {
        if (registration === undefined) continue;
        const { members, receivedAt, timeoutScale } = registration;
        const isStalled = registration === this.#liveRegistration &&
          this.#stallReason === undefined && this.#now - this.#advancedAt > STALL_TIMEOUT_MS * timeoutScale;
        if (isStalled || this.#now - receivedAt > IDLE_TIMEOUT_MS * timeoutScale) {
          this.#fail(members, { kind: "timeout", cause: "the subscription timed out without progress" });
        }
      }
    });
  }

  async #resolveBlockingLocks(): Promise<void> {
    const matcher = this.#liveRegistration?.matcher;
    if (matcher === undefined || this.#deps.keys.mode === "raw" || this.#now < this.#nextLockScanAt) return;
    this.#nextLockScanAt = Infinity;
    const { region, lockScans } = this.#options;
    const { clock } = this.#deps.session.settings.environment;
    let permit: Permit | undefined;
    try {
      permit = await lockScans.acquire(
        new Deadline(clock, Infinity, this.#abortController.signal),
        "scan locks",
      );
      const operation = this.#deps.createOperation(this.#abortController.signal);
      const startedAt = this.#now;
      const onLocks = (): void => void (this.#stallReason ??= "the client is resolving its locks");
      const oldestLockTs = await this.#deps.resolveRegionLocks(
        this.#deps,
        { range: region, prewrites: matcher.pending(), onLocks },
        operation,
      );
      this.#stallReason = oldestLockTs <= this.#resolvedTs
        ? `transaction ${oldestLockTs} holds a lock in the region`
        : undefined;
      if (this.#stallReason === undefined) this.#foundNoLockAt = startedAt;
    } catch (error) {
      this.#stallReason = `resolving its locks failed: ${messageOf(error)}`;
    } finally {
      permit?.release();
      this.#nextLockScanAt = this.#now + LOCK_SCAN_INTERVAL_MS;
    }
  }

  #diagnose({ isInitialized }: SubscriberState): ReturnType<RegionSubscription["diagnose"]> {
    const isUnresponsive = this.#resolvedTs === 0n ||
      this.#now - (this.#liveRegistration?.receivedAt ?? 0) > 2 * CHECK_INTERVAL_MS;
    if (!isInitialized) return { cause: "the incremental scan has not finished", isTentative: false };
    if (isUnresponsive) return { cause: "the store sends no resolved timestamps", isTentative: false };
    if (this.#stallReason !== undefined) return { cause: this.#stallReason, isTentative: false };
    const isScanned = this.#foundNoLockAt >= this.#advancedAt;
    return { cause: isScanned ? STALE_LOCK_MESSAGE : "the client is scanning its locks", isTentative: true };
  }
}

const STALE_LOCK_MESSAGE = "no lock blocks its resolved timestamp, so TiKV may be tracking a stale lock; " +
  "a split or leader transfer clears it";
/** A checkpoint whose scan returns locks only. It does not filter live rows. */
const LOCKS_ONLY_CHECKPOINT = 2n ** 63n - 1n;
/**
 * Concurrent backfills per region. A store runs at most 6 scans at a time
 * (`cdc.incremental-scan-concurrency`).
 */
const MAX_BACKFILLS = 4;
const MAX_CHECKPOINT_DISTANCE = timestampOf(10_000);
const CHECK_INTERVAL_MS = 2_000;
/** TiCDC's delay before it resolves locks (`subscription_client.go`). */
export const RESOLVE_LOCKS_AFTER_MS = 4_000;
const LOCK_SCAN_INTERVAL_MS = 4_000;
/** Stores send resolved timestamps every second, but a scan may queue for longer. */
const IDLE_TIMEOUT_MS = 15_000;
const STALL_TIMEOUT_MS = 30_000;
