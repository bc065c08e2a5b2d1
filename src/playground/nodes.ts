// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../async/time/clock.ts";
import type { MemoryNetwork } from "../rpc/memory/transport.ts";
import type { Listener, Service } from "../rpc/server.ts";
import type { ListenOptions } from "../server/server.ts";
import type { PlaygroundPorts } from "./options.ts";
import { createMicroservice, createPdService } from "./pd/handlers.ts";
import type { Cluster, MemberState } from "./state/cluster.ts";
import { advanceStoreSafeTs } from "./state/replicas.ts";
import type { ServiceKind, ServiceServer } from "./state/services.ts";
import { createStoreService } from "./store/handlers.ts";

/** The processes of a cluster: PD members by index, stores by ID, and microservices by name. */
export class Nodes {
  readonly #cluster: Cluster;
  readonly #environment: NodeEnvironment;
  readonly #members: Node[] = [];
  readonly #stores = new Map<bigint, Node>();
  readonly #services = new Map<string, Node>();
  #addressChanges = 0;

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
      createPdService({ cluster: this.#cluster, member, disconnect: () => node.disconnect() }),
      { allowHttp1: true, rejectsInvalidTimeout: true },
    );
    this.#members.push(node);
    await node.start(`${name}.playground:2379`, nthPort(this.#environment.ports?.pdPort, members.length));
    member.address = node.address;
    member.url = this.#urlOf(node);
    members.push(member);
  }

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
    const scope = { cluster: this.#cluster, member: server, disconnect: () => node.disconnect() };
    const node: Node = new Node(this.#environment, createMicroservice(kind, scope), {
      rejectsInvalidTimeout: true,
    });
    this.#services.set(name, node);
    await node.start(`${name}.playground:3379`, 0);
    server.address = node.address;
    server.url = this.#urlOf(node);
    services.register(server);
  }

  async startStore(id: bigint): Promise<void> {
    const service = createStoreService(this.#cluster, id, {
      disconnect: (storeId) => this.store(storeId).disconnect(),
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
    this.#addressChanges++;
    await node.start(`store-${id}-${this.#addressChanges}.playground:20160`, 0);
    return node.address;
  }

  /** See {@linkcode Playground.stopStore}. */
  async stopStore(
    id: bigint,
    options: { readonly electsLeaders?: boolean; readonly isReportedDown?: boolean } = {},
  ): Promise<void> {
    const store = this.#cluster.requireStore(id);
    advanceStoreSafeTs(this.#cluster, id);
    store.isRunning = false;
    this.#cluster.capacities.clearStore(id);
    store.isReportedDown = options.isReportedDown ?? false;
    if (options.electsLeaders !== false) this.#cluster.evictLeaders(id);
    await this.store(id).stop();
  }

  /** Stops a store permanently. */
  async removeStore(id: bigint): Promise<void> {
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
    const nodes = [...this.#services.values(), ...this.#members, ...this.#stores.values()];
    await Promise.all(nodes.map((node) => node.stop()));
    for (const release of this.#environment.portReleases.splice(0)) release();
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

/** The port of the n-th node: `first + index`, or 0 (any free port) if `first` is not set. */
function nthPort(first: number | undefined, index: number): number {
  return first === undefined || first === 0 ? 0 : first + index;
}

export interface NodeEnvironment {
  readonly network: MemoryNetwork;
  readonly clock: Clock;
  readonly ports: PlaygroundPorts | undefined;
  /** Callbacks that release the reserved ports, including those of removed nodes. */
  readonly portReleases: (() => void)[];
  readonly guard: (service: Service) => Service;
}

/** How a node serves HTTP. */
export interface NodeOptions extends Pick<ListenOptions, "allowHttp1" | "rejectsInvalidTimeout"> {
  /** The handler of the status server, which has a separate port. */
  readonly statusHandler?: ((path: string) => unknown) | undefined;
}

/** An emulated PD or store process. It listens in memory, and optionally on a TCP port. */
export class Node {
  readonly #environment: NodeEnvironment;
  readonly #service: Service;
  readonly #options: NodeOptions;
  #address = "";
  #statusAddress = "";
  #listeners: Listener[] = [];

  constructor(environment: NodeEnvironment, service: Service, options: NodeOptions = {}) {
    this.#environment = environment;
    this.#service = environment.guard(service);
    this.#options = options;
  }

  /** `host:port` as advertised; empty before the first start. */
  get address(): string {
    return this.#address;
  }

  /**
   * The status server's advertised `host:port`. Empty without TCP ports, and with TLS, which the status
   * server does not support.
   */
  get statusAddress(): string {
    return this.#statusAddress;
  }

  get isRunning(): boolean {
    return this.#listeners.length > 0;
  }

  /** Starts serving. Without TCP ports, the address is `inMemoryAddress`. Port 0 selects a free port. */
  async start(inMemoryAddress: string, port: number): Promise<void> {
    const { network, ports, clock } = this.#environment;
    if (ports === undefined) {
      this.#address = inMemoryAddress;
    } else {
      // Imported lazily, so that an in-memory playground needs no socket API.
      const { listenHttp2 } = await import("../server/server.ts");
      const options: ListenOptions = {
        host: ports.host ?? "127.0.0.1",
        clock,
        allowHttp1: this.#options.allowHttp1,
        rejectsInvalidTimeout: this.#options.rejectsInvalidTimeout,
        ...(ports.tls === undefined ? {} : {
          tls: {
            cert: ports.tls.cert,
            key: ports.tls.key,
            ca: ports.tls.ca,
            requireClientCertificate: ports.tls.ca !== undefined,
          },
        }),
      };
      const listener = await this.#listen(
        port,
        (listenPort) => listenHttp2(this.#service, { ...options, port: listenPort }),
      );
      this.#address = advertisedAddress(listener.address, ports.advertiseHost);
      await this.#startStatus(ports);
    }
    this.#listeners.push(network.listen(this.#address, this.#service));
  }

  async #startStatus(ports: PlaygroundPorts): Promise<void> {
    const { statusHandler } = this.#options;
    if (statusHandler === undefined || ports.tls !== undefined) return;
    const { listenStatus } = await import("../server/status_server.ts");
    const host = ports.host ?? "127.0.0.1";
    const listen = (port: number): Promise<Listener> => listenStatus(statusHandler, { host, port });
    // A restarted store tries its previous status port first, but another process may have bound it.
    const listener = this.#statusAddress === ""
      ? await listen(0)
      : await listen(portOf(this.#statusAddress)).catch(() => listen(0));
    this.#listeners.push(listener);
    this.#statusAddress = advertisedAddress(listener.address, ports.advertiseHost);
  }

  /** Starts a listener. An automatically chosen port stays reserved, so that the node can restart on it. */
  async #listen(port: number, listen: (port: number) => Promise<Listener>): Promise<Listener> {
    let listener: Listener;
    if (port === 0) {
      const { listenAndReserve } = await import("../server/held_ports.ts");
      const reservation = await listenAndReserve(listen);
      listener = reservation.listener;
      this.#environment.portReleases.push(reservation.release);
    } else {
      listener = await listen(port);
    }
    this.#listeners.push(listener);
    return listener;
  }

  /** Restarts at the previous address. */
  async restart(): Promise<void> {
    if (this.isRunning) return;
    await this.start(this.#address, portOf(this.#address));
  }

  /** Stops serving and drops every connection. */
  async stop(): Promise<void> {
    const listeners = this.#listeners;
    this.#listeners = [];
    await Promise.all(listeners.map((listener) => listener.close()));
  }

  /** Drops every connection but keeps serving. */
  disconnect(): void {
    for (const listener of this.#listeners) listener.disconnectAll();
  }
}

function advertisedAddress(boundAddress: string, host: string | undefined): string {
  return host === undefined ? boundAddress : `${host}:${portOf(boundAddress)}`;
}

function portOf(address: string): number {
  return Number(address.slice(address.lastIndexOf(":") + 1));
}
