// SPDX-License-Identifier: Apache-2.0
// Derives the cluster, clients, workload and faults of a run from its seed.

import { SeededRandom } from "../../../src/testing/mod.ts";
import { FAULTS } from "../nemesis.ts";
import type { DataMode } from "../simulation.ts";
import { OVERLOAD_FAULTS } from "./overload.ts";
import { SERVER_FAULTS } from "./server_faults.ts";

/** The workloads that a scenario can enable. */
export const FEATURES = [
  "transactions",
  "calls",
  "pipelined",
  "snapshots",
  "stale-reads",
  "raw",
  "garbage-collection",
  "change-feed",
] as const;

export type Feature = (typeof FEATURES)[number];

/** Fully determines a run. */
export interface Scenario {
  readonly seed: number;
  readonly data: DataMode;
  readonly apiVersion: "v1" | "v2";
  readonly stores: number;
  readonly clients: number;
  readonly workers: number;
  /** Steps per worker. */
  readonly steps: number;
  /** The maximum pause between steps. */
  readonly pauseMs: number;
  /** One in this many calls gets a short timeout or an abort; 0 for none. */
  readonly cancelsOneIn: number;
  /** The maximum clock skew of clients. */
  readonly skewMs: number;
  readonly features: readonly Feature[];
  readonly faults: readonly string[];
  /** The mean interval between faults. */
  readonly meanMs: number;
  /** Rounds of GC, pipelined transactions, flashback and feeds together, after the workers are done. */
  readonly maintenanceRounds: number;
  /** The service time of a request on a store; 0 for a cluster without a capacity. */
  readonly serviceMs: number;
  /** Workers per store. */
  readonly concurrency: number;
  /** The service time of a request on PD, if the stores have a capacity. */
  readonly pdServiceMs: number;
  /** The multiple of a store's capacity that is offered after the faults. */
  readonly overload: number;
  readonly tsoStepMs: number;
  /** A key of `LAYERS`, whose workload then replaces the features; empty for none. Set it with `--with`. */
  readonly layer: string;
}

export function generateScenario(seed: number): Scenario {
  // A separate generator, so that overriding a field does not shift the run's random draws.
  const random = new SeededRandom(seed + 3_000_003);
  const data = random.pick(["txn", "txn", "txn", "both", "both", "raw"] as const);
  const randomSubset = <T>(list: readonly T[], oneIn: number): T[] =>
    list.filter(() => random.int(oneIn) === 0);
  const requiredFeatures: readonly Feature[] = data === "txn"
    ? ["transactions"]
    : data === "raw"
    ? ["raw"]
    : [
      "transactions",
      "raw",
    ];
  const drawn = randomSubset(FEATURES, 2);
  const scenario = {
    seed,
    data,
    apiVersion: data === "both" ? "v2" : random.pick(["v1", "v1", "v2"] as const),
    stores: 3 + random.int(7),
    clients: 2 + random.int(4),
    workers: 3 + random.int(6),
    steps: 4 + random.int(12),
    pauseMs: random.pick([30, 60, 60, 500, 5_000]),
    cancelsOneIn: random.pick([0, 4, 8]),
    skewMs: random.pick([0, 0, 500, 60_000]),
    features: FEATURES.filter((name) =>
      requiredFeatures.includes(name) || (drawn.includes(name) && isSupported(name, data))
    ),
    faults: randomSubset([...FAULTS, ...SERVER_FAULTS], 2),
    meanMs: random.pick([15, 50, 150, 400]),
    maintenanceRounds: data !== "raw" && random.int(12) === 0 ? 2 : 0,
  };
  const hasCapacity = random.int(6) === 0;
  const concurrency = random.pick([1, 2, 4]);
  return {
    ...scenario,
    faults: hasCapacity
      ? [...scenario.faults, "burst", ...randomSubset(OVERLOAD_FAULTS.slice(1), 2)]
      : scenario.faults,
    serviceMs: hasCapacity ? concurrency * random.pick([5, 10]) : 0,
    concurrency,
    pdServiceMs: random.pick([0, 0.1, 0.5]),
    overload: random.pick([1.5, 2, 4]),
    tsoStepMs: random.pick([1, 50]),
    layer: "",
  };
}

function isSupported(feature: Feature, data: DataMode): boolean {
  if (data === "both") return true;
  return (feature === "raw") === (data === "raw");
}

/** Applies the overrides of `deno task simulate --with`. */
export function overrideScenario(scenario: Scenario, changes: Readonly<Record<string, unknown>>): Scenario {
  for (const [name, value] of Object.entries(changes)) {
    const drawn = scenario[name as keyof Scenario];
    const isSame = typeof drawn === typeof value && Array.isArray(drawn) === Array.isArray(value);
    if (drawn === undefined || name === "seed" || !isSame) {
      const knownFields = Object.keys(scenario).filter((other) => other !== "seed").join(", ");
      throw new RangeError(
        `Cannot change the scenario: "${name}" is ${
          JSON.stringify(value)
        }, expected one of ${knownFields} and its type`,
      );
    }
  }
  return { ...scenario, ...changes };
}

/** Returns the smallest failing variant of a failing scenario that is found within `maxAttempts` runs. */
export async function shrink(
  scenario: Scenario,
  fails: (smaller: Scenario) => Promise<boolean>,
  maxAttempts: number = 60,
): Promise<Scenario> {
  let best = scenario;
  let remaining = maxAttempts;
  for (let hasShrunk = true; hasShrunk && remaining > 0;) {
    hasShrunk = false;
    for (const change of shrinkCandidates(best)) {
      if (remaining-- <= 0) break;
      const smaller = { ...best, ...change };
      if (!await fails(smaller)) continue;
      best = smaller;
      hasShrunk = true;
      break;
    }
  }
  return best;
}

/** Returns candidate reductions, largest first. */
function shrinkCandidates(scenario: Scenario): Partial<Scenario>[] {
  const { steps, workers, clients, stores, faults, features, skewMs, cancelsOneIn } = scenario;
  const changes: Partial<Scenario>[] = [];
  const half = Math.ceil(faults.length / 2);
  if (faults.length > 3) {
    changes.push({ faults: faults.slice(half) }, { faults: faults.slice(0, half) });
  }
  if (scenario.maintenanceRounds > 0) changes.push({ maintenanceRounds: scenario.maintenanceRounds - 1 });
  if (scenario.serviceMs > 0) changes.push({ serviceMs: 0 });
  if (steps > 1) changes.push({ steps: Math.floor(steps / 2) });
  if (workers > 1) changes.push({ workers: Math.floor(workers / 2) });
  for (const name of faults) changes.push({ faults: faults.filter((other) => other !== name) });
  if (features.length > 1) {
    for (const name of features) changes.push({ features: features.filter((other) => other !== name) });
  }
  if (clients > 1) changes.push({ clients: clients - 1 });
  if (stores > 3) changes.push({ stores: 3 });
  if (skewMs > 0) changes.push({ skewMs: 0 });
  if (cancelsOneIn > 0) changes.push({ cancelsOneIn: 0 });
  return changes;
}
