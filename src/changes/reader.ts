// SPDX-License-Identifier: Apache-2.0

import { anySignal, onAborted } from "../async/sync/abort.ts";
import { Deadline } from "../async/time/deadline.ts";
import type { Timer } from "../async/time/clock.ts";
import { intersect, type KeyRange } from "../bytes/key_range.ts";
import { SnapshotTooOldError, TikvError } from "../errors.ts";
import { type CallOptions, MAX_TS, type Timestamp, timestampOf } from "../types.ts";
import type { GcBarrierHandle, GcBarrierOptions } from "../admin/gc/barrier_handle.ts";
import type { SafePointQuery } from "../admin/gc/safe_point_query.ts";
import { type BufferOwner, DEFAULT_BUFFER_BYTES } from "./buffer_budget.ts";
import type { ChangesOptions } from "./changes_options.ts";
import { CursorFormat, type FeedPosition } from "./cursor.ts";
import { ChangeFeed, type FeedOptions } from "./feed.ts";
import { historyLostError, RAW_KEYS } from "./feed_error.ts";
import { getOrCreateHub } from "./feed_hub.ts";
import type { FeedDependencies } from "./feed_dependencies.ts";
import type { ItemSource } from "./lazy_iterator.ts";
import { ReadTurn } from "./read_turn.ts";
import type { RowChange } from "./row_matcher.ts";
import { SpillFile } from "./spilled_changes.ts";
import {
  type ProgressSource,
  subscribe,
  type Subscription,
  type SubscriptionListener,
} from "./subscription.ts";

export interface ChangesContext {
  readonly feed: FeedDependencies;
  readonly clusterId: bigint;
  readonly defaults: CallOptions;
  readonly safePoint: SafePointQuery;
  /** Acquires a GC barrier. The client's default signal does not cancel it. */
  readonly acquireBarrier: (options: GcBarrierOptions) => Promise<GcBarrierHandle>;
}

/** An event whose keys have no keyspace prefix, before codecs are applied. Other readers share its bytes. */
export interface ReaderEvent {
  readonly kind: "transaction" | "resolved";
  readonly ts: bigint;
  readonly startTs: bigint | undefined;
  readonly rows: readonly RowChange[];
  readonly cursor: string;
}

export interface ReaderOptions extends ChangesOptions {
  /** The caller reads a snapshot whenever `nextOrStall()` returns undefined. */
  readonly canPoll?: boolean | undefined;
  /** Yields only resolved timestamps, and leaves the rows to the client's `CommitIndex`. */
  readonly omitsRows?: boolean | undefined;
  /** Releases the GC barrier while the caller does not read for `historyTtlMs`, as if it had crashed. */
  readonly releasesWhenIdle?: boolean | undefined;
  /**
   * With `spillDirectory`, a transaction that exceeds the buffer arrives as several events. Events still ascend by
   * `ts`, but a row may be repeated, and only the cursors of `resolved` events are valid.
   */
  readonly splitsTransactions?: boolean | undefined;
  /**
   * The caller manages a GC barrier, so the feed acquires none if `since` is set. The feed still fails if GC
   * passes its position.
   */
  readonly hasExternalBarrier?: boolean | undefined;
}

export interface SubscribeOptions {
  readonly listener: SubscriptionListener;
  readonly signal?: AbortSignal | undefined;
  /** Polls instead of rejecting ranges whose changes TiKV would lose. */
  readonly pollsRawKeys?: boolean | undefined;
}

type FeedBarrier = Pick<GcBarrierHandle, "ts" | "signal" | "advance" | typeof Symbol.asyncDispose>;

/** The entry point of the lazily loaded change feed code. */
export interface FeedOpener {
  /** `ranges` must be sorted and disjoint. `startSignal` cancels only the start, not later reads. */
  startReader(
    ranges: readonly KeyRange[],
    options: ReaderOptions,
    startSignal: AbortSignal,
  ): Promise<ChangeReader>;
  /** Subscribes a watch or live query. The arguments are those of `startReader()`. */
  subscribe(
    ranges: readonly KeyRange[],
    options: SubscribeOptions,
    startSignal: AbortSignal,
  ): Promise<Subscription>;
  /** For a caller that reads its own snapshots, within the limits of watches and live queries. */
  createReadTurn(): ReadTurn;
}

export function createFeedOpener(context: ChangesContext): FeedOpener {
  return {
    startReader: (ranges, options, startSignal) => startReader(context, { ranges, options, startSignal }),
    createReadTurn: () => new ReadTurn(context.feed),
    subscribe: async (ranges, { listener, signal, pollsRawKeys }, startSignal) => {
      const { feed, defaults } = context;
      const isPolled = pollsRawKeys === true && hasRawKeys(feed, ranges);
      assertSupported(feed, isPolled ? [] : ranges);
      // The feed is shared, so one subscriber's signal must not end it.
      const sharedContext = { ...context, defaults: {} };
      const options = { canPoll: true, omitsRows: true };
      return await subscribe(feed, {
        ranges,
        listener,
        signal: anySignal(defaults.signal, signal),
        startSignal,
        start: (startSignal) =>
          isPolled
            ? Promise.resolve(startPolling(feed, startSignal))
            : startReader(sharedContext, { ranges, options, startSignal }),
      });
    },
  };
}

/** Asks for a poll once a second, until the signal aborts or the client closes. */
function startPolling(feed: FeedDependencies, signal: AbortSignal): ProgressSource {
  const { closing, settings: { environment: { clock } } } = feed.session;
  const message = 'A live query polls once a second, because its range includes keys that begin with "r", ' +
    "whose changes TiKV loses in API version 1: use another prefix, or API version 2";
  getOrCreateHub(feed).warn(message, message);
  const deadline = new Deadline(clock, Infinity, anySignal(closing, signal));
  return {
    nextOrStall: () => deadline.sleep(POLL_INTERVAL_MS, "poll").then(() => undefined),
    close: () => Promise.resolve(),
  };
}

async function startReader(
  context: ChangesContext,
  { ranges, options, startSignal }: {
    readonly ranges: readonly KeyRange[];
    readonly options: ReaderOptions;
    readonly startSignal: AbortSignal;
  },
): Promise<ChangeReader> {
  const { feed, clusterId, defaults, acquireBarrier } = context;
  const { since, historyTtlMs: ttlMs = HISTORY_TTL_MS } = options;
  const signal = anySignal(defaults.signal, options.signal);
  if (signal?.aborted) throw signal.reason;
  assertSupported(feed, ranges);
  // Fail now if the directory is unusable, not at the first large backlog.
  spillFileFactory(feed, options)?.().close();
  // Use encoded keys, so that a cursor is specific to its keyspace and data mode.
  const format = new CursorFormat({ clusterId, ranges: ranges.map((range) => feed.keys.encodeRange(range)) });
  const position = typeof since === "string"
    ? format.read(since)
    : since === undefined
    ? undefined
    : { commitTs: checkpointBefore(feed, since), startTs: MAX_TS };
  const ts = position === undefined ? undefined : checkpointOf(position) as Timestamp;
  const { background, settings: { environment } } = feed.session;
  const pendingBarrier = options.hasExternalBarrier && ts !== undefined
    ? noBarrier(ts)
    : acquireBarrier({ ts, ttlMs });
  const startAbort = anySignal(signal, startSignal);
  let gcBarrier: FeedBarrier;
  try {
    gcBarrier = await new Deadline(environment.clock, Infinity, startAbort).race(
      pendingBarrier,
      "acquire a GC barrier",
    );
  } catch (error) {
    if (startAbort?.aborted) {
      // The request may still reach PD, so release the GC barrier once it is acquired.
      const releaseBarrier = async (barrier: FeedBarrier): Promise<void> =>
        await barrier[Symbol.asyncDispose]();
      background.start("release the history of changes", () => pendingBarrier.then(releaseBarrier, () => {}));
    }
    throw toReaderError(error);
  }
  return new ChangeReader({
    context,
    gcBarrier,
    format,
    signal,
    options,
    ranges,
    startPosition: position ?? { commitTs: checkpointBefore(feed, gcBarrier.ts), startTs: MAX_TS },
  });
}

/** Reads one change feed, and holds a GC barrier at the current position. */
export class ChangeReader implements ItemSource<ReaderEvent>, BufferOwner {
  readonly #feedOptions: Omit<FeedOptions, "startPosition">;
  readonly #historyTtlMs: number;
  /** Replaced when the caller reaches the end of a truncated feed. */
  #feed: ChangeFeed;
  /** Undefined once released. */
  #gcBarrier: FeedBarrier | undefined;
  /** Whether the barrier was released because the caller stopped reading, and is not being acquired again. */
  #needsBarrier = false;
  /** When the last read returned; undefined during a read. */
  #idleSince: number | undefined;
  #idleTimer: Timer | undefined;
  #failure: { readonly error: unknown } | undefined;
  readonly #context: ChangesContext;
  readonly #format: CursorFormat;
  readonly #exceptSource: bigint | undefined;
  readonly #signal: AbortSignal | undefined;
  readonly #stopListening: (() => void) | undefined;
  /** The timestamp of the base snapshot, to which the changes apply. */
  readonly startTs: Timestamp;
  /** The position of the last event returned. */
  #position: FeedPosition;
  #releasePromise: Promise<void> = Promise.resolve();

  constructor({ context, gcBarrier, format, signal, options, ranges, startPosition }: {
    readonly context: ChangesContext;
    readonly gcBarrier: FeedBarrier;
    readonly format: CursorFormat;
    readonly signal: AbortSignal | undefined;
    readonly options: ReaderOptions;
    readonly ranges: readonly KeyRange[];
    readonly startPosition: FeedPosition;
  }) {
    const { exceptSource, maxBufferedBytes: maxBytes = DEFAULT_BUFFER_BYTES, canPoll = false } = options;
    this.#context = context;
    this.#format = format;
    this.#exceptSource = exceptSource === undefined ? undefined : BigInt(exceptSource);
    this.#signal = signal;
    this.#position = startPosition;
    this.startTs = gcBarrier.ts;
    const { safePoint } = context;
    const createSpillFile = spillFileFactory(context.feed, options);
    this.#feedOptions = {
      ranges,
      maxBytes,
      createSpillFile,
      splitsTransactions: options.splitsTransactions === true,
      canPoll,
      omitsRows: options.omitsRows === true,
      safePoint,
    };
    this.#historyTtlMs = options.historyTtlMs ?? HISTORY_TTL_MS;
    this.#feed = new ChangeFeed(context.feed, { ...this.#feedOptions, startPosition });
    if (!this.#feedOptions.omitsRows) getOrCreateHub(context.feed).bufferBudget.owners.add(this);
    if (options.releasesWhenIdle === true) this.#checkIdle();
    this.#hold(gcBarrier);
    this.#stopListening = signal && onAborted(signal, this.#onAbort);
    if (signal?.aborted) this.#onAbort();
  }

  get maxBytes(): number {
    return this.#feedOptions.maxBytes;
  }

  get bufferedBytes(): number {
    return this.#feed.bufferedBytes;
  }

  /**
   * Halves the buffer. If the caller is busy or stuck, nothing is fetched until it has read the older half, so that
   * slow feeds do not evict each other at every event.
   */
  shed(): void {
    const message = "The change feeds of this client exceed their total buffer limit: " +
      "the largest backlogs are dropped and fetched again";
    getOrCreateHub(this.#context.feed).warn(message, message);
    const { createSpillFile, splitsTransactions } = this.#feedOptions;
    const keptBytes = this.bufferedBytes / 2;
    // The position cannot express a partly delivered transaction.
    const canTruncate = this.#idleSince !== undefined && !splitsTransactions;
    if (!canTruncate || createSpillFile !== undefined) this.#feed.shrink();
    if (canTruncate && this.bufferedBytes > keptBytes) this.#feed.truncate();
  }

  async next(): Promise<ReaderEvent> {
    for (;;) {
      const event = await this.nextOrStall();
      if (event !== undefined) return event;
    }
  }

  /** The next event, or undefined once a second while the feed is stalled. */
  async nextOrStall(): Promise<ReaderEvent | undefined> {
    this.#idleSince = undefined;
    try {
      return await this.#read();
    } finally {
      this.#idleSince = this.#now;
    }
  }

  async close(): Promise<void> {
    this.#stopListening?.();
    this.#fail(new TikvError("closed", "The change feed was closed"));
    const { environment } = this.#context.feed.session.settings;
    this.#release();
    if (this.#signal?.aborted) return;
    // Wait briefly, so that GC is unblocked on return, but do not hang if PD is unavailable.
    const deadline = Deadline.after(environment.clock, RELEASE_TIMEOUT_MS);
    await deadline.race(this.#releasePromise, "release the history of changes").catch(() => {});
  }

  get #now(): number {
    return this.#context.feed.session.settings.environment.clock.now();
  }

  async #read(): Promise<ReaderEvent | undefined> {
    if (this.#failure !== undefined) throw this.#failure.error;
    // Requesting the next event acknowledges the previous one.
    this.#gcBarrier?.advance(checkpointOf(this.#position) as Timestamp);
    if (this.#needsBarrier && this.#position.startTs === MAX_TS) void this.#reacquireBarrier();
    for (;;) {
      const feed = this.#feed;
      const item = await feed.next();
      if (item === undefined && feed.isTruncated) {
        feed.close(undefined);
        this.#feed = new ChangeFeed(this.#context.feed, {
          ...this.#feedOptions,
          startPosition: this.#position,
        });
        continue;
      }
      if (item === undefined) {
        if (feed.isAbandoned) this.#release();
        return undefined;
      }
      if (item.kind === "resolved") {
        const { ts } = item;
        this.#position = { commitTs: ts, startTs: MAX_TS };
        return {
          kind: "resolved",
          ts,
          startTs: undefined,
          rows: [],
          cursor: this.#format.write(this.#position),
        };
      }
      const { commitTs, startTs, txnSource, rows } = item.txn;
      if (txnSource === this.#exceptSource && txnSource !== 0n) continue;
      this.#position = { commitTs, startTs };
      const { keys } = this.#context.feed;
      return {
        kind: "transaction",
        ts: commitTs,
        startTs,
        rows: rows.map((row) => ({ ...row, key: keys.decodeKey(row.key) })),
        cursor: this.#format.write(this.#position),
      };
    }
  }

  #checkIdle(): void {
    const { feed } = this.#context;
    const limitMs = Math.max(this.#historyTtlMs, HISTORY_TTL_MS);
    const remainingMs = limitMs - (this.#now - (this.#idleSince ?? this.#now));
    if (feed.session.closing.aborted) return;
    this.#idleTimer = feed.session.settings.environment.clock.timer(
      remainingMs > 0 ? remainingMs : limitMs,
      () => this.#checkIdle(),
      { background: true },
    );
    if (remainingMs > 0 || this.#gcBarrier === undefined) return;
    const message = 'A change feed has not been read for "historyTtlMs", and no longer blocks GC';
    getOrCreateHub(feed).warn(message, message);
    this.#release();
    this.#needsBarrier = true;
  }

  /**
   * Fails while the position is behind the GC safe point, and is retried after the next resolved event. The
   * buffered changes remain valid, and the feed itself detects missing history.
   */
  async #reacquireBarrier(): Promise<void> {
    this.#needsBarrier = false;
    try {
      const ts = checkpointOf(this.#position) as Timestamp;
      this.#hold(await this.#context.acquireBarrier({ ts, ttlMs: this.#historyTtlMs }));
      if (this.#failure !== undefined) this.#release();
    } catch {
      this.#needsBarrier = true;
    }
  }

  #hold(gcBarrier: FeedBarrier): void {
    this.#gcBarrier = gcBarrier;
    gcBarrier.signal.addEventListener("abort", this.#onBarrierLost);
    if (gcBarrier.signal.aborted) this.#onBarrierLost();
  }

  #release(): void {
    const gcBarrier = this.#gcBarrier;
    if (gcBarrier === undefined) return;
    this.#gcBarrier = undefined;
    gcBarrier.signal.removeEventListener("abort", this.#onBarrierLost);
    const releasePromise = this.#releasePromise = Promise.resolve(gcBarrier[Symbol.asyncDispose]());
    this.#context.feed.session.background.start("release the history of changes", () => releasePromise);
  }

  #fail(error: unknown): void {
    this.#failure ??= { error };
    this.#feed.close(error);
    this.#idleTimer?.cancel();
    getOrCreateHub(this.#context.feed).bufferBudget.owners.delete(this);
  }

  readonly #onBarrierLost = (): void => this.#fail(toReaderError(this.#gcBarrier?.signal.reason));
  readonly #onAbort = (): void => {
    this.#fail(this.#signal?.reason);
    // The caller may never read again.
    this.#release();
  };
}

function noBarrier(ts: Timestamp): Promise<FeedBarrier> {
  const { signal } = new AbortController();
  return Promise.resolve({ ts, signal, advance: () => {}, [Symbol.asyncDispose]: () => Promise.resolve() });
}

function spillFileFactory(
  { session }: FeedDependencies,
  { spillDirectory }: ChangesOptions,
): (() => SpillFile) | undefined {
  if (spillDirectory === undefined) return undefined;
  return () => new SpillFile(spillDirectory, session.settings.environment.random);
}

/** Converts a GC barrier's `snapshot-too-old` error to a feed error, since the barrier is internal. */
function toReaderError(error: unknown): unknown {
  if (!(error instanceof SnapshotTooOldError)) return error;
  return historyLostError(error.ts, { safePoint: error.safePoint, cause: error });
}

/** Returns the checkpoint that covers all writes made after `ts`. */
function checkpointBefore({ keys }: FeedDependencies, ts: bigint): bigint {
  return keys.mode === "raw" ? ts - RAW_TIMESTAMP_AGE : ts;
}

/** Returns the checkpoint for a position. A partly delivered commitTs is fetched again. */
function checkpointOf({ commitTs, startTs }: FeedPosition): bigint {
  return startTs === MAX_TS ? commitTs : commitTs - 1n;
}

/** Rejects feeds that would lose changes or crash TiKV. */
function assertSupported(feed: FeedDependencies, ranges: readonly KeyRange[]): void {
  const { session: { settings }, keys } = feed;
  if (keys.apiVersion === "v2") return;
  if (keys.mode === "raw") {
    const message = `Raw change feeds need API version 2: raw data has no timestamps in "${keys.apiVersion}"`;
    throw new TikvError("unsupported", message);
  }
  if (settings.dataMode === "mixed") {
    const reason = "a raw write to a subscribed region can crash TiKV";
    throw new TikvError(
      "unsupported",
      `Change feeds are unsupported in "dataMode" "mixed" of API version 1: ${reason}`,
    );
  }
  if (hasRawKeys(feed, ranges)) {
    const reason = "TiKV loses their changes in API version 1; use another prefix, or two ranges, " +
      'up to "r" and from "s"';
    throw new TikvError(
      "unsupported",
      `The change feed's range includes keys that begin with "r": ${reason}`,
    );
  }
}

function hasRawKeys({ keys }: FeedDependencies, ranges: readonly KeyRange[]): boolean {
  return keys.apiVersion !== "v2" && ranges.some((range) => intersect(range, RAW_KEYS) !== undefined);
}

const POLL_INTERVAL_MS = 1_000;
const HISTORY_TTL_MS = 300_000;
/**
 * The assumed maximum age of a raw write's timestamp. Stores prefetch timestamps 3 s ahead
 * (`causal-ts.alloc-ahead-buffer`), and they can be older under load.
 */
const RAW_TIMESTAMP_AGE = timestampOf(10_000);
/** How long `close()` waits for PD. */
const RELEASE_TIMEOUT_MS = 1_000;
