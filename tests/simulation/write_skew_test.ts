// SPDX-License-Identifier: Apache-2.0
// Two doctors are on call, and each goes off call if the other is still on call. Snapshot isolation allows
// both to go off call, unless the reads lock their keys.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Playground } from "../../src/playground/mod.ts";
import { connect } from "../../src/client/connect.ts";
import { utf8Decode } from "../../src/bytes/utf8.ts";
import { ManualClock } from "../../src/testing/mod.ts";
import { TikvError } from "../../src/errors.ts";
import { History, type TxnRecord } from "./history.ts";
import { type RecordedTxn, resolveOutcomes, runSnapshot, runTxn, valueOf } from "./recorded.ts";
import { forEachSeed } from "./seeds.ts";
import { simulate, type Simulation } from "./simulation.ts";
import { OutcomeStats, randomOptions, runWorkers } from "./workers.ts";

const DOCTORS = ["b", "p"];

/** Reads both keys, with or without locks. */
type ReadBoth = (txn: RecordedTxn, sim: Simulation) => Promise<ReadonlyMap<string, string | undefined>>;

const READS: Readonly<
  Record<string, { readonly mode: "optimistic" | "pessimistic" | "mixed"; readonly read: ReadBoth }>
> = {
  "reads only": { mode: "mixed", read: (txn, sim) => txn.read(DOCTORS, sim.random.int(4)) },
  "lock() of the read keys, optimistic": {
    mode: "optimistic",
    read: async (txn, sim) => {
      const readValues = await txn.read(DOCTORS, sim.random.int(4));
      await txn.lock(DOCTORS);
      return readValues;
    },
  },
  "getForUpdate(), optimistic": {
    mode: "optimistic",
    read: async (txn) => new Map([["b", await txn.getForUpdate("b")], ["p", await txn.getForUpdate("p")]]),
  },
  "batchGetForUpdate(), pessimistic": {
    mode: "pessimistic",
    read: (txn) => txn.batchGetForUpdate(DOCTORS),
  },
  "getForUpdate() in any mode and order": {
    mode: "mixed",
    read: async (txn, sim) => {
      const readValues = new Map<string, string | undefined>();
      const order = sim.random.int(2) === 0 ? DOCTORS : [...DOCTORS].reverse();
      for (const key of order) readValues.set(key, await txn.getForUpdate(key));
      return readValues;
    },
  },
};

for (const [readMethod, { mode, read }] of Object.entries(READS)) {
  const isProtected = readMethod !== "reads only";
  test(`write skew ${isProtected ? "is prevented" : "occurs"} with ${readMethod}`, async () => {
    const stats = new OutcomeStats();
    let skews = 0;
    const isDefaultSeeds = await forEachSeed(
      isProtected ? 2 : 4,
      (seed) =>
        simulate(seed, { hasFaults: isProtected || seed % 2 === 0 }, async (sim) => {
          const history = new History();
          const skewedTxns: TxnRecord[] = [];
          const putBothOnCall = async (txn: RecordedTxn): Promise<void> => {
            await txn.lock(DOCTORS);
            for (const key of DOCTORS) txn.put(key, "on");
          };
          while (
            await runTxn(sim, history, { client: sim.clientOf(0), body: putBothOnCall }) !== "committed"
          ) {
            await sim.sleep(500);
          }
          await runWorkers(sim, {
            workers: 4,
            steps: 10,
            stats,
            step: (client, worker) =>
              runTxn(sim, history, {
                client,
                options: randomOptions(sim, stats, mode),
                body: async (txn) => {
                  const readValues = await read(txn, sim);
                  const ownKey = DOCTORS[worker % 2] ?? "";
                  const onCallValues = [...readValues.values()].filter((value) => valueOf(value) === "on");
                  if (onCallValues.length === 0) skewedTxns.push(txn.record);
                  if (onCallValues.length === 2) txn.put(ownKey, "off");
                  else for (const key of DOCTORS) txn.put(key, "on");
                },
              }),
          });
          return async () => {
            await resolveOutcomes(sim, history);
            // A transaction whose pessimistic locks were lost may read inconsistent values, but cannot
            // commit.
            skews += skewedTxns.filter(({ outcome, writes }) =>
              outcome === "committed" && writes.size > 0
            ).length;
            const client = await sim.addClient();
            await runSnapshot(sim, history, {
              client,
              body: async (reads) => {
                const values = await reads.read(DOCTORS, 0);
                if (![...values.values()].some((value) => valueOf(value) === "on")) skews++;
              },
            });
            history.check();
          };
        }),
    );
    console.log(`write skew with ${readMethod}: ${skews} times, ${stats}`);
    if (isProtected) assert.equal(skews, 0);
    else if (isDefaultSeeds) assert.ok(skews > 0);
    if (isDefaultSeeds) assert.ok(stats.commitRatio > 0.15);
  });
}

test("two transactions that read each other's keys both commit, unless they lock() them", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ clock, dataMode: "txn", splitKeys: ["m"], seed: 1 });
  const client = await clock.run(connect(cluster));
  for (const isLocked of [false, true]) {
    await clock.run(client.transaction((txn) => {
      for (const key of DOCTORS) txn.put(key, "on");
    }));
    const [firstTxn, secondTxn] = [await clock.run(client.begin()), await clock.run(client.begin())];
    for (const [txn, ownKey, otherKey] of [[firstTxn, "b", "p"], [secondTxn, "p", "b"]] as const) {
      assert.equal(utf8Decode(await clock.run(txn.get(otherKey)) ?? new Uint8Array(0)), "on");
      if (isLocked) await clock.run(txn.lock([otherKey]));
      txn.put(ownKey, "off");
    }
    await clock.run(firstTxn.commit());
    const second = secondTxn.commit().then(
      () => "committed",
      (error) => TikvError.is(error) ? error.kind : error,
    );
    assert.equal(await clock.run(second), isLocked ? "write-conflict" : "committed");
    const snapshot = await clock.run(client.snapshot());
    const finalValues = await clock.run(snapshot.batchGet(DOCTORS));
    assert.deepEqual([...finalValues].map(([, value]) => utf8Decode(value)), [
      "off",
      isLocked ? "on" : "off",
    ]);
  }
  await clock.run(client.close());
});
