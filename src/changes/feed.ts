// SPDX-License-Identifier: Apache-2.0
// The change feed: the committed changes of some key ranges, in commit order, from TiKV's CDC service.
//
// A registration for a region first runs an incremental scan from a checkpoint, and then streams live rows
// and resolved timestamps. A resolved timestamp guarantees that no commit at or before it will follow. Data
// flows:
//
//   feed_streams.ts    one EventFeedV2 stream per store
//   region_feed.ts     one live registration per region, shared by all readers, plus their backfills
//   row_matcher.ts     joins prewrite and commit rows into committed changes
//   feed.ts            tracks each span's resolved timestamp (`frontier.ts`), and resubscribes after errors
//   change_buffer.ts   sorts and deduplicates the changes, and groups them into transactions
//   reader.ts          adds cursors, and holds a GC barrier at the reader's position
//
// Watches and live queries use feeds without rows; see `subscription.ts`.
//
// A span goes from `idle` through `locating` to `active`. After a region error or timeout and a `backoff`, it
// resubscribes from its own resolved timestamp. It is `parked` while the buffer is full.
// The feed as a whole is `running`, `paused` for a slow reader, or `abandoned` in favor of polling.
//
// Invariants:
// - The spans cover the ranges exactly, across region splits and merges. The feed's resolved timestamp is
//   their minimum, and never decreases.
// - A change is emitted only once the feed's resolved timestamp has reached its commitTs. Transactions are
//   therefore complete within the ranges, and ordered by (commitTs, startTs).
// - TiKV delivers at least once, and duplicates are dropped. A commit at or before the feed's resolved
//   timestamp cannot be delivered in order, so it ends the feed with an `OutOfOrderError`.
// - The streams are always drained. A backlog beyond `maxBytes` spills to disk, or is dropped after a cutoff
//   timestamp and fetched again; no span advances past the cutoff until then.
// - The results of a scan are released only after PD confirms that GC has not passed the scan's checkpoint.

import { onAborted } from "../async/sync/abort.ts";
import type { Timer } from "../async/time/clock.ts";
import type { Operation } from "../async/operation/operation.ts";
import { intersect, type KeyRange } from "../bytes/key_range.ts";
import { TikvError } from "../errors.ts";
import type { Region } from "../region/cache/region.ts";
import { IS_WORKERD } from "../async/runtime.ts";
import { MAX_TS, physicalMsOf, type Timestamp, timestampOf } from "../types.ts";
import { type BufferOptions, ChangeBuffer, type FeedItem } from "./change_buffer.ts";
import {
  type FeedFailure,
  hasCdcCrashBug,
  historyLostError,
  messageOf,
  OutOfOrderError,
  RAW_KEYS,
} from "./feed_error.ts";
import { type FeedHub, getOrCreateHub } from "./feed_hub.ts";
import type { FeedDependencies } from "./feed_dependencies.ts";
import { Frontier, type KeySpan } from "./frontier.ts";
import { RESOLVE_LOCKS_AFTER_MS } from "./region_feed.ts";
import type { RowChange } from "./row_matcher.ts";

export interface FeedOptions extends BufferOptions {
  /** Sorted and disjoint. */
  readonly ranges: readonly KeyRange[];
  /**
   * Whether the reader can fall back to polling snapshots. If so, the feed does not subscribe to stores whose
   * TiKV version can crash on a subscription.
   */
  readonly canPoll: boolean;
  /** Whether the feed yields only resolved timestamps, and leaves its rows to the `CommitIndex`. */
  readonly omitsRows: boolean;
  readonly safePoint: (operation: Operation) => Promise<Timestamp>;
}

/** Merges the subscriptions of some ranges into one stream in commit order. */
export class ChangeFeed {
  readonly #deps: FeedDependencies;
  readonly #options: FeedOptions;
  readonly #hub: FeedHub;
  readonly #frontier: Frontier;
  readonly #buffer: ChangeBuffer;
  readonly #requestId: bigint;
  readonly #abortController = new AbortController();
  readonly #stopListening: () => void;
  /** The feed's resolved timestamp: all changes up to it are available to the reader. */
  #resolvedTs: bigint;
  /** `paused` lasts until the reader drains the buffer. `abandoned` is permanent, and the reader polls. */
  #state: "running" | "paused" | "abandoned" = "running";
  #needsPoll = false;
  #isTruncated = false;
  /** Set while the buffer is full: changes after this timestamp are dropped and refetched later. */
  #cutoffTs: bigint | undefined;
  /** Spans in a region lookup or an incremental scan. */
  readonly #scanningSpans = new Set<KeySpan>();
  #wake: (() => void) | undefined;
  #failure: { readonly error: unknown } | undefined;
  /** The last `resolved` item: its timestamp, its time, and the timestamp of the fastest span at that time. */
  #announced: { readonly ts: bigint; readonly at: number; readonly maxTs: bigint };
  #progressTimer: Timer | undefined;
  #isAdvanceQueued = false;
  /** An incremental scan has finished since the GC safe point was last checked. */
  #needsGcCheck = false;
  #isCheckingGc = false;

  constructor(deps: FeedDependencies, options: FeedOptions) {
    const { ranges, startPosition } = options;
    const { closing } = deps.session;
    this.#deps = deps;
    this.#options = options;
    this.#hub = getOrCreateHub(deps);
    this.#buffer = new ChangeBuffer(options, this.#hub.bufferBudget);
    this.#resolvedTs = startPosition.startTs === MAX_TS
      ? startPosition.commitTs
      : startPosition.commitTs - 1n;
    this.#frontier = new Frontier(ranges, this.#resolvedTs);
    this.#announced = { ts: this.#resolvedTs, at: this.#now, maxTs: 0n };
    this.#requestId = deps.streams.nextRequestId();
    this.#stopListening = onAborted(closing, () => this.close(closing.reason));
    this.#scheduleProgressCheck();
    if (closing.aborted) this.close(closing.reason);
    else this.#resume();
  }

  get bufferedBytes(): number {
    return this.#buffer.bytes;
  }

  /** Whether the feed has stopped subscribing permanently, and only signals its reader to poll. */
  get isAbandoned(): boolean {
    return this.#state === "abandoned";
  }

  get isTruncated(): boolean {
    return this.#isTruncated;
  }

  /**
   * Returns the next item, or undefined periodically while the feed is stalled, and at the end of a truncated
   * feed. Rejects once the feed is closed. Calls must not overlap.
   */
  async next(): Promise<FeedItem | undefined> {
    if (this.#isTruncated) return this.#buffer.poll();
    for (;;) {
      if (this.#failure !== undefined) throw this.#failure.error;
      const item = this.#buffer.poll();
      this.#resumeIfDrained();
      if (item !== undefined || this.#needsPoll) {
        this.#needsPoll = false;
        return item;
      }
      await new Promise<void>((resolve) => this.#wake = resolve);
    }
  }

  /** Frees memory for other feeds, by spilling the unresolved changes or dropping the newer half. */
  shrink(): void {
    try {
      if (!this.#buffer.spill()) this.#evict(this.#buffer.bytes / 2);
    } catch (error) {
      this.close(error);
    }
  }

  /** Frees memory for other feeds, by ending the feed after the older half of its buffer. Not during `next()`. */
  truncate(): void {
    if (this.#failure !== undefined && !this.#isTruncated) return;
    this.#isTruncated = true;
    this.#stop(undefined);
    this.#buffer.truncate(this.#buffer.bytes / 2);
  }

  /** Ends the feed and discards buffered changes; a pending `next()` rejects with `reason`. Idempotent. */
  close(reason: unknown): void {
    if (this.#failure !== undefined && !this.#isTruncated) return;
    this.#isTruncated = false;
    this.#stop(reason);
    this.#stopListening();
    this.#buffer.close();
    this.#notify();
  }

  #stop(reason: unknown): void {
    this.#failure = { error: reason };
    this.#abortController.abort(reason);
    this.#progressTimer?.cancel();
    for (const span of this.#frontier.all()) this.#unsubscribe(span);
  }

  get #now(): number {
    return this.#deps.session.settings.environment.clock.now();
  }

  #notify(): void {
    const wake = this.#wake;
    this.#wake = undefined;
    wake?.();
  }

  /** Subscribes idle spans, a few at a time: incremental scans dominate memory use in TiKV and the client. */
  #subscribeIdleSpans(): void {
    const limit = this.#buffer.usageRatio > 1 / 2 ? 1 : MAX_SCANS;
    while (this.#failure === undefined && this.#scanningSpans.size < limit) {
      const span = this.#frontier.takeIdle();
      if (span === undefined) return;
      void this.#subscribe(span);
    }
  }

  async #subscribe(span: KeySpan): Promise<void> {
    span.state = "locating";
    span.advancedAt = Math.min(span.advancedAt, this.#now);
    this.#scanningSpans.add(span);
    try {
      const { signal } = this.#abortController;
      const { isRemainder } = span;
      span.isRemainder = false;
      const { regions } = this.#deps;
      let region = regions.peek(span.start);
      if (region === undefined) {
        const operation = this.#deps.createOperation(signal);
        if (isRemainder) await regions.loadPage(span, operation);
        region = await regions.locate(span.start, operation);
      }
      span.region = region;
      await this.#hub.assertApiVersion(region, span, signal);
      this.#checkStoreVersion(region);
      if (this.#failure !== undefined) return;
      this.#frontier.alignToRegion(span, region);
      // Changes past the cutoff would be dropped, so park the span until the buffer drains.
      const isPastCutoff = this.#cutoffTs !== undefined && span.ts >= this.#cutoffTs;
      if (isPastCutoff || this.#state !== "running") this.#park(span);
      else this.#register(span, region);
      this.#subscribeIdleSpans();
    } catch (error) {
      if (this.#failure !== undefined) return;
      if (TikvError.is(error) && error.retry === "never" && error.kind !== "protocol") {
        return this.close(error);
      }
      this.#scheduleRetry(span, messageOf(error));
    }
  }

  #checkStoreVersion({ leader: { store: { id, version } } }: Region): void {
    if (!hasCdcCrashBug(version)) return;
    const { canPoll } = this.#options;
    const message = `A change feed can crash store ${id}, which runs TiKV ${version} (tikv/tikv#18498)` +
      `${canPoll ? ", so watch() polls instead" : ""}: upgrade to a release with the fix, such as 8.5.4`;
    this.#hub.warn(message, message);
    if (canPoll) this.#suspend("abandoned");
  }

  #register(span: KeySpan, region: Region): void {
    span.state = "active";
    span.subscription = this.#hub.subscribe(region, {
      range: { start: span.start, end: span.end },
      checkpointTs: span.ts,
      requestId: this.#requestId,
      // Double the timeout only after a timeout; other errors do not indicate a slow scan.
      timeoutScale: 2 ** Math.min(span.timeouts, MAX_TIMEOUT_DOUBLINGS),
      onChanges: this.#options.omitsRows ? undefined : (changes) => this.#onChanges(changes, region),
      onInitialized: () => {
        this.#scanningSpans.delete(span);
        this.#needsGcCheck = true;
        this.#subscribeIdleSpans();
      },
      onResolvedTs: (resolvedTs) => {
        const ts = this.#deps.keys.mode === "raw" ? resolvedTs - RAW_LAG : resolvedTs;
        if (ts <= span.ts) return;
        this.#frontier.setTs(span, ts);
        span.advancedAt = this.#now;
        span.lastError = undefined;
        span.failures = 0;
        span.timeouts = 0;
        this.#parkAtCutoff(span);
        this.#scheduleAdvance();
      },
      onFailure: (failure) => this.#onFailure(span, region, failure),
    });
  }

  #onChanges(changes: readonly RowChange[], { id: regionId }: Region): void {
    try {
      for (const change of changes) {
        const { commitTs } = change;
        if (commitTs <= this.#resolvedTs) {
          throw new OutOfOrderError({ regionId, commitTs, resolvedTs: this.#resolvedTs });
        }
        if (this.#cutoffTs === undefined || commitTs <= this.#cutoffTs) this.#buffer.add(change);
      }
      this.#evictIfFull();
      this.#hub.bufferBudget.enforce();
    } catch (error) {
      this.close(error);
    }
  }

  #onFailure(span: KeySpan, region: Region, failure: FeedFailure): void {
    if (this.#failure !== undefined) return;
    if (failure.kind === "fatal") return this.close(failure.error);
    const { regions } = this.#deps;
    if (failure.kind === "stale-region") regions.invalidate(region, "epoch-not-match");
    if (failure.kind === "not-leader") {
      const index = failure.leader === undefined ? -1 : region.indexOfPeer(failure.leader);
      if (index >= 0) regions.updateLeader(region, index);
      else regions.invalidate(region, "no-leader");
    }
    if (failure.kind === "timeout") span.timeouts++;
    // Reset the backoff: if the store resets a subscription frequently, the span advances only if it
    // resubscribes before the next resolved timestamp is sent.
    if (failure.kind === "stale-region" && !this.#scanningSpans.has(span)) span.failures = 0;
    this.#scheduleRetry(span, failure.cause, failure.kind === "busy" ? failure.waitMs : 0);
  }

  #scheduleRetry(span: KeySpan, cause: string, minWaitMs: number = 0): void {
    const stepMs = Math.min(MIN_BACKOFF_MS * 2 ** span.failures, MAX_BACKOFF_MS) / 2;
    this.#unsubscribe(span);
    span.state = "backoff";
    span.lastError = cause;
    span.failures++;
    const { timers } = this.#hub;
    span.retryTimer = timers.scheduleAt(timers.nextTick(stepMs, Math.max(stepMs, minWaitMs)), () => {
      this.#frontier.setIdle(span);
      this.#subscribeIdleSpans();
    });
    this.#subscribeIdleSpans();
  }

  #park(span: KeySpan): void {
    this.#unsubscribe(span);
    span.state = "parked";
  }

  #unsubscribe(span: KeySpan): void {
    this.#scanningSpans.delete(span);
    span.retryTimer?.cancel();
    span.subscription?.cancel();
    span.subscription = undefined;
  }

  /** Coalesces the resolved timestamps of all regions in one message. */
  #scheduleAdvance(): void {
    if (this.#isAdvanceQueued) return;
    this.#isAdvanceQueued = true;
    void Promise.resolve().then(() => {
      this.#isAdvanceQueued = false;
      if (this.#failure === undefined) this.#advance();
    });
  }

  #advance(): void {
    const { minTs } = this.#frontier;
    if (minTs <= this.#resolvedTs || this.#isCheckingGc) return;
    if (this.#needsGcCheck) void this.#checkGcThenResolve(minTs);
    else this.#resolveUpTo(minTs);
  }

  /**
   * An incremental scan silently omits versions that GC has removed (TiKV's `initializer.rs` never checks the
   * safe point), and the barrier may have expired during a PD outage or a process pause. A scan's results are
   * therefore emitted only after PD confirms that the safe point has not passed the scan's checkpoint.
   */
  async #checkGcThenResolve(minTs: bigint): Promise<void> {
    this.#isCheckingGc = true;
    this.#needsGcCheck = false;
    try {
      const safePoint = await this.#options.safePoint(
        this.#deps.createOperation(this.#abortController.signal),
      );
      if (this.#failure !== undefined) return;
      if (safePoint > this.#resolvedTs) {
        return this.close(historyLostError(this.#resolvedTs as Timestamp, { safePoint }));
      }
      // The frontier may have moved back to the cutoff during the request.
      const { minTs: currentTs } = this.#frontier;
      this.#resolveUpTo(minTs < currentTs ? minTs : currentTs);
    } catch (cause) {
      if (this.#failure !== undefined) return;
      this.#needsGcCheck = true;
      const message = `Change feed stalled: reading the GC safe point from PD failed: ${messageOf(cause)}`;
      this.#hub.warn("safe point", message, cause);
      return;
    } finally {
      this.#isCheckingGc = false;
    }
    this.#scheduleAdvance();
  }

  #resolveUpTo(minTs: bigint): void {
    if (minTs <= this.#resolvedTs) return;
    this.#resolvedTs = minTs;
    if (this.#state === "running" && this.#buffer.hasBacklog) this.#suspend("paused");
    this.#release();
  }

  /**
   * Makes the resolved changes available. The stores report at different times, so a `resolved` item follows only
   * once all of them have reported again, or after a second.
   */
  #release(): void {
    const [ts, at] = [this.#resolvedTs, this.#now];
    const isAnnounced = ts > this.#announced.maxTs || at - this.#announced.at >= ANNOUNCE_INTERVAL_MS;
    if (isAnnounced) this.#announced = { ts, at, maxTs: this.#frontier.maxTs };
    try {
      this.#buffer.resolve(ts, { isAnnounced });
    } catch (error) {
      return this.close(error);
    }
    this.#notify();
    this.#resumeIfDrained();
  }

  /**
   * When the buffer is full, keeps only the oldest changes and refetches the rest later. Backpressure on the
   * stream would instead exhaust the store's CDC memory quota, which all feeds share.
   */
  #evictIfFull(): void {
    if (this.#buffer.usageRatio <= 1) return;
    const message =
      `Change feed backlog exceeds "maxBufferedBytes" (${this.#options.maxBytes}): the excess is ` +
      "fetched repeatedly, and the feed may never catch up. " +
      // A Worker's file system is in memory, so spilling would not help.
      (IS_WORKERD ? "Raise the limit, or follow a smaller range" : 'Set "spillDirectory" or raise the limit');
    if (!this.#options.canPoll) this.#hub.warn("backlog", message);
    this.#evict(this.#options.maxBytes / 2);
  }

  #evict(keptBytes: number): void {
    const cutoffTs = this.#buffer.evict(this.#resolvedTs, keptBytes);
    if (this.#cutoffTs !== undefined && this.#cutoffTs <= cutoffTs) return;
    this.#cutoffTs = cutoffTs;
    for (const span of this.#frontier.all()) this.#parkAtCutoff(span);
    // Parking may have freed scan slots for lagging spans.
    this.#subscribeIdleSpans();
    this.#scheduleAdvance();
  }

  #parkAtCutoff(span: KeySpan): void {
    if (this.#cutoffTs === undefined || span.ts < this.#cutoffTs) return;
    this.#frontier.setTs(span, this.#cutoffTs);
    if (span.state !== "locating") this.#park(span);
  }

  #resumeIfDrained(): void {
    const isCutoffReached = this.#cutoffTs !== undefined && this.#resolvedTs >= this.#cutoffTs;
    const hasCapacity = this.#state === "paused"
      ? !this.#buffer.hasReady
      : isCutoffReached && this.#buffer.usageRatio <= 1 / 4;
    if (hasCapacity && !this.isAbandoned) this.#resume();
  }

  #suspend(state: "paused" | "abandoned"): void {
    this.#state = state;
    for (const span of this.#frontier.all()) if (span.state !== "locating") this.#park(span);
  }

  #resume(): void {
    this.#state = "running";
    this.#cutoffTs = undefined;
    for (const span of this.#frontier.all()) {
      if (span.state === "parked") this.#frontier.setIdle(span);
      span.advancedAt = span.state === "idle" ? Infinity : this.#now;
    }
    this.#subscribeIdleSpans();
  }

  #scheduleProgressCheck(): void {
    const { timers } = this.#hub;
    this.#progressTimer = timers.scheduleAt(timers.nextTick(PROGRESS_CHECK_MS), () => {
      this.#scheduleProgressCheck();
      this.#scheduleAdvance();
      this.#checkProgress();
    });
  }

  #checkProgress(): void {
    const now = this.#now;
    const { ts: announcedTs, at: announcedAt } = this.#announced;
    if (announcedTs < this.#resolvedTs && now - announcedAt > 2 * ANNOUNCE_INTERVAL_MS) this.#release();
    const blockedSpans = this.#frontier.all().filter(({ state, advancedAt }) =>
      state !== "parked" && now - advancedAt >= RESOLVE_LOCKS_AFTER_MS
    );
    // TiKV does not resolve the locks of crashed clients, and they block the resolved timestamp.
    for (const { subscription, lastError } of blockedSpans) {
      subscription?.resolveBlockingLocks({ hasFailed: lastError !== undefined });
    }
    const { minTs } = this.#frontier;
    const stalledSpans = blockedSpans.filter(({ ts, advancedAt }) =>
      ts === minTs && now - advancedAt >= STALL_WARNING_MS
    );
    reportStall(this.#deps, stalledSpans);
    this.#needsPoll = this.isAbandoned || stalledSpans.length > 0;
    if (this.#needsPoll) this.#notify();
  }
}

/** Warns about a stalled feed. Of the slowest spans, reports the one with the most specific cause. */
function reportStall(deps: FeedDependencies, slowestSpans: readonly KeySpan[]): void {
  const span = slowestSpans.find(({ lastError }) => lastError !== undefined) ??
    slowestSpans.find(({ subscription }) => subscription?.diagnose().isTentative === false) ??
    slowestSpans[0];
  if (span === undefined) return;
  const { region, subscription, lastError, advancedAt, ts } = span;
  const { clock } = deps.session.settings.environment;
  const lagMs = Math.max(clock.now() - advancedAt, clock.wallNow() - physicalMsOf(ts as Timestamp));
  const location = region === undefined
    ? "a region lookup"
    : `region ${region.id} on store ${region.leader.storeId}`;
  const causes = [subscription?.diagnose().cause ?? "not subscribed"];
  if (lastError !== undefined) causes.push(`last error: ${lastError}`);
  const hasRawKeys = deps.keys.apiVersion !== "v2" && region !== undefined &&
    intersect(region, RAW_KEYS) !== undefined;
  if (hasRawKeys && lastError === "RegionNotFound") {
    causes.push(
      'writes to keys that start with "r" interrupt this region\'s feed: isolate them with pd.splitRegions(["r", "s"])',
    );
  }
  getOrCreateHub(deps).warn(
    `store ${region?.leader.storeId}`,
    `Change feed stalled at ${location} (lag ${Math.round(lagMs / 1_000)} s): ${causes.join("; ")}`,
  );
}

/** Concurrent incremental scans per feed. */
const MAX_SCANS = 32;
/** As in TiKV-CDC: after a leader change, raw changes can arrive this far below the resolved timestamp. */
const RAW_LAG = timestampOf(3_000);
/** TiCDC's retry backoff (`region_failure_handler.go`). */
const MIN_BACKOFF_MS = 50;
const MAX_BACKOFF_MS = 2_000;
const PROGRESS_CHECK_MS = 1_000;
const ANNOUNCE_INTERVAL_MS = 1_000;
const STALL_WARNING_MS = 10_000;
const MAX_TIMEOUT_DOUBLINGS = 6;
