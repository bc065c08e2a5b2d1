// SPDX-License-Identifier: Apache-2.0

import { rawKey } from "./lock_info.ts";
import { MvccError } from "./mvcc_error.ts";
import type { Version } from "./records.ts";
import { previousTs } from "./records.ts";
import type { ColumnFamilies } from "./tables.ts";
import { latestPut } from "./versions.ts";

/**
 * Throws AlreadyExist if `shouldNotExist` and the key exists as of its newest version
 * (`check_data_constraint`).
 */
export function checkDataConstraint(
  cfs: ColumnFamilies,
  key: Uint8Array,
  { commitTs, write }: Version,
  startTs: bigint,
  shouldNotExist: boolean,
): void {
  const isCollected = write.gcFence !== undefined && write.gcFence !== 0n;
  if (!shouldNotExist || write.kind === "delete" || isCollected) return;
  const existing = write.kind === "put" ? write : latestPut(cfs, key, previousTs(commitTs), startTs)?.write;
  if (existing === undefined) return;
  throw new MvccError({ kind: "already-exists", key: rawKey(key), existingStartTs: existing.startTs });
}
