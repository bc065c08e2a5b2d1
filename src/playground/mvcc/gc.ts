// SPDX-License-Identifier: Apache-2.0

import type { KeyRange } from "../../bytes/key_range.ts";
import type { ColumnFamilies, Modify } from "./column_families.ts";
import type { Write } from "./records.ts";

/**
 * MVCC GC (`actions/gc.rs`). Of each key's versions at or before the safe point, keeps only the put that is
 * visible at the safe point, if any. Locks must be resolved first. Returns the number of versions removed.
 */
export function collectGarbage(cfs: ColumnFamilies, range: KeyRange, safePoint: bigint): number {
  const changes: Modify[] = [];
  let count = 0;
  for (const key of cfs.versionedKeys(range)) {
    const remove = (commitTs: bigint, write: Write): void => {
      changes.push({ column: "write", key, commitTs, write: undefined });
      if (write.kind === "put" && write.shortValue === undefined) {
        changes.push({ column: "default", key, startTs: write.startTs, value: undefined });
      }
      count++;
    };
    let hasVisibleVersion = false;
    let visibleVersion: { readonly commitTs: bigint; readonly write: Write } | undefined;
    for (const { commitTs, write } of [...cfs.versions(key)].reverse()) {
      if (commitTs > safePoint) continue;
      if (hasVisibleVersion || write.kind === "lock" || write.kind === "rollback") remove(commitTs, write);
      else {
        hasVisibleVersion = true;
        visibleVersion = { commitTs, write };
      }
    }
    if (visibleVersion?.write.kind === "delete") remove(visibleVersion.commitTs, visibleVersion.write);
  }
  cfs.apply(changes);
  return count;
}
