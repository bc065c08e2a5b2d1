// SPDX-License-Identifier: Apache-2.0
// Clients of a store that is short of CPU time, whose reads queue briefly and delay its writes. In virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Draw } from "../../admission/scene.ts";
import { countOutcomes, goodput, offerLoad, WORKLOADS } from "../../helpers/offered_load.ts";
import { type VirtualCluster, withVirtualCluster } from "../../helpers/virtual_cluster.ts";

const TRANSACTIONS_PER_SECOND = 200;
const SEEDS = 12;
const { run } = WORKLOADS["optimistic transactions"];

/** A read waits for a small part of the store's backlog. A write waits for all of it, and for the end of its batch. */
function shareCpu({ cluster, clock }: VirtualCluster, draw: Draw): void {
  const [readCost, readWait] = [draw.between(0.2, 0.35), draw.between(0.15, 0.35)];
  let [freeAt, batchEndsAt] = [0, 0];
  const addWork = (cost: number): number => {
    freeAt = Math.max(freeAt, clock.now()) + cost * 1_000 / TRANSACTIONS_PER_SECOND;
    return freeAt - clock.now();
  };
  cluster.faults.add({ method: "KvGet" }, {
    type: "delay",
    get ms(): number {
      return addWork(readCost) * readWait * draw.between(0.5, 1.5);
    },
  });
  cluster.faults.add({ method: "KvPrewrite" }, {
    type: "delay",
    get ms(): number {
      const backlogMs = addWork(1 - readCost);
      if (freeAt > batchEndsAt) batchEndsAt = freeAt + backlogMs * draw.between(0.2, 1);
      return batchEndsAt - clock.now();
    },
  });
}

test(
  "a client that joins does not take the queue of the writes for distance",
  { timeout: 600_000 },
  async () => {
    const results: { readonly goodput: number; readonly undetermined: number }[] = [];
    for (let seed = 1; seed <= SEEDS; seed++) {
      await withVirtualCluster(async (fixture) => {
        const draw = new Draw(seed);
        const clients = [await fixture.open({ timeoutMs: 2_000 }), await fixture.open({ timeoutMs: 2_000 })];
        shareCpu(fixture, draw);
        const rate = draw.between(1.5, 2.5) * TRANSACTIONS_PER_SECOND;
        const records = (await Promise.all(clients.map((client, position) => {
          const idleSeconds = 0.1 + position * draw.between(0.5, 1.5);
          return offerLoad(
            fixture,
            [[10, 1], [1 / idleSeconds, idleSeconds], [rate, 7 - idleSeconds]],
            (index) => run(client, 2 * index + position),
          );
        }))).flat();
        results.push({
          goodput: goodput(records, 4, 8) / TRANSACTIONS_PER_SECOND,
          undetermined: (countOutcomes(records)["undetermined"] ?? 0) / records.length,
        });
      }, { stores: 1 });
    }
    const report = JSON.stringify(results);
    assert.ok(results.reduce((sum, { goodput }) => sum + goodput, 0) / SEEDS >= 0.8, report);
    // A join can still miss rule 4, but must not collapse; see "Where it falls short" in the manual.
    assert.ok(results.every(({ goodput, undetermined }) => goodput >= 0.6 && undetermined < 0.05), report);
  },
);
