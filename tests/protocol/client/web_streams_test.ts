// SPDX-License-Identifier: Apache-2.0
// `ReadableStream.from()` over each async iterable of the package: backpressure and `cancel()`.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, codec } from "../../../mod.ts";
import { live } from "../../../src/live/mod.ts";
import { defineLog } from "../../../src/log/mod.ts";
import { inVirtualTime, type VirtualTimeFixture } from "../../helpers/virtual_cluster.ts";

const TEXT = { key: codec.utf8, value: codec.utf8 };
const LOG = defineLog({ prefix: "log/", value: codec.utf8 });
const SETTLE_MS = 10_000;

function keysUpTo(count: number): string[] {
  return Array.from({ length: count }, (_, index) => String(index).padStart(4, "0"));
}

/** Writes a value to the key `k` and to the log. */
function write(client: Client, value: string): Promise<void> {
  return client.transaction((txn) => {
    txn.put("k", value);
    LOG.in(txn).append(value);
  });
}

/** Connects a client that counts its reads. */
async function openSubscriber({ open }: VirtualTimeFixture): Promise<{ client: Client; reads(): number }> {
  let reads = 0;
  const client = await open({
    observe: (event) =>
      void (event.type === "rpc" && /^Kv(?:Get|BatchGet|Scan)$/.test(event.method) && reads++),
  });
  return { client, reads: () => reads };
}

for (const [dataMode, method] of [["txn", "KvScan"], ["raw", "RawScan"]] as const) {
  test(`a stream of a ${dataMode} scan fetches at most one page ahead, and none after cancel()`, () =>
    inVirtualTime({ stores: 1, dataMode }, async ({ client, cluster, sleep }) => {
      const entries = keysUpTo(200).map((key) => ({ key, value: "v" }));
      if (dataMode === "raw") await client.raw.batchPut(entries);
      else await client.transaction((txn) => entries.forEach(({ key, value }) => txn.put(key, value)));
      const view = dataMode === "raw" ? client.raw.sub("", TEXT) : (await client.snapshot()).sub("", TEXT);
      const reader = ReadableStream.from(view.scan({}, { batchSize: 10 })).getReader();
      for (const [index, entry] of entries.slice(0, 25).entries()) {
        assert.deepEqual((await reader.read()).value, entry);
        await sleep(100);
        const pagesRead = Math.floor(index / 10) + 1;
        assert.ok([pagesRead, pagesRead + 1].includes(cluster.calls.get(method)));
      }
      const requests = cluster.calls.get(method);
      await reader.cancel();
      await sleep(SETTLE_MS);
      assert.equal(cluster.calls.get(method), requests);
    }));
}

test("a scan streams into a Response", () =>
  inVirtualTime({ stores: 1 }, async ({ client }) => {
    await client.transaction((txn) => keysUpTo(50).forEach((key) => txn.put(key, "v")));
    const keys = (await client.snapshot()).sub("", TEXT).scanKeys({}, { batchSize: 10 });
    const response = new Response(ReadableStream.from(keys).pipeThrough(new TextEncoderStream()));
    assert.equal(await response.text(), keysUpTo(50).join(""));
  }));

interface Subscription {
  /** Opens a stream. `next()` reads until a chunk has a value. */
  open(client: Client): Promise<{ reader: ReadableStreamDefaultReader<unknown>; next(): Promise<unknown> }>;
  /** Whether a slow reader gets every value, and not only the newest. */
  readonly isLossless: boolean;
  /** Reads for each write while the reader is stalled. A live query, which subscribers share, keeps running. */
  readonly maxReadsPerWrite?: number;
}

function subscription<T>(
  iterate: (client: Client) => AsyncIterable<T> | Promise<AsyncIterable<T>>,
  valueOf: (chunk: T) => string | undefined,
): Subscription["open"] {
  return async (client) => {
    const reader = ReadableStream.from(await iterate(client)).getReader();
    const next = async (): Promise<string | undefined> => {
      for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
        const value = valueOf(chunk.value);
        if (value !== undefined) return value;
      }
      return undefined;
    };
    return { reader, next };
  };
}

const SUBSCRIPTIONS: Readonly<Record<string, Subscription>> = {
  // The stalled reader's backlog exceeds the buffer, and is fetched again.
  "a change feed": {
    isLossless: true,
    open: subscription(
      async (client) =>
        client.changes({ prefix: "k" }, { since: await client.pd.timestamp(), maxBufferedBytes: 1_000 }).sub(
          "",
          TEXT,
        ),
      (event) => event.changes[0]?.value,
    ),
  },
  "a watch": {
    isLossless: false,
    open: subscription(
      (client) => client.watch(["k"], { value: codec.utf8 }),
      ({ entries }) => entries.get("k"),
    ),
  },
  "a live query": {
    maxReadsPerWrite: 1,
    isLossless: false,
    open: subscription(
      (client) => live(client, { prefix: "k" }, (reader) => reader.sub("", TEXT).get("k")),
      ({ value }) => value,
    ),
  },
  "a log": { isLossless: true, open: subscription((client) => LOG.follow(client), ({ value }) => value) },
};

for (const [name, { open, isLossless, maxReadsPerWrite = 0 }] of Object.entries(SUBSCRIPTIONS)) {
  test(`a stalled reader of a stream of ${name} later gets ${isLossless ? "every value" : "the newest value"}`, () =>
    inVirtualTime({ stores: 1 }, async (fixture) => {
      const { client, sleep } = fixture;
      const subscriber = await openSubscriber(fixture);
      const { reader, next } = await open(subscriber.client);
      await write(client, "first");
      assert.equal(await next(), "first");
      await sleep(SETTLE_MS);
      const reads = subscriber.reads();
      const values = keysUpTo(20).map((key) => key.repeat(50));
      for (const value of values) {
        await write(client, value);
        await sleep(500);
      }
      await sleep(SETTLE_MS);
      assert.ok(subscriber.reads() - reads <= maxReadsPerWrite * values.length);
      for (const value of isLossless ? values : values.slice(-1)) assert.equal(await next(), value);
      await reader.cancel();
    }));

  for (const isReading of [false, true]) {
    test(`cancel() of a stream of ${name} ends it at once${isReading ? ", also during a read" : ""}`, () =>
      inVirtualTime({ stores: 1 }, async (fixture) => {
        const { client, cluster, clock, sleep } = fixture;
        const openCalls = (): number => cluster.network.openCalls(cluster.stores()[0]?.address ?? "");
        const subscriber = await openSubscriber(fixture);
        for (const one of [client, subscriber.client]) {
          await one.transaction((txn) => txn.put("other", "opens the batch stream"));
        }
        const batchStreams = openCalls();
        const { reader, next } = await open(subscriber.client);
        await write(client, "first");
        assert.equal(await next(), "first");
        // A feed's `resolved` events complete reads, and `next()` starts another.
        const pending = isReading ? next() : undefined;
        await sleep(SETTLE_MS + 50);
        const startMs = clock.now();
        await reader.cancel();
        assert.deepEqual([await pending, clock.now() - startMs], [undefined, 0]);
        const reads = subscriber.reads();
        await write(client, "second");
        await sleep(SETTLE_MS);
        assert.deepEqual([subscriber.reads(), openCalls()], [reads, batchStreams]);
      }));
  }
}
