// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { TimeSlicer } from "../../../../src/async/time/time_slice.ts";
import { KeyMap } from "../../../../src/bytes/key_map.ts";
import { ManualClock, SeededRandom } from "../../../../src/testing/mod.ts";
import { SnapshotCache, type VersionedBytes } from "../../../../src/txn/snapshot/snapshot_cache.ts";
import { bytes, text } from "../../../helpers/fake_store.ts";
import { SnapshotFixture } from "../../../helpers/snapshot_fixture.ts";

test("[TXN-144] for versioned reads, a value cached without a commitTs is a miss, but a cached not-found result is a hit", () => {
  const cache = new SnapshotCache(1_000_000);
  cache.set(bytes("plain"), { value: bytes("v"), commitTs: 0n });
  cache.set(bytes("versioned"), { value: bytes("v"), commitTs: 7n });
  cache.set(bytes("none"), undefined);
  const lookUp = (key: string, needsCommitTs: boolean): unknown => {
    const result = cache.get(bytes(key), needsCommitTs);
    return result === undefined
      ? "unknown"
      : result.value === undefined
      ? "none"
      : [text(result.value), result.commitTs];
  };
  assert.deepEqual(
    ["plain", "versioned", "none", "other"].map((key) => lookUp(key, false)),
    [["v", 0n], ["v", 0n], "none", "unknown"],
  );
  assert.deepEqual(
    ["plain", "versioned", "none", "other"].map((key) => lookUp(key, true)),
    ["unknown", ["v", 7n], "none", "unknown"],
  );
});

test("[TXN-144] the cache is bounded, skips oversized entries and evicts in FIFO order", () => {
  const value = new Uint8Array(1_000);
  const cache = new SnapshotCache(8_000);
  for (let index = 0; index < 20; index++) {
    cache.set(bytes(`k${index}`), { value, commitTs: 0n });
    assert.ok(cache.sizeBytes <= 8_000);
  }
  assert.equal(cache.get(bytes("k0"), false), undefined);
  assert.notEqual(cache.get(bytes("k19"), false), undefined);
  const before = cache.sizeBytes;
  cache.set(bytes("large"), { value: new Uint8Array(3_000), commitTs: 0n });
  assert.deepEqual([cache.get(bytes("large"), false), cache.sizeBytes], [undefined, before]);
  // Replacing an entry does not count it twice.
  cache.set(bytes("k19"), { value, commitTs: 3n });
  assert.equal(cache.sizeBytes, before);
  cache.clear();
  assert.deepEqual([cache.sizeBytes, cache.get(bytes("k19"), false)], [0, undefined]);
});

test("[TXN-144] a batch larger than the cache leaves its last keys cached", async () => {
  await using fixture = await SnapshotFixture.start();
  const names = Array.from({ length: 30 }, (_, index) => `k${String(index).padStart(2, "0")}`);
  await fixture.put(...names);
  const snapshot = await fixture.snapshot({ cacheBytes: 10 * 300 });
  const result = await fixture.run(snapshot.batchGet(names));
  assert.deepEqual([...result.keys()].map(text), names);
  const reads = async (key: string): Promise<number> => {
    fixture.takeCalls();
    assert.equal(text(await fixture.run(snapshot.get(key)) ?? bytes("")), `${key}!`);
    return fixture.takeCalls()["KvGet"] ?? 0;
  };
  assert.deepEqual([await reads("k29"), await reads("k25"), await reads("k10")], [0, 0, 1]);
});

test("[TXN-144] the cache copies keys and values on set() and get()", () => {
  const cache = new SnapshotCache(1_000_000);
  const [key, value] = [bytes("k"), bytes("v")];
  cache.set(key, { value, commitTs: 0n });
  key.fill(0);
  value.fill(0);
  cache.get(bytes("k"), false)?.value?.fill(0);
  assert.equal(text(cache.get(bytes("k"), false)?.value ?? bytes("")), "v");
});

test('[TXN-144] scans, "latest" reads and cacheBytes 0 bypass the cache', async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put("a", "b");
  const requests = async (...reads: (() => Promise<unknown>)[]): Promise<Record<string, number>> => {
    fixture.takeCalls();
    for (const read of reads) await fixture.run(read());
    return fixture.takeCalls();
  };
  const subject = await fixture.snapshot();
  assert.deepEqual(
    await requests(() => subject.scan({}).toArray(), () => subject.get("a"), () => subject.get("a")),
    {
      KvScan: 1,
      KvGet: 1,
    },
  );
  const uncachedSnapshot = await fixture.snapshot({ cacheBytes: 0 });
  assert.deepEqual(
    await requests(
      () => uncachedSnapshot.get("a"),
      () => uncachedSnapshot.get("a"),
      () => uncachedSnapshot.batchGet(["a"]),
    ),
    {
      KvGet: 2,
      KvBatchGet: 1,
    },
  );
  const latest = await fixture.snapshot({ ts: "latest" });
  assert.deepEqual(await requests(() => latest.get("a"), () => latest.has("a")), { KvGet: 2 });
  // A batch requests only its uncached keys.
  assert.deepEqual(
    await requests(() => subject.batchGet(["a", "b", "c"]), () => subject.batchGet(["c", "b"])),
    {
      KvBatchGet: 1,
    },
  );
});

test("[TXN-144] setAll() is equivalent to set() for each key", async () => {
  const slicer = new TimeSlicer(new ManualClock());
  const names = ["", "a", "b", "cc", "ddd"];
  for (let seed = 1; seed <= 200; seed++) {
    const random = new SeededRandom(seed);
    const [cache, model] = [new SnapshotCache(100_000), new SnapshotCache(100_000)];
    for (let step = 0; step < 4; step++) {
      const reads = new KeyMap<VersionedBytes | undefined>();
      for (const name of names.filter(() => random.int(2) === 0)) {
        const value = new Uint8Array(random.pick([0, 1, 100, 9_000])).fill(1 + step);
        reads.set(name, random.int(3) === 0 ? undefined : { value, commitTs: BigInt(random.int(3)) });
      }
      if (random.int(3) > 0) await cache.setAll([...reads.keys()], reads, slicer);
      else for (const [key, read] of reads) cache.set(key, read);
      for (const [key, read] of reads) {
        model.set(key, read);
        // Zero the inputs to verify that the cache copied them.
        key.fill(0);
        read?.value.fill(0);
      }
      assert.equal(cache.sizeBytes, model.sizeBytes, `seed ${seed}`);
      if (random.int(4) === 0) { for (const subject of [cache, model]) subject.clear(); }
      if (random.int(2) === 0) continue;
      const lookUp = (subject: SnapshotCache): unknown =>
        names.map((name) => subject.get(bytes(name), step % 2 === 0));
      assert.deepEqual(lookUp(cache), lookUp(model), `seed ${seed}`);
    }
  }
});
