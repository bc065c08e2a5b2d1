// SPDX-License-Identifier: Apache-2.0
// Commits interrupted in each phase by an abort signal, a timeout or `close()`.

import assert from "node:assert/strict";
import { test } from "node:test";
import { TikvError, UndeterminedError } from "../../../../src/errors.ts";
import { fault } from "../../../../src/playground/mod.ts";
import type { BeginOptions } from "../../../../src/txn/transaction/options.ts";
import type { Transaction } from "../../../../src/txn/transaction/api.ts";
import { abortReasons } from "../../../helpers/abort_reasons.ts";
import { CommitFixture, failureOf } from "../../../helpers/commit_world.ts";

type Commit = NonNullable<BeginOptions["commit"]>;

/** The transaction's state after the interruption. */
type End =
  | "rolled-back"
  | "undetermined"
  | "committed";

interface Phase {
  readonly what: string;
  /** Stalls the commit in this phase. */
  readonly stall: (world: CommitFixture) => void;
  readonly ends: Readonly<Partial<Record<Commit, End>>>;
  /** Whether readers see the writes afterwards. */
  readonly isCommitted?: Readonly<Partial<Record<Commit, boolean>>>;
}

const STALL_MS = 5_000;

/** Removes the fixture's interceptor, which wraps errors; most clients have none. */
const PLAIN = { client: { interceptors: [] } } as const;

const PHASES: readonly Phase[] = [
  {
    what: "while it waits for the TSO",
    stall: ({ cluster }) => cluster.stallTso(STALL_MS),
    // 2PC fetches its timestamp after the prewrite.
    ends: { "2pc": "rolled-back", "async": "rolled-back", "1pc": "rolled-back" },
  },
  {
    what: "while the prewrite is in flight",
    stall: (world) => world.fault({ method: "KvPrewrite" }, fault.delay(STALL_MS)),
    ends: { "2pc": "rolled-back", "async": "undetermined", "1pc": "undetermined" },
    // The delayed prewrite is still applied.
    isCommitted: { "async": true, "1pc": true },
  },
  {
    what: "while it awaits the prewrite response",
    stall: (world) => world.fault({ method: "KvPrewrite" }, fault.dropReply()),
    ends: { "2pc": "rolled-back", "async": "undetermined", "1pc": "undetermined" },
    isCommitted: { "async": true, "1pc": true },
  },
  {
    what: "while the primary's commit is in flight",
    stall: (world) => world.fault({ method: "KvCommit" }, fault.delay(STALL_MS)),
    ends: { "2pc": "undetermined", "async": "committed", "1pc": "committed" },
    isCommitted: { "2pc": true, "async": true, "1pc": true },
  },
  {
    what: "while it awaits the primary's commit response",
    stall: (world) => world.fault({ method: "KvCommit" }, fault.dropReply()),
    ends: { "2pc": "undetermined", "async": "committed", "1pc": "committed" },
    isCommitted: { "2pc": true, "async": true, "1pc": true },
  },
  {
    what: "after it has finished",
    stall: () => {},
    ends: { "2pc": "committed", "async": "committed", "1pc": "committed" },
    isCommitted: { "2pc": true, "async": true, "1pc": true },
  },
];

/** Starts a commit and aborts it with `reason` one second later. */
async function abortWith(
  reason: unknown,
  world: CommitFixture,
  commit: (options: { signal: AbortSignal }) => Promise<unknown>,
): Promise<{ readonly committing: Promise<unknown>; readonly isReason: (error: unknown) => boolean }> {
  const caller = new AbortController();
  const committing = commit({ signal: caller.signal });
  committing.catch(() => {});
  await world.settle(1_000);
  caller.abort(reason);
  return { committing, isReason: (error) => error === reason };
}

type Commits = (options: { signal: AbortSignal }) => Promise<unknown>;

/** Ways to interrupt a commit, each with a predicate for the resulting error or cause. */
const TRIGGERS = {
  "an abort": (world: CommitFixture, commit: Commits) => abortWith(new Error("gone"), world, commit),
  "an abort with a TikvError": (world: CommitFixture, commit: Commits) =>
    abortWith(new TikvError("server-busy", "something else has failed"), world, commit),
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
  for (const { what, stall, ends, isCommitted = {} } of PHASES) {
    for (const [commit, end] of Object.entries(ends) as [Commit, End][]) {
      for (const mode of ["optimistic", "pessimistic"] as const) {
        const ids = end === "undetermined" ? "[TXN-070] [T-01] [T-03]" : "[TXN-070] [T-18]";
        test(`${ids} a commit interrupted by ${trigger} ${what} is ${end} (${commit}, ${mode})`, async () => {
          await using world = await CommitFixture.start(PLAIN);
          const txn = await open(world, { commit, mode });
          stall(world);
          const { committing, isReason } = await interrupt(world, (options) => txn.commit(options));
          const failure = await world.run(committing.then(() => undefined, (error: unknown) => error));
          assert.equal(txn.state, end);
          if (end === "committed") assert.equal(failure, undefined);
          else if (end === "rolled-back") assert.ok(isReason(failure), String(failure));
          else assert.ok(failure instanceof UndeterminedError && isReason(failure.cause), String(failure));
          // Lets delayed requests arrive and background cleanup finish.
          await world.settle(STALL_MS);
          world.cluster.faults.clear();
          await world.settle(60_000);
          if (end === "rolled-back") assert.deepEqual(await world.locked(), []);
          const value = isCommitted[commit] === true ? "b" : undefined;
          assert.deepEqual(await world.read("a", "b"), [value === undefined ? undefined : "a", value]);
        });
      }
    }
  }
}

/** Begins a transaction that writes two keys of one region, and locks them if it is pessimistic. */
async function open(world: CommitFixture, options: BeginOptions): Promise<Transaction> {
  const txn = await world.beginWithWrites(["a", "b"], options);
  if (options.mode === "pessimistic") await world.run(txn.lock(["a", "b"]));
  world.clearSent();
  return txn;
}

for (const commit of ["2pc", "async", "1pc"] as const) {
  test(`[TXN-070] [T-03] an aborted commit is undetermined regardless of the abort reason's error kind (${commit})`, async () => {
    for (const reason of abortReasons()) {
      await using world = await CommitFixture.start(PLAIN);
      const txn = await open(world, { commit });
      world.fault({ method: commit === "2pc" ? "KvCommit" : "KvPrewrite" }, fault.dropReply());
      const { committing } = await abortWith(reason, world, (options) => txn.commit(options));
      const failure = await failureOf(world.run(committing));
      assert.ok(failure instanceof UndeterminedError && failure !== reason, String(reason));
      assert.equal(failure.cause, reason);
      assert.equal(txn.state, "undetermined");
      world.cluster.faults.clear();
      assert.equal((await world.run(failure.resolve())).state, "committed");
    }
  });
}

test("[TXN-070] transaction() does not retry because of a retryable abort reason", async () => {
  for (const reason of abortReasons()) {
    await using world = await CommitFixture.start(PLAIN);
    const caller = new AbortController();
    let runs = 0;
    const running = world.txns.run(async (txn) => {
      runs++;
      caller.abort(reason);
      await txn.get("a");
    }, { signal: caller.signal });
    const context = TikvError.is(reason) ? reason.context : undefined;
    assert.equal(await failureOf(world.run(running)), reason);
    assert.equal(runs, 1);
    // The reason belongs to the caller and must not be modified.
    assert.equal(TikvError.is(reason) ? reason.context : undefined, context);
  }
});

test("[TXN-070] commit() with an aborted signal sends no prewrite", async () => {
  await using world = await CommitFixture.start();
  const reason = new Error("gone");
  for (const mode of ["optimistic", "pessimistic"] as const) {
    const txn = await open(world, { mode });
    assert.equal(await failureOf(world.run(txn.commit({ signal: AbortSignal.abort(reason) }))), reason);
    await world.settle();
    assert.deepEqual([txn.state, world.order()], [
      "rolled-back",
      mode === "optimistic" ? [] : ["PessimisticRollback"],
    ]);
    assert.deepEqual(await world.locked(), []);
  }
});

for (const commit of ["2pc", "async"] as const) {
  test(`[TXN-070] [TXN-096] an abort between two prewrite batches rolls back, because one key was never locked (${commit})`, async () => {
    const caller = new AbortController();
    const reason = new Error("gone");
    await using world = await CommitFixture.start({
      client: {
        regionConcurrency: 1,
        interceptors: [async (call, next) => {
          const reply = await next(call);
          if (call.method === "KvPrewrite") caller.abort(reason);
          return reply;
        }],
      },
    });
    const txn = await world.beginWithWrites(["a", "x"], { commit });
    assert.equal(await failureOf(world.run(txn.commit({ signal: caller.signal }))), reason);
    await world.settle();
    assert.deepEqual(world.order(), ["Prewrite", "BatchRollback", "BatchRollback"]);
    assert.equal(txn.state, "rolled-back");
    assert.deepEqual(await world.locked(), []);
    assert.deepEqual(await world.read("a", "x"), [undefined, undefined]);
  });
}

test("[TXN-070] transaction() does not retry an undetermined commit", async () => {
  await using world = await CommitFixture.start({ client: { attemptTimeoutMs: 1_000 } });
  let runs = 0;
  const rule = world.fault({ method: "KvPrewrite" }, fault.dropReply());
  const error = await failureOf(world.run(world.txns.run((txn) => {
    runs++;
    txn.put("a", String(runs));
  }, { timeoutMs: 10_000 })));
  rule.remove();
  assert.ok(error instanceof UndeterminedError);
  assert.equal(runs, 1);
  assert.equal((await world.run(error.resolve())).state, "committed");
  assert.deepEqual(await world.read("a"), ["1"]);
});

test("[TXN-070] calls during and after a commit are misuse errors", async () => {
  await using world = await CommitFixture.start();
  const txn = await world.beginWithWrites(["a"], { commit: "2pc" });
  world.fault({ method: "KvCommit" }, fault.delay(100));
  const committing = txn.commit();
  for (const early of [() => txn.put("b", "1"), () => txn.delete("a"), () => txn.savepoint()]) {
    assert.throws(early, { kind: "misuse" });
  }
  await assert.rejects(txn.rollback(), { kind: "misuse" });
  await assert.rejects(txn.get("a"), { kind: "misuse" });
  await world.run(committing);
  await assert.rejects(txn.rollback(), { kind: "misuse" });
  assert.throws(() => txn.put("b", "1"), { kind: "misuse" });
  assert.deepEqual(await world.read("a", "b"), ["a", undefined]);
});

test("[TXN-070] calls after a failed or undetermined commit have the commit error as their cause", async () => {
  await using world = await CommitFixture.start();
  const failed = await world.beginWithWrites(["a"], { commit: "2pc" });
  await world.base.put("a");
  const error = await failureOf(world.run(failed.commit()));
  const misuse = await failureOf(failed.get("a")) as { kind: string; cause: unknown };
  assert.deepEqual([misuse.kind, misuse.cause], ["misuse", error]);
  await failed.rollback();

  const lost = await world.beginWithWrites(["b"], { commit: "2pc" });
  world.fault("KvCommit", fault.undeterminedResult());
  const undetermined = await failureOf(world.run(lost.commit()));
  const rejected = await failureOf(lost.rollback()) as { kind: string; cause: unknown };
  assert.deepEqual([rejected.kind, rejected.cause], ["misuse", undetermined]);
  await lost[Symbol.asyncDispose]();
  assert.equal(lost.state, "undetermined");
});

const CLOSED: readonly (readonly [what: string, method: string, commit: Commit, end: End])[] = [
  ["a 2PC prewrite", "KvPrewrite", "2pc", "rolled-back"],
  ["the prewrite of an async commit", "KvPrewrite", "async", "undetermined"],
  ["the commit of the primary", "KvCommit", "2pc", "undetermined"],
];

for (const [what, method, commit, end] of CLOSED) {
  test(`[TXN-070] close() during ${what} leaves the transaction ${end}`, async () => {
    await using world = await CommitFixture.start();
    const txn = await world.beginWithWrites(["a", "b"], { commit });
    world.fault({ method }, fault.dropReply());
    const committing = failureOf(txn.commit());
    await world.settle(100);
    const before = world.clock.now();
    const closing = world.base.parts.close();
    const error = await world.run(committing) as { kind: string; cause: { kind: string } };
    await world.run(closing);
    assert.ok(world.clock.now() - before <= 10_000);
    assert.equal(txn.state, end);
    assert.equal(error.kind, end === "undetermined" ? "undetermined" : "closed");
    if (end === "undetermined") assert.equal(error.cause.kind, "closed");
  });
}

test("[TXN-080] close() waits for secondaries that are being committed", async () => {
  await using world = await CommitFixture.start();
  await using other = await CommitFixture.start({ joins: world });
  const txn = await world.beginWithWrites(["a", "x"], { commit: "2pc" });
  world.fault({ method: "KvCommit", key: "x" }, fault.delay(2_000));
  await world.run(txn.commit());
  await world.run(world.base.parts.close());
  assert.deepEqual(await other.locked(), []);
  assert.deepEqual(await other.read("a", "x"), ["a", "x"]);
});

test("[TXN-080] close() waits for secondaries for a bounded time, and readers resolve the remaining locks", async () => {
  await using world = await CommitFixture.start();
  await using other = await CommitFixture.start({ joins: world });
  for (const commit of ["2pc", "async"] as const) {
    const txn = await world.beginWithWrites(["a", "x"], { commit });
    if (commit === "async") world.fault({ method: "KvCommit" }, fault.dropRequest());
    await world.run(txn.commit());
  }
  const before = world.clock.now();
  await world.run(world.base.parts.close());
  assert.ok(world.clock.now() - before <= 10_000);
  world.cluster.faults.clear();
  assert.deepEqual(await other.locked(), ["a", "x"]);
  world.cluster.jumpTso(60_000);
  assert.deepEqual(await other.read("a", "x"), ["a", "x"]);
});

test("[TXN-081] close() right after a failed commit waits for the rollback", async () => {
  await using world = await CommitFixture.start();
  await using other = await CommitFixture.start({ joins: world });
  const txn = await world.beginWithWrites(["a", "x"], { commit: "2pc" });
  await world.base.put("x");
  world.fault({ method: "KvBatchRollback" }, fault.delay(500));
  await assert.rejects(world.run(txn.commit()), { kind: "write-conflict" });
  await world.run(world.base.parts.close());
  assert.deepEqual(await other.locked(), []);
});
