// SPDX-License-Identifier: Apache-2.0
// The PD, plan and protobuf APIs as used with the first release; see README.md.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "./entries/client.ts";
import {
  type ApiKeyCodec,
  type ApiVersion,
  type BoundsInput,
  type CallOptions,
  type ControlTransport,
  type KeyInput,
  type KeyMode,
  type KeyRange,
  Pd,
  type PdClusterInfo,
  type PdConfig,
  type PdConfigChange,
  type PdConfigItem,
  type PdConfigLoadOptions,
  type PdConnectionOptions,
  type PdKeyspace,
  type PdKeyspaces,
  type PdKeyspaceState,
  type PdMember,
  type PdOperator,
  type PdOptions,
  type PdPeer,
  type PdRegion,
  type PdRegionsOptions,
  type PdScatter,
  type PdScatterOptions,
  type PdSplit,
  type PdSplitOptions,
  type PdStore,
  type PrefixInput,
  type RangeInput,
  type RegionId,
  type StoreId,
  type Timestamp,
  v1Codec,
  v1TtlCodec,
  v2Codec,
} from "./entries/pd.ts";
import {
  type Command,
  type CommandName,
  type Commands,
  Kv,
  type KvCommands,
  type KvName,
} from "./entries/plan.ts";
import type { Plan, PlanStart, ScanResult } from "./entries/plan.ts";
import { Playground } from "./entries/playground.ts";
import { kvrpcpb, metapb, pdpb, tikvpb } from "./entries/proto.ts";

const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
const call: CallOptions = { signal: new AbortController().signal, timeoutMs: 10_000 };

test("Pd.connect() accepts every option, and every method works", async () => {
  await using cluster = await Playground.start({ stores: 3, pdMembers: 3, splitKeys: ["m"], mode: "raw" });
  const { pd: addresses, transport, environment } = cluster.connectOptions();
  const connection: PdConnectionOptions = {
    timeoutMs: 10_000,
    connectTimeoutMs: 10_000,
    pdTimeoutMs: 3_000,
    addressMap: new Map([["a:1", "b:2"]]),
    resolveAddress: () => undefined,
    keepAliveMs: 10_000,
    keepAliveTimeoutMs: 3_000,
    idleCloseMs: 60_000,
    maxResponseBytes: 1_000_000,
    observe: () => {},
    logger: { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} },
    expectClusterId: cluster.clusterId,
    environment,
  };
  const mode: KeyMode = "raw";
  const keys: ApiKeyCodec = v1Codec(mode);
  const control: ControlTransport | undefined = undefined;
  const options: PdOptions = {
    ...connection,
    signal: new AbortController().signal,
    keys,
    allowFollowers: true,
    allowForwarding: true,
    tsoBatchWaitMs: 1,
    controlTransport: control,
    transport,
  };
  const pd = await Pd.connect(addresses, options);
  assert.deepEqual([pd.clusterId, pd.isClosed], [cluster.clusterId, false]);
  const ts: Timestamp = await pd.timestamp(call);
  assert.ok(await pd.minTimestamp(call) > 0n && ts > 0n);
  await pd.setExternalTimestamp(ts, call);
  assert.equal(await pd.externalTimestamp(call), ts);
  const members: readonly PdMember[] = await pd.members(call);
  assert.deepEqual(members.map(({ name, isLeader }) => [name, isLeader]), [["pd-1", true], ["pd-2", false], [
    "pd-3",
    false,
  ]]);
  assert.ok(
    members.every(({ id, clientUrls, peerUrls, version }) =>
      id > 0n && clientUrls.length > 0 && peerUrls.length >= 0 && typeof version === "string"
    ),
  );
  const info: PdClusterInfo = await pd.clusterInfo(call);
  assert.deepEqual([info.serviceModes.length > 0, Array.isArray(info.tsoUrls)], [true, true]);

  const key: KeyInput = "x";
  const region: PdRegion | undefined = await pd.region(key, call);
  assert.ok(region !== undefined && region.confVer > 0n && region.version > 0n);
  assert.deepEqual([text(region.start), text(region.end), region.buckets], ["m", "", undefined]);
  assert.deepEqual([region.downPeers, region.pendingPeers, region.peers.length], [[], [], 3]);
  const leader: PdPeer | undefined = region.leader;
  assert.deepEqual([leader?.role, leader?.isWitness], ["voter", false]);
  const id: RegionId = region.id;
  assert.equal((await pd.previousRegion(key, call))?.start.length, 0);
  assert.equal((await pd.regionById(id, call))?.id, id);
  const pageOptions: PdRegionsOptions = { ...call, pageSize: 1 };
  const ranges: RangeInput[] = [{} satisfies BoundsInput, { prefix: "x" } satisfies PrefixInput];
  const counts: number[] = [];
  for (const range of ranges) {
    let count = 0;
    for await (const scannedRegion of pd.regions(range, pageOptions)) count += scannedRegion.id > 0n ? 1 : 0;
    counts.push(count);
  }
  assert.deepEqual(counts, [2, 1]);

  const stores: PdStore[] = await pd.stores(call);
  const [first] = stores;
  const storeId: StoreId = first?.id ?? 0n;
  const store = await pd.store(storeId, call);
  assert.deepEqual([store?.state, store?.labels instanceof Map, typeof store?.version], [
    "up",
    true,
    "string",
  ]);
  assert.ok(
    [store?.address, store?.statusAddress, store?.peerAddress].every((address) => address !== undefined),
  );
  const splitOptions: PdSplitOptions = { ...call, scatter: true, group: "g" };
  const split: PdSplit = await pd.split(["c"], splitOptions);
  assert.deepEqual([split.finishedPercentage, split.regionIds.length], [100, 1]);
  const scatterOptions: PdScatterOptions = { ...call, group: "g" };
  const scatter: PdScatter = await pd.scatter([id], scatterOptions);
  assert.deepEqual([scatter.finishedPercentage, scatter.failedRegionIds], [100, []]);
  const operator: PdOperator | undefined = await pd.operator(id, call);
  assert.ok(
    operator === undefined ||
      [operator.regionId, operator.description, operator.kind, operator.status].length === 4,
  );

  const config: PdConfig = pd.config;
  const change: PdConfigChange = { name: "a", value: new Uint8Array([1]) };
  await config.store("/test", [change], call);
  const loadOptions: PdConfigLoadOptions = { ...call, names: ["a"] };
  const { items, revision } = await config.load("/test", loadOptions);
  const [item]: readonly PdConfigItem[] = items;
  assert.deepEqual([item?.value, typeof revision], [new Uint8Array([1]), "bigint"]);
  assert.equal((await pd.with({ keys: v1TtlCodec() }).region("x"))?.id, id);
  await pd.close();
  assert.equal(pd.isClosed, true);
});

test("keyspaces can be looked up, listed and disabled", async () => {
  await using cluster = await Playground.start({ apiVersion: "v2", keyspaces: ["orders"] });
  await using client = await connect(cluster, { keyspace: "orders" });
  await client.raw.put("a", "1");
  const keyspaces: PdKeyspaces = client.pd.keyspaces;
  const orders: PdKeyspace = await keyspaces.getEnabled("orders", call);
  const state: PdKeyspaceState = orders.state;
  assert.deepEqual([state, orders.name, orders.config instanceof Map], ["enabled", "orders", true]);
  assert.ok(orders.createdAtSeconds >= 0 && orders.stateChangedAtSeconds >= 0);
  assert.equal((await keyspaces.get("orders", call))?.id, orders.id);
  assert.equal((await keyspaces.getById(orders.id, call))?.name, "orders");
  const names: string[] = [];
  for await (const { name } of keyspaces.list(call)) names.push(name);
  assert.deepEqual(names.sort(), ["DEFAULT", "orders"]);
  assert.equal((await keyspaces.setState(orders.id, "disabled", call)).state, "disabled");
});

test("the API V2 key codec round-trips keys, ranges and region keys", () => {
  const version: ApiVersion = "v2";
  const keys = v2Codec("txn", 7);
  assert.deepEqual([keys.apiVersion, keys.mode, keys.keyspaceId], [version, "txn", 7]);
  const key = new TextEncoder().encode("a");
  const range: KeyRange = { start: key, end: new Uint8Array(0) };
  assert.deepEqual(keys.decodeKey(keys.encodeKey(key)), key);
  assert.deepEqual(keys.decodeRange(keys.encodeRange(range)), range);
  assert.deepEqual(keys.decodeRegionKey(keys.encodeRegionKey(key)), key);
  assert.deepEqual(keys.decodeRegionRange(keys.encodeRegionRange(range)), range);
  assert.deepEqual(keys.decodeBucketKeys([keys.encodeRegionKey(key)]).length > 0, true);
});

test("plans send requests by region, key and store", async () => {
  await using cluster = await Playground.start({ stores: 2, splitKeys: ["m"], mode: "raw" });
  await using client = await connect(cluster);
  await client.raw.batchPut([["a", "1"], ["x", "2"]]);
  const start: PlanStart<unknown, { readonly totalKvs: bigint }> = client.plan(Kv.rawChecksum, {
    algorithm: 0,
  });
  const plan = client.plan(Kv.rawChecksum, { algorithm: 0 })
    .toRegionsOf({}, ({ start, end }) => ({ ranges: [{ startKey: start, endKey: end }] }));
  const sum: Plan<unknown, bigint> = plan.retryRegionErrors().concurrency(2).merge(
    0n,
    (total, { totalKvs }) => total + totalKvs,
  );
  assert.equal(await sum.run({ timeoutMs: 5_000 }), 2n);
  assert.equal(typeof start.toStores, "function");
  const responses = await client.plan(Kv.rawBatchGet, {}).toKeys(["a", "x"], (keys) => ({ keys })).run();
  assert.equal(responses.length, 2);
  const perStore = await client.plan(Kv.getStoreSafeTS, {}).toStores().run();
  assert.equal(perStore.length, 2);
  const name: KvName = "rawGet";
  const commands: KvCommands = Kv;
  const command: Commands["RawGet"] = commands[name];
  const path: CommandName = command.name;
  const genericCommand: Pick<Command<unknown, unknown>, "isWrite" | "path"> = command;
  const noResult: ScanResult<string> | undefined = undefined;
  assert.deepEqual([path, genericCommand.isWrite, genericCommand.path, noResult], [
    "RawGet",
    false,
    "/tikvpb.Tikv/RawGet",
    undefined,
  ]);
});

test("TiKV and PD message schemas are exported in one namespace per protobuf package", () => {
  const request: Pick<kvrpcpb.RawGetRequest, "key"> = { key: new Uint8Array(1) };
  const names = [kvrpcpb.RawGetRequestSchema, metapb.RegionSchema, pdpb.GetRegionRequestSchema].map((
    { typeName },
  ) => typeName);
  assert.deepEqual(names, ["kvrpcpb.RawGetRequest", "metapb.Region", "pdpb.GetRegionRequest"]);
  assert.deepEqual([tikvpb.Tikv.typeName, request.key.length], ["tikvpb.Tikv", 1]);
});
