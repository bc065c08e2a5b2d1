// SPDX-License-Identifier: Apache-2.0
// PD's HTTP API for members, stores, configuration, keyspaces, GC safe points and the minimum resolved
// timestamp.

import { KeyspaceState } from "../../../../gen/keyspacepb_pb.ts";
import { ALL_KEYS } from "../../../bytes/key_range.ts";
import type { Cluster, MemberState, StoreState } from "../../state/cluster.ts";
import { GC_WORKER_ID, NULL_KEYSPACE } from "../../state/gc_states.ts";
import { DEFAULT_KEYSPACE, type Keyspace } from "../../state/keyspaces.ts";
import { storeSafeTs } from "../../state/replicas.ts";
import { parseUint } from "./regions.ts";
import { type ApiRoutes, PdApiError } from "./router.ts";

export const CLUSTER_ROUTES: ApiRoutes = {
  "GET /pd/api/v1/members": (_, cluster) => ({
    header: { cluster_id: cluster.clusterId },
    members: cluster.members.map((member) => memberJson(cluster, member)),
    leader: leaderJson(cluster),
    etcd_leader: leaderJson(cluster),
  }),
  "GET /pd/api/v1/leader": (_, cluster) => leaderJson(cluster),
  "POST /pd/api/v1/leader/transfer/{name}": ({ vars }, cluster) => {
    try {
      cluster.leaderIndex = cluster.nextPdLeader(vars["name"]);
    } catch {
      throw new PdApiError(500, "no valid pd to transfer etcd leader");
    }
    return "The transfer command is submitted.";
  },
  "POST /pd/api/v1/leader/resign": (_, cluster) => {
    cluster.leaderIndex = cluster.nextPdLeader();
    return "The resign command is submitted.";
  },
  "GET /pd/api/v1/health": (_, cluster) =>
    cluster.members.map(({ id, name, url, isRunning }) => ({
      name,
      member_id: id,
      client_urls: [url],
      health: isRunning,
    })),
  "GET /pd/api/v1/ping": () => null,
  "GET /pd/api/v1/version": (_, { pdVersion }) => ({ version: `v${pdVersion}` }),
  "GET /pd/api/v1/status": (_, { version, pdVersion }) => ({
    build_ts: "",
    version: `v${pdVersion}`,
    git_hash: "",
    start_timestamp: 0,
    kernel_type: version === "8.5" ? undefined : "Classic",
  }),
  "GET /pd/api/v1/cluster": (_, { clusterId }) => ({ id: clusterId, max_peer_count: 3 }),
  "GET /pd/api/v1/cluster/status": () => ({ is_initialized: true, replication_status: "" }),

  "GET /pd/api/v1/stores": ({ text }, cluster) => {
    const stateFilter = text("state");
    const stores = [...cluster.stores.values()].filter(({ nodeState }) =>
      stateFilter === "" ? nodeState !== "removed" : String(STATES[nodeState].number) === stateFilter
    );
    return { count: stores.length, stores: stores.map((store) => storeJson(cluster, store)) };
  },
  "GET /pd/api/v1/store/{id}": ({ vars }, cluster) => storeJson(cluster, requireStore(cluster, vars["id"])),
  "DELETE /pd/api/v1/store/{id}": ({ vars }, cluster) => {
    requireStore(cluster, vars["id"]).nodeState = "removing";
    return "The store is set as Offline.";
  },
  "POST /pd/api/v1/store/{id}/label": ({ vars, json, has }, cluster) => {
    const store = requireStore(cluster, vars["id"]);
    const labels = Object.entries(json() as Record<string, string>);
    store.labels = new Map(has("force") ? labels : [...store.labels, ...labels]);
    return "The store's label is updated.";
  },
  "DELETE /pd/api/v1/store/{id}/label": ({ vars, json }, cluster) => {
    const store = requireStore(cluster, vars["id"]);
    const key = String(json());
    if (!store.labels.has(key)) throw new PdApiError(500, `the label key ${key} does not exist`);
    store.labels = new Map([...store.labels].filter(([name]) => name !== key));
    return `The label ${key} is deleted for store ${store.id}.`;
  },

  "GET /pd/api/v1/min-resolved-ts": ({ text }, cluster) => {
    const liveStores = [...cluster.stores.values()].filter(({ nodeState }) => nodeState !== "removed");
    const scope = text("scope");
    const ids = scope === "" || scope === "cluster"
      ? liveStores.map(({ id }) => id)
      : scope.split(",").map((id) => parseUint(id));
    const stores = ids.map((id): [string, bigint] => [
      String(id),
      cluster.stores.has(id) ? storeSafeTs(cluster, id, ALL_KEYS) : MAX_U64,
    ]);
    const interval = cluster.scheduling.settings["pd-server"]?.["min-resolved-ts-persistence-interval"];
    return {
      is_real_time: interval === "0s" ? undefined : true,
      min_resolved_ts: stores.reduce((min, [, ts]) => ts < min ? ts : min, MAX_U64),
      persist_interval: interval,
      stores_min_resolved_ts: scope === "" ? null : Object.fromEntries(stores),
    };
  },
  "GET /pd/api/v1/gc/safepoint": (_, { gc }) => {
    const { txnSafePoint, gcSafePoint, barriers } = gc.getOrCreate(NULL_KEYSPACE);
    const barrierSafePoints = [...barriers.values()].map(({ id, ts, expiresAt = MAX_I64 }) => ({
      service_id: id,
      expired_at: expiresAt,
      safe_point: ts,
    }));
    const safePoints = [...barrierSafePoints, {
      service_id: "gc_worker",
      expired_at: MAX_I64,
      safe_point: txnSafePoint,
    }];
    return {
      service_gc_safe_points: safePoints,
      min_service_gc_safe_point: safePoints.reduce(
        (min, { safe_point: ts }) => ts < min ? ts : min,
        txnSafePoint,
      ),
      gc_safe_point: gcSafePoint,
    };
  },
  "DELETE /pd/api/v1/gc/safepoint/{service}": ({ vars: { service = "" } }, { gc, version }) => {
    if (version === "8.5" && service === GC_WORKER_ID) {
      throw new PdApiError(500, "cannot remove service safe point of gc_worker");
    }
    gc.getOrCreate(NULL_KEYSPACE).barriers.delete(service);
    return "Delete service GC safepoint successfully.";
  },

  "GET /pd/api/v1/config": (_, { scheduling }) => scheduling.settings,
  "POST /pd/api/v1/config": ({ json }, { scheduling }) => {
    updateConfig(scheduling.settings, json() as Record<string, unknown>);
    return "The config is updated.";
  },
  "GET /pd/api/v1/config/schedule": (_, { scheduling }) => scheduling.settings["schedule"],
  "POST /pd/api/v1/config/schedule": ({ json }, { scheduling }) => {
    updateConfig(scheduling.settings, json() as Record<string, unknown>);
    return "The config is updated.";
  },
  "GET /pd/api/v1/config/replicate": (_, { scheduling }) => scheduling.settings["replication"],
  "GET /pd/api/v1/config/cluster-version": (_, { storeVersion }) => storeVersion,

  "POST /pd/api/v2/keyspaces": ({ json }, cluster) => {
    const { name, config } = parseKeyspaceRequest(json());
    if (!KEYSPACE_NAME.test(name) || (cluster.version !== "8.5" && name.length > MAX_KEYSPACE_NAME_LENGTH)) {
      const rule = "should contain only alphanumerical and underline";
      throw new PdApiError(500, `illegal keyspace name ${name}, ${rule}`);
    }
    if (name === DEFAULT_KEYSPACE) {
      throw new PdApiError(500, `illegal keyspace name ${name}, collides with a protected keyspace name`);
    }
    if (cluster.keyspaces.byName(name) !== undefined) {
      throw new PdApiError(500, "[PD:keyspace:ErrKeyspaceExists]keyspace already exists");
    }
    return keyspaceJson(name, cluster.addKeyspace(name, { config }));
  },
  "GET /pd/api/v2/keyspaces/{name}": ({ vars }, { keyspaces }) =>
    keyspaceJson(vars["name"], keyspaces.byName(vars["name"] ?? "")),
  "GET /pd/api/v2/keyspaces/id/{id}": ({ vars }, { keyspaces }) =>
    keyspaceJson(vars["id"], keyspaces.byId(Number(vars["id"]))),
};

const MAX_U64 = 0xffff_ffff_ffff_ffffn;
const MAX_I64 = 0x7fff_ffff_ffff_ffffn;

const STATES = {
  serving: { number: 0, name: "Up", node: 1 },
  removing: { number: 1, name: "Offline", node: 2 },
  removed: { number: 2, name: "Tombstone", node: 3 },
} as const satisfies Record<StoreState["nodeState"], object>;

function memberJson({ pdVersion }: Cluster, { id, name, url }: MemberState): unknown {
  return { name, member_id: id, peer_urls: [url], client_urls: [url], binary_version: `v${pdVersion}` };
}

function leaderJson(cluster: Cluster): unknown {
  return cluster.leader === undefined ? undefined : memberJson(cluster, cluster.leader);
}

function requireStore(cluster: Cluster, id: unknown): StoreState {
  const store = cluster.stores.get(parseUint(id));
  if (store === undefined) throw new PdApiError(404, `[PD:core:ErrStoreNotFound]store ${id} not found`);
  return store;
}

function storeJson(cluster: Cluster, store: StoreState): unknown {
  const { id, address, statusAddress, nodeState, labels, isRunning } = store;
  const { number, name, node } = STATES[nodeState];
  const storeRegions = cluster.pdRegionsOn(id);
  const leaderRegions = storeRegions.filter(({ reportedLeader }) => reportedLeader?.storeId === id);
  const sizeMib = (regions: typeof storeRegions): number => {
    const bytes = regions.reduce((sum, region) => sum + cluster.sizeOf(region).bytes, 0);
    return Math.max(regions.length, Math.ceil(bytes / 2 ** 20));
  };
  return {
    store: {
      id,
      address,
      ...(number === 0 ? {} : { state: number }),
      ...(labels.size === 0 ? {} : { labels: Array.from(labels, ([key, value]) => ({ key, value })) }),
      version: store.version ?? cluster.storeVersion,
      status_address: statusAddress,
      node_state: node,
      state_name: nodeState === "serving" && !isRunning ? "Disconnected" : name,
    },
    status: {
      capacity: "100GiB",
      available: store.isFull ? "0B" : "90GiB",
      used_size: "10GiB",
      leader_count: leaderRegions.length,
      leader_weight: 1,
      leader_score: leaderRegions.length,
      leader_size: sizeMib(leaderRegions),
      region_count: storeRegions.length,
      region_weight: 1,
      region_score: storeRegions.length,
      region_size: sizeMib(storeRegions),
      slow_score: store.slowScore,
      last_heartbeat_ts: new Date(cluster.environment.clock.wallNow()).toISOString(),
    },
  };
}

/** Sets config items, named with or without their section. Unknown items are rejected. */
function updateConfig(
  settings: Cluster["scheduling"]["settings"],
  changes: Readonly<Record<string, unknown>>,
): void {
  for (const [path, value] of Object.entries(changes)) {
    const name = path.slice(path.lastIndexOf(".") + 1);
    const section = path === name
      ? Object.values(settings).find((section) => name in section)
      : settings[path.slice(0, path.lastIndexOf("."))];
    if (section === undefined || !(name in section)) {
      throw new PdApiError(400, `config item ${path} not found`);
    }
    section[name] = value;
  }
}

/** `namePattern` in PD's `pkg/keyspace/util.go`. */
const KEYSPACE_NAME = /^[-A-Za-z0-9_]+$/;
const MAX_KEYSPACE_NAME_LENGTH = 20;

/** Parses the body of a create-keyspace request, and rejects fields of the wrong type. */
function parseKeyspaceRequest(
  body: unknown,
): { readonly name: string; readonly config: Readonly<Record<string, string>> } {
  const reject = (): never => {
    throw new PdApiError(400, "[PD:gin:ErrBindJSON]bind JSON error");
  };
  if (typeof body !== "object" || body === null || Array.isArray(body)) return reject();
  const { name, config } = body as Readonly<Record<string, unknown>>;
  if (typeof (name ?? "") !== "string") reject();
  if (typeof (config ?? {}) !== "object" || Array.isArray(config)) reject();
  const settings = Object.entries(config ?? {});
  if (settings.some(([, value]) => typeof value !== "string")) reject();
  return { name: String(name ?? ""), config: Object.fromEntries(settings) };
}

function keyspaceJson(nameOrId: unknown, keyspace: Keyspace | undefined): unknown {
  if (keyspace === undefined) throw new PdApiError(500, `keyspace ${nameOrId} does not exist`);
  const { id, name, state, createdAt, stateChangedAt, config } = keyspace;
  return {
    id,
    name,
    state: Object.entries(KeyspaceState).find(([, number]) => number === state)?.[0],
    created_at: createdAt,
    state_changed_at: stateChangedAt,
    config,
  };
}
