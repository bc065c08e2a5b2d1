// SPDX-License-Identifier: Apache-2.0
// Region errors that TiKV can return for a proposed write, which may still be applied.

import assert from "node:assert/strict";
import { test } from "node:test";
import { UndeterminedError } from "../../../../src/errors.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { hasKind } from "../../../helpers/error_kind.ts";
import { CommitFixture, failureOf } from "../../../helpers/commit_fixture.ts";

const AMBIGUOUS_ERRORS = { staleCommand: fault.staleCommand, regionNotFound: fault.regionNotFound } as const;

for (const [name, regionError] of Object.entries(AMBIGUOUS_ERRORS)) {
  for (const commit of ["1pc", "async", "2pc"] as const) {
    for (const mode of ["optimistic", "pessimistic"] as const) {
      test(`[TXN-079] a commit is retried after an ambiguous region error, applied or not (${name}, ${commit}, ${mode})`, async () => {
        for (const isExecuted of [true, false]) {
          for (const method of ["KvPrewrite", "KvCommit"]) {
            await using fixture = await CommitFixture.start();
            const txn = await fixture.beginWithWrites(["a", "b"], { commit, mode });
            const rule = fixture.fault(method, regionError({ isExecuted }));
            await fixture.run(txn.commit());
            await fixture.settle(1_000);
            assert.equal(rule.hits, commit === "1pc" && method === "KvCommit" ? 0 : 1);
            assert.equal(txn.state, "committed");
            assert.deepEqual(await fixture.read("a", "b"), ["a", "b"]);
            assert.deepEqual(await fixture.locked(), []);
          }
        }
      });
    }
  }

  test(`[TXN-079] a commit is undetermined but resolvable if every attempt gets an ambiguous region error (${name})`, async () => {
    await using fixture = await CommitFixture.start();
    const txn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
    const rule = fixture.fault({ method: "KvCommit" }, regionError({ isExecuted: true }));
    const error = await failureOf(fixture.run(txn.commit({ timeoutMs: 2_000 })));
    assert.ok(error instanceof UndeterminedError, String(error));
    assert.equal(txn.state, "undetermined");
    rule.remove();
    assert.equal((await fixture.run(error.resolve())).state, "committed");
  });

  test(`[TXN-079] 1PC checks the transaction status if every attempt gets an ambiguous region error (${name})`, async () => {
    for (const isExecuted of [true, false]) {
      await using fixture = await CommitFixture.start();
      const txn = await fixture.beginWithWrites(["a"], { commit: "1pc" });
      fixture.fault({ method: "KvPrewrite" }, regionError({ isExecuted }));
      const commitPromise = fixture.run(txn.commit({ timeoutMs: 2_000 }));
      if (isExecuted) await commitPromise;
      else hasKind("region-unavailable")(await failureOf(commitPromise));
      assert.equal(txn.state, isExecuted ? "committed" : "rolled-back");
      assert.deepEqual(await fixture.read("a"), [isExecuted ? "a" : undefined]);
    }
  });

  test(`[TXN-070] transaction() does not rerun the callback after an applied commit got a region error (${name})`, async () => {
    await using fixture = await CommitFixture.start();
    let runs = 0;
    fixture.fault({ method: "KvPrewrite", key: "count", times: 1 }, regionError({ isExecuted: true }));
    fixture.fault({ method: "KvPrewrite", key: "count", skip: 1, times: 1 }, fault.delay(100));
    const txnPromise = fixture.txns.run((txn) => {
      runs++;
      txn.put("count", String(runs));
      // Insert plus delete becomes a CheckNotExists mutation.
      txn.insert("a", "1");
      txn.delete("a");
    });
    await fixture.settle(50);
    // The commit is applied. Another transaction writes the checked key before the retry.
    await fixture.base.put("a");
    await fixture.run(txnPromise);
    assert.equal(runs, 1);
    assert.deepEqual(await fixture.read("count"), ["1"]);
  });
}

test("[TXN-079] a conflict after RegionNotFound is a write conflict, not undetermined", async () => {
  await using fixture = await CommitFixture.start();
  for (const commit of ["1pc", "async"] as const) {
    const txn = await fixture.beginWithWrites(["a", "b"], { commit });
    const startTs = await fixture.base.ts();
    // A younger transaction holds a lock on one of the keys.
    assert.deepEqual(await fixture.base.prewrite(["a"], { startTs }), []);
    fixture.fault("KvPrewrite", fault.regionNotFound());
    hasKind("write-conflict")(await failureOf(fixture.run(txn.commit())));
    await fixture.base.commit(["a"], startTs);
  }
});
