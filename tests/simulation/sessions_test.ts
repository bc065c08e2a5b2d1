// SPDX-License-Identifier: Apache-2.0
// Read-your-writes: each worker has a private key and must read its last write, within the transaction and
// afterwards through any client or replica.

import assert from "node:assert/strict";
import { test } from "node:test";
import { History, type TxnRecord } from "./history.ts";
import { type RecordedReads, resolveOutcomes, runCall, runSnapshot, runTxn, valueOf } from "./recorded.ts";
import { forEachSeed } from "./seeds.ts";
import { simulate, type Simulation } from "./simulation.ts";
import { OutcomeStats, randomOptions, randomReplicaRead, runWorkers } from "./workers.ts";

const KEYS = ["a", "e", "l", "t", "v"];

test("sessions: a worker reads its own writes, and its reads are monotonic", async () => {
  const stats = new OutcomeStats();
  const isDefaultSeeds = await forEachSeed(3, (seed) =>
    simulate(seed, {}, async (sim) => {
      const history = new History();
      // Per worker, the last value known to be committed and the last value attempted.
      const lastCommitted = KEYS.map(() => 0);
      const lastAttempted = KEYS.map(() => 0);
      await runWorkers(sim, {
        workers: KEYS.length,
        steps: 12,
        stats,
        step: async (_, worker) => {
          const { random } = sim;
          const key = KEYS[worker] ?? "";
          // Switch clients, because a commit must be visible to all of them.
          const client = sim.clientOf(random.int(3));
          const observe = async (reads: RecordedReads): Promise<void> => {
            const value = await readByRandomMethod(sim, reads, key);
            const count = Number(valueOf(value) ?? "0");
            assert.ok(
              count >= (lastCommitted[worker] ?? 0) && count <= (lastAttempted[worker] ?? 0),
              `${key} is ${count}`,
            );
            lastCommitted[worker] = count;
          };
          if (random.int(2) === 0) {
            return await runSnapshot(sim, history, {
              client,
              options: randomReplicaRead(sim),
              body: observe,
            });
          }
          const next = (lastAttempted[worker] ?? 0) + 1;
          lastAttempted[worker] = next;
          const run = random.int(2) === 0 ? runCall : runTxn;
          const outcome = await run(sim, history, {
            client,
            options: randomOptions(sim, stats),
            body: async (txn) => {
              await observe(txn);
              txn.put(key, String(next));
              // `RecordedTxn` asserts that this returns the buffered write.
              await readByRandomMethod(sim, txn, key);
            },
          });
          if (outcome === "committed") lastCommitted[worker] = next;
          return outcome;
        },
      });
      return async () => {
        await resolveOutcomes(sim, history);
        history.check();
      };
    }));
  console.log(`sessions: ${stats}`);
  if (isDefaultSeeds) assert.ok(stats.commitRatio > 0.15);
});

test("a seed always produces the same history", async () => {
  const runScenario = async (): Promise<TxnRecord[]> => {
    const history = new History();
    await simulate(7, {}, async (sim) => {
      const stats = new OutcomeStats();
      await runWorkers(sim, {
        workers: 4,
        steps: 6,
        stats,
        step: (client, worker) =>
          runTxn(sim, history, {
            client,
            options: { ...randomOptions(sim, stats), onCommit: undefined },
            body: async (txn) => {
              await txn.read(KEYS, worker);
              txn.put(sim.random.pick(KEYS), "1");
            },
          }),
      });
      return () => resolveOutcomes(sim, history);
    });
    return history.txns;
  };
  assert.deepEqual(await runScenario(), await runScenario());
});

async function readByRandomMethod(
  sim: Simulation,
  reads: RecordedReads,
  key: string,
): Promise<string | undefined> {
  const readMethod = sim.random.int(5);
  return readMethod === 4 ? await reads.get(key) : (await reads.read([key], readMethod)).get(key);
}
