// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { Operation } from "../../../src/async/operation/operation.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import {
  DeadlockError,
  type ErrorKind,
  TikvError,
  TimeoutError,
  UndeterminedError,
  WriteConflictError,
} from "../../../src/errors.ts";
import { ManualClock, SeededRandom } from "../../../src/testing/mod.ts";
import {
  type AttemptPlan,
  type RetryOptions,
  retryReasonOf,
  runTransaction,
} from "../../../src/txn/retry.ts";
import type { Timestamp } from "../../../src/types.ts";

const ZERO = 0n as Timestamp;

function conflict(key: string): WriteConflictError {
  const fields = { startTs: ZERO, conflictTs: ZERO, conflictCommitTs: ZERO, reason: "optimistic" } as const;
  return new WriteConflictError("conflict", { key: utf8Encode(key), ...fields });
}

interface RunOptions extends Partial<RetryOptions<number>> {
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
}

interface Fixture {
  readonly clock: ManualClock;
  readonly plans: AttemptPlan[];
  /** The calls made on each attempt, in order. */
  readonly steps: string[];
  readonly retries: string[];
  run<T>(body: (attempt: number) => Promise<T> | T, overrides?: RunOptions): Promise<T>;
}

function setUp(
  { finish = () => {}, isRolledBack = true }: { finish?: (attempt: number) => void; isRolledBack?: boolean } =
    {},
): Fixture {
  const clock = new ManualClock();
  const environment = { clock, random: new SeededRandom(7) };
  const [plans, steps, retries]: [AttemptPlan[], string[], string[]] = [[], [], []];
  return {
    clock,
    plans,
    steps,
    retries,
    run<T>(
      body: (attempt: number) => Promise<T> | T,
      { timeoutMs = 10_000, signal, ...overrides }: RunOptions = {},
    ): Promise<T> {
      const deadline = Deadline.after(clock, timeoutMs, signal);
      const operation = new Operation("transaction", { deadline, environment });
      return clock.run(runTransaction(body, {
        maxAttempts: 10,
        pessimisticAfter: Infinity,
        closing: new AbortController().signal,
        onRetry: (error, attempt, waitMs) => {
          assert.ok(waitMs >= 0 && waitMs <= 1_000);
          retries.push(`${error.kind} after ${attempt}`);
        },
        begin: (plan) => {
          plans.push(plan);
          return Promise.resolve({
            handle: plan.number,
            isRolledBack: () => isRolledBack,
            describeUnfinished: () => `attempt ${plan.number} had not ended`,
            prepare: () => Promise.resolve(void steps.push(`prepare ${plan.number}`)),
            finish: () => {
              steps.push(`finish ${plan.number}`);
              finish(plan.number);
              return Promise.resolve();
            },
            abandon: () => Promise.resolve(void steps.push(`abandon ${plan.number}`)),
          });
        },
        ...overrides,
      }, operation));
    },
  };
}

test("each attempt begins a new transaction after the failed one is abandoned", async () => {
  const { run, steps, retries, plans } = setUp();
  const attempts: number[] = [];
  const value = await run((attempt) => {
    attempts.push(attempt);
    if (attempt < 3) throw conflict("k");
    return `done in ${attempt}`;
  });
  assert.equal(value, "done in 3");
  assert.deepEqual(attempts, [1, 2, 3]);
  assert.deepEqual(plans.map(({ isEscalated }) => isEscalated), [false, false, false]);
  assert.deepEqual(retries, ["write-conflict after 1", "write-conflict after 2"]);
  assert.deepEqual(steps, [...["prepare 1", "abandon 1", "prepare 2", "abandon 2", "prepare 3", "finish 3"]]);
});

const KINDS: Readonly<Record<string, boolean>> = {
  "write-conflict": true,
  "deadlock": true,
  "txn-aborted": true,
  "snapshot-too-old": true,
  "lock-wait-timeout": false,
  "key-exists": false,
  "assertion-failed": false,
  "too-large": false,
  "misuse": false,
  "closed": false,
  "timeout": false,
  "connection": false,
  "server-busy": false,
  "undetermined": false,
  "protocol": false,
};

for (const [kind, isRetried] of Object.entries(KINDS)) {
  test(`[TXN-190] an error of kind "${kind}" ${isRetried ? "is retried" : "is not retried"}`, async () => {
    const { run, plans } = setUp();
    const error = new TikvError(kind as ErrorKind, "x");
    const runPromise = run((attempt) => {
      if (attempt === 1) throw error;
      return "second";
    });
    if (isRetried) assert.equal(await runPromise, "second");
    else await assert.rejects(runPromise, (thrown) => thrown === error);
    assert.equal(plans.length, isRetried ? 2 : 1);
  });
}

test("retryReasonOf() uses the first TikvError in the cause chain", () => {
  const reason = conflict("k");
  const wrapped = new Error("order failed", { cause: new Error("no stock", { cause: reason }) });
  assert.equal(retryReasonOf(wrapped), reason);
  assert.equal(retryReasonOf(new UndeterminedError("lost", { cause: reason })), undefined);
  assert.equal(
    retryReasonOf(new Error("x", { cause: new TimeoutError("late", { cause: reason }) })),
    undefined,
  );
  for (const other of [undefined, null, "conflict", 7, {}, new Error("x")]) {
    assert.equal(retryReasonOf(other), undefined);
  }
  const cycle: { cause?: unknown } = {};
  cycle.cause = cycle;
  assert.equal(retryReasonOf(cycle), undefined);
});

test("after maxAttempts, the last error is thrown with the attempt count", async () => {
  const { run, plans } = setUp();
  const thrown: unknown = await run(() => {
    throw conflict("k");
  }, { maxAttempts: 4 }).catch((error) => error);
  assert.ok(thrown instanceof WriteConflictError);
  assert.equal(thrown.context.transactionAttempts, 4);
  assert.equal(plans.length, 4);
});

test("retries stop within the timeout, with the last conflict as the cause", async () => {
  const { run, clock, plans } = setUp();
  const begin = clock.now();
  const thrown: unknown = await run(() => {
    throw conflict("k");
  }, { maxAttempts: Infinity, timeoutMs: 3_000 }).catch((error) => error);
  assert.ok(thrown instanceof TimeoutError);
  assert.ok(thrown.cause instanceof WriteConflictError);
  assert.equal(thrown.context.transactionAttempts, plans.length);
  assert.ok(plans.length > 4);
  assert.ok(clock.now() - begin <= 3_000);
  assert.equal(clock.pendingTimers, 0);
});

test("[TXN-013] an abort interrupts both the callback and the backoff", async () => {
  const reason = new Error("canceled");
  const hangingFixture = setUp();
  const attemptAbort = new AbortController();
  await assert.rejects(
    hangingFixture.run((): Promise<void> => {
      queueMicrotask(() => attemptAbort.abort(reason));
      return new Promise(() => {});
    }, { signal: attemptAbort.signal }),
    (error) => error === reason,
  );
  assert.deepEqual(hangingFixture.steps, ["prepare 1", "abandon 1"]);

  const backoffFixture = setUp();
  const backoffAbort = new AbortController();
  const runPromise = backoffFixture.run(() => {
    throw conflict("k");
  }, { signal: backoffAbort.signal, onRetry: () => queueMicrotask(() => backoffAbort.abort(reason)) });
  await assert.rejects(runPromise, (error) => error === reason);
  assert.equal(backoffFixture.plans.length, 1);
  assert.equal(backoffFixture.clock.pendingTimers, 0);
});

for (const option of ["signal", "closing"] as const) {
  test(`a synchronous callback is not committed if "${option}" aborts while it runs`, async () => {
    const [fixture, controller, reason] = [setUp(), new AbortController(), new Error("canceled")];
    await assert.rejects(
      fixture.run(() => controller.abort(reason), { [option]: controller.signal }),
      (error) => error === reason,
    );
    assert.deepEqual(fixture.steps, ["prepare 1", "abandon 1"]);
    assert.equal(fixture.clock.pendingTimers, 0);
  });
}

test("the backoff between attempts grows and has jitter", async () => {
  const waits: number[] = [];
  const { run } = setUp();
  await run(() => {
    throw conflict("k");
  }, {
    maxAttempts: 30,
    timeoutMs: 1_000_000,
    onRetry: (_, __, waitMs) => void waits.push(waitMs),
  }).catch(() => {});
  assert.equal(new Set(waits).size, 29);
  assert.ok(Math.max(...waits.slice(0, 3)) <= 80);
  assert.ok(Math.max(...waits.slice(10)) > 500);
});

test("after pessimisticAfter conflicts, attempts are escalated", async () => {
  const { run, plans } = setUp();
  const errors = [
    conflict("a"),
    new TikvError("txn-aborted", "x"),
    new DeadlockError("x", {
      key: utf8Encode("b"),
      lockTs: ZERO,
      deadlockKey: utf8Encode("c"),
      deadlockKeyHash: 0n,
      waitChain: [],
    }),
    conflict("a"),
  ];
  await run((attempt) => {
    const error = errors[attempt - 1];
    if (error !== undefined) throw error;
  }, { pessimisticAfter: 2 });
  assert.deepEqual(plans.map(({ isEscalated }) => isEscalated), [false, false, false, true, true]);
});

test("an undetermined commit is never retried, even if its cause is retryable", async () => {
  const undeterminedError = new UndeterminedError("lost", { cause: conflict("k") });
  const { run, plans } = setUp({
    finish: () => {
      throw undeterminedError;
    },
  });
  await assert.rejects(run(() => "x"), (error) => error === undeterminedError);
  assert.equal(plans.length, 1);
});

test("a callback that has already committed its transaction is never retried, even after a conflict", async () => {
  const { run, plans } = setUp({ isRolledBack: false });
  const error = conflict("k");
  await assert.rejects(
    run(() => {
      throw error;
    }),
    (thrown) => thrown === error,
  );
  assert.equal(plans.length, 1);
});

for (const thrown of [undefined, null, 0, "", "text", 7n, Symbol("s"), {}, false]) {
  test(`a thrown ${String(thrown)} of type ${typeof thrown} is rethrown unchanged`, async () => {
    const { run, steps } = setUp();
    const outcome = await run(() => {
      throw thrown;
    }).then(() => ["value"], (error: unknown) => ["error", error]);
    assert.deepEqual(outcome, ["error", thrown]);
    assert.deepEqual(steps, ["prepare 1", "abandon 1"]);
  });
}

test("a sync or async callback that returns undefined is committed", async () => {
  for (const body of [() => undefined, async () => {}]) {
    const { run, steps } = setUp();
    assert.equal(await run(body), undefined);
    assert.deepEqual(steps, ["prepare 1", "finish 1"]);
  }
});

test("an attempt whose prepare() fails is abandoned and retried", async () => {
  const { run, plans, steps } = setUp();
  let prepareCount = 0;
  const value = await run((attempt) => attempt, {
    begin: (plan) => {
      plans.push(plan);
      return Promise.resolve({
        handle: plan.number,
        isRolledBack: () => true,
        describeUnfinished: () => "",
        prepare: () => ++prepareCount === 1 ? Promise.reject(conflict("k")) : Promise.resolve(),
        finish: () => Promise.resolve(),
        abandon: () => Promise.resolve(void steps.push(`abandon ${plan.number}`)),
      });
    },
  });
  assert.equal(value, 2);
  assert.deepEqual(steps, ["abandon 1"]);
});
