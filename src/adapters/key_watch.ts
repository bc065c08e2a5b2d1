// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../async/time/deadline.ts";
import type { Client } from "../client/client.ts";
import { internalsOf } from "../client/internals.ts";
import { kindOf } from "../errors.ts";
import type { ChangeEvent } from "../changes/changes.ts";
import type { Timestamp } from "../types.ts";

export type KeyEvent = "update" | "remove";
type WatchCallback = (event: KeyEvent, key: string) => unknown;

/** Reports changes under a prefix: local ones immediately, others through the change feed. */
export class KeyWatch {
  readonly #client: Client;
  readonly #prefix: string;
  readonly #callback: WatchCallback;
  readonly #end = new AbortController();
  /** Commit timestamps of local writes that were reported ahead of the feed, in ascending order. */
  readonly #reported = new Map<string, Timestamp[]>();
  #feedTs = 0n;
  #following: Promise<void> = Promise.resolve();
  #delivering: Promise<unknown> = Promise.resolve();

  constructor(client: Client, prefix: string, callback: WatchCallback) {
    this.#client = client;
    this.#prefix = prefix;
    this.#callback = callback;
  }

  /** Resolves when the feed is open. Failures after that are logged and retried. */
  start(): Promise<void> {
    const opened = Promise.withResolvers<void>();
    this.#following = this.#follow(opened.resolve).then(opened.resolve, opened.reject);
    return opened.promise;
  }

  /** Reports a committed local write, unless the feed already has. */
  notify(event: KeyEvent, key: string, commitTs: Timestamp): void {
    if (commitTs <= this.#feedTs) return;
    const reported = this.#reported.get(key) ?? [];
    if (reported.at(-1) !== commitTs) reported.push(commitTs);
    // Bounded while the feed is down; the cost is a duplicate event.
    if (reported.length > MAX_REPORTED) reported.length = 0;
    if (this.#reported.size < MAX_REPORTED) this.#reported.set(key, reported);
    this.#deliver(event, key);
  }

  async stop(): Promise<void> {
    this.#end.abort();
    await this.#following;
  }

  async #follow(onOpen: () => void): Promise<void> {
    const { signal } = this.#end;
    const { warn, environment: { clock } } = internalsOf(this.#client);
    let since: Timestamp | string | undefined;
    let failures = 0;
    while (!signal.aborted) {
      try {
        if (failures > 0) {
          const backoffMs = Math.min(250 * 2 ** failures, MAX_BACKOFF_MS);
          await Deadline.never(clock).withSignal(signal).sleep(backoffMs, "resume the watch");
        }
        since ??= (await this.#client.snapshot({ signal })).ts;
        const changes: AsyncIterable<ChangeEvent> = this.#client.changes({ prefix: this.#prefix }, {
          since,
          signal,
        }).sub(this.#prefix);
        for await (const event of changes) {
          onOpen();
          failures = 0;
          since = event.cursor;
          this.#onFeed(event);
          await this.#delivering;
        }
        return;
      } catch (error) {
        if (signal.aborted) return;
        if (this.#feedTs === 0n) throw error;
        if (this.#client.isClosed) return;
        failures++;
        if (kindOf(error) === "snapshot-too-old") since = undefined;
        const next = since === undefined ? "restarts at the current time, skipping changes" : "will resume";
        warn(`The watch of "${this.#prefix}" failed and ${next}`, error);
      }
    }
  }

  #onFeed({ kind, ts, changes }: ChangeEvent): void {
    this.#feedTs = ts;
    for (const change of changes) {
      const key = DECODER.decode(change.key);
      if (this.#reported.get(key)?.includes(ts) === true) continue;
      // Later local writes are reported again after this one, so the last event of a key is always its current state.
      this.#reported.delete(key);
      this.#deliver(change.value === undefined ? "remove" : "update", key);
    }
    if (kind !== "resolved") return;
    for (const [key, reported] of this.#reported) {
      const ahead = reported.filter((commitTs) => commitTs > ts);
      if (ahead.length === 0) this.#reported.delete(key);
      else this.#reported.set(key, ahead);
    }
  }

  #deliver(event: KeyEvent, key: string): void {
    this.#delivering = this.#delivering
      .then(() => this.#end.signal.aborted || this.#callback(event, key))
      .catch((error) => internalsOf(this.#client).warn(`A watch callback of "${this.#prefix}" threw`, error));
  }
}

/** Lenient, so that a foreign key that is not UTF-8 does not stop the watch. */
const DECODER = new TextDecoder("utf-8", { ignoreBOM: true });
const MAX_BACKOFF_MS = 5_000;
const MAX_REPORTED = 100_000;
