// SPDX-License-Identifier: Apache-2.0
// Pipelined and ordinary transactions, with faults and concurrent GC.

import assert from "node:assert/strict";
import { test } from "node:test";
import { TikvError } from "../../src/errors.ts";
import { randomPipelinedOperation } from "./actions.ts";
import { History } from "./history.ts";
import { type RecordedTxn, resolveOutcomes, runCall, runSnapshot, runTxn } from "./recorded.ts";
import { forEachSeed } from "./seeds.ts";
import { SimClient, simulate } from "./simulation.ts";
import { OutcomeStats, randomOptions, randomReplicaRead, runWorkers, sample } from "./workers.ts";

const KEYS = ["a", "b", "e", "f", "h", "j", "m", "n", "s", "z"];
const PIPELINED = { pipelined: { flushBytes: 1 } } as const;

test("[TXN-132] [TXN-134] [TXN-135] pipelined transactions commit atomically under faults and GC", async () => {
  const stats = new OutcomeStats();
  const pipelinedStats = new OutcomeStats();
  const isDefaultSeeds = await forEachSeed(6, (seed) =>
    simulate(seed, {}, async (sim) => {
      const history = new History();
      const { random } = sim;
      const stableClient = await SimClient.open(sim.cluster, {});
      let value = 0;
      const scope = { keys: KEYS, next: () => String(value++) };
      const runOperations = async (txn: RecordedTxn): Promise<void> => {
        for (let i = random.int(8); i >= 0; i--) await randomPipelinedOperation(sim, txn, scope);
      };
      let isStopped = false;
      const gcLoop = (async () => {
        while (!isStopped) {
          await sim.sleep(3_000 * random.next());
          await stableClient.client.gc({ keepMs: random.pick([500, 20_000]) }).catch((error) => {
            if (!TikvError.is(error)) throw error;
          });
        }
      })();
      await runWorkers(sim, {
        workers: 6,
        steps: 12,
        stats,
        step: async (client) => {
          if (random.int(4) === 0) {
            return await runSnapshot(sim, history, {
              client,
              options: randomReplicaRead(sim),
              body: async (reads) => void await reads.read(sample(sim, KEYS, 5), random.int(4)),
            });
          }
          const run = random.int(3) === 0 ? runCall : runTxn;
          if (random.int(3) === 0) {
            return await run(sim, history, {
              client,
              options: randomOptions(sim, stats),
              body: runOperations,
            });
          }
          const outcome = await run(sim, history, {
            client,
            options: PIPELINED,
            cancelsOneIn: 8,
            body: runOperations,
          });
          pipelinedStats.add(outcome);
          return outcome;
        },
      });
      isStopped = true;
      return async () => {
        await gcLoop;
        await resolveOutcomes(sim, history);
        const client = await sim.addClient();
        for (let readMethod = 0; readMethod < 4; readMethod++) {
          await runSnapshot(sim, history, {
            client,
            body: async (reads) => void await reads.read(KEYS, readMethod),
          });
        }
        history.check();
        await client.client.gc({ keepMs: 0 });
        for await (const lock of client.client.locks.scan({})) assert.fail(`${lock.lockVersion} has a lock`);
        await stableClient.client.close();
      };
    }));
  console.log(`pipelined: ${pipelinedStats}, with others ${stats}`);
  if (isDefaultSeeds) assert.ok(pipelinedStats.commitRatio > 0.15);
});
