// SPDX-License-Identifier: Apache-2.0
// Optimistic transactions: commit protocols, conflicts, inserts and assertions.

import assert from "node:assert/strict";
import { fault } from "../../src/playground/mod.ts";
import { until } from "../helpers/until.ts";
import { assertContent, type Scenario, type ScenarioContext, write } from "./scenario.ts";
import { contentOf, errorKindOf } from "./txn_client.ts";

/** Commits with the given option and expects the protocol `path`. */
function commitPathScenario(
  commit: "auto" | "1pc" | "async" | "2pc",
  names: readonly string[],
  path: string,
): Scenario {
  return {
    name:
      `a commit with "${commit}" over ${names.length} region(s) uses "${path}" and is visible immediately`,
    run: async (context) => {
      const { client1, client2, range, key } = context;
      const before = await client2.timestamp();
      const txn = await client1.begin({ commit });
      for (const name of names) await txn.put(key(name), `value of ${name}`);
      assert.deepEqual(await contentOf(client2, range), [], "before the commit");
      const done = await txn.commit();
      // Reads while the commit of the secondaries may still be in flight.
      const content = await contentOf(client2, range);
      assert.deepEqual(content, names.map((name) => [key(name), `value of ${name}`]));
      assert.equal(done.path, path);
      assert.equal(done.commitTs > txn.startTs && txn.startTs > before, true);
      assert.deepEqual(await client2.snapshot(done.commitTs - 1n).scan(range), [], "right before it");
      assert.deepEqual(await client2.snapshot(done.commitTs).scan(range), content, "at its timestamp");
      assert.deepEqual(await client2.snapshot(before).scan(range), [], "at an old timestamp");
    },
  };
}

/** Runs `work` while the KvCommit of `client1`'s primary is delayed. */
async function whileCommitIsBlocked(context: ScenarioContext, work: () => Promise<void>): Promise<bigint> {
  const { client1, pair, key } = context;
  const txn = await client1.begin();
  for (const name of ["a", "m"]) await txn.put(key(name), "new");
  using rule = pair.cluster.faults.add({ method: "KvCommit", key: key("a"), times: 1 }, fault.delay(2_000));
  const commitPromise = txn.commit();
  // Awaited below; avoids an unhandled rejection until then.
  commitPromise.catch(() => {});
  await until(() => rule.hits === 1, "the commit of the primary");
  await work();
  return (await commitPromise).commitTs;
}

export const COMMIT_SCENARIOS: readonly Scenario[] = [
  commitPathScenario("2pc", ["a", "m", "t"], "2pc"),
  commitPathScenario("2pc", ["a"], "2pc"),
  commitPathScenario("async", ["a", "m", "t"], "async"),
  commitPathScenario("1pc", ["a"], "1pc"),
  commitPathScenario("1pc", ["a", "m"], "2pc"),
  commitPathScenario("auto", ["a"], "1pc"),
  commitPathScenario("auto", ["a", "m"], "async"),
  {
    name: "with causal consistency, a transaction is visible together with the writes that it read",
    run: async ({ client1, client2, key, range }) => {
      for (const commit of ["async", "1pc"] as const) {
        const first = await client1.begin({ commit, causal: true });
        await first.put(key("a"), commit);
        assert.equal((await first.commit()).path, commit);
        const second = await client2.begin({ commit, causal: true });
        assert.equal(await second.get(key("a")), commit);
        await second.put(key("m"), commit);
        assert.equal((await second.commit()).path, commit);
        assert.deepEqual(await contentOf(client1, range), [[key("a"), commit], [key("m"), commit]]);
      }
    },
  },
  {
    name: "a commit with causal consistency is ordered after earlier reads of its keys",
    run: async (context) => {
      const { client1, client2, key } = context;
      for (const commit of ["async", "1pc"] as const) {
        const txn = await client1.begin({ commit, causal: true });
        for (const name of commit === "1pc" ? ["a"] : ["a", "m"]) await txn.put(key(name), commit);
        const readTs = await client2.timestamp();
        const before = await client2.snapshot(readTs).get(key("a"));
        const done = await txn.commit();
        assert.equal(done.path, commit);
        assert.equal(done.commitTs > readTs, true, `${done.commitTs} is not after ${readTs}`);
        assert.equal(await client2.snapshot(readTs).get(key("a")), before);
      }
      await assertContent(context, { a: "1pc", m: "async" });
    },
  },
  {
    name: "a commit that would exceed max_commit_ts falls back to 2PC",
    run: async (context) => {
      const { client1, client2, pair, key } = context;
      for (const commit of ["async", "1pc"] as const) {
        const txn = await client1.begin({ commit });
        for (const name of commit === "1pc" ? ["a"] : ["a", "m"]) await txn.put(key(name), commit);
        // The client's clock does not jump, so the read pushes min_commit_ts past its max_commit_ts.
        pair.cluster.jumpTso(20_000);
        await client2.snapshot(await client2.timestamp()).batchGet([key("a"), key("m")]);
        assert.equal((await txn.commit()).path, "2pc");
      }
      await assertContent(context, { a: "1pc", m: "async" });
    },
  },
  {
    name: "the later of two conflicting writers fails and writes nothing",
    run: async (context) => {
      const { client1, client2, key } = context;
      for (const commit of ["2pc", "async", "1pc"] as const) {
        const lateTxn = await client1.begin({ commit });
        await write(client2, { [key("a")]: "first" });
        await lateTxn.put(key("a"), "second");
        if (commit !== "1pc") await lateTxn.put(key("m"), "second");
        assert.equal(await errorKindOf(lateTxn.commit()), "write-conflict");
        await assertContent(context, { a: "first" });
      }
    },
  },
  {
    name: "a locked key conflicts like a written key, which prevents write skew",
    run: async (context) => {
      const { client1, client2, key } = context;
      await write(client1, { [key("a")]: "1", [key("m")]: "1" });
      const [left, right] = [await client1.begin(), await client2.begin()];
      assert.deepEqual(await left.lock([key("a"), key("m")]), { [key("a")]: "1", [key("m")]: "1" });
      assert.deepEqual(await right.lock([key("a"), key("m")]), { [key("a")]: "1", [key("m")]: "1" });
      await left.put(key("a"), "0");
      await right.put(key("m"), "0");
      assert.equal((await left.commit()).path, "2pc");
      assert.equal(await errorKindOf(right.commit()), "write-conflict");
      await assertContent(context, { a: "0", m: "1" });
    },
  },
  {
    name: "an insert fails if the key exists, unless the transaction deleted it",
    run: async (context) => {
      const { client1, client2, key } = context;
      await write(client2, { [key("a")]: "old", [key("m")]: "old" });
      for (const commit of ["2pc", "async", "1pc"] as const) {
        const duplicateTxn = await client1.begin({ commit });
        await duplicateTxn.insert(key("a"), "new");
        if (commit !== "1pc") await duplicateTxn.put(key("t"), "new");
        assert.equal(await errorKindOf(duplicateTxn.commit()), "key-exists");
      }
      const ownTxn = await client1.begin();
      await ownTxn.delete(key("a"));
      await ownTxn.insert(key("a"), "over a delete");
      await ownTxn.insert(key("t"), "fresh");
      assert.equal(await errorKindOf(ownTxn.insert(key("t"), "again")), "key-exists");
      await ownTxn.commit();
      await assertContent(context, { a: "over a delete", m: "old", t: "fresh" });
    },
  },
  {
    name: "an insert followed by a delete only checks that the key does not exist",
    run: async (context) => {
      const { client1, client2, key } = context;
      await write(client2, { [key("a")]: "old" });
      for (const [name, expected] of [["a", "key-exists"], ["b", "none"]] as const) {
        const txn = await client1.begin();
        await txn.insert(key(name), "new");
        await txn.delete(key(name));
        await txn.put(key("m"), name);
        assert.equal(await errorKindOf(txn.commit()), expected);
      }
      await assertContent(context, { a: "old", m: "b" });
    },
  },
  {
    name: "a true assertion passes, and a false one fails the commit",
    run: async (context) => {
      const { client1, client2, key } = context;
      await write(client2, { [key("a")]: "old" });
      const cases = [["a", true, "none"], ["a", false, "assertion-failed"], ["m", true, "assertion-failed"], [
        "m",
        false,
        "none",
      ]] as const;
      for (const [name, exists, expected] of cases) {
        const txn = await client1.begin({ strict: true });
        await txn.put(key(name), "new");
        await txn.assert(key(name), exists);
        await txn.put(key("t"), "beside");
        assert.equal(await errorKindOf(txn.commit()), expected, `${name} ${exists}`);
      }
      await assertContent(context, { a: "new", m: "new", t: "beside" });
    },
  },
  {
    name: "a read does not wait for a commit in flight, but pushes its commit timestamp",
    run: async (context) => {
      const { client1, client2, key, range } = context;
      await write(client1, { [key("a")]: "old", [key("m")]: "old" });
      let readTs = 0n;
      const commitTs = await whileCommitIsBlocked(context, async () => {
        readTs = await client2.timestamp();
        const reader = client2.snapshot(readTs);
        assert.equal(await reader.get(key("m")), "old");
        assert.deepEqual(await reader.batchGet([key("a"), key("m")]), {
          [key("a")]: "old",
          [key("m")]: "old",
        });
        assert.deepEqual(await reader.scan(range), [[key("a"), "old"], [key("m"), "old"]]);
      });
      assert.equal(commitTs > readTs, true, "the commit came before the read");
      await assertContent(context, { a: "new", m: "new" });
    },
  },
  {
    name: "a write waits for a commit in flight, then fails with a write conflict",
    run: async (context) => {
      const { client1, client2, key } = context;
      await write(client1, { [key("a")]: "old", [key("m")]: "old" });
      await whileCommitIsBlocked(context, async () => {
        const noWaitTxn = await client2.begin({ failsOnLock: true });
        await noWaitTxn.put(key("m"), "third");
        assert.equal(await errorKindOf(noWaitTxn.commit()), "write-conflict");
        const waitingTxn = await client2.begin();
        await waitingTxn.put(key("m"), "third");
        assert.equal(await errorKindOf(waitingTxn.commit()), "write-conflict");
      });
      await assertContent(context, { a: "new", m: "new" });
    },
  },
  {
    name: "async commit succeeds after splits and a leader transfer",
    run: async (context) => {
      const { client1, pair, key } = context;
      const names = Array.from({ length: 20 }, (_, i) => `a${String(i).padStart(2, "0")}`);
      const txn = await client1.begin({ commit: "async" });
      for (const name of names) await txn.put(key(name), name);
      await pair.split(key("a07"));
      await pair.transferLeader(key("a08"));
      await pair.split(key("a13"));
      await txn.commit();
      await assertContent(context, Object.fromEntries(names.map((name) => [name, name])));
    },
  },
  {
    name: "writes 300 values of 300 bytes over three regions, then deletes most of them",
    run: async (context) => {
      const { client1, key } = context;
      const names = Array.from({ length: 300 }, (_, i) => `${"amt"[i % 3]}${String(i).padStart(3, "0")}`);
      const values = Object.fromEntries(names.map((name) => [name, `${name} `.repeat(60)]));
      const txn = await client1.begin();
      for (const [name, value] of Object.entries(values)) await txn.put(key(name), value);
      await txn.commit();
      await assertContent(context, values);
      const deleteTxn = await client1.begin();
      for (const name of names.filter((_, i) => i % 4 !== 0)) await deleteTxn.delete(key(name));
      await deleteTxn.commit();
      const rest = names.filter((_, i) => i % 4 === 0).map((name) => [name, values[name] ?? ""] as const);
      await assertContent(context, Object.fromEntries(rest));
    },
  },
  {
    name: "concurrent optimistic increments with retries lose no update",
    run: async (context) => {
      const { client1, client2, key } = context;
      await write(client1, { [key("a")]: "0" });
      await Promise.all([client1, client2].map(async (client) => {
        for (let done = 0; done < 10;) {
          const txn = await client.begin({ commit: "auto" });
          await txn.put(key("a"), String(Number(await txn.get(key("a"))) + 1));
          const kind = await errorKindOf(txn.commit());
          assert.equal(["none", "write-conflict"].includes(kind), true, kind);
          if (kind === "none") done++;
        }
      }));
      await assertContent(context, { a: "20" });
    },
  },
];
