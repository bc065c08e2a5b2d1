// SPDX-License-Identifier: Apache-2.0
// PD's HTTP API for regions, region statistics and hot regions.

import { compareBytes } from "../../../bytes/compare.ts";
import { hex, parseHex } from "../../../bytes/hex.ts";
import type { Cluster } from "../../state/cluster.ts";
import { type Flow, FLOW_WINDOW_MS, type FlowKind } from "../../state/flows.ts";
import { indexOfKey, type Peer, peerOn, type Region, regionsIn } from "../../state/regions.ts";
import { type ApiRoutes, PdApiError } from "./router.ts";

export const REGION_ROUTES: ApiRoutes = {
  "GET /pd/api/v1/region/id/{id}": ({ vars }, cluster) =>
    regionJson(cluster, regionById(cluster, vars["id"])),
  "GET /pd/api/v1/region/key/{key}": ({ key }, cluster) => {
    const region = cluster.pdRegions[indexOfKey(cluster.pdRegions, key("key"))];
    if (region === undefined) throw notFound("");
    return regionJson(cluster, region);
  },
  "GET /pd/api/v1/regions": (_, cluster) => listJson(cluster, cluster.pdRegions),
  "GET /pd/api/v1/regions/count": (_, cluster) => ({ count: cluster.pdRegions.length, regions: null }),
  "GET /pd/api/v1/regions/key": ({ key, text }, cluster) => {
    const limit = Math.min(text("limit") === "" ? DEFAULT_LIMIT : Number(text("limit")), MAX_LIMIT);
    return listJson(
      cluster,
      regionsIn(cluster.pdRegions, { start: key("key"), end: key("end_key") }, limit),
    );
  },
  "GET /pd/api/v1/regions/store/{id}": ({ vars }, cluster) => {
    const id = parseUint(vars["id"]);
    return listJson(cluster, cluster.pdRegionsOn(id));
  },
  "GET /pd/api/v1/regions/sibling/{id}": ({ vars }, cluster) => {
    const regions = cluster.pdRegions;
    const index = regions.indexOf(regionById(cluster, vars["id"]));
    return listJson(
      cluster,
      regions.slice(Math.max(0, index - 1), index + 2).filter((_, i, items) => items[i] !== regions[index]),
    );
  },
  "GET /pd/api/v1/regions/replicated": ({ text }, cluster) => {
    const range = { start: parseHex(text("startKey")), end: parseHex(text("endKey")) };
    const maxReplicas = Number(cluster.scheduling.settings["replication"]?.["max-replicas"]);
    const isReplicated = regionsIn(cluster.pdRegions, range, 0).every(({ peers }) =>
      peers.filter(({ role }) => role === "voter").length >= maxReplicas
    );
    return isReplicated ? "REPLICATED" : "INPROGRESS";
  },
  "GET /pd/api/v1/regions/check/empty-region": (_, cluster) =>
    listJson(cluster, cluster.pdRegions.filter((region) => sizeOf(cluster, region).mib <= EMPTY_REGION_MIB)),
  "GET /pd/api/v1/regions/check/down-peer": (_, cluster) =>
    listJson(cluster, cluster.pdRegions.filter((region) => downPeers(cluster, region).length > 0)),
  "GET /pd/api/v1/regions/check/learner-peer": (_, cluster) =>
    listJson(
      cluster,
      cluster.pdRegions.filter(({ peers }) => peers.some(({ role }) => role === "learner")),
    ),
  "POST /pd/api/v1/regions/accelerate-schedule": () =>
    "Accelerate regions scheduling in a given range successfully.",
  "POST /pd/api/v1/regions/accelerate-schedule/batch": () =>
    "Accelerate regions scheduling in given ranges successfully.",
  "GET /pd/api/v1/stats/region": ({ key, has }, cluster) => {
    const regions = regionsIn(cluster.pdRegions, { start: key("start_key"), end: key("end_key") }, 0);
    // With `count`, PD returns only the number of regions.
    return has("count")
      ? { ...computeStats(cluster, []), count: regions.length }
      : computeStats(cluster, regions);
  },
  "GET /pd/api/v1/hotspot/regions/read": (_, cluster) => hotRegionsJson(cluster, "read"),
  "GET /pd/api/v1/hotspot/regions/write": (_, cluster) => hotRegionsJson(cluster, "write"),
};

/** Finds a region by the ID in a request, or throws a 404. */
export function regionById(cluster: Cluster, id: unknown): Region {
  const regionId = parseUint(id);
  const region = cluster.pdRegions.find((region) => region.id === regionId);
  if (region === undefined) throw notFound(String(regionId));
  return region;
}

/** Parses an unsigned integer parameter, or throws a 400. */
export function parseUint(text: unknown): bigint {
  if (!/^\d+$/.test(String(text))) {
    throw new PdApiError(400, `strconv.ParseUint: parsing ${JSON.stringify(text)}: invalid syntax`);
  }
  return BigInt(String(text));
}

function notFound(id: string): PdApiError {
  return new PdApiError(404, `[PD:region:ErrRegionNotFound]region ${id} not found`);
}

function listJson(cluster: Cluster, regions: readonly Region[]): unknown {
  return { count: regions.length, regions: regions.map((region) => regionJson(cluster, region)) };
}

function regionJson(cluster: Cluster, region: Region): unknown {
  const { read, write } = cluster.flows.of(region.id);
  const size = sizeOf(cluster, region);
  const downPeerList = downPeers(cluster, region);
  return {
    id: region.id,
    start_key: hex(region.start).toUpperCase(),
    end_key: hex(region.end).toUpperCase(),
    epoch: { conf_ver: region.confVer, version: region.version },
    peers: region.peers.map(peerJson),
    leader: region.reportedLeader === undefined ? { role_name: "Voter" } : peerJson(region.reportedLeader),
    down_peers: downPeerList.length === 0
      ? undefined
      : downPeerList.map((peer) => ({ down_seconds: DOWN_SECONDS, peer: peerJson(peer) })),
    cpu_usage: 0,
    written_bytes: write.bytes,
    read_bytes: read.bytes,
    written_keys: write.keys,
    read_keys: read.keys,
    approximate_size: size.mib,
    approximate_keys: size.keys,
    approximate_kv_size: size.mib,
    ...bucketsJson(cluster, region),
  };
}

function bucketsJson(cluster: Cluster, region: Region): object {
  const buckets = cluster.bucketsOf(region);
  return buckets === undefined ? {} : {
    buckets: buckets.keys.map((key) => hex(key).toUpperCase()),
    bucket_version: buckets.version,
  };
}

function peerJson({ id, storeId, role }: Peer): unknown {
  const isLearner = role === "learner";
  return {
    id,
    store_id: storeId,
    ...(isLearner ? { role: 1, is_learner: true } : {}),
    role_name: isLearner ? "Learner" : "Voter",
  };
}

function downPeers(cluster: Cluster, { peers }: Region): Peer[] {
  return peers.filter(({ storeId }) => cluster.stores.get(storeId)?.isReportedDown === true);
}

function sizeOf(cluster: Cluster, region: Region): { mib: number; keys: number } {
  const { keys, bytes } = cluster.sizeOf(region);
  return { mib: Math.max(EMPTY_REGION_MIB, Math.ceil(bytes / 2 ** 20)), keys };
}

function computeStats(cluster: Cluster, regions: readonly Region[]): object {
  const sizes = regions.map((region) => sizeOf(cluster, region));
  const sum = (numbers: readonly number[]): number => numbers.reduce((total, value) => total + value, 0);
  const perStore = (
    measure: (region: Region, index: number, storeId: bigint) => number,
  ): Record<string, number> => {
    const total: Record<string, number> = {};
    for (const { id } of cluster.stores.values()) {
      const value = sum(regions.map((region, i) => measure(region, i, id)));
      if (value > 0) total[String(id)] = value;
    }
    return total;
  };
  const peerCount = (region: Region, storeId: bigint): number =>
    Number(peerOn(region, storeId) !== undefined);
  return {
    count: regions.length,
    empty_count: sizes.filter(({ mib }) => mib <= EMPTY_REGION_MIB).length,
    storage_size: sum(sizes.map(({ mib }) => mib)),
    storage_keys: sum(sizes.map(({ keys }) => keys)),
    store_leader_count: perStore(({ reportedLeader }, _, id) => Number(reportedLeader?.storeId === id)),
    store_peer_count: perStore((region, _, id) => peerCount(region, id)),
    store_peer_size: perStore((region, i, id) => peerCount(region, id) * (sizes[i]?.mib ?? 0)),
    store_peer_keys: perStore((region, i, id) => peerCount(region, id) * (sizes[i]?.keys ?? 0)),
  };
}

/** The hot regions by store. Writes count for every peer, reads only for the leader. */
function hotRegionsJson(cluster: Cluster, kind: FlowKind): unknown {
  const hotRegions = cluster.pdRegions
    .map((region) => ({ region, flow: cluster.flows.of(region.id)[kind] }))
    .filter(({ flow }) => flow.queries > 0)
    .sort((a, b) => b.flow.bytes - a.flow.bytes);
  const groupByStore = (belongsToStore: (region: Region, storeId: bigint) => boolean): unknown =>
    Object.fromEntries(
      [...cluster.stores.keys()].map((storeId) => {
        const statistics = hotRegions.filter(({ region }) => belongsToStore(region, storeId))
          .map(({ region, flow }) => hotPeerJson(cluster, { region, flow, storeId }));
        return [String(storeId), { regions_count: statistics.length, statistics }];
      }),
    );
  return {
    as_peer: kind === "read" ? {} : groupByStore((region, id) => peerOn(region, id) !== undefined),
    as_leader: groupByStore((region, id) => region.reportedLeader?.storeId === id),
  };
}

function hotPeerJson(
  cluster: Cluster,
  { region, flow, storeId }: { readonly region: Region; readonly flow: Flow; readonly storeId: bigint },
): unknown {
  const rate = (total: number): number => total / (FLOW_WINDOW_MS / 1000);
  return {
    store_id: storeId,
    stores: region.peers.map((peer) => peer.storeId),
    is_leader: region.reportedLeader?.storeId === storeId,
    is_learner: peerOn(region, storeId)?.role === "learner",
    region_id: region.id,
    hot_degree: 1,
    flow_bytes: rate(flow.bytes),
    flow_keys: rate(flow.keys),
    flow_query: rate(flow.queries),
    anti_count: 1,
    last_update_time: new Date(cluster.environment.clock.wallNow()).toISOString(),
  };
}

export function isLeftNeighbor(first: Region, second: Region): boolean {
  return first.end.length > 0 && compareBytes(first.end, second.start) === 0;
}

/** The default and maximum scan limits (`pkg/schedule/handler/handler.go`). */
const DEFAULT_LIMIT = 16;
const MAX_LIMIT = 10_240;
/** `EmptyRegionApproximateSize`. */
const EMPTY_REGION_MIB = 1;
const DOWN_SECONDS = 600;
