// SPDX-License-Identifier: Apache-2.0
// Request validation and batching of transactional commands.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { BatchCommandsRequest_RequestSchema } from "../../../gen/tikvpb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { fault } from "../../../src/playground/mod.ts";
import { bytes, contextFor, leaderAddress, openStream, text } from "../../helpers/gen_client.ts";
import { at, errorName, errorsOf, MvccFixture, Op } from "./mvcc/fixture.ts";

const { method } = Tikv;

test("every transactional command rejects a stale epoch and a wrong peer ID", async () => {
  await using db = await MvccFixture.start();
  const region = db.cluster.regionOf("k");
  const staleContext = contextFor(region);
  await db.cluster.split("z");
  const requests = {
    kvGet: { key: bytes("k"), version: 1n },
    kvBatchGet: { keys: [bytes("k")], version: 1n },
    kvScan: { startKey: bytes("k"), limit: 1, version: 1n },
    kvScanLock: { maxVersion: 1n },
    kvBufferBatchGet: { keys: [bytes("k")], version: 1n },
    kvPrewrite: { mutations: [{ op: Op.Put, key: bytes("k") }], startVersion: 1n },
    kvFlush: { mutations: [{ op: Op.Put, key: bytes("k") }], startTs: 1n, generation: 1n },
    kvCommit: { keys: [bytes("k")], startVersion: 1n, commitVersion: 2n },
    kvCleanup: { key: bytes("k"), startVersion: 1n },
    kvBatchRollback: { keys: [bytes("k")], startVersion: 1n },
    kvResolveLock: { startVersion: 1n },
    kvPessimisticLock: { mutations: [{ op: Op.PessimisticLock, key: bytes("k") }], startVersion: 1n },
    kVPessimisticRollback: { startVersion: 1n },
    kvTxnHeartBeat: { primaryLock: bytes("k"), startVersion: 1n },
    kvCheckTxnStatus: { primaryKey: bytes("k"), lockTs: 1n },
    kvCheckSecondaryLocks: { keys: [bytes("k")], startVersion: 1n },
    kvDeleteRange: { startKey: bytes("k"), endKey: bytes("l") },
    kvPrepareFlashbackToVersion: { startKey: bytes("k"), startTs: 1n },
    kvFlashbackToVersion: { startKey: bytes("k"), startTs: 1n, commitTs: 2n },
    mvccGetByKey: { key: bytes("k") },
    mvccGetByStartTs: { startTs: 1n },
  } as const;
  const follower = region.peers.find(({ id }) => id !== region.leader?.id);
  for (const [name, request] of Object.entries(requests)) {
    const target = method[name as "kvGet"];
    const staleEpochResponse = await db.call(target, "k", { ...request, context: staleContext });
    assert.ok(staleEpochResponse.regionError?.epochNotMatch !== undefined, name);
    const peer = {
      $typeName: "metapb.Peer",
      id: follower?.id ?? 0n,
      storeId: region.leader?.storeId ?? 0n,
      role: 0,
      isWitness: false,
    } as const;
    const wrongPeerResponse = await db.call(target, "k", request, { peer });
    assert.ok(wrongPeerResponse.regionError?.mismatchPeerId !== undefined, name);
  }
});

test("a key outside the region returns an abort error, which BatchGet reports per pair", async () => {
  await using db = await MvccFixture.start();
  await db.cluster.split("m");
  const getResponse = await db.call(method.kvGet, "a", { key: bytes("z"), version: at(1) });
  const outOfRegionPattern =
    /^Error\(Txn\(Error\(Mvcc\(Error\(Kv\(Error\(Other\("\[.*Key 7A\w+ is out of \[region \d+\] \[, 6D\w+\)/;
  assert.deepEqual(getResponse.regionError, undefined);
  assert.match(getResponse.error?.abort ?? "", outOfRegionPattern);
  const prewriteResponse = await db.call(method.kvPrewrite, "a", {
    mutations: ["a", "z"].map((key) => ({ op: Op.Put, key: bytes(key) })),
    startVersion: at(1),
  });
  assert.match(prewriteResponse.errors[0]?.abort ?? "", outOfRegionPattern);
  assert.deepEqual(await db.locks(), []);
  const batch = await db.call(method.kvBatchGet, "a", { keys: [bytes("z")], version: at(1) });
  assert.deepEqual([batch.regionError, errorName(batch.pairs[0]?.error).startsWith("abort")], [
    undefined,
    true,
  ]);
});

test("a write fails atomically on RaftEntryTooLarge or DiskFull", async () => {
  await using db = await MvccFixture.start({ limits: { maxEntryBytes: 1_000 } });
  const oversizedResponse = await db.prewrite({ k: "v".repeat(2_000) }, at(1));
  assert.ok(oversizedResponse.regionError?.raftEntryTooLarge !== undefined);
  await db.prewrite({ j: "1" }, at(1));
  const storeId = db.cluster.regionOf("k").leader?.storeId ?? 0n;
  db.cluster.fillDisk(storeId);
  assert.ok((await db.prewrite({ k: "1" }, at(2))).regionError?.diskFull !== undefined);
  assert.ok((await db.commit(["j"], at(1), at(3))).regionError?.diskFull !== undefined);
  // A request that writes nothing is not rejected with DiskFull.
  assert.equal(errorsOf(await db.prewrite({ j: "1" }, at(2))), "locked");
  assert.ok(
    (await db.prewrite({ k: "1" }, at(2), {}, { diskFullOpt: 2 })).regionError?.diskFull !== undefined,
  );
});

test("an oversized key is rejected by writes but not by reads", async () => {
  await using db = await MvccFixture.start({ limits: { maxKeyBytes: 100 } });
  const longKey = "k".repeat(120);
  assert.match(errorsOf(await db.prewrite({ [longKey]: "1" }, at(1))), /KeyTooLarge/);
  assert.match(errorsOf(await db.lock([longKey], at(1), at(1))), /KeyTooLarge/);
  assert.equal(await db.get(longKey, at(1)), undefined);
});

test("API V2 requires the transactional key prefix, and V1TTL rejects transactions", async () => {
  await using v2 = await MvccFixture.start({ apiVersion: "v2" });
  const region = v2.cluster.regionOf(new Uint8Array([0x78, 0, 0, 0]), { isEncoded: true });
  const request = { version: at(1) };
  const apiVersion = 2;
  const txnKeyRequest = {
    ...request,
    key: bytes("x\0\0\0k"),
    context: contextFor(v2.cluster.regionOf("k"), { apiVersion }),
  };
  assert.equal((await v2.call(method.kvGet, "k", txnKeyRequest)).notFound, true);
  const rawKeyRequest = { ...request, key: bytes("r\0\0\0k"), context: contextFor(region, { apiVersion }) };
  assert.match((await v2.call(method.kvGet, "k", rawKeyRequest)).error?.abort ?? "", /InvalidKeyMode/);
  const unversionedRequest = { ...txnKeyRequest, context: contextFor(v2.cluster.regionOf("k")) };
  assert.match((await v2.call(method.kvGet, "k", unversionedRequest)).error?.abort ?? "", /InvalidKeyMode/);
  await using ttlFixture = await MvccFixture.start({ apiVersion: "v1ttl", dataMode: "raw" });
  assert.match(errorsOf(await ttlFixture.prewrite({ k: "1" }, at(1))), /ApiVersionNotMatched/);
});

test("the store copies request buffers", async () => {
  await using db = await MvccFixture.start();
  const value = bytes("1");
  const primaryLock = bytes("k");
  await db.prewrite({}, at(1), { mutations: [{ op: Op.Put, key: bytes("k"), value }], primaryLock });
  value.fill(0);
  primaryLock.fill(0);
  await db.commit(["k"], at(1), at(2));
  assert.equal(await db.get("k", at(3)), "1");
});

type BatchRequest = MessageInitShape<typeof BatchCommandsRequest_RequestSchema>;

test("a command waiting for a lock does not block the rest of its batch", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  const region = db.cluster.regionOf("k");
  const context = contextFor(region);
  const { transport } = db.cluster.connectOptions();
  const stream = openStream(transport, leaderAddress(db.cluster, region), method.batchCommands);
  const lockRequest = {
    context,
    mutations: [{ op: Op.PessimisticLock, key: bytes("k") }],
    startVersion: at(20),
    forUpdateTs: at(20),
    waitTimeout: 100n,
  };
  const requests = [
    { cmd: { case: "PessimisticLock", value: lockRequest } },
    { cmd: { case: "Get", value: { context, key: bytes("k"), version: at(5) } } },
    { cmd: { case: "CheckTxnStatus", value: { context, primaryKey: bytes("z"), lockTs: at(1) } } },
  ] as unknown as BatchRequest[];
  stream.send({ requests, requestIds: [1n, 2n, 3n] });
  await db.clock.advance(0);
  const receivedResponses = () =>
    stream.responses.flatMap(({ responses, requestIds }) =>
      responses.map(({ cmd }, i) => `${requestIds[i]}:${cmd.case}`)
    );
  assert.deepEqual(receivedResponses(), ["2:Get", "3:CheckTxnStatus"]);
  await db.clock.advance(100);
  assert.deepEqual(receivedResponses(), ["2:Get", "3:CheckTxnStatus", "1:PessimisticLock"]);
  stream.wire.end();
});

test("fault rules match transactional commands by their mutation keys", async () => {
  await using db = await MvccFixture.start();
  db.cluster.faults.add({ method: "KvPrewrite", key: "b", times: 1 }, fault.serverIsBusy());
  assert.equal((await db.prewrite({ a: "1" }, at(1))).regionError, undefined);
  assert.ok((await db.prewrite({ b: "1" }, at(1))).regionError?.serverIsBusy !== undefined);
  assert.equal(text((await db.locks())[0]?.key ?? bytes("")), "a");
});

test("BroadcastTxnStatus lets a new leader detect a late prewrite of a committed transaction", async () => {
  await using db = await MvccFixture.start();
  await db.put({ k: "1" }, at(10), at(20));
  const region = db.cluster.regionOf("k");
  await db.cluster.transferLeader("k");
  const fields = { forUpdateTs: at(10), pessimisticActions: [0] };
  await db.call(method.broadcastTxnStatus, "k", { txnStatus: [{ startTs: at(10), commitTs: at(20) }] });
  const latePrewrite = await db.prewrite({ k: "1" }, at(10), { ...fields, useAsyncCommit: true });
  assert.deepEqual([errorsOf(latePrewrite), latePrewrite.minCommitTs], ["ok", at(20)]);
  assert.deepEqual(await db.locks(), []);
  assert.notEqual(db.cluster.regionOf("k").leader?.storeId, region.leader?.storeId);
});
