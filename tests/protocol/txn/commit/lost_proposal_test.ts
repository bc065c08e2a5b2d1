// SPDX-License-Identifier: Apache-2.0
// Errors of the region that a store also gives to what it had proposed, and what may be committed.

import assert from "node:assert/strict";
import { test } from "node:test";
import { UndeterminedError } from "../../../../src/errors.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { hasKind } from "../../../helpers/error_kind.ts";
import { CommitWorld, failureOf } from "../../../helpers/commit_world.ts";

const LOST_SIGHT = { staleCommand: fault.staleCommand, regionNotFound: fault.regionNotFound } as const;

for (const [name, lostSight] of Object.entries(LOST_SIGHT)) {
  for (const commit of ["1pc", "async", "2pc"] as const) {
    for (const mode of ["optimistic", "pessimistic"] as const) {
      test(`[TXN-079] a commit that its region lost sight of is carried on with, executed or not (${name}, ${commit}, ${mode})`, async () => {
        for (const isExecuted of [true, false]) {
          for (const method of ["KvPrewrite", "KvCommit"]) {
            await using world = await CommitWorld.start();
            const txn = await world.writing(["a", "b"], { commit, mode });
            const rule = world.fault(method, lostSight({ isExecuted }));
            await world.run(txn.commit());
            await world.settle(1_000);
            assert.equal(rule.hits, commit === "1pc" && method === "KvCommit" ? 0 : 1);
            assert.equal(txn.state, "committed");
            assert.deepEqual(await world.read("a", "b"), ["a", "b"]);
            assert.deepEqual(await world.locked(), []);
          }
        }
      });
    }
  }

  test(`[TXN-079] a region that loses sight of each commit leaves the transaction in doubt, and that can be resolved (${name})`, async () => {
    await using world = await CommitWorld.start();
    const txn = await world.writing(["a"], { commit: "2pc" });
    const rule = world.fault({ method: "KvCommit" }, lostSight({ isExecuted: true }));
    const error = await failureOf(world.run(txn.commit({ timeoutMs: 2_000 })));
    assert.ok(error instanceof UndeterminedError, String(error));
    assert.equal(txn.state, "undetermined");
    rule.remove();
    assert.equal((await world.run(error.resolve())).state, "committed");
  });

  test(`[TXN-079] a commit in one phase asks what became of it when its region loses sight of each try (${name})`, async () => {
    for (const isExecuted of [true, false]) {
      await using world = await CommitWorld.start();
      const txn = await world.writing(["a"], { commit: "1pc" });
      world.fault({ method: "KvPrewrite" }, lostSight({ isExecuted }));
      const committing = world.run(txn.commit({ timeoutMs: 2_000 }));
      if (isExecuted) await committing;
      else hasKind("region-unavailable")(await failureOf(committing));
      assert.equal(txn.state, isExecuted ? "committed" : "rolled-back");
      assert.deepEqual(await world.read("a"), [isExecuted ? "a" : undefined]);
    }
  });

  test(`[TXN-070] the retrying call does not run the body again after a commit that its region lost sight of (${name})`, async () => {
    await using world = await CommitWorld.start();
    let runs = 0;
    world.fault({ method: "KvPrewrite", key: "count", times: 1 }, lostSight({ isExecuted: true }));
    world.fault({ method: "KvPrewrite", key: "count", skip: 1, times: 1 }, fault.delay(100));
    const running = world.txns.run((txn) => {
      runs++;
      txn.put("count", String(runs));
      // A key that is only checked.
      txn.insert("a", "1");
      txn.delete("a");
    });
    await world.settle(50);
    // It is committed. Somebody writes what it has checked before it is sent again.
    await world.world.put("a");
    await world.run(running);
    assert.equal(runs, 1);
    assert.deepEqual(await world.read("count"), ["1"]);
  });
}

test("[TXN-079] a conflict after a region was not found leaves no doubt: the body is run again", async () => {
  await using world = await CommitWorld.start();
  for (const commit of ["1pc", "async"] as const) {
    const txn = await world.writing(["a", "b"], { commit });
    const startTs = await world.world.ts();
    // Somebody who began later is about to write one of the keys.
    assert.deepEqual(await world.world.prewrite(["a"], { startTs }), []);
    world.fault("KvPrewrite", fault.regionNotFound());
    hasKind("write-conflict")(await failureOf(world.run(txn.commit())));
    await world.world.commit(["a"], startTs);
  }
});
