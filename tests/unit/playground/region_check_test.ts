// SPDX-License-Identifier: Apache-2.0
// The request context checks that a store makes before it accesses data.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import type { Context, RawGetResponse } from "../../../gen/kvrpcpb_pb.ts";
import { PeerSchema, RegionEpochSchema } from "../../../gen/metapb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { create } from "@bufbuild/protobuf";
import { ManualClock, Playground, type Region } from "../../../src/playground/mod.ts";
import { bytes, contextFor, leaderAddress, unary } from "../../helpers/gen_client.ts";

type ContextOverrides = Omit<Partial<Context>, "$typeName">;

async function withCluster(body: (cluster: Playground) => Promise<void>): Promise<void> {
  await using cluster = await Playground.start({ stores: 3, dataMode: "raw", clock: new ManualClock() });
  await body(cluster);
}

/** Reads "k" from its region's leader, with overrides of the Context. */
async function read(
  cluster: Playground,
  overrides: ContextOverrides,
  target?: { address?: string; key?: string },
): Promise<RawGetResponse> {
  const region = cluster.regionOf("k");
  const { transport } = cluster.connectOptions();
  const address = target?.address ?? leaderAddress(cluster, region);
  const request = { context: contextFor(region, overrides), key: bytes(target?.key ?? "k") };
  return await unary(transport, address, Tikv.method.rawGet, request);
}

/** Reads "k" with the Context of `region`, which may be stale. */
function readWithRegion(cluster: Playground, region: Region): Promise<RawGetResponse> {
  const { transport } = cluster.connectOptions();
  const request = { context: contextFor(region), key: bytes("k") };
  return unary(transport, leaderAddress(cluster, region), Tikv.method.rawGet, request);
}

async function regionErrorOf(
  cluster: Playground,
  overrides: ContextOverrides,
  target?: { address?: string },
): Promise<RegionError> {
  const { regionError } = await read(cluster, overrides, target);
  assert.ok(regionError !== undefined, "a region error was expected");
  return regionError;
}

test("a request for another store returns StoreNotMatch with both IDs", () =>
  withCluster(async (cluster) => {
    const peer = cluster.regionOf("k").peers.find(({ storeId }) => storeId === 2n);
    const error = await regionErrorOf(cluster, {
      peer: create(PeerSchema, { id: peer?.id ?? 0n, storeId: 2n }),
    });
    assert.deepEqual([error.storeNotMatch?.requestStoreId, error.storeNotMatch?.actualStoreId], [2n, 1n]);
    assert.equal(error.message, "to store id 2, mine 1");
  }));

test("a region that is not on the store returns RegionNotFound", () =>
  withCluster(async (cluster) => {
    const error = await regionErrorOf(cluster, { regionId: 999n });
    assert.equal(error.regionNotFound?.regionId, 999n);
    const { id } = cluster.regionOf("k");
    await cluster.removePeer(id, 1n);
    await cluster.transferLeader(id, 2n);
    const request = {
      context: contextFor(cluster.regionOf("k"), { peer: create(PeerSchema, { storeId: 1n }) }),
    };
    const { transport } = cluster.connectOptions();
    const response = await unary(transport, "store-1.playground:20160", Tikv.method.rawGet, request);
    assert.equal(response.regionError?.regionNotFound?.regionId, id);
  }));

test("a wrong peer ID returns MismatchPeerId with both IDs", () =>
  withCluster(async (cluster) => {
    const peer = cluster.regionOf("k").leader;
    const error = await regionErrorOf(cluster, { peer: create(PeerSchema, { id: 77n, storeId: 1n }) });
    assert.deepEqual([error.mismatchPeerId?.requestPeerId, error.mismatchPeerId?.storePeerId], [
      77n,
      peer?.id,
    ]);
  }));

test("a follower returns NotLeader with a leader hint, or without one during an election", () =>
  withCluster(async (cluster) => {
    const before = cluster.regionOf("k");
    const context = { peer: create(PeerSchema, { id: before.leader?.id ?? 0n, storeId: 1n }) };
    await cluster.transferLeader("k", 3n);
    const target = { address: "store-1.playground:20160" };
    const hintedError = await regionErrorOf(cluster, context, target);
    assert.equal(hintedError.notLeader?.regionId, before.id);
    assert.equal(hintedError.notLeader?.leader?.storeId, 3n);
    const { transport } = cluster.connectOptions();
    await cluster.dropLeader("k");
    const request = { context: contextFor(before), key: bytes("k") };
    const { regionError } = await unary(transport, target.address, Tikv.method.rawGet, request);
    assert.equal(regionError?.notLeader?.regionId, before.id);
    assert.equal(regionError?.notLeader?.leader, undefined);
  }));

test("a follower serves a replica read", () =>
  withCluster(async (cluster) => {
    const follower = cluster.regionOf("k").peers.find(({ storeId }) => storeId === 2n);
    const peer = create(PeerSchema, { id: follower?.id ?? 0n, storeId: 2n });
    const target = { address: "store-2.playground:20160" };
    assert.equal((await read(cluster, { peer, replicaRead: true }, target)).regionError, undefined);
    assert.notEqual((await read(cluster, { peer }, target)).regionError?.notLeader, undefined);
  }));

test("a stale epoch returns EpochNotMatch with the current region and the regions split from it", () =>
  withCluster(async (cluster) => {
    const before = cluster.regionOf("k");
    await cluster.split("b");
    await cluster.split("d");
    const { regionError } = await readWithRegion(cluster, before);
    const currentRegions = regionError?.epochNotMatch?.currentRegions ?? [];
    assert.deepEqual(currentRegions.map(({ id }) => id), [
      before.id,
      cluster.regionOf("c").id,
      cluster.regionOf("a").id,
    ]);
    assert.deepEqual(currentRegions[0]?.startKey, bytes("d"));
    assert.equal(
      regionError?.message,
      `EpochNotMatch current epoch of region ${before.id} is conf_ver: 1 version: 3, but you sent conf_ver: 1 version: 1`,
    );
  }));

test("EpochNotMatch includes regions from transitive splits", () =>
  withCluster(async (cluster) => {
    const before = cluster.regionOf("k");
    await cluster.split("f");
    await cluster.split("c");
    const { regionError } = await readWithRegion(cluster, before);
    const currentRegions = regionError?.epochNotMatch?.currentRegions ?? [];
    assert.deepEqual(currentRegions.map(({ startKey }) => startKey), [bytes("f"), bytes("c"), bytes("")]);
  }));

test("EpochNotMatch omits splits that precede the request's epoch", () =>
  withCluster(async (cluster) => {
    await cluster.split("b");
    const before = cluster.regionOf("k");
    await cluster.split("d");
    const { regionError } = await readWithRegion(cluster, before);
    const currentRegions = regionError?.epochNotMatch?.currentRegions ?? [];
    assert.deepEqual(currentRegions.map(({ startKey }) => startKey), [bytes("d"), bytes("b")]);
  }));

test("a future epoch returns EpochNotMatch with only the region itself", () =>
  withCluster(async (cluster) => {
    await cluster.split("b");
    const error = await regionErrorOf(cluster, {
      regionEpoch: create(RegionEpochSchema, { confVer: 1n, version: 9n }),
    });
    assert.equal(error.epochNotMatch?.currentRegions.length, 1);
  }));

test("data requests do not check conf_ver", () =>
  withCluster(async (cluster) => {
    const { version } = cluster.regionOf("k");
    const response = await read(cluster, {
      regionEpoch: create(RegionEpochSchema, { confVer: 99n, version }),
    });
    assert.equal(response.regionError, undefined);
  }));

test("a missing epoch returns a region error with only a message", () =>
  withCluster(async (cluster) => {
    const error = await regionErrorOf(cluster, { regionEpoch: undefined });
    assert.equal(error.message, `"missing epoch!"`);
    assert.equal(error.epochNotMatch, undefined);
  }));

test("a request whose Raft term is two behind returns StaleCommand, and one term behind is accepted", () =>
  withCluster(async (cluster) => {
    const { term } = cluster.regionOf("k");
    await cluster.transferLeader("k", 2n);
    assert.equal((await read(cluster, { term })).regionError, undefined);
    await cluster.transferLeader("k", 3n);
    assert.notEqual((await regionErrorOf(cluster, { term })).staleCommand, undefined);
  }));

test("reading a key outside the region returns an error string with the region's bounds", () =>
  withCluster(async (cluster) => {
    await cluster.split("c");
    await cluster.split("p");
    const { regionError, error } = await read(cluster, {}, { key: "z" });
    assert.equal(regionError, undefined);
    const { id } = cluster.regionOf("k");
    assert.ok(
      error.startsWith('unknown error "[') && error.includes(`Key 7A is out of [region ${id}] [63, 70)`),
      error,
    );
  }));

test("checks run in TiKV's order: store, region, peer, leader, epoch", () =>
  withCluster(async (cluster) => {
    const invalidContext = {
      regionEpoch: create(RegionEpochSchema, { confVer: 1n, version: 9n }),
      peer: create(PeerSchema, { id: 77n, storeId: 2n }),
      regionId: 999n,
    };
    const { regionId: _region, ...knownRegion } = invalidContext;
    const validStoreContext = { ...invalidContext, peer: create(PeerSchema, { id: 77n, storeId: 1n }) };
    assert.notEqual((await regionErrorOf(cluster, invalidContext)).storeNotMatch, undefined);
    assert.notEqual((await regionErrorOf(cluster, validStoreContext)).regionNotFound, undefined);
    const validRegionContext = { ...knownRegion, peer: validStoreContext.peer };
    assert.notEqual((await regionErrorOf(cluster, validRegionContext)).mismatchPeerId, undefined);
    const leader = cluster.regionOf("k").leader?.id ?? 0n;
    const validPeerContext = { ...knownRegion, peer: create(PeerSchema, { id: leader, storeId: 1n }) };
    await cluster.dropLeader("k");
    const { transport } = cluster.connectOptions();
    const send = async () => {
      const context = { regionId: cluster.regionOf("k").id, ...validPeerContext };
      return (await unary(transport, "store-1.playground:20160", Tikv.method.rawGet, { context }))
        .regionError;
    };
    assert.notEqual((await send())?.notLeader, undefined);
    await cluster.transferLeader("k", 1n);
    assert.notEqual((await send())?.epochNotMatch, undefined);
  }));

test("a wrong cluster ID returns INVALID_ARGUMENT, and zero is accepted", () =>
  withCluster(async (cluster) => {
    await assert.rejects(read(cluster, { clusterId: 1n }), {
      code: 3,
      message: /the cluster id of the request does not match the TiKV cluster/,
    });
    assert.equal((await read(cluster, { clusterId: cluster.clusterId })).regionError, undefined);
    assert.equal((await read(cluster, { clusterId: 0n })).regionError, undefined);
  }));

test("a store with a full disk rejects writes and serves reads", () =>
  withCluster(async (cluster) => {
    cluster.fillDisk(1n);
    const region = cluster.regionOf("k");
    const { transport } = cluster.connectOptions();
    const request = { context: contextFor(region), key: bytes("k"), value: bytes("v") };
    const put = () => unary(transport, leaderAddress(cluster, region), Tikv.method.rawPut, request);
    assert.deepEqual((await put()).regionError?.diskFull?.storeId, [1n]);
    assert.equal((await read(cluster, {})).regionError, undefined);
    cluster.fillDisk(1n, false);
    assert.equal((await put()).regionError, undefined);
  }));
