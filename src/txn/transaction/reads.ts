// SPDX-License-Identifier: Apache-2.0
// Transaction reads. Read order: the write buffer, then locked keys at forUpdateTs, then the snapshot.

import type { Operation } from "../../async/operation/operation.ts";
import { KeyMap, KeySet } from "../../bytes/key_map.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { runShards } from "../../plan/shard.ts";
import type { Timestamp } from "../../types.ts";
import type { BufferView } from "../buffer/buffer_store.ts";
import type { TxnContext } from "../context.ts";
import type { PessimisticLocks } from "../pessimistic/pessimistic.ts";
import type { KeyRead, ReadLog, ReadSet } from "../serializable/read_set.ts";
import type { SnapshotSource } from "./source.ts";
import { redactKey } from "../../bytes/redact.ts";
import { DeadlockError, TikvError, WriteConflictError } from "../../errors.ts";
import type { LockedKey, LockTarget } from "../pessimistic/pessimistic_request.ts";

export interface TransactionReadsOptions {
  readonly txn: Pick<TxnContext, "startTs">;
  readonly locks: Pick<PessimisticLocks, "forUpdateTs" | "heldLock">;
  /** The start timestamp, or an earlier one from the `startTs` option. */
  readonly readTs: Timestamp;
  /** Undefined under snapshot isolation. */
  readonly readSet: ReadSet | undefined;
  readonly snapshots: { snapshotAt(ts: Timestamp): SnapshotSource };
}

export interface TransactionRead {
  readonly operation: Operation;
  readonly writes: BufferView;
  readonly validation: ValidationMode;
}

export interface TransactionReadView extends Pick<TransactionRead, "writes"> {
  /** Excludes the view's reads from the read set. */
  readonly isUnvalidated: boolean;
}

/** The part of a read's result that a serializable commit validates. */
export type ValidationMode = "values" | "existence" | "nothing";

/** Selects the snapshot for each read and records the result in the read set. */
export class TransactionReads {
  /** The running attempt of a `current` statement, if any. */
  statement: StatementRun | undefined;
  /**
   * The last scan. Under snapshot isolation there is no read set, so the keys of a retry are predicted from
   * this.
   */
  lastScan: { readonly range: KeyRange; readonly limit: number } | undefined;
  /** The responses to pre-locks that are not confirmed yet; see `contention/pre_locks.ts`. */
  lockValues: readonly LockValue[] = NO_LOCKS;
  /** Undefined under snapshot isolation. */
  readonly readSet: ReadSet | undefined;
  readonly #startTs: Timestamp;
  readonly #locks: TransactionReadsOptions["locks"];
  readonly #snapshots: TransactionReadsOptions["snapshots"];
  #snapshot: SnapshotSource | undefined;
  #ts: Timestamp;
  #maxReadTs: Timestamp;

  constructor({ txn, locks, readTs, readSet, snapshots }: TransactionReadsOptions) {
    this.readSet = readSet;
    this.#startTs = txn.startTs;
    this.#locks = locks;
    this.#snapshots = snapshots;
    this.#ts = this.#maxReadTs = readTs;
  }

  /** The read timestamp: startTs, unless the `startTs` option or pre-locks changed it. */
  get ts(): Timestamp {
    return this.#ts;
  }

  /** The largest timestamp of any read so far. */
  get maxReadTs(): Timestamp {
    return this.#maxReadTs;
  }

  /** Whether the read timestamp precedes startTs, so that prewrite alone would miss conflicts. */
  get isHistorical(): boolean {
    return this.#ts < this.#startTs;
  }

  /** The snapshot at the read timestamp, opened on first use. */
  get snapshot(): SnapshotSource {
    return this.#snapshot ??= this.#snapshots.snapshotAt(this.#ts);
  }

  /** Opens a snapshot at another timestamp. */
  at(ts: Timestamp): SnapshotSource {
    if (ts > this.#maxReadTs) this.#maxReadTs = ts;
    return this.#snapshots.snapshotAt(ts);
  }

  /** The log that records new reads: the running statement's, or else the transaction's. */
  get log(): ReadLog | undefined {
    return this.statement?.log ?? this.readSet?.main;
  }

  /** Advances the read timestamp after pre-locks, and caches their values for `readKeys`. */
  setTs(ts: Timestamp, locked: readonly LockedKey[], readKeys: KeySet): void {
    this.#ts = ts;
    this.#snapshot = this.at(ts);
    this.lockValues = locked.map((lock) => {
      const { target: { key }, exists, value } = lock;
      const isCached = readKeys.has(key) && (exists === false || value !== undefined);
      if (isCached) this.snapshot.cache?.set(key, value && { value, commitTs: 0n });
      return { ...lock, isCached };
    });
  }

  /** Returns the running statement's snapshot, or else the transaction's. */
  async source(operation: Operation): Promise<SnapshotSource> {
    return this.statement === undefined ? this.snapshot : await this.statement.source(operation);
  }

  get(key: Uint8Array, read: TransactionRead): Promise<{ readonly value: Uint8Array } | undefined> {
    const { operation, writes, validation } = read;
    const pendingWrite = writes.get(key);
    if (pendingWrite?.kind === "value") return Promise.resolve(pendingWrite);
    if (pendingWrite?.kind === "tombstone") return Promise.resolve(undefined);
    const log = validation === "nothing" ? undefined : this.log;
    const readFrom = (source: SnapshotSource): ReturnType<SnapshotSource["getVersioned"]> => {
      const pending = source.getVersioned(key, operation);
      return log === undefined ? pending : pending.then((result) => {
        log.addKey(toKeyRead(key, { value: result?.value, validation, ts: source.ts }));
        return result;
      });
    };
    if (this.needsCurrentRead(key)) return readFrom(this.forUpdateSnapshot());
    return this.statement === undefined ? readFrom(this.snapshot) : this.source(operation).then(readFrom);
  }

  /** Omits missing keys. */
  async batchGet(
    keys: readonly Uint8Array[],
    { operation, writes, validation }: TransactionRead,
  ): Promise<KeyMap<Uint8Array>> {
    const log = validation === "nothing" ? undefined : this.log;
    const bufferedValues = new KeyMap<Uint8Array>();
    const snapshotKeys: Uint8Array[] = [];
    const locked: Uint8Array[] = [];
    for (const key of keys) {
      const pendingWrite = writes.get(key);
      if (pendingWrite?.kind === "value") bufferedValues.set(key, pendingWrite.value);
      else if (pendingWrite?.kind !== "tombstone") {
        (this.needsCurrentRead(key) ? locked : snapshotKeys).push(key);
      }
    }
    const batches: SourceBatch[] = [];
    if (locked.length > 0) batches.push({ source: this.forUpdateSnapshot(), keys: locked });
    if (snapshotKeys.length > 0) batches.push({ source: await this.source(operation), keys: snapshotKeys });
    const results: KeyMap<Uint8Array>[] = [bufferedValues];
    await runShards(batches, async (batch, batchOperation) => {
      const values = await batch.source.batchGet(batch.keys, batchOperation);
      results.push(values);
      if (log === undefined) return undefined;
      const { ts } = batch.source;
      for (const key of batch.keys) log.addKey(toKeyRead(key, { value: values.get(key), validation, ts }));
      return undefined;
    }, { operation, concurrency: batches.length });
    const nonEmptyResults = results.filter(({ size }) => size > 0);
    if (nonEmptyResults.length <= 1) return nonEmptyResults[0] ?? bufferedValues;
    const merged = new KeyMap<Uint8Array>();
    for (const key of keys) {
      const value = nonEmptyResults.find((map) => map.has(key))?.get(key);
      if (value !== undefined) merged.set(key, value);
    }
    return merged;
  }

  /**
   * Whether a key is locked with a forUpdateTs above the read timestamp. Reads of it must return the latest
   * value, which is the one a write will replace.
   */
  needsCurrentRead(key: Uint8Array): boolean {
    const lock = this.#locks.heldLock(key);
    if (lock === undefined) return false;
    const readTs = this.statement === undefined ? this.#ts : this.statement.readTs;
    return readTs === undefined || lock.forUpdateTs > readTs;
  }

  /**
   * Returns the snapshot for reading locked keys. They cannot change while locked, so all can be read at the
   * largest forUpdateTs.
   */
  forUpdateSnapshot(): SnapshotSource {
    return this.at(this.#locks.forUpdateTs as Timestamp);
  }
}

interface LockValue extends LockedKey {
  /** Whether the snapshot serves reads from it. */
  readonly isCached: boolean;
}

const NO_LOCKS: readonly LockValue[] = [];

function toKeyRead(
  key: Uint8Array,
  { value, validation, ts }: Pick<KeyRead, "value" | "ts"> & Pick<TransactionRead, "validation">,
): KeyRead {
  return { key, exists: value !== undefined, value: validation === "values" ? value : undefined, ts };
}

interface SourceBatch {
  readonly source: SnapshotSource;
  readonly keys: readonly Uint8Array[];
}

export interface StatementRunOptions {
  readonly txn: TxnContext;
  readonly locks: Pick<PessimisticLocks, "forUpdateTs">;
  readonly snapshotAt: (ts: Timestamp) => SnapshotSource;
  readonly log: ReadLog | undefined;
}

export interface StatementConflict {
  readonly error: TikvError;
  /** Whether the key is now locked, so that the retry cannot conflict on it and needs no backoff. */
  readonly isLocked: boolean;
}

/**
 * One attempt of a `current` statement. Its first read fixes its timestamp. Locking a key that was committed
 * after that timestamp is a conflict, because the reads may have missed that write.
 */
export class StatementRun {
  /** Records the attempt's reads in a serializable transaction. */
  readonly log: ReadLog | undefined;
  readonly #txn: TxnContext;
  readonly #locks: StatementRunOptions["locks"];
  readonly #snapshotAt: (ts: Timestamp) => SnapshotSource;
  readonly #abortController = new AbortController();
  #readTs: Timestamp | undefined;
  #source: SnapshotSource | undefined;
  #conflict: StatementConflict | undefined;

  constructor({ txn, locks, snapshotAt, log }: StatementRunOptions) {
    this.log = log;
    this.#locks = locks;
    this.#txn = txn;
    this.#snapshotAt = snapshotAt;
  }

  /** Aborts the attempt's remaining calls when it ends. */
  get signal(): AbortSignal {
    return this.#abortController.signal;
  }

  /** Undefined before the first read. */
  get readTs(): Timestamp | undefined {
    return this.#readTs;
  }

  get conflict(): StatementConflict | undefined {
    return this.#conflict;
  }

  /** Returns the attempt's snapshot, fetching its timestamp on first use. */
  async source(operation: Operation): Promise<SnapshotSource> {
    const ts = this.#readTs ?? await this.#txn.session.oracle.timestamp(operation);
    // A concurrent read may have set it first. A fair lock can be ahead of the TSO, and must not be missed.
    const { forUpdateTs } = this.#locks;
    this.#readTs ??= ts > forUpdateTs ? ts : forUpdateTs as Timestamp;
    return this.#source ??= this.#snapshotAt(this.#readTs);
  }

  /** Throws a write conflict if a locked key was committed after the read timestamp. */
  onLocked(locked: readonly LockedKey[]): void {
    const { session } = this.#txn;
    for (const { target, forUpdateTs } of locked) {
      if (this.#readTs === undefined || forUpdateTs <= this.#readTs) continue;
      const redactedKey = redactKey(target.key, session.settings.revealKeys);
      const error = new WriteConflictError(
        `Write conflict on key ${redactedKey}: written at ${forUpdateTs}, after the statement read it`,
        {
          key: target.key,
          startTs: this.#readTs,
          conflictTs: 0n as Timestamp,
          conflictCommitTs: forUpdateTs as Timestamp,
          reason: "pessimistic-retry",
        },
      );
      this.#conflict ??= { error, isLocked: true };
      throw error;
    }
  }

  /** Records a lock failure that retrying the statement can fix. */
  onLockFailure(error: unknown, targets: readonly LockTarget[]): void {
    const isConflict = TikvError.is(error) && error.kind === "write-conflict";
    if (isConflict || this.#isRetryableDeadlock(error, targets)) {
      this.#conflict ??= { error: error as TikvError, isLocked: false };
    }
  }

  end(): void {
    this.#abortController.abort(new TikvError("misuse", "Cannot continue: the statement has ended"));
  }

  /** Whether the deadlock cycle runs through a key of the failed call, whose locks have been released. */
  #isRetryableDeadlock(error: unknown, targets: readonly LockTarget[]): boolean {
    if (!(error instanceof DeadlockError)) return false;
    const keys = new KeySet(targets.map(({ key }) => key));
    return error.waitChain.some(({ waitsForTs, key }) => waitsForTs === this.#txn.startTs && keys.has(key));
  }
}
