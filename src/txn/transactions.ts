// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import { Work } from "../async/operation/work.ts";
import { admittedSession, runOperation } from "../observe/lifecycle.ts";
import { Instant } from "../async/time/clock.ts";
import type { Deadline } from "../async/time/deadline.ts";
import { NO_PRETENURE } from "../bytes/pretenure.ts";
import { CALL_OPTION_NAMES } from "../config/checks.ts";
import { type CallOptions, physicalMsOf } from "../types.ts";
import type { WriteOutcome } from "../errors.ts";
import {
  type BeginOptions,
  checkBeginOptions,
  checkTransactionOptions,
  type TransactionOptions,
  type TxnSettings,
} from "./transaction/options.ts";
import { ClientContention } from "./contention/client_contention.ts";
import { confirmLockValues, PRE_LOCK_TTL_MS } from "./contention/pre_locks.ts";
import { Reservation } from "./contention/reservation.ts";
import { type TxnContext } from "./context.ts";
import { MinCommitTs } from "./commit/limits.ts";
import { instrumentLockResolver, instrumentSession, measureStep } from "./transaction/instrument.ts";
import type { PipelineFactory } from "./pipelined/source.ts";
import { runTransaction } from "./retry.ts";
import { txnSnapshotSettings } from "./snapshot/snapshot_options.ts";
import { toWriteOutcome } from "./locks/txn_status.ts";
import type { SnapshotDependencies } from "./snapshot/snapshot_context.ts";
import { SnapshotReads } from "./snapshot/snapshot_reads.ts";
import { createTransactionView } from "./transaction/view.ts";
import type { Transaction } from "./transaction/api.ts";
import { TransactionCore } from "./transaction/core.ts";
import { describeUnfinished } from "./transaction/state.ts";
import type { TxnSession } from "./session.ts";

export type { TransactionOptions };

export interface TransactionsDependencies extends SnapshotDependencies {
  readonly session: TxnSession;
  /** Undefined for `connectTxn()` clients, which do not support pipelined transactions. */
  readonly pipelining?: PipelineFactory | undefined;
}

/** Implements `client.begin()` and `client.transaction()`. */
export class Transactions {
  readonly #dependencies: TransactionsDependencies;
  readonly #defaults: CallOptions;
  /** The session for transactions that have already begun. It still accepts calls during a graceful close. */
  readonly #admittedSession: TxnSession;
  /** The session for `transaction()`. In a burst, the calls of those that have started must not wait behind the rest. */
  readonly #startSession: TxnSession;
  readonly #contention: ClientContention;
  #defaultSettings: ReturnType<typeof checkTransactionOptions> | undefined;

  constructor(dependencies: TransactionsDependencies, defaults: CallOptions) {
    this.#dependencies = dependencies;
    this.#admittedSession = admittedSession(dependencies.session);
    const { session } = dependencies;
    this.#startSession = { ...session, limiter: session.startLimiter };
    this.#defaults = defaults;
    this.#contention = dependencies.session.contention ??
      new ClientContention(dependencies.session.settings.environment.clock);
  }

  /** Begins a transaction that the caller commits or rolls back. */
  async begin(options: BeginOptions = {}): Promise<Transaction> {
    const { session } = this.#dependencies;
    const settings = checkBeginOptions(options, session.settings);
    const { timeoutMs = this.#defaults.timeoutMs } = options;
    // `signal` and `timeoutMs` apply to this call only. Later calls on the transaction use the client's
    // defaults.
    const core = await runOperation(
      session,
      { name: "begin", options: { timeoutMs, signal: options.signal }, defaults: this.#defaults },
      (operation) => this.#open(settings, operation),
    );
    const handle = {};
    core.rollBackOnGc(handle);
    return createTransactionView(core, handle);
  }

  /** Runs a callback in a transaction, with retries. Throws synchronously if an argument is invalid. */
  run<T>(body: (txn: Transaction) => Promise<T> | T, options?: TransactionOptions): Promise<T> {
    const { session } = this.#dependencies;
    if (typeof body !== "function") throw new TypeError("Cannot run the transaction: expected a function");
    const settings = options === undefined || hasOnlyCallOptions(options)
      ? this.#defaultSettings ??= checkTransactionOptions({}, session.settings)
      : checkTransactionOptions(options, session.settings);
    if (settings.pipelined !== undefined && (settings.pessimisticAfter ?? Infinity) !== Infinity) {
      throw new TypeError(
        'Cannot use "pipelined" together with "pessimisticAfter": ' +
          "pipelined transactions take no pessimistic locks",
      );
    }
    const call = options && { timeoutMs: options.timeoutMs, signal: options.signal };
    const gate = (deadline: Deadline): Promise<void> | undefined =>
      session.starts?.enter(deadline, settings.context?.priority);
    return runOperation(
      this.#startSession,
      { name: "transaction", options: call, defaults: this.#defaults, gate },
      (operation) => this.#runAttempts(body, settings, operation),
    );
  }

  #runAttempts<T>(
    body: (txn: Transaction) => Promise<T> | T,
    settings: ReturnType<typeof checkTransactionOptions>,
    operation: Operation,
  ): Promise<T> {
    const { session } = this.#dependencies;
    const { maxAttempts, pessimisticAfter = Infinity } = settings;
    const canLock = settings.pipelined === undefined;
    let reservation: Reservation | undefined;
    return runTransaction(body, {
      ...NO_PRETENURE,
      maxAttempts,
      pessimisticAfter,
      closing: session.closing,
      skipsBackoff: (error) => reservation?.next?.queuedError === error,
      onEnd: () => reservation?.end(),
      begin: async ({ number, isEscalated }, attemptOperation) => {
        const isPessimistic = settings.isPessimistic || isEscalated;
        const canRetry = number < maxAttempts;
        const prediction = reservation?.next;
        const hooks = reservation = new Reservation({
          contention: this.#contention,
          prediction,
          canRetry,
          canLock,
          hasPrivatePrimary: isPessimistic || !canRetry,
        });
        if (prediction !== undefined) {
          const deadline = attemptOperation.deadline.withSignal(session.closing);
          await measureStep(
            { details: settings.details, session },
            { step: "lock" },
            () => hooks.reserve(prediction, deadline, { isEscalated }),
          );
        }
        // TiKV's deadlock detector does not cover a prewrite that backs off on a lock. The prewrite
        // therefore fails instead, and the retry waits with pessimistic locks.
        const abortOnLockWait = !isPessimistic && canLock && (canRetry || hooks.hasPreLocks);
        const rangeLockRole = hooks.hasPreLocks ? "holds" : canRetry ? "yields" : undefined;
        const attemptSettings: TxnSettings = { ...settings, isPessimistic, abortOnLockWait, rangeLockRole };
        const core = await this.#open(attemptSettings, attemptOperation, hooks);
        // A retry has been admitted before, and goes ahead of new calls.
        if (number > 1) attemptOperation.work.start();
        return {
          ...NO_PRETENURE,
          handle: createTransactionView(core),
          isRolledBack: () => core.isRolledBack,
          describeUnfinished: () =>
            describeUnfinished({
              startTs: core.txn.startTs,
              lockWaits: this.#dependencies.locks.lockWaits.list(),
              calls: core.callNames,
              revealKeys: session.settings.revealKeys,
            }),
          prepare: (attemptOperation) => hooks.prepare(core, attemptOperation),
          enclose: (callback) => hooks.enclose(callback),
          confirmReads: (attemptOperation) => confirmLockValues(core, attemptOperation),
          finish: (attemptOperation) => core.finish(attemptOperation),
          abandon: (reason, attemptOperation) => core.abandon(reason, attemptOperation),
        };
      },
      onRetry: (error, attempt, waitMs) =>
        session.settings.observe({
          type: "retry",
          operation: "transaction",
          reason: error.kind,
          attempt,
          waitMs,
        }),
    }, operation);
  }

  async #open(
    settings: TxnSettings,
    operation: Operation,
    hooks?: Reservation,
  ): Promise<TransactionCore> {
    const { pipelining } = this.#dependencies;
    if (settings.pipelined !== undefined && pipelining === undefined) {
      throw new TypeError('Cannot use "pipelined" with connectTxn(): use connect()');
    }
    const { details } = settings;
    // The time spent in the transaction's calls also counts toward the enclosing operation.
    const { times } = operation;
    // The deadline of `begin()` does not apply to the transaction.
    const work = operation.work = new Work(operation.name === "begin" ? NO_DEADLINE : operation.deadline);
    const timedSession = { ...this.#admittedSession, times, work };
    const session = details === undefined ? timedSession : instrumentSession(timedSession, details);
    const locks = details === undefined
      ? this.#dependencies.locks
      : instrumentLockResolver(this.#dependencies.locks, { session, details });
    const { clock } = session.settings.environment;
    const { safePoint } = this.#dependencies;
    safePoint.prepare(settings.startTs);
    details?.addAttempt();
    // Read the clock before the TSO request, so that the transaction's age is never underestimated.
    const beganAt = clock.now();
    const startedAt = new Instant(clock);
    // Allocate a new startTs even to read an older snapshot. TiKV identifies a transaction by its startTs,
    // and would confuse the writes and locks of two that share one.
    const startTs = await measureStep(
      { details, session },
      { step: "begin" },
      () => session.oracle.timestamp(operation),
    );
    const { startTs: readTs = startTs } = settings;
    await this.#dependencies.clock.assertPast(readTs, operation, "begin at");
    const readSettings = {
      ...txnSnapshotSettings(settings.context, settings.routes),
      details: details?.reads,
      waitsForTso: true,
    };
    // A pipelined transaction must not block on the locks that it has flushed.
    const resolvedLocks = settings.pipelined && [startTs];
    const committedLocks = hooks?.committedLocks(readTs);
    const snapshotSettings = (resolvedLocks ?? committedLocks)?.length
      ? { ...readSettings, context: { ...readSettings.context, resolvedLocks, committedLocks } }
      : readSettings;
    const txn: TxnContext = {
      ...NO_PRETENURE,
      session,
      locks,
      startTs,
      beganAt,
      context: settings.context,
      writeContext: settings.writeContext,
      minCommitTs: new MinCommitTs(),
      isSerializable: settings.isSerializable,
      lockTtlMs: hooks?.hasPreLocks === true ? PRE_LOCK_TTL_MS : undefined,
      onLockWait: hooks && (() => hooks.release({ isWaiting: true })),
      onBackground: hooks === undefined ? settings.onBackground : (task) => {
        hooks.onBackground(task);
        settings.onBackground?.(task);
      },
      checkSafePoint: (commitOperation) => {
        const ageMs = startedAt.ageMs + physicalMsOf(startTs) - physicalMsOf(readTs);
        return safePoint.checkCommit(readTs, ageMs, commitOperation);
      },
      runInNewTxn: (body) => this.#runInNewTxn(body),
      resolveOutcome: (primary, options) => this.#resolveOutcome({ startTs, primary }, options),
      forceOutcome: (primary, operation) => this.#forceOutcome({ startTs, primary }, operation),
    };
    return new TransactionCore({
      txn,
      settings,
      hooks,
      readTs,
      pipelining,
      defaults: this.#defaults,
      snapshotAt: (ts) => new SnapshotReads(this.#dependencies, ts, snapshotSettings),
      validationSource: (ts, limitLockWait) =>
        new SnapshotReads({ ...this.#dependencies, limitLockWait }, ts, {
          ...readSettings,
          context: { ...readSettings.context, resolvedLocks: [startTs] },
          routes: undefined,
          cacheBytes: 0,
        }),
    });
  }

  #runInNewTxn(body: (txn: Transaction) => Promise<void>): Promise<void> {
    // This runs on behalf of a transaction that has already begun, so it is allowed during a graceful close.
    // It does not inherit that transaction's signal, because other transactions may await its result too.
    const { timeoutMs } = this.#defaults;
    return new Transactions({ ...this.#dependencies, session: this.#admittedSession }, { timeoutMs }).run(
      body,
      {
        isolation: "snapshot",
      },
    );
  }

  async #resolveOutcome(
    txn: { readonly startTs: bigint; readonly primary: Uint8Array },
    options: CallOptions | undefined,
  ): Promise<WriteOutcome> {
    const start = { name: "resolve", options, defaults: { timeoutMs: this.#defaults.timeoutMs } };
    return await runOperation(
      this.#admittedSession,
      start,
      (operation) => this.#forceOutcome(txn, operation),
    );
  }

  async #forceOutcome(
    txn: { readonly startTs: bigint; readonly primary: Uint8Array },
    operation: Operation,
  ): Promise<WriteOutcome> {
    return toWriteOutcome(
      await this.#dependencies.locks.getOutcome({ ...txn, isAbandoned: true }, operation),
    );
  }
}

/** Such calls share their settings. `runOperation()` validates these options. */
function hasOnlyCallOptions(options: TransactionOptions): boolean {
  return options !== null && Object.getPrototypeOf(options) === Object.prototype &&
    Object.getOwnPropertyNames(options).every((name) => CALL_OPTION_NAMES.has(name));
}

const NO_DEADLINE = { at: Infinity, startedAt: 0 };
