// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { BackoffConfig, BackoffEvent, BackoffName } from "../../../src/async/operation/backoff.ts";
import { BACKOFF_CONFIGS, Backoffer, nextBackoffMs } from "../../../src/async/operation/backoff.ts";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { TikvError, TimeoutError } from "../../../src/errors.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";

const NO_TIMEOUT = { timeoutMs: Infinity };

interface Setup {
  readonly clock: ManualClock;
  readonly waits: BackoffEvent[];
  readonly deadline: Deadline;
  readonly backoffs: Backoffer;
}

function setup({ timeoutMs = Infinity, budgetMs, signal }: {
  timeoutMs?: number;
  budgetMs?: number;
  signal?: AbortSignal;
} = {}): Setup {
  const clock = new ManualClock();
  const waits: BackoffEvent[] = [];
  const deadline = Deadline.after(clock, timeoutMs, signal);
  const options = {
    deadline,
    random: new SeededRandom(1),
    budgetMs,
    onWait: (wait: BackoffEvent) => waits.push(wait),
  };
  return { clock, waits, deadline, backoffs: new Backoffer(options) };
}

async function failure(clock: ManualClock, promise: Promise<unknown>): Promise<TikvError> {
  const error: unknown = await clock.run(promise.then(() => undefined, (error) => error));
  assert.ok(TikvError.is(error), `expected a TikvError, got ${error}`);
  return error;
}

test("[BO-010] [TXN-014] the backoff parameters match client-go", () => {
  const rows: Record<BackoffName, readonly [number, number, string]> = {
    tikvRPC: [100, 2000, "equal"],
    txnLock: [100, 3000, "equal"],
    txnLockFast: [10, 3000, "equal"],
    pdRPC: [500, 3000, "equal"],
    regionMiss: [2, 500, "none"],
    regionScheduling: [2, 500, "none"],
    tikvServerBusy: [2000, 10000, "equal"],
    tikvDiskFull: [500, 5000, "none"],
    regionRecoveryInProgress: [100, 10000, "equal"],
    txnNotFound: [2, 500, "none"],
    staleCommand: [2, 1000, "none"],
    maxTsNotSynced: [2, 500, "none"],
    commitTSLag: [2, 500, "none"],
    regionNotInitialized: [2, 1000, "none"],
    isWitness: [1000, 10000, "equal"],
  };
  const actual = Object.entries(BACKOFF_CONFIGS).map((
    [name, { baseMs, capMs, jitter }],
  ) => [name, [baseMs, capMs, jitter]]);
  assert.deepEqual(Object.fromEntries(actual), rows);
});

const backoffKind = (jitter: BackoffConfig["jitter"], baseMs = 100, capMs = 1000): BackoffConfig => ({
  baseMs,
  capMs,
  jitter,
  exhausted: "timeout",
});

test("[BO-002] without jitter, the backoff doubles from at least 2 ms up to the cap", () => {
  const random = new SeededRandom(1);
  const waits = [0, 1, 2, 3, 4, 5, 1000].map((attempts) =>
    nextBackoffMs(backoffKind("none", 1, 50), { attempts, lastMs: 0, random })
  );
  assert.deepEqual(waits, [2, 4, 8, 16, 32, 50, 50]);
});

test("[BO-002] jitter stays within its bounds and covers most of the range", () => {
  const random = new SeededRandom(7);
  const bounds = { equal: [200, 400], full: [0, 400], decorrelated: [100, 900] } as const;
  for (const jitter of ["equal", "full", "decorrelated"] as const) {
    const [low, high] = bounds[jitter];
    const waits = Array.from(
      { length: 2000 },
      () => nextBackoffMs(backoffKind(jitter), { attempts: 2, lastMs: 300, random }),
    );
    assert.ok(waits.every((wait) => wait >= low && wait < high), jitter);
    assert.ok(Math.min(...waits) < low + 10 && Math.max(...waits) > high - 10, jitter);
  }
  const cappedWaitMs = nextBackoffMs(backoffKind("decorrelated"), {
    attempts: 9,
    lastMs: 1e6,
    random: { next: () => 0.99 },
  });
  assert.equal(cappedWaitMs, 1000);
});

test("[BO-002] each backoff reason counts its attempts separately", async () => {
  const { clock, backoffs, waits } = setup(NO_TIMEOUT);
  for (const name of ["regionMiss", "regionMiss", "txnNotFound", "regionMiss"] as const) {
    await clock.run(backoffs.wait(name, new Error()));
  }
  assert.deepEqual(waits.map(({ reason, attempt, waitMs }) => [reason, attempt, waitMs]), [
    ["regionMiss", 1, 2],
    ["regionMiss", 2, 4],
    ["txnNotFound", 1, 2],
    ["regionMiss", 3, 8],
  ]);
  assert.equal(backoffs.totalWaitMs, 16);
});

test("[BO-002] maxMs caps one backoff without affecting later ones", async () => {
  const { clock, backoffs, waits } = setup(NO_TIMEOUT);
  for (let attempt = 0; attempt < 6; attempt++) {
    await clock.run(backoffs.wait("regionMiss", new Error(), { maxMs: 5 }));
  }
  await clock.run(backoffs.wait("regionMiss", new Error()));
  assert.deepEqual(waits.map(({ waitMs }) => waitMs), [2, 4, 5, 5, 5, 5, 128]);
});

test("[BO-007] [OBS-002] [OBS-030] a backoff is reported with its region and store before it starts", async () => {
  const { clock, backoffs, waits } = setup(NO_TIMEOUT);
  const waitPromise = backoffs.wait("tikvDiskFull", new Error(), { regionId: 7n, storeId: 3n });
  assert.deepEqual(waits, [{ reason: "tikvDiskFull", attempt: 1, waitMs: 500, regionId: 7n, storeId: 3n }]);
  await clock.run(waitPromise);
});

test("[BO-003] [BO-001] [TXN-014] a backoff that exceeds the budget fails immediately with the cause", async () => {
  // The budget is used as given; client-go doubles it by default.
  const { clock, backoffs } = setup({ budgetMs: 14 });
  for (let attempt = 0; attempt < 3; attempt++) await clock.run(backoffs.wait("regionMiss", new Error()));
  assert.equal(backoffs.totalWaitMs, 14);
  const before = clock.now();
  const cause = new Error("why");
  const error = await failure(clock, backoffs.wait("regionMiss", cause, { maxMs: 1 }));
  assert.equal(error.kind, "region-unavailable");
  assert.equal(error.cause, cause);
  assert.deepEqual(error.context.waits, [{ reason: "regionMiss", count: 3, waitedMs: 14 }]);
  assert.equal(clock.now(), before);
  assert.equal(clock.pendingTimers, 0);
});

test("[BO-003] the last backoffs are shortened to leave time for an attempt before the deadline", async () => {
  const { clock, backoffs, deadline, waits } = setup({ timeoutMs: 4_000 });
  const remainingTimes: number[] = [];
  const error = await failure(
    clock,
    (async () => {
      for (;;) {
        await backoffs.wait("tikvDiskFull", new Error());
        remainingTimes.push(deadline.remainingMs());
      }
    })(),
  );
  assert.deepEqual(waits.map(({ waitMs }) => waitMs), [500, 1_000, 1_875, 468, 107]);
  assert.deepEqual(remainingTimes, [3_500, 2_500, 625, 157, 50]);
  assert.equal(error.kind, "server-busy");
  assert.equal(clock.pendingTimers, 0);
});

test("[BO-003] a backoff fails immediately if it would leave no time for an attempt", async () => {
  const { clock, backoffs, waits } = setup({ timeoutMs: 50 });
  const error = await failure(clock, backoffs.wait("tikvDiskFull", new Error()));
  assert.equal(error.kind, "server-busy");
  assert.deepEqual(waits, []);
  assert.equal(clock.pendingTimers, 0);
});

test("[BO-003] a short backoff is allowed close to the deadline", async () => {
  const { clock, backoffs, waits } = setup({ timeoutMs: 10 });
  await clock.run(backoffs.wait("regionMiss", new Error()));
  assert.deepEqual(waits.map(({ waitMs }) => waitMs), [2]);
});

test("[BO-003] ServerIsBusy backoffs count against the budget", async () => {
  const { clock, backoffs } = setup({ budgetMs: 20_000 });
  const error = await failure(
    clock,
    (async () => {
      for (;;) await backoffs.wait("tikvServerBusy", new Error());
    })(),
  );
  assert.equal(error.kind, "server-busy");
  assert.ok(backoffs.totalWaitMs <= 20_000);
});

test("[BO-003] [TXN-014] an exhausted budget reports the reason with the longest total backoff", async () => {
  const { clock, backoffs } = setup({ budgetMs: 600 });
  const diskError = new Error("disk");
  await clock.run(backoffs.wait("tikvDiskFull", diskError));
  for (let attempt = 0; attempt < 5; attempt++) {
    await clock.run(backoffs.wait("regionMiss", new Error("miss")));
  }
  const error = await failure(clock, backoffs.wait("regionMiss", new Error("miss")));
  assert.equal(error.kind, "server-busy");
  assert.equal(error.cause, diskError);
  assert.deepEqual(error.context.waits?.map(({ reason }) => reason), ["tikvDiskFull", "regionMiss"]);
});

test("[BO-006] a backoff budget of 0 disables retries", async () => {
  const { clock, backoffs, waits } = setup({ budgetMs: 0 });
  assert.equal((await failure(clock, backoffs.wait("pdRPC", new Error()))).kind, "connection");
  assert.deepEqual(waits, []);
});

test("exhausting the budget on txnLock throws a TimeoutError", async () => {
  const { clock, backoffs } = setup({ budgetMs: 0 });
  assert.ok(await failure(clock, backoffs.wait("txnLock", new Error())) instanceof TimeoutError);
});

test("[BO-004] an abort before or during a backoff rejects with the signal's reason", async () => {
  const controller = new AbortController();
  const { clock, backoffs } = setup({ signal: controller.signal });
  const reason = new Error("stop");
  const waitPromise = backoffs.wait("pdRPC", new Error());
  controller.abort(reason);
  await assert.rejects(waitPromise, (error) => error === reason);
  await assert.rejects(backoffs.wait("pdRPC", new Error()), (error) => error === reason);
  assert.equal(clock.pendingTimers, 0);
  // An aborted backoff is not counted.
  assert.equal(backoffs.totalWaitMs, 0);
  assert.deepEqual(backoffs.waits(), []);
});

test("[BO-005] a fork resets the attempt counts and inherits the remaining budget", async () => {
  const { clock, backoffs, waits } = setup({ budgetMs: 10 });
  for (let attempt = 0; attempt < 2; attempt++) await clock.run(backoffs.wait("regionMiss", new Error()));
  const fork = backoffs.fork();
  await clock.run(fork.wait("regionMiss", new Error()));
  assert.deepEqual(waits.map(({ waitMs }) => waitMs), [2, 4, 2]);
  assert.equal((await failure(clock, fork.wait("regionMiss", new Error()))).kind, "region-unavailable");
  assert.equal(backoffs.totalWaitMs, 6);
  assert.deepEqual(backoffs.waits(), [{ reason: "regionMiss", count: 3, waitedMs: 8 }]);
});

test("[BO-005] merge() sums sequential forks and takes the maximum of concurrent ones", async () => {
  const { clock, backoffs } = setup(NO_TIMEOUT);
  const first = backoffs.fork();
  await clock.run(first.wait("tikvDiskFull", new Error()));
  backoffs.merge(first);
  backoffs.merge(first);
  assert.equal(backoffs.totalWaitMs, 500);
  const [longFork, shortFork] = [backoffs.fork(), backoffs.fork()];
  await clock.run(Promise.all([
    longFork.wait("tikvDiskFull", new Error()),
    shortFork.wait("regionMiss", new Error()),
  ]));
  backoffs.merge(longFork);
  backoffs.merge(shortFork);
  assert.equal(backoffs.totalWaitMs, 1000);
});
