// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect, type Entry, type RangeInput } from "../../../mod.ts";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { crc64 } from "../../../src/bytes/crc64.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { hasKind } from "../../helpers/error_kind.ts";

const KEYS = Array.from({ length: 60 }, (_, index) => `key/${String(index).padStart(2, "0")}`);

/** Computes the documented checksum from the scanned entries. */
async function expectedChecksum(client: Client, range: RangeInput): Promise<unknown> {
  const snapshot = await client.snapshot();
  const entries: readonly Entry[] = await snapshot.scan(range).toArray();
  const bytes = entries.map(({ key, value }) => concatBytes(key, value));
  return {
    checksum: bytes.reduce((sum, entry) => sum ^ crc64(entry), 0n),
    keys: entries.length,
    bytes: bytes.reduce((sum, { length }) => sum + length, 0),
  };
}

async function fill(client: Client): Promise<void> {
  await client.transaction((txn) => {
    // Long values go to the default CF instead of the write record.
    for (const [index, key] of KEYS.entries()) txn.put(key, "v".repeat(1 + index * 10));
    txn.put("\xff\xff", "the last one");
  });
}

test("checksum() matches the checksum of the scanned entries after splits, merges and leader transfers", async () => {
  await using cluster = await Playground.start({ stores: 3 });
  await using client = await connect(cluster, { dataMode: "txn" });
  await fill(client);
  const ranges: readonly RangeInput[] = [{}, { prefix: "key/" }, { start: "key/05", end: "key/31" }];
  const expected = await Promise.all(ranges.map((range) => expectedChecksum(client, range)));
  const regionChanges = [
    () => cluster.split("key/10"),
    () => cluster.split("key/30"),
    () => cluster.transferLeader("key/30"),
    () => cluster.split("key/20"),
    () => cluster.merge("key/10"),
    () => cluster.transferLeader("key/05"),
  ];
  for (const changeRegions of regionChanges) {
    // The client's region cache is now stale.
    await changeRegions();
    for (const [index, range] of ranges.entries()) {
      const { ts: _, ...sum } = await client.ranges.checksum(range);
      assert.deepEqual({ ...sum }, expected[index]);
    }
  }
});

test("[KS-007] checksum() of the same data is equal in every keyspace and on API V1", async () => {
  const v1Cluster = await Playground.start({ stores: 1 });
  const v2Cluster = await Playground.start({ stores: 1, apiVersion: 2, keyspaces: ["one", "two"] });
  const clients = await Promise.all([
    connect(v1Cluster, { dataMode: "txn" }),
    connect(v2Cluster, { dataMode: "txn", keyspace: "one" }),
    connect(v2Cluster, { dataMode: "txn", keyspace: "two" }),
  ]);
  try {
    const checksums = [];
    for (const client of clients) {
      await fill(client);
      const { ts: _, ...sum } = await client.ranges.checksum({});
      checksums.push({ ...sum });
    }
    const [first] = clients;
    assert.ok(first !== undefined);
    const expected = await expectedChecksum(first, {});
    assert.deepEqual(checksums, [expected, expected, expected]);
  } finally {
    await Promise.all(clients.map((client) => client.close()));
    await Promise.all([v1Cluster.close(), v2Cluster.close()]);
  }
});

test("checksum() reads one snapshot and ignores uncommitted and later writes", async () => {
  await using cluster = await Playground.start({ stores: 1 });
  await using client = await connect(cluster, { dataMode: "txn" });
  await fill(client);
  const before = await client.ranges.checksum({});
  const openTxn = await client.begin({ mode: "pessimistic" });
  await openTxn.getForUpdate("key/07");
  openTxn.put("key/07", "new");
  assert.equal((await client.ranges.checksum({})).checksum, before.checksum);
  await openTxn.commit();
  const after = await client.ranges.checksum({});
  assert.notEqual(after.checksum, before.checksum);
  const checksumAtOldTs = await client.ranges.checksum({}, { ts: before.ts });
  assert.deepEqual({ ...checksumAtOldTs }, { ...before });
});

test("checksum() resolves a leftover lock and includes its committed write", async () => {
  const cluster = await Playground.start({ stores: 1 });
  const client = await connect(cluster, { dataMode: "txn" });
  const writerClient = await connect(cluster, { dataMode: "txn" });
  try {
    await cluster.split("m");
    // The secondary's Commit is lost, so a committed transaction leaves a lock.
    cluster.faults.add({ method: "KvCommit", key: "z" }, fault.dropRequest());
    const txn = await writerClient.begin();
    txn.put("a", "1");
    txn.put("z", "1");
    await txn.commit();
    const { keys } = await client.ranges.checksum({});
    assert.equal(keys, 2);
    // Two regions, plus a retry after lock resolution.
    assert.ok(cluster.calls.get("Coprocessor") >= 3);
  } finally {
    await client.close();
    await writerClient.close({ timeoutMs: 0 });
    await cluster.close();
  }
});

test("checksum() is zero for an empty range and rejects invalid arguments and raw mode", async () => {
  await using cluster = await Playground.start({ stores: 1 });
  await using client = await connect(cluster, { dataMode: "txn" });
  const { ts: _, ...emptyChecksum } = await client.ranges.checksum({});
  assert.deepEqual({ ...emptyChecksum }, { checksum: 0n, keys: 0, bytes: 0 });
  await assert.rejects(client.ranges.checksum({ start: "m", end: "b" }), RangeError);
  await assert.rejects(client.ranges.checksum({}, { ts: "latest" as never }), hasKind("misuse"));
  await assert.rejects(client.ranges.checksum({}, { at: 1n } as never), TypeError);
  await assert.rejects(client.ranges.checksum({}, { ts: 5 as never }), TypeError);
  const raw = await connect(cluster, { dataMode: "raw" });
  await assert.rejects(raw.ranges.checksum({}), hasKind("unsupported"));
  await raw.close();
});
