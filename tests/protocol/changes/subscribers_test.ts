// SPDX-License-Identifier: Apache-2.0
// What many watches, live queries and feeds of one client cost, and what a stuck one costs the others.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, codec, type Reader } from "../../../mod.ts";
import { toRange } from "../../../src/bytes/key_range.ts";
import { utf8Decode } from "../../../src/bytes/utf8.ts";
import { FeedHub } from "../../../src/changes/feed_hub.ts";
import type { FeedOpener } from "../../../src/changes/reader.ts";
import { createWatch } from "../../../src/changes/watch.ts";
import { getInternals, INTERNALS } from "../../../src/client/internals.ts";
import { openKv } from "../../../src/kv/mod.ts";
import { live } from "../../../src/live/mod.ts";
import { defineLog } from "../../../src/log/mod.ts";
import { fault, type Playground } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { changesUpTo, startIterator } from "../../helpers/feeds.ts";
import { inVirtualTime } from "../../helpers/virtual_cluster.ts";

const RANGE = { prefix: "k/" };
const MINUTE_MS = 60_000;

function times<T>(count: number, create: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => create(index));
}

function put(client: Client, keys: readonly string[], value: string | Uint8Array): Promise<void> {
  return client.transaction((txn) => keys.forEach((key) => txn.put(key, value)));
}

function countReads({ calls }: Playground): number {
  return calls.get("KvGet") + calls.get("KvBatchGet") + calls.get("KvScan");
}

/** Keeps the latest item of each source, until the client closes. */
function followAll<T>(sources: readonly AsyncIterable<T>[]): (T | undefined)[] {
  const latest: (T | undefined)[] = sources.map(() => undefined);
  sources.forEach((source, index) =>
    void (async () => {
      for await (const item of source) latest[index] = item;
    })().catch(() => {})
  );
  return latest;
}

/** Opens the client's feeds, and counts the rows that their subscribers are handed. */
function countingRows(client: Client, counter: { rows: number }): () => Promise<FeedOpener> {
  return async () => {
    const opener = await getInternals(client).feeds?.() as FeedOpener;
    return {
      ...opener,
      subscribe: (ranges, options, signal) => {
        const onCommit = options.listener.onCommit.bind(options.listener);
        options.listener.onCommit = (row) => (counter.rows++, onCommit(row));
        return opener.subscribe(ranges, options, signal);
      },
    };
  };
}

/** Each returns the subscriber with an index, which reads the key of its group of ten. */
const GROUP_READERS = {
  "live queries": (client: Client, feeds: () => Promise<FeedOpener>) => {
    const internals = { ...getInternals(client), feeds };
    const source = { transaction: client.transaction.bind(client), [INTERNALS]: internals } as never;
    // A third of the ranges are distinct, and all contain the commit.
    return (i: number): AsyncIterable<{ value: boolean }> =>
      live(
        source,
        i % 3 === 0 ? { start: "k/", end: `k/z${i}` } : RANGE,
        (reader) => reader.has(`k/group/${i % 1_000}`),
      );
  },
  "watches": (client: Client, load: () => Promise<FeedOpener>) => {
    const { clock } = getInternals(client).environment;
    const context = {
      load,
      clock,
      guard: { assertInScope: () => {} },
      snapshot: client.snapshot.bind(client),
    };
    return async function* (i: number): AsyncIterable<{ value: boolean }> {
      const keys = [`k/group/${i % 1_000}`, ...i % 3 === 0 ? [`k/own/${i}`] : []];
      for await (const { entries } of createWatch(context, keys)) yield { value: entries.size > 0 };
    };
  },
};

for (const [name, createReader] of Object.entries(GROUP_READERS)) {
  test(`of 10,000 ${name}, none sees a 1 MB commit that it did not read, and a change costs only its readers`, () =>
    inVirtualTime({ stores: 1 }, async ({ client, cluster, sleep }) => {
      const counter = { rows: 0 };
      const results = followAll(times(10_000, createReader(client, countingRows(client, counter))));
      await sleep(2_000);
      assert.equal(results.filter((result) => result?.value === false).length, 10_000);
      const reads = countReads(cluster);
      await put(client, times(1_000, (i) => `k/import/${i}`), new Uint8Array(1_000));
      await sleep(2_000);
      assert.deepEqual([counter.rows, countReads(cluster) - reads], [0, 0]);
      await put(client, ["k/group/7"], "1");
      await sleep(1_000);
      assert.deepEqual([counter.rows, countReads(cluster) - reads], [10, 10]);
      assert.equal(results.filter((result) => result?.value).length, 10);
    }));
}

const SUBSCRIBERS = {
  "live queries": (client: Client): AsyncIterable<{ value: boolean }> =>
    live(client, RANGE, async (reader) => (await reader.scan(RANGE).toArray()).length > 0),
  "watches": async function* (client: Client): AsyncIterable<{ value: boolean }> {
    for await (const { entries } of client.watch(RANGE)) yield { value: entries.size > 0 };
  },
};

for (const [name, subscribe] of Object.entries(SUBSCRIBERS)) {
  test(`10,000 ${name} that read one change converge at the store's capacity, and other calls stay fast`, () =>
    inVirtualTime({ stores: 1 }, async ({ client, cluster, clock, warnings, sleep }) => {
      const results = followAll(times(10_000, () => subscribe(client)));
      await sleep(1_000);
      // 400 requests a second: the last rerun starts after its own timeout would have expired.
      cluster.setStoreCapacity(1n, { serviceMs: 10, concurrency: 4 });
      const [scans, startedAt] = [cluster.calls.get("KvScan"), clock.now()];
      await put(client, ["k/a"], "1");
      let slowestMs = 0;
      while (!results.every((result) => result?.value)) {
        const sentAt = clock.now();
        await (await client.snapshot()).get("other");
        slowestMs = Math.max(slowestMs, clock.now() - sentAt);
        await sleep(250);
      }
      assert.deepEqual([cluster.calls.get("KvScan") - scans, warnings], [10_000, []]);
      assert.ok(clock.now() - startedAt < 1.1 * 25_000, `converged after ${clock.now() - startedAt} ms`);
      assert.ok(slowestMs < 500, `a get() took ${slowestMs} ms`);
    }));

  test(`during a stall, 2,000 ${name} poll at most 500 times a second, and all converge`, () =>
    inVirtualTime({ stores: 1 }, async ({ client, cluster, sleep }) => {
      cluster.setFeedFaults({ busy: 1 });
      const results = followAll(times(2_000, () => subscribe(client)));
      await sleep(11_000);
      const reads = countReads(cluster);
      await sleep(3_000);
      const count = countReads(cluster) - reads;
      assert.ok(count > 1_000 && count <= 3 * 500 + 128, `${count} polls`);
      await put(client, ["k/a"], "1");
      await sleep(5_000);
      assert.ok(results.every((result) => result?.value));
    }));

  test(`${name} that receive a commit do not wait in the queue of polls`, () =>
    inVirtualTime({ stores: 1 }, async ({ client, sleep }) => {
      const results = followAll(times(1_000, () => subscribe(client)));
      // The lock stalls the resolved timestamp, but rows still arrive.
      await client.transaction(async (txn) => {
        txn.put("lock", "1");
        await sleep(12_500);
        await put(client, ["k/a"], "1");
        await sleep(200);
        assert.ok(results.every((result) => result?.value));
      }, { pipelined: { flushBytes: 1 }, timeoutMs: MINUTE_MS });
    }));

  test(`${name} whose consumers stop reading cause no reads until they resume`, () =>
    inVirtualTime({ stores: 1 }, async ({ client, cluster, sleep }) => {
      const stuck = await startIterator(subscribe(client));
      await put(client, ["k/a"], "1");
      await sleep(11_000);
      const reads = countReads(cluster);
      for (const value of ["2", "3"]) await Promise.all([put(client, ["k/a"], value), sleep(1_000)]);
      await client.transaction((txn) => txn.delete("k/a"));
      await sleep(1_000);
      assert.equal(countReads(cluster), reads);
      assert.equal((await stuck.next()).value.value, false);
      await put(client, ["k/a"], "4");
      assert.equal((await stuck.next()).value.value, true);
    }));

  test(`${name} whose consumers stop reading do not block GC, and resume with the latest state`, () =>
    inVirtualTime({ stores: 1 }, async ({ client, sleep }) => {
      const stuck = await startIterator(subscribe(client));
      await put(client, times(100, (i) => `k/${i}`), "1");
      const { ts } = await client.snapshot();
      await sleep(2 * MINUTE_MS);
      assert.ok((await client.gc({ keepMs: MINUTE_MS }, { waitMs: 0 })).safePoint > ts);
      assert.equal((await stuck.next()).value.value, true);
    }));
}

const HANGING_CALLBACKS = {
  "after a read": (reader: Reader, hang: () => Promise<void>) => reader.get("k/a").then(hang),
  "inside a scan": async (reader: Reader, hang: () => Promise<void>) => {
    for await (const _ of reader.scan(RANGE)) await hang();
  },
};

for (const [place, callback] of Object.entries(HANGING_CALLBACKS)) {
  test(`live queries whose callbacks hang ${place} do not delay the others`, () =>
    inVirtualTime({ stores: 1 }, async ({ client, sleep }) => {
      await put(client, ["k/a"], "1");
      followAll(times(300, () => live(client, RANGE, (reader) => callback(reader, () => sleep(5_000)))));
      const results = followAll([live(client, RANGE, (reader) => reader.has("k/a"))]);
      await sleep(500);
      assert.equal(results[0]?.value, true);
      await sleep(5_000);
    }));
}

test("without a feed, 1,000 KV watches poll at most 500 times a second, and a local write does not wait", () =>
  inVirtualTime({ stores: 1 }, async ({ client, cluster, open, sleep }) => {
    // API version 1 has no feed for this prefix.
    const kv = openKv(client, { prefix: "r/" });
    const otherKv = openKv(await open(), { prefix: "r/" });
    const results = followAll(times(1_000, (i) => kv.watch([["k", i % 2]])));
    await sleep(1_000);
    const reads = countReads(cluster);
    await sleep(2_000);
    const count = countReads(cluster) - reads;
    assert.ok(count > 800 && count <= 2 * 500 + 128, `${count} polls`);
    const countOf = (value: string): number => results.filter((state) => state?.[0].value === value).length;
    await kv.set(["k", 0], "local");
    await sleep(100);
    assert.equal(countOf("local"), 500);
    await otherKv.set(["k", 1], "remote");
    await sleep(3_000);
    assert.equal(countOf("remote"), 500);
    for (const database of [kv, otherKv]) database.close();
  }));

test("1,000 KV watches that read one change converge at the store's capacity, and other calls stay fast", () =>
  inVirtualTime({ stores: 1 }, async ({ client, cluster, clock, warnings, sleep }) => {
    const kv = openKv(client);
    const results = followAll(times(1_000, () => kv.watch([["k"]])));
    await sleep(1_000);
    cluster.setStoreCapacity(1n, { serviceMs: 10, concurrency: 4 });
    await kv.set(["k"], 1);
    let slowestMs = 0;
    while (!results.every((state) => state?.[0].value === 1)) {
      const sentAt = clock.now();
      await (await client.snapshot()).get("other");
      slowestMs = Math.max(slowestMs, clock.now() - sentAt);
      await sleep(250);
    }
    assert.ok(slowestMs < 500, `a get() took ${slowestMs} ms`);
    assert.deepEqual(warnings, []);
    kv.close();
  }));

test("an outage causes a few warnings a minute, whatever the number of subscribers and views", () =>
  inVirtualTime({ stores: 1 }, async ({ client, cluster, warnings, sleep }) => {
    const read = (reader: Reader) => reader.get("k/a");
    followAll<unknown>(
      times(30, (i) => [
        client.with({}).watch([`k/${i}`]),
        live(client.with({}), RANGE, read),
        defineLog({ prefix: `log/${i}/`, value: codec.utf8 }).follow(client.with({})),
      ]).flat(),
    );
    await sleep(1_000);
    await cluster.stopStore(1n);
    await sleep(2 * MINUTE_MS);
    for (const pattern of [/watch\(\) failed/, /A live query failed/, /log failed/, /stalled/]) {
      const count = warnings.filter((warning) => pattern.test(warning)).length;
      assert.ok(count >= 1 && count <= 4, `${count} warnings match ${pattern}`);
    }
    assert.ok(warnings.length <= 12, warnings.join("\n"));
  }));

test("subscribers to one range share a feed, which outlives the signal of the first", () =>
  inVirtualTime({ stores: 1 }, async ({ client, sleep }) => {
    const stop = new AbortController();
    const first = await startIterator(client.with({ signal: stop.signal }).watch(RANGE));
    const second = await startIterator(client.watch(RANGE));
    stop.abort(new Error("stop"));
    await assert.rejects(first.next(), /stop/);
    await put(client, ["k/a"], "1");
    assert.deepEqual((await second.next()).value.changed.map(utf8Decode), ["k/a"]);
    await second.return?.();
    await sleep(10);
    assert.deepEqual((await client.pd.safePoints.state()).barriers, []);
  }));

test("every state of a large watch equals a snapshot, under steady writes, bursts and a slow consumer", () =>
  inVirtualTime({ splitKeys: ["k/5"] }, async ({ client, cluster, sleep }) => {
    await put(client, times(1_100, (i) => `k/${i}`), "0");
    const watch = await startIterator(client.watch(RANGE, { value: codec.utf8 }));
    const writer = (async () => {
      for (let i = 1; i <= 60; i++) {
        await client.transaction((txn) => {
          for (const key of ["k/1", "k/9", `k/new${i}`]) txn.put(key, `${i}`);
          txn.delete(`k/${100 + i}`);
        });
        if (i === 40) await put(client, times(1_300, (i) => `k/burst${i}`), "1");
        await sleep(170);
      }
    })();
    let statesWithoutScan = 0;
    for (let round = 0, last: string | undefined; last !== "60"; round++) {
      const scans = cluster.calls.get("KvScan");
      const { ts, entries } = (await watch.next()).value;
      if (cluster.calls.get("KvScan") === scans) statesWithoutScan++;
      const stored = await (await client.snapshot({ ts })).scan(RANGE).toArray();
      assert.equal(entries.size, stored.length);
      assert.ok(stored.every(({ key, value }) => entries.get(key) === utf8Decode(value)), `at ${ts}`);
      last = entries.get("k/1");
      if (round === 2) await sleep(2_500);
    }
    await writer;
    assert.ok(statesWithoutScan >= 5, `${statesWithoutScan} states`);
  }));

test("feeds share their buffered rows, and each consumer gets a copy", () =>
  inVirtualTime({ stores: 1 }, async ({ client, warnings, sleep }) => {
    // Separate buffers would take 200 MB.
    const feeds = await Promise.all(times(200, () => startIterator(client.changes(RANGE))));
    await put(client, ["k/a"], new Uint8Array(1_000_000).fill(1));
    await sleep(2_000);
    for (const feed of feeds.slice(0, 3)) {
      const [change] = (await feed.next()).value.changes;
      assert.deepEqual([change && utf8Decode(change.key), change?.value?.[0]], ["k/a", 1]);
      for (const bytes of [change?.key, change?.value]) bytes?.fill(0);
    }
    assert.deepEqual(warnings, []);
  }));

test("stuck feeds together buffer at most 128 MiB, delay no other feed, and lose no change", () =>
  inVirtualTime({ stores: 1 }, async ({ client, warnings, sleep }) => {
    const { startReader } = await getInternals(client).feeds?.() ?? assert.fail();
    const open = (prefix: string) => startReader([toRange({ prefix })], {}, new AbortController().signal);
    const stuckReaders = await Promise.all(times(4, (i) => open(`k/${i}/`)));
    for (const reader of stuckReaders) await reader.next();
    const healthyFeed = await startIterator(client.changes({ prefix: "other" }));
    const value = new Uint8Array(4_000_000);
    for (let round = 0; round < 10; round++) {
      for (let i = 0; i < 4; i++) await put(client, [`k/${i}/${round}`], value);
      await put(client, ["other"], `${round}`);
      assert.deepEqual(await changesUpTo(healthyFeed, await client.pd.timestamp()), [`other=${round}`]);
      assert.ok(stuckReaders.reduce((sum, reader) => sum + reader.bufferedBytes, 0) <= 128 * 2 ** 20);
    }
    await sleep(1_000);
    assert.match(warnings.join("\n"), /^.*total buffer limit.*$/);
    for (const [i, reader] of stuckReaders.entries()) {
      const keys: string[] = [];
      while (keys.length < 10) keys.push(...(await reader.next()).rows.map(({ key }) => utf8Decode(key)));
      assert.deepEqual(keys, times(10, (round) => `k/${i}/${round}`));
      await reader.close();
    }
  }));

test("slow feeds whose backlogs together exceed the client's limit do not keep evicting each other", (t) =>
  inVirtualTime({ stores: 1 }, async ({ client, sleep }) => {
    const { ts: since } = await client.snapshot();
    const value = new Uint8Array(2_000_000);
    for (let i = 0; i < 30; i++) await put(client, [`k/${i}`], value);
    const subscriptions = t.mock.method(FeedHub.prototype, "subscribe");
    await Promise.all(times(4, async (index) => {
      // Feeds that start together would share their rows.
      await sleep(1_500 * index);
      const keys: string[] = [];
      for await (const { changes } of client.changes(RANGE, { since })) {
        keys.push(...changes.map(({ key }) => utf8Decode(key)));
        if (keys.length >= 30) break;
        await sleep(2_000);
      }
      assert.deepEqual(keys, times(30, (i) => `k/${i}`));
    }));
    const scans = subscriptions.mock.callCount();
    assert.ok(scans <= 12, `${scans} incremental scans`);
  }));

for (const isBuffered of [true, false]) {
  const outcome = isBuffered ? "continues from its buffer" : "fails if GC removed what it has to fetch";
  test(`a feed that is not read for historyTtlMs stops blocking GC, and ${outcome}`, () =>
    inVirtualTime({ stores: 1 }, async ({ client, cluster, warnings, sleep }) => {
      const feed = await startIterator(client.changes(RANGE));
      const outage = isBuffered
        ? undefined
        : cluster.faults.add({ method: "EventFeedV2" }, fault.grpcStatus(GRPC.UNAVAILABLE));
      if (outage !== undefined) cluster.disconnectStore(1n);
      for (const value of ["1", "2"]) await put(client, ["k/a"], value);
      const findBlocker = async () => (await client.gc({ keepMs: 0 }, { waitMs: 0 })).blocker;
      await sleep(4 * MINUTE_MS);
      assert.notEqual(await findBlocker(), undefined);
      await sleep(1.1 * MINUTE_MS);
      assert.equal(await findBlocker(), undefined);
      assert.match(warnings.join(), /no longer blocks GC/);
      outage?.remove();
      const changes = changesUpTo(feed, await client.pd.timestamp());
      if (!isBuffered) return await assert.rejects(changes, { kind: "snapshot-too-old" });
      assert.deepEqual(await changes, ["k/a=1", "k/a=2"]);
      for (let i = 0; i < 2; i++) await feed.next();
      assert.notEqual(await findBlocker(), undefined);
    }));
}
