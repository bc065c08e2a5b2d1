// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../async/time/clock.ts";
import type { MemoryNetwork } from "../rpc/memory/transport.ts";
import type { ListenOptions } from "../server/server.ts";
import type { Listener, Service } from "../rpc/server.ts";
import type { PlaygroundPorts } from "./options.ts";

/** The network settings shared by all nodes. */
export interface NodeEnvironment {
  readonly network: MemoryNetwork;
  readonly clock: Clock;
  readonly ports: PlaygroundPorts | undefined;
  /** Callbacks that release the reserved ports, including those of removed nodes. */
  readonly givesBack: (() => void)[];
  /** Wraps the service of each node. */
  readonly guard: (service: Service) => Service;
}

/** The plain HTTP endpoints of a node. */
export interface NodeOptions {
  /** The handler of the status server, which has a separate port. */
  readonly statusHandler?: ((path: string) => unknown) | undefined;
  /** The service also accepts HTTP/1.1 on its gRPC port. */
  readonly takesHttp1?: boolean | undefined;
}

/**
 * One emulated process, such as a PD member or a store. It listens in memory, and optionally on a TCP port.
 */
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
   * The advertised `host:port` of the status server; empty without ports, or with TLS, which it does not
   * support.
   */
  get statusAddress(): string {
    return this.#statusAddress;
  }

  get isRunning(): boolean {
    return this.#listeners.length > 0;
  }

  /**
   * Starts serving. `memoryName` is the address if there are no TCP ports; port 0 picks a free one.
   *
   * @param memoryName the address when there are no ports
   * @param port 0 takes a free one
   */
  async start(memoryName: string, port: number): Promise<void> {
    const { network, ports, clock } = this.#environment;
    if (ports === undefined) {
      this.#address = memoryName;
    } else {
      // Imported lazily, so that an in-memory playground needs no socket API.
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
    const { statusHandler } = this.#options;
    if (statusHandler === undefined || ports.tls !== undefined) return;
    const { listenStatus } = await import("../server/status_server.ts");
    const host = ports.host ?? "127.0.0.1";
    const listen = (port: number): Promise<Listener> => listenStatus(statusHandler, { host, port });
    // A restarted store prefers its old port, but the system may have given that to another process.
    const listener = this.#statusAddress === ""
      ? await listen(0)
      : await listen(portOf(this.#statusAddress)).catch(() => listen(0));
    this.#listeners.push(listener);
    this.#statusAddress = advertised(listener.address, ports.advertiseHost);
  }

  /** A port that the system picked stays reserved, so that the node can restart on it. */
  async #listen(port: number, listen: (port: number) => Promise<Listener>): Promise<Listener> {
    let listener: Listener;
    if (port === 0) {
      const { listenAndHold } = await import("../server/held_ports.ts");
      const held = await listenAndHold(listen);
      listener = held.listener;
      this.#environment.givesBack.push(held.release);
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
