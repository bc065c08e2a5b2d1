// SPDX-License-Identifier: Apache-2.0
// Latency breakdowns in slow-call and hung-request events and in errors.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClientEvent, type ConnectOptions, TikvError } from "../../../mod.ts";
import { Pd } from "../../../src/pd/mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { ManualClock } from "../../../src/testing/mod.ts";
import { startVirtualCluster, type VirtualCluster } from "../../helpers/virtual_cluster.ts";

type EventOf<T extends ClientEvent["type"]> = Extract<ClientEvent, { type: T }>;

interface Fixture extends VirtualCluster {
  eventsOf<T extends ClientEvent["type"]>(type: T): EventOf<T>[];
}

async function start(options: ConnectOptions = {}): Promise<Fixture> {
  const clock = new ManualClock(1_700_000_000_000);
  const events: ClientEvent[] = [];
  return {
    ...await startVirtualCluster({ clock }, { observe: (event) => events.push(event), ...options }),
    eventsOf: <T extends ClientEvent["type"]>(type: T) =>
      events.filter((event): event is EventOf<T> => event.type === type),
  };
}

test("[REG-059] a slow successful call emits a slow-call event with a latency breakdown and no keys", async () => {
  await using fixture = await start({ slowCallMs: 300 });
  const { clock, cluster, client, eventsOf } = fixture;
  await clock.run(client.raw.put("secret", "1"));
  assert.deepEqual(eventsOf("slow-call"), []);

  using _delayRule = cluster.faults.add({ method: "RawGet", times: 1 }, fault.delay(400));
  using _regionErrorRule = cluster.faults.add({ method: "RawGet", times: 1 }, fault.notLeader());
  assert.ok(await clock.run(client.raw.get("secret")));

  const [slowCall, ...extraEvents] = eventsOf("slow-call");
  assert.deepEqual(extraEvents, []);
  assert.ok(slowCall !== undefined && slowCall.durationMs >= 400);
  assert.equal(slowCall.operation, "raw.get");
  assert.equal(slowCall.error, undefined);
  const [request] = slowCall.requests;
  assert.equal(request?.method, "RawGet");
  assert.ok(request !== undefined && request.totalMs >= 400 && request.count === 2);
  assert.equal(typeof request.storeId, "bigint");
  assert.equal(typeof request.regionId, "bigint");
  assert.ok(slowCall.waits.every(({ waitedMs }) => waitedMs > 0));
  assert.doesNotMatch(JSON.stringify({ slow: slowCall }), /secret|736563/);
});

test("[REG-059] [OBS-066] a slow transaction emits one slow-call event that includes its requests and TSO waits", async () => {
  await using fixture = await start({ slowCallMs: 300 });
  const { clock, cluster, client, eventsOf } = fixture;
  await clock.run(client.transaction((txn) => txn.put("k", "0")));
  using _delayRule = cluster.faults.add({ method: "KvGet" }, fault.delay(100));
  cluster.stallTso(50);
  await clock.run(client.transaction(async (txn) => {
    for (const key of ["a", "b", "c"]) await txn.get(key);
    txn.put("k", "1");
  }));
  const [slowCall] = eventsOf("slow-call");
  assert.equal(slowCall?.operation, "transaction");
  assert.deepEqual(slowCall.requests.map(({ method, totalMs }) => [method, totalMs >= 300])[0], [
    "KvGet",
    true,
  ]);
  assert.ok((slowCall.steps.timestamp ?? 0) >= 50);
  assert.equal(eventsOf("slow-call").length, 1, "none of its calls was slow");
});

test("[REG-059] [OBS-008] each scan page emits a call event, and an abandoned prefetch is not reported as a failure", async () => {
  await using fixture = await start({ slowCallMs: 300 });
  const { clock, cluster, client, eventsOf } = fixture;
  await clock.run(Promise.all([1, 2, 3, 4].map((key) => client.raw.put(`k${key}`, "1"))));
  const calls = (): unknown[] =>
    eventsOf("call").flatMap(({ operation, error }) => operation === "raw.scan" ? [error] : []);
  using _delayRule = cluster.faults.add({ method: "RawScan", times: 1 }, fault.delay(400));
  const range = { start: "k1", end: "k5" };
  assert.equal((await clock.run(client.raw.scan(range, { batchSize: 2, limit: 4 }).toArray())).length, 4);
  assert.deepEqual(calls(), [undefined, undefined]);
  assert.deepEqual(eventsOf("slow-call").map(({ operation, requests }) => [operation, requests[0]?.method]), [
    ["raw.scan", "RawScan"],
  ]);
  using _dropRule = cluster.faults.add({ method: "RawScan", times: 1 }, fault.dropRequest());
  cluster.faults.add({ method: "RawScan" }, fault.delay(1));
  const earlyExitScan = (async () => {
    for await (const _ of client.raw.scan(range, { batchSize: 1 })) break;
  })();
  await clock.run(earlyExitScan);
  await clock.advance(10);
  assert.ok(!calls().includes("other"), "leaving early is no failure");
});

test("[RPC-034] hung-request is emitted while a request hangs, and again each time its wait doubles", async () => {
  await using fixture = await start({ hungRequestMs: 1_000, attemptTimeoutMs: 60_000, timeoutMs: 10_000 });
  const { clock, cluster, client, eventsOf } = fixture;
  await clock.run(client.raw.put("k", "1"));
  using _dropRule = cluster.faults.add({ method: "RawGet" }, fault.dropRequest());
  const reads = Promise.allSettled([client.raw.get("k"), client.raw.get("k")]);
  await clock.advance(1_600);
  const [hungEvent, ...extraEvents] = eventsOf("hung-request");
  assert.deepEqual(extraEvents, []);
  assert.ok(hungEvent !== undefined && hungEvent.waitedMs >= 1_000);
  const { method, requests, operation } = hungEvent;
  assert.deepEqual({ method, requests, operation }, { method: "RawGet", requests: 2, operation: "raw.get" });
  assert.equal(typeof hungEvent.storeId, "bigint");
  await clock.run(reads);
  const waits = eventsOf("hung-request").map(({ waitedMs }) => waitedMs);
  assert.ok(waits.length >= 3 && waits.length <= 4, `${waits}`);
});

test("[ORA-012] [PD-082] TSO batches report their latency, and slow-timestamp is emitted at most once a minute", async () => {
  await using fixture = await start();
  const { clock, cluster, client, eventsOf } = fixture;
  await clock.run(client.pd.timestamp());
  assert.deepEqual(eventsOf("slow-timestamp"), []);
  for (let round = 0; round < 3; round++) {
    cluster.stallTso(45);
    await clock.run(Promise.all([client.pd.timestamp(), client.pd.timestamp()]));
  }
  assert.deepEqual(eventsOf("slow-timestamp").map(({ requests }) => requests), [1]);
  const last = eventsOf("timestamps").at(-1);
  assert.equal(last?.waitsMs.length, 2);
  assert.ok(last.durationMs >= 45 && last.waitsMs.every((ms) => ms >= 45));
  await clock.advance(60_000);
  cluster.stallTso(45);
  await clock.run(client.pd.timestamp());
  assert.deepEqual(eventsOf("slow-timestamp").map(({ requests }) => requests), [1, 3]);
});

test("[REG-059] with slowCallMs, an error's context includes successful requests, even without an observer", async () => {
  await using fixture = await start({ observe: undefined, slowCallMs: 60_000, timeoutMs: 3_000 });
  const { clock, cluster, client } = fixture;
  await clock.run(client.transaction((txn) => txn.put("k", "1")));
  using _delayRule = cluster.faults.add({ method: "KvGet" }, fault.delay(50));
  const txnPromise = client.transaction(async (txn) => {
    await txn.get("k");
    txn.insert("k", "2");
  });
  const error = await clock.run(txnPromise.then(() => undefined, (error: unknown) => error));
  assert.ok(TikvError.is(error) && error.kind === "key-exists");
  const get = error.context.requests?.find(({ method }) => method === "KvGet");
  assert.ok(get !== undefined && get.errors === 0 && get.totalMs >= 50);
});

test("[REG-059] a timeout error lists the failed requests and their durations, even without an observer", async () => {
  await using fixture = await start({ observe: undefined, timeoutMs: 3_000, attemptTimeoutMs: 1_000 });
  const { clock, cluster, client } = fixture;
  await clock.run(client.raw.put("k", "1"));
  using _dropRule = cluster.faults.add({ method: "RawGet" }, fault.dropRequest());
  const error = await clock.run(client.raw.get("k").then(() => undefined, (error: unknown) => error));
  assert.ok(TikvError.is(error));
  const { requests = [], attempts } = error.context;
  assert.equal(requests.reduce((sum, { count }) => sum + count, 0), attempts);
  assert.ok(requests.every(({ method, errors, count }) => method === "RawGet" && errors === count));
  assert.ok(requests.reduce((sum, { totalMs }) => sum + totalMs, 0) >= 2_000);
});

test("a PD call emits a call event, and a slow-call event if it exceeds slowCallMs", async () => {
  await using fixture = await start({ slowCallMs: 50 });
  const { clock, cluster, client, eventsOf } = fixture;
  await clock.run(client.pd.timestamp());
  assert.deepEqual(eventsOf("slow-call"), []);
  using _delayRule = cluster.faults.add({ method: "GetAllStores" }, fault.delay(252));
  await clock.run(client.pd.stores());
  await assert.rejects(clock.run(client.pd.stores({ timeoutMs: 100 })), { kind: "timeout" });

  const calls = [["pd.stores", 252, undefined], ["pd.stores", 100, "timeout"]];
  const summary = ({ operation, durationMs, error }: EventOf<"call" | "slow-call">) => [
    operation,
    Math.round(durationMs),
    error,
  ];
  assert.deepEqual(eventsOf("call").map(summary), [["pd.timestamp", 0, undefined], ...calls]);
  assert.deepEqual(eventsOf("slow-call").map(summary), calls);
  const requests = eventsOf("slow-call")[0]?.requests.map(({ method, totalMs }) => [method, totalMs]);
  assert.deepEqual(requests, [["GetAllStores", 252]]);
});

test("Pd.connect() accepts slowCallMs", async () => {
  await using fixture = await start();
  const { clock, cluster } = fixture;
  const { pd: endpoints, ...options } = cluster.connectOptions();
  const slowCall: string[] = [];
  const observe = (event: ClientEvent) => void (event.type === "slow-call" && slowCall.push(event.operation));
  const { transport, environment } = options;
  const pd = await clock.run(Pd.connect([...endpoints], { transport, environment, observe, slowCallMs: 50 }));
  using _delayRule = cluster.faults.add({ method: "GetAllStores" }, fault.delay(100));
  await clock.run(pd.stores().finally(() => pd.close()));
  assert.deepEqual(slowCall, ["pd.stores"]);
});
