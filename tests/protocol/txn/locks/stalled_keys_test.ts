// SPDX-License-Identifier: Apache-2.0
// How a retry of `client.transaction()` waits for rows that others keep locked, in virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { rateOf, runVirtual } from "../../../../bench/workloads/contention_run.ts";
import { CODECS, type Counters, PLANS, VARIANTS } from "../../../../bench/workloads/contention_workloads.ts";
import type { Client, TransactionOptions } from "../../../../mod.ts";
import type { ClientFixture } from "../client_fixture.ts";
import { openClients, run, slowestDuring, start, times } from "./retry_fixture.ts";

const PESSIMISTIC = { mode: "pessimistic", timeoutMs: 600_000 } as const;
const CLAIMED = 1n;

/** Resolves once the key is locked, and unlocks it after `holdMs`. */
async function hold(
  { sleep }: ClientFixture,
  client: Client,
  { key, holdMs = 100_000 }: { readonly key: string; readonly holdMs?: number },
): Promise<void> {
  const holder = await client.begin(PESSIMISTIC);
  await holder.lock([key]);
  void sleep(holdMs).then(() => holder.rollback()).catch(() => {}); // The test may have closed the client.
}

/** Runs `work` while each row has workers that take turns to keep it locked for `holdMs`. */
async function withSlowWorkers(
  fixture: ClientFixture,
  { rows, workers, holdMs }: { readonly rows: string[]; readonly workers: number; readonly holdMs: number },
  work: () => Promise<unknown>,
): Promise<void> {
  const clients: Client[] = [];
  while (clients.length < rows.length * workers) clients.push(await fixture.open({ timeoutMs: 600_000 }));
  let isDone = false;
  const load = times(clients.length, async (worker) => {
    const [row, client] = [worker % rows.length, clients[worker] as Client];
    await fixture.sleep(row * holdMs / rows.length + worker);
    while (!isDone) {
      await run(client, async (txn) => {
        await txn.increment(rows[row] as string);
        await fixture.sleep(holdMs);
      }, PESSIMISTIC);
    }
  });
  await fixture.run(Promise.all([load, fixture.sleep(holdMs).then(work).finally(() => isDone = true)]));
}

async function addToAll(txn: Counters, keys: readonly string[]): Promise<void> {
  for (const key of keys) await txn.update(key, (count = 0n) => count + 1n);
}

async function claimFirst(txn: Counters, jobs: readonly string[]): Promise<string | undefined> {
  for (const job of jobs) {
    if (await txn.get(job) === CLAIMED) continue;
    txn.put(job, CLAIMED);
    return job;
  }
  return undefined;
}

for (
  const [rowCount, workers, holdMs, maxAttempts] of [
    [2, 2, 5_000, 10],
    [3, 2, 4_000, 10],
    [5, 2, 4_000, 10],
    [4, 1, 5_000, 10],
    [2, 3, 12_000, 10],
    [3, 2, 4_000, 2],
    [3, 2, 4_000, 3],
  ] as const
) {
  test(`a retry gets ${rowCount} rows that ${workers} workers each hold for ${holdMs} ms (${maxAttempts} attempts)`, async () => {
    await using fixture = await start();
    const rows = Array.from({ length: rowCount }, (_, row) => `row/${row}`);
    // The time to pass through each row's queue once, and through two of them again.
    const timeoutMs = (rowCount + 2) * workers * holdMs;
    await withSlowWorkers(fixture, { rows, workers, holdMs }, async () => {
      for (let call = 0; call < 3; call++) {
        await run(fixture.client, (txn) => addToAll(txn, rows), { timeoutMs, maxAttempts });
      }
    });
  });
}

test("a retry that waits for slow rows does not hold a hot key meanwhile", async () => {
  await using fixture = await start();
  const [rows, other] = [["row/0", "row/1", "row/2"], await fixture.open()];
  let [isDone, slowestMs] = [false, 0];
  await withSlowWorkers(fixture, { rows, workers: 2, holdMs: 4_000 }, () =>
    Promise.all([
      run(fixture.client, (txn) => addToAll(txn, ["count", ...rows]), { timeoutMs: 60_000 })
        .finally(() => isDone = true),
      times(2, async (caller) => {
        while (!isDone) {
          const startedAt = fixture.clock.now();
          await run(caller === 0 ? fixture.client : other, (txn) => txn.increment("count"));
          slowestMs = Math.max(slowestMs, fixture.clock.now() - startedAt);
          await fixture.sleep(100);
        }
      }),
    ]));
  assert.ok(slowestMs < 800, `${slowestMs} ms`);
});

test("retries that have waited for one row do not hold it while another stays locked", async () => {
  await using fixture = await start();
  const clientOf = await openClients(fixture, 4);
  await fixture.run(hold(fixture, clientOf(3), { key: "a", holdMs: 6_000 }));
  await fixture.run(hold(fixture, clientOf(3), { key: "b", holdMs: 18_000 }));
  const retries = times(2, (caller) => run(clientOf(caller), (txn) => addToAll(txn, ["a", "b"])));
  await fixture.run(fixture.sleep(5_900));
  const call = () => run(clientOf(2), (txn) => txn.increment("a")).then(() => fixture.sleep(100));
  const slowestMs = await slowestDuring(fixture, { callers: 1, call }, () => retries);
  assert.ok(slowestMs < 1_500, `${slowestMs} ms`);
});

for (
  const [options, maxMs] of [
    [{}, 1_500],
    [{ isolation: "serializable" }, 1_500],
    [{ mode: "pessimistic" }, 1_500],
    [{ pessimisticAfter: 1 }, 1_500],
    [{ maxAttempts: 3 }, 1_500],
    [{ maxAttempts: 2 }, 11_000],
  ] as const satisfies [TransactionOptions, number][]
) {
  test(`a retry claims the next job while the first stays locked, with ${JSON.stringify(options)}`, async () => {
    await using fixture = await start();
    const [jobs, other, startedAt] = [["job/1", "job/2"], await fixture.open(), fixture.clock.now()];
    let attempts = 0;
    const claimed = await fixture.run(run(fixture.client, async (txn) => {
      const job = await claimFirst(txn, jobs);
      if (++attempts > 1) return job;
      await run(other, (otherTxn) => claimFirst(otherTxn, jobs));
      const locked = hold(fixture, other, { key: "job/1" });
      // A pessimistic commit that meets the lock waits for it, and so does not get to retry.
      return txn.mode === "pessimistic" ? undefined : await locked;
    }, options));
    assert.deepEqual([claimed, attempts], ["job/2", 2]);
    assert.ok(fixture.clock.now() - startedAt < maxMs, `${fixture.clock.now() - startedAt} ms`);
  });
}

for (const isolation of ["snapshot", "serializable"] as const) {
  for (const clients of [1, 4, 12]) {
    test(`12 workers on ${clients} clients each claim a job and keep it locked (${isolation})`, async () => {
      await using fixture = await start();
      const clientOf = await openClients(fixture, clients);
      const jobs = Array.from({ length: 12 }, (_, job) => `job/${10 + job}`);
      const claimed = await fixture.run(times(12, async (worker) => {
        const job = await run(clientOf(worker), (txn) => claimFirst(txn, jobs), { isolation });
        await hold(fixture, clientOf(worker), { key: job as string });
        return job;
      }));
      assert.deepEqual(claimed.sort(), jobs);
    });
  }
}

test("a serializable retry does not wait for each of 60 locked jobs that it only reads", async () => {
  await using fixture = await start();
  const [jobs, other] = [Array.from({ length: 64 }, (_, job) => `job/${10 + job}`), await fixture.open()];
  const claim = async (): Promise<void> => {
    await hold(fixture, other, { key: await run(other, (txn) => claimFirst(txn, jobs)) as string });
  };
  for (let job = 0; job < 60; job++) await fixture.run(claim());
  let attempts = 0;
  const claimed = await fixture.run(run(fixture.client, async (txn) => {
    const job = await claimFirst(txn, jobs);
    if (++attempts <= 3) await claim();
    return job;
  }, { isolation: "serializable", timeoutMs: 10_000 }));
  assert.equal(claimed, "job/73");
});

test("a retry stops waiting for a job that is claimed during the wait and then locked again", async () => {
  await using fixture = await start();
  const [jobs, other] = [["job/1", "z/2"], await fixture.open()];
  const claimer = await fixture.run(other.begin(PESSIMISTIC));
  await fixture.run(claimer.sub("", CODECS).increment("job/1"));
  const worker = hold(fixture, other, { key: "job/1" });
  const commit = fixture.sleep(2_000).then(() => claimer.commit());
  await fixture.run(fixture.sleep(10));
  const claim = run(fixture.client, async (txn) => {
    await txn.increment("z/claims");
    return await claimFirst(txn, jobs);
  });
  assert.equal((await fixture.run(Promise.all([claim, worker, commit])))[0], "z/2");
});

test("a retry stops waiting for a locked row when the key that led to it has changed", async () => {
  await using fixture = await start();
  const other = await fixture.open();
  await fixture.run(hold(fixture, other, { key: "shard/0" }));
  const moved = fixture.sleep(3_000).then(() => run(other, (txn) => txn.increment("current")));
  const written = run(fixture.client, async (txn) => {
    const shard = `shard/${await txn.get("current") ?? 0n}`;
    await addToAll(txn, ["count", shard]);
    return shard;
  });
  assert.equal((await fixture.run(Promise.all([written, moved])))[0], "shard/1");
});

test("on a slow cluster, queues that move cause no extra runs and few extra requests", async () => {
  const load = { callers: 64, clients: 8, calls: 200, regions: 2, seed: 1, requestMs: 80 } as const;
  const result = await runVirtual((pick) => VARIANTS.default(PLANS.transfer(pick)), load);
  const { failures, attempts, requests, commits } = result;
  const figures = JSON.stringify({ failures, attempts, requests, rate: rateOf(result) });
  assert.ok(failures === 0 && attempts < 2.05 * commits && requests < 13 * commits, figures);
});

test("a retry's readTs is recent after a wait that ended in a rollback", async () => {
  await using fixture = await start();
  const other = await fixture.open();
  let attempts = 0;
  const ageMs = await fixture.run(run(fixture.client, async (txn) => {
    await addToAll(txn, ["a", "z"]);
    if (++attempts > 1) return Number(((await other.snapshot()).ts >> 18n) - (txn.readTs >> 18n));
    await run(other, (otherTxn) => otherTxn.increment("a"));
    const writer = await other.begin(PESSIMISTIC);
    await writer.sub("", CODECS).increment("a");
    void fixture.sleep(30).then(() => writer.commit());
    return await hold(fixture, other, { key: "z", holdMs: 300 });
  }));
  assert.ok(ageMs !== undefined && ageMs <= 200, `${ageMs} ms`);
});
