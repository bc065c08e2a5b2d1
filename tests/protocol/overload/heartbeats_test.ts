// SPDX-License-Identifier: Apache-2.0
// A job can leave thousands of transactions waiting with locks. Their heartbeats must not take the store from the
// requests for which they wait. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../../mod.ts";
import { kindOf } from "../../../src/errors.ts";
import { Draw } from "../../admission/scene.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";
import { offerLoad, spreadOverStores } from "../../helpers/offered_load.ts";
import { startVirtualCluster, withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };

/** `requests` counts those of one transaction to the slower store, which has the keys that start with "1". */
const JOBS = {
  "one-phase commits": {
    requests: 1,
    run: (client: Client, id: number) => client.transaction((txn) => txn.put(`1/${id}`, "value")),
  },
  "two-phase commits": {
    requests: 2,
    run: (client: Client, id: number) =>
      client.transaction((txn) => txn.put(`1/${id}`, "value"), { commit: "2pc" }),
  },
  "serializable transactions": {
    requests: 4,
    run: (client: Client, id: number) =>
      client.transaction(async (txn) => {
        await txn.get(`1/${id}/other`);
        txn.put(`1/${id}`, "value");
      }, { isolation: "serializable" }),
  },
  "transactions on two stores": {
    requests: 2,
    run: (client: Client, id: number) =>
      client.transaction((txn) => {
        txn.put(`0/${id}`, "value");
        txn.put(`1/${id}`, "value");
      }),
  },
  "pessimistic transactions": {
    requests: 3,
    run: (client: Client, id: number) =>
      client.transaction(async (txn) => {
        await txn.getForUpdate(`1/${id}`);
        await txn.get(`1/${id}/other`);
        txn.put(`1/${id}`, "value");
      }, { mode: "pessimistic" }),
  },
};

for (const [name, { requests, run }] of Object.entries(JOBS)) {
  for (let seed = 1; seed <= 3; seed++) {
    test(`a job of ${name} finishes beside a reader (seed ${seed})`, SLOW, async () => {
      const draw = new Draw(seed);
      const [count, capacity] = [draw.int(1_000, 2_000), draw.log(50, 120)];
      const neededMs = 1_000 * count * requests / capacity;
      await using fixture = await startVirtualCluster({ stores: 2 });
      const { clock } = fixture;
      await clock.run(spreadOverStores(fixture, [2 * capacity, capacity]));
      let rejected = 0;
      const client = await fixture.open({
        timeoutMs: 3 * neededMs,
        observe: (event) => void (rejected += event.type === "admission" ? event.rejected : 0),
      });
      const reads = offerLoad(
        fixture,
        [[2, neededMs / 1_000]],
        () => fixture.client.transaction((txn) => txn.get("1")),
      );
      const startedAt = clock.now();
      const calls = Array.from({ length: count }, (_, id) => run(client, id).then(() => "ok", kindOf));
      const outcomes = await clock.run(Promise.all(calls), 3_600_000);
      const ratio = (clock.now() - startedAt) / neededMs;
      await clock.run(reads);
      assert.deepEqual(new Set(outcomes), new Set(["ok"]));
      assert.ok(ratio < 1.5, `${ratio} times the store's time`);
      assert.equal(rejected, 0);
    });
  }
}

test("transactions keep their locks while their client overloads the store", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    const client = await fixture.open({ timeoutMs: 2_000 });
    const other = await fixture.open({ timeoutMs: 5_000 });
    const holders = await Promise.all(Array.from({ length: 40 }, async (_, index) => {
      const holder = await client.begin({ mode: "pessimistic" });
      await holder.getForUpdate(`held/${index}`);
      return holder;
    }));
    await offerLoad(
      fixture,
      [[300, 40]],
      (index) => client.transaction((txn) => txn.put(`${index}`, "value")),
    );
    await Promise.all(holders.map(async (holder, index) => {
      const lock = other.transaction((txn) => txn.getForUpdate(`held/${index}`, { waitMs: 0 }), {
        mode: "pessimistic",
      });
      await rejectsKind(lock, "lock-wait-timeout");
      await holder.commit();
    }));
  }, { stores: 1, storeCapacity: { serviceMs: 20, concurrency: 2 } });
});
