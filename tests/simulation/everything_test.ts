// SPDX-License-Identifier: Apache-2.0
// Concurrent transactions with random operations. Every read must satisfy snapshot isolation, and every
// reported outcome must match the stored data.

import assert from "node:assert/strict";
import { test } from "node:test";
import { actOnce } from "./actions.ts";
import { History } from "./history.ts";
import { type RecordedTxn, runCall, runSnapshot, runTxn, settleFates } from "./recorded.ts";
import { forEachSeed } from "./seeds.ts";
import { simulate } from "./simulation.ts";
import { anyOptions, anyReplica, runWorkers, someOf, Tally } from "./workers.ts";

const KEYS = ["a", "b", "e", "f", "h", "j", "m", "n", "s", "z"];

test("[T-01] [T-03] [T-21] random transactions read consistent snapshots, commit in order and report correct outcomes", async () => {
  const tally = new Tally();
  const isGate = await forEachSeed(6, (seed) =>
    simulate(seed, {}, async (sim) => {
      const history = new History();
      const { random } = sim;
      let value = 0;
      const scope = { keys: KEYS, next: () => String(value++) };
      const act = async (txn: RecordedTxn): Promise<void> => {
        for (let i = random.int(5); i >= 0; i--) await actOnce(sim, txn, scope);
      };
      await runWorkers(sim, {
        workers: 6,
        steps: 10,
        tally,
        step: async (client) => {
          if (random.int(4) === 0) {
            const options = anyReplica(sim);
            return await runSnapshot(sim, history, {
              client,
              options: random.int(4) === 0 ? { ...options, staleMs: random.int(3_000) } : options,
              body: async (reads) => {
                for (let i = random.int(3); i >= 0; i--) {
                  await reads.read(someOf(sim, KEYS, 1 + random.int(5)), random.int(4));
                }
              },
            });
          }
          const options = anyOptions(sim, tally);
          const run = random.int(3) === 0 ? runCall : runTxn;
          const pessimisticAfter = random.pick([1, 2, 10]);
          return await run(sim, history, {
            client,
            options: run === runCall ? { ...options, pessimisticAfter } : options,
            body: act,
          });
        },
      });
      return async () => {
        await settleFates(sim, history);
        const client = await sim.addClient();
        for (let way = 0; way < 4; way++) {
          await runSnapshot(sim, history, {
            client,
            body: async (reads) => void await reads.read(KEYS, way),
          });
        }
        history.check();
      };
    }));
  console.log(`everything: ${tally}`);
  if (isGate) assert.ok(tally.share > 0.15);
  for (const path of ["1pc", "async", "2pc"]) {
    if (isGate) assert.ok((tally.paths[path] ?? 0) > 5, `${path} is rare`);
  }
});
