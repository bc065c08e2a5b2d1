// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import type { KeyMap } from "../../bytes/key_map.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import type { ScanContext } from "../../plan/scan.ts";
import type { Pages } from "../../plan/typed_reader.ts";
import type { Timestamp } from "../../types.ts";
import type { SnapshotCache, VersionedBytes } from "../snapshot/snapshot_cache.ts";
import type { SnapshotScan } from "../snapshot/snapshot_scan.ts";

/** Byte-level reads at one timestamp. */
export interface SnapshotSource {
  readonly ts: Timestamp;
  readonly cache?: Pick<SnapshotCache, "set"> | undefined;
  getVersioned(key: Uint8Array, operation: Operation): Promise<Pick<VersionedBytes, "value"> | undefined>;
  /** Omits missing keys. */
  batchGet(keys: readonly Uint8Array[], operation: Operation): Promise<KeyMap<Uint8Array>>;
  /** Scans a range, prefetching one page. */
  scanPages(scan: SnapshotScan, calls: ScanContext): Pages;
  /** Returns the keys read by `getVersioned` and `batchGet`, or none if there are more than `limit`. */
  cachedKeys?(limit: number): Uint8Array[];
  /** The number of committed keys in a range. */
  count(range: KeyRange, operation: Operation): Promise<number>;
}
