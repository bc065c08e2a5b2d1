// SPDX-License-Identifier: Apache-2.0
// Applying a feed's changes in order must reproduce the snapshot at each resolved timestamp, despite store
// faults, feed faults and reader restarts. TIKV_SUBSCRIBERS sets the number of readers under load.

import assert from "node:assert/strict";
import { env } from "node:process";
import { test } from "node:test";
import { BufferBudget } from "../../src/changes/buffer_budget.ts";
import { ChangeBuffer } from "../../src/changes/change_buffer.ts";
import { TikvError } from "../../src/errors.ts";
import { Follower, injectFeedFaults } from "./follower.ts";
import { forEachSeed } from "./seeds.ts";
import { SimClient, simulate, type Simulation } from "./simulation.ts";
import { outcomeOf, OutcomeStats, randomOptions, runWorkers, sample } from "./workers.ts";

const KEYS = ["a", "b", "e", "f", "h", "j", "m", "n", "o", "q"];
const SUBSCRIBERS = Number(env.TIKV_SUBSCRIBERS ?? 50);

test("changes: the feed matches the snapshot at each resolved timestamp, with no duplicate or late event", async () => {
  const totals = createTotals();
  const isDefaultSeeds = await forEachSeed(8, (seed) => simulateFeeds(seed, 2, totals));
  const { stats, ...counts } = totals;
  console.log(`changes: ${JSON.stringify(counts)}, ${stats}`);
  if (isDefaultSeeds) {
    assert.ok(totals.transactions > 200 && totals.resolvedEvents > 50 && totals.readers > 10);
  }
});

test("changes: feeds stay correct if the client's buffer limit is often exceeded", async (t) => {
  let sheds = 0;
  t.mock.method(BufferBudget.prototype, "enforce", function (this: BufferBudget): void {
    for (const owner of this.owners) if (owner.bufferedBytes > 0 && ++sheds % 3 === 0) owner.shed();
  });
  const truncations = t.mock.method(ChangeBuffer.prototype, "truncate");
  const isDefaultSeeds = await forEachSeed(3, (seed) => simulateFeeds(seed, 4, createTotals()));
  if (isDefaultSeeds) {
    assert.ok(truncations.mock.callCount() > 5, `${truncations.mock.callCount()} truncations`);
  }
});

test("changes: many feeds are correct on stores of limited capacity", async () => {
  const totals = createTotals();
  const isDefaultSeeds = await forEachSeed(1, (seed) => simulateFeeds(seed, SUBSCRIBERS, totals));
  if (isDefaultSeeds) assert.ok(totals.transactions > 3 * SUBSCRIBERS, `${totals.transactions} transactions`);
});

test("changes: the checker finds wrong data among many feeds if their buffers lose deletes", async () => {
  const { add } = ChangeBuffer.prototype;
  // A mock would record every call.
  ChangeBuffer.prototype.add = function (change): void {
    if (change.value !== undefined) add.call(this, change);
  };
  try {
    await assert.rejects(
      simulateFeeds(1, SUBSCRIBERS, createTotals()),
      /(old value of \w+|data) at \d+ is wrong/,
    );
  } finally {
    ChangeBuffer.prototype.add = add;
  }
});

interface Totals {
  readonly stats: OutcomeStats;
  transactions: number;
  resolvedEvents: number;
  readers: number;
}

function createTotals(): Totals {
  return { stats: new OutcomeStats(), transactions: 0, resolvedEvents: 0, readers: 0 };
}

/** With many readers, the stores have a limited capacity and the workload is shorter. */
async function simulateFeeds(seed: number, readers: number, totals: Totals): Promise<void> {
  const { stats } = totals;
  const isLoaded = readers === SUBSCRIBERS;
  await simulate(seed, {}, async (sim) => {
    // This client never crashes, because no other client would resume its feed.
    const reader = await SimClient.open(sim.cluster, { timeoutMs: 60_000 });
    const follower = new Follower(sim, reader, KEYS);
    // They share the first follower's subscriptions and rows, but join and leave at different times.
    const followers = [follower];
    while (followers.length < readers) {
      followers.push(new Follower(sim, reader, KEYS, { start: "f", end: "n" }));
    }
    for (const { id } of isLoaded ? sim.cluster.stores() : []) {
      sim.cluster.setStoreCapacity(id, { serviceMs: 2, concurrency: 2 });
    }
    const followersDone = Promise.all(followers.map((follower) => follower.run()));
    // A failure is reported by `waitForTs()`.
    followersDone.catch(() => {});
    // Otherwise the first snapshots could wait in the stores' queues until after the last write.
    while (isLoaded && followers.some(({ readers }) => readers === 0)) await sim.sleep(500);
    const state = { isStopped: false };
    const faultLoop = injectFeedFaults(sim, state);
    const gcLoop = sim.random.int(2) === 0 ? runGcLoop(sim, reader, state) : undefined;
    let value = 0;
    await runWorkers(sim, {
      workers: 5,
      steps: isLoaded ? 4 : 12,
      pauseMs: isLoaded ? 500 : sim.random.pick([10, 500, 5_000]),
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
      for (const { transactions } of followers) totals.transactions += transactions;
      totals.resolvedEvents += follower.resolvedEvents;
      totals.readers += follower.readers;
      await reader.client.close();
    };
  });
}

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
