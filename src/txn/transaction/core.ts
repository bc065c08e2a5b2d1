// SPDX-License-Identifier: Apache-2.0
// One transaction in bytes: its buffer, its locks, its state. What users see is in `view.ts`.

import { onAborted } from "../../async/abort_listeners.ts";
import type { Operation } from "../../async/operation.ts";
import type { Timer } from "../../async/clock.ts";
import type { Idleness } from "../../async/idleness.ts";
import { YOUNG } from "../../bytes/young_array.ts";
import { TikvError } from "../../errors.ts";
import { eitherOf, runOperation, spanFor, told } from "../../plan/session.ts";
import type { CallOptions, Timestamp } from "../../types.ts";
import type { TxnSettings } from "./options.ts";
import { WriteBuffer } from "../buffer/buffer.ts";
import { startInBackground } from "../background.ts";
import type { CommitRun, CommitWait } from "../commit/run.ts";
import type { TxnIdentity } from "../identity.ts";
import { tellCaller } from "../tell_caller.ts";
import { Heartbeat } from "../heartbeat.ts";
import type { FlagChange } from "../buffer/key_flags.ts";
import { measured } from "./measured.ts";
import type { HeldLock } from "../pessimistic/held_locks.ts";
import type { Pipeline } from "../pipelined/pipeline.ts";
import type { Pipelining } from "../pipelined/pipelining.ts";
import { PessimisticLocks } from "../pessimistic/pessimistic.ts";
import { ReadSet } from "../serializable/read_set.ts";
import type { ValidationSource } from "../serializable/validation.ts";
import * as states from "./state.ts";
import { overError, type TransactionState } from "./state.ts";
import { type NotedCall, TransactionCalls } from "./calls.ts";
import { type CommitSource, commitWrites } from "./commit.ts";
import type { AttemptHooks, CommitResult, TransactionData } from "./data.ts";
import type { TransactionStep } from "./details.ts";
import { lockAhead } from "../contention/lock_ahead.ts";
import { TransactionReads } from "./reads.ts";
import type { SnapshotSource } from "./source.ts";
import { type WriteGuard, WriteGuards } from "./write_guards.ts";

/** What a transaction is made of. */
export interface TransactionParts {
  readonly txn: TxnIdentity;
  readonly settings: TxnSettings;
  /** The moment that it reads: its start, or one before that. */
  readonly readTs: Timestamp;
  readonly defaults: CallOptions;
  readonly snapshotAt: (ts: Timestamp) => SnapshotSource;
  readonly validationSource: ValidationSource;
  readonly pipelining: Pipelining | undefined;
  readonly hooks?: AttemptHooks | undefined;
}

/** The life of one transaction. */
export class TransactionCore implements TransactionData {
  readonly txn: TxnIdentity;
  readonly settings: TxnSettings;
  readonly buffer: WriteBuffer;
  readonly locks: PessimisticLocks;
  readonly reads: TransactionReads;
  readonly validationSource: ValidationSource;
  readonly pipeline: Pipeline | undefined;
  readonly hooks: AttemptHooks | undefined;
  readonly #heartbeat: Heartbeat;
  readonly #defaults: CallOptions;
  /** Aborted when the transaction is over; made when somebody begins to wait for something. */
  #over: AbortController | undefined;
  readonly #calls = new TransactionCalls();
  #state: TransactionState = states.active();
  #run: CommitRun | undefined;
  #guards: WriteGuards | undefined;
  /** Set while it would be told that the client is closed. */
  #stopWatching: (() => void) | undefined;
  /** Held until it ends. */
  #idleness: Idleness | undefined;
  #afterLife: Timer | undefined;
  #commitWait: CommitWait | undefined;
  #ending: Promise<CommitResult> | undefined;
  #rollback: Promise<void> | undefined;

  constructor(
    { txn, settings, readTs, defaults, snapshotAt, validationSource, pipelining, hooks }: TransactionParts,
  ) {
    this.txn = txn;
    this.settings = settings;
    this.hooks = hooks;
    this.validationSource = validationSource;
    const { limits, onMemoryChange } = settings;
    this.buffer = new WriteBuffer({
      ...limits,
      advice: adviceFor(settings),
      onMemoryChange: onMemoryChange &&
        (() => tellCaller(txn, { name: "onMemoryChange", callback: onMemoryChange }, this.memoryBytes)),
    });
    const pipeline = this.pipeline = this.#newPipeline(pipelining, () => snapshotAt(readTs));
    this.#heartbeat = new Heartbeat(txn);
    this.locks = new PessimisticLocks({
      txn,
      heartbeat: this.#heartbeat,
      onHeld: (key, lock) => this.buffer.updateFlags(key, flagsOf(lock)),
    });
    this.reads = new TransactionReads({
      ...YOUNG,
      txn,
      locks: this.locks,
      readTs,
      readSet: settings.isSerializable ? new ReadSet(settings.maxReadSetBytes) : undefined,
      snapshotAt: pipeline && pipelining
        ? (ts) => pipelining.sourceOver(pipeline, snapshotAt(ts))
        : snapshotAt,
    });
    this.#defaults = defaults;
    this.#commitWait = settings.commitWait;
    this.#idleness = txn.session.running?.idleness;
    this.#idleness?.hold();
  }

  get state(): TransactionState {
    return this.#state;
  }

  /** Whether its writes have pessimistic locks when it is committed. */
  get commitsLocked(): boolean {
    return this.settings.isPessimistic || this.reads.ts !== this.txn.startTs;
  }

  /** Whether there is nothing of it that could be committed, now or later. */
  get isUndone(): boolean {
    return this.#state.name === "rolled-back" || this.#state.name === "rolling-back";
  }

  /** Whether nothing was written nor locked. */
  get isReadOnly(): boolean {
    return this.keyCount === 0 && (!this.settings.isPessimistic || this.locks.size === 0);
  }

  /** Keys that it has written or locked. */
  get keyCount(): number {
    return this.buffer.keyCount + (this.pipeline?.keyCount ?? 0);
  }

  /** Bytes of what it has written. */
  get sizeBytes(): number {
    return this.buffer.sizeBytes + (this.pipeline?.sizeBytes ?? 0);
  }

  /** Bytes of memory that its writes take. */
  get memoryBytes(): number {
    return this.buffer.memoryBytes + (this.pipeline?.memoryBytes ?? 0);
  }

  /** The names of the calls that its user awaits. */
  get callNames(): readonly string[] {
    return this.#calls.names;
  }

  /** Throws when the transaction is over, or about to be. */
  assertActive(what: string): void {
    if (this.#state.name !== "active") throw overError(what, this.#state);
    this.pipeline?.assertAlive();
  }

  /** The defaults of calls that end with the transaction. */
  get defaults(): CallOptions {
    const { signal, timeoutMs } = this.#defaults;
    const { signal: end } = this.#over ??= new AbortController();
    const over = eitherOf(end, this.reads.statement?.over);
    return { timeoutMs, signal: eitherOf(signal, over) };
  }

  /** Begins a call that its user awaits. The commit refuses to go on while it runs. */
  call<T>(call: NotedCall, work: () => Promise<T>): Promise<T> {
    return this.#calls.begin(call, work);
  }

  /**
   * Undoes what a pipelined transaction has flushed when nobody can commit it any more: its locks would be kept
   * alive for a day. Locks that a pessimistic one has taken stay, as they may be all that it is there for.
   *
   * @param handle what everybody has who can end it
   */
  endAfter(handle: object): void {
    const { pipeline, txn: { startTs, session } } = this;
    if (pipeline === undefined) return;
    const { environment: { clock }, observe } = session.settings;
    this.#afterLife = clock.afterLife?.(handle, async () => {
      // Somebody may wait for what it reads.
      await this.#calls.settled();
      if (this.#state.name !== "active" || !pipeline.hasFlushed) return;
      const message =
        `Transaction ${startTs} was rolled back: it was garbage-collected without commit() or rollback()`;
      observe({ type: "warning", message });
      this.fail(new TikvError("misuse", message));
    });
  }

  /** Does one awaited call as an operation. */
  async run<T>(
    name: string,
    options: CallOptions | undefined,
    work: (operation: Operation) => Promise<T>,
  ): Promise<T> {
    this.assertActive(name);
    this.#watchClosing();
    const start = { name, options, defaults: this.defaults };
    return await runOperation(this.txn.session, start, work);
  }

  /** Does a step that the caller waits for; see `details`. */
  measured<T>(step: TransactionStep, operation: Operation, work: () => Promise<T>): Promise<T> {
    const { details } = this.settings;
    return measured({ details, session: this.txn.session }, { ...YOUNG, step, operation }, work);
  }

  /** Locks keys before anything is read, and reads from then on at the moment of the locks. */
  async lockAhead(keys: readonly Uint8Array[], operation: Operation): Promise<void> {
    this.#watchClosing({ holdsLocks: true });
    await this.measured("lock", operation, () => lockAhead(this, keys, operation));
  }

  get guards(): WriteGuards | undefined {
    return this.#guards;
  }

  /** Has the value that a buffered write replaces checked before the write is sent. */
  guard(key: Uint8Array, guard: WriteGuard): void {
    (this.#guards ??= new WriteGuards()).add(key, guard);
  }

  /** Adds to what the commit has to wait for; `timeoutMs` is what the caller gave for it. */
  commitAfter(wait: CommitWait, timeoutMs: number | undefined): void {
    const before = this.#commitWait ?? wait;
    this.#commitWait = {
      untilTs: wait.untilTs > before.untilTs ? wait.untilTs : before.untilTs,
      timeoutMs: timeoutMs ?? before.timeoutMs,
    };
  }

  /** Commits, as one call of the user's. Called again it is the same commit. */
  commit(options?: CallOptions): Promise<CommitResult> {
    return this.#ending ??
      this.#begin((work) =>
        runOperation(this.txn.session, { name: "txn.commit", options, defaults: this.#defaults }, work)
      );
  }

  /** Ends the transaction as a body that is done wants it: by its own end, or with a commit. */
  async finish(operation: Operation): Promise<void> {
    this.#calls.forget();
    if (this.#ending === undefined && this.#rollback !== undefined) return await this.#rollback;
    await (this.#ending ??
      this.#begin((work) => {
        const commit = () => work(operation);
        const inSpan = spanFor(this.txn.session, "txn.commit");
        return told(this.txn.session, "txn.commit", inSpan === undefined ? commit : () => inSpan(commit));
      }));
  }

  /** Takes the locks away and forgets the writes. Called again it is the same rollback. */
  rollback(options?: CallOptions): Promise<void> {
    if (this.#rollback !== undefined) return this.#rollback;
    // A commit that has failed has done it already.
    if (this.#state.name === "rolled-back") return Promise.resolve();
    if (this.#state.name !== "active") return Promise.reject(overError("roll back", this.#state));
    this.txn.session.running?.assertInScope();
    this.#move(states.rollingBack());
    const start = { name: "txn.rollback", options, defaults: this.#defaults };
    return this.#rollback = this.#release(
      (work) => runOperation(this.txn.session, start, work),
      undefined,
    );
  }

  /** Ends the transaction for a reason, within an operation that may be over itself. */
  async abandon(reason: unknown, operation: Operation): Promise<void> {
    this.#calls.forget();
    if (this.#state.name === "committing") await this.#ending?.catch(() => {});
    if (this.#state.name !== "active") return await this.#rollback;
    if (operation.deadline.isOver() || this.txn.session.closing.aborted) return this.fail(reason);
    this.#move(states.rollingBack(reason));
    this.#rollback = this.#release((work) => work(operation.fork({ isolatesUndetermined: true })), reason);
    await this.#rollback;
  }

  /** Ends the transaction for a reason at once; its locks are taken away in the background. */
  fail(reason: unknown): void {
    if (this.#state.name !== "active") return;
    this.#move(states.rollingBack(reason));
    this.#end();
    this.pipeline?.undo();
    if (this.#hasLoose) {
      startInBackground(this.txn, { kind: "release", budgetMs: ROLLBACK_MS }, async (operation) => {
        await this.#calls.settled();
        await this.locks.release(operation);
      });
    }
    this.#move(states.rolledBack(reason));
  }

  /** At the end of a scope: what is not committed is rolled back, and nothing is thrown. */
  async dispose(): Promise<void> {
    if (this.#state.name === "committing") await this.#ending?.catch(() => {});
    else if (this.#state.name === "active" || this.#state.name === "rolling-back") {
      await this.rollback();
    }
  }

  #begin(run: (work: (operation: Operation) => Promise<CommitResult>) => Promise<CommitResult>): Promise<
    CommitResult
  > {
    if (this.#state.name !== "active") return Promise.reject(overError("commit", this.#state));
    const { names } = this.#calls;
    if (names.length > 0) {
      const left = names.map((name) => `"${name}"`).join(", ");
      return Promise.reject(
        new TikvError("misuse", `Cannot commit: ${left} is still running; await every call first`),
      );
    }
    this.#move(states.committing());
    return this.#ending = this.#commit(run);
  }

  async #commit(
    run: (work: (operation: Operation) => Promise<CommitResult>) => Promise<CommitResult>,
  ): Promise<CommitResult> {
    try {
      const source: CommitSource = {
        ...YOUNG,
        data: this,
        commitWait: this.#commitWait,
        keepAlive: (primary, options) => this.#heartbeat.start(primary, options),
        onRun: (started) => this.#run = started,
      };
      const result = await run((operation) =>
        this.measured("commit", operation, () => commitWrites(source, operation))
      );
      this.#move(states.committed(result.commitTs));
      return result;
    } catch (error) {
      if (this.#run?.doubt !== undefined && error === this.#run.doubt) {
        this.#move(states.undetermined(error));
        // What has been written stays; what has not would keep others away for as long as its lock lives. A
        // prewrite that is still on its way needs no lock where nobody has written meanwhile.
        this.locks.releaseInBackground("committed");
        this.#settle(this.#run.options.primary);
      } else {
        this.#move(states.rollingBack(error));
        this.pipeline?.undo();
        // The committer cleans up what it knows of, once there is one.
        if (this.#run === undefined) this.locks.releaseInBackground("undone");
        else this.locks.releaseDoubtful("undone");
        this.#move(states.rolledBack(error));
      }
      throw error;
    } finally {
      this.#end();
    }
  }

  /**
   * Ends in the background what nobody knows the end of: its locks would keep others away for as long as they
   * live. What is on its way has time to arrive before that.
   */
  #settle(primary: Uint8Array): void {
    const { settings: { environment: { clock } }, closing } = this.txn.session;
    if (closing.aborted) return;
    const stopListening = onAborted(closing, () => timer.cancel());
    const timer = clock.timer(LATE_MS, () => {
      stopListening();
      void startInBackground(this.txn, { kind: "clean-up", budgetMs: ROLLBACK_MS }, async (operation) => {
        await this.txn.settle(primary, operation);
      });
    }, { background: true });
  }

  async #release(
    run: (work: (operation: Operation) => Promise<void>) => Promise<void>,
    reason: unknown,
  ): Promise<void> {
    this.#end();
    this.pipeline?.undo();
    if (this.#hasLoose) {
      try {
        // A lock that is still being taken is given back with the others.
        await run(async (operation) => {
          await operation.deadline.race(this.#calls.settled(), "wait for pending calls");
          await this.locks.release(operation);
        });
      } catch (error) {
        // Nobody keeps them alive, so they go away by themselves if that does not help either.
        this.locks.releaseInBackground("undone");
        const message = "Failed to release the locks of a transaction in time; continuing in the background";
        this.txn.session.settings.observe({ type: "warning", message, cause: error });
      }
    }
    this.#move(states.rolledBack(reason));
  }

  /** Whether something of it has to be looked after when it is over. */
  get #hasLoose(): boolean {
    return this.locks.mayHold || this.#calls.names.length > 0;
  }

  /** Ends what runs and lets nothing begin any more. */
  #end(): void {
    const state = this.#state;
    if (state.name === "rolling-back" || state.name === "rolled-back") {
      this.hooks?.onRollback(this, state.cause);
    }
    this.#idleness?.release();
    this.#idleness = undefined;
    this.#afterLife?.cancel();
    this.#heartbeat.close();
    this.pipeline?.stop();
    this.#calls.forget();
    // Mostly nobody is there to be told why, and an error of its own would be the dearest part of the end.
    this.#over?.abort(this.#calls.isIdle ? OVER : overError("go on", this.#state));
    // Whoever keeps a handle that is over does not keep what it has written.
    this.buffer.discardValues();
    this.#guards = undefined;
    this.reads.readSet?.drop();
    this.#stopWatching?.();
  }

  #newPipeline(pipelining: Pipelining | undefined, snapshot: () => SnapshotSource): Pipeline | undefined {
    const { pipelined, failsOnLock, assertionLevel, onMemoryChange } = this.settings;
    if (pipelined === undefined) return undefined;
    return pipelining?.create({
      txn: this.txn,
      settings: pipelined,
      buffer: this.buffer,
      failsOnLock,
      assertionLevel,
      beforeFlush: (writes, operation) => this.#guards?.check(writes, snapshot(), operation),
      onStart: () => this.#watchClosing(),
      onMemoryChange: () => {
        if (onMemoryChange === undefined) return;
        tellCaller(this.txn, { name: "onMemoryChange", callback: onMemoryChange }, this.memoryBytes);
      },
    });
  }

  /** A client that is closed takes the locks of what is still going on away. */
  #watchClosing({ holdsLocks = this.settings.isPessimistic } = {}): void {
    if (this.#stopWatching !== undefined || (!holdsLocks && this.pipeline?.hasFlushed !== true)) return;
    const { closing } = this.txn.session;
    this.#stopWatching = onAborted(closing, () => this.fail(closing.reason));
  }

  #move(state: TransactionState): void {
    this.#state = states.moveTransaction(this.#state, state);
  }
}

/** What helps against a full buffer. */
function adviceFor({ pipelined, isPessimistic }: TxnSettings): string | undefined {
  if (pipelined !== undefined) return "await txn.ready() between writes to let the buffer drain";
  return isPessimistic ? undefined : "{ pipelined: true } allows larger transactions";
}

function flagsOf({ exists, isShared }: HeldLock): FlagChange[] {
  const flags: FlagChange[] = [isShared ? "locked-in-share-mode" : "locked"];
  if (exists !== undefined) flags.push(exists ? "locked-value-exists" : "locked-value-missing");
  return flags;
}

/** Requests of a commit that was given up seldom arrive later than this. */
const LATE_MS = 5_000;
/** client-go's `PessimisticRollback` budget. */
const ROLLBACK_MS = 20_000;

/** Ends what was read ahead of the user, who is not told of it. */
const OVER = new DOMException("The transaction has ended", "AbortError");
