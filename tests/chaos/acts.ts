// SPDX-License-Identifier: Apache-2.0
// The faults that the chaos test injects into server processes.

import type { LocalCluster } from "../../tools/cluster/local_cluster.ts";
import type { Server } from "../../tools/cluster/server.ts";

/** A signal to some servers, which are resumed or restarted afterwards. */
export interface Fault {
  readonly name: string;
  readonly signal: "SIGKILL" | "SIGTERM" | "SIGSTOP";
  readonly victims: () => readonly Server[] | Promise<readonly Server[]>;
  /** Whether store responses can be lost. Only then may a write be undetermined before its timeout. */
  readonly losesResponses?: boolean;
}

/**
 * Returns the faults that a cluster supports. Unistore keeps its data in memory, so it is never restarted.
 */
export function faultsFor(cluster: LocalCluster): Fault[] {
  const leader = async (): Promise<Server[]> => [await cluster.leader()];
  const onStores = (name: string, signal: Fault["signal"], stores: readonly Server[]): Fault => (
    { name, signal, victims: () => stores, losesResponses: true }
  );
  const restarts = [
    ...cluster.stores.map((store, i) => onStores(`store ${i} is killed`, "SIGKILL", [store])),
    ...cluster.stores.map((store, i) => onStores(`store ${i} shuts down gracefully`, "SIGTERM", [store])),
    onStores("all stores are killed", "SIGKILL", cluster.stores),
  ];
  return [
    { name: "the PD leader is killed", signal: "SIGKILL", victims: leader },
    { name: "the PD leader shuts down gracefully", signal: "SIGTERM", victims: leader },
    { name: "the PD leader is frozen", signal: "SIGSTOP", victims: leader },
    { name: "all of PD is killed", signal: "SIGKILL", victims: () => cluster.members },
    onStores("all stores are frozen", "SIGSTOP", cluster.stores),
    ...cluster.spec.binaries.engine === "tikv" ? restarts : [],
  ];
}

/** Injects a fault for as long as the callback runs. */
export async function during({ signal, victims }: Fault, callback: () => Promise<void>): Promise<void> {
  const servers = await victims();
  await Promise.all(
    servers.map((server) => signal === "SIGSTOP" ? server.signal(signal) : server.stop(signal)),
  );
  await callback();
  await Promise.all(
    servers.map((server) => signal === "SIGSTOP" ? server.signal("SIGCONT") : server.start()),
  );
}
