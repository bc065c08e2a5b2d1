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
import { Nemesis } from "./nemesis.ts";

export interface SimulationOptions {
  /** @default {3} */
  readonly clients?: number | undefined;
  /** @default {["d", "h", "m"]} */
  readonly splitKeys?: readonly string[] | undefined;
  /** Whether the nemesis injects faults while the body runs. @default {true} */
  readonly hasTrouble?: boolean | undefined;
  /** Whether clients crash and are replaced. @default {true} */
  readonly clientsVanish?: boolean | undefined;
  /** `"both"` requires API V2. @default {"txn"} */
  readonly mode?: DataMode | undefined;
  readonly cluster?: Pick<PlaygroundOptions, "stores" | "pdMembers" | "apiVersion" | "spreadsRegions">;
  /** The timeout in virtual time. */
  readonly limitMs?: number | undefined;
  /** Draws the wall clock skew of each new client. */
  readonly skewMs?: ((sim: Simulation) => number) | undefined;
  /** Whether responses may be corrupt, so that protocol errors are expected. @default {false} */
  readonly hasBrokenAnswers?: boolean | undefined;
  /** Installed on every client. */
  readonly interceptors?: readonly Interceptor[] | undefined;
}

export type DataMode = "txn" | "raw" | "both";

/** The client crashed, so the outcome of its call is unknown. */
export class Vanished extends Error {}

/** A client that can simulate a crash. */
export class SimClient {
  readonly client: Client;
  readonly #vanished: Promise<never>;
  readonly #vanish: (reason: unknown) => void;
  readonly #state: { isGone: boolean };

  private constructor(client: Client, state: { isGone: boolean }) {
    this.client = client;
    this.#state = state;
    let vanish: (reason: unknown) => void = () => {};
    this.#vanished = new Promise<never>((_, reject) => vanish = reject);
    this.#vanished.catch(() => {});
    this.#vanish = vanish;
  }

  static async open(cluster: Playground, options: ConnectOptions): Promise<SimClient> {
    const state = { isGone: false };
    const never = new Promise<never>(() => {});
    const client = await connect(cluster, {
      timeoutMs: 10_000,
      ...options,
      interceptors: [async (call, next) => {
        if (state.isGone) return await never;
        const reply = await next(call);
        return state.isGone ? await never : reply;
      }, ...options.interceptors ?? []],
    });
    return new SimClient(client, state);
  }

  get isGone(): boolean {
    return this.#state.isGone;
  }

  /** Drops all further requests and responses. */
  vanish(): void {
    this.#state.isGone = true;
    this.#vanish(new Vanished("the client has crashed"));
  }

  /** Settles with the promise, or rejects when the client crashes. */
  race<T>(promise: Promise<T>): Promise<T> {
    promise.catch(() => {});
    return Promise.race([promise, this.#vanished]);
  }
}

export class Simulation {
  readonly seed: number;
  readonly random: SeededRandom;
  readonly clock: ManualClock;
  readonly cluster: Playground;
  readonly mode: DataMode;
  readonly hasBrokenAnswers: boolean;
  readonly #interceptors: readonly Interceptor[];
  readonly #skewMs: SimulationOptions["skewMs"];
  readonly #clients: SimClient[] = [];
  readonly #gone: SimClient[] = [];
  #order = 0;

  constructor(
    { seed, random, clock, cluster, mode, hasBrokenAnswers, interceptors, skewMs }:
      & Pick<Simulation, "seed" | "random" | "clock" | "cluster" | "mode" | "hasBrokenAnswers">
      & { readonly interceptors: readonly Interceptor[] }
      & Pick<SimulationOptions, "skewMs">,
  ) {
    this.seed = seed;
    this.random = random;
    this.clock = clock;
    this.cluster = cluster;
    this.mode = mode;
    this.hasBrokenAnswers = hasBrokenAnswers;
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
    const [gone] = this.#clients.splice(index, 1, next);
    if (gone === undefined) return;
    gone.vanish();
    this.#gone.push(gone);
  }

  async #open(): Promise<SimClient> {
    const { environment } = this.cluster.connectOptions();
    const offsetMs = this.#skewMs?.(this) ?? 0;
    const { clock } = environment;
    const skewed: Clock = {
      now: () => clock.now(),
      wallNow: () => clock.wallNow() + offsetMs,
      timer: (ms, callback) => clock.timer(ms, callback),
    };
    const options = {
      interceptors: this.#interceptors,
      ...(offsetMs === 0 ? {} : { environment: { ...environment, clock: skewed } }),
    };
    for (;;) {
      try {
        return await SimClient.open(this.cluster, options);
      } catch (error) {
        // One PD member may return corrupt responses while another is down.
        const isExpected = TikvError.is(error) && (error.kind === "protocol" || error.kind === "connection");
        if (!this.hasBrokenAnswers || !isExpected) throw error;
      }
    }
  }

  async close(): Promise<void> {
    await Promise.all([...this.#clients, ...this.#gone].map(({ client }) => client.close()));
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
  const { clients = 3, splitKeys = ["d", "h", "m"], hasTrouble = true, clientsVanish = true } = options;
  const { mode = "txn", interceptors = [], skewMs, limitMs = LIMIT_MS } = options;
  const clock = new ManualClock();
  const random = new SeededRandom(seed);
  const environment = { clock, random: new SeededRandom(seed + 1_000_003) };
  const ofNetwork = new SeededRandom(seed + 2_000_003);
  // Mostly low, random latency, so that requests are reordered.
  const latencyMs = (): number => ofNetwork.next() * (ofNetwork.int(16) === 0 ? 50 : 4);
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
  const { hasBrokenAnswers = false } = options;
  const world = { seed, random, clock, cluster, mode, hasBrokenAnswers };
  const sim = new Simulation({ ...world, interceptors, skewMs });
  await clock.run(
    (async () => {
      for (let i = 0; i < clients; i++) await sim.addClient();
      const nemesis = new Nemesis(sim, { clientsVanish });
      const stop = hasTrouble ? nemesis.start() : () => Promise.resolve();
      let judge: () => Promise<void>;
      try {
        judge = await body(sim);
      } finally {
        await stop();
      }
      await judge();
      assert.deepEqual(cluster.crashes, []);
      await sim.close();
    })(),
    limitMs,
  );
}

const LIMIT_MS = 600_000;
