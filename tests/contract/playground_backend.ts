// SPDX-License-Identifier: Apache-2.0

import type { ApiVersion, ConnectOptions } from "../../mod.ts";
import { fault, Playground, type PlaygroundTls, type PlaygroundVersion } from "../../src/playground/mod.ts";
import { createAuthority } from "../helpers/certificates.ts";
import type { Backend, Capability, ClusterControl, FaultName, OpenCluster } from "./backend.ts";
import { SERVER_PROFILES } from "./server_profiles.ts";

export interface PlaygroundBackendOptions {
  readonly apiVersion: ApiVersion;
  /** The release to emulate. @default {"latest"} */
  readonly version?: PlaygroundVersion;
  /** The data mode. @default {"raw"} */
  readonly mode?: "raw" | "txn";
  /** Uses TCP sockets instead of the in-memory network. */
  readonly hasPorts?: boolean;
  /** Uses mutual TLS. */
  readonly hasTls?: boolean;
  /** Runs the TSO, resource manager and router as PD microservices. */
  readonly hasServices?: boolean;
  /** An alternative transport and its name in test titles. @default the transport of the client */
  readonly over?: { readonly name: string; readonly transport: ConnectOptions["transport"] };
}

/** Starts a new playground for each test. */
export function playgroundBackend(
  { apiVersion, mode = "raw", hasPorts = false, hasTls = false, hasServices = false, over, version: release }:
    PlaygroundBackendOptions,
): Backend {
  const version = apiVersion === 1 ? "v1" : apiVersion === 2 ? "v2" : apiVersion;
  const tls = hasTls ? mutualTls() : undefined;
  return {
    name: `playground ${release === "8.5" ? "8.5 " : ""}${version}${mode === "txn" ? " txn" : ""}${
      hasPorts ? " on ports" : ""
    }${hasTls ? " over TLS" : ""}${hasServices ? " with services" : ""}${
      over === undefined ? "" : ` with ${over.name}`
    }`,
    mode,
    lacks: {
      ...LACKS[version],
      ...release === "8.5" ? SERVER_PROFILES["v8.5"] : { "old-pd": "its PD has GC states" },
      ...hasPorts && over === undefined ? {} : { "command-line": "the CLI has its own transport" },
    },
    async open(): Promise<OpenCluster> {
      const cluster = await Playground.start({
        version: release,
        stores: 3,
        apiVersion: version,
        dataMode: mode,
        feedIntervalMs: 100,
        services: hasServices ? {} : undefined,
        ...(hasPorts ? { ports: { tls: tls?.servers } } : {}),
      });
      return {
        control: createClusterControl(cluster),
        target: hasPorts ? cluster.pdAddresses : cluster,
        options: {
          apiVersion,
          dataMode: mode === "txn" ? mode : undefined,
          tls: tls?.clients,
          transport: over?.transport,
        },
        leaks: () => [...crashesOf(cluster), ...hasPorts ? [] : openCallsOf(cluster)],
        close: () => cluster.close(),
      };
    },
  };
}

/** Issues server and client certificates from one CA. */
function mutualTls(): { readonly servers: PlaygroundTls; readonly clients: ConnectOptions["tls"] } {
  const authority = createAuthority();
  const ca = authority.cert;
  return {
    servers: { ca, ...authority.issue({ ips: ["127.0.0.1"] }) },
    clients: { ca, ...authority.issue() },
  };
}

const NO_KEYSPACES = "there are keyspaces in API version 2 only";
const NO_COLUMN_FAMILIES = "API version 2 has no column families";
const NO_PREFIXES = "keys have prefixes in API version 2 only";
const HAS_TTL = "the stores support TTL";

const RETURNS_COMMIT_TS = "reads return the commit timestamp";

const LACKS: Readonly<Record<"v1" | "v1ttl" | "v2", Partial<Record<Capability, string>>>> = {
  "v1": {
    "ttl": "plain API V1 has no TTL support",
    "keyspaces": NO_KEYSPACES,
    "prefixes": NO_PREFIXES,
    "no-commit-ts": RETURNS_COMMIT_TS,
  },
  "v1ttl": {
    "plain-v1": HAS_TTL,
    "no-ttl": HAS_TTL,
    "keyspaces": NO_KEYSPACES,
    "prefixes": NO_PREFIXES,
    "transactions": "API V1 with TTL does not support transactions",
  },
  "v2": {
    "plain-v1": HAS_TTL,
    "no-ttl": HAS_TTL,
    "column-families": NO_COLUMN_FAMILIES,
    "no-prefixes": "keys have prefixes in API version 2",
    "no-commit-ts": RETURNS_COMMIT_TS,
  },
};

function createClusterControl(cluster: Playground): ClusterControl {
  return {
    split: (key) => cluster.split(key),
    merge: (key) => cluster.merge(key),
    transferLeader: (key) => cluster.transferLeader(key),
    dropLeader: (key) => cluster.dropLeader(key),
    storeIds: () => cluster.stores().map(({ id }) => id),
    stopStore: (id) => cluster.stopStore(id),
    startStore: (id) => cluster.startStore(id),
    readdressStore: (id) => cluster.readdressStore(id),
    createKeyspace: (name, config = {}) => {
      cluster.createKeyspace(name, { config });
      return Promise.resolve();
    },
    fail: (method, faultName, options = {}) => {
      cluster.faults.add({ method, ...options }, FAULTS[faultName]);
    },
    calls: (method) => cluster.calls.get(method),
  };
}

const FAULTS: Readonly<Record<FaultName, ReturnType<typeof fault.dropResponse>>> = {
  "drop-request": fault.dropRequest(),
  "drop-response": fault.dropResponse(),
  "cut": fault.resetConnection(),
  "cut-executed": fault.resetConnection({ isExecuted: true }),
  "epoch-not-match": fault.epochNotMatch(),
  "pad": fault.pad(2 * 1024 * 1024),
  "corrupt": fault.corrupt(),
};

/** Lists emulated store crashes. The same requests would crash a real store. */
function crashesOf({ crashes }: Playground): string[] {
  return crashes.map(({ storeId, method, reason }) => `${method} crashed store ${storeId}: ${reason}`);
}

function openCallsOf(cluster: Playground): string[] {
  const addresses = [...cluster.pdAddresses, ...cluster.stores().map(({ address }) => address)];
  return addresses.flatMap((address) => {
    const open = cluster.network.openCalls(address);
    return open === 0 ? [] : [`${open} calls to ${address}`];
  });
}
