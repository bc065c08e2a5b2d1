// SPDX-License-Identifier: Apache-2.0
// Calls of the package that are made of several calls of a transaction. The transaction has to know the whole of
// one: its user awaits that, and may forget to.

/** What a transaction does with such a call. */
export interface ComposedCall {
  /** As in errors, such as `"collection.put"`. */
  readonly name: string;
  /** Names of the calls that it makes, which errors do not list beside it. */
  readonly parts: readonly string[];
}

// Registered globally, because after a hot reload the transaction belongs to another copy of this module.
/** How transactions of this package take such a call. */
export const COMPOSED: unique symbol = Symbol.for("@tikv/client/composedCall");
/** How they report the length of the longest key that a view accepts. */
export const MAX_KEY_BYTES: unique symbol = Symbol.for("@tikv/client/maxKeyBytes");
/** How they expose their core and the prefix of a view, to the log and to live queries. */
export const CORE: unique symbol = Symbol.for("@tikv/client/transactionCore");

/** Whatever takes such calls. */
export interface Composing {
  [COMPOSED]<T>(call: ComposedCall, work: () => Promise<T>): Promise<T>;
  [MAX_KEY_BYTES](): number;
}

/** Runs the work as one call of `target`, if that is a transaction. */
export function runComposed<T>(target: object, call: ComposedCall, work: () => Promise<T>): Promise<T> {
  return COMPOSED in target ? (target as Composing)[COMPOSED](call, work) : work();
}

/** Returns the length of the longest key that a transaction, or a view of one, accepts. */
export function maxKeyBytesOf(target: object): number {
  return MAX_KEY_BYTES in target ? (target as Composing)[MAX_KEY_BYTES]() : Infinity;
}
