// SPDX-License-Identifier: Apache-2.0
// Concurrent transactions with random operations. Every read must satisfy snapshot isolation, and every
// reported outcome must match the stored data.

import assert from "node:assert/strict";
import { test } from "node:test";
import { randomOperation } from "./actions.ts";
import { History } from "./history.ts";
import { type RecordedTxn, resolveOutcomes, runCall, runSnapshot, runTxn } from "./recorded.ts";
import { forEachSeed } from "./seeds.ts";
import { simulate } from "./simulation.ts";
import { OutcomeStats, randomOptions, randomReplicaRead, runWorkers, sample } from "./workers.ts";

const KEYS = ["a", "b", "e", "f", "h", "j", "m", "n", "s", "z"];

test("random transactions read consistent snapshots, commit in order and report correct outcomes", async () => {
  const stats = new OutcomeStats();
  const isDefaultSeeds = await forEachSeed(6, (seed) =>
    simulate(seed, {}, async (sim) => {
      const history = new History();
      const { random } = sim;
      let value = 0;
      const scope = { keys: KEYS, next: () => String(value++) };
      const runOperations = async (txn: RecordedTxn): Promise<void> => {
        for (let i = random.int(5); i >= 0; i--) await randomOperation(sim, txn, scope);
      };
      await runWorkers(sim, {
        workers: 6,
        steps: 10,
        stats,
        step: async (client) => {
          if (random.int(4) === 0) {
            const options = randomReplicaRead(sim);
            return await runSnapshot(sim, history, {
              client,
              options: random.int(4) === 0 ? { ...options, staleMs: random.int(3_000) } : options,
              body: async (reads) => {
                for (let i = random.int(3); i >= 0; i--) {
                  await reads.read(sample(sim, KEYS, 1 + random.int(5)), random.int(4));
                }
              },
            });
          }
          const options = randomOptions(sim, stats);
          const run = random.int(3) === 0 ? runCall : runTxn;
          const pessimisticAfter = random.pick([1, 2, 10]);
          return await run(sim, history, {
            client,
            options: run === runCall ? { ...options, pessimisticAfter } : options,
            body: runOperations,
          });
        },
      });
      return async () => {
        await resolveOutcomes(sim, history);
        const client = await sim.addClient();
        for (let readMethod = 0; readMethod < 4; readMethod++) {
          await runSnapshot(sim, history, {
            client,
            body: async (reads) => void await reads.read(KEYS, readMethod),
          });
        }
        history.check();
      };
    }));
  console.log(`everything: ${stats}`);
  if (isDefaultSeeds) assert.ok(stats.commitRatio > 0.15);
  for (const path of ["1pc", "async", "2pc"]) {
    if (isDefaultSeeds) assert.ok((stats.paths[path] ?? 0) > 5, `${path} is rare`);
  }
});
