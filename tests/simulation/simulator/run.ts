// SPDX-License-Identifier: Apache-2.0
// Runs a scenario. Safety: every result under faults must be correct. Liveness: once the faults stop,
// in-flight calls must finish promptly and new calls must succeed. A cluster with a capacity must also keep
// its goodput under overload, and recover from it.

import assert from "node:assert/strict";
import { TikvError } from "../../../src/errors.ts";
import type { BeginOptions } from "../../../src/txn/transaction/options.ts";
import type { RawOperation } from "../../checkers/porcupine.ts";
import { countWrites, read as readRaw, runOperation as actRaw } from "../../checkers/raw_workload.ts";
import { type KeyValueSource, randomOperation, randomPipelinedOperation } from "../actions.ts";
import { Follower, injectFeedFaults } from "../follower.ts";
import { History } from "../history.ts";
import { LayerRun } from "../layers/layer_run.ts";
import { LAYERS } from "../layers/layers.ts";
import { Nemesis } from "../nemesis.ts";
import { type RecordedTxn, resolveOutcomes, runCall, runSnapshot, runTxn } from "../recorded.ts";
import { SimClient, simulate, type Simulation } from "../simulation.ts";
import { OutcomeStats, randomOptions, randomReplicaRead, sample } from "../workers.ts";
import { runMaintenance } from "./maintenance.ts";
import { Overload, storeCapacityOf } from "./overload.ts";
import type { Feature, Scenario } from "./scenario.ts";
import { serverFaults } from "./server_faults.ts";
import { Trace } from "./trace.ts";

/** The result of a scenario that passed. */
export interface ScenarioResult {
  readonly stats: OutcomeStats;
  readonly history: History;
  /** The history for the linearizability checker. */
  readonly raw: readonly RawOperation[];
  readonly trace: string;
  readonly requests: number;
  readonly virtualMs: number;
  /** The longest time that a step took after the faults stopped. */
  readonly longestMs: number;
}

/**
 * Rejects if the scenario fails. Stack traces of the many retried errors cost a tenth of the run time, so
 * they require `hasStacks`.
 */
export async function runScenario(
  scenario: Scenario,
  { hasStacks = false }: { readonly hasStacks?: boolean | undefined } = {},
): Promise<ScenarioResult> {
  const { stackTraceLimit } = Error;
  if (!hasStacks) Error.stackTraceLimit = 0;
  try {
    return await (scenario.layer === "" ? runOnce(scenario) : runLayer(scenario));
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

async function runOnce(scenario: Scenario): Promise<ScenarioResult> {
  const { seed, data, apiVersion, stores, clients, skewMs, faults } = scenario;
  const storeCapacity = storeCapacityOf(scenario);
  const pdCapacity = storeCapacity && { serviceMs: scenario.pdServiceMs };
  const trace = new Trace();
  const sent = new Map<string, number>();
  let run: Run | undefined;
  let virtualMs = 0;
  await simulate(seed, {
    mode: data,
    clients,
    hasFaults: false,
    timeoutMs: TIMEOUT_MS,
    hasCorruptResponses: faults.includes("corrupt-responses"),
    interceptors: [trace.interceptor, countWrites(sent)],
    skewMs: (sim) => Math.round(skewMs * (2 * sim.random.next() - 1)),
    cluster: {
      stores,
      pdMembers: 3,
      apiVersion,
      scatterRegions: true,
      storeCapacity,
      pdCapacity,
      tsoStepMs: scenario.tsoStepMs,
    },
  }, async (sim) => {
    const startMs = sim.clock.now();
    const currentRun = run = new Run(sim, scenario, sent);
    await currentRun.work();
    return async () => {
      await currentRun.check();
      if (scenario.maintenanceRounds > 0) await runMaintenance(sim, scenario);
      virtualMs = sim.clock.now() - startMs;
    };
  });
  assert.ok(run !== undefined);
  const { stats, history, raw, longestMs } = run;
  return { stats, history, raw, longestMs, virtualMs, trace: trace.digest(), requests: trace.requests };
}

async function runLayer(scenario: Scenario): Promise<ScenarioResult> {
  const { seed, layer, stores, clients, skewMs, faults, tsoStepMs } = scenario;
  const LayerWorkload = await LAYERS[layer]?.();
  if (LayerWorkload === undefined) {
    throw new RangeError(
      `Cannot simulate the layer "${layer}": expected one of ${Object.keys(LAYERS).join(", ")}`,
    );
  }
  const trace = new Trace();
  const apiVersion = LayerWorkload.isRaw ? "v2" : scenario.apiVersion;
  let run: LayerRun | undefined;
  let virtualMs = 0;
  await simulate(seed, {
    clients,
    mode: LayerWorkload.isRaw ? "both" : "txn",
    splitKeys: [],
    hasFaults: false,
    timeoutMs: TIMEOUT_MS,
    hasCorruptResponses: faults.includes("corrupt-responses"),
    interceptors: [trace.interceptor],
    skewMs: (sim) => Math.round(skewMs * (2 * sim.random.next() - 1)),
    cluster: { stores, pdMembers: 3, apiVersion, scatterRegions: true, tsoStepMs },
  }, async (sim) => {
    const startMs = sim.clock.now();
    run = new LayerRun(sim, scenario, new LayerWorkload(sim));
    await run.run();
    virtualMs = sim.clock.now() - startMs;
    return () => Promise.resolve();
  });
  assert.ok(run !== undefined);
  const [{ stats, longestMs }, { requests }] = [run, trace];
  return { stats, history: new History(), raw: [], longestMs, virtualMs, trace: trace.digest(), requests };
}

class Run {
  readonly stats: OutcomeStats = new OutcomeStats();
  readonly history: History = new History();
  readonly raw: RawOperation[] = [];
  longestMs = 0;
  readonly #sim: Simulation;
  readonly #scenario: Scenario;
  readonly #sent: ReadonlyMap<string, number>;
  readonly #lastReadByWorker = new Map<number, Map<string, string | undefined>>();
  readonly #steps: readonly StepFeature[];
  readonly #background: Promise<unknown>[] = [];
  readonly #state = { isStopped: false };
  readonly #overload: Overload | undefined;
  #stableClient: SimClient | undefined;
  #follower: Follower | undefined;
  #healedAt = Infinity;
  #values = 0;

  constructor(sim: Simulation, scenario: Scenario, sent: ReadonlyMap<string, number>) {
    this.#sim = sim;
    this.#scenario = scenario;
    this.#sent = sent;
    this.#steps = scenario.features.filter(isStep);
    this.#overload = scenario.serviceMs === 0 ? undefined : new Overload(sim, scenario);
  }

  /** Faults stop when the first worker finishes, while the others are still mid-operation. */
  async work(): Promise<void> {
    const { faults, meanMs, workers, features } = this.#scenario;
    const sim = this.#sim;
    if (features.includes("garbage-collection") || features.includes("change-feed")) {
      // This client never crashes, because no other would take over its feed and GC.
      this.#stableClient = await SimClient.open(sim.cluster, { timeoutMs: 60_000 });
      if (features.includes("change-feed")) this.#follow(this.#stableClient);
      if (features.includes("garbage-collection")) this.#background.push(this.#runGcLoop(this.#stableClient));
    }
    const nemesis = new Nemesis(sim, {
      clientsCrash: true,
      extraFaults: [...serverFaults(sim), ...this.#overload?.faults() ?? []],
      enabledFaults: new Set(faults),
      meanMs,
    });
    const stop = nemesis.start();
    const workerPromises = Array.from({ length: workers }, (_, worker) => this.#worker(worker));
    try {
      await Promise.race(workerPromises);
    } finally {
      await stop();
    }
    this.#healedAt = sim.clock.now();
    await Promise.all(workerPromises);
    this.#state.isStopped = true;
  }

  /** Checks that the healed cluster serves calls and that every reported result was correct. */
  async check(): Promise<void> {
    const { data, features } = this.#scenario;
    const sim = this.#sim;
    sim.cluster.setFeedFaults({});
    if (data !== "raw") await resolveOutcomes(sim, this.history);
    else await sim.sleep(40_000);
    const startMs = sim.clock.now();
    const client = await sim.addClient();
    if (data !== "raw") {
      for (const body of [this.#writeAll, this.#writeAll]) {
        const outcome = await runCall(sim, this.history, { client, body });
        assert.equal(outcome, "committed", "after the faults stopped, a transaction fails");
      }
      for (let readMethod = 0; readMethod < 4; readMethod++) {
        const body = async (reads: Pick<RecordedTxn, "read">): Promise<void> =>
          void await reads.read(KEYS, readMethod);
        const outcome = await runSnapshot(sim, this.history, { client, body });
        assert.equal(outcome, "committed", "after the faults stopped, a snapshot cannot be read");
      }
      this.history.check();
    }
    if (data !== "txn") {
      for (const key of RAW_KEYS) {
        const found = await readRaw({ sim, client, sent: this.#sent, seen: new Map() }, key);
        assert.equal(found.length, 1, "after the faults stopped, raw data cannot be read");
        this.raw.push(...found);
      }
    }
    const elapsedMs = sim.clock.now() - startMs;
    assert.ok(elapsedMs < MAX_FAULT_FREE_MS, `after the faults stopped, a few calls take ${elapsedMs} ms`);
    if (this.#follower !== undefined) {
      const { ts } = await client.client.snapshot();
      await this.#follower.waitForTs(ts);
    }
    await Promise.all(this.#background);
    await this.#overload?.check();
    if (features.includes("garbage-collection")) {
      await client.client.gc({ keepMs: 0 });
      for await (const lock of client.client.locks.scan({})) assert.fail(`${lock.lockVersion} has a lock`);
    }
    await this.#stableClient?.client.close();
  }

  readonly #writeAll = async (txn: RecordedTxn): Promise<void> => {
    await txn.read(KEYS, 0);
    for (const key of KEYS) txn.put(key, this.#next());
  };

  readonly #next = (): string => String(++this.#values);

  async #worker(worker: number): Promise<void> {
    const { steps, pauseMs } = this.#scenario;
    const { clock, random } = this.#sim;
    for (let i = 0; i < steps; i++) {
      const startMs = clock.now();
      const feature = random.pick(this.#steps);
      await this.#step(feature, worker);
      const endMs = clock.now();
      if (endMs > this.#healedAt) {
        const elapsedMs = endMs - Math.max(startMs, this.#healedAt);
        this.longestMs = Math.max(this.longestMs, elapsedMs);
        assert.ok(
          elapsedMs < MAX_RECOVERY_MS,
          `one of the ${feature} takes ${elapsedMs} ms after the faults stopped`,
        );
      }
      await this.#sim.sleep(pauseMs * random.next());
    }
  }

  async #step(feature: StepFeature, worker: number): Promise<void> {
    const sim = this.#sim;
    const { random } = sim;
    const client = sim.clientOf(worker);
    const scope: KeyValueSource = { keys: KEYS, next: this.#next };
    const cancelsOneIn = this.#scenario.cancelsOneIn || Infinity;
    switch (feature) {
      case "raw": {
        const lastRead = this.#lastReadByWorker.get(worker) ?? new Map<string, string | undefined>();
        this.#lastReadByWorker.set(worker, lastRead);
        const step = { sim, client, sent: this.#sent, seen: lastRead };
        this.raw.push(...await actRaw(step, random.pick(RAW_KEYS), this.#next()));
        return;
      }
      case "snapshots":
      case "stale-reads": {
        const options = feature === "snapshots" ? {} : { staleMs: 1 + random.int(5_000) };
        const body = async (reads: Pick<RecordedTxn, "read">): Promise<void> => {
          for (let i = random.int(3); i >= 0; i--) {
            await reads.read(sample(sim, KEYS, 1 + random.int(5)), random.int(4));
          }
        };
        const snapshot = { client, options: { ...randomReplicaRead(sim), ...options }, body };
        return this.stats.add(await runSnapshot(sim, this.history, snapshot));
      }
      case "pipelined": {
        const options = { pipelined: { flushBytes: random.pick([1, 30, 1_000]) } };
        const body = repeated(sim, 8, (txn) => randomPipelinedOperation(sim, txn, scope));
        const run = random.int(3) === 0 ? runCall : runTxn;
        return this.stats.add(await run(sim, this.history, { client, options, cancelsOneIn, body }));
      }
      case "calls": {
        const options = { ...this.#options(), pessimisticAfter: random.pick([1, 2, 5, 10]) };
        const body = repeated(sim, 5, (txn) => randomOperation(sim, txn, scope));
        return this.stats.add(await runCall(sim, this.history, { client, options, cancelsOneIn, body }));
      }
      default: {
        const options = { ...this.#options(), causalConsistency: random.int(8) === 0 };
        const body = repeated(sim, 5, (txn) => randomOperation(sim, txn, scope));
        const txn = { client, options, cancelsOneIn, readsPastOneIn: 10, body };
        this.stats.add(await runTxn(sim, this.history, txn));
      }
    }
  }

  #options(): BeginOptions {
    const { random } = this.#sim;
    return {
      ...randomOptions(this.#sim, this.stats),
      replicaRead: randomReplicaRead(this.#sim).replicaRead,
      fairLocking: random.int(2) === 0,
      assertions: random.pick(["off", "fast", "strict"] as const),
      onFullDisk: random.pick(["refuse", "write-almost-full", "write-full"] as const),
      syncLog: random.int(4) === 0,
    };
  }

  #follow(stableClient: SimClient): void {
    this.#follower = new Follower(this.#sim, stableClient, KEYS);
    const followPromise = this.#follower.run();
    // Awaited in `check()`.
    followPromise.catch(() => {});
    this.#background.push(followPromise, injectFeedFaults(this.#sim, this.#state));
  }

  /** Runs GC at random intervals, up to the newest safe point that readers allow. */
  async #runGcLoop({ client }: SimClient): Promise<void> {
    const { random } = this.#sim;
    while (!this.#state.isStopped) {
      await this.#sim.sleep(this.#scenario.pauseMs * 10 * random.next());
      try {
        await client.gc({ keepMs: random.pick([0, 500, 20_000]) });
      } catch (error) {
        if (!TikvError.is(error)) throw error;
      }
    }
  }
}

type StepFeature = Exclude<Feature, "garbage-collection" | "change-feed">;

function isStep(feature: Feature): feature is StepFeature {
  return feature !== "garbage-collection" && feature !== "change-feed";
}

function repeated(
  { random }: Simulation,
  maxCount: number,
  operation: (txn: RecordedTxn) => Promise<void>,
): (txn: RecordedTxn) => Promise<void> {
  return async (txn) => {
    for (let i = random.int(maxCount); i >= 0; i--) await operation(txn);
  };
}

const KEYS = ["a", "b", "e", "f", "h", "j", "m", "n", "o", "q"];
const RAW_KEYS = ["b", "g", "k", "r"];

/** A step makes up to ten calls, each of which may wait for a crashed client's locks to expire. */
const MAX_RECOVERY_MS = 120_000;
/** The maximum duration of a few calls on a healthy cluster. */
const MAX_FAULT_FREE_MS = 5_000;
const TIMEOUT_MS = 3_600_000;
