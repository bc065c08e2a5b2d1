// SPDX-License-Identifier: Apache-2.0
// Key locking. A pessimistic transaction sends lock requests; an optimistic one only flags the keys for
// prewrite.

import type { Operation } from "../../async/operation/operation.ts";
import { compareBytes, equalBytes } from "../../bytes/compare.ts";
import { copyBytes } from "../../bytes/concat.ts";
import { KeyMap, KeySet } from "../../bytes/key_map.ts";
import { NO_PRETENURE } from "../../bytes/pretenure.ts";
import { KeyExistsError, LockWaitTimeoutError, TikvError } from "../../errors.ts";
import { needsLock } from "../pessimistic/pessimistic.ts";
import { hasFlag, KEY_FLAG } from "../buffer/key_flags.ts";
import type { LockedKey, LockTarget } from "../pessimistic/pessimistic_request.ts";
import type { ReadLog } from "../serializable/read_set.ts";
import type { TransactionData } from "./data.ts";
import type { ValidationMode } from "./reads.ts";

export interface LockRequest {
  readonly keys: readonly Uint8Array[];
  readonly waitMs: number;
  readonly isShared: boolean;
  readonly resultKind: "nothing" | "existence" | "values";
  readonly onlyIfExists: boolean;
  /** Excludes the result from serializable validation. */
  readonly isUnvalidated?: boolean | undefined;
}

export interface LockedValue {
  readonly exists: boolean;
  /** Undefined if the value was not requested or the key does not exist. */
  readonly value: Uint8Array | undefined;
}

/** Locks keys and returns their existence or values, with the transaction's own writes applied. */
export function lockKeys(
  data: TransactionData,
  request: LockRequest,
  operation: Operation,
): Promise<KeyMap<LockedValue>> {
  // Copy the keys: the locks outlive the call, and scanForUpdate() returns the originals to the caller.
  const keys = sortedDistinct(request.keys).map(copyBytes);
  return (data.settings.isPessimistic ? lockPessimistic : lockOptimistic)(
    data,
    { ...request, keys },
    operation,
  );
}

function sortedDistinct(keys: readonly Uint8Array[]): readonly Uint8Array[] {
  if (keys.length < 2) return keys;
  return keys.toSorted(compareBytes)
    .filter((key, index, sorted) => index === 0 || !equalBytes(key, sorted[index - 1] as Uint8Array));
}

async function lockOptimistic(
  data: TransactionData,
  request: LockRequest,
  operation: Operation,
): Promise<KeyMap<LockedValue>> {
  const { keys, resultKind, onlyIfExists } = request;
  const storedValues = resultKind === "nothing" && !onlyIfExists
    ? new KeyMap<Uint8Array>()
    : await data.reads.batchGet(keys, {
      operation,
      writes: data.buffer,
      validation: validationModeOf(request),
    });
  data.assertActive("lock keys");
  const locked = new KeyMap<LockedValue>();
  for (const key of keys) {
    const value = storedValues.get(key);
    if (!onlyIfExists || value !== undefined) data.buffer.updateFlags(key, ["locked"]);
    locked.set(key, { exists: value !== undefined, value });
  }
  return locked;
}

async function lockPessimistic(
  data: TransactionData,
  request: LockRequest,
  operation: Operation,
): Promise<KeyMap<LockedValue>> {
  const { keys, waitMs, isShared, resultKind, onlyIfExists } = request;
  const { locks, reads, hooks } = data;
  const { statement, log } = reads;
  const targets = unlockedTargets(data, request);
  const values = resultKind === "values" || onlyIfExists;
  // Missing keys stay unlocked, so fetch the statement's read timestamp first. If such a key is inserted
  // later, locking it then reports a conflict.
  if (onlyIfExists) await statement?.source(operation);
  if (waitMs !== Infinity && hooks !== undefined) {
    keys.forEach((key) => (hooks.timedKeys ??= new KeySet()).add(key));
  }
  const options = {
    forUpdateTs: statement?.readTs,
    waitMs,
    isShared,
    returnsValues: values,
    // Always request existence: a later insert needs it, and a held lock is not requested again.
    checksExistence: !values,
    locksOnlyIfExists: onlyIfExists,
    isFair: data.settings.fairLocking,
  };
  let locked: readonly LockedKey[];
  try {
    locked = await locks.lock(targets, options, operation);
  } catch (error) {
    if (!operation.deadline.isAbortReason(error)) statement?.onLockFailure(error, targets);
    // Record the read: the caller may catch the error and rely on the key's existence.
    if (error instanceof KeyExistsError) {
      log?.addKey({ key: error.key, exists: true, value: undefined, ts: 0n });
    }
    throw error;
  }
  statement?.onLocked(locked);
  const result = recordLocked(data, request, { locked, log });
  if (resultKind === "nothing") return result;
  const heldKeys = keys.filter((key) => !result.has(key));
  if (heldKeys.length > 0) {
    // Read the keys that were already locked; no other transaction can have written them since.
    const read = { operation, writes: data.buffer, validation: validationModeOf(request) };
    const storedValues = await reads.batchGet(heldKeys, read);
    heldKeys.forEach((key) =>
      result.set(key, { exists: storedValues.has(key), value: storedValues.get(key) })
    );
  }
  applyBufferedWrites(data, result);
  return result;
}

/** Returns the keys that need a lock request. */
function unlockedTargets(data: TransactionData, { keys, isShared, onlyIfExists }: LockRequest): LockTarget[] {
  const { buffer, locks } = data;
  const targets: LockTarget[] = [];
  for (const key of keys) {
    if (!needsLock(locks.heldLock(key), isShared)) continue;
    if (isShared && isWritten(data, key)) {
      throw new TikvError("misuse", "Cannot lock the key in share mode: the transaction has written it");
    }
    // Check the buffer limits before acquiring the lock.
    if (!onlyIfExists) buffer.updateFlags(key, []);
    targets.push({ ...NO_PRETENURE, key, shouldNotExist: isInsert(data, key) });
  }
  return targets;
}

/** Adds what the new locks have read to the read log, and returns it. */
function recordLocked(
  data: TransactionData,
  request: LockRequest,
  { locked, log }: { readonly locked: readonly LockedKey[]; readonly log: ReadLog | undefined },
): KeyMap<LockedValue> {
  const { resultKind } = request;
  const validationMode = validationModeOf(request);
  const result = new KeyMap<LockedValue>();
  for (const { target: { key, shouldNotExist }, exists = false, value, forUpdateTs: ts } of locked) {
    if (resultKind !== "nothing") result.set(key, { exists, value });
    // A successful lock with the NotExist assertion shows the caller that the key is absent. Record that as a
    // read, since the caller may rely on it even if the insert is undone.
    if (shouldNotExist) log?.addKey({ key, exists: false, value: undefined, ts });
    if (validationMode === "nothing" || log === undefined || isWritten(data, key)) continue;
    log.addKey({ key, exists, value: validationMode === "values" ? value : undefined, ts });
  }
  return result;
}

function validationModeOf({ resultKind, isUnvalidated }: LockRequest): ValidationMode {
  return isUnvalidated === true ? "nothing" : resultKind;
}

function applyBufferedWrites({ buffer }: Pick<TransactionData, "buffer">, result: KeyMap<LockedValue>): void {
  for (const key of result.keys()) {
    const pendingWrite = buffer.get(key);
    if (pendingWrite?.kind === "value") result.set(key, { exists: true, value: pendingWrite.value });
    else if (pendingWrite?.kind === "tombstone") result.set(key, { exists: false, value: undefined });
  }
}

function isWritten({ buffer }: Pick<TransactionData, "buffer">, key: Uint8Array): boolean {
  const pendingWrite = buffer.get(key);
  return pendingWrite !== undefined && pendingWrite.kind !== "lock-only";
}

function isInsert({ buffer }: Pick<TransactionData, "buffer">, key: Uint8Array): boolean {
  return hasFlag(buffer.flags(key) ?? 0, KEY_FLAG.presumeNotExists);
}

/**
 * Implements `skipLocked`: locks the keys that no other transaction holds. In no-wait mode TiKV fails the
 * whole request at the first locked key (`commands/acquire_pessimistic_lock.rs` at 8e964719), so each skipped
 * key costs one more request.
 */
export async function lockKeysSkipLocked(
  data: TransactionData,
  request: LockRequest,
  operation: Operation,
): Promise<KeyMap<LockedValue>> {
  if (!data.settings.isPessimistic) {
    throw new TikvError(
      "misuse",
      'Cannot skip locked keys: an optimistic transaction locks nothing before its commit, expected { mode: "pessimistic" }',
    );
  }
  let { keys } = request;
  while (keys.length > 0) {
    try {
      return await lockKeys(data, { ...request, keys, waitMs: 0 }, operation);
    } catch (error) {
      if (!(error instanceof LockWaitTimeoutError)) throw error;
      const otherKeys = keys.filter((key) => !equalBytes(key, error.key));
      if (otherKeys.length === keys.length) throw error;
      keys = otherKeys;
    }
  }
  return new KeyMap();
}
