// SPDX-License-Identifier: Apache-2.0
// Compare-and-swap registers must be linearizable across clients. With causal consistency, only causally
// related commits are ordered.

import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Decode } from "../../src/bytes/utf8.ts";
import { connect } from "../../src/client/connect.ts";
import { Playground } from "../../src/playground/mod.ts";
import { ManualClock } from "../../src/testing/mod.ts";
import type { Timestamp } from "../../src/types.ts";
import { History } from "./history.ts";
import { resolveOutcomes, runSnapshot, runTxn, valueOf } from "./recorded.ts";
import { forEachSeed } from "./seeds.ts";
import { simulate } from "./simulation.ts";
import { OutcomeStats, randomOptions, randomReplicaRead, runWorkers } from "./workers.ts";

const REGISTERS = ["e", "o"];

/** A committed swap. */
interface Swap {
  readonly register: string;
  readonly from: string | undefined;
  readonly to: string;
  readonly commitTs: bigint;
  readonly calledAt: number;
  readonly resolvedAt: number;
}

test("register: swaps are linearizable in commit timestamp order", async () => {
  const stats = new OutcomeStats();
  const isDefaultSeeds = await forEachSeed(3, (seed) =>
    simulate(seed, {}, async (sim) => {
      const history = new History();
      const attemptedSwaps = new Map<number, Pick<Swap, "register" | "from" | "to">>();
      await runWorkers(sim, {
        workers: 6,
        steps: 12,
        stats,
        step: (client) => {
          const { random } = sim;
          const register = random.pick(REGISTERS);
          if (random.int(3) === 0) {
            const body = async (reads: { get(key: string): Promise<unknown> }): Promise<void> => {
              await reads.get(register);
            };
            return runSnapshot(sim, history, { client, options: randomReplicaRead(sim), body });
          }
          const causalConsistency = random.int(8) === 0;
          return runTxn(sim, history, {
            client,
            cancelsOneIn: 6,
            options: { ...randomOptions(sim, stats), causalConsistency },
            body: async (txn) => {
              const from = random.int(2) === 0 ? await txn.get(register) : await txn.getForUpdate(register);
              const to = String(Number(valueOf(from) ?? "0") + 1);
              txn.put(register, to);
              attemptedSwaps.set(txn.record.id, { register, from: valueOf(from), to });
            },
          });
        },
      });
      return async () => {
        await resolveOutcomes(sim, history);
        history.check();
        for (const register of REGISTERS) {
          const swaps = history.committed.flatMap((txn): Swap[] => {
            const swap = attemptedSwaps.get(txn.id);
            if (swap?.register !== register) return [];
            const { commitTs = 0n, commitCalledAt = 0, commitResolvedAt = Infinity } = txn;
            return [{ ...swap, commitTs, calledAt: commitCalledAt, resolvedAt: commitResolvedAt }];
          });
          assertLinearizable(swaps.sort((a, b) => (a.commitTs < b.commitTs ? -1 : 1)));
        }
      };
    }));
  console.log(`register: ${stats}`);
  if (isDefaultSeeds) assert.ok(stats.commitRatio > 0.15);
});

/** In commit order, each swap must read its predecessor's value and respect real-time order. */
function assertLinearizable(swaps: readonly Swap[]): void {
  let value: string | undefined;
  let calledAt = 0;
  for (const swap of swaps) {
    assert.equal(swap.from, value, `a swap of ${swap.register} at ${swap.commitTs}`);
    assert.ok(
      swap.resolvedAt > calledAt,
      `${swap.register} had resolved before one that comes first was called`,
    );
    calledAt = Math.max(calledAt, swap.calledAt);
    value = swap.to;
  }
}

for (const commit of ["1pc", "async"] as const) {
  for (const causalConsistency of [false, true]) {
    const name = causalConsistency ? "may be ordered before" : "is ordered after";
    const titleSuffix = causalConsistency ? " with causal consistency" : "";
    test(`[TXN-092] a commit ${name} an unrelated commit that returned earlier (${commit}${titleSuffix})`, async () => {
      const clock = new ManualClock();
      await using cluster = await Playground.start({ clock, dataMode: "txn", splitKeys: ["m"], seed: 1 });
      const [first, second] = [await clock.run(connect(cluster)), await clock.run(connect(cluster))];
      // Warm up both regions, so that their leaders have synced max_ts with PD.
      await clock.run(first.transaction((txn) => ["a", "z"].forEach((key) => txn.put(key, "0"))));
      const lateTxn = await clock.run(first.begin({ commit, causalConsistency }));
      lateTxn.put("a", "1");
      await clock.advance(100);
      const earlyTxn = await clock.run(second.begin());
      earlyTxn.put("z", "1");
      const { commitTs: earlyTs } = await clock.run(earlyTxn.commit());
      const { commitTs: lateTs } = await clock.run(lateTxn.commit());
      assert.ok(earlyTs !== undefined && lateTs !== undefined);
      assert.equal(lateTs < earlyTs, causalConsistency);
      // A new snapshot sees both commits. Only a snapshot between them reveals their order.
      const readAt = async (ts: Timestamp | undefined): Promise<string[]> => {
        const values = await clock.run((await clock.run(second.snapshot({ ts }))).batchGet(["a", "z"]));
        return [...values].map(([, value]) => utf8Decode(value));
      };
      assert.deepEqual(await readAt(undefined), ["1", "1"]);
      const betweenTs = lateTs < earlyTs ? lateTs : earlyTs;
      assert.deepEqual(await readAt(betweenTs), causalConsistency ? ["1", "0"] : ["0", "1"]);
      for (const client of [first, second]) await clock.run(client.close());
    });

    test(`[TXN-092] a commit is ordered after the writes that its transaction read (${commit}${titleSuffix})`, async () => {
      const clock = new ManualClock();
      await using cluster = await Playground.start({ clock, dataMode: "txn", splitKeys: ["m"], seed: 1 });
      const [first, second] = [await clock.run(connect(cluster)), await clock.run(connect(cluster))];
      const { commitTs: causeTs = 0n } = await clock.run((async () => {
        const txn = await first.begin();
        txn.put("z", "1");
        return await txn.commit();
      })());
      const txn = await clock.run(second.begin({ commit, causalConsistency }));
      assert.notEqual(await clock.run(txn.get("z")), undefined);
      txn.put("a", "1");
      const { commitTs: effectTs = 0n } = await clock.run(txn.commit());
      assert.ok(effectTs > causeTs);
      for (const client of [first, second]) await clock.run(client.close());
    });
  }
}
