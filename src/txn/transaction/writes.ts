// SPDX-License-Identifier: Apache-2.0
// Buffered writes. A write throws immediately if it contradicts an earlier write or assertion of the
// transaction.

import { redactKey } from "../../bytes/redact.ts";
import { KeyExistsError, TikvError } from "../../errors.ts";
import { type FlagChange, hasFlag, KEY_FLAG } from "../buffer/key_flags.ts";
import type { TransactionData } from "./data.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { copyBytes } from "../../bytes/concat.ts";
import type { BufferView } from "../buffer/buffer_store.ts";

/** A put after an insert keeps the insert's existence check. */
export function putKey(data: TransactionData, key: Uint8Array, value: Uint8Array): void {
  data.assertActive("put");
  data.locks.assertExclusive(key);
  data.buffer.put(key, value);
  data.pipeline?.onWrite();
}

/** If the transaction inserted the key, the commit still checks that it did not exist. */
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
  bufferInsert(data, insert);
  data.pipeline?.onWrite();
}

function bufferInsert(data: TransactionData, { key, value, isLazy }: Insert): void {
  const { buffer } = data;
  const pendingWrite = buffer.get(key);
  if (pendingWrite?.kind === "value") {
    throw new KeyExistsError("Cannot insert the key: this transaction has written it already", { key });
  }
  const flags = buffer.flags(key) ?? 0;
  // After this transaction's delete, an insert is a plain put.
  const followsDelete = pendingWrite?.kind === "tombstone" && !hasFlag(flags, KEY_FLAG.presumeNotExists);
  if (followsDelete) return buffer.put(key, value);
  if (hasFlag(flags, KEY_FLAG.assertExist)) throw contradictionError(data, "insert", key, "exists");
  const heldLock = data.locks.heldLock(key);
  // Record a read: whether the insert throws reveals the key's existence to the caller.
  if (heldLock?.exists !== undefined) {
    data.reads.log?.addKey({ key, exists: heldLock.exists, value: undefined, ts: heldLock.forUpdateTs });
  }
  if (heldLock?.exists === true) {
    throw new KeyExistsError("Cannot insert the key: it exists, and is locked by this transaction", { key });
  }
  const changes: FlagChange[] = ["presume-not-exists", "newly-inserted"];
  if (isLazy && heldLock === undefined) changes.push("need-constraint-check");
  buffer.put(key, value, changes);
}

export function assertKey(data: TransactionData, key: Uint8Array, assertion: "exists" | "not-exists"): void {
  const name = assertion === "exists" ? "assertExists" : "assertNotExists";
  data.assertActive(name);
  const flags = data.buffer.flags(key) ?? 0;
  if (assertion === "not-exists") {
    if (hasFlag(flags, KEY_FLAG.assertExist)) throw contradictionError(data, name, key, "exists");
    return data.buffer.updateFlags(key, ["assert-not-exist"]);
  }
  if (hasFlag(flags, KEY_FLAG.assertNotExist) || hasFlag(flags, KEY_FLAG.presumeNotExists)) {
    throw contradictionError(data, name, key, "does not exist");
  }
  data.buffer.updateFlags(key, ["assert-exist"]);
}

function contradictionError(
  { txn }: TransactionData,
  call: string,
  key: Uint8Array,
  assertion: string,
): TikvError<"misuse"> {
  const redactedKey = redactKey(key, txn.session.settings.revealKeys);
  return new TikvError(
    "misuse",
    `Cannot ${call} key ${redactedKey}: this transaction has asserted that it ${assertion}`,
  );
}

export interface KeyUpdate {
  readonly key: Uint8Array;
  /** Reads the value as of the call; later buffered writes take precedence. */
  readonly read: () => Promise<Uint8Array | undefined>;
  /** Returns the new value, or undefined to leave the key unchanged. May be called repeatedly. */
  readonly change: (
    current: Uint8Array | undefined,
  ) => Uint8Array | undefined | Promise<Uint8Array | undefined>;
}

/**
 * Applies `change` and returns the resulting value. Retries if another call in the same transaction writes
 * the key concurrently.
 */
export async function updateKey(
  data: TransactionData,
  { key, read, change }: KeyUpdate,
): Promise<Uint8Array | undefined> {
  const { buffer, pipeline } = data;
  let generation = pipeline?.generation;
  let storedValue = await read();
  for (let attempts = 0; attempts < MAX_UPDATE_ATTEMPTS; attempts++) {
    data.assertActive("update a value");
    // A flush may have moved a concurrent write out of the buffer.
    if (pipeline?.generation !== generation) {
      generation = pipeline?.generation;
      storedValue = await read();
      continue;
    }
    const buffered = bufferedWrite(buffer, key);
    const current = buffered === undefined ? storedValue : buffered.value;
    // Pass a copy: the callback may mutate it, and a retry needs the original.
    const changeResult = change(current === undefined ? undefined : copyBytes(current));
    // Only an async callback can interleave with other writes.
    if (!(changeResult instanceof Uint8Array) && changeResult !== undefined) {
      const value = await changeResult;
      data.assertActive("update a value");
      if (pipeline?.generation !== generation || !isSameWrite(buffered, bufferedWrite(buffer, key))) continue;
      return write(data, key, { value, current });
    }
    return write(data, key, { value: changeResult, current });
  }
  throw new TikvError(
    "misuse",
    `Cannot update the value: the key was written during each of ${MAX_UPDATE_ATTEMPTS} runs of the update callback`,
  );
}

function write(
  data: TransactionData,
  key: Uint8Array,
  { value, current }: { readonly value: Uint8Array | undefined; readonly current: Uint8Array | undefined },
): Uint8Array | undefined {
  if (value === undefined) return current;
  putKey(data, key, value);
  return value;
}

/** Returns a key's buffered write, whose value is undefined for a delete. */
function bufferedWrite(
  buffer: BufferView,
  key: Uint8Array,
): { readonly value: Uint8Array | undefined } | undefined {
  const pendingWrite = buffer.get(key);
  if (pendingWrite === undefined || pendingWrite.kind === "lock-only") return undefined;
  return { value: pendingWrite.kind === "value" ? copyBytes(pendingWrite.value) : undefined };
}

function isSameWrite(a: ReturnType<typeof bufferedWrite>, b: ReturnType<typeof bufferedWrite>): boolean {
  if (a?.value === undefined || b?.value === undefined) {
    return (a === undefined) === (b === undefined) && a?.value === b?.value;
  }
  return equalBytes(a.value, b.value);
}

// Stops a callback that writes its own key from looping forever.
const MAX_UPDATE_ATTEMPTS = 1_000;
