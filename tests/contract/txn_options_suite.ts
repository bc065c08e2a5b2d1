// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { physicalMsOf, type Timestamp, timestampOf, type Transaction } from "../../mod.ts";
import { type Backend, contract } from "./backend.ts";
import {
  crash,
  lockedKeys,
  recordingClient,
  resolveAllLocks,
  scanAll,
  snapshotNow,
  splitAt,
  text,
  untilUnlocked,
  write,
} from "./txn_fixture.ts";
import { rejectsKind } from "../helpers/error_kind.ts";

/** Increments a decimal value with `getForUpdate()`. */
async function addOne(view: Transaction, key: string): Promise<void> {
  view.put(key, String(Number(text(await view.getForUpdate(key))) + 1));
}

export function txnOptionsSuite(backend: Backend): void {
  contract(
    backend,
    "[TXN-038] [TXN-153] [TXN-155] priority, tags and other context options do not change results",
    {},
    async (fixture) => {
      const sharedOptions = {
        resourceGroupTag: new Uint8Array([1, 2]),
        requestSource: "contract",
      };
      for (const priority of ["low", "normal", "high"] as const) {
        for (const mode of ["optimistic", "pessimistic"] as const) {
          await fixture.client.transaction(async (txn) => {
            const view = txn.sub(fixture.prefix);
            await view.lock(["locked"]);
            view.put("a", `${priority} ${mode}`);
          }, {
            ...sharedOptions,
            mode,
            priority,
            onFullDisk: "write-almost-full",
            txnSource: 1n,
            syncLog: true,
          });
          const snapshot = await fixture.client.snapshot({
            ...sharedOptions,
            priority,
            fillCache: false,
            taskId: 7n,
          });
          const view = snapshot.sub(fixture.prefix);
          assert.equal(text(await view.get("a")), `${priority} ${mode}`);
          assert.equal((await view.batchGet(["a", "b"])).size, 1);
          assert.equal((await view.scan({}).toArray()).length, 1);
        }
      }
    },
  );

  contract(
    backend,
    "[TXN-078] commitWait commits after untilTs, or times out if that is too far ahead",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "m");
      for (const [commit, keys] of [["1pc", ["a"]], ["async", ["a", "z"]], ["2pc", ["a", "z"]]] as const) {
        const nowTs = await fixture.client.pd.timestamp();
        const untilTs = timestampOf(BigInt(physicalMsOf(nowTs)) + 200n, 0n);
        const txn = await fixture.client.begin({ commit, commitWait: { untilTs } });
        for (const key of keys) txn.sub(fixture.prefix).put(key, commit);
        const { commitTs, path } = await txn.commit();
        assert.equal(path, commit);
        assert.ok(commitTs !== undefined && commitTs > untilTs);
        const futureTs = timestampOf(BigInt(physicalMsOf(commitTs)) + 60_000n, 0n);
        const lateTxn = await fixture.client.begin({ commit, commitWait: { untilTs: futureTs } });
        for (const key of keys) lateTxn.sub(fixture.prefix).put(key, "late");
        await rejectsKind(lateTxn.commit(), "timeout");
        assert.equal(lateTxn.state, "rolled-back");
      }
      await resolveAllLocks(fixture);
      assert.deepEqual(await scanAll(fixture), { a: "2pc", z: "2pc" });
    },
  );

  contract(
    backend,
    "[TXN-092] causalConsistency orders a commit after the writes that it read",
    {},
    async (fixture) => {
      let before: Timestamp | undefined;
      for (let round = 0; round < 5; round++) {
        const txn = await fixture.client.begin({ causalConsistency: true });
        const view = txn.sub(fixture.prefix);
        const read = Number(text(await view.get("n")) ?? "0");
        assert.equal(read, round);
        view.put("n", String(read + 1));
        const { commitTs } = await txn.commit();
        assert.ok(commitTs !== undefined && commitTs > txn.startTs);
        assert.ok(before === undefined || commitTs > before);
        before = commitTs;
      }
    },
  );

  contract(
    backend,
    "[TXN-084] [TXN-085] acceptsCommitTs and checkSchema can abort a commit, which is rolled back",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "m");
      await write(fixture, { a: "1", z: "1" });
      const reason = new Error("the schema has changed");
      const cases = [
        { acceptsCommitTs: () => false },
        {
          checkSchema: () => {
            throw reason;
          },
        },
      ];
      for (const options of cases) {
        const checkedTimestamps: Timestamp[] = [];
        const txn = await fixture.client.begin({
          ...options,
          ...("acceptsCommitTs" in options
            ? { acceptsCommitTs: (ts: Timestamp) => checkedTimestamps.push(ts) > 1 }
            : options),
        });
        for (const key of ["a", "z"]) txn.sub(fixture.prefix).put(key, "2");
        if ("acceptsCommitTs" in options) {
          await rejectsKind(txn.commit(), "txn-aborted");
          assert.ok(checkedTimestamps.length === 1 && checkedTimestamps.every((ts) => ts > txn.startTs));
        } else {
          await assert.rejects(txn.commit(), (error) => error === reason);
        }
        assert.equal(txn.state, "rolled-back");
        await resolveAllLocks(fixture);
        assert.deepEqual(await scanAll(fixture), { a: "1", z: "1" });
      }
    },
  );

  contract(
    backend,
    "[TXN-087] with onLock set to conflict, a prewrite fails on a lock instead of resolving it",
    {},
    async (fixture) => {
      await write(fixture, { a: "1" });
      await crash(fixture, { before: { KvCommit: 0 }, ttlMs: 60_000 }, async (client) => {
        await client.transaction((txn) => txn.sub(fixture.prefix).put("a", "2"), { commit: "2pc" });
      });
      const { client, methods } = await recordingClient(fixture);
      const txn = await client.begin({ onLock: "conflict" });
      txn.sub(fixture.prefix).put("a", "3");
      await rejectsKind(txn.commit(), "write-conflict");
      assert.ok(
        methods.includes("KvPrewrite") && !methods.includes("KvCheckTxnStatus"),
        "the lock was waited for",
      );
      assert.deepEqual(await lockedKeys(fixture), ["a"]);
    },
  );

  contract(
    backend,
    "[TXN-037] the filter option drops writes at commit and releases their locks",
    {},
    async (fixture) => {
      for (const mode of ["optimistic", "pessimistic"] as const) {
        await fixture.client.transaction(async (txn) => {
          const view = txn.sub(fixture.prefix);
          await view.lock(["a", "b"]);
          for (const key of ["a", "b", "c"]) view.put(key, mode);
        }, { mode, filter: ({ key }) => !text(key)?.endsWith("b") });
        assert.deepEqual(await scanAll(fixture), { a: mode, c: mode });
        await untilUnlocked(fixture);
      }
    },
  );

  contract(
    backend,
    "[TXN-051] a write that exceeds a transaction limit throws and leaves the buffer intact",
    {},
    async (fixture) => {
      const txn = await fixture.client.begin({ maxKeys: 2, maxEntryBytes: 1_000, maxTotalBytes: 1_500 });
      const view = txn.sub(fixture.prefix);
      view.put("a", "1");
      assert.throws(() => view.put("b", "x".repeat(1_000)));
      view.put("b", "x".repeat(900));
      assert.throws(() => view.put("c", "1"));
      assert.throws(() => view.put("a", "x".repeat(900)));
      await txn.commit();
      assert.deepEqual(await scanAll(fixture), { a: "1", b: "x".repeat(900) });
    },
  );

  for (
    const { title, options, expected } of [
      {
        title: "never by default",
        options: {},
        expected: Array.from({ length: 6 }, () => "optimistic"),
      },
      {
        title: "after pessimisticAfter conflicts",
        options: { pessimisticAfter: 2 },
        expected: ["optimistic", "optimistic", "pessimistic"],
      },
      {
        title: "never if the mode is explicitly optimistic",
        options: { mode: "optimistic" },
        expected: Array.from({ length: 6 }, () => "optimistic"),
      },
    ] as const
  ) {
    contract(backend, `transaction() switches to pessimistic mode ${title}`, {}, async (fixture) => {
      await write(fixture, { n: "0" });
      const modes: string[] = [];
      await fixture.client.transaction(async (txn) => {
        modes.push(txn.mode);
        const view = txn.sub(fixture.prefix);
        const value = text(await view.getForUpdate("n"));
        const shouldConflict = txn.mode === "optimistic" && modes.length < 6;
        if (shouldConflict) await write(fixture, { n: String(modes.length) });
        view.put("n", `${value}!`);
      }, options);
      assert.deepEqual(modes, expected);
      assert.deepEqual(await scanAll(fixture), { n: `${expected.length - 1}!` });
    });
  }

  for (const fairLocking of [true, false]) {
    contract(
      backend,
      `[TXN-121] writers of one hot key lose no update, ${
        fairLocking ? "with fair locking" : "without fair locking"
      }`,
      {},
      async (fixture) => {
        await write(fixture, { n: "0" });
        const clients = [fixture.client, await fixture.connect(), await fixture.connect()];
        const writers = clients.map(async (client) => {
          for (let round = 0; round < 5; round++) {
            await client.transaction((txn) => addOne(txn.sub(fixture.prefix), "n"), {
              mode: "pessimistic",
              fairLocking,
              commit: "2pc",
            });
          }
        });
        await Promise.all(writers);
        assert.deepEqual(await scanAll(fixture), { n: "15" });
        await untilUnlocked(fixture);
      },
    );
  }

  contract(
    backend,
    "transaction() fails on a missing await and times out a callback that hangs",
    {},
    async (fixture) => {
      await write(fixture, { a: "1" });
      const missingAwait = fixture.client.transaction((txn) => {
        const view = txn.sub(fixture.prefix);
        view.put("a", "2");
        view.get("b").catch(() => {});
      });
      await rejectsKind(missingAwait, "misuse");
      let leakedTxn: Transaction | undefined;
      let isLocked = false;
      const lockAndHang = async (txn: Transaction): Promise<void> => {
        leakedTxn = txn;
        await txn.sub(fixture.prefix).lock(["a"]);
        isLocked = true;
        await new Promise(() => {});
      };
      const timeoutMs = 1_000;
      const hangingTxn = fixture.clock.expire(
        () => fixture.client.transaction(lockAndHang, { mode: "pessimistic", timeoutMs }),
        { timeoutMs, isReady: () => isLocked },
      );
      await rejectsKind(hangingTxn, "timeout");
      await untilUnlocked(fixture);
      assert.ok(leakedTxn !== undefined);
      await rejectsKind(leakedTxn.get("a"), "misuse");
      assert.deepEqual(await scanAll(fixture), { a: "1" });
      assert.equal(text(await (await snapshotNow(fixture)).get("a")), "1");
    },
  );
}
