// SPDX-License-Identifier: Apache-2.0
// The byte-level transaction: write buffer, locks and lifecycle. `view.ts` wraps it in the public API.
//
//   active -> committing -> committed | undetermined
//   active | committing -> rolling-back -> rolled-back
//
// - Commit starts only when no call is in flight, and no call starts once the state has left `active`.
// - An undetermined transaction is never rolled back directly, because its primary may be committed.
// - Once the committer has started, it cleans up the prewritten keys; until then this class releases the locks.

import { anySignal, onAborted } from "../../async/sync/abort.ts";
import { Canceler } from "../../async/sync/canceler.ts";
import type { Operation } from "../../async/operation/operation.ts";
import type { Timer } from "../../async/time/clock.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import type { IdleDetector } from "../../async/time/idle_detector.ts";
import { NO_PRETENURE } from "../../bytes/pretenure.ts";
import { TikvError } from "../../errors.ts";
import { observeCall, runOperation, spanFor } from "../../observe/lifecycle.ts";
import type { CallOptions, Timestamp } from "../../types.ts";
import type { TxnSession } from "../session.ts";
import type { TxnSettings } from "./options.ts";
import { WriteBuffer } from "../buffer/buffer.ts";
import { startInBackground } from "../background.ts";
import type { CommitState, CommitWait } from "../commit/commit_state.ts";
import { invokeCallback, type TxnContext } from "../context.ts";
import { Heartbeat, type KeepAliveOptions } from "../heartbeat.ts";
import type { FlagChange } from "../buffer/key_flags.ts";
import { measureStep } from "./instrument.ts";
import { type HeldLock, PessimisticLocks } from "../pessimistic/pessimistic.ts";
import type { Pipeline } from "../pipelined/pipeline.ts";
import type { PipelineFactory } from "../pipelined/source.ts";
import { ReadSet } from "../serializable/read_set.ts";
import type { ValidationSource } from "../serializable/validation.ts";
import * as states from "./state.ts";
import { notActiveError, type TransactionState } from "./state.ts";
import { type CommitContext, commitWrites } from "./commit.ts";
import type { AttemptHooks, CommitResult } from "./data.ts";
import { type TrackedCall, TransactionCalls } from "./calls.ts";
import type { TransactionStep } from "./details.ts";
import { confirmLockValues } from "../contention/pre_locks.ts";
import { TransactionReads } from "./reads.ts";
import type { SnapshotSource } from "./source.ts";
import { type WriteGuard, WriteGuards } from "./write_guards.ts";

/** Opens the snapshots that a transaction reads. */
export interface TransactionSnapshots {
  snapshotAt(ts: Timestamp): SnapshotSource;
  validationSource(...args: Parameters<ValidationSource>): ReturnType<ValidationSource>;
}

export interface TransactionCoreOptions {
  readonly txn: TxnContext<TxnSession>;
  readonly settings: TxnSettings;
  /** The start timestamp, or an earlier one from the `startTs` option. */
  readonly readTs: Timestamp;
  readonly defaults: CallOptions;
  readonly snapshots: TransactionSnapshots;
  readonly pipelining: PipelineFactory | undefined;
  readonly hooks?: AttemptHooks | undefined;
}

/** Owns a transaction's state machine (see `state.ts`) and releases its resources when it ends. */
export class TransactionCore implements CommitContext {
  readonly txn: TxnContext<TxnSession>;
  readonly settings: TxnSettings;
  readonly buffer: WriteBuffer;
  readonly locks: PessimisticLocks;
  readonly reads: TransactionReads;
  readonly pipeline: Pipeline | undefined;
  readonly hooks: AttemptHooks | undefined;
  readonly #snapshots: TransactionSnapshots;
  readonly #heartbeat: Heartbeat;
  readonly #defaults: CallOptions;
  /** Aborted when the transaction ends. Created lazily by the first async call. */
  #abortController: Canceler | undefined;
  readonly #calls = new TransactionCalls();
  #state: TransactionState = states.active();
  #commitState: CommitState | undefined;
  #commitDeadline: Deadline | undefined;
  #guards: WriteGuards | undefined;
  /** Unsubscribes from the client's `closing` signal. */
  #removeCloseListener: (() => void) | undefined;
  /** Keeps the client from becoming idle until the transaction ends. */
  #idleDetector: IdleDetector | undefined;
  #finalizer: Timer | undefined;
  #commitWait: CommitWait | undefined;
  #commitResult: Promise<CommitResult> | undefined;
  #rollback: Promise<void> | undefined;

  constructor(
    { txn, settings, readTs, defaults, snapshots, pipelining, hooks }: TransactionCoreOptions,
  ) {
    this.txn = txn;
    this.settings = settings;
    this.hooks = hooks;
    this.#snapshots = snapshots;
    const { limits, onMemoryChange } = settings;
    this.buffer = new WriteBuffer({
      maxEntryBytes: limits.maxEntryBytes,
      maxTotalBytes: limits.maxTotalBytes,
      maxKeys: limits.maxKeys,
      hint: bufferFullHint(settings),
      onMemoryChange: onMemoryChange &&
        (() => invokeCallback(txn, { name: "onMemoryChange", callback: onMemoryChange }, this.memoryBytes)),
    });
    const pipeline = this.pipeline = settings.pipelined &&
      this.#newPipeline(pipelining, () => snapshots.snapshotAt(readTs));
    this.#heartbeat = new Heartbeat(txn);
    this.locks = new PessimisticLocks({
      txn,
      heartbeat: this.#heartbeat,
      onHeld: (key, lock) => this.buffer.updateFlags(key, lockFlagChanges(lock)),
    });
    this.reads = new TransactionReads({
      txn,
      locks: this.locks,
      readTs,
      readSet: settings.isSerializable ? new ReadSet(settings.maxReadSetBytes) : undefined,
      snapshots: pipeline && pipelining
        ? { snapshotAt: (ts) => pipelining.wrapSource(pipeline, snapshots.snapshotAt(ts)) }
        : snapshots,
    });
    this.#defaults = defaults;
    this.#commitWait = settings.commitWait;
    this.#idleDetector = txn.session.running?.idleDetector;
    this.#idleDetector?.hold();
  }

  get state(): TransactionState {
    return this.#state;
  }

  get validationSource(): ValidationSource {
    return (ts, limitLockWait) => this.#snapshots.validationSource(ts, limitLockWait);
  }

  get locksWrites(): boolean {
    return this.settings.isPessimistic || this.reads.ts !== this.txn.startTs;
  }

  /** Whether the transaction is rolled back or rolling back. */
  get isRolledBack(): boolean {
    return this.#state.name === "rolled-back" || this.#state.name === "rolling-back";
  }

  get isReadOnly(): boolean {
    return this.keyCount === 0 && this.locks.size === 0;
  }

  /** The number of keys written or locked, including flushed ones. */
  get keyCount(): number {
    return this.buffer.keyCount + (this.pipeline?.keyCount ?? 0);
  }

  get sizeBytes(): number {
    return this.buffer.sizeBytes + (this.pipeline?.sizeBytes ?? 0);
  }

  get memoryBytes(): number {
    return this.buffer.memoryBytes + (this.pipeline?.memoryBytes ?? 0);
  }

  get callNames(): readonly string[] {
    return this.#calls.names;
  }

  assertActive(action: string): void {
    if (this.#state.name !== "active") throw notActiveError(action, this.#state);
    this.pipeline?.assertAlive();
  }

  /** Call defaults, with a signal that aborts when the transaction or the current statement ends. */
  get defaults(): CallOptions {
    const { signal, timeoutMs } = this.#defaults;
    const { signal: txnSignal } = this.#abortController ??= new Canceler();
    const otherSignal = anySignal(signal, this.reads.statement?.signal);
    return {
      ...NO_PRETENURE,
      timeoutMs,
      signal: otherSignal === undefined ? txnSignal : anySignal(otherSignal, txnSignal),
    };
  }

  /** Tracks an async call. Commit is rejected while it is in flight. */
  call<T>(call: TrackedCall, work: () => Promise<T>): Promise<T> {
    return this.#calls.begin(call, work);
  }

  /**
   * Rolls back a flushed pipelined transaction when `handle` is garbage-collected, which means that no view
   * of it is reachable. Otherwise the heartbeat would keep its locks alive for a day. Pessimistic
   * transactions are not rolled back, because an application may open one only to hold its locks.
   */
  rollBackOnGc(handle: object): void {
    const { pipeline, txn: { startTs, session } } = this;
    if (pipeline === undefined) return;
    const { environment: { clock }, observe } = session.settings;
    this.#finalizer = (clock.onCollected ?? clock.afterLife)?.call(clock, handle, async () => {
      // A caller may still be awaiting a read.
      await this.#calls.settled();
      if (this.#state.name !== "active" || !pipeline.hasFlushed) return;
      const message =
        `Transaction ${startTs} was rolled back: it was garbage-collected without commit() or rollback()`;
      observe({ type: "warning", message });
      this.fail(new TikvError("misuse", message));
    });
  }

  /** Runs an async call as an operation with the transaction's defaults. Throws if the transaction has ended. */
  run<T>(
    name: string,
    options: CallOptions | undefined,
    work: (operation: Operation) => Promise<T>,
  ): Promise<T> {
    this.assertActive(name);
    this.#rollBackOnClose();
    const start = { name, options, defaults: this.defaults };
    return runOperation(this.txn.session, start, work);
  }

  /** Runs a foreground step and records its duration in `details`. */
  measured<T>(step: TransactionStep, operation: Operation, work: () => Promise<T>): Promise<T> {
    const { details } = this.settings;
    return details === undefined
      ? work()
      : measureStep({ details, session: this.txn.session }, { step, operation }, work);
  }

  /** Runs the step that acquires pre-locks. */
  runLocking<T>(operation: Operation, work: () => Promise<T>): Promise<T> {
    this.#rollBackOnClose({ holdsLocks: true });
    return this.measured("lock", operation, work);
  }

  get guards(): WriteGuards | undefined {
    return this.#guards;
  }

  /** Registers a check of the stored value, which runs before the key's write is sent. */
  guard(key: Uint8Array, guard: WriteGuard): void {
    (this.#guards ??= new WriteGuards()).add(key, guard);
  }

  get commitWait(): CommitWait | undefined {
    return this.#commitWait;
  }

  keepAlive(primary: Uint8Array, options: KeepAliveOptions): void {
    this.#heartbeat.start(primary, options);
  }

  onCommitStart(commitState: CommitState): void {
    this.#commitState = commitState;
  }

  /** Raises the commit-wait timestamp. `timeoutMs`, if given, replaces the previous timeout. */
  commitAfter(wait: CommitWait, timeoutMs: number | undefined): void {
    const previous = this.#commitWait ?? wait;
    this.#commitWait = {
      untilTs: wait.untilTs > previous.untilTs ? wait.untilTs : previous.untilTs,
      timeoutMs: timeoutMs ?? previous.timeoutMs,
    };
  }

  /** Idempotent: later calls return the same promise. */
  commit(options?: CallOptions): Promise<CommitResult> {
    return this.#commitResult ??
      this.#startCommit(() =>
        runOperation(
          this.txn.session,
          { name: "txn.commit", options, defaults: this.#defaults },
          (operation) => this.#commitWrites(operation),
        )
      );
  }

  /**
   * Commits after the callback of `client.transaction()` returns, unless the callback has already committed
   * or rolled back.
   */
  finish(operation: Operation): Promise<unknown> {
    this.#calls.detach();
    if (this.#commitResult !== undefined) return this.#commitResult;
    if (this.#rollback !== undefined) {
      return this.#rollback.then(() => confirmLockValues(this, operation));
    }
    const { session } = this.txn;
    const commit = (): Promise<CommitResult> => this.#commitWrites(operation);
    const runInSpan = spanFor(session, "txn.commit");
    const traced = runInSpan === undefined ? commit : () => runInSpan(commit);
    return this.#startCommit(() => observeCall(session, "txn.commit", traced));
  }

  /** Releases the locks and discards the writes. Idempotent. */
  rollback(options?: CallOptions): Promise<void> {
    if (this.#rollback !== undefined) return this.#rollback;
    // A failed commit has already rolled back.
    if (this.#state.name === "rolled-back") return Promise.resolve();
    if (this.#state.name !== "active") return Promise.reject(notActiveError("roll back", this.#state));
    this.txn.session.running?.assertInScope();
    this.#transition(states.rollingBack());
    const start = { name: "txn.rollback", options, defaults: this.#defaults };
    return this.#rollback = this.#runRollback(
      (work) => runOperation(this.txn.session, start, work),
      undefined,
    );
  }

  /** Rolls back after a failure, in the background if the operation has expired or the client is closing. */
  async abandon(reason: unknown, operation: Operation): Promise<void> {
    this.#calls.detach();
    if (this.#state.name === "committing") await this.#commitResult?.catch(() => {});
    if (this.#state.name !== "active") return await this.#rollback;
    if (operation.deadline.isExpired() || this.txn.session.closing.aborted) return this.fail(reason);
    this.#transition(states.rollingBack(reason));
    this.#rollback = this.#runRollback(
      (work) => work(operation.fork({ isolatesUndetermined: true })),
      reason,
    );
    await this.#rollback;
  }

  /** Marks the transaction rolled back immediately, and releases its locks in the background. */
  fail(reason: unknown): void {
    if (this.#state.name !== "active") return;
    this.#transition(states.rollingBack(reason));
    this.#end();
    this.pipeline?.rollBack();
    if (this.#needsCleanup()) {
      startInBackground(this.txn, { kind: "release", budgetMs: ROLLBACK_TIMEOUT_MS }, async (operation) => {
        await this.#calls.settled();
        await this.locks.rollBack(operation, { isAwaited: false });
      });
    }
    this.#transition(states.rolledBack(reason));
  }

  /** Implements `await using`: rolls back unless a commit has started, and ignores a commit's error. */
  async dispose(): Promise<void> {
    if (this.#state.name === "committing") await this.#commitResult?.catch(() => {});
    else if (this.#state.name === "active" || this.#state.name === "rolling-back") {
      await this.rollback();
    }
  }

  #startCommit(run: () => Promise<CommitResult>): Promise<CommitResult> {
    if (this.#state.name !== "active") return Promise.reject(notActiveError("commit", this.#state));
    if (!this.#calls.isIdle) {
      const pendingNames = this.#calls.names.map((name) => `"${name}"`).join(", ");
      return Promise.reject(
        new TikvError("misuse", `Cannot commit: ${pendingNames} is still running; await every call first`),
      );
    }
    this.#transition(states.committing());
    return this.#commitResult = this.#commit(run);
  }

  async #commit(run: () => Promise<CommitResult>): Promise<CommitResult> {
    try {
      const result = await run();
      this.#transition(states.committed(result.commitTs));
      return result;
    } catch (error) {
      this.#onCommitFailure(error);
      throw error;
    } finally {
      this.#end();
    }
  }

  #commitWrites(operation: Operation): Promise<CommitResult> {
    this.#commitDeadline = operation.deadline;
    return this.measured("commit", operation, () => commitWrites(this, operation));
  }

  #onCommitFailure(error: unknown): void {
    if (
      this.#commitState?.undeterminedError !== undefined && error === this.#commitState.undeterminedError
    ) {
      this.#transition(states.undetermined(error));
      // PessimisticRollback does not affect prewritten locks, so it is safe here. It removes the remaining
      // pessimistic locks, which would block others until their TTL expires. A prewrite still in flight can
      // succeed without its pessimistic lock, if the key has no newer write.
      this.locks.rollBackInBackground("committed");
      this.#resolveUndetermined(this.#commitState, this.#commitDeadline);
    } else {
      this.#transition(states.rollingBack(error));
      this.pipeline?.rollBack();
      // Once started, the committer rolls back its own mutations.
      if (this.#commitState === undefined) this.locks.rollBackInBackground("undone");
      else this.locks.rollBackUndetermined("undone");
      this.#transition(states.rolledBack(error));
    }
  }

  /**
   * Resolves an undetermined transaction in the background, so that its locks do not block others until their
   * TTL expires. Its requests in flight may finish first; a later one fails on the rollback record.
   */
  #resolveUndetermined(commit: CommitState, deadline: Deadline | undefined): void {
    const { settings: { environment: { clock } }, closing, work } = this.txn.session;
    if (closing.aborted) return;
    const task = { kind: "clean-up", budgetMs: ROLLBACK_TIMEOUT_MS } as const;
    const resolve = (returned?: Promise<void>): void =>
      void startInBackground(this.txn, task, async (operation) => {
        // The wait is part of the task, so that `close()` lets it finish.
        const responseDeadline = operation.deadline.within(MAX_RESOLVE_DELAY_MS);
        if (returned !== undefined) await responseDeadline.race(returned, "await responses").catch(() => {});
        // If the store is overloaded, a check for every timeout would double its load.
        if (work?.hasLeftNoLock === true) return;
        await this.txn.forceOutcome(commit.options.primary, operation);
      });
    // A commit gives up before its deadline if there is no time for another attempt.
    const cause = commit.undeterminedError?.cause;
    const hasGivenUp = deadline?.isExpired() === true || (TikvError.is(cause) && cause.retry === "call");
    if (work !== undefined && hasGivenUp) {
      return resolve(
        work.abandonedWrites === 0 ? undefined : new Promise((done) => work.onWritesReturned = done),
      );
    }
    // The caller has not left, so a store reported that it may still apply the write.
    const timer = clock.timer(MAX_RESOLVE_DELAY_MS, () => (removeCloseListener(), resolve()), {
      background: true,
    });
    const removeCloseListener = onAborted(closing, () => timer.cancel());
  }

  async #runRollback(
    run: (work: (operation: Operation) => Promise<void>) => Promise<void>,
    reason: unknown,
  ): Promise<void> {
    this.#end();
    this.pipeline?.rollBack();
    if (this.#needsCleanup()) {
      try {
        // Wait for in-flight lock requests, so that their locks are released too.
        await run(async (operation) => {
          await operation.deadline.race(this.#calls.settled(), "wait for pending calls");
          await this.locks.rollBack(operation);
        });
      } catch (error) {
        // The heartbeat has stopped, so the locks expire even if this fails too.
        this.locks.rollBackInBackground("undone");
        const message = "Failed to release the locks of a transaction in time; continuing in the background";
        this.txn.session.settings.observe({ type: "warning", message, cause: error });
      }
    }
    this.#transition(states.rolledBack(reason));
  }

  /** Whether the transaction may hold locks or has calls in flight. */
  #needsCleanup(): boolean {
    return this.locks.mayHold || !this.#calls.isIdle;
  }

  /** Stops the heartbeat and the pipeline, aborts in-flight calls and frees the buffered values. */
  #end(): void {
    const state = this.#state;
    if (state.name === "rolling-back" || state.name === "rolled-back") {
      this.hooks?.onRollback(this, state.cause);
    }
    if (this.isReadOnly) this.txn.session.work?.onReadOnlyEnd();
    this.#idleDetector?.release();
    this.#idleDetector = undefined;
    this.#finalizer?.cancel();
    this.#heartbeat.close();
    this.pipeline?.stop();
    this.#calls.detach();
    // Constructing an error is expensive, so use a shared one if no call is in flight to receive it.
    this.#abortController?.abort(
      this.#calls.isIdle ? END_REASON : notActiveError("finish the call", this.#state),
    );
    // Free the values, in case the caller keeps a reference to the finished transaction.
    this.buffer.discardValues();
    this.#guards = undefined;
    this.reads.readSet?.drop();
    this.#removeCloseListener?.();
  }

  #newPipeline(
    pipelining: PipelineFactory | undefined,
    snapshot: () => SnapshotSource,
  ): Pipeline | undefined {
    const { pipelined, noWait, assertionLevel, onMemoryChange } = this.settings;
    if (pipelined === undefined) return undefined;
    return pipelining?.create({
      txn: this.txn,
      settings: pipelined,
      buffer: this.buffer,
      noWait,
      assertionLevel,
      beforeFlush: (writes, operation) => this.#guards?.check(writes, snapshot(), operation),
      onStart: () => this.#rollBackOnClose(),
      onMemoryChange: () => {
        if (onMemoryChange === undefined) return;
        invokeCallback(this.txn, { name: "onMemoryChange", callback: onMemoryChange }, this.memoryBytes);
      },
    });
  }

  /** Rolls back when the client closes, if the transaction holds locks. */
  #rollBackOnClose({ holdsLocks = this.settings.isPessimistic } = {}): void {
    if (this.#removeCloseListener !== undefined || (!holdsLocks && this.pipeline?.hasFlushed !== true)) {
      return;
    }
    const { closing } = this.txn.session;
    this.#removeCloseListener = onAborted(closing, () => this.fail(closing.reason));
  }

  #transition(state: TransactionState): void {
    this.#state = states.transition(this.#state, state);
  }
}

function bufferFullHint({ pipelined, isPessimistic }: TxnSettings): string | undefined {
  if (pipelined !== undefined) return "await txn.ready() between writes to let the buffer drain";
  return isPessimistic ? undefined : "{ pipelined: true } allows larger transactions";
}

function lockFlagChanges({ exists, isShared }: HeldLock): FlagChange[] {
  const mode = isShared ? "locked-in-share-mode" : "locked";
  return exists === undefined ? [mode] : [mode, exists ? "locked-value-exists" : "locked-value-missing"];
}

/** The longest wait for the responses of an undetermined commit, before it is resolved. */
const MAX_RESOLVE_DELAY_MS = 5_000;
/** client-go's backoff budget for PessimisticRollback. */
const ROLLBACK_TIMEOUT_MS = 20_000;

/** The abort reason for prefetches, which the caller never sees. */
const END_REASON = new DOMException("The transaction has ended", "AbortError");
