// SPDX-License-Identifier: Apache-2.0
// What admission control must leave alone, and how it isolates stores. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client, ClientEvent } from "../../../mod.ts";
import type { Clock } from "../../../src/async/time/clock.ts";
import { createMetrics } from "../../../src/metrics/mod.ts";
import { ManualClock } from "../../../src/playground/mod.ts";
import { MemoryNetwork } from "../../../src/rpc/memory/transport.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";
import {
  congest,
  countOutcomes,
  goodput,
  offerLoad,
  percentileMs,
  WORKLOADS,
} from "../../helpers/offered_load.ts";
import { type VirtualCluster, withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };
/** One store that serves 200 requests per second. */
const SMALL_STORE = { stores: 1, storeCapacity: { serviceMs: 20, concurrency: 4 } };

function times<T>(count: number, call: (index: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, index) => call(index)));
}

function withRoundTrip(ms: number): { clock: ManualClock; network: MemoryNetwork } {
  const clock = new ManualClock();
  return {
    clock,
    network: new MemoryNetwork({ clock, random: new SeededRandom(1) }, { latencyMs: () => ms / 2 }),
  };
}

/** Opens a client, and collects its `admission` events. */
async function openObserved({ open }: VirtualCluster, timeoutMs = 20_000): Promise<[Client, ClientEvent[]]> {
  const events: ClientEvent[] = [];
  const observe = (event: ClientEvent): void => void (event.type === "admission" && events.push(event));
  return [await open({ timeoutMs, observe, dataMode: "mixed" }), events];
}

for (const roundTripMs of [1, 50, 300]) {
  test(
    `without overload, only the first large burst waits, at a round trip of ${roundTripMs} ms`,
    SLOW,
    async () => {
      await withVirtualCluster(async (fixture) => {
        const [client, events] = await openObserved(fixture);
        for (const { run } of Object.values(WORKLOADS)) await run(client, -1);
        const calls = await offerLoad(
          fixture,
          [[200, 1]],
          (index) => WORKLOADS["pessimistic transactions"].run(client, index),
        );
        assert.deepEqual(countOutcomes(calls), { ok: 200 });
        const burstRoundTrips = async (count: number): Promise<number> => {
          const startedAt = fixture.clock.now();
          await Promise.all([
            times(count, (index) => client.raw.get(`${index}`)),
            times(count, (index) => client.raw.put(`${index}`, "value")),
          ]);
          return (fixture.clock.now() - startedAt) / roundTripMs;
        };
        // A store needs longer for a burst than a nearby client needs for the first response.
        assert.equal(await burstRoundTrips(roundTripMs < 50 ? 32 : 200), 1);
        assert.deepEqual(events, []);
        assert.ok(await burstRoundTrips(4_000) <= 3);
        assert.equal(await burstRoundTrips(4_000), 1);
      }, { stores: 1, ...withRoundTrip(roundTripMs) });
    },
  );
}

test("a burst of 64 calls does not wait for a store that is known to be fast", async () => {
  await withVirtualCluster(async (fixture) => {
    const [client, events] = await openObserved(fixture);
    await client.raw.get("key");
    const startedAt = fixture.clock.now();
    await times(64, (index) => client.raw.get(`${index}`));
    assert.equal(fixture.clock.now() - startedAt, 1);
    assert.deepEqual(events, []);
  }, { stores: 1, ...withRoundTrip(1) });
});

test("thousands of transactions per second keep their goodput when PD is 50 ms away", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ timeoutMs: 2_000 });
    const read = (index: number): Promise<unknown> => client.transaction((txn) => txn.get(`${index}`));
    await read(-1);
    const records = await offerLoad(fixture, [[9_000, 3]], read);
    assert.ok(goodput(records, 2, 3) >= 0.8 * 6_000, `${goodput(records, 2, 3)}`);
  }, { stores: 1, storeCapacity: { serviceMs: 5, concurrency: 30 }, ...withRoundTrip(50) });
});

test("a store 50 ms away keeps its goodput under overload", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ timeoutMs: 2_000 });
    const { run } = WORKLOADS["optimistic transactions"];
    await run(client, -1);
    const records = await offerLoad(fixture, [[400, 8]], (index) => run(client, index));
    assert.ok(goodput(records, 4, 8) >= 80, `${goodput(records, 4, 8)}`);
    assert.equal(countOutcomes(records)["undetermined"], undefined);
  }, { ...SMALL_STORE, ...withRoundTrip(50) });
});

for (const gapMs of [2_900, 3_000, 3_100]) {
  test(
    `clients that join an overloaded store every ${gapMs} ms get a share and keep its queue short`,
    SLOW,
    async () => {
      await withVirtualCluster(async (fixture) => {
        // `open()` runs the clock, which would start a sleeping client early.
        const clients = await times(8, () => fixture.open({ timeoutMs: 2_000 }));
        const loads = await times(8, async (number) => {
          await fixture.sleep(number * gapMs);
          const client = clients[number] ?? fixture.client;
          const seconds = 40 - number * gapMs / 1_000;
          const records = await offerLoad(
            fixture,
            [[250, seconds]],
            (index) => client.raw.put(`${number}/${index}`, ""),
          );
          return records.filter(({ outcome, endedAt }) =>
            outcome === "ok" && Math.abs(endedAt / 1_000 - seconds + 5) < 5
          );
        });
        const shares = loads.map(({ length }) => length / 10 / 25);
        assert.ok(Math.min(...shares) >= 1 / 4, `${shares}`);
        assert.ok(percentileMs(loads.flat(), 0.5) < 600, `${percentileMs(loads.flat(), 0.5)}`);
      }, SMALL_STORE);
    },
  );
}

for (const fault of ["frozen", "ten times slower"]) {
  test(`a store that is ${fault} does not slow the calls to the other two`, SLOW, async () => {
    await withVirtualCluster(async (fixture) => {
      const { cluster } = fixture;
      const client = await fixture.open({ maxPendingCalls: 700 });
      for (const key of ["1", "2"]) await cluster.split(key);
      for (const [index, { id }] of cluster.stores().entries()) await cluster.transferLeader(`${index}/`, id);
      const call = (index: number) => client.transaction((txn) => txn.put(`${index % 3}/${index}`, "value"));
      await times(3, call);
      const toHealthy = ({ index }: { index: number }): boolean => index % 3 > 0;
      const before = (await offerLoad(fixture, [[300, 2]], call)).filter(toHealthy);
      const [store] = cluster.stores();
      assert.ok(store !== undefined);
      if (fault === "frozen") cluster.network.setLink(store.address, "silent");
      else cluster.setStoreCapacity(store.id, { serviceMs: 200, concurrency: 4 });
      const all = await offerLoad(fixture, [[300, 12]], call);
      const after = all.filter(toHealthy);
      assert.ok((countOutcomes(all)["overloaded"] ?? 0) > 0, "the client came near its limit");
      assert.deepEqual(countOutcomes(after), { ok: after.length });
      assert.ok(percentileMs(after, 0.99) <= 2 * percentileMs(before, 0.99));
      cluster.network.setLink(store.address, "up");
    }, { ...SMALL_STORE, stores: 3 });
  });
}

test("reads that fall back from a frozen leader do not slow the followers' own regions", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const { cluster } = fixture;
    const client = await fixture.open({ timeoutMs: 2_000 });
    for (const key of ["1", "2"]) await cluster.split(key);
    for (const [index, { id }] of cluster.stores().entries()) await cluster.transferLeader(`${index}/`, id);
    const call = (index: number) => client.transaction((txn) => txn.get(`${index % 3}/key`));
    // Leaves each store with a small window.
    await times(600, call);
    const address = cluster.stores()[0]?.address ?? "";
    cluster.network.setLink(address, "silent");
    // A follower waits for the leader's ReadIndex.
    cluster.faults.add({ method: "KvGet", key: "0/key" }, { type: "delay", ms: 5_000 });
    const healthy = (await offerLoad(fixture, [[300, 5]], call)).filter(({ index }) => index % 3 > 0);
    assert.deepEqual(countOutcomes(healthy), { ok: healthy.length });
    assert.ok(percentileMs(healthy, 0.99) <= 40, `${percentileMs(healthy, 0.99)}`);
    cluster.network.setLink(address, "up");
  }, { ...SMALL_STORE, stores: 3 });
});

test("reads outside transactions continue while a store's writes stall", async () => {
  await withVirtualCluster(async ({ client, cluster, clock, sleep }) => {
    const { done: writes } = await congest({ sleep }, client);
    cluster.faults.add({ method: "RawPut" }, { type: "delay", ms: 3_000 });
    await sleep(1_500);
    const startedAt = clock.now();
    await client.raw.get("key");
    assert.equal(clock.now() - startedAt, 20);
    cluster.faults.clear();
    await writes;
  }, SMALL_STORE);
});

test("Promise.all() over 50,000 calls finishes on a store that needs most of the timeout", SLOW, async () => {
  await withVirtualCluster(async ({ open }) => {
    const client = await open({ timeoutMs: 20_000, maxPendingCalls: 2_000 });
    assert.equal((await times(50_000, (index) => client.raw.get(`${index}`))).length, 50_000);
  }, { stores: 1, storeCapacity: { serviceMs: 20, concurrency: 64 } });
});

test("a burst of transactions is not sent faster than the store commits", SLOW, async () => {
  await withVirtualCluster(async ({ open }) => {
    let prewrites = 0;
    const observe = (event: ClientEvent): void =>
      void (event.type === "rpc" && event.method === "KvPrewrite" && prewrites++);
    const client = await open({ timeoutMs: 20_000, observe });
    await times(3_000, (index) => client.transaction((txn) => txn.put(`${index}`, "value")));
    assert.ok(prewrites <= 3_300, `${prewrites}`);
  }, SMALL_STORE);
});

test("a fixed number of callers is served in order, however long the queue", SLOW, async () => {
  await withVirtualCluster(async ({ open, clock }) => {
    const client = await open({ timeoutMs: 20_000 });
    let slowestMs = 0;
    await times(1_500, async (caller) => {
      for (let round = 0; round < 4; round++) {
        const startedAt = clock.now();
        await client.raw.get(`${caller}`);
        if (round > 1) slowestMs = Math.max(slowestMs, clock.now() - startedAt);
      }
    });
    assert.ok(slowestMs < 10_000, `${slowestMs}`);
  }, SMALL_STORE);
});

test("requests that are slow without a queue get their concurrency back", SLOW, async () => {
  await withVirtualCluster(async ({ open, cluster, clock }) => {
    const client = await open({ timeoutMs: 20_000 });
    await client.raw.get("key");
    cluster.faults.add({ method: "RawScan" }, { type: "delay", ms: 800 });
    const endsAt = clock.now() + 60_000;
    let scans = 0;
    await times(32, async () => {
      for (; clock.now() < endsAt; scans++) await client.raw.scan({ prefix: "none" }).toArray();
    });
    assert.ok(scans >= 0.85 * 32 * 60 / 0.8, `${scans}`);
  }, { stores: 1 });
});

test("large scans do not count as congestion", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const [client, events] = await openObserved(fixture);
    await client.raw.put("large", new Uint8Array(200_000));
    await client.raw.get("key");
    fixture.cluster.faults.add({ method: "RawScan" }, { type: "delay", ms: 800 });
    await times(32, async () => {
      for (let round = 0; round < 3; round++) await client.raw.scan({ prefix: "large" }).toArray();
    });
    assert.deepEqual(events, []);
  }, { stores: 1 });
});

test("lock waits do not count as congestion", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const [client, events] = await openObserved(fixture);
    await times(30, () =>
      client.transaction(async (txn) => {
        await txn.getForUpdate("hot");
        await fixture.sleep(300);
        txn.put("hot", "value");
      }, { mode: "pessimistic" }));
    assert.deepEqual(events, []);
  }, { stores: 1 });
});

test("with a small window, lock waiters and nested calls do not block the lock holder", SLOW, async () => {
  await withVirtualCluster(async ({ open, clock, sleep }) => {
    const client = await open({ timeoutMs: 20_000, dataMode: "mixed" });
    const holder = await client.begin({ mode: "pessimistic" });
    await holder.getForUpdate("hot");
    await (await congest({ sleep }, client)).done;
    const waiters = times(
      100,
      () => client.transaction((txn) => txn.getForUpdate("hot"), { mode: "pessimistic" }),
    );
    await sleep(10);
    const startedAt = clock.now();
    await client.transaction(async (outer) => {
      await outer.get("outer");
      await client.transaction((inner) => inner.put("inner", "value"));
    });
    holder.put("hot", "value");
    await holder.commit();
    assert.ok(clock.now() - startedAt < 2_000, `${clock.now() - startedAt}`);
    await waiters;
  }, SMALL_STORE);
});

test("a blocked event loop does not count as congestion", SLOW, async () => {
  await withVirtualCluster(async ({ clock: base, open }) => {
    let blockedUntil = 0;
    const now = (): number => Math.max(base.now(), blockedUntil);
    const timer: Clock["timer"] = (ms, callback) => base.timer(now() - base.now() + ms, callback);
    const clock: Clock = {
      now,
      timer,
      wallNow: () => base.wallNow(),
      turn: (callback) => void timer(0, callback),
    };
    const events: ClientEvent[] = [];
    const client = await open({
      timeoutMs: 20_000,
      environment: { clock, random: new SeededRandom(1) },
      observe: (event) => void (event.type === "admission" && events.push(event)),
    });
    await client.raw.get("key");
    for (let round = 0; round < 5; round++) {
      const calls = times(20, () => client.raw.get("key"));
      base.timer(1, () => blockedUntil = now() + 600);
      await calls;
      await new Promise<void>((resolve) => timer(0, resolve));
    }
    assert.deepEqual(events, []);
  }, SMALL_STORE);
});

test("a write that is rejected or aborted in the queue has no effect, and its error is definite", async () => {
  await withVirtualCluster(async ({ open, sleep }) => {
    const client = await open({ timeoutMs: 20_000 });
    const { done: others } = await congest({ sleep }, client);
    const controller = new AbortController();
    const aborted = client.raw.put("aborted", "value", { signal: controller.signal, timeoutMs: 600_000 });
    const error = await rejectsKind(client.raw.put("rejected", "value", { timeoutMs: 300 }), "overloaded");
    assert.deepEqual([error.retry, error.context.attempts], ["call", 0]);
    controller.abort();
    await assert.rejects(aborted, (reason) => reason === controller.signal.reason);
    await others;
    assert.deepEqual([await client.raw.get("aborted"), await client.raw.get("rejected")], [
      undefined,
      undefined,
    ]);
  }, SMALL_STORE);
});

test("a commit goes before the new work that is waiting", async () => {
  await withVirtualCluster(async ({ open, clock, sleep }) => {
    const client = await open({ timeoutMs: 20_000, dataMode: "mixed" });
    const txn = await client.begin({ mode: "pessimistic" });
    await txn.getForUpdate("key");
    txn.put("key", "value");
    const { done } = await congest({ sleep }, client, { timeoutMs: 20_000 });
    const startedAt = clock.now();
    await txn.commit();
    // The store's own queue takes about a second, and the client's more than five.
    assert.ok(clock.now() - startedAt < 1_500, `${clock.now() - startedAt}`);
    await done;
  }, SMALL_STORE);
});

test("close() fails the requests that still wait", async () => {
  await withVirtualCluster(async ({ open, sleep }) => {
    const client = await open({ timeoutMs: 20_000 });
    const { done } = await congest({ sleep }, client);
    await client.close({ timeoutMs: 0 });
    assert.equal((await done).at(-1), "closed");
  }, SMALL_STORE);
});

test("at maxPendingCalls, the oldest waiting calls give way, and the store stays busy", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ timeoutMs: 20_000, maxPendingCalls: 1_000 });
    let [pending, peak] = [0, 0];
    const records = await offerLoad(fixture, [[1_000, 10]], (index) => {
      peak = Math.max(peak, ++pending);
      return client.raw.get(`${index}`).finally(() => pending--);
    });
    // Ten calls start together, before those that they displace have returned.
    assert.ok(peak <= 1_010, `${peak}`);
    assert.ok(goodput(records, 5, 10) >= 190, `${goodput(records, 5, 10)}`);
  }, SMALL_STORE);
});

test("large values that wait during an overload count toward the memory limit", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    // About 4 MB.
    const client = await fixture.open({ timeoutMs: 2_000, maxPendingCalls: 1_000 });
    const value = new Uint8Array(40_000);
    let [pending, latePeak] = [0, 0];
    await offerLoad(fixture, [[400, 8]], (index) => {
      if (++pending > latePeak && index > 2_400) latePeak = pending;
      return client.raw.put("key", value).finally(() => pending--);
    });
    assert.ok(latePeak < 250, `${latePeak}`);
  }, SMALL_STORE);
});

test("at maxPendingCalls, a readiness probe and a running scan are not rejected", SLOW, async () => {
  await withVirtualCluster(async ({ open, sleep }) => {
    const client = await open({ maxPendingCalls: 2, dataMode: "mixed" });
    await client.raw.batchPut([["a", "1"], ["b", "2"], ["c", "3"], ["d", "4"]]);
    const release = Promise.withResolvers<void>();
    let [rows, others] = [0, undefined as Promise<unknown> | undefined];
    for await (const _ of client.raw.scan({ start: "a", end: "e" }, { batchSize: 1 })) {
      // Lets the prefetch of the next page finish.
      if (rows++ === 0) await sleep(10);
      others ??= times(2, () => client.transaction(() => release.promise));
    }
    await rejectsKind(client.raw.get("a"), "overloaded");
    assert.deepEqual([rows, await client.isHealthy()], [4, true]);
    release.resolve();
    await others;
  }, { stores: 1 });
});

test("transactions whose callbacks wait count as one call each", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ maxPendingCalls: 2_100 });
    const records = await offerLoad(
      fixture,
      [[400, 5]],
      () => client.transaction(() => fixture.sleep(6_000)),
    );
    assert.deepEqual(countOutcomes(records), { ok: 2_000 });
  }, { stores: 1 });
});

test("with admissionControl off, every request is sent at once", SLOW, async () => {
  await withVirtualCluster(async ({ open, cluster, sleep }) => {
    const { done } = await congest({ sleep }, await open({ admissionControl: false }));
    assert.equal(cluster.calls.get("RawPut"), 2_001);
    await done;
  }, SMALL_STORE);
});

test("during an outage of PD, calls beyond maxPendingCalls are rejected at once", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ timeoutMs: 20_000, maxPendingCalls: 1_500 });
    const { run } = WORKLOADS["optimistic transactions"];
    await run(client, -1);
    fixture.cluster.stallTso(5_000);
    const records = await offerLoad(fixture, [[1_000, 4]], (index) => run(client, index));
    // Ten start together, and the largest such group does not count.
    assert.deepEqual(countOutcomes(records), { ok: 1_510, overloaded: 2_490 });
    assert.ok(records.every(({ outcome, startedAt, endedAt }) => outcome === "ok" || endedAt === startedAt));
    await run(client, -2);
  }, { stores: 1 });
});

test("overload is reported as metrics and as one warning", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const metrics = createMetrics();
    const warnings: string[] = [];
    const client = await fixture.open({
      timeoutMs: 2_000,
      observe: (event) => {
        metrics.observe(event);
        if (event.type === "warning") warnings.push(event.message);
      },
    });
    const records = await offerLoad(fixture, [[600, 5]], (index) => client.raw.put(`${index}`, "value"));
    const valueOf = (name: string): number =>
      Number(new RegExp(`_admission_${name}\\{.*lane="writes".*\\} (.+)`).exec(metrics.text())?.[1]);
    assert.equal(valueOf("rejected_total"), countOutcomes(records)["overloaded"]);
    assert.equal(valueOf("waiting"), 0);
    assert.ok(valueOf("window") >= 4 && valueOf("window") <= 100, `${valueOf("window")}`);
    assert.ok(valueOf("queue_delay_seconds_count") > 0);
    assert.equal(warnings.length, 1);
    assert.match(warnings[0] ?? "", /overload/);
  }, SMALL_STORE);
});
