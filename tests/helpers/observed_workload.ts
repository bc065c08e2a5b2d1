// SPDX-License-Identifier: Apache-2.0
// A workload, including faults, that exercises the client's metrics.

import { type Client, connect, type ConnectOptions, type Observer } from "../../mod.ts";
import { fault, Playground } from "../../src/playground/mod.ts";
import { until } from "./until.ts";

export interface Observed extends AsyncDisposable {
  readonly cluster: Playground;
  readonly client: Client;
}

/** Starts a playground on TCP ports and a client that reports to `observe`. */
export async function startObserved(observe: Observer, options: ConnectOptions = {}): Promise<Observed> {
  const cluster = await Playground.start({ stores: 3, ports: {}, apiVersion: 2, splitKeys: ["k3", "k6"] });
  for (const { id } of cluster.stores()) cluster.labelStore(id, { zone: id === 1n ? "a" : "b" });
  const client = await connect([...cluster.pdAddresses], {
    apiVersion: 2,
    labels: { zone: "a" },
    localLatches: 64,
    storesRefreshMs: 400,
    observe,
    ...options,
  });
  return {
    cluster,
    client,
    async [Symbol.asyncDispose](): Promise<void> {
      await client.close();
      await cluster.close();
    },
  };
}

/** Runs reads and writes of every kind, some of which conflict. */
export async function runWorkload(client: Client, round: number): Promise<void> {
  const keys = Array.from({ length: 9 }, (_, index) => `k${index}`);
  await Promise.all(keys.map((key) => client.raw.put(key, `${round}`)));
  await client.raw.batchGet(keys);
  await client.raw.scan({ prefix: "k" }).toArray();
  await client.transaction((txn) => txn.put("k1", `${round}`));
  await client.transaction((txn) => keys.forEach((key) => txn.put(key, `${round}`)));
  await Promise.all([1, 2, 3].map(() =>
    client.transaction(async (txn) => {
      const before = await txn.get("k5");
      txn.put("k5", `${before?.length ?? 0}`);
    }, { requestSource: "external_count" })
  ));
  const snapshot = await client.snapshot({ replicaRead: "mixed", staleMs: 5 });
  await snapshot.batchGet(keys);
  const pipelined = { flushBytes: 256, writeThrottleRatio: 0.1 };
  await client.transaction((txn) => {
    for (let index = 0; index < 64; index++) txn.put(`bulk/${index}`, "x".repeat(64));
  }, { pipelined });
}

/** Causes region errors, slow scores, a timeout and a lock wait. */
export async function injectFaults({ cluster, client }: Observed): Promise<void> {
  const faults = [fault.epochNotMatch(), fault.notLeader(), fault.staleCommand()];
  for (const effect of faults) {
    using _once = cluster.faults.add({ method: "RawGet", times: 1 }, effect);
    await client.raw.get("k1");
  }
  for (const { id } of cluster.stores()) cluster.setSlowScore(id, 10);
  await client.raw.get("k1");
  using _lost = cluster.faults.add({ method: "RawGet", times: 1 }, fault.delay(80));
  await client.raw.get("k1", { timeoutMs: 40 }).catch(() => {});
  // Make a writer wait for another transaction's lock.
  const holder = await client.begin({ mode: "pessimistic" });
  await holder.getForUpdate("k1");
  const checks = cluster.calls.get("KvCheckTxnStatus");
  const waiting = client.transaction((txn) => txn.put("k1", "2"));
  await until(() => cluster.calls.get("KvCheckTxnStatus") > checks + 1, "the writer waits for the lock");
  await holder.rollback();
  await waiting;
}

/** Stops a region leader's store until the client detects the failure. */
export async function loseStore({ cluster, client }: Observed, isDetected: () => boolean): Promise<void> {
  const storeId = cluster.regionOf("k1").leader?.storeId ?? 1n;
  await cluster.stopStore(storeId);
  await until(async () => {
    await client.raw.get("k1", { timeoutMs: 500 }).catch(() => {});
    return isDetected();
  }, "notice that a store is gone");
  await cluster.startStore(storeId);
}
