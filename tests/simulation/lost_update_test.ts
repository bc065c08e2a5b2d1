// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { History } from "./history.ts";
import { resolveOutcomes, runCall, runSnapshot, runTxn, valueOf } from "./recorded.ts";
import { forEachSeed } from "./seeds.ts";
import { simulate } from "./simulation.ts";
import { OutcomeStats, randomOptions, runWorkers } from "./workers.ts";

const COUNTERS = ["c", "k"];

for (const readMethod of ["get()", "getForUpdate()"] as const) {
  test(`lost update: a counter equals the number of committed increments (${readMethod})`, async () => {
    const stats = new OutcomeStats();
    const isDefaultSeeds = await forEachSeed(3, (seed) =>
      simulate(seed, {}, async (sim) => {
        const history = new History();
        await runWorkers(sim, {
          workers: 5,
          steps: 8,
          stats,
          step: (client) => {
            const { random } = sim;
            const key = random.pick(COUNTERS);
            const options = randomOptions(sim, stats);
            const run = random.int(2) === 0 ? runCall : runTxn;
            return run(sim, history, {
              client,
              readsPastOneIn: 3,
              cancelsOneIn: 6,
              options: run === runCall ? { ...options, pessimisticAfter: 3 } : options,
              body: async (txn) => {
                const before = readMethod === "get()" ? await txn.get(key) : await txn.getForUpdate(key);
                txn.put(key, String(1 + Number(valueOf(before) ?? "0")));
              },
            });
          },
        });
        return async () => {
          await resolveOutcomes(sim, history);
          const client = await sim.addClient();
          await runSnapshot(sim, history, {
            client,
            body: async (reads) => {
              for (const key of COUNTERS) {
                const successes = history.committed.filter(({ writes }) => writes.has(key)).length;
                assert.equal(Number(valueOf(await reads.get(key)) ?? "0"), successes, `increments of ${key}`);
              }
            },
          });
          history.check();
        };
      }));
    console.log(`lost update, ${readMethod}: ${stats}`);
    if (isDefaultSeeds) assert.ok(stats.commitRatio > 0.15);
  });
}
