// SPDX-License-Identifier: Apache-2.0
// Snapshot reads: commit timestamps, isolation levels, statistics and keyspaces.

import assert from "node:assert/strict";
import { KeyMap, ReadDetails, SnapshotTooOldError, type Timestamp, WriteConflictError } from "../../mod.ts";
import { type Backend, contract } from "./backend.ts";
import {
  advanceSafePoint,
  allOf,
  entriesOf,
  livingFor,
  lockedKeys,
  namesOf,
  now,
  splitAt,
  text,
  untilUnlocked,
  vanish,
  write,
} from "./txn_scene.ts";
import { rejectsKind } from "../helpers/error_kind.ts";
import { until } from "../helpers/until.ts";

export function txnReadsSuite(backend: Backend): void {
  contract(
    backend,
    "[TXN-145] getVersioned() returns the commitTs",
    { needs: ["commit-ts", "split"] },
    async (scene) => {
      const commitTs = new Map<string, Timestamp | undefined>();
      for (const key of ["a", "m", "z"]) {
        const txn = await scene.client.begin();
        txn.sub(scene.prefix).put(key, key);
        commitTs.set(key, (await txn.commit()).commitTs);
      }
      await splitAt(scene, "m");
      const snapshot = await now(scene);
      const one = await snapshot.getVersioned("m");
      assert.deepEqual([text(one?.value), one?.commitTs], ["m", commitTs.get("m")]);
      assert.equal(await snapshot.getVersioned("x"), undefined);
      const many = await snapshot.batchGetVersioned(["z", "x", "a"]);
      assert.ok(many instanceof KeyMap || many.size === 2);
      assert.deepEqual(
        Array.from(many, ([key, found]) => [text(key), text(found.value), found.commitTs]),
        [["z", "z", commitTs.get("z")], ["a", "a", commitTs.get("a")]],
      );
      // A cached value without a commitTs is fetched again.
      assert.equal(text(await snapshot.get("a")), "a");
      assert.equal((await snapshot.getVersioned("a"))?.commitTs, commitTs.get("a"));
    },
  );

  contract(
    backend,
    "[TXN-145] [T-58] getVersioned() is unsupported if stores do not return the commitTs",
    { needs: ["no-commit-ts"] },
    async (scene) => {
      await write(scene, { a: "1" });
      const snapshot = await now(scene);
      await rejectsKind(snapshot.getVersioned("a"), "unsupported");
      await rejectsKind(snapshot.batchGetVersioned(["a", "b"]), "unsupported");
      assert.equal(text(await snapshot.get("a")), "1");
    },
  );

  contract(
    backend,
    "[TXN-148] read-committed ignores locks, and check-ts fails on a newer version",
    {},
    async (scene) => {
      await write(scene, { a: "1", b: "1" });
      await vanish(
        scene,
        { before: { KvCommit: 0 }, ttlMs: 60_000 },
        async (client) => {
          await client.transaction((txn) => txn.sub(scene.prefix).put("a", "2"), { commit: "2pc" });
        },
      );
      assert.deepEqual(await lockedKeys(scene), ["a"]);
      const committed = (await scene.client.snapshot({ isolation: "read-committed" })).sub(scene.prefix);
      assert.equal(text(await committed.get("a")), "1");
      assert.deepEqual(entriesOf(await committed.batchGet(["a", "b"])), { a: "1", b: "1" });
      assert.deepEqual(entriesOf(await committed.scan({}).toArray()), { a: "1", b: "1" });
      assert.deepEqual(await lockedKeys(scene), ["a"]);

      const before = await scene.client.snapshot({ isolation: "read-committed-check-ts" });
      const txn = await scene.client.begin();
      txn.sub(scene.prefix).put("b", "2");
      const { commitTs } = await txn.commit();
      const error = await rejectsKind(before.sub(scene.prefix).get("b"), "write-conflict");
      assert.ok(error instanceof WriteConflictError);
      assert.equal(error.reason, "read-committed-check-ts");
      assert.equal(error.conflictCommitTs, commitTs);
      assert.equal(text(error.key), backend.lacks["conflict-keys"] ? "" : `${scene.prefix}b`);
      const view = before.sub(scene.prefix);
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
      const after = await scene.client.snapshot({ isolation: "read-committed-check-ts" });
      assert.equal(text(await after.sub(scene.prefix).get("b")), "2");
    },
  );

  contract(
    backend,
    "[TXN-149] [TXN-160] a reader pushes the minCommitTs of a live 2PC transaction instead of waiting",
    { needs: ["split"] },
    async (scene) => {
      await splitAt(scene, "m");
      await write(scene, { a: "1", z: "1" });
      const held: (() => void)[] = [];
      const slow = await scene.connect({
        interceptors: [livingFor(60_000), async (call, next) => {
          if (call.method === "KvCommit") await new Promise<void>((resolve) => held.push(resolve));
          return await next(call);
        }],
      });
      const txn = await slow.begin({ commit: "2pc" });
      for (const key of ["a", "z"]) txn.sub(scene.prefix).put(key, "2");
      const committing = txn.commit();
      await until(() => held.length > 0, "the commit is sent");
      const snapshot = await now(scene);
      assert.equal(text(await snapshot.get("a")), "1");
      assert.equal(text(await (await now(scene)).get("z")), "1");
      assert.deepEqual(entriesOf(await (await now(scene)).scan({}).toArray()), { a: "1", z: "1" });
      assert.deepEqual(await lockedKeys(scene), ["a", "z"], "the readers have waited for the lock");
      const release = setInterval(() => held.splice(0).forEach((resolve) => resolve()), 5);
      const { commitTs } = await committing;
      assert.ok(commitTs !== undefined && commitTs > snapshot.ts, "commitTs precedes a reader's timestamp");
      await untilUnlocked(scene);
      clearInterval(release);
      assert.deepEqual(entriesOf(await snapshot.scan({}).toArray()), { a: "1", z: "1" });
      assert.deepEqual(await allOf(scene), { a: "2", z: "2" });
    },
  );

  contract(
    backend,
    "[TXN-154] ReadDetails counts requests by method",
    { needs: ["split"] },
    async (scene) => {
      await splitAt(scene, "m");
      await write(scene, { a: "1", z: "1" });
      await untilUnlocked(scene);
      await allOf(scene);
      const details = new ReadDetails();
      const snapshot = (await scene.client.snapshot({ details })).sub(scene.prefix);
      await snapshot.batchGet(["a", "z"]);
      await snapshot.get("x");
      await snapshot.get("a");
      const sent = Object.fromEntries([...details.requests].map(([name, { count }]) => [name, count]));
      assert.deepEqual(sent, { KvBatchGet: 2, KvGet: 1 });
    },
  );

  contract(
    backend,
    "[TXN-142] [TXN-154] batchGet() splits an oversized response and counts every request",
    {},
    async (scene) => {
      const names = namesOf(40);
      for (const name of names) {
        await scene.client.transaction((txn) => txn.sub(scene.prefix).put(name, name.repeat(30_000)));
      }
      let sent = 0;
      const client = await scene.connect({
        maxResponseBytes: 1_000_000,
        interceptors: [(call, next) => {
          if (call.method === "KvBatchGet") sent++;
          return next(call);
        }],
      });
      const details = new ReadDetails();
      const snapshot = (await client.snapshot({ details })).sub(scene.prefix);
      const found = await snapshot.batchGet([...names.toReversed(), "absent", "k00"]);
      assert.deepEqual(
        Array.from(found, ([key, value]) => [text(key), text(value)]),
        names.toReversed().map((name) => [name, name.repeat(30_000)]),
      );
      assert.ok(sent > 4);
      assert.equal(details.requests.get("KvBatchGet")?.count, sent);
      const read = await client.transaction((txn) => txn.sub(scene.prefix).batchGet(names));
      assert.deepEqual([...read.keys()].map(text), names);
    },
  );

  contract(
    backend,
    "[TXN-001] [KS-008] keyspaces isolate keys, locks and conflicts",
    { needs: ["keyspaces"] },
    async (scene) => {
      await scene.control.createKeyspace("elsewhere");
      const other = { ...scene, client: await scene.connect({ keyspace: "elsewhere" }) };
      await write(scene, { a: "1", b: "1" });
      await write(other, { a: "other" });
      const mine = await scene.client.begin();
      const theirs = await other.client.begin({ mode: "pessimistic" });
      await theirs.sub(scene.prefix).lock(["a"]);
      mine.sub(scene.prefix).put("a", "2");
      theirs.sub(scene.prefix).put("a", "theirs");
      await Promise.all([mine.commit(), theirs.commit()]);
      assert.deepEqual(await allOf(scene), { a: "2", b: "1" });
      assert.deepEqual(await allOf(other), { a: "theirs" });
      const back = await (await now(other)).scanKeys({}, { reverse: true }).toArray();
      assert.deepEqual(back.map(text), ["a"]);
    },
  );

  contract(
    backend,
    "API V2 keeps raw and transactional keys separate",
    { needs: ["prefixes"] },
    async (scene) => {
      const client = await scene.connect({ dataMode: "mixed" });
      await client.raw.put(`${scene.prefix}a`, "raw");
      await write({ ...scene, client }, { a: "txn", b: "txn" });
      assert.equal(text(await client.raw.get(`${scene.prefix}a`)), "raw");
      assert.deepEqual((await client.raw.sub(scene.prefix).scanKeys({}).toArray()).map(text), ["a"]);
      assert.deepEqual(await allOf({ ...scene, client }), { a: "txn", b: "txn" });
      await client.raw.delete(`${scene.prefix}a`);
      assert.deepEqual(await allOf({ ...scene, client }), { a: "txn", b: "txn" });
    },
  );

  contract(
    backend,
    "in API V1 the client rejects calls of the other data mode",
    { needs: ["no-prefixes"] },
    async (scene) => {
      await write(scene, { a: "1" });
      await rejectsKind(scene.client.raw.get("a"), "unsupported");
      const raw = await scene.connect({ dataMode: "raw" });
      await rejectsKind(raw.transaction(() => {}), "unsupported");
      await rejectsKind(raw.begin(), "unsupported");
      await rejectsKind(raw.snapshot(), "unsupported");
    },
  );
}

/** Must run after the suites that read old snapshots, because it advances the safe point. */
export function txnGarbageSuite(backend: Backend): void {
  contract(
    backend,
    "[TXN-012] [T-55] reads before the safe point fail with snapshot-too-old",
    { needs: ["gc"] },
    async (scene) => {
      await write(scene, { a: "1" });
      const old = (await scene.client.snapshot()).ts;
      await write(scene, { a: "2" });
      const safePoint = await scene.client.pd.timestamp();
      await advanceSafePoint(scene, safePoint);
      const client = await scene.connect();
      const snapshot = (await client.snapshot({ ts: old })).sub(scene.prefix);
      for (
        const read of [
          () => snapshot.get("a"),
          () => snapshot.batchGet(["a", "b"]),
          () => snapshot.scan({}).toArray(),
        ]
      ) {
        const error = await rejectsKind(read(), "snapshot-too-old");
        assert.ok(error instanceof SnapshotTooOldError);
        assert.equal(error.ts, old);
        assert.equal(error.safePoint, safePoint);
      }
      await rejectsKind(client.holdHistory({ ts: old }), "snapshot-too-old");
      assert.equal(text(await (await now({ ...scene, client })).get("a")), "2");
    },
  );

  contract(
    backend,
    "[TXN-183] [TXN-184] gc() stops at a history hold and advances after its release",
    { needs: ["gc"] },
    async (scene) => {
      const { client } = scene;
      await write(scene, { a: "1" });
      const history = await client.holdHistory();
      await write(scene, { a: "2" });
      const left = await client.begin({ mode: "pessimistic" });
      await left.getForUpdate(`${scene.prefix}b`);
      const wanted = await client.pd.timestamp();
      const held = await client.gc(wanted, { waitMs: 0 });
      assert.equal(held.safePoint, history.ts);
      assert.ok(held.blocker?.includes(history.name), held.blocker);
      const past = (await client.snapshot({ ts: history.ts })).sub(scene.prefix);
      assert.equal(text(await past.get("a")), "1");
      await history.release();
      const { safePoint, locks } = await client.gc(wanted, { waitMs: 0 });
      assert.equal(safePoint, wanted);
      assert.ok(locks > 0);
      for await (const lock of client.locks.scan({ prefix: scene.prefix })) {
        assert.fail(`${lock.lockVersion} has a lock`);
      }
      await left.rollback();
      await rejectsKind(client.holdHistory({ ts: history.ts }), "snapshot-too-old");
      assert.equal(text(await (await now(scene)).get("a")), "2");
    },
  );
}
