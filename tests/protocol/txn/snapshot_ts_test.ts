// SPDX-License-Identifier: Apache-2.0
// Transactions that read at an older timestamp, given by the `startTs` option.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type BeginOptions, type Client, Rpc, type Timestamp, type Transaction } from "../../../mod.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { fault } from "../../../src/playground/mod.ts";
import { type ClientFixture, startClientFixture } from "./client_fixture.ts";

const MODES = ["optimistic", "pessimistic"] as const;
const COMMIT_PROTOCOLS = ["1pc", "async", "2pc"] as const;

/** Writes "k" and "gone", and returns a timestamp after that commit. */
async function seedOldData({ client, run }: ClientFixture): Promise<Timestamp> {
  await run(client.transaction((txn) => {
    txn.put("k", "old");
    txn.put("gone", "1");
  }));
  return (await run(client.snapshot())).ts;
}

for (const mode of MODES) {
  test(`[TXN-004] two transactions with the same read timestamp conflict instead of losing a write (${mode})`, async () => {
    for (const commit of COMMIT_PROTOCOLS) {
      await using fixture = await startClientFixture();
      const { client, run } = fixture;
      const startTs = await seedOldData(fixture);
      const [firstTxn, secondTxn] = [
        await run(client.begin({ startTs, mode, commit })),
        await run(client.begin({ startTs, mode, commit })),
      ];
      assert.deepEqual([firstTxn.readTs, secondTxn.readTs], [startTs, startTs]);
      assert.ok(firstTxn.startTs > startTs && secondTxn.startTs > firstTxn.startTs);
      assert.deepEqual(await run(secondTxn.get("k")), utf8Encode("old"));
      firstTxn.put("k", "one");
      secondTxn.put("k", "two");
      const { commitTs, path } = await run(firstTxn.commit());
      assert.equal(path, commit);
      await assert.rejects(run(secondTxn.commit()), { kind: "write-conflict", key: utf8Encode("k") });
      assert.equal(await fixture.valueOf("k"), "one");
      assert.deepEqual(await fixture.lockedKeys(), []);
      assert.deepEqual(await run(client.locks.outcome({ startTs: firstTxn.startTs, primary: "k" })), {
        state: "committed",
        commitTs,
      });
      assert.deepEqual(await run(client.locks.outcome({ startTs: secondTxn.startTs, primary: "k" })), {
        state: "rolled-back",
      });
    }
  });
}

test("[TXN-004] transactions with the same read timestamp do not share an exclusive lock", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  const startTs = await seedOldData(fixture);
  const firstTxn = await run(client.begin({ startTs, mode: "pessimistic" }));
  const secondTxn = await run(client.begin({ startTs, mode: "pessimistic" }));
  await run(firstTxn.lock(["k"]));
  await assert.rejects(run(secondTxn.lock(["k"], { waitMs: 0 })), { kind: "lock-wait-timeout" });
  await run(firstTxn.rollback());
  await run(secondTxn.lock(["k"], { waitMs: 0 }));
  await run(secondTxn.rollback());
});

test("[TXN-004] the lock TTL counts from the transaction's startTs, not from its older read timestamp", async () => {
  await using fixture = await startClientFixture();
  const { client, clock, run } = fixture;
  const startTs = await seedOldData(fixture);
  await clock.advance(60_000);
  const firstTxn = await run(client.begin({ startTs, mode: "pessimistic" }));
  await run(firstTxn.lock(["k"]));
  const other = await run(client.begin({ mode: "pessimistic" }));
  await assert.rejects(run(other.lock(["k"], { waitMs: 15_000 })), { kind: "lock-wait-timeout" });
  firstTxn.put("k", "one");
  await run(firstTxn.commit());
  await run(other.rollback());
  assert.equal(await fixture.valueOf("k"), "one");
});

/** Changes that other transactions make between the read timestamp and startTs. */
const CHANGES: Readonly<Record<string, (client: Client) => Promise<unknown>>> = {
  "wrote it": (client) => client.transaction((txn) => txn.put("k", "new")),
  "deleted it": (client) => client.transaction((txn) => txn.delete("k")),
  "committed a lock on it": (client) =>
    client.transaction((txn) => txn.lock(["k"]).then(() => txn.put("x", "1"))),
  "created and deleted it": async (client) => {
    await client.transaction((txn) => txn.put("new", "1"));
    await client.transaction((txn) => txn.delete("new"));
  },
};

const WRITES: Readonly<Record<string, (txn: Transaction, key: string) => unknown>> = {
  "puts": (txn, key) => txn.put(key, "mine"),
  "deletes": (txn, key) => txn.delete(key),
  "locks": async (txn, key) => {
    await txn.lock([key]);
    txn.put("other", "1");
  },
};

for (const [change, applyChange] of Object.entries(CHANGES)) {
  for (const [writeName, write] of Object.entries(WRITES)) {
    test(`[TXN-004] a transaction that ${writeName} a key conflicts if another ${change} after its read timestamp`, async () => {
      await using fixture = await startClientFixture({}, { splitKeys: ["n"] });
      const { client, run } = fixture;
      const startTs = await seedOldData(fixture);
      await run(applyChange(client));
      const key = change.startsWith("created") ? "new" : "k";
      for (const options of [{}, { commit: "2pc" }, { causalConsistency: true }] satisfies BeginOptions[]) {
        const txn = await run(client.begin({ startTs, ...options }));
        await run(Promise.resolve(write(txn, key)));
        txn.put("z", "far away");
        await assert.rejects(run(txn.commit()), { kind: "write-conflict", key: utf8Encode(key) });
      }
      // An explicit pessimistic lock is acquired at the current timestamp, so it does not conflict.
      if (writeName !== "locks") {
        const txn = await run(client.begin({ startTs, mode: "pessimistic" }));
        write(txn, key);
        await assert.rejects(run(txn.commit()), { kind: "write-conflict", key: utf8Encode(key) });
      }
      await fixture.clock.advance(0);
      assert.deepEqual(await fixture.lockedKeys(), []);
    });
  }
}

test("[TXN-004] writes, inserts and assertions commit if their keys are unchanged since the read timestamp", async () => {
  for (const mode of MODES) {
    await using fixture = await startClientFixture({ localLatches: 64 }, { splitKeys: ["n"] });
    const { client, run } = fixture;
    const startTs = await seedOldData(fixture);
    await run(client.transaction((txn) => txn.put("unrelated", "1")));
    const txn = await run(client.begin({ startTs, mode }));
    txn.put("k", "mine");
    txn.assertExists("k");
    txn.insert("new", "1");
    txn.insert("lazy", "1", { lazy: true });
    txn.insert("brief", "1");
    txn.delete("brief");
    txn.delete("gone");
    await run(txn.lock(["z"]));
    await run(txn.commit());
    const values = [];
    for (const key of ["k", "new", "lazy", "brief", "gone"]) values.push(await fixture.valueOf(key));
    assert.deepEqual(values, ["mine", "1", "1", undefined, undefined], mode);
    assert.deepEqual(await fixture.lockedKeys(), []);
    for (
      const duplicateInsert of [
        (firstTxn: Transaction) => firstTxn.insert("k", "1"),
        (firstTxn: Transaction) => {
          firstTxn.insert("k", "1");
          firstTxn.delete("k");
        },
      ]
    ) {
      const insertTxn = await run(client.begin({ startTs: (await run(client.snapshot())).ts, mode }));
      duplicateInsert(insertTxn);
      await assert.rejects(run(insertTxn.commit()), { kind: "key-exists", key: utf8Encode("k") });
    }
  }
});

test("[TXN-004] a write committed between the read timestamp and startTs is detected even if the pessimistic lock was lost", async () => {
  for (const mode of MODES) {
    await using fixture = await startClientFixture();
    const { client, cluster, run, clock } = fixture;
    const startTs = await seedOldData(fixture);
    // With causal consistency and 1PC, the concurrent transaction's commitTs is below the first transaction's
    // startTs.
    const concurrentTxn = await run(client.begin({ commit: "1pc", causalConsistency: true }));
    concurrentTxn.put("k", "rival");
    await run(client.pd.timestamp());
    const txn = await run(client.begin({ startTs, mode }));
    txn.put("k", "mine");
    using _delayRule = cluster.faults.add({ method: "KvPrewrite", times: 1 }, fault.delay(1_000));
    const rejection = assert.rejects(txn.commit(), { kind: "txn-aborted" });
    await clock.advance(10);
    // Simulates a pipelined pessimistic lock that the store acknowledged but failed to write.
    const release = client.plan(Rpc.kvPessimisticRollback, {
      startVersion: txn.startTs,
      forUpdateTs: txn.startTs,
    })
      .toKeys(["k"], (keys) => ({ keys: [...keys] })).run();
    await clock.advance(10);
    assert.equal((await release).length, 1);
    const concurrentCommit = concurrentTxn.commit();
    await clock.advance(10);
    const { commitTs = 0n } = await concurrentCommit;
    assert.ok(commitTs > startTs && commitTs < txn.startTs);
    await clock.advance(1_000);
    await rejection;
    assert.equal(await fixture.valueOf("k"), "rival", mode);
  }
});

test('[TXN-004] with onLock "conflict" and an older read timestamp, a lock is an immediate conflict', async () => {
  await using fixture = await startClientFixture();
  const { client, run, clock } = fixture;
  const startTs = await seedOldData(fixture);
  const holder = await run(client.begin({ mode: "pessimistic" }));
  await run(holder.lock(["k"]));
  const txn = await run(client.begin({ startTs, onLock: "conflict" }));
  txn.put("k", "mine");
  const startedAt = clock.now();
  await assert.rejects(run(txn.commit()), { kind: "write-conflict", conflictTs: holder.startTs });
  assert.equal(clock.now(), startedAt);
  await run(holder.rollback());
});

test("[TXN-004] a read-only transaction at an older timestamp sends no extra store request", async () => {
  await using fixture = await startClientFixture();
  const { client, run, calls } = fixture;
  const startTs = await seedOldData(fixture);
  calls.length = 0;
  const txn = await run(client.begin({ startTs }));
  assert.deepEqual(await run(txn.get("k")), utf8Encode("old"));
  assert.deepEqual(await run(txn.commit()), { commitTs: undefined, path: "none" });
  assert.deepEqual(calls.map(({ method }) => method), ["KvGet"]);
});
