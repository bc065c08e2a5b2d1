// SPDX-License-Identifier: Apache-2.0
// The bank workload: every kind of read sees a constant total balance under faults.

import assert from "node:assert/strict";
import { test } from "node:test";
import { ACCOUNTS, audit, openAccounts } from "./actions.ts";
import { History } from "./history.ts";
import { type RecordedTxn, resolveOutcomes, runCall, runSnapshot, runTxn, valueOf } from "./recorded.ts";
import { forEachSeed } from "./seeds.ts";
import { simulate, type Simulation } from "./simulation.ts";
import { OutcomeStats, randomOptions, randomReplicaRead, runWorkers, sample } from "./workers.ts";

for (const mode of ["optimistic", "pessimistic", "mixed"] as const) {
  test(`bank: transfers preserve the total balance (${mode})`, async () => {
    const stats = new OutcomeStats();
    const isDefaultSeeds = await forEachSeed(3, (seed) =>
      simulate(seed, {}, async (sim) => {
        const history = new History();
        await openAccounts(sim, history);
        await runWorkers(sim, {
          workers: 6,
          steps: 10,
          stats,
          step: (client) => {
            if (sim.random.int(4) === 0) {
              const body = (reads: Pick<RecordedTxn, "read">): Promise<void> => audit(sim, reads);
              return runSnapshot(sim, history, { client, options: randomReplicaRead(sim), body });
            }
            const options = randomOptions(sim, stats, mode);
            const run = sim.random.int(3) === 0 ? runCall : runTxn;
            return run(sim, history, { client, options, cancelsOneIn: 6, body: (txn) => transfer(sim, txn) });
          },
        });
        return async () => {
          await resolveOutcomes(sim, history);
          const client = await sim.addClient();
          for (let readMethod = 0; readMethod < 4; readMethod++) {
            await runSnapshot(sim, history, { client, body: (reads) => audit(sim, reads, readMethod) });
          }
          history.check();
        };
      }));
    console.log(`bank, ${mode}: ${stats}`);
    if (isDefaultSeeds) assert.ok(stats.commitRatio > 0.15);
  });
}

async function transfer(sim: Simulation, txn: RecordedTxn): Promise<void> {
  const { random } = sim;
  const [from = "", to = ""] = sample(sim, ACCOUNTS, 2);
  if (random.int(3) === 0) await audit(sim, txn);
  const readMethod = random.int(4);
  let balances: ReadonlyMap<string, string | undefined>;
  if (readMethod === 0) balances = await txn.batchGetForUpdate([from, to]);
  else if (readMethod === 1) {
    balances = new Map([[from, await txn.getForUpdate(from)], [to, await txn.getForUpdate(to)]]);
  } else balances = await txn.read([from, to], readMethod === 2 ? 0 : 3);
  const amount = 1 + random.int(20);
  const sourceBalance = Number(valueOf(balances.get(from)));
  if (sourceBalance < amount) return;
  txn.put(from, String(sourceBalance - amount));
  txn.put(to, String(Number(valueOf(balances.get(to))) + amount));
  // A pessimistic locking read may be newer than the snapshot, so the total would be inconsistent.
  if (txn.txn.mode === "optimistic" && random.int(3) === 0) await audit(sim, txn);
}
