// SPDX-License-Identifier: Apache-2.0
// Statements: groups of writes within a transaction that are applied or undone together.

import { TikvError } from "../../errors.ts";
import * as schema from "../../config/schema.ts";
import { hasFlag, KEY_FLAG } from "../buffer/key_flags.ts";
import type { BufferView } from "../buffer/buffer_store.ts";
import type { ReadLog } from "../serializable/read_set.ts";
import { StatementRun } from "./reads.ts";
import type { StatementOptions } from "./api.ts";
import type { TransactionCore } from "./core.ts";
import { lockKeys } from "./locks.ts";

/** A statement's callback. `before` is the buffer as of the statement's start, valid while it runs. */
export type StatementBody<T> = (before: BufferView) => Promise<T> | T;

/** Runs a statement. A `current` statement is retried on conflict. */
export async function runStatement<T>(
  core: TransactionCore,
  body: StatementBody<T>,
  options: StatementOptions = {},
): Promise<T> {
  const { current, maxRuns, waitMs } = STATEMENT_OPTIONS_SCHEMA.read("the options of the statement", options);
  core.assertActive("begin a statement");
  return current ? await runCurrent(core, body, { maxRuns, waitMs }) : await runOnce(core, body);
}

/** Runs a possibly nested statement, and undoes its writes if it fails. */
async function runOnce<T>(core: TransactionCore, body: StatementBody<T>): Promise<T> {
  const stage = core.buffer.stage();
  const outcome = await settle(async () => await body(core.buffer.snapshot(stage)));
  if ("error" in outcome) {
    rollBackStage(core, stage, outcome.error);
    throw outcome.error;
  }
  core.assertActive("end a statement");
  commitStage(core, stage);
  return outcome.value;
}

async function runCurrent<T>(
  core: TransactionCore,
  body: StatementBody<T>,
  { maxRuns, waitMs }: { readonly maxRuns: number; readonly waitMs: number },
): Promise<T> {
  const { buffer, locks, settings } = core;
  if (!settings.isPessimistic) {
    throw new TikvError("misuse", "Cannot run a statement on current data: the transaction is optimistic");
  }
  if (core.reads.statement !== undefined) {
    throw new TikvError("misuse", "Cannot run a statement on current data: another one is running");
  }
  if (settings.fairLocking) locks.startFair();
  const { readSet } = core.reads;
  const previousLogs: ReadLog[] = [];
  try {
    for (let attempt = 1;; attempt++) {
      const run = core.reads.statement = new StatementRun({
        txn: core.txn,
        locks: core.locks,
        snapshotAt: (ts) => core.reads.at(ts),
        log: readSet?.createLog(previousLogs.at(-1)),
      });
      const stage = buffer.stage();
      const outcome = await settle(async () => {
        const value = await body(buffer.snapshot(stage));
        core.assertActive("end a statement");
        await lockWrites(core, stage, waitMs);
        return value;
      });
      core.reads.statement = undefined;
      run.end();
      if (run.log !== undefined) readSet?.supersede(previousLogs, run.log);
      await locks.settled();
      const { conflict } = run;
      if (conflict === undefined || core.state.name !== "active") {
        if ("error" in outcome) {
          rollBackStage(core, stage, outcome.error);
          throw outcome.error;
        }
        core.assertActive("end a statement");
        finishStatement(core, stage);
        return outcome.value;
      }
      // Discard the outcome: the callback read stale data.
      rollBackStage(core, stage, conflict.error);
      if (attempt >= maxRuns) throw conflict.error;
      if (run.log !== undefined) previousLogs.push(run.log);
      locks.retryFair();
      await backOffBeforeRetry(core, { conflict, attempt });
    }
  } finally {
    core.reads.statement = undefined;
    // Leave fair locking on every exit path, so that it does not carry over to the next statement.
    locks.cancelFair();
  }
}

/** Locks the statement's unlocked writes at its read timestamp, as SQL DML does. */
async function lockWrites(core: TransactionCore, stage: number, waitMs: number): Promise<void> {
  const keys: Uint8Array[] = [];
  for (const { key, flags, write } of core.buffer.changes(stage)) {
    const isCancelledInsert = write.kind === "tombstone" && hasFlag(flags, KEY_FLAG.newlyInserted);
    const isLazy = hasFlag(flags, KEY_FLAG.needConstraintCheckInPrewrite);
    if (!isCancelledInsert && !isLazy && core.locks.heldLock(key) === undefined) keys.push(key);
  }
  if (keys.length === 0) return;
  await core.run(
    "txn.statement",
    undefined,
    (operation) =>
      lockKeys(
        core,
        { keys, waitMs, isShared: false, resultKind: "nothing", onlyIfExists: false },
        operation,
      ),
  );
}

async function backOffBeforeRetry(
  core: TransactionCore,
  { conflict, attempt }: {
    readonly conflict: NonNullable<StatementRun["conflict"]>;
    readonly attempt: number;
  },
): Promise<void> {
  if (conflict.isLocked) {
    core.txn.session.settings.observe({
      type: "retry",
      operation: "txn.statement",
      reason: conflict.error.kind,
      attempt,
      waitMs: 0,
    });
    return;
  }
  await core.run(
    "txn.statement",
    undefined,
    (operation) => operation.backoffs.wait("txnLockFast", conflict.error),
  );
}

type StatementResult<T> = { readonly value: T } | { readonly error: unknown };

async function settle<T>(work: () => Promise<T>): Promise<StatementResult<T>> {
  try {
    return { value: await work() };
  } catch (error) {
    return { error };
  }
}

function finishStatement(core: TransactionCore, stage: number): void {
  try {
    core.locks.doneFair();
  } catch (error) {
    // The locks exceed the buffer limits. They stay held and are released with the transaction.
    rollBackStage(core, stage, error);
    throw error;
  }
  commitStage(core, stage);
}

function commitStage(core: TransactionCore, stage: number): void {
  assertInnermost(core, stage);
  core.buffer.release(stage);
}

/** Undoes the statement's writes, unless the transaction has ended. */
function rollBackStage(core: TransactionCore, stage: number, cause: unknown): void {
  if (core.state.name !== "active") return;
  assertInnermost(core, stage, cause);
  core.buffer.cleanup(stage);
}

/**
 * Fails the transaction if statements overlap: their writes are interleaved, and cannot be undone separately.
 */
function assertInnermost(core: TransactionCore, stage: number, cause?: unknown): void {
  if (core.buffer.depth === stage) return;
  const error = new TikvError(
    "misuse",
    "Cannot end a statement: one that began after it is still running; await every statement",
    { cause },
  );
  core.fail(error);
  throw error;
}

const STATEMENT_OPTIONS_SCHEMA = schema.object<StatementOptions>({
  current: schema.boolean.default(false),
  // TiDB's `pessimistic-txn.max-retry-count`.
  maxRuns: schema.number(1).default(256),
  waitMs: schema.number(0).default(Infinity),
});
