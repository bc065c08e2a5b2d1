// SPDX-License-Identifier: Apache-2.0
// Follower reads and stale reads on the playground.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import type { Context, GetResponse } from "../../../gen/kvrpcpb_pb.ts";
import { PeerSchema } from "../../../gen/metapb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { type Peer, Playground } from "../../../src/playground/mod.ts";
import { bytes, contextFor, openStream, text, unary } from "../../helpers/gen_client.ts";
import { at, errorName, MvccFixture } from "./mvcc/fixture.ts";

const { method } = Tikv;
const MAX_TS = 0xffff_ffff_ffff_ffffn;

type Fields = Omit<Partial<Context>, "$typeName">;

/** A three-replica region with one value, readable at any peer. */
class RaftGroup {
  readonly txn: MvccFixture;

  private constructor(txn: MvccFixture) {
    this.txn = txn;
  }

  static async start(): Promise<RaftGroup> {
    const txn = await MvccFixture.start();
    await txn.put({ k: "1" }, at(10), at(11));
    return new RaftGroup(txn);
  }

  get followers(): readonly Peer[] {
    const region = this.txn.cluster.regionOf("k");
    return region.peers.filter(({ id }) => id !== region.leader?.id);
  }

  get leader(): Peer {
    const { leader } = this.txn.cluster.regionOf("k");
    assert.ok(leader !== undefined);
    return leader;
  }

  /** The timestamp of the manual clock's current time. */
  now(): bigint {
    return at(this.txn.clock.wallNow());
  }

  addressOf({ storeId }: Peer): string {
    return this.txn.cluster.stores().find(({ id }) => id === storeId)?.address ?? "";
  }

  async get(peer: Peer, version: bigint, fields: Fields = {}): Promise<GetResponse> {
    const region = this.txn.cluster.regionOf("k");
    const context = contextFor({ ...region, leader: peer }, fields);
    const { transport } = this.txn.cluster.connectOptions();
    return await unary(transport, this.addressOf(peer), method.kvGet, { context, key: bytes("k"), version });
  }

  async storeSafeTs(peer: Peer, keyRange?: { startKey: Uint8Array; endKey: Uint8Array }): Promise<bigint> {
    const { transport } = this.txn.cluster.connectOptions();
    const request = keyRange === undefined ? {} : { keyRange };
    return (await unary(transport, this.addressOf(peer), method.getStoreSafeTS, request)).safeTs;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.txn[Symbol.asyncDispose]();
  }
}

async function isSettled(promise: Promise<unknown>): Promise<boolean> {
  const pending = Symbol();
  return await Promise.race([promise, Promise.resolve(pending)]) !== pending;
}

function first<T>(list: readonly T[]): T {
  const [element] = list;
  assert.ok(element !== undefined);
  return element;
}

test("a TiFlash store has only learners and rejects TiKV requests", async () => {
  await using cluster = await Playground.start({ stores: 3 });
  const id = await cluster.addStore({ labels: { engine: "tiflash" } });
  await cluster.split("m");
  const region = cluster.regionOf("z");
  const peer = region.peers.find(({ storeId }) => storeId === id);
  assert.equal(peer?.role, "learner");
  await assert.rejects(cluster.transferLeader("z", id), RangeError);
  for (const store of [1n, 2n, 3n]) await cluster.stopStore(store);
  assert.equal(cluster.regionOf("z").leader, undefined);

  const { transport } = cluster.connectOptions();
  const address = cluster.stores().find((store) => store.id === id)?.address ?? "";
  const rejected = { code: 12, origin: "peer" };
  const tiflashPeer = create(PeerSchema, { id: peer?.id ?? 0n, storeId: id });
  const context = contextFor(region, { replicaRead: true, peer: tiflashPeer });
  const read = unary(transport, address, Tikv.method.kvGet, { context, key: bytes("z"), version: 1n });
  await assert.rejects(read, rejected);
  const range = { startKey: bytes("a"), endKey: bytes("b") };
  await assert.rejects(unary(transport, address, Tikv.method.unsafeDestroyRange, range), rejected);
  const batch = openStream(transport, address, Tikv.method.batchCommands);
  batch.send({ requests: [], requestIds: [] });
  assert.equal((await batch.closed).code, 12);
  assert.equal((await unary(transport, address, Tikv.method.isAlive, {})).available, true);
  assert.equal(cluster.calls.get("KvGet", `store-${id}`), 1);
});

test("[TXN-150] a follower serves only replica reads", async () => {
  await using group = await RaftGroup.start();
  const follower = first(group.followers);
  const plainResponse = await group.get(follower, at(20));
  assert.equal(plainResponse.regionError?.notLeader?.leader?.id, group.leader.id);
  for (const version of [at(20), group.now() + 5n, MAX_TS]) {
    assert.equal(text((await group.get(follower, version, { replicaRead: true })).value), "1");
  }
});

test("[TXN-150] a lagging follower responds once it reaches the read index", async () => {
  await using group = await RaftGroup.start();
  const { clock, cluster } = group.txn;
  const follower = first(group.followers);
  cluster.lagStore(follower.storeId, 700);
  await clock.advance(1);
  const readPromise = group.get(follower, MAX_TS, { replicaRead: true, maxExecutionDurationMs: 5_000n });
  await clock.advance(690);
  assert.equal(await isSettled(readPromise), false);
  await clock.advance(110);
  assert.equal(text((await readPromise).value), "1");
});

test("[TXN-150] a read on a stalled follower fails after maxExecutionDurationMs, or keeps waiting if that is unset", async () => {
  await using group = await RaftGroup.start();
  const { clock, cluster } = group.txn;
  const follower = first(group.followers);
  cluster.lagStore(follower.storeId, Infinity);
  await clock.advance(1);
  const readPromise = group.get(follower, MAX_TS, { replicaRead: true, maxExecutionDurationMs: 1_000n });
  await clock.advance(999);
  assert.equal(await isSettled(readPromise), false);
  await clock.advance(1);
  assert.equal((await readPromise).regionError?.serverIsBusy?.reason, "deadline is exceeded");
  const maxTsResponse = group.get(follower, MAX_TS, { replicaRead: true });
  await clock.advance(1_000);
  cluster.lagStore(follower.storeId, 0);
  await clock.advance(100);
  assert.equal(text((await maxTsResponse).value), "1");
});

test("[TXN-150] a stalled follower serves a read below its safe-ts immediately", async () => {
  await using group = await RaftGroup.start();
  const { clock, cluster } = group.txn;
  const follower = first(group.followers);
  const before = group.now();
  await clock.advance(1_000);
  cluster.lagStore(follower.storeId, Infinity);
  await clock.advance(1_000);
  assert.equal(text((await group.get(follower, before, { replicaRead: true })).value), "1");
});

test("[TXN-150] without a leader, a replica read fails and a stale read succeeds", async () => {
  await using group = await RaftGroup.start();
  const { cluster } = group.txn;
  const follower = first(group.followers);
  await cluster.dropLeader("k");
  const safeTs = await group.storeSafeTs(follower);
  assert.ok(safeTs > at(11));
  const rejected = await group.get(follower, MAX_TS, { replicaRead: true });
  assert.deepEqual([rejected.regionError?.notLeader?.regionId, rejected.regionError?.notLeader?.leader], [
    cluster.regionOf("k").id,
    undefined,
  ]);
  assert.equal(text((await group.get(follower, safeTs, { staleRead: true })).value), "1");
  const tooNewResponse = await group.get(follower, safeTs + 1n, { staleRead: true });
  assert.equal(
    tooNewResponse.regionError?.dataIsNotReady?.safeTs,
    safeTs,
    "the safe-ts does not advance without a leader",
  );
});

test("[TXN-150] a replica read waits while the leader is down and completes after an election", async () => {
  await using group = await RaftGroup.start();
  const { clock, cluster } = group.txn;
  const [follower, other] = group.followers;
  assert.ok(follower !== undefined && other !== undefined);
  await cluster.stopStore(group.leader.storeId, { electsLeaders: false });
  const readPromise = group.get(follower, MAX_TS, { replicaRead: true, maxExecutionDurationMs: 5_000n });
  await clock.advance(500);
  assert.equal(await isSettled(readPromise), false);
  await cluster.transferLeader("k", other.storeId);
  await clock.advance(100);
  assert.equal(text((await readPromise).value), "1");
});

test("[TXN-150] a follower with a full disk rejects replica reads", async () => {
  await using group = await RaftGroup.start();
  const follower = first(group.followers);
  group.txn.cluster.fillDisk(follower.storeId);
  const rejected = await group.get(follower, MAX_TS, { replicaRead: true });
  assert.deepEqual(rejected.regionError?.diskFull?.storeId, [follower.storeId]);
  assert.equal(text((await group.get(group.leader, MAX_TS)).value), "1");
});

test("[TXN-151] a stale read above the safe-ts returns DataIsNotReady on a follower, never on the leader", async () => {
  await using group = await RaftGroup.start();
  const follower = first(group.followers);
  await group.txn.prewrite({ z: "1" }, at(15));
  const rejected = await group.get(follower, at(20), { staleRead: true });
  assert.deepEqual(
    [rejected.regionError?.dataIsNotReady?.safeTs, rejected.regionError?.dataIsNotReady?.peerId],
    [at(15) - 1n, follower.id],
  );
  assert.equal(text((await group.get(follower, at(14), { staleRead: true })).value), "1");
  assert.ok(
    (await group.get(follower, MAX_TS, { staleRead: true })).regionError?.dataIsNotReady !== undefined,
  );
  for (const version of [at(20), MAX_TS]) {
    assert.equal(text((await group.get(group.leader, version, { staleRead: true })).value), "1");
  }
});

test("[TXN-151] a stale read can encounter a lock whose startTs is below the safe-ts", async () => {
  await using group = await RaftGroup.start();
  const follower = first(group.followers);
  const safeTs = await group.storeSafeTs(follower);
  await group.txn.prewrite({ k: "2" }, at(30));
  const { error } = await group.get(follower, safeTs, { staleRead: true });
  assert.equal(errorName(error), "locked");
});

test("[TXN-151] a later async commit gets a minCommitTs above the followers' safe-ts", async () => {
  await using group = await RaftGroup.start();
  const safeTs = await group.storeSafeTs(first(group.followers));
  const { minCommitTs } = await group.txn.prewrite({ k: "2" }, at(30), { useAsyncCommit: true });
  assert.ok(minCommitTs > safeTs);
});

test("a store's safe-ts ignores a region that has none yet", async () => {
  await using group = await RaftGroup.start();
  const { cluster } = group.txn;
  const follower = first(group.followers);
  await cluster.stopStore(group.leader.storeId, { electsLeaders: false });
  for (const key of ["f", "m"]) await cluster.split(key);
  // The second region stays without a running leader.
  await cluster.transferLeader("a", follower.storeId);
  const range = { startKey: bytes(""), endKey: cluster.regionOf("g").end };
  assert.ok(await group.storeSafeTs(follower, range) > 0n);
});

test("[TXN-151] a follower's safe-ts trails by its replication lag", async () => {
  await using group = await RaftGroup.start();
  const { clock, cluster } = group.txn;
  const follower = first(group.followers);
  const lagStartTs = group.now();
  cluster.lagStore(follower.storeId, 2_000);
  await clock.advance(5_000);
  const staleRead = (peer: Peer, ms: number) =>
    group.get(peer, at(clock.wallNow() - ms), { staleRead: true });
  assert.equal(text((await staleRead(follower, 2_001)).value), "1");
  assert.ok((await staleRead(follower, 1_999)).regionError?.dataIsNotReady !== undefined);
  assert.equal(
    text((await staleRead(group.followers[1] ?? follower, 1)).value),
    "1",
    "other followers do not lag",
  );
  cluster.lagStore(follower.storeId, Infinity);
  await clock.advance(5_000);
  assert.ok((await staleRead(follower, 4_999)).regionError?.dataIsNotReady !== undefined);
  assert.ok(await group.storeSafeTs(follower) >= lagStartTs);
  assert.ok(await group.storeSafeTs(follower) < await group.storeSafeTs(group.followers[1] ?? follower));
  // Replication lag does not apply once the follower becomes the leader.
  await cluster.transferLeader("k", follower.storeId);
  assert.equal(text((await staleRead(follower, 0)).value), "1");
});

test("[TXN-011] [KV-007] GetStoreSafeTS returns the minimum over the store's regions in the range", async () => {
  await using group = await RaftGroup.start();
  const { cluster } = group.txn;
  await cluster.split("m");
  await group.txn.prewrite({ z: "1" }, at(15));
  const { leader } = group;
  assert.equal(await group.storeSafeTs(leader), at(15) - 1n);
  const left = { startKey: bytes(""), endKey: cluster.encodeKey("m") };
  assert.ok(await group.storeSafeTs(leader, left) > at(15));
  const right = { startKey: cluster.encodeKey("m"), endKey: bytes("") };
  assert.equal(await group.storeSafeTs(leader, right), at(15) - 1n);
  const emptyStoreId = await cluster.addStore({ isEmpty: true });
  assert.equal(await group.storeSafeTs({ id: 0n, storeId: emptyStoreId, role: "voter" }), 0n);
});

test("[TXN-152] [REG-039] a busy store rejects only reads whose busyThresholdMs is below its estimated wait", async () => {
  await using group = await RaftGroup.start();
  const { leader } = group;
  group.txn.cluster.setBusy(leader.storeId, 300);
  const rejected = await group.get(leader, at(20), { busyThresholdMs: 299 });
  assert.deepEqual(
    [rejected.regionError?.serverIsBusy?.estimatedWaitMs, rejected.regionError?.serverIsBusy?.reason],
    [300, "estimated wait time exceeds threshold"],
  );
  for (const busyThresholdMs of [0, 300, 301]) {
    assert.equal(text((await group.get(leader, at(20), { busyThresholdMs })).value), "1");
  }
  const context = { busyThresholdMs: 1 };
  assert.equal((await group.txn.prewrite({ k: "2" }, at(30), {}, context)).regionError, undefined);
  group.txn.cluster.setBusy(leader.storeId, 0);
  assert.equal((await group.get(leader, at(20), context)).regionError, undefined);
});

test("[REG-042] GetStore returns the labels set by labelStore()", async () => {
  await using group = await RaftGroup.start();
  const { cluster } = group.txn;
  cluster.labelStore(2n, { zone: "b" });
  const { transport, pd } = cluster.connectOptions();
  const { PD } = await import("../../../gen/pdpb_pb.ts");
  const response = await unary(transport, pd[0] ?? "", PD.method.getStore, {
    header: { clusterId: cluster.clusterId },
    storeId: 2n,
  });
  assert.deepEqual(response.store?.labels.map(({ key, value }) => [key, value]), [["zone", "b"]]);
});
