// SPDX-License-Identifier: Apache-2.0
// A follower reads pages until one is not full, and then waits in the log's `LogTail`. Its only state is the
// position of the last entry that it returned, so its page is a cache that can be dropped at any time.

import { onAborted } from "../async/sync/abort.ts";
import { SingleFlight } from "../async/sync/single_flight.ts";
import { Deadline } from "../async/time/deadline.ts";
import { copyBytes } from "../bytes/concat.ts";
import type { ItemSource } from "../changes/lazy_iterator.ts";
import { getInternals } from "../client/internals.ts";
import { retryWithBackoff } from "../client/retrying.ts";
import type { Codec } from "../codec/codec.ts";
import type { ValueOut } from "../codec/coding.ts";
import { assertNotTrimmed, type LogPage, PAGE_ENTRIES, positionOf, readPage } from "./page.ts";
import { type StoredLog, toLogEntry } from "./reader.ts";
import { LogTail } from "./tail.ts";
import type { LogClient, LogEntry } from "./types.ts";

export interface FollowRequest {
  readonly after: string | undefined;
  readonly pollMs: number;
  readonly signal: AbortSignal;
}

/** Returns the entries of a log until the signal aborts or the client closes. */
export class LogFollower<V extends Codec<unknown>> implements ItemSource<LogEntry<ValueOut<V>>> {
  readonly #log: StoredLog<V>;
  readonly #request: FollowRequest;
  readonly #shared: SharedState;
  #after: string | undefined;
  #page: LogPage | undefined;
  #index = 0;
  #limit = PAGE_ENTRIES;

  constructor(log: StoredLog<V>, request: FollowRequest) {
    this.#log = log;
    this.#request = request;
    this.#after = request.after;
    this.#shared = SHARED.get(log.client) ?? new SharedState();
    SHARED.set(log.client, this.#shared);
  }

  async next(): Promise<LogEntry<ValueOut<V>>> {
    for (;;) {
      this.#request.signal.throwIfAborted();
      const row = this.#page?.rows[this.#index++];
      if (row === undefined) {
        await this.#loadPage();
        continue;
      }
      const position = positionOf(row.key);
      // A shared page starts at the earliest follower's position.
      if (this.#after !== undefined && position <= this.#after) continue;
      this.#after = position;
      return toLogEntry(this.#log, { key: row.key, value: copyBytes(row.value) });
    }
  }

  close(): Promise<void> {
    if (this.#page !== undefined) this.#shared.release(this.#page);
    this.#page = undefined;
    return Promise.resolve();
  }

  async #loadPage(): Promise<void> {
    const [previous, after] = [this.#page, this.#after];
    const isDropped = previous !== undefined && after !== undefined && after < previous.lastPosition;
    // Smaller pages let more followers fit in the buffer.
    this.#limit = isDropped ? Math.ceil(this.#limit / 4) : Math.min(this.#limit * 2, PAGE_ENTRIES);
    await this.close();
    const stop = new AbortController();
    const { signal } = this.#request;
    const { closing = signal } = getInternals(this.#log.client);
    const listeners = [signal, closing].map((source) => onAborted(source, () => stop.abort(source.reason)));
    try {
      for (const source of [signal, closing]) if (source.aborted) throw source.reason;
      const isAtEnd = previous?.isFull === false && !isDropped && after !== undefined;
      const page = await (isAtEnd ? this.#waitAtEnd(after, stop.signal) : this.#catchUp(stop.signal));
      signal.throwIfAborted();
      if (page === undefined) return;
      assertNotTrimmed(after, page);
      this.#after ??= page.trimPosition;
      [this.#page, this.#index] = [page, 0];
      this.#shared.retain(page);
    } finally {
      for (const stopListening of listeners) stopListening();
    }
  }

  #waitAtEnd(after: string, signal: AbortSignal): Promise<LogPage> {
    const { tails } = this.#shared;
    const tail = tails.get(this.#log.id) ?? new LogTail(this.#log, tails);
    return tail.wait({ after, signal, pollMs: this.#request.pollMs, windowMs: this.#log.layout.windowMs });
  }

  #catchUp(signal: AbortSignal): Promise<LogPage | undefined> {
    const { client, prefix, id } = this.#log;
    const [after, limit] = [this.#after, this.#limit];
    return this.#shared.reads.run(`${id} ${after} ${limit}`, {
      deadline: Deadline.after(getInternals(client).environment.clock, Infinity, signal),
      action: "read the log",
      run: (signal) =>
        retryWithBackoff(
          { client, name: "Reading a log", signal },
          async () => await readPage(await client.snapshot({ signal }), { prefix, after, limit }),
        ),
    });
  }
}

/** The polls, reads and buffered pages of one client's followers. */
class SharedState {
  readonly tails = new Map<string, LogTail>();
  readonly reads = new SingleFlight<string, LogPage | undefined>();
  /** Oldest first. */
  readonly #pages = new Map<LogPage, { followers: number; readonly sizeBytes: number }>();
  #sizeBytes = 0;

  /** Counts a follower of the page, and drops the oldest other pages if the buffer is full. */
  retain(page: LogPage): void {
    const known = this.#pages.get(page);
    if (known !== undefined) return void known.followers++;
    const sizeBytes = page.rows.reduce((sum, { value }) => sum + ROW_OVERHEAD_BYTES + value.length, 0);
    for (const oldest of this.#pages.keys()) {
      if (this.#sizeBytes + sizeBytes <= MAX_BUFFERED_BYTES) break;
      this.#drop(oldest);
      oldest.rows = [];
    }
    this.#pages.set(page, { followers: 1, sizeBytes });
    this.#sizeBytes += sizeBytes;
  }

  release(page: LogPage): void {
    const known = this.#pages.get(page);
    if (known !== undefined && --known.followers === 0) this.#drop(page);
  }

  #drop(page: LogPage): void {
    this.#sizeBytes -= this.#pages.get(page)?.sizeBytes ?? 0;
    this.#pages.delete(page);
  }
}

const SHARED = new WeakMap<LogClient, SharedState>();
const MAX_BUFFERED_BYTES = 32 * 1024 * 1024;
const ROW_OVERHEAD_BYTES = 256;
