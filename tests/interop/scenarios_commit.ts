// SPDX-License-Identifier: Apache-2.0
// Optimistic transactions: commit protocols, conflicts, inserts and assertions.

import assert from "node:assert/strict";
import { fault } from "../../src/playground/mod.ts";
import { until } from "../helpers/until.ts";
import { assertContent, type Scenario, type ScenarioContext, write } from "./scenario.ts";
import { contentOf, errorKindOf } from "./txn_client.ts";

/** Commits with the given option and expects the protocol `path`. */
function commitsAs(
  commit: "auto" | "1pc" | "async" | "2pc",
  names: readonly string[],
  path: string,
): Scenario {
  return {
    name:
      `a commit with "${commit}" over ${names.length} region(s) uses "${path}" and is visible immediately`,
    run: async (context) => {
      const { one, other, range, key } = context;
      const before = await other.timestamp();
      const txn = await one.begin({ commit });
      for (const name of names) await txn.put(key(name), `value of ${name}`);
      assert.deepEqual(await contentOf(other, range), [], "before the commit");
      const done = await txn.commit();
      // Reads while the commit of the secondaries may still be in flight.
      const seen = await contentOf(other, range);
      assert.deepEqual(seen, names.map((name) => [key(name), `value of ${name}`]));
      assert.equal(done.path, path);
      assert.equal(done.commitTs > txn.startTs && txn.startTs > before, true);
      assert.deepEqual(await other.snapshot(done.commitTs - 1n).scan(range), [], "right before it");
      assert.deepEqual(await other.snapshot(done.commitTs).scan(range), seen, "at its timestamp");
      assert.deepEqual(await other.snapshot(before).scan(range), [], "at an old timestamp");
    },
  };
}

/** Runs `work` while the KvCommit of `one`'s primary is delayed. */
async function whileCommitIsHeld(context: ScenarioContext, work: () => Promise<void>): Promise<bigint> {
  const { one, pair, key } = context;
  const txn = await one.begin();
  for (const name of ["a", "m"]) await txn.put(key(name), "new");
  using rule = pair.cluster.faults.add({ method: "KvCommit", key: key("a"), times: 1 }, fault.delay(2_000));
  const committing = txn.commit();
  // Awaited below; avoids an unhandled rejection until then.
  committing.catch(() => {});
  await until(() => rule.hits === 1, "the commit of the primary");
  await work();
  return (await committing).commitTs;
}

export const COMMIT_SCENARIOS: readonly Scenario[] = [
  commitsAs("2pc", ["a", "m", "t"], "2pc"),
  commitsAs("2pc", ["a"], "2pc"),
  commitsAs("async", ["a", "m", "t"], "async"),
  commitsAs("1pc", ["a"], "1pc"),
  commitsAs("1pc", ["a", "m"], "2pc"),
  commitsAs("auto", ["a"], "1pc"),
  commitsAs("auto", ["a", "m"], "async"),
  {
    name: "with causal consistency, a transaction is visible together with the writes that it read",
    run: async ({ one, other, key, range }) => {
      for (const commit of ["async", "1pc"] as const) {
        const first = await one.begin({ commit, causal: true });
        await first.put(key("a"), commit);
        assert.equal((await first.commit()).path, commit);
        const second = await other.begin({ commit, causal: true });
        assert.equal(await second.get(key("a")), commit);
        await second.put(key("m"), commit);
        assert.equal((await second.commit()).path, commit);
        assert.deepEqual(await contentOf(one, range), [[key("a"), commit], [key("m"), commit]]);
      }
    },
  },
  {
    name: "a commit with causal consistency is ordered after earlier reads of its keys",
    run: async (context) => {
      const { one, other, key } = context;
      for (const commit of ["async", "1pc"] as const) {
        const txn = await one.begin({ commit, causal: true });
        for (const name of commit === "1pc" ? ["a"] : ["a", "m"]) await txn.put(key(name), commit);
        const readAt = await other.timestamp();
        const before = await other.snapshot(readAt).get(key("a"));
        const done = await txn.commit();
        assert.equal(done.path, commit);
        assert.equal(done.commitTs > readAt, true, `${done.commitTs} is not after ${readAt}`);
        assert.equal(await other.snapshot(readAt).get(key("a")), before);
      }
      await assertContent(context, { a: "1pc", m: "async" });
    },
  },
  {
    name: "a commit that would exceed max_commit_ts falls back to 2PC",
    run: async (context) => {
      const { one, other, pair, key } = context;
      for (const commit of ["async", "1pc"] as const) {
        const txn = await one.begin({ commit });
        for (const name of commit === "1pc" ? ["a"] : ["a", "m"]) await txn.put(key(name), commit);
        // The client's clock does not jump, so the read pushes min_commit_ts past its max_commit_ts.
        pair.cluster.jumpTso(20_000);
        await other.snapshot(await other.timestamp()).batchGet([key("a"), key("m")]);
        assert.equal((await txn.commit()).path, "2pc");
      }
      await assertContent(context, { a: "1pc", m: "async" });
    },
  },
  {
    name: "the later of two conflicting writers fails and writes nothing",
    run: async (context) => {
      const { one, other, key } = context;
      for (const commit of ["2pc", "async", "1pc"] as const) {
        const late = await one.begin({ commit });
        await write(other, { [key("a")]: "first" });
        await late.put(key("a"), "second");
        if (commit !== "1pc") await late.put(key("m"), "second");
        assert.equal(await errorKindOf(late.commit()), "write-conflict");
        await assertContent(context, { a: "first" });
      }
    },
  },
  {
    name: "a locked key conflicts like a written key, which prevents write skew",
    run: async (context) => {
      const { one, other, key } = context;
      await write(one, { [key("a")]: "1", [key("m")]: "1" });
      const [left, right] = [await one.begin(), await other.begin()];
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
      const { one, other, key } = context;
      await write(other, { [key("a")]: "old", [key("m")]: "old" });
      for (const commit of ["2pc", "async", "1pc"] as const) {
        const duplicate = await one.begin({ commit });
        await duplicate.insert(key("a"), "new");
        if (commit !== "1pc") await duplicate.put(key("t"), "new");
        assert.equal(await errorKindOf(duplicate.commit()), "key-exists");
      }
      const own = await one.begin();
      await own.delete(key("a"));
      await own.insert(key("a"), "over a delete");
      await own.insert(key("t"), "fresh");
      assert.equal(await errorKindOf(own.insert(key("t"), "again")), "key-exists");
      await own.commit();
      await assertContent(context, { a: "over a delete", m: "old", t: "fresh" });
    },
  },
  {
    name: "an insert followed by a delete only checks that the key does not exist",
    run: async (context) => {
      const { one, other, key } = context;
      await write(other, { [key("a")]: "old" });
      for (const [name, expected] of [["a", "key-exists"], ["b", "none"]] as const) {
        const txn = await one.begin();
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
      const { one, other, key } = context;
      await write(other, { [key("a")]: "old" });
      const cases = [["a", true, "none"], ["a", false, "assertion-failed"], ["m", true, "assertion-failed"], [
        "m",
        false,
        "none",
      ]] as const;
      for (const [name, exists, expected] of cases) {
        const txn = await one.begin({ strict: true });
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
      const { one, other, key, range } = context;
      await write(one, { [key("a")]: "old", [key("m")]: "old" });
      let readAt = 0n;
      const commitTs = await whileCommitIsHeld(context, async () => {
        readAt = await other.timestamp();
        const reader = other.snapshot(readAt);
        assert.equal(await reader.get(key("m")), "old");
        assert.deepEqual(await reader.batchGet([key("a"), key("m")]), {
          [key("a")]: "old",
          [key("m")]: "old",
        });
        assert.deepEqual(await reader.scan(range), [[key("a"), "old"], [key("m"), "old"]]);
      });
      assert.equal(commitTs > readAt, true, "the commit came before the read");
      await assertContent(context, { a: "new", m: "new" });
    },
  },
  {
    name: "a write waits for a commit in flight, then fails with a write conflict",
    run: async (context) => {
      const { one, other, key } = context;
      await write(one, { [key("a")]: "old", [key("m")]: "old" });
      await whileCommitIsHeld(context, async () => {
        const noWait = await other.begin({ failsOnLock: true });
        await noWait.put(key("m"), "third");
        assert.equal(await errorKindOf(noWait.commit()), "write-conflict");
        const waiting = await other.begin();
        await waiting.put(key("m"), "third");
        assert.equal(await errorKindOf(waiting.commit()), "write-conflict");
      });
      await assertContent(context, { a: "new", m: "new" });
    },
  },
  {
    name: "commit is undetermined if the store reports an undetermined result for the primary",
    run: async (context) => {
      const { one, pair, key } = context;
      for (const [commit, method] of [["2pc", "KvCommit"], ["1pc", "KvPrewrite"]] as const) {
        const txn = await one.begin({ commit });
        await txn.put(key("a"), "new");
        using _rule = pair.cluster.faults.add({ method, key: key("a") }, fault.undeterminedResult());
        assert.equal(await errorKindOf(txn.commit()), "undetermined");
      }
    },
  },
  {
    name: "async commit succeeds after splits and a leader transfer",
    run: async (context) => {
      const { one, pair, key } = context;
      const names = Array.from({ length: 20 }, (_, i) => `a${String(i).padStart(2, "0")}`);
      const txn = await one.begin({ commit: "async" });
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
      const { one, key } = context;
      const names = Array.from({ length: 300 }, (_, i) => `${"amt"[i % 3]}${String(i).padStart(3, "0")}`);
      const values = Object.fromEntries(names.map((name) => [name, `${name} `.repeat(60)]));
      const txn = await one.begin();
      for (const [name, value] of Object.entries(values)) await txn.put(key(name), value);
      await txn.commit();
      await assertContent(context, values);
      const removal = await one.begin();
      for (const name of names.filter((_, i) => i % 4 !== 0)) await removal.delete(key(name));
      await removal.commit();
      const rest = names.filter((_, i) => i % 4 === 0).map((name) => [name, values[name] ?? ""] as const);
      await assertContent(context, Object.fromEntries(rest));
    },
  },
  {
    name: "concurrent optimistic increments with retries lose no update",
    run: async (context) => {
      const { one, other, key } = context;
      await write(one, { [key("a")]: "0" });
      await Promise.all([one, other].map(async (client) => {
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
