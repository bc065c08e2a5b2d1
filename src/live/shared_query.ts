// SPDX-License-Identifier: Apache-2.0
// A result stays current until a commit invalidates its read set. Between runs, a query listens only to that read
// set; during a run, to all its ranges. If commits may have been missed or dropped, the read set is validated against
// the cluster.

import { onAborted } from "../async/sync/abort.ts";
import type { Clock } from "../async/time/clock.ts";
import { Sleeper } from "../async/time/sleeper.ts";
import { attachToJson } from "../bytes/json_form.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import type { SnapshotReason } from "../changes/feed_hub.ts";
import type { ItemSource } from "../changes/lazy_iterator.ts";
import type { FeedOpener } from "../changes/reader.ts";
import type { RowChange } from "../changes/row_matcher.ts";
import type { Subscription } from "../changes/subscription.ts";
import { getInternals } from "../client/internals.ts";
import { type RetryTask, retryWithBackoff } from "../client/retrying.ts";
import { TikvError } from "../errors.ts";
import type { Timestamp } from "../types.ts";
import { type Query, ReadSetIndex, revalidate, runQuery } from "./query_run.ts";

/** One result of a live query. */
export interface LiveResult<T> {
  /** The callback's return value. All subscribers receive the same object. */
  readonly value: T;
  /** The timestamp of the snapshot that the callback read. */
  readonly ts: Timestamp;
}

export interface SharedQueryOptions<T> extends Query<T> {
  readonly loadFeedOpener: () => Promise<FeedOpener>;
  readonly minIntervalMs: number;
  /** Called when the last subscriber unsubscribes or the query fails. */
  readonly onEnd: () => void;
}

/** Keeps one query's result current for its subscribers. */
export class SharedQuery<T> {
  readonly #options: SharedQueryOptions<T>;
  readonly #clock: Clock;
  readonly #abortController = new AbortController();
  readonly #subscribers = new Set<Sleeper>();
  readonly #refreshSignal: Sleeper;
  /** Settles when the feed is closed. */
  readonly #feedTask: Promise<void>;
  #result: LiveResult<T> | undefined;
  #failure: { readonly error: unknown } | undefined;
  /** Undefined while the result is missing or outdated. */
  #readSetIndex: ReadSetIndex | undefined;
  #needsValidation = false;
  /** Undefined until the feed has started; replaced after it fails. */
  #subscription: Subscription | undefined;
  #nextRunAt = -Infinity;
  /** The number of subscribers that wait for a result, and when the last one stopped waiting. */
  #waitingCount = 0;
  #waitedAt = Infinity;
  /** Changes received during a run. They are checked once its read set is known. */
  #bufferedChanges: { readonly rows: RowChange[]; sizeBytes: number } | undefined;

  constructor(options: SharedQueryOptions<T>) {
    this.#options = options;
    this.#clock = getInternals(options.client).environment.clock;
    this.#refreshSignal = new Sleeper(this.#clock);
    const fail = (error: unknown): void => this.#end(error);
    this.#feedTask = retryWithBackoff(
      this.#task("The change feed of a live query"),
      () => this.#consumeFeed(),
    ).catch(
      fail,
    );
    this.#refreshLoop().catch(fail);
  }

  get ranges(): readonly KeyRange[] {
    return this.#options.ranges;
  }

  subscribe(signal: AbortSignal | undefined): ItemSource<LiveResult<T>> {
    const notifier = new Sleeper(this.#clock);
    this.#subscribers.add(notifier);
    let lastDelivered: LiveResult<T> | undefined;
    const close = async (): Promise<void> => {
      stopListening?.();
      this.#subscribers.delete(notifier);
      notifier.wake();
      if (this.#subscribers.size > 0) return;
      this.#end(closedError());
      await this.#feedTask;
    };
    const stopListening = signal && onAborted(signal, () => void close());
    const waitForResult = async (): Promise<LiveResult<T>> => {
      for (;;) {
        signal?.throwIfAborted();
        if (this.#failure !== undefined) throw this.#failure.error;
        if (!this.#subscribers.has(notifier)) throw closedError();
        if (this.#result !== undefined && this.#result !== lastDelivered) return lastDelivered = this.#result;
        await notifier.wait(Infinity);
      }
    };
    const next = async (): Promise<LiveResult<T>> => {
      this.#waitingCount++;
      if (this.#result === undefined) this.#refreshSignal.wake();
      try {
        return await waitForResult();
      } finally {
        this.#waitingCount--;
        this.#waitedAt = this.#clock.now();
      }
    };
    return { next, close };
  }

  #task(name: string): RetryTask {
    return { client: this.#options.client, name, signal: this.#abortController.signal };
  }

  /** Rejects when the feed fails or the query ends. */
  async #consumeFeed(): Promise<void> {
    const { signal } = this.#abortController;
    const { subscribe } = await this.#options.loadFeedOpener();
    const ended = Promise.withResolvers<{ readonly error: unknown }>();
    const listener = {
      onCommit: (row: RowChange): void => this.#onRow(row),
      onGap: (): void => this.#requestValidation(),
      onError: (error: unknown): void => ended.resolve({ error }),
    };
    const subscription = await subscribe(this.ranges, { listener, pollsRawKeys: true }, signal);
    const stopListening = onAborted(signal, () => listener.onError(signal.reason));
    try {
      signal.throwIfAborted();
      this.#subscription = subscription;
      this.#listen();
      this.#requestValidation();
      throw (await ended.promise).error;
    } finally {
      stopListening();
      await subscription.close();
    }
  }

  #listen(): void {
    const isRunning = this.#bufferedChanges !== undefined;
    this.#subscription?.listenTo(
      isRunning ? { keys: [], ranges: this.ranges } : this.#readSetIndex?.interest,
    );
  }

  #onRow(row: RowChange): void {
    const buffered = this.#bufferedChanges;
    if (buffered !== undefined) {
      buffered.sizeBytes += ROW_OVERHEAD_BYTES + row.key.length + (row.value?.length ?? 0) +
        (row.oldValue?.length ?? 0);
      if (buffered.sizeBytes <= MAX_PENDING_BYTES) return void buffered.rows.push(row);
      this.#bufferedChanges = undefined;
      this.#listen();
      this.#requestValidation();
    } else if (this.#readSetIndex?.isChangedBy(row) === true) this.#invalidate();
  }

  #invalidate(): void {
    this.#readSetIndex = undefined;
    this.#listen();
    this.#subscription?.readTurn.cancelPoll();
    this.#refreshSignal.wake();
  }

  #requestValidation(): void {
    this.#needsValidation = true;
    this.#refreshSignal.wake();
  }

  async #refreshLoop(): Promise<void> {
    const task = this.#task("A live query");
    const { signal } = task;
    for (
      await this.#refreshSignal.wait(Infinity, signal);
      !signal.aborted;
      await this.#refreshSignal.wait(Infinity, signal)
    ) {
      if (this.#waitingCount === 0 && this.#clock.now() - this.#waitedAt > UNREAD_MS) {
        // Nobody reads, so drop an outdated result instead of refreshing it. The next read runs the query.
        if (this.#needsValidation) this.#readSetIndex = undefined;
        if (this.#readSetIndex === undefined) this.#result = undefined;
        this.#listen();
        continue;
      }
      if (this.#needsValidation) await retryWithBackoff(task, () => this.#validate());
      let reason: SnapshotReason = this.#result === undefined ? "initial" : "commit";
      await retryWithBackoff(task, async () => {
        // Retries wait with the polls, so that queries on a failed store do not delay the others.
        if (this.#readSetIndex === undefined) await this.#run(reason).finally(() => reason = "poll");
      });
      await new Sleeper(this.#clock).wait(Math.max(0, this.#nextRunAt - this.#clock.now()), signal);
    }
  }

  async #validate(): Promise<void> {
    const [reads, subscription] = [this.#readSetIndex?.reads, this.#subscription];
    if (reads === undefined || subscription === undefined) return;
    const { signal } = this.#abortController;
    const permit = await subscription.readTurn.acquire("poll", signal);
    if (permit === undefined) return;
    const { maxCommitTs } = subscription;
    this.#needsValidation = false;
    this.#nextRunAt = this.#clock.now() + this.#options.minIntervalMs;
    const ts = await revalidate(reads, { client: this.#options.client, signal }).finally(permit.release);
    if (ts === undefined) this.#invalidate();
    else if (ts < maxCommitTs) this.#requestValidation();
  }

  /** The run and its timeout start when it has a permit, so that a long queue only delays it. */
  async #run(reason: SnapshotReason): Promise<void> {
    const subscription = this.#subscription;
    const { signal } = this.#abortController;
    const permit = await subscription?.readTurn.acquire(reason, signal);
    if (subscription === undefined || permit === undefined) return;
    const { maxCommitTs } = subscription;
    const { rows } = this.#bufferedChanges = { rows: [] as RowChange[], sizeBytes: 0 };
    this.#needsValidation = false;
    this.#nextRunAt = this.#clock.now() + this.#options.minIntervalMs;
    this.#listen();
    try {
      const { value, ts, reads } = await runQuery(this.#options, { signal, onIdle: permit.release });
      const readSetIndex = new ReadSetIndex(reads, ts);
      if (rows.some((row) => readSetIndex.isChangedBy(row))) this.#refreshSignal.wake();
      else this.#readSetIndex = readSetIndex;
      this.#result = attachToJson({ value, ts });
      for (const subscriber of this.#subscribers) subscriber.wake();
      if (ts < maxCommitTs) this.#requestValidation();
    } finally {
      permit.release();
      this.#bufferedChanges = undefined;
      this.#listen();
    }
  }

  #end(error: unknown): void {
    if (this.#failure !== undefined) return;
    this.#failure = { error };
    this.#abortController.abort(error);
    this.#options.onEnd();
    for (const subscriber of this.#subscribers) subscriber.wake();
  }
}

function closedError(): TikvError {
  return new TikvError("closed", "The live query was closed");
}

const UNREAD_MS = 10_000;
const MAX_PENDING_BYTES = 4 * 1024 * 1024;
/** The approximate memory overhead per row, excluding its key and values. */
const ROW_OVERHEAD_BYTES = 512;
