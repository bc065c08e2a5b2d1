// SPDX-License-Identifier: Apache-2.0
// The checkers of `live_data_test.ts` on the three-store cluster in TIKV_CLUSTER_DIR, while stores are
// killed, leaders move and regions split and merge. TIKV_ROUNDS sets the number of rounds, and
// TIKV_SUBSCRIBERS that of live queries and watches.

import assert from "node:assert/strict";
import { env } from "node:process";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { type Client, connect, type Interceptor, TikvError } from "../../mod.ts";
import { SeededRandom } from "../../src/testing/mod.ts";
import { LocalCluster } from "../../tools/cluster/local_cluster.ts";
import { clusterControl, restartStores } from "../contract/cluster_control.ts";
import { LiveWorkload } from "./live_workload.ts";
import { LogWorkload, WINDOW_MS } from "./log_workload.ts";

const { TIKV_CLUSTER_DIR: folder, TIKV_ROUNDS: rounds = "8" } = env;
const sleep = (ms: number): Promise<void> => setTimeout(ms);

if (folder) {
  test("the log loses no entry and live queries converge while stores are killed and leaders move", async () => {
    assert.deepEqual(await runOnCluster(folder, { isControl: false }), []);
  });

  test("on a real cluster, the checkers detect the lost entries and stale results of deliberately broken implementations", async () => {
    const anomalyText = (await runOnCluster(folder, { isControl: true })).join();
    assert.match(anomalyText, /lost /);
    assert.match(anomalyText, /stale /);
  });
}

async function runOnCluster(folder: string, { isControl }: { isControl: boolean }): Promise<string[]> {
  const cluster = new LocalCluster(folder);
  const options = { dataMode: "txn", apiVersion: cluster.spec.apiVersion === "v2" ? 2 : 1 } as const;
  const { split, merge, transferLeader } = clusterControl(cluster.pdAddresses, options);
  assert.ok(split && merge && transferLeader);
  const random = new SeededRandom(Number(env.TIKV_SEED ?? 1));
  // Delay some prewrites and commits beyond the log's window.
  const delayCommits: Interceptor = async (call, next) => {
    if (/KvPrewrite|KvCommit/.test(call.method) && random.int(25) === 0) await sleep(1.5 * WINDOW_MS);
    return await next(call);
  };
  await using writer = await connect(cluster.pdAddresses, {
    ...options,
    timeoutMs: 60_000,
    interceptors: [delayCommits],
  });
  await using reader = await connect(cluster.pdAddresses, { ...options, timeoutMs: 60_000 });
  const prefix = `live/${(await reader.snapshot()).ts}/`;
  const log = new LogWorkload(random, { prefix: `${prefix}x/`, isNaive: isControl });
  const queries = new LiveWorkload(random, prefix, Number(env.TIKV_SUBSCRIBERS ?? 7));
  for (const key of ["h", "x/m"]) await split(prefix + key);
  const stop = new AbortController();
  const readersDone = Promise.all([
    log.follow(reader, stop.signal),
    queries.subscribe(reader, stop.signal, { losesDeletes: isControl }),
  ]);
  const counts = { kills: 0, transfers: 0, splits: 0, merges: 0, failed: 0 };
  const anomalies: string[] = [];

  const injectFaults = async (round: number): Promise<void> => {
    if (round % 4 === 1) {
      const region = await reader.pd.region(prefix + (round % 8 === 1 ? "x/i/" : "a"));
      const leader = (await reader.pd.stores()).find(({ id }) => id === region?.leader?.storeId);
      await (cluster.stores.find(({ launch }) => launch.address === leader?.address) ?? assert.fail()).stop();
      counts.kills++;
      await sleep(5_000);
      return await restartStores(cluster);
    }
    if (round % 4 === 2) await split(`${prefix}e`).then(() => counts.splits++);
    if (round % 4 === 3) await merge(`${prefix}e`).then(() => counts.merges++);
    for (const key of ["a", "x/i/"]) await transferLeader(prefix + key).then(() => counts.transfers++);
  };
  const runRounds = async (): Promise<void> => {
    const isStale = (): boolean => anomalies.length > 0;
    for (
      let round = 0;
      isControl ? round < 30 && (round < 6 || !isStale()) : round < Number(rounds);
      round++
    ) {
      let isInjectingFaults = !isControl;
      const work = async (workload: { step(client: Client): Promise<void> }): Promise<void> => {
        for (let steps = 0; steps < 5 || isInjectingFaults; steps++) {
          await workload.step(writer).catch((error) =>
            TikvError.is(error) ? counts.failed++ : Promise.reject(error)
          );
          await sleep(100);
        }
      };
      const faultsDone = isControl ? undefined : injectFaults(round).finally(() => isInjectingFaults = false);
      await Promise.all([faultsDone, ...[log, log, log, log, queries, queries].map(work)]);
      if (!isStale()) anomalies.push(...await queries.findStale(reader, sleep, isControl ? 2_000 : 120_000));
    }
    anomalies.push(...await log.check(reader, sleep), ...await queries.findMismatches(reader));
  };
  try {
    await Promise.race([runRounds(), readersDone]);
  } finally {
    stop.abort();
    await restartStores(cluster);
  }
  await readersDone;
  const totals = {
    entries: log.received.length,
    late: log.late,
    results: queries.resultCount,
    anomalies: anomalies.length,
  };
  console.log(JSON.stringify({ ...totals, ...counts }));
  return anomalies;
}
