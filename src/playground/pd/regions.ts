// SPDX-License-Identifier: Apache-2.0
// The PD RPCs for region lookups, splitting and scattering.

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import {
  BatchScanRegionsResponseSchema,
  ErrorType,
  GetOperatorResponseSchema,
  GetRegionResponseSchema,
  OperatorStatus,
  PD,
  QueryRegionResponseSchema,
  type RegionResponseSchema,
  type RegionSchema as PdRegionSchema,
  ScanRegionsResponseSchema,
  ScatterRegionResponseSchema,
  SplitAndScatterRegionsResponseSchema,
  SplitRegionsResponseSchema,
} from "../../../gen/pdpb_pb.ts";
import { Router } from "../../../gen/routerpb_pb.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { compareEnds, type KeyRange } from "../../bytes/key_range.ts";
import { GRPC } from "../../rpc/grpc_status.ts";
import { GrpcStatusError, type ServiceTable } from "../service/table.ts";
import type { Cluster } from "../state/cluster.ts";
import { peerMessage, regionMessage } from "../state/region_check.ts";
import { indexOfKey, peerOn, type Region, regionsIn } from "../state/regions.ts";
import {
  checkClusterId,
  errorHeader,
  okHeader,
  type PdHandlerContext,
  type PdRole,
  pdStream,
  pdUnary,
} from "./call.ts";

/** Registers the region lookups of the router microservice, which shares PD's view of the regions. */
export function addRouterMethods(table: ServiceTable, scope: PdHandlerContext): void {
  addLookupMethods(table, scope, { method: Router.method, role: "any" });
}

export function addRegionMethods(table: ServiceTable, scope: PdHandlerContext): void {
  const { cluster } = scope;
  const { method } = PD;
  addLookupMethods(table, scope, { method, role: "leader-or-follower" });
  pdUnary(table, scope, method.scanRegions, {
    role: "leader-or-follower",
    handler: ({ startKey, endKey, limit }) => {
      const regions = regionsIn(cluster.pdRegions, { start: startKey, end: endKey }, limit);
      return create(ScanRegionsResponseSchema, {
        header: okHeader(cluster),
        regionMetas: regions.map(regionMessage),
        // An empty peer means no leader, so that both lists stay aligned.
        leaders: regions.map(({ reportedLeader: leader }) => leader === undefined ? {} : peerMessage(leader)),
        regions: regions.map((region) => pdRegion(cluster, region)),
      });
    },
  });

  pdUnary(table, scope, method.splitRegions, {
    role: "leader",
    handler: ({ splitKeys }) => {
      const { ids, percentage } = splitAt(cluster, splitKeys);
      return create(SplitRegionsResponseSchema, {
        header: okHeader(cluster),
        finishedPercentage: percentage,
        regionsId: ids,
      });
    },
  });
  pdUnary(table, scope, method.splitAndScatterRegions, {
    role: "leader",
    handler: ({ splitKeys }) => {
      const { ids, percentage } = splitAt(cluster, splitKeys);
      const failedIds = scatterAll(cluster, ids);
      return create(SplitAndScatterRegionsResponseSchema, {
        header: okHeader(cluster),
        splitFinishedPercentage: percentage,
        scatterFinishedPercentage: percentageOf(ids.length - failedIds.length, ids.length),
        regionsId: ids,
      });
    },
  });
  pdUnary(table, scope, method.scatterRegion, {
    role: "leader",
    handler: (request) => {
      const ids = request.regionsId;
      if (ids.length === 0) {
        // The legacy form, with a single `region_id`.
        if (scatter(cluster, [request.regionId]).length > 0) {
          const header = errorHeader(cluster, ErrorType.REGION_NOT_FOUND, "region %d not found");
          return create(ScatterRegionResponseSchema, { header });
        }
        return create(ScatterRegionResponseSchema, { header: okHeader(cluster), finishedPercentage: 100n });
      }
      const failedIds = scatterAll(cluster, ids);
      return create(ScatterRegionResponseSchema, {
        header: okHeader(cluster),
        finishedPercentage: percentageOf(ids.length - failedIds.length, ids.length),
        failedRegionsId: failedIds,
      });
    },
  });
  pdUnary(table, scope, method.getOperator, {
    role: "leader",
    handler: ({ regionId }) => {
      const operator = cluster.scheduling.operators.get(regionId);
      if (operator === undefined) {
        const header = errorHeader(cluster, ErrorType.REGION_NOT_FOUND, "Not Found");
        return create(GetOperatorResponseSchema, { header });
      }
      return create(GetOperatorResponseSchema, {
        header: okHeader(cluster),
        regionId,
        desc: new TextEncoder().encode(operator.description),
        kind: new TextEncoder().encode(operator.kind),
        status: OperatorStatus.SUCCESS,
      });
    },
  });
}

/** Registers the lookups that PD and the router service share. */
function addLookupMethods(
  table: ServiceTable,
  scope: PdHandlerContext,
  { method, role }: { readonly method: typeof PD.method | typeof Router.method; readonly role: PdRole },
): void {
  const { cluster } = scope;
  const regionResponse = (
    region: Region | undefined,
    { isFollower, needBuckets }: Readonly<Record<string, boolean>>,
  ) => {
    if (region === undefined && isFollower === true) {
      return create(GetRegionResponseSchema, {
        header: errorHeader(cluster, ErrorType.REGION_NOT_FOUND, "region not found"),
      });
    }
    return create(GetRegionResponseSchema, {
      header: okHeader(cluster),
      // Followers have no bucket information.
      ...(region === undefined ? {} : pdRegion(cluster, region, needBuckets && isFollower !== true)),
    });
  };

  pdUnary(table, scope, method.getRegion, {
    role,
    handler: ({ regionKey, needBuckets }, { isFollower }) =>
      regionResponse(regionAt(cluster, regionKey), { isFollower, needBuckets }),
  });
  pdUnary(table, scope, method.getPrevRegion, {
    role,
    handler: ({ regionKey, needBuckets }, { isFollower }) =>
      regionResponse(regionBefore(cluster, regionKey), { isFollower, needBuckets }),
  });
  pdUnary(table, scope, method.getRegionByID, {
    role,
    handler: ({ regionId, needBuckets }, { isFollower }) =>
      regionResponse(regionById(cluster, regionId), { isFollower, needBuckets }),
  });
  pdUnary(table, scope, method.batchScanRegions, {
    role,
    handler: ({ ranges, limit, needBuckets }) => {
      const regions = scanRanges(
        cluster.pdRegions,
        ranges.map(({ startKey, endKey }) => ({ start: startKey, end: endKey })),
        limit,
      );
      return create(BatchScanRegionsResponseSchema, {
        header: okHeader(cluster),
        regions: regions.map((region) => pdRegion(cluster, region, needBuckets)),
      });
    },
  });

  // QueryRegion is served by the member that receives it, and never forwarded.
  pdStream(table, scope, method.queryRegion, (_call) => (request) => {
    checkClusterId(cluster, request.header);
    const needBuckets = request.needBuckets && (role === "any" || cluster.leader === scope.member);
    const regionsById: Record<string, MessageInitShape<typeof RegionResponseSchema>> = {};
    const idOf = (region: Region | undefined): bigint => {
      if (region === undefined) return 0n;
      regionsById[String(region.id)] = pdRegion(cluster, region, needBuckets);
      return region.id;
    };
    const keyIdMap = request.keys.map((key) => idOf(regionAt(cluster, key)));
    const prevKeyIdMap = request.prevKeys.map((key) => idOf(regionBefore(cluster, key)));
    for (const id of request.ids) if (id !== 0n) idOf(regionById(cluster, id));
    return create(QueryRegionResponseSchema, {
      header: okHeader(cluster),
      keyIdMap,
      prevKeyIdMap,
      regionsById,
    });
  });
}

function regionAt(cluster: Cluster, key: Uint8Array): Region | undefined {
  const regions = cluster.pdRegions;
  return regions[indexOfKey(regions, key)];
}

function regionBefore(cluster: Cluster, key: Uint8Array): Region | undefined {
  const regions = cluster.pdRegions;
  return regions[indexOfKey(regions, key) - 1];
}

function regionById(cluster: Cluster, id: bigint): Region | undefined {
  if (cluster.pdRegions === cluster.regions.all()) return cluster.regions.byId(id);
  return cluster.pdRegions.find((region) => region.id === id);
}

function pdRegion(
  cluster: Cluster,
  region: Region,
  needBuckets: boolean = false,
): MessageInitShape<typeof PdRegionSchema> & MessageInitShape<typeof RegionResponseSchema> {
  const buckets = needBuckets ? cluster.bucketsOf(region) : undefined;
  const downPeerList = region.peers.filter(({ storeId }) =>
    cluster.stores.get(storeId)?.isReportedDown === true
  );
  return {
    region: regionMessage(region),
    ...(region.reportedLeader === undefined ? {} : { leader: peerMessage(region.reportedLeader) }),
    downPeers: downPeerList.map((peer) => ({ peer: peerMessage(peer), downSeconds: DOWN_SECONDS })),
    ...(buckets === undefined
      ? {}
      : { buckets: { regionId: region.id, ...buckets, keys: [...buckets.keys] } }),
  };
}

/** The `down_seconds` reported for a down peer: TiKV's default `max-peer-down-duration`. */
const DOWN_SECONDS = 600n;

/** Scans the ranges in key order, after merging overlapping and adjacent ones. */
function scanRanges(
  regions: readonly Region[],
  ranges: readonly KeyRange[],
  limit: number,
): readonly Region[] {
  const merged: KeyRange[] = [];
  for (const range of [...ranges].sort((a, b) => compareBytes(a.start, b.start))) {
    const last = merged.at(-1);
    const isContiguous = last !== undefined &&
      (last.end.length === 0 || compareBytes(last.end, range.start) >= 0);
    if (!isContiguous) merged.push(range);
    else merged[merged.length - 1] = { start: last.start, end: maxEndKey(last.end, range.end) };
  }
  const result: Region[] = [];
  for (const range of merged) {
    const rangeRegions = regionsIn(regions, range, limit);
    result.push(...rangeRegions[0]?.id === result.at(-1)?.id ? rangeRegions.slice(1) : rangeRegions);
    if (limit > 0 && result.length >= limit) return result.slice(0, limit);
  }
  return result;
}

function maxEndKey(a: Uint8Array, b: Uint8Array): Uint8Array {
  return compareEnds(a, b) >= 0 ? a : b;
}

/** Splits at every valid key. Returns the IDs of the regions that start at those keys. */
function splitAt(cluster: Cluster, keys: readonly Uint8Array[]): { ids: bigint[]; percentage: bigint } {
  const replicas = Number(cluster.scheduling.settings["replication"]?.["max-replicas"]);
  const byRegion = new Map<bigint, Uint8Array[]>();
  for (const key of keys) {
    const { id, start, peers } = cluster.regions.byKey(key);
    // PD skips under-replicated regions (`checkRegionValid` in `region_splitter.go`).
    if (peers.length < replicas || cluster.mvcc.flashbacks.has(id)) continue;
    const group = byRegion.get(id) ?? [];
    // TiKV drops split keys that are not in ascending order (`split_observer.rs`).
    if (compareBytes(key, group.at(-1) ?? start) <= 0) continue;
    group.push(key);
    byRegion.set(id, group);
  }
  for (const [id, group] of byRegion) cluster.regions.split(id, group);
  const ids = [...byRegion.values()].flat().map((key) => cluster.regions.byKey(key).id);
  return { ids, percentage: percentageOf(ids.length, keys.length) };
}

/** Distributes the leaders round-robin. Returns the IDs of regions that do not exist. */
function scatter(cluster: Cluster, ids: readonly bigint[]): bigint[] {
  const failedIds: bigint[] = [];
  const runningStoreIds = [...cluster.stores.values()].filter((store) => store.isRunning).map((store) =>
    store.id
  );
  ids.forEach((id, index) => {
    const region = cluster.regions.byId(id);
    if (region === undefined) return failedIds.push(id);
    const candidates = runningStoreIds.filter((storeId) => peerOn(region, storeId)?.role === "voter");
    const target = candidates[index % Math.max(1, candidates.length)];
    if (target !== undefined) cluster.regions.setLeader(id, target);
    return cluster.scheduling.operators.set(id, { description: "scatter-region", kind: "leader,region" });
  });
  return failedIds;
}

/** Scatters several regions; the call fails if none of them exists (`ScatterRegionsByID`). */
function scatterAll(cluster: Cluster, ids: readonly bigint[]): bigint[] {
  const failedIds = scatter(cluster, ids);
  if (failedIds.length < ids.length) return failedIds;
  throw new GrpcStatusError(GRPC.UNKNOWN, ids.length === 1 ? REGION_NOT_FOUND : EMPTY_REGION);
}

/** PD leaves the `%v` unformatted. */
const REGION_NOT_FOUND = "[PD:region:ErrRegionNotFound]region %v not found";
const EMPTY_REGION = "[PD:scatter:ErrEmptyRegion]empty region";

function percentageOf(finished: number, total: number): bigint {
  return total === 0 ? 0n : BigInt(Math.floor((100 * finished) / total));
}
