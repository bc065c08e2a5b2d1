// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { AssertionLevel, PrewriteRequest_PessimisticAction } from "../../../../gen/kvrpcpb_pb.ts";
import { at, bytes, errorName, errorsOf, MvccFixture, Op, text } from "./fixture.ts";

const { SKIP_PESSIMISTIC_CHECK, DO_CONSTRAINT_CHECK } = PrewriteRequest_PessimisticAction;

/** The state of `k` before a prewrite with startTs at 30 ms. */
interface Case {
  readonly name: string;
  readonly before: (db: MvccFixture) => Promise<unknown>;
  readonly op?: string | null | Op;
  readonly fields?: Record<string, unknown>;
  readonly expect: string;
}

const CASES: readonly Case[] = [
  { name: "no lock or version", before: async () => {}, expect: "ok" },
  { name: "an older version", before: (db) => db.put({ k: "1" }, at(10), at(20)), expect: "ok" },
  {
    name: "a version committed after startTs",
    before: (db) => db.put({ k: "1" }, at(31), at(40)),
    expect: "conflict:Optimistic",
  },
  {
    name: "a Lock record committed after startTs",
    before: (db) => db.put({ k: Op.Lock }, at(31), at(40)),
    expect: "conflict:Optimistic",
  },
  { name: "its own rollback", before: (db) => db.rollback(["k"], at(30)), expect: "conflict:SelfRolledBack" },
  {
    name: "a newer version and skipConstraintCheck",
    before: (db) => db.put({ k: "1" }, at(31), at(40)),
    fields: { skipConstraintCheck: true },
    expect: "ok",
  },
  { name: "another transaction's lock", before: (db) => db.prewrite({ k: "1" }, at(20)), expect: "locked" },
  {
    name: "another transaction's pessimistic lock",
    before: (db) => db.lock(["k"], at(20), at(20)),
    expect: "locked",
  },
  { name: "its own lock", before: (db) => db.prewrite({ k: "1" }, at(30)), expect: "ok" },
  {
    name: "its own pessimistic lock, as an optimistic transaction",
    before: (db) => db.lock(["k"], at(30), at(30)),
    expect: "abort:LockTypeNotMatch",
  },
  { name: "an insert of a new key", before: async () => {}, op: Op.Insert, expect: "ok" },
  {
    name: "an insert of a key that exists",
    before: (db) => db.put({ k: "1" }, at(10), at(20)),
    op: Op.Insert,
    expect: "exists",
  },
  {
    name: "an insert of a key that exists below a lock record",
    before: async (db) => {
      await db.put({ k: "1" }, at(10), at(11));
      await db.put({ k: Op.Lock }, at(12), at(13));
    },
    op: Op.Insert,
    expect: "exists",
  },
  {
    name: "an insert of a deleted key",
    before: async (db) => {
      await db.put({ k: "1" }, at(10), at(11));
      await db.put({ k: null }, at(12), at(13));
    },
    op: Op.Insert,
    expect: "ok",
  },
  {
    name: "CheckNotExists on an existing key",
    before: (db) => db.put({ k: "1" }, at(10), at(20)),
    op: Op.CheckNotExists,
    expect: "exists",
  },
];

for (const { name, before, op = "2", fields = {}, expect } of CASES) {
  test(`[TXN-076] prewrite with ${name} returns ${expect}`, async () => {
    await using db = await MvccFixture.start();
    await before(db);
    assert.equal(errorsOf(await db.prewrite({ k: op }, at(30), fields)), expect);
  });
}

test("[TXN-076] a write conflict includes the timestamps of both transactions, the key, the primary and the reason", async () => {
  await using db = await MvccFixture.start();
  await db.put({ k: "1" }, at(31), at(40));
  const { errors: [error] } = await db.prewrite({ k: "2" }, at(30));
  const { conflict } = error ?? {};
  assert.deepEqual(
    [
      conflict?.startTs,
      conflict?.conflictTs,
      conflict?.conflictCommitTs,
      text(conflict?.key ?? bytes("")),
      text(conflict?.primary ?? bytes("")),
    ],
    [at(30), at(31), at(40), "k", "k"],
  );
  assert.match(error?.retryable ?? "", /WriteConflict/);
});

test("[TXN-076] KeyIsLocked includes the lock's details, and a pessimistic prewrite receives a TTL of 0", async () => {
  await using db = await MvccFixture.start();
  await db.prewrite({ p: "1", k: "1" }, at(20), { lockTtl: 77n, txnSize: 2n, minCommitTs: at(21) });
  const { errors: [error] } = await db.prewrite({ k: "2" }, at(30));
  const { locked } = error ?? {};
  assert.equal(text(locked?.primaryLock ?? bytes("")), "p");
  assert.deepEqual(
    [locked?.lockVersion, locked?.lockTtl, locked?.txnSize, locked?.lockType, locked?.minCommitTs],
    [at(20), 77n, 2n, Op.Put, at(21)],
  );
  const pessimistic = await db.prewrite({ k: "2" }, at(30), {
    forUpdateTs: at(30),
    pessimisticActions: [SKIP_PESSIMISTIC_CHECK],
  });
  assert.equal(pessimistic.errors[0]?.locked?.lockTtl, 0n);
});

test("a prewrite blocked by one lock writes none of its keys", async () => {
  await using db = await MvccFixture.start();
  await db.prewrite({ b: "1" }, at(20));
  assert.equal(errorsOf(await db.prewrite({ a: "2", b: "2", c: "2" }, at(30))), "locked");
  assert.deepEqual((await db.locks()).map(({ key }) => text(key)), ["b"]);
});

test("[TXN-082] CheckNotExists writes no lock", async () => {
  await using db = await MvccFixture.start();
  assert.equal(errorsOf(await db.prewrite({ a: "1", k: Op.CheckNotExists }, at(30))), "ok");
  assert.deepEqual((await db.locks()).map(({ key }) => text(key)), ["a"]);
});

test("[TXN-093] [TXN-094] async commit picks minCommitTs above max_ts, and falls back to 2PC above maxCommitTs", async () => {
  await using db = await MvccFixture.start({ stores: 1 });
  const now = BigInt(db.clock.wallNow());
  const start = now << 18n;
  await db.get("x", start + 500n);
  const fields = { useAsyncCommit: true, secondaries: [bytes("b")] };
  const first = await db.prewrite({ a: "1" }, start + 10n, fields);
  assert.equal(first.minCommitTs, start + 501n);
  const [lock] = await db.locks();
  assert.deepEqual([lock?.useAsyncCommit, lock?.minCommitTs, lock?.secondaries.map(text)], [
    true,
    start + 501n,
    ["b"],
  ]);
  const fallbackResponse = await db.prewrite({ b: "1" }, start + 10n, {
    ...fields,
    secondaries: [],
    maxCommitTs: start + 400n,
  });
  assert.deepEqual([errorsOf(fallbackResponse), fallbackResponse.minCommitTs], ["ok", 0n]);
  assert.equal((await db.locks())[1]?.useAsyncCommit, false);
});

test("[TXN-094] a repeated async commit prewrite returns the same minCommitTs, or 0 for a 2PC lock", async () => {
  await using db = await MvccFixture.start({ stores: 1 });
  const fields = { useAsyncCommit: true, secondaries: [] };
  const start = BigInt(db.clock.wallNow()) << 18n;
  const first = await db.prewrite({ a: "1" }, start, fields);
  await db.get("x", first.minCommitTs + 10n);
  assert.equal((await db.prewrite({ a: "1" }, start, fields)).minCommitTs, first.minCommitTs);
  await db.prewrite({ b: "1" }, start);
  assert.equal((await db.prewrite({ b: "1" }, start, fields)).minCommitTs, 0n);
});

test("[TXN-095] 1PC commits above max_ts, and falls back to 2PC above maxCommitTs", async () => {
  await using db = await MvccFixture.start({ stores: 1 });
  const start = BigInt(db.clock.wallNow()) << 18n;
  await db.get("x", start + 100n);
  const response = await db.prewrite({ a: "1", b: "2" }, start, { tryOnePc: true });
  assert.deepEqual([errorsOf(response), response.onePcCommitTs, response.minCommitTs], [
    "ok",
    start + 101n,
    0n,
  ]);
  assert.equal(await db.scan("", { version: start + 101n }), "a=1 b=2");
  assert.equal(await db.scan("", { version: start + 100n }), "");
  const fallbackResponse = await db.prewrite({ c: "1" }, start, { tryOnePc: true, maxCommitTs: start + 50n });
  assert.deepEqual([fallbackResponse.onePcCommitTs, fallbackResponse.minCommitTs], [0n, 0n]);
  assert.deepEqual((await db.locks()).map(({ key, useAsyncCommit }) => [text(key), useAsyncCommit]), [[
    "c",
    false,
  ]]);
});

test("[TXN-095] 1PC releases pessimistic locks", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  const response = await db.prewriteLocked({ k: "1" }, at(10), at(10), { tryOnePc: true });
  assert.ok(response.onePcCommitTs > at(10));
  assert.deepEqual(await db.locks(), []);
});

test("[TXN-077] [TXN-096] a delayed duplicate prewrite of a committed transaction succeeds and writes nothing", async () => {
  await using db = await MvccFixture.start();
  await db.put({ k: "1" }, at(10), at(20));
  const duplicateResponse = await db.prewrite({ k: "1" }, at(10), { useAsyncCommit: true });
  assert.deepEqual([errorsOf(duplicateResponse), duplicateResponse.minCommitTs], ["ok", at(20)]);
  const onePc = await db.prewrite({ k: "1" }, at(10), { tryOnePc: true });
  assert.deepEqual([errorsOf(onePc), onePc.onePcCommitTs], ["ok", at(20)]);
  assert.deepEqual(await db.locks(), []);
});

test("[TXN-077] a retried 1PC prewrite that skips pessimistic checks returns the original commitTs", async () => {
  await using db = await MvccFixture.start();
  const fields = { forUpdateTs: at(10), pessimisticActions: [SKIP_PESSIMISTIC_CHECK], tryOnePc: true };
  const { onePcCommitTs } = await db.prewrite({ k: "1" }, at(10), fields);
  await db.get("k", onePcCommitTs + 100n);
  // The transaction status cache detects the duplicate without isRetryRequest.
  assert.equal((await db.prewrite({ k: "1" }, at(10), fields)).onePcCommitTs, onePcCommitTs);
  await db.put({ k: "2" }, at(10_000_000), at(10_000_001));
  const retry = await db.prewrite({ k: "1" }, at(10), fields, { isRetryRequest: true });
  assert.equal(retry.onePcCommitTs, onePcCommitTs);
  assert.equal(await db.get("k", at(20_000_000)), "2");
});

test("[TXN-125] a lazy uniqueness check detects a commit after startTs", async () => {
  await using db = await MvccFixture.start();
  await db.put({ k: "1" }, at(31), at(40));
  const fields = { forUpdateTs: at(50), pessimisticActions: [DO_CONSTRAINT_CHECK] };
  assert.equal(
    errorsOf(await db.prewrite({ k: Op.Insert }, at(30), fields)),
    "conflict:LazyUniquenessCheck",
  );
});

test("[TXN-122] a pessimistic prewrite requires the transaction's lock with the expected forUpdateTs", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(12));
  const constraints = (expectedForUpdateTs: bigint) => ({
    forUpdateTsConstraints: [{ index: 0, expectedForUpdateTs }],
  });
  const lockNotFound = "abort:PessimisticLockNotFound";
  assert.equal(
    errorsOf(await db.prewriteLocked({ k: "1" }, at(10), at(12), constraints(at(11)))),
    lockNotFound,
  );
  assert.equal(errorsOf(await db.prewriteLocked({ k: "1" }, at(9), at(12))), lockNotFound);
  assert.match(
    errorsOf(
      await db.prewrite({ k: "1" }, at(10), {
        forUpdateTs: at(12),
        pessimisticActions: [1],
        forUpdateTsConstraints: [{ index: 7, expectedForUpdateTs: 1n }],
      }),
    ),
    /^abort/,
  );
  assert.equal(errorsOf(await db.prewriteLocked({ k: "1" }, at(10), at(12), constraints(at(12)))), "ok");
});

test("a lost pessimistic lock is amended if the key has no newer write", async () => {
  await using db = await MvccFixture.start();
  await db.put({ old: "0", newer: "0" }, at(5), at(6));
  await db.lock(["old", "newer"], at(10), at(10));
  db.cluster.losePessimisticLocks("old");
  assert.deepEqual(await db.locks(), []);
  await db.put({ newer: "1" }, at(11), at(12));
  assert.equal(errorsOf(await db.prewriteLocked({ old: "1" }, at(10), at(10))), "ok");
  assert.equal(
    errorsOf(await db.prewriteLocked({ newer: "2" }, at(10), at(10))),
    "abort:PessimisticLockNotFound",
  );
});

test("[TXN-086] assertions are skipped at level Off, checked at Fast only if the prewrite reads the key's versions, and always checked at Strict", async () => {
  await using db = await MvccFixture.start();
  await db.put({ k: "1" }, at(10), at(20));
  const prewriteWithAssertion = async (
    key: string,
    assertion: number,
    assertionLevel: AssertionLevel,
    fields = {},
  ) =>
    errorsOf(
      await db.prewrite({}, at(30), {
        mutations: [{ op: Op.Put, key: bytes(key), value: bytes("2"), assertion }],
        primaryLock: bytes(key),
        assertionLevel,
        ...fields,
      }),
    );
  const [exist, notExist] = [1, 2];
  assert.equal(await prewriteWithAssertion("k", notExist, AssertionLevel.Off), "ok");
  await db.rollback(["k"], at(29));
  const newTxnFields = { startVersion: at(40) };
  await db.commit(["k"], at(30), at(31));
  assert.equal(
    await prewriteWithAssertion("k", notExist, AssertionLevel.Fast, newTxnFields),
    "assertion-failed",
  );
  assert.equal(await prewriteWithAssertion("k", exist, AssertionLevel.Strict, newTxnFields), "ok");
  assert.equal(
    await prewriteWithAssertion("no", exist, AssertionLevel.Fast, newTxnFields),
    "assertion-failed",
  );
  const skipCheckFields = {
    ...newTxnFields,
    forUpdateTs: at(40),
    pessimisticActions: [SKIP_PESSIMISTIC_CHECK],
  };
  assert.equal(
    await prewriteWithAssertion("no", exist, AssertionLevel.Strict, skipCheckFields),
    "assertion-failed",
  );
  assert.equal(await prewriteWithAssertion("no", exist, AssertionLevel.Fast, skipCheckFields), "ok");
});

test("[TXN-086] AssertionFailed reports the existing version", async () => {
  await using db = await MvccFixture.start();
  await db.put({ k: "1" }, at(10), at(20));
  const { errors: [error] } = await db.prewrite({}, at(30), {
    mutations: [{ op: Op.Put, key: bytes("k"), value: bytes("2"), assertion: 2 }],
    primaryLock: bytes("k"),
    assertionLevel: AssertionLevel.Strict,
  });
  const failure = error?.assertionFailed;
  assert.deepEqual([
    failure?.startTs,
    failure?.existingStartTs,
    failure?.existingCommitTs,
    failure?.assertion,
  ], [
    at(30),
    at(10),
    at(20),
    2,
  ]);
  assert.equal(errorName(error), "assertion-failed");
});

test("[TXN-132] a flush overwrites older generations and ignores a stale one", async () => {
  await using db = await MvccFixture.start();
  const { kvFlush, kvBufferBatchGet } = (await import("../../../../gen/tikvpb_pb.ts")).Tikv.method;
  const flush = async (value: string | null | Op, generation: bigint) =>
    errorsOf(
      await db.call(kvFlush, "k", {
        mutations: [
          typeof value === "string"
            ? { op: Op.Put, key: bytes("k"), value: bytes(value) }
            : { op: value ?? Op.Del, key: bytes("k") },
        ],
        primaryKey: bytes("k"),
        startTs: at(10),
        generation,
        lockTtl: 20_000n,
      }),
    );
  const readBuffered = async () => {
    const { pairs } = await db.call(kvBufferBatchGet, "k", {
      keys: ["k", "z"].map(bytes),
      version: at(10),
    });
    return pairs.map(({ key, value }) => `${text(key)}=${text(value)}`).join();
  };
  assert.equal(await flush("1", 0n), `abort:${"Other"}`);
  assert.equal(await flush("1", 1n), "ok");
  assert.equal(await flush("2", 2n), "ok");
  assert.equal(await flush("old", 1n), "ok");
  assert.equal(await readBuffered(), "k=2");
  assert.equal(await flush(Op.Insert, 3n), "exists");
  assert.equal(await flush(null, 3n), "ok");
  assert.equal(await readBuffered(), "k=");
  assert.equal(await flush(Op.Insert, 4n), "ok");
  const [lock] = await db.locks();
  assert.deepEqual([lock?.txnSize, lock?.minCommitTs], [0xffff_ffff_ffff_ffffn, at(10) + 1n]);
});

test("[TXN-075] a prewrite keeps the pessimistic lock's TTL and timestamps if they are larger", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(20), { lockTtl: 9_000n, minCommitTs: at(21) });
  await db.prewriteLocked({ k: "1" }, at(10), at(15), { lockTtl: 5n, minCommitTs: at(16) });
  const [lock] = await db.locks();
  assert.deepEqual([lock?.lockTtl, lock?.minCommitTs, lock?.lockForUpdateTs], [9_000n, at(21), at(20)]);
});

test("[TXN-094] an existing 2PC lock makes an async commit prewrite fall back to 2PC", async () => {
  await using db = await MvccFixture.start();
  await db.prewrite({ b: "1" }, at(10));
  const mixedResponse = await db.prewrite({ a: "1", b: "1", c: "1" }, at(10), { useAsyncCommit: true });
  assert.deepEqual([errorsOf(mixedResponse), mixedResponse.minCommitTs], ["ok", 0n]);
  const kinds = (await db.locks()).map(({ key, useAsyncCommit }) => `${text(key)}:${useAsyncCommit}`);
  assert.equal(kinds.join(), "a:true,b:false,c:false");
});

test("[TXN-086] a prewrite of more than 12 keys in an empty range skips per-key checks", async () => {
  await using db = await MvccFixture.start();
  const prewriteWithAssertion = (count: number) =>
    db.prewrite({}, at(10), {
      mutations: Array.from({ length: count }, (_, i) => ({ op: Op.Put, key: bytes(`k${i}`), assertion: 1 })),
      assertionLevel: AssertionLevel.Fast,
    });
  assert.equal(errorsOf(await prewriteWithAssertion(12)), "assertion-failed");
  assert.equal(errorsOf(await prewriteWithAssertion(13)), "ok");
  await db.rollback(["k0"], at(10));
  assert.equal(errorsOf(await prewriteWithAssertion(13)), "conflict:SelfRolledBack");
});
