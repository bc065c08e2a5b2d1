// SPDX-License-Identifier: Apache-2.0
// Calls that time out on a store without a queue must not hold up the client's other calls. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { kindOf } from "../../../src/errors.ts";
import type { Capacity } from "../../../src/playground/mod.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";
import { countOutcomes, offerLoad } from "../../helpers/offered_load.ts";
import { type VirtualCluster, withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };

test("a transaction keeps its lock and commits while all reads time out", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ timeoutMs: 1_000 });
    const other = await fixture.open({ timeoutMs: 1_000 });
    const holder = await client.begin({ mode: "pessimistic" });
    await holder.getForUpdate("held");
    holder.put("held", "value");
    fixture.cluster.faults.add({ method: "KvGet" }, { type: "delay", ms: 1_500 });
    const reads = offerLoad(fixture, [[50, 36]], (index) => client.transaction((txn) => txn.get(`${index}`)));
    // Without heartbeats, the lock would have expired by now.
    await fixture.sleep(30_000);
    await rejectsKind(
      other.transaction((txn) => txn.getForUpdate("held"), { mode: "pessimistic" }),
      "timeout",
    );
    await holder.commit();
    assert.equal(countOutcomes(await reads)["ok"], undefined);
  }, { stores: 1 });
});

test("reads that start while all writes time out succeed", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ timeoutMs: 1_000 });
    fixture.cluster.faults.add({ method: "KvPrewrite" }, { type: "delay", ms: 2_000 });
    const writes = offerLoad(
      fixture,
      [[100, 8]],
      (index) => client.transaction((txn) => txn.put(`${index}`, "value")),
    );
    await fixture.sleep(2_003);
    const reads = await offerLoad(fixture, [[10, 5]], () => client.transaction((txn) => txn.get("key")));
    assert.deepEqual(countOutcomes(reads), { ok: reads.length });
    await writes;
  }, { stores: 1 });
});

test("calls with a long timeout succeed on a store that is too slow for all others", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ timeoutMs: 500 });
    await client.raw.put("first", "value");
    fixture.cluster.faults.add({ method: "RawPut" }, { type: "delay", ms: 800 });
    const short = offerLoad(fixture, [[50, 15]], () => client.raw.put("short", "value"));
    await fixture.sleep(2_000);
    const long = await offerLoad(
      fixture,
      [[10, 1]],
      () => client.raw.put("long", "value", { timeoutMs: 10_000 }),
    );
    assert.deepEqual(countOutcomes(long), { ok: long.length });
    await short;
  }, { stores: 1 });
});

for (const priority of ["normal", "high"] as const) {
  test(
    `a few ${priority} calls with a timeout near a varying latency do not limit the others`,
    SLOW,
    async () => {
      await withVirtualCluster(async (fixture) => {
        const client = await fixture.open({ timeoutMs: 3_000 });
        let reads = 0;
        fixture.cluster.faults.add({ method: "KvGet" }, {
          type: "delay",
          get ms(): number {
            return 100 + reads++ * 137 % 300;
          },
        });
        const [, long] = await Promise.all([
          offerLoad(
            fixture,
            [[20, 8]],
            () => client.transaction((txn) => txn.get("key"), { timeoutMs: 250, priority }),
          ),
          offerLoad(fixture, [[200, 8]], (index) => client.transaction((txn) => txn.get(`${index}`))),
        ]);
        assert.deepEqual(countOutcomes(long), { ok: long.length });
      }, { stores: 1 });
    },
  );
}

/** Takes this long for each request, however many it has. */
function slowStore(serviceMs: number): { stores: number; storeCapacity: Capacity } {
  return { stores: 1, storeCapacity: { serviceMs, concurrency: 100_000 } };
}

test("transactions that are too long for a slow store do not limit the short ones", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ timeoutMs: 1_000 });
    const read = (rows: number) => () =>
      client.transaction(async (txn) => {
        for (let row = 0; row < rows; row++) await txn.get(`${row}`);
      });
    const [short] = await Promise.all([
      offerLoad(fixture, [[30, 12]], read(2)),
      offerLoad(fixture, [[70, 12]], read(5)),
    ]);
    assert.deepEqual(countOutcomes(short), { ok: short.length });
  }, slowStore(325));
});

test("the responses of a slow store do not postpone the burst of a new client", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ timeoutMs: 1_000 });
    const put = (index: number) => client.raw.put(`${index}`, "value");
    const records = (await Promise.all([
      offerLoad(fixture, [[80, 3]], put),
      fixture.sleep(700).then(() => offerLoad(fixture, [[20_000, 0.05]], put)),
    ])).flat();
    assert.deepEqual(countOutcomes(records), { ok: records.length });
  }, slowStore(690));
});

test("a few calls to a healthy region succeed while all those to another time out", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const { cluster } = fixture;
    await cluster.split("m");
    const client = await fixture.open({ timeoutMs: 1_000 });
    await client.raw.batchPut([["a", "value"], ["z", "value"]]);
    cluster.faults.add({ regionId: cluster.regionOf("a").id }, { type: "delay", ms: 3_000 });
    const slow = offerLoad(fixture, [[100, 22]], () => client.raw.put("a", "value"));
    assert.deepEqual(await callRarely(fixture, () => client.raw.put("z", "value")), Array(6).fill("ok"));
    await slow;
  }, { stores: 1 });
});

test("a few gets succeed while all scans of their region time out", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ timeoutMs: 1_000 });
    await client.raw.get("key");
    fixture.cluster.faults.add({ method: "RawScan" }, { type: "delay", ms: 3_000 });
    const slow = offerLoad(fixture, [[100, 22]], () => client.raw.scan({ prefix: "k" }).toArray());
    assert.deepEqual(await callRarely(fixture, () => client.raw.get("key")), Array(6).fill("ok"));
    await slow;
  }, { stores: 1 });
});

/** Returns the outcomes of six calls, which are too far apart to show that the store responds. */
async function callRarely({ sleep }: VirtualCluster, call: () => Promise<unknown>): Promise<string[]> {
  const outcomes = [];
  while (outcomes.length < 6) {
    await sleep(3_037);
    outcomes.push(await call().then(() => "ok", kindOf));
  }
  return outcomes;
}
