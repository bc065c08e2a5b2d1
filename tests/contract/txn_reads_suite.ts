// SPDX-License-Identifier: Apache-2.0
// Snapshot reads: commit timestamps, isolation levels, statistics and keyspaces.

import assert from "node:assert/strict";
import { KeyMap, ReadDetails, SnapshotTooOldError, type Timestamp, WriteConflictError } from "../../mod.ts";
import { type Backend, contract } from "./backend.ts";
import {
  advanceSafePoint,
  crash,
  entriesOf,
  lockedKeys,
  namesOf,
  scanAll,
  snapshotNow,
  splitAt,
  text,
  untilUnlocked,
  withLockTtl,
  write,
} from "./txn_fixture.ts";
import { rejectsKind } from "../helpers/error_kind.ts";
import { until } from "../helpers/until.ts";

export function txnReadsSuite(backend: Backend): void {
  contract(
    backend,
    "[TXN-145] getVersioned() returns the commitTs",
    { needs: ["commit-ts", "split"] },
    async (fixture) => {
      const commitTs = new Map<string, Timestamp | undefined>();
      for (const key of ["a", "m", "z"]) {
        const txn = await fixture.client.begin();
        txn.sub(fixture.prefix).put(key, key);
        commitTs.set(key, (await txn.commit()).commitTs);
      }
      await splitAt(fixture, "m");
      const snapshot = await snapshotNow(fixture);
      const entry = await snapshot.getVersioned("m");
      assert.deepEqual([text(entry?.value), entry?.commitTs], ["m", commitTs.get("m")]);
      assert.equal(await snapshot.getVersioned("x"), undefined);
      const entries = await snapshot.batchGetVersioned(["z", "x", "a"]);
      assert.ok(entries instanceof KeyMap || entries.size === 2);
      assert.deepEqual(
        Array.from(entries, ([key, result]) => [text(key), text(result.value), result.commitTs]),
        [["z", "z", commitTs.get("z")], ["a", "a", commitTs.get("a")]],
      );
      // A cached value without a commitTs is fetched again.
      assert.equal(text(await snapshot.get("a")), "a");
      assert.equal((await snapshot.getVersioned("a"))?.commitTs, commitTs.get("a"));
    },
  );

  contract(
    backend,
    "[TXN-145] getVersioned() is unsupported if stores do not return the commitTs",
    { needs: ["no-commit-ts"] },
    async (fixture) => {
      await write(fixture, { a: "1" });
      const snapshot = await snapshotNow(fixture);
      await rejectsKind(snapshot.getVersioned("a"), "unsupported");
      await rejectsKind(snapshot.batchGetVersioned(["a", "b"]), "unsupported");
      assert.equal(text(await snapshot.get("a")), "1");
    },
  );

  contract(
    backend,
    "[TXN-148] read-committed ignores locks, and read-committed-check-ts fails on a newer version",
    {},
    async (fixture) => {
      await write(fixture, { a: "1", b: "1" });
      await crash(
        fixture,
        { before: { KvCommit: 0 }, ttlMs: 60_000 },
        async (client) => {
          await client.transaction((txn) => txn.sub(fixture.prefix).put("a", "2"), { commit: "2pc" });
        },
      );
      assert.deepEqual(await lockedKeys(fixture), ["a"]);
      const committed = (await fixture.client.snapshot({ isolation: "read-committed" })).sub(fixture.prefix);
      assert.equal(text(await committed.get("a")), "1");
      assert.deepEqual(entriesOf(await committed.batchGet(["a", "b"])), { a: "1", b: "1" });
      assert.deepEqual(entriesOf(await committed.scan({}).toArray()), { a: "1", b: "1" });
      assert.deepEqual(await lockedKeys(fixture), ["a"]);

      const before = await fixture.client.snapshot({ isolation: "read-committed-check-ts" });
      const txn = await fixture.client.begin();
      txn.sub(fixture.prefix).put("b", "2");
      const { commitTs } = await txn.commit();
      const error = await rejectsKind(before.sub(fixture.prefix).get("b"), "write-conflict");
      assert.ok(error instanceof WriteConflictError);
      assert.equal(error.reason, "read-committed-check-ts");
      assert.equal(error.conflictCommitTs, commitTs);
      assert.equal(text(error.key), `${fixture.prefix}b`);
      const view = before.sub(fixture.prefix);
      for (
        const read of [
          () => view.batchGet(["b", "c"]),
          () => view.scan({ start: "b" }).toArray(),
          () => view.scan({ start: "b" }, { reverse: true }).toArray(),
        ]
      ) {
        const conflict = await rejectsKind(read(), "write-conflict");
        assert.deepEqual((conflict as WriteConflictError).key, error.key);
      }
      const after = await fixture.client.snapshot({ isolation: "read-committed-check-ts" });
      assert.equal(text(await after.sub(fixture.prefix).get("b")), "2");
    },
  );

  contract(
    backend,
    "[TXN-149] [TXN-160] a reader pushes the minCommitTs of a live 2PC transaction instead of waiting",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "m");
      await write(fixture, { a: "1", z: "1" });
      const held: (() => void)[] = [];
      const slowClient = await fixture.connect({
        interceptors: [withLockTtl(60_000), async (call, next) => {
          if (call.method === "KvCommit") await new Promise<void>((resolve) => held.push(resolve));
          return await next(call);
        }],
      });
      const txn = await slowClient.begin({ commit: "2pc" });
      for (const key of ["a", "z"]) txn.sub(fixture.prefix).put(key, "2");
      const commitPromise = txn.commit();
      await until(() => held.length > 0, "the commit is sent");
      const snapshot = await snapshotNow(fixture);
      assert.equal(text(await snapshot.get("a")), "1");
      assert.equal(text(await (await snapshotNow(fixture)).get("z")), "1");
      assert.deepEqual(entriesOf(await (await snapshotNow(fixture)).scan({}).toArray()), { a: "1", z: "1" });
      assert.deepEqual(await lockedKeys(fixture), ["a", "z"], "the readers have waited for the lock");
      const release = setInterval(() => held.splice(0).forEach((resolve) => resolve()), 5);
      const { commitTs } = await commitPromise;
      assert.ok(commitTs !== undefined && commitTs > snapshot.ts, "commitTs precedes a reader's timestamp");
      await untilUnlocked(fixture);
      clearInterval(release);
      assert.deepEqual(entriesOf(await snapshot.scan({}).toArray()), { a: "1", z: "1" });
      assert.deepEqual(await scanAll(fixture), { a: "2", z: "2" });
    },
  );

  contract(
    backend,
    "[TXN-154] ReadDetails counts requests by method",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "m");
      await write(fixture, { a: "1", z: "1" });
      await untilUnlocked(fixture);
      await scanAll(fixture);
      const details = new ReadDetails();
      const snapshot = (await fixture.client.snapshot({ details })).sub(fixture.prefix);
      await snapshot.batchGet(["a", "z"]);
      await snapshot.get("x");
      await snapshot.get("a");
      const sent = Object.fromEntries([...details.requests].map(([name, { count }]) => [name, count]));
      assert.deepEqual(sent, { KvBatchGet: 2, KvGet: 1 });
    },
  );

  contract(
    backend,
    "[TXN-142] [TXN-154] batchGet() splits a batch whose response is too large, and ReadDetails counts every request",
    {},
    async (fixture) => {
      const names = namesOf(40);
      for (const name of names) {
        await fixture.client.transaction((txn) => txn.sub(fixture.prefix).put(name, name.repeat(30_000)));
      }
      let sent = 0;
      const client = await fixture.connect({
        maxResponseBytes: 1_000_000,
        interceptors: [(call, next) => {
          if (call.method === "KvBatchGet") sent++;
          return next(call);
        }],
      });
      const details = new ReadDetails();
      const snapshot = (await client.snapshot({ details })).sub(fixture.prefix);
      const result = await snapshot.batchGet([...names.toReversed(), "absent", "k00"]);
      assert.deepEqual(
        Array.from(result, ([key, value]) => [text(key), text(value)]),
        names.toReversed().map((name) => [name, name.repeat(30_000)]),
      );
      assert.ok(sent > 4);
      assert.equal(details.requests.get("KvBatchGet")?.count, sent);
      const read = await client.transaction((txn) => txn.sub(fixture.prefix).batchGet(names));
      assert.deepEqual([...read.keys()].map(text), names);
    },
  );

  contract(
    backend,
    "[TXN-001] [KS-008] keyspaces isolate keys, locks and conflicts",
    { needs: ["keyspaces"] },
    async (fixture) => {
      await fixture.control.createKeyspace("elsewhere");
      const other = { ...fixture, client: await fixture.connect({ keyspace: "elsewhere" }) };
      await write(fixture, { a: "1", b: "1" });
      await write(other, { a: "other" });
      const defaultTxn = await fixture.client.begin();
      const otherTxn = await other.client.begin({ mode: "pessimistic" });
      await otherTxn.sub(fixture.prefix).lock(["a"]);
      defaultTxn.sub(fixture.prefix).put("a", "2");
      otherTxn.sub(fixture.prefix).put("a", "theirs");
      await Promise.all([defaultTxn.commit(), otherTxn.commit()]);
      assert.deepEqual(await scanAll(fixture), { a: "2", b: "1" });
      assert.deepEqual(await scanAll(other), { a: "theirs" });
      const reversedKeys = await (await snapshotNow(other)).scanKeys({}, { reverse: true }).toArray();
      assert.deepEqual(reversedKeys.map(text), ["a"]);
    },
  );

  contract(
    backend,
    "API V2 keeps raw and transactional keys separate",
    { needs: ["prefixes"] },
    async (fixture) => {
      const client = await fixture.connect({ dataMode: "mixed" });
      await client.raw.put(`${fixture.prefix}a`, "raw");
      await write({ ...fixture, client }, { a: "txn", b: "txn" });
      assert.equal(text(await client.raw.get(`${fixture.prefix}a`)), "raw");
      assert.deepEqual((await client.raw.sub(fixture.prefix).scanKeys({}).toArray()).map(text), ["a"]);
      assert.deepEqual(await scanAll({ ...fixture, client }), { a: "txn", b: "txn" });
      await client.raw.delete(`${fixture.prefix}a`);
      assert.deepEqual(await scanAll({ ...fixture, client }), { a: "txn", b: "txn" });
    },
  );

  contract(
    backend,
    "in API V1, a transactional client rejects raw calls and vice versa",
    { needs: ["no-prefixes"] },
    async (fixture) => {
      await write(fixture, { a: "1" });
      await rejectsKind(fixture.client.raw.get("a"), "unsupported");
      const raw = await fixture.connect({ dataMode: "raw" });
      await rejectsKind(raw.transaction(() => {}), "unsupported");
      await rejectsKind(raw.begin(), "unsupported");
      await rejectsKind(raw.snapshot(), "unsupported");
    },
  );
}

/** Must run after the suites that read old snapshots, because it advances the safe point. */
export function txnGcReadsSuite(backend: Backend): void {
  contract(
    backend,
    "[TXN-012] reads before the safe point fail with snapshot-too-old",
    { needs: ["gc"] },
    async (fixture) => {
      await write(fixture, { a: "1" });
      const oldTs = (await fixture.client.snapshot()).ts;
      await write(fixture, { a: "2" });
      const safePoint = await fixture.client.pd.timestamp();
      await advanceSafePoint(fixture, safePoint);
      const client = await fixture.connect();
      const snapshot = (await client.snapshot({ ts: oldTs })).sub(fixture.prefix);
      for (
        const read of [
          () => snapshot.get("a"),
          () => snapshot.batchGet(["a", "b"]),
          () => snapshot.scan({}).toArray(),
        ]
      ) {
        const error = await rejectsKind(read(), "snapshot-too-old");
        assert.ok(error instanceof SnapshotTooOldError);
        assert.equal(error.ts, oldTs);
        assert.equal(error.safePoint, safePoint);
      }
      await rejectsKind(client.acquireGcBarrier({ ts: oldTs }), "snapshot-too-old");
      assert.equal(text(await (await snapshotNow({ ...fixture, client })).get("a")), "2");
    },
  );

  contract(
    backend,
    "[TXN-183] [TXN-184] gc() stops at the GC barrier of acquireGcBarrier() and advances after its release",
    { needs: ["gc"] },
    async (fixture) => {
      const { client } = fixture;
      await write(fixture, { a: "1" });
      const history = await client.acquireGcBarrier();
      await write(fixture, { a: "2" });
      const abandonedTxn = await client.begin({ mode: "pessimistic" });
      await abandonedTxn.getForUpdate(`${fixture.prefix}b`);
      const targetTs = await client.pd.timestamp();
      const held = await client.gc(targetTs, { waitMs: 0 });
      assert.equal(held.safePoint, history.ts);
      assert.ok(held.blocker?.includes(history.name), held.blocker);
      const oldSnapshot = (await client.snapshot({ ts: history.ts })).sub(fixture.prefix);
      assert.equal(text(await oldSnapshot.get("a")), "1");
      await history.release();
      const { safePoint, locks } = await client.gc(targetTs, { waitMs: 0 });
      assert.equal(safePoint, targetTs);
      assert.ok(locks > 0);
      for await (const lock of client.locks.scan({ prefix: fixture.prefix })) {
        assert.fail(`${lock.lockVersion} has a lock`);
      }
      await abandonedTxn.rollback();
      await rejectsKind(client.acquireGcBarrier({ ts: history.ts }), "snapshot-too-old");
      assert.equal(text(await (await snapshotNow(fixture)).get("a")), "2");
    },
  );
}
