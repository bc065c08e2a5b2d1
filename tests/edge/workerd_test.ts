// SPDX-License-Identifier: Apache-2.0
// The Worker example in workerd. It runs on the playground, or with TIKV_CLUSTER_DIR and TIKV_PD_ADDRS on a
// three-store API V1 cluster from `deno task cluster up`.

import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { LocalCluster } from "../../tools/cluster/local_cluster.ts";
import { processControl } from "../contract/cluster_control.ts";
import { RELAY_TOKEN, startRelay } from "../helpers/relay.ts";
import { startTcpProxy } from "../helpers/network_faults.ts";
import { until } from "../helpers/until.ts";
import { bundle, type RunningWorker, startWorker } from "./workerd.ts";

const CONCURRENCY = 50;
/** A compatibility date without Node.js compatibility: no `process`, no `setImmediate`. */
const DATE_WITHOUT_NODE_COMPAT = "2025-06-01";
/** A compatibility date at which Node.js compatibility is on by default. */
const DATE_WITH_NODE_COMPAT = "2026-12-01";

interface Cluster extends AsyncDisposable {
  readonly address: string;
  stopStore(id: bigint): unknown;
  startStore(id: bigint): unknown;
}

async function openCluster(): Promise<Cluster> {
  const { TIKV_CLUSTER_DIR: folder, TIKV_PD_ADDRS: address } = process.env;
  if (folder && address) {
    const { stopStore, startStore } = await processControl(new LocalCluster(folder), { dataMode: "txn" });
    assert.ok(stopStore && startStore);
    return { address, stopStore, startStore, [Symbol.asyncDispose]: () => Promise.resolve() };
  }
  const cluster = await Playground.start({ stores: 3, apiVersion: "v1", dataMode: "txn", ports: {} });
  return {
    address: cluster.pdAddresses.join(),
    stopStore: (id) => cluster.stopStore(id),
    startStore: (id) => cluster.startStore(id),
    [Symbol.asyncDispose]: () => cluster.close(),
  };
}

async function call<T>(worker: RunningWorker, path: string, method: string = "GET"): Promise<T> {
  const response = await fetch(worker.url + path, { method });
  const text = await response.text();
  assert.match(text, /^[[{]/, `${response.status} ${text}\n${worker.log()}`);
  return JSON.parse(text);
}

for (
  const [connectionMode, compatibilityDate, variable] of [[
    "directly",
    DATE_WITHOUT_NODE_COMPAT,
    "TIKV_PD_ADDRS",
  ], [
    "through the relay",
    DATE_WITH_NODE_COMPAT,
    "PD_ADDRESS",
  ]] as const
) {
  test(`the Worker example, connected ${connectionMode}, loses no increment with ${CONCURRENCY} concurrent requests and a store restart`, async () => {
    await using cluster = await openCluster();
    await using relay = connectionMode === "directly"
      ? undefined
      : await startRelay("--pd", cluster.address, "--drain-ms", "0");
    await using worker = await startWorker(await bundle("examples/cloudflare-worker/worker.ts"), {
      variables: { [variable]: cluster.address, RELAY_URL: relay?.url ?? "", RELAY_TOKEN },
      compatibilityDate,
      durableObject: "Counters",
    });
    await using client = await connect(cluster.address, { dataMode: "txn" });
    const leader = (await client.pd.region("counter/"))?.leader?.storeId ?? assert.fail("no leader");

    const run = crypto.randomUUID();
    const callers = Array.from({ length: CONCURRENCY }, (_, index) => ({
      name: `${run}-${index}`,
      route: index % 2 === 0 ? "/" : "/durable/",
      acknowledged: 0,
      undetermined: 0,
    }));
    let isDone = false;
    const load = Promise.all(callers.map(async (caller) => {
      while (!isDone) {
        const { error } = await call<{ error?: string }>(worker, caller.route + caller.name, "POST");
        if (error === undefined) caller.acknowledged++;
        else if (error === "undetermined") caller.undetermined++;
        else assert.fail(`${caller.route}: ${error}\n${worker.log()}`);
      }
    }));
    const waitForAllCallers = (phase: string): Promise<unknown> => {
      const before = callers.map(({ acknowledged }) => acknowledged);
      const haveAllAdvanced = (): boolean =>
        isDone || callers.every(({ acknowledged }, i) => acknowledged > (before[i] ?? 0));
      return Promise.race([load, until(haveAllAdvanced, `every caller commits ${phase}`, 120_000)]);
    };
    try {
      await waitForAllCallers("before the restart");
      await cluster.stopStore(leader);
      await waitForAllCallers("while the leader's store is down");
      await cluster.startStore(leader);
      await waitForAllCallers("after the restart");
    } finally {
      isDone = true;
    }
    await load;

    const snapshot = await client.snapshot();
    for (const { name, acknowledged, undetermined } of callers) {
      const value = Number(new TextDecoder().decode(await snapshot.get(`counter/${name}`)));
      assert.ok(
        value >= acknowledged && value <= acknowledged + undetermined,
        `${name}: ${value}, ${acknowledged}`,
      );
    }
    assert.doesNotMatch(worker.log(), /uncaught|different request|hung/i);
    const sum = (field: "acknowledged" | "undetermined"): number =>
      callers.reduce((total, caller) => total + caller[field], 0);
    console.log(
      `workerd ${connectionMode}: ${sum("acknowledged")} commits, ${sum("undetermined")} undetermined`,
    );
  });
}

for (const compatibilityDate of [DATE_WITHOUT_NODE_COMPAT, DATE_WITH_NODE_COMPAT]) {
  test(`a client used from another Workers request fails with a misuse error before sending anything (${compatibilityDate})`, async () => {
    await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
    const variables = { PD_ADDRESS: cluster.pdAddresses.join() };
    await using worker = await startWorker(await bundle("tests/edge/shared_client_worker.js"), {
      variables,
      compatibilityDate,
    });
    const paths = Array.from({ length: 8 }, (_, index) => `/${index}`);
    const outcomes = await Promise.all(paths.map((path) => call<string[]>(worker, path)));
    outcomes.push(await call(worker, "/later"));
    const owner = outcomes.findIndex((calls) => calls.every((outcome) => outcome === "ok"));
    assert.ok(owner >= 0, JSON.stringify(outcomes));
    for (const outcome of outcomes.toSpliced(owner, 1).flat()) {
      assert.match(outcome, /^misuse: Cannot use a client of another request/);
    }
    await using client = await connect(cluster);
    const written = await Array.fromAsync((await client.snapshot()).scan({ prefix: "/" }));
    assert.deepEqual(written.map(({ key }) => new TextDecoder().decode(key)), [paths[owner]]);

    const [withoutTransport = ""] = await call<string[]>(worker, "/default");
    assert.match(withoutTransport, /^unsupported: .*no HTTP\/2 client.*"@tikv\/client\/edge"/);
  });
}

test("gzip works in a Worker with Node.js compatibility and is rejected without it", async () => {
  await using cluster = await Playground.start({ stores: 1, dataMode: "txn", ports: {} });
  const store = cluster.stores()[0]?.address ?? "";
  const proxy = await startTcpProxy(store);
  try {
    const code = await bundle("tests/edge/gzip_worker.js");
    const variables = {
      PD_ADDRESS: cluster.pdAddresses.join(),
      STORE_ADDRESS: store,
      PROXY_ADDRESS: proxy.address,
    };
    await using bareWorker = await startWorker(code, {
      variables,
      compatibilityDate: DATE_WITHOUT_NODE_COMPAT,
    });
    assert.match((await call<{ error: string }>(bareWorker, "/50000")).error, /^unsupported: .*"node:zlib"/);
    await using worker = await startWorker(code, { variables, compatibilityDate: DATE_WITH_NODE_COMPAT });
    // The first size is sent through BatchCommands, the second as a unary RPC.
    for (const size of [50_000, 500_000]) {
      assert.deepEqual(await call(worker, `/${size}`), { isIntact: true });
    }
    for (const bytes of [proxy.sentBytes, proxy.receivedBytes]) {
      assert.ok(bytes > 0 && bytes < 25_000, `${bytes}`);
    }
  } finally {
    await proxy.close();
  }
});

for (const compatibilityDate of [DATE_WITHOUT_NODE_COMPAT, DATE_WITH_NODE_COMPAT]) {
  test(`a Worker that loads the package during its first request serves later requests (${compatibilityDate})`, async () => {
    await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
    await using worker = await startWorker(await bundle("tests/edge/late_import_worker.js"), {
      variables: { PD_ADDRESS: cluster.pdAddresses.join() },
      compatibilityDate,
    });
    for (const value of [1, 2, 3]) assert.deepEqual(await call(worker, "/"), { value });
    assert.doesNotMatch(worker.log(), /uncaught|different request|hung/i);
  });
}

async function startDurableWorker(cluster: Playground): Promise<RunningWorker> {
  return await startWorker(await bundle("tests/edge/durable_worker.js"), {
    variables: { PD_ADDRESS: cluster.pdAddresses.join() },
    compatibilityDate: DATE_WITH_NODE_COMPAT,
    durableObject: "Keeper",
  });
}

test("TikvError.is() recognizes an error thrown by a Durable Object's RPC method", async () => {
  await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
  await using worker = await startDurableWorker(cluster);
  const { isTikvError, kind } = await call<Record<string, unknown>>(worker, "/conflict");
  assert.deepEqual({ isTikvError, kind }, { isTikvError: true, kind: "write-conflict" });
});

test("a client that connects inside blockConcurrencyWhile() works in the callback and afterwards", async () => {
  await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
  await using worker = await startDurableWorker(cluster);
  await call(worker, "/write");
  assert.deepEqual(await call(worker, "/block"), { isFound: true });
});

test("a Durable Object's idle client holds no timers and no sockets, and reconnects", async () => {
  await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
  await using worker = await startDurableWorker(cluster);
  const resourceCounts = async (path: string): Promise<number[]> =>
    Object.values(await call<object>(worker, path));
  for (let round = 0; round < 2; round++) {
    assert.ok((await resourceCounts("/write")).every((count) => count > 0));
    await until(
      async () => (await resourceCounts("/held")).every((count) => count === 0),
      "nothing is held",
      10_000,
    );
  }
  assert.doesNotMatch(worker.log(), /uncaught|different request|hung/i);
});

test("a Worker has lower memory limits by default, and reads and feeds that exceed them still complete", async () => {
  await using cluster = await Playground.start({ stores: 1, dataMode: "txn", ports: {} });
  await using client = await connect(cluster, { timeoutMs: 60_000, attemptTimeoutMs: 60_000 });
  const since = await client.pd.timestamp();
  const keys = Array.from({ length: 20 }, (_, index) => `big/${index}`);
  for (const key of keys) await client.transaction((txn) => txn.put(key, new Uint8Array(1 << 20)));
  await using worker = await startWorker(await bundle("tests/edge/memory_worker.js"), {
    variables: { PD_ADDRESS: cluster.pdAddresses.join(), SINCE: `${since}`, KEYS: keys.join() },
    compatibilityDate: DATE_WITH_NODE_COMPAT,
  });
  const { warnings, ...result } = await call<{ warnings: string[] }>(worker, "/");
  assert.deepEqual(result, { read: 20, followed: 20, defaults: [16 << 20, 8 << 20, 10_000] });
  assert.match(warnings.join(), /"maxBufferedBytes" \(16777216\).*follow a smaller range/);
});
