// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../async/time/clock.ts";
import type { MemoryNetwork } from "../rpc/memory/transport.ts";
import type { ListenOptions } from "../server/server.ts";
import type { Listener, Service } from "../rpc/server.ts";
import type { PlaygroundPorts } from "./options.ts";

/** Where the nodes of a playground listen. */
export interface Sites {
  readonly network: MemoryNetwork;
  readonly clock: Clock;
  readonly ports: PlaygroundPorts | undefined;
  /** Let others have the ports of nodes, also of those that left. */
  readonly givesBack: (() => void)[];
  /** Wraps the service of each node. */
  readonly guard: (service: Service) => Service;
}

/** What else than gRPC a node speaks on ports. */
export interface NodeOptions {
  /** What it tells over plain HTTP, on a port of its own. */
  readonly pages?: ((path: string) => unknown) | undefined;
  /** Its service answers plain HTTP requests too, on the same port. */
  readonly takesHttp1?: boolean | undefined;
}

/** One process of the cluster: a member of PD or a store. It listens in memory, and on a port if asked. */
export class Node {
  readonly #sites: Sites;
  readonly #service: Service;
  readonly #options: NodeOptions;
  #address = "";
  #statusAddress = "";
  #listeners: Listener[] = [];

  constructor(sites: Sites, service: Service, options: NodeOptions = {}) {
    this.#sites = sites;
    this.#service = sites.guard(service);
    this.#options = options;
  }

  /** `host:port` as advertised; empty before the first start. */
  get address(): string {
    return this.#address;
  }

  /** `host:port` of its pages as advertised; empty without ports, and with TLS, which they do not speak. */
  get statusAddress(): string {
    return this.#statusAddress;
  }

  get isRunning(): boolean {
    return this.#listeners.length > 0;
  }

  /**
   * Begins to serve.
   *
   * @param memoryName the address when there are no ports
   * @param port 0 takes a free one
   */
  async start(memoryName: string, port: number): Promise<void> {
    const { network, ports, clock } = this.#sites;
    if (ports === undefined) {
      this.#address = memoryName;
    } else {
      // Loaded only here, so that a playground in memory needs no sockets of the runtime.
      const { listenHttp2 } = await import("../server/server.ts");
      const options: ListenOptions = {
        host: ports.host ?? "127.0.0.1",
        clock,
        takesHttp1: this.#options.takesHttp1,
        ...(ports.tls === undefined ? {} : {
          tls: {
            cert: ports.tls.cert,
            key: ports.tls.key,
            ca: ports.tls.ca,
            requireClientCertificate: ports.tls.ca !== undefined,
          },
        }),
      };
      const listener = await this.#listen(port, (at) => listenHttp2(this.#service, { ...options, port: at }));
      this.#address = advertised(listener.address, ports.advertiseHost);
      await this.#startStatus(ports);
    }
    this.#listeners.push(network.listen(this.#address, this.#service));
  }

  async #startStatus(ports: PlaygroundPorts): Promise<void> {
    const { pages } = this.#options;
    if (pages === undefined || ports.tls !== undefined) return;
    const { listenStatus } = await import("../server/status_server.ts");
    const host = ports.host ?? "127.0.0.1";
    const listen = (port: number): Promise<Listener> => listenStatus(pages, { host, port });
    // A restarted store prefers its old port, but the system may have given that to another process.
    const listener = this.#statusAddress === ""
      ? await listen(0)
      : await listen(portOf(this.#statusAddress)).catch(() => listen(0));
    this.#listeners.push(listener);
    this.#statusAddress = advertised(listener.address, ports.advertiseHost);
  }

  /** A port of the node's own choice is kept for it, so that it can come back there. */
  async #listen(port: number, listen: (port: number) => Promise<Listener>): Promise<Listener> {
    let listener: Listener;
    if (port === 0) {
      const { listenAndHold } = await import("../server/held_ports.ts");
      const held = await listenAndHold(listen);
      listener = held.listener;
      this.#sites.givesBack.push(held.giveBack);
    } else {
      listener = await listen(port);
    }
    this.#listeners.push(listener);
    return listener;
  }

  /** Serves again where it did before. */
  async restart(): Promise<void> {
    if (this.isRunning) return;
    await this.start(this.#address, portOf(this.#address));
  }

  /** Stops serving and loses every connection. */
  async stop(): Promise<void> {
    const listeners = this.#listeners;
    this.#listeners = [];
    await Promise.all(listeners.map((listener) => listener.close()));
  }

  /** Loses every connection and goes on serving. */
  cut(): void {
    for (const listener of this.#listeners) listener.disconnectAll();
  }
}

function advertised(bound: string, host: string | undefined): string {
  return host === undefined ? bound : `${host}:${portOf(bound)}`;
}

function portOf(address: string): number {
  return Number(address.slice(address.lastIndexOf(":") + 1));
}
