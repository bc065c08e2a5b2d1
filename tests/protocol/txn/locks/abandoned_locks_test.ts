// SPDX-License-Identifier: Apache-2.0
// Abandoned lock calls, whose in-flight request may still acquire the lock.

import assert from "node:assert/strict";
import { test } from "node:test";
import { TikvError, TimeoutError, UndeterminedError } from "../../../../src/errors.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { rejectsKind } from "../../../helpers/error_kind.ts";
import {
  begin,
  locksIn,
  openRecording,
  type RecordingClient,
  seed,
  startRecording,
  startTxnFixture,
  text,
  type TxnFixture,
  valueOf,
} from "../../../helpers/txn_fixture.ts";

for (const fairLocking of [true, false]) {
  const lockingLabel = fairLocking ? "fair locking" : "no fair locking";

  for (const timing of ["before", "while"] as const) {
    test(`a write committed ${timing} a lock call times out is not overwritten (${lockingLabel})`, async () => {
      await using fixture = await startRecording();
      const { client, clock, cluster } = fixture;
      const other = await openRecording(fixture);
      await seed(fixture, other, { a: "0" });
      const txn = await begin(fixture, client, { fairLocking });
      const before = Number(text(await clock.run(txn.get("a"))));
      if (timing === "before") await seed(fixture, other, { a: "100" });
      cluster.faults.add({ method: "KvPessimisticLock", times: 1 }, fault.delay(300));
      await assert.rejects(clock.run(txn.getForUpdate("a", { timeoutMs: 100 })), TimeoutError);
      if (timing === "while") await seed(fixture, other, { a: "100" });
      // The delayed request has now acquired the lock, unknown to the caller.
      await clock.advance(500);
      txn.put("a", String(before + 1));
      const error = await clock.run(txn.commit()).catch((error) => error);
      assert.equal(error.retry, "transaction");
      assert.equal(await valueOf(fixture, other, "a"), "100");
    });

    test(`an insert does not replace a write committed ${timing} a lock call times out (${lockingLabel})`, async () => {
      await using fixture = await startRecording();
      const { client, clock, cluster } = fixture;
      const other = await openRecording(fixture);
      const txn = await begin(fixture, client, { fairLocking });
      if (timing === "before") await seed(fixture, other, { a: "theirs" });
      cluster.faults.add({ method: "KvPessimisticLock", times: 1 }, fault.delay(300));
      await assert.rejects(clock.run(txn.lock(["a"], { timeoutMs: 100 })), TimeoutError);
      if (timing === "while") await seed(fixture, other, { a: "theirs" });
      await clock.advance(500);
      txn.insert("a", "mine");
      await assert.rejects(clock.run(txn.commit()));
      assert.equal(await valueOf(fixture, other, "a"), "theirs");
    });
  }
}

interface Context {
  readonly fixture: TxnFixture;
  /** The client that abandons the lock call. */
  readonly client: RecordingClient;
}

const OPTIONS = { mode: "pessimistic" } as const;
const SHORT_TIMEOUT = { ...OPTIONS, timeoutMs: 100 };

/** Ways to abandon a lock call after 100 ms, while its request is in flight. */
const ABANDON_SCENARIOS: Readonly<Record<string, (context: Context, fairLocking: boolean) => Promise<void>>> =
  {
    "a transaction that times out": ({ client: { txns } }, fairLocking) =>
      txns.run((txn) => txn.getForUpdate("a"), { ...SHORT_TIMEOUT, fairLocking }).then(() => {}),
    "a transaction that is aborted": ({ fixture, client: { txns } }, fairLocking) => {
      const controller = new AbortController();
      fixture.clock.timer(100, () => controller.abort(new TikvError("misuse", "of the caller")));
      return txns.run((txn) => txn.lock(["a", "b"]), { ...OPTIONS, fairLocking, signal: controller.signal });
    },
    "a commit that times out while locking its written keys": ({ client: { txns } }, fairLocking) =>
      txns.run((txn) => txn.put("a", "1"), { ...SHORT_TIMEOUT, fairLocking }),
    "a current-read statement": ({ client: { txns } }, fairLocking) =>
      txns.run((txn) =>
        txn.statement(async () => {
          await txn.get("a");
          await txn.lock(["a"]);
        }, { current: true }), { ...SHORT_TIMEOUT, fairLocking }),
    "a timed-out lock call in a transaction that is rolled back": async (
      { client: { txns } },
      fairLocking,
    ) => {
      const txn = await txns.begin({ ...OPTIONS, fairLocking });
      const error = await txn.lock(["a"], { timeoutMs: 100 }).catch((error) => error);
      await txn.rollback();
      throw error;
    },
    "a timed-out lock call in a transaction that commits other keys": async (
      { client: { txns } },
      fairLocking,
    ) => {
      const txn = await txns.begin({ ...OPTIONS, fairLocking });
      const error = await txn.lock(["a"], { timeoutMs: 100 }).catch((error) => error);
      await txn.lock(["x"]);
      txn.put("x", "1");
      await txn.commit();
      throw error;
    },
    "a client that is closed": async ({ client }, fairLocking) => {
      const txnPromise = client.txns.run((txn) => txn.lock(["a"]), { ...SHORT_TIMEOUT, fairLocking });
      const error = await txnPromise.then(() => undefined, (error) => error);
      await client.parts.close();
      throw error;
    },
  };

for (const [scenario, abandon] of Object.entries(ABANDON_SCENARIOS)) {
  for (const fairLocking of [true, false]) {
    test(`${scenario} leaves no lock that blocks others (${fairLocking ? "fair locking" : "no fair locking"})`, async () => {
      // The request is delayed, queued behind a holder, or delayed beyond its RPC timeout.
      for (const [isHeld, delayMs] of [[false, 200], [true, 0], [false, 12_000]] as const) {
        await using fixture = await startTxnFixture();
        const { clock, cluster } = fixture;
        const other = await openRecording(fixture);
        await seed(fixture, other, { a: "0" });
        const client = await openRecording(fixture);
        await clock.run(client.txns.run((txn) => txn.get("a")));
        const holder = isHeld ? await begin(fixture, other) : undefined;
        await clock.run(holder?.lock(["a"]) ?? Promise.resolve());
        if (delayMs > 0) {
          cluster.faults.add({ method: "KvPessimisticLock", key: "a", times: 1 }, fault.delay(delayMs));
        }
        await assert.rejects(clock.run(abandon({ fixture, client }, fairLocking)));
        // The holder releases the key while the abandoned request may still be queued.
        await clock.run(holder?.rollback() ?? Promise.resolve());
        await clock.advance(delayMs > 5_000 ? delayMs : 50);
        const label = `${isHeld ? "held" : "free"}, ${delayMs} ms late`;
        const startedAt = clock.now();
        await clock.run(other.txns.run(async (txn) => {
          txn.put("a", text(await txn.getForUpdate("a")) + "1");
        }, OPTIONS));
        assert.ok(clock.now() - startedAt < 500, `${label}: it took ${clock.now() - startedAt} ms`);
        assert.equal(await valueOf(fixture, other, "a"), "01", label);
        await clock.advance(1_000);
        assert.deepEqual(await locksIn(fixture, other), [], label);
      }
    });
  }
}

test("delayed lock requests of several closed clients acquire no lock", async () => {
  await using fixture = await startTxnFixture();
  const { clock, cluster } = fixture;
  const other = await openRecording(fixture);
  cluster.faults.add({ method: "KvPessimisticLock" }, fault.delay(12_000));
  for (let i = 0; i < 3; i++) {
    // Each client leaves a rollback record, which must not collapse the previous rollback record.
    await assert.rejects(
      clock.run(
        ABANDON_SCENARIOS["a client that is closed"]?.(
          { fixture, client: await openRecording(fixture) },
          true,
        ) as Promise<
          void
        >,
      ),
    );
  }
  cluster.faults.clear();
  await clock.advance(12_000);
  assert.deepEqual(await locksIn(fixture, other), []);
});

for (const commit of ["1pc", "async", "2pc"] as const) {
  test(`a commit whose prewrite is lost releases its pessimistic locks (${commit})`, async () => {
    await using fixture = await startRecording();
    const { client, clock, cluster } = fixture;
    const other = await openRecording(fixture);
    await seed(fixture, other, { a: "0" });
    const txn = await begin(fixture, client, { commit });
    await clock.run(txn.getForUpdate("a"));
    txn.put("a", "mine");
    cluster.faults.add({ method: "KvPrewrite" }, fault.dropRequest());
    const error = await rejectsKind(clock.run(txn.commit({ timeoutMs: 300 })), "undetermined", "timeout");
    cluster.faults.clear();
    const startedAt = clock.now();
    await clock.run(other.txns.run(async (otherTxn) => {
      otherTxn.put("a", text(await otherTxn.getForUpdate("a")) + "1");
    }, OPTIONS));
    assert.ok(clock.now() - startedAt < 500, `it took ${clock.now() - startedAt} ms`);
    assert.equal(await valueOf(fixture, other, "a"), "01");
    if (error instanceof UndeterminedError) {
      assert.deepEqual(await clock.run(error.resolve()), { state: "rolled-back" });
    }
  });

  test(`cleanup after a commit timeout does not prevent a delayed 1PC or async commit (${commit})`, async () => {
    await using fixture = await startRecording();
    const { client, clock, cluster } = fixture;
    await seed(fixture, client, { a: "0" });
    const txn = await begin(fixture, client, { commit });
    await clock.run(txn.getForUpdate("a"));
    txn.put("a", "mine");
    cluster.faults.add({ method: "KvPrewrite", times: 1 }, fault.delay(500));
    const error = await rejectsKind(clock.run(txn.commit({ timeoutMs: 300 })), "undetermined", "timeout");
    await clock.advance(1_000);
    const isCommitted = await valueOf(fixture, await openRecording(fixture), "a") === "mine";
    // 2PC commits only if the client sends Commit, and the client has already timed out.
    assert.equal(isCommitted, commit !== "2pc");
    if (error instanceof UndeterminedError) {
      assert.equal((await clock.run(error.resolve())).state, "committed");
    }
  });
}

for (const fairLocking of [true, false]) {
  test(`an abandoned lock request does not block the transaction's own write of the key (fairLocking: ${fairLocking})`, async () => {
    await using fixture = await startRecording();
    const { client, clock, cluster } = fixture;
    const txn = await begin(fixture, client, { fairLocking });
    cluster.faults.add({ method: "KvPessimisticLock", times: 1 }, fault.delay(150));
    // The delayed request arrives between the commit's PessimisticLock and its Prewrite.
    cluster.faults.add({ method: "KvPrewrite", times: 1 }, fault.delay(200));
    await assert.rejects(clock.run(txn.lock(["a"], { timeoutMs: 100 })), TimeoutError);
    txn.put("a", "1");
    await clock.run(txn.commit());
    assert.equal(await valueOf(fixture, client, "a"), "1");
  });
}

test("a long-delayed abandoned request does not block the next lock call on the key", async () => {
  await using fixture = await startRecording();
  const { client, clock, cluster } = fixture;
  const txn = await begin(fixture, client);
  cluster.faults.add({ method: "KvPessimisticLock", times: 1 }, fault.delay(9_000));
  await assert.rejects(clock.run(txn.lock(["a"], { timeoutMs: 100 })), TimeoutError);
  const startedAt = clock.now();
  await clock.run(txn.lock(["a"]));
  assert.ok(clock.now() - startedAt < 1_500, `it took ${clock.now() - startedAt} ms`);
  await clock.run(txn.rollback());
});
