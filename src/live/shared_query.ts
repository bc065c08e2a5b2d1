// SPDX-License-Identifier: Apache-2.0
// The feed reports every commit after its startTs at least once, in any order. A result stays current until a
// change invalidates its read set. If changes may have been missed or dropped, the read set is validated
// against the cluster.

import { onAborted } from "../async/sync/abort.ts";
import type { Clock } from "../async/time/clock.ts";
import { Sleeper } from "../async/time/sleeper.ts";
import { attachToJson } from "../bytes/json_form.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import type { ItemSource } from "../changes/lazy_iterator.ts";
import type { FeedOpener } from "../changes/reader.ts";
import type { RowChange } from "../changes/row_matcher.ts";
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
  /** The highest commitTs that the feed has reported, or the feed's startTs if that is higher. */
  #maxCommitTs = 0n;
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
    const next = async (): Promise<LiveResult<T>> => {
      for (;;) {
        signal?.throwIfAborted();
        if (this.#failure !== undefined) throw this.#failure.error;
        if (!this.#subscribers.has(notifier)) throw closedError();
        if (this.#result !== undefined && this.#result !== lastDelivered) return lastDelivered = this.#result;
        await notifier.wait(Infinity);
      }
    };
    return { next, close };
  }

  #task(name: string): RetryTask {
    return { client: this.#options.client, name, signal: this.#abortController.signal };
  }

  async #consumeFeed(): Promise<void> {
    const { signal } = this.#abortController;
    const { startReader } = await this.#options.loadFeedOpener();
    const onCommit = (row: RowChange): void => this.#onRow(row);
    const reader = await startReader(this.ranges, { signal, canPoll: true, onCommit }, signal);
    try {
      if (reader.startTs > this.#maxCommitTs) this.#maxCommitTs = reader.startTs;
      this.#requestValidation();
      // `onCommit` has already handled these rows. Draining the events frees the buffer and advances the GC
      // barrier.
      for (;;) if (await reader.nextOrStall() === undefined) this.#requestValidation();
    } finally {
      await reader.close();
    }
  }

  #onRow(row: RowChange): void {
    if (row.commitTs > this.#maxCommitTs) this.#maxCommitTs = row.commitTs;
    const buffered = this.#bufferedChanges;
    if (buffered !== undefined) {
      buffered.sizeBytes += ROW_OVERHEAD_BYTES + row.key.length + (row.value?.length ?? 0) +
        (row.oldValue?.length ?? 0);
      if (buffered.sizeBytes <= MAX_PENDING_BYTES) buffered.rows.push(row);
      else this.#requestValidation();
    } else if (this.#readSetIndex?.isChangedBy(row) === true) {
      this.#readSetIndex = undefined;
      this.#refreshSignal.wake();
    }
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
      const nextRunAt = this.#clock.now() + this.#options.minIntervalMs;
      if (this.#needsValidation) await this.#validate(task);
      if (this.#readSetIndex === undefined) await retryWithBackoff(task, () => this.#run());
      await new Sleeper(this.#clock).wait(Math.max(0, nextRunAt - this.#clock.now()), signal);
    }
  }

  async #validate(task: RetryTask): Promise<void> {
    const [reads, maxCommitTs] = [this.#readSetIndex?.reads, this.#maxCommitTs];
    if (reads === undefined) return;
    this.#needsValidation = false;
    const ts = await retryWithBackoff(
      task,
      () => revalidate(reads, { client: this.#options.client, signal: task.signal }),
    );
    if (ts === undefined) this.#readSetIndex = undefined;
    else if (ts < maxCommitTs) this.#requestValidation();
  }

  async #run(): Promise<void> {
    const maxCommitTs = this.#maxCommitTs;
    const { rows } = this.#bufferedChanges = { rows: [] as RowChange[], sizeBytes: 0 };
    this.#needsValidation = false;
    const { value, ts, reads } = await runQuery(this.#options, this.#abortController.signal);
    this.#bufferedChanges = undefined;
    this.#readSetIndex = new ReadSetIndex(reads, ts);
    this.#result = attachToJson({ value, ts });
    for (const subscriber of this.#subscribers) subscriber.wake();
    for (const row of rows) this.#onRow(row);
    // With async commit or 1PC, a commitTs can be ahead of PD's TSO, so this snapshot may miss a commit that
    // was already reported.
    if (ts < maxCommitTs) this.#requestValidation();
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

const MAX_PENDING_BYTES = 4 * 1024 * 1024;
/** The approximate memory overhead per row, excluding its key and values. */
const ROW_OVERHEAD_BYTES = 512;
