// SPDX-License-Identifier: Apache-2.0
// Change feeds and cold scans over many regions, in virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fault, type Playground } from "../../../src/playground/mod.ts";
import { changesUpTo, startIterator } from "../../helpers/feeds.ts";
import { inVirtualTime } from "../../helpers/virtual_cluster.ts";

const RANGE = { prefix: "user/" };

function keysOf(count: number): string[] {
  return Array.from({ length: count }, (_, i) => `user/${String(i).padStart(6, "0")}`);
}

function countLookups({ calls }: Playground): number {
  return ["GetRegion", "GetPrevRegion", "QueryRegion", "BatchScanRegions", "ScanRegions"]
    .reduce((sum, method) => sum + calls.get(method), 0);
}

test("a feed over 1,000 regions loads them in pages, and a slow start causes no lock scan or warning", () =>
  inVirtualTime({ stores: 5, splitKeys: keysOf(1_000) }, async ({ client, cluster, clock, warnings }) => {
    cluster.setFeedFaults({ scanMs: 500 });
    const [lookups, startedAt] = [countLookups(cluster), clock.now()];
    await startIterator(client.changes(RANGE));
    assert.ok(clock.now() - startedAt > 12_000, "the start was not slow");
    assert.ok(countLookups(cluster) - lookups <= 10, `${countLookups(cluster) - lookups} lookups`);
    assert.deepEqual([cluster.calls.get("KvScanLock"), warnings], [0, []]);
  }));

test("a slow resubscription of many regions causes no lock scan", () =>
  inVirtualTime({ stores: 1, splitKeys: keysOf(200) }, async ({ client, cluster, sleep }) => {
    const feed = await startIterator(client.changes(RANGE));
    cluster.setFeedFaults({ scanMs: 1_500 });
    cluster.disconnectStore(1n);
    await sleep(100);
    await changesUpTo(feed, await client.pd.timestamp());
    assert.equal(cluster.calls.get("KvScanLock"), 0);
  }));

for (const isBusy of [false, true]) {
  test(`${isBusy ? "a busy" : "an idle"} feed on 20 stores yields about one resolved event a second`, () =>
    inVirtualTime({ stores: 20, splitKeys: keysOf(40) }, async ({ client, clock, sleep }) => {
      const feed = await startIterator(client.changes(RANGE));
      const endAt = clock.now() + 10_000;
      let writes = 0;
      const writer = (async () => {
        for (; isBusy && clock.now() < endAt; writes++) {
          await Promise.all([client.transaction((txn) => txn.put("user/000007", "1")), sleep(50)]);
        }
      })();
      const counts = { resolved: 0, transaction: 0 };
      while (clock.now() < endAt) counts[(await feed.next()).value.kind]++;
      await writer;
      assert.ok(counts.resolved >= 9 && counts.resolved <= 12, `${counts.resolved} resolved events`);
      const rest = await changesUpTo(feed, await client.pd.timestamp());
      assert.equal(counts.transaction + rest.length, writes);
    }));
}

for (const reverse of [false, true]) {
  const direction = reverse ? "reverse" : "forward";

  test(`a cold ${direction} scan loads its regions in pages`, () => {
    const keys = keysOf(600);
    return inVirtualTime({ splitKeys: keys }, async ({ client, cluster, open }) => {
      await client.transaction((txn) => keys.forEach((key) => txn.put(key, "1")));
      const snapshot = await (await open()).snapshot();
      const lookups = countLookups(cluster);
      const found = await snapshot.scanKeys(RANGE, { reverse }).toArray();
      assert.deepEqual(found.map((key) => new TextDecoder().decode(key)), reverse ? keys.toReversed() : keys);
      const count = countLookups(cluster) - lookups;
      assert.ok(count <= (reverse ? 16 : 6), `${count} lookups`);
    });
  });

  test(`a cold ${direction} scan falls back to single lookups if PD fails to list regions`, () => {
    const keys = keysOf(5);
    return inVirtualTime({ splitKeys: keys }, async ({ client, cluster, open }) => {
      await client.transaction((txn) => keys.forEach((key) => txn.put(key, "1")));
      const rule = cluster.faults.add({ method: ["BatchScanRegions", "ScanRegions"] }, fault.grpcStatus(13));
      const snapshot = await (await open()).snapshot();
      assert.equal((await snapshot.scanKeys(RANGE, { reverse }).toArray()).length, keys.length);
      rule.remove();
    });
  });
}
