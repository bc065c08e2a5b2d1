// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { MetaStorage, WatchRequestSchema, WatchResponseSchema } from "../../../gen/meta_storagepb_pb.ts";
import { EventType, PD } from "../../../gen/pdpb_pb.ts";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { bytes, text } from "../../helpers/gen_client.ts";
import { startPd } from "./pd_fixture.ts";

const ADDRESS = "pd-1.playground:2379";
const NULL_KEYSPACE = { keyspace: { case: "keyspaceId", value: 0xffff_ffff } };

test("[PD-077] meta storage supports put, range get and delete, and returns previous values", async () => {
  await using pd = await startPd();
  const { put, get, delete: remove } = MetaStorage.method;
  const first = await pd.call(put, { key: bytes("/a/1"), value: bytes("x"), prevKv: true });
  assert.equal(first.prevKv, undefined);
  const second = await pd.call(put, { key: bytes("/a/1"), value: bytes("y"), prevKv: true });
  assert.equal(text(second.prevKv?.value ?? bytes("")), "x");
  await pd.call(put, { key: bytes("/a/2"), value: bytes("z") });
  await pd.call(put, { key: bytes("/b"), value: bytes("z") });
  const getResponse = await pd.call(get, { key: bytes("/a/1") });
  // PD returns only the key and value of an entry.
  assert.deepEqual(getResponse.kvs.map((kv) => [text(kv.value), kv.version, kv.modRevision]), [[
    "y",
    0n,
    0n,
  ]]);
  const range = await pd.call(get, { key: bytes("/a/"), rangeEnd: bytes("/a0"), limit: 1n });
  assert.deepEqual([range.count, range.more, range.kvs.length], [2n, true, 1]);
  // Delete ignores rangeEnd and reports no count.
  const deleteResponse = await pd.call(remove, { key: bytes("/a/1"), rangeEnd: bytes("/a0"), prevKv: true });
  assert.deepEqual([deleteResponse.deleted, deleteResponse.prevKvs.map(({ value }) => text(value))], [0n, [
    "y",
  ]]);
  assert.equal((await pd.call(get, { key: bytes("/"), rangeEnd: bytes("\0") })).count, 2n);
});

test("[PD-077] a watch replays from its start revision, then streams changes until canceled", async () => {
  await using pd = await startPd();
  const { put, watch } = MetaStorage.method;
  const { header } = await pd.call(put, { key: bytes("/w/1"), value: bytes("a") });
  const watchEvents: string[] = [];
  const path = `/${watch.parent.typeName}/${watch.name}`;
  const { transport } = pd.cluster.connectOptions();
  const stream = transport.stream({ address: ADDRESS, kind: "pd" }, path, {
    onMessage: (message) => {
      for (const { type, kv } of fromBinary(WatchResponseSchema, message).events) {
        watchEvents.push(`${type === 0 ? "put" : "delete"} ${text(kv?.key ?? bytes(""))}`);
      }
    },
    onClose: () => {},
  }, { deadline: Deadline.never(pd.clock) });
  stream.send(toBinary(
    WatchRequestSchema,
    create(WatchRequestSchema, {
      header: { clusterId: pd.cluster.clusterId },
      key: bytes("/w/"),
      rangeEnd: bytes("/w0"),
      startRevision: header?.revision ?? 0n,
    }),
  ));
  stream.end();
  await pd.call(put, { key: bytes("/other"), value: bytes("a") });
  await pd.call(put, { key: bytes("/w/2"), value: bytes("a") });
  await pd.call(MetaStorage.method.delete, { key: bytes("/w/1") });
  await pd.clock.advance(0);
  assert.deepEqual(watchEvents, ["put /w/1", "put /w/2", "delete /w/1"]);
  stream.cancel(new Error("done"));
  await pd.clock.advance(0);
  await pd.call(put, { key: bytes("/w/3"), value: bytes("a") });
  await pd.clock.advance(0);
  assert.equal(watchEvents.length, 3);
});

test("[PD-078] global config loads by name or by path, and rejects paths outside its prefix", async () => {
  await using pd = await startPd();
  const { storeGlobalConfig, loadGlobalConfig } = PD.method;
  const changes = [{ name: "a", value: "1" }, { name: "b", payload: bytes("2") }];
  await pd.call(storeGlobalConfig, { changes, configPath: "/global/config" });
  const byName = await pd.call(loadGlobalConfig, { names: ["b", "x"] });
  assert.deepEqual(byName.items.map(({ name, value, error }) => [name, value, error !== undefined]), [
    ["b", "", false],
    ["x", "", true],
  ]);
  await pd.call(storeGlobalConfig, { changes: [{ name: "b", kind: EventType.DELETE }] });
  const byPath = await pd.call(loadGlobalConfig, { configPath: "/global/config/" });
  assert.deepEqual(byPath.items.map(({ name, payload }) => [name, text(payload)]), [[
    "/global/config/a",
    "1",
  ]]);
  await assert.rejects(pd.call(loadGlobalConfig, { configPath: "elsewhere" }), { code: 3 });
});

test("[PD-070] [PD-073] a GC barrier blocks the transaction safe point until it expires", async () => {
  await using pd = await startPd();
  const { setGCBarrier, deleteGCBarrier, getGCState, advanceTxnSafePoint, advanceGCSafePoint } = PD.method;
  const keyspaceScope = NULL_KEYSPACE;
  const advance = (target: bigint) => pd.call(advanceTxnSafePoint, { keyspaceScope, target });
  const set = (barrierId: string, barrierTs: bigint, ttlSeconds: bigint) =>
    pd.call(setGCBarrier, { keyspaceScope, barrierId, barrierTs, ttlSeconds });
  assert.equal((await set("backup", 50n, 60n)).newBarrierInfo?.ttlSeconds, 60n);
  assert.match((await set("gc_worker", 50n, 60n)).header?.error?.message ?? "", /reserved/);
  const blockedResponse = await advance(80n);
  assert.deepEqual([blockedResponse.oldTxnSafePoint, blockedResponse.newTxnSafePoint], [0n, 50n]);
  assert.match(blockedResponse.blockerDescription, /backup/);
  assert.match(
    (await set("late", 40n, 60n)).header?.error?.message ?? "",
    /already behind the txn safe point 50/,
  );
  assert.match((await advance(10n)).header?.error?.message ?? "", /smaller value/);
  const state = await pd.call(getGCState, { keyspaceScope });
  assert.deepEqual(state.gcState?.gcBarriers.map(({ barrierId }) => barrierId), ["backup"]);
  await pd.clock.advance(60_000);
  assert.equal((await advance(80n)).newTxnSafePoint, 80n);
  const rejectedResponse = await pd.call(advanceGCSafePoint, { keyspaceScope, target: 81n });
  assert.match(rejectedResponse.header?.error?.message ?? "", /exceeds the txn safe point/);
  assert.equal((await pd.call(advanceGCSafePoint, { keyspaceScope, target: 80n })).newGcSafePoint, 80n);
  assert.equal(
    (await pd.call(deleteGCBarrier, { keyspaceScope, barrierId: "backup" })).deletedBarrierInfo,
    undefined,
  );
});

test("[PD-071] a global GC barrier blocks the transaction safe point until it is deleted", async () => {
  await using pd = await startPd();
  const { setGlobalGCBarrier, deleteGlobalGCBarrier, advanceTxnSafePoint, getAllKeyspacesGCStates } =
    PD.method;
  await pd.call(setGlobalGCBarrier, { barrierId: "all", barrierTs: 5n, ttlSeconds: 9n });
  const advance = async () =>
    (await pd.call(advanceTxnSafePoint, { keyspaceScope: NULL_KEYSPACE, target: 9n })).newTxnSafePoint;
  assert.equal(await advance(), 5n);
  assert.equal((await pd.call(getAllKeyspacesGCStates)).globalGcBarriers.length, 1);
  assert.equal(
    (await pd.call(deleteGlobalGCBarrier, { barrierId: "all" })).deletedBarrierInfo?.barrierTs,
    5n,
  );
  assert.equal(await advance(), 9n);
});

test("[PD-074] UpdateServiceGCSafePoint returns the minimum service safe point, and the GC safe point never decreases", async () => {
  await using pd = await startPd();
  const { updateServiceGCSafePoint, updateGCSafePoint, getGCSafePoint } = PD.method;
  const updateServiceSafePoint = async (id: string, safePoint: bigint, ttl: bigint) =>
    (await pd.call(updateServiceGCSafePoint, { serviceId: bytes(id), safePoint, TTL: ttl })).minSafePoint;
  assert.equal(await updateServiceSafePoint("br", 30n, 100n), 0n);
  assert.equal(await updateServiceSafePoint("gc_worker", 40n, 0x7fff_ffff_ffff_ffffn), 30n);
  assert.equal((await pd.call(updateGCSafePoint, { safePoint: 20n })).newSafePoint, 20n);
  assert.equal((await pd.call(updateGCSafePoint, { safePoint: 10n })).newSafePoint, 20n);
  assert.equal((await pd.call(getGCSafePoint)).safePoint, 20n);
});
