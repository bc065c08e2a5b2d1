// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { utf8 } from "../../../../src/codec/scalars.ts";
import { TikvError } from "../../../../src/errors.ts";
import type { SnapshotBound } from "../../../../src/pd/api/safe_points.ts";
import { fault } from "../../../../src/playground/mod.ts";
import type { Timestamp } from "../../../../src/types.ts";
import { SafePointCache } from "../../../../src/txn/snapshot/safe_point.ts";
import { ReadDetails } from "../../../../src/txn/snapshot/read_details.ts";
import { checkSnapshotOptions } from "../../../../src/txn/snapshot/snapshot_options.ts";
import { SnapshotReads } from "../../../../src/txn/snapshot/snapshot_reads.ts";
import { bytes, text } from "../../../helpers/fake_store.ts";
import { SnapshotFixture } from "../../../helpers/snapshot_fixture.ts";
import { hasKind } from "../../../helpers/error_kind.ts";

function textOf(value: Uint8Array | undefined): string | undefined {
  return value === undefined ? undefined : text(value);
}

test("[TXN-140] [TXN-141] get() sees only commits before the snapshot's timestamp", async () => {
  await using fixture = await SnapshotFixture.start();
  const before = await fixture.snapshot();
  await fixture.put("a");
  const after = await fixture.snapshot();
  assert.deepEqual([textOf(await fixture.run(before.get("a"))), textOf(await fixture.run(after.get("a")))], [
    undefined,
    "a!",
  ]);
  assert.equal(textOf(await fixture.run(after.at(before.ts).get("a"))), undefined);
  assert.deepEqual([await fixture.run(after.has("a")), await fixture.run(after.has("b"))], [true, false]);
});

test("[TXN-142] batchGet() spans regions, keeps the request order and omits missing keys", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put("a", "b", "z");
  await fixture.cluster.split("m");
  const snapshot = await fixture.snapshot();
  const result = await fixture.run(snapshot.batchGet(["z", "none", "a", "z", "b"]));
  assert.deepEqual(
    [...result].map(([key, value]) => [text(key), text(value)]),
    [["z", "z!"], ["a", "a!"], ["b", "b!"]],
  );
});

test("[TXN-146] scans span regions in both directions, with limits and bounds", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put("a", "b", "c", "m", "n", "z");
  await fixture.cluster.split("c");
  await fixture.cluster.split("n");
  const snapshot = await fixture.snapshot();
  const keys = async (...args: Parameters<typeof snapshot.scanKeys>): Promise<string[]> =>
    (await fixture.run(snapshot.scanKeys(...args).toArray())).map(text);
  assert.deepEqual(await keys({}), ["a", "b", "c", "m", "n", "z"]);
  assert.deepEqual(await keys({}, { reverse: true }), ["z", "n", "m", "c", "b", "a"]);
  assert.deepEqual(await keys({ start: "b", end: "n" }), ["b", "c", "m"]);
  assert.deepEqual(await keys({ start: "b", end: "n" }, { reverse: true, batchSize: 1 }), ["m", "c", "b"]);
  assert.deepEqual(await keys({}, { limit: 4, batchSize: 3 }), ["a", "b", "c", "m"]);
  const entries = await fixture.run(snapshot.scan({ prefix: "m" }).toArray());
  assert.deepEqual(entries.map(({ key, value }) => [text(key), text(value)]), [["m", "m!"]]);
});

test("[TXN-146] a scan rereads locked keys individually and continues after a fully locked page", async () => {
  for (const isKeysOnly of [false, true]) {
    for (const reverse of [false, true]) {
      await using fixture = await SnapshotFixture.start();
      await fixture.put("a", "e", "f");
      // "b" is committed but still locked; "c" and "d" are never committed.
      const startTs = await fixture.ts();
      await fixture.prewrite(["a0", "b"], { startTs });
      await fixture.commit(["a0"], startTs);
      await fixture.prewrite(["c", "d"], { startTs: await fixture.ts(), ttlMs: 1n });
      await fixture.clock.advance(1_000);
      const snapshot = await fixture.snapshot();
      const options = { batchSize: 2, reverse };
      const result = isKeysOnly
        ? await fixture.run(snapshot.scanKeys({}, options).toArray())
        : (await fixture.run(snapshot.scan({}, options).toArray())).map(({ key }) => key);
      const expected = ["a", "a0", "b", "e", "f"];
      assert.deepEqual(result.map(text), reverse ? expected.reverse() : expected);
    }
  }
});

test("[TXN-144] [TXN-154] [REG-058] [OBS-064] values and not-found results are cached, and ReadDetails counts the hits", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put("a", "b");
  const details = new ReadDetails();
  const snapshot = await fixture.snapshot({ details });
  await fixture.run(snapshot.get("a"));
  await fixture.run(snapshot.get("none"));
  const first = await fixture.run(snapshot.get("a"));
  first?.fill(0);
  assert.equal(textOf(await fixture.run(snapshot.get("a"))), "a!");
  const result = await fixture.run(snapshot.batchGet(["a", "none", "b"]));
  assert.deepEqual([...result.keys()].map(text), ["a", "b"]);
  assert.equal(details.requests.get("KvGet")?.count, 2);
  assert.equal(details.requests.get("KvBatchGet")?.count, 1);
  assert.equal(details.cacheHits, 4);
  assert.ok(details.scan.processedVersions >= 2n);
  const merged = new ReadDetails();
  merged.merge(details);
  merged.merge(details);
  assert.deepEqual([merged.cacheHits, merged.requests.get("KvGet")?.count], [8, 4]);
});

test("[TXN-145] getVersioned() returns the commitTs even if the value was cached without it", async () => {
  await using fixture = await SnapshotFixture.start();
  const commitTs = await fixture.put("a", "b");
  const snapshot = await fixture.snapshot();
  await fixture.run(snapshot.get("a"));
  const result = await fixture.run(snapshot.getVersioned("a"));
  assert.deepEqual([textOf(result?.value), result?.commitTs], ["a!", commitTs]);
  assert.equal(await fixture.run(snapshot.getVersioned("none")), undefined);
  const batch = await fixture.run(snapshot.batchGetVersioned(["b", "none"]));
  assert.deepEqual([...batch].map(([key, versioned]) => [text(key), versioned.commitTs]), [["b", commitTs]]);
});

test("[TXN-145] getVersioned() waits for a committed lock to be resolved, because a lock has no commitTs", async () => {
  await using fixture = await SnapshotFixture.start();
  const startTs = await fixture.ts();
  await fixture.prewrite(["p", "s"], { startTs });
  const commitTs = await fixture.commit(["p"], startTs);
  const snapshot = await fixture.snapshot();
  using _delayRule = fixture.cluster.faults.add({ method: "KvResolveLock", times: 1 }, fault.delay(500));
  fixture.takeCalls();
  const result = await fixture.run(snapshot.getVersioned("s"));
  assert.deepEqual([textOf(result?.value), result?.commitTs], ["s!", commitTs]);
  assert.equal(fixture.takeCalls()["KvGet"], 2);
});

test('[TXN-140] a "latest" snapshot allows only point reads and caches nothing', async () => {
  await using fixture = await SnapshotFixture.start();
  const latest = await fixture.snapshot({ ts: "latest" });
  assert.equal(await fixture.run(latest.get("a")), undefined);
  await fixture.put("a");
  assert.equal(textOf(await fixture.run(latest.get("a"))), "a!");
  await assert.rejects(fixture.run(latest.batchGet(["a"])), hasKind("misuse"));
  assert.throws(() => latest.scan({}), hasKind("misuse"));
  assert.throws(() => latest.scanKeys({}), hasKind("misuse"));
});

test("[TXN-140] reserved timestamps and invalid options are rejected", async () => {
  await using fixture = await SnapshotFixture.start();
  for (const ts of [0n, -1n, 0x7fff_ffff_ffff_ffffn, 0xffff_ffff_ffff_fffen]) {
    await assert.rejects(fixture.snapshot({ ts: ts as Timestamp }), RangeError);
  }
  await assert.rejects(fixture.snapshot({ ts: 5 as unknown as Timestamp }), TypeError);
  await assert.rejects(fixture.snapshot({ isolation: "none" as "snapshot" }), RangeError);
  await assert.rejects(fixture.snapshot({ isolaton: "snapshot" } as object), /did you mean "isolation"/);
});

test("[TXN-148] read-committed ignores locks, and read-committed-check-ts fails on them", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put("a");
  await fixture.prewrite(["a"], { startTs: await fixture.ts(), ttlMs: 60_000n });
  const readCommitted = await fixture.snapshot({ isolation: "read-committed" });
  assert.equal(textOf(await fixture.run(readCommitted.get("a"))), "a!");
  const checkTsSnapshot = await fixture.snapshot({ isolation: "read-committed-check-ts" });
  await assert.rejects(
    fixture.run(checkTsSnapshot.get("a")),
    (error) =>
      TikvError.is(error) && error.kind === "write-conflict" && error.reason === "read-committed-check-ts",
  );
});

test("[TXN-012] SafePointCache.check() rejects a timestamp below the safe point and accepts an equal one", async () => {
  await using fixture = await SnapshotFixture.start();
  const oldSnapshot = await fixture.snapshot();
  await fixture.put("a");
  await fixture.run(oldSnapshot.get("a"));
  const safeSnapshot = await fixture.snapshot();
  const load = (): Promise<SnapshotBound> => Promise.resolve({ ts: safeSnapshot.ts, isCollecting: false });
  const { background, settings } = fixture.session;
  const safePoint = new SafePointCache({
    load,
    background,
    environment: settings.environment,
    observe: settings.observe,
  });
  const operation = fixture.operation();
  await assert.rejects(
    fixture.run(Promise.resolve(safePoint.check(oldSnapshot.ts, operation))),
    (error) =>
      TikvError.is(error) && error.kind === "snapshot-too-old" && error.safePoint === safeSnapshot.ts &&
      error.ts === oldSnapshot.ts,
  );
  assert.equal(safePoint.check(safeSnapshot.ts, operation), undefined);
});

test("[TXN-155] sub() views of a snapshot share its cache", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put("user/ada");
  const snapshot = await fixture.snapshot();
  const users = snapshot.sub("user/");
  assert.equal(textOf(await fixture.run(users.get("ada"))), "user/ada!");
  fixture.takeCalls();
  assert.equal(textOf(await fixture.run(snapshot.get("user/ada"))), "user/ada!");
  assert.deepEqual(fixture.takeCalls(), {});
  assert.deepEqual((await fixture.run(users.scanKeys({}).toArray())).map(text), ["ada"]);
});

test("[TXN-142] batchGet() sends one request for up to 5120 keys in a cached region, and is retried after a split", async () => {
  await using fixture = await SnapshotFixture.start();
  const keys = Array.from({ length: 5_121 }, (_, index) => `n${String(index).padStart(4, "0")}`);
  await fixture.put("n0000", "n5119");
  const snapshot = await fixture.snapshot({ cacheBytes: 0 });
  const countRequests = async (batchKeys: readonly string[]): Promise<number | undefined> => {
    fixture.takeCalls();
    const result = await fixture.run(snapshot.batchGet(batchKeys));
    assert.deepEqual([...result.values()].map(text), ["n0000!", "n5119!"]);
    return fixture.takeCalls()["KvBatchGet"];
  };
  assert.equal(await countRequests(keys.slice(0, -1)), 1);
  assert.equal(await countRequests(keys), 2);
  await fixture.cluster.split("n3");
  // The first and the last key are in the same region.
  const crossRegionKeys = ["n0000", "n5119", "n0001"];
  assert.equal(await countRequests(crossRegionKeys), 3);
  assert.equal(await countRequests(crossRegionKeys), 2);
});

test("[TXN-155] batchGet() on a typed sub() view returns the view's keys, and the cache keeps the raw bytes", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put("user/", "user/ada");
  const snapshot = await fixture.snapshot();
  const users = snapshot.sub("user/", { key: utf8, value: utf8 });
  for (const source of ["store", "cache"]) {
    const result = await fixture.run(users.batchGet(["none", "ada", "", "ada"]));
    assert.deepEqual([...result], [["ada", "user/ada!"], ["", "user/!"]], source);
    assert.deepEqual([result.size, result.get("ada"), result.get("")], [2, "user/ada!", "user/!"]);
    assert.deepEqual([result.has("none"), result.has("user/ada")], [false, false]);
  }
  assert.deepEqual(await fixture.run(snapshot.get("user/ada")), bytes("user/ada!"));
});

test("[TXN-142] a batch get awaits a promise of keys that is not an instance of the global Promise", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put("a");
  const reads = new SnapshotReads(
    fixture.dependencies,
    await fixture.ts(),
    checkSnapshotOptions({}, new Map()),
  );
  // A promise from another realm fails `instanceof Promise`, as native promises do once a library replaces
  // `globalThis.Promise`.
  const keys: Promise<Uint8Array[]> = runInNewContext("Promise.resolve(keys)", { keys: [bytes("a")] });
  const result = await fixture.run(reads.batchGetVersioned(keys, fixture.operation()));
  assert.equal(textOf(result.get("a")?.value), "a!");
});
