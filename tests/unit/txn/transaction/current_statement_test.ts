// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import * as codec from "../../../../src/codec/mod.ts";
import { Deadline } from "../../../../src/async/time/deadline.ts";
import { Operation } from "../../../../src/async/operation/operation.ts";
import { utf8Encode } from "../../../../src/bytes/utf8.ts";
import { sendToKey } from "../../../../src/plan/dispatch.ts";
import type { PessimisticLockBody } from "../../../../src/rpc/commands/bodies.ts";
import { COMMANDS } from "../../../../src/rpc/commands/table.ts";
import { KeyExistsError, TxnAbortedError, WriteConflictError } from "../../../../src/errors.ts";
import type { Transaction } from "../../../../src/txn/mod.ts";
import {
  begin,
  keysOf,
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
import { hasKind } from "../../../helpers/error_kind.ts";

const CURRENT = { current: true };
const FAIR = [true, false] as const;

test("[TXN-121] a current-read statement reads the latest data, and reads outside it use startTs", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { a: "1", b: "1" });
  const txn = await begin(fixture, client);
  await seed(fixture, client, { a: "2", c: "2" });
  txn.put("own", "3");
  const readValues = await clock.run(txn.statement(async () => {
    const singleValue = text(await txn.get("a"));
    const batch = await txn.batchGet(["a", "b", "own"]);
    // All reads of the statement share one timestamp.
    await seed(fixture, client, { b: "9" });
    const scanned = await txn.scan({ prefix: "" }).toArray();
    return [singleValue, [...batch].map(([, value]) => text(value)), scanned.map(({ value }) => text(value))];
  }, CURRENT));
  assert.deepEqual(readValues, ["2", ["2", "1", "3"], ["2", "1", "2", "3"]]);
  assert.equal(text(await clock.run(txn.get("a"))), "1");
  const [, next] = await clock.run(txn.statement(() => Promise.all([txn.get("a"), txn.get("b")]), CURRENT));
  assert.equal(text(next), "9");
  await clock.run(txn.rollback());
});

test("[TXN-121] a statement is retried if a key that it locks was written after its reads", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const other = await openRecording(fixture);
  for (const fairLocking of FAIR) {
    await seed(fixture, other, { a: "1" });
    const client = await openRecording(fixture);
    const txn = await begin(fixture, client, { fairLocking });
    const readValues: (string | undefined)[] = [];
    client.sent.length = 0;
    const result = await clock.run(txn.statement(async () => {
      const value = text(await txn.get("a"));
      readValues.push(value);
      txn.put(`run${readValues.length}`, "x");
      if (readValues.length === 1) await seed(fixture, other, { a: "2" });
      await txn.lock(["a"]);
      txn.put("a", `${value} and more`);
      return "done";
    }, CURRENT));
    assert.equal(result, "done");
    assert.deepEqual(readValues, ["1", "2"]);
    // Fair locking keeps the first attempt's lock.
    const locks = client.bodies("KvPessimisticLock").map(keysOf).filter((keys) => keys.includes("a"));
    assert.equal(locks.length, fairLocking ? 1 : 2);
    const retries = client.events.filter((event) =>
      event.type === "retry" && event.operation === "txn.statement"
    );
    assert.equal(retries.length, 1);
    await clock.run(txn.commit());
    assert.equal(await valueOf(fixture, other, "a"), "2 and more");
    // The first attempt's writes are undone.
    assert.equal(await valueOf(fixture, other, "run1"), undefined);
    assert.equal(await valueOf(fixture, other, "run2"), "x");
    assert.deepEqual(await locksIn(fixture, other), []);
  }
});

test("[TXN-121] a statement locks its written keys at its read timestamp", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const other = await openRecording(fixture);
  for (const fairLocking of FAIR) {
    await seed(fixture, other, { a: "1", b: "1" });
    const client = await openRecording(fixture);
    const txn = await begin(fixture, client, { fairLocking });
    let runs = 0;
    const add = async (key: string): Promise<void> => {
      const value = Number(text(await txn.get(key)));
      if (++runs === 1) await seed(fixture, other, { [key]: "10" });
      txn.put(key, String(value + 1));
    };
    await clock.run(txn.statement(() => add("a"), CURRENT));
    assert.equal(runs, 2);
    assert.deepEqual(await locksIn(fixture, other), [`a@${txn.startTs}`]);
    runs = 0;
    // Several keys are locked in one request, which fails on a conflict.
    await clock.run(txn.statement(async () => {
      await add("b");
      txn.put("c", "1");
    }, CURRENT));
    assert.equal(runs, 2);
    await clock.run(txn.commit());
    assert.deepEqual([await valueOf(fixture, other, "a"), await valueOf(fixture, other, "b")], ["11", "11"]);
  }
});

test("[TXN-121] a statement that locks before it reads needs no retry after a concurrent commit", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const other = await openRecording(fixture);
  const client = await openRecording(fixture);
  await seed(fixture, other, { a: "1" });
  for (const isStatement of [true, false]) {
    const holder = await begin(fixture, other);
    await clock.run(holder.lock(["a"]));
    const txn = await begin(fixture, client);
    client.sent.length = 0;
    let runs = 0;
    const body = () => {
      runs++;
      return txn.getForUpdate("a");
    };
    const readPromise = isStatement ? txn.statement(body, CURRENT) : body();
    await clock.advance(200);
    holder.put("a", `${isStatement}`);
    await clock.run(holder.commit());
    // The store grants the lock and returns the latest value.
    assert.equal(text(await clock.run(readPromise)), `${isStatement}`);
    assert.equal(runs, 1);
    assert.deepEqual(client.sent.map(({ method }) => method), ["KvPessimisticLock"]);
    txn.put("a", "own");
    await clock.run(txn.commit());
    assert.equal(await valueOf(fixture, other, "a"), "own");
  }
});

test("[TXN-121] an exception undoes a statement's writes and releases its locks", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  await clock.run(txn.lock(["before"]));
  txn.put("before", "1");
  const failure = new Error("of the body");
  const failingCalls = [
    () => {
      txn.put("x", "1");
      throw failure;
    },
    async () => {
      await txn.lock(["y"]);
      txn.put("y", "1");
      throw failure;
    },
  ];
  for (const body of failingCalls) {
    await assert.rejects(clock.run(txn.statement(body, CURRENT)), (error) => error === failure);
    await clock.advance(500);
    assert.deepEqual(await locksIn(fixture, client), [`before@${txn.startTs}`]);
  }
  assert.equal(txn.keyCount, 1);
  // The next statement starts with clean state.
  await clock.run(txn.statement(() => txn.put("z", "1"), CURRENT));
  await clock.run(txn.commit());
  assert.deepEqual(
    [
      await valueOf(fixture, client, "before"),
      await valueOf(fixture, client, "y"),
      await valueOf(fixture, client, "z"),
    ],
    ["1", undefined, "1"],
  );
});

test("[TXN-121] a statement is retried even if its callback swallows or replaces the conflict", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const other = await openRecording(fixture);
  const client = await openRecording(fixture);
  for (const conflictHandling of ["hides", "fails", "ignores"]) {
    await seed(fixture, other, { a: "1" });
    const txn = await begin(fixture, client);
    let runs = 0;
    await clock.run(txn.statement(async () => {
      const value = Number(text(await txn.get("a")));
      if (++runs === 1) await seed(fixture, other, { a: "10" });
      try {
        await txn.lock(["a"]);
      } catch (error) {
        assert.ok(error instanceof WriteConflictError);
        assert.equal(error.retry, "transaction");
        if (conflictHandling === "fails") throw new Error("something else");
      }
      txn.put("a", String(value + 1));
    }, CURRENT));
    assert.equal(runs, 2);
    await clock.run(txn.commit());
    assert.equal(await valueOf(fixture, other, "a"), "11");
  }
});

test("[TXN-121] the whole transaction is retried if a statement exceeds maxRuns", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const other = await openRecording(fixture);
  const client = await openRecording(fixture);
  let runs = 0;
  let attempts = 0;
  await clock.run(client.txns.run(async (txn) => {
    attempts++;
    await txn.statement(async () => {
      await txn.get(`a${runs}`);
      // Each run conflicts on a different key until the third transaction attempt.
      if (runs < 6) await seed(fixture, other, { [`a${runs}`]: "x" });
      await txn.lock([`a${runs++}`]);
    }, { current: true, maxRuns: 3 });
    txn.put("done", "1");
  }, { mode: "pessimistic" }));
  assert.deepEqual([runs, attempts], [7, 3]);
  await clock.advance(1_000);
  assert.deepEqual(await locksIn(fixture, other), []);
  const txn = await begin(fixture, client);
  await assert.rejects(clock.run(txn.statement(() => {}, { current: true, maxRuns: 0 })), RangeError);
  await assert.rejects(clock.run(txn.statement(() => {}, { currant: true } as never)), TypeError);
  await clock.run(txn.rollback());
});

test("[TXN-121] a statement is retried after a deadlock on keys of the same lock call", async () => {
  await using fixture = await startTxnFixture({ splitKeys: ["m"] });
  const { clock } = fixture;
  let unblock = (): void => {};
  let isHeld = true;
  const gate = new Promise<void>((resolve) => unblock = resolve);
  const client = await openRecording(fixture, {
    interceptors: [async (call, next) => {
      if (call.method === "KvPessimisticLock" && isHeld && keysOf(call.request as never).includes("z")) {
        await gate;
      }
      return await next(call);
    }],
  });
  const other = await begin(fixture, await openRecording(fixture));
  await clock.run(other.lock(["z"]));
  const txn = await begin(fixture, client);
  let runs = 0;
  const runPromise = txn.statement(async () => {
    runs++;
    await txn.lock(["a", "z"]);
  }, CURRENT);
  await clock.advance(100);
  const blockedLock = other.lock(["a"]);
  await clock.advance(100);
  isHeld = false;
  unblock();
  await clock.run(blockedLock);
  await clock.advance(500);
  await clock.run(other.rollback());
  await clock.run(runPromise);
  assert.equal(runs, 2);
  assert.deepEqual(await locksIn(fixture, client, ["a", "z"]), [`a@${txn.startTs}`, `z@${txn.startTs}`]);
  await clock.run(txn.rollback());
});

test("[TXN-121] commit() is rejected while a statement is running", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  await clock.run(txn.statement(async () => {
    await txn.lock(["a"]);
    await assert.rejects(txn.commit(), hasKind("misuse"));
  }, CURRENT));
  txn.put("a", "1");
  await clock.run(txn.commit());
  assert.equal(await valueOf(fixture, client, "a"), "1");
  // In `transaction()`, a statement that is not awaited fails the attempt and leaves no locks.
  const runPromise = client.txns.run(async (txn) => {
    await txn.lock(["b"]);
    txn.statement(async () => {
      await txn.lock(["c"]);
      await new Promise(() => {});
    }, CURRENT).catch(() => {});
    await txn.get("x");
  }, { mode: "pessimistic" });
  await assert.rejects(clock.run(runPromise), hasKind("misuse"));
  await clock.advance(1_000);
  assert.deepEqual(await locksIn(fixture, client), []);
});

test("[TXN-119] [TXN-121] a rollback during a statement releases all locks", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  let runs = 0;
  const runPromise = txn.statement(async () => {
    await txn.get("a");
    if (++runs === 1) await seed(fixture, client, { a: "1" });
    await txn.lock(["a"]);
    await txn.lock(["b"]);
    // Releases the locks of both runs.
    await txn.rollback();
    txn.put("c", "1");
  }, CURRENT);
  await assert.rejects(clock.run(runPromise), hasKind("misuse"));
  assert.equal(runs, 2);
  assert.equal(txn.state, "rolled-back");
  assert.deepEqual(await locksIn(fixture, client), []);
  await clock.advance(60_000);
  assert.deepEqual(await locksIn(fixture, client), []);
  assert.deepEqual(client.bodies("KvTxnHeartBeat"), []);
});

test("[TXN-121] current-read statements cannot nest or run in an optimistic transaction", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const optimisticTxn = await begin(fixture, client, { mode: "optimistic" });
  await assert.rejects(clock.run(optimisticTxn.statement(() => {}, CURRENT)), hasKind("misuse"));
  await clock.run(optimisticTxn.statement(() => optimisticTxn.put("a", "1")));
  const txn = await begin(fixture, client);
  await clock.run(txn.statement(async () => {
    await assert.rejects(txn.statement(() => {}, CURRENT), hasKind("misuse"));
    await assert.rejects(
      txn.statement(() => {
        txn.put("undone", "1");
        throw new Error("of a part");
      }),
      /of a part/,
    );
    await txn.statement(() => txn.put("kept", "1"));
  }, CURRENT));
  await clock.run(txn.commit());
  assert.equal(await valueOf(fixture, client, "undone"), undefined);
  assert.equal(await valueOf(fixture, client, "kept"), "1");
});

test("[TXN-121] a current-read statement is rolled back if its enclosing plain statement fails", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  await clock.run(txn.statement(async () => {
    await txn.statement(() => txn.put("a", "1"), CURRENT);
    txn.put("b", "1");
  }));
  const failedStatement = txn.statement(async () => {
    await txn.statement(() => txn.put("c", "1"), CURRENT);
    throw new Error("of the whole");
  });
  await assert.rejects(clock.run(failedStatement), /of the whole/);
  await clock.run(txn.commit());
  const values = [];
  for (const key of ["a", "b", "c"]) values.push(await valueOf(fixture, client, key));
  assert.deepEqual(values, ["1", "1", undefined]);
});

test("[TXN-121] a lock call still pending when its statement fails is canceled", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const holder = await begin(fixture, client);
  await clock.run(holder.lock(["held"]));
  const txn = await begin(fixture, client);
  const startTime = clock.now();
  let pendingLock: Promise<unknown> | undefined;
  const failingStatement = txn.statement(async () => {
    pendingLock = txn.lock(["held"]);
    pendingLock.catch(() => {});
    await txn.get("x");
    throw new Error("of the body");
  }, CURRENT);
  await assert.rejects(clock.run(failingStatement), /of the body/);
  await assert.rejects(clock.run(pendingLock as Promise<unknown>), hasKind("misuse"));
  assert.ok(clock.now() - startTime < 1_000);
  await clock.run(holder.rollback());
  await clock.run(txn.lock(["held"]));
  await clock.run(txn.rollback());
});

test("[TXN-121] an insert in a statement fails with key-exists if the key was created concurrently", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  let runs = 0;
  const failingStatement = txn.statement(async () => {
    assert.equal(await txn.has("a"), runs > 0);
    if (++runs === 1) await seed(fixture, client, { a: "1" });
    txn.insert("a", "2");
  }, CURRENT);
  await assert.rejects(clock.run(failingStatement), KeyExistsError);
  assert.equal(runs, 2);
  await clock.run(txn.statement(() => txn.insert("b", "2"), CURRENT));
  await clock.run(txn.commit());
  assert.deepEqual([await valueOf(fixture, client, "a"), await valueOf(fixture, client, "b")], ["1", "2"]);
});

test("[TXN-121] [TXN-125] a statement does not lock lazy inserts or keys that it inserted and then deleted", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  await clock.run(txn.statement(() => {
    txn.insert("lazy", "1", { lazy: true });
    txn.insert("gone", "1");
    txn.delete("gone");
    txn.put("a", "1");
  }, CURRENT));
  assert.deepEqual(await locksIn(fixture, client), [`a@${txn.startTs}`]);
  await clock.run(txn.commit());
  assert.equal(await valueOf(fixture, client, "lazy"), "1");
});

test("[TXN-121] concurrent increments lose no update and retry no transaction", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  for (const fairLocking of FAIR) {
    const clients = await Promise.all([1, 2, 3, 4].map(() => openRecording(fixture)));
    let attempts = 0;
    const addAll = async (add: (txn: Transaction) => Promise<unknown>): Promise<void> => {
      await Promise.all(clients.flatMap(({ txns }) =>
        [1, 2, 3].map(() =>
          txns.run(async (txn) => {
            attempts++;
            await add(txn);
          }, { mode: "pessimistic", fairLocking })
        )
      ));
    };
    const counter = (txn: Transaction) =>
      txn.sub(`count/${fairLocking}/`, { key: codec.utf8, value: codec.uint64 });
    await clock.run(addAll((txn) =>
      txn.statement(async () => {
        const counts = counter(txn);
        counts.put("n", (await counts.get("n") ?? 0n) + 1n);
      }, CURRENT)
    ));
    await clock.run(addAll(async (txn) => {
      const counts = counter(txn);
      counts.put("n", (await counts.getForUpdate("n") ?? 0n) + 1n);
    }));
    const [first] = clients;
    const total = first?.txns.run((txn) => counter(txn).get("n"));
    assert.equal(await clock.run(total ?? Promise.resolve(undefined)), 24n);
    assert.equal(attempts, 24);
  }
});

test("[TXN-122] the commit fails if a delayed request replaced the lock with another for_update_ts", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  for (const fairLocking of [true, false]) {
    const client = await openRecording(fixture);
    await seed(fixture, client, { a: "1" });
    const txn = await begin(fixture, client, { fairLocking });
    client.sent.length = 0;
    await clock.run(txn.getForUpdate("a"));
    const [first] = client.bodies("KvPessimisticLock");
    txn.put("a", "2");
    // The lock is lost, and a delayed duplicate request then acquires it again.
    fixture.cluster.losePessimisticLocks("a");
    await sendDelayedLock(fixture, client, first as PessimisticLockBody);
    assert.deepEqual(await locksIn(fixture, client), [`a@${txn.startTs}`]);
    await assert.rejects(clock.run(txn.commit()), TxnAbortedError);
    await clock.advance(500);
    assert.equal(await valueOf(fixture, client, "a"), "1");
  }
});

async function sendDelayedLock(
  fixture: TxnFixture,
  { parts }: RecordingClient,
  body: PessimisticLockBody,
): Promise<void> {
  const { session } = parts.txn();
  const operation = new Operation("test", {
    deadline: Deadline.after(fixture.clock, 10_000),
    environment: session.settings.environment,
  });
  const forUpdateTs = await fixture.clock.run(session.oracle.timestamp(operation));
  const request = session.routing.sender.request(COMMANDS.KvPessimisticLock, { ...body, forUpdateTs });
  await fixture.clock.run(sendToKey(session.routing, utf8Encode("a"), { request, operation }));
}

test("[TXN-122] a prewrite carries a for_update_ts constraint for every locked key", async () => {
  await using fixture = await startRecording({ splitKeys: ["m"] });
  const { client, clock } = fixture;
  const txn = await begin(fixture, client, { commit: "2pc" });
  await clock.run(txn.lock(["a"]));
  await seed(fixture, client, { z: "0" });
  await clock.run(txn.lock(["b", "c"]));
  await clock.run(txn.lock(["z"]));
  for (const key of ["a", "b", "y", "z"]) txn.put(key, "1");
  client.sent.length = 0;
  await clock.run(txn.commit());
  const sent = client.bodies("KvPrewrite").map(({ mutations, forUpdateTsConstraints = [] }) =>
    forUpdateTsConstraints.map(({ index }) => text(mutations[index]?.key))
  );
  // The commit itself locks "y". "c" is locked but not written, and is checked too.
  assert.deepEqual(sent.flat().sort(), ["a", "b", "c", "y", "z"]);
});
