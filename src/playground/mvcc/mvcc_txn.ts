// SPDX-License-Identifier: Apache-2.0

import { KeyMap } from "../../bytes/key_map.ts";
import { Hang } from "../errors.ts";
import type { ColumnFamilies, Modify } from "./column_families.ts";
import { toLockInfo } from "./lock_info.ts";
import type { MaxTimestamp } from "./max_timestamp.ts";
import type { LockInfoInit } from "./mvcc_error.ts";
import type { Lock, LockRecord, SharedLocks, Write } from "./records.ts";

/** A released lock, whose waiters must be woken. */
export interface ReleasedLock {
  readonly key: Uint8Array;
  readonly startTs: bigint;
  /** 0 for a rollback. */
  readonly commitTs: bigint;
}

/** A pending 1PC lock, which is written to the lock CF only if the commit falls back to 2PC. */
export interface OnePcLock {
  readonly key: Uint8Array;
  readonly lock: Lock;
  readonly hadPessimisticLock: boolean;
}

/** The approximate Raft entry overhead besides keys and values. */
const CHANGE_OVERHEAD_BYTES = 24;
const LOCK_OVERHEAD_BYTES = 64;

/** Buffers the writes of one command, so that a command that fails midway writes nothing. */
export class MvccTxn {
  readonly cfs: ColumnFamilies;
  readonly maxTs: MaxTimestamp;
  /**
   * The start timestamp of the current transaction. Reassigned by commands that resolve several transactions.
   */
  startTs: bigint;
  readonly #isExact: boolean;
  #changes: Modify[] = [];
  /** The buffered lock CF change of each key. */
  #pendingLocks = new KeyMap<{ readonly lock: LockRecord | undefined }>();
  #onePcLocks: OnePcLock[] = [];
  #memoryLocks = new KeyMap<true>();
  #newLocks: LockInfoInit[] = [];
  #releasedLocks: ReleasedLock[] = [];

  /**
   * With `isExact`, the command's timestamps are validated against PD's TSO without the `max-drift`
   * allowance.
   */
  constructor(cfs: ColumnFamilies, maxTs: MaxTimestamp, startTs: bigint, isExact: boolean) {
    this.cfs = cfs;
    this.maxTs = maxTs;
    this.startTs = startTs;
    this.#isExact = isExact;
  }

  /** Updates max_ts with a timestamp of the request, so that later async commits and 1PC commit above it. */
  raiseMaxTs(ts: bigint, command: string): void {
    this.maxTs.update({ ts, source: `${command}-${ts}`, isExact: this.#isExact });
  }

  get changes(): readonly Modify[] {
    return this.#changes;
  }

  /** Locks on keys that the transaction had not locked before. */
  get newLocks(): readonly LockInfoInit[] {
    return this.#newLocks;
  }

  get releasedLocks(): readonly ReleasedLock[] {
    return this.#releasedLocks;
  }

  /** Reads the lock CF, including buffered changes. */
  lock(key: Uint8Array): LockRecord | undefined {
    const pending = this.#pendingLocks.get(key);
    return pending === undefined ? this.cfs.lock(key) : pending.lock;
  }

  putLock(key: Uint8Array, lock: LockRecord, isNew: boolean): void {
    if (isNew) this.#newLocks.push(toLockInfo(key, lock));
    this.#setLock(key, lock);
  }

  /** Writes the remaining shared locks, or unlocks the key if there are none. */
  putSharedLocks(key: Uint8Array, shared: SharedLocks | undefined, commitTs: bigint = 0n): void {
    if (shared === undefined) this.unlock(key, commitTs);
    else this.putLock(key, shared, false);
  }

  unlock(key: Uint8Array, commitTs: bigint = 0n): void {
    this.#releasedLocks.push({ key, startTs: this.startTs, commitTs });
    this.#setLock(key, undefined);
  }

  putWrite(key: Uint8Array, commitTs: bigint, write: Write): void {
    this.#changes.push({ column: "write", key, commitTs, write });
  }

  deleteWrite(key: Uint8Array, commitTs: bigint): void {
    this.#changes.push({ column: "write", key, commitTs, write: undefined });
  }

  putValue(key: Uint8Array, startTs: bigint, value: Uint8Array): void {
    this.#changes.push({ column: "default", key, startTs, value });
  }

  deleteValue(key: Uint8Array, startTs: bigint): void {
    this.#changes.push({ column: "default", key, startTs, value: undefined });
  }

  /**
   * Throws {@linkcode Hang} if the command already holds the key's memory lock. TiKV takes that lock to block
   * readers while it computes min_commit_ts, so a duplicate key in one request deadlocks.
   */
  assertMemoryLock(key: Uint8Array): void {
    if (this.#memoryLocks.has(key)) throw new Hang("the command waits for a lock of its own");
  }

  lockInMemory(key: Uint8Array): void {
    this.#memoryLocks.set(key, true);
  }

  releaseMemoryLocks(): void {
    this.#memoryLocks = new KeyMap();
  }

  putOnePcLock(lock: OnePcLock): void {
    this.#onePcLocks.push(lock);
  }

  /** Removes and returns the pending 1PC locks, to commit them or write them as locks. */
  takeOnePcLocks(): readonly OnePcLock[] {
    const locks = this.#onePcLocks;
    this.#onePcLocks = [];
    return locks;
  }

  clear(): void {
    this.#changes = [];
    this.#pendingLocks = new KeyMap();
    this.#onePcLocks = [];
    this.#newLocks = [];
    this.#releasedLocks = [];
  }

  /** The approximate size of the Raft entry. */
  sizeBytes(): number {
    let bytes = 0;
    for (const change of this.#changes) {
      bytes += change.key.length + CHANGE_OVERHEAD_BYTES;
      if (change.column === "default") bytes += change.value?.length ?? 0;
      else if (change.column === "write") bytes += change.write?.shortValue?.length ?? 0;
      else if (change.lock !== undefined) bytes += lockBytes(change.lock);
    }
    return bytes;
  }

  #setLock(key: Uint8Array, lock: LockRecord | undefined): void {
    this.#pendingLocks.set(key, { lock });
    this.#changes.push({ column: "lock", key, lock });
  }
}

function lockBytes(record: LockRecord): number {
  if ("locks" in record) {
    let bytes = 0;
    for (const lock of record.locks.values()) bytes += lockBytes(lock);
    return bytes;
  }
  let bytes = LOCK_OVERHEAD_BYTES + record.primary.length + (record.shortValue?.length ?? 0);
  for (const key of record.secondaries) bytes += key.length;
  return bytes;
}
