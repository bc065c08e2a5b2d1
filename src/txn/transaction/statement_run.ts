// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import { shortKey } from "../../bytes/redact.ts";
import { KeySet } from "../../bytes/key_map.ts";
import { DeadlockError, TikvError, WriteConflictError } from "../../errors.ts";
import type { Timestamp } from "../../types.ts";
import type { TxnIdentity } from "../identity.ts";
import type { LockedKey, LockTarget } from "../pessimistic/pessimistic_request.ts";
import type { ReadLog } from "../serializable/read_set.ts";
import type { SnapshotSource } from "./source.ts";

export interface StatementRunOptions {
  readonly txn: TxnIdentity;
  readonly snapshotAt: (ts: Timestamp) => SnapshotSource;
  readonly log: ReadLog | undefined;
}

/** The reason to retry a statement. */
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
  /** Records its reads in a serializable transaction. */
  readonly log: ReadLog | undefined;
  readonly #txn: TxnIdentity;
  readonly #snapshotAt: (ts: Timestamp) => SnapshotSource;
  readonly #ended = new AbortController();
  #readTs: Timestamp | undefined;
  #source: SnapshotSource | undefined;
  #conflict: StatementConflict | undefined;

  constructor({ txn, snapshotAt, log }: StatementRunOptions) {
    this.log = log;
    this.#txn = txn;
    this.#snapshotAt = snapshotAt;
  }

  /** Aborts the attempt's remaining calls when it ends. */
  get ended(): AbortSignal {
    return this.#ended.signal;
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
    // A concurrent read may have set it first.
    this.#readTs ??= ts;
    return this.#source ??= this.#snapshotAt(this.#readTs);
  }

  /** Throws a write conflict if a locked key was committed after the read timestamp. */
  onLocked(locked: readonly LockedKey[]): void {
    const { session } = this.#txn;
    for (const { target, forUpdateTs } of locked) {
      if (this.#readTs === undefined || forUpdateTs <= this.#readTs) continue;
      const shown = shortKey(target.key, session.settings.revealKeys);
      const error = new WriteConflictError(
        `Write conflict on key ${shown}: written at ${forUpdateTs}, after the statement read it`,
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
    this.#ended.abort(new TikvError("misuse", "Cannot continue: the statement has ended"));
  }

  /** Whether the deadlock cycle runs through a key of the failed call, whose locks have been released. */
  #isRetryableDeadlock(error: unknown, targets: readonly LockTarget[]): boolean {
    if (!(error instanceof DeadlockError)) return false;
    const keys = new KeySet(targets.map(({ key }) => key));
    return error.waitChain.some(({ waitsForTs, key }) => waitsForTs === this.#txn.startTs && keys.has(key));
  }
}
