// SPDX-License-Identifier: Apache-2.0

import { NO_PRETENURE } from "../bytes/pretenure.ts";
import { admittedSession, runOperation } from "../observe/lifecycle.ts";
import type { CallOptions } from "../types.ts";
import { Attempts, attemptSettings } from "./attempts.ts";
import { beginTransaction, type TransactionHost, type TransactionsDependencies } from "./begin.ts";
import { ClientContention } from "./contention/client_contention.ts";
import { runTransaction } from "./retry.ts";
import type { TxnSession } from "./session.ts";
import { SettingsCache } from "./settings_cache.ts";
import type { Transaction } from "./transaction/api.ts";
import {
  type BeginOptions,
  checkBeginOptions,
  checkTransactionOptions,
  type RetriedSettings,
  type TransactionOptions,
} from "./transaction/options.ts";
import { createTransactionView } from "./transaction/view.ts";

export type { TransactionOptions, TransactionsDependencies };

/** Implements `client.begin()` and `client.transaction()`. */
export class Transactions implements TransactionHost {
  readonly dependencies: TransactionsDependencies;
  readonly defaults: CallOptions;
  readonly session: TxnSession;
  readonly contention: ClientContention;
  readonly #settings: SettingsCache<TransactionOptions, RetriedSettings>;

  constructor(dependencies: TransactionsDependencies, defaults: CallOptions) {
    const { session } = dependencies;
    this.dependencies = dependencies;
    this.defaults = defaults;
    // Each transaction sets `times` and `work` in a copy, which is cheaper if it adds no property.
    this.session = { ...admittedSession(session), times: undefined, work: undefined };
    this.contention = session.contention ?? new ClientContention(session.settings.environment.clock);
    this.#settings = new SettingsCache((options) => this.#firstAttemptSettings(options));
  }

  /** Begins a transaction that the caller commits or rolls back. */
  async begin(options: BeginOptions = {}): Promise<Transaction> {
    const { session } = this.dependencies;
    const settings = checkBeginOptions(options, session.settings);
    const { timeoutMs = this.defaults.timeoutMs } = options;
    // `signal` and `timeoutMs` apply to this call only. Later calls on the transaction use the client's
    // defaults.
    const core = await runOperation(
      session,
      {
        name: "begin",
        options: { timeoutMs, signal: options.signal },
        defaults: this.defaults,
        priority: settings.context?.priority,
      },
      (operation) => beginTransaction(this, { settings, onBegun: (core) => core }, operation),
    );
    const handle = {};
    core.rollBackOnGc(handle);
    return createTransactionView(core, handle);
  }

  /** Runs a callback in a transaction, with retries. Throws synchronously if an argument is invalid. */
  run<T>(body: (txn: Transaction) => Promise<T> | T, options: TransactionOptions = NO_OPTIONS): Promise<T> {
    if (typeof body !== "function") throw new TypeError("Cannot run the transaction: expected a function");
    const settings = this.#settings.get(options);
    const { timeoutMs, signal } = options;
    const call = timeoutMs === undefined && signal === undefined
      ? undefined
      : { ...NO_PRETENURE, timeoutMs, signal };
    const { session } = this.dependencies;
    const priority = settings.context?.priority;
    return runOperation(
      session,
      { name: "transaction", options: call, defaults: this.defaults, priority, gate: session.starts },
      (operation) => runTransaction(body, new Attempts(this, settings), operation),
    );
  }

  runInNewTxn(body: (txn: Transaction) => Promise<void>): Promise<void> {
    // This runs on behalf of a transaction that has already begun, so it is allowed during a graceful close.
    // It does not inherit that transaction's signal, because other transactions may await its result too.
    const { timeoutMs } = this.defaults;
    const transactions = new Transactions({ ...this.dependencies, session: this.session }, { timeoutMs });
    return transactions.run(body, { isolation: "snapshot" });
  }

  #firstAttemptSettings(options: TransactionOptions): RetriedSettings {
    const settings = checkTransactionOptions(options, this.session.settings);
    if (settings.pipelined !== undefined && (settings.pessimisticAfter ?? Infinity) !== Infinity) {
      throw new TypeError(
        'Cannot use "pipelined" together with "pessimisticAfter": ' +
          "pipelined transactions take no pessimistic locks",
      );
    }
    const { isPessimistic, maxAttempts } = settings;
    return attemptSettings(settings, { isPessimistic, canRetry: maxAttempts > 1, hasPreLocks: false });
  }
}

const NO_OPTIONS: TransactionOptions = {};
