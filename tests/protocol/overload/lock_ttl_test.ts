// SPDX-License-Identifier: Apache-2.0
// A request that waits in the client must mean the same when it is sent. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { TransactionOptions } from "../../../mod.ts";
import { physicalMsOf } from "../../../src/types.ts";
import { congest, offerLoad } from "../../helpers/offered_load.ts";
import { type VirtualCluster, withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const SLOW = { timeout: 300_000 };
/** The store needs 40 s for the backlog of `congest()`, which goes before a call of low priority. */
const CLUSTER = { stores: 1, storeCapacity: { serviceMs: 40, concurrency: 2 } } as const;
const CLIENT = { timeoutMs: 120_000, dataMode: "mixed" } as const;

/** Returns the path of a commit that waits while another client's read advances the store's max_ts. */
async function commitLate(fixture: VirtualCluster, options: TransactionOptions): Promise<string[]> {
  const paths: string[] = [];
  const client = await fixture.open({
    ...CLIENT,
    observe: (event) => void (event.type === "commit" && paths.push(event.path)),
  });
  const { done } = await congest(fixture, client);
  const commit = client.transaction((txn) => txn.put("key", "value"), { ...options, priority: "low" });
  await fixture.sleep(10_000);
  await fixture.client.transaction((txn) => txn.get("other"));
  assert.deepEqual(paths, []);
  await Promise.all([commit, done]);
  return paths;
}

for (const commit of ["1pc", "async"] as const) {
  test(`a prewrite that has waited does not fall back from ${commit}`, SLOW, async () => {
    await withVirtualCluster(
      async (fixture) => {
        assert.deepEqual(await commitLate(fixture, { commit }), [commit]);
      },
      CLUSTER,
      CLIENT,
    );
  });
}

test("a prewrite that has waited does not outlast its schema check", SLOW, async () => {
  await withVirtualCluster(
    async (fixture) => {
      const checkedAt: number[] = [];
      const paths = await commitLate(fixture, { checkSchema: (ts) => void checkedAt.push(physicalMsOf(ts)) });
      assert.deepEqual(paths, ["2pc"]);
      assert.ok(Math.max(...checkedAt) - Math.min(...checkedAt) > 10_000);
    },
    CLUSTER,
    CLIENT,
  );
});

const LOCKS = [
  { method: "KvPrewrite", ttlMs: 3_000, options: { commit: "2pc" } },
  { method: "KvPessimisticLock", ttlMs: 18_000, options: { mode: "pessimistic" } },
  { method: "KvFlush", ttlMs: 18_000, options: { pipelined: { flushBytes: 1 } } },
] as const;

for (const { method, ttlMs, options } of LOCKS) {
  test(`a ${method} that has waited writes a lock with its whole TTL`, SLOW, async () => {
    await withVirtualCluster(
      async (fixture) => {
        const sent: { at: number; lockTtl: bigint }[] = [];
        const client = await fixture.open({
          ...CLIENT,
          interceptors: [(call, next) => {
            const { lockTtl } = call.request as { lockTtl: bigint };
            if (call.method === method) sent.push({ at: fixture.clock.now(), lockTtl });
            return next(call);
          }],
        });
        const { done } = await congest(fixture, client);
        const beganAt = fixture.clock.now();
        await client.transaction((txn) => txn.put("key", "value"), { ...options, priority: "low" });
        const [{ at, lockTtl } = assert.fail()] = sent;
        assert.ok(at - beganAt > ttlMs, `waited for ${at - beganAt} ms`);
        const leftMs = beganAt + Number(lockTtl) - at;
        assert.ok(Math.abs(leftMs - ttlMs) < 10, `${leftMs} ms left`);
        await done;
      },
      CLUSTER,
      CLIENT,
    );
  });
}

test("a prewrite that has waited for its resource group does not fall back from 1pc", SLOW, async () => {
  await withVirtualCluster(async (fixture) => {
    await fixture.client.pd.resourceGroups.add("slow", { unitsPerSecond: 10 });
    const paths = new Set<string>();
    let longestWaitMs = 0;
    const client = await fixture.open({
      timeoutMs: 120_000,
      resourceControl: true,
      observe(event): void {
        if (event.type === "commit") paths.add(event.path);
        if (event.type === "units") longestWaitMs = Math.max(longestWaitMs, event.waitMs);
      },
    });
    const write = (index: number) =>
      client.transaction((txn) => txn.put(`${index}`, "value"), { resourceGroup: "slow" });
    await Promise.all([
      offerLoad(fixture, [[15, 15]], write),
      offerLoad(fixture, [[2, 40]], () => fixture.client.transaction((txn) => txn.get("other"))),
    ]);
    assert.ok(longestWaitMs > 3_000, `waited for ${longestWaitMs} ms`);
    assert.deepEqual([...paths], ["1pc"]);
  }, { stores: 1 });
});
