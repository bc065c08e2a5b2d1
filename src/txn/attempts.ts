// SPDX-License-Identifier: Apache-2.0
// Connects the retry loop of `client.transaction()` (`retry.ts`) to transactions and their reservations.

import type { Operation } from "../async/operation/operation.ts";
import type { Timers } from "../async/time/shared_timers.ts";
import { NO_PRETENURE } from "../bytes/pretenure.ts";
import type { TikvError } from "../errors.ts";
import { beginTransaction, type TransactionHost } from "./begin.ts";
import { confirmLockValues } from "./contention/pre_locks.ts";
import { Reservation } from "./contention/reservation.ts";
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

  begin({ number, isEscalated }: AttemptPlan, operation: Operation): Promise<Attempt<Transaction>> {
    const host = this.#host;
    const isPessimistic = this.#settings.isPessimistic || isEscalated;
    const canRetry = number < this.maxAttempts;
    const prediction = this.#reservation?.next;
    const hooks = this.#reservation = new Reservation({
      ...NO_PRETENURE,
      contention: host.contention,
      prediction,
      canRetry,
      canLock: this.#settings.pipelined === undefined,
      hasPrivatePrimary: isPessimistic || !canRetry,
    });
    const open = (): Promise<Attempt<Transaction>> => {
      const settings = attemptSettings(this.#settings, {
        isPessimistic,
        canRetry,
        hasPreLocks: hooks.hasPreLocks,
      });
      return beginTransaction(host, { settings, hooks }, operation).then((core) => {
        // A retry has been admitted before, and goes ahead of new calls.
        if (number > 1) operation.work.start();
        return new TransactionAttempt(host, { core, hooks, isPredicted: prediction !== undefined });
      });
    };
    if (prediction === undefined) return open();
    const deadline = operation.deadline.withSignal(this.closing);
    return measureStep(
      { details: this.#settings.details, session: host.session },
      { step: "lock" },
      () => hooks.reserve(prediction, deadline, { isEscalated }),
    ).then(open);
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
