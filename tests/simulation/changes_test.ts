// SPDX-License-Identifier: Apache-2.0
// Applying a feed's changes in order must reproduce the snapshot at each resolved timestamp, despite store
// faults, feed faults and reader restarts. TIKV_SUBSCRIBERS sets the number of readers, and limits the capacity of the stores.

import assert from "node:assert/strict";
import { env } from "node:process";
import { test } from "node:test";
import { TikvError } from "../../src/errors.ts";
import { Follower, injectFeedFaults } from "./follower.ts";
import { forEachSeed } from "./seeds.ts";
import { SimClient, simulate, type Simulation } from "./simulation.ts";
import { outcomeOf, OutcomeStats, randomOptions, runWorkers, sample } from "./workers.ts";

const KEYS = ["a", "b", "e", "f", "h", "j", "m", "n", "o", "q"];

test("changes: the feed matches the snapshot at each resolved timestamp, with no duplicate or late event", async () => {
  const stats = new OutcomeStats();
  const totals = { transactions: 0, resolvedEvents: 0, readers: 0 };
  const isDefaultSeeds = await forEachSeed(8, (seed) =>
    simulate(seed, {}, async (sim) => {
      // This client never crashes, because no other client would resume its feed.
      const reader = await SimClient.open(sim.cluster, { timeoutMs: 60_000 });
      const follower = new Follower(sim, reader, KEYS);
      // They share the first follower's subscriptions and rows, but join and leave at different times.
      const followers = [follower];
      while (followers.length < Number(env.TIKV_SUBSCRIBERS ?? 2)) {
        followers.push(new Follower(sim, reader, KEYS, { start: "f", end: "n" }));
      }
      for (const { id } of env.TIKV_SUBSCRIBERS === undefined ? [] : sim.cluster.stores()) {
        sim.cluster.setStoreCapacity(id, { serviceMs: 2, concurrency: 2 });
      }
      const followersDone = Promise.all(followers.map((follower) => follower.run()));
      const state = { isStopped: false };
      const faultLoop = injectFeedFaults(sim, state);
      const gcLoop = sim.random.int(2) === 0 ? runGcLoop(sim, reader, state) : undefined;
      let value = 0;
      await runWorkers(sim, {
        workers: 5,
        steps: 12,
        pauseMs: sim.random.pick([10, 500, 5_000]),
        stats,
        step: async (client) => {
          const options = randomOptions(sim, stats);
          return await outcomeOf(client, async () => {
            await client.client.transaction((txn) => {
              for (const key of sample(sim, KEYS, 1 + sim.random.int(4))) {
                // Long values are not inlined in the lock, so TiKV sends them as separate events.
                const isLong = sim.random.int(4) === 0;
                if (sim.random.int(5) === 0) txn.delete(key);
                else txn.put(key, `${value++}${isLong ? "x".repeat(300) : ""}`);
              }
            }, options);
          });
        },
      });
      state.isStopped = true;
      await faultLoop;
      await gcLoop;
      return async () => {
        sim.cluster.setFeedFaults({});
        const { ts } = await reader.client.snapshot();
        await Promise.all(followers.map((follower) => follower.waitForTs(ts)));
        await followersDone;
        totals.transactions += follower.transactions;
        totals.resolvedEvents += follower.resolvedEvents;
        totals.readers += follower.readers;
        await reader.client.close();
      };
    }));
  console.log(`changes: ${JSON.stringify(totals)}, ${stats}`);
  if (isDefaultSeeds) {
    assert.ok(totals.transactions > 100 && totals.resolvedEvents > 50 && totals.readers > 10);
  }
});

/** Runs GC at random intervals, up to the newest safe point that readers allow. */
async function runGcLoop(
  sim: Simulation,
  { client }: SimClient,
  state: { readonly isStopped: boolean },
): Promise<void> {
  while (!state.isStopped) {
    await sim.sleep(20_000 * sim.random.next());
    try {
      await client.gc({ keepMs: sim.random.pick([0, 5_000]) }, { waitMs: sim.random.pick([0, 5_000]) });
    } catch (error) {
      if (!TikvError.is(error)) throw error;
    }
  }
}
