// SPDX-License-Identifier: Apache-2.0
// Controls an external cluster through the client and PD's HTTP API.

import { type Client, connect, type ConnectOptions, type KeyInput, TikvError } from "../../mod.ts";
import { equalBytes } from "../../src/bytes/compare.ts";
import { keyAfter } from "../../src/bytes/key_range.ts";
import { toBytes } from "../../src/bytes/utf8.ts";
import type { PdRegion } from "../../src/pd/mod.ts";
import { poll } from "../../tools/cluster/poll.ts";
import { until } from "../helpers/until.ts";
import type { ClusterControl } from "./backend.ts";
import assert from "node:assert/strict";
import type { LocalCluster } from "../../tools/cluster/local_cluster.ts";
import { freeAddress } from "../../tools/cluster/ports.ts";
import type { Server } from "../../tools/cluster/server.ts";

export function clusterControl(target: readonly string[], options: ConnectOptions): ClusterControl {
  return {
    async split(key): Promise<void> {
      await using client = await connect([...target], { ...options, dataMode: options.dataMode ?? "raw" });
      const start = toBytes(key);
      // If the region already has an operator, PD waits for a split that never happens, so retry.
      await until(
        async () => {
          await client.pd.splitRegions([start], { timeoutMs: SPLIT_TIMEOUT_MS }).catch(ignoreTimeouts);
          return equalBytes((await regionOf(client, start)).start, start);
        },
        "a region begins at the key",
        TRANSFER_TIMEOUT_MS,
      );
    },
    async merge(key): Promise<void> {
      await using client = await connect([...target], options);
      const start = toBytes(key);
      let lastError: unknown;
      await poll("the regions are merged", async () => {
        const right = await regionOf(client, start);
        if (!equalBytes(right.start, start)) return true;
        for await (const left of client.pd.regions({ start: start.subarray(0, -1), end: start })) {
          if (!equalBytes(left.end, start)) continue;
          // PD rejects the merge while either region has an operator or a pending peer.
          await client.pd.mergeRegions(right.id, left.id).catch((error) => lastError = error);
        }
        return false;
      }).catch((error) => {
        throw lastError ?? error;
      });
    },
    async transferLeader(key): Promise<void> {
      await using client = await connect([...target], options);
      const oldLeaderId = (await regionOf(client, key)).leader?.storeId;
      let submittedAt = -Infinity;
      let attempts = 0;
      await until(
        async () => {
          const { id, leader, peers } = await regionOf(client, key);
          if (leader?.storeId !== oldLeaderId) return true;
          // PD rejects the operator while another one is running and cancels it if the region splits, so
          // resubmit it.
          if (performance.now() < submittedAt + RESUBMIT_INTERVAL_MS) return false;
          submittedAt = performance.now();
          // Rotate the target: PD does not transfer leaders to a slow store.
          const followers = peers.filter(({ storeId }) => storeId !== leader?.storeId);
          const next = followers[attempts++ % followers.length];
          if (next === undefined) throw new Error(`Region ${id} has no other peer that could lead`);
          const operator = {
            name: "transfer-leader",
            region_id: Number(id),
            to_store_id: Number(next.storeId),
          };
          await client.pd.http("POST", "/pd/api/v1/operators", { body: operator }).catch(() => {});
          return false;
        },
        "the leader has moved",
        TRANSFER_TIMEOUT_MS,
      );
    },
    async createKeyspace(name, config): Promise<void> {
      await using client = await connect([...target], { ...options, pdTimeoutMs: TRANSFER_TIMEOUT_MS });
      try {
        await client.pd.http("POST", "/pd/api/v2/keyspaces", { body: { name, config } });
      } catch (cause) {
        // Ignore the error if the keyspace already exists.
        await client.pd.keyspaces.getEnabled(name).catch(() => Promise.reject(cause));
      }
    },
  };
}

/**
 * Polls for the key's region: after a split, PD's region tree has a hole until both halves have sent a
 * heartbeat.
 */
function regionOf(client: Client, key: KeyInput): Promise<PdRegion> {
  const start = toBytes(key);
  return poll("PD has a region for the key", async () => {
    for await (const region of client.pd.regions({ start, end: keyAfter(start) })) return region;
    return undefined;
  });
}

function ignoreTimeouts(error: unknown): void {
  if (!TikvError.is(error) || (error.kind !== "undetermined" && error.kind !== "timeout")) throw error;
}

/** Kills and restarts the stores of a cluster that `deno task cluster` started. */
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
      const args = server.launch.args.map((arg) =>
        arg.replace(/^(--addr|--advertise-addr)=.*/, `$1=${address}`)
      );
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

const SPLIT_TIMEOUT_MS = 2_000;
const RESUBMIT_INTERVAL_MS = 200;
const TRANSFER_TIMEOUT_MS = 60_000;
