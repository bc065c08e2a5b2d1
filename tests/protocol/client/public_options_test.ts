// SPDX-License-Identifier: Apache-2.0
// Checks that `connect()` passes each option and hook to its layer. The layers' tests cover the details.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fromBinary } from "@bufbuild/protobuf";
import { type PrewriteRequest, PrewriteRequestSchema } from "../../../gen/kvrpcpb_pb.ts";
import {
  type Client,
  compareBytes,
  connect,
  type ConnectOptions,
  type Interceptor,
  keyAfter,
  logicalOf,
  physicalMsOf,
  prefixEnd,
  ReadDetails,
  timestampOf,
  type Transport,
} from "../../../mod.ts";
import { createMetrics } from "../../../src/metrics/mod.ts";
import { fault, ManualClock, Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";

interface Fixture extends AsyncDisposable {
  readonly clock: ManualClock;
  readonly cluster: Playground;
  readonly client: Client;
  /** The unary calls and streams opened on the transport. */
  readonly wire: readonly { readonly path: string; readonly lane: unknown; readonly body: unknown }[];
  /** The sum of the samples of a metric whose labels contain `labels`. */
  readonly metric: (name: string, labels?: string) => number;
}

async function start(options: ConnectOptions = {}, clusterOptions: PlaygroundOptions = {}): Promise<Fixture> {
  const clock = new ManualClock();
  const cluster = await Playground.start({ clock, ...clusterOptions });
  const metrics = createMetrics({ prefix: "" });
  const wire: Fixture["wire"][number][] = [];
  const inner = cluster.connectOptions().transport;
  const transport = new Proxy(inner, {
    get(_, name: keyof Transport): unknown {
      const member = inner[name];
      if (typeof member !== "function") return member;
      return (...args: [{ lane?: number }, string, unknown]) => {
        if (name === "unary" || name === "stream") {
          wire.push({ path: args[1], lane: args[0].lane, body: args[2] });
        }
        return Reflect.apply(member, inner, args);
      };
    },
  });
  const client = await clock.run(connect(cluster, { transport, observe: metrics.observe, ...options }));
  return {
    clock,
    cluster,
    client,
    wire,
    metric: (name, labels = "") =>
      metrics.text().split("\n").filter((line) => line.split(/[{ ]/)[0] === name && line.includes(labels))
        .reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0),
    async [Symbol.asyncDispose](): Promise<void> {
      await clock.run(client.close());
      await cluster.close();
    },
  };
}

function getMany({ clock, client }: Fixture, length: number): Promise<unknown> {
  return clock.run(Promise.all(Array.from({ length }, (_, index) => client.raw.get(`k${index}`))));
}

/** Decodes the prewrite requests. Requires `maxBatchSize: 0`. */
function prewritesOf({ wire }: Fixture): PrewriteRequest[] {
  return wire.filter(({ path }) => path.endsWith("/KvPrewrite"))
    .map(({ body }) => fromBinary(PrewriteRequestSchema, body as Uint8Array));
}

function text(bytes: Uint8Array | undefined): string {
  return new TextDecoder().decode(bytes);
}

test("[CFG-009] [RPC-009] [RPC-014] maxBatchSize limits the commands of a batch, and 0 sends unary calls", async () => {
  for (const [maxBatchSize, batches, unary] of [[128, 1, 0], [4, 3, 0], [0, 0, 12]] as const) {
    await using fixture = await start({ maxBatchSize });
    await getMany(fixture, 1);
    const [before, startIndex] = [fixture.metric("batch_requests_count"), fixture.wire.length];
    await getMany(fixture, 12);
    assert.equal(fixture.metric("batch_requests_count") - before, batches);
    assert.equal(fixture.wire.slice(startIndex).filter(({ path }) => path.endsWith("/RawGet")).length, unary);
  }
});

test("[CFG-001] [RPC-002] a busy client uses up to connectionsPerStore connections", async () => {
  for (const connectionsPerStore of [1, 3]) {
    await using fixture = await start({ connectionsPerStore });
    fixture.cluster.faults.add({ method: "RawGet" }, fault.delay(5));
    // Admission control sends a large burst at once only after a smaller one.
    await getMany(fixture, 300);
    // A connection is full with 1,024 requests.
    await getMany(fixture, 2_100);
    const connectionIndexes = fixture.wire.filter(({ path }) => path.endsWith("/BatchCommands")).map((
      { lane },
    ) => lane);
    assert.equal(new Set(connectionIndexes).size, connectionsPerStore);
  }
});

test("[CFG-022] a PD request is retried after pdTimeoutMs", async () => {
  await using fixture = await start({ pdTimeoutMs: 700 });
  const { clock, cluster, client } = fixture;
  cluster.calls.clear();
  cluster.faults.add({ method: "GetRegion", times: 1 }, fault.dropRequest());
  const region = client.pd.region("k");
  await clock.advance(699);
  assert.equal(cluster.calls.get("GetRegion"), 1);
  await clock.advance(600);
  assert.equal(cluster.calls.get("GetRegion"), 2);
  assert.ok(await clock.run(region));
});

test("[CFG-012] [REG-001] [REG-005] a cached region is reloaded after it has been idle for regionCacheTtlMs", async () => {
  await using fixture = await start({ regionCacheTtlMs: 10_000 });
  const countLookupsAfter = async (idleMs: number): Promise<number> => {
    await fixture.clock.advance(idleMs);
    await getMany(fixture, 1);
    return fixture.metric("load_region_cache_seconds_count");
  };
  assert.deepEqual([
    await countLookupsAfter(0),
    await countLookupsAfter(5_000),
    await countLookupsAfter(60_000),
  ], [1, 1, 2]);
});

test("[CFG-014] [REG-034] the health check of an unresponsive store times out after storeLivenessTimeoutMs", async () => {
  await using fixture = await start({ storeLivenessTimeoutMs: 250, attemptTimeoutMs: 100 });
  const { clock, cluster, client, metric } = fixture;
  await getMany(fixture, 1);
  cluster.network.setLink(cluster.stores()[0]?.address ?? "", "silent");
  await assert.rejects(clock.run(client.raw.get("k", { timeoutMs: 500 })));
  assert.equal(metric("kv_status_api_duration_sum") / metric("kv_status_api_duration_count"), 0.25);
});

test("[RPC-029] [KS-004] [TXN-017] [TXN-020] [OBS-053] [OBS-067] [OBS-068] [RC-015] [REG-053] client and call options are set in the request's Context", async () => {
  await using fixture = await start({
    maxBatchSize: 0,
    attemptTimeoutMs: 700,
    resourceControl: true,
    requestTrace: { id: "0a0b", log: ["writes"] },
  }, { apiVersion: 2 });
  const { clock, client } = fixture;
  await clock.run(client.pd.resourceGroups.add("reports", { unitsPerSecond: 1_000, priority: 3 }));
  const options = { requestSource: "nightly", resourceGroup: "reports", resourceGroupTag: Uint8Array.of(7) };
  // The first request loads the resource group and its priority.
  for (const key of "ab") await clock.run(client.transaction((txn) => txn.put(key, "v"), options));
  const context = prewritesOf(fixture)[1]?.context ?? assert.fail("no prewrite");
  assert.deepEqual([context.apiVersion, context.keyspaceName], [2, "DEFAULT"]);
  assert.equal(context.maxExecutionDurationMs, 700n);
  assert.deepEqual([[...context.traceId], context.traceControlFlags], [[10, 11], 4n]);
  assert.deepEqual([context.requestSource, [...context.resourceGroupTag]], ["leader_nightly", [7]]);
  const { resourceGroupName, overridePriority } = context.resourceControlContext ?? {};
  assert.deepEqual([resourceGroupName, overridePriority], ["reports", 3n]);
});

test("[TXN-035] [TXN-074] [TXN-097] an async commit prewrite uses the first key as the primary, and lists the secondaries only in the primary's batch", async () => {
  await using fixture = await start({ maxBatchSize: 0, dataMode: "txn" }, { splitKeys: ["m"] });
  const txn = await fixture.clock.run(fixture.client.begin());
  for (const key of ["z", "a", "b"]) txn.put(key, "v");
  await fixture.clock.run(txn.commit());
  const sent = prewritesOf(fixture).map(({ mutations, primaryLock, secondaries, startVersion }) => [
    mutations.map(({ key }) => text(key)),
    text(primaryLock),
    secondaries.map(text),
    startVersion,
  ]);
  assert.deepEqual(sent.sort(), [[["a", "b"], "a", ["b", "z"], txn.startTs], [["z"], "a", [], txn.startTs]]);
});

test("[CFG-031] [OBS-043] [TXN-021] [TXN-040] [TXN-072] 1PC, async commit and 2PC send the expected RPCs, fetch two timestamps and invoke their callbacks", async () => {
  const rows = [
    ["1pc", "a", ["KvPrewrite"], []],
    ["async", "az", ["KvPrewrite", "KvPrewrite", "KvCommit", "KvCommit"], ["commit"]],
    ["2pc", "az", ["KvPrewrite", "KvPrewrite", "KvCommit", "KvCommit"], ["commit"]],
  ] as const;
  for (const [commit, keys, requests, tasks] of rows) {
    const [sent, paths, kinds, done]: [string[], string[], string[], Promise<void>[]] = [[], [], [], []];
    const record: Interceptor = (call, next) => (sent.push(call.method), next(call));
    await using fixture = await start({ interceptors: [record], dataMode: "txn" }, { splitKeys: ["m"] });
    await fixture.clock.run(
      fixture.client.transaction((txn) => [...keys].forEach((key) => txn.put(key, "v")), {
        commit,
        onCommit: ({ path }) => paths.push(path),
        onBackground: (task) => (kinds.push(task.kind), done.push(task.done)),
      }),
    );
    await fixture.clock.run(Promise.all(done));
    assert.deepEqual([sent, paths, kinds], [requests, [commit], tasks]);
    assert.equal(fixture.cluster.calls.get("Tso"), 2);
  }
});

test("[RPC-020] the first interceptor is the outermost", async () => {
  const steps: string[] = [];
  const makeInterceptor = (name: string): Interceptor => async (call, next) => {
    steps.push(`${name} in`);
    const response = await next(call);
    steps.push(`${name} out`);
    return response;
  };
  await using fixture = await start({ interceptors: [makeInterceptor("a"), makeInterceptor("b")] });
  await getMany(fixture, 1);
  assert.deepEqual(steps, ["a in", "b in", "b out", "a out"]);
});

test("[OBS-076] [CFG-028] the logger receives a line for a retry, and the tracer a span for the call", async () => {
  const [lines, spans]: [string[], string[]] = [[], []];
  const log = (line: string): number => lines.push(line);
  await using fixture = await start({
    logger: { debug: log, info: log, warn: log, error: log },
    tracer: {
      startSpan: (name) => ({ setAttribute: () => {}, end: () => void spans.push(name) }),
    },
  });
  fixture.cluster.faults.add({ method: "RawGet", times: 1 }, fault.serverIsBusy());
  await getMany(fixture, 1);
  assert.ok(lines.some((line) => /raw\.get.*tikvServerBusy/.test(line)), lines.join("\n"));
  assert.deepEqual(spans.filter((name) => name === "raw.get"), ["raw.get"]);
});

test("[OBS-002] [OBS-004] [OBS-007] [OBS-019] [OBS-033] [OBS-038] [RPC-027] [RPC-035] [REG-020] a read with retries updates the backoff, RPC, batch and region metrics", async () => {
  await using fixture = await start({ zone: "a" });
  const { clock, cluster, client, metric } = fixture;
  for (const { id } of cluster.stores()) {
    cluster.labelStore(id, { zone: "a" });
    cluster.setSlowScore(id, 100);
  }
  await clock.run(client.transaction((txn) => txn.put("k", "v")));
  cluster.faults.add({ method: "KvGet", times: 1 }, fault.resetConnection());
  cluster.faults.add({ method: "KvGet", times: 1 }, fault.serverIsBusy());
  const snapshot = await clock.run(
    client.snapshot({ requestSource: "report", replicaRead: "prefer-leader" }),
  );
  await clock.run(snapshot.get("k"));
  // The client requests health feedback from a slow store once its last report is stale.
  await clock.advance(16_000);
  await clock.run(snapshot.get("other"));
  await clock.advance(1_000);
  const samples = [
    ["backoff_seconds_count", "serverBusy"],
    ["source_request_seconds_count", "report"],
    ["rpc_err_total"],
    ["batch_request_stage_duration_seconds_count"],
    ["health_feedback_ops_counter"],
    ["read_request_bytes_sum", "leader"],
    ["load_region_total"],
  ] as const;
  assert.deepEqual(samples.filter(([name, labels]) => metric(name, labels) === 0), []);
});

test("[OBS-005] network latency is recorded if the store reports its processing time", async () => {
  // Uses the system clock, because virtual time does not advance while a store processes a request.
  await using cluster = await Playground.start();
  const metrics = createMetrics({ prefix: "" });
  await using client = await connect(cluster, { observe: metrics.observe });
  await (await client.snapshot()).get("k");
  assert.match(metrics.text(), /^rpc_net_latency_seconds_count\{.*\} [1-9]/m);
});

test("[OBS-061] [OBS-064] [OBS-065] [RPC-025] ReadDetails records a snapshot's requests and TiKV's scan details", async () => {
  await using fixture = await start();
  await fixture.clock.run(fixture.client.transaction((txn) => txn.put("a", "v")));
  const details = new ReadDetails();
  const snapshot = await fixture.clock.run(fixture.client.snapshot({ details }));
  fixture.cluster.faults.add({ method: "KvGet" }, fault.delay(25));
  for (const key of ["a", "b"]) await fixture.clock.run(snapshot.get(key));
  assert.match(String(details), /^requests: 2 KvGet in 50 ms;.* versions: 1 of 1;/);
});

test("[TXN-169] [TXN-171] client.locks lists a lock and its waiter", async () => {
  await using fixture = await start();
  const { clock, client } = fixture;
  const holder = await clock.run(client.begin({ mode: "pessimistic" }));
  const waiter = await clock.run(client.begin({ mode: "pessimistic" }));
  await clock.run(holder.lock(["k"]));
  const lockPromise = waiter.lock(["k"]);
  await clock.advance(1_500);
  const lockWaits = client.locks.waiting().map(({ callerTs, lockTs, key }) => [callerTs, lockTs, text(key)]);
  assert.deepEqual(lockWaits, [[waiter.startTs, holder.startTs, "k"]]);
  const [lock] = await clock.run(Array.fromAsync(client.locks.scan({})));
  assert.deepEqual([text(lock?.primaryLock), lock?.lockVersion], ["k", holder.startTs]);
  await clock.run(holder.rollback());
  await clock.run(lockPromise);
  assert.deepEqual(client.locks.waiting(), []);
  await clock.run(waiter.rollback());
});

test("[TXN-133] [TXN-136] a pipelined transaction is throttled by writeThrottleRatio and sends BroadcastTxnStatus", async () => {
  const measureElapsedMs = async (writeThrottleRatio: number): Promise<number> => {
    await using fixture = await start();
    const { clock, cluster, client } = fixture;
    cluster.faults.add({ method: "KvFlush" }, fault.delay(100));
    await clock.run(client.transaction(async (txn) => {
      for (const key of "abc") {
        txn.put(key, "v");
        await txn.ready();
      }
    }, { pipelined: { flushBytes: 1, writeThrottleRatio } }));
    const elapsedMs = clock.now();
    await clock.advance(1_000);
    assert.ok(cluster.calls.get("BroadcastTxnStatus") > 0);
    return elapsedMs;
  };
  assert.ok(await measureElapsedMs(0.75) >= await measureElapsedMs(0) + 300);
});

test("[TXN-006] [TXN-156] [TXN-060] the exported key and timestamp helpers work with the client's values", async () => {
  await using fixture = await start();
  const txn = await fixture.clock.run(fixture.client.begin());
  assert.equal(timestampOf(BigInt(physicalMsOf(txn.startTs)), BigInt(logicalOf(txn.startTs))), txn.startTs);
  assert.equal(txn.isReadOnly, true);
  for (const key of ["b", "a", "a\0", "ab"]) txn.put(key, "v");
  assert.equal(txn.isReadOnly, false);
  const a = Uint8Array.of(0x61);
  const keys = await fixture.clock.run(txn.scanKeys({ start: keyAfter(a), end: prefixEnd(a) }).toArray());
  assert.deepEqual(keys.map(text), ["a\0", "ab"]);
  assert.deepEqual(keys.toReversed().sort(compareBytes), keys);
  await fixture.clock.run(txn.rollback());
});
