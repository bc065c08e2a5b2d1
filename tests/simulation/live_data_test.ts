// SPDX-License-Identifier: Apache-2.0
// The log, live queries and watch() under random faults. Each checker has a negative control.

import assert from "node:assert/strict";
import { env } from "node:process";
import { test } from "node:test";
import type { Client } from "../../mod.ts";
import { injectFeedFaults } from "./follower.ts";
import { LiveWorkload } from "./live_workload.ts";
import { LogWorkload } from "./log_workload.ts";
import { forEachSeed } from "./seeds.ts";
import { SimClient, simulate, type Simulation } from "./simulation.ts";
import { outcomeOf, OutcomeStats, runWorkers, type Step } from "./workers.ts";

test("log: a follower sees each committed entry once, in causal order, under faults and clock skew", async () => {
  const totals = { entries: 0, late: 0 };
  const isDefaultSeeds = await forEachSeed(8, async (seed) => {
    const { anomalies, workload } = await simulateLog(seed, { isNaive: false });
    assert.deepEqual(anomalies, []);
    totals.entries += workload.received.length;
    totals.late += workload.late;
  });
  console.log(`log: ${JSON.stringify(totals)}`);
  if (isDefaultSeeds) assert.ok(totals.entries > 400 && totals.late > 0);
});

test("log: 1,000 followers see the same entries under faults, on stores of limited capacity", async () => {
  await forEachSeed(2, async (seed) => {
    const { anomalies, workload } = await simulateLog(seed, { isNaive: false, followers: 1_000 });
    assert.deepEqual(anomalies, []);
    assert.ok(workload.received.length > 1);
  });
});

test("log: the checker finds lost and misordered entries in a log keyed by start timestamps", async () => {
  const kinds = new Set<string | undefined>();
  for (let seed = 1; seed <= 30 && kinds.size < 2; seed++) {
    for (const anomaly of (await simulateLog(seed, { isNaive: true, followers: 1_000 })).anomalies) {
      // Followers miss different entries of such a log.
      if (!anomaly.startsWith("diverged")) kinds.add(anomaly.split(" ")[0]);
    }
  }
  assert.deepEqual([...kinds].sort(), ["lost", "misordered"]);
});

test("live queries and watch(): each result matches a snapshot, and results converge under faults", async () => {
  let results = 0;
  const isDefaultSeeds = await forEachSeed(3, async (seed) => {
    const { anomalies, workload } = await simulateLive(seed, { losesDeletes: false });
    assert.deepEqual(anomalies, []);
    results += workload.resultCount;
  });
  console.log(`live: ${results} results`);
  if (isDefaultSeeds) assert.ok(results > 100);
});

test("live queries and watch(): 1,000 subscribers are correct and converge on stores of limited capacity", async () => {
  await forEachSeed(1, async (seed) => {
    const { anomalies, workload } = await simulateLive(seed, { losesDeletes: false, isLoaded: true });
    assert.deepEqual(anomalies, []);
    assert.ok(workload.resultCount > 2_000, `${workload.resultCount} results`);
  });
});

test("live queries: the checker finds a stale result among 1,000 subscribers if the feed hides deletes", async () => {
  let anomalies: string[] = [];
  for (let seed = 1; seed <= 10 && anomalies.length === 0; seed++) {
    ({ anomalies } = await simulateLive(seed, { losesDeletes: true, isLoaded: true }));
  }
  assert.match(anomalies[0] ?? "none", /^stale /);
});

test("live queries: the checker finds a stale result if the feed hides deletes", async () => {
  let anomalies: string[] = [];
  for (let seed = 1; seed <= 10 && anomalies.length === 0; seed++) {
    ({ anomalies } = await simulateLive(seed, { losesDeletes: true }));
  }
  assert.match(anomalies[0] ?? "none", /^stale /);
});

interface CheckResult<W> {
  readonly anomalies: string[];
  readonly workload: W;
}

async function simulateLog(
  seed: number,
  options: { isNaive: boolean; followers?: number },
): Promise<CheckResult<LogWorkload>> {
  let workload!: LogWorkload;
  let anomalies: string[] = [];
  await simulate(seed, { skewMs: ({ random }) => random.pick([0, -3_600_000, 60_000]) }, async (sim) => {
    workload = new LogWorkload(sim.random, options);
    for (const { id } of options.followers === undefined ? [] : sim.cluster.stores()) {
      sim.cluster.setStoreCapacity(id, { serviceMs: 4, concurrency: 2 });
    }
    const { client } = await SimClient.open(sim.cluster, { timeoutMs: 60_000 });
    const stop = new AbortController();
    const followerDone = workload.follow(client, stop.signal);
    await runWorkers(sim, {
      workers: 5,
      steps: 10,
      pauseMs: 300,
      stats: new OutcomeStats(),
      step: stepOf(workload),
    });
    return async () => {
      anomalies = await Promise.race([workload.check(client, (ms) => sim.sleep(ms)), followerDone as never]);
      stop.abort();
      await followerDone;
      await client.close();
    };
  });
  return { anomalies, workload };
}

async function simulateLive(
  seed: number,
  options: { losesDeletes: boolean; isLoaded?: boolean },
): Promise<CheckResult<LiveWorkload>> {
  let workload!: LiveWorkload;
  const anomalies: string[] = [];
  // Under load, the control runs without faults: they cause polls, which hide its bug.
  const hasFaults = !(options.isLoaded && options.losesDeletes);
  const rounds = options.isLoaded && hasFaults ? Number(env.TIKV_ROUNDS ?? 2) : 6;
  await simulate(seed, { timeoutMs: 1_800_000, hasFaults }, async (sim: Simulation) => {
    workload = new LiveWorkload(sim.random, "", options.isLoaded ? 1_000 : undefined);
    if (options.isLoaded) {
      for (const { id } of sim.cluster.stores()) {
        sim.cluster.setStoreCapacity(id, { serviceMs: 2, concurrency: 2 });
      }
    }
    const { client } = await SimClient.open(sim.cluster, {});
    const checker = client.with({ timeoutMs: 300_000 });
    const [stop, state] = [new AbortController(), { isStopped: false }];
    const subscriptionDone = workload.subscribe(client, stop.signal, options);
    const faultLoop = hasFaults && injectFeedFaults(sim, state);
    for (let round = 0; round < rounds && anomalies.length === 0; round++) {
      await runWorkers(sim, { workers: 3, steps: 2, stats: new OutcomeStats(), step: stepOf(workload) });
      const timeoutMs = options.losesDeletes && !options.isLoaded ? 5_000 : 120_000;
      const staleCheck = workload.findStale(checker, (ms) => sim.sleep(ms), timeoutMs);
      anomalies.push(...await Promise.race([staleCheck, subscriptionDone as never]));
    }
    state.isStopped = true;
    await faultLoop;
    return async () => {
      stop.abort();
      await subscriptionDone;
      anomalies.push(...await workload.findMismatches(checker));
      await client.close();
    };
  });
  return { anomalies, workload };
}

function stepOf(workload: { step(client: Client): Promise<void> }): Step {
  return (client) => outcomeOf(client, () => workload.step(client.client));
}
