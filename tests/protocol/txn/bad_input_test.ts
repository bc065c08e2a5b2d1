// SPDX-License-Identifier: Apache-2.0
// Conflicting writes to one key, size limits, invalid options and calls in the wrong state.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type BeginOptions, codec, type ErrorKind, TikvError, type Transaction } from "../../../mod.ts";
import { throwsKind } from "../../helpers/error_kind.ts";
import { unhandledDuring } from "../../helpers/leaks.ts";
import { startClientFixture } from "./client_fixture.ts";

type Step = (txn: Transaction) => void | Promise<unknown>;

const STEPS = {
  put: (txn) => txn.put("k", "put"),
  insert: (txn) => txn.insert("k", "insert"),
  delete: (txn) => txn.delete("k"),
  lock: (txn) => txn.lock(["k"]),
  read: (txn) => txn.getForUpdate("k"),
  exists: (txn) => txn.assertExists("k"),
  missing: (txn) => txn.assertNotExists("k"),
} as const satisfies Record<string, Step>;

type StepName = keyof typeof STEPS;

/** The final value, or the expected error kind. `now` means that the last step itself fails. */
type ExpectedResult = { readonly value: string | undefined } | { readonly error: ErrorKind } | {
  readonly now: ErrorKind;
};

const value = (text: string | undefined): ExpectedResult => ({ value: text });
const failsAtCommit = (error: ErrorKind): ExpectedResult => ({ error });
const now = (error: ErrorKind): ExpectedResult => ({ now: error });

/** Step sequences, with the expected result for an absent and for an existing key. */
const STEP_SEQUENCES:
  readonly (readonly [steps: readonly StepName[], absent: ExpectedResult, present: ExpectedResult])[] = [
    [["put", "put"], value("put"), value("put")],
    [["put", "delete"], value(undefined), value(undefined)],
    [["delete", "put"], value("put"), value("put")],
    [["delete", "delete"], value(undefined), value(undefined)],
    [["put", "insert"], now("key-exists"), now("key-exists")],
    [["insert", "insert"], now("key-exists"), now("key-exists")],
    [["insert", "put"], value("put"), failsAtCommit("key-exists")],
    [["insert", "delete"], value(undefined), failsAtCommit("key-exists")],
    [["insert", "delete", "insert"], value("insert"), failsAtCommit("key-exists")],
    [["insert", "delete", "put"], value("put"), failsAtCommit("key-exists")],
    [["delete", "insert"], value("insert"), value("insert")],
    [["put", "delete", "insert"], value("insert"), value("insert")],
    [["lock", "put"], value("put"), value("put")],
    [["lock", "delete"], value(undefined), value(undefined)],
    [["delete", "lock"], value(undefined), value(undefined)],
    [["put", "read"], value("put"), value("put")],
    [["insert", "lock"], value("insert"), failsAtCommit("key-exists")],
    [["lock", "insert"], value("insert"), failsAtCommit("key-exists")],
    [["read", "insert"], value("insert"), failsAtCommit("key-exists")],
    [["read", "delete", "insert"], value("insert"), value("insert")],
    [["exists", "put"], failsAtCommit("assertion-failed"), value("put")],
    [["put", "exists"], failsAtCommit("assertion-failed"), value("put")],
    [["missing", "put"], value("put"), failsAtCommit("assertion-failed")],
    [["exists", "delete"], failsAtCommit("assertion-failed"), value(undefined)],
    [["missing", "insert"], value("insert"), failsAtCommit("key-exists")],
    [["insert", "missing"], value("insert"), failsAtCommit("key-exists")],
    [["exists", "missing"], now("misuse"), now("misuse")],
    [["missing", "exists"], now("misuse"), now("misuse")],
    [["insert", "exists"], now("misuse"), now("misuse")],
    [["exists", "insert"], now("misuse"), now("misuse")],
    // Assertions apply only to written keys.
    [["exists"], value(undefined), value("old")],
    [["missing"], value(undefined), value("old")],
    [["lock"], value(undefined), value("old")],
  ];

for (const mode of ["optimistic", "pessimistic"] as const) {
  for (const [steps, absent, present] of STEP_SEQUENCES) {
    test(`[TXN-034] [TXN-057] ${steps.join(", ")} on one key commits the expected value or fails with the expected error, whether the key is absent or exists (${mode})`, async () => {
      await using fixture = await startClientFixture();
      const { client, run } = fixture;
      for (const [end, before] of [[absent, undefined], [present, "old"]] as const) {
        if (before === undefined) await run(client.transaction((txn) => txn.delete("k")));
        else await run(client.transaction((txn) => txn.put("k", before)));
        const txn = await run(client.begin({ mode, assertions: "strict" }));
        txn.put("other", String(before));
        let failure: unknown;
        for (const [index, stepName] of steps.entries()) {
          const isLast = index === steps.length - 1;
          try {
            const stepResult = STEPS[stepName](txn);
            if (stepResult instanceof Promise) await run<unknown>(stepResult);
            if (isLast && "now" in end) assert.fail(`${stepName} was taken`);
          } catch (error) {
            if (!TikvError.is(error)) throw error;
            failure = error;
            if ("error" in end) break;
            assert.ok(isLast && "now" in end, error.message);
          }
        }
        if ("now" in end) {
          assert.equal(TikvError.is(failure) && failure.kind, end.now);
          // Only the step is rejected; the transaction stays usable.
          assert.equal(txn.state, "active");
          await run(txn.rollback());
          assert.equal(await fixture.valueOf("k"), before);
        } else if ("error" in end) {
          // A pessimistic lock may report the error before the commit does.
          failure ??= await run(txn.commit()).then(() => undefined, (error) => error);
          assert.equal(TikvError.is(failure) && failure.kind, end.error, String(failure));
          await run(txn.rollback());
          assert.equal(await fixture.valueOf("k"), before);
          assert.notEqual(await fixture.valueOf("other"), String(before));
        } else {
          assert.equal(failure, undefined);
          await run(txn.commit());
          assert.equal(await fixture.valueOf("k"), end.value);
          assert.equal(await fixture.valueOf("other"), String(before));
        }
        await run(client.transaction((cleanupTxn) => cleanupTxn.delete("other")));
        await fixture.clock.advance(1_000);
        assert.deepEqual(await fixture.lockedKeys(), []);
      }
    });
  }
}

test("[TXN-033] writing an empty value throws a RangeError, even if a codec produced the value", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  await run(client.transaction((txn) => txn.put("k", "old")));
  await run(client.transaction((txn) => {
    const texts = txn.sub("", { key: codec.utf8, value: codec.utf8 });
    for (const write of ["put", "insert"] as const) {
      assert.throws(() => txn[write]("k", ""), RangeError);
      assert.throws(() => txn[write]("k", new Uint8Array(0)), RangeError);
      assert.throws(() => texts[write]("k", ""), RangeError);
      assert.throws(() => texts[write]("new", ""), RangeError);
    }
    assert.deepEqual([txn.keyCount, txn.sizeBytes, txn.isReadOnly], [0, 0, true]);
  }));
  assert.equal(await fixture.valueOf("k"), "old");
});

test("an object value or a RawKV option throws a TypeError that suggests the alternative", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  const txn = await run(client.begin());
  assert.throws(() => txn.put("k", { n: 1 } as never), (error) => {
    return error instanceof TypeError && error.message.includes("codec.json()");
  });
  assert.throws(() => (txn.put as (...input: unknown[]) => void)("k", "v", { ttlSeconds: 1 }), {
    name: "TypeError",
    message: /options of txn\.put\(\).*only raw data has a native TTL/,
  });
  assert.equal(txn.keyCount, 0);
  await run(txn.rollback());
});

test("a write throws a TypeError and buffers nothing if its codec does not return a Uint8Array", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  for (const invalidInput of ["text", undefined, 7, new ArrayBuffer(3)]) {
    const encode = (): Uint8Array => invalidInput as unknown as Uint8Array;
    const brokenCodec = { encode, decode: (bytes: Uint8Array) => bytes, ordered: true };
    await run(client.transaction((txn) => {
      assert.throws(() => txn.sub("", { value: brokenCodec }).put("k", new Uint8Array(1)), TypeError);
      assert.throws(() => txn.sub("", { key: brokenCodec }).put(new Uint8Array(1), "v"), TypeError);
      assert.equal(txn.keyCount, 0);
    }));
  }
});

test("the empty key can be written and read", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  await run(client.transaction(async (txn) => {
    txn.put("", "v");
    assert.deepEqual(await txn.get(""), new TextEncoder().encode("v"));
  }));
  assert.equal(await fixture.valueOf(""), "v");
});

const TOO_LARGE:
  readonly (readonly [name: string, options: BeginOptions, write: (txn: Transaction) => void])[] = [
    ["the entry size", { maxEntryBytes: 10 }, (txn) => txn.put("k", "1234567890")],
    ["the total size", { maxTotalBytes: 20 }, (txn) => txn.put("k", "1234567890123456")],
    [
      "the total size with an overwrite",
      { maxTotalBytes: 20 },
      (txn) => txn.put("a", "12345678901234567890"),
    ],
    ["the number of keys", { maxKeys: 2 }, (txn) => txn.put("k", "v")],
    ["the number of keys with a delete", { maxKeys: 2 }, (txn) => txn.delete("k")],
    ["the number of keys with an insert", { maxKeys: 2 }, (txn) => txn.insert("k", "v")],
    ["the key size", {}, (txn) => txn.put("k".repeat(9_000), "v")],
  ];

for (const [name, options, write] of TOO_LARGE) {
  test(`[TXN-051] exceeding the limit on ${name} rejects the write and leaves the transaction usable`, async () => {
    await using fixture = await startClientFixture();
    const { client, run } = fixture;
    const txn = await run(client.begin(options));
    txn.put("a", "1");
    txn.put("b", "2");
    const before = [txn.keyCount, txn.sizeBytes];
    throwsKind(() => write(txn), "too-large");
    assert.deepEqual([txn.keyCount, txn.sizeBytes], before);
    assert.equal(await run(txn.get("k")), undefined);
    await run(txn.commit());
    assert.equal(await fixture.valueOf("a"), "1");
    assert.equal(await fixture.valueOf("k"), undefined);
  });
}

test("[TXN-051] size limits apply by default, and can be disabled with Infinity", async () => {
  await using fixture = await startClientFixture({ maxEntryBytes: 1_000 });
  const { client, run } = fixture;
  const MIB = 1024 * 1024;
  const txn = await run(client.begin());
  throwsKind(() => txn.put("k", "x".repeat(1_000)), "too-large");
  await run(txn.rollback());
  const largeTxn = await run(client.begin({ maxEntryBytes: Infinity }));
  const block = new Uint8Array(50 * MIB).fill(1);
  largeTxn.put("a", block);
  throwsKind(() => largeTxn.put("b", block), "too-large");
  assert.equal(largeTxn.keyCount, 1);
  await run(largeTxn.rollback());
  const unlimitedTxn = await run(client.begin({ maxEntryBytes: Infinity, maxTotalBytes: Infinity }));
  unlimitedTxn.put("a", block);
  unlimitedTxn.put("b", block);
  assert.equal(unlimitedTxn.keyCount, 2);
  await run(unlimitedTxn.rollback());
});

test("lock() beyond maxKeys is rejected before the lock is acquired", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  const txn = await run(client.begin({ mode: "pessimistic", maxKeys: 2 }));
  await run(txn.lock(["a", "b"]));
  await assert.rejects(run(txn.lock(["c"])), { kind: "too-large" });
  assert.equal(txn.keyCount, 2);
  assert.deepEqual(await fixture.lockedKeys(), ["a", "b"]);
  await run(txn.rollback());
  assert.deepEqual(await fixture.lockedKeys(), []);
});

test("[TXN-036] calls on a finished transaction are misuse errors, but repeating commit or rollback is idempotent", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  const finishers: Record<string, [end: (txn: Transaction) => Promise<unknown>, words: RegExp]> = {
    committed: [(txn) => txn.commit(), /the transaction was committed$/],
    "rolled-back": [(txn) => txn.rollback(), /the transaction was rolled back$/],
  };
  for (const [state, [end, messagePattern]] of Object.entries(finishers)) {
    const txn = await run(client.begin());
    assert.deepEqual([txn.state, txn.commitTs, txn.isReadOnly], ["active", undefined, true]);
    txn.put("k", state);
    assert.equal(txn.isReadOnly, false);
    const first = end(txn);
    assert.equal(await run(Promise.all([first, end(txn)]).then(([a, b]) => a === b)), true);
    assert.equal(txn.state, state);
    const syncCalls: (() => void)[] = [
      () => txn.put("k", "v"),
      () => txn.insert("k", "v"),
      () => txn.delete("k"),
      () => txn.assertExists("k"),
      () => txn.assertNotExists("k"),
      () => void txn.savepoint(),
      () => void txn.scan({}),
      () => txn.sub("p").put("k", "v"),
    ];
    for (const call of syncCalls) assert.match(throwsKind(call, "misuse").message, messagePattern);
    const asyncCalls: (() => Promise<unknown>)[] = [
      () => txn.get("k"),
      () => txn.has("k"),
      () => txn.batchGet(["k"]),
      () => txn.lock(["k"]),
      () => txn.getForUpdate("k"),
      () => txn.hasForUpdate("k"),
      () => txn.batchGetForUpdate(["k"]),
      () => txn.statement(() => {}),
    ];
    for (const call of asyncCalls) {
      await assert.rejects(run(call()), (error) => {
        assert.ok(TikvError.is(error) && error.kind === "misuse");
        assert.match(error.message, messagePattern);
        return true;
      });
    }
    const oppositeCall: Promise<unknown> = state === "committed" ? txn.rollback() : txn.commit();
    await assert.rejects(run(oppositeCall), { kind: "misuse" });
    await txn[Symbol.asyncDispose]();
    assert.equal(txn.state, state);
  }
  assert.equal(await fixture.valueOf("k"), "committed");
});

test("[TXN-061] writes and rollback are rejected during a commit", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  for (const mode of ["optimistic", "pessimistic"] as const) {
    const txn = await run(client.begin({ mode, commit: "2pc" }));
    txn.put("a", mode);
    const commitPromise = txn.commit();
    throwsKind(() => txn.put("b", mode), "misuse");
    await assert.rejects(txn.rollback(), { kind: "misuse" });
    await run(commitPromise);
    assert.equal(await fixture.valueOf("a"), mode);
    assert.equal(await fixture.valueOf("b"), undefined);
  }
});

test("[TXN-052] a failed statement discards its writes and keeps earlier ones", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  await run(client.transaction(async (txn) => {
    txn.put("a", "before");
    await assert.rejects(
      txn.statement(async () => {
        txn.put("a", "in it");
        txn.put("b", "in it");
        await txn.statement(() => txn.put("c", "inside of it"));
        throw new Error("no");
      }),
      /^Error: no$/,
    );
    assert.deepEqual([txn.keyCount], [1]);
    assert.equal(await txn.statement(() => (txn.put("d", "kept"), 7)), 7);
  }));
  const values = await Promise.all(["a", "b", "c", "d"].map((key) => fixture.valueOf(key)));
  assert.deepEqual(values, ["before", undefined, undefined, "kept"]);
});

test("[TXN-052] concurrent statements fail the transaction with a misuse error", async () => {
  await using fixture = await startClientFixture();
  const { client, clock, run } = fixture;
  const unhandled = await unhandledDuring(async () => {
    const txnPromise = client.transaction(async (txn) => {
      const firstStatement = txn.statement(async () => {
        txn.put("a", "1");
        await new Promise<void>((resolve) => clock.timer(10, resolve));
      });
      const secondStatement = txn.statement(async () => {
        txn.put("b", "2");
        await new Promise<void>((resolve) => clock.timer(20, resolve));
      });
      await Promise.allSettled([firstStatement, secondStatement]);
    });
    await assert.rejects(run(txnPromise), (error) => {
      assert.ok(TikvError.is(error) && error.kind === "misuse");
      return TikvError.is(error.cause) && error.cause.kind === "misuse" &&
        /statement/.test(error.cause.message);
    });
  });
  assert.deepEqual(unhandled, []);
  assert.equal(await fixture.valueOf("a"), undefined);
});

test("[TXN-053] rollbackTo() undoes a same-length overwrite and rejects another transaction's savepoint", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  const other = await run(client.begin());
  await run(client.transaction((txn) => {
    txn.put("k", "v1");
    const savepoint = txn.savepoint();
    txn.put("k", "v2");
    txn.put("new", "x");
    txn.rollbackTo(savepoint);
    assert.equal(txn.keyCount, 1);
    const laterSavepoint = txn.savepoint();
    txn.put("k", "v3");
    txn.rollbackTo(savepoint);
    txn.put("k", "v4");
    txn.rollbackTo(savepoint);
    if (laterSavepoint !== savepoint) throwsKind(() => txn.rollbackTo(laterSavepoint), "misuse");
    throwsKind(() => other.rollbackTo(savepoint), "misuse");
  }));
  await run(other.rollback());
  assert.equal(await fixture.valueOf("k"), "v1");
  assert.equal(await fixture.valueOf("new"), undefined);
});

test("[TXN-004] an invalid option is rejected before any request, with its name in the error message", async () => {
  await using fixture = await startClientFixture();
  const { client, calls, run } = fixture;
  const typeErrorOptions: readonly Record<string, unknown>[] = [
    { mod: "pessimistic" },
    { mode: 1 },
    { startTs: 7 },
    { commit: true },
    { causalConsistency: "yes" },
    { commitWait: {} },
    { onCommit: "log" },
    { acceptsCommitTs: 7n },
    { onMemoryChange: {} },
    { resourceGroup: 7 },
    { resourceGroupTag: "tag" },
    { requestSource: {} },
    { txnSource: "7" },
    { maxKeys: "many" },
    { timeoutMs: "soon" },
    { signal: {} },
  ];
  const rangeErrorOptions: readonly Record<string, unknown>[] = [
    { mode: "eager" },
    { startTs: 0n },
    { startTs: 0xffff_ffff_ffff_ffffn },
    { commit: "3pc" },
    { onLock: "ignore" },
    { assertions: "some" },
    { priority: "highest" },
    { onFullDisk: "try" },
    { txnSource: -1n },
    { txnSource: 1.5 },
    { maxEntryBytes: 0 },
    { maxTotalBytes: Number.NaN },
    { timeoutMs: 0 },
  ];
  for (
    const [invalidInput, expected] of [[typeErrorOptions, TypeError], [
      rangeErrorOptions,
      RangeError,
    ]] as const
  ) {
    for (const options of invalidInput) {
      const name = Object.keys(options)[0] ?? "";
      const calls: (() => Promise<unknown>)[] = [
        () => client.begin(options),
        () => client.transaction(() => {}, options),
      ];
      for (const call of calls) {
        await assert.rejects(run(call()), (error) => {
          // `transaction()` has no `startTs` option, because each retry needs a new timestamp.
          if (name !== "startTs") assert.ok(error instanceof expected, `${name}: ${error}`);
          return error instanceof Error && error.message.includes(name);
        });
      }
    }
  }
  for (const retryOptions of [{ maxAttempts: 0 }, { pessimisticAfter: 0 }, { maxAttempts: Number.NaN }]) {
    await assert.rejects(run(client.transaction(() => {}, retryOptions)), RangeError);
  }
  await assert.rejects(run(client.transaction("no function" as never)), TypeError);
  assert.deepEqual(calls, []);
});
