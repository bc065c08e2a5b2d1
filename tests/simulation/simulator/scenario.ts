// SPDX-License-Identifier: Apache-2.0
// What a seed draws: the cluster, who works on it, with what, and what goes wrong.

import { SeededRandom } from "../../../src/testing/mod.ts";
import { TROUBLES } from "../nemesis.ts";
import type { DataMode } from "../simulation.ts";
import { SERVER_TROUBLES } from "./server_troubles.ts";

/** What workers do. */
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

/** One of the things that workers do. */
export type Feature = (typeof FEATURES)[number];

/** All that a run is made of. The same scenario is the same run. */
export interface Scenario {
  readonly seed: number;
  readonly data: DataMode;
  readonly apiVersion: "v1" | "v2";
  readonly stores: number;
  readonly clients: number;
  readonly workers: number;
  /** What each worker does before the trouble ends. */
  readonly steps: number;
  /** The longest time between two of them. */
  readonly pauseMs: number;
  /** How many calls there are for one that is given up; 0 for none. */
  readonly givesUpOneIn: number;
  /** How far the clocks of clients are off, at most. */
  readonly skewMs: number;
  readonly features: readonly Feature[];
  readonly troubles: readonly string[];
  /** The time between two troubles, on average. */
  readonly meanMs: number;
  /** Rounds of GC, pipelined transactions, flashback and feeds together, after the workers are done. */
  readonly maintenanceRounds: number;
}

/** Draws the scenario of a seed. */
export function scenarioOf(seed: number): Scenario {
  // A sequence of its own: whoever changes a scenario does not change what happens in it.
  const random = new SeededRandom(seed + 3_000_003);
  const data = random.pick(["txn", "txn", "txn", "both", "both", "raw"] as const);
  const some = <T>(list: readonly T[], oneIn: number): T[] => list.filter(() => random.int(oneIn) === 0);
  const always: readonly Feature[] = data === "txn" ? ["transactions"] : data === "raw" ? ["raw"] : [
    "transactions",
    "raw",
  ];
  const drawn = some(FEATURES, 2);
  return {
    seed,
    data,
    apiVersion: data === "both" ? "v2" : random.pick(["v1", "v1", "v2"] as const),
    stores: 3 + random.int(7),
    clients: 2 + random.int(4),
    workers: 3 + random.int(6),
    steps: 4 + random.int(12),
    pauseMs: random.pick([30, 60, 60, 500, 5_000]),
    givesUpOneIn: random.pick([0, 4, 8]),
    skewMs: random.pick([0, 0, 500, 60_000]),
    features: FEATURES.filter((name) => always.includes(name) || (drawn.includes(name) && fits(name, data))),
    troubles: some([...TROUBLES, ...SERVER_TROUBLES], 2),
    meanMs: random.pick([15, 50, 150, 400]),
    maintenanceRounds: data !== "raw" && random.int(12) === 0 ? 2 : 0,
  };
}

function fits(feature: Feature, data: DataMode): boolean {
  if (data === "both") return true;
  return (feature === "raw") === (data === "raw");
}

/** Takes the place of some of what was drawn, as `--with` of `deno task simulate` gives it. */
export function changedScenario(scenario: Scenario, changes: Readonly<Record<string, unknown>>): Scenario {
  for (const [name, value] of Object.entries(changes)) {
    const drawn = scenario[name as keyof Scenario];
    const isSame = typeof drawn === typeof value && Array.isArray(drawn) === Array.isArray(value);
    if (drawn === undefined || name === "seed" || !isSame) {
      const known = Object.keys(scenario).filter((other) => other !== "seed").join(", ");
      throw new RangeError(
        `Cannot change the scenario: "${name}" is ${
          JSON.stringify(value)
        }, expected one of ${known} and its type`,
      );
    }
  }
  return { ...scenario, ...changes };
}
