// SPDX-License-Identifier: Apache-2.0
// Every call that spans regions covers each key exactly once, regardless of the region cache's contents.
// Regions split and merge between calls and between their requests, PD lags, and point reads fill parts of
// the cache.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect, type InterceptedCall, type Interceptor, Rpc } from "../../mod.ts";
import type { KeyRange } from "../../src/bytes/key_range.ts";
import { utf8Decode } from "../../src/bytes/utf8.ts";
import { Playground } from "../../src/playground/mod.ts";
import { ManualClock, SeededRandom } from "../../src/testing/mod.ts";
import { forEachSeed } from "./seeds.ts";

const KEYS = [..."abcdefghijklmnopqrstuvwxyz"];
const STEPS = 20;

interface Step {
  readonly client: Client;
  /** A second client, with a separate region cache. */
  readonly other: Client;
  readonly range: { readonly start: string; readonly end: string };
  /** The stored keys of the range. */
  readonly keys: readonly string[];
  /** Returns the requests of `method` that stores executed in this step. */
  executed<T>(method: string): T[];
  randomInt(limit: number): number;
  sleep(ms: number): Promise<void>;
  /** Stops splits and merges for the rest of the step. */
  freezeRegions(): void;
}

type Checks = Readonly<Record<string, (step: Step) => Promise<void>>>;

function assertPartitions(parts: readonly KeyRange[], { start, end }: Step["range"]): void {
  const bounds = parts.map((part) => [utf8Decode(part.start), utf8Decode(part.end)] as const).sort();
  assert.deepEqual([...bounds.map(([from]) => from), end], [start, ...bounds.map(([, to]) => to)]);
}

function assertKeys(actualKeys: Iterable<Uint8Array>, keys: readonly string[]): void {
  assert.deepEqual(Array.from(actualKeys, (key) => utf8Decode(key)).sort(), keys);
}

function boundsOf({ executed }: Step, method: string): KeyRange[] {
  return executed<{ startKey: Uint8Array; endKey: Uint8Array }>(method)
    .map(({ startKey, endKey }) => ({ start: startKey, end: endKey }));
}

function mutatedKeys({ executed }: Step, method: string): Uint8Array[] {
  return executed<{ mutations: { key: Uint8Array }[] }>(method).flatMap(({ mutations }) =>
    mutations.map(({ key }) => key)
  );
}

const RAW: Checks = {
  "count()": async ({ client, range, keys }) => assert.equal(await client.raw.count(range), keys.length),
  "checksum()": async ({ client, range, keys }) =>
    assert.equal((await client.raw.checksum(range)).totalKeys, BigInt(keys.length)),
  "scanKeys()": async ({ client, range, keys, randomInt }) =>
    assertKeys(
      await client.raw.scanKeys(range, { reverse: randomInt(2) === 0, batchSize: 3 }).toArray(),
      keys,
    ),
  "deleteRange() and batchPut()": async (step) => {
    const { client, range, keys, executed } = step;
    await client.raw.deleteRange(range);
    assertPartitions(boundsOf(step, "RawDeleteRange"), range);
    await client.raw.batchPut(keys.map((key) => [key, "1"]));
    const puts = executed<{ pairs: { key: Uint8Array }[] }>("RawBatchPut");
    assertKeys(puts.flatMap(({ pairs }) => pairs.map(({ key }) => key)), keys);
  },
  "coprocessor()": async ({ client, range }) => {
    const responses = await client.raw.coprocessor("plugin", {
      version: "*",
      ranges: [range],
      data: new Uint8Array(),
    });
    assertPartitions(responses.flatMap(({ ranges }) => ranges), range);
  },
  "plan().toRegionsOf()": async ({ client, range, keys }) => {
    const responses = await client.plan(Rpc.rawScan, { limit: 100 })
      .toRegionsOf(range, ({ start, end }) => ({ startKey: start, endKey: end })).retryRegionErrors().run();
    assertKeys(responses.flatMap(({ kvs }) => kvs.map(({ key }) => key)), keys);
  },
  "plan().toKeys()": async ({ client, keys }) => {
    const responses = await client.plan(Rpc.rawBatchGet, {}).toKeys(
      keys,
      (regionKeys) => ({ keys: regionKeys }),
    )
      .retryRegionErrors().run();
    assertKeys(responses.flatMap(({ pairs }) => pairs.map(({ key }) => key)), keys);
  },
};

const TXN: Checks = {
  "count()": async ({ client, range, keys }) =>
    assert.equal(await client.transaction((txn) => txn.count(range)), keys.length),
  "scanKeys()": async ({ client, range, keys, randomInt }) => {
    const options = { reverse: randomInt(2) === 0, batchSize: 3 };
    assertKeys(await (await client.snapshot()).scanKeys(range, options).toArray(), keys);
  },
  "ranges.checksum()": async ({ client, range, keys }) =>
    assert.equal((await client.ranges.checksum(range)).keys, keys.length),
  "ranges.delete()": async (step) => {
    await step.client.ranges.delete(step.range, { notifyOnly: true });
    assertPartitions(boundsOf(step, "KvDeleteRange"), step.range);
  },
  "ranges.run()": async ({ client, range, randomInt }) => {
    const parts: KeyRange[] = [];
    const options = randomInt(2) === 0 ? { byBuckets: true } : { regionsPerTask: 1 + randomInt(3) };
    await client.ranges.run(range, async (task) => {
      parts.push(task.range);
      await (await client.snapshot()).get(task.range.start);
    }, { ...options, concurrency: 1 + randomInt(2) });
    assertPartitions(parts, range);
  },
  "ranges.flashback()": async ({ client, other, range, keys, freezeRegions }) => {
    const { ts: to } = await other.snapshot();
    await other.transaction((txn) => keys.forEach((key) => txn.delete(key)), { commit: "2pc" });
    // TiKV neither splits nor merges a region during a flashback.
    freezeRegions();
    await client.ranges.flashback(range, { to });
    assertKeys(await (await other.snapshot()).scanKeys(range).toArray(), keys);
  },
  "ranges.split()": async ({ client, range, keys, randomInt }) => {
    const regions = Math.min(2 + randomInt(3), keys.length);
    if (regions < 2) return;
    const { boundaries: splitKeys } = await client.ranges.split(range, { regions }, { scatter: false });
    const starts = splitKeys.slice(0, -1).map((key) => keys.indexOf(utf8Decode(key)));
    const sizes = starts.map((start, index) => (starts[index + 1] ?? keys.length) - start);
    assert.ok(sizes.length === regions && Math.max(...sizes) - Math.min(...sizes) <= 1, `${sizes}`);
  },
  "gc()": async ({ client, other, range, keys, sleep }) => {
    const txn = await other.begin({ mode: "pessimistic" });
    await txn.lock(keys);
    await sleep(2);
    const { locks } = await client.gc(await client.pd.timestamp(), { waitMs: 0 });
    assert.ok(locks > 0);
    assert.deepEqual(await Array.fromAsync(other.locks.scan(range)), []);
    await txn.rollback();
  },
  "locks and locks.scan()": async (step) => {
    const { client, range, keys } = step;
    await using txn = await client.begin({ mode: "pessimistic" });
    await txn.lock(keys);
    assertKeys(mutatedKeys(step, "KvPessimisticLock"), keys);
    const locks = await Array.fromAsync(client.locks.scan(range));
    assertKeys(locks.filter(({ lockVersion }) => lockVersion === txn.startTs).map(({ key }) => key), keys);
  },
  "prewrite": async (step) => {
    await step.client.transaction((txn) => step.keys.forEach((key) => txn.put(key, "1")), { commit: "2pc" });
    assertKeys(mutatedKeys(step, "KvPrewrite"), step.keys);
  },
  "pipelined commit": async (step) => {
    const { client, other, range, keys } = step;
    await using txn = await client.begin({ pipelined: { flushBytes: 1 } });
    for (const key of keys) txn.put(key, "1");
    await txn.ready();
    await txn.commit();
    assertKeys(mutatedKeys(step, "KvFlush"), keys);
    // A lock scan does not resolve locks, so this loop ends only if the commit resolves them in every region.
    const isLocked = async () =>
      (await Array.fromAsync(other.locks.scan(range))).some(({ lockVersion }) => lockVersion === txn.startTs);
    for (let scans = 0; await isLocked(); scans++) {
      assert.ok(scans < 20, "a lock is never resolved");
      await step.sleep(100);
    }
  },
  "read validation": async ({ client, other, range, keys, randomInt }) => {
    await using txn = await client.begin({ isolation: "serializable" });
    await txn.scan(range).toArray();
    await txn.count(range);
    txn.put("~", "1");
    if (randomInt(2) === 0) return void await txn.commit();
    await other.transaction((otherTxn) =>
      otherTxn.put(keys[randomInt(keys.length)] as string, String(otherTxn.startTs))
    );
    await assert.rejects(txn.commit(), { kind: "write-conflict" });
  },
};

/** Runs one seed and returns how many requests failed with a region error. */
async function runScenario(
  mode: "raw" | "txn",
  { check, seed }: { readonly check: Checks[string]; readonly seed: number },
): Promise<number> {
  const clock = new ManualClock();
  const random = new SeededRandom(seed);
  const randomInt = (limit: number): number => Math.floor(random.next() * limit);
  const anyKey = (): string => KEYS[randomInt(KEYS.length)] as string;
  await using cluster = await Playground.start({
    clock,
    seed,
    dataMode: mode,
    stores: 1,
    apiVersion: seed % 2 ? 1 : 2,
  });
  const boundaries = new Set<string>();
  let unfreezeTimer: { cancel(): void } | undefined;
  const changeRegions = async (): Promise<void> => {
    if (randomInt(8) === 0) {
      unfreezeTimer?.cancel();
      cluster.freezePdRegions(true);
      unfreezeTimer = clock.timer(randomInt(50), () => cluster.freezePdRegions(false));
    }
    const key = randomInt(6) < boundaries.size
      ? [...boundaries][randomInt(boundaries.size)] as string
      : anyKey();
    if (boundaries.delete(key)) return await cluster.merge(key);
    if (randomInt(4) === 0) return await cluster.splitBuckets(key, [key]);
    boundaries.add(key);
    await cluster.split(key);
  };

  let calls: InterceptedCall[] = [];
  let isMoving = false;
  let [requests, regionErrorCount] = [0, 0];
  const observe: Interceptor = async (call, next) => {
    assert.ok(++requests < 20_000, "a busy loop");
    if (isMoving && randomInt(6) === 0) await changeRegions();
    const response = await next(call) as { regionError?: unknown; errors?: unknown[] };
    if (response.regionError !== undefined) regionErrorCount++;
    else if ((response.errors ?? []).length === 0) calls.push(call);
    // The playground has no coprocessor plugins, so clear its error.
    return call.method === "RawCoprocessor" ? { ...response, error: "" } : response;
  };
  // Requests carry the keyspace prefix.
  const withoutPrefix = (value: unknown): unknown =>
    value instanceof Uint8Array
      ? value.subarray(seed % 2 ? 0 : 4)
      : Array.isArray(value)
      ? value.map(withoutPrefix)
      : typeof value === "object" && value !== null
      ? Object.fromEntries(Object.entries(value).map(([name, field]) => [name, withoutPrefix(field)]))
      : value;

  await clock.run((async () => {
    await using other = await connect(cluster, { dataMode: mode });
    if (mode === "raw") await other.raw.batchPut(KEYS.map((key) => [key, "1"]));
    else await other.transaction((txn) => KEYS.forEach((key) => txn.put(key, "1")));
    // With some seeds, the region cache holds only a few regions.
    const regionCacheBytes = seed % 3 === 0 ? 1_000 : undefined;
    await using client = await connect(cluster, {
      dataMode: mode,
      interceptors: [observe],
      regionCacheBytes,
    });
    for (let step = 0; step < STEPS; step++) {
      for (let moves = randomInt(6); moves > 0; moves--) {
        await changeRegions();
        if (randomInt(2) === 0) await (mode === "raw" ? client.raw : await client.snapshot()).get(anyKey());
      }
      const from = randomInt(KEYS.length / 2);
      const to = from + 1 + randomInt(KEYS.length - from);
      calls = [];
      isMoving = true;
      await check({
        client,
        other,
        range: { start: KEYS[from] as string, end: KEYS[to] ?? "{" },
        keys: KEYS.slice(from, to),
        executed: <T>(method: string) =>
          calls.filter((call) => call.method === method).map(({ request }) => withoutPrefix(request) as T),
        randomInt,
        sleep: (ms) => new Promise((resolve) => clock.timer(ms, resolve)),
        freezeRegions: () => isMoving = false,
      });
      isMoving = false;
    }
  })());
  unfreezeTimer?.cancel();
  return regionErrorCount;
}

for (const [mode, checks] of [["raw", RAW], ["txn", TXN]] as const) {
  for (const [name, check] of Object.entries(checks)) {
    test(`${mode} ${name} covers each key once with stale caches, splits and merges`, async () => {
      let regionErrorCount = 0;
      await forEachSeed(
        3,
        async (seed) => void (regionErrorCount += await runScenario(mode, { check, seed })),
      );
      assert.ok(regionErrorCount > 0, "no request had a stale region");
    });
  }
}
