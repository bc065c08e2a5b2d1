// SPDX-License-Identifier: Apache-2.0

import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import * as compact from "../../../gen/compact.ts";
import type { GetRegionResponse } from "../../../gen/pdpb_pb.ts";
import { isEmptyRange, type KeyRange } from "../../bytes/key_range.ts";
import type { ApiKeyCodec } from "../../codec/keyspace.ts";
import { hasPdMessage, isUnimplemented, PdError } from "../errors.ts";
import type { CallOptions } from "../../types.ts";
import type { PdCall, PdConnection } from "../connection/connection.ts";
import type { MicroserviceClient } from "../microservices/microservice_client.ts";
import { type PdRegion, type PdStore, regionFromProto, storeFromProto, withStoreStats } from "./region.ts";

export interface PdMetaCall extends PdCall {
  readonly needBuckets?: boolean | undefined;
  /** Queries only the members at these addresses. */
  readonly members?: readonly string[] | undefined;
}

/** Which optional region RPCs this PD supports, and the client of its router microservice. */
export interface PdFeatures {
  hasBatchScan: boolean;
  /** The earliest time to use `QueryRegion` (`BATCH_REGION_LOOKUPS`); `Infinity` if unsupported. */
  queryRegionAt: number;
  readonly routers: MicroserviceClient;
}

export interface PdBatchScan {
  /** Maximum number of regions; 0 is unlimited. */
  readonly limit?: number | undefined;
  readonly needBuckets?: boolean | undefined;
  /** PD returns a retryable error unless the regions cover every key. Ignored before PD 8.3. */
  readonly containAllKeyRange?: boolean | undefined;
}

/** The result of a split request. */
export interface PdSplit {
  /** Percentage of the keys at which regions were split. */
  readonly finishedPercentage: number;
  /** IDs of the new regions. */
  readonly regionIds: readonly bigint[];
}

/** Options for {@linkcode Pd.scatterRegions}. */
export interface PdScatterOptions extends CallOptions {
  /** The scatter group, within which PD balances the leaders. */
  readonly group?: string | undefined;
  /**
   * Number of times PD retries regions that failed to scatter, up to 30.
   *
   * @default {5} the same as for splits
   */
  readonly retryLimit?: number | undefined;
  /**
   * Ignores PD's store limits.
   *
   * @default {false}
   */
  readonly skipStoreLimit?: boolean | undefined;
}

/** The result of a scatter request. */
export interface PdScatter {
  /** Percentage of the regions for which PD created operators. */
  readonly finishedPercentage: number;
  /** The regions that PD could not move. */
  readonly failedRegionIds: readonly bigint[];
}

/** The current or most recent PD scheduling operator of a region. */
export interface PdOperator {
  /** The region ID. */
  readonly regionId: bigint;
  /** The operator's name, such as `"scatter-region"`. */
  readonly description: string;
  /** The operator's kind, such as `"region,leader"`. */
  readonly kind: string;
  /** The operator's status. */
  readonly status: "success" | "timeout" | "cancel" | "replace" | "running";
}

/** Region and store metadata for one API version and keyspace. Accepts and returns user keys. */
export class PdMeta {
  readonly #conn: PdConnection;
  readonly #keys: ApiKeyCodec;
  /** Shared by all views, so that each RPC is probed once per client. */
  readonly #features: PdFeatures;

  constructor(conn: PdConnection, keys: ApiKeyCodec, features: PdFeatures) {
    this.#conn = conn;
    this.#keys = keys;
    this.#features = features;
  }

  /** Returns the region that contains the key; undefined if PD has none yet. */
  async regionByKey(key: Uint8Array, call: PdMetaCall): Promise<PdRegion | undefined> {
    return this.#decodeRegion(
      await this.#queryRegions(compact.PD_GetRegion, {
        header: this.#conn.header,
        regionKey: this.#keys.encodeRegionKey(key),
        needBuckets: call.needBuckets === true,
      }, call),
    );
  }

  /**
   * Looks up the regions of many keys with one `QueryRegion`. The result is deduplicated and unordered, and
   * may be stale if a follower serves it. It is empty if PD lacks the RPC, and for `QUERY_REGION_COOLDOWN_MS`
   * after a failure.
   */
  async regionsByKeys(keys: readonly Uint8Array[], call: PdMetaCall): Promise<PdRegion[]> {
    const { clock } = this.#conn.environment;
    const request = {
      header: this.#conn.header,
      keys: keys.map((key) => this.#keys.encodeRegionKey(key)),
      needBuckets: call.needBuckets === true,
    };
    const routerResponse = await this.#features.routers.call(compact.Router_QueryRegion, request, call);
    if (routerResponse !== undefined) return this.#decodeRegions(Object.values(routerResponse.regionsById));
    // Followers do not forward this RPC.
    if (clock.now() < this.#features.queryRegionAt || this.#conn.isForwarding) return [];
    try {
      const options = {
        ...call,
        allowFollower: true,
        breaker: this.#conn.regionBreaker,
        isSingleAttempt: true,
      };
      const response = await this.#conn.exchange(compact.PD_QueryRegion, request, options);
      return this.#decodeRegions(Object.values(response.regionsById));
    } catch (error) {
      this.#features.queryRegionAt = isUnimplemented(error)
        ? Infinity
        : clock.now() + QUERY_REGION_COOLDOWN_MS;
      if (isUnimplemented(error)) return [];
      throw error;
    }
  }

  /** Returns the region before the one that contains the key, if any. */
  async previousRegion(key: Uint8Array, call: PdMetaCall): Promise<PdRegion | undefined> {
    return this.#decodeRegion(
      await this.#queryRegions(compact.PD_GetPrevRegion, {
        header: this.#conn.header,
        regionKey: this.#keys.encodeRegionKey(key),
        needBuckets: call.needBuckets === true,
      }, call),
    );
  }

  /** Returns undefined if the region does not exist or is outside the keyspace. */
  async regionById(id: bigint, call: PdMetaCall): Promise<PdRegion | undefined> {
    return this.#decodeRegion(
      await this.#queryRegions(compact.PD_GetRegionByID, {
        header: this.#conn.header,
        regionId: id,
        needBuckets: call.needBuckets === true,
      }, call),
    );
  }

  /** Returns the regions of a range in key order, possibly with gaps. A `limit` of 0 is unlimited. */
  async scanRegions(range: KeyRange, limit: number, call: PdMetaCall): Promise<PdRegion[]> {
    if (isEmptyRange(range)) return [];
    const { start, end } = this.#keys.encodeRegionRange(range);
    const response = await this.#queryRegions(compact.PD_ScanRegions, {
      header: this.#conn.header,
      startKey: start,
      endKey: end,
      limit: Math.min(limit, MAX_INT32),
    }, call);
    return this.#decodeRegions(response.regions);
  }

  /**
   * Returns the regions of sorted, disjoint ranges in key order, without duplicates but possibly with gaps.
   * Falls back permanently to one `ScanRegions` per range if PD lacks `BatchScanRegions`.
   */
  async batchScanRegions(
    ranges: readonly KeyRange[],
    scan: PdBatchScan,
    call: PdMetaCall,
  ): Promise<PdRegion[]> {
    const nonEmptyRanges = ranges.filter((range) => !isEmptyRange(range));
    if (nonEmptyRanges.length === 0) return [];
    if (this.#features.hasBatchScan) {
      try {
        const response = await this.#queryRegions(compact.PD_BatchScanRegions, {
          header: this.#conn.header,
          ranges: nonEmptyRanges.map((range) => {
            const { start, end } = this.#keys.encodeRegionRange(range);
            return { startKey: start, endKey: end };
          }),
          limit: Math.min(scan.limit ?? 0, MAX_INT32),
          needBuckets: scan.needBuckets === true,
          containAllKeyRange: scan.containAllKeyRange === true,
        }, call);
        return this.#decodeRegions(response.regions);
      } catch (error) {
        if (!isUnimplemented(error)) throw error;
        this.#features.hasBatchScan = false;
      }
    }
    return await this.#scanEachRange(nonEmptyRanges, scan.limit ?? 0, call);
  }

  /**
   * Like {@linkcode PdMeta.batchScanRegions}, but loads buckets per region if PD lacks `BatchScanRegions`.
   */
  async listRegions(ranges: readonly KeyRange[], scan: PdBatchScan, call: PdMetaCall): Promise<PdRegion[]> {
    const regions = await this.batchScanRegions(ranges, scan, call);
    if (scan.needBuckets !== true || this.#features.hasBatchScan) return regions;
    for (const [index, { id, version }] of regions.entries()) {
      const loaded = await this.regionById(id, { ...call, needBuckets: true });
      // Skip a region that has since split or merged, because its bounds would no longer match its
      // neighbors'.
      if (loaded?.version === version) regions[index] = loaded;
    }
    return regions;
  }

  /** Returns undefined if the store was removed or never existed. */
  async store(id: bigint, call: PdMetaCall): Promise<PdStore | undefined> {
    try {
      const request = { header: this.#conn.header, storeId: id };
      const response = await this.#conn.call(compact.PD_GetStore, request, call);
      if (response.store === undefined) return undefined;
      const store = storeFromProto(response.store);
      return store.state === "tombstone" ? undefined : withStoreStats(store, response.stats);
    } catch (error) {
      if (isStoreRemoved(error)) return undefined;
      throw error;
    }
  }

  /** All stores; tombstones only with `includeRemoved`. */
  async stores(call: PdMetaCall & { readonly includeRemoved?: boolean }): Promise<PdStore[]> {
    const { includeRemoved = false } = call;
    const request = { header: this.#conn.header, excludeTombstoneStores: !includeRemoved };
    const response = await this.#conn.call(compact.PD_GetAllStores, request, call);
    return response.stores.map(storeFromProto).filter(({ state }) => includeRemoved || state !== "tombstone");
  }

  /** Splits regions at the keys, and scatters the new regions if `scatter` is set. */
  async splitRegions(
    keys: readonly Uint8Array[],
    call: PdMetaCall & { readonly scatter?: boolean | undefined; readonly group?: string | undefined },
  ): Promise<PdSplit> {
    // PD uses split keys as given, so `SplitAndScatterRegions` needs encoded keys too, although client-go
    // does not encode them for that RPC.
    const splitKeys = keys.map((key) => this.#keys.encodeRegionKey(key));
    const splitCall = { ...call, attemptTimeoutMs: call.attemptTimeoutMs ?? SPLIT_TIMEOUT_MS };
    const header = this.#conn.header;
    const group = call.group ?? "";
    const response = call.scatter === true
      ? await this.#conn.call(compact.PD_SplitAndScatterRegions, {
        header,
        splitKeys,
        group,
        retryLimit: PD_RETRY_LIMIT,
      }, splitCall)
      : await this.#conn.call(
        compact.PD_SplitRegions,
        { header, splitKeys, retryLimit: PD_RETRY_LIMIT },
        splitCall,
      );
    const percentage = "splitFinishedPercentage" in response
      ? response.splitFinishedPercentage
      : response.finishedPercentage;
    return { finishedPercentage: Number(percentage), regionIds: response.regionsId };
  }

  /** Scatters regions, so that the group's leaders are balanced across stores. */
  async scatterRegions(
    ids: readonly bigint[],
    call: PdMetaCall & Omit<PdScatterOptions, keyof CallOptions>,
  ): Promise<PdScatter> {
    const { group = "", retryLimit = Number(PD_RETRY_LIMIT), skipStoreLimit = false } = call;
    if (ids.length === 0) return { finishedPercentage: 100, failedRegionIds: [] };
    const response = await this.#conn.call(compact.PD_ScatterRegion, {
      header: this.#conn.header,
      regionsId: [...ids],
      group,
      retryLimit: BigInt(retryLimit),
      skipStoreLimit,
    }, { ...call, attemptTimeoutMs: call.attemptTimeoutMs ?? SPLIT_TIMEOUT_MS });
    return {
      finishedPercentage: Number(response.finishedPercentage),
      failedRegionIds: response.failedRegionsId,
    };
  }

  /** Returns the region's current or most recent operator, if any. */
  async operator(regionId: bigint, call: PdMetaCall): Promise<PdOperator | undefined> {
    try {
      const response = await this.#conn.call(
        compact.PD_GetOperator,
        { header: this.#conn.header, regionId },
        call,
      );
      return {
        regionId,
        description: new TextDecoder().decode(response.desc),
        kind: new TextDecoder().decode(response.kind),
        status: OPERATOR_STATUSES[response.status] ?? "running",
      };
    } catch (error) {
      if (error instanceof PdError && error.code === "REGION_NOT_FOUND") return undefined;
      throw error;
    }
  }

  async #queryRegions<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    call: PdMetaCall,
  ): Promise<MessageShape<O>> {
    if (call.members !== undefined) return await this.#conn.callMembers(call.members, method, request, call);
    // Only callers that tolerate stale regions set `leaderOnly: false`.
    const routerMethod = call.leaderOnly === false ? ROUTER_METHODS.get(method) : undefined;
    if (routerMethod !== undefined) {
      const response = await this.#features.routers.call(
        routerMethod as DescMethodUnary<I, O>,
        request,
        call,
      );
      if (response !== undefined && hasRegion(response)) return response;
    }
    return await this.#conn.call(method, request, {
      ...call,
      allowFollower: true,
      breaker: this.#conn.regionBreaker,
    });
  }

  #decodeRegion(response: GetRegionResponse): PdRegion | undefined {
    return regionFromProto(response, this.#keys);
  }

  #decodeRegions(wireRegions: Parameters<typeof regionFromProto>[0][]): PdRegion[] {
    return wireRegions.map((wireRegion) => regionFromProto(wireRegion, this.#keys)).filter((region) =>
      region !== undefined
    );
  }

  async #scanEachRange(ranges: readonly KeyRange[], limit: number, call: PdMetaCall): Promise<PdRegion[]> {
    const regions: PdRegion[] = [];
    for (const range of ranges) {
      if (limit > 0 && regions.length >= limit) break;
      // Request one extra region: the first may duplicate the last one of the previous range, and a result
      // short of `limit` would move on to the next range too early.
      const scanLimit = limit === 0 ? 0 : limit - regions.length + Math.min(regions.length, 1);
      for (const region of await this.scanRegions(range, scanLimit, call)) {
        // A region that spans two ranges is both the last of one response and the first of the next.
        if (regions.at(-1)?.id !== region.id) regions.push(region);
      }
    }
    return limit === 0 ? regions : regions.slice(0, limit);
  }
}

/** PD methods that the router microservice also serves, with the same messages. */
const ROUTER_METHODS: ReadonlyMap<DescMethodUnary, DescMethodUnary> = new Map<
  DescMethodUnary,
  DescMethodUnary
>([
  [compact.PD_GetRegion, compact.Router_GetRegion],
  [compact.PD_GetPrevRegion, compact.Router_GetPrevRegion],
  [compact.PD_GetRegionByID, compact.Router_GetRegionByID],
  [compact.PD_BatchScanRegions, compact.Router_BatchScanRegions],
]);

function hasRegion(response: object): boolean {
  if ("region" in response) return response.region !== undefined;
  return "regions" in response && (response.regions as readonly unknown[]).length > 0;
}

/** PD reports an unknown store only by message, and a removed one possibly as `STORE_TOMBSTONE`. */
function isStoreRemoved(error: unknown): boolean {
  return hasPdMessage(error, "store-not-found") ||
    (error instanceof PdError && error.code === "STORE_TOMBSTONE");
}

/** How long to use single-key lookups after `QueryRegion` fails, since each failure adds latency. */
const QUERY_REGION_COOLDOWN_MS = 10_000;
const MAX_INT32 = 0x7fff_ffff;
/** PD responds only after the splits, which take a Raft round per region. */
const SPLIT_TIMEOUT_MS = 30_000;
/** The number of times PD retries a failed split or scatter. For splits this is also PD's maximum. */
const PD_RETRY_LIMIT = 5n;
const OPERATOR_STATUSES: Readonly<Record<number, PdOperator["status"]>> = {
  0: "success",
  1: "timeout",
  2: "cancel",
  3: "replace",
  4: "running",
};
