// SPDX-License-Identifier: Apache-2.0
// Observers of applied writes, like the coprocessor observers of TiKV's raftstore.

import type { Modify } from "../mvcc/column_families.ts";
import type { RawChange } from "./raw_log.ts";
import type { Region } from "./regions.ts";

/** The writes of one command. */
export interface AppliedWrite {
  readonly region: Region;
  readonly changes: readonly Modify[];
  readonly isOnePc: boolean;
}

export interface WriteObserver {
  onWrite(write: AppliedWrite): void;
  /** Called with the raw writes of one request. */
  onRawWrite(region: Region, changes: readonly RawChange[]): void;
}
