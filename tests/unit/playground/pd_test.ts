// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Keyspace as KeyspaceService, KeyspaceState } from "../../../gen/keyspacepb_pb.ts";
import { StoreState } from "../../../gen/metapb_pb.ts";
import { ErrorType, PD } from "../../../gen/pdpb_pb.ts";
import { fault, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { bytes, openStream, text } from "../../helpers/gen_client.ts";
import { type PdFixture, startPd } from "./pd_fixture.ts";

const { method } = PD;

function start(options: PlaygroundOptions = {}): Promise<PdFixture> {
  return startPd({ stores: 3, pdMembers: 3, dataMode: "raw", ...options });
}

test("[PD-006] GetMembers needs no cluster ID, and every member returns the same member list and leader", async () => {
  await using pd = await start();
  await pd.cluster.transferPdLeader("pd-2");
  for (const member of ["pd-1", "pd-2", "pd-3"]) {
    const response = await pd.call(method.getMembers, { header: undefined }, { member });
    assert.deepEqual(response.members.map(({ clientUrls }) => clientUrls[0]), [
      "http://pd-1.playground:2379",
      "http://pd-2.playground:2379",
      "http://pd-3.playground:2379",
    ]);
    assert.equal(response.leader?.name, "pd-2");
    assert.equal(response.header?.clusterId, pd.cluster.clusterId);
  }
});

test("[PD-007] a wrong or missing cluster ID is rejected with PD's error", async () => {
  await using pd = await start();
  for (const header of [{ clusterId: 5n }, undefined]) {
    await assert.rejects(pd.call(method.getRegion, { header }), {
      code: 9,
      message: new RegExp(
        `mismatch cluster id, need ${pd.cluster.clusterId} but got ${header?.clusterId ?? 0n}`,
      ),
    });
  }
});

test("[PD-012] a follower rejects requests unless follower handling or forwarding is requested", async () => {
  await using pd = await start();
  const at = { member: "pd-2" };
  await assert.rejects(pd.call(method.getRegion, {}, at), {
    code: 14,
    message: /not leader and follower/,
  });
  await assert.rejects(pd.call(method.getStore, { storeId: 1n }, at), {
    code: 14,
    message: /not leader$/,
  });
  const followerResponse = await pd.call(method.getRegion, {}, {
    ...at,
    metadata: { "pd-allow-follower-handle": "" },
  });
  assert.equal(followerResponse.region?.id, pd.cluster.regionOf("").id);
  const metadata = { "pd-forwarded-host": "http://pd-1.playground:2379" };
  assert.equal((await pd.call(method.getStore, { storeId: 1n }, { ...at, metadata })).store?.id, 1n);
});

test("stopping the PD leader triggers an election, and there is no leader once all members are stopped", async () => {
  await using pd = await start();
  await pd.cluster.stopPd("pd-1");
  assert.equal(pd.cluster.pdLeader, "pd-2");
  await assert.rejects(pd.call(method.getMembers, {}, { member: "pd-1" }), { origin: "transport" });
  await pd.cluster.stopPd("pd-2");
  await pd.cluster.stopPd("pd-3");
  assert.equal(pd.cluster.pdLeader, undefined);
  await pd.cluster.startPd("pd-2");
  assert.equal((await pd.call(method.getMembers)).leader?.name, "pd-2");
});

test("[PD-050] GetRegion, GetPrevRegion and GetRegionByID find regions", async () => {
  await using pd = await start({ splitKeys: ["b", "d"] });
  const at = await pd.call(method.getRegion, { regionKey: bytes("c") });
  assert.deepEqual([text(at.region?.startKey ?? bytes("")), text(at.region?.endKey ?? bytes(""))], [
    "b",
    "d",
  ]);
  assert.equal(at.leader?.storeId, pd.cluster.regionOf("c").leader?.storeId);
  const before = await pd.call(method.getPrevRegion, { regionKey: bytes("c") });
  assert.equal(before.region?.id, pd.cluster.regionOf("a").id);
  assert.equal((await pd.call(method.getPrevRegion, { regionKey: bytes("a") })).region, undefined);
  const byId = await pd.call(method.getRegionByID, { regionId: at.region?.id ?? 0n });
  assert.deepEqual(byId.region, at.region);
  const missingRegionResponse = await pd.call(method.getRegionByID, { regionId: 999n });
  assert.deepEqual([missingRegionResponse.region, missingRegionResponse.header?.error], [
    undefined,
    undefined,
  ]);
});

test("[PD-052] [PD-053] ScanRegions and BatchScanRegions honor ranges and limits, and return each region once", async () => {
  await using pd = await start({ splitKeys: ["b", "d", "f"] });
  const startKeys = (list: readonly { region?: { startKey: Uint8Array } | undefined }[]) =>
    list.map(({ region }) => text(region?.startKey ?? bytes("?")));
  const scan = await pd.call(method.scanRegions, { startKey: bytes("c"), endKey: bytes("f"), limit: 9 });
  assert.deepEqual(startKeys(scan.regions), ["b", "d"]);
  assert.equal(scan.leaders.length, 2);
  const batch = async (ranges: readonly (readonly [string, string])[], limit = 0) => {
    const list = ranges.map(([startKey, endKey]) => ({ startKey: bytes(startKey), endKey: bytes(endKey) }));
    return startKeys((await pd.call(method.batchScanRegions, { ranges: list, limit })).regions);
  };
  assert.deepEqual(await batch([["a", "b"], ["e", "f"]]), ["", "d"]);
  assert.deepEqual(await batch([["b", "c"], ["c", "cc"], ["cd", ""]]), ["b", "d", "f"]);
  assert.deepEqual(await batch([["", ""]], 2), ["", "b"]);
});

test("[PD-051] QueryRegion maps keys to region IDs by position and omits unknown IDs", async () => {
  await using pd = await start({ splitKeys: ["b"] });
  const { transport } = pd.cluster.connectOptions();
  const stream = openStream(transport, "pd-1.playground:2379", method.queryRegion);
  const [left, right] = pd.cluster.regions().map(({ id }) => id);
  const header = { clusterId: pd.cluster.clusterId };
  stream.send({ header, keys: ["c", "a"].map(bytes), prevKeys: ["c", "a"].map(bytes), ids: [999n, 0n] });
  const [response] = await stream.until(1);
  assert.deepEqual(response?.keyIdMap, [right, left]);
  assert.deepEqual(response?.prevKeyIdMap, [left, 0n]);
  assert.deepEqual(Object.keys(response?.regionsById ?? {}).map(BigInt).sort(), [left, right].sort());
  stream.send({ header: { clusterId: 1n } });
  assert.equal((await stream.closed).code, 9);
});

test("PD keeps reporting the last leader of a leaderless region", async () => {
  await using pd = await start();
  await pd.cluster.transferLeader("k", 3n);
  await pd.cluster.dropLeader("k");
  const { leader } = await pd.call(method.getRegion, { regionKey: bytes("k") });
  assert.equal(leader?.storeId, 3n);
});

test("freezePdRegions() makes PD return stale regions", async () => {
  await using pd = await start();
  pd.cluster.freezePdRegions(true);
  await pd.cluster.split("m");
  const getRegionStartKey = async () =>
    (await pd.call(method.getRegion, { regionKey: bytes("x") })).region?.startKey;
  assert.deepEqual(await getRegionStartKey(), bytes(""));
  pd.cluster.freezePdRegions(false);
  assert.deepEqual(await getRegionStartKey(), bytes("m"));
});

test("[PD-057] SplitRegions returns the new regions, and skips existing boundaries", async () => {
  await using pd = await start();
  const first = await pd.call(method.splitRegions, { splitKeys: ["b", "d"].map(bytes) });
  assert.equal(first.finishedPercentage, 100n);
  assert.deepEqual(first.regionsId, ["b", "d"].map((key) => pd.cluster.regionOf(key).id));
  const second = await pd.call(method.splitAndScatterRegions, { splitKeys: ["b", "x"].map(bytes) });
  assert.deepEqual(second.regionsId, ["x"].map((key) => pd.cluster.regionOf(key).id));
  assert.deepEqual([second.splitFinishedPercentage, second.scatterFinishedPercentage], [50n, 100n]);
});

test("[PD-056] [PD-058] ScatterRegion moves leaders, records an operator and lists failed regions", async () => {
  await using pd = await start({ splitKeys: ["b", "d"] });
  const ids = pd.cluster.regions().map(({ id }) => id);
  const [id = 0n] = ids;
  const before = await pd.call(method.getOperator, { regionId: id });
  assert.equal(before.header?.error?.type, ErrorType.REGION_NOT_FOUND);
  const response = await pd.call(method.scatterRegion, { regionsId: [...ids, 999n] });
  assert.deepEqual([response.finishedPercentage, response.failedRegionsId], [75n, [999n]]);
  assert.equal(text((await pd.call(method.getOperator, { regionId: id })).desc), "scatter-region");
  const leaders = pd.cluster.regions().map(({ leader }) => leader?.storeId);
  assert.equal(new Set(leaders).size, 3);
});

test("[PD-055] GetAllStores can exclude tombstone stores, and GetStore returns the address and state or fails for an unknown ID", async () => {
  await using pd = await start();
  await pd.cluster.removeStore(2n);
  const removedStoreResponse = await pd.call(method.getStore, { storeId: 2n });
  assert.equal(removedStoreResponse.store?.state, StoreState.Tombstone);
  const listStoreIds = async (excludeTombstoneStores: boolean) =>
    (await pd.call(method.getAllStores, { excludeTombstoneStores })).stores.map(({ id }) => id);
  assert.deepEqual(await listStoreIds(true), [1n, 3n]);
  assert.deepEqual(await listStoreIds(false), [1n, 2n, 3n]);
  const unknownStoreResponse = await pd.call(method.getStore, { storeId: 77n });
  assert.equal(unknownStoreResponse.header?.error?.message, "invalid store ID 77, not found");
  const { store } = await pd.call(method.getStore, { storeId: 1n });
  assert.equal(store?.address, "store-1.playground:20160");
});

test("[PD-032] Tso returns the last timestamp of a batch and advances physical time on logical overflow", async () => {
  await using pd = await start();
  const { transport } = pd.cluster.connectOptions();
  const stream = openStream(transport, "pd-1.playground:2379", method.tso);
  const allocate = async (count: number) => {
    const responseCount = stream.responses.length;
    stream.send({ header: { clusterId: pd.cluster.clusterId }, count });
    const response = (await stream.until(responseCount + 1))[responseCount];
    assert.equal(response?.count, count);
    return [response?.timestamp?.physical ?? 0n, response?.timestamp?.logical ?? 0n] as const;
  };
  const now = BigInt(pd.clock.wallNow());
  assert.deepEqual(await allocate(3), [now, 3n]);
  assert.deepEqual(await allocate(1), [now, 4n]);
  assert.deepEqual(await allocate(200_000), [now, 200_004n]);
  assert.deepEqual(await allocate(100_000), [now + 1n, 100_000n]);
  await pd.clock.advance(5);
  assert.deepEqual(await allocate(1), [now + 5n, 1n]);
  pd.cluster.jumpTso(1_000);
  assert.deepEqual(await allocate(1), [now + 1_005n, 1n]);
  pd.cluster.jumpTso(-2_000);
  assert.equal((await allocate(1))[0] < now, true);
});

test("[PD-034] [TST-008] a stalled TSO delays its responses and keeps their order", async () => {
  await using pd = await start();
  const { transport } = pd.cluster.connectOptions();
  const stream = openStream(transport, "pd-1.playground:2379", method.tso);
  pd.cluster.stallTso(100);
  const header = { clusterId: pd.cluster.clusterId };
  stream.send({ header, count: 1 });
  stream.send({ header, count: 2 });
  await pd.clock.advance(99);
  assert.equal(stream.responses.length, 0);
  await pd.clock.advance(1);
  stream.send({ header, count: 3 });
  assert.deepEqual((await stream.until(3)).map(({ count }) => count), [1, 2, 3]);
});

test('[PD-035] a former leader closes its TSO stream with a "not leader" error', async () => {
  await using pd = await start();
  const { transport } = pd.cluster.connectOptions();
  const header = { clusterId: pd.cluster.clusterId };
  const stream = openStream(transport, "pd-1.playground:2379", method.tso);
  stream.send({ header, count: 1 });
  await stream.until(1);
  await pd.cluster.transferPdLeader();
  stream.send({ header, count: 1 });
  const status = await stream.closed;
  assert.equal(status.code, 2);
  assert.match(status.message, /is not leader/);
  const forwardMetadata = { "pd-forwarded-host": "http://pd-2.playground:2379" };
  const forwardedStream = openStream(transport, "pd-1.playground:2379", method.tso, forwardMetadata);
  forwardedStream.send({ header, count: 1 });
  assert.equal((await forwardedStream.until(1)).length, 1);
});

test('[PD-035] forwarding to a former PD leader fails with a "not leader" error', async () => {
  await using pd = await start();
  const { transport } = pd.cluster.connectOptions();
  const header = { clusterId: pd.cluster.clusterId };
  const metadata = { "pd-forwarded-host": "http://pd-1.playground:2379" };
  const at = { member: "pd-3", metadata };
  const stream = openStream(transport, "pd-3.playground:2379", method.tso, metadata);
  stream.send({ header, count: 1 });
  await stream.until(1);
  await pd.cluster.transferPdLeader("pd-2");
  // The forwarding target was the leader when the stream was opened.
  stream.send({ header, count: 1 });
  const closeStatus = await stream.closed;
  assert.equal(closeStatus.code, 2);
  assert.match(closeStatus.message, /is not leader/);

  const message =
    /^.*forwarded host "http:\/\/pd-1\.playground:2379" is not a client URL .*is not leader of cluster/;
  await assert.rejects(pd.call(method.getStore, { storeId: 1n }, at), { code: 3, message });
  const next = openStream(transport, "pd-3.playground:2379", method.tso, metadata);
  next.send({ header, count: 1 });
  const status = await next.closed;
  assert.equal(status.code, 3);
  assert.match(status.message, message);
  // GetMembers is served locally, without forwarding.
  assert.equal((await pd.call(method.getMembers, {}, at)).leader?.name, "pd-2");
});

test("[PD-035] a TSO service without a primary closes the stream with NOT_FOUND", async () => {
  await using pd = await start();
  const { transport } = pd.cluster.connectOptions();
  pd.cluster.faults.add({ method: "Tso", times: 1 }, fault.noTsoPrimary());
  const stream = openStream(transport, "pd-1.playground:2379", method.tso);
  stream.send({ header: { clusterId: pd.cluster.clusterId }, count: 1 });
  const status = await stream.closed;
  assert.deepEqual([status.code, status.message], [5, "not found tso address"]);
});

test("transferPdLeader() with electionMs leaves PD leaderless until the election completes", async () => {
  await using pd = await start();
  const leaderTransfer = pd.cluster.transferPdLeader("pd-3", { electionMs: 200 });
  assert.equal((await pd.call(method.getMembers, {}, { member: "pd-1" })).leader, undefined);
  await pd.clock.advance(200);
  await leaderTransfer;
  assert.equal(pd.cluster.pdLeader, "pd-3");
});

test("[PD-079] [TXN-009] [ORA-010] the external timestamp is monotonic and cannot exceed the current TSO", async () => {
  await using pd = await start();
  const set = async (timestamp: bigint) =>
    (await pd.call(method.setExternalTimestamp, { timestamp })).header?.error;
  assert.equal(await set(100n), undefined);
  assert.equal((await set(99n))?.type, ErrorType.INVALID_VALUE);
  assert.equal((await set(1n << 62n))?.type, ErrorType.INVALID_VALUE);
  assert.equal((await pd.call(method.getExternalTimestamp)).timestamp, 100n);
});

test("[KS-013] [PD-075] LoadKeyspace and LoadKeyspaceByID return ENTRY_NOT_FOUND for unknown keyspaces, and UpdateKeyspaceState validates transitions as PD does", async () => {
  await using pd = await start({ apiVersion: "v2", keyspaces: ["orders"] });
  const keyspaces = KeyspaceService.method;
  const load = async (name: string) => await pd.call(keyspaces.loadKeyspace, { name });
  assert.deepEqual((await load("DEFAULT")).keyspace?.keyspace, { case: "id", value: 0 });
  assert.deepEqual((await load("orders")).keyspace?.keyspace, { case: "id", value: 1 });
  assert.equal((await load("nope")).header?.error?.type, ErrorType.ENTRY_NOT_FOUND);
  const loadById = (value: number) =>
    pd.call(keyspaces.loadKeyspaceByID, { keyspace: { case: "id", value } });
  assert.equal((await loadById(0)).keyspace?.name, "DEFAULT");
  assert.equal((await loadById(1)).keyspace?.name, "orders");
  assert.equal((await loadById(2)).header?.error?.type, ErrorType.ENTRY_NOT_FOUND);
  const set = async (id: number, state: KeyspaceState) => {
    const request = { keyspace: { case: "id", value: id }, state };
    return (await pd.call(keyspaces.updateKeyspaceState, request)).header?.error?.message;
  };
  assert.equal(await set(1, KeyspaceState.ARCHIVED), "keyspace 1 cannot go to state 2");
  assert.equal(await set(1, KeyspaceState.DISABLED), undefined);
  assert.equal(await set(1, KeyspaceState.ARCHIVED), undefined);
  assert.match(await set(0, KeyspaceState.DISABLED) ?? "", /protected/);
  const list = await pd.call(keyspaces.getAllKeyspaces, { startKeyspace: { case: "startId", value: 1 } });
  assert.deepEqual(list.keyspaces.map(({ name }) => name), ["orders"]);
});

test("[KS-005] a keyspace has dedicated regions with encoded boundaries", async () => {
  await using pd = await start({ apiVersion: "v2", keyspaces: ["orders"], dataMode: "txn" });
  const { region } = await pd.call(method.getRegion, {
    regionKey: pd.cluster.encodeKey("k", { keyspace: "orders" }),
  });
  const encoded = (first: number, id: number) => Uint8Array.from([first, 0, 0, id, 0, 0, 0, 0, 0xfb]);
  assert.deepEqual([region?.startKey, region?.endKey], [encoded(0x78, 1), encoded(0x78, 2)]);
});

test("AllocID returns unique IDs from the same ID allocator as region IDs", async () => {
  await using pd = await start();
  const first = await pd.call(method.allocID, { count: 3 });
  const second = await pd.call(method.allocID, { count: 1 });
  assert.equal(second.id, first.id + 1n);
  assert.equal(pd.cluster.regions().some(({ id }) => id >= first.id - 2n), false);
});

test("an unknown method returns UNIMPLEMENTED with the method name in the message", async () => {
  await using pd = await start();
  await assert.rejects(pd.call(method.putStore), {
    code: 12,
    message: /unknown method PutStore for service pdpb.PD/,
  });
});
