// SPDX-License-Identifier: Apache-2.0
// Batch wait policies, in virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClientOptions, connect } from "../../../mod.ts";
import { fault, ManualClock, Playground } from "../../../src/playground/mod.ts";
import { HIGH_TASK_PRIORITY } from "../../../src/rpc/batch/stream_pool.ts";
import { ScriptedStore } from "../../helpers/scripted_store.ts";

/** Returns the batch sizes of 40 gets that start `gapMs` apart, with a store latency of 20 ms. */
async function batchSizes(options: ClientOptions, gapMs: number): Promise<number[]> {
  const clock = new ManualClock();
  const cluster = await Playground.start({ stores: 1, clock });
  const sizes: number[] = [];
  const client = await clock.run(connect(cluster, {
    ...options,
    observe: (event) => event.type === "batch" && sizes.push(event.commands),
  }));
  try {
    await clock.run(client.raw.put("key", "value"));
    sizes.length = 0;
    cluster.faults.add({ method: "RawGet" }, fault.delay(20));
    const gets: Promise<unknown>[] = [];
    for (let index = 0; index < 40; index++) {
      gets.push(client.raw.get("key"));
      await clock.advance(gapMs);
    }
    assert.deepEqual(await clock.run(Promise.all(gets)), Array(40).fill(new TextEncoder().encode("value")));
    return sizes;
  } finally {
    await clock.run(client.close());
    await clock.run(cluster.close());
  }
}

const SINGLE_COMMAND_BATCHES = Array(40).fill(1);
const sizesOf = (store: ScriptedStore): number[] =>
  store.streams.flatMap(({ batches }) => batches.map(({ length }) => length));

test("[RPC-015] [CFG-008] commands are not delayed by default, or by the overload policy on an idle store", async () => {
  assert.deepEqual(await batchSizes({ maxBatchWaitMs: 10 }, 1), SINGLE_COMMAND_BATCHES);
  assert.deepEqual(
    await batchSizes({ batchPolicy: "overload", maxBatchWaitMs: 10 }, 1),
    SINGLE_COMMAND_BATCHES,
  );
});

test("[RPC-015] [CFG-008] [CFG-010] a batch is flushed when it reaches batchWaitSize or maxBatchSize, or after maxBatchWaitMs", async () => {
  const alwaysPolicy = { batchPolicy: "always", maxBatchWaitMs: 100 } as const;
  assert.deepEqual(await batchSizes(alwaysPolicy, 1), [8, 8, 8, 8, 8]);
  assert.deepEqual(await batchSizes({ ...alwaysPolicy, batchWaitSize: 15 }, 1), [15, 15, 10]);
  assert.deepEqual(await batchSizes({ ...alwaysPolicy, maxBatchSize: 5 }, 1), Array(8).fill(5));
  assert.deepEqual(await batchSizes({ ...alwaysPolicy, maxBatchWaitMs: 3.5 }, 1), Array(10).fill(4));
});

test("[RPC-015] [CFG-008] the adaptive policy delays a batch only if requests are frequent and concurrent", async () => {
  const adaptivePolicy = { batchPolicy: "adaptive", maxBatchWaitMs: 10 } as const;
  assert.deepEqual(await batchSizes(adaptivePolicy, 1), [...Array(7).fill(1), 8, 8, 8, 8, 1]);
  assert.deepEqual(await batchSizes(adaptivePolicy, 11), SINGLE_COMMAND_BATCHES);
});

test("[CFG-008] a custom batch policy delays batches according to its parameters", async () => {
  const sizes = (batchPolicy: ClientOptions["batchPolicy"], gapMs: number) =>
    batchSizes({ batchPolicy, maxBatchWaitMs: 10 }, gapMs);
  // The initial put also counts as a request arrival.
  const afterSingles = (singles: number, rest: number[]): number[] => [...Array(singles).fill(1), ...rest];
  assert.deepEqual(await sizes({ strategy: "interval" }, 1), await sizes("adaptive", 1));
  assert.deepEqual(await sizes({ strategy: "interval", weight: 1 }, 1), afterSingles(1, [8, 8, 8, 8, 7]));
  assert.deepEqual(
    await sizes({ strategy: "interval", maxInterval: 1 }, 1),
    afterSingles(1, [8, 8, 8, 8, 7]),
  );
  assert.deepEqual(await sizes({ strategy: "interval", threshold: 0.05 }, 1), SINGLE_COMMAND_BATCHES);
  assert.deepEqual(await sizes({ strategy: "probability" }, 1), afterSingles(3, [8, 8, 8, 8, 5]));
  assert.deepEqual(await sizes({ strategy: "probability" }, 11), SINGLE_COMMAND_BATCHES);
  // Two single-command batches (the put and the first get) lower the moving average batch size from its
  // initial 8 to 5.48.
  const intervalPolicy = { strategy: "interval", weight: 1 } as const;
  assert.equal((await sizes({ ...intervalPolicy, roundSizeUpAt: 0.8 }, 1))[1], 5);
  assert.equal((await sizes({ ...intervalPolicy, roundSizeUpAt: 0.4 }, 1))[1], 6);
});

test("[RPC-015] under the adaptive policy a sequential caller never waits", async () => {
  const store = new ScriptedStore({ autoRespond: true, settings: { batchPolicy: "adaptive" } });
  // The clock does not advance, so any wait would hang.
  for (let key = 0; key < 50; key++) assert.equal(await store.get(key), key);
});

test("[RPC-015] [CFG-010] commands wait while the store reports a load above the threshold", async () => {
  const store = new ScriptedStore({ settings: { batchPolicy: "overload", overloadThreshold: 150 } });
  const isDelayedAfter = async (transportLayerLoad: bigint): Promise<boolean> => {
    const respond = async (get: Promise<unknown>): Promise<void> => {
      await store.clock.advance(1);
      store.stream(0).respond(store.stream(0).batches.at(-1) ?? [], { transportLayerLoad });
      await get;
    };
    await respond(store.get(1));
    const before = sizesOf(store).length;
    const get = store.get(2);
    await store.settle();
    const isDelayed = sizesOf(store).length === before;
    await respond(get);
    return isDelayed;
  };
  assert.equal(await isDelayedAfter(150n), false);
  assert.equal(await isDelayedAfter(151n), true);
  assert.equal(await isDelayedAfter(0n), false);
});

test("[RPC-015] a high-priority command flushes the pending batch immediately", async () => {
  const store = new ScriptedStore({ autoRespond: true, settings: { batchPolicy: "always" } });
  const delayedCall = store.get(1);
  await store.settle();
  assert.deepEqual(sizesOf(store), []);
  assert.deepEqual(await Promise.all([delayedCall, store.get(2, { priority: HIGH_TASK_PRIORITY })]), [1, 2]);
  assert.deepEqual(sizesOf(store), [2]);
});

test("[RPC-015] a delayed command is not sent and leaks no timer after an abort or close()", async () => {
  const store = new ScriptedStore({ autoRespond: true, settings: { batchPolicy: "always" } });
  const controller = new AbortController();
  const aborted = store.get(1, { signal: controller.signal });
  await store.settle();
  controller.abort(new Error("enough"));
  await assert.rejects(aborted, /enough/);
  assert.equal(store.clock.pendingTimers, 0);
  const closed = store.get(2);
  await store.settle();
  store.client.close();
  await assert.rejects(closed, { kind: "closed", isMaybeExecuted: false });
  assert.deepEqual([store.clock.pendingTimers, sizesOf(store)], [0, []]);
});

test("[CFG-008] [CFG-010] invalid batch wait options are rejected", async () => {
  await using cluster = await Playground.start();
  for (const options of [{ batchPolicy: "turbo" }, { maxBatchWaitMs: 0 }, { batchWaitSize: 1.5 }]) {
    await assert.rejects(connect(cluster, options as never), new RegExp(`"${Object.keys(options)}"`));
  }
  await assert.rejects(connect(cluster, { batchPolicy: {} as never }), /"batchPolicy.strategy"/);
  const batchPolicy = { strategy: "interval", weight: 2 } as const;
  await assert.rejects(connect(cluster, { batchPolicy }), /"batchPolicy.weight"/);
});
