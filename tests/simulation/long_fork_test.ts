// SPDX-License-Identifier: Apache-2.0
// Independent writers and multi-key readers: all readers must agree on the order of the writes, and reads
// must be monotonic.

import assert from "node:assert/strict";
import { test } from "node:test";
import { History } from "./history.ts";
import { resolveOutcomes, runSnapshot, runTxn, valueOf } from "./recorded.ts";
import { forEachSeed } from "./seeds.ts";
import { simulate } from "./simulation.ts";
import { OutcomeStats, randomOptions, randomReplicaRead, runWorkers } from "./workers.ts";

const KEYS = ["a", "f", "k", "r"];

/** The counter of each key, as one reader saw it. */
interface Observation {
  readonly startedAt: number;
  readonly finishedAt: number;
  readonly counts: readonly number[];
}

test("long fork: all readers see independent writes in one order, and reads are monotonic", async () => {
  const stats = new OutcomeStats();
  const isDefaultSeeds = await forEachSeed(4, (seed) =>
    simulate(seed, {}, async (sim) => {
      const history = new History();
      const observations: Observation[] = [];
      const writeCounts = KEYS.map(() => 0);
      const observe = async (
        reads: {
          read(keys: readonly string[], readMethod: number): Promise<Map<string, string | undefined>>;
        },
        startedAt: number,
      ): Promise<void> => {
        const values = await reads.read(KEYS, sim.random.int(4));
        const counts = KEYS.map((key) => Number(valueOf(values.get(key)) ?? "0"));
        observations.push({ startedAt, finishedAt: sim.tick(), counts });
      };
      await runWorkers(sim, {
        workers: 8,
        steps: 10,
        stats,
        step: (client, worker) => {
          const startedAt = sim.tick();
          if (worker < KEYS.length) {
            const count = (writeCounts[worker] ?? 0) + 1;
            writeCounts[worker] = count;
            return runTxn(sim, history, {
              client,
              options: randomOptions(sim, stats),
              body: (txn) => {
                txn.put(KEYS[worker] ?? "", String(count));
                return Promise.resolve();
              },
            });
          }
          if (sim.random.int(3) > 0) {
            const options = randomReplicaRead(sim);
            return runSnapshot(sim, history, { client, options, body: (reads) => observe(reads, startedAt) });
          }
          return runTxn(sim, history, { client, body: (txn) => observe(txn, startedAt) });
        },
      });
      return async () => {
        await resolveOutcomes(sim, history);
        assertNoFork(observations);
        assertMonotonic(observations);
        history.check();
      };
    }));
  console.log(`long fork: ${stats}`);
  if (isDefaultSeeds) assert.ok(stats.commitRatio > 0.15);
});

/** For any two readers, one must have seen every write that the other saw. */
function assertNoFork(observations: readonly Observation[]): void {
  for (const { counts: a } of observations) {
    for (const { counts: b } of observations) {
      const isBehind = a.some((count, i) => count < (b[i] ?? 0));
      const isAhead = a.some((count, i) => count > (b[i] ?? 0));
      assert.ok(!(isBehind && isAhead), `two readers disagree: ${a.join()} and ${b.join()}`);
    }
  }
}

/** A reader that begins after another has finished must see at least the same writes, on any client. */
function assertMonotonic(observations: readonly Observation[]): void {
  for (const before of observations) {
    for (const after of observations) {
      if (after.startedAt <= before.finishedAt) continue;
      assert.ok(
        after.counts.every((count, i) => count >= (before.counts[i] ?? 0)),
        `a later reader sees ${after.counts.join()} after ${before.counts.join()}`,
      );
    }
  }
}
