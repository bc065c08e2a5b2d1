// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { TransactionOptions } from "../../mod.ts";
import { ProgramChecker } from "./program_checker.ts";
import { BINS, generate, type Program, sell } from "./programs.ts";
import { forEachSeed } from "./seeds.ts";
import { SimClient, simulate } from "./simulation.ts";

async function runPrograms(
  seed: number,
  { hasFaults, hiddenOptions, program }: {
    readonly hasFaults: boolean;
    readonly hiddenOptions?: TransactionOptions;
    readonly program?: Program;
  },
): Promise<{ anomalies: string[]; counts: Record<string, number> }> {
  const result = { anomalies: [] as string[], counts: {} };
  await simulate(seed, { hasFaults, clients: 1 + seed % 4, timeoutMs: 3_600_000 }, async (sim) => {
    const { random } = sim;
    const checker = new ProgramChecker({
      prefix: "",
      random,
      sleep: (ms) => sim.sleep(ms),
      ...hiddenOptions && { hiddenOptions },
    });
    await checker.run(sim.clientOf(0), (db) => Promise.resolve(BINS.forEach((bin) => db.put(bin, 12n))));
    await Promise.all(Array.from({ length: 16 }, async (_, worker) => {
      for (let step = 0; step < 5; step++) {
        const client = sim.clientOf(worker);
        await (program === undefined
          ? checker.runRandom(client, generate(random))
          : checker.run(client, program));
      }
    }));
    return async () => {
      // Abandoned callbacks finish, and abandoned locks expire.
      await sim.sleep(30_000);
      await using reader = (await SimClient.open(sim.cluster, {})).client;
      Object.assign(result, { anomalies: await checker.check(reader), counts: checker.counts });
    };
  });
  return result;
}

test("generated callbacks keep the guarantees of their options, with aborts, crashes and faults", async () => {
  const totals: Record<string, number> = {};
  const isDefaultSeeds = await forEachSeed(6, async (seed) => {
    const { anomalies, counts } = await runPrograms(seed, { hasFaults: seed % 3 > 0 });
    assert.deepEqual(anomalies, []);
    for (const [name, count] of Object.entries(counts)) totals[name] = (totals[name] ?? 0) + count;
  });
  console.log(`programs: ${JSON.stringify(totals)}`);
  if (!isDefaultSeeds) return;
  for (const name of ["returned", "threw", "aborted", "preLocked"]) assert.ok(totals[name] ?? 0, name);
});

test("the checker accepts concurrent sales, and detects a retry that changes to pessimistic mode", async () => {
  assert.deepEqual((await runPrograms(3, { hasFaults: false, program: sell })).anomalies, []);
  const hiddenOptions = { pessimisticAfter: 1 };
  const { anomalies } = await runPrograms(3, { hasFaults: false, program: sell, hiddenOptions });
  assert.match(anomalies[0] ?? "", /it saw/);
});
