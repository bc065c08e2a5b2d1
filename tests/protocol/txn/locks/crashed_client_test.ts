// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../../mod.ts";
import { Playground } from "../../../../src/playground/mod.ts";
import { ManualClock, SeededRandom } from "../../../../src/testing/mod.ts";
import { rejectsKind } from "../../../helpers/error_kind.ts";
import { withVirtualCluster } from "../../../helpers/virtual_cluster.ts";

test("the locks of a crashed client expire within the default timeout of the next caller", async () => {
  const clock = new ManualClock();
  const cluster = await clock.run(Playground.start({ environment: { clock, random: new SeededRandom(1) } }));
  let hasCrashed = false;
  const crashedClient = await clock.run(connect(cluster, {
    interceptors: [async (call, next) => hasCrashed ? await new Promise<never>(() => {}) : await next(call)],
  }));
  const client = await clock.run(connect(cluster));
  await clock.run((async () => {
    const abandonedTxn = await crashedClient.begin({ mode: "pessimistic" });
    await abandonedTxn.lock(["a"]);
    hasCrashed = true;
    await client.transaction((txn) => txn.put("a", "1"));
    await client.transaction(async (txn) => txn.put("a", await txn.getForUpdate("a") ?? "?"));
    assert.equal(await (await client.snapshot()).has("a"), true);
  })());
  await clock.run(Promise.all([client.close(), crashedClient.close(), cluster.close()]));
});

for (const apiVersion of ["v1", "v2"] as const) {
  const IMPATIENT = { mode: "pessimistic", timeoutMs: 200 } as const;

  test(`a waiter that has timed out commits the secondary of a crashed client (${apiVersion})`, async () => {
    await withVirtualCluster(async ({ client, cluster, open, sleep }) => {
      await cluster.split("z");
      let commits = 0;
      const crashedClient = await open({
        interceptors: [
          (call, next) => call.method === "KvCommit" && ++commits > 1 ? new Promise(() => {}) : next(call),
        ],
      });
      await crashedClient.transaction((txn) => {
        for (const key of ["a", "z"]) txn.put(key, "value");
      }, { commit: "2pc" });
      await sleep(25_000);
      await rejectsKind(client.transaction((txn) => txn.getForUpdate("z"), IMPATIENT), "timeout");
      await sleep(1_000);
      const value = await client.transaction((txn) => txn.getForUpdate("z"), IMPATIENT);
      assert.equal(new TextDecoder().decode(value), "value");
    }, { apiVersion });
  });

  test(`waiters that have timed out check a live owner once, and leave its lock (${apiVersion})`, async () => {
    await withVirtualCluster(async ({ client, open, sleep }) => {
      const holder = await client.begin({ mode: "pessimistic" });
      await holder.lock(["a", "z"]);
      let checks = 0;
      const other = await open({
        observe: (event) => void (event.type === "rpc" && event.method === "KvCheckTxnStatus" && checks++),
      });
      await sleep(25_000);
      const lock = () => rejectsKind(other.transaction((txn) => txn.getForUpdate("z"), IMPATIENT), "timeout");
      await Promise.all(Array.from({ length: 20 }, (_, index) => sleep(25 * index).then(lock)));
      await sleep(2_000);
      assert.equal(checks, 1);
      await lock();
      holder.put("z", "value");
      await holder.commit();
    }, { apiVersion });
  });
}
