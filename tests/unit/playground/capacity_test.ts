// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Context, GetResponse } from "../../../gen/kvrpcpb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { ManualClock, Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { physicalMsOf } from "../../../src/types.ts";
import { bytes, contextFor, leaderAddress, unary } from "../../helpers/gen_client.ts";
import { withVirtualCluster } from "../../helpers/virtual_cluster.ts";

type Fields = Omit<Partial<Context>, "$typeName">;
type Response = Pick<GetResponse, "regionError">;

interface Store extends AsyncDisposable {
  readonly cluster: Playground;
  readonly clock: ManualClock;
  get(fields?: Fields): Promise<GetResponse>;
  scan(fields?: Fields): Promise<Response>;
  prewrite(fields?: Fields): Promise<Response>;
  /** Returns when each request ended, and the reason of any ServerIsBusy. */
  outcomes(...requests: Promise<Response>[]): Promise<string[]>;
}

/** A store that receives hand-built requests. */
async function start(storeCapacity: PlaygroundOptions["storeCapacity"]): Promise<Store> {
  const clock = new ManualClock();
  const cluster = await Playground.start({ clock, storeCapacity, dataMode: "txn" });
  const region = cluster.regionOf("k");
  const to = [cluster.connectOptions().transport, leaderAddress(cluster, region)] as const;
  const startedAt = clock.now();
  const key = bytes("k");
  return {
    cluster,
    clock,
    get: (fields) =>
      unary(...to, Tikv.method.kvGet, { context: contextFor(region, fields), key, version: 9n }),
    scan: (fields) =>
      unary(...to, Tikv.method.kvScan, { context: contextFor(region, fields), limit: 1, version: 9n }),
    prewrite: (fields) =>
      unary(...to, Tikv.method.kvPrewrite, {
        context: contextFor(region, fields),
        mutations: [{ key, value: key }],
        primaryLock: key,
        startVersion: 1n,
      }),
    outcomes: (...requests) =>
      clock.run(Promise.all(requests.map(async (request) => {
        const reason = (await request).regionError?.serverIsBusy?.reason ?? "ok";
        return `${clock.now() - startedAt} ${reason}`;
      }))),
    [Symbol.asyncDispose]: () => cluster.close(),
  };
}

test("a store serves requests in order, as many at a time as it has workers", async () => {
  await using store = await start({
    serviceMs: ({ method }) => method === "KvScan" ? 25 : 10,
    concurrency: 2,
  });
  const outcomes = await store.outcomes(store.scan(), store.get(), store.get(), store.get(), store.get());
  assert.deepEqual(outcomes, ["25 ok", "10 ok", "20 ok", "30 ok", "35 ok"]);
});

test("an expired get is skipped at no cost, but an expired scan is still served", async () => {
  await using store = await start({ serviceMs: 10 });
  const short = { maxExecutionDurationMs: 5n };
  const outcomes = await store.outcomes(store.get(short), store.get(short), store.scan(short), store.get());
  assert.deepEqual(outcomes, ["10 ok", "10 deadline is exceeded", "20 ok", "30 ok"]);
});

test("a prewrite that expires while it is served costs its time and writes no lock", async () => {
  await using store = await start({ serviceMs: 10 });
  const read = [store.prewrite({ maxExecutionDurationMs: 5n }), store.get()] as const;
  assert.deepEqual(await store.outcomes(...read), ["10 deadline is exceeded", "20 ok"]);
  assert.equal((await read[1]).error, undefined);
});

test("a read reports its time in the queue, and is rejected above its busy threshold", async () => {
  await using store = await start({ serviceMs: 10 });
  const reads = [
    store.get(),
    store.get(),
    store.get({ busyThresholdMs: 10 }),
    store.get({ busyThresholdMs: 10 }),
  ];
  const [, , queued, rejected] = await store.clock.run(Promise.all(reads));
  const times = queued?.execDetailsV2?.timeDetailV2;
  assert.deepEqual([times?.waitWallTimeNs, times?.totalRpcWallTimeNs], [20_000_000n, 30_000_000n]);
  assert.equal(rejected?.regionError?.serverIsBusy?.estimatedWaitMs, 20);
});

test("a full read pool rejects reads but not writes, and accepts reads again once it has drained", async () => {
  await using store = await start({ serviceMs: 1 });
  const outcomes = await store.outcomes(
    ...Array.from({ length: 2_001 }, () => store.get()),
    store.prewrite(),
  );
  assert.deepEqual(outcomes.slice(-3), ["2000 ok", "0 scheduler is busy", "2001 ok"]);
  assert.deepEqual(await store.outcomes(store.scan()), ["2002 ok"]);
});

test("a store that restarts loses its queue, and setStoreCapacity() changes or removes the limit", async () => {
  await using store = await start({ serviceMs: 10 });
  const lost = assert.rejects(store.prewrite(), { kind: "connection" });
  await store.clock.advance(5);
  await store.cluster.stopStore(1n);
  await store.cluster.startStore(1n);
  await lost;
  store.cluster.setStoreCapacity(1n, { serviceMs: 100 });
  const read = store.get();
  assert.deepEqual([await store.outcomes(read), (await read).error], [["105 ok"], undefined]);
  store.cluster.setStoreCapacity(1n, undefined);
  assert.deepEqual(await store.outcomes(store.get()), ["105 ok"]);
});

test("a lock wait occupies no worker", () =>
  withVirtualCluster(async ({ client, clock, sleep }) => {
    const [holder, waiter] = [
      await client.begin({ mode: "pessimistic" }),
      await client.begin({ mode: "pessimistic" }),
    ];
    await holder.getForUpdate("k");
    const waiting = waiter.getForUpdate("k");
    await sleep(100);
    const startedAt = clock.now();
    await holder.get("other");
    assert.equal(clock.now() - startedAt, 10);
    await holder.rollback();
    await waiting;
    await waiter.rollback();
  }, { stores: 1, storeCapacity: { serviceMs: 10 } }));

test("PD queues its requests, and a batch of timestamps is one request", () =>
  withVirtualCluster(async ({ client, cluster, clock, sleep }) => {
    await client.pd.timestamp();
    await sleep(10);
    cluster.setPdCapacity({ serviceMs: 10 });
    const startedAt = clock.now();
    await Promise.all([client.pd.stores(), ...Array.from({ length: 50 }, () => client.pd.timestamp())]);
    assert.equal(clock.now() - startedAt, 20);
  }));

test("with tsoStepMs, timestamps increase while their physical part advances in steps", () =>
  withVirtualCluster(async ({ client, clock, sleep }) => {
    const startedAt = clock.now();
    const timestamps = [];
    for (let i = 0; i < 6; i++) {
      timestamps.push(await client.pd.timestamp());
      await sleep(20);
    }
    assert.deepEqual(timestamps.map((ts) => physicalMsOf(ts) - startedAt), [0, 0, 0, 50, 50, 100]);
    assert.equal(new Set(timestamps).size, 6);
  }, { tsoStepMs: 50 }));

test("an invalid capacity or step is rejected", async () => {
  const invalid = [{}, { serviceMs: -1 }, { serviceMs: "1" }, { serviceMs: 1, concurrency: 0.5 }];
  for (const storeCapacity of invalid) {
    await assert.rejects(Playground.start({ storeCapacity } as PlaygroundOptions), RangeError);
  }
  await assert.rejects(
    Playground.start({ pdCapacity: { serviceMs: 1, workers: 2 } } as PlaygroundOptions),
    TypeError,
  );
  await assert.rejects(Playground.start({ tsoStepMs: 0 }), RangeError);
});
