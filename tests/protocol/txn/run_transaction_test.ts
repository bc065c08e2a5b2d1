// SPDX-License-Identifier: Apache-2.0
// `client.transaction()` on an embedded cluster: retries, aborts and lock cleanup.

import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import {
  codec,
  type Reader,
  TikvError,
  TimeoutError,
  type Transaction,
  UndeterminedError,
} from "../../../mod.ts";
import { defineCollection } from "../../../src/collection/mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { unhandledDuring } from "../../helpers/leaks.ts";
import { startClientFixture } from "./client_fixture.ts";
import { hasKind } from "../../helpers/error_kind.ts";

const numbers = { key: codec.utf8, value: codec.uint64 };

test("a write conflict reruns the callback in a new transaction, and calls on the old transaction report the conflict", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  const handles: Transaction[] = [];
  const value = await run(client.transaction(async (txn) => {
    handles.push(txn);
    const counter = txn.sub("n/", numbers);
    const current = await counter.get("k") ?? 0n;
    if (handles.length === 1) await client.transaction((other) => other.sub("n/", numbers).put("k", 7n));
    counter.put("k", current + 1n);
    return current;
  }));
  assert.equal(value, 7n);
  const [first, second] = handles as [Transaction, Transaction];
  assert.ok(second.startTs > first.startTs);
  assert.deepEqual([first.state, second.state], ["rolled-back", "committed"]);
  assert.equal(first.commitTs, undefined);
  assert.ok((second.commitTs ?? 0n) > second.startTs);
  for (const call of [() => first.put("a", "b"), () => first.delete("a"), () => first.savepoint()]) {
    assert.throws(call, (error) => {
      assert.ok(TikvError.is(error) && error.kind === "misuse");
      assert.match(error.message, /the transaction was rolled back/);
      return TikvError.is(error.cause) && error.cause.kind === "write-conflict";
    });
  }
  await assert.rejects(run(first.get("a")), { kind: "misuse" });
  // `commit()` is idempotent and returns the same error.
  await assert.rejects(run(first.commit()), { kind: "write-conflict" });
  await run(first.rollback());
  assert.deepEqual(await fixture.lockedKeys(), []);
});

test("a write conflict wrapped as the cause of another error is retried", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  let runs = 0;
  const value = await run(client.transaction(async () => {
    runs++;
    if (runs > 1) return "second";
    const txn = await client.begin();
    await client.transaction((other) => other.put("k", "theirs"));
    txn.put("k", "mine");
    try {
      return await txn.commit();
    } catch (cause) {
      throw new Error("the order cannot be booked", { cause });
    }
  }));
  assert.equal(value, "second");
});

for (const commit of ["auto", "2pc"] as const) {
  test(`a commit (${commit}) whose response is lost is not retried, and resolve() returns its outcome`, async () => {
    await using fixture = await startClientFixture();
    const { client, cluster, clock, run } = fixture;
    await run(client.transaction((txn) => txn.put("a", "old")));
    let runs = 0;
    const method = commit === "2pc" ? "KvCommit" : "KvPrewrite";
    using _dropRule = cluster.faults.add({ method }, fault.dropResponse());
    const txnPromise = client.transaction((txn) => {
      runs++;
      txn.put("a", "new");
      txn.put("z", "new");
    }, { commit, timeoutMs: 3_000 });
    const error: unknown = await run(txnPromise).catch((thrown) => thrown);
    assert.ok(error instanceof UndeterminedError, String(error));
    assert.equal(runs, 1);
    _dropRule.remove();
    const outcome = await run(error.resolve({ timeoutMs: 60_000 }));
    assert.equal(outcome.state, "committed");
    assert.equal(await fixture.valueOf("a"), "new");
    assert.equal(await fixture.valueOf("z"), "new");
    assert.ok(clock.now() > 0);
  });
}

test("a callback that has committed is not rerun after a conflict in another transaction", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  let runs = 0;
  const txnPromise = client.transaction(async (txn) => {
    runs++;
    txn.put("orders", String(runs));
    await txn.commit();
    const other = await client.begin();
    await client.transaction((third) => third.put("k", "x"));
    other.put("k", "y");
    await other.commit();
  });
  await assert.rejects(run(txnPromise), { kind: "write-conflict" });
  assert.equal(runs, 1);
  assert.equal(await fixture.valueOf("orders"), "1");
});

test("transaction() honors a commit or rollback made by the callback", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  assert.equal(
    await run(client.transaction(async (txn) => {
      txn.put("a", "1");
      return (await txn.commit()).path;
    })),
    "1pc",
  );
  assert.equal(
    await run(client.transaction(async (txn) => {
      txn.put("a", "2");
      await txn.rollback();
      return txn.state;
    })),
    "rolled-back",
  );
  assert.equal(await fixture.valueOf("a"), "1");
  // `transaction()` awaits a commit or rollback that the callback did not await.
  await run(client.transaction((txn) => {
    txn.put("a", "3");
    void txn.commit();
  }));
  assert.equal(await fixture.valueOf("a"), "3");
  await run(client.transaction((txn) => {
    txn.put("a", "4");
    void txn.rollback();
  }));
  assert.equal(await fixture.valueOf("a"), "3");
  // A commit error that the callback swallows still causes a retry.
  let runs = 0;
  const unhandled = await unhandledDuring(async () => {
    await run(client.transaction(async (txn) => {
      if (++runs === 1) await client.transaction((other) => other.put("a", "theirs"));
      txn.put("a", "mine");
      if (runs === 1) await txn.commit().catch(() => {});
      else void txn.commit();
    }));
  });
  assert.equal(runs, 2);
  assert.deepEqual(unhandled, []);
  assert.equal(await fixture.valueOf("a"), "mine");
});

const people = defineCollection({
  prefix: "person/",
  key: codec.utf8,
  value: codec.json<{ name: string; city: string }>(),
  indexes: { byCity: ({ city }) => city },
  unique: { byName: ({ name }) => name },
});
const ADA = { name: "Ada", city: "London" };

/** Async methods of a transaction, keyed by their names in error messages. */
const ASYNC_METHODS = {
  "txn.get": (txn) => txn.get("other"),
  "txn.batchGet": (txn) => txn.batchGet(["x", "y"]),
  "txn.has": (txn) => txn.has("other"),
  "txn.scan": (txn) => txn.scan({ prefix: "x" }).toArray(),
  "txn.scanKeys": (txn) => txn.scanKeys({ prefix: "x" }).toArray(),
  "txn.lock": (txn) => txn.lock(["other"]),
  "txn.getForUpdate": (txn) => txn.getForUpdate("other"),
  "txn.hasForUpdate": (txn) => txn.hasForUpdate("other"),
  "txn.batchGetForUpdate": (txn) => txn.batchGetForUpdate(["x", "y"]),
  "txn.scanForUpdate": (txn) => txn.scanForUpdate({ prefix: "x" }, { limit: 1 }),
  "txn.update": (txn) => txn.update("other", () => "1"),
  "txn.increment": (txn) => txn.sub("n/", numbers).increment("other"),
  "txn.statement": (txn) => txn.statement(() => new Promise<void>(() => {})),
  "collection.put": (txn) => people.in(txn).put("ada", ADA),
  "collection.insert": (txn) => people.in(txn).insert("ada", ADA),
  "collection.update": (txn) => people.in(txn).update("ada", () => ADA),
  "collection.delete": (txn) => people.in(txn).delete("ada"),
  "byName.get": (txn) => people.in(txn).byName.get("Ada"),
  "txn.scan of an index": (txn) => people.in(txn).byCity.find("London").toArray(),
} satisfies Record<string, (txn: Transaction) => Promise<unknown>>;

for (const [methodName, call] of Object.entries(ASYNC_METHODS)) {
  test(`a missing await of ${methodName} writes nothing and fails with a misuse error that includes the method name`, async () => {
    await using fixture = await startClientFixture();
    const { client, run } = fixture;
    await run(client.transaction((txn) => txn.put("k", "old")));
    let runs = 0;
    const unhandled = await unhandledDuring(async () => {
      const txnPromise = client.transaction((txn) => {
        runs++;
        txn.put("k", "new");
        void call(txn);
        return "early";
      }, { mode: "pessimistic" });
      await assert.rejects(run(txnPromise), (error) => {
        assert.ok(TikvError.is(error) && error.kind === "misuse", String(error));
        assert.equal(
          error.message,
          `Cannot commit: "${methodName.split(" ")[0]}" is still running; await every call first`,
        );
        return true;
      });
    });
    assert.deepEqual(unhandled, []);
    assert.equal(runs, 1);
    assert.equal(await fixture.valueOf("k"), "old");
    assert.deepEqual(await fixture.lockedKeys(), []);
  });
}

test("a callback that never settles times out and releases its locks", async () => {
  await using fixture = await startClientFixture();
  const { client, clock, run } = fixture;
  let handle: Transaction | undefined;
  const startedAt = clock.now();
  const unhandled = await unhandledDuring(async () => {
    const txnPromise = client.transaction(async (txn) => {
      handle = txn;
      await txn.lock(["k"]);
      await new Promise(() => {});
    }, { mode: "pessimistic", timeoutMs: 5_000 });
    await assert.rejects(run(txnPromise), (error) => error instanceof TimeoutError);
  });
  assert.deepEqual(unhandled, []);
  assert.equal(clock.now() - startedAt, 5_000);
  assert.equal(handle?.state, "rolled-back");
  await clock.advance(100);
  assert.deepEqual(await fixture.lockedKeys(), []);
});

test("[TXN-013] an abort rejects immediately during a wait, read or lock, and releases the locks", async () => {
  await using fixture = await startClientFixture();
  const { client, cluster, clock, run } = fixture;
  const reason = new Error("canceled");
  const bodies: Record<string, (txn: Transaction, abort: () => void) => Promise<unknown>> = {
    "while it waits for something else": (_, abort) => {
      abort();
      return new Promise(() => {});
    },
    "while it reads": (txn, abort) => {
      const read = txn.get("far");
      abort();
      return read;
    },
    "while it locks": (txn, abort) => {
      const lock = txn.lock(["z"]);
      queueMicrotask(abort);
      return lock;
    },
  };
  for (const [phase, body] of Object.entries(bodies)) {
    const controller = new AbortController();
    using _delayRule = cluster.faults.add({ method: ["KvGet", "KvPessimisticLock"] }, fault.delay(50));
    const unhandled = await unhandledDuring(async () => {
      const txnPromise = client.transaction(async (txn) => {
        await txn.lock(["a"]);
        txn.put("a", "1");
        return await body(txn, () => controller.abort(reason));
      }, { mode: "pessimistic", signal: controller.signal });
      await assert.rejects(run(txnPromise), (error) => error === reason, phase);
    });
    assert.deepEqual(unhandled, [], phase);
    await clock.advance(1_000);
    assert.deepEqual(await fixture.lockedKeys(), [], phase);
    assert.equal(await fixture.valueOf("a"), undefined, phase);
  }
});

test("[TXN-002] close() during the callback rejects with a closed error and releases the locks", async () => {
  await using fixture = await startClientFixture();
  const { clock, run } = fixture;
  const client = await fixture.open();
  let handle: Transaction | undefined;
  const unhandled = await unhandledDuring(async () => {
    const txnPromise = client.transaction(async (txn) => {
      handle = txn;
      await txn.lock(["a", "z"]);
      txn.put("a", "1");
      await new Promise(() => {});
    }, { mode: "pessimistic" });
    const rejection = assert.rejects(txnPromise, hasKind("closed"));
    await clock.advance(1_000);
    assert.equal((await fixture.lockedKeys()).length, 2);
    await run(client.close());
    await run(rejection);
  });
  assert.deepEqual(unhandled, []);
  assert.equal(handle?.state, "rolled-back");
  assert.throws(() => handle?.put("b", "2"), (error) => {
    return TikvError.is(error) && error.kind === "misuse" && TikvError.is(error.cause) &&
      error.cause.kind === "closed";
  });
  assert.deepEqual(await fixture.lockedKeys(), []);
});

test("[TXN-002] close() releases the locks of an open transaction", async () => {
  await using fixture = await startClientFixture();
  const { run } = fixture;
  const client = await fixture.open();
  const txn = await run(client.begin({ mode: "pessimistic" }));
  await run(txn.lock(["a"]));
  await run(client.close());
  assert.deepEqual(await fixture.lockedKeys(), []);
  await assert.rejects(run(txn.commit()), { kind: "misuse" });
});

test("[TXN-110] after a conflict, the retry pre-locks the keys and does not conflict again", async () => {
  await using fixture = await startClientFixture();
  const { client, clock, calls, run } = fixture;
  const other = await fixture.open();
  const modes: string[] = [];
  const increment = (caller: typeof client) =>
    caller.transaction(async (txn) => {
      modes.push(txn.mode);
      const counter = txn.sub("n/", numbers);
      const current = await counter.get("k") ?? 0n;
      // Long enough that optimistic attempts always conflict.
      await new Promise<void>((resolve) => clock.timer(20, resolve));
      counter.put("k", current + 1n);
    }, { pessimisticAfter: 1, maxAttempts: 3, timeoutMs: 60_000 });
  await run(
    Promise.all(Array.from({ length: 12 }, (_, index) => increment(index % 2 === 0 ? client : other))),
  );
  const snapshot = await run(client.snapshot());
  assert.equal(await run(snapshot.sub("n/", numbers).get("k")), 12n);
  assert.ok(modes.filter((mode) => mode === "pessimistic").length >= 11);
  // Each call makes one optimistic and one pessimistic attempt; a third would mean that pre-locking failed.
  assert.ok(modes.length <= 24, `${modes.length} runs`);
  assert.ok(calls.some(({ method }) => method === "KvPessimisticLock"));
  assert.deepEqual(await fixture.lockedKeys(), []);
});

test("[TXN-110] leftover locks of a committed transaction do not cause a retry", async () => {
  await using fixture = await startClientFixture({}, { splitKeys: ["m"] });
  const { client, cluster, run } = fixture;
  cluster.faults.add({ method: "KvCommit", key: "z" }, fault.delay(100));
  let runs = 0;
  for (const commit of ["2pc", "async"] as const) {
    for (let n = 0; n < 5; n++) {
      await run(client.transaction((txn) => {
        runs++;
        txn.put("a", `${n}`);
        txn.put("z", `${n}`);
      }, { commit, pessimisticAfter: 3 }));
    }
  }
  assert.equal(runs, 10);
});

test("[TXN-110] an optimistic attempt that can retry pessimistically does not wait for a lock while it holds others", async () => {
  await using fixture = await startClientFixture({}, { splitKeys: ["m"] });
  const { client, clock, run } = fixture;
  const lockHolder = await run(client.begin({ mode: "pessimistic" }));
  await run(lockHolder.getForUpdate("z"));
  lockHolder.put("z", "first");
  const modes: string[] = [];
  const second = client.transaction((txn) => {
    modes.push(txn.mode);
    txn.put("a", "second");
    txn.put("z", "second");
  }, { pessimisticAfter: 1, commit: "2pc" });
  await run(new Promise<void>((resolve) => clock.timer(20, resolve)));
  const before = clock.now();
  // The second transaction has already rolled back its prewrite of this key.
  await run(lockHolder.getForUpdate("a"));
  assert.ok(clock.now() - before < 1_000, `it took ${clock.now() - before} ms`);
  await run(Promise.all([lockHolder.commit(), second]));
  assert.deepEqual(modes, ["optimistic", "pessimistic"]);
  const snapshot = await run(client.snapshot());
  assert.deepEqual(await run(snapshot.get("z")), new TextEncoder().encode("second"));
  assert.deepEqual(await fixture.lockedKeys(), []);
});

for (const commit of ["1pc", "async"] as const) {
  test(`[TXN-092] [TXN-098] a causally consistent commit (${commit}) has a commitTs above every version that it read`, async () => {
    await using fixture = await startClientFixture({}, { splitKeys: ["m"] });
    const { client, cluster, run } = fixture;
    await run(cluster.transferLeader("z", cluster.stores().at(-1)?.id));
    // The new leader syncs its max_ts with PD now, and not again.
    await run(client.transaction((other) => other.put("y", "1")));
    const txn = await run(client.begin({ mode: "pessimistic", causalConsistency: true, commit }));
    let otherCommitTs = 0n;
    await run(client.transaction((other) => {
      other.put("a", "theirs");
    }, { onCommit: ({ commitTs }) => otherCommitTs = commitTs ?? 0n }));
    const current = await run(txn.statement(() => txn.get("a"), { current: true }));
    assert.equal(new TextDecoder().decode(current), "theirs");
    // This key's store has a max_ts below all the later timestamps.
    txn.put("z", "after it");
    const { commitTs = 0n } = await run(txn.commit());
    assert.ok(commitTs > otherCommitTs, `${commitTs} is not after ${otherCommitTs}`);
  });
}

test("a function that takes a Reader accepts transactions, views and snapshots", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  const users = { key: codec.utf8, value: codec.json<{ name: string }>() };
  const nameOf = async (kv: Reader<typeof users.key, typeof users.value>, id: string) => {
    assert.equal(await kv.has(id), (await kv.get(id)) !== undefined);
    assert.equal((await kv.batchGet([id])).get(id)?.name, (await kv.get(id))?.name);
    const page = await kv.scan({ prefix: id }).toArray();
    assert.deepEqual(page.map(({ value }) => value.name), await kv.has(id) ? [(await kv.get(id))?.name] : []);
    return (await kv.get(id))?.name;
  };
  await run(client.transaction(async (txn) => {
    const view = txn.sub("u/", users);
    assert.equal(await nameOf(view, "1"), undefined);
    view.put("1", { name: "Ada" });
    assert.equal(await nameOf(view, "1"), "Ada");
    const inner = txn.sub("u").sub("/", users);
    assert.equal(await nameOf(inner, "1"), "Ada");
    return undefined;
  }));
  const snapshot = await run(client.snapshot());
  assert.equal(await run(nameOf(snapshot.sub("u/", users), "1")), "Ada");
});

test("[TXN-004] await using rolls back an uncommitted transaction and releases its locks", async () => {
  await using fixture = await startClientFixture();
  const { client, clock, run } = fixture;
  let disposedTxn: Transaction | undefined;
  await run((async () => {
    await using txn = await client.begin({ mode: "pessimistic" });
    disposedTxn = txn;
    await txn.lock(["a"]);
    txn.put("a", "1");
  })());
  assert.equal(disposedTxn?.state, "rolled-back");
  assert.deepEqual(await fixture.lockedKeys(), []);
  const committedTxn = await run((async () => {
    await using txn = await client.begin();
    txn.put("a", "2");
    await txn.commit();
    return txn;
  })());
  assert.equal(committedTxn.state, "committed");
  assert.equal(await fixture.valueOf("a"), "2");
  await clock.advance(1_000);
  assert.deepEqual(await fixture.lockedKeys(), []);
});

test("update() waits for a promise that is not an instance of the global Promise", async () => {
  await using fixture = await startClientFixture();
  const foreignPromise = (value: unknown): Promise<unknown> =>
    runInNewContext("Promise.resolve(value)", { value });
  await fixture.run(fixture.client.transaction(async (txn) => {
    const documents = txn.sub("", { value: codec.json() });
    await documents.update("promised", () => foreignPromise({ count: 1 }));
    await documents.update("plain", () => ({ then: "a field" }));
  }));
  assert.equal(await fixture.valueOf("promised"), '{"count":1}');
  assert.equal(await fixture.valueOf("plain"), '{"then":"a field"}');
});
