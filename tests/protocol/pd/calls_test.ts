// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import test from "node:test";
import { ConnectError } from "@connectrpc/connect";
import { connect } from "../../../mod.ts";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { Operation } from "../../../src/async/operation/operation.ts";
import { fault, ManualClock, Playground } from "../../../src/playground/mod.ts";
import { createConnectTransport } from "../../../src/rpc/connect_transport.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { pdSetup, type ScriptedResponse } from "../../helpers/scripted_pd.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";

const TWO_MEMBERS = ["pd-1:2379", "pd-2:2379"];
const THREE_MEMBERS = [...TWO_MEMBERS, "pd-3:2379"];

test("[PD-008] a call switches to the new leader without backoff after a not-leader error", async () => {
  const { clock, cluster, pd } = await pdSetup({ addresses: TWO_MEMBERS });
  cluster.leader = "pd-2:2379";
  const before = clock.now();
  await clock.run(pd.stores());
  assert.deepEqual(cluster.callsOf("GetAllStores").map(({ address }) => address), TWO_MEMBERS);
  assert.equal(clock.now(), before);
  await pd.close();
});

test("a call switches to the new leader without backoff if the old one refuses connections or times out", async () => {
  for (const state of ["refusing", "silent"] as const) {
    const { clock, network, cluster, pd } = await pdSetup({ addresses: THREE_MEMBERS });
    network.setLink("pd-1:2379", state);
    network.cut("pd-1:2379");
    cluster.leader = "pd-2:2379";
    const before = clock.now();
    await clock.run(pd.stores());
    assert.equal(cluster.callsOf("GetAllStores").at(-1)?.address, "pd-2:2379");
    assert.equal(clock.now() - before, state === "silent" ? 3_000 : 0);
    await pd.close();
    assert.equal(clock.pendingTimers, 0);
  }
});

test("[PD-006] a GetMembers response with a new leader takes precedence over one with the unreachable old leader", async () => {
  const { clock, network, cluster, pd } = await pdSetup({ addresses: THREE_MEMBERS });
  network.isolate("pd-1:2379");
  const staleResponse = cluster.membersResponse();
  cluster.leader = "pd-3:2379";
  cluster.on["GetMembers"] = ({ address }) => address === "pd-2:2379" ? staleResponse : undefined;
  const before = clock.now();
  await clock.run(pd.stores());
  assert.equal(cluster.callsOf("GetAllStores").at(-1)?.address, "pd-3:2379");
  assert.equal(clock.now(), before);
  await pd.close();
});

test("[BO-010] [PD-018] a call retries with pdRPC backoff until a leader is elected", async () => {
  const { clock, cluster, pd, events } = await pdSetup({ addresses: TWO_MEMBERS });
  cluster.leader = undefined;
  const pending = pd.stores();
  await clock.advance(3_000);
  cluster.leader = "pd-2:2379";
  await clock.run(pending);
  const waits = events.filter((event) => event.type === "retry");
  assert.ok(waits.length >= 3, `${waits.length} waits`);
  assert.ok(waits.every((wait) => wait.reason === "pdRPC" && wait.operation === "pd.stores"));
  await pd.close();
});

test("[PD-082] [OBS-011] [OBS-039] each PD RPC emits an event with its address, duration and outcome", async () => {
  const { clock, cluster, pd, events } = await pdSetup({ pd: { pdTimeoutMs: 50 } });
  cluster.on["GetRegion"] = () => "silent";
  events.length = 0;
  await clock.run(pd.stores());
  await assert.rejects(clock.run(pd.region("k", { timeoutMs: 50 })));
  const rpcs = events.flatMap((event) =>
    event.type === "rpc" ? [[event.method, event.address, event.durationMs, event.isError]] : []
  );
  assert.deepEqual(rpcs, [
    ["GetAllStores", "pd-1:2379", 0, false],
    ["GetRegion", "pd-1:2379", 50, true],
  ]);
  await pd.close();
});

test("[PD-013] each PD error maps to the expected error kind and retry behavior", async () => {
  const rows: [ScriptedResponse, string, number][] = [
    [{ errorType: "UNKNOWN", text: "something" }, "server", 1],
    [{ errorType: "INVALID_VALUE" }, "misuse", 1],
    [{ errorType: "INCOMPATIBLE_VERSION" }, "unsupported", 1],
    [{ errorType: "DUPLICATED_ENTRY" }, "server", 1],
    [{ errorType: "DATA_COMPACTED" }, "server", 1],
    [{ errorType: "ALREADY_BOOTSTRAPPED" }, "server", 1],
    [{ errorType: "NOT_BOOTSTRAPPED" }, "connection", 2],
    [{ errorType: "REGIONS_NOT_CONTAIN_ALL_KEY_RANGE" }, "connection", 2],
    [{ grpc: GRPC.UNKNOWN, text: "something" }, "server", 1],
    [{ grpc: GRPC.UNKNOWN, text: "no leader" }, "connection", 2],
    [{ grpc: GRPC.UNKNOWN, text: "the keyspace is not served by it" }, "connection", 2],
    [{ grpc: GRPC.UNKNOWN, text: "mismatch callee id" }, "connection", 2],
    [{ grpc: GRPC.UNAVAILABLE, text: "server not started" }, "connection", 2],
    [{ grpc: GRPC.RESOURCE_EXHAUSTED, text: "rate limit exceeded" }, "connection", 2],
    [{ grpc: GRPC.FAILED_PRECONDITION, text: "mismatch cluster id" }, "cluster-mismatch", 1],
    [{ grpc: GRPC.UNIMPLEMENTED }, "unsupported", 1],
    [{ grpc: GRPC.PERMISSION_DENIED }, "server", 1],
  ];
  const { clock, cluster, pd } = await pdSetup();
  for (const [response, kind, minCalls] of rows) {
    cluster.calls.length = 0;
    cluster.on["GetAllStores"] = () => response;
    const before = clock.now();
    const pending = pd.stores({ timeoutMs: 2_000 });
    const error = await clock.run(pending.then(() => undefined, (error) => error));
    const label = JSON.stringify(response);
    assert.equal(error?.kind, kind, `${label}: ${error}`);
    const calls = cluster.callsOf("GetAllStores").length;
    assert.ok(minCalls === 1 ? calls === 1 : calls >= 2, `${label}: ${calls} calls`);
    assert.ok(clock.now() - before <= 2_000);
  }
  await pd.close();
});

test("an error includes the operation, attempt count, backoffs and last cause", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.on["GetAllStores"] = () => ({ grpc: GRPC.UNAVAILABLE, text: "server not started" });
  const error = await rejectsKind(clock.run(pd.stores({ timeoutMs: 3_000 })), "connection");
  assert.equal(error.context.operation, "pd.stores");
  assert.equal(error.context.attempts, cluster.callsOf("GetAllStores").length);
  assert.equal(error.context.waits?.[0]?.reason, "pdRPC");
  assert.match(error.message, /server not started/);
  assert.equal(error.retry, "call");
  await pd.close();
});

test("a write whose response is lost is undetermined at the deadline", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.on["StoreGlobalConfig"] = () => "silent";
  const storePromise = pd.config.store("/global/config", [{ name: "a", value: Uint8Array.of(1) }], {
    timeoutMs: 4_000,
  });
  await rejectsKind(clock.run(storePromise), "undetermined");
  for (const code of [GRPC.PERMISSION_DENIED, GRPC.UNKNOWN]) {
    cluster.on["StoreGlobalConfig"] = () => ({ grpc: code, text: "refused" });
    await rejectsKind(clock.run(pd.config.store("/global/config", [{ name: "a" }])), "server");
  }
  await pd.close();
});

test("a write is retried and succeeds after one lost response", async () => {
  const { clock, cluster, pd } = await pdSetup();
  let calls = 0;
  cluster.on["StoreGlobalConfig"] = () => ++calls === 1 ? "silent" : undefined;
  await clock.run(pd.config.store("/global/config", [{ name: "a", value: Uint8Array.of(1) }]));
  assert.equal(calls, 2);
  await pd.close();
});

test("[PD-012] [PD-002] [PD-009] [PD-010] with allowFollowers, region lookups go to followers and fall back to the leader on an error", async () => {
  const { clock, cluster, pd } = await pdSetup({ addresses: THREE_MEMBERS, pd: { allowFollowers: true } });
  const region = { region: { id: 4n }, leader: { id: 5n, storeId: 1n } };
  cluster.on["GetRegion"] = ({ address }) =>
    address === "pd-2:2379" ? { errorType: "REGION_NOT_FOUND" } : region;
  for (let n = 0; n < 4; n++) assert.equal((await clock.run(pd.region("k")))?.id, 4n);
  assert.deepEqual(
    cluster.callsOf("GetRegion").map((
      { address, metadata },
    ) => [address, metadata["pd-allow-follower-handle"]]),
    [
      ["pd-2:2379", ""],
      ["pd-1:2379", undefined],
      // The follower that did not have the region is skipped temporarily.
      ["pd-3:2379", ""],
      ["pd-3:2379", ""],
      ["pd-3:2379", ""],
    ],
  );
  await clock.run(pd.stores());
  assert.equal(cluster.callsOf("GetAllStores")[0]?.address, "pd-1:2379");
  await clock.advance(10_000);
  await clock.run(pd.region("k"));
  await clock.run(pd.region("k"));
  assert.equal(cluster.callsOf("GetRegion").slice(5).some(({ address }) => address === "pd-2:2379"), true);
  const meta = pd.meta();
  const { Deadline } = await import("../../../src/async/time/deadline.ts");
  await clock.run(meta.regionByKey(Uint8Array.of(1), { deadline: Deadline.never(clock), leaderOnly: true }));
  assert.equal(cluster.callsOf("GetRegion").at(-1)?.address, "pd-1:2379");
  await pd.close();
});

test("[PD-011] [PD-002] [PD-009] [PD-010] [PD-037] with allowForwarding, calls go through a follower until the leader is reachable again", async () => {
  const { clock, network, cluster, pd } = await pdSetup({
    addresses: TWO_MEMBERS,
    pd: { allowForwarding: true },
  });
  network.isolate("pd-1:2379");
  await clock.run(pd.stores());
  await clock.run(pd.timestamp());
  const [call] = cluster.callsOf("GetAllStores");
  assert.equal(call?.address, "pd-2:2379");
  assert.equal(call?.metadata["pd-forwarded-host"], "http://pd-1:2379");
  network.setLink("pd-1:2379", "up");
  await clock.advance(1_000);
  await clock.run(pd.stores());
  assert.equal(cluster.callsOf("GetAllStores").at(-1)?.address, "pd-1:2379");
  network.isolate("pd-1:2379");
  await clock.run(pd.stores());
  await pd.close();
  assert.equal(clock.pendingTimers, 0);
});

test("[PD-037] TSO requests are forwarded through a follower only while the leader is unreachable", async () => {
  const { clock, network, cluster, pd } = await pdSetup({
    addresses: TWO_MEMBERS,
    pd: { allowForwarding: true },
  });
  const hosts: unknown[] = [];
  cluster.onTso = (_, { metadata }) => void hosts.push(metadata["pd-forwarded-host"]);
  await clock.run(pd.timestamp());
  network.isolate("pd-1:2379");
  await clock.run(pd.timestamp());
  await clock.advance(10_000);
  await clock.run(pd.timestamp());
  network.setLink("pd-1:2379", "up");
  await clock.advance(1_000);
  await clock.run(pd.timestamp());
  await clock.run(pd.timestamp());
  assert.deepEqual(hosts, [undefined, "http://pd-1:2379", "http://pd-1:2379", undefined, undefined]);
  assert.equal(cluster.tsoStreams, 3);
  await pd.close();
  assert.equal(clock.pendingTimers, 0);
});

test("[PD-011] a forwarded call goes directly to the new leader after a leader change", async () => {
  const { clock, network, cluster, pd } = await pdSetup({
    addresses: THREE_MEMBERS,
    pd: { allowForwarding: true },
  });
  network.isolate("pd-1:2379");
  await clock.run(pd.stores());
  await clock.run(pd.timestamp());
  cluster.leader = "pd-3:2379";
  const before = clock.now();
  await clock.run(pd.stores());
  await clock.run(pd.timestamp());
  assert.deepEqual([cluster.callsOf("GetAllStores").at(-1)?.address, clock.now()], ["pd-3:2379", before]);
  await pd.close();
});

test("NOT_BOOTSTRAPPED from a follower redirects the call to the leader", async () => {
  const { clock, cluster, pd } = await pdSetup({ addresses: TWO_MEMBERS });
  cluster.leader = "pd-2:2379";
  cluster.on["ScatterRegion"] = ({ address }) =>
    address === "pd-2:2379" ? { finishedPercentage: 100n } : { errorType: "NOT_BOOTSTRAPPED" };
  const before = clock.now();
  assert.deepEqual(await clock.run(pd.scatterRegions([5n])), {
    finishedPercentage: 100,
    failedRegionIds: [],
  });
  assert.equal(clock.now(), before);
  await pd.close();
});

test("an etcd timeout is retried for a read and leaves a write undetermined", async () => {
  const { clock, cluster, pd } = await pdSetup();
  const etcdTimeout = {
    errorType: "UNKNOWN",
    text: "[PD:etcd:ErrEtcdKVGet]etcdserver: request timed out",
  } as const;
  cluster.on["LoadKeyspace"] = () =>
    cluster.callsOf("LoadKeyspace").length < 3 ? etcdTimeout : { keyspace: { name: "a" } };
  assert.equal((await clock.run(pd.keyspaces.get("a")))?.name, "a");
  cluster.on["SetExternalTimestamp"] = () => etcdTimeout;
  const setPromise = pd.setExternalTimestamp(await clock.run(pd.timestamp()), { timeoutMs: 2_000 });
  await rejectsKind(clock.run(setPromise), "undetermined");
  await pd.close();
});

test("calls are not forwarded without allowForwarding", async () => {
  const { clock, network, cluster, pd } = await pdSetup({ addresses: TWO_MEMBERS });
  network.isolate("pd-1:2379");
  await rejectsKind(clock.run(pd.stores({ timeoutMs: 2_000 })), "connection");
  assert.deepEqual(cluster.callsOf("GetAllStores"), []);
  await pd.close();
});

test("[PD-004] each request header has the cluster ID and caller ID", async () => {
  const { clock, cluster, pd } = await pdSetup();
  await clock.run(pd.stores());
  const { header } = cluster.callsOf("GetAllStores")[0]?.request;
  assert.equal(header.clusterId, 7n);
  assert.equal(header.senderId, 0n);
  assert.equal(header.callerId, "tikv-client-js");
  await pd.close();
});

test("controlTransport replaces the transport for unary calls and TSO", async () => {
  const { clock, network, cluster, options, pd: defaultPd } = await pdSetup({ addresses: TWO_MEMBERS });
  await defaultPd.close();
  const addresses: string[] = [];
  const { Pd } = await import("../../../src/pd/client.ts");
  const delegate = network.transport();
  const pd = await clock.run(Pd.connect("pd-1:2379", {
    ...options,
    transport: {
      connect: () => assert.fail("connect past the control transport"),
      closeAddress: () => {},
      close: () => Promise.resolve(),
      unary: () => assert.fail("unary call past the control transport"),
      stream: () => assert.fail("stream past the control transport"),
    },
    controlTransport: (address) => {
      addresses.push(address);
      return createConnectTransport(delegate, () => ({ address, kind: "pd" }), { clock });
    },
  }));
  const [a, b] = await clock.run(Promise.all([pd.timestamp(), pd.timestamp()]));
  assert.ok(b > a);
  assert.deepEqual(cluster.tsoCounts, [2]);
  cluster.leader = "pd-2:2379";
  await clock.run(pd.stores());
  assert.ok(await clock.run(pd.timestamp()) > b);
  assert.deepEqual([...new Set(addresses)].sort(), TWO_MEMBERS);
  await pd.close();
  await clock.advance(0);
  assert.equal(network.openCalls("pd-1:2379") + network.openCalls("pd-2:2379"), 0);
});

test("a control transport receives the descriptors of the proto entry point", async () => {
  const { clock, options, network } = await pdSetup();
  const { Pd } = await import("../../../src/pd/client.ts");
  const { pdpb } = await import("../../../gen/mod.ts");
  const delegate = createConnectTransport(network.transport(), () => ({ address: "pd-1:2379", kind: "pd" }), {
    clock,
  });
  const methods = new Set<unknown>();
  const pd = await clock.run(Pd.connect("pd-1:2379", {
    ...options,
    controlTransport: {
      unary: (method, ...rest) => (methods.add(method), delegate.unary(method, ...rest)),
      stream: (method, ...rest) => (methods.add(method), delegate.stream(method, ...rest)),
    },
  }));
  await clock.run(pd.timestamp());
  assert.ok(methods.has(pdpb.PD.method.getMembers) && methods.has(pdpb.PD.method.tso));
  await pd.close();
});

test("a ConnectError from a custom control transport is mapped to a TikvError", async () => {
  const { clock, options, network } = await pdSetup();
  const { Pd } = await import("../../../src/pd/client.ts");
  const delegate = createConnectTransport(network.transport(), () => ({ address: "pd-1:2379", kind: "pd" }), {
    clock,
  });
  let code: number | undefined;
  const pd = await clock.run(Pd.connect("pd-1:2379", {
    ...options,
    controlTransport: {
      ...delegate,
      unary: (method, ...rest) => {
        if (code === undefined || method.name !== "GetAllStores") return delegate.unary(method, ...rest);
        return Promise.reject(new ConnectError("scripted", code));
      },
    },
  }));
  const rows = [[1, "connection"], [14, "connection"], [12, "unsupported"], [13, "connection"], [
    3,
    "server",
  ]] as const;
  for (const [status, kind] of rows) {
    code = status;
    await rejectsKind(clock.run(pd.stores({ timeoutMs: 1_000 })), kind);
  }
  await pd.close();
});

test("[PD-019] [REG-019] pdCircuitBreaker suspends region lookups while PD is overloaded", async () => {
  const clock = new ManualClock();
  const cluster = await Playground.start({ clock });
  const events: string[] = [];
  const client = await clock.run(connect(cluster, {
    pdCircuitBreaker: { errorPercent: 50, windowMs: 1_000, minCallsPerSecond: 5, coolDownMs: 8_000 },
    observe: (event) => void (event.type === "warning" && events.push(event.message)),
  }));
  await clock.run(client.raw.put("known", "1"));
  await clock.run(cluster.split("m"));
  const overloadRule = cluster.faults.add(
    { method: ["GetRegion", "BatchScanRegions"] },
    fault.grpcStatus(GRPC.RESOURCE_EXHAUSTED, "rate limit exceeded"),
  );
  // Distinct keys, so that each lookup is sent and retried separately.
  const pendingLookups = Promise.all(
    [1n, 2n, 3n, 4n].map((id) => client.pd.region(`z${id}`, { timeoutMs: 15_000 })),
  );
  await clock.advance(3_000);
  assert.deepEqual(events, ["PD is overloaded: region lookups are suspended for 8000 ms"]);
  cluster.calls.clear();
  await clock.advance(5_000);
  assert.equal(cluster.calls.get("GetRegion"), 0);
  assert.equal(await clock.run(client.raw.get("known").then((value) => value?.length)), 1);
  assert.ok(await clock.run(client.pd.timestamp()) > 0n);
  const error = await rejectsKind(clock.run(client.pd.region("z", { timeoutMs: 500 })), "connection");
  assert.equal(error.message.split("the circuit breaker is open").length, 2, error.message);
  overloadRule.remove();
  assert.equal((await clock.run(pendingLookups)).filter((region) => region !== undefined).length, 4);
  await clock.run(client.close());
  await cluster.close();
});

test("internal members of Pd that earlier releases exposed still work", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster, { dataMode: "txn" });
  const { pd } = client;
  const { environment } = cluster.connectOptions();
  const operation = new Operation("test", { deadline: Deadline.never(environment.clock), environment });
  const call = { operation, deadline: operation.deadline };
  const ts = await pd.timestampWithin(operation);
  assert.equal(pd.time.last, ts);
  await pd.gcSteps.calls.advanceTxnSafePoint(ts, pd.gcSteps.scope, call);
  assert.equal((await pd.txnSafePointWithin(operation)).ts, ts);
  assert.deepEqual(await pd.meta().stores(call), await pd.stores());
  pd.createBudgets().close(new Error("closed"));
});

test("[PD-055] stores() lists tombstones only with includeRemoved", async () => {
  await using cluster = await Playground.start({ stores: 4 });
  await using client = await connect(cluster);
  const ids = (await client.pd.stores()).map(({ id }) => id);
  await cluster.removeStore(ids[3] ?? 0n);
  assert.deepEqual((await client.pd.stores()).map(({ id }) => id), ids.slice(0, 3));
  const allStores = await client.pd.stores({ includeRemoved: true });
  assert.deepEqual(allStores.map(({ id }) => id), ids);
  assert.deepEqual(allStores.map(({ state }) => state), ["up", "up", "up", "tombstone"]);
});

test("[PD-053] regions() batches many ranges into one request, up to a size limit", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster, { dataMode: "txn" });
  await client.pd.splitRegions(["1100", "1300"]);
  const countRequests = async (length: number): Promise<[regions: number, requests: number]> => {
    const ranges = Array.from({ length }, (_, i) => ({ prefix: `${1000 + i}/` }));
    cluster.calls.clear();
    const regions = await Array.fromAsync(client.pd.regions(ranges));
    return [regions.length, cluster.calls.get("BatchScanRegions")];
  };
  assert.deepEqual(await countRequests(150), [2, 1]);
  assert.deepEqual(await countRequests(600), [3, 2]);
});
