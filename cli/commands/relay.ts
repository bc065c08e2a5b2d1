// SPDX-License-Identifier: Apache-2.0
// `tikv relay`: lets clients of `@tikv/client/edge` reach the cluster over WebSocket.

import process from "node:process";
import type { DialTarget } from "../../mod.ts";
import { type Clock, systemClock } from "../../src/async/time/clock.ts";
import { parsePdAddresses, serverAddress } from "../../src/pd/connection/address.ts";
import { RESOURCE_MANAGERS, ROUTERS } from "../../src/pd/microservices/microservice_client.ts";
import { Pd } from "../../src/pd/mod.ts";
import { isRelayToken, RELAY_TOKEN_FORMAT } from "../../src/rpc/edge/relay_protocol.ts";
import { parseAddress } from "../../src/rpc/http2/address.ts";
import { createTlsSource } from "../../src/rpc/http2/tls.ts";
import { listenRelay } from "../../src/server/relay.ts";
import { UsageError } from "../args/arguments.ts";
import {
  type CommandLine,
  getNumberOption,
  getPdAddresses,
  getStringOption,
  loadConnectOptions,
} from "../args/options.ts";
import type { OptionName } from "../commands.ts";
import { waitForStopSignal } from "../terminal/interrupt.ts";
import { createWarningLog } from "../terminal/log.ts";
import { plural, type Print } from "../terminal/output.ts";

/** Relays until SIGINT or SIGTERM. */
export async function relay(args: CommandLine, print: Print): Promise<number> {
  // Read from the environment, because a command-line option would be visible in the process list.
  const token = process.env["TIKV_RELAY_TOKEN"];
  if (!isRelayToken(token)) {
    throw new UsageError(
      `relay needs TIKV_RELAY_TOKEN in its environment: ${RELAY_TOKEN_FORMAT}, such as from "openssl rand -hex 32"`,
    );
  }
  const host = getStringOption(args, "host");
  // An empty host would bind every interface.
  if (host?.trim() === "") throw new UsageError("--host is empty, expected an address to bind");
  const limits = {
    port: getIntegerOption(args, "port", { min: 0, max: 65_535 }) ?? 4513,
    maxConnections: getIntegerOption(args, "max-connections", { min: 1 }),
    idleMs: getIntegerOption(args, "idle-ms", { min: 1 }),
  };
  const drainMs = getIntegerOption(args, "drain-ms", { min: 0 }) ?? 10_000;
  const { tls, addressMap, timeoutMs, connectTimeoutMs, observe } = await loadConnectOptions(args);
  const { addresses: seeds, isTls = tls !== undefined } = parsePdAddresses(getPdAddresses(args));
  const pd = await Pd.connect(getPdAddresses(args), {
    tls,
    addressMap,
    timeoutMs,
    connectTimeoutMs,
    observe,
  });
  try {
    const warn = createWarningLog();
    const allowList = new RelayAllowList(pd, {
      seeds,
      isTls,
      addressMap: new Map(Object.entries(addressMap ?? {})),
      warn,
    });
    await allowList.refresh();
    const server = await listenRelay({
      token,
      route: (address) => allowList.route(address),
      tls: isTls ? createTlsSource(tls ?? {}) : undefined,
      host,
      ...limits,
      warn,
    });
    try {
      const stopSignalPromise = waitForStopSignal();
      await print(`Relaying to cluster ${pd.clusterId} on ws://${server.address}\nCtrl-C stops it.`);
      console.error(`${await stopSignalPromise}: draining ${plural(server.connections, "connection")}`);
    } finally {
      await server.close(drainMs);
    }
    return 0;
  } finally {
    await pd.close();
  }
}

function getIntegerOption(
  args: CommandLine,
  name: OptionName,
  { min, max = Number.MAX_SAFE_INTEGER }: { readonly min: number; readonly max?: number },
): number | undefined {
  const value = getNumberOption(args, name);
  if (value === undefined || (Number.isInteger(value) && value >= min && value <= max)) return value;
  const range = max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`;
  throw new UsageError(`--${name} is "${value}", expected an integer ${range}`);
}

export interface RelayAllowListOptions {
  /** The `--pd` addresses. They are allowed even if PD does not list them, as with a load balancer. */
  readonly seeds: readonly string[];
  readonly isTls: boolean;
  readonly addressMap: ReadonlyMap<string, string>;
  readonly warn: (message: string) => void;
  readonly clock?: Clock | undefined;
}

/** The relay's allow-list: the seeds, PD's members and microservices, and the stores that were not removed. */
export class RelayAllowList {
  readonly #pd: Pd;
  readonly #options: RelayAllowListOptions;
  readonly #clock: Clock;
  #allowedAddresses: ReadonlySet<string> = new Set();
  #loadedAt = -Infinity;
  #pendingRefresh: Promise<void> | undefined;

  constructor(pd: Pd, options: RelayAllowListOptions) {
    this.#pd = pd;
    this.#options = options;
    this.#clock = options.clock ?? systemClock;
  }

  /**
   * Returns the dial target, or undefined if the address is not allowed. Only a lookup of an unknown address
   * blocks on PD, so known addresses work during a PD outage.
   */
  async route(address: string): Promise<DialTarget | undefined> {
    const { addressMap, warn } = this.#options;
    // A refresh that is already in flight may miss a new store, so wait for it and refresh again if needed.
    if (!this.#allowedAddresses.has(address)) await this.#pendingRefresh;
    if (!this.#allowedAddresses.has(address)) await this.refresh();
    else if (this.#clock.now() - this.#loadedAt > REFRESH_INTERVAL_MS && this.#pendingRefresh === undefined) {
      this.refresh().catch((error) => warn(`cannot refresh the cluster's addresses: ${error.message}`));
    }
    return this.#allowedAddresses.has(address) ? parseAddress(addressMap.get(address) ?? address) : undefined;
  }

  /** Loads the list from PD. Concurrent calls share one load. */
  refresh(): Promise<void> {
    return this.#pendingRefresh ??= this.#load().finally(() => this.#pendingRefresh = undefined);
  }

  async #load(): Promise<void> {
    const { seeds, isTls } = this.#options;
    const addressesOf = (urls: readonly string[]): string[] =>
      urls.flatMap((url) => serverAddress(url, isTls) ?? []);
    const [members, stores, services] = await Promise.all([
      this.#pd.members(),
      this.#pd.stores(),
      this.#loadServiceUrls(),
    ]);
    const discoveredAddresses = [
      ...addressesOf([...members.flatMap(({ clientUrls }) => clientUrls), ...services]),
      ...stores.filter(({ state, address }) => state !== "tombstone" && address !== "").map(({ address }) =>
        address
      ),
    ];
    this.#allowedAddresses = new Set([...seeds, ...discoveredAddresses]);
    this.#loadedAt = this.#clock.now();
  }

  /** The URLs of PD's microservices, if it has any. */
  async #loadServiceUrls(): Promise<string[]> {
    const { serviceModes, tsoUrls } = await this.#pd.clusterInfo();
    const urls = [...tsoUrls];
    if (!serviceModes.includes("api")) return urls;
    for (const { path, parseUrl } of [ROUTERS, RESOURCE_MANAGERS]) {
      const { entries } = await this.#pd.storage.list({ prefix: `/ms/${this.#pd.clusterId}/${path}` });
      for (const { value } of entries) {
        try {
          urls.push(parseUrl(value) ?? "");
        } catch {
          // Skip unparsable entries, as clients do: unrelated keys share this prefix.
        }
      }
    }
    return urls;
  }
}

const REFRESH_INTERVAL_MS = 10_000;
