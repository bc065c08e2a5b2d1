// SPDX-License-Identifier: Apache-2.0
// The bank workload with concurrent GC. Abandoned transactions must resolve atomically, and versions
// protected by a GC barrier must stay readable.

import assert from "node:assert/strict";
import { test } from "node:test";
import { TikvError } from "../../src/errors.ts";
import { ACCOUNTS, audit, openAccounts } from "./actions.ts";
import { History } from "./history.ts";
import {
  type RecordedReads,
  type RecordedTxn,
  resolveOutcomes,
  runCall,
  runSnapshot,
  runTxn,
  valueOf,
} from "./recorded.ts";
import { forEachSeed } from "./seeds.ts";
import { SimClient, simulate, type Simulation } from "./simulation.ts";
import { OutcomeStats, randomOptions, randomReplicaRead, runWorkers, sample } from "./workers.ts";

test("[TXN-168] [TXN-183] [TXN-184] GC preserves transaction outcomes and the versions protected by a GC barrier", async () => {
  const stats = new OutcomeStats();
  const counts = { collections: 0, locks: 0, held: 0 };
  // GC encounters a lock in at most one of four seeds.
  const isDefaultSeeds = await forEachSeed(24, (seed) =>
    simulate(seed, {}, async (sim) => {
      const history = new History();
      await openAccounts(sim, history);
      // This client never crashes, because its GC barriers would then expire.
      const stableClient = await SimClient.open(sim.cluster, {});
      const state = { isStopped: false };
      const gcLoop = repeat(sim, state, async () => {
        const { locks, regions } = await stableClient.client.gc({
          keepMs: sim.random.pick([0, 2_000, 20_000]),
        });
        counts.locks += locks;
        if (regions > 0) counts.collections++;
      });
      const barrierLoop = repeat(sim, state, async () => {
        const hold = await stableClient.client.acquireGcBarrier({ ttlMs: 60_000 });
        await sim.sleep(100_000 * sim.random.next());
        const body = (reads: RecordedReads): Promise<void> => audit(sim, reads);
        const outcome = await runSnapshot(sim, history, {
          client: stableClient,
          options: { ts: hold.ts },
          body,
        });
        if (outcome === "committed") counts.held++;
        assert.ok(outcome !== "snapshot-too-old" || hold.signal.aborted, "what was held is gone");
        await hold.release();
      });
      await runWorkers(sim, {
        workers: 6,
        steps: 10,
        pauseMs: 20_000,
        stats,
        step: async (client) => {
          if (sim.random.int(3) === 0) {
            return await runSnapshot(sim, history, {
              client,
              options: randomReplicaRead(sim),
              body: (reads) => audit(sim, reads),
            });
          }
          const options = randomOptions(sim, stats);
          const run = sim.random.int(3) === 0 ? runCall : runTxn;
          return await run(sim, history, {
            client,
            options,
            cancelsOneIn: 4,
            body: (txn) => transfer(sim, txn),
          });
        },
      });
      state.isStopped = true;
      return async () => {
        await Promise.all([gcLoop, barrierLoop]);
        await resolveOutcomes(sim, history);
        const client = await sim.addClient();
        await client.client.gc({ keepMs: 0 });
        for await (const lock of client.client.locks.scan({})) assert.fail(`${lock.lockVersion} has a lock`);
        await runSnapshot(sim, history, { client, body: (reads) => audit(sim, reads) });
        history.check();
        await stableClient.client.close();
      };
    }));
  console.log(`garbage: ${JSON.stringify(counts)}, ${stats}`);
  if (isDefaultSeeds) assert.ok(counts.collections > 5 && counts.locks > 0 && counts.held > 5);
});

/** Repeats `work` until the run ends, ignoring client errors. */
async function repeat(
  sim: Simulation,
  state: { readonly isStopped: boolean },
  work: () => Promise<void>,
): Promise<void> {
  while (!state.isStopped) {
    try {
      await work();
    } catch (error) {
      if (!TikvError.is(error)) throw error;
    }
    await sim.sleep(20_000 * sim.random.next());
  }
}

async function transfer(sim: Simulation, txn: RecordedTxn): Promise<void> {
  const [from = "", to = ""] = sample(sim, ACCOUNTS, 2);
  const balances = await txn.batchGetForUpdate([from, to]);
  const amount = 1 + sim.random.int(20);
  const sourceBalance = Number(valueOf(balances.get(from)));
  if (sourceBalance < amount) return;
  // Some transactions are slow enough for the safe point to pass them.
  if (sim.random.int(4) === 0) await sim.sleep(40_000 * sim.random.next());
  txn.put(from, String(sourceBalance - amount));
  txn.put(to, String(Number(valueOf(balances.get(to))) + amount));
  // Crash a client mid-commit, leaving locks that only GC may resolve.
  if (sim.random.int(3) === 0) void sim.sleep(12 * sim.random.next()).then(() => sim.replaceClient());
}
