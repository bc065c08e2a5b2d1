// SPDX-License-Identifier: Apache-2.0
// Calls that contact every store, while some stores never respond.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Playground } from "../../../src/playground/mod.ts";
import { inVirtualTime } from "../../helpers/virtual_cluster.ts";

function silence(cluster: Playground, count: number): void {
  for (const { address } of cluster.stores().slice(0, count)) cluster.network.setLink(address, "silent");
}

for (
  const [stores, silent, expected] of [[3, 1, [true, 0]], [100, 49, [true, 0]], [3, 2, [false, 800]], [
    2,
    1,
    [false, 800],
  ]] as const
) {
  test(`isHealthy() is ${expected[0]} after ${expected[1]} ms if ${silent} of ${stores} stores are silent`, () =>
    inVirtualTime({ stores }, async ({ client, cluster, clock }) => {
      silence(cluster, silent);
      const startedAt = clock.now();
      assert.deepEqual([await client.isHealthy(), clock.now() - startedAt], expected);
    }));
}

test("isHealthy() is false at once if most stores are down, although another is silent", () =>
  inVirtualTime({}, async ({ client, cluster, clock }) => {
    silence(cluster, 1);
    for (const id of [2n, 3n]) await cluster.stopStore(id);
    const startedAt = clock.now();
    assert.deepEqual([await client.isHealthy(), clock.now() - startedAt], [false, 0]);
  }));

test("health() reports a silent store as unreachable, also if the call's timeout ends the probe", () =>
  inVirtualTime({}, async ({ client, cluster }) => {
    silence(cluster, 1);
    for (const options of [{}, { timeoutMs: 300 }]) {
      const { stores } = await client.health(options);
      assert.deepEqual(stores.map(({ liveness }) => liveness), ["unreachable", "reachable", "reachable"]);
    }
  }));

test("warmUp() does not wait for a silent store", () =>
  inVirtualTime({ splitKeys: ["h", "p"] }, async ({ client, cluster, clock }) => {
    let startedAt = clock.now();
    assert.deepEqual([await client.warmUp(), clock.now() - startedAt], [{ regions: 3, stores: 3 }, 0]);
    silence(cluster, 1);
    startedAt = clock.now();
    assert.deepEqual([await client.warmUp(), clock.now() - startedAt], [{ regions: 3, stores: 2 }, 200]);
  }));

test("the first snapshot with maxStaleMs uses the safe timestamps of the stores that respond", () =>
  inVirtualTime({}, async ({ client, cluster, clock, sleep }) => {
    await client.transaction((txn) => txn.put("k", "v"));
    await sleep(5_000);
    await cluster.transferLeader("k", 2n);
    const { ts: before } = await client.snapshot({ staleMs: 3_000 });
    silence(cluster, 1);
    const startedAt = clock.now();
    const { ts } = await client.snapshot({ maxStaleMs: 60_000 });
    assert.equal(clock.now() - startedAt, 20);
    assert.ok(ts > before, "the snapshot fell back to the oldest allowed timestamp");
  }));
