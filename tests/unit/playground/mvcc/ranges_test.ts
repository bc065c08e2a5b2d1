// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { PD } from "../../../../gen/pdpb_pb.ts";
import { Tikv } from "../../../../gen/tikvpb_pb.ts";
import { unary } from "../../../helpers/gen_client.ts";
import { at, bytes, errorsOf, MvccFixture, Op } from "./fixture.ts";

const { method } = Tikv;
const MAX_TS = 0xffff_ffff_ffff_ffffn;

async function advanceGc(db: MvccFixture, target: bigint): Promise<void> {
  const { transport, pd: [address = ""] } = db.cluster.connectOptions();
  const header = { clusterId: db.cluster.clusterId };
  await unary(transport, address, PD.method.advanceTxnSafePoint, { header, target });
  await unary(transport, address, PD.method.advanceGCSafePoint, { header, target });
}

test("[TXN-183] GC keeps the versions visible at or after the safe point", async () => {
  await using db = await MvccFixture.start();
  const longValue = "v".repeat(300);
  await db.put({ k: longValue, d: "1" }, at(10), at(11));
  await db.put({ k: Op.Lock }, at(12), at(13));
  await db.put({ k: "2", d: null }, at(20), at(21));
  await db.put({ k: "3" }, at(30), at(31));
  await db.rollback(["k"], at(15));
  await advanceGc(db, at(25));
  assert.equal(await db.writes("k"), "put@30-31 put@20-21");
  assert.deepEqual((await db.mvcc("k")).values, []);
  assert.equal(await db.writes("d"), "");
  assert.equal(await db.get("k", at(25)), "2");
  await advanceGc(db, at(40));
  assert.equal(await db.writes("k"), "put@30-31");
});

test("[TXN-181] DeleteRange removes all versions and locks, unless notifyOnly is set", async () => {
  await using db = await MvccFixture.start();
  await db.put({ a: "1", b: "1", c: "1" }, at(10), at(11));
  await db.prewrite({ b: "2" }, at(20));
  const remove = (startKey: string, endKey: string, notifyOnly = false) =>
    db.call(method.kvDeleteRange, "", { startKey: bytes(startKey), endKey: bytes(endKey), notifyOnly });
  await remove("a", "c", true);
  assert.equal((await db.locks()).length, 1);
  await remove("a", "c");
  assert.equal(await db.scan("", { version: at(30) }), "c=1");
  assert.deepEqual(await db.locks(), []);
  assert.ok((await remove("c", "a")).regionError !== undefined);
});

test("[TXN-182] UnsafeDestroyRange ignores region boundaries", async () => {
  await using db = await MvccFixture.start();
  await db.cluster.split("b");
  await db.put({ a: "1" }, at(10), at(11));
  await db.put({ b: "1", c: "1" }, at(10), at(11));
  await db.call(method.unsafeDestroyRange, "a", { startKey: bytes("a"), endKey: bytes("c") });
  assert.equal(await db.get("a", at(30)), undefined);
  assert.equal(await db.scan("b", { version: at(30) }), "c=1");
});

test("[TXN-187] a flashback restores old versions, and blocks writes and newer reads while prepared", async () => {
  await using db = await MvccFixture.start();
  const longValue = "v".repeat(300);
  await db.put({ a: "1", b: longValue }, at(10), at(11));
  await db.put({ a: "2", b: "2", n: "new" }, at(20), at(21));
  await db.put({ b: null }, at(22), at(23));
  await db.prewrite({ x: "half" }, at(24));
  const request = { startKey: bytes(""), endKey: bytes(""), version: at(15), startTs: at(30) };
  const unpreparedResponse = await db.call(method.kvFlashbackToVersion, "", { ...request, commitTs: at(31) });
  assert.ok(unpreparedResponse.regionError?.FlashbackNotPrepared !== undefined);
  const prepareResponse = await db.call(method.kvPrepareFlashbackToVersion, "", request);
  assert.deepEqual([prepareResponse.regionError, prepareResponse.error], [undefined, ""]);
  await db.call(method.kvPrepareFlashbackToVersion, "", request);
  const blockedRead = await db.call(method.kvGet, "a", { key: bytes("a"), version: at(40) });
  assert.equal(blockedRead.regionError?.FlashbackInProgress?.flashbackStartTs, at(30));
  assert.ok((await db.prewrite({ z: "1" }, at(35))).regionError?.FlashbackInProgress !== undefined);
  assert.equal(await db.get("a", at(12)), "1");
  const flashbackResponse = await db.call(method.kvFlashbackToVersion, "", { ...request, commitTs: at(31) });
  assert.deepEqual([flashbackResponse.regionError, flashbackResponse.error], [undefined, ""]);
  assert.equal(await db.scan("", { version: MAX_TS }), `a=1 b=${longValue}`);
  assert.equal(await db.scan("", { version: at(29) }), "a=2 n=new");
  assert.deepEqual(await db.locks(), []);
  assert.equal(await db.writes("x"), "rollback!@24-24");
  assert.equal(errorsOf(await db.prewrite({ a: "3" }, at(40))), "ok");
});

test("the safe-ts stays below the oldest prewrite lock", async () => {
  await using db = await MvccFixture.start();
  const safeTs = async () => (await db.call(method.getStoreSafeTS, "", {})).safeTs;
  await db.prewrite({ k: "1" }, at(50));
  await db.lock(["p"], at(20), at(20));
  assert.equal(await safeTs(), at(50) - 1n);
  await db.rollback(["k"], at(50));
  const unblockedSafeTs = await safeTs();
  assert.ok(unblockedSafeTs > at(100));
  // The safe-ts is monotonic: a late prewrite commits above it.
  await db.prewrite({ k: "1" }, at(60));
  assert.ok(await safeTs() >= unblockedSafeTs);
});
