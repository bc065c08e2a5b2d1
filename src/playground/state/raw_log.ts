// SPDX-License-Identifier: Apache-2.0

import type { SortedRange } from "../sorted_map.ts";
import { SortedMap } from "../sorted_map.ts";

/** A change of raw data in API version 2, where each has a timestamp. */
export interface RawChange {
  /** As it is stored. */
  readonly key: Uint8Array;
  /** Undefined: it was deleted. */
  readonly value: Uint8Array | undefined;
  /** In seconds since 1970; 0 for never. */
  readonly expiresAt: bigint;
  /** 0 in version 1, which has none. */
  readonly ts: bigint;
}

/** The last change of each key, of those that were deleted too: what change feeds begin with. */
export class RawLog {
  readonly latest: SortedMap<RawChange> = new SortedMap();

  add(changes: readonly RawChange[]): void {
    for (const change of changes) this.latest.set(change.key, change);
  }

  /** A range deletion removes every version and leaves no tombstone. */
  deleteRange(range: SortedRange): void {
    this.latest.deleteRange(range);
  }

  /** The last changes of the keys of a range, where they are later than a timestamp. */
  after(range: SortedRange, ts: bigint): RawChange[] {
    return [...this.latest.ascending(range)].map(({ value }) => value).filter((change) => change.ts > ts);
  }
}
