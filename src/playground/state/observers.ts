// SPDX-License-Identifier: Apache-2.0
// Observers of applied writes, like the coprocessor observers of TiKV's raftstore.

import type { Modify } from "../mvcc/column_families.ts";
import type { RawChange } from "./raw_log.ts";
import type { Region } from "./regions.ts";

export interface AppliedCommand {
  readonly region: Region;
  readonly changes: readonly Modify[];
  readonly isOnePc: boolean;
}

export interface WriteObserver {
  onWrite(write: AppliedCommand): void;
  onRawWrite(region: Region, changes: readonly RawChange[]): void;
}
