// SPDX-License-Identifier: Apache-2.0
// `client.transaction()` on hot keys, in virtual time: bounds on latency and attempts, and semantics that
// queueing must preserve.

import assert from "node:assert/strict";
import { test } from "node:test";
import { p99Of, rateOf, runVirtual } from "../../../../bench/workloads/contention_run.ts";
import {
  type Call,
  CODECS,
  type Pick,
  PLANS,
  SERIALIZABLE,
  snapshotAppend,
  VARIANTS,
} from "../../../../bench/workloads/contention_workloads.ts";
import {
  type Client,
  codec,
  KeyExistsError,
  type TikvError,
  type Transaction,
  type TransactionOptions,
} from "../../../../mod.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { rejectsKind } from "../../../helpers/error_kind.ts";
import { type ClientFixture, startClientFixture } from "../client_fixture.ts";

const LOAD = { callers: 32, calls: 96, clients: 1, regions: 2, seed: 1 } as const;
const transfer = (variant: keyof typeof VARIANTS) => (pick: Pick): Call =>
  VARIANTS[variant](PLANS.transfer(pick));

test("transfers among eight accounts reach at least 80% of the throughput of manually ordered locking", async () => {
  const orderedRate = rateOf(await runVirtual(transfer("hand-ordered"), LOAD));
  for (const [variant, minRatio] of [["default", 0.8], ["batchGetForUpdate", 0.9]] as const) {
    const rate = rateOf(await runVirtual(transfer(variant), LOAD));
    assert.ok(
      rate >= minRatio * orderedRate,
      `${variant}: ${rate} against ${orderedRate} commits per second`,
    );
  }
});

for (
  const [name, next] of Object.entries({
    counter: () => VARIANTS.default(PLANS.counter()),
    tpcc: (pick: Pick) => VARIANTS.default(PLANS.tpcc(pick)),
    "numbered orders": () => VARIANTS.default(PLANS["numbered orders"]()),
    append: SERIALIZABLE.append,
    "append under snapshot isolation": snapshotAppend,
    "read 4, write 1": SERIALIZABLE["read 4, write 1"],
    "scan 8, write 1": SERIALIZABLE["scan 8, write 1"],
  })
) {
  test(`${name}: contending callers achieve near-serial throughput, with bounded attempts and latency`, async () => {
    const serialRate = rateOf(await runVirtual(next, { ...LOAD, callers: 1, calls: 12 }));
    for (const [clients, minRatio] of [[1, 0.9], [4, 0.6]] as const) {
      const result = await runVirtual(next, { ...LOAD, clients });
      const summary = `${clients} clients: ${rateOf(result) / serialRate} of serial, p99 ${p99Of(result)} ms`;
      assert.equal(result.failures, 0);
      assert.ok(result.attempts <= 2.5 * LOAD.calls, `${result.attempts} attempts`);
      assert.ok(
        rateOf(result) >= minRatio * serialRate && p99Of(result) <= 3_000 * LOAD.callers / serialRate,
        summary,
      );
    }
  });
}

for (const [name, maxRatio] of [["scan any 8, write 1", 3], ["read 4, write 1", 2]] as const) {
  test(`${name}: eight clients keep p99 latency within ${maxRatio} times that of a FIFO queue`, async () => {
    const next = SERIALIZABLE[name];
    const serialRate = rateOf(await runVirtual(next, { ...LOAD, callers: 1, calls: 80 }));
    const result = await runVirtual(next, { ...LOAD, callers: 64, calls: 640, clients: 8, seed: 3 });
    assert.equal(result.failures, 0);
    assert.ok(rateOf(result) >= 0.9 * serialRate, `${rateOf(result) / serialRate} of serial`);
    assert.ok(p99Of(result) <= maxRatio * 1_000 * 64 / serialRate, `p99 ${p99Of(result)} ms`);
  });
}

test("appends under snapshot isolation are served in arrival order with one caller per client", async () => {
  const serialRate = rateOf(await runVirtual(snapshotAppend, { ...LOAD, callers: 1, calls: 12 }));
  const result = await runVirtual(snapshotAppend, { ...LOAD, callers: 8, clients: 8, calls: 480, seed: 3 });
  assert.equal(result.failures, 0);
  assert.ok(p99Of(result) <= 3_000 * 8 / serialRate, `p99 ${p99Of(result)} ms`);
});

test("a callback that picks new keys in each attempt commits within the default attempts", async () => {
  const next = SERIALIZABLE["read 4, write 1, new keys per attempt"];
  assert.equal((await runVirtual(next, { ...LOAD, callers: 64, calls: 640, clients: 8 })).failures, 0);
});

test("the TPC-C-style mix from eight clients needs at most two attempts per call on a slow cluster", async () => {
  const next = (pick: Pick) => VARIANTS.default(PLANS.tpcc(pick));
  const result = await runVirtual(next, { ...LOAD, callers: 64, calls: 192, clients: 8, requestMs: 80 });
  assert.equal(result.failures, 0);
  assert.ok(result.attempts <= 2 * result.commits, `${result.attempts} attempts`);
});

test("a retry does not pre-lock a key that is derived from a contended one", async () => {
  await using fixture = await startClientFixture({}, { splitKeys: ["m"] });
  const other = await fixture.open();
  const lockedKeys: string[][] = [];
  await fixture.run(fixture.client.transaction(async (txn) => {
    await fixture.sleep(100);
    lockedKeys.push(await fixture.lockedKeys());
    txn.put(`z/${await txn.sub("", CODECS).increment("hot")}`, "order");
    if (lockedKeys.length > 1) return;
    const holder = await other.begin({ mode: "pessimistic" });
    await holder.lock(["z/1"]);
    void fixture.sleep(50).then(() => holder.rollback());
  }));
  assert.deepEqual(lockedKeys, [[], ["hot"]]);
});

test("a blind write to a hot key is pre-locked once it has been overwritten, even beside an update", async () => {
  const next = (pick: Pick): Call => {
    const { body } = VARIANTS.default(PLANS.transfer(pick));
    return { body: (txn) => (txn.put("last", 1n), body(txn)), adds: NaN };
  };
  const result = await runVirtual(next, { ...LOAD, clients: 4 });
  assert.equal(result.failures, 0);
  assert.ok(result.attempts <= 2.5 * LOAD.calls, `${result.attempts} attempts`);
});

test("batchGetForUpdate() on contended keys sends about as many requests as manually ordered locking", async () => {
  const { requests } = await runVirtual(transfer("batchGetForUpdate"), { ...LOAD, calls: 320 });
  const ordered = await runVirtual(transfer("hand-ordered"), { ...LOAD, calls: 320 });
  assert.ok(requests <= 1.05 * ordered.requests, `${requests} against ${ordered.requests} requests`);
});

test("a lock request that timed out in TiKV's wait queue is resent without backoff", async () => {
  const next = transfer("batchGetForUpdate");
  const { failures, trace } = await runVirtual(next, { ...LOAD, callers: 96, requestMs: 20 });
  assert.deepEqual([failures, trace["retry:txnLockFast"]], [0, undefined]);
});

function increment(client: Client, options?: TransactionOptions): Promise<bigint> {
  return client.transaction((txn) => txn.sub("", CODECS).increment("hot"), options);
}

/** Runs `work` while two clients keep the key "hot" contended, and checks that they lost no update. */
async function withHotKey(work: (fixture: ClientFixture) => Promise<bigint | void>): Promise<void> {
  await using fixture = await startClientFixture({}, { splitKeys: ["m"] });
  fixture.cluster.faults.add({ method: ["KvGet", "KvPrewrite", "KvPessimisticLock"] }, fault.delay(20));
  const clients = [fixture.client, await fixture.open()];
  let [isDone, count] = [false, 0n];
  const workers = [...clients, ...clients, ...clients].map(async (client) => {
    for (; !isDone; count++) await increment(client);
  });
  const [added] = await fixture.run(
    Promise.all([fixture.sleep(400).then(() => work(fixture)).finally(() => isDone = true), ...workers]),
  );
  assert.equal(await fixture.run(increment(fixture.client)), count + (added ?? 0n) + 1n);
  await fixture.run(fixture.sleep(100));
  assert.deepEqual(await fixture.lockedKeys(), []);
}

/** Increments "hot", and runs `body` only in attempts that pre-locked the key. */
async function runPreLocked(
  { client }: ClientFixture,
  body: (txn: Transaction) => unknown,
  options?: TransactionOptions,
): Promise<bigint> {
  await client.transaction(async (txn) => {
    if (txn.readTs > txn.startTs) await body(txn);
    if (txn.state === "active") await txn.sub("", CODECS).increment("hot");
  }, options);
  return 1n;
}

test("an attempt that pre-locks hot keys still appears optimistic to its callback", () =>
  withHotKey(async (fixture) => {
    let observedState: unknown;
    await runPreLocked(fixture, async (txn) => {
      observedState = [txn.mode, txn.isReadOnly, txn.keyCount];
      await rejectsKind(txn.statement(() => {}, { current: true }), "misuse");
      const savepoint = txn.savepoint();
      txn.insert("hot", "fails only at commit");
      txn.rollbackTo(savepoint);
    }, { maxKeys: 1 });
    assert.deepEqual(observedState, ["optimistic", true, 0]);
    return 1n;
  }));

test("an attempt that pre-locks hot keys detects a lost update on a key that it reads and then locks", () =>
  withHotKey(async (fixture) => {
    let runs = 0;
    await runPreLocked(fixture, async (txn) => {
      const view = txn.sub("", CODECS);
      const before = await view.get("other") ?? 0n;
      if (++runs === 1) {
        await fixture.client.transaction((otherTxn) => otherTxn.sub("", CODECS).put("other", 10n));
      }
      await view.lock(["other"]);
      view.put("other", before + 1n);
    });
    assert.deepEqual([runs, await (await fixture.client.snapshot()).sub("", CODECS).get("other")], [2, 11n]);
    return 1n;
  }));

for (const conflict of ["written", "locked"] as const) {
  test(`an attempt that pre-locks hot keys is retried if another key that it writes was ${conflict} concurrently`, () =>
    withHotKey(async (fixture) => {
      const otherTxn = await fixture.client.begin({ mode: "pessimistic" });
      let runs = 0;
      await runPreLocked(fixture, async (txn) => {
        if (++runs > 1) return;
        txn.put("derived", "mine");
        await otherTxn.lock(["derived"]);
        otherTxn.put("derived", "theirs");
        if (conflict === "written") await otherTxn.commit();
        else void fixture.sleep(100).then(() => otherTxn.commit());
      });
      await fixture.sleep(200);
      assert.equal(
        await (await fixture.client.snapshot()).sub("", { value: codec.utf8 }).get("derived"),
        "theirs",
      );
      return 1n;
    }));
}

/**
 * Runs a call whose second attempt waits for a pre-lock, while another client writes or rolls back "z". That
 * record is therefore between the attempt's startTs and readTs.
 */
async function runWithRecordBeforeReadTs(
  fixture: ClientFixture,
  { record, write, options }: {
    readonly record: "rollback" | "put";
    readonly write: (txn: Transaction) => void;
    readonly options?: TransactionOptions;
  },
): Promise<{ readonly runs: number; readonly outcome: string }> {
  const other = await fixture.open();
  const holder = await fixture.run(other.begin({ mode: "pessimistic" }));
  const release = async (): Promise<void> => {
    await fixture.sleep(500);
    const writer = await other.begin({ commit: "2pc", acceptsCommitTs: () => record === "put" });
    writer.put("z", "theirs");
    await writer.commit().catch(() => {});
    await fixture.sleep(100);
    await holder.rollback();
  };
  let runs = 0;
  const outcome = await fixture.run(
    fixture.client.transaction(async (txn) => {
      await txn.sub("", CODECS).increment("hot");
      write(txn);
      if (++runs > 1) return;
      await increment(other);
      await holder.lock(["hot"]);
      void release();
    }, options).then(() => "committed", (error: TikvError) => error.kind),
  );
  await fixture.run(fixture.sleep(100));
  return { runs, outcome };
}

for (const lazy of [false, true]) {
  for (const record of ["rollback", "put"] as const) {
    test(`a ${record} between startTs and readTs is no write conflict for ${lazy ? "a lazy insert" : "a blind put"}`, async () => {
      await using fixture = await startClientFixture({}, { splitKeys: ["m"] });
      const { runs, outcome } = await runWithRecordBeforeReadTs(fixture, {
        record,
        write: (txn) => lazy ? txn.insert("z", "mine", { lazy }) : txn.put("z", "mine"),
      });
      const expected = lazy && record === "put" ? ["key-exists", "theirs"] : ["committed", "mine"];
      assert.deepEqual([runs, outcome, await fixture.valueOf("z")], [2, ...expected]);
      assert.deepEqual(await fixture.lockedKeys(), []);
    });
  }
}

for (const assertions of ["fast", "strict"] as const) {
  test(`a put between startTs and readTs fails a ${assertions} assertion that the key does not exist`, async () => {
    await using fixture = await startClientFixture({}, { splitKeys: ["m"] });
    const { outcome } = await runWithRecordBeforeReadTs(fixture, {
      record: "put",
      write: (txn) => {
        txn.put("z", "mine");
        txn.assertNotExists("z");
      },
      options: { assertions },
    });
    assert.deepEqual([outcome, await fixture.valueOf("z")], ["assertion-failed", "theirs"]);
    assert.deepEqual(await fixture.lockedKeys(), []);
  });
}

test("inserting an existing pre-locked key fails the commit, even if the key is then deleted", () =>
  withHotKey(async (fixture) => {
    for (const isDeleted of [false, true]) {
      const insertPromise = runPreLocked(fixture, (txn) => {
        txn.insert("hot", "x");
        if (isDeleted) txn.delete("hot");
        return txn.commit();
      });
      await assert.rejects(insertPromise, KeyExistsError);
    }
  }));

for (const lazy of [false, true]) {
  test(`an attempt that pre-locks hot keys cannot insert an existing key that it has locked (${lazy ? "lazily" : "in a scanned range"})`, () =>
    withHotKey(async (fixture) => {
      await fixture.client.transaction((txn) => txn.put("row/1", "original"));
      const insertPromise = runPreLocked(fixture, async (txn) => {
        if (!lazy) await txn.scan({ prefix: "row/" }, { limit: 1 }).toArray();
        await txn.lock(["row/1"]);
        txn.insert("row/1", "overwritten", { lazy });
      });
      await assert.rejects(insertPromise, KeyExistsError);
    }));
}

test("an attempt that pre-locks hot keys but writes nothing skips the commit", () =>
  withHotKey(async (fixture) => {
    let result: unknown;
    await runPreLocked(fixture, async (txn) => result = (await txn.commit()).path);
    assert.equal(result, "none");
  }));

test("a callback that awaits another transaction on its hot key does not deadlock", () =>
  withHotKey(async (fixture) => {
    let runs = 0;
    await runPreLocked(fixture, () => ++runs === 1 && increment(fixture.client));
    assert.equal(runs, 2);
    return 2n;
  }));

test("a queued call honors its signal and timeout without blocking the queue", () =>
  withHotKey(async (fixture) => {
    const controller = new AbortController();
    const aborted = increment(fixture.client, { signal: controller.signal });
    await fixture.sleep(30);
    controller.abort(new RangeError("no longer needed"));
    await assert.rejects(aborted, RangeError);
    await rejectsKind(increment(fixture.client, { timeoutMs: 30 }), "timeout");
  }));

test("a call with a single attempt neither queues nor locks", () =>
  withHotKey((fixture) =>
    runPreLocked(fixture, () => assert.fail("locked ahead"), { maxAttempts: 1, onLock: "conflict" })
      .catch((error) => (assert.match(error.message, /^Write conflict(?!.*queued)/), 0n))
  ));

test("after contention ends, a transaction runs once and sends no extra requests", async () => {
  await using fixture = await startClientFixture();
  const clients = [fixture.client, await fixture.open()];
  await fixture.run(
    Promise.all(Array.from({ length: 12 }, (_, index) => increment(clients[index % 2] ?? fixture.client))),
  );
  fixture.calls.length = 0;
  assert.equal(await fixture.run(increment(fixture.client)), 13n);
  assert.deepEqual(fixture.calls.map(({ method }) => method).filter((name) => name.startsWith("Kv")), [
    "KvGet",
    "KvPrewrite",
  ]);
});

test("the next queued attempt reads through the previous transaction's locks, and commits after they are removed", async () => {
  await using fixture = await startClientFixture({}, { splitKeys: ["m"] });
  const { client, cluster, run } = fixture;
  cluster.faults.add({ method: "KvCommit" }, fault.delay(200));
  const reads: [number, bigint][] = [];
  await run(Promise.all(Array.from({ length: 4 }, () =>
    client.transaction(async (txn) => {
      const count = await txn.sub("", CODECS).increment("hot");
      txn.put(`z/${count}`, "1");
      reads.push([fixture.clock.now(), count]);
    }))));
  const [third, fourth] = reads.slice(-2);
  assert.deepEqual([third?.[1], fourth?.[1]], [3n, 4n]);
  // The last callback has run before the third transaction's delayed KvCommit.
  assert.ok(fixture.clock.now() - (fourth?.[0] ?? Infinity) >= 200);
  assert.ok(fixture.calls.every(({ method }) => method !== "KvPessimisticLock"));
});

test("a pessimistic retry may pre-lock a read set that exceeds maxKeys", async () => {
  await using fixture = await startClientFixture();
  const otherTxn = await fixture.open();
  let runs = 0;
  await fixture.run(fixture.client.transaction(async (txn) => {
    await txn.batchGet([..."abcdef"]);
    txn.put("total", "1");
    // The second conflict is on a key that the retry has not locked, so the third attempt would lock them
    // all.
    const key = ["a", "total"][runs++];
    if (key !== undefined) await otherTxn.transaction((other) => other.put(key, "changed"));
  }, { isolation: "serializable", maxKeys: 2, pessimisticAfter: 1 }));
  assert.equal(await fixture.valueOf("total"), "1");
});

test("lock() acquires keys in order, and locks no later key while it waits", async () => {
  await using fixture = await startClientFixture({}, { splitKeys: ["h", "p"] });
  const { client, run } = fixture;
  const [holder, waiter] = [
    await run(client.begin({ mode: "pessimistic" })),
    await run(client.begin({ mode: "pessimistic" })),
  ];
  await run(holder.lock(["j"]));
  const lockPromise = waiter.lock(["q", "r", "j", "i", "k", "b", "a"]);
  await run(fixture.sleep(100));
  assert.deepEqual(await fixture.lockedKeys(), ["a", "b", "i", "j"]);
  await run(holder.lock(["k", "r"], { waitMs: 0 }));
  await run(Promise.all([holder.rollback(), lockPromise]));
  assert.deepEqual(await fixture.lockedKeys(), ["a", "b", "i", "j", "k", "q", "r"]);
  await run(waiter.rollback());
});

for (const [isolation, outcome] of [["serializable", "write-conflict"], ["snapshot", "committed"]] as const) {
  test(`a lazy insert does not deadlock with a lock holder that reads the commit's writes (${isolation})`, async () => {
    await using fixture = await startClientFixture({}, { splitKeys: ["m"] });
    const { client, clock, run } = fixture;
    const writer = await run(client.begin({ mode: "pessimistic", isolation }));
    await run(writer.get("c"));
    writer.put("a", "1");
    writer.insert("z", "1", { lazy: true });
    const reader = await run(client.begin({ mode: "pessimistic" }));
    await run(reader.lock(["z"]));
    const startedAt = clock.now();
    const commitPromise = writer.commit().then(() => "committed", (error: TikvError) => error.kind);
    // A current read's timestamp is above the prewrite's min_commit_ts, so the read cannot ignore the lock.
    const readPromise = fixture.sleep(50).then(() =>
      reader.statement(() => reader.get("a"), { current: true })
    )
      .finally(() => reader.rollback());
    assert.deepEqual(await run(Promise.all([commitPromise, readPromise])), [outcome, undefined]);
    assert.ok(clock.now() - startedAt < 3_000);
  });
}

test("a reader does not wait for the TTL of a rolled-back lock whose primary has no rollback record", async () => {
  await using fixture = await startClientFixture({}, { splitKeys: ["m"] });
  const { client, cluster, clock, run } = fixture;
  const [conflictingTxn, next] = [await run(client.begin()), await run(client.begin())];
  await run(client.transaction((txn) => txn.put("a", "winner")));
  for (const [txn, key] of [[conflictingTxn, "z"], [next, "y"]] as const) {
    for (const writeKey of ["a", key]) txn.put(writeKey, "lost");
  }
  // The reader hits the lock on "z", and reaches the primary after the second rollback has collapsed the
  // first.
  cluster.faults.add({ method: "KvBatchRollback" }, fault.delay(10));
  cluster.faults.add({ method: "KvCheckTxnStatus", times: 1 }, fault.delay(100));
  const startedAt = clock.now();
  const rejections = rejectsKind(conflictingTxn.commit(), "write-conflict")
    .then(() => fixture.sleep(10)).then(() => rejectsKind(next.commit(), "write-conflict"));
  await run(Promise.all([rejections, fixture.sleep(5).then(async () => (await client.snapshot()).get("z"))]));
  assert.ok(cluster.calls.get("KvCheckTxnStatus") > 1, "the primary had no record");
  assert.ok(clock.now() - startedAt < 500, `${clock.now() - startedAt} ms`);
});
