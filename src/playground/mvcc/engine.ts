// SPDX-License-Identifier: Apache-2.0
// TiKV's transaction layer (`src/storage/txn/`). A command checks its region (`store/txn_access.ts`), buffers
// its writes in an `MvccTxn`, and applies them atomically. Commands run synchronously, so no latches are
// needed. Only a pessimistic lock request can wait (`lock_manager.ts`).

import type { Clock } from "../../async/time/clock.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { WatchedMap } from "../watched_map.ts";
import { ColumnFamilies } from "./column_families.ts";
import { collectGarbage } from "./gc.ts";
import { LockManager } from "./lock_manager.ts";
import { type CheckMaxTs, MaxTimestamp, type MaxTsUpdate } from "./max_timestamp.ts";
import { MvccTxn } from "./mvcc_txn.ts";
import { losePessimisticLocks } from "./pessimistic_lock.ts";
import { minLockTs } from "./read.ts";

export interface MvccEngineOptions {
  readonly clock: Clock;
  readonly nextTs: () => bigint;
  /** See `LockManagerOptions.detector`. */
  readonly detector: () => string | undefined;
  /** Validates a max_ts update; by default every update is accepted. */
  readonly checkMaxTs?: CheckMaxTs | undefined;
}

/** Identifies a leader term of a region. max_ts must be synced again when it changes. */
export interface LeaderTerm {
  readonly id: bigint;
  readonly version: bigint;
  readonly term: bigint;
}

interface StoreTxnState {
  readonly maxTs: MaxTimestamp;
  readonly txnStatusCache: StoreTxnStatusCache;
  /** The leader term of each region for which `maxTs` was last synced. */
  readonly syncedTerms: Map<bigint, LeaderTerm>;
}

/**
 * The transactional storage of the cluster. All stores share the column families, so replicas never differ;
 * in-memory state such as max_ts is per store.
 */
export class MvccEngine {
  readonly cfs: ColumnFamilies = new ColumnFamilies();
  readonly lockManager: LockManager;
  /** The start timestamps of the flashbacks in progress, by region ID. */
  readonly flashbacks: WatchedMap<bigint, bigint> = new WatchedMap();
  readonly #clock: Clock;
  readonly #nextTs: () => bigint;
  readonly #checkMaxTs: CheckMaxTs;
  readonly #stores = new Map<bigint, StoreTxnState>();

  constructor({ clock, nextTs, detector, checkMaxTs = () => {} }: MvccEngineOptions) {
    this.#clock = clock;
    this.#nextTs = nextTs;
    this.#checkMaxTs = checkMaxTs;
    this.lockManager = new LockManager({ clock, detector });
  }

  /**
   * Starts a command on a store. With `isExact`, its timestamps are validated against PD's TSO without the
   * `max-drift` allowance.
   */
  begin(storeId: bigint, startTs: bigint, { isExact = false }: { readonly isExact?: boolean } = {}): MvccTxn {
    return new MvccTxn(this.cfs, this.#getStoreState(storeId).maxTs, startTs, isExact);
  }

  /** Applies a command's writes and wakes the lock waiters. */
  apply(storeId: bigint, txn: MvccTxn): void {
    this.cfs.apply(txn.changes);
    this.lockManager.onAcquired(storeId, txn.newLocks);
    this.lockManager.onReleased(storeId, txn.releasedLocks);
  }

  /** Updates max_ts for a read, so that a later async commit or 1PC commits above the read timestamp. */
  updateMaxTs(storeId: bigint, update: MaxTsUpdate): void {
    this.#getStoreState(storeId).maxTs.update(update);
  }

  /** Updates max_ts with a timestamp from PD, which needs no validation. */
  raiseMaxTs(storeId: bigint, ts: bigint): void {
    this.#getStoreState(storeId).maxTs.raise(ts);
  }

  /**
   * Syncs max_ts from PD after a leader or epoch change, because another store may have served reads. Must
   * precede any commit timestamp that is derived from max_ts.
   */
  syncMaxTs(storeId: bigint, { id, version, term }: LeaderTerm): void {
    const { syncedTerms, maxTs } = this.#getStoreState(storeId);
    const syncedTerm = syncedTerms.get(id);
    if (syncedTerm !== undefined && syncedTerm.version === version && syncedTerm.term === term) return;
    syncedTerms.set(id, { id, version, term });
    maxTs.raise(this.#nextTs());
  }

  txnStatusCache(storeId: bigint): StoreTxnStatusCache {
    return this.#getStoreState(storeId).txnStatusCache;
  }

  nextTs(): bigint {
    return this.#nextTs();
  }

  /** The largest timestamp at which any replica can serve a stale read of the range. */
  resolvedTs(range: KeyRange): bigint {
    const now = this.#nextTs();
    const oldestLockTs = minLockTs(this.cfs, range);
    return oldestLockTs === undefined || oldestLockTs > now ? now : oldestLockTs - 1n;
  }

  /** Removes the versions that no snapshot at or after the safe point can read, and returns their number. */
  collectGarbage(range: KeyRange, safePoint: bigint): number {
    return collectGarbage(this.cfs, range, safePoint);
  }

  /** Drops the in-memory pessimistic locks of a range, as a leader crash does. */
  losePessimisticLocks(range: KeyRange): void {
    losePessimisticLocks(this.cfs, range);
  }

  #getStoreState(storeId: bigint): StoreTxnState {
    let state = this.#stores.get(storeId);
    if (state === undefined) {
      state = {
        maxTs: new MaxTimestamp(this.#checkMaxTs),
        txnStatusCache: new StoreTxnStatusCache(this.#clock),
        syncedTerms: new Map(),
      };
      this.#stores.set(storeId, state);
    }
    return state;
  }
}

/** `CACHE_ITEMS_REQUIRED_KEEP_TIME`. */
const STATUS_CACHE_TTL_MS = 30_000;

/**
 * A store's cache of recently committed transactions. A delayed duplicate prewrite of such a transaction is
 * treated as a retry, so that its constraint check always runs.
 */
export class StoreTxnStatusCache {
  readonly #clock: Clock;
  readonly #entries = new Map<bigint, { readonly commitTs: bigint; readonly addedAt: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(startTs: bigint, commitTs: bigint): void {
    const now = this.#clock.now();
    this.#entries.delete(startTs);
    this.#entries.set(startTs, { commitTs, addedAt: now });
    for (const [oldestStartTs, { addedAt }] of this.#entries) {
      if (now - addedAt < STATUS_CACHE_TTL_MS) break;
      this.#entries.delete(oldestStartTs);
    }
  }

  commitTs(startTs: bigint): bigint | undefined {
    return this.#entries.get(startTs)?.commitTs;
  }
}
