// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { IsolationLevel } from "../../../../gen/kvrpcpb_pb.ts";
import { Tikv } from "../../../../gen/tikvpb_pb.ts";
import { at, bytes, errorName, MvccFixture, Op, text } from "./fixture.ts";

const { method } = Tikv;
const MAX_TS = 0xffff_ffff_ffff_ffffn;

/** Starts a cluster with three versions of `a`, a deleted `b`, and `c` with Lock and Rollback records. */
async function startWithVersions(): Promise<MvccFixture> {
  const db = await MvccFixture.start();
  await db.put({ a: "a1", b: "b1", c: "c1" }, at(10), at(11));
  await db.put({ a: "a2" }, at(20), at(21));
  await db.put({ a: "a3", b: null, c: Op.Lock }, at(30), at(31));
  await db.rollback(["c"], at(40));
  return db;
}

test("[TXN-141] a get returns the newest version at or before its timestamp", async () => {
  await using db = await startWithVersions();
  const valuesOverTime = async (key: string) =>
    (await Promise.all([at(10), at(11), at(25), at(31), MAX_TS].map((ts) => db.get(key, ts)))).join();
  assert.equal(await valuesOverTime("a"), ",a1,a2,a3,a3");
  assert.equal(await valuesOverTime("b"), ",b1,b1,,");
  assert.equal(await valuesOverTime("c"), ",c1,c1,c1,c1");
});

interface LockCase {
  readonly name: string;
  readonly before: (db: MvccFixture) => Promise<unknown>;
  readonly version?: bigint;
  readonly context?: Record<string, unknown>;
  readonly expect: string | undefined;
}

/** Reads of `k` (value "0", committed at 5 ms) while a transaction with startTs at 10 ms locks it. */
const LOCKS: readonly LockCase[] = [
  { name: "a put", before: (db) => db.prewrite({ k: "1" }, at(10)), expect: "<locked>" },
  { name: "a delete", before: (db) => db.prewrite({ k: null }, at(10)), expect: "<locked>" },
  { name: "an Op.Lock prewrite", before: (db) => db.prewrite({ k: Op.Lock }, at(10)), expect: "0" },
  { name: "a pessimistic lock", before: (db) => db.lock(["k"], at(10), at(10)), expect: "0" },
  {
    name: "a put with a later startTs",
    before: (db) => db.prewrite({ k: "1" }, at(10)),
    version: at(9),
    expect: "0",
  },
  {
    name: "a put with a later minCommitTs",
    before: (db) => db.prewrite({ k: "1" }, at(10), { minCommitTs: at(21) }),
    expect: "0",
  },
  {
    name: "a put, at read committed",
    before: (db) => db.prewrite({ k: "1" }, at(10)),
    context: { isolationLevel: IsolationLevel.RC },
    expect: "0",
  },
  {
    name: "a put, with RCCheckTS",
    before: (db) => db.prewrite({ k: "1" }, at(10)),
    context: { isolationLevel: IsolationLevel.RCCheckTS },
    expect: "<conflict:RcCheckTs>",
  },
  {
    name: "a put in resolvedLocks",
    before: (db) => db.prewrite({ k: "1" }, at(10)),
    context: { resolvedLocks: [at(10)] },
    expect: "0",
  },
  {
    name: "a put in committedLocks",
    before: (db) => db.prewrite({ k: "1" }, at(10)),
    context: { committedLocks: [at(10)] },
    expect: "1",
  },
  {
    name: "a delete in committedLocks",
    before: (db) => db.prewrite({ k: null }, at(10)),
    context: { committedLocks: [at(10)] },
    expect: undefined,
  },
  {
    name: "a 2PC primary, read at the maximum timestamp",
    before: (db) => db.prewrite({ k: "1" }, at(10)),
    version: MAX_TS,
    expect: "0",
  },
  {
    name: "a secondary, read at the maximum timestamp",
    before: (db) => db.prewrite({ p: "1", k: "1" }, at(10)),
    version: MAX_TS,
    expect: "<locked>",
  },
  {
    name: "an async primary, read at the maximum timestamp",
    before: (db) => db.prewrite({ k: "1" }, at(10), { useAsyncCommit: true }),
    version: MAX_TS,
    expect: "<locked>",
  },
];

for (const { name, before, version = at(2_000_000), context = {}, expect } of LOCKS) {
  test(`[TXN-149] get on a key locked by ${name} returns ${expect}`, async () => {
    await using db = await MvccFixture.start();
    await db.put({ k: "0" }, at(4), at(5));
    await before(db);
    const readTs = name === "a put with a later minCommitTs" ? at(20) : version;
    assert.equal(await db.get("k", readTs, context), expect);
  });
}

test("[TXN-148] an RCCheckTS read conflicts with a newer version", async () => {
  await using db = await startWithVersions();
  const context = { isolationLevel: IsolationLevel.RCCheckTS };
  assert.equal(await db.get("a", at(25), context), "<conflict:RcCheckTs>");
  assert.equal(await db.get("a", at(31), context), "a3");
});

test("[TXN-145] needCommitTs returns the commitTs and disables reading through committed locks", async () => {
  await using db = await startWithVersions();
  const get = (needCommitTs: boolean, context = {}) =>
    db.call(method.kvGet, "a", { key: bytes("a"), version: at(50), needCommitTs }, context);
  assert.equal((await get(true)).commitTs, at(31));
  assert.equal((await get(false)).commitTs, 0n);
  await db.prewrite({ a: "a4" }, at(45));
  assert.equal(text((await get(false, { committedLocks: [at(45)] })).value), "a4");
  assert.equal(errorName((await get(true, { committedLocks: [at(45)] })).error), "locked");
  const batch = await db.call(method.kvBatchGet, "c", {
    keys: [bytes("c")],
    version: at(50),
    needCommitTs: true,
  });
  assert.equal(batch.pairs[0]?.commitTs, at(11));
});

test("[TXN-142] BatchGet omits missing keys and reports locks per pair", async () => {
  await using db = await startWithVersions();
  await db.prewrite({ d: "d1" }, at(35));
  const response = await db.call(method.kvBatchGet, "a", {
    keys: ["d", "a", "b", "c"].map(bytes),
    version: at(50),
  });
  assert.deepEqual(
    response.pairs.map(({ key, value, error }) => [text(key), text(value), errorName(error)]),
    [
      ["", "", "locked"],
      ["a", "a3", "ok"],
      ["c", "c1", "ok"],
    ],
  );
  assert.equal(response.error, undefined);
  assert.equal(response.execDetailsV2?.scanDetailV2?.processedVersions, 2n);
});

test("[TXN-146] Scan supports both directions, and locked keys count toward the limit", async () => {
  await using db = await startWithVersions();
  await db.put({ d: "d1", e: "e1" }, at(12), at(13));
  const version = at(50);
  assert.equal(await db.scan("", { version }), "a=a3 c=c1 d=d1 e=e1");
  assert.equal(await db.scan("b", { version, endKey: bytes("e") }), "c=c1 d=d1");
  assert.equal(await db.scan("", { version, limit: 2 }), "a=a3 c=c1");
  assert.equal(await db.scan("", { version, limit: 0 }), "");
  assert.equal(await db.scan("z", { version, reverse: true }), "e=e1 d=d1 c=c1 a=a3");
  assert.equal(await db.scan("e", { version, reverse: true, endKey: bytes("c") }), "d=d1 c=c1");
  assert.equal(await db.scan("", { version, reverse: true }), "");
  assert.equal(await db.scan("", { version, keyOnly: true }), "a= c= d= e=");
  assert.equal(await db.scan("", { version, sampleStep: 2 }), "a=a3 d=d1");
  await db.prewrite({ b: "b2", d: "d2" }, at(45));
  assert.equal(await db.scan("", { version, limit: 3 }), "a=a3 <locked> c=c1");
  assert.equal(await db.scan("z", { version, reverse: true, limit: 2 }), "e=e1 <locked>");
  assert.equal(await db.scan("", { version }, { committedLocks: [at(45)] }), "a=a3 b=b2 c=c1 d=d2 e=e1");
});

test("[TXN-146] Scan rejects a range outside its region", async () => {
  await using db = await startWithVersions();
  await db.cluster.split("b");
  await db.cluster.split("d");
  assert.equal(await db.scan("b", { version: at(50) }), "c=c1");
  const invalidRangeResponse = await db.call(method.kvScan, "b", {
    startKey: bytes("b"),
    endKey: bytes("e"),
    limit: 9,
    version: at(50),
  });
  assert.match(invalidRangeResponse.error?.abort ?? "", /InvalidReqRange/);
  assert.match(invalidRangeResponse.pairs[0]?.error?.abort ?? "", /InvalidReqRange/);
  const wrongRegionResponse = await db.call(method.kvScan, "b", {
    startKey: bytes("e"),
    limit: 9,
    version: at(50),
  });
  assert.ok(wrongRegionResponse.regionError?.keyNotInRegion !== undefined);
});

test("[TXN-183] ScanLock returns locks up to maxVersion in key order, up to the limit", async () => {
  await using db = await MvccFixture.start();
  await db.prewrite({ b: "1", a: "1" }, at(10));
  await db.lock(["c"], at(20), at(20));
  await db.prewrite({ d: "1" }, at(30));
  const scan = async (fields: Record<string, unknown>) => {
    const { locks } = await db.call(method.kvScanLock, "", { maxVersion: at(20), ...fields });
    return locks.map(({ key }) => text(key)).join("");
  };
  assert.equal(await scan({}), "abc");
  assert.equal(await scan({ limit: 2 }), "ab");
  assert.equal(await scan({ startKey: bytes("b"), endKey: bytes("c") }), "b");
  assert.equal(await scan({ maxVersion: at(9) }), "");
});

test("[TXN-094] every kind of read advances max_ts, so a later async commit gets a larger minCommitTs", async () => {
  for (const read of ["get", "scan", "batchGet", "scanLock", "checkTxnStatus", "lock"] as const) {
    await using db = await MvccFixture.start({ stores: 1 });
    await db.prewrite({ s: "1" }, at(1), { useAsyncCommit: true });
    const ts = (BigInt(db.clock.wallNow()) << 18n) + 1_000n;
    if (read === "get") await db.get("x", ts);
    if (read === "scan") await db.scan("x", { version: ts });
    if (read === "batchGet") await db.call(method.kvBatchGet, "x", { keys: [], version: ts });
    if (read === "scanLock") await db.locks(ts);
    if (read === "checkTxnStatus") {
      await db.status("x", at(2), { callerStartTs: ts, rollbackIfNotExist: true });
    }
    if (read === "lock") await db.lock(["x"], at(2), ts, { returnValues: true });
    const { minCommitTs } = await db.prewrite({ k: "1" }, at(3), { useAsyncCommit: true });
    assert.equal(minCommitTs, ts + 1n, read);
  }
});

test("[TXN-150] a follower read advances the leader's max_ts, and a new leader syncs max_ts from PD", async () => {
  await using db = await MvccFixture.start();
  const region = db.cluster.regionOf("k");
  const oracleTs = (BigInt(db.clock.wallNow()) << 18n) + 1n;
  const follower = region.peers.find(({ id }) => id !== region.leader?.id);
  assert.ok(follower !== undefined);
  const { transport } = db.cluster.connectOptions();
  const { contextFor, unary } = await import("../../../helpers/gen_client.ts");
  const address = db.cluster.stores().find(({ id }) => id === follower.storeId)?.address ?? "";
  const context = contextFor(region, { replicaRead: true });
  Object.assign(context, {
    peer: { $typeName: "metapb.Peer", id: follower.id, storeId: follower.storeId, role: 0, isWitness: false },
  });
  await unary(transport, address, method.kvGet, { context, key: bytes("k"), version: oracleTs + 99n });
  const first = await db.prewrite({ k: "1" }, at(3), { useAsyncCommit: true });
  assert.equal(first.minCommitTs, oracleTs + 100n);
  const third = region.peers.find(({ id }) => id !== region.leader?.id && id !== follower.id);
  await db.cluster.transferLeader("k", third?.storeId);
  const second = await db.prewrite({ l: "1" }, at(3), { useAsyncCommit: true });
  assert.ok(second.minCommitTs > oracleTs);
});
