// SPDX-License-Identifier: Apache-2.0
// Buffered writes. One that contradicts an earlier write or assertion of the transaction throws immediately.

import { shortKey } from "../../bytes/redact.ts";
import { KeyExistsError, TikvError } from "../../errors.ts";
import { type FlagChange, hasFlag, KEY_FLAG } from "../buffer/key_flags.ts";
import type { TransactionData } from "./data.ts";

/** A put after an insert keeps the insert's existence check. */
export function putKey(data: TransactionData, key: Uint8Array, value: Uint8Array): void {
  data.assertActive("put");
  data.locks.assertExclusive(key);
  data.buffer.put(key, value);
  data.pipeline?.onWrite();
}

/** Deleting an inserted key leaves only the check that it did not exist. */
export function deleteKey(data: TransactionData, key: Uint8Array): void {
  data.assertActive("delete");
  data.locks.assertExclusive(key);
  data.buffer.delete(key);
  data.pipeline?.onWrite();
}

export interface Insert {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Defers the existence check of an unlocked key to prewrite. */
  readonly isLazy: boolean;
}

/** Buffers a value for a key that must exist neither in the buffer nor in TiKV. */
export function insertKey(data: TransactionData, insert: Insert): void {
  data.assertActive("insert");
  data.locks.assertExclusive(insert.key);
  insertInto(data, insert);
  data.pipeline?.onWrite();
}

function insertInto(data: TransactionData, { key, value, isLazy }: Insert): void {
  const { buffer } = data;
  const pending = buffer.get(key);
  if (pending?.kind === "value") {
    throw new KeyExistsError("Cannot insert the key: this transaction has written it already", { key });
  }
  const flags = buffer.flags(key) ?? 0;
  // After this transaction's delete, an insert is a plain put.
  const isOverDelete = pending?.kind === "tombstone" && !hasFlag(flags, KEY_FLAG.presumeNotExists);
  if (isOverDelete) return buffer.put(key, value);
  if (hasFlag(flags, KEY_FLAG.assertExist)) throw contradiction(data, "insert", key, "exists");
  const held = data.settings.isPessimistic ? data.locks.heldLock(key) : undefined;
  // Whether this throws shows the caller whether the key exists.
  if (held?.exists !== undefined) {
    data.reads.log?.addKey({ key, exists: held.exists, value: undefined, ts: held.forUpdateTs });
  }
  if (held?.exists === true) {
    throw new KeyExistsError("Cannot insert the key: it exists, and is locked by this transaction", { key });
  }
  const changes: FlagChange[] = ["presume-not-exists", "newly-inserted"];
  if (isLazy && held === undefined) changes.push("need-constraint-check");
  buffer.put(key, value, changes);
}

/** Asserts whether a key existed before the transaction. */
export function assertKey(data: TransactionData, key: Uint8Array, assertion: "exists" | "not-exists"): void {
  const name = assertion === "exists" ? "assertExists" : "assertNotExists";
  data.assertActive(name);
  const flags = data.buffer.flags(key) ?? 0;
  if (assertion === "not-exists") {
    if (hasFlag(flags, KEY_FLAG.assertExist)) throw contradiction(data, name, key, "exists");
    return data.buffer.updateFlags(key, ["assert-not-exist"]);
  }
  if (hasFlag(flags, KEY_FLAG.assertNotExist) || hasFlag(flags, KEY_FLAG.presumeNotExists)) {
    throw contradiction(data, name, key, "does not exist");
  }
  data.buffer.updateFlags(key, ["assert-exist"]);
}

/** Contradictory assertions would always fail the commit. */
function contradiction(
  { txn }: TransactionData,
  call: string,
  key: Uint8Array,
  asserted: string,
): TikvError<"misuse"> {
  const shown = shortKey(key, txn.session.settings.revealKeys);
  return new TikvError(
    "misuse",
    `Cannot ${call} key ${shown}: this transaction has asserted that it ${asserted}`,
  );
}
