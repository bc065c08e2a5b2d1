// SPDX-License-Identifier: Apache-2.0

import { type Clock, type Environment, systemEnvironment } from "../async/time/clock.ts";
import type { KeyInput } from "../bytes/utf8.ts";
import {
  checkApiVersion,
  checkBoolean,
  checkFunction,
  checkNames,
  checkString,
  optionNames,
} from "../config/checks.ts";
import type { MemoryNetwork } from "../rpc/memory/transport.ts";
import type { Transport } from "../rpc/transport.ts";
import { SeededRandom } from "../testing/seeded_random.ts";
import type { ApiVersionInput } from "../types.ts";
import type { CrashAction, StoreCrash } from "./errors.ts";
import type { ApiVersionName } from "./state/api_version.ts";
import type { ClusterLimits, ClusterMode, PlaygroundVersion } from "./state/cluster.ts";
import type { MaxTsAction } from "./state/max_ts_limit.ts";
import type { ServiceKind } from "./state/services.ts";
import { type Capacity, checkCapacity } from "./state/work_queue.ts";

/** The PEM certificates for a playground's TCP ports. */
export interface PlaygroundTls {
  /** The server certificate chain. */
  readonly cert: string | Uint8Array;
  /** The server's private key. */
  readonly key: string | Uint8Array;
  /** The CA that verifies client certificates. If set, clients must present a certificate (mutual TLS). */
  readonly ca?: string | Uint8Array | undefined;
}

/** The TCP ports of a playground, in addition to its in-memory network. */
export interface PlaygroundPorts {
  /**
   * Port of the first PD member; further members use the following ports.
   *
   * @default {0} ephemeral ports
   */
  readonly pdPort?: number | undefined;
  /**
   * Port of the first store; further stores use the following ports.
   *
   * @default {0} ephemeral ports
   */
  readonly storePort?: number | undefined;
  /**
   * The address to bind.
   *
   * @default {"127.0.0.1"}
   */
  readonly host?: string | undefined;
  /** The host advertised to clients; the bound address by default. */
  readonly advertiseHost?: string | undefined;
  /** Enables TLS on every port. */
  readonly tls?: PlaygroundTls | undefined;
}

/** Number of servers for each PD microservice. */
export interface PlaygroundServices {
  /**
   * TSO servers; with 0, PD serves timestamps itself.
   *
   * @default {2}
   */
  readonly tso?: number | undefined;
  /**
   * Resource manager servers, which grant request units.
   *
   * @default {1}
   */
  readonly resourceManagers?: number | undefined;
  /**
   * Router servers, which serve region lookups.
   *
   * @default {1}
   */
  readonly routers?: number | undefined;
}

/** Options of `Playground.start()`. */
export interface PlaygroundOptions {
  /**
   * Persists the cluster in this directory, which is created if necessary. Intended for development:
   * acknowledged writes survive a restart or a process crash, but not a power loss. `apiVersion`, `stores`,
   * `replicas` and `clusterId` are fixed at creation; reopening with a different value throws a `RangeError`.
   *
   * @default data is kept in memory only
   */
  readonly dataDir?: string | undefined;
  /**
   * Called once if `dataDir` cannot be written, for example because the disk is full. From then on every
   * request fails, and `close()` rejects with the same error.
   */
  readonly onStorageError?: ((error: Error) => void) | undefined;
  /**
   * Number of stores.
   *
   * @default {1}
   */
  readonly stores?: number | undefined;
  /**
   * Replicas of each region.
   *
   * @default {3} capped at `stores`
   */
  readonly replicas?: number | undefined;
  /**
   * Number of PD members.
   *
   * @default {1}
   */
  readonly pdMembers?: 1 | 3 | undefined;
  /**
   * Runs PD in microservice mode; see `Playground.services`.
   *
   * @default no microservices
   */
  readonly services?: PlaygroundServices | undefined;
  /**
   * The API version of the stores.
   *
   * @default {"v1"}
   */
  readonly apiVersion?: ApiVersionInput | undefined;
  /**
   * The data mode, which determines how `split()`, `splitKeys` and similar methods encode keys. On API V1,
   * raw mode uses unencoded keys as region boundaries, which transactional clients cannot decode.
   *
   * @default inferred from the first request; until then, region boundaries are memcomparable-encoded
   */
  readonly dataMode?: ClusterMode | undefined;
  /** @deprecated Use `dataMode`. */
  readonly mode?: ClusterMode | undefined;
  /** Keyspaces besides `DEFAULT`; API V2 only. */
  readonly keyspaces?: readonly string[] | undefined;
  /**
   * Initial region boundaries; scales to a million keys. On API V2 they belong to the default keyspace.
   * Ignored if `dataDir` already holds a cluster.
   */
  readonly splitKeys?: readonly KeyInput[] | undefined;
  /**
   * Scatters the initial regions across stores round-robin.
   *
   * @default {false} all regions are placed on the same `replicas` stores
   */
  readonly scatterRegions?: boolean | undefined;
  /** @deprecated Use `scatterRegions`. */
  readonly spreadsRegions?: boolean | undefined;
  /** Clock and RNG. Defaults to the system's. */
  readonly environment?: Environment | undefined;
  /** Overrides the clock of the environment. */
  readonly clock?: Clock | undefined;
  /** Overrides the RNG of the environment with a seeded one. */
  readonly seed?: number | undefined;
  /** The in-memory network to listen on; a new one by default. */
  readonly network?: MemoryNetwork | undefined;
  /** Also listens on TCP ports, so that other processes can connect. */
  readonly ports?: PlaygroundPorts | undefined;
  /** Store size limits. Omitted limits use TiKV's defaults. */
  readonly limits?: Partial<ClusterLimits> | undefined;
  /**
   * The capacity of each store. Like TiKV, a store serves its queue in order, skips most expired requests and
   * responds with `ServerIsBusy` when the queue is full. See also `Playground.setStoreCapacity()`.
   *
   * @default unlimited: requests take no time
   */
  readonly storeCapacity?: Capacity | undefined;
  /**
   * The capacity of PD for gRPC requests. A batch of timestamps is one request.
   *
   * @default unlimited: requests take no time
   */
  readonly pdCapacity?: Capacity | undefined;
  /**
   * The interval in milliseconds at which the physical part of timestamps advances. Mirrors
   * `tso-update-physical-interval`, which is 50 in PD.
   *
   * @default {1}
   */
  readonly tsoStepMs?: number | undefined;
  /** The cluster ID. Defaults to a constant, or to a random ID for a new `dataDir`. */
  readonly clusterId?: bigint | undefined;
  /**
   * A store's behavior when a request crashes it (see `Playground.crashes`): stay down until `startStore()`,
   * restart immediately, or, unlike TiKV, only reject the request.
   *
   * @default {"stop"}
   */
  readonly crashAction?: CrashAction | undefined;
  /** Called when a request crashes a store. `Playground.crashes` records every crash. */
  readonly onCrash?: ((crash: StoreCrash) => void) | undefined;
  /**
   * The action on an invalid max_ts update, that is, a timestamp ahead of the TSO: crash, reject the request
   * or accept it. Mirrors `storage.max-ts.action-on-invalid-update`.
   *
   * @default {"panic"}
   */
  readonly maxTsAction?: MaxTsAction | undefined;
  /**
   * The resolved-ts interval in milliseconds. Mirrors `cdc.min-ts-interval`.
   *
   * @default {1000}
   */
  readonly feedIntervalMs?: number | undefined;
  /**
   * The release to emulate. With `"8.5"`, PD and the stores report 8.5.7, and PD has service safe points
   * instead of GC states, no keyspace-level GC, no global barriers and no router service.
   *
   * @default {"latest"} emulates PD 9
   */
  readonly version?: PlaygroundVersion | undefined;
  /**
   * The TiKV version that the stores emulate. Requests that this version does not support are rejected or
   * crash the store.
   *
   * @default the TiKV version implied by `version`
   */
  readonly storeVersion?: string | undefined;
  /**
   * Emulates the transient states of keyspaces. PD responds at once, but bootstrapping the cluster, creating
   * `keyspaces` and enabling a new keyspace each take this long. PD 9 also hides a keyspace for this long after
   * a region at its boundary splits.
   *
   * @default {0}
   */
  readonly pdLagMs?: number | undefined;
}

/** Key encoding options of `Playground` methods such as `split()`. */
export interface KeyOptions {
  /** The key is an encoded region boundary rather than a user key. */
  readonly isEncoded?: boolean | undefined;
  /** On API V2, the keyspace of the key. Defaults to `DEFAULT`. */
  readonly keyspace?: string | undefined;
}

/** The options with which an in-process client connects to the cluster. */
export interface PlaygroundConnectOptions {
  /** The addresses of the PD members. */
  readonly pd: readonly string[];
  /** The transport for the in-memory network. */
  readonly transport: Transport;
  /** Clock and RNG of the cluster, for the client to share. */
  readonly environment: Environment;
  /** The API version of the stores. */
  readonly apiVersion: ApiVersionName;
  /** The configured data mode. */
  readonly mode: ClusterMode | undefined;
}

/** TiKV's defaults. */
const DEFAULT_LIMITS: ClusterLimits = { maxKeyBytes: 8 * 1024, maxEntryBytes: 8 * 1024 * 1024 };

/** Large like a real cluster ID, to expose clients that truncate it. */
const DEFAULT_CLUSTER_ID = 7_400_000_000_000_000_001n;

const REPORTED_VERSIONS = {
  "8.5": { pd: "8.5.7", store: "8.5.7" },
  "latest": { pd: "9.0.0-beta.2", store: "9.0.0-beta.2" },
} satisfies Record<PlaygroundVersion, object>;

const MAX_SERVERS = 20;
const MAX_STORES = 1_000;

export interface PlaygroundConfig {
  readonly dataDir: string | undefined;
  readonly onStorageError: ((error: Error) => void) | undefined;
  readonly stores: number;
  readonly replicas: number;
  readonly pdMembers: 1 | 3;
  readonly services: Readonly<Record<ServiceKind, number>>;
  readonly apiVersion: ApiVersionName;
  readonly mode: ClusterMode | undefined;
  readonly keyspaces: readonly string[];
  readonly splitKeys: readonly KeyInput[];
  readonly scatterRegions: boolean;
  readonly environment: Environment;
  readonly network: MemoryNetwork | undefined;
  readonly ports: PlaygroundPorts | undefined;
  readonly limits: ClusterLimits;
  readonly clusterId: bigint;
  readonly crashAction: CrashAction;
  readonly onCrash: ((crash: StoreCrash) => void) | undefined;
  readonly maxTsAction: MaxTsAction;
  readonly feedIntervalMs: number;
  readonly storeCapacity: Capacity | undefined;
  readonly pdCapacity: Capacity | undefined;
  readonly tsoStepMs: number;
  readonly version: PlaygroundVersion;
  readonly pdVersion: string;
  readonly storeVersion: string;
  readonly pdLagMs: number;
}

export function resolveConfig(options: PlaygroundOptions): PlaygroundConfig {
  checkNames("the options of the playground", options, OPTION_NAMES);
  const { dataMode: mode = options.mode, pdMembers = 1, keyspaces = [], ports, limits = {} } = options;
  if (ports !== undefined) checkNames('"ports"', ports, PORT_NAMES);
  if (ports?.tls !== undefined) checkNames('"ports.tls"', ports.tls, TLS_NAMES);
  checkNames('"limits"', limits, LIMIT_NAMES);
  const apiVersion = checkApiVersion(options.apiVersion);
  const stores = checkInteger("stores", options.stores ?? 1, { min: 1, max: MAX_STORES });
  const replicas = checkInteger("replicas", options.replicas ?? Math.min(3, stores), { min: 1, max: stores });
  if (pdMembers !== 1 && pdMembers !== 3) {
    throw new RangeError(`Cannot start a playground: pdMembers is ${String(pdMembers)}, expected 1 or 3`);
  }
  if (mode === "txn" && apiVersion === "v1ttl") {
    throw new RangeError(`Cannot start a playground: API version "v1ttl" has no transactions`);
  }
  if (keyspaces.length > 0 && apiVersion !== "v2") {
    throw new RangeError(`Cannot start a playground: keyspaces need API version "v2"`);
  }
  const { services } = options;
  if (services !== undefined) checkNames('"services"', services, SERVICE_NAMES);
  const version = oneOf("version", options.version ?? "latest", ["8.5", "latest"]);
  if (version === "8.5" && (services?.routers ?? 0) !== 0) {
    throw new RangeError(`Cannot start a playground: version "8.5" has no router service`);
  }
  const serverCount = (name: keyof PlaygroundServices, fallback: number): number =>
    services === undefined
      ? 0
      : checkInteger(`services.${name}`, services[name] ?? fallback, { min: 0, max: MAX_SERVERS });
  const baseEnvironment = options.environment ?? systemEnvironment;
  const dataDir = checkString("dataDir", options.dataDir);
  if (dataDir === "") throw new RangeError("Cannot start a playground: dataDir is empty, expected a path");
  checkFunction("onStorageError", options.onStorageError);
  return {
    dataDir,
    onStorageError: options.onStorageError,
    stores,
    replicas,
    pdMembers,
    services: {
      tso: serverCount("tso", 2),
      resource_manager: serverCount("resourceManagers", 1),
      router: serverCount("routers", version === "8.5" ? 0 : 1),
    },
    apiVersion,
    mode,
    keyspaces,
    splitKeys: options.splitKeys ?? [],
    scatterRegions: checkBoolean("scatterRegions", options.scatterRegions ?? options.spreadsRegions ?? false),
    environment: {
      clock: options.clock ?? baseEnvironment.clock,
      random: options.seed === undefined ? baseEnvironment.random : new SeededRandom(options.seed),
    },
    network: options.network,
    ports,
    limits: { ...DEFAULT_LIMITS, ...limits },
    storeCapacity: checkCapacity("storeCapacity", options.storeCapacity),
    pdCapacity: checkCapacity("pdCapacity", options.pdCapacity),
    tsoStepMs: checkInteger("tsoStepMs", options.tsoStepMs ?? 1, { min: 1, max: 10_000 }),
    clusterId: options.clusterId ?? DEFAULT_CLUSTER_ID,
    crashAction: options.crashAction === "refuse"
      ? "reject"
      : oneOf("crashAction", options.crashAction ?? "stop", ["stop", "restart", "reject"]),
    onCrash: options.onCrash,
    maxTsAction: oneOf("maxTsAction", options.maxTsAction ?? "panic", ["panic", "error", "log"]),
    version,
    pdVersion: REPORTED_VERSIONS[version].pd,
    storeVersion: checkString("storeVersion", options.storeVersion) ?? REPORTED_VERSIONS[version].store,
    pdLagMs: checkInteger("pdLagMs", options.pdLagMs ?? 0, { min: 0, max: 86_400_000 }),
    feedIntervalMs: checkInteger("feedIntervalMs", options.feedIntervalMs ?? 1_000, {
      min: 1,
      max: 86_400_000,
    }),
  };
}

function checkInteger(
  name: string,
  value: number,
  bounds: { readonly min: number; readonly max: number },
): number {
  if (Number.isInteger(value) && value >= bounds.min && value <= bounds.max) return value;
  throw new RangeError(
    `Cannot start a playground: ${name} is ${value}, expected ${bounds.min} to ${bounds.max}`,
  );
}

function oneOf<T extends string>(name: string, value: T, allowed: readonly T[]): T {
  if (allowed.includes(value)) return value;
  throw new RangeError(
    `Cannot start a playground: ${name} is "${String(value)}", expected one of ${allowed.join(", ")}`,
  );
}

export const KEY_OPTION_NAMES: ReadonlySet<string> = optionNames<KeyOptions>({
  isEncoded: true,
  keyspace: true,
});

const OPTION_NAMES = optionNames<PlaygroundOptions>({
  dataDir: true,
  onStorageError: true,
  stores: true,
  replicas: true,
  pdMembers: true,
  services: true,
  apiVersion: true,
  dataMode: true,
  mode: true,
  keyspaces: true,
  splitKeys: true,
  scatterRegions: true,
  spreadsRegions: true,
  environment: true,
  clock: true,
  seed: true,
  network: true,
  ports: true,
  limits: true,
  storeCapacity: true,
  pdCapacity: true,
  tsoStepMs: true,
  clusterId: true,
  crashAction: true,
  onCrash: true,
  maxTsAction: true,
  feedIntervalMs: true,
  version: true,
  storeVersion: true,
  pdLagMs: true,
});
const PORT_NAMES = optionNames<PlaygroundPorts>({
  pdPort: true,
  storePort: true,
  host: true,
  advertiseHost: true,
  tls: true,
});
const TLS_NAMES = optionNames<PlaygroundTls>({ cert: true, key: true, ca: true });
const SERVICE_NAMES = optionNames<PlaygroundServices>({ tso: true, resourceManagers: true, routers: true });
const LIMIT_NAMES = optionNames<ClusterLimits>({ maxKeyBytes: true, maxEntryBytes: true });
