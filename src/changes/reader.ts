// SPDX-License-Identifier: Apache-2.0

import { onAborted } from "../async/sync/abort.ts";
import { Deadline } from "../async/time/deadline.ts";
import type { Permit } from "../async/sync/semaphore.ts";
import { intersect, type KeyRange } from "../bytes/key_range.ts";
import { SnapshotTooOldError, TikvError } from "../errors.ts";
import { anySignal } from "../observe/lifecycle.ts";
import { type CallOptions, MAX_TS, type Timestamp, timestampOf } from "../types.ts";
import type { GcBarrierHandle, GcBarrierOptions } from "../admin/gc/barrier_handle.ts";
import type { SafePointQuery } from "../admin/gc/safe_point_query.ts";
import { defaultMemoryLimit } from "../async/runtime.ts";
import type { ChangesOptions } from "./changes_options.ts";
import { CursorFormat, type FeedPosition } from "./cursor.ts";
import { ChangeFeed } from "./feed.ts";
import { historyLostError, RAW_KEYS } from "./feed_error.ts";
import { getOrCreateHub, type SnapshotReason } from "./feed_hub.ts";
import type { FeedDependencies } from "./feed_dependencies.ts";
import type { ItemSource } from "./lazy_iterator.ts";
import type { RowChange } from "./row_matcher.ts";
import { SpillFile } from "./spilled_changes.ts";

export interface ChangesContext {
  readonly feed: FeedDependencies;
  readonly clusterId: bigint;
  readonly defaults: CallOptions;
  readonly safePoint: SafePointQuery;
  /** Acquires a GC barrier. The client's default signal does not cancel it. */
  readonly acquireBarrier: (options: GcBarrierOptions) => Promise<GcBarrierHandle>;
}

/** An event whose keys have no keyspace prefix, before codecs are applied. */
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
  /**
   * Receives each committed row as it arrives: before it is resolved, in any order, and at least once. The
   * callback must not modify the row's bytes, which are shared with the event delivered later.
   */
  readonly onCommit?: ((row: RowChange) => void) | undefined;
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

type FeedBarrier = Pick<GcBarrierHandle, "ts" | "signal" | "advance" | typeof Symbol.asyncDispose>;

/** The entry point of the lazily loaded change feed code. */
export interface FeedOpener {
  /** `ranges` must be sorted and disjoint. `startSignal` cancels only the start, not later reads. */
  startReader(
    ranges: readonly KeyRange[],
    options: ReaderOptions,
    startSignal: AbortSignal,
  ): Promise<ChangeReader>;
}

export function createFeedOpener(context: ChangesContext): FeedOpener {
  return {
    startReader: (ranges, options, startSignal) => startReader(context, { ranges, options, startSignal }),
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
export class ChangeReader implements ItemSource<ReaderEvent> {
  readonly #feed: ChangeFeed;
  readonly #gcBarrier: FeedBarrier;
  readonly #context: ChangesContext;
  readonly #format: CursorFormat;
  readonly #exceptSource: bigint | undefined;
  readonly #signal: AbortSignal | undefined;
  readonly #stopListening: (() => void) | undefined;
  /** The timestamp of the base snapshot, to which the changes apply. */
  readonly startTs: Timestamp;
  /** The position of the last event returned. */
  #position: FeedPosition;
  #releasePromise: Promise<void> | undefined;

  constructor({ context, gcBarrier, format, signal, options, ranges, startPosition }: {
    readonly context: ChangesContext;
    readonly gcBarrier: FeedBarrier;
    readonly format: CursorFormat;
    readonly signal: AbortSignal | undefined;
    readonly options: ReaderOptions;
    readonly ranges: readonly KeyRange[];
    readonly startPosition: FeedPosition;
  }) {
    const { exceptSource, maxBufferedBytes: maxBytes = DEFAULT_BUFFER_BYTES, canPoll = false, onCommit } =
      options;
    this.#context = context;
    this.#format = format;
    this.#exceptSource = exceptSource === undefined ? undefined : BigInt(exceptSource);
    this.#signal = signal;
    this.#position = startPosition;
    this.startTs = gcBarrier.ts;
    const { safePoint } = context;
    const createSpillFile = spillFileFactory(context.feed, options);
    this.#feed = new ChangeFeed(context.feed, {
      ranges,
      startPosition,
      maxBytes,
      createSpillFile,
      splitsTransactions: options.splitsTransactions === true,
      canPoll,
      onCommit: onCommit && ((row) => onCommit({ ...row, key: context.feed.keys.decodeKey(row.key) })),
      safePoint,
    });
    this.#gcBarrier = gcBarrier;
    gcBarrier.signal.addEventListener("abort", this.#onBarrierLost);
    if (gcBarrier.signal.aborted) this.#onBarrierLost();
    this.#stopListening = signal && onAborted(signal, this.#onAbort);
    if (signal?.aborted) this.#onAbort();
  }

  get hasMore(): boolean {
    return this.#feed.hasMore;
  }

  async next(): Promise<ReaderEvent> {
    for (;;) {
      const event = await this.nextOrStall();
      if (event !== undefined) return event;
    }
  }

  /** The next event, or undefined once a second while the feed is stalled. */
  async nextOrStall(): Promise<ReaderEvent | undefined> {
    // Requesting the next event acknowledges the previous one.
    this.#gcBarrier.advance(checkpointOf(this.#position) as Timestamp);
    for (;;) {
      const item = await this.#feed.next();
      if (item === undefined) {
        if (this.#feed.isAbandoned) void this.#release();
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

  /** Makes a waiting `nextOrStall()` return undefined. */
  interrupt(): void {
    this.#feed.interrupt();
  }

  /** Acquires a permit for a snapshot read. */
  acquireReadPermit(kind: SnapshotReason, signal: AbortSignal | undefined): Promise<Permit> {
    const { feed } = this.#context;
    const deadline = new Deadline(
      feed.session.settings.environment.clock,
      Infinity,
      anySignal(this.#signal, signal),
    );
    return getOrCreateHub(feed).readSemaphores[kind].acquire(deadline, "read the watched keys");
  }

  /** Emits a rate-limited warning. */
  warn(message: string, cause: unknown): void {
    getOrCreateHub(this.#context.feed).warn(message, message, cause);
  }

  async close(): Promise<void> {
    this.#stopListening?.();
    this.#feed.close(new TikvError("closed", "The change feed was closed"));
    const { environment } = this.#context.feed.session.settings;
    const releasePromise = this.#release();
    if (this.#signal?.aborted) return;
    // Wait briefly, so that GC is unblocked on return, but do not hang if PD is unavailable.
    const deadline = Deadline.after(environment.clock, RELEASE_TIMEOUT_MS);
    await deadline.race(releasePromise, "release the history of changes").catch(() => {});
  }

  #release(): Promise<void> {
    if (this.#releasePromise !== undefined) return this.#releasePromise;
    this.#gcBarrier.signal.removeEventListener("abort", this.#onBarrierLost);
    const releasePromise = this.#releasePromise = Promise.resolve(this.#gcBarrier[Symbol.asyncDispose]());
    this.#context.feed.session.background.start("release the history of changes", () => releasePromise);
    return releasePromise;
  }

  readonly #onBarrierLost = (): void => this.#feed.close(toReaderError(this.#gcBarrier.signal.reason));
  readonly #onAbort = (): void => this.#feed.close(this.#signal?.reason);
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
function assertSupported(
  { session: { settings }, keys }: FeedDependencies,
  ranges: readonly KeyRange[],
): void {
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
  if (ranges.some((range) => intersect(range, RAW_KEYS) !== undefined)) {
    const reason = 'TiKV loses their changes in API version 1; use two ranges, up to "r" and from "s"';
    throw new TikvError(
      "unsupported",
      `The change feed's range includes keys that begin with "r": ${reason}`,
    );
  }
}

const HISTORY_TTL_MS = 300_000;
/**
 * The assumed maximum age of a raw write's timestamp. Stores prefetch timestamps 3 s ahead
 * (`causal-ts.alloc-ahead-buffer`), and they can be older under load.
 */
const RAW_TIMESTAMP_AGE = timestampOf(10_000);
/** How long `close()` waits for PD. */
const RELEASE_TIMEOUT_MS = 1_000;
const DEFAULT_BUFFER_BYTES = defaultMemoryLimit({ standardMib: 64, workersMib: 16 });
