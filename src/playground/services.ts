// SPDX-License-Identifier: Apache-2.0

import { checkNames, optionNames } from "../config/checks.ts";
import type { Nodes } from "./nodes.ts";
import type { Cluster } from "./state/cluster.ts";
import type { KeyspaceGroup, ServiceServer } from "./state/services.ts";

/** Election options. */
export interface ElectionOptions {
  /**
   * Duration of the election, during which there is no primary. The promise resolves when it completes.
   *
   * @default {0}
   */
  readonly electionMs?: number | undefined;
}

/**
 * Controls the PD microservices: TSO (`tso-1` …), resource manager (`resource-manager-1` …) and router
 * (`router-1` …).
 *
 * PD serves timestamps itself while no TSO server runs, so stopping and restarting the last one switches
 * modes.
 */
export class ServiceControl {
  readonly #cluster: Cluster;
  readonly #nodes: Nodes;

  /** @internal */
  constructor(cluster: Cluster, nodes: Nodes) {
    this.#cluster = cluster;
    this.#nodes = nodes;
  }

  /** Every server, including stopped ones. */
  servers(): readonly Readonly<ServiceServer>[] {
    return this.#cluster.services.servers;
  }

  /** The TSO keyspace groups. */
  groups(): readonly KeyspaceGroup[] {
    return this.#cluster.services.groups;
  }

  /** Stops a server. If it was a primary, another server takes over after `electionMs`. */
  async stop(name: string, options: ElectionOptions = {}): Promise<void> {
    const server = this.#find(name);
    const { electionMs = 0 } = checkElectionOptions(options);
    this.#cluster.services.deregister(server, electionMs > 0);
    await this.#nodes.service(name).stop();
    await this.#elect(electionMs, () => this.#cluster.services.electPrimaries());
  }

  /** Starts a stopped server at its old address. */
  async start(name: string): Promise<void> {
    const server = this.#find(name);
    await this.#nodes.service(name).restart();
    this.#cluster.services.register(server);
  }

  /** Drops every connection to a server, which keeps running. */
  disconnect(name: string): void {
    this.#nodes.service(name).disconnect();
  }

  /** @deprecated Use `disconnect()`. */
  cut(name: string): void {
    this.disconnect(name);
  }

  /** Transfers a group's TSO primary to the named member, or the next running one. */
  async transferPrimary(groupId: number = 0, to?: string, options: ElectionOptions = {}): Promise<void> {
    const { services } = this.#cluster;
    const { electionMs = 0 } = checkElectionOptions(options);
    if (electionMs === 0) return services.transferPrimary(groupId, to);
    const next = to ?? services.nextMember(groupId);
    services.dropPrimary(groupId);
    await this.#elect(electionMs, () => services.transferPrimary(groupId, next));
  }

  /** @deprecated Use `transferPrimary()`. */
  movePrimary(groupId?: number, to?: string, options?: ElectionOptions): Promise<void> {
    return this.transferPrimary(groupId, to, options);
  }

  /** Moves keyspaces to a new keyspace group and returns its ID. */
  splitGroup(keyspaces: readonly string[]): number {
    return this.#cluster.services.split(keyspaces.map((name) => {
      const keyspace = this.#cluster.keyspaces.byName(name);
      if (keyspace === undefined) throw new RangeError(`Cannot find keyspace "${name}"`);
      return keyspace.id;
    }));
  }

  /**
   * Merges a keyspace group into the default group. The default group serves no timestamps until the merge
   * completes.
   */
  async mergeGroup(groupId: number, options: { readonly mergeMs?: number } = {}): Promise<void> {
    checkNames("the options of the merge", options, MERGE_OPTION_NAMES);
    const { services } = this.#cluster;
    services.beginMerge(groupId);
    await this.#elect(options.mergeMs ?? 0, () => services.endMerge());
  }

  async #elect(electionMs: number, onElected: () => void): Promise<void> {
    if (electionMs > 0) await new Promise<void>((resolve) => this.#cluster.schedule(electionMs, resolve));
    onElected();
  }

  #find(name: string): ServiceServer {
    const server = this.#cluster.services.servers.find((candidate) => candidate.name === name);
    if (server === undefined) throw new RangeError(`Cannot find server "${name}"`);
    return server;
  }
}

function checkElectionOptions(options: ElectionOptions): ElectionOptions {
  checkNames("the options of the election", options, ELECTION_OPTION_NAMES);
  return options;
}

const ELECTION_OPTION_NAMES = optionNames<ElectionOptions>({ electionMs: true });
const MERGE_OPTION_NAMES = optionNames<NonNullable<Parameters<ServiceControl["mergeGroup"]>[1]>>({
  mergeMs: true,
});
