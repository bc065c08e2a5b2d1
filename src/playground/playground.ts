// SPDX-License-Identifier: Apache-2.0

import { loadModule } from "../async/time/clock.ts";
import { concatBytes } from "../bytes/concat.ts";
import { type KeyInput, toBytes } from "../bytes/utf8.ts";
import { checkNames, optionNames } from "../config/checks.ts";
import { MemoryNetwork } from "../rpc/memory/transport.ts";
import type { Service } from "../rpc/server.ts";
import type { Persistence } from "./disk/persistence.ts";
import type { StoredStore } from "./disk/rows.ts";
import type { StoreCrash } from "./errors.ts";
import type { Faults } from "./faults.ts";
import { checkFeedFaults, type FeedFaults } from "./feed/faults.ts";
import { Nodes } from "./nodes.ts";
import {
  KEY_OPTION_NAMES,
  type KeyOptions,
  type PlaygroundConfig,
  type PlaygroundConnectOptions,
  type PlaygroundOptions,
  resolveConfig,
} from "./options.ts";
import { ServiceControl } from "./services.ts";
import type { ApiVersionName } from "./state/api_version.ts";
import { type CallCounts, Cluster, type MemberState, type StoreState } from "./state/cluster.ts";
import { DEFAULT_KEYSPACE, type Keyspace } from "./state/keyspaces.ts";
import type { PeerRole, Region } from "./state/regions.ts";
import { advanceStoreSafeTs, setLag } from "./state/replicas.ts";
import { type Capacity, checkCapacity } from "./state/work_queue.ts";
import { isTiFlash } from "./store/tiflash.ts";

/**
 * An in-process emulator of PD and TiKV stores, reachable in memory and on TCP ports. Data is persisted
 * only with `dataDir`. Tests can control regions, leaders, stores and faults.
 */
export class Playground implements AsyncDisposable {
  readonly #config: PlaygroundConfig;
  readonly #cluster: Cluster;
  readonly #network: MemoryNetwork;
  readonly #nodes: Nodes;
  readonly #persistence: Persistence | undefined;
  /** The PD microservices enabled by the `services` option. */
  readonly services: ServiceControl;
  #closePromise: Promise<void> | undefined;

  private constructor(config: PlaygroundConfig, persistence: Persistence | undefined) {
    this.#persistence = persistence;
    this.#config = config;
    this.#cluster = new Cluster(config);
    this.#network = config.network ?? new MemoryNetwork(config.environment);
    const environment = {
      network: this.#network,
      clock: config.environment.clock,
      ports: config.ports,
      portReleases: [],
      guard: (service: Service) => persistence?.wrapService(service) ?? service,
    };
    this.#nodes = new Nodes(this.#cluster, environment);
    this.services = new ServiceControl(this.#cluster, this.#nodes);
  }

  /** Starts a cluster and resolves when it is serving. */
  static async start(options: PlaygroundOptions = {}): Promise<Playground> {
    // With a data directory, `keyspaces` and `replicas` are validated later, against the options stored
    // there.
    const config = resolveConfig(
      options?.dataDir === undefined ? options : { ...options, keyspaces: undefined, replicas: undefined },
    );
    const { dataDir, environment } = config;
    // Imported lazily, so that an in-memory playground needs no file system.
    const persistence = dataDir === undefined ? undefined : await loadModule(
      environment.clock,
      import("./disk/persistence.ts").then(({ Persistence }) => Persistence.open(dataDir, options)),
    );
    const playground = new Playground(persistence?.config ?? config, persistence);
    try {
      await playground.#bootstrap();
    } catch (error) {
      await playground.close();
      throw error;
    }
    return playground;
  }

  /** The in-memory network, on which link faults can be injected. */
  get network(): MemoryNetwork {
    return this.#network;
  }

  /** The `host:port` of each PD member. */
  get pdAddresses(): readonly string[] {
    return this.#cluster.members.map(({ address }) => address);
  }

  /** The cluster ID. */
  get clusterId(): bigint {
    return this.#cluster.clusterId;
  }

  /** The API version of the stores. */
  get apiVersion(): ApiVersionName {
    return this.#config.apiVersion;
  }

  /** The fault injection rules. */
  get faults(): Faults {
    return this.#cluster.faults;
  }

  /**
   * Store crashes, in order. Like TiKV, a store crashes on some requests, such as an `UnsafeDestroyRange`
   * without an end key or a timestamp ahead of PD.
   */
  get crashes(): readonly StoreCrash[] {
    return this.#cluster.crashes;
  }

  /** Call counts by RPC. */
  get calls(): CallCounts {
    return this.#cluster.counts;
  }

  /** Returns the options for an in-process client, which uses the in-memory network even with `ports`. */
  connectOptions(): PlaygroundConnectOptions {
    return {
      pd: this.pdAddresses,
      transport: this.#network.transport(),
      environment: this.#config.environment,
      apiVersion: this.#config.apiVersion,
      mode: this.#config.mode,
    };
  }

  /** All regions in key order. This is the stores' current state; PD's view may lag. */
  regions(): readonly Region[] {
    return this.#cluster.regions.all();
  }

  /** The region that contains the key. */
  regionOf(key: KeyInput, options: KeyOptions = {}): Region {
    return this.#cluster.regions.byKey(this.#encodeBoundary(key, options));
  }

  /** Every store, tombstones included. */
  stores(): readonly Readonly<StoreState>[] {
    return [...this.#cluster.stores.values()];
  }

  /** Every PD member. */
  members(): readonly Readonly<MemberState>[] {
    return this.#cluster.members;
  }

  /** The name of the PD leader. */
  get pdLeader(): string | undefined {
    return this.#cluster.leader?.name;
  }

  /** Encodes a user key as a region boundary. */
  encodeKey(key: KeyInput, options: KeyOptions = {}): Uint8Array {
    return this.#encodeBoundary(key, options);
  }

  /** Splits a region at the key. Does nothing if a region already starts there. */
  split(key: KeyInput, options: KeyOptions = {}): Promise<void> {
    return this.#runAction(() => this.#cluster.splitAt(this.#encodeBoundary(key, options)));
  }

  /** Merges the region that starts at the key into its left neighbor. */
  merge(key: KeyInput, options: KeyOptions = {}): Promise<void> {
    return this.#runAction(() => this.#cluster.mergeAt(this.#encodeBoundary(key, options)));
  }

  /** Transfers leadership of a region, given by key or ID, to the given store or the next running one. */
  transferLeader(region: KeyInput | bigint, storeId?: bigint, options: KeyOptions = {}): Promise<void> {
    return this.#runAction(() => this.#cluster.transferLeader(this.#regionId(region, options), storeId));
  }

  /** @deprecated Use `transferLeader()`. */
  moveLeader(region: KeyInput | bigint, storeId?: bigint, options?: KeyOptions): Promise<void> {
    return this.transferLeader(region, storeId, options);
  }

  /** Leaves a region without a leader until `transferLeader()`. */
  dropLeader(region: KeyInput | bigint, options: KeyOptions = {}): Promise<void> {
    return this.#runAction(() => {
      const id = this.#regionId(region, options);
      const leaderId = this.#cluster.regions.byId(id)?.leader?.storeId;
      if (leaderId !== undefined) advanceStoreSafeTs(this.#cluster, leaderId);
      this.#cluster.regions.setLeader(id, undefined);
    });
  }

  /** Adds a peer of the region on a store, or changes the role of the existing peer. */
  addPeer(region: KeyInput | bigint, storeId: bigint, role: PeerRole = "voter"): Promise<void> {
    return this.#runAction(() => this.#cluster.regions.addPeer(this.#regionId(region, {}), storeId, role));
  }

  /** Removes the region's peer from a store. */
  removePeer(region: KeyInput | bigint, storeId: bigint): Promise<void> {
    return this.#runAction(() => this.#cluster.removePeer(this.#regionId(region, {}), storeId));
  }

  /** Divides a region into buckets at the given keys; PD then reports them. */
  splitBuckets(
    region: KeyInput | bigint,
    keys: readonly KeyInput[],
    options: KeyOptions = {},
  ): Promise<void> {
    return this.#runAction(() => {
      const id = this.#regionId(region, options);
      const version = (this.#cluster.buckets.get(id)?.version ?? 0n) + 1n;
      this.#cluster.buckets.set(id, { version, keys: keys.map((key) => this.#encodeBoundary(key, options)) });
    });
  }

  /** @deprecated Use `splitBuckets()`. */
  cutBuckets(region: KeyInput | bigint, keys: readonly KeyInput[], options?: KeyOptions): Promise<void> {
    return this.splitBuckets(region, keys, options);
  }

  /** Freezes or unfreezes PD's view of the regions, emulating delayed region heartbeats. */
  freezePdRegions(isFrozen: boolean): void {
    this.#cluster.freezeRegions(isFrozen);
  }

  /**
   * Stops a store: its connections drop and new ones are refused. Its regions elect a leader on another
   * running store, unless `electsLeaders` is false.
   */
  async stopStore(
    id: bigint,
    options: { readonly electsLeaders?: boolean; readonly isReportedDown?: boolean } = {},
  ): Promise<void> {
    checkNames("the options of the stop", options, STOP_OPTION_NAMES);
    await this.#nodes.stopStore(id, options);
  }

  /** Restarts a stopped store at its previous address. Leaderless regions then elect a leader. */
  async startStore(id: bigint): Promise<void> {
    const store = this.#cluster.requireStore(id);
    const node = this.#nodes.store(id);
    await node.restart();
    store.statusAddress = node.statusAddress;
    store.isRunning = true;
    store.isReportedDown = false;
    this.#cluster.electMissingLeaders();
  }

  /** Moves a running store to another address; nothing listens on the old one. */
  async readdressStore(id: bigint): Promise<void> {
    const store = this.#cluster.requireStore(id);
    store.address = await this.#nodes.moveStore(id);
    store.statusAddress = this.#nodes.store(id).statusAddress;
    store.isRunning = true;
  }

  /**
   * Adds a store and, unless `isEmpty`, a voter on it for every region. With the label `engine: "tiflash"`,
   * the store emulates TiFlash: it hosts learners and rejects most requests.
   */
  async addStore(
    options: { readonly isEmpty?: boolean; readonly labels?: Readonly<Record<string, string>> } = {},
  ): Promise<bigint> {
    checkNames("the options of the store", options, STORE_OPTION_NAMES);
    const id = this.#cluster.allocateId();
    await this.#nodes.startStore(id);
    if (options.labels !== undefined) {
      this.#cluster.requireStore(id).labels = new Map(Object.entries(options.labels));
    }
    if (options.isEmpty !== true) {
      const role = isTiFlash(this.#cluster.requireStore(id).labels) ? "learner" : "voter";
      for (const region of this.#cluster.regions.all()) this.#cluster.regions.addPeer(region.id, id, role);
    }
    this.#save();
    return id;
  }

  /**
   * Starts decommissioning a store. It keeps its peers and leaders, and serves requests, until
   * `removeStore()`.
   */
  retireStore(id: bigint): void {
    this.#cluster.requireStore(id).nodeState = "removing";
    this.#save();
  }

  /** Removes a store permanently: its peers are removed, it stops, and PD shows it as a tombstone. */
  async removeStore(id: bigint): Promise<void> {
    const store = this.#cluster.requireStore(id);
    this.#cluster.removeAllPeers(id);
    store.nodeState = "removed";
    store.isRunning = false;
    this.#save();
    await this.#nodes.removeStore(id);
  }

  /** Drops every connection to a store, which keeps running. */
  disconnectStore(id: bigint): void {
    this.#nodes.store(id).disconnect();
  }

  /** @deprecated Use `disconnectStore()`. */
  cutStore(id: bigint): void {
    this.disconnectStore(id);
  }

  /** Marks a store's disk as full, so that it rejects writes, or clears the mark. */
  fillDisk(id: bigint, isFull: boolean = true): void {
    this.#cluster.requireStore(id).isFull = isFull;
  }

  /**
   * Drops the pessimistic locks of a region, as a leader crash does: TiKV keeps them only in memory. The
   * affected transactions detect the loss at prewrite.
   */
  losePessimisticLocks(region: KeyInput | bigint, options: KeyOptions = {}): void {
    const match = this.#cluster.regions.byId(this.#regionId(region, options));
    if (match === undefined) throw new RangeError(`Cannot find region ${region}`);
    this.#cluster.mvcc.losePessimisticLocks(match);
    this.#save();
  }

  /** Injects change feed faults; `{}` clears them. */
  setFeedFaults(faults: FeedFaults): void {
    this.#cluster.feedFaults = checkFeedFaults(faults);
  }

  /** @deprecated Use `setFeedFaults()`. */
  troubleFeeds(faults: FeedFaults): void {
    this.setFeedFaults(faults);
  }

  /** Sets the slow score that a store reports, from 1 (healthy) to 100. */
  setSlowScore(id: bigint, score: number): void {
    this.#cluster.requireStore(id).slowScore = score;
  }

  /** Sets a store's estimated read queue time. Reads with a lower busy threshold are rejected. */
  setBusy(id: bigint, estimatedWaitMs: number): void {
    this.#cluster.requireStore(id).estimatedWaitMs = estimatedWaitMs;
  }

  /** Changes a store's capacity for new requests; `undefined` removes the limit. */
  setStoreCapacity(id: bigint, capacity: Capacity | undefined): void {
    this.#cluster.requireStore(id);
    this.#cluster.capacities.store(id).queue.setCapacity(checkCapacity("capacity", capacity));
  }

  /** Changes PD's capacity for new requests; `undefined` removes the limit. */
  setPdCapacity(capacity: Capacity | undefined): void {
    this.#cluster.capacities.pd.setCapacity(checkCapacity("capacity", capacity));
  }

  /**
   * Sets a store's replication lag. `Infinity` pauses replication, and 0 removes the lag. The store's
   * followers reject stale reads above their safe timestamp, and delay follower reads until they catch up.
   */
  lagStore(id: bigint, ms: number): void {
    setLag(this.#cluster, id, ms);
  }

  /**
   * Sets a store's TiKV version, as a rolling upgrade does. Requests that this version does not support are
   * rejected or crash the store. The version is not persisted.
   */
  setStoreVersion(id: bigint, version: string): void {
    this.#cluster.requireStore(id).version = version;
  }

  /** Sets a store's labels, such as `{ zone: "a" }`. The `engine` label determines the store type. */
  labelStore(id: bigint, labels: Readonly<Record<string, string>>): void {
    this.#cluster.requireStore(id).labels = new Map(Object.entries(labels));
    this.#save();
  }

  /**
   * Transfers PD leadership to the named member, or to the next running one. PD has no leader for
   * `electionMs`, and the promise resolves when the election completes.
   */
  async transferPdLeader(name?: string, options: { readonly electionMs?: number } = {}): Promise<void> {
    checkNames("the options of the election", options, ELECTION_OPTION_NAMES);
    const next = this.#cluster.nextPdLeader(name);
    const { electionMs = 0 } = options;
    if (electionMs > 0) {
      this.#cluster.leaderIndex = undefined;
      await new Promise<void>((resolve) => this.#cluster.schedule(electionMs, resolve));
    }
    this.#cluster.leaderIndex = next;
  }

  /** @deprecated Use `transferPdLeader()`. */
  movePdLeader(name?: string, options?: { readonly electionMs?: number }): Promise<void> {
    return this.transferPdLeader(name, options);
  }

  /** Stops a PD member. If it was the leader, the next running member takes over, if there is one. */
  async stopPd(name: string): Promise<void> {
    const index = this.#memberIndex(name);
    this.#cluster.stopMember(index);
    await this.#nodes.member(index).stop();
  }

  /** Restarts a stopped PD member at its old address. */
  async startPd(name: string): Promise<void> {
    const index = this.#memberIndex(name);
    await this.#nodes.member(index).restart();
    this.#cluster.startMember(index);
  }

  /** Drops every connection to a PD member, which keeps running. */
  disconnectPd(name: string): void {
    this.#nodes.member(this.#memberIndex(name)).disconnect();
  }

  /** @deprecated Use `disconnectPd()`. */
  cutPd(name: string): void {
    this.disconnectPd(name);
  }

  /** Compacts old revisions of PD's storage, as PD does after an hour. */
  compactPdStorage(): void {
    this.#cluster.meta.compact();
    this.#save();
  }

  /** Stalls TSO responses for `ms` milliseconds. */
  stallTso(ms: number): void {
    this.#cluster.oracle.stall(ms);
  }

  /**
   * Shifts the TSO's physical time by `ms`. A negative value makes timestamps regress, which a real PD never
   * does.
   */
  jumpTso(ms: number): void {
    this.#cluster.oracle.jump(ms);
  }

  /** Creates a keyspace and splits regions at its boundaries, as PD does. API V2 only. */
  createKeyspace(
    name: string,
    options: { readonly id?: number; readonly config?: Readonly<Record<string, string>> } = {},
  ): Keyspace {
    checkNames("the options of the keyspace", options, KEYSPACE_OPTION_NAMES);
    if (this.apiVersion !== "v2") {
      throw new RangeError(`Cannot create keyspace "${name}": it needs API version "v2"`);
    }
    const keyspace = this.#cluster.addKeyspace(name, options);
    this.#save();
    return keyspace;
  }

  /** Stops all servers and releases `dataDir`. Idempotent. Rejects if `dataDir` could not be written. */
  close(): Promise<void> {
    this.#closePromise ??= this.#stopAll();
    return this.#closePromise;
  }

  /** Calls {@linkcode Playground.close}, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #bootstrap(): Promise<void> {
    const { pdMembers, services } = this.#config;
    const stored = this.#persistence?.load(this.#cluster);
    for (let i = 1; i <= pdMembers; i++) await this.#nodes.startMember(`pd-${i}`);
    for (const kind of ["tso", "resource_manager", "router"] as const) {
      for (let i = 0; i < services[kind]; i++) await this.#nodes.startService(kind);
    }
    if (stored === undefined) {
      for (let i = 1; i <= this.#config.stores; i++) await this.#nodes.startStore(BigInt(i));
      this.#createRegions();
    } else await this.#resume(stored);
    this.#persistence?.start();
  }

  /** Starts the stores of an existing data directory, and creates any missing keyspaces. */
  async #resume(stores: ReadonlyMap<bigint, StoredStore>): Promise<void> {
    for (const [id, stored] of stores) {
      const isRunning = stored.nodeState !== "removed";
      if (isRunning) await this.#nodes.startStore(id);
      else this.#cluster.addStore(id, { address: "", statusAddress: "" });
      Object.assign(this.#cluster.requireStore(id), stored, { isRunning });
    }
    this.#cluster.electMissingLeaders();
    for (const name of this.#config.keyspaces) {
      if (this.#cluster.keyspaces.byName(name) === undefined) this.createKeyspace(name);
    }
  }

  #createRegions(): void {
    const { apiVersion, keyspaces, splitKeys, scatterRegions } = this.#config;
    if (apiVersion === "v2") {
      this.#cluster.splitKeyspace(0);
      for (const name of keyspaces) this.createKeyspace(name);
    }
    const boundaries = splitKeys.map((key) => this.#encodeBoundary(key, {}));
    if (scatterRegions) this.#cluster.splitAndScatter(boundaries);
    else {
      for (const boundary of boundaries) this.#cluster.splitAt(boundary);
      this.#cluster.scatterLeaders();
    }
  }

  async #stopAll(): Promise<void> {
    this.#cluster.faults.clear();
    this.#cluster.stopTimers();
    await this.#nodes.stopAll();
    if (this.#persistence !== undefined) {
      const closed = this.#persistence.close();
      await (this.#config.environment.clock.pauseFor?.(closed) ?? closed);
    }
  }

  /** Runs and persists an action synchronously, and converts an exception to a rejected promise. */
  #runAction(action: () => unknown): Promise<void> {
    try {
      action();
      this.#save();
      return Promise.resolve();
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Persists a change that was made outside a request. */
  #save(): void {
    this.#persistence?.save();
  }

  #encodeBoundary(key: KeyInput, options: KeyOptions): Uint8Array {
    checkNames("the options of the key", options, KEY_OPTION_NAMES);
    const { isEncoded, keyspace } = options;
    const bytes = toBytes(key);
    if (isEncoded === true) return bytes;
    if (this.apiVersion !== "v2") return this.#cluster.encodeBoundary(bytes);
    const match = this.#cluster.keyspaces.byName(keyspace ?? DEFAULT_KEYSPACE);
    if (match === undefined) throw new RangeError(`Cannot find keyspace "${keyspace}"`);
    return this.#cluster.encodeBoundary(concatBytes(this.#cluster.keyspacePrefix(match.id), bytes));
  }

  #regionId(region: KeyInput | bigint, options: KeyOptions): bigint {
    if (typeof region !== "bigint") return this.regionOf(region, options).id;
    checkNames("the options of the key", options, KEY_OPTION_NAMES);
    return region;
  }

  #memberIndex(name: string): number {
    const index = this.#cluster.members.findIndex((member) => member.name === name);
    if (index < 0) throw new RangeError(`Cannot find member "${name}" of PD`);
    return index;
  }
}

const STOP_OPTION_NAMES = optionNames<NonNullable<Parameters<Playground["stopStore"]>[1]>>({
  electsLeaders: true,
  isReportedDown: true,
});
const STORE_OPTION_NAMES = optionNames<NonNullable<Parameters<Playground["addStore"]>[0]>>({
  isEmpty: true,
  labels: true,
});
const ELECTION_OPTION_NAMES = optionNames<NonNullable<Parameters<Playground["transferPdLeader"]>[1]>>({
  electionMs: true,
});
const KEYSPACE_OPTION_NAMES = optionNames<NonNullable<Parameters<Playground["createKeyspace"]>[1]>>({
  id: true,
  config: true,
});
