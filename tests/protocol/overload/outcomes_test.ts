// SPDX-License-Identifier: Apache-2.0
// What a rejection says about a write, and which work must not be rejected. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { rejectsKind } from "../../helpers/error_kind.ts";
import { congest, offerLoad } from "../../helpers/offered_load.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };
const CAPACITY = { serviceMs: 20, concurrency: 4 };

function times<T>(count: number, call: (index: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, index) => call(index)));
}

for (const method of ["RawBatchPut", "RawBatchDelete"] as const) {
  test(`${method} is undetermined if one part is rejected while another is in flight`, SLOW, async () => {
    await withVirtualCluster(async ({ open, cluster, sleep }) => {
      await cluster.split("m");
      for (const [index, { id }] of cluster.stores().entries()) {
        if (index < 2) await cluster.transferLeader(index === 0 ? "a" : "z", id);
      }
      const client = await open({ timeoutMs: 20_000 });
      await client.raw.put("z", "old");
      const { done: others } = await congest({ sleep }, client);
      cluster.faults.add({ method }, { type: "delay", ms: 1_000 });
      const options = { timeoutMs: 300 };
      const write = method === "RawBatchPut"
        ? client.raw.batchPut([["a", "new"], ["z", "new"]], options)
        : client.raw.batchDelete(["a", "z"], options);
      const error = await rejectsKind(write, "undetermined");
      assert.match(error.message, /overloaded/);
      cluster.faults.clear();
      await others;
    }, { storeCapacity: CAPACITY });
  });
}

test(
  "transactions that an asynchronous loop starts in one event loop turn are not rejected",
  SLOW,
  async () => {
    await withVirtualCluster(async ({ open }) => {
      const client = await open({ timeoutMs: 20_000, maxPendingCalls: 2_000 });
      const calls: Promise<unknown>[] = [];
      for (let index = 0; index < 600; index++) {
        const call = client.transaction((txn) => txn.put(`${index}`, "value")).catch((error) => error.kind);
        calls.push(call);
        await Promise.resolve();
      }
      assert.deepEqual(new Set(await Promise.all(calls)), new Set([undefined]));
    }, { stores: 1, storeCapacity: { serviceMs: 20, concurrency: 64 } });
  },
);

test("Promise.all() over calls that continue with a transaction is not rejected", SLOW, async () => {
  await withVirtualCluster(async ({ open }) => {
    const client = await open({ timeoutMs: 20_000, maxPendingCalls: 7_000, dataMode: "mixed" });
    await times(2_400, async (index) => {
      await client.raw.get(`${index}`);
      await client.transaction((txn) => txn.put(`${index}`, "value"));
    });
  }, { stores: 1, storeCapacity: { serviceMs: 20, concurrency: 64 } });
});

test("a pipelined transaction's flushes go before new calls during an overload", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const flushesMs: number[] = [];
    const client = await fixture.open({
      timeoutMs: 2_000,
      dataMode: "mixed",
      observe: (event) => void (event.type === "flush" && flushesMs.push(event.durationMs)),
    });
    const txn = await client.begin({ pipelined: { flushBytes: 1 } });
    await txn.put("first", "value");
    const load = offerLoad(fixture, [[1_000, 7]], (index) => client.raw.put(`${index}`, "value"));
    await fixture.sleep(3_000);
    for (let index = 0; index < 6; index++) {
      await fixture.sleep(507);
      await txn.put(`key/${index}`, "value");
    }
    await txn.commit().finally(() => load);
    assert.ok(Math.max(...flushesMs) < 500, `${flushesMs}`);
  }, { stores: 1, storeCapacity: CAPACITY });
});

test("near maxPendingCalls, a write whose response was lost is still retried", SLOW, async () => {
  await withVirtualCluster(async ({ open, cluster, sleep }) => {
    const client = await open({ timeoutMs: 20_000, maxPendingCalls: 100 });
    await client.transaction((txn) => txn.put("first", "value"));
    const release = Promise.withResolvers<void>();
    const others = times(85, () => client.transaction(() => release.promise));
    cluster.faults.add({ method: "KvPrewrite" }, { type: "cut", isExecuted: true });
    const call = client.transaction((txn) => txn.put("key", "value")).then(() => "ok", (error) => error.kind);
    await sleep(2_000);
    cluster.faults.clear();
    assert.equal(await call, "ok");
    release.resolve();
    await others;
  }, { stores: 1 });
});
