// SPDX-License-Identifier: Apache-2.0
// The cost of many followers and appends, as request counts in virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, codec, physicalMsOf } from "../../../mod.ts";
import { defineLog, type LogFollowOptions } from "../../../src/log/mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { inVirtualTime, type VirtualCluster } from "../../helpers/virtual_cluster.ts";

const log = defineLog({ prefix: "log/", value: codec.utf8 });

/** Connects a client that counts its store requests by method. */
async function openCounting(
  { open }: VirtualCluster,
): Promise<{ client: Client; counts: Map<string, number>; total(): number }> {
  const counts = new Map<string, number>();
  const client = await open({
    observe: (event) => {
      if (event.type !== "rpc" || !event.method.startsWith("Kv")) return;
      counts.set(event.method, (counts.get(event.method) ?? 0) + 1);
    },
  });
  return { client, counts, total: () => [...counts.values()].reduce((sum, count) => sum + count, 0) };
}

async function take(client: Client, count: number, options?: LogFollowOptions): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of log.follow(client, options)) if (values.push(value) === count) break;
  return values;
}

test("log: 1,000 followers of one log send the requests of one, when idle and when entries arrive", () =>
  inVirtualTime({ stores: 1 }, async (fixture) => {
    const expected = Array.from({ length: 300 }, (_, index) => String(index));
    const readers = [await openCounting(fixture), await openCounting(fixture)];
    const followers = readers.flatMap(({ client }, index) =>
      Array.from({ length: index === 0 ? 1 : 1_000 }, () => take(client, expected.length))
    );
    await fixture.sleep(10_000);
    const [one = 0, many] = readers.map(({ total }) => total());
    assert.ok(one <= 43, `${one} requests`);
    assert.equal(many, one);
    await fixture.client.transaction((txn) => expected.forEach((value) => log.in(txn).append(value)));
    for (const values of await Promise.all(followers)) assert.deepEqual(values, expected);
    assert.equal(readers[1]?.total(), readers[0]?.total());
  }));

test("log: idle followers of 1,000 logs send 1,000 requests a second, and get entries within pollMs", () =>
  inVirtualTime({ stores: 1, tsoStepMs: 50 }, async (fixture) => {
    const { client, counts, total } = await openCounting(fixture);
    const delays = Array.from({ length: 1_000 }, async (_, tenant) => {
      for await (const { ts } of log.follow(client, { within: `t/${tenant}/` })) {
        return fixture.clock.wallNow() - physicalMsOf(ts);
      }
      return Infinity;
    });
    await fixture.sleep(1_500);
    counts.clear();
    await fixture.sleep(4_000);
    assert.ok(total() <= 4_100, `${total()} requests in 4 s`);
    // Appends at every phase of the polls, while the client still follows enough logs to poll slowly.
    for (let tenant = 0; tenant < 1_000; tenant += 50) {
      await fixture.client.transaction((txn) => {
        for (let i = 0; i < 50; i++) log.in(txn.sub(`t/${tenant + i}/`)).append("x");
      });
      await fixture.sleep(53);
    }
    const worstMs = Math.max(...await Promise.all(delays));
    assert.ok(worstMs <= 250, `delivered ${worstMs} ms after it was readable`);
  }));

test("log: an entry that commits at the end of its window is delivered within pollMs", () =>
  inVirtualTime({}, async ({ client, clock, cluster, sleep }) => {
    await client.transaction((txn) => log.in(txn).append("first"));
    await sleep(1_100);
    const follower = log.follow(client)[Symbol.asyncIterator]();
    await follower.next();
    const next = follower.next();
    cluster.faults.add({ method: "KvPrewrite", times: 1 }, fault.delay(950));
    await client.transaction((txn) => log.in(txn).append("slow"), { maxAttempts: 1 });
    const { value: { ts } } = await next;
    assert.ok(clock.wallNow() - physicalMsOf(ts) <= 250);
    await follower.return?.();
  }));

test("log: on a slow store, an entry that a poll has found is delivered one round trip after its deadline", () =>
  inVirtualTime({ stores: 1 }, async ({ client, clock, cluster }) => {
    const slow = defineLog({ prefix: "log/", value: codec.utf8, windowMs: 3_000 });
    await client.transaction((txn) => slow.in(txn).append("x"));
    for (const method of ["KvScan", "KvGet"] as const) cluster.faults.add({ method }, fault.delay(300));
    const follower = slow.follow(client, { pollMs: 1_500 })[Symbol.asyncIterator]();
    const delayMs = -physicalMsOf((await follower.next()).value.ts) + clock.wallNow();
    assert.ok(delayMs <= 300 + 110, `${delayMs} ms`);
    await follower.return?.();
  }));

test("log: a slow store does not stretch the polls of idle logs beyond the window", () =>
  inVirtualTime({ stores: 1 }, async (fixture) => {
    const quick = defineLog({ prefix: "log/", value: codec.utf8, windowMs: 100 });
    const { client, counts } = await openCounting(fixture);
    const followers = Array.from({ length: 100 }, (_, tenant) => {
      const follower = quick.follow(client, { within: `t/${tenant}/`, pollMs: 10 })[Symbol.asyncIterator]();
      void follower.next();
      return follower;
    });
    fixture.cluster.faults.add({ method: "KvScan" }, fault.delay(60));
    await fixture.sleep(500);
    counts.clear();
    await fixture.sleep(1_000);
    assert.equal(counts.get("KvScan"), 1_000);
    await Promise.all(followers.map((follower) => follower.return?.()));
  }));

test("log: followers of one log keep their own position, signal and bytes", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    const bytes = defineLog({ prefix: "log/", value: codec.bytes });
    const stop = new AbortController();
    const aborted = assert.rejects(take(client, 1, { signal: stop.signal }), /stop/);
    const mutator = bytes.follow(client)[Symbol.asyncIterator]();
    const mutated = mutator.next().then(({ value }) => value.value.fill(0));
    const [all, paused] = [take(client, 601), log.follow(client)[Symbol.asyncIterator]()];
    const first = paused.next();
    await sleep(600);
    stop.abort(new Error("stop"));
    await client.transaction((txn) => log.in(txn).append("first"));
    await Promise.all([aborted, mutated, first]);
    const values = Array.from({ length: 600 }, (_, index) => String(index));
    await client.transaction((txn) => values.forEach((value) => log.in(txn).append(value)));
    assert.deepEqual(await all, ["first", ...values]);
    // The paused follower rejoins more than a page behind one that is at the end.
    const [last] = await log.read(client, { reverse: true, limit: 1 });
    const atEnd = take(client, 1, { after: last?.position });
    await client.transaction((txn) => log.in(txn).append("last"));
    await sleep(900);
    for (const value of [...values, "last"]) assert.equal((await paused.next()).value.value, value);
    assert.deepEqual(await atEnd, ["last"]);
    await Promise.all([paused.return?.(), mutator.return?.()]);
  }));

test("log: the pages of stopped followers are dropped beyond the client's buffer, and read again", () =>
  inVirtualTime({ stores: 1 }, async (fixture) => {
    const values = Array.from({ length: 12 }, (_, index) => String(index).padEnd(1 << 19));
    for (const value of values) await fixture.client.transaction((txn) => log.in(txn).append(value));
    await fixture.sleep(1_100);
    const { client, total } = await openCounting(fixture);
    const followers = Array.from({ length: 8 }, () => log.follow(client)[Symbol.asyncIterator]());
    for (const follower of followers) await follower.next();
    const rereads = [];
    for (const follower of followers.toReversed()) {
      const before = total();
      for (const value of values.slice(1)) assert.ok((await follower.next()).value.value === value);
      await follower.return?.();
      rereads.push(total() > before);
    }
    assert.deepEqual(rereads, [false, false, false, false, false, true, true, true]);
  }));

test("log: an outage causes the warnings of one follower", () =>
  inVirtualTime({ stores: 1 }, async ({ client, cluster, sleep, warnings }) => {
    const followers = Array.from({ length: 300 }, () => take(client, 1));
    await sleep(1_000);
    const outage = cluster.faults.add({ method: "KvScan" }, fault.dropRequest());
    await sleep(120_000);
    outage.remove();
    await client.transaction((txn) => log.in(txn).append("x"));
    await Promise.all(followers);
    const count = warnings.filter((warning) => warning.includes("Reading a log")).length;
    assert.ok(count >= 1 && count <= 6, `${count} warnings`);
  }));

/** The service times of the store with the log and of the store with the other keys, if it is another one. */
const BURSTS = {
  "in one region": { mode: "optimistic", logMs: 2 },
  "in pessimistic mode": { mode: "pessimistic", logMs: 1 },
  "that also write to a faster store": { mode: "optimistic", logMs: 1, otherMs: 0.2 },
  "that also write to a slower store": { mode: "optimistic", logMs: 0.2, otherMs: 1 },
} as const;

for (const [name, burst] of Object.entries(BURSTS)) {
  const regions = "otherMs" in burst ? 2 : 1;
  test(`log: 5,000 concurrent appending transactions ${name} commit with few extra prewrites`, () =>
    inVirtualTime(
      { stores: 3, splitKeys: regions === 2 ? ["m"] : [], scatterRegions: true, tsoStepMs: 50 },
      async (fixture) => {
        const { client, counts } = await openCounting(fixture);
        const stores = new Set<bigint>();
        for (
          const [key, serviceMs] of [["log/", burst.logMs], [
            "order/",
            "otherMs" in burst ? burst.otherMs : burst.logMs,
          ]] as const
        ) {
          const storeId = (await client.pd.region(key))?.leader?.storeId ?? assert.fail();
          fixture.cluster.setStoreCapacity(storeId, { serviceMs, concurrency: 1 });
          stores.add(storeId);
        }
        assert.equal(stores.size, regions);
        const commits = Array.from({ length: 5_000 }, (_, index) =>
          client.transaction((txn) => {
            txn.put(`order/${index}`, "tea");
            log.in(txn).append(String(index));
          }, { mode: burst.mode }));
        const [values] = await Promise.all([take(client, 5_000), ...commits]);
        assert.equal(new Set(values).size, 5_000);
        const prewrites = (counts.get("KvPrewrite") ?? Infinity) / 5_000 / regions;
        assert.ok(prewrites < 1.5, `${prewrites} prewrites per commit and region`);
      },
    ));
}
