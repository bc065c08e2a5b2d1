// SPDX-License-Identifier: Apache-2.0
// While every store is shedding, transactions wait before they start. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../../mod.ts";
import type { TracerLike } from "../../../src/observe/tracer.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";
import { countOutcomes, goodput, offerLoad, recoverySeconds } from "../../helpers/offered_load.ts";
import { type VirtualCluster, withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };
/** A store that serves 1,000 requests per second. */
const storeCapacity = { serviceMs: 20, concurrency: 20 };

const SMALL_STORE = { stores: 1, storeCapacity: { serviceMs: 20, concurrency: 4 } };

/** Overloads the store, and returns once transactions wait to start. */
async function overload(
  fixture: VirtualCluster,
  client: Client,
): Promise<{ readonly done: Promise<unknown> }> {
  const read = (index: number) => client.transaction((txn) => txn.get(`${index}`), { timeoutMs: 2_000 });
  await read(-1);
  const done = offerLoad(fixture, [[2_000, 3]], read);
  await fixture.sleep(1_005);
  return { done };
}

/** Runs read-only transactions. */
function reader(client: Client): (key: unknown) => Promise<unknown> {
  return (key) => client.transaction((txn) => txn.get(`${key}`));
}

test("a stream of transactions that the store can finish in time is not rejected", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const read = reader(await fixture.open({ timeoutMs: 20_000, maxPendingCalls: 20_000 }));
    await read("first");
    assert.deepEqual(countOutcomes(await offerLoad(fixture, [[5_000, 2]], read)), { ok: 10_000 });
  }, { stores: 1, storeCapacity });
});

test("a long stream above the store's capacity is not rejected if it can finish in time", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const read = reader(await fixture.open({ timeoutMs: 20_000 }));
    await read("first");
    assert.deepEqual(countOutcomes(await offerLoad(fixture, [[2_500, 6]], read)), { ok: 15_000 });
  }, { stores: 1, storeCapacity });
});

test("the first few starts after a standstill are not taken for the store's capacity", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const read = reader(await fixture.open({ timeoutMs: 20_000 }));
    await read("first");
    assert.deepEqual(countOutcomes(await offerLoad(fixture, [[12_000, 1.5]], read)), { ok: 18_000 });
  }, { stores: 1, storeCapacity });
});

test("transactions outlast a pause of PD that is well within their timeout", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const read = reader(await fixture.open({ timeoutMs: 20_000 }));
    await read("first");
    fixture.cluster.stallTso(8_000);
    assert.deepEqual(countOutcomes(await offerLoad(fixture, [[1_200, 8]], read)), { ok: 9_600 });
  }, { stores: 1 });
});

// The reason for the start queue: without it, every callback runs, and no call is rejected before it starts.
test(
  "during a sustained overload, most of the excess is rejected without running its callback",
  SLOW,
  async () => {
    await withVirtualCluster(async (fixture) => {
      let [rejected, callbacks] = [0, 0];
      const client = await fixture.open({
        timeoutMs: 2_000,
        observe: (event) => void (event.type === "admission" && (rejected += event.rejected)),
      });
      const read = (index: number) => client.transaction((txn) => (callbacks++, txn.get(`${index}`)));
      await read(-1);
      const records = await offerLoad(fixture, [[2_000, 10], [100, 5]], read);
      assert.ok(callbacks < records.length / 3, `${callbacks} callbacks`);
      assert.ok(goodput(records, 5, 10) >= 190, `${goodput(records, 5, 10)}`);
      assert.ok(recoverySeconds(records, 10) <= 1, `${recoverySeconds(records, 10)}`);
      assert.equal(rejected, countOutcomes(records)["overloaded"]);
    }, SMALL_STORE);
  },
);

test("a queue at one store does not delay the first transaction on another", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const { cluster, clock } = fixture;
    await cluster.split("m");
    for (const [index, { id }] of cluster.stores().slice(0, 2).entries()) {
      await cluster.transferLeader(index === 0 ? "a" : "z", id);
    }
    const read = reader(await fixture.open({ timeoutMs: 20_000 }));
    const load = offerLoad(fixture, [[4_000, 1]], (index) => read(`a/${index}`));
    await fixture.sleep(990);
    const startedAt = clock.now();
    await read("z");
    assert.ok(clock.now() - startedAt < 50, `${clock.now() - startedAt}`);
    assert.deepEqual(countOutcomes(await load), { ok: 4_000 });
  }, { stores: 3, storeCapacity });
});

test("a transaction that waits to start ends with its signal, its timeout or the client", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open();
    const { done } = await overload(fixture, client);
    const unreachable = (): never => assert.fail("the callback ran");
    const controller = new AbortController();
    const aborted = client.transaction(unreachable, { priority: "low", signal: controller.signal });
    const closed = rejectsKind(client.transaction(unreachable, { priority: "low" }), "closed");
    const error = await rejectsKind(
      client.transaction(unreachable, { priority: "low", timeoutMs: 400 }),
      "overloaded",
    );
    assert.match(error.message, /every store is overloaded/);
    assert.equal(error.retry, "call");
    controller.abort();
    await assert.rejects(aborted, (reason) => reason === controller.signal.reason);
    await client.close({ timeoutMs: 0 });
    await Promise.all([closed, done]);
  }, SMALL_STORE);
});

test("the span and the error of a transaction that cannot start include its wait", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const failedSpansMs: number[] = [];
    const tracer: TracerLike = {
      startSpan: (_, { startTime = NaN } = {}) => {
        let isFailed = false;
        return {
          setAttribute: (name) => isFailed ||= name === "error.type",
          end: (endTime = NaN) => void (isFailed && failedSpansMs.push(Math.round(endTime - startTime))),
        };
      },
    };
    for (const options of [{}, { tracer }]) {
      const client = await fixture.open(options);
      const { done } = await overload(fixture, client);
      const { context, stack } = await rejectsKind(
        client.transaction(() => {}, { priority: "low", timeoutMs: 400 }),
        "overloaded",
      );
      assert.doesNotMatch(`${stack}`, /deadline_timer/);
      assert.deepEqual([context.operation, context.attempts, context.elapsedMs], ["transaction", 0, 200]);
      assert.deepEqual(failedSpansMs.filter((ms) => ms < 1_000), "tracer" in options ? [200] : []);
      await done;
    }
  }, SMALL_STORE);
});

test("transactions that fail to get a timestamp make room for others", SLOW, async () => {
  await withVirtualCluster(async ({ open, cluster, sleep }) => {
    const client = await open({ timeoutMs: 500 });
    const read = reader(client);
    await read("first");
    cluster.stallTso(1_000);
    const results = await Promise.allSettled(Array.from({ length: 4_200 }, (_, index) => read(index)));
    assert.ok(results.every(({ status }) => status === "rejected"));
    await sleep(1_000);
    await read("last");
  }, { stores: 1 });
});

test("callbacks that wait for each other or for inner transactions all start", SLOW, async () => {
  await withVirtualCluster(async ({ open }) => {
    const client = await open({ timeoutMs: 20_000 });
    const barrier = Promise.withResolvers<void>();
    let arrived = 0;
    await Promise.all(Array.from({ length: 5_000 }, (_, index) =>
      client.transaction(async () => {
        await client.transaction((inner) => inner.get(`${index}`));
        if (++arrived === 5_000) barrier.resolve();
        await barrier.promise;
      })));
  }, { stores: 1, storeCapacity });
});

test("transactions start while raw writes overload the store", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ apiVersion: "v2", timeoutMs: 2_000 });
    const write = (index: number) =>
      client.transaction((txn) => txn.put(`${index}`, "v"), { priority: "high" });
    await write(-1);
    const load = offerLoad(fixture, [[800, 10]], (index) => client.raw.put(`${index}`, "v"));
    await fixture.sleep(4_000);
    assert.deepEqual(countOutcomes(await offerLoad(fixture, [[10, 3]], write)), { ok: 31 });
    await load;
  }, { ...SMALL_STORE, apiVersion: "v2" });
});
