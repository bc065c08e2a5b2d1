// SPDX-License-Identifier: Apache-2.0
// A retry reads the values in the responses to its pre-locks. No outcome may rest on one that is stale, and no
// read may miss a locked version that is ahead of the TSO.

import assert from "node:assert/strict";
import { test } from "node:test";
import { CODECS, type Counters } from "../../../../bench/workloads/contention_workloads.ts";
import type { TransactionOptions } from "../../../../mod.ts";
import { utf8Decode } from "../../../../src/bytes/utf8.ts";
import type { PessimisticLockBody } from "../../../../src/rpc/commands/bodies.ts";
import { type ClientFixture, startClientFixture } from "../client_fixture.ts";
import { run } from "./retry_fixture.ts";

async function transfer(txn: Counters): Promise<void> {
  await txn.increment("a", -1n);
  await txn.increment("z");
}

type Ending = (txn: Counters, sum: bigint, fixture: ClientFixture) => unknown;

const ENDINGS: Record<string, [Ending, unknown, TransactionOptions?]> = {
  "a read-only result": [(_, sum) => sum, 0n],
  "a thrown error": [(_, sum) => Promise.reject(new RangeError(`${sum}`)), "0"],
  "a result after rollback()": [(txn, sum) => txn.rollback().then(() => sum), 0n],
  "a result after a read-only commit()": [(txn, sum) => txn.commit().then(() => sum), 0n],
  "a write to another key": [(txn, sum) => (txn.put("copy", sum), sum), 0n],
  "a failed insert": [(txn, sum) => (txn.insert(`sum/${sum}`, 1n), sum), 0n],
  "a write after the lease": [(txn, sum, { sleep }) => sleep(1_500).then(() => (txn.put("a", sum), sum)), 0n],
  "a write after lock()": [(txn, sum) => txn.lock(["a", "z"]).then(() => (txn.put("copy", sum), sum)), 0n],
  "a write near maxKeys": [(txn, sum) => (txn.put("copy", sum), sum), 0n, { maxKeys: 2 }],
};

for (const mode of ["optimistic", "pessimistic"] as const) {
  for (const [name, [end, expected, options]] of Object.entries(ENDINGS)) {
    test(`${name} does not rest on the value of a lost pre-lock (${mode})`, async () => {
      await using fixture = await startClientFixture({}, { splitKeys: ["m"] });
      const { client: other, cluster } = fixture;
      const sums: bigint[] = [];
      let isArmed = false;
      const client = await fixture.open({
        interceptors: [async (call, next) => {
          const [mutation] = call.method === "KvPessimisticLock"
            ? (call.request as PessimisticLockBody).mutations
            : [];
          if (isArmed && mutation !== undefined && utf8Decode(mutation.key) === "z") {
            isArmed = false;
            // The request for "a" can be concurrent.
            await fixture.sleep(1);
            cluster.losePessimisticLocks("a");
            await run(other, transfer);
          }
          return await next(call);
        }],
        observe: (event) => {
          if (event.type === "retry" && event.operation === "transaction") isArmed = sums.length === 1;
        },
      });
      await fixture.run(run(other, (txn) => txn.put("sum/1", 1n)));
      const outcome = await fixture.run(
        run(client, async (txn) => {
          const sum = (await txn.get("a") ?? 0n) + (await txn.get("z") ?? 0n);
          if (sums.push(sum) > 1) return await end(txn, sum, fixture);
          for (const key of ["a", "z"]) txn.put(key, 0n);
          return await run(other, transfer);
        }, { mode, ...options }).catch((error) => error.message),
      );
      assert.deepEqual([sums, outcome], [[0n, 1n, 0n], expected]);
      await fixture.run(fixture.sleep(100));
      assert.deepEqual(await fixture.lockedKeys(), []);
    });
  }
}

/** Runs `work` while nine commits are queued on "hot", which take their timestamps from each other. */
async function behindCausalCommits<T>(
  fixture: ClientFixture,
  work: (release: () => void) => Promise<T>,
): Promise<T> {
  const writer = await fixture.open();
  const gate = Promise.withResolvers<void>();
  const options = { mode: "pessimistic", causalConsistency: true } as const;
  const txns = await fixture.run(Promise.all(Array.from({ length: 9 }, () => writer.begin(options))));
  const commits = txns.map(async (txn) => {
    await txn.sub("", CODECS).increment("hot");
    await gate.promise;
    await txn.commit();
  });
  const release = (): void => void fixture.sleep(20).then(gate.resolve);
  return (await fixture.run(Promise.all([fixture.sleep(5).then(() => work(release)), ...commits])))[0];
}

const READS: Record<string, (txn: Counters) => Promise<bigint | undefined>> = {
  get: (txn) => txn.get("hot"),
  scan: async (txn) => (await txn.scan({ prefix: "hot" }).toArray())[0]?.value,
};

for (const [name, read] of Object.entries(READS)) {
  test(`a retry's ${name}() sees a pre-locked version that is ahead of the TSO`, async () => {
    await using fixture = await startClientFixture({}, { tsoStepMs: 1_000 });
    await behindCausalCommits(fixture, (release) =>
      run(fixture.client, async (txn) => {
        await txn.lock(["hot"]);
        txn.put("hot", (await read(txn) ?? 0n) + 1n);
        release();
      }, { onLock: "conflict" }));
    assert.equal(await fixture.run(run(fixture.client, READS.get as typeof read)), 10n);
  });

  for (const current of [false, true]) {
    test(`${name}() sees a locked version that is ahead of the TSO${current ? ", in a statement" : ""}`, async () => {
      await using fixture = await startClientFixture({}, { tsoStepMs: 1_000 });
      const value = await behindCausalCommits(
        fixture,
        (release) =>
          run(fixture.client, (txn) =>
            txn.statement(async () => {
              release();
              await txn.lock(["hot"]);
              return await read(txn);
            }, { current }), { mode: "pessimistic" }),
      );
      assert.equal(value, 9n);
    });
  }
}

test("a pessimistic retry locks and commits a pre-locked key whose version is ahead of the TSO", async () => {
  await using fixture = await startClientFixture({}, { tsoStepMs: 1_000 });
  let attempts = 0;
  await behindCausalCommits(fixture, (release) =>
    run(fixture.client, async (txn) => {
      attempts++;
      await txn.increment("hot");
      release();
    }, { onLock: "conflict", pessimisticAfter: 1, fairLocking: true, causalConsistency: true }));
  assert.deepEqual([attempts, await fixture.run(run(fixture.client, (txn) => txn.increment("hot")))], [
    2,
    11n,
  ]);
});

test("a retry's commit locks a new key although its snapshot is ahead of the TSO", async () => {
  await using fixture = await startClientFixture({}, { tsoStepMs: 1_000 });
  await behindCausalCommits(fixture, (release) =>
    run(fixture.client, async (txn) => {
      txn.delete(`order/${await txn.increment("hot")}`);
      release();
    }, { onLock: "conflict" }));
  assert.equal(await fixture.run(run(fixture.client, (txn) => txn.increment("hot"))), 11n);
});

test("an insert does not fail because a lost pre-lock found the key", async () => {
  await using fixture = await startClientFixture({}, { splitKeys: ["m"] });
  const { client: other, cluster } = fixture;
  let [attempts, isArmed] = [0, true];
  const client = await fixture.open({
    interceptors: [async (call, next) => {
      const response = await next(call);
      if (isArmed && call.method === "KvPessimisticLock") {
        isArmed = false;
        cluster.losePessimisticLocks("a");
        await run(other, (txn) => txn.delete("a"));
      }
      return response;
    }],
  });
  await fixture.run(run(client, async (txn) => {
    // "z" is read but not locked, so the locks return no values.
    const values = await txn.batchGet(["a", "z"]);
    if (!values.has("a")) txn.insert("a", 2n);
    if (++attempts === 1) await run(other, (inner) => inner.put("a", 1n));
  }));
  assert.deepEqual([isArmed, await fixture.run(run(other, (txn) => txn.get("a")))], [false, 2n]);
});
