// SPDX-License-Identifier: Apache-2.0
// A deterministic simulation of a cluster and its clients, with virtual time and one seed for all randomness.

import assert from "node:assert/strict";
import type { Client } from "../../src/client/client.ts";
import { connect, type ConnectOptions } from "../../src/client/connect.ts";
import { TikvError } from "../../src/errors.ts";
import { MemoryNetwork } from "../../src/rpc/memory/transport.ts";
import { Playground, type PlaygroundOptions } from "../../src/playground/mod.ts";
import { type Clock, ManualClock, SeededRandom } from "../../src/testing/mod.ts";
import type { Interceptor } from "../../src/observe/interceptor.ts";
// Preloaded: the client imports these lazily for feeds, and virtual time must not advance during an import.
import "../../src/changes/feed_streams.ts";
import "../../src/changes/reader.ts";
import { GrantedLocks } from "./granted_locks.ts";
import { Nemesis } from "./nemesis.ts";

export interface SimulationOptions {
  /** @default {3} */
  readonly clients?: number | undefined;
  /** @default {["d", "h", "m"]} */
  readonly splitKeys?: readonly string[] | undefined;
  /** Whether the nemesis injects faults while the body runs. @default {true} */
  readonly hasFaults?: boolean | undefined;
  /** Whether clients crash and are replaced. @default {true} */
  readonly clientsCrash?: boolean | undefined;
  /** `"both"` requires API V2. @default {"txn"} */
  readonly mode?: DataMode | undefined;
  readonly cluster?: Pick<
    PlaygroundOptions,
    "stores" | "pdMembers" | "apiVersion" | "scatterRegions" | "storeCapacity" | "pdCapacity" | "tsoStepMs"
  >;
  /** The timeout in virtual time. */
  readonly timeoutMs?: number | undefined;
  /** Draws the wall clock skew of each new client. */
  readonly skewMs?: ((sim: Simulation) => number) | undefined;
  /** Whether responses may be corrupt, so that protocol errors are expected. @default {false} */
  readonly hasCorruptResponses?: boolean | undefined;
  /** Installed on every client. */
  readonly interceptors?: readonly Interceptor[] | undefined;
}

export type DataMode = "txn" | "raw" | "both";

/** The client crashed, so the outcome of its call is unknown. */
export class ClientCrashed extends Error {}

/** A client that can simulate a crash. */
export class SimClient {
  readonly client: Client;
  readonly grantedLocks: GrantedLocks;
  readonly #crashed: Promise<never>;
  readonly #crash: (reason: unknown) => void;
  readonly #state: { isCrashed: boolean };

  private constructor(client: Client, state: { isCrashed: boolean }, grantedLocks: GrantedLocks) {
    this.client = client;
    this.grantedLocks = grantedLocks;
    this.#state = state;
    let crash: (reason: unknown) => void = () => {};
    this.#crashed = new Promise<never>((_, reject) => crash = reject);
    this.#crashed.catch(() => {});
    this.#crash = crash;
  }

  static async open(cluster: Playground | readonly string[], options: ConnectOptions): Promise<SimClient> {
    const state = { isCrashed: false };
    const grantedLocks = new GrantedLocks();
    const neverSettles = new Promise<never>(() => {});
    const client = await connect(cluster, {
      timeoutMs: 10_000,
      ...options,
      interceptors: [async (call, next) => {
        if (state.isCrashed) return await neverSettles;
        grantedLocks.onRequest(call);
        const response = await next(call);
        grantedLocks.onResponse(call, response);
        return state.isCrashed ? await neverSettles : response;
      }, ...options.interceptors ?? []],
    });
    return new SimClient(client, state, grantedLocks);
  }

  get isCrashed(): boolean {
    return this.#state.isCrashed;
  }

  /** Drops all further requests and responses. */
  crash(): void {
    this.#state.isCrashed = true;
    this.#crash(new ClientCrashed("the client has crashed"));
  }

  /** Settles with the promise, or rejects when the client crashes. */
  race<T>(promise: Promise<T>): Promise<T> {
    promise.catch(() => {});
    return Promise.race([promise, this.#crashed]);
  }
}

export class Simulation {
  readonly seed: number;
  readonly random: SeededRandom;
  readonly clock: ManualClock;
  readonly cluster: Playground;
  readonly mode: DataMode;
  readonly hasCorruptResponses: boolean;
  readonly #interceptors: readonly Interceptor[];
  readonly #skewMs: SimulationOptions["skewMs"];
  readonly #clients: SimClient[] = [];
  readonly #crashedClients: SimClient[] = [];
  #order = 0;

  constructor(
    { seed, random, clock, cluster, mode, hasCorruptResponses, interceptors, skewMs }:
      & Pick<Simulation, "seed" | "random" | "clock" | "cluster" | "mode" | "hasCorruptResponses">
      & { readonly interceptors: readonly Interceptor[] }
      & Pick<SimulationOptions, "skewMs">,
  ) {
    this.seed = seed;
    this.random = random;
    this.clock = clock;
    this.cluster = cluster;
    this.mode = mode;
    this.hasCorruptResponses = hasCorruptResponses;
    this.#interceptors = interceptors;
    this.#skewMs = skewMs;
  }

  /** Returns a strictly increasing logical time, for ordering events. */
  tick(): number {
    return ++this.#order;
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.clock.timer(ms, resolve));
  }

  /** Returns a worker's current client, which changes after a crash. */
  clientOf(worker: number): SimClient {
    const client = this.#clients[worker % this.#clients.length];
    if (client === undefined) throw new RangeError("Cannot choose a client: there is none");
    return client;
  }

  async addClient(): Promise<SimClient> {
    const client = await this.#open();
    this.#clients.push(client);
    return client;
  }

  /** Crashes a random client and replaces it. */
  async replaceClient(): Promise<void> {
    const index = this.random.int(this.#clients.length);
    const next = await this.#open();
    const [crashed] = this.#clients.splice(index, 1, next);
    if (crashed === undefined) return;
    crashed.crash();
    this.#crashedClients.push(crashed);
  }

  async #open(): Promise<SimClient> {
    const { environment } = this.cluster.connectOptions();
    const offsetMs = this.#skewMs?.(this) ?? 0;
    const { clock } = environment;
    const skewedClock: Clock = {
      now: () => clock.now(),
      wallNow: () => clock.wallNow() + offsetMs,
      timer: (ms, callback) => clock.timer(ms, callback),
    };
    const options = {
      interceptors: this.#interceptors,
      ...(offsetMs === 0 ? {} : { environment: { ...environment, clock: skewedClock } }),
    };
    for (;;) {
      try {
        return await SimClient.open(this.cluster, options);
      } catch (error) {
        // One PD member may return corrupt responses while another is down.
        const isExpected = TikvError.is(error) && (error.kind === "protocol" || error.kind === "connection");
        if (!this.hasCorruptResponses || !isExpected) throw error;
      }
    }
  }

  async close(): Promise<void> {
    await Promise.all([...this.#clients, ...this.#crashedClients].map(({ client }) => client.close()));
  }
}

/**
 * Runs `body` on a new cluster under the seed's faults, heals the cluster, then calls the checker that `body`
 * returned.
 */
export async function simulate(
  seed: number,
  options: SimulationOptions,
  body: (sim: Simulation) => Promise<() => Promise<void>>,
): Promise<void> {
  const { clients = 3, splitKeys = ["d", "h", "m"], hasFaults = true, clientsCrash = true } = options;
  const { mode = "txn", interceptors = [], skewMs, timeoutMs = TIMEOUT_MS } = options;
  const clock = new ManualClock();
  const random = new SeededRandom(seed);
  const environment = { clock, random: new SeededRandom(seed + 1_000_003) };
  const networkRandom = new SeededRandom(seed + 2_000_003);
  // Mostly low, random latency, so that requests are reordered.
  const latencyMs = (): number => networkRandom.next() * (networkRandom.int(16) === 0 ? 50 : 4);
  const network = new MemoryNetwork(environment, { latencyMs });
  // Even seeds use the TSO microservice.
  const services = seed % 2 === 0 ? {} : undefined;
  await using cluster = await Playground.start({
    stores: 3,
    dataMode: mode === "both" ? undefined : mode,
    environment,
    network,
    splitKeys,
    services,
    ...options.cluster,
  });
  const { hasCorruptResponses = false } = options;
  const parts = { seed, random, clock, cluster, mode, hasCorruptResponses };
  const sim = new Simulation({ ...parts, interceptors, skewMs });
  await clock.run(
    (async () => {
      for (let i = 0; i < clients; i++) await sim.addClient();
      const nemesis = new Nemesis(sim, { clientsCrash });
      const stop = hasFaults ? nemesis.start() : () => Promise.resolve();
      let check: () => Promise<void>;
      try {
        check = await body(sim);
      } finally {
        await stop();
      }
      await check();
      assert.deepEqual(cluster.crashes, []);
      await sim.close();
    })(),
    timeoutMs,
  );
}

const TIMEOUT_MS = 600_000;
