// SPDX-License-Identifier: Apache-2.0
// Runs the suites on the external cluster at TIKV_PD_ADDRS. Other variables:
// - TIKV_API_VERSION (1, v1ttl or 2), TIKV_KEYSPACE, TIKV_MODE (raw or txn; API V1 holds only one kind).
// - TIKV_TLS_CA, TIKV_TLS_CERT, TIKV_TLS_KEY: paths of PEM files.
// - TIKV_SERVER_PROFILE (see server_profiles.ts), TIKV_LACKS (more missing capabilities, comma-separated).
// - TIKV_HAS: disruptive operations that tests may perform (keyspaces, leaders, gc).
// - TIKV_CLUSTER_DIR, printed by `deno task cluster up`, also lets tests kill stores and merge regions.
// - TIKV_TRANSPORT=edge selects the edge transport.

import { readFileSync } from "node:fs";
import process from "node:process";
import type { ApiVersion, ConnectOptions } from "../../mod.ts";
import { streamTransport } from "../../src/rpc/edge/mod.ts";
import { LocalCluster } from "../../tools/cluster/local_cluster.ts";
import { socketDialer, usesEdgeTransport } from "../helpers/transports.ts";
import { testUnless } from "../helpers/skip.ts";
import {
  type Backend,
  CAPABILITIES,
  type Capability,
  type ClusterControl,
  omittedEverywhere,
} from "./backend.ts";
import { clusterControl, processControl, restartStores } from "./cluster_control.ts";
import { SERVER_PROFILES } from "./server_profiles.ts";
import { runSuites } from "./suites.ts";

const {
  TIKV_PD_ADDRS: addresses,
  TIKV_API_VERSION: version = "1",
  TIKV_MODE: dataMode = "raw",
  TIKV_KEYSPACE: keyspace,
  TIKV_SERVER_PROFILE: profile,
  TIKV_LACKS: lacks = "",
  TIKV_HAS: extraCapabilities = "",
  TIKV_CLUSTER_DIR: folder,
} = process.env;

const EXTERNAL_REASON = "tests must not disrupt an external cluster";
const DEFAULT_LACKS: Readonly<Partial<Record<Capability, string>>> = {
  "merge": EXTERNAL_REASON,
  "leaders": EXTERNAL_REASON,
  "leaderless": EXTERNAL_REASON,
  "stores": EXTERNAL_REASON,
  "gc": EXTERNAL_REASON,
  "faults": "fault injection needs the playground",
  "own-cluster": "the cluster may be shared",
  "keyspaces": "creating keyspaces needs an administrator",
};

function apiVersionOf(text: string): ApiVersion {
  if (text === "1" || text === "v1") return 1;
  if (text === "2" || text === "v2") return 2;
  if (text === "v1ttl") return "v1ttl";
  throw new RangeError(`Cannot use TIKV_API_VERSION "${text}": expected 1, v1ttl or 2`);
}

function modeOf(text: string): "raw" | "txn" {
  if (text === "raw" || text === "txn") return text;
  throw new RangeError(`Cannot use TIKV_MODE "${text}": expected raw or txn`);
}

function profileOf(name: string | undefined): Readonly<Partial<Record<Capability, string>>> {
  if (name === undefined || name === "") return {};
  const capabilities = SERVER_PROFILES[name];
  if (capabilities !== undefined) return capabilities;
  const profileNames = Object.keys(SERVER_PROFILES).join(", ");
  throw new RangeError(`Cannot use TIKV_SERVER_PROFILE "${name}": expected one of ${profileNames}`);
}

function tlsOf(): ConnectOptions["tls"] {
  const { TIKV_TLS_CA: ca, TIKV_TLS_CERT: cert, TIKV_TLS_KEY: key } = process.env;
  const read = (path: string | undefined): string | undefined =>
    path === undefined ? undefined : readFileSync(path, "utf8");
  return ca === undefined ? undefined : { ca: read(ca), cert: read(cert), key: read(key) };
}

function clusterBackend(target: string): Backend {
  const apiVersion = apiVersionOf(version);
  const mode = modeOf(dataMode);
  const options: ConnectOptions = {
    apiVersion,
    keyspace,
    dataMode: mode === "txn" ? mode : undefined,
    tls: tlsOf(),
    transport: usesEdgeTransport ? streamTransport(socketDialer) : undefined,
    // The cluster may be under load or remote.
    timeoutMs: 60_000,
    logger: undefined,
  };
  const reasons: Partial<Record<Capability, string>> = { ...DEFAULT_LACKS, ...profileOf(profile) };
  if (apiVersion === 1) reasons["ttl"] = "plain API V1 has no TTL support";
  else reasons["no-ttl"] = reasons["plain-v1"] = "the stores support TTL";
  if (apiVersion === 2) {
    reasons["column-families"] = "API version 2 has no column families";
    reasons["no-prefixes"] = "keys have prefixes in API version 2";
  } else {
    reasons["prefixes"] = "keys have prefixes in API version 2 only";
  }
  if (reasons["new-pd"] === undefined) reasons["old-pd"] = "its PD has GC states";
  if (apiVersion === "v1ttl") reasons["transactions"] = "API V1 with TTL does not support transactions";
  for (const name of capabilitiesOf("TIKV_HAS", extraCapabilities)) {
    if (name !== "keyspaces" && name !== "leaders" && name !== "gc") {
      throw new RangeError(`Cannot have "${name}" (TIKV_HAS): expected keyspaces, leaders or gc`);
    }
    if (name !== "keyspaces" || apiVersion === 2) delete reasons[name];
  }
  const localCluster = folder ? new LocalCluster(folder) : undefined;
  if (localCluster !== undefined) {
    delete reasons["merge"];
    if (localCluster.spec.stores >= 3) delete reasons["stores"];
    else reasons["stores"] = reasons["leaders"] = reasons["followers"] = "it has fewer than three stores";
  }
  for (const name of capabilitiesOf("TIKV_LACKS", lacks)) reasons[name] ??= "listed in TIKV_LACKS";
  if (reasons["commit-ts"] === undefined) reasons["no-commit-ts"] = "reads return the commit timestamp";
  let processes: ClusterControl | undefined;
  return {
    name: `cluster at ${target}`,
    mode,
    lacks: reasons,
    open: async () => {
      processes ??= localCluster && await processControl(localCluster, options);
      return {
        control: { ...clusterControl(target.split(","), options), ...processes },
        target: target.split(","),
        options,
        leaks: () => localCluster?.stores.flatMap((store) => store.panic() ?? []) ?? [],
        close: async () => localCluster && await restartStores(localCluster),
      };
    },
  };
}

function capabilitiesOf(variable: string, list: string): Capability[] {
  return list.split(",").map((part) => part.trim()).filter((part) => part !== "").map((name) => {
    if (name in CAPABILITIES) return name as Capability;
    throw new RangeError(`Cannot use "${name}" (${variable}): no such capability`);
  });
}

if (addresses === undefined || addresses === "") {
  testUnless("TIKV_PD_ADDRS is not set")("contract tests pass on a real cluster");
} else {
  runSuites(clusterBackend(addresses));
  for (const [reason, names] of omittedEverywhere()) {
    console.log(`not applicable: ${names.length}, ${reason}`);
  }
}
