// SPDX-License-Identifier: Apache-2.0
// Runs a layer's workload under a scenario's faults, beside transactions that keep its keys locked for seconds.
// Liveness: once the faults stop, calls get a long timeout, and every one must succeed.

import { type Client, TikvError } from "../../../mod.ts";
import { Nemesis } from "../nemesis.ts";
import { SimClient, type Simulation } from "../simulation.ts";
import type { Scenario } from "../simulator/scenario.ts";
import { serverFaults } from "../simulator/server_faults.ts";
import { outcomeOf, OutcomeStats, sample } from "../workers.ts";
import { perClient, type Workload } from "./workload.ts";

export class LayerRun {
  readonly stats = new OutcomeStats();
  /** The longest step after the faults stopped. */
  longestMs = 0;
  readonly #sim: Simulation;
  readonly #scenario: Scenario;
  readonly #workload: Workload;
  readonly #withLongTimeout = perClient((client) => client.with({ timeoutMs: TIMEOUT_MS }));
  #isHealed = false;
  #isDone = false;

  constructor(sim: Simulation, scenario: Scenario, workload: Workload) {
    this.#sim = sim;
    this.#scenario = scenario;
    this.#workload = workload;
  }

  async run(): Promise<void> {
    const [sim, workload, { faults, meanMs, workers, steps }] = [this.#sim, this.#workload, this.#scenario];
    for (const key of workload.splitKeys) await sim.cluster.split(key);
    const { client } = await SimClient.open(sim.cluster, { timeoutMs: TIMEOUT_MS });
    await workload.start?.(client);
    const options = {
      clientsCrash: true,
      extraFaults: serverFaults(sim),
      enabledFaults: new Set(faults),
      meanMs,
    };
    const stop = new Nemesis(sim, options).start();
    const holders = Promise.all([this.#holdKeys(client), this.#holdKeys(client)]);
    // The faults stop when the first worker has done its steps, while the others are still in a call.
    const firstDone = Promise.withResolvers<void>();
    const all = Promise.all(Array.from({ length: workers }, async (_, worker) => {
      for (let step = 0; step < steps && !this.#isHealed; step++) await this.#stepUnderFaults(worker);
      firstDone.resolve();
      await healed;
      for (let step = 0; step < HEALED_STEPS; step++) await this.#stepHealed(worker);
    }));
    const healed: Promise<void> = firstDone.promise.then(stop).then(() => void (this.#isHealed = true));
    await Promise.all([all.finally(() => this.#isDone = true), holders]);
    // Wait for delayed requests to arrive and all lock TTLs to expire.
    await sim.sleep(40_000);
    await workload.check(client);
    await client.close();
  }

  async #stepUnderFaults(worker: number): Promise<void> {
    const client = this.#sim.clientOf(worker);
    this.stats.add(await outcomeOf(client, () => this.#workload.step(client.client)));
    await this.#sim.sleep(Math.min(this.#scenario.pauseMs, MAX_PAUSE_MS) * this.#sim.random.next());
  }

  async #stepHealed(worker: number): Promise<void> {
    const startedAt = this.#sim.clock.now();
    try {
      await this.#workload.step(this.#withLongTimeout(this.#sim.clientOf(worker).client));
    } catch (cause) {
      throw TikvError.is(cause)
        ? new Error(`After the faults stopped, a call fails: ${cause}`, { cause })
        : cause;
    }
    this.longestMs = Math.max(this.longestMs, this.#sim.clock.now() - startedAt);
  }

  /** Locks one hot key after the other, and writes nothing. */
  async #holdKeys(client: Client): Promise<void> {
    const { random } = this.#sim;
    while (!this.#isDone) {
      await this.#sim.sleep(2_000 * random.next());
      await client.transaction(async (txn) => {
        const keys = await txn.scanKeys({ prefix: this.#workload.hotPrefix }, { limit: 16 }).toArray();
        await txn.lock(sample(this.#sim, keys, 1));
        await this.#sim.sleep(random.pick([50, 500, 3_000]));
      }, { mode: "pessimistic" }).catch((error) => {
        if (!TikvError.is(error)) throw error;
      });
    }
  }
}

/** Exceeds the TTL of a crashed client's locks, the longest delay of a request, and a queue of slow holders. */
const TIMEOUT_MS = 120_000;
const HEALED_STEPS = 3;
/** Longer pauses would leave no contention. */
const MAX_PAUSE_MS = 100;
