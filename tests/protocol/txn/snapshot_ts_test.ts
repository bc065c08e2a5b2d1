// SPDX-License-Identifier: Apache-2.0
// Transactions that read an older moment than their start.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type BeginOptions, type Client, Rpc, type Timestamp, type Transaction } from "../../../mod.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { fault } from "../../../src/playground/mod.ts";
import { type CallScene, startScene } from "./call_fixture.ts";

const MODES = ["optimistic", "pessimistic"] as const;
const PATHS = ["1pc", "async", "2pc"] as const;

/** A moment at which "k" is "old", "gone" is there and "new" is not. */
async function momentOf({ client, run }: CallScene): Promise<Timestamp> {
  await run(client.transaction((txn) => {
    txn.put("k", "old");
    txn.put("gone", "1");
  }));
  return (await run(client.snapshot())).ts;
}

for (const mode of MODES) {
  test(`[TXN-004] two transactions that read one moment are two: no write is lost (${mode})`, async () => {
    for (const commit of PATHS) {
      await using scene = await startScene();
      const { client, run } = scene;
      const startTs = await momentOf(scene);
      const [one, two] = [
        await run(client.begin({ startTs, mode, commit })),
        await run(client.begin({ startTs, mode, commit })),
      ];
      assert.deepEqual([one.readTs, two.readTs], [startTs, startTs]);
      assert.ok(one.startTs > startTs && two.startTs > one.startTs);
      assert.deepEqual(await run(two.get("k")), utf8Encode("old"));
      one.put("k", "one");
      two.put("k", "two");
      const { commitTs, path } = await run(one.commit());
      assert.equal(path, commit);
      await assert.rejects(run(two.commit()), { kind: "write-conflict", key: utf8Encode("k") });
      assert.equal(await scene.valueOf("k"), "one");
      assert.deepEqual(await scene.lockedKeys(), []);
      assert.deepEqual(await run(client.locks.outcome({ startTs: one.startTs, primary: "k" })), {
        state: "committed",
        commitTs,
      });
      assert.deepEqual(await run(client.locks.outcome({ startTs: two.startTs, primary: "k" })), {
        state: "rolled-back",
      });
    }
  });
}

test("[TXN-004] an exclusive lock is held by one of the transactions that read one moment", async () => {
  await using scene = await startScene();
  const { client, run } = scene;
  const startTs = await momentOf(scene);
  const one = await run(client.begin({ startTs, mode: "pessimistic" }));
  const two = await run(client.begin({ startTs, mode: "pessimistic" }));
  await run(one.lock(["k"]));
  await assert.rejects(run(two.lock(["k"], { waitMs: 0 })), { kind: "lock-wait-timeout" });
  await run(one.rollback());
  await run(two.lock(["k"], { waitMs: 0 }));
  await run(two.rollback());
});

test("[TXN-004] the locks of a transaction live from its start, however old the moment is", async () => {
  await using scene = await startScene();
  const { client, clock, run } = scene;
  const startTs = await momentOf(scene);
  await clock.advance(60_000);
  const one = await run(client.begin({ startTs, mode: "pessimistic" }));
  await run(one.lock(["k"]));
  const other = await run(client.begin({ mode: "pessimistic" }));
  await assert.rejects(run(other.lock(["k"], { waitMs: 15_000 })), { kind: "lock-wait-timeout" });
  one.put("k", "one");
  await run(one.commit());
  await run(other.rollback());
  assert.equal(await scene.valueOf("k"), "one");
});

/** What others do between the moment and the start, and whether it changes a key for good. */
const CHANGES: Readonly<Record<string, (client: Client) => Promise<unknown>>> = {
  "wrote it": (client) => client.transaction((txn) => txn.put("k", "new")),
  "deleted it": (client) => client.transaction((txn) => txn.delete("k")),
  "locked it to the end": (client) =>
    client.transaction((txn) => txn.lock(["k"]).then(() => txn.put("x", "1"))),
  "made it and took it away again": async (client) => {
    await client.transaction((txn) => txn.put("new", "1"));
    await client.transaction((txn) => txn.delete("new"));
  },
};

/** What the transaction does with the key. */
const USES: Readonly<Record<string, (txn: Transaction, key: string) => unknown>> = {
  "puts": (txn, key) => txn.put(key, "mine"),
  "deletes": (txn, key) => txn.delete(key),
  "locks": async (txn, key) => {
    await txn.lock([key]);
    txn.put("other", "1");
  },
};

for (const [change, make] of Object.entries(CHANGES)) {
  for (const [use, write] of Object.entries(USES)) {
    test(`[TXN-004] who reads a moment after which others ${change} and ${use} the key has a conflict`, async () => {
      await using scene = await startScene({}, { splitKeys: ["n"] });
      const { client, run } = scene;
      const startTs = await momentOf(scene);
      await run(make(client));
      const key = change.startsWith("made") ? "new" : "k";
      for (const options of [{}, { commit: "2pc" }, { causalConsistency: true }] satisfies BeginOptions[]) {
        const txn = await run(client.begin({ startTs, ...options }));
        await run(Promise.resolve(write(txn, key)));
        txn.put("z", "far away");
        await assert.rejects(run(txn.commit()), { kind: "write-conflict", key: utf8Encode(key) });
      }
      // What a pessimistic transaction locks by itself is as of now.
      if (use !== "locks") {
        const txn = await run(client.begin({ startTs, mode: "pessimistic" }));
        write(txn, key);
        await assert.rejects(run(txn.commit()), { kind: "write-conflict", key: utf8Encode(key) });
      }
      await scene.clock.advance(0);
      assert.deepEqual(await scene.lockedKeys(), []);
    });
  }
}

test("[TXN-004] what nobody has touched since the moment is committed, inserts and assertions included", async () => {
  for (const mode of MODES) {
    await using scene = await startScene({ localLatches: 64 }, { splitKeys: ["n"] });
    const { client, run } = scene;
    const startTs = await momentOf(scene);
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
    for (const key of ["k", "new", "lazy", "brief", "gone"]) values.push(await scene.valueOf(key));
    assert.deepEqual(values, ["mine", "1", "1", undefined, undefined], mode);
    assert.deepEqual(await scene.lockedKeys(), []);
    for (
      const wrong of [(one: Transaction) => one.insert("k", "1"), (one: Transaction) => {
        one.insert("k", "1");
        one.delete("k");
      }]
    ) {
      const again = await run(client.begin({ startTs: (await run(client.snapshot())).ts, mode }));
      wrong(again);
      await assert.rejects(run(again.commit()), { kind: "key-exists", key: utf8Encode("k") });
    }
  }
});

test("[TXN-004] a write from before the start is noticed that took the place of a lock which was lost", async () => {
  for (const mode of MODES) {
    await using scene = await startScene();
    const { client, cluster, run, clock } = scene;
    const startTs = await momentOf(scene);
    // It has its timestamp from before the start, and is that fast that its commit is there as well.
    const rival = await run(client.begin({ commit: "1pc", causalConsistency: true }));
    rival.put("k", "rival");
    await run(client.pd.timestamp());
    const txn = await run(client.begin({ startTs, mode }));
    txn.put("k", "mine");
    using _slow = cluster.faults.add({ method: "KvPrewrite", times: 1 }, fault.delay(1_000));
    const failing = assert.rejects(txn.commit(), { kind: "txn-aborted" });
    await clock.advance(10);
    // As a store that has answered before the lock was written, and then could not write it.
    const release = client.plan(Rpc.kvPessimisticRollback, {
      startVersion: txn.startTs,
      forUpdateTs: txn.startTs,
    })
      .toKeys(["k"], (keys) => ({ keys: [...keys] })).run();
    await clock.advance(10);
    assert.equal((await release).length, 1);
    const winning = rival.commit();
    await clock.advance(10);
    const { commitTs = 0n } = await winning;
    assert.ok(commitTs > startTs && commitTs < txn.startTs);
    await clock.advance(1_000);
    await failing;
    assert.equal(await scene.valueOf("k"), "rival", mode);
  }
});

test('[TXN-004] with onLock "conflict" a lock in the way of an older moment is a conflict at once', async () => {
  await using scene = await startScene();
  const { client, run, clock } = scene;
  const startTs = await momentOf(scene);
  const holder = await run(client.begin({ mode: "pessimistic" }));
  await run(holder.lock(["k"]));
  const txn = await run(client.begin({ startTs, onLock: "conflict" }));
  txn.put("k", "mine");
  const beganAt = clock.now();
  await assert.rejects(run(txn.commit()), { kind: "write-conflict", conflictTs: holder.startTs });
  assert.equal(clock.now(), beganAt);
  await run(holder.rollback());
});

test("[TXN-004] reading an older moment costs its timestamp, and nothing else", async () => {
  await using scene = await startScene();
  const { client, run, calls } = scene;
  const startTs = await momentOf(scene);
  calls.length = 0;
  const txn = await run(client.begin({ startTs }));
  assert.deepEqual(await run(txn.get("k")), utf8Encode("old"));
  assert.deepEqual(await run(txn.commit()), { commitTs: undefined, path: "none" });
  assert.deepEqual(calls.map(({ method }) => method), ["KvGet"]);
});
