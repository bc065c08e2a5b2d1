// SPDX-License-Identifier: Apache-2.0
// Connects the retry loop of `client.transaction()` (`retry.ts`) to transactions and their reservations.

import type { Operation } from "../async/operation/operation.ts";
import type { Timers } from "../async/time/shared_timers.ts";
import type { TikvError } from "../errors.ts";
import { type BeginArguments, beginTransaction, type TransactionHost } from "./begin.ts";
import { confirmLockValues } from "./contention/pre_locks.ts";
import { Reservation } from "./contention/reservation.ts";
import type { ReservationOptions } from "./contention/reservation_plan.ts";
import type { Attempt, AttemptPlan, RetryOptions } from "./retry.ts";
import type { Transaction } from "./transaction/api.ts";
import type { TransactionCore } from "./transaction/core.ts";
import { measureStep } from "./transaction/instrument.ts";
import type { RetriedSettings } from "./transaction/options.ts";
import { describeUnfinished } from "./transaction/state.ts";
import { createTransactionView } from "./transaction/view.ts";

/** The attempts of one `client.transaction()` call. */
export class Attempts implements RetryOptions<Transaction> {
  readonly maxAttempts: number;
  readonly pessimisticAfter: number;
  readonly closing: AbortSignal;
  readonly timers: Timers | undefined;
  readonly #host: TransactionHost;
  readonly #settings: RetriedSettings;
  /** That of the latest attempt. */
  #reservation: Reservation | undefined;

  constructor(host: TransactionHost, settings: RetriedSettings) {
    this.maxAttempts = settings.maxAttempts;
    this.pessimisticAfter = settings.pessimisticAfter ?? Infinity;
    this.closing = host.session.closing;
    this.timers = host.session.timers;
    this.#host = host;
    this.#settings = settings;
  }

  begin(plan: AttemptPlan, operation: Operation): Promise<Attempt<Transaction>> {
    const prediction = this.#reservation?.next;
    const start = new AttemptStart(this.#host, { plan, prediction, settings: this.#settings });
    this.#reservation = start.hooks;
    if (prediction === undefined) return beginTransaction(this.#host, start, operation);
    const deadline = operation.deadline.withSignal(this.closing);
    return measureStep(
      { details: this.#settings.details, session: this.#host.session },
      { step: "lock" },
      () => start.hooks.reserve(prediction, deadline, plan),
    ).then(() => beginTransaction(this.#host, start, operation));
  }

  skipsBackoff(error: TikvError): boolean {
    return this.#reservation?.next?.queuedError === error;
  }

  onEnd(): void {
    this.#reservation?.end();
  }

  onRetry({ kind: reason }: TikvError, attempt: number, waitMs: number): void {
    this.#host.session.settings.observe({ type: "retry", operation: "transaction", reason, attempt, waitMs });
  }
}

/** Returns the settings of one attempt: `settings` itself if they need no change. */
export function attemptSettings(
  settings: RetriedSettings,
  { isPessimistic, canRetry, hasPreLocks }: Readonly<
    Record<"isPessimistic" | "canRetry" | "hasPreLocks", boolean>
  >,
): RetriedSettings {
  // TiKV's deadlock detector does not cover a prewrite that backs off on a lock. The prewrite therefore fails
  // instead, and the retry waits with pessimistic locks.
  const abortOnLockWait = !isPessimistic && settings.pipelined === undefined && (canRetry || hasPreLocks);
  const rangeLockRole = hasPreLocks ? "holds" : canRetry ? "yields" : undefined;
  const isSame = isPessimistic === settings.isPessimistic && abortOnLockWait === settings.abortOnLockWait &&
    rangeLockRole === settings.rangeLockRole;
  return isSame ? settings : { ...settings, isPessimistic, abortOnLockWait, rangeLockRole };
}

/** An attempt before it has a transaction. */
class AttemptStart implements ReservationOptions, BeginArguments<TransactionAttempt> {
  readonly prediction: ReservationOptions["prediction"];
  readonly hooks: Reservation;
  readonly #host: TransactionHost;
  readonly #settings: RetriedSettings;
  readonly #number: number;
  readonly #isPessimistic: boolean;

  constructor(
    host: TransactionHost,
    { plan, prediction, settings }: Pick<ReservationOptions, "prediction"> & {
      readonly plan: AttemptPlan;
      readonly settings: RetriedSettings;
    },
  ) {
    this.prediction = prediction;
    this.#host = host;
    this.#settings = settings;
    this.#number = plan.number;
    this.#isPessimistic = settings.isPessimistic || plan.isEscalated;
    this.hooks = new Reservation(this);
  }

  get contention(): ReservationOptions["contention"] {
    return this.#host.contention;
  }

  get canRetry(): boolean {
    return this.#number < this.#settings.maxAttempts;
  }

  get canLock(): boolean {
    return this.#settings.pipelined === undefined;
  }

  get hasPrivatePrimary(): boolean {
    return this.#isPessimistic || !this.canRetry;
  }

  /** Final once the reservation has chosen its pre-locks. */
  get settings(): RetriedSettings {
    const { canRetry, hooks: { hasPreLocks } } = this;
    return attemptSettings(this.#settings, { isPessimistic: this.#isPessimistic, canRetry, hasPreLocks });
  }

  onBegun(core: TransactionCore, operation: Operation): TransactionAttempt {
    // A retry has been admitted before, and goes ahead of new calls.
    if (this.#number > 1) operation.work.start();
    return new TransactionAttempt(this.#host, {
      core,
      hooks: this.hooks,
      isPredicted: this.prediction !== undefined,
    });
  }
}

class TransactionAttempt implements Attempt<Transaction> {
  readonly handle: Transaction;
  readonly #host: TransactionHost;
  readonly #core: TransactionCore;
  readonly #hooks: Reservation;
  readonly #isPredicted: boolean;

  constructor(
    host: TransactionHost,
    { core, hooks, isPredicted }: {
      readonly core: TransactionCore;
      readonly hooks: Reservation;
      readonly isPredicted: boolean;
    },
  ) {
    this.handle = createTransactionView(core);
    this.#host = host;
    this.#core = core;
    this.#hooks = hooks;
    this.#isPredicted = isPredicted;
  }

  isRolledBack(): boolean {
    return this.#core.isRolledBack;
  }

  describeUnfinished(): string {
    return describeUnfinished({
      startTs: this.#core.txn.startTs,
      lockWaits: this.#host.dependencies.locks.lockWaits.list(),
      calls: this.#core.callNames,
      revealKeys: this.#host.session.settings.revealKeys,
    });
  }

  prepare(operation: Operation): Promise<void> | undefined {
    return this.#isPredicted ? this.#hooks.prepare(this.#core, operation) : undefined;
  }

  enclose<T>(callback: () => T): T {
    return this.#hooks.enclose(callback);
  }

  confirmReads(operation: Operation): Promise<void> {
    return confirmLockValues(this.#core, operation);
  }

  finish(operation: Operation): Promise<unknown> {
    return this.#core.finish(operation);
  }

  abandon(reason: unknown, operation: Operation): Promise<void> {
    return this.#core.abandon(reason, operation);
  }
}
