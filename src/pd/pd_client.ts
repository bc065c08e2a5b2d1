// SPDX-License-Identifier: Apache-2.0

import { withCallerFrames } from "../async/caller_frames.ts";
import { Deadline } from "../async/deadline.ts";
import { Operation } from "../async/operation.ts";
import { compareBytes } from "../bytes/compare.ts";
import { withJsonWithin } from "../bytes/json_form.ts";
import { type KeyRange, type RangeInput, toRange } from "../bytes/key_range.ts";
import { copyTree, toOwnBytes } from "../bytes/ownership.ts";
import { type KeyInput, nameOf } from "../bytes/utf8.ts";
import { type ApiKeyCodec, v1Codec } from "../codec/keyspace.ts";
import { TikvError } from "../errors.ts";
import {
  checkBoolean,
  checkCallEnd,
  checkCallOptions,
  checkNames,
  checkNumber,
  checkOneOf,
  namesOf,
} from "../config/checks.ts";
import { openTransport } from "../rpc/http2/settings_transport.ts";
import type { ClusterTime } from "../rpc/store/timestamps.ts";
import type { CallOptions, RegionId, StoreId, Timestamp } from "../types.ts";
import type { SnapshotBound } from "./cluster_state.ts";
import { PdConfig, type PdConfigLoadOptions } from "./config.ts";
import { BARRIER_NAMES, PdGc } from "./gc.ts";
import type { GcSteps } from "./gc_calls.ts";
import { HttpCalls, type PdHotRegion } from "./http_calls.ts";
import { assertRawCluster, hasTransactionalKeys, type KeyModeCheck } from "./key_mode.ts";
import { PdKeyspaces } from "./keyspaces.ts";
import { PdLabels } from "./labels.ts";
import type { PdMember } from "./members.ts";
import { PdMeta, type PdOperator, type PdScatter, type PdScatterOptions, type PdSplit } from "./meta.ts";
import { type PdOptions, resolvePdSettings } from "./options.ts";
import { openPdCore, type PdCore, type PdParts } from "./pd_core.ts";
import { parsePdAddresses } from "./pd_address.ts";
import type { PdOperationCall } from "./pd_link.ts";
import { PdPlacement } from "./placement.ts";
import type { PdRegion, PdStore } from "./region.ts";
import { ResourceBudgets } from "./resource_control/resource_budgets.ts";
import { GROUP_NAMES, PdResourceGroups } from "./resource_groups.ts";
import { askClusterInfo, type PdClusterInfo } from "./services/cluster_info.ts";
import { splitAtKeys, type StoreSplit } from "./split.ts";
import { PdStorage, STORAGE_NAMES } from "./storage.ts";
import type { PdStorageRevision } from "./storage_calls.ts";
import { type StorageWatch, watchStorage } from "./storage_watch.ts";
import type { Tso } from "./tso.ts";

/** Options of {@linkcode Pd.region}. */
export interface PdRegionOptions extends CallOptions {
  /**
   * Queries only these PD members, in order, until one responds. A follower may be stale. Addresses are as
   * for {@linkcode Pd.connect}.
   *
   * @default the leader
   */
  readonly members?: string | readonly string[] | undefined;
}

/** Options of {@linkcode Pd.regions}. */
export interface PdRegionsOptions extends CallOptions {
  /**
   * Regions per request.
   *
   * @default {256} some 50 kB
   */
  readonly pageSize?: number | undefined;
}

/** Options of {@linkcode Pd.split}. */
export interface PdSplitOptions extends CallOptions {
  /**
   * Scatters the new regions across stores.
   *
   * @default {false}
   */
  readonly scatter?: boolean | undefined;
  /** Name under which the leaders of scattered regions are spread. */
  readonly group?: string | undefined;
}

/** Options of {@linkcode Pd.http}. */
export interface PdHttpOptions extends CallOptions {
  /** Sent as JSON; a bigint becomes a number with all of its digits. */
  readonly body?: unknown;
}

/** What a whole client adds to its PD client. */
interface PdHooks {
  readonly checkMode?: KeyModeCheck | undefined;
  readonly splitOnStores?: StoreSplit | undefined;
}

/** Makes a client of connected parts; for the code that assembles a whole client. */
export let openPd: (parts: PdParts, deadline: Deadline) => Promise<Pd>;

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
  readonly #keys: ApiKeyCodec;
  readonly #hooks: PdHooks;
  readonly #tso: Tso;
  readonly #meta: PdMeta;
  readonly #http: HttpCalls;
  /** The keyspaces of the cluster. */
  readonly keyspaces: PdKeyspaces;
  /** The global configuration, which components of a cluster share. */
  readonly config: PdConfig;
  /** GC safe points and barriers. */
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
    openPd = async (parts, deadline) => {
      const core = await openPdCore(parts, deadline);
      if (parts.keys !== undefined) return new Pd(core, parts.keys);
      const checkMode: KeyModeCheck = (call) => assertRawCluster(core.link, pd.#meta, call);
      const pd: Pd = new Pd(core, v1Codec("raw"), { checkMode });
      return pd;
    };
  }

  private constructor(core: PdCore, keys: ApiKeyCodec, hooks: PdHooks = {}) {
    this.#hooks = hooks;
    this.#core = core;
    this.#keys = keys;
    this.#tso = core.timestampsOf(keys.keyspaceId);
    this.#meta = new PdMeta(core.link, keys, core.support);
    const run = this.#run.bind(this);
    this.keyspaces = new PdKeyspaces(core.keyspaces, run);
    const watch = this.#watch.bind(this);
    this.config = new PdConfig(core.state, run, watch);
    this.storage = new PdStorage(core.storage, run, watch);
    this.gc = new PdGc(core.gc, run, keys.keyspaceId);
    this.#http = new HttpCalls(core.link, keys, hooks.checkMode);
    this.placement = new PdPlacement(this.#http, run);
    this.labels = new PdLabels(this.#http, run);
    this.resourceGroups = new PdResourceGroups(core.resourceGroups, run, keys.keyspaceId);
  }

  /**
   * Connects to one or more PD addresses: `http://host:port`, `https://host:port`, `host:port` or
   * `tikv://host:port,host:port`. The default port is 2379.
   *
   * All addresses must belong to one cluster (`cluster-mismatch`). A starting cluster is awaited for
   * `connectTimeoutMs`. A user name in an address is a `TypeError`: TiKV authenticates only by mTLS.
   *
   * @example A look at the cluster without a whole client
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
    const { transport, close } = await openTransport(settings, parsed.isTls === true, options.transport);
    return await openPd(
      { endpoints: parsed, settings, transport, keys: options.keys, onClose: close },
      deadline,
    );
  }

  /** Identifies the cluster; the same for its whole life. */
  get clusterId(): bigint {
    return this.#core.link.members.current.clusterId;
  }

  /** Whether {@linkcode Pd.close} was called. */
  get isClosed(): boolean {
    return this.#core.link.scope.isClosed;
  }

  /** Returns a view with another key encoding. Closing one closes both. */
  with(view: { readonly keys: ApiKeyCodec }): Pd {
    checkNames("the view", view, VIEW_NAMES);
    return new Pd(this.#core, view.keys);
  }

  /**
   * The view that a whole client exposes.
   *
   * @internal
   */
  ofClient(keys: ApiKeyCodec, hooks: PdHooks): Pd {
    return new Pd(this.#core, keys, hooks);
  }

  /**
   * Whether a region, as a raw API V1 view returns it, holds transactional data; undefined if unknown.
   *
   * @internal
   */
  hasTransactionalKeys(region: PdRegion): Promise<boolean | undefined> {
    const via = { link: this.#core.link, meta: this.#meta };
    return this.#run("pd.hasTransactionalKeys", {}, (call) => hasTransactionalKeys(via, region, call));
  }

  /**
   * Regions and stores for the layers above, seen through `keys`.
   *
   * @internal
   */
  meta(keys: ApiKeyCodec = this.#keys): PdMeta {
    return new PdMeta(this.#core.link, keys, this.#core.support);
  }

  /**
   * Returns a TSO timestamp later than all this client has received and all commits completed before the
   * call. Concurrent calls share one request.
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
      ({ deadline, operation }) => this.#tso.timestamp(deadline, operation),
    );
  }

  /**
   * A timestamp as a step of an operation: its deadline, its waits, its error.
   *
   * @internal
   */
  timestampWithin(operation: Operation): Promise<Timestamp> {
    return this.#tso.timestamp(operation.deadline, operation);
  }

  /**
   * What requests to stores are held against: the largest timestamp so far, and the next one.
   *
   * @internal
   */
  get time(): ClusterTime {
    return this.#tso;
  }

  /**
   * The safe point of snapshots of this client's keyspace, as a step of an operation.
   *
   * @internal
   */
  txnSafePointWithin(operation: Operation): Promise<SnapshotBound> {
    const { deadline } = operation;
    return this.#core.state.txnSafePoint(this.#keys.keyspaceId, { deadline, operation });
  }

  /**
   * The request units of this client's resource groups, to be closed before the client.
   *
   * @internal
   */
  createBudgets(): ResourceBudgets {
    const { link, resourceGroups: calls, resourceManagers: managers } = this.#core;
    return new ResourceBudgets({ link, calls, managers, keyspaceId: this.#keys.keyspaceId });
  }

  /**
   * Garbage collection of this client's keyspace, as steps of an operation.
   *
   * @internal
   */
  get gcSteps(): GcSteps {
    return { calls: this.#core.gc, scope: { keyspaceId: this.#keys.keyspaceId } };
  }

  /** Returns the minimum timestamp across the cluster's TSO services. */
  minTimestamp(options: CallOptions = {}): Promise<Timestamp> {
    return this.#run("pd.minTimestamp", options, (call) => this.#core.state.minTimestamp(this.#tso, call));
  }

  /** Returns the timestamp set by an external coordinator, or 0. */
  externalTimestamp(options: CallOptions = {}): Promise<Timestamp> {
    return this.#run("pd.externalTimestamp", options, (call) => this.#core.state.externalTimestamp(call));
  }

  /** Sets the external timestamp. Lowering it, or setting a future one, is a `misuse` error. */
  setExternalTimestamp(timestamp: Timestamp, options: CallOptions = {}): Promise<void> {
    return this.#run("pd.setExternalTimestamp", options, (call) => {
      checkId("timestamp", timestamp);
      return this.#core.state.setExternalTimestamp(timestamp, call);
    });
  }

  /** Lists the PD members, including the leader. */
  members(options: CallOptions = {}): Promise<readonly PdMember[]> {
    return this.#run("pd.members", options, async (call) => (await this.#core.link.askMembers(call)).members);
  }

  /** Returns how PD's services are deployed. */
  clusterInfo(options: CallOptions = {}): Promise<PdClusterInfo> {
    return this.#run("pd.clusterInfo", options, (call) => askClusterInfo(this.#core.link, call));
  }

  /** Looks up the region that contains the key; undefined while PD knows none. */
  region(key: KeyInput, options: PdRegionOptions = {}): Promise<PdRegion | undefined> {
    return this.#run("pd.region", options, (call) => {
      const members = options.members === undefined ? undefined : this.#addressesOf(options.members);
      return this.#meta.regionByKey(toOwnBytes(key), { ...call, members });
    });
  }

  /** Looks up the region before the one that has the key; undefined when there is none. */
  previousRegion(key: KeyInput, options: CallOptions = {}): Promise<PdRegion | undefined> {
    return this.#run(
      "pd.previousRegion",
      options,
      (call) => this.#meta.previousRegion(toOwnBytes(key), call),
    );
  }

  /** Looks up a region by its id; undefined when it is not there, or has no key that this client sees. */
  regionById(id: RegionId, options: CallOptions = {}): Promise<PdRegion | undefined> {
    return this.#run("pd.regionById", options, (call) => this.#meta.regionById(checkId("id", id), call));
  }

  /**
   * Lists the regions that overlap a range, in key order. During splits and merges there may be gaps or
   * repeats. `timeoutMs` applies per page.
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
  regions(range: RangeInput, options: PdRegionsOptions = {}): AsyncIterable<PdRegion> {
    checkCallOptions(options, REGIONS_NAMES);
    const { pageSize = DEFAULT_PAGE, ...page } = options;
    checkCallEnd(page);
    checkNumber("pageSize", pageSize, { min: 1, max: 0x7fff_ffff, isWhole: true });
    return this.#pages(toRange(range), pageSize, page);
  }

  /** Looks up a store; undefined when it was removed or never existed. */
  store(id: StoreId, options: CallOptions = {}): Promise<PdStore | undefined> {
    return this.#run("pd.store", options, (call) => this.#meta.store(checkId("id", id), call));
  }

  /** Lists all stores that were not removed. */
  stores(options: CallOptions = {}): Promise<PdStore[]> {
    return this.#run("pd.stores", options, (call) => this.#meta.stores(call));
  }

  /**
   * Splits regions so that one starts at each key. Keys may be in any order, and existing boundaries count as
   * finished. With `scatter`, PD then moves the new regions apart in the background.
   *
   * Raw and transactional boundaries are encoded differently, so this is a `misuse` error while the client's
   * `mode` is unknown. PD skips regions that lack a replica: `client.pd` then splits them through their stores,
   * and a standalone `Pd` returns a `finishedPercentage` below 100.
   *
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379", { mode: "txn" });
   * await client.pd.split(["user/m"]);
   * const region = await client.pd.region("user/m");
   * assert.deepEqual(region?.start, new TextEncoder().encode("user/m"));
   * await client.close();
   * ```
   */
  split(keys: readonly KeyInput[], options: PdSplitOptions = {}): Promise<PdSplit> {
    return this.#run("pd.split", options, async (call) => {
      const { scatter, group } = options;
      checkBoolean("scatter", scatter ?? false);
      const bytes = keys.map((key) => toOwnBytes(key));
      if (bytes.length === 0) return { finishedPercentage: 100, regionIds: [] };
      const { checkMode, splitOnStores } = this.#hooks;
      await checkMode?.(call);
      const split = await splitAtKeys({ meta: this.#meta, splitOnStores }, bytes, call);
      // Two calls, because PD's one for both is an error when no region had to be split.
      if (scatter === true && split.regionIds.length > 0) {
        await this.#meta.scatterRegions(split.regionIds, { ...call, isWrite: true, group });
      }
      return split;
    });
  }

  /** Scatters regions, so that their leaders are spread across stores. */
  scatter(ids: readonly RegionId[], options: PdScatterOptions = {}): Promise<PdScatter> {
    return this.#run("pd.scatter", options, (call) => {
      const { group, retryLimit, skipStoreLimit } = options;
      for (const id of ids) checkId("id", id);
      return this.#meta.scatterRegions(ids, { ...call, isWrite: true, group, retryLimit, skipStoreLimit });
    });
  }

  /** Returns PD's current or most recent operator on a region, if any. */
  operator(regionId: RegionId, options: CallOptions = {}): Promise<PdOperator | undefined> {
    return this.#run(
      "pd.operator",
      options,
      (call) => this.#meta.operator(checkId("regionId", regionId), call),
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
   * const client = await connect("http://127.0.0.1:2379", { mode: "txn" });
   * await client.pd.split(["user/m"]);
   * const [left, right] = [await client.pd.previousRegion("user/m"), await client.pd.region("user/m")];
   * assert.ok(left !== undefined && right !== undefined);
   * await client.pd.mergeRegions(right.id, left.id);
   * await client.close();
   * ```
   */
  mergeRegions(source: RegionId, target: RegionId, options: CallOptions = {}): Promise<void> {
    return this.#run("pd.mergeRegions", options, (call) =>
      this.#http.operate({
        name: "merge-region",
        source_region_id: checkId("source", source),
        target_region_id: checkId("target", target),
      }, call));
  }

  /** Transfers a region's leadership to a store. Resolves once PD has accepted the request. */
  moveLeader(regionId: RegionId, storeId: StoreId, options: CallOptions = {}): Promise<void> {
    return this.#run("pd.moveLeader", options, (call) =>
      this.#http.operate({
        name: "transfer-leader",
        region_id: checkId("regionId", regionId),
        to_store_id: checkId("storeId", storeId),
      }, call));
  }

  /**
   * Sends a request to the PD leader's HTTP API and returns the JSON response. Unsafe integers become
   * bigints.
   *
   * A rejection is a {@linkcode PdHttpError} with PD's status; its kind is `unsupported` for an unknown
   * route.
   *
   * @param path with the query, both encoded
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
      if (typeof path !== "string" || !PATH.test(path)) {
        throw new TypeError(
          `Cannot use ${nameOf(path)} as a path: expected an encoded one that begins with "/"`,
        );
      }
      return this.#http.send(method, path, call, options.body);
    });
  }

  /** Fails running calls with `closed` and releases streams and timers. Idempotent. */
  close(): Promise<void> {
    return this.#core.close();
  }

  /** As {@linkcode Pd.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #addressesOf(members: string | readonly string[]): readonly string[] {
    const { addresses, isTls } = parsePdAddresses(members);
    const { isTls: wanted } = this.#core.link.options;
    if (isTls === undefined || isTls === wanted) return addresses;
    const scheme = wanted ? "https" : "http";
    throw new TypeError(`Cannot use PD members at ${members}: this client is configured for ${scheme}`);
  }

  async *#pages(range: KeyRange, pageSize: number, options: CallOptions): AsyncGenerator<PdRegion, void> {
    let { start } = range;
    for (;;) {
      const regions = await this.#run(
        "pd.regions",
        options,
        (call) => this.#meta.scanRegions({ start, end: range.end }, pageSize, call),
      );
      const last = copyTree(regions.at(-1));
      yield* regions;
      // A short page is not the end: PD may not know the regions of a part of the range.
      if (last === undefined || last.end.length === 0) return;
      if (range.end.length > 0 && compareBytes(last.end, range.end) >= 0) return;
      if (compareBytes(last.end, start) <= 0) {
        throw new TikvError(
          "protocol",
          `Cannot list regions: region ${last.id} ends before where the page starts`,
        );
      }
      start = last.end;
    }
  }

  async *#watch(watch: StorageWatch): AsyncGenerator<PdStorageRevision, void> {
    const { link, running, storage } = this.#core;
    // It is no call that the client waits for when it closes: it would wait for good.
    running?.assertOpen(watch.name);
    yield* watchStorage(link, storage, watch);
  }

  async #run<T>(name: string, options: CallOptions, work: (call: PdOperationCall) => Promise<T>): Promise<T> {
    checkCallOptions(options, OWN_NAMES[name]);
    checkCallEnd(options);
    const { settings, link, running } = this.#core;
    running?.assertOpen(name);
    const { environment } = settings;
    const deadline = Deadline.after(
      environment.clock,
      options.timeoutMs ?? settings.timeoutMs,
      options.signal,
    );
    const { observe: observer, tracer } = settings;
    const operation = new Operation(name, { deadline, environment, observer, tracing: tracer?.ofParts });
    running?.enter();
    try {
      link.scope.throwIfClosed();
      const call = () => work({ deadline, operation });
      const attributes = { "db.system.name": "tikv", "db.operation.name": name };
      return withJsonWithin(
        await (tracer?.ofParts === undefined
          ? call()
          : tracer.run(name, { isWhole: true, isCall: true, attributes, work: call })),
      );
    } catch (error) {
      throw withCallerFrames(operation.fail(error));
    } finally {
      running?.leave();
    }
  }
}

function checkId<T extends bigint>(name: string, value: T): T {
  if (typeof value !== "bigint") {
    throw new TypeError(`Cannot use ${nameOf(value)} as "${name}": expected a bigint`);
  }
  if (value < 0n || value > 0xffff_ffff_ffff_ffffn) {
    throw new RangeError(`Cannot use ${value} as "${name}": expected an unsigned 64-bit number`);
  }
  return value;
}

const HTTP_METHODS = { GET: true, POST: true, PUT: true, PATCH: true, DELETE: true };
/** What may stand in the first line of a request. */
const PATH = /^\/[!-~]*$/;
const DEFAULT_PAGE = 256;
const CALL = { signal: true, timeoutMs: true } as const;
const VIEW_NAMES = namesOf<Parameters<Pd["with"]>[0]>({ keys: true });
const REGIONS_NAMES = namesOf<PdRegionsOptions>({ ...CALL, pageSize: true });
/** The options of calls that have more of them than others. */
const OWN_NAMES: Readonly<Record<string, ReadonlySet<string>>> = {
  "pd.region": namesOf<PdRegionOptions>({ ...CALL, members: true }),
  "pd.split": namesOf<PdSplitOptions>({ ...CALL, scatter: true, group: true }),
  "pd.scatter": namesOf<PdScatterOptions>({ ...CALL, group: true, retryLimit: true, skipStoreLimit: true }),
  "pd.http": namesOf<PdHttpOptions>({ ...CALL, body: true }),
  "pd.gc.setBarrier": BARRIER_NAMES,
  "pd.gc.deleteBarrier": BARRIER_NAMES,
  "pd.resourceGroups.list": GROUP_NAMES,
  "pd.resourceGroups.get": GROUP_NAMES,
  ...STORAGE_NAMES,
  "pd.config.load": namesOf<PdConfigLoadOptions>({ ...CALL, names: true }),
};
