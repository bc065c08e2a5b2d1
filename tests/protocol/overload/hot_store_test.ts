// SPDX-License-Identifier: Apache-2.0
// Calls that span three stores, of which one is slower than the others. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client, TransactionOptions } from "../../../mod.ts";
import { Draw } from "../../admission/scene.ts";
import {
  countOutcomes,
  goodput,
  offerLoad,
  percentileMs,
  spreadOverStores,
  type Workload,
} from "../../helpers/offered_load.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };
/** The undetermined share of a scene that misses rule 4; see "A queue that grows slowly" in the manual. */
const KNOWN_MISSES: Record<string, number> = { "transactions 3": 0.02 };

function keysOf(index: number, perStore = 1): string[] {
  return Array.from({ length: 3 * perStore }, (_, part) => `${part % 3}/${index}/${part}`);
}

function writeAll(client: Client, index: number, options: TransactionOptions = {}): Promise<void> {
  return client.transaction((txn) => keysOf(index).forEach((key) => txn.put(key, "value")), options);
}

/** `requests` counts those to each store. */
const WORKLOADS = {
  "batch reads": { requests: 1, run: (client, index) => client.raw.batchGet(keysOf(index)) },
  "batch writes": {
    requests: 1,
    run: (client, index) => client.raw.batchPut(keysOf(index).map((key) => [key, "value"])),
  },
  "scans": { requests: 1, run: (client) => client.raw.scan({ start: "0", end: "9" }).toArray() },
  "parallel reads": {
    requests: 2,
    run: (client, index) =>
      client.transaction((txn) => Promise.all(keysOf(index, 2).map((key) => txn.get(key)))),
  },
  "transactions": { requests: 2, run: writeAll },
  "pessimistic transactions": {
    requests: 3,
    run: (client, index) => writeAll(client, index, { mode: "pessimistic" }),
  },
} satisfies Record<string, Workload>;

for (const [name, { requests, run }] of Object.entries(WORKLOADS)) {
  for (let seed = 1; seed <= 6; seed++) {
    test(`${name} that span stores keep the goodput of the slowest (seed ${seed})`, SLOW, async () => {
      const draw = new Draw(seed);
      const [capacity, offered, timeoutMs] = [draw.log(60, 120), draw.log(1.5, 4), draw.log(1_000, 3_000)];
      await withVirtualCluster(async (fixture) => {
        await spreadOverStores(
          fixture,
          [0, 1, 2].map((store) => capacity * (store === seed % 3 ? 1 : draw.log(1, 6))),
        );
        const client = (await fixture.open({ dataMode: "mixed" })).with({ timeoutMs });
        const records = await offerLoad(
          fixture,
          [[offered * capacity / requests, 24]],
          (index) => run(client, index),
        );
        const share = goodput(records, 12, 24) * requests / capacity;
        const outcomes = countOutcomes(records);
        const description = JSON.stringify({ share, outcomes });
        // A share far above 1 would mean that the commits of the secondaries are piling up.
        assert.ok(share >= 0.8 && share < 1.2, description);
        assert.ok(
          (outcomes["undetermined"] ?? 0) < records.length * (KNOWN_MISSES[`${name} ${seed}`] ?? 0.001),
          description,
        );
      });
    });
  }
}

for (const commit of ["auto", "2pc"] as const) {
  for (const [role, capacities] of [["primary", [60, 900, 900]], ["secondary", [900, 60, 900]]] as const) {
    test(
      `a commit (${commit}) whose ${role} is rejected rolls back only the other stores`,
      SLOW,
      async () => {
        await withVirtualCluster(async (fixture) => {
          await spreadOverStores(fixture, capacities);
          const { id: slowId } = fixture.cluster.stores()[capacities.indexOf(60)] ?? assert.fail();
          const methods: string[] = [];
          const client = (await fixture.open({
            observe: (event) =>
              void (event.type === "rpc" && event.storeId === slowId && methods.push(event.method)),
          })).with({ timeoutMs: 2_000 });
          const records = await offerLoad(
            fixture,
            [[90, 12]],
            (index) => writeAll(client, index, { commit }),
          );
          await fixture.sleep(5_000);
          const committed = records.filter(({ outcome }) => outcome === "ok");
          const count = (method: string): number => methods.filter((sent) => sent === method).length;
          assert.ok(committed.length > 300 && committed.length < records.length / 2, `${committed.length}`);
          assert.equal(count("KvBatchRollback"), count("KvPrewrite") - committed.length);
          assert.ok(percentileMs(committed, 0.5) < 1_500);
          const locks = [];
          for await (const lock of client.locks.scan({})) locks.push(lock);
          assert.deepEqual(locks, []);
          const keys = await fixture.client.transaction((txn) => txn.scanKeys({}).toArray());
          assert.deepEqual(
            keys.map((key) => new TextDecoder().decode(key)),
            committed.flatMap(({ index }) => keysOf(index)).sort(),
          );
        });
      },
    );
  }
}

test("the commit of a primary key counts as a round trip of its transaction", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const records = await offerLoad(
      fixture,
      [[150, 12]],
      (index) =>
        fixture.client.transaction((txn) => txn.put(`${index}`, "value"), {
          commit: "2pc",
          timeoutMs: 2_000,
        }),
    );
    assert.deepEqual(Object.keys(countOutcomes(records)), ["ok", "overloaded"]);
    assert.ok(goodput(records, 2, 6) > 0.8 * 75, `${goodput(records, 2, 6)}`);
  }, { stores: 1, storeCapacity: { serviceMs: 20, concurrency: 3 } });
});

for (const mode of ["optimistic", "pessimistic"] as const) {
  test(`the commits of a low-priority job (${mode}) do not delay calls of high priority`, SLOW, async () => {
    await withVirtualCluster(async (fixture) => {
      await spreadOverStores(fixture, [200, 100, 200]);
      const client = fixture.client.with({ timeoutMs: 5_000 });
      const [job, urgent] = await Promise.all([
        offerLoad(fixture, [[200, 20]], (index) => writeAll(client, index, { mode, priority: "low" })),
        offerLoad(fixture, [[10, 20]], (index) =>
          client.transaction(async (txn) => {
            await txn.get(`${index % 3}/urgent/${index}`);
            txn.put(`${index % 3}/urgent/${index}`, "value");
          }, { priority: "high", timeoutMs: 1_000 })),
      ]);
      // The job's first burst is sent before the stores have been measured.
      const failed = urgent.slice(20).filter(({ outcome }) => outcome !== "ok");
      // One call fails beside the pessimistic job; see "Calls that span an overloaded store" in the manual.
      assert.ok(failed.length <= (mode === "pessimistic" ? 1 : 0), JSON.stringify(countOutcomes(failed)));
      assert.ok(goodput(job, 10, 20) > 20);
    });
  });
}

for (const callers of [50, 56]) {
  test(
    `${callers} callers that need most of their timeout at one of their stores all succeed`,
    SLOW,
    async () => {
      await withVirtualCluster(async (fixture) => {
        await spreadOverStores(fixture, [150, 100, 200]);
        let calls = 0;
        await Promise.all(Array.from({ length: callers }, async () => {
          while (calls < 500) {
            await writeAll(fixture.client, calls++, { mode: "pessimistic", timeoutMs: 2_000 });
          }
        }));
        const keys = await fixture.client.transaction((txn) => txn.scanKeys({}).toArray());
        assert.equal(keys.length, 3 * 500);
      });
    },
  );
}
