// SPDX-License-Identifier: Apache-2.0
// Transactions that cancel a lock request and continue must not lose updates or leave orphaned locks.

import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Decode } from "../../src/bytes/utf8.ts";
import { TikvError } from "../../src/errors.ts";
import { fault } from "../../src/playground/mod.ts";
import type { CallOptions } from "../../src/types.ts";
import type { Transaction } from "../../src/txn/transaction/api.ts";
import { forEachSeed } from "./seeds.ts";
import { simulate, type Simulation } from "./simulation.ts";

const COUNTERS = ["c", "k", "p"];
const WORKERS = 5;
const STEPS = 8;

/** Returns a timeout or abort signal that may fire before the lock is acquired. */
function shortTimeout({ random, clock }: Simulation): CallOptions {
  const ms = random.pick([1, 4, 10, 60, 250]);
  if (random.int(2) === 0) return { timeoutMs: ms };
  const controller = new AbortController();
  clock.timer(ms, () => controller.abort(new TikvError("misuse", "canceled by the caller")));
  return { signal: controller.signal };
}

/** Increments the counter, under a pessimistic lock if it is acquired in time. */
async function increment(sim: Simulation, txn: Transaction, counter: string): Promise<void> {
  const { random } = sim;
  let before = await txn.get(counter);
  try {
    if (random.int(2) === 0) before = await txn.getForUpdate(counter, shortTimeout(sim));
    else {
      await txn.lock(random.int(2) === 0 ? [counter] : COUNTERS, shortTimeout(sim));
      before = await txn.get(counter);
    }
  } catch {
    // Continue with the value that was read without a lock.
    if (random.int(3) === 0) await sim.sleep(random.int(300));
  }
  txn.put(counter, String(1 + Number(before === undefined ? "0" : utf8Decode(before))));
}

async function run(sim: Simulation): Promise<Map<string, { committed: number; unknown: number }>> {
  const counts = new Map(COUNTERS.map((counter) => [counter, { committed: 0, unknown: 0 }]));
  await Promise.all(Array.from({ length: WORKERS }, async (_, worker) => {
    for (let step = 0; step < STEPS; step++) {
      const { client } = sim.clientOf(worker);
      const counter = sim.random.pick(COUNTERS);
      const stats = counts.get(counter);
      assert.ok(stats !== undefined);
      const options = {
        mode: "pessimistic",
        fairLocking: sim.random.int(2) === 0,
        commit: sim.random.pick(["auto", "2pc"] as const),
      } as const;
      const callOptions = sim.random.int(3) === 0 ? shortTimeout(sim) : { timeoutMs: 10_000 };
      try {
        await client.transaction((txn) => increment(sim, txn, counter), { ...options, ...callOptions });
        stats.committed++;
      } catch (error) {
        if (TikvError.is(error) && error.kind === "undetermined") stats.unknown++;
      }
      await sim.sleep(30 * sim.random.next());
    }
  }));
  return counts;
}

for (const hasFaults of [true, false]) {
  test(`canceled lock requests lose no update and leave no lock${hasFaults ? ", under faults" : ""}`, async () => {
    let committed = 0;
    const isDefaultSeeds = await forEachSeed(
      6,
      (seed) =>
        simulate(seed, { hasFaults, clientsCrash: false }, async (sim) => {
          // Delay lock requests beyond their callers' timeouts.
          const { random } = sim;
          const delayRules = hasFaults ? [] : [5, 80, 400, 12_000].map((ms) =>
            sim.cluster.faults.add({
              method: "KvPessimisticLock",
              probability: ms > 1_000 ? 0.03 : 0.15,
            }, fault.delay(ms * random.next()))
          );
          const counts = await run(sim);
          for (const rule of delayRules) rule.remove();
          return async () => {
            const { client } = await sim.addClient();
            if (hasFaults) await sim.sleep(40_000);
            const startedAt = sim.clock.now();
            const finalValues = await client.transaction(async (txn) => {
              const values = await txn.batchGetForUpdate(COUNTERS);
              return COUNTERS.map((counter) =>
                Number(utf8Decode(values.get(counter) ?? new Uint8Array([48])))
              );
            }, { mode: "pessimistic", timeoutMs: 60_000 });
            // An orphaned lock would block for its TTL of 20 s.
            const elapsedMs = sim.clock.now() - startedAt;
            assert.ok(elapsedMs < 8_000, `the keys stayed locked for ${elapsedMs} ms`);
            COUNTERS.forEach((counter, index) => {
              const { committed: committedCount = 0, unknown = 0 } = counts.get(counter) ?? {};
              const value = finalValues[index] ?? 0;
              committed += committedCount;
              const message =
                `${counter} is ${value} after ${committedCount} committed and ${unknown} undetermined increments`;
              assert.ok(value >= committedCount && value <= committedCount + unknown, message);
            });
          };
        }),
    );
    console.log(`canceled locks: ${committed} increments were committed`);
    if (isDefaultSeeds) assert.ok(committed > 60);
  });
}
