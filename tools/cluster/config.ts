// SPDX-License-Identifier: Apache-2.0
// Server configuration for a test cluster: a small footprint, fast failover, and no automatic scheduling.

import type { Binaries } from "./binaries.ts";

/** The topology and configuration of a local cluster. */
export interface ClusterSpec {
  readonly binaries: Binaries;
  readonly apiVersion: "v1" | "v1ttl" | "v2";
  readonly stores: number;
  /** The addresses at which the stores are reached, if they are not their own. */
  readonly advertisedAddresses?: readonly string[] | undefined;
  /** PD members. @default {1} */
  readonly members?: number | undefined;
  /** Runs PD in microservice mode, with two TSO servers and a resource manager. */
  readonly hasServices?: boolean | undefined;
  /** Absolute paths of the PEM files that servers and clients use. */
  readonly tls?: { readonly ca: string; readonly cert: string; readonly key: string } | undefined;
}

/** The replicas of each region. PD does not split a region that has fewer than configured. */
export function replicasOf({ stores }: ClusterSpec): number {
  return Math.min(stores, 3);
}

/** Returns `pd.toml`. Leaders and regions move only when a test moves them. */
export function pdConfig(spec: ClusterSpec): string {
  return `lease = 3
tick-interval = "100ms"
election-interval = "500ms"
[replication]
max-replicas = ${replicasOf(spec)}
[schedule]
patrol-region-interval = "50ms"
leader-schedule-limit = 0
region-schedule-limit = 0
hot-region-schedule-limit = 0
merge-schedule-limit = 0
low-space-ratio = 0.99
high-space-ratio = 0.98
[dashboard]
enable-telemetry = false
${security(spec, "cacert-path")}`;
}

/**
 * Returns `tikv.toml`. The election timeout is 3 s instead of 10 s. Health inspection is relaxed: on a busy
 * machine the stores would report themselves as slow, and clients would avoid them.
 */
export function tikvConfig(spec: ClusterSpec): string {
  return `[server]
inspect-network-interval = "0s"
[storage]
api-version = ${spec.apiVersion === "v2" ? 2 : 1}
enable-ttl = ${spec.apiVersion !== "v1"}
reserve-space = "0MB"
reserve-raft-space = "0MB"
[storage.block-cache]
capacity = "256MB"
[raftstore]
inspect-interval = "10s"
raft-base-tick-interval = "500ms"
raft-election-timeout-ticks = 6
raft-store-max-leader-lease = "2400ms"
pd-store-heartbeat-tick-interval = "2s"
merge-check-tick-interval = "200ms"
[rocksdb]
max-open-files = 256
[raftdb]
max-open-files = 256
[log-backup]
enable = false
${security(spec, "ca-path")}`;
}

function security({ tls }: ClusterSpec, caOption: string): string {
  if (tls === undefined) return "";
  const paths = Object.entries({ [caOption]: tls.ca, "cert-path": tls.cert, "key-path": tls.key });
  return `[security]\n${paths.map(([name, path]) => `${name} = ${JSON.stringify(path)}\n`).join("")}`;
}
