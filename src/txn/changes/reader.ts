// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../../async/deadline.ts";
import { compareEnds, type KeyRange } from "../../bytes/key_range.ts";
import { SnapshotTooOldError, TikvError } from "../../errors.ts";
import { eitherOf } from "../../plan/session.ts";
import { compareBytes } from "../../bytes/compare.ts";
import type { CallOptions, Timestamp } from "../../types.ts";
import type { HeldHistory, HoldHistoryOptions } from "../gc/history.ts";
import type { SafePointQuery } from "../gc/safe_point_query.ts";
import { MAX_TS } from "../timestamps.ts";
import type { ChangesOptions } from "./changes_options.ts";
import { CursorFormat, type Position } from "./cursor.ts";
import { ChangeFeed, type FeedParts } from "./feed.ts";
import { goneError } from "./feed_error.ts";
import type { Source } from "./lazy_iterator.ts";
import type { RowChange } from "./row_matcher.ts";

/** What changes are read with. */
export interface ChangesContext {
  readonly feed: FeedParts;
  readonly clusterId: bigint;
  readonly defaults: CallOptions;
  readonly safePoint: SafePointQuery;
  /** Is not ended by the signal of the defaults. */
  readonly hold: (options: HoldHistoryOptions) => Promise<HeldHistory>;
}

/** An event with the keys of the client, not decoded yet. */
export interface ReaderEvent {
  readonly kind: "transaction" | "resolved";
  readonly ts: bigint;
  readonly startTs: bigint | undefined;
  readonly rows: readonly RowChange[];
  readonly cursor: string;
}

/** Reads changes for one reader. */
export interface FeedStart {
  /** Takes ranges in order, and apart from each other. `leaving` ends the start, and not the reading. */
  startReader(
    ranges: readonly KeyRange[],
    options: ChangesOptions,
    leaving: AbortSignal,
  ): Promise<ChangeReader>;
}

/** The way from a client to its changes. */
export function feedStartOf(context: ChangesContext): FeedStart {
  return {
    startReader: (ranges, options, leaving) => startReader(context, { ranges, options, leaving }),
  };
}

async function startReader(
  context: ChangesContext,
  { ranges, options, leaving }: {
    readonly ranges: readonly KeyRange[];
    readonly options: ChangesOptions;
    readonly leaving: AbortSignal;
  },
): Promise<ChangeReader> {
  const { feed, clusterId, defaults, hold } = context;
  const { since, historyTtlMs: ttlMs = HISTORY_TTL_MS } = options;
  const signal = eitherOf(defaults.signal, options.signal);
  if (signal?.aborted) throw signal.reason;
  assertServable(feed, ranges);
  // In the keys of the cluster, so that each keyspace and kind of data has cursors of its own.
  const format = new CursorFormat({ clusterId, ranges: ranges.map((range) => feed.keys.encodeRange(range)) });
  const position = typeof since === "string"
    ? format.read(since)
    : since === undefined
    ? undefined
    : { commitTs: before(feed, since), startTs: MAX_TS };
  const ts = position === undefined ? undefined : beginningOf(position) as Timestamp;
  const { background, settings: { environment } } = feed.session;
  const holding = hold({ ts, ttlMs });
  const ending = eitherOf(signal, leaving);
  let held: HeldHistory;
  try {
    held = await new Deadline(environment.clock, Infinity, ending).race(holding, "hold history");
  } catch (error) {
    if (ending?.aborted) {
      // PD may hear of it all the same, and would keep what nobody needs.
      const drop = async (late: HeldHistory): Promise<void> => await late[Symbol.asyncDispose]();
      background.start("release the history of changes", () => holding.then(drop, () => {}));
    }
    throw asReader(error);
  }
  return new ChangeReader({
    context,
    held,
    format,
    signal,
    options,
    ranges,
    seen: position ?? { commitTs: before(feed, held.ts), startTs: MAX_TS },
  });
}

/** One pass over the changes from some position on. */
export class ChangeReader implements Source<ReaderEvent> {
  readonly #feed: ChangeFeed;
  readonly #history: HeldHistory;
  readonly #context: ChangesContext;
  readonly #format: CursorFormat;
  readonly #exceptSource: bigint | undefined;
  readonly #signal: AbortSignal | undefined;
  /** When this reading began: a snapshot of that moment is what the changes come on top of. */
  readonly startTs: Timestamp;
  /** What the reader was given last. */
  #given: Position;

  constructor({ context, held, format, signal, options, ranges, seen }: {
    readonly context: ChangesContext;
    readonly held: HeldHistory;
    readonly format: CursorFormat;
    readonly signal: AbortSignal | undefined;
    readonly options: ChangesOptions;
    readonly ranges: readonly KeyRange[];
    readonly seen: Position;
  }) {
    const { exceptSource, maxBufferedBytes: maxBytes = BUFFERED_BYTES } = options;
    this.#context = context;
    this.#format = format;
    this.#exceptSource = exceptSource;
    this.#signal = signal;
    this.#given = seen;
    this.startTs = held.ts;
    const { safePoint } = context;
    this.#feed = new ChangeFeed(context.feed, { ranges, seen, maxBytes, safePoint });
    this.#history = held;
    held.signal.addEventListener("abort", this.#onLost);
    if (held.signal.aborted) this.#onLost();
    signal?.addEventListener("abort", this.#onAbort);
    if (signal?.aborted) this.#onAbort();
  }

  /** Whether there is something that need not be waited for. */
  get hasMore(): boolean {
    return this.#feed.hasMore;
  }

  async next(): Promise<ReaderEvent> {
    // Whoever asks for the next one is done with the last one.
    this.#history.advance(beginningOf(this.#given) as Timestamp);
    for (;;) {
      const item = await this.#feed.next();
      if (item.kind === "resolved") {
        const { ts } = item;
        this.#given = { commitTs: ts, startTs: MAX_TS };
        return {
          kind: "resolved",
          ts,
          startTs: undefined,
          rows: [],
          cursor: this.#format.write(this.#given),
        };
      }
      const { commitTs, startTs, source, rows } = item.txn;
      if (source === this.#exceptSource && source !== 0n) continue;
      this.#given = { commitTs, startTs };
      const { keys } = this.#context.feed;
      return {
        kind: "transaction",
        ts: commitTs,
        startTs,
        rows: rows.map((row) => ({ ...row, key: keys.decodeKey(row.key) })),
        cursor: this.#format.write(this.#given),
      };
    }
  }

  async close(): Promise<void> {
    this.#signal?.removeEventListener("abort", this.#onAbort);
    this.#feed.close(new TikvError("closed", "Cannot go on reading changes: the reader has left"));
    const { background, settings: { environment } } = this.#context.feed.session;
    this.#history.signal.removeEventListener("abort", this.#onLost);
    const released = Promise.resolve(this.#history[Symbol.asyncDispose]());
    background.start("release the history of changes", () => released);
    if (this.#signal?.aborted) return;
    // Once it is over, garbage collection is free. But nobody waits for a PD that is away.
    const deadline = Deadline.after(environment.clock, RELEASE_MS);
    await deadline.race(released, "release the history of changes").catch(() => {});
  }

  readonly #onLost = (): void => this.#feed.close(asReader(this.#history.signal.reason));
  readonly #onAbort = (): void => this.#feed.close(this.#signal?.reason);
}

/** A reader knows of no barrier. */
function asReader(error: unknown): unknown {
  if (!(error instanceof SnapshotTooOldError)) return error;
  return goneError(error.ts, { safePoint: error.safePoint, cause: error });
}

/** Where to begin, so that whatever is written from a moment on comes later. */
function before({ keys }: FeedParts, ts: bigint): bigint {
  return keys.mode === "raw" ? ts - RAW_AGE : ts;
}

/** Everything up to here was seen; the rest of what has the next timestamp has to be told again. */
function beginningOf({ commitTs, startTs }: Position): bigint {
  return startTs === MAX_TS ? commitTs : commitTs - 1n;
}

/** Refuses what a store would tell wrong, or not survive. */
function assertServable({ session: { settings }, keys }: FeedParts, ranges: readonly KeyRange[]): void {
  if (keys.apiVersion === "v2") return;
  if (keys.mode === "raw") {
    const why = `it has no timestamps in API version "${keys.apiVersion}"`;
    throw new TikvError("unsupported", `Cannot read changes of raw data: ${why}, expected API version 2`);
  }
  if (settings.mode === "mixed") {
    const why = "stores take raw data for that of transactions in their feeds, and some of it ends them";
    throw new TikvError(
      "unsupported",
      `Cannot read changes in "mode" "mixed" of API version 1: ${why}; expected transactions only`,
    );
  }
  // The first byte is taken for the kind of data in every version (`sink_put` in `components/cdc` of TiKV).
  const isUnsafe = ranges.some(({ start, end }) =>
    compareBytes(start, AFTER_RAW) < 0 && compareEnds(end, RAW) > 0
  );
  if (!isUnsafe) return;
  const why = 'stores of API version 1 lose changes of keys that begin with "r"';
  throw new TikvError(
    "unsupported",
    `Cannot read changes of the range: ${why}; expected a range without them`,
  );
}

const RAW = new Uint8Array([0x72]);
const AFTER_RAW = new Uint8Array([0x73]);
const HISTORY_TTL_MS = 300_000;
/**
 * Raw writes get timestamps that their store has in stock, which are 3 s old (`causal-ts.alloc-ahead-buffer`), and
 * more where it is short of time.
 */
const RAW_AGE = 10_000n << 18n;
/** Time for PD to answer a reader that leaves. */
const RELEASE_MS = 1_000;
const BUFFERED_BYTES = 64 * 1024 * 1024;
