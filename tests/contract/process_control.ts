// SPDX-License-Identifier: Apache-2.0
// Kills and restarts the TiKV processes of a cluster that `deno task cluster` started.

import assert from "node:assert/strict";
import { connect, type ConnectOptions } from "../../mod.ts";
import type { LocalCluster } from "../../tools/cluster/local_cluster.ts";
import { freeAddress } from "../../tools/cluster/ports.ts";
import type { Server } from "../../tools/cluster/server.ts";
import type { ClusterControl } from "./backend.ts";

/** Implements the "stores" capability. */
export async function processControl(
  cluster: LocalCluster,
  options: ConnectOptions,
): Promise<ClusterControl> {
  await using client = await connect(cluster.pdAddresses, options);
  const servers = new Map(
    (await client.pd.stores()).map(({ id, address }): [bigint, Server | undefined] => [
      id,
      cluster.stores.find(({ launch }) => launch.address === address),
    ]),
  );
  const serverOf = (id: bigint): Server => servers.get(id) ?? assert.fail(`Store ${id} has no process`);
  return {
    storeIds: () => [...servers.keys()],
    stopStore: (id) => serverOf(id).stop(),
    async startStore(id): Promise<void> {
      await serverOf(id).start();
      await cluster.ready();
    },
    async readdressStore(id): Promise<void> {
      const server = serverOf(id);
      const address = await freeAddress();
      const args = server.launch.args.map((arg) => arg.startsWith("--addr=") ? `--addr=${address}` : arg);
      await server.stop();
      await server.start({ ...server.launch, address, args });
      await cluster.ready();
    },
  };
}

/** Restarts the stores that a test left stopped. */
export async function restartStores(cluster: LocalCluster): Promise<void> {
  const stopped = cluster.stores.filter(({ isStopped }) => isStopped);
  for (const store of stopped) await store.start();
  if (stopped.length > 0) await cluster.ready();
}
