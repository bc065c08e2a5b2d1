// SPDX-License-Identifier: Apache-2.0
// Live queries and a watch under random writes, and the checks of their results. Runs on any cluster.

import { isDeepStrictEqual } from "node:util";
import { type Client, codec, type Reader, type Timestamp, type TransactionOptions } from "../../mod.ts";
import { utf8Decode } from "../../src/bytes/utf8.ts";
import type { FeedOpener } from "../../src/changes/reader.ts";
import { getInternals, INTERNALS } from "../../src/client/internals.ts";
import { defineCollection } from "../../src/collection/mod.ts";
import { live } from "../../src/live/mod.ts";
import type { SeededRandom } from "../../src/testing/mod.ts";

const KEYS = ["a", "b", "e", "f", "h", "j", "m", "n"];
const TEXT = { key: codec.utf8, value: codec.utf8 };

type Callback = (reader: Reader) => Promise<unknown>;
interface Subscriber {
  readonly name: string;
  readonly callback: Callback;
  readonly results: { readonly ts: Timestamp; readonly value: unknown }[];
}

export class LiveWorkload {
  readonly #random: SeededRandom;
  readonly #prefix: string;
  readonly #scores;
  readonly #subscribers: Subscriber[];

  /** @param count the number of subscribers, which take turns at seven kinds of query */
  constructor(random: SeededRandom, prefix = "", count = 7) {
    this.#random = random;
    this.#prefix = prefix;
    const scores = this.#scores = defineCollection({
      prefix: `${prefix}o/`,
      indexPrefix: `${prefix}p/`,
      key: codec.utf8,
      value: codec.json<{ points: number }>(),
      indexes: { byPoints: ({ points }) => points },
    });
    const letters = { start: "a", end: "o" };
    const text = (reader: Reader) => reader.sub(prefix, TEXT);
    const callbacks: Record<string, Callback> = {
      // Each value names the next key, so the read set changes from run to run.
      chain: async (reader) => {
        const path = ["a"];
        while (path.length < 4) path.push((await text(reader).get(path.at(-1)?.[0] ?? "")) ?? "h");
        return path;
      },
      batch: async (reader) => [[...await text(reader).batchGet(["b", "m"])], await text(reader).has("f")],
      last: (reader) => text(reader).scan(letters, { reverse: true, limit: 2 }).toArray(),
      keys: (reader) => text(reader).scanKeys(letters, { limit: 3 }).toArray(),
      count: (reader) => text(reader).count(letters),
      top: (reader) => scores.in(reader).byPoints.scan({}, { reverse: true, limit: 2 }).toArray(),
      watch: async (reader) =>
        (await text(reader).scan(letters).toArray()).map(({ key, value }) => `${key}=${value}`),
    };
    const kinds = Object.entries(callbacks);
    this.#subscribers = Array.from({ length: count }, (_, index) => {
      const [name, callback] = kinds[index % kinds.length] as [string, Callback];
      return { name, callback, results: [] };
    });
  }

  get resultCount(): number {
    return this.#subscribers.reduce((sum, { results }) => sum + results.length, 0);
  }

  async step(client: Client): Promise<void> {
    const random = this.#random;
    const options: TransactionOptions = {
      mode: random.pick(["optimistic", "pessimistic"] as const),
      commit: random.pick(["auto", "auto", "1pc", "async", "2pc"] as const),
    };
    await client.transaction(async (txn) => {
      for (let remaining = 1 + random.int(3); remaining > 0; remaining--) {
        const [key, kind] = [random.pick(KEYS), random.int(6)];
        if (kind === 0) await this.#scores.in(txn).put(key, { points: random.int(100) });
        else if (kind < 3) txn.delete(this.#prefix + key);
        else txn.put(this.#prefix + key, `${random.pick(KEYS)}${random.int(3)}`);
      }
    }, options);
  }

  /** Collects results until the signal aborts. With `losesDeletes`, the negative control, the feed hides deletes. */
  async subscribe(client: Client, signal: AbortSignal, { losesDeletes = false } = {}): Promise<void> {
    const prefix = this.#prefix;
    const source = losesDeletes ? withoutDeletes(client) : client;
    await Promise.all(this.#subscribers.map(async ({ name, callback, results }, index) => {
      if (name !== "watch") {
        // Some queries share a feed, and the others overlap with it.
        const range = { start: `${prefix}a`, end: `${prefix}q${index % 10 === 9 ? index : ""}` };
        for await (const result of live(source, range, callback, { signal })) results.push(result);
      }
      for await (
        const { ts, entries } of client.watch(KEYS.map((key) => prefix + key), { signal, value: codec.utf8 })
      ) {
        const value = [...entries].map(([key, value]) => `${utf8Decode(key).slice(prefix.length)}=${value}`);
        results.push({ ts, value: value.sort() });
      }
    })).catch((error) => {
      if (!signal.aborted) throw error;
    });
  }

  /** Returns the subscribers that are still stale after `timeoutMs`. Writers must be paused. */
  async findStale(
    client: Client,
    sleep: (ms: number) => Promise<void>,
    timeoutMs: number,
  ): Promise<string[]> {
    let rest = this.#subscribers;
    for (let waitMs = 50; rest.length > 0 && waitMs < timeoutMs; waitMs *= 2) {
      await sleep(waitMs);
      const snapshot = await client.snapshot();
      const current = new Map<Callback, unknown>();
      await Promise.all([...new Set(rest.map(({ callback }) => callback))].map(async (callback) => {
        current.set(callback, await callback(snapshot));
      }));
      rest = rest.filter(({ results, callback }) =>
        results.length === 0 || !isDeepStrictEqual(results.at(-1)?.value, current.get(callback))
      );
    }
    return rest.map(({ name }) => `stale ${name}`);
  }

  /** Compares every result with a snapshot at its timestamp. */
  async findMismatches(client: Client): Promise<string[]> {
    const anomalies: string[] = [];
    const expected = new Map<string, Promise<unknown>>();
    await Promise.all(this.#subscribers.map(async ({ name, callback, results }) => {
      let lastTs = 0n;
      for (const { ts, value } of [...results]) {
        if (ts <= lastTs) anomalies.push(`misordered ${name} at ${ts}`);
        const id = `${name} at ${ts}`;
        if (!expected.has(id)) expected.set(id, client.snapshot({ ts }).then(callback));
        if (!isDeepStrictEqual(value, await expected.get(id))) anomalies.push(`wrong ${id}`);
        lastTs = ts;
      }
    }));
    return anomalies;
  }
}

function withoutDeletes(client: Client): Client {
  const internals = getInternals(client);
  const feeds = async (): Promise<FeedOpener> => {
    const opener = await internals.feeds?.() as FeedOpener;
    return {
      ...opener,
      subscribe: (ranges, { listener, ...options }, startSignal) => {
        const onCommit: typeof listener.onCommit = (row) => row.value && listener.onCommit(row);
        return opener.subscribe(ranges, { ...options, listener: { ...listener, onCommit } }, startSignal);
      },
    };
  };
  return { transaction: client.transaction.bind(client), [INTERNALS]: { ...internals, feeds } } as never;
}
