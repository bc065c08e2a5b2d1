// SPDX-License-Identifier: Apache-2.0
// Checks transactions under faults for snapshot isolation with Elle, which uses only the values read, not
// timestamps.

import assert from "node:assert/strict";
import { runAppends } from "../simulation/appends.ts";
import { History } from "../simulation/history.ts";
import { resolveOutcomes } from "../simulation/recorded.ts";
import { forEachSeed } from "../simulation/seeds.ts";
import { simulate } from "../simulation/simulation.ts";
import { OutcomeStats } from "../simulation/workers.ts";
import { testUnless } from "../helpers/skip.ts";
import { Elle, elleProgram, type ListTransaction, listTransactions } from "./elle.ts";

const program = await elleProgram();
const skip = program.state === "absent" && program.reason;
const path = program.state === "absent" ? "" : program.path;

testUnless(skip)(
  "Elle finds no snapshot isolation anomaly in list-append transactions under faults",
  async () => {
    await using checker = new Elle(path);
    const stats = new OutcomeStats();
    let checkedCount = 0;
    const isDefaultSeeds = await forEachSeed(10, async (seed) => {
      let transactions: readonly ListTransaction[] = [];
      await simulate(seed, {}, async (sim) => {
        const history = new History();
        const ops = await runAppends(sim, { history, stats, isHot: seed % 4 === 0 });
        return async () => {
          await resolveOutcomes(sim, history);
          transactions = listTransactions(ops);
        };
      });
      const result = await checker.check(`seed ${seed}`, transactions);
      checkedCount += result.transactions;
      if (result.anomalies.length > 0) {
        console.error(transactions.map((txn) => JSON.stringify(txn)).join("\n"));
      }
      assert.deepEqual(result.anomalies, []);
    });
    console.log(`Elle: ${checkedCount} transactions, ${stats}`);
    if (isDefaultSeeds) assert.ok(checkedCount > 300 && stats.commitRatio > 0.15);
  },
);

const read = (list: string, ...observed: number[]): ListTransaction["ops"][number] => ({
  list,
  seen: observed,
});
const append = (list: string, value: number): ListTransaction["ops"][number] => ({ list, append: value });
const ok = (...ops: ListTransaction["ops"]): ListTransaction => ({ outcome: "ok", ops });

/** Legal and illegal histories, to detect a checker that accepts everything. */
const HISTORIES: Readonly<Record<string, readonly [isLegal: boolean, ...transactions: ListTransaction[]]>> = {
  "a lost update": [
    false,
    ok(read("a"), append("a", 1)),
    ok(read("a"), append("a", 2)),
    ok(read("a", 1, 2)),
  ],
  "a fractured read": [
    false,
    ok(append("a", 1), append("b", 2)),
    ok(read("a", 1), read("b")),
    ok(read("a", 1), read("b", 2)),
  ],
  "a long fork": [
    false,
    ok(append("a", 1)),
    ok(append("b", 2)),
    ok(read("a", 1), read("b")),
    ok(read("a"), read("b", 2)),
    ok(read("a", 1), read("b", 2)),
  ],
  "a read of an aborted write": [false, { outcome: "fail", ops: [append("a", 1)] }, ok(read("a", 1))],
  "a read of an undetermined write": [
    true,
    { outcome: "info", ops: [append("a", 1)] },
    ok(read("a", 1)),
  ],
  "write skew under snapshot isolation only": [
    true,
    ok(read("a"), append("b", 1)),
    ok(read("b"), append("a", 2)),
    ok(read("a", 2), read("b", 1)),
  ],
};

for (const [name, [isLegal, ...transactions]] of Object.entries(HISTORIES)) {
  testUnless(skip)(`Elle ${isLegal ? "accepts" : "rejects"} ${name}`, async () => {
    await using checker = new Elle(path);
    const { anomalies } = await checker.check(name, transactions);
    assert.equal(anomalies.length === 0, isLegal, anomalies.join());
    const isSkew = name.includes("write skew");
    const serializableResult = await checker.check(name, transactions, "serializable");
    assert.equal(
      serializableResult.anomalies.length === 0,
      isLegal && !isSkew,
      serializableResult.anomalies.join(),
    );
  });
}
