// SPDX-License-Identifier: Apache-2.0
// Runs a scene on the playground in virtual time, and records every call.

import { types } from "node:util";
import { type Client, connect } from "../../mod.ts";
import type { Clock } from "../../src/async/time/clock.ts";
import { kindOf } from "../../src/errors.ts";
import {
  type Capacity,
  ManualClock,
  MemoryNetwork,
  Playground,
  SeededRandom,
} from "../../src/playground/mod.ts";
import { addQueue } from "../helpers/method_queue.ts";
import { type Disturbance, type Load, type Scene, SPANNING_WORKLOADS, strengthAt } from "./scene.ts";

export interface Call {
  readonly load: Load;
  /** The lowest index of the stores that lead its keys. */
  readonly store: number;
  readonly startedAt: number;
  readonly endedAt: number;
  /** `ok`, the error's kind, or `not native` for an error that is no native `Error` with its own message. */
  readonly outcome: string;
}

export interface Run {
  readonly calls: readonly Call[];
  /** The results of `isHealthy()`, five times during the main loads. */
  readonly probes: readonly boolean[];
}

/** @param isOn false turns admission control off in every client, which gives the oracle */
export async function runScene(scene: Scene, isOn: boolean): Promise<Run> {
  const stage = new Stage(scene);
  return await stage.clock.run(stage.run(isOn), 3_600_000);
}

class Stage {
  readonly clock = new ManualClock();
  readonly #scene: Scene;
  readonly #calls: Call[] = [];
  #origin = Infinity;
  #started = 0;

  constructor(scene: Scene) {
    this.#scene = scene;
  }

  async run(isOn: boolean): Promise<Run> {
    const scene = this.#scene;
    await using cluster = await this.#startCluster();
    const clients = await Promise.all(scene.clients.map((hasControl, index) =>
      connect(cluster, {
        admissionControl: isOn && hasControl,
        dataMode: "mixed",
        environment: { clock: this.#clientClock, random: new SeededRandom(scene.seed + index) },
      })
    ));
    this.#origin = this.clock.now();
    const probes = Array.from({ length: 5 }, async (_, index) => {
      await this.#sleepUntil(scene.from + (scene.to - scene.from) * (index + 1) / 5);
      // The default timeout is too short for the most distant clusters, whatever their load.
      return await clients[0]?.isHealthy({ timeoutMs: 5_000 }) === true;
    });
    await Promise.all([
      scene.disturbance && this.#disturb(cluster, scene.disturbance),
      ...scene.loads.map((load, index) => this.#offer(clients[load.client] as Client, load, index)),
      ...probes,
    ]);
    await Promise.all(clients.map((client) => client.close({ timeoutMs: 0 })));
    return { calls: this.#calls, probes: await Promise.all(probes) };
  }

  async #startCluster(): Promise<Playground> {
    const { seed, stores, roundTripMs, jitter, disturbance, writeCapacity } = this.#scene;
    const random = new SeededRandom(seed);
    let pdAddresses: readonly string[] = [];
    const network = new MemoryNetwork({ clock: this.clock, random }, {
      latencyMs: ({ address, direction }) => {
        const { kind, delayMs = 0, isOnlyAfterStores = false } = disturbance ?? {};
        const isPd = pdAddresses.includes(address);
        const isSlow = kind === "latency step" || (kind === "slow PD" && isPd);
        const isFromStore = !isPd && direction === "reply";
        const isDelayed = isSlow && (isFromStore || !isOnlyAfterStores);
        // Each direction gets half of the round trip, so a delay of only one counts twice.
        const fullMs = isOnlyAfterStores ? 2 * delayMs : delayMs;
        const addedMs = isDelayed ? fullMs * strengthAt(this.#scene, this.#now) : 0;
        const ms = (roundTripMs * (1 + jitter * random.next()) + addedMs) / 2;
        return direction === "reply" ? this.#untilUnblocked(ms) : ms;
      },
    });
    const cluster = await Playground.start({ stores: stores.length, seed, clock: this.clock, network });
    pdAddresses = cluster.pdAddresses;
    for (let region = 1; region < 2 * stores.length; region++) await cluster.split(`${region}`);
    for (const [index, { id }] of cluster.stores().entries()) {
      cluster.setStoreCapacity(id, this.#capacityOf(index));
      if (writeCapacity !== undefined) {
        addQueue({ cluster, clock: this.clock }, {
          storeId: id,
          method: DATA_WRITES,
          perSecond: writeCapacity,
        });
      }
      for (const region of [index, index + stores.length]) {
        if (!cluster.regionOf(`${region}/`).peers.some(({ storeId }) => storeId === id)) {
          await cluster.addPeer(`${region}/`, id);
        }
        await cluster.transferLeader(`${region}/`, id);
      }
    }
    return cluster;
  }

  #capacityOf(store: number): Capacity | undefined {
    const { seed, stores, variability, disturbance } = this.#scene;
    const capacity = stores[store];
    if (capacity === undefined) return undefined;
    const random = new SeededRandom(seed + store);
    const excess = store === 0 && disturbance?.kind === "slow store" ? disturbance.slowdown - 1 : 0;
    const serviceMs = (): number => {
      // The few later calls of the old and the new client are compared, so chance must not separate them.
      const noise = this.#now < this.#scene.to ? variability * (exponential(random) - 1) : 0;
      return capacity.serviceMs * (1 + noise) * (1 + excess * strengthAt(this.#scene, this.#now));
    };
    return { serviceMs, concurrency: capacity.concurrency };
  }

  /** Applies the disturbances that are faults of the playground. They all affect the first store or region. */
  async #disturb(cluster: Playground, disturbance: Disturbance): Promise<void> {
    const { kind, from, to, delayMs, changesEveryMs = Infinity } = disturbance;
    const { id = 0n, address = "" } = cluster.stores()[0] ?? {};
    await this.#sleepUntil(from, this.clock);
    if (kind === "stalled PD") cluster.stallTso(to - from);
    else if (kind === "frozen store") cluster.network.setLink(address, "silent");
    else if (kind === "election") await cluster.dropLeader("0/");
    else if (kind === "split" || kind === "split and transfer") await cluster.split("0/2");
    if (kind === "leader transfer" || kind === "split and transfer") {
      await cluster.transferLeader("0/2", cluster.stores()[1]?.id);
    }
    for (let at = from; at < to; at += changesEveryMs) {
      const end = Math.min(at + changesEveryMs, to);
      const delay = { type: "delay", ms: delayMs * strengthAt(this.#scene, (at + end) / 2) } as const;
      if (kind === "slow writes") cluster.faults.add({ method: DATA_WRITES }, delay);
      else if (kind === "slow region") cluster.faults.add({ regionId: cluster.regionOf("0/").id }, delay);
      else if (kind === "slow scans") cluster.faults.add({ method: "RawScan" }, delay);
      // The part that it cuts off has no keys.
      else if (kind === "repeated splits") await cluster.split(`0/!${Math.round(at).toString().padStart(9)}`);
      await this.#sleepUntil(end, this.clock);
      cluster.faults.clear();
    }
    cluster.network.setLink(address, "up");
    if (kind === "election") await cluster.transferLeader("0/", id);
  }

  async #offer(client: Client, load: Load, index: number): Promise<void> {
    const { pace, from, to } = load;
    const pending: Promise<void>[] = [];
    let turn = index;
    if ("callers" in pace) {
      await this.#sleepUntil(from);
      const loop = async (): Promise<void> => {
        while (this.#now < to) {
          const startedAt = this.#now;
          await this.#call(client, load, turn++);
          if (this.#now === startedAt) await this.#sleepUntil(startedAt + 1);
        }
      };
      for (let caller = 0; caller < pace.callers; caller++) pending.push(loop());
    } else {
      const gapMs = 1_000 / pace.rate;
      const random = new SeededRandom(this.#scene.seed + index);
      const nextGapMs = (): number => this.#scene.hasRandomArrivals ? gapMs * exponential(random) : gapMs;
      // Identical loads are out of phase. Calls that are due within a tick start together.
      for (let dueAt = from + gapMs * (index * 0.618 % 1); dueAt < to; dueAt += nextGapMs()) {
        if (dueAt > this.#now) await this.#sleepUntil(Math.max(dueAt, this.#now + TICK_MS));
        pending.push(this.#call(client, load, turn++));
      }
    }
    await Promise.all(pending);
  }

  async #call(client: Client, load: Load, turn: number): Promise<void> {
    const { length } = this.#scene.stores;
    const startedAt = this.#now;
    const id = this.#started++;
    const region = load.workload === "hot key" ? 0 : load.region ?? turn % (2 * length);
    const otherRegion = (region + (load.workload in SPANNING_WORKLOADS ? 1 : length)) % (2 * length);
    const keys = { key: `${region}/${id}`, otherKey: `${otherRegion}/${id}` };
    const outcome = await this.#perform(client, load, keys).then(() => "ok", (error) => {
      return types.isNativeError(error) && Object.hasOwn(error, "message") ? kindOf(error) : "not native";
    });
    const store = Math.min(region % length, otherRegion % length);
    this.#calls.push({ load, store, startedAt, endedAt: this.#now, outcome });
  }

  #perform(
    client: Client,
    load: Load,
    { key, otherKey }: { key: string; otherKey: string },
  ): Promise<unknown> {
    const { workload, timeoutMs, priority, callbackMs, reads = 5 } = load;
    const value = ZEROS.subarray(0, load.valueBytes);
    if (workload === "raw get") return client.raw.get(key, { timeoutMs });
    if (workload === "raw put") return client.raw.put(key, value, { timeoutMs });
    if (workload === "raw scan") return client.raw.scan({ prefix: `${key}/` }, { timeoutMs }).toArray();
    if (workload === "batch get") return client.raw.batchGet([key, otherKey], { timeoutMs });
    if (workload === "batch put") return client.raw.batchPut([[key, value], [otherKey, "1"]], { timeoutMs });
    const isBlind = workload === "two stores" || workload === "two phases";
    const isPessimistic = workload === "pessimistic" || workload === "hot key";
    return client.transaction(async (txn) => {
      if (workload === "hot key") await txn.getForUpdate("0/hot", { timeoutMs });
      else if (workload === "pessimistic") await txn.getForUpdate(key, { timeoutMs });
      else if (workload === "serializable") await txn.get(otherKey, { timeoutMs });
      else if (workload !== "write" && !isBlind) await txn.get(key, { timeoutMs });
      for (let row = 0; workload === "long" && row < reads - 1; row++) {
        await txn.get(`${key}/${row}`, { timeoutMs });
      }
      if (callbackMs > 0) await this.#sleepUntil(this.#now + callbackMs);
      if (workload === "read") return;
      txn.put(workload === "hot key" ? "0/hot" : key, value);
      if (workload === "pessimistic") txn.put(`${key}/other`, "1");
      if (workload === "two regions" || isBlind) txn.put(otherKey, "1");
    }, {
      timeoutMs,
      priority,
      mode: isPessimistic ? "pessimistic" : "optimistic",
      commit: workload === "two phases" ? "2pc" : undefined,
      isolation: workload === "serializable" ? "serializable" : undefined,
    });
  }

  get #now(): number {
    return this.clock.now() - this.#origin;
  }

  /** Extends a delay that would end while the clients' event loop is blocked. */
  #untilUnblocked(ms: number): number {
    const { disturbance } = this.#scene;
    const isBlocked = disturbance?.kind === "blocked event loop" &&
      strengthAt(this.#scene, this.#now + ms) > 0;
    return isBlocked ? disturbance.to - this.#now : ms;
  }

  readonly #clientClock: Clock = {
    now: () => this.clock.now(),
    wallNow: () => this.clock.wallNow(),
    timer: (ms, callback) => this.clock.timer(this.#untilUnblocked(ms), callback),
    pauseFor: (work) => this.clock.pauseFor(work),
  };

  #sleepUntil(at: number, clock: Clock = this.#clientClock): Promise<void> {
    return new Promise((resolve) => clock.timer(at - this.#now, resolve));
  }
}

/** Has a mean of 1. */
export function exponential(random: SeededRandom): number {
  return -Math.log(1 - random.next());
}

const DATA_WRITES = ["RawPut", "KvPrewrite", "KvCommit"];
const TICK_MS = 2;
const ZEROS = new Uint8Array(100_000);
