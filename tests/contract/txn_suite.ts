// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import {
  AssertionFailedError,
  codec,
  type CommitInfo,
  KeyExistsError,
  type Reader,
  type Timestamp,
  WriteConflictError,
} from "../../mod.ts";
import { hasKind, rejectsKind } from "../helpers/error_kind.ts";
import { type Backend, contract } from "./backend.ts";
import {
  entriesOf,
  lockedKeys,
  namesOf,
  scanAll,
  snapshotNow,
  splitAt,
  text,
  untilUnlocked,
  write,
} from "./txn_fixture.ts";

export function txnSuite(backend: Backend): void {
  for (const commit of ["auto", "2pc"] as const) {
    contract(
      backend,
      `[TXN-070] [TXN-071] an entry near the size limit commits alone or with other keys (${commit})`,
      {},
      async (fixture) => {
        const large = new Uint8Array(8 * 1024 * 1024 - 2 * 1024);
        await fixture.client.transaction((txn) => txn.sub(fixture.prefix).put("alone", large), { commit });
        // Few enough keys for async commit, whose primary lock lists all secondaries.
        const names = namesOf(100, "a name of 20 bytes ");
        await fixture.client.transaction((txn) => {
          const view = txn.sub(fixture.prefix);
          for (const key of ["a", "m", "z"]) view.put(key, large);
          for (const name of names) view.put(name, "small");
          view.put("l", large.subarray(0, 8 * 1024));
        }, { commit });
        const results = await (await snapshotNow(fixture)).batchGet(["a", "l", "m", "z", ...names]);
        assert.equal(results.size, 4 + names.length);
        for (const key of ["a", "m", "z"]) assert.equal(results.get(key)?.length, large.length);
      },
    );
  }

  contract(
    backend,
    "[TXN-004] [TXN-033] [TXN-070] writes become visible to other clients at commit",
    {},
    async (fixture) => {
      await using txn = await fixture.client.begin();
      const view = txn.sub(fixture.prefix);
      view.put("a", "1");
      view.put("b", new Uint8Array([0, 255, 1]));
      view.delete("absent");
      assert.deepEqual(await scanAll(fixture), {});
      const { commitTs, path } = await txn.commit();
      assert.ok(commitTs !== undefined && commitTs > txn.startTs);
      assert.notEqual(path, "none");
      const other = await fixture.connect();
      const snapshot = await snapshotNow({ ...fixture, client: other });
      assert.equal(text(await snapshot.get("a")), "1");
      assert.deepEqual(await snapshot.get("b"), new Uint8Array([0, 255, 1]));
      assert.equal(await snapshot.has("b"), true);
      await fixture.client.transaction((nextTxn) => nextTxn.sub(fixture.prefix).delete("a"));
      assert.equal((await (await snapshotNow(fixture)).batchGet(["a", "absent"])).size, 0);
      await rejectsKind(view.get("a"), "misuse");
      assert.throws(() => view.put("a", "2"), hasKind("misuse"));
      await using emptyTxn = await fixture.client.begin();
      assert.throws(() => emptyTxn.put("a", ""), RangeError);
    },
  );

  contract(
    backend,
    "[TXN-141] get() of a missing key returns undefined, not an empty value",
    {},
    async (fixture) => {
      await write(fixture, { gone: "1" });
      await fixture.client.transaction((txn) => txn.sub(fixture.prefix).delete("gone"));
      const snapshot = await snapshotNow(fixture);
      for (const key of ["absent", "gone"]) {
        assert.deepEqual([await snapshot.get(key), await snapshot.has(key)], [undefined, false]);
      }
    },
  );

  contract(
    backend,
    "[TXN-030] [TXN-031] [TXN-032] [TXN-050] a transaction's reads merge its buffered writes with the snapshot, across regions",
    { needs: ["split"] },
    async (fixture) => {
      await write(fixture, { a: "1", b: "2", c: "3", d: "4", e: "5" });
      await splitAt(fixture, "b", "d");
      await using txn = await fixture.client.begin();
      const view = txn.sub(fixture.prefix);
      view.put("b", "own");
      view.delete("c");
      view.put("f", "new");
      assert.deepEqual(
        await Promise.all(["a", "b", "c", "f"].map(async (key) => text(await view.get(key)))),
        [
          "1",
          "own",
          undefined,
          "new",
        ],
      );
      const results = await view.batchGet(["f", "c", "b", "e", "x"]);
      assert.deepEqual(entriesOf(results), { f: "new", b: "own", e: "5" });
      const scanned = [["a", "1"], ["b", "own"], ["d", "4"], ["e", "5"], ["f", "new"]];
      const pairs = async (options: { reverse?: boolean; limit?: number; batchSize?: number }) =>
        (await view.scan({}, options).toArray()).map(({ key, value }) => [text(key), text(value)]);
      assert.deepEqual(await pairs({}), scanned);
      assert.deepEqual(await pairs({ batchSize: 1 }), scanned);
      assert.deepEqual(await pairs({ reverse: true }), scanned.toReversed());
      assert.deepEqual(
        await pairs({ reverse: true, limit: 2, batchSize: 1 }),
        scanned.slice(-2).toReversed(),
      );
      assert.deepEqual((await view.scanKeys({ start: "b", end: "e" }).toArray()).map(text), ["b", "d"]);
      assert.deepEqual(await scanAll(fixture), { a: "1", b: "2", c: "3", d: "4", e: "5" });
      await txn.commit();
      assert.deepEqual(await scanAll(fixture), Object.fromEntries(scanned));
    },
  );

  contract(
    backend,
    "[TXN-142] [TXN-146] [TXN-147] snapshots read keys and ranges across many regions",
    { needs: ["split"] },
    async (fixture) => {
      const names = namesOf(200);
      await write(fixture, Object.fromEntries(names.map((name) => [name, `${name}!`])));
      await splitAt(fixture, "k050", "k100", "k101", "k150");
      const snapshot = await snapshotNow(fixture);
      const requestedKeys = ["k199", "k000", "none", "k100", "k050"];
      const results = await snapshot.batchGet(requestedKeys);
      assert.deepEqual(Array.from(results.keys(), text), requestedKeys.filter((name) => name !== "none"));
      assert.deepEqual(entriesOf(results), {
        k199: "k199!",
        k000: "k000!",
        k100: "k100!",
        k050: "k050!",
      });
      assert.equal((await snapshot.batchGet(names)).size, 200);
      for (const batchSize of [undefined, 1, 7, 50, 1_000]) {
        const keys = (await snapshot.scanKeys({}, { batchSize }).toArray()).map(text);
        assert.deepEqual(keys, names, `pages of ${batchSize}`);
        const reversedEntries = await snapshot.scan({}, { batchSize, reverse: true }).toArray();
        assert.deepEqual(
          entriesOf(reversedEntries),
          Object.fromEntries(names.map((name) => [name, `${name}!`])),
        );
        assert.deepEqual(
          reversedEntries.map(({ key }) => text(key)),
          names.toReversed(),
          `pages of ${batchSize}`,
        );
      }
      const scanKeys = async (range: Parameters<typeof snapshot.scanKeys>[0], options = {}) =>
        (await snapshot.scanKeys(range, options).toArray()).map(text);
      assert.deepEqual(await scanKeys({ prefix: "k10" }), names.slice(100, 110));
      assert.deepEqual(await scanKeys({ start: "k049", end: "k102" }), names.slice(49, 102));
      assert.deepEqual(await scanKeys({ end: "k003" }, { reverse: true }), names.slice(0, 3).toReversed());
      assert.deepEqual(await scanKeys({ start: "k098" }, { limit: 5, batchSize: 2 }), names.slice(98, 103));
      assert.deepEqual(await scanKeys({ start: "k2" }), []);
      assert.deepEqual(
        await scanKeys({ start: "b", end: "a" }).catch((error) => error instanceof RangeError),
        true,
      );
    },
  );

  contract(backend, "[TXN-140] a snapshot is unaffected by later commits", {}, async (fixture) => {
    await write(fixture, { a: "1", b: "1" });
    const oldSnapshot = await snapshotNow(fixture);
    await using reader = await fixture.client.begin();
    await write(fixture, { a: "2", c: "2" });
    await fixture.client.transaction((txn) => txn.sub(fixture.prefix).delete("b"));
    const original = { a: "1", b: "1" };
    assert.deepEqual(entriesOf(await oldSnapshot.scan({}).toArray()), original);
    assert.deepEqual(entriesOf(await oldSnapshot.batchGet(["a", "b", "c"])), original);
    assert.equal(text(await oldSnapshot.get("a")), "1");
    assert.deepEqual(entriesOf(await reader.sub(fixture.prefix).scan({}).toArray()), original);
    const sameTsSnapshot = (await fixture.client.snapshot({ ts: oldSnapshot.ts })).sub(fixture.prefix);
    assert.deepEqual(entriesOf(await sameTsSnapshot.scan({}, { batchSize: 1 }).toArray()), original);
    const laterSnapshot = await snapshotNow(fixture);
    assert.deepEqual(entriesOf(await laterSnapshot.at(reader.startTs).scan({}).toArray()), original);
    assert.deepEqual(entriesOf(await laterSnapshot.scan({}).toArray()), { a: "2", c: "2" });
    const latest = (await fixture.client.snapshot({ ts: "latest" })).sub(fixture.prefix);
    assert.equal(text(await latest.get("a")), "2");
    await write(fixture, { a: "3" });
    assert.equal(text(await latest.get("a")), "3");
  });

  contract(
    backend,
    "[TXN-140] [TXN-146] a reverse snapshot scan is unaffected by later commits",
    {},
    async (fixture) => {
      await write(fixture, { a: "1", b: "1", c: "1" });
      const oldSnapshot = await snapshotNow(fixture);
      await write(fixture, { b: "2", d: "2" });
      await fixture.client.transaction((txn) => txn.sub(fixture.prefix).delete("c"));
      const reversedEntries = await oldSnapshot.scan({}, { reverse: true }).toArray();
      assert.deepEqual(reversedEntries.map(({ key, value }) => [text(key), text(value)]), [
        ["c", "1"],
        ["b", "1"],
        ["a", "1"],
      ]);
    },
  );

  contract(
    backend,
    "[TXN-076] [TXN-190] the second writer of a key gets a write conflict and is rolled back",
    { needs: ["split"] },
    async (fixture) => {
      await write(fixture, { a: "0", m: "0" });
      await splitAt(fixture, "m");
      for (const commit of ["1pc", "async", "2pc"] as const) {
        const first = await fixture.client.begin({ commit });
        const second = await fixture.client.begin({ commit });
        for (const [txn, value] of [[first, "first"], [second, "second"]] as const) {
          txn.sub(fixture.prefix).put("a", value);
          txn.sub(fixture.prefix).put("m", value);
        }
        const { commitTs } = await first.commit();
        const error = await rejectsKind(second.commit(), "write-conflict");
        assert.ok(error instanceof WriteConflictError);
        assert.ok(["a", "m"].includes(text(error.key)?.slice(fixture.prefix.length) ?? ""), text(error.key));
        assert.equal(error.startTs, second.startTs);
        assert.equal(error.conflictTs, first.startTs);
        assert.equal(error.conflictCommitTs, commitTs);
        assert.equal(error.reason, "optimistic");
        assert.equal(error.retry, "transaction");
        assert.equal(second.state, "rolled-back");
        assert.deepEqual(await scanAll(fixture), { a: "first", m: "first" });
        await untilUnlocked(fixture);
      }
    },
  );

  for (const commit of ["2pc", "auto"] as const) {
    contract(
      backend,
      `[TXN-070] transaction() retries after a conflict and loses no update (${commit})`,
      {},
      async (fixture) => {
        await write(fixture, { n: "0" });
        let runs = 0;
        const clients = [fixture.client, await fixture.connect(), await fixture.connect()];
        // Every client reads before any client writes, which guarantees a conflict.
        const pendingReaders = new Set(clients);
        const { promise: allHaveRead, resolve: release } = Promise.withResolvers<void>();
        const add = (client: typeof fixture.client): Promise<string> =>
          client.transaction(async (txn) => {
            runs++;
            const view = txn.sub(fixture.prefix);
            const next = String(Number(text(await view.get("n"))) + 1);
            pendingReaders.delete(client);
            if (pendingReaders.size === 0) release();
            await allHaveRead;
            view.put("n", next);
            return next;
          }, { commit, maxAttempts: 1_000 });
        const results: string[] = [];
        await Promise.all(clients.map(async (client) => {
          for (let round = 0; round < 8; round++) results.push(await add(client));
        }));
        assert.equal(text(await (await snapshotNow(fixture)).get("n")), "24");
        assert.equal(new Set(results).size, 24, "two transactions read the same value");
        assert.ok(runs > 24, "the writers never conflicted");
      },
    );
  }

  contract(
    backend,
    "[TXN-033] [TXN-076] [TXN-166] [OBS-074] insert() of an existing key fails the whole transaction",
    {},
    async (fixture) => {
      await write(fixture, { there: "1" });
      for (const commit of ["1pc", "async", "2pc"] as const) {
        const txn = await fixture.client.begin({ commit });
        const view = txn.sub(fixture.prefix);
        view.put("beside", "x");
        view.insert("there", "2");
        const error = await rejectsKind(txn.commit(), "key-exists");
        assert.ok(error instanceof KeyExistsError);
        assert.equal(text(error.key), `${fixture.prefix}there`);
        assert.deepEqual(await scanAll(fixture), { there: "1" });
      }
      await fixture.client.transaction((txn) => {
        const view = txn.sub(fixture.prefix);
        view.insert("new", "2");
        assert.throws(() => view.insert("new", "3"), KeyExistsError);
        view.delete("there");
        view.insert("there", "again");
      });
      assert.deepEqual(await scanAll(fixture), { new: "2", there: "again" });
      await fixture.client.transaction((txn) => txn.sub(fixture.prefix).delete("new"));
      await fixture.client.transaction((txn) => txn.sub(fixture.prefix).insert("new", "3"));
      assert.deepEqual(await scanAll(fixture), { new: "3", there: "again" });
      await untilUnlocked(fixture);
    },
  );

  contract(
    backend,
    "[TXN-082] an insert followed by a delete still requires the key to be absent",
    {},
    async (fixture) => {
      await write(fixture, { there: "1" });
      const run = (key: string): Promise<void> =>
        fixture.client.transaction((txn) => {
          const view = txn.sub(fixture.prefix);
          view.insert(key, "2");
          view.delete(key);
          view.put("beside", key);
        });
      await rejectsKind(run("there"), "key-exists");
      await run("absent");
      assert.deepEqual(await scanAll(fixture), { beside: "absent", there: "1" });
      await untilUnlocked(fixture);
    },
  );

  contract(
    backend,
    "[TXN-086] a failed assertion fails the commit and reports the existing version",
    {},
    async (fixture) => {
      await write(fixture, { there: "1" });
      const writtenTs = (await snapshotNow(fixture)).ts;
      const cases = [["there", "assertNotExists"], ["absent", "assertExists"]] as const;
      for (const [key, assertion] of cases) {
        const txn = await fixture.client.begin({ assertions: "strict" });
        const view = txn.sub(fixture.prefix);
        view.put(key, "2");
        view[assertion](key);
        const error = await rejectsKind(txn.commit(), "assertion-failed");
        assert.ok(error instanceof AssertionFailedError);
        assert.equal(text(error.key), `${fixture.prefix}${key}`);
        assert.equal(error.startTs, txn.startTs);
        assert.equal(error.assertion, key === "there" ? "not-exists" : "exists");
        const exists = error.existingCommitTs > 0n && error.existingCommitTs <= writtenTs &&
          error.existingStartTs < error.existingCommitTs;
        assert.equal(exists, key === "there");
      }
      await fixture.client.transaction((txn) => {
        const view = txn.sub(fixture.prefix);
        view.put("there", "2");
        view.assertExists("there");
        view.put("absent", "2");
        view.assertNotExists("absent");
      }, { assertions: "strict" });
      assert.deepEqual(await scanAll(fixture), { absent: "2", there: "2" });
    },
  );

  contract(
    backend,
    "[TXN-039] [TXN-090] [TXN-091] [TXN-094] each commit protocol is used when eligible and reported to onCommit",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "m");
      const commitOf = async (
        commit: "auto" | "1pc" | "async" | "2pc",
        keys: readonly string[],
      ): Promise<readonly unknown[]> => {
        const reported: CommitInfo[] = [];
        const txn = await fixture.client.begin({ commit, onCommit: (info) => reported.push(info) });
        const view = txn.sub(fixture.prefix);
        for (const key of keys) view.put(key, `${commit} ${keys.length}`);
        const { commitTs, path } = await txn.commit();
        assert.ok(commitTs !== undefined && commitTs > txn.startTs);
        const [info, ...extraReports] = reported;
        assert.deepEqual(extraReports, []);
        assert.deepEqual([info?.startTs, info?.commitTs, info?.path, info?.error], [
          txn.startTs,
          commitTs,
          path,
          undefined,
        ]);
        const commitSnapshot = (await fixture.client.snapshot({ ts: commitTs })).sub(fixture.prefix);
        assert.equal((await commitSnapshot.batchGet(keys)).size, keys.length);
        for (const [, value] of await commitSnapshot.batchGet(keys)) {
          assert.equal(text(value), `${commit} ${keys.length}`);
        }
        const before = commitSnapshot.at(commitTs - 1n as Timestamp);
        for (const [, value] of await before.batchGet(keys)) {
          assert.notEqual(text(value), `${commit} ${keys.length}`);
        }
        return [path, info?.hasOnePcFallback, info?.hasAsyncFallback];
      };
      const sameRegionKeys = ["a", "b"];
      const crossRegionKeys = ["a", "z"];
      assert.deepEqual(await commitOf("auto", sameRegionKeys), ["1pc", false, false]);
      assert.deepEqual(await commitOf("1pc", sameRegionKeys), ["1pc", false, false]);
      assert.deepEqual(await commitOf("async", sameRegionKeys), ["async", false, false]);
      assert.deepEqual(await commitOf("2pc", sameRegionKeys), ["2pc", false, false]);
      assert.deepEqual(await commitOf("auto", crossRegionKeys), ["async", true, false]);
      assert.deepEqual(await commitOf("1pc", crossRegionKeys), ["2pc", true, false]);
      assert.deepEqual(await commitOf("async", crossRegionKeys), ["async", false, false]);
      assert.deepEqual(await commitOf("2pc", crossRegionKeys), ["2pc", false, false]);
      await untilUnlocked(fixture);
    },
  );

  contract(
    backend,
    "[TXN-036] a read-only commit is a no-op, and a rollback leaves no writes or locks",
    {},
    async (fixture) => {
      await write(fixture, { a: "1" });
      const reader = await fixture.client.begin();
      assert.equal(text(await reader.sub(fixture.prefix).get("a")), "1");
      assert.deepEqual(await reader.commit(), { commitTs: undefined, path: "none" });
      const rolledBackTxn = await fixture.client.begin();
      rolledBackTxn.sub(fixture.prefix).put("a", "2");
      await rolledBackTxn.rollback();
      await rejectsKind(rolledBackTxn.commit(), "misuse");
      {
        await using scopedTxn = await fixture.client.begin();
        scopedTxn.sub(fixture.prefix).put("a", "3");
      }
      const reason = new Error("no");
      const failedTxn = fixture.client.transaction((txn) => {
        txn.sub(fixture.prefix).put("a", "4");
        throw reason;
      });
      await assert.rejects(failedTxn, (error) => error === reason);
      assert.deepEqual(await scanAll(fixture), { a: "1" });
      assert.deepEqual(await lockedKeys(fixture), []);
    },
  );

  contract(
    backend,
    "[TXN-071] [TXN-080] a transaction across many regions commits atomically",
    { needs: ["split"] },
    async (fixture) => {
      const names = namesOf(1_500);
      await splitAt(fixture, ...[100, 250, 500, 750, 751, 1_000, 1_400].map((i) => names[i] ?? ""));
      const value = "v".repeat(300);
      const txn = await fixture.client.begin();
      const view = txn.sub(fixture.prefix);
      for (const name of names) view.put(name, `${name}${value}`);
      assert.equal(txn.keyCount, 1_500);
      assert.equal((await txn.commit()).path, "2pc");
      const results = await (await snapshotNow(fixture)).scan({}).toArray();
      assert.deepEqual(results.map(({ key }) => text(key)), names);
      assert.ok(results.every(({ key, value: stored }) => text(stored) === `${text(key)}${value}`));
      await untilUnlocked(fixture);
      await fixture.client.transaction((nextTxn) => {
        for (const name of names) nextTxn.sub(fixture.prefix).delete(name);
      });
      assert.deepEqual(await scanAll(fixture), {});
      await untilUnlocked(fixture);
    },
  );

  contract(
    backend,
    "typed views of transactions and snapshots round-trip keys and values",
    {},
    async (fixture) => {
      const codecs = { key: codec.tuple<[string, bigint]>(), value: codec.json<{ n: number }>() };
      await fixture.client.transaction((txn) => {
        const view = txn.sub(`${fixture.prefix}t/`, codecs);
        for (const n of [1n, 2n, 10n]) view.put(["a", n], { n: Number(n) });
        view.put(["b", 1n], { n: 0 });
      });
      const sum = async (reader: Reader<typeof codecs.key, typeof codecs.value>): Promise<number> => {
        let total = 0;
        for await (const { value: { n } } of reader.scan({ prefix: ["a"] })) total += n;
        return total;
      };
      const snapshot = (await fixture.client.snapshot()).sub(`${fixture.prefix}t/`, codecs);
      assert.equal(await sum(snapshot), 13);
      assert.deepEqual(await snapshot.scanKeys({ prefix: ["a"] }, { reverse: true }).toArray(), [
        ["a", 10n],
        ["a", 2n],
        ["a", 1n],
      ]);
      const txnSum = await fixture.client.transaction(async (txn) => {
        const view = txn.sub(`${fixture.prefix}t/`, codecs);
        view.put(["a", 3n], { n: 100 });
        view.delete(["a", 10n]);
        return await sum(view);
      });
      assert.equal(txnSum, 103);
      assert.deepEqual((await snapshot.batchGet([["a", 2n], ["b", 1n], ["c", 1n]])).get(["b", 1n]), { n: 0 });
    },
  );
}
