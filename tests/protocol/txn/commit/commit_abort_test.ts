// SPDX-License-Identifier: Apache-2.0
// Commits interrupted in each phase by an abort signal, a timeout or `close()`.

import assert from "node:assert/strict";
import { test } from "node:test";
import { TikvError, UndeterminedError } from "../../../../src/errors.ts";
import { fault } from "../../../../src/playground/mod.ts";
import type { BeginOptions } from "../../../../src/txn/transaction/options.ts";
import type { Transaction } from "../../../../src/txn/transaction/api.ts";
import { abortReasons } from "../../../helpers/error_kind.ts";
import { CommitFixture, failureOf, textOf } from "../../../helpers/commit_fixture.ts";

type Commit = NonNullable<BeginOptions["commit"]>;

/** The transaction's state after the interruption. */
type FinalState =
  | "rolled-back"
  | "undetermined"
  | "committed";

interface Phase {
  readonly description: string;
  /** Stalls the commit in this phase. */
  readonly stall: (fixture: CommitFixture) => void;
  readonly finalStates: Readonly<Partial<Record<Commit, FinalState>>>;
  /** Whether readers see the writes afterwards. */
  readonly isCommitted?: Readonly<Partial<Record<Commit, boolean>>>;
}

const STALL_MS = 5_000;

/** Removes the fixture's interceptor, which wraps errors; most clients have none. */
const NO_INTERCEPTORS = { client: { interceptors: [] } } as const;

const PHASES: readonly Phase[] = [
  {
    description: "while it waits for the TSO",
    stall: ({ cluster }) => cluster.stallTso(STALL_MS),
    // 2PC fetches its timestamp after the prewrite.
    finalStates: { "2pc": "rolled-back", "async": "rolled-back", "1pc": "rolled-back" },
  },
  {
    description: "while the prewrite is in flight",
    stall: (fixture) => fixture.fault({ method: "KvPrewrite" }, fault.delay(STALL_MS)),
    finalStates: { "2pc": "rolled-back", "async": "undetermined", "1pc": "undetermined" },
    // The delayed prewrite is still applied.
    isCommitted: { "async": true, "1pc": true },
  },
  {
    description: "while it awaits the prewrite response",
    stall: (fixture) => fixture.fault({ method: "KvPrewrite" }, fault.dropResponse()),
    finalStates: { "2pc": "rolled-back", "async": "undetermined", "1pc": "undetermined" },
    isCommitted: { "async": true, "1pc": true },
  },
  {
    description: "while the primary's commit is in flight",
    stall: (fixture) => fixture.fault({ method: "KvCommit" }, fault.delay(STALL_MS)),
    finalStates: { "2pc": "undetermined", "async": "committed", "1pc": "committed" },
    isCommitted: { "2pc": true, "async": true, "1pc": true },
  },
  {
    description: "while it awaits the primary's commit response",
    stall: (fixture) => fixture.fault({ method: "KvCommit" }, fault.dropResponse()),
    finalStates: { "2pc": "undetermined", "async": "committed", "1pc": "committed" },
    isCommitted: { "2pc": true, "async": true, "1pc": true },
  },
  {
    description: "after it has finished",
    stall: () => {},
    finalStates: { "2pc": "committed", "async": "committed", "1pc": "committed" },
    isCommitted: { "2pc": true, "async": true, "1pc": true },
  },
];

/** Starts a commit and aborts it with `reason` one second later. */
async function abortWith(
  reason: unknown,
  fixture: CommitFixture,
  commit: (options: { signal: AbortSignal }) => Promise<unknown>,
): Promise<{ readonly committing: Promise<unknown>; readonly isReason: (error: unknown) => boolean }> {
  const controller = new AbortController();
  const committing = commit({ signal: controller.signal });
  committing.catch(() => {});
  await fixture.settle(1_000);
  controller.abort(reason);
  return { committing, isReason: (error) => error === reason };
}

type CommitCall = (options: { signal: AbortSignal }) => Promise<unknown>;

/** Ways to interrupt a commit, each with a predicate for the resulting error or cause. */
const TRIGGERS = {
  "an abort": (fixture: CommitFixture, commit: CommitCall) => abortWith(new Error("gone"), fixture, commit),
  "an abort with a TikvError": (fixture: CommitFixture, commit: CommitCall) =>
    abortWith(new TikvError("server-busy", "something else has failed"), fixture, commit),
  "a timeout": (_: CommitFixture, commit: (options: { timeoutMs: number }) => Promise<unknown>) => {
    const committing = commit({ timeoutMs: 1_000 });
    committing.catch(() => {});
    return Promise.resolve({
      committing,
      isReason: (error: unknown) => (error as { kind?: string }).kind === "timeout",
    });
  },
} as const;

for (const [trigger, interrupt] of Object.entries(TRIGGERS)) {
  for (const { description, stall, finalStates, isCommitted = {} } of PHASES) {
    for (const [commit, finalState] of Object.entries(finalStates) as [Commit, FinalState][]) {
      for (const mode of ["optimistic", "pessimistic"] as const) {
        const ids = finalState === "undetermined" ? "[TXN-070] " : "[TXN-070] ";
        test(`${ids} a commit interrupted by ${trigger} ${description} is ${finalState} (${commit}, ${mode})`, async () => {
          await using fixture = await CommitFixture.start(NO_INTERCEPTORS);
          const txn = await beginTwoKeyTxn(fixture, { commit, mode });
          stall(fixture);
          const { committing, isReason } = await interrupt(fixture, (options) => txn.commit(options));
          const failure = await fixture.run(committing.then(() => undefined, (error: unknown) => error));
          assert.equal(txn.state, finalState);
          if (finalState === "committed") assert.equal(failure, undefined);
          else if (finalState === "rolled-back") assert.ok(isReason(failure), String(failure));
          else assert.ok(failure instanceof UndeterminedError && isReason(failure.cause), String(failure));
          // Lets delayed requests arrive and background cleanup finish.
          await fixture.settle(STALL_MS);
          fixture.cluster.faults.clear();
          await fixture.settle(60_000);
          if (finalState === "rolled-back") assert.deepEqual(await fixture.locked(), []);
          const value = isCommitted[commit] === true ? "b" : undefined;
          assert.deepEqual(await fixture.read("a", "b"), [value === undefined ? undefined : "a", value]);
        });
      }
    }
  }
}

/** Begins a transaction that writes two keys of one region, and locks them if it is pessimistic. */
async function beginTwoKeyTxn(fixture: CommitFixture, options: BeginOptions): Promise<Transaction> {
  const txn = await fixture.beginWithWrites(["a", "b"], options);
  if (options.mode === "pessimistic") await fixture.run(txn.lock(["a", "b"]));
  fixture.clearSent();
  return txn;
}

for (const commit of ["2pc", "async", "1pc"] as const) {
  test(`[TXN-070] an aborted commit is undetermined regardless of the abort reason's error kind (${commit})`, async () => {
    for (const reason of abortReasons()) {
      await using fixture = await CommitFixture.start(NO_INTERCEPTORS);
      const txn = await beginTwoKeyTxn(fixture, { commit });
      fixture.fault({ method: commit === "2pc" ? "KvCommit" : "KvPrewrite" }, fault.dropResponse());
      const { committing } = await abortWith(reason, fixture, (options) => txn.commit(options));
      const failure = await failureOf(fixture.run(committing));
      assert.ok(failure instanceof UndeterminedError && failure !== reason, String(reason));
      assert.equal(failure.cause, reason);
      assert.equal(txn.state, "undetermined");
      fixture.cluster.faults.clear();
      assert.equal((await fixture.run(failure.resolve())).state, "committed");
    }
  });
}

test("[TXN-070] transaction() does not retry after an abort, even if the abort reason is a retryable error", async () => {
  for (const reason of abortReasons()) {
    await using fixture = await CommitFixture.start(NO_INTERCEPTORS);
    const controller = new AbortController();
    let runs = 0;
    const txnPromise = fixture.txns.run(async (txn) => {
      runs++;
      controller.abort(reason);
      await txn.get("a");
    }, { signal: controller.signal });
    const context = TikvError.is(reason) ? reason.context : undefined;
    assert.equal(await failureOf(fixture.run(txnPromise)), reason);
    assert.equal(runs, 1);
    // The reason belongs to the caller and must not be modified.
    assert.equal(TikvError.is(reason) ? reason.context : undefined, context);
  }
});

test("[TXN-070] commit() with an aborted signal sends no prewrite", async () => {
  await using fixture = await CommitFixture.start();
  const reason = new Error("gone");
  for (const mode of ["optimistic", "pessimistic"] as const) {
    const txn = await beginTwoKeyTxn(fixture, { mode });
    assert.equal(await failureOf(fixture.run(txn.commit({ signal: AbortSignal.abort(reason) }))), reason);
    await fixture.settle();
    assert.deepEqual([txn.state, fixture.order()], [
      "rolled-back",
      mode === "optimistic" ? [] : ["PessimisticRollback"],
    ]);
    assert.deepEqual(await fixture.locked(), []);
  }
});

for (const commit of ["2pc", "async"] as const) {
  test(`[TXN-070] [TXN-096] an abort between two prewrite batches rolls back, because one key was never locked (${commit})`, async () => {
    const controller = new AbortController();
    const reason = new Error("gone");
    await using fixture = await CommitFixture.start({
      client: {
        regionConcurrency: 1,
        interceptors: [async (call, next) => {
          const response = await next(call);
          if (call.method === "KvPrewrite") controller.abort(reason);
          return response;
        }],
      },
    });
    const txn = await fixture.beginWithWrites(["a", "x"], { commit });
    assert.equal(await failureOf(fixture.run(txn.commit({ signal: controller.signal }))), reason);
    await fixture.settle();
    assert.deepEqual(fixture.order(), ["Prewrite", "BatchRollback"]);
    assert.deepEqual(fixture.bodies("BatchRollback").map(({ keys }) => textOf(keys)), [["a"]]);
    assert.equal(txn.state, "rolled-back");
    assert.deepEqual(await fixture.locked(), []);
    assert.deepEqual(await fixture.read("a", "x"), [undefined, undefined]);
  });
}

test("[TXN-070] transaction() does not retry an undetermined commit", async () => {
  await using fixture = await CommitFixture.start({ client: { attemptTimeoutMs: 1_000 } });
  let runs = 0;
  const rule = fixture.fault({ method: "KvPrewrite" }, fault.dropResponse());
  const error = await failureOf(fixture.run(fixture.txns.run((txn) => {
    runs++;
    txn.put("a", String(runs));
  }, { timeoutMs: 10_000 })));
  rule.remove();
  assert.ok(error instanceof UndeterminedError);
  assert.equal(runs, 1);
  assert.equal((await fixture.run(error.resolve())).state, "committed");
  assert.deepEqual(await fixture.read("a"), ["1"]);
});

test("[TXN-070] calls during and after a commit are misuse errors", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
  fixture.fault({ method: "KvCommit" }, fault.delay(100));
  const committing = txn.commit();
  for (const rejectedCall of [() => txn.put("b", "1"), () => txn.delete("a"), () => txn.savepoint()]) {
    assert.throws(rejectedCall, { kind: "misuse" });
  }
  await assert.rejects(txn.rollback(), { kind: "misuse" });
  await assert.rejects(txn.get("a"), { kind: "misuse" });
  await fixture.run(committing);
  await assert.rejects(txn.rollback(), { kind: "misuse" });
  assert.throws(() => txn.put("b", "1"), { kind: "misuse" });
  assert.deepEqual(await fixture.read("a", "b"), ["a", undefined]);
});

test("[TXN-070] calls after a failed or undetermined commit have the commit error as their cause", async () => {
  await using fixture = await CommitFixture.start();
  const failedTxn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
  await fixture.base.put("a");
  const error = await failureOf(fixture.run(failedTxn.commit()));
  const misuseError = await failureOf(failedTxn.get("a")) as { kind: string; cause: unknown };
  assert.deepEqual([misuseError.kind, misuseError.cause], ["misuse", error]);
  await failedTxn.rollback();

  const undeterminedTxn = await fixture.beginWithWrites(["b"], { commit: "2pc" });
  fixture.fault("KvCommit", fault.undeterminedResult());
  const undeterminedError = await failureOf(fixture.run(undeterminedTxn.commit()));
  const rejected = await failureOf(undeterminedTxn.rollback()) as { kind: string; cause: unknown };
  assert.deepEqual([rejected.kind, rejected.cause], ["misuse", undeterminedError]);
  await undeterminedTxn[Symbol.asyncDispose]();
  assert.equal(undeterminedTxn.state, "undetermined");
});

const CLOSE_CASES: readonly (readonly [what: string, method: string, commit: Commit, end: FinalState])[] = [
  ["a 2PC prewrite", "KvPrewrite", "2pc", "rolled-back"],
  ["the prewrite of an async commit", "KvPrewrite", "async", "undetermined"],
  ["the commit of the primary", "KvCommit", "2pc", "undetermined"],
];

for (const [description, method, commit, finalState] of CLOSE_CASES) {
  test(`[TXN-070] close() during ${description} leaves the transaction ${finalState}`, async () => {
    await using fixture = await CommitFixture.start();
    const txn = await fixture.beginWithWrites(["a", "b"], { commit });
    fixture.fault({ method }, fault.dropResponse());
    const committing = failureOf(txn.commit());
    await fixture.settle(100);
    const before = fixture.clock.now();
    const closePromise = fixture.base.parts.close();
    const error = await fixture.run(committing) as { kind: string; cause: { kind: string } };
    await fixture.run(closePromise);
    assert.ok(fixture.clock.now() - before <= 10_000);
    assert.equal(txn.state, finalState);
    assert.equal(error.kind, finalState === "undetermined" ? "undetermined" : "closed");
    if (finalState === "undetermined") assert.equal(error.cause.kind, "closed");
  });
}

test("[TXN-080] close() waits for secondaries that are being committed", async () => {
  await using fixture = await CommitFixture.start();
  await using other = await CommitFixture.start({ sharesClusterWith: fixture });
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
  fixture.fault({ method: "KvCommit", key: "x" }, fault.delay(2_000));
  await fixture.run(txn.commit());
  await fixture.run(fixture.base.parts.close());
  assert.deepEqual(await other.locked(), []);
  assert.deepEqual(await other.read("a", "x"), ["a", "x"]);
});

test("[TXN-080] close() waits for secondaries for a bounded time, and readers resolve the remaining locks", async () => {
  await using fixture = await CommitFixture.start();
  await using other = await CommitFixture.start({ sharesClusterWith: fixture });
  for (const commit of ["2pc", "async"] as const) {
    const txn = await fixture.beginWithWrites(["a", "x"], { commit });
    if (commit === "async") fixture.fault({ method: "KvCommit" }, fault.dropRequest());
    await fixture.run(txn.commit());
  }
  const before = fixture.clock.now();
  await fixture.run(fixture.base.parts.close());
  assert.ok(fixture.clock.now() - before <= 10_000);
  fixture.cluster.faults.clear();
  assert.deepEqual(await other.locked(), ["a", "x"]);
  fixture.cluster.jumpTso(60_000);
  assert.deepEqual(await other.read("a", "x"), ["a", "x"]);
});

test("[TXN-081] close() right after a failed commit waits for the rollback", async () => {
  await using fixture = await CommitFixture.start();
  await using other = await CommitFixture.start({ sharesClusterWith: fixture });
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
  await fixture.base.put("x");
  fixture.fault({ method: "KvBatchRollback" }, fault.delay(500));
  await assert.rejects(fixture.run(txn.commit()), { kind: "write-conflict" });
  await fixture.run(fixture.base.parts.close());
  assert.deepEqual(await other.locked(), []);
});
