// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import test from "node:test";
import { connect } from "../../../mod.ts";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { compareBytes } from "../../../src/bytes/compare.ts";
import { encodeBytes } from "../../../src/bytes/memcomparable.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { v1Codec, v2Codec } from "../../../src/codec/keyspace.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { pdSetup } from "../../helpers/scripted_pd.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";

const key = utf8Encode;
const EMPTY = new Uint8Array();

function region(id: bigint, start: Uint8Array, end: Uint8Array): Readonly<Record<string, unknown>> {
  return {
    region: {
      id,
      startKey: start,
      endKey: end,
      regionEpoch: { confVer: 3n, version: 4n },
      peers: [
        { id: id + 1n, storeId: 1n },
        { id: id + 2n, storeId: 2n, role: 1 },
        { id: id + 3n, storeId: 3n, role: 2, isWitness: true },
        { id: id + 4n, storeId: 4n, role: 3 },
      ],
    },
    leader: { id: id + 1n, storeId: 1n },
    downPeers: [{ peer: { id: id + 2n, storeId: 2n }, downSeconds: 60n }],
    pendingPeers: [{ id: id + 3n, storeId: 3n }],
  };
}

function splitRegions(boundaries: readonly string[]): Readonly<Record<string, unknown>>[] {
  const keys = ["", ...boundaries, ""].map(key);
  return keys.slice(1).map((end, index) => region(BigInt(index + 1) * 10n, keys[index] ?? EMPTY, end));
}

test("[PD-050] region() decodes the epoch, peers, leader and buckets", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.on["GetRegion"] = () => ({
    ...region(10n, key("a"), key("m")),
    buckets: { version: 5n, keys: [key("a"), key("c")] },
  });
  assert.deepEqual(await clock.run(pd.region("b")), {
    id: 10n,
    confVer: 3n,
    version: 4n,
    start: key("a"),
    end: key("m"),
    peers: [
      { id: 11n, storeId: 1n, role: "voter", isWitness: false },
      { id: 12n, storeId: 2n, role: "learner", isWitness: false },
      { id: 13n, storeId: 3n, role: "incoming-voter", isWitness: true },
      { id: 14n, storeId: 4n, role: "demoting-voter", isWitness: false },
    ],
    leader: { id: 11n, storeId: 1n, role: "voter", isWitness: false },
    downPeers: [12n],
    pendingPeers: [13n],
    buckets: { version: 5n, keys: [key("a"), key("c")] },
  });
  await pd.close();
});

test("[PD-054] region() with `members` queries only those members, in order", async () => {
  await using cluster = await Playground.start({ pdMembers: 3 });
  const client = await connect(cluster);
  const [leader, second, third] = (await client.pd.members()).toSorted((a, b) =>
    Number(b.isLeader) - Number(a.isLeader)
  );
  assert.ok(leader !== undefined && second !== undefined && third !== undefined);
  const requests = () => [leader, second, third].map(({ name }) => cluster.calls.get("GetRegion", name));
  const [url = "", other = ""] = [...second.clientUrls, ...third.clientUrls];
  const { id } = cluster.regionOf("k");
  cluster.calls.clear();
  assert.equal((await client.pd.region("k", { members: url }))?.id, id);
  assert.deepEqual(requests(), [0, 1, 0]);
  await cluster.stopPd(second.name);
  assert.equal((await client.pd.region("k", { members: [url, other] }))?.id, id);
  assert.deepEqual(requests(), [0, 1, 1]);
  await rejectsKind(client.pd.region("k", { members: [url] }), "connection");
  assert.deepEqual(requests(), [0, 1, 1]);
  await assert.rejects(client.pd.region("k", { members: [] }), TypeError);
  await assert.rejects(client.pd.region("k", { members: url.replace("http", "https") }), TypeError);
  await client.close();
});

test("[PD-050] [REG-010] a missing region or leader is returned as undefined", async () => {
  const { clock, cluster, pd } = await pdSetup();
  for (const lookUp of [() => pd.region("b"), () => pd.previousRegion("b"), () => pd.regionById(3n)]) {
    assert.equal(await clock.run(lookUp()), undefined);
  }
  cluster.on["GetRegionByID"] = ({ request }) => ({ ...region(request.regionId, EMPTY, EMPTY), leader: {} });
  const result = await clock.run(pd.regionById(3n));
  assert.equal(result?.id, 3n);
  assert.equal(result?.leader, undefined);
  await pd.close();
});

test("[KS-012] [KS-001] [KS-002] [KS-005] [KS-015] region and split keys are encoded for PD and decoded for the caller", async () => {
  const { clock, cluster, pd } = await pdSetup();
  const rows = [
    [v1Codec("raw"), key("k"), key("k")],
    [v1Codec("txn"), key("k"), encodeBytes(key("k"))],
    [v2Codec("raw", 5), key("k"), encodeBytes(Uint8Array.of(0x72, 0, 0, 5, 0x6b))],
    [v2Codec("txn", 5), key("k"), encodeBytes(Uint8Array.of(0x78, 0, 0, 5, 0x6b))],
  ] as const;
  for (const [keys, userKey, encodedKey] of rows) {
    const view = pd.with({ keys });
    for (const method of ["GetRegion", "GetPrevRegion"]) {
      cluster.on[method] = ({ request }) => {
        assert.deepEqual(request.regionKey, encodedKey);
        return region(1n, encodedKey, EMPTY);
      };
    }
    for (
      const result of [await clock.run(view.region(userKey)), await clock.run(view.previousRegion(userKey))]
    ) {
      assert.deepEqual(result?.start, userKey);
      assert.deepEqual(result?.end, EMPTY);
    }
    cluster.on["GetRegion"] = () => region(1n, EMPTY, EMPTY);
    const sentSplitKeys: Uint8Array[] = [];
    cluster.on["SplitRegions"] = ({ request }) => {
      sentSplitKeys.push(...request.splitKeys);
      return { finishedPercentage: 100n, regionsId: [9n] };
    };
    // Unlike client-go, SplitAndScatterRegions encodes its keys too.
    cluster.on["SplitAndScatterRegions"] = ({ request }) => {
      sentSplitKeys.push(...request.splitKeys);
      return { splitFinishedPercentage: 50n, scatterFinishedPercentage: 20n, regionsId: [9n] };
    };
    assert.deepEqual(await clock.run(view.splitRegions([userKey])), {
      finishedPercentage: 100,
      regionIds: [9n],
    });
    const call = { deadline: Deadline.never(clock), scatter: true };
    const splitResult = await clock.run(view.meta().splitRegions([userKey], call));
    assert.deepEqual(splitResult, { finishedPercentage: 50, regionIds: [9n] });
    assert.deepEqual(sentSplitKeys, [encodedKey, encodedKey]);
  }
  await pd.close();
});

test("[KS-006] a region outside the keyspace is undefined, and one that overlaps it is clamped", async () => {
  const { clock, cluster, pd } = await pdSetup();
  const view = pd.with({ keys: v2Codec("raw", 5) });
  cluster.on["GetRegionByID"] = () => region(1n, encodeBytes(Uint8Array.of(0x72, 0, 0, 6)), EMPTY);
  assert.equal(await clock.run(view.regionById(1n)), undefined);
  cluster.on["GetRegionByID"] = () => region(1n, EMPTY, encodeBytes(Uint8Array.of(0x72, 0, 0, 5, 1)));
  const result = await clock.run(view.regionById(1n));
  assert.deepEqual([result?.start, result?.end], [EMPTY, Uint8Array.of(1)]);
  await pd.close();
});

test("[KS-006] undecodable region boundaries fail without a retry", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.on["GetRegion"] = () => region(1n, key("raw"), EMPTY);
  await rejectsKind(clock.run(pd.with({ keys: v2Codec("raw", 5) }).region("k")), "codec");
  // On API V1, an undecodable boundary means that raw and transactional data are mixed.
  const error = await rejectsKind(clock.run(pd.with({ keys: v1Codec("txn") }).region("k")), "mixed-mode");
  assert.equal(error.context.regionId, 1n);
  assert.equal(cluster.callsOf("GetRegion").length, 2);
  await pd.close();
});

test("[PD-052] regions() paginates across gaps and stops when the consumer exits", async () => {
  const { clock, cluster, pd } = await pdSetup();
  const records = splitRegions(["b", "d", "f", "h"]).filter((_, index) => index !== 2);
  cluster.on["ScanRegions"] = ({ request: { startKey, endKey, limit } }) => {
    const before = (a: Uint8Array, b: Uint8Array) => compareBytes(a, b) < 0;
    const matchingRecords = records.filter(({ region }) => {
      const { startKey: start, endKey: end } = region as { startKey: Uint8Array; endKey: Uint8Array };
      return (end.length === 0 || before(startKey, end)) && (endKey.length === 0 || before(start, endKey));
    });
    return { regions: matchingRecords.slice(0, limit) };
  };
  const ids = async (range: Parameters<typeof pd.regions>[0], pageSize: number) => {
    const result: bigint[] = [];
    for await (const { id } of pd.regions(range, { pageSize })) result.push(id);
    return result;
  };
  assert.deepEqual(await clock.run(ids({}, 2)), [10n, 20n, 40n, 50n]);
  assert.deepEqual(await clock.run(ids({ start: "c", end: "g" }, 1)), [20n, 40n]);
  assert.deepEqual(await clock.run(ids({ prefix: "e" }, 10)), []);
  cluster.calls.length = 0;
  for await (const _ of pd.regions({}, { pageSize: 1 })) break;
  assert.equal(cluster.callsOf("ScanRegions").length, 1);
  assert.throws(() => pd.regions({ start: "b", end: "a" }), RangeError);
  assert.throws(() => pd.regions({}, { pageSize: 0 }), RangeError);
  await pd.close();
});

test("[PD-053] batchScanRegions() sends one request for all ranges", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.on["BatchScanRegions"] = () => ({ regions: splitRegions(["b", "d"]) });
  const call = { deadline: Deadline.after(clock, 1_000) };
  const ranges = [{ start: key("a"), end: key("b") }, { start: key("c"), end: key("c") }, {
    start: key("d"),
    end: EMPTY,
  }];
  const scan = { limit: 9, needBuckets: true, containAllKeyRange: true };
  const result = await clock.run(pd.meta().batchScanRegions(ranges, scan, call));
  assert.deepEqual(result.map(({ id }) => id), [10n, 20n, 30n]);
  const { request } = cluster.callsOf("BatchScanRegions")[0] ?? {};
  assert.equal(request.ranges.length, 2, "an empty range is omitted");
  assert.deepEqual([request.limit, request.needBuckets, request.containAllKeyRange], [9, true, true]);
  assert.deepEqual(await pd.meta().batchScanRegions([], {}, call), []);
  await pd.close();
});

test("[PD-053] batchScanRegions() falls back to ScanRegions permanently if BatchScanRegions is unimplemented", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.on["BatchScanRegions"] = () => ({
    grpc: GRPC.UNIMPLEMENTED,
    text: "unknown method BatchScanRegions",
  });
  const [first, second, third] = splitRegions(["b", "d"]);
  cluster.on["ScanRegions"] = ({ request }) => ({
    regions: request.startKey[0] === 0x61 ? [first, second] : [second, third].slice(0, request.limit || 9),
  });
  const ranges = [{ start: key("a"), end: key("c") }, { start: key("cc"), end: EMPTY }];
  const call = { deadline: Deadline.never(clock) };
  for (const [limit, ids] of [[0, [10n, 20n, 30n]], [2, [10n, 20n]], [3, [10n, 20n, 30n]]] as const) {
    const result = await clock.run(pd.meta().batchScanRegions(ranges, { limit }, call));
    assert.deepEqual(result.map(({ id }) => id), ids);
  }
  assert.equal(cluster.callsOf("BatchScanRegions").length, 1, "also by another view of the same client");
  await pd.close();
});

test("[PD-051] regionsByKeys() sends one QueryRegion for all keys, and stops using it if it is unimplemented", async () => {
  const { clock, cluster, pd } = await pdSetup({ addresses: ["pd-1:2379", "pd-2:2379"] });
  const [first, , third] = splitRegions(["b", "d"]);
  cluster.on["QueryRegion"] = () => ({
    keyIdMap: [10n, 10n, 30n, 0n],
    regionsById: { "10": first, "30": third, "20": {} },
  });
  const keys = ["a", "aa", "e", "c"].map(key);
  const lookUp = () => clock.run(pd.meta().regionsByKeys(keys, { deadline: Deadline.after(clock, 5_000) }));
  assert.deepEqual((await lookUp()).map(({ id }) => id), [10n, 30n]);
  const [{ request, address } = { request: undefined, address: "" }] = cluster.callsOf("QueryRegion");
  assert.deepEqual([request.keys.length, request.header.clusterId, address], [4, 7n, "pd-1:2379"]);

  // No retry: each caller falls back to GetRegion, which also discovers the leader.
  cluster.on["QueryRegion"] = () => ({ grpc: GRPC.UNAVAILABLE, text: "server not started" });
  await rejectsKind(lookUp(), "connection");
  assert.deepEqual(await lookUp(), []);
  assert.equal(cluster.callsOf("QueryRegion").length, 2);
  await clock.advance(10_000);

  cluster.on["QueryRegion"] = () => ({ grpc: GRPC.UNIMPLEMENTED, text: "unknown method QueryRegion" });
  assert.deepEqual([await lookUp(), await lookUp()], [[], []]);
  assert.equal(cluster.callsOf("QueryRegion").length, 3);
  await pd.close();
});

test("[PD-055] store() and stores() omit tombstone stores", async () => {
  const { clock, cluster, pd } = await pdSetup();
  const stores = [
    {
      id: 1n,
      address: "s1:20160",
      version: "8.5.0",
      statusAddress: "s1:20180",
      labels: [{ key: "zone", value: "z1" }],
    },
    { id: 2n, address: "s2:20160", state: 1 },
    { id: 3n, address: "s3:20160", nodeState: 2 },
    { id: 4n, address: "s4:20160", state: 2 },
    { id: 5n, address: "s5:20160", nodeState: 3 },
  ];
  cluster.on["GetAllStores"] = () => ({ stores });
  const result = await clock.run(pd.stores());
  assert.deepEqual(result.map(({ id, state }) => [id, state]), [[1n, "up"], [2n, "offline"], [
    3n,
    "offline",
  ]]);
  assert.equal(cluster.callsOf("GetAllStores")[0]?.request.excludeTombstoneStores, true);
  cluster.on["GetStore"] = ({ request }) => ({ store: stores[Number(request.storeId) - 1] });
  assert.deepEqual(await clock.run(pd.store(1n)), {
    id: 1n,
    address: "s1:20160",
    state: "up",
    labels: new Map([["zone", "z1"]]),
    version: "8.5.0",
    statusAddress: "s1:20180",
    peerAddress: "",
  });
  assert.equal(await clock.run(pd.store(4n)), undefined);
  assert.equal(await clock.run(pd.store(5n)), undefined);
  await pd.close();
});

test("store() includes the stats of the store's last heartbeat", async () => {
  const { clock, cluster, pd } = await pdSetup();
  const store = { id: 1n, address: "s1:20160" };
  const stats = {
    capacity: 1_000n,
    available: 400n,
    regionCount: 7,
    bytesRead: 50n,
    bytesWritten: 20n,
    isBusy: true,
    slowScore: 3n,
    queryStats: { Get: 5n, Prewrite: 2n, Commit: 1n },
  };
  cluster.on["GetStore"] = () => ({
    store,
    stats: { ...stats, interval: { startTimestamp: 1_000n, endTimestamp: 1_010n } },
  });
  assert.deepEqual((await clock.run(pd.store(1n)))?.report, {
    at: new Date(1_010_000),
    intervalMs: 10_000,
    capacityBytes: 1_000,
    availableBytes: 400,
    regions: 7,
    readBytes: 50,
    writtenBytes: 20,
    queries: 8,
    isBusy: true,
    slowScore: 3,
  });
  // PD returns empty stats for a store that has not sent a heartbeat yet.
  cluster.on["GetStore"] = () => ({ store, stats: {} });
  assert.equal((await clock.run(pd.store(1n)))?.report, undefined);
  await pd.close();
});

test("store() returns undefined for an unknown store ID, and throws other UNKNOWN errors", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.on["GetStore"] = () => ({ errorType: "UNKNOWN", text: "invalid store ID 5, not found" });
  assert.equal(await clock.run(pd.store(5n)), undefined);
  cluster.on["GetStore"] = () => ({ grpc: GRPC.UNKNOWN, text: "invalid store ID 5, not found" });
  assert.equal(await clock.run(pd.store(5n)), undefined);
  cluster.on["GetStore"] = () => ({ errorType: "STORE_TOMBSTONE" });
  assert.equal(await clock.run(pd.store(5n)), undefined);
  cluster.on["GetStore"] = () => ({ errorType: "UNKNOWN", text: "the disk was not found" });
  await rejectsKind(clock.run(pd.store(5n)), "server");
  await pd.close();
});

test("[PD-056] [PD-058] scatterRegions() returns its progress, and operator() the region's operator", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.on["ScatterRegion"] = () => ({ finishedPercentage: 50n, failedRegionsId: [3n] });
  assert.deepEqual(await clock.run(pd.scatterRegions([2n, 3n], { group: "g" })), {
    finishedPercentage: 50,
    failedRegionIds: [3n],
  });
  await clock.run(pd.scatterRegions([2n], { retryLimit: 9, skipStoreLimit: true }));
  const requests = cluster.callsOf("ScatterRegion").map(({ request }) => {
    const { regionsId, group, retryLimit, skipStoreLimit } = request;
    return { regionsId, group, retryLimit, skipStoreLimit };
  });
  assert.deepEqual(requests, [
    { regionsId: [2n, 3n], group: "g", retryLimit: 5n, skipStoreLimit: false },
    { regionsId: [2n], group: "", retryLimit: 9n, skipStoreLimit: true },
  ]);
  await assert.rejects(pd.scatterRegions([2n], { retryLimit: -1 }), RangeError);
  await assert.rejects(pd.scatterRegions([2n], { skipStoreLimit: 1 as never }), TypeError);
  assert.deepEqual(await clock.run(pd.scatterRegions([])), { finishedPercentage: 100, failedRegionIds: [] });
  cluster.on["GetOperator"] = () => ({ desc: key("scatter-region"), kind: key("leader,region"), status: 4 });
  assert.deepEqual(await clock.run(pd.operator(2n)), {
    regionId: 2n,
    description: "scatter-region",
    kind: "leader,region",
    status: "running",
  });
  cluster.on["GetOperator"] = () => ({ errorType: "REGION_NOT_FOUND", text: "Not Found" });
  assert.equal(await clock.run(pd.operator(2n)), undefined);
  await pd.close();
});

test("[PD-075] [KS-013] keyspaces are loaded by name, by ID and as a list", async () => {
  const { clock, cluster, pd } = await pdSetup();
  const records = Array.from({ length: 250 }, (_, id) => ({
    // An old PD omits the ID of the default keyspace.
    ...(id === 0 ? {} : { keyspace: { case: "id", value: id } }),
    name: id === 0 ? "DEFAULT" : `ks${id}`,
    state: id % 4,
    createdAt: 1_700_000_000n,
    config: { gc_management_type: "unified" },
  }));
  cluster.on["LoadKeyspace"] = ({ request }) => {
    const keyspace = records.find(({ name }) => name === request.name);
    return keyspace === undefined
      ? { errorType: "ENTRY_NOT_FOUND", text: "keyspace does not exist" }
      : { keyspace };
  };
  cluster.on["LoadKeyspaceByID"] = ({ request }) => {
    const keyspace = records[request.keyspace.value];
    return keyspace === undefined ? { errorType: "UNKNOWN", text: "keyspace does not exist" } : { keyspace };
  };
  cluster.on["GetAllKeyspaces"] = ({ request }) => {
    const startId = request.startKeyspace.value;
    return { keyspaces: records.slice(startId, startId + request.limit) };
  };
  assert.deepEqual(await clock.run(pd.keyspaces.get("DEFAULT")), {
    id: 0,
    name: "DEFAULT",
    state: "enabled",
    createdAtSeconds: 1_700_000_000,
    stateChangedAtSeconds: 0,
    config: new Map([["gc_management_type", "unified"]]),
    hasOwnGc: false,
  });
  assert.equal((await clock.run(pd.keyspaces.getById(5)))?.name, "ks5");
  assert.equal(await clock.run(pd.keyspaces.getById(251)), undefined);
  cluster.on["LoadKeyspaceByID"] = () => ({
    grpc: GRPC.UNIMPLEMENTED,
    text: "unknown method LoadKeyspaceByID",
  });
  assert.equal((await clock.run(pd.keyspaces.getById(5)))?.name, "ks5");
  assert.equal(await clock.run(pd.keyspaces.getById(251)), undefined);
  assert.equal(cluster.callsOf("LoadKeyspaceByID").length, 3, "not called again after UNIMPLEMENTED");
  assert.equal(await clock.run(pd.keyspaces.get("nowhere")), undefined);
  assert.equal((await clock.run(pd.keyspaces.getEnabled("ks4"))).id, 4);
  for (
    const [name, state] of [["ks5", "disabled"], ["ks6", "archived"], ["ks7", "tombstone"], [
      "nowhere",
      "does not exist",
    ]]
  ) {
    const error = await rejectsKind(clock.run(pd.keyspaces.getEnabled(name ?? "")), "keyspace-not-found");
    assert.match(error.message, new RegExp(state ?? ""));
  }
  const listedIds: number[] = [];
  const list = async () => {
    for await (const { id } of pd.keyspaces.list()) listedIds.push(id);
  };
  await list();
  assert.deepEqual(listedIds, records.map((_, id) => id));
  assert.equal(cluster.callsOf("GetAllKeyspaces").filter(({ request }) => request.limit === 100).length, 3);
  await pd.close();
});

test("[PD-057] splitRegions() with scatter sends ScatterRegion only if it created regions", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.on["SplitRegions"] = () => ({ finishedPercentage: 100n, regionsId: [8n, 9n] });
  await clock.run(pd.splitRegions(["a", "b"], { scatter: true, group: "g" }));
  const { request } = cluster.callsOf("ScatterRegion")[0] ?? {};
  assert.deepEqual([request.regionsId, request.group], [[8n, 9n], "g"]);
  cluster.on["SplitRegions"] = () => ({ finishedPercentage: 100n });
  assert.deepEqual(await clock.run(pd.splitRegions(["a"], { scatter: true })), {
    finishedPercentage: 100,
    regionIds: [],
  });
  assert.equal(cluster.callsOf("ScatterRegion").length, 1);
  await pd.close();
});

test("[PD-075] setState() moves a keyspace to another state", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.on["UpdateKeyspaceState"] = ({ request }) => ({
    keyspace: { keyspace: request.keyspace, name: "ks", state: request.state },
  });
  assert.equal((await clock.run(pd.keyspaces.setState(3, "archived"))).state, "archived");
  cluster.on["UpdateKeyspaceState"] = () => ({ errorType: "ENTRY_NOT_FOUND" });
  await rejectsKind(clock.run(pd.keyspaces.setState(3, "archived")), "keyspace-not-found");
  await assert.rejects(pd.keyspaces.setState(3, "gone" as "archived"), RangeError);
  await assert.rejects(pd.keyspaces.getById(2 ** 24), RangeError);
  await pd.close();
});

test("a keyspace with an API V3 identity is unsupported", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.on["LoadKeyspace"] = () => ({
    keyspace: { keyspace: { case: "keyspaceIdentity", value: {} }, name: "v3" },
  });
  await rejectsKind(clock.run(pd.keyspaces.get("v3")), "unsupported");
  await pd.close();
});

test("[PD-079] [TXN-009] [ORA-010] [ORA-002] externalTimestamp() and setExternalTimestamp() read and write PD's external timestamp", async () => {
  const { clock, cluster, pd } = await pdSetup();
  const now = await clock.run(pd.timestamp());
  await clock.run(pd.setExternalTimestamp(now));
  assert.equal(cluster.callsOf("SetExternalTimestamp")[0]?.request.timestamp, now);
  cluster.on["GetExternalTimestamp"] = () => ({ timestamp: now });
  assert.equal(await clock.run(pd.externalTimestamp()), now);
  cluster.on["SetExternalTimestamp"] = () => ({
    errorType: "INVALID_VALUE",
    text: "external ts is larger than now",
  });
  await rejectsKind(clock.run(pd.setExternalTimestamp(now)), "misuse");
  await pd.close();
});

test("[PD-078] config.load() and config.store() read and write PD's global config", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.on["LoadGlobalConfig"] = ({ request }) => {
    if (request.names.length === 0) {
      return {
        items: [{ name: "/global/config/a", payload: key("1") }, { name: "/global/config/b", value: "2" }],
        revision: 6n,
      };
    }
    return {
      items: [
        { name: "a", payload: key("1") },
        { name: "c", error: { type: 7, message: "not found" } },
      ],
    };
  };
  assert.deepEqual(await clock.run(pd.config.load("/global/config")), {
    items: [{ name: "a", value: key("1") }, { name: "b", value: key("2") }],
    revision: 6n,
  });
  const { items } = await clock.run(pd.config.load("/global/config", { names: ["a", "c"] }));
  assert.deepEqual(items, [{ name: "a", value: key("1") }]);
  await clock.run(pd.config.store("/global/config", [{ name: "a", value: key("3") }, { name: "b" }]));
  const { request } = cluster.callsOf("StoreGlobalConfig")[0] ?? {};
  assert.equal(request.configPath, "/global/config");
  assert.deepEqual(
    request.changes.map((change: { name: string; kind: number; payload: Uint8Array }) => [
      change.name,
      change.kind,
      change.payload,
    ]),
    [["a", 0, key("3")], ["b", 1, EMPTY]],
  );
  cluster.on["StoreGlobalConfig"] = () => ({ error: { type: 1, message: "no" } });
  await rejectsKind(clock.run(pd.config.store("/global/config", [])), "server");
  await pd.close();
});

test("[PD-014] clusterInfo() returns the service mode, and defaults to PD mode if GetClusterInfo is unimplemented", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.on["GetClusterInfo"] = () => ({ serviceModes: [2], tsoUrls: ["http://tso:1"] });
  assert.deepEqual(await clock.run(pd.clusterInfo()), { serviceModes: ["api"], tsoUrls: ["http://tso:1"] });
  cluster.on["GetClusterInfo"] = () => ({ grpc: GRPC.UNIMPLEMENTED });
  assert.deepEqual(await clock.run(pd.clusterInfo()), { serviceModes: ["pd"], tsoUrls: [] });
  await pd.close();
});
