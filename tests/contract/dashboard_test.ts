// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { createMetrics } from "../../src/metrics/mod.ts";
import { type Client, connect, type ConnectOptions, type Observer } from "../../mod.ts";
import { fault, Playground } from "../../src/playground/mod.ts";
import { TimeoutClock } from "../helpers/timeout_clock.ts";
import { until } from "../helpers/until.ts";

interface Panel {
  readonly title: string;
  readonly targets?: readonly { readonly expr: string }[];
}

interface Series {
  readonly name: string;
  readonly labels: ReadonlyMap<string, string>;
}

/** Labels that Prometheus adds when it scrapes. */
const SCRAPE_LABELS = new Set(["job", "instance"]);

function parseSeries(page: string): Series[] {
  return page.split("\n").flatMap((line) => {
    const [, name, labels = ""] = /^(\w+)(?:\{(.*)\})? \S+$/.exec(line) ?? [];
    if (name === undefined) return [];
    return [{
      name,
      labels: new Map([...labels.matchAll(/(\w+)="([^"]*)"/g)].map(([, k = "", v = ""]) => [k, v])),
    }];
  });
}

/**
 * Asserts that a query selects at least one series, and that the series has the labels of the query's `by
 * (…)` clause.
 */
function assertHasSeries(series: readonly Series[], { title, expr }: { title: string; expr: string }): void {
  const groups = [...expr.matchAll(/by \(([^)]*)\)/g)].flatMap(([, names = ""]) => names.split(/, */));
  const selectors = [...expr.matchAll(/(\w+)\{([^}]*)\}/g)];
  assert.ok(selectors.length > 0, `${title}: ${expr}`);
  for (const [text, name, matchers = ""] of selectors) {
    const labelMatchers = [...matchers.matchAll(/(\w+)(=|!=|=~)"([^"]*)"/g)].filter(([, label = ""]) =>
      !SCRAPE_LABELS.has(label)
    );
    const matches = series.filter((candidate) =>
      candidate.name === name && labelMatchers.every(([, label = "", operator, value]) => {
        assert.notEqual(operator, "=~", `${title}: regex matchers are not supported`);
        return (candidate.labels.get(label) === value) === (operator === "=");
      })
    );
    assert.ok(matches.length > 0, `${title}: nothing is exported for ${text}`);
    for (const label of groups) {
      assert.ok(matches[0]?.labels.has(label), `${title}: ${name} has no label "${label}"`);
    }
  }
}

test("every dashboard query matches a series that the client exports", async () => {
  const metrics = createMetrics();
  await using fixture = await startObserved(metrics.observe);
  await runWorkload(fixture.client, 1);
  await injectFaults(fixture);
  await stopStoreUntilDetected(fixture, () => metrics.text().includes("store_liveness_state"));
  await runWorkload(fixture.client, 2);
  const series = parseSeries(metrics.text());
  const file = new URL("../../docs/grafana/tikv-client.json", import.meta.url);
  const { panels } = JSON.parse(await readFile(file, "utf8")) as { readonly panels: readonly Panel[] };
  const queries = panels.flatMap(({ title, targets = [] }) => targets.map(({ expr }) => ({ title, expr })));
  assert.ok(queries.length > 20);
  for (const query of queries) assertHasSeries(series, query);
});

interface ObservedCluster extends AsyncDisposable {
  readonly cluster: Playground;
  readonly client: Client;
  readonly clock: TimeoutClock;
}

/** Starts a playground on TCP ports and a client that reports to `observe`. */
async function startObserved(observe: Observer, options: ConnectOptions = {}): Promise<ObservedCluster> {
  const cluster = await Playground.start({ stores: 3, ports: {}, apiVersion: 2, splitKeys: ["k3", "k6"] });
  for (const { id } of cluster.stores()) cluster.labelStore(id, { zone: id === 1n ? "a" : "b" });
  const clock = new TimeoutClock();
  const client = await connect([...cluster.pdAddresses], {
    environment: clock.environment,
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
    clock,
    async [Symbol.asyncDispose](): Promise<void> {
      await client.close();
      await cluster.close();
    },
  };
}

/** Runs reads and writes of every kind, some of which conflict. */
async function runWorkload(client: Client, round: number): Promise<void> {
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
async function injectFaults({ cluster, client, clock }: ObservedCluster): Promise<void> {
  const faults = [fault.epochNotMatch(), fault.notLeader(), fault.staleCommand()];
  for (const effect of faults) {
    using _faultRule = cluster.faults.add({ method: "RawGet", times: 1 }, effect);
    await client.raw.get("k1");
  }
  for (const { id } of cluster.stores()) cluster.setSlowScore(id, 10);
  await client.raw.get("k1");
  using delayRule = cluster.faults.add({ method: "RawGet", times: 1 }, fault.delay(80));
  const timeoutMs = 40;
  await clock.expire(() => client.raw.get("k1", { timeoutMs }), {
    timeoutMs,
    isReady: () => delayRule.hits > 0,
  }).catch(() => {});
  // Make a writer wait for another transaction's lock.
  const holder = await client.begin({ mode: "pessimistic" });
  await holder.getForUpdate("k1");
  const checks = cluster.calls.get("KvCheckTxnStatus");
  const blockedWrite = client.transaction((txn) => txn.put("k1", "2"));
  await until(() => cluster.calls.get("KvCheckTxnStatus") > checks + 1, "the writer waits for the lock");
  await holder.rollback();
  await blockedWrite;
}

/** Stops a region leader's store, waits until the client detects the failure, and restarts the store. */
async function stopStoreUntilDetected(
  { cluster, client }: ObservedCluster,
  isDetected: () => boolean,
): Promise<void> {
  const storeId = cluster.regionOf("k1").leader?.storeId ?? 1n;
  await cluster.stopStore(storeId);
  await until(async () => {
    await client.raw.get("k1", { timeoutMs: 500 }).catch(() => {});
    return isDetected();
  }, "the client detects the store failure");
  await cluster.startStore(storeId);
}
