// SPDX-License-Identifier: Apache-2.0
// Implements `pd.splitRegions()`. PD's `SplitRegions` does not check its preconditions, so they are enforced
// here.

import type { Operation } from "../../async/operation/operation.ts";
import { compareBytes, equalBytes } from "../../bytes/compare.ts";
import type { PdMeta, PdSplit } from "./meta.ts";
import type { PdOperationCall } from "../connection/connection.ts";
import type { PdRegion } from "./region.ts";

/** Splits at ascending keys through the regions' leaders. Returns the regions that start at the keys. */
export type StoreSplit = (keys: readonly Uint8Array[], operation: Operation) => Promise<readonly bigint[]>;

/** Splits regions at keys in any order. A key that is already a boundary counts as finished. */
export async function splitAtKeys(
  { meta, splitOnStores }: { readonly meta: PdMeta; readonly splitOnStores?: StoreSplit | undefined },
  keys: readonly Uint8Array[],
  call: PdOperationCall,
): Promise<PdSplit> {
  // Sort and deduplicate: TiKV drops keys that are not ascending (`split_observer.rs`), and PD then waits a
  // minute for those splits.
  const sortedKeys = [...keys].sort(compareBytes)
    .filter((key, index, all) => index === 0 || !equalBytes(key, all[index - 1] ?? key));
  const newKeys = await excludeExistingBoundaries(meta, sortedKeys, call);
  if (newKeys.length === 0) return { finishedPercentage: 100, regionIds: [] };
  const split = await meta.splitRegions(newKeys, { ...call, isWrite: true });
  // Count the new regions, because PD rounds its percentage up.
  const unsplitCount = newKeys.length - split.regionIds.length;
  if (unsplitCount <= 0) return split;
  // PD skips under-replicated regions (`checkRegionValid` in `region_splitter.go`), so split those
  // directly on their stores.
  if (splitOnStores !== undefined) {
    return { finishedPercentage: 100, regionIds: await splitOnStores(newKeys, call.operation) };
  }
  const unfinishedPercentage = Math.ceil(
    (100 - split.finishedPercentage) * newKeys.length / sortedKeys.length,
  );
  return { ...split, finishedPercentage: 100 - unfinishedPercentage };
}

/**
 * Splits, then scatters the new regions. `SplitAndScatterRegions` is not used, because it fails if no region
 * needed splitting.
 */
export async function splitAndScatter(
  deps: Parameters<typeof splitAtKeys>[0],
  keys: readonly Uint8Array[],
  { group, ...call }: PdOperationCall & { readonly group?: string | undefined },
): Promise<PdSplit> {
  const split = await splitAtKeys(deps, keys, call);
  if (split.regionIds.length > 0) {
    await deps.meta.scatterRegions(split.regionIds, { ...call, isWrite: true, group });
  }
  return split;
}

/**
 * Returns the keys that are not region boundaries yet. PD would retry an existing boundary for several
 * seconds and then report it as failed.
 */
async function excludeExistingBoundaries(
  meta: PdMeta,
  sortedKeys: readonly Uint8Array[],
  call: PdOperationCall,
): Promise<Uint8Array[]> {
  const newKeys: Uint8Array[] = [];
  let region: PdRegion | undefined;
  for (const key of sortedKeys) {
    if (region === undefined || (region.end.length > 0 && compareBytes(key, region.end) >= 0)) {
      region = await meta.regionByKey(key, call);
    }
    if (region === undefined || !equalBytes(region.start, key)) newKeys.push(key);
  }
  return newKeys;
}
