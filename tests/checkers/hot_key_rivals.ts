// SPDX-License-Identifier: Apache-2.0
// What runs against a hot-key workload: client-go writers and store kills.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import type { Result } from "../../bench/workloads/contention_run.ts";
import type { Plan } from "../../bench/workloads/contention_workloads.ts";
import type { Client } from "../../mod.ts";
import type { LocalCluster } from "../../tools/cluster/local_cluster.ts";
import { restartStores } from "../contract/cluster_control.ts";
import { until } from "../helpers/until.ts";

/** Runs the plans with client-go, once in each mode. */
export async function runGoWriters(
  program: string,
  job: { readonly pd: string | undefined; readonly prefix: string; readonly plans: readonly Plan[] },
): Promise<Pick<Result, "commits" | "failures">> {
  const total = { commits: 0, failures: 0 };
  await Promise.all(["optimistic", "pessimistic"].map(async (mode) => {
    const running = promisify(execFile)(program, ["contention"]);
    running.child.stdin?.end(JSON.stringify({ ...job, mode, callers: 3 }));
    const { commits, failures }: Result = JSON.parse((await running).stdout);
    total.commits += commits;
    total.failures += failures;
  }));
  return total;
}

/** Kills and restarts the leaders of the keys "a" and "z" in turn, as `progress` goes from 0 to 1. */
export async function killLeaders(
  cluster: LocalCluster,
  { client, prefix, progress }: {
    readonly client: Client;
    readonly prefix: string;
    readonly progress: () => number;
  },
): Promise<void> {
  const waitFor = (sixths: number): Promise<void> =>
    until(() => 6 * progress() >= sixths, "calls proceed", 300_000);
  for (const [round, key] of ["a", "z"].entries()) {
    await waitFor(1 + 3 * round);
    const region = await client.pd.region(prefix + key);
    const leader = (await client.pd.stores()).find(({ id }) => id === region?.leader?.storeId);
    await (cluster.stores.find(({ launch }) => launch.address === leader?.address) ?? assert.fail()).stop();
    await waitFor(2 + 3 * round).finally(() => restartStores(cluster));
  }
}
