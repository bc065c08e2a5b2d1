// SPDX-License-Identifier: Apache-2.0

import type { Scenario } from "./scenario.ts";

/** Returns the smallest failing variant of a failing scenario that is found within `tries` runs. */
export async function shrink(
  scenario: Scenario,
  fails: (smaller: Scenario) => Promise<boolean>,
  tries: number = 60,
): Promise<Scenario> {
  let best = scenario;
  let left = tries;
  for (let hasShrunk = true; hasShrunk && left > 0;) {
    hasShrunk = false;
    for (const change of changesOf(best)) {
      if (left-- <= 0) break;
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
function changesOf(scenario: Scenario): Partial<Scenario>[] {
  const { steps, workers, clients, stores, troubles, features, skewMs, givesUpOneIn } = scenario;
  const changes: Partial<Scenario>[] = [];
  const half = Math.ceil(troubles.length / 2);
  if (troubles.length > 3) {
    changes.push({ troubles: troubles.slice(half) }, { troubles: troubles.slice(0, half) });
  }
  if (scenario.maintenanceRounds > 0) changes.push({ maintenanceRounds: scenario.maintenanceRounds - 1 });
  if (steps > 1) changes.push({ steps: Math.floor(steps / 2) });
  if (workers > 1) changes.push({ workers: Math.floor(workers / 2) });
  for (const name of troubles) changes.push({ troubles: troubles.filter((other) => other !== name) });
  if (features.length > 1) {
    for (const name of features) changes.push({ features: features.filter((other) => other !== name) });
  }
  if (clients > 1) changes.push({ clients: clients - 1 });
  if (stores > 3) changes.push({ stores: 3 });
  if (skewMs > 0) changes.push({ skewMs: 0 });
  if (givesUpOneIn > 0) changes.push({ givesUpOneIn: 0 });
  return changes;
}
