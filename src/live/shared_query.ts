// SPDX-License-Identifier: Apache-2.0
// The feed reports every commit after its startTs at least once, in any order. A result stays current until a
// change invalidates its read set. If changes may have been missed or dropped, the read set is validated
// against the cluster.

import { onAborted } from "../async/sync/abort.ts";
import type { Clock } from "../async/time/clock.ts";
import { Pause } from "../async/time/pause.ts";
import { withJson } from "../bytes/json_form.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import type { ItemSource } from "../changes/lazy_iterator.ts";
import type { FeedStart } from "../changes/reader.ts";
import type { RowChange } from "../changes/row_matcher.ts";
import { internalsOf } from "../client/internals.ts";
import { retrying, type Task } from "../client/retrying.ts";
import { TikvError } from "../errors.ts";
import type { Timestamp } from "../types.ts";
import { Dependencies, type Query, revalidate, runQuery } from "./query_run.ts";

/** One result of a live query. */
export interface LiveResult<T> {
  /** What the callback returned. All subscribers get the same object. */
  readonly value: T;
  /** The timestamp of the snapshot that it read. */
  readonly ts: Timestamp;
}

/** Options of {@linkcode SharedQuery}. */
export interface SharedQueryOptions<T> extends Query<T> {
  readonly feeds: () => Promise<FeedStart>;
  readonly minIntervalMs: number;
  /** Called when the last subscriber leaves or the query fails. */
  readonly onEnd: () => void;
}

/** Keeps one query's result current for its subscribers. */
export class SharedQuery<T> {
  readonly #options: SharedQueryOptions<T>;
  readonly #clock: Clock;
  readonly #ended = new AbortController();
  readonly #subscribers = new Set<Pause>();
  readonly #work: Pause;
  /** Settles when the feed is closed. */
  readonly #following: Promise<void>;
  #result: LiveResult<T> | undefined;
  #failure: { readonly error: unknown } | undefined;
  /** Undefined while the result is missing or outdated. */
  #dependencies: Dependencies | undefined;
  #needsValidation = false;
  /** The latest commit reported, or the start of the feed. */
  #newestTs = 0n;
  /** Rows that arrive during a run, whose read set is not known yet. */
  #pending: { readonly rows: RowChange[]; sizeBytes: number } | undefined;

  constructor(options: SharedQueryOptions<T>) {
    this.#options = options;
    this.#clock = internalsOf(options.client).environment.clock;
    this.#work = new Pause(this.#clock);
    const fail = (error: unknown): void => this.#end(error);
    this.#following = retrying(this.#task("The change feed of a live query"), () => this.#follow()).catch(
      fail,
    );
    this.#keepCurrent().catch(fail);
  }

  get ranges(): readonly KeyRange[] {
    return this.#options.ranges;
  }

  subscribe(signal: AbortSignal | undefined): ItemSource<LiveResult<T>> {
    const pause = new Pause(this.#clock);
    this.#subscribers.add(pause);
    let delivered: LiveResult<T> | undefined;
    const close = async (): Promise<void> => {
      stopListening?.();
      this.#subscribers.delete(pause);
      pause.wake();
      if (this.#subscribers.size > 0) return;
      this.#end(closedError());
      await this.#following;
    };
    const stopListening = signal && onAborted(signal, () => void close());
    const next = async (): Promise<LiveResult<T>> => {
      for (;;) {
        signal?.throwIfAborted();
        if (this.#failure !== undefined) throw this.#failure.error;
        if (!this.#subscribers.has(pause)) throw closedError();
        if (this.#result !== undefined && this.#result !== delivered) return delivered = this.#result;
        await pause.wait(Infinity);
      }
    };
    return { next, close };
  }

  #task(name: string): Task {
    return { client: this.#options.client, name, signal: this.#ended.signal };
  }

  async #follow(): Promise<void> {
    const { signal } = this.#ended;
    const { startReader } = await this.#options.feeds();
    const onCommit = (row: RowChange): void => this.#onRow(row);
    const reader = await startReader(this.ranges, { signal, canPoll: true, onCommit }, signal);
    try {
      if (reader.startTs > this.#newestTs) this.#newestTs = reader.startTs;
      this.#requestValidation();
      // `onCommit` has already handled these rows. Draining the events frees the buffer and advances the GC
      // barrier.
      for (;;) if (await reader.nextOrStall() === undefined) this.#requestValidation();
    } finally {
      await reader.close();
    }
  }

  #onRow(row: RowChange): void {
    if (row.commitTs > this.#newestTs) this.#newestTs = row.commitTs;
    const pending = this.#pending;
    if (pending !== undefined) {
      pending.sizeBytes += ROW_BYTES + row.key.length + (row.value?.length ?? 0) +
        (row.oldValue?.length ?? 0);
      if (pending.sizeBytes <= MAX_PENDING_BYTES) pending.rows.push(row);
      else this.#requestValidation();
    } else if (this.#dependencies?.isChangedBy(row) === true) {
      this.#dependencies = undefined;
      this.#work.wake();
    }
  }

  #requestValidation(): void {
    this.#needsValidation = true;
    this.#work.wake();
  }

  async #keepCurrent(): Promise<void> {
    const task = this.#task("A live query");
    const { signal } = task;
    for (await this.#work.wait(Infinity, signal); !signal.aborted; await this.#work.wait(Infinity, signal)) {
      const nextAt = this.#clock.now() + this.#options.minIntervalMs;
      if (this.#needsValidation) await this.#validate(task);
      if (this.#dependencies === undefined) await retrying(task, () => this.#run());
      await new Pause(this.#clock).wait(Math.max(0, nextAt - this.#clock.now()), signal);
    }
  }

  async #validate(task: Task): Promise<void> {
    const [reads, newestTs] = [this.#dependencies?.reads, this.#newestTs];
    if (reads === undefined) return;
    this.#needsValidation = false;
    const ts = await retrying(
      task,
      () => revalidate(reads, { client: this.#options.client, signal: task.signal }),
    );
    if (ts === undefined) this.#dependencies = undefined;
    else if (ts < newestTs) this.#requestValidation();
  }

  async #run(): Promise<void> {
    const newestTs = this.#newestTs;
    const { rows } = this.#pending = { rows: [] as RowChange[], sizeBytes: 0 };
    this.#needsValidation = false;
    const { value, ts, reads } = await runQuery(this.#options, this.#ended.signal);
    this.#pending = undefined;
    this.#dependencies = new Dependencies(reads, ts);
    this.#result = withJson({ value, ts });
    for (const subscriber of this.#subscribers) subscriber.wake();
    for (const row of rows) this.#onRow(row);
    // With async commit or 1PC, a commitTs can be ahead of PD's TSO, so this snapshot may miss a commit that
    // was already reported.
    if (ts < newestTs) this.#requestValidation();
  }

  #end(error: unknown): void {
    if (this.#failure !== undefined) return;
    this.#failure = { error };
    this.#ended.abort(error);
    this.#options.onEnd();
    for (const subscriber of this.#subscribers) subscriber.wake();
  }
}

function closedError(): TikvError {
  return new TikvError("closed", "The live query was closed");
}

const MAX_PENDING_BYTES = 4 * 1024 * 1024;
/** The approximate memory of a row besides its bytes. */
const ROW_BYTES = 512;
