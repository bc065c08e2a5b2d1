// SPDX-License-Identifier: Apache-2.0
// A retry's pre-locks are invisible to its callback, and never outlast a wait, in either mode.

import assert from "node:assert/strict";
import { test } from "node:test";
import { CODECS, type Counters } from "../../../../bench/workloads/contention_workloads.ts";
import type { Client, TransactionOptions } from "../../../../mod.ts";
import type { ClientFixture } from "../client_fixture.ts";
import { run, slowestDuring, start, times } from "./retry_fixture.ts";

type Callback = (txn: Counters) => unknown;

const PESSIMISTIC = { mode: "pessimistic" } as const;

/** Runs `first` in an attempt that then conflicts on "count", and `retry` in the next, which pre-locks it. */
async function retried(
  fixture: ClientFixture,
  { first, retry }: { readonly first?: Callback; readonly retry: Callback },
  options?: TransactionOptions,
): Promise<unknown> {
  const other = await fixture.open();
  let attempts = 0;
  return await run(fixture.client, async (txn) => {
    if (++attempts > 1) return await retry(txn);
    await addOne(txn);
    await first?.(txn);
    return await run(other, addOne);
  }, options);
}

async function addOne(txn: Counters): Promise<void> {
  txn.put("count", (await txn.get("count") ?? 0n) + 1n);
}

/** Returns the latency of the slowest increment of "count" by another client while `work` runs. */
async function slowestIncrement(fixture: ClientFixture, work: () => Promise<unknown>): Promise<number> {
  const other = await fixture.open();
  const call = () => run(other, addOne).then(() => fixture.sleep(100));
  return await slowestDuring(fixture, { callers: 2, call }, work) - 100;
}

/** Resolves once the key is locked, and unlocks it 6 s later. */
async function hold({ client, sleep }: ClientFixture, key: string): Promise<void> {
  const holder = await client.begin(PESSIMISTIC);
  await holder.lock([key]);
  void sleep(6_000).then(() => holder.rollback());
}

function isLocked(client: Client, key: string): Promise<boolean> {
  return run(client, (txn) => txn.lock([key], { waitMs: 0 }), PESSIMISTIC).then(() => false, () => true);
}

for (const ownKey of ["a", "item"]) {
  test(`a hung pessimistic callback loses its pre-locks, and keeps its own lock on "${ownKey}"`, async () => {
    await using fixture = await start();
    const first = (txn: Counters) => txn.increment(ownKey);
    const retry = async (txn: Counters): Promise<void> => {
      await first(txn);
      await fixture.sleep(8_000);
      assert.equal(await isLocked(fixture.client, ownKey), true);
    };
    const slowestMs = await slowestIncrement(fixture, () => retried(fixture, { first, retry }, PESSIMISTIC));
    assert.ok(slowestMs > 500 && slowestMs < 1_500, `${slowestMs} ms`);
    assert.equal(await fixture.run(run(fixture.client, (txn) => txn.get(ownKey))), 1n);
    assert.deepEqual(await fixture.lockedKeys(), []);
  });
}

for (
  const [name, write, options] of [
    ["a locking call", (txn) => txn.increment("item"), PESSIMISTIC],
    ["a pessimistic commit", (txn) => txn.put("item", 1n), PESSIMISTIC],
    ["an optimistic commit", (txn) => txn.put("item", 1n), {}],
    ["a lazy insert", (txn) => txn.insert("item", 1n, { lazy: true }), {}],
  ] as const satisfies [string, Callback, TransactionOptions][]
) {
  test(`${name} of a last attempt waits for an unpredicted row without its pre-locks`, async () => {
    await using fixture = await start();
    const slowestMs = await slowestIncrement(fixture, async () => {
      // The slow first attempt makes the lease longer than the wait.
      const first = () => fixture.sleep(3_000).then(() => hold(fixture, "item"));
      await retried(fixture, { first, retry: write }, { ...options, maxAttempts: 2 });
    });
    assert.ok(slowestMs > 500 && slowestMs < 1_500, `${slowestMs} ms`);
    assert.equal(await fixture.run(run(fixture.client, (txn) => txn.get("item"))), 1n);
    await fixture.run(fixture.sleep(100));
    assert.deepEqual(await fixture.lockedKeys(), []);
  });
}

test("with maxAttempts: 2, a call on a hot key waits for a locked row that it only writes", async () => {
  await using fixture = await start();
  const slowestMs = await slowestIncrement(fixture, async () => {
    await hold(fixture, "item");
    const first = (txn: Counters) => txn.put("item", 1n);
    await retried(fixture, { first, retry: (txn) => (first(txn), addOne(txn)) }, { maxAttempts: 2 });
  });
  assert.ok(slowestMs < 500, `${slowestMs} ms`);
});

for (
  const [lockOptions, expected] of [
    [{ skipLocked: true }, []],
    [{ waitMs: 50 }, "lock-wait-timeout"],
  ] as const
) {
  test(`a retry does not wait for a row that its callback locks with ${Object.keys(lockOptions)}`, async () => {
    await using fixture = await start();
    await fixture.run(run(fixture.client, (txn) => txn.put("job", 1n)));
    const take = (txn: Counters) =>
      txn.batchGetForUpdate(["job"], lockOptions).then((jobs) => [...jobs.keys()], (error) => error.kind);
    const first = async (txn: Counters): Promise<void> => {
      assert.deepEqual(await take(txn), ["job"]);
      txn.delete("job");
      void hold(fixture, "job");
    };
    const startedAt = fixture.clock.now();
    assert.deepEqual(await fixture.run(retried(fixture, { first, retry: take }, PESSIMISTIC)), expected);
    assert.ok(fixture.clock.now() - startedAt < 300, `${fixture.clock.now() - startedAt} ms`);
  });
}

for (const mode of ["optimistic", "pessimistic"] as const) {
  for (const limit of [{ maxKeys: 1 }, { maxTotalBytes: 15 }, { maxEntryBytes: 15 }]) {
    test(`pre-locks do not count toward ${Object.keys(limit)} (${mode})`, async () => {
      await using fixture = await start();
      const retry = async (txn: Counters): Promise<unknown> => {
        const seen = [(await fixture.lockedKeys()).includes("count"), txn.isReadOnly, txn.keyCount];
        txn.put("other", 1n);
        return seen;
      };
      assert.deepEqual(await fixture.run(retried(fixture, { retry }, { mode, ...limit })), [true, true, 0]);
    });
  }
}

for (
  const [name, retry, expected] of [
    ["insert() fails only at commit", (txn) => txn.insert("count", 1n), "key-exists"],
    ["a deleted insert fails", (txn) => (txn.insert("count", 1n), txn.delete("count")), "key-exists"],
    ["lock() after insert() fails", (txn) => (txn.insert("count", 1n), txn.lock(["count"])), "key-exists"],
    [
      "a shared lock succeeds",
      (txn) => txn.lock(["a"]).then(() => txn.lock(["count"], { shared: true })),
      undefined,
    ],
    ["a statement locks it", (txn) => txn.statement(() => txn.increment("count"), { current: true }), 2n],
    [
      "a failed statement unlocks it",
      (txn) =>
        txn.statement(() => txn.lock(["count"]).then(() => assert.fail()), { current: true }).catch(() => 0n),
      0n,
    ],
  ] as const satisfies [string, Callback, unknown][]
) {
  test(`on a pre-locked key of a pessimistic retry, ${name}`, async () => {
    await using fixture = await start();
    const outcome = retried(fixture, { retry }, PESSIMISTIC);
    assert.equal(await fixture.run(outcome.catch((error) => error.kind)), expected);
    await fixture.run(fixture.sleep(100));
    assert.deepEqual(await fixture.lockedKeys(), []);
  });
}

for (const maxAttempts of [2, 5]) {
  test(`a retry commits after onlyIfExists skips a pre-locked missing key (${maxAttempts} attempts)`, async () => {
    await using fixture = await start();
    const create = async (txn: Counters): Promise<void> => {
      if (await txn.getForUpdate("item", { onlyIfExists: true }) === undefined) txn.put("item", 1n);
    };
    const first = (txn: Counters) => txn.get("item").then(() => create(txn));
    await fixture.run(retried(fixture, { first, retry: create }, { ...PESSIMISTIC, maxAttempts }));
    assert.equal(await fixture.run(run(fixture.client, (txn) => txn.get("item"))), 1n);
  });
}

for (const mode of ["optimistic", "pessimistic"] as const) {
  test(`a pre-lock does not enable the assertion of a key that is not written (${mode})`, async () => {
    await using fixture = await start();
    const retry = (txn: Counters): void => (txn.assertNotExists("count"), txn.put("item", 1n));
    await fixture.run(retried(fixture, { retry }, { mode }));
    assert.equal(await fixture.run(run(fixture.client, (txn) => txn.get("item"))), 1n);
  });
}

test("after a deadlock on rows that its callback locks with waitMs, a retry waits no longer for them", async () => {
  await using fixture = await start();
  const attempts: number[] = [];
  const call = async (): Promise<unknown> => {
    const holder = await fixture.client.begin(PESSIMISTIC);
    await holder.lock(["job"]);
    return await run(fixture.client, async (txn) => {
      if (attempts.push(fixture.clock.now()) === 1) {
        await txn.lock(["own"], { waitMs: 50 });
        void holder.lock(["own"]).then(() => fixture.sleep(6_000)).then(() => holder.rollback());
        await fixture.sleep(20);
      }
      return await txn.lock(["job"], { waitMs: 50 }).then(() => "locked");
    }, PESSIMISTIC).catch((error) => error.kind);
  };
  const startedAt = fixture.clock.now();
  assert.deepEqual([await fixture.run(call()), attempts.length], ["lock-wait-timeout", 2]);
  assert.ok(fixture.clock.now() - startedAt < 1_000, `${fixture.clock.now() - startedAt} ms`);
});

for (
  const [pauseMs, expected] of [
    [0, ["KvGet KvPessimisticLock KvPrewrite", "KvGet KvPrewrite"]],
    [1_000, ["KvGet KvPrewrite", "KvGet KvPrewrite"]],
  ] as const
) {
  test(`${pauseMs} ms after a wait for another client's lock, the next calls send ${expected}`, async () => {
    await using fixture = await start();
    const other = await fixture.open();
    const first = async (): Promise<void> => {
      const holder = await other.begin(PESSIMISTIC);
      await holder.sub("", CODECS).increment("count");
      void fixture.sleep(40).then(() => holder.commit());
    };
    let attempts = 0;
    await fixture.run(run(fixture.client, async (txn) => {
      await addOne(txn);
      if (++attempts === 1) await run(other, addOne).then(first);
    }));
    await fixture.run(fixture.sleep(pauseMs));
    for (const methods of expected) {
      fixture.calls.length = 0;
      await fixture.run(run(fixture.client, addOne));
      const sent = fixture.calls.map(({ method }) => method).filter((method) => method.startsWith("Kv"));
      assert.equal(sent.join(" "), methods);
    }
    assert.equal(await fixture.run(run(other, (txn) => txn.get("count"))), 5n);
  });
}

for (
  const [name, other, isolation] of [
    ["write conflicts", undefined, "serializable"],
    ["deadlocks with a pre-lock", "total", "snapshot"],
  ] as const
) {
  test(`retries converge after ${name} on a hot row that the callback locks with waitMs`, async () => {
    await using fixture = await start();
    const body = async (txn: Counters): Promise<void> => {
      const count = await txn.get("count") ?? 0n;
      await txn.lock(["count"], { waitMs: 5_000 });
      txn.put("count", count + 1n);
      if (other !== undefined) txn.put(other, (await txn.get(other) ?? 0n) + 1n);
    };
    let calls = 240;
    await fixture.run(times(16, async () => {
      while (calls-- > 0) await run(fixture.client, body, { ...PESSIMISTIC, isolation });
    }));
    assert.equal(await fixture.run(run(fixture.client, (txn) => txn.get(other ?? "count"))), 240n);
  });
}
