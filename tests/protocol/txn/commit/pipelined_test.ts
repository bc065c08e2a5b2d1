// SPDX-License-Identifier: Apache-2.0
// Pipelined transactions, which flush their writes before they commit.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../../src/async/time/deadline.ts";
import { Operation } from "../../../../src/async/operation/operation.ts";
import { type ClientEvent, codec, connect } from "../../../../mod.ts";
import { defineCollection, UniqueIndexError } from "../../../../src/collection/mod.ts";
import { fault, Playground } from "../../../../src/playground/mod.ts";
import type { ClientLayers } from "../../../../src/client/layers.ts";
import type { ClientOptions } from "../../../../src/config/client_options.ts";
import { type ErrorKind, KeyExistsError, UndeterminedError } from "../../../../src/errors.ts";
import type { BeginOptions, CommitInfo } from "../../../../src/txn/transaction/options.ts";
import type { Transaction } from "../../../../src/txn/transaction/api.ts";
import type { Transactions } from "../../../../src/txn/transactions.ts";
import { timestampOf } from "../../../../src/types.ts";
import { utf8Decode } from "../../../../src/bytes/utf8.ts";
import { SeededRandom } from "../../../../src/testing/mod.ts";
import { hasKind, rejectsKind, throwsKind } from "../../../helpers/error_kind.ts";
import { fullGc } from "../../../helpers/heap.ts";
import { until } from "../../../helpers/until.ts";
import { lockedKeys, startTxnFixture, type TxnFixture } from "../../../helpers/txn_fixture.ts";

/** Flushes after every write. */
const FLUSH_EVERY_WRITE = { pipelined: { flushBytes: 1 } } as const satisfies BeginOptions;

interface Fixture extends TxnFixture {
  readonly parts: ClientLayers;
  readonly txns: Transactions;
  /** Reads all entries in a new transaction. */
  readAll(): Promise<Record<string, string>>;
  run<T>(work: Promise<T>): Promise<T>;
}

async function startFixture(options: ClientOptions = {}, splitKeys = ["m"]): Promise<Fixture> {
  const fixture = await startTxnFixture({ splitKeys });
  const { parts, txns } = await fixture.open(options);
  const run = <T>(work: Promise<T>): Promise<T> => fixture.clock.run(work, 120_000);
  return {
    ...fixture,
    parts,
    txns,
    run,
    readAll: async () => await run(txns.run(scanAll, { timeoutMs: 60_000 })),
  };
}

async function scanAll(txn: Transaction): Promise<Record<string, string>> {
  const entries = await txn.scan({}).toArray();
  return Object.fromEntries(entries.map(({ key, value }) => [utf8Decode(key), utf8Decode(value)]));
}

/** Runs `write` and waits for its flush to complete. */
async function writeAndFlush(fixture: Fixture, txn: Transaction, write: () => void): Promise<void> {
  const before = fixture.cluster.calls.get("KvFlush");
  write();
  await fixture.run((async () => {
    while (fixture.cluster.calls.get("KvFlush") === before || txn.memoryBytes > 0) {
      await new Promise<void>((resolve) => fixture.clock.timer(1, resolve));
    }
  })());
}

test("[TXN-130] [TXN-131] [TXN-134] flushed and buffered writes commit atomically", async () => {
  await using fixture = await startFixture();
  const infos: CommitInfo[] = [];
  const txn = await fixture.run(
    fixture.txns.begin({ ...FLUSH_EVERY_WRITE, onCommit: (info) => void infos.push(info) }),
  );
  await writeAndFlush(fixture, txn, () => txn.put("a", "1"));
  assert.deepEqual(await lockedKeys(fixture, fixture.parts), ["a"]);
  assert.deepEqual([txn.keyCount, txn.sizeBytes, txn.isReadOnly], [1, 2, false]);
  await writeAndFlush(fixture, txn, () => txn.put("z", "2"));
  txn.put("b", "3");
  txn.put("y", "4");
  const { commitTs, path } = await fixture.run(txn.commit());
  assert.ok(commitTs !== undefined && commitTs > txn.startTs);
  assert.equal(path, "2pc");
  assert.deepEqual(infos.map((info) => [info.commitTs, info.path, info.error]), [[
    commitTs,
    "2pc",
    undefined,
  ]]);
  assert.deepEqual(await fixture.readAll(), { a: "1", b: "3", y: "4", z: "2" });
  await fixture.clock.advance(1_000);
  assert.deepEqual(await lockedKeys(fixture, fixture.parts), []);
  assert.equal(fixture.cluster.calls.get("KvPrewrite"), 0);
  // Only the primary gets a Commit; ResolveLock commits the other keys by range.
  assert.equal(fixture.cluster.calls.get("KvCommit"), 1);
});

test("[TXN-131] a pipelined transaction that never flushes commits like a regular one", async () => {
  await using fixture = await startFixture();
  const txn = await fixture.run(fixture.txns.begin({ pipelined: true }));
  txn.put("a", "1");
  await fixture.run(txn.ready());
  assert.equal((await fixture.run(txn.commit())).path, "1pc");
  assert.equal(fixture.cluster.calls.get("KvFlush"), 0);
  assert.deepEqual(await fixture.readAll(), { a: "1" });
});

test("[TXN-131] [TXN-143] reads merge the transaction's flushed puts and deletes with the snapshot", async () => {
  await using fixture = await startFixture();
  await fixture.run(fixture.txns.run((txn) => ["a", "b", "c", "x"].forEach((key) => txn.put(key, "old"))));
  const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
  await writeAndFlush(fixture, txn, () => txn.put("a", "new"));
  await writeAndFlush(fixture, txn, () => txn.delete("b"));
  await writeAndFlush(fixture, txn, () => txn.put("y", "new"));
  const text = async (key: string): Promise<string | undefined> => {
    const value = await fixture.run(txn.get(key));
    return value && utf8Decode(value);
  };
  assert.deepEqual(
    [await text("a"), await text("b"), await text("c"), await text("y")],
    ["new", undefined, "old", "new"],
  );
  const values = await fixture.run(txn.batchGet(["x", "y", "b", "a", "nowhere"]));
  assert.deepEqual(
    [...values].map(([key, value]) => [utf8Decode(key), utf8Decode(value)]),
    [["x", "old"], ["y", "new"], ["a", "new"]],
  );
  txn.put("a", "newer");
  assert.equal(await text("a"), "newer");
  assert.deepEqual(await fixture.run(scanAll(txn)), { a: "newer", c: "old", x: "old", y: "new" });
  const limitedEntries = await fixture.run(txn.scan({ start: "a" }, { limit: 2, batchSize: 1 }).toArray());
  assert.deepEqual(limitedEntries.map(({ key }) => utf8Decode(key)), ["a", "c"]);
  const keys = await fixture.run(txn.scanKeys({}).toArray());
  assert.deepEqual(keys.map((key) => utf8Decode(key)), ["a", "c", "x", "y"]);
  // Other transactions neither see the flushed writes nor wait for them.
  assert.deepEqual(await fixture.readAll(), { a: "old", b: "old", c: "old", x: "old" });
  await fixture.run(txn.commit());
  assert.deepEqual(await fixture.readAll(), { a: "newer", c: "old", x: "old", y: "new" });
});

test("[TXN-131] [TXN-132] the last write of a key wins across flushes", async () => {
  await using fixture = await startFixture();
  const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
  for (let round = 0; round < 20; round++) {
    txn.put("a", `${round}`);
    txn.put("z", `${round}`);
    if (round % 3 === 0) await fixture.run(txn.ready());
  }
  txn.delete("z");
  await fixture.run(txn.commit());
  assert.deepEqual(await fixture.readAll(), { a: "19" });
});

test("[TXN-132] an insert fails on a committed or flushed key, and succeeds after a flushed delete", async () => {
  await using fixture = await startFixture();
  await fixture.run(fixture.txns.run((txn) => ["a", "b"].forEach((key) => txn.put(key, "old"))));
  const assertKeyExists = async (
    write: (txn: Transaction) => void,
    first?: (txn: Transaction) => void,
  ): Promise<void> => {
    const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
    if (first !== undefined) await writeAndFlush(fixture, txn, () => first(txn));
    write(txn);
    const error = await rejectsKind(fixture.run(txn.commit()), "key-exists");
    assert.ok(error instanceof KeyExistsError);
    assert.deepEqual([error.key, error.value].map((bytes) => bytes && utf8Decode(bytes)), ["a", "again"]);
    assert.equal(txn.state, "rolled-back");
  };
  await assertKeyExists((txn) => txn.insert("a", "again"));
  await fixture.run(fixture.txns.run((txn) => txn.delete("a")));
  await assertKeyExists((txn) => txn.insert("a", "again"), (txn) => txn.put("a", "mine"));

  const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
  await writeAndFlush(fixture, txn, () => txn.delete("b"));
  await writeAndFlush(fixture, txn, () => txn.insert("b", "new"));
  await writeAndFlush(fixture, txn, () => txn.delete("b"));
  await writeAndFlush(fixture, txn, () => txn.insert("b", "newest"));
  await fixture.run(txn.commit());
  assert.deepEqual(await fixture.readAll(), { b: "newest" });
});

test("[TXN-132] a write conflict in a flush fails every later call and leaves no locks", async () => {
  await using fixture = await startFixture();
  const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
  await writeAndFlush(fixture, txn, () => txn.put("a", "1"));
  await fixture.run(fixture.txns.run((other) => other.put("z", "other")));
  await writeAndFlush(fixture, txn, () => txn.put("z", "1"));
  for (const call of [() => txn.get("a"), () => txn.ready(), () => txn.scan({}).toArray()]) {
    await rejectsKind(fixture.run((async () => await call())()), "write-conflict");
  }
  assert.throws(() => txn.put("b", "1"), hasKind("write-conflict"));
  await rejectsKind(fixture.run(txn.commit()), "write-conflict");
  assert.equal(txn.state, "rolled-back");
  await fixture.clock.advance(1_000);
  assert.deepEqual(await lockedKeys(fixture, fixture.parts), []);
  assert.deepEqual(await fixture.readAll(), { z: "other" });
});

test("[TXN-132] transaction() retries after repeated write conflicts in flushes", async () => {
  await using fixture = await startFixture();
  let runs = 0;
  await fixture.run(fixture.txns.run(async (txn) => {
    txn.put("a", `${++runs}`);
    if (runs <= 4) await fixture.txns.run((other) => other.put("z", "other"));
    txn.put("z", `${runs}`);
    await txn.ready();
  }, FLUSH_EVERY_WRITE));
  assert.equal(runs, 5);
  assert.deepEqual(await fixture.readAll(), { a: "5", z: "5" });
});

test("[TXN-132] a flush waits for the lock of a live transaction", async () => {
  await using fixture = await startFixture();
  const other = await fixture.run(fixture.txns.begin({ mode: "pessimistic" }));
  await fixture.run(other.lock(["a"]));
  const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
  txn.put("a", "1");
  const commitPromise = txn.commit({ timeoutMs: 60_000 });
  await fixture.clock.advance(2_000);
  assert.equal(txn.state, "committing");
  await fixture.run(other.rollback());
  await fixture.run(commitPromise);
  assert.deepEqual(await fixture.readAll(), { a: "1" });
});

test("[TXN-132] in a deadlock with a pessimistic transaction, the pipelined one aborts", async () => {
  await using fixture = await startFixture();
  const other = await fixture.run(fixture.txns.begin({ mode: "pessimistic", timeoutMs: 60_000 }));
  await fixture.run(other.lock(["b"]));
  const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
  await writeAndFlush(fixture, txn, () => txn.put("a", "mine"));
  txn.put("b", "mine");
  const startedAt = fixture.clock.now();
  const commitPromise = rejectsKind(txn.commit({ timeoutMs: 120_000 }), "write-conflict");
  await fixture.run(other.lock(["a"], { timeoutMs: 60_000 }));
  assert.ok(fixture.clock.now() - startedAt < 30_000);
  await fixture.run(commitPromise);
  other.put("a", "other");
  await fixture.run(other.commit());
  assert.deepEqual(await fixture.readAll(), { a: "other" });
});

test("[TXN-133] writeThrottleRatio delays the next flush", async () => {
  const measureCommitMs = async (writeThrottleRatio: number): Promise<number> => {
    await using fixture = await startFixture();
    const txn = await fixture.run(fixture.txns.begin({ pipelined: { flushBytes: 1, writeThrottleRatio } }));
    fixture.cluster.faults.add({ method: "KvFlush" }, fault.delay(100));
    for (const key of ["a", "b", "c"]) {
      txn.put(key, "1");
      await fixture.run(txn.ready());
    }
    const startedAt = fixture.clock.now();
    await fixture.run(txn.commit());
    return fixture.clock.now() - startedAt;
  };
  assert.ok(await measureCommitMs(0.75) >= await measureCommitMs(0) + 300);
});

test("[TXN-134] a lost Commit request or response is undetermined, and resolve() returns the outcome", async () => {
  for (const effect of [fault.dropResponse(), fault.dropRequest()]) {
    await using fixture = await startFixture();
    const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
    await writeAndFlush(fixture, txn, () => txn.put("a", "1"));
    await writeAndFlush(fixture, txn, () => txn.put("z", "1"));
    fixture.cluster.faults.add({ method: "KvCommit" }, effect);
    const error = await fixture.run(txn.commit({ timeoutMs: 5_000 }).catch((error) => error));
    assert.ok(error instanceof UndeterminedError, `${error}`);
    assert.equal(txn.state, "undetermined");
    fixture.cluster.faults.clear();
    const { state } = await fixture.run(error.resolve({ timeoutMs: 60_000 }));
    assert.deepEqual(await fixture.readAll(), state === "committed" ? { a: "1", z: "1" } : {});
  }
});

test("[TXN-134] a pipelined transaction commits after a reader has pushed its min_commit_ts", async () => {
  await using fixture = await startFixture();
  const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
  await writeAndFlush(fixture, txn, () => txn.put("a", "1"));
  await fixture.clock.advance(25_000);
  const before = await fixture.readAll();
  const { commitTs } = await fixture.run(txn.commit());
  assert.deepEqual(before, {});
  assert.ok(commitTs !== undefined);
  assert.deepEqual(await fixture.readAll(), { a: "1" });
});

test("[TXN-134] a commit that fails acceptsCommitTs or the commit wait rolls back all flushed locks", async () => {
  const cases: readonly (readonly [BeginOptions, kind: ErrorKind])[] = [
    [{ acceptsCommitTs: () => false }, "txn-aborted"],
    [{ commitWait: { untilTs: timestampOf(BigInt(Date.UTC(2200, 0)), 0n), timeoutMs: 0 } }, "timeout"],
  ];
  for (const [options, kind] of cases) {
    await using fixture = await startFixture();
    const errors: unknown[] = [];
    const onCommit = ({ error }: CommitInfo): void => void errors.push(error);
    const txn = await fixture.run(fixture.txns.begin({ ...FLUSH_EVERY_WRITE, ...options, onCommit }));
    await writeAndFlush(fixture, txn, () => ["a", "z"].forEach((key) => txn.put(key, "1")));
    const error = await rejectsKind(fixture.run(txn.commit()), kind);
    assert.deepEqual([errors, txn.state], [[error], "rolled-back"]);
    await fixture.clock.advance(1_000);
    assert.deepEqual(await lockedKeys(fixture, fixture.parts), []);
    assert.deepEqual(await fixture.readAll(), {});
  }
});

test("[TXN-135] rollback removes all locks, even if there is only one key or the last key is a region's start key", async () => {
  for (const keys of [["a"], ["a", "m"], ["m"], ["a", "b", "m", "z"]]) {
    await using fixture = await startFixture();
    const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
    for (const key of keys) await writeAndFlush(fixture, txn, () => txn.put(key, "1"));
    assert.deepEqual(await lockedKeys(fixture, fixture.parts), keys);
    await fixture.run(txn.rollback());
    await fixture.clock.advance(1_000);
    assert.deepEqual(await lockedKeys(fixture, fixture.parts), [], `${keys}`);
    assert.deepEqual(await fixture.readAll(), {});
  }
});

test("[TXN-135] commit resolves the lock on the last flushed key even if it is a region's start key", async () => {
  for (const keys of [["m"], ["a", "m"]]) {
    await using fixture = await startFixture();
    const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
    for (const key of keys) await writeAndFlush(fixture, txn, () => txn.put(key, "1"));
    await fixture.run(txn.commit());
    await fixture.clock.advance(1_000);
    assert.deepEqual(await lockedKeys(fixture, fixture.parts), [], `${keys}`);
  }
});

test("[TXN-123] [TXN-136] heartbeats keep a long pipelined transaction alive and broadcast its status", async () => {
  await using fixture = await startFixture();
  const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
  // The TTL counts from startTs, so a late first flush must not write an expired lock.
  await fixture.clock.advance(30_000);
  await writeAndFlush(fixture, txn, () => txn.put("a", "1"));
  await fixture.clock.advance(4_000_000);
  assert.ok(fixture.cluster.calls.get("KvTxnHeartBeat") > 100);
  assert.ok(fixture.cluster.calls.get("BroadcastTxnStatus") >= 3 * 100);
  assert.deepEqual(await fixture.readAll(), {});
  await fixture.run(txn.commit());
  assert.deepEqual(await fixture.readAll(), { a: "1" });
});

test("a transaction that was rolled back by another client stops flushing", async () => {
  await using fixture = await startFixture();
  const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
  await writeAndFlush(fixture, txn, () => txn.put("a", "1"));
  // Rolls back the transaction despite its TTL, as GC does.
  assert.equal(await fixture.run(forceRollback(fixture, txn)), "rolled-back");
  await fixture.clock.advance(15_000);
  const flushes = fixture.cluster.calls.get("KvFlush");
  assert.throws(() => txn.put("b", "1"), hasKind("txn-aborted"));
  await rejectsKind(fixture.run(txn.commit()), "txn-aborted");
  assert.equal(fixture.cluster.calls.get("KvFlush"), flushes);
  assert.deepEqual(await fixture.readAll(), {});
});

async function forceRollback({ parts, clock }: Fixture, txn: Transaction): Promise<string> {
  const { locks, session } = parts.txn();
  const { environment } = session.settings;
  const operation = new Operation("test", { deadline: Deadline.after(clock, 60_000), environment });
  const primary = new TextEncoder().encode("a");
  return (await locks.getOutcome({ startTs: txn.startTs, primary, isAbandoned: true }, operation)).state;
}

test("a callback that throws, is aborted or times out leaves no locks or data", async () => {
  const interruptions: readonly ((controller: AbortController) => Promise<void> | void)[] = [
    () => Promise.reject(new Error("enough")),
    (controller) => controller.abort(new Error("enough")),
    () => new Promise(() => {}),
  ];
  for (const end of interruptions) {
    await using fixture = await startFixture();
    const controller = new AbortController();
    const txnPromise = fixture.txns.run(async (txn) => {
      for (const key of ["a", "m", "z"]) {
        txn.put(key, "1");
        await txn.ready();
      }
      await txn.get("a");
      await end(controller);
      await txn.get("a");
    }, { ...FLUSH_EVERY_WRITE, signal: controller.signal, timeoutMs: 60_000 });
    await assert.rejects(fixture.run(txnPromise), /enough|60000 ms/);
    await fixture.clock.advance(1_000);
    assert.deepEqual(await lockedKeys(fixture, fixture.parts), []);
    assert.deepEqual(await fixture.readAll(), {});
  }
});

test("close() rolls back a pipelined transaction", async () => {
  await using fixture = await startFixture();
  const { parts, txns } = await fixture.open();
  const txn = await fixture.run(txns.begin(FLUSH_EVERY_WRITE));
  await writeAndFlush(fixture, txn, () => ["a", "z"].forEach((key) => txn.put(key, "1")));
  await fixture.run(parts.close());
  assert.deepEqual(await lockedKeys(fixture, fixture.parts), []);
  assert.equal(txn.state, "rolled-back");
});

test("[TXN-130] a garbage-collected pipelined transaction is rolled back, but one that a view still references is not", async () => {
  await using cluster = await Playground.start({ stores: 1 });
  const warnings: string[] = [];
  const observe = (event: ClientEvent): void =>
    void (event.type === "warning" && warnings.push(event.message));
  const client = await connect(cluster, { dataMode: "txn", observe });
  const lockOwners = async (): Promise<bigint[]> => {
    const results = await Array.fromAsync(client.locks.scan({}));
    return results.map(({ lockVersion }) => lockVersion);
  };
  const flush = async (key: string): Promise<Transaction> => {
    const txn = await client.begin(FLUSH_EVERY_WRITE);
    txn.put(key, "1");
    await until(() => txn.memoryBytes === 0, "the flush arrives");
    return txn;
  };
  const retainedView = (await flush("a")).sub("b");
  const leakedStartTs = await (async () => (await flush("c")).startTs)();
  assert.deepEqual(await lockOwners(), [retainedView.startTs, leakedStartTs]);
  await until(async () => {
    fullGc();
    return (await lockOwners()).length < 2;
  }, "the forgotten transaction is undone");
  assert.deepEqual(await lockOwners(), [retainedView.startTs]);
  assert.ok(warnings.some((message) => message.includes(String(leakedStartTs))), warnings.join());
  retainedView.put("", "2");
  await retainedView.commit();
  const keys = await (await client.snapshot()).scanKeys({}).toArray();
  assert.deepEqual(keys.map((key) => utf8Decode(key)), ["a", "b"]);
  await client.close();
});

test("concurrent update() calls on one key lose no update across flushes", async () => {
  await using fixture = await startFixture();
  const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
  const add = () =>
    txn.update("n", async (value) => {
      const next = Number(value === undefined ? "0" : utf8Decode(value)) + 1;
      await new Promise<void>((resolve) => fixture.clock.timer(next * 7 % 5, resolve));
      return `${next}`;
    });
  await fixture.run(Promise.all(Array.from({ length: 8 }, add)));
  await fixture.run(add());
  await fixture.run(txn.commit());
  assert.deepEqual(await fixture.readAll(), { n: "9" });
});

test("update() sees a write that was flushed while its callback ran", async () => {
  await using fixture = await startFixture();
  const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
  const updatePromise = txn.update("n", async () => {
    await new Promise<void>((resolve) => fixture.clock.timer(50, resolve));
    return `${Number(utf8Decode(await txn.get("n") ?? new Uint8Array([48]))) + 1}`;
  });
  txn.put("n", "5");
  await fixture.run(txn.ready());
  await fixture.run(txn.scan({}).toArray());
  await fixture.run(updatePromise);
  assert.equal(utf8Decode(await fixture.run(txn.get("n")) ?? new Uint8Array()), "6");
});

test("[TXN-131] random reads and writes match an in-memory model across flushes", async () => {
  for (let seed = 1; seed <= 6; seed++) {
    await using fixture = await startFixture({}, ["2", "5"]);
    const random = new SeededRandom(seed);
    const key = (): string => `${random.int(100)}`;
    const model = new Map<string, string>();
    await fixture.run(fixture.txns.run((txn) => {
      for (let at = 0; at < 30; at++) {
        const name = key();
        model.set(name, "old");
        txn.put(name, "old");
      }
    }));
    // Flushes after 1, about 20 or about 60 writes.
    const flushBytes = [1, 2_500, 3_500][seed % 3] ?? 1;
    const txn = await fixture.run(fixture.txns.begin({ pipelined: { flushBytes } }));
    const write = (): void => {
      const [name, value] = [key(), `${random.int(1_000)}`];
      if (random.int(3) === 0) {
        txn.delete(name);
        model.delete(name);
      } else {
        txn.put(name, value);
        model.set(name, value);
      }
    };
    const sorted = (start = "", end = "~"): [string, string][] =>
      [...model].filter(([name]) => name >= start && name < end).sort(([a], [b]) => a < b ? -1 : 1);
    for (let step = 0; step < 60; step++) {
      const label = `seed ${seed}, step ${step}`;
      const kind = random.int(8);
      if (kind < 3) { for (let count = random.int(6); count >= 0; count--) write(); }
      else if (kind === 3) await fixture.run(txn.ready());
      else if (kind === 4) {
        const name = key();
        const value = await fixture.run(txn.get(name));
        assert.equal(value && utf8Decode(value), model.get(name), label);
      } else if (kind === 5) {
        const names = Array.from({ length: 10 }, key);
        const results = await fixture.run(txn.batchGet(names));
        for (const name of names) {
          const value = results.get(name);
          assert.equal(value && utf8Decode(value), model.get(name), label);
        }
      } else if (kind === 6) {
        const [start, limit] = [key(), 1 + random.int(20)];
        const results = await fixture.run(txn.scan({ start }, { limit }).toArray());
        const texts = results.map(({ key, value }) => [utf8Decode(key), utf8Decode(value)]);
        assert.deepEqual(texts, sorted(start).slice(0, limit), label);
      } else {
        // Writes during the scan must not affect the remaining keys.
        const scannedKeys: string[] = [];
        await fixture.run((async () => {
          for await (const { key: at, value } of txn.scan({}, { batchSize: 3 })) {
            const name = utf8Decode(at);
            assert.equal(utf8Decode(value), model.get(name), `${label} at ${name}`);
            scannedKeys.push(name);
            if (random.int(3) > 0) continue;
            txn.put(name, "passed");
            model.set(name, "passed");
          }
        })());
        assert.deepEqual(scannedKeys, [...scannedKeys].sort(), label);
      }
    }
    await fixture.run(txn.commit());
    assert.deepEqual(await fixture.readAll(), Object.fromEntries(sorted()), `seed ${seed}`);
  }
});

test("[TXN-086] an assertion still applies if its key is written after the next flush", async () => {
  await using fixture = await startFixture();
  const txn = await fixture.run(fixture.txns.begin({ ...FLUSH_EVERY_WRITE, assertions: "strict" }));
  txn.assertExists("z");
  txn.put("a", "1");
  await fixture.run(txn.get("a"));
  txn.put("z", "1");
  await rejectsKind(fixture.run(txn.commit()), "assertion-failed");
});

test("[TXN-130] unsupported options and methods are rejected with an explanation", async () => {
  await using fixture = await startFixture();
  const unsupportedOptions: readonly [BeginOptions, RegExp][] = [
    [{ pipelined: true, mode: "pessimistic" }, /"pipelined" together with "mode/],
    [{ pipelined: true, startTs: 1n as never }, /"startTs"/],
    [{ pipelined: true, filter: () => true }, /"filter"/],
    [{ pipelined: true, commit: "1pc" }, /"commit: /],
    [{ pipelined: 1 as never }, /expected true, or an object/],
    [{ pipelined: { flushByte: 1 } as never }, /did you mean "flushBytes"/],
    [{ pipelined: { flushBytes: 0 } }, /flushBytes/],
    [{ pipelined: { writeThrottleRatio: 1 } }, /never write/],
  ];
  for (const [options, message] of unsupportedOptions) {
    await assert.rejects(fixture.run(fixture.txns.begin(options)), message);
  }
  await assert.rejects(
    async () => await fixture.run(fixture.txns.run(() => {}, { pipelined: true, pessimisticAfter: 1 })),
    /"pessimisticAfter"/,
  );
  const txn = await fixture.run(fixture.txns.begin({ pipelined: true }));
  const calls: readonly (() => unknown)[] = [
    () => txn.statement(() => {}),
    () => txn.lock(["a"]),
    () => txn.getForUpdate("a"),
    () => txn.hasForUpdate("a"),
    () => txn.batchGetForUpdate(["a"]),
    () => txn.scanForUpdate({}, { limit: 1 }),
  ];
  for (const call of calls) {
    await assert.rejects(fixture.run((async () => await call())()), /begun with "pipelined"/, `${call}`);
  }
  assert.deepEqual(await fixture.run(txn.scan({}, { reverse: true }).toArray()), []);
  txn.put("a", "1");
  await assert.rejects(fixture.run(txn.scan({}, { reverse: true }).toArray()), /only be scanned forwards/);
  await fixture.run(txn.commit());
  assert.deepEqual(await fixture.readAll(), { a: "1" });
});

test("[TXN-131] rollbackTo() undoes buffered writes and fails after a flush", async () => {
  await using fixture = await startFixture();
  const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
  txn.put("a", "1");
  const savepoint = txn.savepoint();
  txn.put("a", "2");
  txn.delete("b");
  txn.rollbackTo(savepoint);
  await writeAndFlush(fixture, txn, () => txn.put("c", "1"));
  assert.throws(() => txn.rollbackTo(savepoint), /flushed its writes/);
  await fixture.run(txn.commit());
  assert.deepEqual(await fixture.readAll(), { a: "1", c: "1" });
});

test("a collection maintains its indexes in a pipelined transaction", async () => {
  await using fixture = await startFixture();
  const cars = defineCollection({
    prefix: "car/",
    key: codec.utf8,
    value: codec.json<{ plate: string }>(),
    indexes: {},
    unique: { byPlate: (car) => car.plate },
  });
  const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
  const carsInTxn = cars.in(txn);
  for (let id = 0; id < 20; id++) await fixture.run(carsInTxn.insert(`${id}`, { plate: `A${id}` }));
  await fixture.run(carsInTxn.put("3", { plate: "B" }));
  await assert.rejects(fixture.run(carsInTxn.put("4", { plate: "B" })), UniqueIndexError);
  await fixture.run(txn.commit());
  await fixture.run(fixture.txns.run(async (next) => {
    const [b, a3, a4] = await Promise.all(["B", "A3", "A4"].map((plate) => cars.in(next).byPlate.get(plate)));
    assert.deepEqual([b?.key, a3, a4?.key], ["3", undefined, "4"]);
  }));
});

test("[TXN-131] a scan finds flushed writes after a key with shared locks", async () => {
  await using fixture = await startFixture();
  for (let reader = 0; reader < 3; reader++) {
    const other = await fixture.run(fixture.txns.begin({ mode: "pessimistic" }));
    await fixture.run(other.lock([`own${reader}`]));
    await fixture.run(other.lock(["b"], { shared: true }));
  }
  const txn = await fixture.run(fixture.txns.begin(FLUSH_EVERY_WRITE));
  await writeAndFlush(fixture, txn, () => ["a", "c", "d"].forEach((key) => txn.put(key, "1")));
  for (const batchSize of [1, 2, 3, 4, undefined]) {
    const keys = await fixture.run(txn.scanKeys({}, { batchSize }).toArray());
    assert.deepEqual(keys.map((key) => utf8Decode(key)), ["a", "c", "d"], `${batchSize}`);
  }
  await fixture.run(txn.rollback());
});

test("[TXN-051] the too-large error suggests pipelining only for optimistic transactions", async () => {
  await using fixture = await startFixture();
  const messageOf = async (mode: "optimistic" | "pessimistic"): Promise<string> => {
    const txn = await fixture.run(fixture.txns.begin({ mode, maxKeys: 1 }));
    txn.put("a", "1");
    return String(throwsKind(() => txn.put("b", "1"), "too-large"));
  };
  assert.match(await messageOf("optimistic"), /{ pipelined: true }/);
  assert.doesNotMatch(await messageOf("pessimistic"), /pipelined/);
});

test("writes that outpace flushes are rejected with a hint to await ready()", async () => {
  await using fixture = await startFixture();
  const txn = await fixture.run(fixture.txns.begin({ pipelined: { flushBytes: 100 }, maxKeys: 50 }));
  const write = () => {
    for (let id = 0; id < 60; id++) txn.put(`${id}`, "1");
  };
  assert.throws(write, /at most 50 keys; await txn\.ready\(\)/);
  for (let id = 0; id < 60; id++) {
    await fixture.run(txn.ready());
    txn.put(`${id}`, "2");
  }
  await fixture.run(txn.commit());
  assert.equal(Object.values(await fixture.readAll()).filter((value) => value === "2").length, 60);
});
