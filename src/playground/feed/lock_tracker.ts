// SPDX-License-Identifier: Apache-2.0

import { isShared } from "../mvcc/records.ts";
import type { ColumnFamilies, Modify } from "../mvcc/tables.ts";
import { SortedMap, type SortedRange } from "../sorted_map.ts";

/**
 * Tracks the locks of a region for its resolved timestamp (`LockTracker` in
 * `components/cdc/src/delegate.rs`). It lives from the first downstream to the last. Only a commit or
 * rollback record removes an entry, so a lock that is deleted without one blocks the resolved timestamp.
 */
export class LockTracker {
  readonly #startTs = new SortedMap<bigint>();

  constructor(cfs: ColumnFamilies, region: SortedRange) {
    for (const { key, value: lock } of cfs.locks.ascending(region)) {
      this.apply([{ column: "lock", key, lock }]);
    }
  }

  /** Applies the writes of a command that is not a one-phase commit. */
  apply(changes: readonly Modify[]): void {
    for (const change of changes) {
      const { key } = change;
      if (change.column === "lock") {
        const { lock } = change;
        if (lock === undefined || isShared(lock)) continue;
        if (lock.kind === "put" || lock.kind === "delete") this.#startTs.set(key, lock.startTs);
      } else if (change.column === "write" && change.write !== undefined) {
        // A GC fence marks an overlapped rollback of the transaction that started at this commit timestamp.
        const startTs = change.write.gcFence === undefined ? change.write.startTs : change.commitTs;
        if (this.#startTs.get(key) === startTs) this.#startTs.delete(key);
      }
    }
  }

  /** The start timestamp of the oldest lock in the range, or `now` if that is earlier. */
  resolve(range: SortedRange, now: bigint): bigint {
    let ts = now;
    for (const { value } of this.#startTs.ascending(range)) if (value < ts) ts = value;
    return ts;
  }
}
