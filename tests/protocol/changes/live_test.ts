// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, codec, type Reader } from "../../../mod.ts";
import { defineCollection } from "../../../src/collection/mod.ts";
import { live, type LiveResult } from "../../../src/live/mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { inVirtualTime } from "../../helpers/virtual_cluster.ts";

const RANGE = { prefix: "k/" };
const text = (reader: Reader) => reader.sub("k/", { key: codec.utf8, value: codec.utf8 });

/** Applies changes in one transaction: `"a=1"` is a put and `"-a"` is a delete. */
function write(client: Client, ...changes: string[]): Promise<void> {
  return client.transaction((txn) => {
    for (const [key = "", value] of changes.map((change) => change.split("="))) {
      if (value === undefined) txn.delete(`k/${key.slice(1)}`);
      else txn.put(`k/${key}`, value);
    }
  });
}

/** Collects results in the background, until the client closes. */
function collect<T>(query: AsyncIterable<LiveResult<T>>): { values: T[]; error?: unknown } {
  const collected: { values: T[]; error?: unknown } = { values: [] };
  (async () => {
    for await (const { value } of query) collected.values.push(value);
  })().catch((error) => collected.error = error);
  return collected;
}

const READS: readonly [string, (reader: Reader) => Promise<unknown>, ignored: string[], noticed: string[]][] =
  [
    ["get()", (reader) => text(reader).get("b"), ["b=1", "c=2", "a=1"], ["b=2", "-b", "b=1"]],
    ["get() of an absent key", (reader) => text(reader).get("x"), ["-x", "x0=1"], ["x=1"]],
    ["has()", (reader) => text(reader).has("b"), ["b=2"], ["-b"]],
    ["batchGet()", (reader) => text(reader).batchGet(["b", "x"]), ["c=2"], ["x=1", "b=2"]],
    ["a limited scan", (reader) => text(reader).scan({}, { limit: 2 }).toArray(), [
      "d=2",
      "c0=1",
      "b=1",
      "-a",
    ], [
      "c=2",
      "a=1",
      "-b",
    ]],
    ["a reverse scan", (reader) => text(reader).scan({}, { limit: 1, reverse: true }).toArray(), ["c=2"], [
      "z=1",
      "-z",
      "-d",
    ]],
    ["an empty scan", (reader) => text(reader).scan({ prefix: "x" }).toArray(), ["y=1"], ["x1=1"]],
    ["scanKeys()", (reader) => text(reader).scanKeys({}).toArray(), ["b=2", "-x"], ["x=1", "-b"]],
    ["count()", (reader) => text(reader).count({ end: "d" }), ["b=2", "e=1"], ["a=1", "-b"]],
  ];

for (const [name, read, irrelevantWrites, relevantWrites] of READS) {
  test(`live: a query that uses ${name} reruns only when its read set changes`, () =>
    inVirtualTime({ splitKeys: ["k/c"] }, async ({ client, sleep }) => {
      await write(client, "b=1", "c=1", "d=1");
      let runs = 0;
      collect(live(client, RANGE, (reader) => (runs++, read(reader))));
      await sleep(100);
      for (const change of irrelevantWrites) await write(client, change);
      await sleep(3_000);
      assert.equal(runs, 1);
      for (const [index, change] of relevantWrites.entries()) {
        await write(client, change);
        await sleep(60);
        assert.equal(runs, 2 + index, change);
      }
    }));
}

test("live: a top-N index query in a keyspace ignores changes to records outside the top N", () =>
  inVirtualTime({ apiVersion: 2 }, async ({ client, sleep }) => {
    const scores = defineCollection({
      prefix: "score/",
      key: codec.utf8,
      value: codec.json<number>(),
      indexes: { byPoints: (points) => points },
    });
    const put = async (name: string, points: number): Promise<void> => {
      await client.transaction((txn) => scores.in(txn).put(name, points));
      await sleep(100);
    };
    const top = async (reader: Reader): Promise<unknown> =>
      (await scores.in(reader).byPoints.scan({}, { reverse: true, limit: 1 }).toArray())[0]?.key;
    await put("ada", 5);
    const collected = collect(live(client, [{ prefix: "score/" }, { prefix: "index/score/" }], top));
    const ofCollection = collect(live(client, scores, top));
    const withoutIndex = collect(live(client, { prefix: "score/" }, top));
    await put("bob", 1);
    await put("bob", 2);
    await put("bob", 9);
    assert.deepEqual(collected, { values: ["ada", "bob"] });
    assert.deepEqual(ofCollection, collected);
    assert.match(String(withoutIndex.error), /^RangeError.*outside the range.*index prefix/);
  }));

test("live: a read outside the range fails the query even if the callback catches it", () =>
  inVirtualTime({}, async ({ client }) => {
    const reads = [
      (reader: Reader) => reader.get("l"),
      (reader: Reader) => reader.batchGet(["k/a", "l"]),
      (reader: Reader) => reader.scan({ start: "k/" }, { limit: 1 }).toArray(),
      (reader: Reader) => reader.count({}),
    ];
    for (const read of reads) {
      const query = live(
        client,
        RANGE,
        (reader) => Promise.resolve(reader).then(read as never).catch(() => "fallback"),
      );
      await assert.rejects(query[Symbol.asyncIterator]().next(), RangeError);
    }
  }));

test("live: a result computed despite a failed read is discarded and retried", () =>
  inVirtualTime({}, async ({ client, cluster, warnings, sleep }) => {
    await write(client, "a=1");
    const outage = cluster.faults.add({ method: "KvScan" }, fault.dropRequest());
    const read = (reader: Reader) =>
      text(reader).scanKeys({}, { timeoutMs: 500 }).toArray().catch(() => "fallback");
    const collected = collect(live(client, RANGE, read));
    await sleep(2_000);
    outage.remove();
    await sleep(10_000);
    assert.deepEqual(collected, { values: [["a"]] });
    assert.match(warnings.join(), /A live query failed and will be retried/);
  }));

for (const [name, fillerCount] of [["few", 0], ["too many to keep", 5]] as const) {
  test(`live: commits during a run are checked against that run's read set (buffered commits: ${name})`, () =>
    inVirtualTime({}, async ({ client, sleep }) => {
      await write(client, "pointer=a", "a=1", "b=1");
      let runs = 0;
      const collected = collect(live(client, RANGE, async (reader) => {
        const key = await text(reader).get("pointer") ?? "";
        const value = await text(reader).get(key);
        if (++runs > 1) {
          for (let i = 0; i < fillerCount; i++) await write(client, `filler=${"x".repeat(500_000)}`);
          await write(client, runs === 2 ? "b=2" : "a=2");
          await sleep(10);
        }
        return `${key}=${value}`;
      }));
      await sleep(100);
      await write(client, "pointer=b");
      await sleep(3_000);
      assert.deepEqual(collected, { values: ["a=1", "b=1", "b=2"] });
    }));
}

test("live: 1,000 subscribers that share a query object or query key cause one run per change", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    let runs = 0;
    const read = (reader: Reader) => (runs++, text(reader).get("a"));
    const sharedQuery = live(client, RANGE, read, { key: "a" });
    const subscribers = Array.from(
      { length: 1_000 },
      (_, i) => collect(i % 2 ? sharedQuery : live(client, RANGE, read, { key: "a" })),
    );
    await sleep(100);
    await write(client, "a=1");
    await sleep(100);
    const lateSubscriber = collect(sharedQuery);
    const other = collect(live(client, { prefix: "k/a" }, read, { key: "a" }));
    await sleep(100);
    assert.equal(runs, 2);
    for (const collected of subscribers) assert.deepEqual(collected, { values: [undefined, "1"] });
    assert.deepEqual(lateSubscriber, { values: ["1"] });
    assert.match(String(other.error), /in use with another range/);
  }));

test("live: reruns are rate-limited, and a slow consumer gets the latest result", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    let runs = 0;
    const query = live(client, RANGE, (reader) => (runs++, text(reader).get("a")), { minIntervalMs: 500 });
    const slowConsumer = query[Symbol.asyncIterator]();
    await slowConsumer.next();
    for (let i = 1; i <= 90; i++) {
      await write(client, `a=${i}`);
      await sleep(10);
    }
    await sleep(1_000);
    assert.deepEqual([(await slowConsumer.next()).value.value, runs], ["90", 3]);
    await slowConsumer.return?.();
  }));

test("live: a query stops when its last subscriber leaves, and restarts for the next subscriber", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    let runs = 0;
    const read = (reader: Reader) => (runs++, text(reader).get("a"));
    const stop = new AbortController();
    const idleIterator = live(client, RANGE, read, { key: "a", signal: stop.signal })[Symbol.asyncIterator]();
    const waitingIterator = live(client, RANGE, read, { key: "a" })[Symbol.asyncIterator]();
    await Promise.all([idleIterator.next(), waitingIterator.next()]);
    const pending = waitingIterator.next();
    await sleep(100);
    await waitingIterator.return?.();
    assert.equal((await pending).done, true);
    stop.abort(new Error("stop"));
    await write(client, "a=1");
    await sleep(100);
    assert.equal(runs, 1);
    await assert.rejects(idleIterator.next(), /stop/);
    const newSubscriber = collect(live(client, RANGE, read, { key: "a" }));
    await sleep(100);
    await client.close();
    await sleep(1);
    assert.deepEqual([newSubscriber.values, (newSubscriber.error as { kind: string }).kind], [
      ["1"],
      "closed",
    ]);
  }));

test("live: an error from the callback ends every iteration with that error", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    const error = new Error("bad record");
    const query = live(client, RANGE, async (reader) => await text(reader).get("a") && Promise.reject(error));
    const subscribers = [collect(query), collect(query)];
    await sleep(100);
    await write(client, "a=1");
    await sleep(100);
    for (const collected of subscribers) {
      assert.ok(collected.error === error && collected.values.length === 1);
    }
  }));

test("live: while the feed is stalled, a query polls its read set and reruns the callback only after a change", () =>
  inVirtualTime({}, async ({ client, cluster, sleep }) => {
    cluster.setFeedFaults({ busy: 1 });
    const collected = collect(live(client, RANGE, (reader) => text(reader).scanKeys({}).toArray()));
    await sleep(15_000);
    await write(client, "a=1");
    await sleep(5_000);
    assert.deepEqual(collected, { values: [[], ["a"]] });
  }));

test("live: invalid arguments throw synchronously, and an unsupported client fails the first read", () =>
  inVirtualTime({}, async ({ client, open }) => {
    assert.throws(() => live({} as never, RANGE, () => 1), TypeError);
    assert.throws(() => live(client, "k/" as never, () => 1), TypeError);
    assert.throws(() => live(client, [], () => 1), RangeError);
    assert.throws(() => live(client, RANGE, undefined as never), TypeError);
    assert.throws(() => live(client, RANGE, () => 1, { minIntervalMs: -1 }), RangeError);
    const query = live(await open({ dataMode: "mixed" }), RANGE, () => 1);
    await assert.rejects(query[Symbol.asyncIterator]().next(), { kind: "unsupported" });
  }));

test('live: in API version 1, a range with keys that start with "r" is polled, with one warning', () =>
  inVirtualTime({}, async ({ client, cluster, warnings, sleep }) => {
    const queries = [{ prefix: "room/" }, {}].map((range) =>
      collect(live(client, range, (reader) => reader.count({ prefix: "room/" })))
    );
    await sleep(100);
    await client.transaction((txn) => txn.put("room/1", "1"));
    await sleep(3_000);
    assert.deepEqual(queries, [{ values: [0, 1] }, { values: [0, 1] }]);
    assert.deepEqual([warnings.length, cluster.calls.get("EventFeedV2")], [1, 0]);
    assert.match(warnings.join(), /polls once a second/);
    await client.close();
    await sleep(1);
    assert.deepEqual(queries.map(({ error }) => (error as { kind: string }).kind), ["closed", "closed"]);
  }));

test("live: a query keeps updating after a flashback of its range and a long idle period", () =>
  inVirtualTime({ splitKeys: ["k/m"] }, async ({ client, cluster, open, sleep }) => {
    await write(client, "a=old", "z=old");
    const { ts } = await client.snapshot();
    await write(client, "a=new", "z=new");
    const read = async (reader: Reader) => [...(await text(reader).batchGet(["a", "z"])).values()].join();
    const collected = collect(live(await open(), RANGE, read));
    await sleep(2_000);
    cluster.faults.add({ method: "KvFlashbackToVersion", times: 1 }, fault.delay(2_000));
    await client.ranges.flashback(RANGE, { to: ts });
    await sleep(90_000);
    await write(client, "a=last");
    await sleep(100);
    assert.deepEqual(collected, { values: ["new,new", "old,old", "last,old"] });
  }));
