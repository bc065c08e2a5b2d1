// SPDX-License-Identifier: Apache-2.0
// Counts the TSO requests of each commit protocol and kind of read.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fault } from "../../../src/playground/mod.ts";
import type { Transactions } from "../../../src/txn/transactions.ts";
import type { BeginOptions } from "../../../src/txn/transaction/options.ts";
import { openSnapshot } from "../../../src/txn/snapshot/snapshot.ts";
import type { SnapshotOptions } from "../../../src/txn/snapshot/snapshot_options.ts";
import type { Timestamp } from "../../../src/types.ts";
import { SnapshotFixture } from "../../helpers/snapshot_fixture.ts";
import { startTxnFixture, type TxnFixture } from "../../helpers/txn_fixture.ts";

interface CountingClient {
  readonly txns: Transactions;
  snapshot(options: SnapshotOptions): Promise<Timestamp>;
  /** Returns the number of TSO requests since the last call. */
  takeTsoCount(): number;
}

async function openCountingClient(fixture: TxnFixture): Promise<CountingClient> {
  const { parts, txns } = await fixture.open();
  const layers = parts.txn();
  const { oracle } = layers.session;
  const timestamp = oracle.timestamp.bind(oracle);
  let requests = 0;
  oracle.timestamp = (operation) => {
    requests++;
    return timestamp(operation);
  };
  return {
    txns,
    snapshot: async (options) => {
      const snapshotPromise = openSnapshot(layers, options, {
        defaults: {},
        timestamp: (operation) => oracle.timestamp(operation),
      });
      const snapshot = await fixture.clock.run(snapshotPromise);
      await fixture.clock.run(snapshot.get("a"));
      return snapshot.ts;
    },
    takeTsoCount: () => {
      const count = requests;
      requests = 0;
      return count;
    },
  };
}

const COMMITS: readonly {
  name: string;
  options: BeginOptions;
  begin?: number;
  lock?: number;
  commit: number;
}[] = [
  { name: "2PC", options: { commit: "2pc" }, commit: 1 },
  { name: "async commit", options: { commit: "async" }, commit: 1 },
  { name: "async commit, causal", options: { commit: "async", causalConsistency: true }, commit: 0 },
  { name: "1PC", options: { commit: "1pc" }, commit: 1 },
  { name: "1PC, causal", options: { commit: "1pc", causalConsistency: true }, commit: 0 },
  // Each lock call fetches its own for_update_ts.
  { name: "2PC, pessimistic", options: { commit: "2pc", mode: "pessimistic" }, lock: 1, commit: 1 },
];

for (const { name, options, lock = 0, commit } of COMMITS) {
  test(`[TXN-021] ${name} makes the expected TSO requests at begin, lock and commit`, async () => {
    await using fixture = await startTxnFixture();
    const { txns, takeTsoCount } = await openCountingClient(fixture);
    const txn = await fixture.clock.run(txns.begin(options));
    assert.equal(takeTsoCount(), 1);
    await fixture.clock.run(txn.get("a"));
    await fixture.clock.run(txn.batchGet(["a", "b"]));
    await fixture.clock.run(txn.scan({}).toArray());
    assert.equal(takeTsoCount(), 0);
    txn.put("a", "1");
    if (lock > 0) await fixture.clock.run(txn.lock(["a"]));
    assert.equal(takeTsoCount(), lock);
    await fixture.clock.run(txn.commit());
    assert.equal(takeTsoCount(), commit);
  });
}

test('[TXN-021] a snapshot with an explicit or "latest" timestamp makes no TSO request', async () => {
  await using fixture = await startTxnFixture();
  const { snapshot, takeTsoCount } = await openCountingClient(fixture);
  const ts = await snapshot({});
  assert.equal(takeTsoCount(), 1);
  await snapshot({ ts });
  await snapshot({ ts: "latest" });
  assert.equal(takeTsoCount(), 0);
});

test("[TXN-021] a read-only commit and a rollback make no TSO request", async () => {
  await using fixture = await startTxnFixture();
  const { txns, takeTsoCount } = await openCountingClient(fixture);
  const reader = await fixture.clock.run(txns.begin());
  await fixture.clock.run(reader.get("a"));
  await fixture.clock.run(reader.commit());
  const aborted = await fixture.clock.run(txns.begin());
  aborted.put("a", "1");
  await fixture.clock.run(aborted.rollback());
  assert.equal(takeTsoCount(), 2);
});

test("[TXN-021] an async commit that falls back to 2PC makes one extra TSO request", async () => {
  await using fixture = await startTxnFixture();
  const { txns, takeTsoCount } = await openCountingClient(fixture);
  const otherClient = await openCountingClient(fixture);
  const txn = await fixture.clock.run(txns.begin({ commit: "async" }));
  txn.put("a", "1");
  takeTsoCount();
  using _delayRule = fixture.cluster.faults.add({ method: "KvPrewrite", times: 1 }, fault.delay(3_000));
  const commitPromise = txn.commit();
  await fixture.clock.advance(2_900);
  // This read raises max_ts above the prewrite's max_commit_ts, which forces the fallback.
  await otherClient.snapshot({});
  assert.equal((await fixture.clock.run(commitPromise)).path, "2pc");
  assert.equal(takeTsoCount(), 2);
});

test("[TXN-021] [TXN-010] [ORA-009] a transaction with the startTs option makes a single TSO request", async () => {
  await using fixture = await startTxnFixture();
  const { txns, takeTsoCount } = await openCountingClient(fixture);
  const other = await openCountingClient(fixture);
  const startTs = await other.snapshot({});
  const txn = await fixture.clock.run(txns.begin({ startTs }));
  assert.equal(takeTsoCount(), 1);
  await fixture.clock.run(txn.get("a"));
  await fixture.clock.run(txn.get("b"));
  assert.equal(takeTsoCount(), 0);
  await fixture.clock.run(txn.rollback());
});

test("[TXN-021] [TXN-007] [ORA-006] the expiry checks of all locks in a batch get share one TSO timestamp", async () => {
  await using fixture = await SnapshotFixture.start();
  const startTs = await fixture.ts();
  const keys = Array.from({ length: 20 }, (_, index) => `k${index}`);
  for (const key of keys) await fixture.prewrite([key], { startTs: await fixture.ts(), ttlMs: 60_000n });
  const { oracle } = fixture.session;
  const timestamp = oracle.timestamp.bind(oracle);
  let requests = 0;
  oracle.timestamp = (operation) => {
    requests++;
    return timestamp(operation);
  };
  const snapshot = await fixture.snapshot();
  assert.equal(requests, 1);
  await fixture.run(snapshot.batchGet(keys));
  assert.ok(startTs < snapshot.ts);
  assert.equal(requests, 1);
});
