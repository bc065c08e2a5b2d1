// SPDX-License-Identifier: Apache-2.0
// The list-append workload.

import { SeededRandom } from "../../src/testing/mod.ts";
import type { History, TxnRecord } from "./history.ts";
import { runCall, runSnapshot, runTxn } from "./recorded.ts";
import type { Simulation } from "./simulation.ts";
import { type OutcomeStats, randomOptions, randomReplicaRead, runWorkers, sample } from "./workers.ts";

const LISTS = ["b", "g", "j", "q"];

/** A transaction's read of a list, and whether it then appended its ID. */
export interface ListAccess {
  readonly txn: TxnRecord;
  readonly list: string;
  readonly observed: readonly number[];
  readonly appends: boolean;
}

/**
 * Runs the workload and returns every list access.
 *
 * @param isHot runs many transactions with default options, each accessing the same lists in every attempt
 */
export async function runAppends(
  sim: Simulation,
  { history, stats, isHot = false }: {
    readonly history: History;
    readonly stats: OutcomeStats;
    readonly isHot?: boolean;
  },
): Promise<ListAccess[]> {
  const accesses: ListAccess[] = [];
  await runWorkers(sim, {
    workers: isHot ? 15 : 6,
    steps: isHot ? 5 : 10,
    stats,
    step: (client) => {
      const { random } = sim;
      const lists = sample(sim, LISTS, 1 + random.int(3));
      if (random.int(4) === 0) {
        return runSnapshot(sim, history, {
          client,
          options: randomReplicaRead(sim),
          body: async (reads) => {
            const values = await reads.read(lists, random.int(4));
            for (const [list, value] of values) {
              accesses.push({ txn: reads.record, list, observed: itemsOf(value), appends: false });
            }
          },
        });
      }
      const options = randomOptions(sim, stats);
      const run = isHot || random.int(3) === 0 ? runCall : runTxn;
      const seed = isHot ? random.int(2 ** 32) : undefined;
      return run(sim, history, {
        client,
        options: isHot ? { ...options, mode: undefined } : options,
        cancelsOneIn: isHot ? 20 : 6,
        body: async (txn) => {
          const random = seed === undefined ? sim.random : new SeededRandom(seed);
          const values = random.int(3) === 0
            ? await txn.batchGetForUpdate(lists)
            : await txn.read(lists, random.int(4));
          for (const [list, value] of values) {
            const appends = random.int(3) > 0;
            const observed = itemsOf(value);
            accesses.push({ txn: txn.record, list, observed, appends });
            if (appends) txn.put(list, [...observed, txn.record.id].join());
          }
        },
      });
    },
  });
  return accesses;
}

/** Parses a list, ignoring the suffix that makes the value unique. */
function itemsOf(value: string | undefined): number[] {
  if (value === undefined) return [];
  return value.slice(0, value.lastIndexOf("/")).split(",").map(Number);
}
