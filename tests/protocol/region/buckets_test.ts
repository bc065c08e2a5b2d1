// SPDX-License-Identifier: Apache-2.0
// Range operations split large regions at their bucket boundaries.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../mod.ts";
import { utf8Decode } from "../../../src/bytes/utf8.ts";
import { startVirtualCluster, type VirtualCluster } from "../../helpers/virtual_cluster.ts";

/** Starts a cluster with two regions; the first has three buckets. */
async function withBuckets(
  dataMode: "raw" | "txn",
  work: (fixture: VirtualCluster) => Promise<void>,
): Promise<void> {
  await using fixture = await startVirtualCluster({ stores: 1, dataMode, splitKeys: ["m"] }, { dataMode });
  await fixture.cluster.splitBuckets("a", ["c", "f"]);
  await work(fixture);
}

const KEYS = ["a", "c", "d", "f", "k", "m", "z"];

test("[REG-015] a raw checksum sends one request per bucket and equals the checksum without buckets", async () => {
  await withBuckets("raw", async ({ client, cluster, clock }) => {
    await clock.run(client.raw.batchPut(KEYS.map((key) => [key, `of ${key}`] as const)));
    const checksumWithBuckets = await clock.run(client.raw.checksum({ start: "b", end: "n" }));
    assert.equal(cluster.calls.get("RawChecksum"), 4);
    assert.equal(checksumWithBuckets.totalKeys, 5n);
    const other = await clock.run(connect(cluster, { dataMode: "raw" }));
    await cluster.splitBuckets("a", []);
    const checksumWithoutBuckets = await clock.run(other.raw.checksum({ start: "b", end: "n" }));
    assert.equal(cluster.calls.get("RawChecksum"), 6);
    assert.deepEqual(checksumWithoutBuckets, checksumWithBuckets);
    await clock.run(other.close());
  });
});

test("[REG-015] [KS-010] ranges.run() with byBuckets runs one task per bucket and counts each region once", async () => {
  await withBuckets("txn", async ({ client, clock }) => {
    const taskRanges: string[] = [];
    const work = ({ range: { start, end } }: { range: { start: Uint8Array; end: Uint8Array } }): void => {
      taskRanges.push(`${utf8Decode(start)}-${utf8Decode(end)}`);
    };
    const report = await clock.run(client.ranges.run({ start: "b" }, work, { byBuckets: true }));
    assert.deepEqual(taskRanges, ["b-c", "c-f", "f-m", "m-"]);
    assert.deepEqual([report.tasks, report.regions], [4, 2]);
    taskRanges.length = 0;
    await clock.run(client.ranges.run({ start: "b" }, work));
    assert.deepEqual(taskRanges, ["b-m", "m-"]);
    const conflictingOptions = { byBuckets: true, regionsPerTask: 2 };
    await assert.rejects(clock.run(client.ranges.run({}, work, conflictingOptions)), TypeError);
  });
});

test("[REG-015] responses refresh a region's cached buckets", async () => {
  await withBuckets("txn", async ({ client, cluster, clock }) => {
    await clock.run(client.transaction((txn) => KEYS.forEach((key) => txn.put(key, "1"))));
    const countRequests = async (): Promise<number> => {
      const before = cluster.calls.get("Coprocessor");
      assert.equal((await clock.run(client.ranges.checksum({}))).keys, KEYS.length);
      return cluster.calls.get("Coprocessor") - before;
    };
    assert.equal(await countRequests(), 4);
    // The store rejects requests with the old bucket version and returns the new buckets.
    await cluster.splitBuckets("a", ["c"]);
    assert.ok(await countRequests() > 3);
    assert.equal(await countRequests(), 3);
    // The store accepts requests for a region cached without buckets, and the client reloads that region in
    // the background.
    await cluster.splitBuckets("z", ["p", "r"]);
    assert.equal(await countRequests(), 3);
    await clock.advance(2_000);
    assert.equal(await countRequests(), 5);
  });
});

test("[PD-050] [PD-053] [KS-010] pd.region() and regions() return buckets with withBuckets", async () => {
  await withBuckets("txn", async ({ client: { pd }, clock }) => {
    for (const [withBuckets, keys] of [[false, undefined], [true, ["", "c", "f", "m"]]] as const) {
      const lookedUpRegion = await clock.run(pd.region("a", { withBuckets }));
      const [first] = await clock.run(Array.fromAsync(pd.regions({}, { withBuckets })));
      for (const region of [lookedUpRegion, first]) {
        assert.deepEqual(region?.buckets?.keys.map((key) => utf8Decode(key)), keys);
      }
    }
  });
});
