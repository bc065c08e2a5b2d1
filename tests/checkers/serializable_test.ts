// SPDX-License-Identifier: Apache-2.0
// Serializability, checked by Elle and by replay: in the simulator, and on the three-store cluster in
// TIKV_CLUSTER_DIR while stores are killed and leaders move. `TIKV_SEEDS=2000` simulates 200,000 transactions;
// TIKV_TRANSACTIONS sets their number on the cluster.

import assert from "node:assert/strict";
import { env } from "node:process";
import { test } from "node:test";
import { connect, type TransactionIsolation } from "../../mod.ts";
import { SeededRandom } from "../../src/testing/mod.ts";
import { LocalCluster } from "../../tools/cluster/local_cluster.ts";
import { clusterControl, restartStores } from "../contract/cluster_control.ts";
import { until } from "../helpers/until.ts";
import {
  type CheckResult,
  MixedWorkload,
  simulateMixed,
  TRANSACTIONS_PER_SEED,
} from "../simulation/mixed_workload.ts";
import { forEachSeed } from "../simulation/seeds.ts";
import { testUnless } from "../helpers/skip.ts";
import { Elle, elleProgram } from "./elle.ts";

const program = await elleProgram();
const skip = program.state === "absent" && program.reason;
const { TIKV_CLUSTER_DIR: folder, TIKV_TRANSACTIONS: transactions = "5000" } = env;
const TXNS_PER_ROUND = 250;

/** Without Elle, only the replay checks a history, and Elle's negative control is reported as skipped. */
function startElle(): Elle | undefined {
  return program.state === "built" ? new Elle(program.path) : undefined;
}

/** Accumulates the results of both checkers. */
class CheckerResults {
  attempts = 0;
  committed = 0;
  preLocked = 0;
  readonly replayAnomalies: string[] = [];
  readonly elleAnomalies: string[] = [];

  async add(
    elle: Elle | undefined,
    { anomalies, lists, attempts, committed, preLocked }: CheckResult,
  ): Promise<void> {
    this.attempts += attempts;
    this.committed += committed;
    this.preLocked += preLocked;
    this.replayAnomalies.push(...anomalies);
    if (elle === undefined) return;
    this.elleAnomalies.push(...(await elle.check("mixed workload", lists, "serializable")).anomalies);
  }

  assertNone(): void {
    assert.deepEqual([...this.replayAnomalies, ...this.elleAnomalies], []);
  }

  assertBothFindAnomalies(): void {
    assert.notDeepEqual(this.replayAnomalies, []);
    if (program.state === "built") assert.notDeepEqual(this.elleAnomalies, []);
  }

  toString(): string {
    return `${this.attempts} attempts, ${this.preLocked} locked ahead, ${this.committed} committed, ` +
      `${this.replayAnomalies.length} anomalies by replay, by Elle: ${
        [...new Set(this.elleAnomalies)].join(", ") || (program.state === "built" ? "none" : "not run")
      }`;
  }
}

test("simulated serializable transactions have no anomaly", async () => {
  await using elle = startElle();
  const results = new CheckerResults();
  let calls = 0;
  await forEachSeed(1, async (seed) => {
    await results.add(elle, await simulateMixed(seed, "serializable"));
    calls += TRANSACTIONS_PER_SEED;
    results.assertNone();
  }, { differByRuntime: true });
  console.log(`serializable: ${calls} transactions, ${results}`);
  assert.ok(results.committed > calls / 10);
});

test("the replay checker finds serializability anomalies in a simulation under snapshot isolation", async () => {
  for (let seed = 2; seed < 12; seed++) {
    if ((await simulateMixed(seed, "snapshot")).anomalies.length > 0) return;
  }
  assert.fail("no seed has an anomaly");
});

testUnless(skip)(
  "Elle and the replay checker both find serializability anomalies in a simulation under snapshot isolation",
  async () => {
    await using elle = startElle();
    const results = new CheckerResults();
    for (let seed = 2; seed < 12 && !results.elleAnomalies.includes("G2-item"); seed++) {
      await results.add(elle, await simulateMixed(seed, "snapshot"));
    }
    console.log(`snapshot isolation: ${results}`);
    results.assertBothFindAnomalies();
    assert.ok(results.elleAnomalies.includes("G2-item"), "Elle finds write skew");
  },
);

if (folder) {
  test(
    "serializable transactions have no anomaly while stores are killed and leaders move",
    async () => {
      const results = await runOnCluster(new LocalCluster(folder), "serializable", Number(transactions));
      results.assertNone();
      assert.ok(results.committed > Number(transactions) / 2);
    },
  );

  test(
    "the checkers find serializability anomalies on a real cluster under snapshot isolation",
    async () => {
      (await runOnCluster(new LocalCluster(folder), "snapshot", 2 * TXNS_PER_ROUND))
        .assertBothFindAnomalies();
    },
  );
}

/**
 * Runs the workload in rounds, each on new keys. Every round transfers leaders; one in four kills a store,
 * and one in four merges regions. Every second round uses hot keys and many workers on two clients.
 */
async function runOnCluster(
  cluster: LocalCluster,
  isolation: TransactionIsolation,
  count: number,
): Promise<CheckerResults> {
  const connectOptions = { dataMode: "txn", apiVersion: cluster.spec.apiVersion === "v2" ? 2 : 1 } as const;
  const { split, merge, transferLeader } = clusterControl(cluster.pdAddresses, connectOptions);
  assert.ok(split && merge && transferLeader);
  await using client = await connect(cluster.pdAddresses, { ...connectOptions, timeoutMs: 60_000 });
  await using secondClient = await connect(cluster.pdAddresses, { ...connectOptions, timeoutMs: 60_000 });
  await using elle = startElle();
  const random = new SeededRandom(Number(env.TIKV_SEED ?? 1));
  const results = new CheckerResults();
  const faults = { kills: 0, transfers: 0, merges: 0 };
  for (let round = 0; round * TXNS_PER_ROUND < count; round++) {
    const prefix = `serializable/${(await client.snapshot()).ts}/`;
    for (const key of ["h", "m"]) await split(prefix + key);
    const isHot = round % 2 === 1;
    const workload = new MixedWorkload(random, { prefix, isolation, isHot });
    let startedCount = 0;
    const work = async (_: unknown, worker: number): Promise<void> => {
      while (startedCount++ < TXNS_PER_ROUND) await workload.step(worker < 8 ? client : secondClient);
    };
    const waitForProgress = async (): Promise<void> => {
      const next = Math.min(startedCount + 20, TXNS_PER_ROUND);
      await until(() => startedCount >= next, "transactions make progress", 300_000);
    };
    const injectFaults = async (): Promise<void> => {
      await waitForProgress();
      if (round % 4 === 1) {
        const region = await client.pd.region(prefix + "i");
        const leader = (await client.pd.stores()).find(({ id }) => id === region?.leader?.storeId);
        await (cluster.stores.find(({ launch }) => launch.address === leader?.address) ?? assert.fail())
          .stop();
        faults.kills++;
        await waitForProgress();
        await restartStores(cluster);
      } else if (round % 4 === 3) {
        await merge(prefix + "m");
        faults.merges++;
      }
      for (; startedCount < TXNS_PER_ROUND; await waitForProgress()) {
        await transferLeader(prefix + random.pick(["a", "i", "p"]));
        faults.transfers++;
      }
    };
    try {
      await Promise.all([injectFaults(), ...Array.from({ length: isHot ? 16 : 5 }, work)]);
    } finally {
      await restartStores(cluster);
    }
    await results.add(elle, await workload.check(client));
    console.log(`round ${round + 1}: ${results}; ${JSON.stringify(faults)}`);
  }
  console.log(`${isolation} on TiKV: ${count} transactions, ${results}; ${JSON.stringify(faults)}`);
  assert.ok(faults.transfers > 0 && faults.kills > 0);
  return results;
}
