// SPDX-License-Identifier: Apache-2.0
// Load on a cluster with a capacity: bursts among the other faults, and a sustained overload once they have
// stopped. Each call writes a key of its own in the first region, so its outcome can be verified.

import assert from "node:assert/strict";
import { offerLoad, type Phase, summarize } from "../../../bench/overload/open_loop.ts";
import { utf8Decode } from "../../../src/bytes/utf8.ts";
import { kindOf } from "../../../src/errors.ts";
import type { Capacity } from "../../../src/playground/mod.ts";
import type { FaultKind } from "../nemesis.ts";
import { MARKER_SEPARATOR } from "../recorded.ts";
import { ClientCrashed, type SimClient, type Simulation } from "../simulation.ts";
import type { Scenario } from "./scenario.ts";
import { exclusiveFault } from "./server_faults.ts";

export const OVERLOAD_FAULTS = ["burst", "lose-capacity"] as const;

/** Sorts before every split. The other workloads ignore marker keys. */
const PREFIX = `!load${MARKER_SEPARATOR}`;
const TIMEOUT_MS = 2_000;
const OVERLOAD_MS = 8_000;
const RECOVERY_MS = 4_000;

export function storeCapacityOf({ serviceMs, concurrency }: Scenario): Capacity | undefined {
  return serviceMs === 0 ? undefined : { serviceMs, concurrency };
}

export class Overload {
  readonly #sim: Simulation;
  readonly #scenario: Scenario;
  /** Whether each call's write was applied; undefined if that is unknown. */
  readonly #isApplied = new Map<string, boolean | undefined>();
  readonly #bursts: Promise<unknown>[] = [];
  readonly #unexpectedErrors: unknown[] = [];

  constructor(sim: Simulation, scenario: Scenario) {
    this.#sim = sim;
    this.#scenario = scenario;
  }

  faults(): FaultKind[] {
    const { cluster, random } = this.#sim;
    const { serviceMs, concurrency } = this.#scenario;
    const burst = exclusiveFault(this.#sim, {
      name: "burst",
      weight: 4,
      make: () => ({
        begin: () => {
          if (this.#bursts.length === MAX_BURSTS) return;
          const phase = { rate: this.#callsPerSecond * random.pick([2, 4, 10]), ms: 100 + random.int(900) };
          this.#bursts.push(this.#offer([phase], () => this.#sim.clientOf(random.int(8))));
        },
        end: () => {},
        maxDurationMs: 4_000,
      }),
    });
    const loseCapacity = exclusiveFault(this.#sim, {
      name: "lose-capacity",
      weight: 2,
      make: () => {
        const { id } = random.pick(cluster.stores());
        return {
          begin: () =>
            cluster.setStoreCapacity(id, { serviceMs: serviceMs * random.pick([2, 10]), concurrency }),
          end: () => cluster.setStoreCapacity(id, { serviceMs, concurrency }),
          maxDurationMs: 4_000,
        };
      },
    });
    return [burst, loseCapacity];
  }

  /** Overloads the healed cluster through the clients that have lived through the faults. */
  async check(): Promise<void> {
    const sim = this.#sim;
    const { overload, clients, data } = this.#scenario;
    await Promise.all(this.#bursts);
    const capacity = this.#callsPerSecond;
    let turn = 0;
    const samples = await this.#offer(
      [{ rate: overload * capacity, ms: OVERLOAD_MS }, { rate: capacity / 2, ms: RECOVERY_MS }],
      () => sim.clientOf(turn++ % clients),
    );
    const summary = summarize(samples, { overloadMs: OVERLOAD_MS, totalMs: OVERLOAD_MS + RECOVERY_MS });
    const report = `at ${overload} times ${capacity} calls per second: ${JSON.stringify(summary)}`;
    assert.deepEqual(this.#unexpectedErrors, []);
    assert.ok(summary.goodput >= 0.8 * capacity, `goodput is too low ${report}`);
    assert.ok(summary.undetermined < 0.001, `writes are undetermined ${report}`);
    assert.ok(summary.recoveryMs <= 3_000, `recovery is too slow ${report}`);

    const { client } = sim.clientOf(0);
    const reader = data === "raw" ? client.raw : await client.snapshot();
    const stored = new Set(
      await Array.fromAsync(reader.scan({ prefix: PREFIX }), ({ key }) => utf8Decode(key)),
    );
    for (const [key, isApplied] of this.#isApplied) {
      if (isApplied !== undefined) assert.equal(stored.has(key), isApplied, `the outcome of writing ${key}`);
    }
  }

  /** A transaction sends two requests, and a raw write one. */
  get #callsPerSecond(): number {
    const { serviceMs, concurrency, data } = this.#scenario;
    return concurrency * 1_000 / serviceMs / (data === "raw" ? 1 : 2);
  }

  #offer(phases: readonly Phase[], nextClient: () => SimClient): ReturnType<typeof offerLoad> {
    return offerLoad(this.#sim.clock, { phases, call: () => this.#write(nextClient()) });
  }

  async #write(caller: SimClient): Promise<void> {
    const key = `${PREFIX}${this.#isApplied.size}`;
    const options = { timeoutMs: TIMEOUT_MS };
    const { client } = caller;
    this.#isApplied.set(key, undefined);
    try {
      await caller.race<unknown>(
        this.#scenario.data === "raw"
          ? client.raw.put(key, key, options)
          : client.transaction(async (txn) => {
            await txn.get(key);
            await txn.put(key, key);
          }, options),
      );
      this.#isApplied.set(key, true);
    } catch (error) {
      const kind = kindOf(error);
      if (error instanceof ClientCrashed || kind === "undetermined") throw error;
      this.#isApplied.set(key, false);
      if (kind === "other") this.#unexpectedErrors.push(error);
      throw error;
    }
  }
}

/** Bounds the cost of a run. */
const MAX_BURSTS = 3;
