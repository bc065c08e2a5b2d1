// SPDX-License-Identifier: Apache-2.0

import type { KeyRange } from "../../bytes/key_range.ts";
import { SortedMap } from "../sorted_map.ts";

/** A raw write, as CDC observes it. */
export interface RawChange {
  /** The key in its stored encoding. */
  readonly key: Uint8Array;
  /** Undefined for a delete. */
  readonly value: Uint8Array | undefined;
  /** The expiry time in Unix seconds; 0 without a TTL. */
  readonly expiresAt: bigint;
  /** The causal timestamp; 0 on API V1, which has none. */
  readonly ts: bigint;
}

/** The latest API V2 raw write to each key, including deletes, for CDC's incremental scan. */
export class RawLog {
  readonly latest: SortedMap<RawChange> = new SortedMap();

  add(changes: readonly RawChange[]): void {
    for (const change of changes) this.latest.set(change.key, change);
  }

  /** A range deletion removes every version and leaves no tombstone. */
  deleteRange(range: KeyRange): void {
    this.latest.deleteRange(range);
  }

  /** The latest change of each key in the range, if it is after `ts`. */
  changesAfter(range: KeyRange, ts: bigint): RawChange[] {
    return [...this.latest.ascending(range)].map(({ value }) => value).filter((change) => change.ts > ts);
  }
}
