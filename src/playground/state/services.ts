// SPDX-License-Identifier: Apache-2.0
// The state of PD's microservices (`pkg/tso/keyspace_group_manager.go` and `pkg/mcs` of PD at a186e0cc).

import type { Clock } from "../../async/time/clock.ts";
import { utf8Encode } from "../../bytes/utf8.ts";
import { ProtoWriter } from "../../bytes/writer.ts";
import type { MetaStorage } from "./meta_storage.ts";
import { TsoAllocator } from "./oracle.ts";

/** A PD microservice: TSO, resource manager or router. */
export type ServiceKind = "tso" | "resource_manager" | "router";

/** A PD microservice server. */
export interface ServiceServer {
  /** The service that the server provides. */
  readonly kind: ServiceKind;
  /** The server ID, unique in the cluster. */
  readonly id: bigint;
  /** The server name, such as `tso-1`. */
  readonly name: string;
  /** The advertised URL. */
  url: string;
  /** The `host:port` of `url`. */
  address: string;
  /** Whether the server accepts connections. */
  isRunning: boolean;
}

/** Keyspaces that share a TSO. */
export interface KeyspaceGroup {
  /** The group ID. Unassigned keyspaces belong to group 0. */
  readonly id: number;
  /** The IDs of the keyspaces assigned to the group. */
  readonly keyspaces: ReadonlySet<number>;
  /** Names of the group's TSO servers. */
  readonly members: readonly string[];
  /** The TSO primary; undefined during an election. */
  readonly primary: string | undefined;
  /** Whether a merge is in progress, during which no timestamps are served. */
  readonly isMerging: boolean;
}

interface TsoGroupRecord extends KeyspaceGroup {
  keyspaces: Set<number>;
  members: string[];
  primary: string | undefined;
  isMerging: boolean;
  readonly oracle: TsoAllocator;
}

export interface ServicesOptions {
  readonly clock: Clock;
  readonly clusterId: bigint;
  readonly meta: MetaStorage;
  /** The version that the servers register. */
  readonly version: string;
  /** PD's TSO allocator, which the default keyspace group shares. */
  readonly oracle: TsoAllocator;
  readonly tsoStepMs: number;
}

/** The microservice servers, their primaries, and the TSO keyspace groups. */
export class Services {
  readonly servers: ServiceServer[] = [];
  readonly #options: ServicesOptions;
  readonly #groups = new Map<number, TsoGroupRecord>();
  #resourceManager: string | undefined;
  #nextGroupId = 1;
  /** Incremented by each change to the keyspace groups. */
  revision = 1n;

  constructor(options: ServicesOptions) {
    this.#options = options;
    this.#groups.set(0, {
      id: 0,
      keyspaces: new Set([0]),
      members: [],
      primary: undefined,
      isMerging: false,
      oracle: options.oracle,
    });
  }

  /** Whether the TSO microservice allocates timestamps. PD takes over when no TSO server is running. */
  get hasTsoService(): boolean {
    return this.runningServers("tso").length > 0;
  }

  runningServers(kind: ServiceKind): ServiceServer[] {
    return this.servers.filter((server) => server.kind === kind && server.isRunning);
  }

  get groups(): readonly KeyspaceGroup[] {
    return [...this.#groups.values()];
  }

  groupOf(keyspaceId: number): KeyspaceGroup & { readonly oracle: TsoAllocator } {
    for (const group of this.#groups.values()) if (group.keyspaces.has(keyspaceId)) return group;
    return this.#requireGroup(0);
  }

  group(id: number): (KeyspaceGroup & { readonly oracle: TsoAllocator }) | undefined {
    return this.#groups.get(id);
  }

  /** The primary resource manager; undefined during an election. */
  get resourceManager(): ServiceServer | undefined {
    return this.#server(this.#resourceManager);
  }

  /** The TSO primary of a group; undefined while it has none. */
  primaryOf({ primary }: KeyspaceGroup): ServiceServer | undefined {
    return this.#server(primary);
  }

  /** Registers a started server, then assigns missing group members and elects missing primaries. */
  register(server: ServiceServer): void {
    if (!this.servers.includes(server)) this.servers.push(server);
    server.isRunning = true;
    const { kind: service, url } = server;
    this.#write(
      `${service}/registry/${url}`,
      utf8Encode(JSON.stringify({
        "name": server.name,
        "service-addr": url,
        "version": `v${this.#options.version}`,
        "git-hash": "None",
        "deploy-path": "/",
        "start-timestamp": Math.floor(this.#options.clock.wallNow() / 1_000),
      })),
    );
    this.electPrimaries();
  }

  /** Deregisters a stopped server. Unless `isElecting`, another server takes over immediately. */
  deregister(server: ServiceServer, isElecting: boolean): void {
    server.isRunning = false;
    this.#write(`${server.kind}/registry/${server.url}`);
    for (const group of this.#groups.values()) {
      if (group.primary === server.name) this.#elect(group, undefined);
    }
    if (this.#resourceManager === server.name) this.#electManager(undefined);
    if (!isElecting) this.electPrimaries();
  }

  /** Transfers a group's TSO primary to the named member, or the next one. */
  transferPrimary(groupId: number, to: string | undefined): void {
    const group = this.#requireGroup(groupId);
    const next = to ?? this.nextMember(groupId);
    if (next === undefined || !this.#runningMembers(group).includes(next)) {
      throw new RangeError(
        `Cannot move group ${groupId} to ${next ?? "another server"}: it is not a running member`,
      );
    }
    this.#elect(group, next);
  }

  /** The next running member after the group's primary. */
  nextMember(groupId: number): string | undefined {
    const group = this.#requireGroup(groupId);
    const running = this.#runningMembers(group);
    return running[(running.indexOf(group.primary ?? "") + 1) % running.length];
  }

  dropPrimary(groupId: number): void {
    this.#elect(this.#requireGroup(groupId), undefined);
  }

  /**
   * Moves keyspaces to a new group and returns its ID. The new group's TSO starts above every timestamp that
   * the source groups have allocated.
   */
  split(keyspaces: readonly number[]): number {
    const id = this.#nextGroupId++;
    const oracle = new TsoAllocator(this.#options.clock, this.#options.tsoStepMs);
    const tsoServers = this.servers.filter(({ kind }) => kind === "tso").map(({ name }) => name);
    for (const keyspace of keyspaces) {
      const source = this.#groups.get(this.groupOf(keyspace).id);
      source?.keyspaces.delete(keyspace);
      if (source !== undefined) oracle.advancePast(source.oracle.maxAllocatedTs);
    }
    const members = Array.from(
      { length: Math.min(REPLICAS, tsoServers.length) },
      (_, index) => tsoServers[(id + index) % tsoServers.length] ?? "",
    );
    const group = {
      id,
      keyspaces: new Set(keyspaces),
      members,
      primary: undefined,
      isMerging: false,
      oracle,
    };
    this.#groups.set(id, group);
    this.revision++;
    this.electPrimaries();
    return id;
  }

  /** Starts merging a group into the default group. */
  beginMerge(id: number): void {
    const target = this.#requireGroup(0);
    const source = this.#requireGroup(id);
    if (id === 0) throw new RangeError("Cannot merge group 0: it is the one that others are merged into");
    for (const keyspace of source.keyspaces) target.keyspaces.add(keyspace);
    target.oracle.advancePast(source.oracle.maxAllocatedTs);
    target.isMerging = true;
    this.#elect(source, undefined);
    this.#groups.delete(id);
    this.revision++;
  }

  endMerge(): void {
    this.#requireGroup(0).isMerging = false;
  }

  #runningMembers({ members }: KeyspaceGroup): readonly string[] {
    return members.filter((name) => this.#server(name)?.isRunning === true);
  }

  /** Elects a running server for each TSO group, and for the resource manager, that has no primary. */
  electPrimaries(): void {
    const running = this.runningServers("tso").map(({ name }) => name);
    for (const group of this.#groups.values()) {
      // PD replaces group members that are down (`allocNodesToAllKeyspaceGroups`).
      const runningMembers = this.#runningMembers(group);
      if (runningMembers.length < REPLICAS && running.length > runningMembers.length) {
        group.members = [...new Set([...runningMembers, ...running])].slice(0, REPLICAS);
        this.revision++;
      }
      if (group.primary === undefined) {
        this.#elect(
          group,
          group.members.find((name) => running.includes(name)),
        );
      }
    }
    if (this.#resourceManager === undefined) {
      this.#electManager(this.runningServers("resource_manager")[0]?.name);
    }
  }

  #elect(group: TsoGroupRecord, name: string | undefined): void {
    group.primary = name;
    const id = String(group.id).padStart(5, "0");
    this.#writePrimary(group.id === 0 ? `tso/${id}` : `tso/keyspace_groups/election/${id}`, name);
  }

  #electManager(name: string | undefined): void {
    this.#resourceManager = name;
    this.#writePrimary("resource_manager", name);
  }

  #writePrimary(prefix: string, name: string | undefined): void {
    const server = this.#server(name);
    if (server === undefined) return this.#write(`${prefix}/primary`);
    const participant = new ProtoWriter(64);
    participant.tag(1, LENGTH_DELIMITED).string(server.name);
    participant.tag(2, VARINT).varint64(server.id);
    participant.tag(3, LENGTH_DELIMITED).string(server.url);
    this.#write(`${prefix}/primary`, participant.finish());
  }

  #write(path: string, value?: Uint8Array): void {
    const { meta, clusterId } = this.#options;
    meta.write([{ key: utf8Encode(`/ms/${clusterId}/${path}`), value }]);
  }

  #server(name: string | undefined): ServiceServer | undefined {
    return this.servers.find((server) => server.name === name);
  }

  #requireGroup(id: number): TsoGroupRecord {
    const group = this.#groups.get(id);
    if (group === undefined) throw new RangeError(`Cannot find keyspace group ${id}`);
    return group;
  }
}

/** `DefaultKeyspaceGroupReplicaCount`. */
const REPLICAS = 2;
const VARINT = 0;
const LENGTH_DELIMITED = 2;
