// SPDX-License-Identifier: Apache-2.0

import { countBefore, equalBytes } from "../bytes/compare.ts";
import { KeyMap } from "../bytes/key_map.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import { RangeIndex } from "../changes/range_index.ts";
import type { RowChange } from "../changes/row_matcher.ts";
import type { Reads } from "../txn/serializable/read_set.ts";
import type { Entry } from "../types.ts";

/** The read set of one run, indexed to decide whether a committed row contradicts it. */
export class Dependencies {
  readonly reads: Reads;
  readonly #ts: bigint;
  readonly #keys = new KeyMap<RowCheck[]>();
  readonly #ranges = new RangeIndex<KeyRange & { readonly isChangedBy: RowCheck }>();

  constructor(reads: Reads, ts: bigint) {
    this.reads = reads;
    this.#ts = ts;
    for (const { key, exists, value } of reads.keys) {
      this.#keys.set(key, [...this.#keys.get(key) ?? [], (row) => differs(row, { exists, value })]);
    }
    for (const { range, rows, scan: { isKeysOnly } } of reads.ranges) {
      let entries: Entry[] | undefined;
      const isChangedBy: RowCheck = (row) => {
        entries ??= rows.unpack();
        const next = entries[countBefore(entries, row.key)];
        const exists = next !== undefined && equalBytes(next.key, row.key);
        return differs(row, { exists, value: isKeysOnly ? undefined : next?.value });
      };
      this.#ranges.add({ ...range, isChangedBy });
    }
    // A row without an old value may have had an empty one, so every delete counts.
    const changesCount: RowCheck = ({ value, oldValue }) => value === undefined || oldValue === undefined;
    for (const { range } of reads.counts) this.#ranges.add({ ...range, isChangedBy: changesCount });
  }

  isChangedBy(row: RowChange): boolean {
    if (row.commitTs <= this.#ts) return false;
    if (this.#keys.get(row.key)?.some((check) => check(row)) === true) return true;
    for (const { isChangedBy } of this.#ranges.containing(row.key)) if (isChangedBy(row)) return true;
    return false;
  }
}

type RowCheck = (row: RowChange) => boolean;

/** A read without a value has observed only whether the key exists. */
function differs(
  row: RowChange,
  read: { readonly exists: boolean; readonly value: Uint8Array | undefined },
): boolean {
  if (row.value === undefined) return read.exists;
  return !read.exists || (read.value !== undefined && !equalBytes(read.value, row.value));
}
