// SPDX-License-Identifier: Apache-2.0
// PD and stores as processes on loopback, with all their state in one folder. Works in every runtime.

import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { connect } from "node:net";
import { basename, join } from "node:path";
import { Pd } from "../../src/pd/mod.ts";
import { CACHE_DIR } from "../runtimes.ts";
import type { Binaries } from "./binaries.ts";
import { type ClusterSpec, pdConfig, replicasOf, tikvConfig } from "./config.ts";
import { poll } from "./poll.ts";
import { freeAddress } from "./ports.ts";
import { Server } from "./server.ts";
import { tmpdir } from "node:os";
import process from "node:process";

/** Holds the `TIKV_SERVER_PROFILE` of a release that needs one. */
const PROFILE_FILE = "profile";

/** A cluster of local processes. */
export class LocalCluster {
  readonly folder: string;
  readonly spec: ClusterSpec;

  /** Attaches to the cluster that was started in a folder. */
  constructor(folder: string) {
    this.folder = folder;
    this.spec = JSON.parse(readFileSync(join(folder, "spec.json"), "utf8"));
  }

  /** Starts an empty cluster, and waits until its regions are replicated. */
  static async start(folder: string, spec: ClusterSpec): Promise<LocalCluster> {
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, "spec.json"), JSON.stringify(spec));
    writeFileSync(join(folder, "pd.toml"), pdConfig(spec));
    writeFileSync(join(folder, "tikv.toml"), tikvConfig(spec));
    const cluster = new LocalCluster(folder);
    try {
      await cluster.#startMembers();
      // In microservice mode the members wait for a TSO server.
      if (spec.hasServices) await cluster.#startServices();
      await cluster.#waitUntil("PD has a leader", (pd) => pd.http("GET", "/pd/api/v1/leader"));
      // TiKV panics if its first request for a timestamp fails.
      await cluster.#waitUntil("PD serves timestamps", (pd) => pd.timestamp());
      await cluster.#startStores();
      await cluster.ready();
      if (spec.apiVersion === "v2") {
        await cluster.#waitUntil("the default keyspace exists", (pd) => pd.keyspaces.getEnabled("DEFAULT"));
      }
      const [store] = await cluster.#waitUntil("PD lists the stores", (pd) => pd.stores());
      if (store?.version.startsWith("8.5.")) {
        writeFileSync(join(folder, PROFILE_FILE), "v8.5");
      }
      return cluster;
    } catch (error) {
      cluster.keepLogs();
      await cluster.destroy();
      throw error;
    }
  }

  get members(): Server[] {
    return this.#servers("pd");
  }

  get services(): Server[] {
    return this.#servers("service");
  }

  get stores(): Server[] {
    return this.#servers("store");
  }

  get pdAddresses(): string[] {
    return this.members.map(({ launch }) => launch.address);
  }

  /** The variables with which tests find the cluster. */
  get environment(): Record<string, string> {
    const { apiVersion, tls } = this.spec;
    const profile = join(this.folder, PROFILE_FILE);
    return {
      TIKV_PD_ADDRS: this.pdAddresses.join(","),
      TIKV_API_VERSION: apiVersion,
      TIKV_HAS: "keyspaces,leaders,gc",
      TIKV_CLUSTER_DIR: this.folder,
      ...existsSync(profile) && { TIKV_SERVER_PROFILE: readFileSync(profile, "utf8") },
      ...tls && { TIKV_TLS_CA: tls.ca, TIKV_TLS_CERT: tls.cert, TIKV_TLS_KEY: tls.key },
    };
  }

  /** Waits for the PD leader. */
  leader(): Promise<Server> {
    return this.#waitUntil("PD has a leader", async (pd) => {
      const { name } = await pd.http("GET", "/pd/api/v1/leader") as { readonly name?: string };
      return this.members.find((_, index) => name === `pd${index}`);
    });
  }

  /** Waits until every running store listens, and every region has a leader and all its voters. */
  async ready(): Promise<void> {
    await this.#waitUntil("the stores serve", async (pd) => {
      const stopped = this.stores.filter(({ isStopped }) => isStopped).length;
      const listening = await Promise.all((await pd.stores()).map(({ address }) => isListening(address)));
      if (listening.filter(Boolean).length < this.spec.stores - stopped) return false;
      const { regions } = await pd.http("GET", "/pd/api/v1/regions") as { readonly regions: RegionJson[] };
      return regions.length > 0 &&
        regions.every(({ leader, peers }) =>
          leader?.id !== undefined && peers.filter(({ role }) => !role).length >= replicasOf(this.spec)
        );
    });
  }

  /** Shuts a PD member or store down gracefully, restarts it with other binaries, and waits until it serves. */
  async upgrade(server: Server, binaries: Binaries): Promise<void> {
    const { launch } = server;
    const isStore = this.stores.some(({ path }) => path === server.path);
    await server.stop("SIGTERM");
    await server.start({ ...launch, program: isStore ? binaries.store : binaries.pd });
    await this.#waitUntil("every PD member is healthy", async (pd) => {
      const members = await pd.http("GET", "/pd/api/v1/health") as readonly { readonly health: boolean }[];
      return members.every(({ health }) => health);
    });
    await this.ready();
  }

  /** Describes every store panic and every unexpected exit so far. */
  crashes(): string[] {
    return [
      ...this.stores.map((store) => store.panic() ?? store.exit()),
      ...[...this.members, ...this.services].map((server) => server.exit()),
    ].filter((crash) => crash !== undefined);
  }

  /** Copies the servers' logs and output to `.cache/reports/servers/`, and prints where they are. */
  keepLogs(): void {
    const target = join(CACHE_DIR, "reports", "servers", basename(this.folder));
    try {
      mkdirSync(target, { recursive: true });
      for (const name of readdirSync(this.folder).filter((name) => /\.(?:log|out)$/.test(name))) {
        copyFileSync(join(this.folder, name), join(target, name));
      }
      console.error(`The server logs are in ${target}`);
    } catch (error) {
      // The servers must still be stopped, and the original failure reported.
      console.error(`Cannot keep the server logs: ${error}`);
    }
  }

  /** Kills all servers, waits until they have exited, and deletes their data. */
  async destroy(): Promise<void> {
    await Promise.all([...this.stores, ...this.services, ...this.members].map((server) => server.stop()));
    this.kill();
  }

  /** Like `destroy()`, without waiting. */
  kill(): void {
    for (const server of [...this.stores, ...this.services, ...this.members]) server.signal("SIGKILL");
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 3 });
  }

  #waitUntil<T>(what: string, probe: (pd: Pd) => Promise<T | undefined | false>): Promise<T> {
    const files = this.spec.tls;
    const tls = files &&
      { ca: readFileSync(files.ca), cert: readFileSync(files.cert), key: readFileSync(files.key) };
    return poll(what, async () => {
      const [crash] = this.crashes();
      if (crash !== undefined) throw new Error(crash);
      try {
        await using pd = await Pd.connect(this.pdAddresses, {
          tls,
          connectTimeoutMs: 2_000,
          timeoutMs: 2_000,
        });
        return await probe(pd);
      } catch {
        return undefined; // PD is starting, or electing a leader
      }
    });
  }

  #servers(kind: string): Server[] {
    return readdirSync(this.folder).filter((name) => name.startsWith(kind) && name.endsWith(".json")).sort()
      .map((name) => new Server(join(this.folder, name.slice(0, -".json".length))));
  }

  #url(address: string): string {
    return `${this.spec.tls === undefined ? "http" : "https"}://${address}`;
  }

  async #launch(name: string, argsOf: (path: string, address: string) => readonly string[]): Promise<void> {
    const path = join(this.folder, name);
    const address = await freeAddress();
    const program = this.spec.binaries[name.startsWith("store") ? "store" : "pd"];
    await new Server(path).start({ program, address, args: argsOf(path, address) });
  }

  async #startMembers(): Promise<void> {
    const peers = await Promise.all(Array.from({ length: this.spec.members ?? 1 }, freeAddress));
    for (const [index, peer] of peers.entries()) {
      await this.#launch(`pd${index}`, (path, address) => [
        ...this.spec.hasServices ? ["services", "api"] : [],
        `--name=pd${index}`,
        `--config=${join(this.folder, "pd.toml")}`,
        `--data-dir=${path}`,
        `--client-urls=${this.#url(address)}`,
        `--peer-urls=${this.#url(peer)}`,
        `--initial-cluster=${peers.map((other, i) => `pd${i}=${this.#url(other)}`)}`,
        "--log-level=warn",
        `--log-file=${path}.log`,
      ]);
    }
  }

  async #startServices(): Promise<void> {
    for (const [index, kind] of ["tso", "tso", "resource-manager"].entries()) {
      await this.#launch(`service${index}`, (path, address) => [
        "services",
        kind,
        `--listen-addr=${this.#url(address)}`,
        `--backend-endpoints=${this.pdAddresses.map((member) => this.#url(member))}`,
        `--log-file=${path}.log`,
      ]);
    }
  }

  async #startStores(): Promise<void> {
    for (let index = 0; index < this.spec.stores; index++) {
      const status = await freeAddress();
      await this.#launch(`store${index}`, (path, address) => [
        `--addr=${address}`,
        `--advertise-addr=${this.spec.advertisedAddresses?.[index] ?? address}`,
        `--status-addr=${status}`,
        `--pd-endpoints=${this.pdAddresses}`,
        `--labels=host=h${index},zone=z${index}`,
        `--config=${join(this.folder, "tikv.toml")}`,
        `--data-dir=${path}`,
        "--log-level=warn",
        `--log-file=${path}.log`,
      ]);
    }
  }
}

/** A region in PD's HTTP API. A voter has no `role`. */
interface RegionJson {
  readonly leader?: { readonly id?: number };
  readonly peers: readonly { readonly role?: number }[];
}

function isListening(address: string): Promise<boolean> {
  const { hostname, port } = new URL(`tcp://${address}`);
  return new Promise((resolve) => {
    const socket = connect(Number(port), hostname, () => {
      socket.destroy();
      resolve(true);
    }).on("error", () => resolve(false));
  });
}

// The servers of temporary clusters are detached processes, so Ctrl-C has to stop them explicitly.
const SIGNALS = ["SIGINT", "SIGTERM"] as const;
const folders = new Set<string>();

/**
 * Starts a cluster in a temporary folder, and destroys it when the callback ends or on a signal. If the callback
 * throws, the server logs are kept.
 */
export async function withCluster<T>(
  spec: ClusterSpec,
  use: (cluster: LocalCluster) => Promise<T>,
): Promise<T> {
  const folder = mkdtempSync(join(tmpdir(), "tikv-cluster-"));
  if (folders.size === 0) { for (const signal of SIGNALS) process.on(signal, interrupt); }
  folders.add(folder);
  let cluster: LocalCluster | undefined;
  try {
    cluster = await LocalCluster.start(folder, spec);
    return await use(cluster);
  } catch (error) {
    cluster?.keepLogs();
    throw error;
  } finally {
    await cluster?.destroy();
    folders.delete(folder);
    if (folders.size === 0) { for (const signal of SIGNALS) process.off(signal, interrupt); }
  }
}

// Synchronous, so that no further server starts before the exit.
function interrupt(): never {
  for (const folder of folders) new LocalCluster(folder).kill();
  process.exit(130);
}
