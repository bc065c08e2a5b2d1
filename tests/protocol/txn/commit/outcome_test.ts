// SPDX-License-Identifier: Apache-2.0
// Tests `UndeterminedError.resolve()` for each commit protocol.

import assert from "node:assert/strict";
import { test } from "node:test";
import { UndeterminedError } from "../../../../src/errors.ts";
import { fault } from "../../../../src/playground/mod.ts";
import type { BeginOptions } from "../../../../src/txn/transaction/options.ts";
import type { Transaction } from "../../../../src/txn/transaction/api.ts";
import { text } from "../../../helpers/fake_store.ts";
import { startTxnFixture, type TxnFixture } from "../../../helpers/txn_fixture.ts";
import { hasKind } from "../../../helpers/error_kind.ts";

const KEYS = ["a", "z"];

/** Drops the request that is the commit point, or its response, until the commit times out. */
async function loseCommit(
  fixture: TxnFixture,
  { options, method, isExecuted }: {
    readonly options: BeginOptions;
    readonly method: string;
    readonly isExecuted: boolean;
  },
): Promise<{ error: UndeterminedError; txn: Transaction }> {
  const { txns } = await fixture.open();
  const txn = await fixture.clock.run(txns.begin(options));
  for (const key of KEYS) txn.put(key, `${key}!`);
  if (options.mode === "pessimistic") await fixture.clock.run(txn.lock(KEYS));
  using _dropRule = fixture.cluster.faults.add(
    { method },
    isExecuted ? fault.dropResponse() : fault.dropRequest(),
  );
  let error: unknown;
  await fixture.clock.run(txn.commit({ timeoutMs: 1_500 }).catch((thrown) => error = thrown));
  assert.ok(error instanceof UndeterminedError, String(error));
  assert.equal(txn.state, "undetermined");
  return { error, txn };
}

async function readAll(fixture: TxnFixture): Promise<(string | undefined)[]> {
  const { txns } = await fixture.open();
  const values: (string | undefined)[] = [];
  const txn = await fixture.clock.run(txns.begin());
  for (const key of KEYS) {
    const value = await fixture.clock.run(txn.get(key));
    values.push(value === undefined ? undefined : text(value));
  }
  await fixture.clock.run(txn.rollback());
  return values;
}

const COMMIT_PROTOCOLS = [
  { name: "2PC", options: { commit: "2pc" }, method: "KvCommit" },
  { name: "async commit", options: { commit: "async" }, method: "KvPrewrite" },
  { name: "1PC", options: { commit: "1pc" }, method: "KvPrewrite", isOneRegion: true },
  { name: "2PC, pessimistic", options: { commit: "2pc", mode: "pessimistic" }, method: "KvCommit" },
  {
    name: "async commit, pessimistic",
    options: { commit: "async", mode: "pessimistic" },
    method: "KvPrewrite",
  },
] as const;

for (const { name, options, method, ...rest } of COMMIT_PROTOCOLS) {
  const splitKeys = "isOneRegion" in rest ? [] : ["m"];
  for (const isExecuted of [true, false]) {
    const lostMessage = isExecuted ? "response" : "request";
    test(`[TXN-170] [TXN-096] resolve() promptly returns a stable outcome after a lost ${lostMessage} (${name})`, async () => {
      await using fixture = await startTxnFixture({ splitKeys });
      const { error, txn } = await loseCommit(fixture, { options, method, isExecuted });
      const before = fixture.clock.now();
      const outcome = await fixture.clock.run(error.resolve());
      // `resolve()` does not wait for the lock TTL.
      assert.ok(fixture.clock.now() - before < 1_000, `${fixture.clock.now() - before} ms`);
      assert.equal(outcome.state, isExecuted ? "committed" : "rolled-back");
      if (outcome.state === "committed") assert.ok(outcome.commitTs > txn.startTs);
      const expected = isExecuted ? KEYS.map((key) => `${key}!`) : [undefined, undefined];
      assert.deepEqual(await readAll(fixture), expected);
      await fixture.clock.advance(30_000);
      assert.deepEqual(await readAll(fixture), expected);
      assert.deepEqual(await fixture.clock.run(error.resolve()), outcome);
    });
  }
}

test("[TXN-170] resolve() honors its timeout and signal, and can be retried", async () => {
  await using fixture = await startTxnFixture();
  const { error } = await loseCommit(fixture, {
    options: { commit: "2pc" },
    method: "KvCommit",
    isExecuted: true,
  });
  const outage = fixture.cluster.faults.add({ method: "KvCheckTxnStatus" }, fault.dropRequest());
  const before = fixture.clock.now();
  await assert.rejects(fixture.clock.run(error.resolve({ timeoutMs: 700 })), hasKind("timeout"));
  assert.equal(fixture.clock.now() - before, 700);
  const reason = new Error("enough");
  await assert.rejects(
    fixture.clock.run(error.resolve({ signal: AbortSignal.abort(reason) })),
    (thrown) => thrown === reason,
  );
  outage.remove();
  assert.equal((await fixture.clock.run(error.resolve())).state, "committed");
});
