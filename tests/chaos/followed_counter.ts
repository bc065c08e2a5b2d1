// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { type Client, codec, TikvError, type Timestamp } from "../../mod.ts";
import { poll } from "../../tools/cluster/poll.ts";

const CODECS = { value: codec.json<number>() };
const PAUSE_MS = 100;

/** Increments a key while a change feed follows it. The feed must report every value once, in order. */
export class FollowedCounter implements AsyncDisposable {
  readonly #stopWrites = new AbortController();
  readonly #stopFeed = new AbortController();
  readonly #writer: Promise<void>;
  readonly #done: Promise<unknown>;
  /** The values of the commits that succeeded. */
  readonly #acknowledged: number[] = [];
  #undetermined = 0;
  #followed = 0;

  private constructor(client: Client, key: string, since: Timestamp) {
    this.#writer = this.#write(client, key);
    this.#done = Promise.all([this.#writer, this.#follow(client, key, since)]);
    // `catchUp()` and `finish()` report a failure.
    this.#done.catch(() => {});
  }

  static async start(client: Client, key: string): Promise<FollowedCounter> {
    return new FollowedCounter(client, key, await client.pd.timestamp());
  }

  /** Waits for another increment, and for the feed to report it. */
  async catchUp(): Promise<void> {
    const count = this.#acknowledged.length;
    await this.#waitUntil(() => this.#followed >= (this.#acknowledged[count] ?? Infinity));
  }

  /** Stops, checks that no increment was lost or repeated, and returns the counts. */
  async finish(): Promise<string> {
    this.#stopWrites.abort();
    await this.#writer;
    const commits = this.#acknowledged.length;
    await this.#waitUntil(() => this.#followed >= (this.#acknowledged.at(-1) ?? 0));
    assert.equal(new Set(this.#acknowledged).size, commits, "two commits wrote the same value");
    const counts =
      `counter: ${commits} commits, ${this.#undetermined} undetermined, ${this.#followed} changes`;
    assert.ok(this.#followed >= commits && this.#followed <= commits + this.#undetermined, counts);
    return counts;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stopWrites.abort();
    this.#stopFeed.abort();
    await Promise.allSettled([this.#writer, this.#done]);
  }

  async #waitUntil(condition: () => boolean): Promise<void> {
    await poll(
      "the feed reports the increment",
      () => Promise.race([this.#done.then(() => false), sleep(0).then(condition)]),
    );
  }

  async #write(client: Client, key: string): Promise<void> {
    while (!this.#stopWrites.signal.aborted) {
      try {
        this.#acknowledged.push(
          await client.transaction(async (txn) => {
            const counter = txn.sub("", CODECS);
            const value = (await counter.get(key) ?? 0) + 1;
            counter.put(key, value);
            return value;
          }),
        );
      } catch (error) {
        if (!TikvError.is(error) || error.kind !== "undetermined") throw error;
        this.#undetermined++;
      }
      await sleep(PAUSE_MS);
    }
  }

  async #follow(client: Client, key: string, since: Timestamp): Promise<void> {
    const feed = client.changes({ prefix: key }, { since, signal: this.#stopFeed.signal });
    for await (const { changes } of feed.sub("", CODECS)) {
      for (const { oldValue = 0, value } of changes) {
        assert.deepEqual([oldValue, value], [this.#followed, ++this.#followed]);
      }
    }
  }
}
