// SPDX-License-Identifier: Apache-2.0
// A first attempt fails after another call has found the region's new leader. The failure is that of the old one.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../../mod.ts";
import type { ClientEvent } from "../../../src/observe/events.ts";
import { fault, type Playground } from "../../../src/playground/mod.ts";
import { type VirtualCluster, withVirtualCluster } from "../../helpers/virtual_cluster.ts";

type Store = ReturnType<Playground["stores"]>[number];
type Read = (client: Client, key: string) => Promise<unknown>;

const READS = {
  RawGet: (client, key) => client.raw.get(key),
  KvGet: async (client, key) => await (await client.snapshot()).get(key),
} satisfies Record<string, Read>;

interface LeaderMove {
  /** From when the client knows the new leader until the read that the old one has delayed ends. */
  readonly events: readonly ClientEvent[];
  readonly oldLeader: Store;
  readonly newLeader: Store;
}

async function moveLeaderDuring(
  { cluster, open, sleep }: VirtualCluster,
  read: Read,
  delayMs: number,
): Promise<LeaderMove> {
  const events: ClientEvent[] = [];
  const client = await open({ dataMode: "mixed", observe: (event) => void events.push(event) });
  const [oldLeader = assert.fail(), newLeader = assert.fail()] = cluster.stores();
  await cluster.transferLeader("slow", oldLeader.id);
  await read(client, "fast");
  cluster.faults.add({ storeId: oldLeader.id, key: "slow" }, fault.delay(delayMs));
  const slow = read(client, "slow");
  await sleep(100);
  await cluster.transferLeader("slow", newLeader.id);
  await read(client, "fast");
  events.length = 0;
  await slow;
  return { events, oldLeader, newLeader };
}

for (const [method, read] of Object.entries(READS)) {
  test(`the region error of a ${method} names the old leader, and its retry needs no backoff`, async () => {
    await withVirtualCluster(async (fixture) => {
      const { events, oldLeader } = await moveLeaderDuring(fixture, read, 1_000);
      assert.deepEqual(
        events.filter((event) => event.type === "region-error").map(({ storeId }) => storeId),
        [oldLeader.id],
      );
      assert.deepEqual(events.filter((event) => event.type === "retry").map(({ waitMs }) => waitMs), [0]);
    });
  });

  test(`a ${method} that times out at the old leader goes to the new one`, async () => {
    await withVirtualCluster(async (fixture) => {
      const { events, oldLeader, newLeader } = await moveLeaderDuring(fixture, read, 60_000);
      const requests = events.filter((event) => event.type === "rpc").filter((event) =>
        event.method === method
      );
      assert.deepEqual(requests.map(({ address }) => address), [oldLeader.address, newLeader.address]);
      assert.deepEqual(
        events.filter((event) => event.type === "probe" && event.storeId === newLeader.id),
        [],
      );
    });
  });
}

test("regions with different numbers of peers resolve the locks of a pipelined transaction at once", async () => {
  await withVirtualCluster(async ({ cluster, open, sleep }) => {
    const events: ClientEvent[] = [];
    const client = await open({ dataMode: "txn", observe: (event) => void events.push(event) });
    await cluster.split("m");
    const [first, second, third] = cluster.regionOf("a").peers.map(({ storeId }) => storeId);
    await cluster.transferLeader("a", first);
    await cluster.transferLeader("z", third);
    await cluster.removePeer("a", second ?? assert.fail());
    await client.transaction(async (txn) => {
      for (const key of ["a", "b", "d", "y", "z"]) txn.put(key, "1");
      await txn.get("other");
      await sleep(100);
    }, { pipelined: { flushBytes: 1 } });
    await cluster.split("c");
    await sleep(20_000);
    assert.deepEqual(events.filter(({ type }) => type === "warning"), []);
    assert.deepEqual(await Array.fromAsync(client.locks.scan({ prefix: "" })), []);
  }, { dataMode: "txn" });
});
