// SPDX-License-Identifier: Apache-2.0
// Library calls that consist of several transaction calls, such as a collection's `put`. The transaction
// tracks such a call as one unit, so that `commit()` can detect a missing `await`.

import type { TransactionCore } from "./core.ts";

export interface CompositeCall {
  /** The name used in errors, such as `"collection.put"`. */
  readonly name: string;
  /** The names of its nested calls, which are omitted from error messages. */
  readonly nested: readonly string[];
}

// Registered globally, because after a hot reload the transaction belongs to another copy of this module.
/** The transaction method that tracks a composed call. */
export const RUN_COMPOSITE: unique symbol = Symbol.for("@tikv/client/composedCall");
/** The transaction method that returns a view's maximum key length. */
export const MAX_KEY_BYTES: unique symbol = Symbol.for("@tikv/client/maxKeyBytes");
/** The transaction method that exposes the core and the view's prefix to the library's upper layers. */
export const GET_INTERNALS: unique symbol = Symbol.for("@tikv/client/transactionCore");

export interface ViewInternals {
  readonly core: TransactionCore;
  readonly prefix: Uint8Array;
}

export interface CompositeCallHost {
  [RUN_COMPOSITE]<T>(call: CompositeCall, work: () => Promise<T>): Promise<T>;
  [MAX_KEY_BYTES](): number;
}

/** Runs `work` as one tracked call if `target` is a transaction. */
export function runComposite<T>(target: object, call: CompositeCall, work: () => Promise<T>): Promise<T> {
  return RUN_COMPOSITE in target ? (target as CompositeCallHost)[RUN_COMPOSITE](call, work) : work();
}

/** Returns the core and the prefix of a transaction view. */
export function getViewInternals(txn: object): ViewInternals {
  return (txn as { [GET_INTERNALS](): ViewInternals })[GET_INTERNALS]();
}

/** Returns the length of the longest key that a transaction, or a view of one, accepts. */
export function maxKeyBytesOf(target: object): number {
  return MAX_KEY_BYTES in target ? (target as CompositeCallHost)[MAX_KEY_BYTES]() : Infinity;
}
