// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../async/time/deadline.ts";
import { InFlightCalls } from "../async/operation/in_flight_calls.ts";
import type { Operation } from "../async/operation/operation.ts";
import { compareBytes } from "../bytes/compare.ts";
import { EMPTY } from "../bytes/concat.ts";
import { intersect, type KeyRange, mergeRanges, type RangeInput, toRange } from "../bytes/key_range.ts";
import { deepCopy, toBytesCopy } from "../bytes/ownership.ts";
import { describeType, type KeyInput } from "../bytes/utf8.ts";
import { type ApiKeyCodec, v1Codec } from "../codec/keyspace.ts";
import { TikvError } from "../errors.ts";
import { checkOneOf } from "../config/checks.ts";
import * as schema from "../config/schema.ts";
import { openTransport } from "../rpc/http2/settings_transport.ts";
import { createHttp2Transport } from "../rpc/http2/transport.ts";
import type { ClusterTime } from "../rpc/store/preflight.ts";
import type { CallOptions, RegionId, StoreId, Timestamp } from "../types.ts";
import { ClusterStateClient, PdConfig } from "./api/cluster_state.ts";
import { createScopedGcClient, GcClient, PdGc, type ScopedGcClient } from "./api/gc.ts";
import { type PdHotRegion, PdHttpClient, PdLabels, PdPlacement } from "./api/http.ts";
import { assertRawCluster, hasTransactionalKeys, type KeyModeCheck } from "./metadata/key_mode.ts";
import { KeyspaceClient, PdKeyspaces } from "./api/keyspaces.ts";
import type { PdMember } from "./connection/members.ts";
import {
  type PdMeta,
  type PdOperator,
  type PdScatter,
  type PdScatterOptions,
  type PdSplit,
} from "./metadata/meta.ts";
import { checkUpdate, type PdDynamicOptions, type PdOptions, resolvePdSettings } from "./options.ts";
import { openPdCore, type PdCore, PdService } from "./service.ts";
import { parsePdAddresses } from "./connection/address.ts";
import type { PdOperationRunner } from "./connection/connection.ts";
import { createPdRunner } from "./runner.ts";
import type { PdRegion, PdStore } from "./metadata/region.ts";
import {
  createGroupsController,
  type ResourceGroupsController,
} from "./resource_control/resource_groups_controller.ts";
import { createResourceGroupClient, PdResourceGroups } from "./api/resource_groups.ts";
import { loadClusterInfo, type PdClusterInfo } from "./microservices/service_mode.ts";
import type { SnapshotBound } from "./api/safe_points.ts";
import { splitAndScatter, splitAtKeys, type StoreSplit } from "./metadata/split.ts";
import { PdStorage } from "./api/storage.ts";
import type { PdStorageRevision } from "./api/meta_storage_client.ts";
import { type StorageWatch, watchStorage } from "./api/storage_watch.ts";

/** Options for {@linkcode Pd.region}. */
export interface PdRegionOptions extends CallOptions {
  /**
   * Queries only these PD members, in order, until one responds. A follower may be stale. Addresses have the
   * same format as in {@linkcode Pd.connect}.
   *
   * @default the leader
   */
  readonly members?: string | readonly string[] | undefined;
  /**
   * Includes `buckets`, if the stores report any.
   *
   * @default {false}
   */
  readonly withBuckets?: boolean | undefined;
}

/** Options for {@linkcode Pd.regions}. */
export interface PdRegionsOptions extends CallOptions {
  /**
   * Regions per request.
   *
   * @default {256} (about 50 kB per response)
   */
  readonly pageSize?: number | undefined;
  /**
   * Includes `buckets`, if the stores report any. Before PD 8.2, this costs one request per region.
   *
   * @default {false}
   */
  readonly withBuckets?: boolean | undefined;
}

/** Options for {@linkcode Pd.stores}. */
export interface PdStoresOptions extends CallOptions {
  /**
   * Includes removed stores, whose `state` is `"tombstone"`, until PD purges their records.
   *
   * @default {false}
   */
  readonly includeRemoved?: boolean | undefined;
}

/** Options for {@linkcode Pd.splitRegions}. */
export interface PdSplitOptions extends CallOptions {
  /**
   * Scatters the new regions across stores.
   *
   * @default {false}
   */
  readonly scatter?: boolean | undefined;
  /** The scatter group, within which PD balances the leaders. */
  readonly group?: string | undefined;
}

/** Options for {@linkcode Pd.http}. */
export interface PdHttpOptions extends CallOptions {
  /** Sent as JSON; a bigint is written as a JSON number without loss of precision. */
  readonly body?: unknown;
}

/** Extensions that a full client provides to its `Pd`. */
interface PdHooks {
  readonly checkMode?: KeyModeCheck | undefined;
  readonly splitOnStores?: StoreSplit | undefined;
}

/** Wraps a service in the public API. */
export let createPd: (service: PdService, hooks?: PdHooks) => Pd;

/**
 * A client for the Placement Driver (PD): timestamps, regions, stores and keyspaces.
 *
 * Calls go to the PD leader and are retried across failovers. `timeoutMs` limits the whole call, and the
 * client's `pdTimeoutMs` one attempt.
 *
 * An aborted call rejects with the signal's reason. Other failures are a {@linkcode TikvError}: `timeout` or
 * `connection` if no member responded, `unsupported` if PD is too old, `closed` after {@linkcode Pd.close}.
 */
export class Pd {
  readonly #core: PdCore;
  readonly #service: PdService;
  readonly #hooks: PdHooks;
  readonly #meta: PdMeta;
  readonly #http: PdHttpClient;
  readonly #run: PdOperationRunner;
  readonly #state: ClusterStateClient;
  /** The keyspaces of the cluster. */
  readonly keyspaces: PdKeyspaces;
  /** The global configuration, which components of a cluster share. */
  readonly config: PdConfig;
  /** GC safe points and barriers. */
  readonly safePoints: PdGc;
  /** @deprecated Use `safePoints`. */
  readonly gc: PdGc;
  /** Replica placement rules. */
  readonly placement: PdPlacement;
  /** Region label rules. */
  readonly labels: PdLabels;
  /** Resource groups: rate limits and priorities. */
  readonly resourceGroups: PdResourceGroups;
  /** PD's metadata store, for a few small shared values. */
  readonly storage: PdStorage;

  static {
    createPd = (service, hooks) => new Pd(service, hooks);
  }

  private constructor(service: PdService, hooks: PdHooks = {}) {
    const { core, keys: keyCodec } = service;
    this.#service = service;
    this.#hooks = hooks;
    this.#core = core;
    this.#meta = service.meta;
    const run = this.#run = createPdRunner(core);
    this.keyspaces = new PdKeyspaces(new KeyspaceClient(core.conn), run);
    const watch = this.#watch.bind(this);
    this.#state = new ClusterStateClient(core.conn);
    this.config = new PdConfig(this.#state, run, watch);
    this.storage = new PdStorage(core.storage, run, watch);
    this.safePoints = this.gc = new PdGc(new GcClient(core.conn), run, keyCodec.keyspaceId);
    this.#http = new PdHttpClient(core.conn, keyCodec, hooks.checkMode);
    this.placement = new PdPlacement(this.#http, run);
    this.labels = new PdLabels(this.#http, run);
    this.resourceGroups = new PdResourceGroups(createResourceGroupClient(core), run, keyCodec.keyspaceId);
  }

  /**
   * Connects to one or more PD addresses: `http://host:port`, `https://host:port`, `host:port` or
   * `tikv://host:port,host:port`. The default port is 2379.
   *
   * All addresses must belong to one cluster (`cluster-mismatch`). While the cluster is starting, the call
   * retries for `connectTimeoutMs`. A user name in an address is a `TypeError`: TiKV authenticates only by
   * mTLS.
   *
   * @example Inspect a cluster with a standalone PD client
   * ```ts
   * import assert from "node:assert/strict";
   * import { Pd } from "@tikv/client/pd";
   *
   * const pd = await Pd.connect("http://127.0.0.1:2379");
   * const stores = await pd.stores();
   * assert.ok(stores.every((store) => store.state === "up"));
   * await pd.close();
   * ```
   */
  static async connect(endpoints: string | readonly string[], options: PdOptions = {}): Promise<Pd> {
    const settings = resolvePdSettings(options);
    const parsed = parsePdAddresses(endpoints);
    const deadline = Deadline.after(settings.environment.clock, settings.connectTimeoutMs, options.signal);
    const transportOrFactory = options.transport ?? createHttp2Transport;
    const { transport, idleDetector, close } = await openTransport(
      settings,
      parsed.isTls === true,
      transportOrFactory,
    );
    const coreOptions = {
      endpoints: parsed,
      settings,
      transport,
      running: new InFlightCalls(idleDetector),
      onClose: close,
    };
    const core = await openPdCore(coreOptions, deadline);
    const service = new PdService(core, options.keys ?? v1Codec("raw"));
    if (options.keys !== undefined) return new Pd(service);
    return new Pd(service, { checkMode: (call) => assertRawCluster(core.conn, service.meta, call) });
  }

  /** The cluster ID, which never changes. */
  get clusterId(): bigint {
    return this.#service.clusterId;
  }

  /** Whether {@linkcode Pd.close} was called. */
  get isClosed(): boolean {
    return this.#core.conn.scope.isClosed;
  }

  /** Returns a view with a different key encoding. Closing the view closes the client, and vice versa. */
  with(view: { readonly keys: ApiKeyCodec }): Pd {
    return new Pd(new PdService(this.#core, VIEW_OPTIONS.read("the view", view).keys));
  }

  /**
   * Changes options at runtime, for all views and transactions of the client. Omitted options keep their
   * values, and requests in flight are unaffected. If a value is invalid, nothing changes.
   *
   * @example Reduce load on the PD leader
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const before = await client.pd.timestamp();
   * client.pd.updateOptions({ tsoBatchWaitMs: 2, tsoFollowerProxy: true, allowFollowers: true });
   * assert.ok(await client.pd.timestamp() > before);
   * await client.close();
   * ```
   */
  updateOptions(options: PdDynamicOptions): void {
    const { conn } = this.#core;
    conn.options = { ...conn.options, ...checkUpdate(options) };
  }

  /**
   * Whether a region holds transactional data; undefined if unknown. The region must come from a raw API V1
   * view, which does not decode boundaries.
   *
   * @internal
   */
  hasTransactionalKeys(region: PdRegion): Promise<boolean | undefined> {
    const deps = { conn: this.#core.conn, meta: this.#meta };
    return this.#run("pd.hasTransactionalKeys", {}, (call) => hasTransactionalKeys(deps, region, call));
  }

  /**
   * Returns a TSO timestamp that is later than every timestamp this client has received, and than every
   * commit completed before the call. Concurrent calls share one request.
   *
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const first = await client.pd.timestamp();
   * assert.ok(first < await client.pd.timestamp());
   * await client.close();
   * ```
   */
  timestamp(options: CallOptions = {}): Promise<Timestamp> {
    return this.#run(
      "pd.timestamp",
      options,
      ({ deadline, operation }) => this.#service.tso.timestamp(deadline, operation),
    );
  }

  /** Returns the minimum timestamp across the cluster's TSO services. */
  minTimestamp(options: CallOptions = {}): Promise<Timestamp> {
    return this.#run(
      "pd.minTimestamp",
      options,
      (call) => this.#state.minTimestamp(this.#service.tso, call),
    );
  }

  /** Returns the external timestamp (GetExternalTimestamp), or 0 if it is unset. */
  externalTimestamp(options: CallOptions = {}): Promise<Timestamp> {
    return this.#run("pd.externalTimestamp", options, (call) => this.#state.externalTimestamp(call));
  }

  /** Sets the external timestamp. Lowering it, or setting a future one, is a `misuse` error. */
  setExternalTimestamp(timestamp: Timestamp, options: CallOptions = {}): Promise<void> {
    return this.#run("pd.setExternalTimestamp", options, (call) => {
      checkUint64("timestamp", timestamp);
      return this.#state.setExternalTimestamp(timestamp, call);
    });
  }

  /** Lists the PD members, including the leader. */
  members(options: CallOptions = {}): Promise<readonly PdMember[]> {
    return this.#run(
      "pd.members",
      options,
      async (call) => (await this.#core.conn.loadMembers(call)).members,
    );
  }

  /** Returns the cluster info, including PD's service mode. */
  clusterInfo(options: CallOptions = {}): Promise<PdClusterInfo> {
    return this.#run("pd.clusterInfo", options, (call) => loadClusterInfo(this.#core.conn, call));
  }

  /** Looks up the region that contains the key; undefined if PD has no such region yet. */
  region(key: KeyInput, options: PdRegionOptions = {}): Promise<PdRegion | undefined> {
    return this.#run("pd.region", options, (call, { withBuckets }) => {
      const members = options.members === undefined ? undefined : this.#parseMemberAddresses(options.members);
      return this.#meta.regionByKey(toBytesCopy(key), { ...call, members, needBuckets: withBuckets });
    }, REGION_OPTIONS);
  }

  /** Looks up the region before the one that contains the key; undefined when there is none. */
  previousRegion(key: KeyInput, options: CallOptions = {}): Promise<PdRegion | undefined> {
    return this.#run(
      "pd.previousRegion",
      options,
      (call) => this.#meta.previousRegion(toBytesCopy(key), call),
    );
  }

  /** Looks up a region by ID; undefined if it does not exist or is outside this client's keyspace. */
  regionById(id: RegionId, options: CallOptions = {}): Promise<PdRegion | undefined> {
    return this.#run("pd.regionById", options, (call) => this.#meta.regionById(checkUint64("id", id), call));
  }

  /**
   * Lists the regions that overlap a range or any of several, in key order. The ranges may be unsorted and
   * overlap; from PD 8.2 on, one request covers many ranges. During splits and merges the result may have
   * gaps or duplicates. `timeoutMs` applies per page.
   *
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const leaders = new Set<bigint>();
   * for await (const region of client.pd.regions({})) {
   *   if (region.leader !== undefined) leaders.add(region.leader.storeId);
   * }
   * assert.ok(leaders.size > 0);
   * await client.close();
   * ```
   */
  regions(
    range: RangeInput | readonly RangeInput[],
    options: PdRegionsOptions = {},
  ): AsyncIterable<PdRegion> {
    const { pageSize: limit, withBuckets: needBuckets, ...pageOptions } = REGIONS_OPTIONS.ofCall(options);
    return this.#pages(
      mergeRanges([range].flat().map((input) => toRange(input))),
      { limit, needBuckets },
      pageOptions,
    );
  }

  /** Looks up a store; undefined when it was removed or never existed. */
  store(id: StoreId, options: CallOptions = {}): Promise<PdStore | undefined> {
    return this.#run("pd.store", options, (call) => this.#meta.store(checkUint64("id", id), call));
  }

  /** Lists the stores. */
  stores(options: PdStoresOptions = {}): Promise<PdStore[]> {
    return this.#run(
      "pd.stores",
      options,
      (call, { includeRemoved }) => this.#meta.stores({ ...call, includeRemoved }),
      STORES_OPTIONS,
    );
  }

  /**
   * Splits regions so that one starts at each key. Keys may be in any order, and existing boundaries count as
   * finished. With `scatter`, PD then scatters the new regions across stores in the background.
   *
   * Raw and transactional boundaries are encoded differently, so this is a `misuse` error while the client's
   * `dataMode` is unknown. PD skips under-replicated regions: `client.pd` then splits them through their
   * stores, and a standalone `Pd` returns a `finishedPercentage` below 100.
   *
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379", { dataMode: "txn" });
   * await client.pd.splitRegions(["user/m"]);
   * const region = await client.pd.region("user/m");
   * assert.deepEqual(region?.start, new TextEncoder().encode("user/m"));
   * await client.close();
   * ```
   */
  splitRegions(keys: readonly KeyInput[], options: PdSplitOptions = {}): Promise<PdSplit> {
    return this.#run("pd.split", options, async (call, { scatter, group }) => {
      const bytes = keys.map((key) => toBytesCopy(key));
      if (bytes.length === 0) return { finishedPercentage: 100, regionIds: [] };
      const { checkMode, splitOnStores } = this.#hooks;
      await checkMode?.(call);
      const deps = { meta: this.#meta, splitOnStores };
      return await (scatter
        ? splitAndScatter(deps, bytes, { ...call, group })
        : splitAtKeys(deps, bytes, call));
    }, SPLIT_OPTIONS);
  }

  /** @deprecated Use `splitRegions()`. */
  split(keys: readonly KeyInput[], options?: PdSplitOptions): Promise<PdSplit> {
    return this.splitRegions(keys, options);
  }

  /** Scatters regions, so that their leaders are spread across stores. */
  scatterRegions(ids: readonly RegionId[], options: PdScatterOptions = {}): Promise<PdScatter> {
    return this.#run("pd.scatter", options, (call, { group, retryLimit, skipStoreLimit }) => {
      for (const id of ids) checkUint64("id", id);
      return this.#meta.scatterRegions(ids, { ...call, isWrite: true, group, retryLimit, skipStoreLimit });
    }, SCATTER_OPTIONS);
  }

  /** @deprecated Use `scatterRegions()`. */
  scatter(ids: readonly RegionId[], options?: PdScatterOptions): Promise<PdScatter> {
    return this.scatterRegions(ids, options);
  }

  /** Returns PD's current or most recent operator on a region, if any. */
  operator(regionId: RegionId, options: CallOptions = {}): Promise<PdOperator | undefined> {
    return this.#run(
      "pd.operator",
      options,
      (call) => this.#meta.operator(checkUint64("regionId", regionId), call),
    );
  }

  /** Lists read or write hotspots by descending throughput. Stores report once a minute. */
  hotRegions(kind: "read" | "write", options: CallOptions = {}): Promise<PdHotRegion[]> {
    return this.#run("pd.hotRegions", options, (call) => {
      checkOneOf("kind", kind, { read: true, write: true });
      return this.#http.hotRegions(kind, call);
    });
  }

  /**
   * Merges a region into an adjacent one, which keeps its id. Resolves once PD has accepted the request;
   * {@linkcode Pd.operator} reports progress.
   *
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379", { dataMode: "txn" });
   * await client.pd.splitRegions(["user/m"]);
   * const [left, right] = [await client.pd.previousRegion("user/m"), await client.pd.region("user/m")];
   * assert.ok(left !== undefined && right !== undefined);
   * await client.pd.mergeRegions(right.id, left.id);
   * await client.close();
   * ```
   */
  mergeRegions(source: RegionId, target: RegionId, options: CallOptions = {}): Promise<void> {
    return this.#run("pd.mergeRegions", options, (call) =>
      this.#http.addOperator({
        name: "merge-region",
        source_region_id: checkUint64("source", source),
        target_region_id: checkUint64("target", target),
      }, call));
  }

  /** Transfers a region's leadership to a store. Resolves once PD has accepted the request. */
  transferLeader(regionId: RegionId, storeId: StoreId, options: CallOptions = {}): Promise<void> {
    return this.#run("pd.moveLeader", options, (call) =>
      this.#http.addOperator({
        name: "transfer-leader",
        region_id: checkUint64("regionId", regionId),
        to_store_id: checkUint64("storeId", storeId),
      }, call));
  }

  /** @deprecated Use `transferLeader()`. */
  moveLeader(regionId: RegionId, storeId: StoreId, options?: CallOptions): Promise<void> {
    return this.transferLeader(regionId, storeId, options);
  }

  /**
   * Sends a request to the PD leader's HTTP API and returns the JSON response. Unsafe integers become
   * bigints.
   *
   * A rejection is a {@linkcode PdHttpError} with PD's status; its kind is `unsupported` for an unknown
   * route.
   *
   * @param path the URL-encoded path, including any query string
   *
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const [store] = await client.pd.stores();
   * await client.pd.http("POST", `/pd/api/v1/store/${store?.id}/label`, { body: { disk: "ssd" } });
   * assert.equal((await client.pd.store(store?.id ?? 0n))?.labels.get("disk"), "ssd");
   * await client.close();
   * ```
   */
  http(method: string, path: string, options: PdHttpOptions = {}): Promise<unknown> {
    return this.#run("pd.http", options, (call) => {
      checkOneOf("method", method, HTTP_METHODS);
      if (typeof path !== "string" || !PATH_PATTERN.test(path)) {
        throw new TypeError(
          `Cannot use ${describeType(path)} as a path: expected an encoded one that begins with "/"`,
        );
      }
      return this.#http.send(method, path, call, options.body);
    }, HTTP_OPTIONS);
  }

  /** Fails in-flight calls with `closed` and releases streams and timers. Idempotent. */
  close(): Promise<void> {
    return this.#core.close();
  }

  /** Calls {@linkcode Pd.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  // Aliases of `PdService` members, kept because earlier releases exposed them on this class. Only the CLI
  // still uses any of them.

  /** @internal */
  meta(keyCodec: ApiKeyCodec = this.#service.keys): PdMeta {
    return new PdService(this.#core, keyCodec).meta;
  }

  /** @internal */
  timestampWithin(operation: Operation): Promise<Timestamp> {
    return this.#service.tso.timestamp(operation.deadline, operation);
  }

  /** @internal */
  get time(): ClusterTime {
    return this.#service.tso;
  }

  /** @internal */
  txnSafePointWithin(operation: Operation): Promise<SnapshotBound> {
    return this.#service.txnSafePoint(operation);
  }

  /** @internal */
  createBudgets(): ResourceGroupsController {
    return createGroupsController(this.#service);
  }

  /** @internal */
  get gcSteps(): ScopedGcClient {
    return createScopedGcClient(this.#core.conn, this.#service.keys);
  }

  #parseMemberAddresses(members: string | readonly string[]): readonly string[] {
    const { addresses, isTls } = parsePdAddresses(members);
    const { isTls: clientIsTls } = this.#core.conn.options;
    if (isTls === undefined || isTls === clientIsTls) return addresses;
    const scheme = clientIsTls ? "https" : "http";
    throw new TypeError(`Cannot use PD members at ${members}: this client is configured for ${scheme}`);
  }

  async *#pages(
    ranges: KeyRange[],
    scan: { readonly limit: number; readonly needBuckets: boolean },
    options: CallOptions,
  ): AsyncGenerator<PdRegion, void> {
    // Keep the ranges on a stack, so that the work per page is proportional to the ranges it covers, not to
    // all remaining ranges.
    const stack = ranges.toReversed();
    for (let first = stack.at(-1); first !== undefined; first = stack.at(-1)) {
      const [firstRange, batch] = [first, stack.slice(-MAX_RANGES).reverse()];
      const regions = await this.#run(
        "pd.regions",
        options,
        (call) =>
          batch.length === 1 && !scan.needBuckets
            ? this.#meta.scanRegions(firstRange, scan.limit, call)
            : this.#meta.listRegions(batch, scan, call),
      );
      const last = deepCopy(regions.at(-1));
      yield* regions;
      if (last === undefined) {
        stack.length -= batch.length;
        continue;
      }
      // A short page is not the end: PD's region tree may have a gap in the range.
      if (last.end.length === 0) return;
      if (compareBytes(last.end, first.start) <= 0) {
        throw new TikvError(
          "protocol",
          `Cannot list regions: region ${last.id} ends before where the page starts`,
        );
      }
      const remainingRange = { start: last.end, end: EMPTY };
      let next: KeyRange | undefined;
      while (next === undefined && stack.length > 0) {
        next = intersect(stack.pop() as KeyRange, remainingRange);
      }
      if (next !== undefined) stack.push(next);
    }
  }

  async *#watch(watch: StorageWatch): AsyncGenerator<PdStorageRevision, void> {
    const { conn, running: inFlightCalls, storage } = this.#core;
    // A watch is not counted as in flight, or `close()` would wait for it forever.
    inFlightCalls?.assertOpen(watch.name);
    yield* watchStorage(conn, storage, watch);
  }
}

function checkUint64<T extends bigint>(name: string, value: T): T {
  if (typeof value !== "bigint") {
    throw new TypeError(`Cannot use ${describeType(value)} as "${name}": expected a bigint`);
  }
  if (value < 0n || value > 0xffff_ffff_ffff_ffffn) {
    throw new RangeError(`Cannot use ${value} as "${name}": expected an unsigned 64-bit number`);
  }
  return value;
}

const HTTP_METHODS = { GET: true, POST: true, PUT: true, PATCH: true, DELETE: true };
/** The characters allowed in an HTTP request target. */
const PATH_PATTERN = /^\/[!-~]*$/;
/** Ranges per request. Keeps a request below PD's 4 MiB message limit, even with the longest keys. */
const MAX_RANGES = 200;
const VIEW_OPTIONS = schema.object<Parameters<Pd["with"]>[0]>({
  keys: schema.methods<ApiKeyCodec>("encodeRegionKey", "decodeRegionRange").required(),
});
const withBuckets = schema.boolean.default(false);
// `parsePdAddresses()` checks the members.
const REGION_OPTIONS = schema.call<PdRegionOptions>({ members: schema.any(), withBuckets });
const REGIONS_OPTIONS = schema.call<PdRegionsOptions>({
  pageSize: schema.integer(1, 0x7fff_ffff).default(256),
  withBuckets,
});
const STORES_OPTIONS = schema.call<PdStoresOptions>({ includeRemoved: schema.boolean.default(false) });
const SPLIT_OPTIONS = schema.call<PdSplitOptions>({
  scatter: schema.boolean.default(false).orNull(),
  group: schema.text.orNull(),
});
const SCATTER_OPTIONS = schema.call<PdScatterOptions, { retryLimit: number | undefined }>({
  group: schema.text.orNull(),
  // PD replaces a larger value with its own limit (`maxRetryLimit` in `pkg/schedule/scatter/region_scatterer.go`).
  retryLimit: schema.integer(0),
  skipStoreLimit: schema.boolean.default(false),
});
const HTTP_OPTIONS = schema.call<PdHttpOptions>({ body: schema.any() });
