// SPDX-License-Identifier: Apache-2.0
// Transactions have snapshot isolation, whatever trouble the cluster is in: a port of Elle says so, which looks at
// what they have read only, and at no timestamp.

import assert from "node:assert/strict";
import { test } from "node:test";
import { runAppends } from "../simulation/appends.ts";
import { History } from "../simulation/history.ts";
import { settleFates } from "../simulation/recorded.ts";
import { forEachSeed } from "../simulation/seeds.ts";
import { simulate } from "../simulation/simulation.ts";
import { Tally } from "../simulation/workers.ts";
import { Elle, elleProgram, type ListTransaction, listTransactions } from "./elle.ts";

const program = await elleProgram();
const options = program.state === "absent" ? { skip: program.reason } : {};
const path = program.state === "absent" ? "" : program.path;
if (program.state === "absent") console.error(`SKIPPED, NOT PASSED: judged by Elle: ${program.reason}`);

test("transactions that read and append have snapshot isolation, by Elle", options, async () => {
  await using judge = new Elle(path);
  const tally = new Tally();
  let judged = 0;
  const isGate = await forEachSeed(10, async (seed) => {
    let transactions: readonly ListTransaction[] = [];
    await simulate(seed, {}, async (sim) => {
      const history = new History();
      const looks = await runAppends(sim, { history, tally, isHot: seed % 4 === 0 });
      return async () => {
        await settleFates(sim, history);
        transactions = listTransactions(looks);
      };
    });
    const verdict = await judge.judge(`seed ${seed}`, transactions);
    judged += verdict.transactions;
    if (verdict.anomalies.length > 0) {
      console.error(transactions.map((one) => JSON.stringify(one)).join("\n"));
    }
    assert.deepEqual(verdict.anomalies, []);
  });
  console.log(`Elle: ${judged} transactions, ${tally}`);
  if (isGate) assert.ok(judged > 300 && tally.share > 0.15);
});

const read = (list: string, ...seen: number[]): ListTransaction["looks"][number] => ({ list, seen });
const append = (list: string, value: number): ListTransaction["looks"][number] => ({ list, append: value });
const ok = (...looks: ListTransaction["looks"]): ListTransaction => ({ fate: "ok", looks });

/** What cannot be, and what can, so that a judge that says yes to everything is noticed. */
const HISTORIES: Readonly<Record<string, readonly [isLegal: boolean, ...transactions: ListTransaction[]]>> = {
  "a lost update": [
    false,
    ok(read("a"), append("a", 1)),
    ok(read("a"), append("a", 2)),
    ok(read("a", 1, 2)),
  ],
  "half of a transaction": [
    false,
    ok(append("a", 1), append("b", 2)),
    ok(read("a", 1), read("b")),
    ok(read("a", 1), read("b", 2)),
  ],
  "two readers that see two writers in different orders": [
    false,
    ok(append("a", 1)),
    ok(append("b", 2)),
    ok(read("a", 1), read("b")),
    ok(read("a"), read("b", 2)),
    ok(read("a", 1), read("b", 2)),
  ],
  "what has failed, and is there": [false, { fate: "fail", looks: [append("a", 1)] }, ok(read("a", 1))],
  "what nobody knows the fate of, and is there": [
    true,
    { fate: "info", looks: [append("a", 1)] },
    ok(read("a", 1)),
  ],
  "two transactions that each miss what the other one writes": [
    true,
    ok(read("a"), append("b", 1)),
    ok(read("b"), append("a", 2)),
    ok(read("a", 2), read("b", 1)),
  ],
};

for (const [name, [isLegal, ...transactions]] of Object.entries(HISTORIES)) {
  test(`Elle ${isLegal ? "accepts" : "refuses"} ${name}`, options, async () => {
    await using judge = new Elle(path);
    const { anomalies } = await judge.judge(name, transactions);
    assert.equal(anomalies.length === 0, isLegal, anomalies.join());
    const isSkew = name.includes("each miss");
    const serial = await judge.judge(name, transactions, "serializable");
    assert.equal(serial.anomalies.length === 0, isLegal && !isSkew, serial.anomalies.join());
  });
}
