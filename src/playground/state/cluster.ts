// SPDX-License-Identifier: Apache-2.0
// The state shared by all services. The services are stateless, so a change made here affects every response
// immediately.

import type { Environment, Timer } from "../../async/time/clock.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { contains, type KeyRange, prefixEnd } from "../../bytes/key_range.ts";
import { encodeBytes } from "../../bytes/memcomparable.ts";
import type { CrashAction, StoreCrash } from "../errors.ts";
import { Faults } from "../faults.ts";
import type { FeedFaults } from "../feed/faults.ts";
import { MvccEngine } from "../mvcc/engine.ts";
import { WatchedMap } from "../watched_map.ts";
import { type ApiVersionName, ApiVersionRules } from "./api_version.ts";
import { Capacities } from "./capacities.ts";
import { Flows } from "./flows.ts";
import { GcStates } from "./gc_states.ts";
import { type Keyspace, Keyspaces } from "./keyspaces.ts";
import { checkMaxTs, type MaxTsAction, type MaxTsLimit } from "./max_ts_limit.ts";
import { MetaStorage } from "./meta_storage.ts";
import type { WriteObserver } from "./observers.ts";
import { TsoAllocator } from "./oracle.ts";
import { PdLag } from "./pd_lag.ts";
import { RawEngine } from "./raw_engine.ts";
import { RawLog } from "./raw_log.ts";
import { groupByStore, type Region, RegionMap } from "./regions.ts";
import { ResourceGroups } from "./resource_groups.ts";
import { Scheduling } from "./scheduling.ts";
import { Services } from "./services.ts";
import { StoreHeartbeats } from "./store_heartbeats.ts";
import type { Capacity } from "./work_queue.ts";

/** The encoding of region boundaries on API V1: plain for raw data, memcomparable for transactions. */
export type ClusterMode = "raw" | "txn";

/** The release of TiKV and PD that a playground emulates. */
export type PlaygroundVersion = "8.5" | "latest";

/** TiKV's size limits. */
export interface ClusterLimits {
  /** `storage.max-key-size`, including the keyspace prefix. */
  readonly maxKeyBytes: number;
  /** `raftstore.raft-entry-max-size`, which limits the total writes of one request. */
  readonly maxEntryBytes: number;
}

/** The replication lag of a store's followers. */
export interface ReplicationLag {
  /** The lag in milliseconds; `Infinity` if replication is paused. */
  readonly ms: number;
  /**
   * The clock time at which the lag began. `sinceTs` is the timestamp up to which the followers had applied
   * commits by then.
   */
  readonly sinceMs: number;
  readonly sinceTs: bigint;
}

/** The bucket boundaries of a region; the first and last are the region's own bounds. */
export interface Buckets {
  readonly version: bigint;
  readonly keys: readonly Uint8Array[];
}

/** The state of a store. */
export interface StoreState {
  /** The store ID. */
  readonly id: bigint;
  /** `host:port` as PD advertises it. */
  address: string;
  /** `host:port` of the HTTP status server; empty if there is none. */
  statusAddress: string;
  /** Whether the store accepts connections. */
  isRunning: boolean;
  /** The lifecycle state; `removed` is PD's tombstone. */
  nodeState: "serving" | "removing" | "removed";
  /** Whether the store rejects writes with `disk_full`. */
  isFull: boolean;
  /** Whether PD reports the store's peers as down. */
  isReportedDown: boolean;
  /** The slow score sent in health feedback, from 1 (healthy) to 100. */
  slowScore: number;
  /** The sequence number of the last health feedback. */
  feedbackCount: bigint;
  /** Estimated read queue time. Reads with a lower busy threshold are rejected. */
  estimatedWaitMs: number;
  /** The replication lag; undefined if there is none. */
  lag: ReplicationLag | undefined;
  /** The store labels. */
  labels: ReadonlyMap<string, string>;
  /** The store's TiKV version, if it differs from the cluster's. */
  version?: string | undefined;
}

/** A PD member. */
export interface MemberState {
  /** The member ID. */
  readonly id: bigint;
  /** The member name, such as `pd-1`. */
  readonly name: string;
  /** The advertised client URL. */
  url: string;
  /** The `host:port` of `url`. */
  address: string;
  /** Whether the member accepts connections. */
  isRunning: boolean;
}

export interface ClusterOptions {
  readonly environment: Environment;
  readonly clusterId: bigint;
  readonly apiVersion: ApiVersionName;
  /** If undefined, the mode of the first command is used. */
  readonly mode: ClusterMode | undefined;
  readonly limits: ClusterLimits;
  readonly stores: number;
  /** The number of peers of the first region. */
  readonly replicas: number;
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

/** Call counts by RPC and server. */
export class CallCounts {
  readonly #counts = new Map<string, Map<string, number>>();

  /** Counts one call. */
  add(method: string, node: string): void {
    let nodes = this.#counts.get(method);
    if (nodes === undefined) this.#counts.set(method, nodes = new Map());
    nodes.set(node, (nodes.get(node) ?? 0) + 1);
  }

  /** The number of calls to an RPC, in total or on one server such as `store-1` or `pd-1`. */
  get(method: string, node?: string): number {
    const nodes = this.#counts.get(method);
    if (node !== undefined) return nodes?.get(node) ?? 0;
    return [...nodes?.values() ?? []].reduce((sum, count) => sum + count, 0);
  }

  /** Resets the counts. */
  clear(): void {
    this.#counts.clear();
  }
}

export class Cluster {
  readonly environment: Environment;
  readonly clusterId: bigint;
  readonly rules: ApiVersionRules;
  readonly limits: ClusterLimits;
  readonly stores: Map<bigint, StoreState> = new Map();
  readonly members: MemberState[] = [];
  readonly regions: RegionMap;
  readonly raw: RawEngine;
  readonly mvcc: MvccEngine;
  readonly faults: Faults;
  readonly capacities: Capacities;
  readonly counts: CallCounts = new CallCounts();
  readonly heartbeats: StoreHeartbeats;
  /** The store crashes caused by requests, in order. */
  readonly crashes: StoreCrash[] = [];
  readonly crashAction: CrashAction;
  readonly onCrash: ((crash: StoreCrash) => void) | undefined;
  readonly oracle: TsoAllocator;
  readonly keyspaces: Keyspaces;
  readonly pdLag: PdLag;
  readonly meta: MetaStorage = new MetaStorage();
  readonly resourceGroups: ResourceGroups = new ResourceGroups(this.meta);
  readonly services: Services;
  readonly gc: GcStates;
  /** The safe timestamp of each region, by region ID. No new commit falls at or below it. */
  readonly safeTs: Map<bigint, bigint> = new Map();
  readonly scheduling: Scheduling;
  readonly flows: Flows;
  /** Bucket boundaries by region ID. */
  readonly buckets: WatchedMap<bigint, Buckets> = new WatchedMap();
  readonly rawLog: RawLog = new RawLog();
  readonly observers: Set<WriteObserver> = new Set();
  /** The interval between resolved timestamps (`cdc.min-ts-interval`). */
  readonly feedIntervalMs: number;
  readonly version: PlaygroundVersion;
  readonly pdVersion: string;
  readonly storeVersion: string;
  feedFaults: FeedFaults = {};
  /** Index of the leader among `members`; undefined while there is none. */
  leaderIndex: number | undefined = 0;
  /** The value of the last SetExternalTimestamp. */
  externalTimestamp = 0n;
  #mode: ClusterMode | undefined;
  #lastId = 0n;
  /**
   * The lower bound of causal timestamps after a restart, because a restarted store discards its cached TSO
   * batch.
   */
  #minCausalTs: bigint | undefined;
  #frozenRegions: readonly Region[] | undefined;
  readonly #timers = new Set<Timer>();

  constructor(options: ClusterOptions) {
    const { clock, random } = options.environment;
    this.environment = options.environment;
    this.clusterId = options.clusterId;
    this.rules = new ApiVersionRules(options.apiVersion);
    this.#mode = options.mode ?? (options.apiVersion === "v1ttl" ? "raw" : undefined);
    this.limits = options.limits;
    this.crashAction = options.crashAction;
    this.onCrash = options.onCrash;
    this.version = options.version;
    this.pdVersion = options.pdVersion;
    this.storeVersion = options.storeVersion;
    this.feedIntervalMs = options.feedIntervalMs;
    const storeIds = Array.from({ length: options.stores }, () => this.allocateId());
    this.regions = new RegionMap(() => this.allocateId(), storeIds.slice(0, options.replicas));
    this.raw = new RawEngine(clock);
    this.faults = new Faults(random);
    this.capacities = new Capacities(clock, options);
    const { tsoStepMs } = options;
    this.oracle = new TsoAllocator(clock, tsoStepMs);
    const { clusterId, meta, oracle } = this;
    this.services = new Services({ clock, clusterId, meta, oracle, tsoStepMs, version: options.pdVersion });
    const limit: MaxTsLimit = {
      oracle: this.oracle,
      action: options.maxTsAction,
      isPdReachable: () => this.leader?.isRunning === true,
    };
    this.mvcc = new MvccEngine({
      clock,
      nextTs: () => {
        const { physical, logical } = this.oracle.next(1);
        return (physical << 18n) + logical;
      },
      detector: () => this.#deadlockDetector(),
      checkMaxTs: (update) => checkMaxTs(limit, update),
    });
    this.keyspaces = new Keyspaces(clock);
    this.pdLag = new PdLag(clock, options.pdLagMs, this.regions);
    this.gc = new GcStates(clock);
    this.scheduling = new Scheduling(clock, options.replicas);
    this.flows = new Flows(clock);
    this.heartbeats = new StoreHeartbeats({ clock, counts: this.counts, regions: this.regions });
  }

  /**
   * The timestamp for API V2 raw writes and resolved timestamps. It lags PD, because TiKV caches 3 s of TSO
   * batches and uses the oldest first (`causal_ts/src/tso.rs`). The playground uses a lag of three
   * `feedIntervalMs`.
   */
  causalTs(): bigint {
    const ageMs = this.rules.version === "v2" ? 3 * this.feedIntervalMs : 0;
    const ts = this.mvcc.nextTs() - (BigInt(ageMs) << 18n);
    return this.#minCausalTs === undefined || ts > this.#minCausalTs ? ts : ++this.#minCausalTs;
  }

  /** Restores the counters stored in a data directory. */
  restoreCounters(stored: {
    readonly physicalMs: bigint;
    readonly lastId: bigint;
    readonly mode: ClusterMode | undefined;
    readonly externalTimestamp: bigint;
  }): void {
    this.#lastId = stored.lastId;
    this.#mode ??= stored.mode;
    this.externalTimestamp = stored.externalTimestamp;
    this.oracle.restorePhysical(stored.physicalMs);
    this.#minCausalTs = this.mvcc.nextTs();
  }

  get lastId(): bigint {
    return this.#lastId;
  }

  /** Allocates an ID. Stores, regions and peers share one sequence, as in PD. */
  allocateId(): bigint {
    this.#lastId += 1n;
    return this.#lastId;
  }

  /** The data mode; "txn" until it is known. */
  get mode(): ClusterMode {
    return this.knownMode ?? "txn";
  }

  /** The configured mode, or else the mode of the first command. */
  get knownMode(): ClusterMode | undefined {
    return this.#mode ?? this.rules.firstMode;
  }

  /** The raw and transactional keys in a range, encoded like region boundaries. */
  keysIn(range: KeyRange): Uint8Array[] {
    return [...this.raw.keysIn(range), ...this.mvcc.cfs.versionedKeys(range)].sort(compareBytes);
  }

  /** The approximate size of a region. The values of transactional keys are not counted. */
  sizeOf(region: Region): { keys: number; bytes: number } {
    const { pairs, bytes } = this.raw.checksum(region, (key) => key);
    let [keys, total] = [Number(pairs), Number(bytes)];
    for (const key of this.mvcc.cfs.versionedKeys(region)) {
      keys++;
      total += key.length;
    }
    return { keys, bytes: total };
  }

  /** The buckets of a region, clamped to its current bounds. */
  bucketsOf(region: Region): Buckets | undefined {
    const buckets = this.buckets.get(region.id);
    if (buckets === undefined) return undefined;
    const innerKeys = buckets.keys.filter((key) =>
      compareBytes(key, region.start) > 0 && contains(region, key)
    );
    return { version: buckets.version, keys: [region.start, ...innerKeys, region.end] };
  }

  /** Encodes a user key as a region boundary. */
  encodeBoundary(key: Uint8Array): Uint8Array {
    return this.mode === "txn" ? encodeBytes(key) : this.rules.encodeRawKey(key);
  }

  get leader(): MemberState | undefined {
    return this.leaderIndex === undefined ? undefined : this.members[this.leaderIndex];
  }

  /** PD's view of the regions, which is stale while heartbeats are frozen. */
  get pdRegions(): readonly Region[] {
    return this.#frozenRegions ?? this.regions.all();
  }

  /** The regions in PD's view that have a peer on the store. */
  pdRegionsOn(storeId: bigint): readonly Region[] {
    const frozenRegions = this.#frozenRegions;
    return frozenRegions === undefined
      ? this.regions.regionsOnStore(storeId)
      : groupByStore(frozenRegions).get(storeId) ?? [];
  }

  /** Pauses or resumes region heartbeats to PD. */
  freezeRegions(isFrozen: boolean): void {
    this.#frozenRegions = isFrozen ? this.regions.all() : undefined;
  }

  addStore(
    id: bigint,
    { address, statusAddress }: Pick<StoreState, "address" | "statusAddress">,
  ): void {
    this.stores.set(id, {
      id,
      address,
      statusAddress,
      isRunning: true,
      nodeState: "serving",
      isFull: false,
      isReportedDown: false,
      slowScore: 1,
      feedbackCount: 0n,
      estimatedWaitMs: 0,
      lag: undefined,
      labels: new Map([["host", `store-${id}`]]),
    });
  }

  /** Throws if the store does not exist or is a tombstone. */
  requireStore(id: bigint): StoreState {
    const store = this.stores.get(id);
    if (store === undefined || store.nodeState === "removed") throw new RangeError(`Cannot find store ${id}`);
    return store;
  }

  /** Splits at an encoded key, unless a region already starts there. */
  splitAt(boundary: Uint8Array): void {
    if (boundary.length === 0) return;
    const region = this.regions.byKey(boundary);
    if (compareBytes(region.start, boundary) === 0) return;
    this.#assertNoFlashback("split", region.id);
    this.regions.split(region.id, [boundary]);
  }

  /** Splits at the encoded keys, then distributes all regions across the stores round-robin. */
  splitAndScatter(boundaries: readonly Uint8Array[]): void {
    const sorted = [...boundaries].sort(compareBytes);
    for (let index = 0; index < sorted.length;) {
      const region = this.regions.byKey(sorted[index] ?? EMPTY);
      const splitKeys: Uint8Array[] = [];
      for (; index < sorted.length && contains(region, sorted[index] ?? EMPTY); index++) {
        const boundary = sorted[index] ?? EMPTY;
        if (compareBytes(boundary, region.start) !== 0) splitKeys.push(boundary);
      }
      this.regions.split(region.id, splitKeys);
    }
    this.regions.scatter([...this.stores.keys()]);
  }

  /** Merges the region that starts at this key into its left neighbor. */
  mergeAt(boundary: Uint8Array): void {
    const region = this.regions.byKey(boundary);
    const leftNeighbor = this.regions.all()[this.regions.all().indexOf(region) - 1];
    if (leftNeighbor === undefined || compareBytes(region.start, boundary) !== 0) {
      throw new RangeError("Cannot merge: no region begins at the key");
    }
    for (const { id } of [leftNeighbor, region]) this.#assertNoFlashback("merge", id);
    this.regions.merge(region.id, leftNeighbor.id);
  }

  /** TiKV rejects other proposals during a flashback (`check_flashback_state`). */
  #assertNoFlashback(action: "split" | "merge", id: bigint): void {
    if (this.mvcc.flashbacks.has(id)) {
      throw new RangeError(`Cannot ${action} region ${id}: a flashback is in progress`);
    }
  }

  /** The API V2 key prefix of a keyspace. */
  keyspacePrefix(id: number, mode: ClusterMode = this.mode): Uint8Array {
    return keyspacePrefix(mode, id);
  }

  /**
   * Creates a keyspace, on any API version. Regions are split at its boundaries only on API V2, where keys
   * have a keyspace prefix.
   */
  addKeyspace(name: string, options: Parameters<Keyspaces["create"]>[1]): Keyspace {
    const keyspace = this.keyspaces.create(name, options);
    this.pdLag.addKeyspace(keyspace.id);
    if (this.rules.version === "v2") this.splitKeyspace(keyspace.id);
    return keyspace;
  }

  /**
   * Splits at the bounds of a keyspace, as PD does on creation. PD 8.5 uses the raw and transactional bounds;
   * PD 9 only those of its `key-type` (`keyTypeToRegionBoundType` in `pkg/keyspace/util.go`).
   */
  splitKeyspace(id: number): void {
    const isRaw = this.scheduling.settings["pd-server"]?.["key-type"] === "raw";
    const modes: readonly ClusterMode[] = this.version === "8.5" ? ["raw", "txn"] : [isRaw ? "raw" : "txn"];
    for (const mode of modes) for (const bound of keyspaceBounds(mode, id)) this.splitAt(bound);
  }

  /**
   * Whether `LoadKeyspace` of PD 9 hides a keyspace, because PD knows no region that starts at one of its
   * bounds (`CheckKeyspaceRegionBound` in `pkg/keyspace/keyspace.go`).
   */
  hidesKeyspace(id: number): boolean {
    if (this.version === "8.5" || this.rules.version !== "v2") return false;
    const isKnown = (bound: Uint8Array): boolean => {
      const startsAtBound = ({ start }: Region): boolean => compareBytes(start, bound) === 0;
      const region = (this.#frozenRegions ?? [this.regions.byKey(bound)]).find(startsAtBound);
      return region !== undefined && this.pdLag.knowsRegion(region.id);
    };
    // The bounds are those of the `key-type` at the keyspace's creation.
    return !(["txn", "raw"] as const).some((mode) => keyspaceBounds(mode, id).every(isKnown));
  }

  /** Transfers a region's leader to the given store, or to the next running store that has a voter. */
  transferLeader(regionId: bigint, storeId?: bigint): void {
    const region = this.regions.byId(regionId);
    if (region === undefined) throw new RangeError(`Cannot find region ${regionId}`);
    const target = storeId ?? this.#nextVoter(region);
    if (target !== undefined) this.regions.setLeader(regionId, target);
  }

  removePeer(regionId: bigint, storeId: bigint): void {
    this.regions.removePeer(regionId, storeId);
    this.electMissingLeaders();
  }

  /** Evicts all leaders from a store. A region without another running voter is left leaderless. */
  evictLeaders(storeId: bigint): void {
    for (const region of this.regions.all()) {
      if (region.leader?.storeId === storeId) this.regions.setLeader(region.id, this.#nextVoter(region));
    }
  }

  removeAllPeers(storeId: bigint): void {
    for (const region of this.regions.all()) {
      if (region.peers.length === 1 && region.peers[0]?.storeId === storeId) {
        throw new RangeError(`Cannot remove store ${storeId}: it has the only peer of region ${region.id}`);
      }
    }
    for (const region of this.regions.all()) this.regions.removePeer(region.id, storeId);
    this.electMissingLeaders();
  }

  electMissingLeaders(): void {
    for (const region of this.regions.all()) {
      if (region.leader === undefined) this.regions.setLeader(region.id, this.#nextVoter(region));
    }
  }

  scatterLeaders(): void {
    this.regions.all().forEach((region, index) => {
      const peer = region.peers[index % region.peers.length];
      if (peer !== undefined) this.regions.setLeader(region.id, peer.storeId);
    });
  }

  /** The index of the next PD leader: the named member, or the next running one after the current leader. */
  nextPdLeader(name?: string): number | undefined {
    const current = this.leaderIndex ?? 0;
    const order = this.members.map((_, step) => (current + step + 1) % this.members.length);
    const next = order.find((index) => {
      const member = this.members[index];
      return member !== undefined && member.isRunning && (name === undefined || member.name === name);
    });
    if (name !== undefined && next === undefined) {
      throw new RangeError(`Cannot make "${name}" the PD leader: it is not running`);
    }
    return next;
  }

  stopMember(index: number): void {
    const member = this.members[index];
    if (member === undefined) return;
    member.isRunning = false;
    if (this.leaderIndex === index) this.leaderIndex = this.nextPdLeader();
  }

  startMember(index: number): void {
    const member = this.members[index];
    if (member === undefined) return;
    member.isRunning = true;
    this.leaderIndex ??= index;
  }

  /** Runs the callback later, unless the cluster is closed first. */
  schedule(ms: number, callback: () => void): void {
    const timer = this.environment.clock.timer(ms, () => {
      this.#timers.delete(timer);
      callback();
    });
    this.#timers.add(timer);
  }

  /** Cancels all timers and lock waits. */
  stopTimers(): void {
    this.capacities.clear();
    for (const timer of this.#timers) timer.cancel();
    this.#timers.clear();
    this.mvcc.lockManager.clear();
  }

  /** The leader of the first region is the deadlock detector. */
  #deadlockDetector(): string | undefined {
    const first = this.regions.all()[0];
    const storeId = first?.leader?.storeId;
    if (first === undefined || storeId === undefined) return undefined;
    return this.stores.get(storeId)?.isRunning === true ? `${storeId}/${first.term}` : undefined;
  }

  #nextVoter(region: Region): bigint | undefined {
    const voters = region.peers.filter(({ role }) => role === "voter");
    const current = voters.findIndex(({ storeId }) => storeId === region.leader?.storeId);
    for (let step = 1; step <= voters.length; step++) {
      const { storeId } = voters[(current + step) % voters.length] ?? { storeId: 0n };
      if (storeId !== region.leader?.storeId && this.stores.get(storeId)?.isRunning === true) return storeId;
    }
    return undefined;
  }
}

const MODE_BYTES: Readonly<Record<ClusterMode, number>> = { raw: 0x72, txn: 0x78 };

function keyspaceBounds(mode: ClusterMode, id: number): readonly Uint8Array[] {
  const prefix = keyspacePrefix(mode, id);
  return [encodeBytes(prefix), encodeBytes(prefixEnd(prefix))];
}

function keyspacePrefix(mode: ClusterMode, id: number): Uint8Array {
  return new Uint8Array([MODE_BYTES[mode], id >> 16, (id >> 8) & 0xff, id & 0xff]);
}
