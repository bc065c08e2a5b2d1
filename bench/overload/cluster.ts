// SPDX-License-Identifier: Apache-2.0
// The cluster of an overload benchmark.

import { spawnSync } from "node:child_process";
import { mkdtempSync } from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { tikvBinaries } from "../../tools/cluster/binaries.ts";
import { LocalCluster } from "../../tools/cluster/local_cluster.ts";
import { poll } from "../../tools/cluster/poll.ts";
import type { DelayProxy } from "./delay_proxy.ts";
import { PREFIX, REGIONS, SCAN_ROWS, VALUE } from "./job.ts";

const CPUS = availableParallelism();

export interface BenchCluster extends AsyncDisposable {
  readonly pd: string;
  /** Suspends the processes of real stores. */
  pauseStores?(ms: number): Promise<void>;
}

export interface BenchClusterOptions {
  readonly stores: number;
  readonly dataMode: "raw" | "txn";
  readonly isEmulated?: boolean | undefined;
  /** One for each real store, which is then reached through it. */
  readonly proxies?: readonly DelayProxy[] | undefined;
}

/** Starts a cluster whose data is in the folder for temporary files. */
export async function startCluster(options: BenchClusterOptions): Promise<BenchCluster> {
  const cluster = await (options.isEmulated ? startPlayground(options) : startServers(options));
  try {
    await prepare(cluster.pd, options.dataMode);
    return cluster;
  } catch (error) {
    await cluster[Symbol.asyncDispose]();
    throw error;
  }
}

async function startPlayground({ stores, dataMode }: BenchClusterOptions): Promise<BenchCluster> {
  const storeCapacity = { serviceMs: 10, concurrency: 4 };
  const playground = await Playground.start({ stores, storeCapacity, dataMode, ports: {} });
  return { pd: playground.pdAddresses.join(), [Symbol.asyncDispose]: () => playground.close() };
}

async function startServers({ stores, proxies }: BenchClusterOptions): Promise<BenchCluster> {
  const binaries = await tikvBinaries("nightly");
  const folder = mkdtempSync(join(tmpdir(), "tikv-overload-"));
  proxies?.forEach((proxy, index) =>
    proxy.target = () => new LocalCluster(folder).stores[index]?.launch.address
  );
  const advertisedAddresses = proxies?.map(({ address }) => address);
  pinTo(CPUS >> 1, CPUS - 1);
  const cluster = await LocalCluster.start(folder, {
    binaries,
    apiVersion: "v1",
    stores,
    advertisedAddresses,
  }).finally(() => pinTo(0, (CPUS >> 1) - 1));
  return {
    pd: cluster.pdAddresses.join(),
    async pauseStores(ms: number): Promise<void> {
      for (const store of cluster.stores) store.signal("SIGSTOP");
      await sleep(ms);
      for (const store of cluster.stores) store.signal("SIGCONT");
    },
    [Symbol.asyncDispose]: () => cluster.destroy(),
  };
}

/**
 * Restricts this process, and those that it starts later, to a range of CPUs. A client that shared its CPUs with the
 * stores would lower their capacity with each call that it rejects.
 */
function pinTo(first: number, last: number): void {
  if (
    CPUS > 1 && spawnSync("taskset", ["-a", "-p", "-c", `${first}-${last}`, `${process.pid}`]).status === 0
  ) return;
  console.error("Cannot pin to CPUs with taskset, so the clients share theirs with the servers");
}

/** Creates the regions and their rows, and spreads the leaders over the stores. */
async function prepare(pd: string, dataMode: "raw" | "txn"): Promise<void> {
  await using client = await connect(pd, { dataMode });
  const starts = Array.from({ length: REGIONS }, (_, index) => `${PREFIX}${index}`);
  await client.pd.splitRegions(starts);
  const stores = await client.pd.stores();
  for (const [index, start] of starts.entries()) {
    if (dataMode === "txn") {
      await client.transaction((txn) => {
        for (let row = 0; row < SCAN_ROWS; row++) txn.put(`${start}/row/${row}`, VALUE);
      });
    }
    const storeId = stores[index % stores.length]?.id;
    await poll(`store ${storeId} leads ${start}`, async () => {
      const region = await client.pd.region(start);
      if (region === undefined || storeId === undefined) return false;
      if (region.leader?.storeId === storeId) return true;
      await client.pd.transferLeader(region.id, storeId).catch((error: unknown) => {
        // On a slow cluster, the previous operator is still running, or the peer has not caught up yet.
        if (!/ErrAddOperator|unhealthy/.test(String(error))) throw error;
      });
      return false;
    });
  }
}
