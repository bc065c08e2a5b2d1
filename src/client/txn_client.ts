// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import { CALL_OPTION_NAMES, checkNames } from "../config/checks.ts";
import * as schema from "../config/schema.ts";
import { mergeCallOptions } from "../observe/lifecycle.ts";
import { openSnapshot, type Snapshot } from "../txn/snapshot/snapshot.ts";
import type { SnapshotOptions } from "../txn/snapshot/snapshot_options.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import type { BeginOptions } from "../txn/transaction/options.ts";
import { type TransactionOptions, Transactions } from "../txn/transactions.ts";
import type { CallOptions, Timestamp } from "../types.ts";
import type { Client, CloseOptions } from "./client.ts";
import type { CoreLayers } from "./core_layers.ts";
import { loadRegions, type WarmUp, type WarmUpOptions } from "./health.ts";
import { type ClientInternals, createInternals, INTERNALS } from "./internals.ts";

/** The transaction and snapshot subset of {@linkcode Client}. Every `Client` is a `TxnClient`. */
export interface TxnClient
  extends
    Pick<Client, "transaction" | "begin" | "snapshot" | "warmUp" | "clusterId" | "isClosed" | "close">,
    AsyncDisposable {
  /** Returns a view with different default call options. It shares this client's connections. */
  with(options: CallOptions): TxnClient;
}

/** Implements {@linkcode TxnClient}, and is the base of the full client. */
export class ConnectedTxnClient implements TxnClient {
  readonly #layers: CoreLayers;
  readonly #defaults: CallOptions;
  #cachedTransactions: Transactions | undefined;

  constructor(layers: CoreLayers, defaults: CallOptions, feeds?: ClientInternals["feeds"]) {
    this.#layers = layers;
    this.#defaults = defaults;
    Object.defineProperty(this, INTERNALS, { value: createInternals(layers, feeds) });
  }

  get clusterId(): bigint {
    return this.#layers.clusterId;
  }

  get isClosed(): boolean {
    return this.#layers.running.isClosed;
  }

  // Not async: each async function adds 500 bytes to a transaction that waits to start.
  transaction<T>(body: (txn: Transaction) => Promise<T> | T, options?: TransactionOptions): Promise<T> {
    try {
      return this.#transactions().run(body, options);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  async begin(options?: BeginOptions): Promise<Transaction> {
    return await this.#transactions().begin(options);
  }

  async snapshot(options: SnapshotOptions = {}): Promise<Snapshot> {
    const layers = this.#layers.txn();
    const timestamp = (operation: Operation): Promise<Timestamp> =>
      layers.session.oracle.timestamp(operation);
    return await openSnapshot(layers, options, { defaults: this.#defaults, timestamp });
  }

  warmUp(options?: WarmUpOptions): Promise<WarmUp> {
    return loadRegions(this.#layers, { options, defaults: this.#defaults });
  }

  async close(options: CloseOptions = {}): Promise<void> {
    await this.#layers.close(CLOSE_SCHEMA.read("the options of the close", options).timeoutMs);
  }

  #transactions(): Transactions {
    return this.#cachedTransactions ??= new Transactions(this.#layers.txn(), this.#defaults);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  with(options: CallOptions): TxnClient {
    return new ConnectedTxnClient(this.#layers, mergeViewDefaults(this.#defaults, options));
  }
}

export function mergeViewDefaults(defaults: CallOptions, options: CallOptions): CallOptions {
  checkNames("the options of a view", options, CALL_OPTION_NAMES);
  return mergeCallOptions(defaults, options);
}

const CLOSE_SCHEMA = schema.object<CloseOptions, { timeoutMs: number | undefined }>({
  timeoutMs: schema.number(0),
});
