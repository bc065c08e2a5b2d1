// SPDX-License-Identifier: Apache-2.0

import type { Cluster, MemberState } from "./state/cluster.ts";
import type { NodeEnvironment } from "./node.ts";
import { Node } from "./node.ts";
import { microservice, pdService } from "./pd/handlers.ts";
import { advanceStoreSafeTs } from "./state/replicas.ts";
import type { ServiceKind, ServiceServer } from "./state/services.ts";
import { storeService } from "./store/handlers.ts";

/** The processes of a cluster: PD members by index, stores by ID, and microservices by name. */
export class Nodes {
  readonly #cluster: Cluster;
  readonly #environment: NodeEnvironment;
  readonly #members: Node[] = [];
  readonly #stores = new Map<bigint, Node>();
  readonly #services = new Map<string, Node>();
  #moves = 0;

  constructor(cluster: Cluster, environment: NodeEnvironment) {
    this.#cluster = cluster;
    this.#environment = environment;
  }

  async startMember(name: string): Promise<void> {
    const { members } = this.#cluster;
    const member: MemberState = {
      id: this.#cluster.allocateId(),
      name,
      url: "",
      address: "",
      isRunning: true,
    };
    const node: Node = new Node(
      this.#environment,
      pdService({ cluster: this.#cluster, member, cut: () => node.cut() }),
      { takesHttp1: true },
    );
    this.#members.push(node);
    await node.start(`${name}.playground:2379`, nthPort(this.#environment.ports?.pdPort, members.length));
    member.address = node.address;
    member.url = this.#urlOf(node);
    members.push(member);
  }

  /** Starts a PD microservice server. */
  async startService(kind: ServiceKind): Promise<void> {
    const { services } = this.#cluster;
    const count = services.servers.filter((server) => server.kind === kind).length;
    const name = `${kind.replace("_", "-")}-${count + 1}`;
    const server: ServiceServer = {
      kind,
      id: this.#cluster.allocateId(),
      name,
      url: "",
      address: "",
      isRunning: true,
    };
    const scope = { cluster: this.#cluster, member: server, cut: () => node.cut() };
    const node: Node = new Node(this.#environment, microservice(kind, scope));
    this.#services.set(name, node);
    await node.start(`${name}.playground:3379`, 0);
    server.address = node.address;
    server.url = this.#urlOf(node);
    services.join(server);
  }

  async startStore(id: bigint): Promise<void> {
    const service = storeService(this.#cluster, id, {
      cut: (storeId) => this.store(storeId).cut(),
      stop: (storeId) => void this.stopStore(storeId),
    });
    const node: Node = new Node(this.#environment, service, {
      statusHandler: (path) => storeStatus(this.#cluster, path),
    });
    const port = nthPort(this.#environment.ports?.storePort, this.#stores.size);
    this.#stores.set(id, node);
    await node.start(`store-${id}.playground:20160`, port);
    this.#cluster.addStore(id, node);
  }

  /** Restarts a store at a new address, and returns the address. */
  async moveStore(id: bigint): Promise<string> {
    const node = this.store(id);
    await node.stop();
    this.#moves++;
    await node.start(`store-${id}-${this.#moves}.playground:20160`, 0);
    return node.address;
  }

  /** See {@linkcode Playground.stopStore}. */
  async stopStore(
    id: bigint,
    options: { readonly electsLeaders?: boolean; readonly isReportedDown?: boolean } = {},
  ): Promise<void> {
    const store = this.#cluster.storeOf(id);
    advanceStoreSafeTs(this.#cluster, id);
    store.isRunning = false;
    store.isReportedDown = options.isReportedDown ?? false;
    if (options.electsLeaders !== false) this.#cluster.evictLeaders(id);
    await this.store(id).stop();
  }

  /** Stops a store permanently. */
  async dropStore(id: bigint): Promise<void> {
    const node = this.store(id);
    this.#stores.delete(id);
    await node.stop();
  }

  store(id: bigint): Node {
    const node = this.#stores.get(id);
    if (node === undefined) throw new RangeError(`Cannot find store ${id}`);
    return node;
  }

  member(index: number): Node {
    const node = this.#members[index];
    if (node === undefined) throw new RangeError(`Cannot find member ${index} of PD`);
    return node;
  }

  service(name: string): Node {
    const node = this.#services.get(name);
    if (node === undefined) throw new RangeError(`Cannot find server "${name}"`);
    return node;
  }

  async stopAll(): Promise<void> {
    const all = [...this.#services.values(), ...this.#members, ...this.#stores.values()];
    await Promise.all(all.map((node) => node.stop()));
    for (const release of this.#environment.givesBack.splice(0)) release();
  }

  #urlOf({ address }: Node): string {
    return `${this.#environment.ports?.tls === undefined ? "http" : "https"}://${address}`;
  }
}

/** The status server of a store. `/config` has only the settings that affect clients. */
function storeStatus({ rules, limits }: Cluster, path: string): unknown {
  if (path === "/status") return {};
  if (path !== "/config") return undefined;
  return {
    storage: {
      "api-version": rules.version === "v2" ? 2 : 1,
      "enable-ttl": rules.version !== "v1",
      "max-key-size": limits.maxKeyBytes,
    },
    raftstore: { "raft-entry-max-size": `${limits.maxEntryBytes}B` },
  };
}

/** The port of the n-th node: consecutive if the first is fixed, otherwise 0. */
function nthPort(first: number | undefined, index: number): number {
  return first === undefined || first === 0 ? 0 : first + index;
}
