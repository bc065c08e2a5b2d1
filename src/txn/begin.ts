// SPDX-License-Identifier: Apache-2.0
// Begins a transaction: takes its start timestamp, and connects it to the client.

import type { Operation } from "../async/operation/operation.ts";
import { Work } from "../async/operation/work.ts";
import { Instant } from "../async/time/clock.ts";
import type { WriteOutcome } from "../errors.ts";
import { runOperation } from "../observe/lifecycle.ts";
import type { ContextFields } from "../rpc/commands/context.ts";
import { type CallOptions, physicalMsOf, type Timestamp } from "../types.ts";
import { MinCommitTs } from "./commit/limits.ts";
import type { ClientContention } from "./contention/client_contention.ts";
import { PRE_LOCK_TTL_MS } from "./contention/pre_locks.ts";
import type { Reservation } from "./contention/reservation.ts";
import type { BackgroundTask, TxnContext, WriteLockResolver } from "./context.ts";
import type { LockWaitLimit } from "./locks/resolve_pass.ts";
import { toWriteOutcome } from "./locks/txn_status.ts";
import type { PipelineFactory } from "./pipelined/source.ts";
import type { TxnSession } from "./session.ts";
import type { SnapshotDependencies } from "./snapshot/snapshot_context.ts";
import { type SnapshotSettings, txnSnapshotSettings } from "./snapshot/snapshot_options.ts";
import { SnapshotReads } from "./snapshot/snapshot_reads.ts";
import type { Transaction } from "./transaction/api.ts";
import { TransactionCore, type TransactionSnapshots } from "./transaction/core.ts";
import { instrumentLockResolver, instrumentSession, measureStep } from "./transaction/instrument.ts";
import type { TxnSettings } from "./transaction/options.ts";

export interface TransactionsDependencies extends SnapshotDependencies {
  readonly session: TxnSession;
  /** Undefined for `connectTxn()` clients, which do not support pipelined transactions. */
  readonly pipelining?: PipelineFactory | undefined;
}

/** What the transactions of one client, or of one of its views, share. */
export interface TransactionHost {
  readonly dependencies: TransactionsDependencies;
  readonly defaults: CallOptions;
  /** The session for transactions that have already begun. It still accepts calls during a graceful close. */
  readonly session: TxnSession;
  readonly contention: ClientContention;
  /** Implements `TxnContext.runInNewTxn()`. */
  runInNewTxn(body: (txn: Transaction) => Promise<void>): Promise<void>;
}

export interface BeginArguments<T> {
  readonly settings: TxnSettings;
  /** Set for an attempt of `client.transaction()`. */
  readonly hooks?: Reservation | undefined;
  /** Returns the result of `beginTransaction()`. */
  onBegun(core: TransactionCore, operation: Operation): T;
}

/** May throw synchronously. */
export function beginTransaction<T>(
  host: TransactionHost,
  start: BeginArguments<T>,
  operation: Operation,
): Promise<T> {
  const { settings, hooks } = start;
  const { pipelining, safePoint, clock: lockClock } = host.dependencies;
  if (settings.pipelined !== undefined && pipelining === undefined) {
    throw new TypeError('Cannot use "pipelined" with connectTxn(): use connect()');
  }
  const { details } = settings;
  const session = createSession(host, settings, operation);
  safePoint.prepare(settings.startTs);
  details?.addAttempt();
  // Read the clock before the TSO request, so that the transaction's age is never underestimated.
  const startedAt = new Instant(session.settings.environment.clock);
  // Allocate a new startTs even to read an older snapshot. TiKV identifies a transaction by its startTs, and
  // would confuse the writes and locks of two that share one.
  const pendingTs = details === undefined
    ? session.oracle.timestamp(operation)
    : measureStep({ details, session }, { step: "begin" }, () => session.oracle.timestamp(operation));
  const open = (startTs: Timestamp): T => {
    const { startTs: readTs = startTs } = settings;
    const txn = new ClientTxnContext(host, { settings, hooks, session, startTs, readTs, startedAt });
    const { defaults } = host;
    return start.onBegun(
      new TransactionCore({ txn, settings, hooks, readTs, pipelining, defaults, snapshots: txn }),
      operation,
    );
  };
  const { startTs: olderTs } = settings;
  if (olderTs === undefined) return pendingTs.then(open);
  return pendingTs.then(async (startTs) => {
    await lockClock.assertPast(olderTs, operation, "begin at");
    return open(startTs);
  });
}

function createSession(host: TransactionHost, { details }: TxnSettings, operation: Operation): TxnSession {
  // The deadline of `begin()` does not apply to the transaction.
  const work = operation.work = new Work(operation.name === "begin" ? NO_DEADLINE : operation.deadline);
  work.idleSince = operation.deadline.clock.now();
  // The time spent in the transaction's calls also counts toward the enclosing operation.
  const session = { ...host.session, times: operation.times, work };
  return details === undefined ? session : instrumentSession(session, details);
}

interface BegunTransaction extends Pick<BeginArguments<unknown>, "settings" | "hooks"> {
  readonly session: TxnSession;
  readonly startTs: Timestamp;
  readonly readTs: Timestamp;
  readonly startedAt: Instant;
}

class ClientTxnContext implements TxnContext<TxnSession>, TransactionSnapshots {
  readonly session: TxnSession;
  readonly locks: WriteLockResolver;
  readonly startTs: Timestamp;
  readonly context: ContextFields | undefined;
  readonly writeContext: ContextFields | undefined;
  readonly minCommitTs = new MinCommitTs();
  readonly isSerializable: boolean;
  readonly lockTtlMs: number | undefined;
  readonly #host: TransactionHost;
  readonly #settings: TxnSettings;
  readonly #hooks: Reservation | undefined;
  readonly #readTs: Timestamp;
  readonly #startedAt: Instant;
  readonly #committedLocks: bigint[] | undefined;

  constructor(
    host: TransactionHost,
    { settings, hooks, session, startTs, readTs, startedAt }: BegunTransaction,
  ) {
    const { locks } = host.dependencies;
    const { details } = settings;
    this.session = session;
    this.locks = details === undefined ? locks : instrumentLockResolver(locks, { session, details });
    this.startTs = startTs;
    this.context = settings.context;
    this.writeContext = settings.writeContext;
    this.isSerializable = settings.isSerializable;
    this.lockTtlMs = hooks?.hasPreLocks === true ? PRE_LOCK_TTL_MS : undefined;
    this.#host = host;
    this.#settings = settings;
    this.#hooks = hooks;
    this.#readTs = readTs;
    this.#startedAt = startedAt;
    this.#committedLocks = hooks?.committedLocks(readTs);
  }

  get beganAt(): number {
    return this.#startedAt.at;
  }

  onLockWait(): void {
    this.#hooks?.release({ isWaiting: true });
  }

  onBackground(task: BackgroundTask): void {
    this.#hooks?.onBackground(task);
    const { onBackground } = this.#settings;
    onBackground?.(task);
  }

  checkSafePoint(operation: Operation): void | Promise<void> {
    const readTs = this.#readTs;
    const lagMs = readTs === this.startTs ? 0 : physicalMsOf(this.startTs) - physicalMsOf(readTs);
    return this.#host.dependencies.safePoint.checkCommit(readTs, this.#startedAt.ageMs + lagMs, operation);
  }

  runInNewTxn(body: (txn: Transaction) => Promise<void>): Promise<void> {
    return this.#host.runInNewTxn(body);
  }

  async resolveOutcome(primary: Uint8Array, options?: CallOptions): Promise<WriteOutcome> {
    const start = { name: "resolve", options, defaults: { timeoutMs: this.#host.defaults.timeoutMs } };
    return await runOperation(
      this.#host.session,
      start,
      (operation) => this.forceOutcome(primary, operation),
    );
  }

  async forceOutcome(primary: Uint8Array, operation: Operation): Promise<WriteOutcome> {
    const txn = { startTs: this.startTs, primary, isAbandoned: true };
    return toWriteOutcome(await this.#host.dependencies.locks.getOutcome(txn, operation));
  }

  snapshotAt(ts: Timestamp): SnapshotReads {
    const settings = this.#snapshotSettings();
    // A pipelined transaction must not block on the locks that it has flushed.
    const resolvedLocks = this.#settings.pipelined && [this.startTs];
    const committedLocks = this.#committedLocks;
    return new SnapshotReads(
      this.#host.dependencies,
      ts,
      (resolvedLocks ?? committedLocks)?.length
        ? { ...settings, context: { ...settings.context, resolvedLocks, committedLocks } }
        : settings,
    );
  }

  validationSource(ts: Timestamp, limitLockWait: LockWaitLimit): SnapshotReads {
    const settings = this.#snapshotSettings();
    return new SnapshotReads({ ...this.#host.dependencies, limitLockWait }, ts, {
      ...settings,
      context: { ...settings.context, resolvedLocks: [this.startTs] },
      routes: undefined,
      cacheBytes: 0,
    });
  }

  #snapshotSettings(): SnapshotSettings {
    const { context, routes, details } = this.#settings;
    return txnSnapshotSettings(context, routes, { details: details?.reads, waitsForTso: true });
  }
}

const NO_DEADLINE = { at: Infinity, startedAt: 0 };
