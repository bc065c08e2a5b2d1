// SPDX-License-Identifier: Apache-2.0
// The changes of a range in the order of their commits, whatever becomes of its regions.

import { onAborted } from "../async/sync/abort.ts";
import type { Timer } from "../async/time/clock.ts";
import type { Operation } from "../async/operation/operation.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import { TikvError } from "../errors.ts";
import type { Region } from "../region/cache/region.ts";
import type { Timestamp } from "../types.ts";
import { MAX_TS } from "../txn/timestamps.ts";
import { HAS_REQUEST_SCOPES } from "../async/request_scope.ts";
import { type BufferOptions, ChangeBuffer, type FeedItem } from "./change_buffer.ts";
import { crashesOnFeeds, type FeedFailure, goneError, messageOf } from "./feed_error.ts";
import { type FeedHub, hubOf } from "./feed_hub.ts";
import { feedOperation, type FeedParts } from "./feed_parts.ts";
import { OutOfOrderError } from "./out_of_order_error.ts";
import { type Piece, Pieces } from "./pieces.ts";
import type { RowChange } from "./row_matcher.ts";
import { reportStall } from "./stall_report.ts";

/** What one feed is about. */
export interface FeedOptions extends BufferOptions {
  /** In order, and apart from each other. */
  readonly ranges: readonly KeyRange[];
  /** The reader can read snapshots instead, so no store is put at risk for it. */
  readonly canPoll: boolean;
  /** Receives each committed row as it arrives: before it is resolved, in any order, and at least once. */
  readonly onCommit?: ((row: RowChange) => void) | undefined;
  /** Up to where garbage is collected, at the time of the call. */
  readonly safePoint: (operation: Operation) => Promise<Timestamp>;
}

/** Reads the changes of some ranges until it is closed. */
export class ChangeFeed {
  readonly #parts: FeedParts;
  readonly #options: FeedOptions;
  readonly #hub: FeedHub;
  readonly #pieces: Pieces;
  readonly #buffer: ChangeBuffer;
  readonly #requestId: bigint;
  readonly #ended = new AbortController();
  readonly #stopListening: () => void;
  /** Everything up to here is ready in the buffer or was taken from it. */
  #toldTs: bigint;
  /** `paused` until the reader has drained the buffer; `abandoned` for good, and the reader polls. */
  #state: "running" | "paused" | "abandoned" = "running";
  #isPollDue = false;
  /** Set while there is more than memory has room for: nothing after it is kept. */
  #horizon: bigint | undefined;
  /** Being looked up or scanned. */
  readonly #scanning = new Set<Piece>();
  #wake: (() => void) | undefined;
  #failure: { readonly error: unknown } | undefined;
  #retry: Timer | undefined;
  #watch: Timer | undefined;
  #isTelling = false;
  /** A scan has ended since garbage collection was last asked how far it is. */
  #isUnsure = false;
  #isAsking = false;

  constructor(parts: FeedParts, options: FeedOptions) {
    const { ranges, seen } = options;
    const { closing } = parts.session;
    this.#parts = parts;
    this.#options = options;
    this.#hub = hubOf(parts);
    this.#buffer = new ChangeBuffer(options);
    this.#toldTs = seen.startTs === MAX_TS ? seen.commitTs : seen.commitTs - 1n;
    this.#pieces = new Pieces(ranges, this.#toldTs);
    this.#requestId = parts.streams.nextRequestId();
    this.#stopListening = onAborted(closing, () => this.close(closing.reason));
    this.#watchLater();
    if (closing.aborted) this.close(closing.reason);
    else this.#resume();
  }

  /** Whether there is an item that need not be waited for. */
  get hasMore(): boolean {
    return this.#buffer.hasReady;
  }

  /** Whether it has stopped subscribing for good, and only prompts its reader to poll. */
  get isAbandoned(): boolean {
    return this.#state === "abandoned";
  }

  /** The next item; periodically undefined while the feed is stalled. Rejects once closed. One call at a time. */
  async next(): Promise<FeedItem | undefined> {
    for (;;) {
      if (this.#failure !== undefined) throw this.#failure.error;
      const item = this.#buffer.take();
      if (item !== undefined || this.#isPollDue) {
        this.#isPollDue = false;
        this.#goOnAfterShortage();
        return item;
      }
      await new Promise<void>((resolve) => this.#wake = resolve);
    }
  }

  /** Makes a waiting `next()` return undefined. */
  interrupt(): void {
    if (this.#wake === undefined) return;
    this.#isPollDue = true;
    this.#notify();
  }

  /** Ends the feed and discards what is buffered; a call that waits rejects with the reason. Idempotent. */
  close(reason: unknown): void {
    if (this.#failure !== undefined) return;
    this.#failure = { error: reason };
    this.#ended.abort(reason);
    this.#stopListening();
    this.#retry?.cancel();
    this.#watch?.cancel();
    for (const piece of this.#pieces.all()) this.#leave(piece);
    this.#buffer.close();
    this.#notify();
  }

  get #now(): number {
    return this.#parts.session.settings.environment.clock.now();
  }

  #notify(): void {
    const wake = this.#wake;
    this.#wake = undefined;
    wake?.();
  }

  /** Begins with what nobody tells of, a few at a time: scans are what fills the memory of both sides. */
  #subscribeAll(now: number = this.#now): void {
    if (this.#failure !== undefined) return;
    this.#retry?.cancel();
    this.#retry = undefined;
    const limit = this.#buffer.pressure > 1 / 2 ? 1 : MAX_SCANS;
    let nextAt = Infinity;
    for (const piece of this.#pieces.all()) {
      if (piece.state !== "free") continue;
      if (piece.notBefore > now) nextAt = Math.min(nextAt, piece.notBefore);
      else if (this.#scanning.size < limit) void this.#subscribe(piece);
    }
    if (nextAt === Infinity) return;
    this.#retry = this.#hub.timers.at(nextAt, () => this.#subscribeAll(Math.max(nextAt, this.#now)));
  }

  async #subscribe(piece: Piece): Promise<void> {
    piece.state = "busy";
    this.#scanning.add(piece);
    try {
      const { regions } = this.#parts;
      const { signal } = this.#ended;
      const region = regions.peek(piece.start) ??
        await regions.locate(piece.start, feedOperation(this.#parts, signal));
      piece.region = region;
      await this.#hub.assertApiVersion(region, piece, signal);
      this.#checkStoreVersion(region);
      if (this.#failure !== undefined) return;
      this.#pieces.fit(piece, region);
      // Nothing beyond the horizon could be kept. It is asked for with the others when there is room.
      const isBeyond = this.#horizon !== undefined && piece.ts >= this.#horizon;
      if (isBeyond || this.#state !== "running") this.#park(piece);
      else this.#register(piece, region);
      this.#subscribeAll();
    } catch (error) {
      if (this.#failure !== undefined) return;
      if (TikvError.is(error) && error.retry === "never" && error.kind !== "protocol") {
        return this.close(error);
      }
      this.#free(piece, messageOf(error));
    }
  }

  #checkStoreVersion({ leader: { store: { id, version } } }: Region): void {
    if (!crashesOnFeeds(version)) return;
    const { canPoll } = this.#options;
    const message = `A change feed can crash store ${id}, which runs TiKV ${version} (tikv/tikv#18498)` +
      `${canPoll ? ", so watch() polls instead" : ""}: upgrade to a release with the fix, such as 8.5.4`;
    this.#hub.warn(message, message);
    if (canPoll) this.#suspend("abandoned");
  }

  #register(piece: Piece, region: Region): void {
    piece.state = "active";
    piece.subscription = this.#hub.subscribe(region, {
      range: { start: piece.start, end: piece.end },
      checkpointTs: piece.ts,
      requestId: this.#requestId,
      // Refusals say nothing of how long a scan has to wait.
      patience: 2 ** Math.min(piece.silences, MAX_PATIENCE),
      onChanges: (changes) => this.#take(changes, region),
      onScanned: () => {
        this.#scanning.delete(piece);
        this.#isUnsure = true;
        this.#subscribeAll();
      },
      onResolved: (resolvedTs) => {
        const ts = this.#parts.keys.mode === "raw" ? resolvedTs - RAW_LAG : resolvedTs;
        if (ts <= piece.ts) return;
        piece.ts = ts;
        piece.movedAt = this.#now;
        piece.lastError = undefined;
        piece.failures = 0;
        piece.silences = 0;
        this.#parkAtHorizon(piece);
        this.#tellLater();
      },
      onFailure: (failure) => this.#onFailure(piece, region, failure),
    });
  }

  #take(changes: readonly RowChange[], { id: regionId }: Region): void {
    try {
      for (const change of changes) {
        const { commitTs } = change;
        if (commitTs <= this.#toldTs) {
          throw new OutOfOrderError({ regionId, commitTs, resolvedTs: this.#toldTs });
        }
        this.#options.onCommit?.(change);
        if (this.#horizon === undefined || commitTs <= this.#horizon) this.#buffer.add(change);
      }
      this.#makeRoom();
    } catch (error) {
      this.close(error);
    }
  }

  #onFailure(piece: Piece, region: Region, failure: FeedFailure): void {
    if (this.#failure !== undefined) return;
    if (failure.kind === "refused") return this.close(failure.error);
    const { regions } = this.#parts;
    if (failure.kind === "changed") regions.invalidate(region, "epoch-not-match");
    if (failure.kind === "moved") {
      const index = failure.leader === undefined ? -1 : region.indexOfPeer(failure.leader);
      if (index >= 0) regions.updateLeader(region, index);
      else regions.invalidate(region, "no-leader");
    }
    if (failure.kind === "silent") piece.silences++;
    // A region that is interrupted often must be subscribed again before the store's next resolved timestamp.
    if (failure.kind === "changed" && !this.#scanning.has(piece)) piece.failures = 0;
    this.#free(piece, failure.cause, failure.kind === "busy" ? failure.waitMs : 0);
  }

  /** Schedules a retry with exponential backoff. */
  #free(piece: Piece, cause: string, minWaitMs: number = 0): void {
    const stepMs = Math.min(FIRST_WAIT_MS * 2 ** piece.failures, LAST_WAIT_MS) / 2;
    this.#leave(piece);
    piece.state = "free";
    piece.lastError = cause;
    piece.failures++;
    piece.notBefore = this.#hub.timers.next(stepMs, Math.max(stepMs, minWaitMs));
    this.#subscribeAll();
  }

  #park(piece: Piece): void {
    this.#leave(piece);
    piece.state = "parked";
  }

  #leave(piece: Piece): void {
    this.#scanning.delete(piece);
    piece.subscription?.leave();
    piece.subscription = undefined;
  }

  /** Once for all regions that one message tells of. */
  #tellLater(): void {
    if (this.#isTelling) return;
    this.#isTelling = true;
    void Promise.resolve().then(() => {
      this.#isTelling = false;
      if (this.#failure === undefined) this.#tell();
    });
  }

  #tell(): void {
    const { minTs } = this.#pieces;
    if (minTs <= this.#toldTs || this.#isAsking) return;
    if (this.#isUnsure) void this.#makeSure(minTs);
    else this.#tellUpTo(minTs);
  }

  /**
   * Stores scan from any moment, and leave out what was collected (`initializer.rs` of TiKV never compares). The
   * barrier may have run out while PD was away or this process stood still, so nothing of a scan is told before
   * PD has said afterwards that its beginning was still there.
   */
  async #makeSure(minTs: bigint): Promise<void> {
    this.#isAsking = true;
    this.#isUnsure = false;
    try {
      const safePoint = await this.#options.safePoint(feedOperation(this.#parts, this.#ended.signal));
      if (this.#failure !== undefined) return;
      if (safePoint > this.#toldTs) return this.close(goneError(this.#toldTs as Timestamp, { safePoint }));
      // Where memory was short meanwhile, less is there than before.
      const { minTs: there } = this.#pieces;
      this.#tellUpTo(minTs < there ? minTs : there);
    } catch (cause) {
      if (this.#failure !== undefined) return;
      this.#isUnsure = true;
      const message = `Change feed stalled: reading the GC safe point from PD failed: ${messageOf(cause)}`;
      this.#hub.warn("safe point", message, cause);
      return;
    } finally {
      this.#isAsking = false;
    }
    this.#tellLater();
  }

  #tellUpTo(minTs: bigint): void {
    if (minTs <= this.#toldTs) return;
    this.#toldTs = minTs;
    if (this.#state === "running" && this.#buffer.isBackedUp) this.#suspend("paused");
    try {
      this.#buffer.resolve(minTs);
    } catch (error) {
      return this.close(error);
    }
    this.#notify();
    this.#goOnAfterShortage();
  }

  /**
   * Keeps only the oldest changes when there are too many: the others are read again when those are gone.
   * Not to read would let the memory of the store run full, which all of its feeds share.
   */
  #makeRoom(): void {
    if (this.#buffer.pressure <= 1) return;
    const horizon = this.#buffer.shed(this.#toldTs);
    const message =
      `Change feed backlog exceeds "maxBufferedBytes" (${this.#options.maxBytes}): the excess is ` +
      "fetched repeatedly, and the feed may never catch up. " +
      // A Worker's files are in memory.
      (HAS_REQUEST_SCOPES
        ? "Raise the limit, or follow a smaller range"
        : 'Set "spillDirectory" or raise the limit');
    if (!this.#options.canPoll) this.#hub.warn("backlog", message);
    if (this.#horizon !== undefined && this.#horizon <= horizon) return;
    this.#horizon = horizon;
    for (const piece of this.#pieces.all()) this.#parkAtHorizon(piece);
    // Those that are behind may have waited for a scan that has just ended.
    this.#subscribeAll();
    this.#tellLater();
  }

  #parkAtHorizon(piece: Piece): void {
    if (this.#horizon === undefined || piece.ts < this.#horizon) return;
    piece.ts = this.#horizon;
    if (piece.state !== "busy") this.#park(piece);
  }

  #goOnAfterShortage(): void {
    const isReached = this.#horizon !== undefined && this.#toldTs >= this.#horizon;
    const hasRoom = this.#state === "paused"
      ? !this.#buffer.hasReady
      : isReached && this.#buffer.pressure <= 1 / 4;
    if (hasRoom && !this.isAbandoned) this.#resume();
  }

  #suspend(state: "paused" | "abandoned"): void {
    this.#state = state;
    for (const piece of this.#pieces.all()) if (piece.state !== "busy") this.#park(piece);
  }

  #resume(): void {
    this.#state = "running";
    this.#horizon = undefined;
    for (const piece of this.#pieces.all()) {
      if (piece.state === "parked") piece.state = "free";
      piece.movedAt = this.#now;
    }
    this.#subscribeAll();
  }

  #watchLater(): void {
    const { timers } = this.#hub;
    this.#watch = timers.at(timers.next(WATCH_MS), () => {
      this.#watchLater();
      this.#tellLater();
      this.#checkProgress();
    });
  }

  #checkProgress(): void {
    const now = this.#now;
    const stuck = this.#pieces.all().filter(({ state, movedAt }) =>
      state !== "parked" && now - movedAt >= STUCK_MS
    );
    // Stores do not resolve the locks of crashed clients by themselves.
    for (const { subscription } of stuck) subscription?.unblock();
    const { minTs } = this.#pieces;
    const stalled = stuck.filter(({ ts, movedAt }) => ts === minTs && now - movedAt >= STALLED_MS);
    reportStall(this.#parts, stalled);
    this.#isPollDue = this.isAbandoned || stalled.length > 0;
    if (this.#isPollDue) this.#notify();
  }
}

/** Regions that are scanned at a time, for one feed. */
const MAX_SCANS = 32;
/** After another leader was elected, raw changes can be this far behind what was resolved, as TiKV-CDC has it. */
const RAW_LAG = 3_000n << 18n;
/** As TiCDC waits (`region_failure_handler.go`). */
const FIRST_WAIT_MS = 50;
const LAST_WAIT_MS = 2_000;
const WATCH_MS = 1_000;
/** As TiCDC before it looks for locks (`subscription_client.go`). */
const STUCK_MS = 4_000;
const STALLED_MS = 10_000;
const MAX_PATIENCE = 6;
