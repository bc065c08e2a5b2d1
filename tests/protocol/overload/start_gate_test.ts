// SPDX-License-Identifier: Apache-2.0
// Transactions that could only wait do so before they start. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../../mod.ts";
import type { TracerLike } from "../../../src/observe/tracer.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";
import { countOutcomes, goodput, offerLoad, recoverySeconds } from "../../helpers/offered_load.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };
/** A store that serves 1,000 requests per second. */
const storeCapacity = { serviceMs: 20, concurrency: 20 };

/** Runs read-only transactions, and records how many callbacks run at the same time. */
function readers(client: Client): { read: (key: unknown) => Promise<void>; peak: () => number } {
  let [running, peak] = [0, 0];
  const read = (key: unknown): Promise<void> =>
    client.transaction(async (txn) => {
      peak = Math.max(peak, ++running);
      await txn.get(`${key}`).finally(() => running--);
    });
  return { read, peak: () => peak };
}

test("a stream of transactions that the store can finish in time is not rejected", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const { read, peak } = readers(await fixture.open({ timeoutMs: 20_000, maxPendingCalls: 20_000 }));
    await read("first");
    assert.deepEqual(countOutcomes(await offerLoad(fixture, [[5_000, 2]], read)), { ok: 10_000 });
    assert.ok(peak() < 2_500, `${peak()}`);
  }, { stores: 1, storeCapacity });
});

test("a long stream above the store's capacity is not rejected if it can finish in time", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const { read } = readers(await fixture.open({ timeoutMs: 20_000 }));
    await read("first");
    assert.deepEqual(countOutcomes(await offerLoad(fixture, [[2_500, 6]], read)), { ok: 15_000 });
  }, { stores: 1, storeCapacity });
});

test("the first few starts after a standstill are not taken for the store's capacity", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const { read } = readers(await fixture.open({ timeoutMs: 20_000 }));
    await read("first");
    assert.deepEqual(countOutcomes(await offerLoad(fixture, [[12_000, 1.5]], read)), { ok: 18_000 });
  }, { stores: 1, storeCapacity });
});

test("transactions outlast a pause of PD that is well within their timeout", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const { read } = readers(await fixture.open({ timeoutMs: 20_000 }));
    await read("first");
    fixture.cluster.stallTso(8_000);
    assert.deepEqual(countOutcomes(await offerLoad(fixture, [[1_200, 8]], read)), { ok: 9_600 });
  }, { stores: 1 });
});

test("during a sustained overload, the excess is rejected without running its callback", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    let [rejected, unstarted] = [0, 0];
    const client = await fixture.open({
      timeoutMs: 20_000,
      observe: (event) => {
        if (event.type !== "admission") return;
        rejected += event.rejected;
        if (event.address === "") unstarted += event.rejected;
      },
    });
    const { read, peak } = readers(client);
    await read("first");
    let [pending, latePeak] = [0, 0];
    const records = await offerLoad(fixture, [[3_000, 10], [500, 5]], (index) => {
      if (++pending > latePeak && index > 20_000) latePeak = pending;
      return read(index).finally(() => pending--);
    });
    assert.ok(peak() < 1_500, `${peak()} callbacks`);
    assert.ok(latePeak < 12_000, `${latePeak} pending`);
    assert.ok(goodput(records, 5, 10) >= 950, `${goodput(records, 5, 10)}`);
    assert.ok(recoverySeconds(records, 10) <= 1, `${recoverySeconds(records, 10)}`);
    assert.equal(rejected, countOutcomes(records)["overloaded"]);
    // A few start near their deadline, and expire in the store's queue.
    assert.ok(unstarted > 0.95 * rejected, `${unstarted} of ${rejected}`);
  }, { stores: 1, storeCapacity });
});

test("the backlog is shed although maxPendingCalls keeps it from growing", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ timeoutMs: 60_000, maxPendingCalls: 20_000 });
    const { read } = readers(client);
    let [pending, pendingAtEnd] = [0, 0];
    await offerLoad(fixture, [[20_000, 2.5]], (index) => {
      pendingAtEnd = ++pending;
      return read(index).finally(() => pending--);
    });
    assert.ok(pendingAtEnd < 15_000, `${pendingAtEnd}`);
  }, { stores: 1, storeCapacity });
});

test("a queue at one store does not delay the first transaction on another", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const { cluster, clock } = fixture;
    await cluster.split("m");
    for (const [index, { id }] of cluster.stores().slice(0, 2).entries()) {
      await cluster.transferLeader(index === 0 ? "a" : "z", id);
    }
    const { read } = readers(await fixture.open({ timeoutMs: 20_000 }));
    const load = offerLoad(fixture, [[4_000, 1]], (index) => read(`a/${index}`));
    await fixture.sleep(990);
    const startedAt = clock.now();
    await read("z");
    assert.ok(clock.now() - startedAt < 50, `${clock.now() - startedAt}`);
    assert.deepEqual(countOutcomes(await load), { ok: 4_000 });
  }, { stores: 3, storeCapacity });
});

test("a transaction that waits to start ends with its signal, its timeout or the client", SLOW, async () => {
  await withVirtualCluster(async ({ open, cluster, sleep }) => {
    const client = await open({ timeoutMs: 20_000 });
    const { read } = readers(client);
    await read("first");
    cluster.stallTso(10_000);
    const others = Promise.allSettled(Array.from({ length: 4_096 }, (_, index) => read(index)));
    const unreachable = (): never => assert.fail("the callback ran");
    const controller = new AbortController();
    const aborted = client.transaction(unreachable, { signal: controller.signal });
    const closed = rejectsKind(client.transaction(unreachable), "closed");
    const error = await rejectsKind(client.transaction(unreachable, { timeoutMs: 400 }), "overloaded");
    assert.match(error.message, /4096 others are waiting for a timestamp from PD/);
    assert.equal(error.retry, "call");
    controller.abort();
    await assert.rejects(aborted, (reason) => reason === controller.signal.reason);
    await sleep(1);
    await client.close({ timeoutMs: 0 });
    await Promise.all([closed, others]);
  }, { stores: 1 });
});

test("the span and the error of a transaction that cannot start include its wait", SLOW, async () => {
  await withVirtualCluster(async ({ open, cluster }) => {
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
      const client = await open(options);
      await client.transaction(() => {});
      cluster.stallTso(1_000);
      const others = Array.from({ length: 4_096 }, () => client.transaction(() => {}));
      const { context, stack } = await rejectsKind(
        client.transaction(() => {}, { timeoutMs: 400 }),
        "overloaded",
      );
      assert.doesNotMatch(`${stack}`, /deadline_timer/);
      assert.deepEqual([context.operation, context.attempts, context.elapsedMs], ["transaction", 0, 295]);
      await Promise.all(others);
    }
    assert.deepEqual(failedSpansMs, [295]);
  }, { stores: 1 });
});

test("transactions that fail to get a timestamp make room for others", SLOW, async () => {
  await withVirtualCluster(async ({ open, cluster, sleep }) => {
    const client = await open({ timeoutMs: 500 });
    const { read } = readers(client);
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
