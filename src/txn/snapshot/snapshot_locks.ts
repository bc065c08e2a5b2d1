// SPDX-License-Identifier: Apache-2.0

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { redactKey } from "../../bytes/redact.ts";
import { TikvError } from "../../errors.ts";
import type { ResolvedLockSet, SnapshotContext } from "./snapshot_context.ts";
import { formatOwner, type LockWaitHandle } from "../locks/lock.ts";

export interface ReadLockResolverOptions {
  /** The resolved locks that the read's requests carry. */
  readonly resolved: ResolvedLockSet;
  /** Resolves only the encountered keys, not all of the transaction's locks in the region. */
  readonly isLite: boolean;
  /**
   * Waits for the locks to be resolved instead of using `committed_locks`. Set for reads that must return a
   * commitTs, which TiKV cannot supply from a lock.
   */
  readonly mustResolve: boolean;
}

/** The lock resolution state of one read across its retries. */
export class ReadLockResolver {
  readonly #snapshot: SnapshotContext;
  readonly #options: ReadLockResolverOptions;
  readonly #lockWait: LockWaitHandle;
  #firstLockTs: bigint | undefined;
  #retriesWithoutBackoff = 0;

  constructor(
    snapshot: SnapshotContext,
    { resolved = snapshot.resolved, isLite = false, mustResolve = false }: Partial<ReadLockResolverOptions> =
      {},
  ) {
    this.#snapshot = snapshot;
    this.#options = { resolved, isLite, mustResolve };
    this.#lockWait = snapshot.deps.locks.lockWaits.watch(snapshot.ts);
  }

  /** Resolves locks, backing off if any is still alive. The caller then retries the read. */
  async resolve(locks: readonly LockInfo[], operation: Operation): Promise<void> {
    const snapshot = this.#snapshot;
    const { resolved, isLite, mustResolve } = this.#options;
    if (this.#canIgnore(locks)) return resolved.ignore(locks.map(({ lockVersion }) => lockVersion));
    this.#lockWait.update(locks);
    const { clock } = operation.environment;
    const startedAt = clock.now();
    const { waitMs, ignored, readThrough } = await snapshot.deps.locks.resolve(locks, {
      callerTs: snapshot.ts,
      mode: "read",
      willRetry: true,
      context: snapshot.settings.context,
      isLite,
      mustResolve,
      limitWait: snapshot.deps.limitLockWait,
    }, operation);
    snapshot.settings.details?.addLocks(locks.length, clock.now() - startedAt);
    if (ignored.length > 0) resolved.ignore(ignored);
    if (readThrough.length > 0) resolved.readThrough(readThrough);
    if (waitMs > 0) {
      this.#retriesWithoutBackoff = 0;
      await operation.backoffs.wait("txnLockFast", this.#lockError(locks), { maxMs: waitMs });
    } else if (++this.#retriesWithoutBackoff > MAX_RETRIES_WITHOUT_BACKOFF) {
      // Avoid a busy loop if the store keeps returning locks that were resolved.
      await operation.backoffs.wait("txnLockFast", this.#lockError(locks));
    }
  }

  /** Unregisters the read's lock wait. */
  done(): void {
    this.#lockWait.done();
  }

  /**
   * A read at `"latest"` waits only for the first transaction that blocks it. Transactions that lock the key
   * later can be ordered after the read, and waiting for them could starve the read on a hot key.
   */
  #canIgnore(locks: readonly LockInfo[]): boolean {
    const first = this.#firstLockTs ??= locks[0]?.lockVersion;
    return this.#snapshot.isLatest && locks.every(({ lockVersion }) => lockVersion !== first);
  }

  #lockError(locks: readonly LockInfo[]): TikvError {
    const { revealKeys } = this.#snapshot.deps.session.settings;
    const [first] = locks;
    if (first === undefined) return new TikvError("timeout", "The requested keys are locked");
    const key = redactKey(first.key, revealKeys);
    return new TikvError(
      "timeout",
      `Key ${key} is locked by ${formatOwner(first.lockVersion)}`,
    );
  }
}

const MAX_RETRIES_WITHOUT_BACKOFF = 3;
