// SPDX-License-Identifier: Apache-2.0

import type { DialTarget } from "../mod.ts";
import { type Clock, systemClock } from "../src/async/time/clock.ts";
import type { Pd } from "../src/pd/mod.ts";
import { serverAddress } from "../src/pd/connection/address.ts";
import { RESOURCE_MANAGERS, ROUTERS } from "../src/pd/microservices/service_nodes.ts";
import { parseAddress } from "../src/rpc/http2/address.ts";

export interface RelayRoutesOptions {
  /** The `--pd` addresses. They are allowed even if PD does not list them, as with a load balancer. */
  readonly seeds: readonly string[];
  readonly isTls: boolean;
  readonly addressMap: ReadonlyMap<string, string>;
  readonly warn: (message: string) => void;
  readonly clock?: Clock | undefined;
}

/** The relay's allow-list: the seeds, PD's members and microservices, and the stores that were not removed. */
export class RelayRoutes {
  readonly #pd: Pd;
  readonly #options: RelayRoutesOptions;
  readonly #clock: Clock;
  #allowed: ReadonlySet<string> = new Set();
  #loadedAt = -Infinity;
  #loading: Promise<void> | undefined;

  constructor(pd: Pd, options: RelayRoutesOptions) {
    this.#pd = pd;
    this.#options = options;
    this.#clock = options.clock ?? systemClock;
  }

  /**
   * Returns the dial target, or undefined if the address is not allowed. Only an unknown address waits for
   * PD, so known ones work during a PD outage.
   */
  async route(address: string): Promise<DialTarget | undefined> {
    const { addressMap, warn } = this.#options;
    // A load that is already running may predate a new store.
    if (!this.#allowed.has(address)) await this.#loading;
    if (!this.#allowed.has(address)) await this.refresh();
    else if (this.#clock.now() - this.#loadedAt > MAX_AGE_MS && this.#loading === undefined) {
      this.refresh().catch((error) => warn(`cannot refresh the cluster's addresses: ${error.message}`));
    }
    return this.#allowed.has(address) ? parseAddress(addressMap.get(address) ?? address) : undefined;
  }

  /** Loads the list from PD. Concurrent calls share one load. */
  refresh(): Promise<void> {
    return this.#loading ??= this.#load().finally(() => this.#loading = undefined);
  }

  async #load(): Promise<void> {
    const { seeds, isTls } = this.#options;
    const addressesOf = (urls: readonly string[]): string[] =>
      urls.flatMap((url) => serverAddress(url, isTls) ?? []);
    const [members, stores, services] = await Promise.all([
      this.#pd.members(),
      this.#pd.stores(),
      this.#services(),
    ]);
    const listed = [
      ...addressesOf([...members.flatMap(({ clientUrls }) => clientUrls), ...services]),
      ...stores.filter(({ state, address }) => state !== "tombstone" && address !== "").map(({ address }) =>
        address
      ),
    ];
    this.#allowed = new Set([...seeds, ...listed]);
    this.#loadedAt = this.#clock.now();
  }

  /** The URLs of PD's microservices, if it has any. */
  async #services(): Promise<string[]> {
    const { serviceModes, tsoUrls } = await this.#pd.clusterInfo();
    const urls = [...tsoUrls];
    if (!serviceModes.includes("api")) return urls;
    for (const { path, urlOf } of [ROUTERS, RESOURCE_MANAGERS]) {
      const { entries } = await this.#pd.storage.list({ prefix: `/ms/${this.#pd.clusterId}/${path}` });
      for (const { value } of entries) {
        try {
          urls.push(urlOf(value) ?? "");
        } catch {
          // Other keys share the prefix, and clients skip an unreadable entry too.
        }
      }
    }
    return urls;
  }
}

const MAX_AGE_MS = 10_000;
