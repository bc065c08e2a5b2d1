// SPDX-License-Identifier: Apache-2.0
// Writes as a transaction takes them: what contradicts an earlier one of its own is refused at once.

import { shortKey } from "../../bytes/redact.ts";
import { KeyExistsError, TikvError } from "../../errors.ts";
import { type FlagChange, hasFlag, KEY_FLAG } from "../buffer/key_flags.ts";
import type { TransactionData } from "./data.ts";

/** Writes a value over any that is there. An insert that came before stays one, with this value. */
export function putKey(data: TransactionData, key: Uint8Array, value: Uint8Array): void {
  data.assertActive("put");
  data.locks.assertExclusive(key);
  data.buffer.put(key, value);
  data.pipeline?.onWrite();
}

/** Removes a key. After an insert that leaves the check that the key does not exist, and no write. */
export function deleteKey(data: TransactionData, key: Uint8Array): void {
  data.assertActive("delete");
  data.locks.assertExclusive(key);
  data.buffer.delete(key);
  data.pipeline?.onWrite();
}

/** What is inserted. */
export interface Insert {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Leaves the check of a key that is not locked to the prewrite. */
  readonly isLazy: boolean;
}

/** Writes a value for a key that must not exist, here nor in the cluster. */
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
  // Over its own delete it is a put: what the cluster has of the key is gone by then.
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

/** Notes that a key exists before the transaction, or does not. */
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

/** One of the two cannot hold, so that the commit would fail whatever there is. */
function contradiction(
  { txn }: TransactionData,
  call: string,
  key: Uint8Array,
  said: string,
): TikvError<"misuse"> {
  const shown = shortKey(key, txn.session.settings.revealKeys);
  return new TikvError(
    "misuse",
    `Cannot ${call} key ${shown}: this transaction has asserted that it ${said}`,
  );
}
