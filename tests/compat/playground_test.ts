// SPDX-License-Identifier: Apache-2.0
// The playground, faults and test utilities as used with the first release; see README.md.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, TikvError } from "./entries/client.ts";
import type {
  ApiVersion,
  CallCounts,
  ClusterLimits,
  ClusterMode,
  FaultEffect,
  FaultMatch,
  FaultPlan,
  FaultRule,
  Faults,
  FaultTarget,
  KeyInput,
  KeyOptions,
  Keyspace,
  LinkState,
  MemberState,
  MemoryLink,
  MemoryNetworkOptions,
  Peer,
  PeerRole,
  PlaygroundConnectOptions,
  PlaygroundOptions,
  PlaygroundPorts,
  PlaygroundTls,
  Region,
  RegionErrorInit,
  StoreState,
} from "./entries/playground.ts";
import { fault, ManualClock, MemoryNetwork, Playground, SeededRandom } from "./entries/playground.ts";
import * as testing from "./entries/testing.ts";

test("Playground.start() accepts every option", async () => {
  const clock = new ManualClock(5_000);
  const environment: testing.Environment = { clock, random: new SeededRandom(1) };
  const directions: MemoryLink["direction"][] = [];
  const network: MemoryNetworkOptions = {
    latencyMs: ({ direction }) => directions.push(direction) > 0 ? 0 : 1,
    copiesMessages: true,
    windowMessages: 100,
  };
  const limits: ClusterLimits = { maxKeyBytes: 100, maxEntryBytes: 1_000 };
  const keys: KeyInput[] = ["m"];
  const options: PlaygroundOptions = {
    stores: 3,
    replicas: 2,
    pdMembers: 3,
    apiVersion: "v2" satisfies ApiVersion,
    mode: "raw" satisfies ClusterMode,
    keyspaces: ["orders"],
    splitKeys: keys,
    environment,
    clock,
    seed: 7,
    network: new MemoryNetwork(environment, network),
    limits,
    clusterId: 77n,
  };
  const cluster = await clock.run(Playground.start(options));
  assert.deepEqual([cluster.clusterId, cluster.apiVersion, cluster.pdAddresses.length], [77n, "v2", 3]);
  const connectOptions: PlaygroundConnectOptions = cluster.connectOptions();
  assert.deepEqual([
    connectOptions.pd.length,
    connectOptions.apiVersion,
    connectOptions.mode,
    connectOptions.environment.clock,
  ], [3, "v2", "raw", clock]);
  const client = await clock.run(connect(cluster));
  await clock.run(client.raw.put("a", "1"));
  assert.equal(await clock.run(client.raw.has("a")), true);
  assert.ok(directions.includes("request") && directions.includes("reply"));
  await clock.run(client.close());
  await clock.run(cluster.close());
});

test("a playground listens on TCP ports", async () => {
  const tls: PlaygroundTls | undefined = undefined;
  const ports: PlaygroundPorts = {
    pdPort: 0,
    storePort: 0,
    host: "127.0.0.1",
    advertiseHost: "127.0.0.1",
    tls,
  };
  await using cluster = await Playground.start({ ports });
  await using client = await connect(cluster.pdAddresses);
  await client.raw.put("a", "1");
  assert.equal(await client.raw.has("a"), true);
});

test("the playground's methods for controlling regions, leaders, stores and PD members still work", async () => {
  await using cluster = await Playground.start({ stores: 3, pdMembers: 3, apiVersion: "v2" });
  const orders: Keyspace = cluster.createKeyspace("orders", { id: 9 });
  assert.deepEqual([orders.id, orders.name, orders.createdAt >= 0n], [9, "orders", true]);
  const keyOptions: KeyOptions = { keyspace: "orders", isEncoded: false };
  await cluster.split("k", keyOptions);
  const region: Region = cluster.regionOf("k", keyOptions);
  assert.ok(region.start.length > 0 && region.confVer > 0n && region.version > 0n && region.term > 0n);
  assert.deepEqual(cluster.encodeKey("k", keyOptions), region.start);
  const peer: Peer | undefined = region.leader;
  const role: PeerRole | undefined = peer?.role;
  assert.equal(role, "voter");
  await cluster.moveLeader("k", 2n, keyOptions);
  assert.equal(cluster.regionOf("k", keyOptions).leader?.storeId, 2n);
  await cluster.dropLeader(region.id);
  await cluster.moveLeader(region.id, 1n);
  cluster.losePessimisticLocks("k", keyOptions);
  cluster.freezePdRegions(true);
  await cluster.merge("k", keyOptions);
  cluster.freezePdRegions(false);
  assert.ok(cluster.regions().length > 0);

  const added = await cluster.addStore({ isEmpty: true });
  const first = cluster.regions()[0]?.id ?? 0n;
  await cluster.addPeer(first, added, "learner");
  await cluster.removePeer(first, added);
  await cluster.stopStore(2n, { electsLeaders: true, isReportedDown: true });
  await cluster.startStore(2n);
  await cluster.readdressStore(2n);
  await cluster.removeStore(added);
  cluster.cutStore(1n);
  cluster.fillDisk(1n);
  cluster.fillDisk(1n, false);
  cluster.setSlowScore(1n, 50);
  cluster.setBusy(1n, 10);
  cluster.lagStore(1n, 10);
  cluster.labelStore(1n, { zone: "a" });
  const store: Readonly<StoreState> | undefined = cluster.stores()[0];
  assert.deepEqual([store?.slowScore, store?.estimatedWaitMs, store?.labels.get("zone")], [50, 10, "a"]);

  const members: readonly Readonly<MemberState>[] = cluster.members();
  assert.deepEqual([members.length, cluster.pdLeader], [3, "pd-1"]);
  await cluster.movePdLeader("pd-2", { electionMs: 0 });
  await cluster.stopPd("pd-2");
  await cluster.startPd("pd-2");
  cluster.cutPd("pd-1");
  cluster.stallTso(0);
  cluster.jumpTso(1);
  const states: LinkState[] = ["refusing", "silent", "up"];
  const address = cluster.pdAddresses[0] ?? "";
  for (const state of states) cluster.network.setLink(address, state);
  cluster.network.cut(address);
  assert.equal(cluster.network.openCalls(address), 0);
});

test("fault rules apply to matching requests, and every fault can be constructed", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  await client.raw.put("a", "1");
  const faults: Faults = cluster.faults;
  const calls: CallCounts = cluster.calls;
  calls.clear();
  const match: FaultMatch = {
    method: ["RawGet"],
    storeId: 1n,
    member: undefined,
    regionId: cluster.regionOf("a").id,
    key: "a",
    skip: 0,
    times: 1,
    probability: 1,
  };
  const rule: FaultRule = faults.add(
    match,
    fault.serverIsBusy({ reason: "x", estimatedWaitMs: 1, backoffMs: 1n }),
  );
  assert.equal(await client.raw.has("a"), true);
  assert.deepEqual([rule.hits, rule.isActive, calls.get("RawGet") >= 1], [1, false, true]);
  rule.remove();
  const requestErrorRule = faults.add({ method: "RawGet" }, fault.requestError("no"));
  await assert.rejects(client.raw.get("a"), (error) => TikvError.is(error));
  requestErrorRule[Symbol.dispose]();
  const target: FaultTarget = { method: "RawGet", storeId: 1n, member: undefined, regionId: 1n, keys: [] };
  faults.add({}, fault.delay(5));
  const plan: FaultPlan | undefined = faults.plan(() => target);
  assert.deepEqual(plan, { delayMs: 5, effect: undefined });
  faults.clear();

  const error: RegionErrorInit = { message: "x" };
  const effects: FaultEffect[] = [
    fault.dropRequest(),
    fault.dropReply(),
    fault.cutStream({ isExecuted: true }),
    fault.duplicate(),
    fault.grpcStatus(14, "x", { isExecuted: true }),
    fault.corrupt(),
    fault.pad(1),
    fault.unknownId(),
    fault.pdError(1, "x"),
    fault.regionError(error),
    fault.epochNotMatch([]),
    fault.notLeader({ id: 1n, storeId: 1n }),
    fault.regionNotFound(),
    fault.keyNotInRegion(),
    fault.staleCommand(),
    fault.storeNotMatch(1n),
    fault.raftEntryTooLarge(1n),
    fault.maxTimestampNotSynced(),
    fault.readIndexNotReady(),
    fault.proposalInMergingMode(),
    fault.dataIsNotReady(),
    fault.regionNotInitialized(),
    fault.diskFull(),
    fault.recoveryInProgress(),
    fault.flashbackInProgress(1n),
    fault.flashbackNotPrepared(),
    fault.isWitness(),
    fault.mismatchPeerId(1n),
    fault.bucketVersionNotMatch(1n, []),
    fault.undeterminedResult(),
  ];
  assert.ok(effects.every(({ type }) => type.length > 0));
});

test("ManualClock and SeededRandom are deterministic", async () => {
  const clock: testing.Clock = new testing.ManualClock();
  assert.ok(clock instanceof ManualClock);
  const fired: string[] = [];
  const timer: testing.Timer = clock.timer(5, () => fired.push("a"));
  clock.timer(10, () => fired.push("b"));
  timer.cancel();
  assert.deepEqual([clock.pendingTimers, clock.nextTimerAt], [1, clock.now() + 10]);
  await clock.advance(10);
  clock.jumpWall(5);
  assert.deepEqual([fired, clock.wallNow() - clock.now()], [["b"], 5]);
  assert.equal(await clock.run(Promise.resolve(1), 100), 1);
  const random = new testing.SeededRandom(1);
  const sameSeedRandom: testing.Random = new testing.SeededRandom(1);
  assert.equal(random.next(), sameSeedRandom.next());
  assert.ok(random.int(5) < 5 && random.pick(["a"]) === "a");
});
