// SPDX-License-Identifier: Apache-2.0
// The checker of generated callbacks (`simulation/program_checker.ts`) in real time, with aborts, client crashes
// and client-go writers. Runs on a playground, or on the cluster in TIKV_CLUSTER_DIR while stores are killed.

import assert from "node:assert/strict";
import { env } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { SPLIT_KEY } from "../../bench/workloads/contention_workloads.ts";
import { connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { SeededRandom } from "../../src/testing/mod.ts";
import { LocalCluster } from "../../tools/cluster/local_cluster.ts";
import { goProgram } from "../../tools/native_programs.ts";
import { ProgramChecker } from "../simulation/program_checker.ts";
import { generate, ROWS } from "../simulation/programs.ts";
import { SimClient } from "../simulation/simulation.ts";
import { testUnless } from "../helpers/skip.ts";
import { killLeaders, runGoWriters } from "./hot_key_rivals.ts";

const go = await goProgram("bench/go");
const skip = go.state === "absent" && go.reason;
const cluster = env.TIKV_CLUSTER_DIR ? new LocalCluster(env.TIKV_CLUSTER_DIR) : undefined;
const CALLS = cluster === undefined ? 60 : Number(env.TIKV_TRANSACTIONS ?? 600);

testUnless(skip)("generated callbacks keep the guarantees of their options beside client-go", async () => {
  assert.ok(go.state === "built");
  await using playground = cluster ? undefined : await Playground.start({ dataMode: "txn", ports: {} });
  const addresses = cluster?.pdAddresses ?? playground?.pdAddresses ?? [];
  await using admin = await connect(addresses, { dataMode: "txn", timeoutMs: 120_000 });
  const prefix = `programs/${(await admin.snapshot()).ts}/`;
  await admin.pd.splitRegions([prefix + SPLIT_KEY]);
  const random = new SeededRandom(Number(env.TIKV_SEED ?? 1));
  const checker = new ProgramChecker({ prefix, random, sleep: (ms) => sleep(ms) });
  const open = (): Promise<SimClient> => SimClient.open(addresses, { dataMode: "txn", timeoutMs: 30_000 });
  const clients = [await open(), await open(), await open()];
  const crashed: SimClient[] = [];
  let started = 0;
  const work = async (_: unknown, worker: number): Promise<void> => {
    while (started++ < CALLS) {
      if (started % (CALLS / 3) === CALLS / 6) {
        crashed.push(...clients.splice(0, 1, await open()));
        crashed.at(-1)?.crash();
      }
      await checker.runRandom(clients[worker % 3] as SimClient, generate(random));
    }
  };
  const plans = Array.from(
    { length: CALLS / 6 },
    () => ({ reads: [], updates: [{ key: random.pick(ROWS), by: 1 }] }),
  );
  try {
    const [byGo] = await Promise.all([
      runGoWriters(go.path, { pd: addresses[0], prefix, plans }),
      cluster && killLeaders(cluster, { client: admin, prefix, progress: () => started / CALLS }),
      ...Array.from({ length: 12 }, work),
    ]);
    assert.deepEqual(await checker.check(admin), []);
    console.log(`programs: ${JSON.stringify({ ...checker.counts, byGo: byGo.commits })}`);
    assert.ok(byGo.commits > 0 && (checker.counts.preLocked ?? 0) > 0);
  } finally {
    await Promise.all([...clients, ...crashed].map(({ client }) => client.close({ timeoutMs: 0 })));
  }
});
