// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import { compareBytes, equalBytes } from "../bytes/compare.ts";
import { KeyMap } from "../bytes/key_map.ts";
import { keyAfter } from "../bytes/key_range.ts";
import { TikvError } from "../errors.ts";
import type { PdMeta } from "../pd/metadata/meta.ts";
import type { RequestSender } from "../plan/dispatch.ts";
import { runShards, shardItems } from "../plan/shard.ts";
import type { RegionCache } from "../region/cache/regions.ts";
import { STALE } from "../region/stale.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import type { RegionId } from "../types.ts";

export interface SplitRouting {
  readonly meta: PdMeta;
  readonly regions: RegionCache;
  readonly sender: RequestSender;
  readonly concurrency: number;
  readonly isRawKv: boolean;
}

/**
 * Splits regions at sorted keys, waits until PD reports the new regions, and returns their IDs. Like
 * client-go, it sends SplitRegion to the leaders, because PD does not split a region that lacks a replica.
 */
export async function splitOnStores(
  routing: SplitRouting,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<RegionId[]> {
  const { meta, regions } = routing;
  const ids: RegionId[] = [];
  for (let offset = 0; offset < keys.length; offset += KEYS_PER_PAGE) {
    let remainingKeys = keys.slice(offset, offset + KEYS_PER_PAGE);
    const child = operation.fork({ deadline: operation.deadline.within(STEP_TIMEOUT_MS) });
    for (let round = 0;; round++) {
      const [firstKey, lastKey] = [remainingKeys[0], remainingKeys.at(-1)];
      if (firstKey === undefined || lastKey === undefined) break;
      const range = { start: firstKey, end: keyAfter(lastKey) };
      const pdRegions = await meta.scanRegions(range, 0, { operation: child, deadline: child.deadline });
      const idsByStartKey = new KeyMap(pdRegions.map(({ start, id }) => [start, id]));
      for (const key of remainingKeys) {
        const id = idsByStartKey.get(key);
        if (id !== undefined) ids.push(id);
        const cachedRegion = regions.peek(key);
        if (cachedRegion !== undefined && equalBytes(cachedRegion.start, key) !== (id !== undefined)) {
          regions.invalidate(cachedRegion, "epoch-not-match");
        }
      }
      remainingKeys = remainingKeys.filter((key) => !idsByStartKey.has(key));
      if (remainingKeys.length === 0) break;
      if (round > 0) {
        const cause = new TikvError(
          "region-unavailable",
          `PD has not yet seen the split at ${remainingKeys.length} keys`,
        );
        await child.backoffs.wait("regionScheduling", cause);
      }
      await sendSplits(routing, remainingKeys, child);
    }
  }
  return ids;
}

async function sendSplits(
  { regions, sender, concurrency, isRawKv }: SplitRouting,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<void> {
  const shard = (items: readonly Uint8Array[], batchOperation: Operation) =>
    shardItems(items, {
      regions,
      operation: batchOperation,
      keyOf: (key) => key,
      toBatches: (group) => [group],
    });
  await runShards(await shard(keys, operation), async ({ region, items }, batchOperation) => {
    const splitKeys = items.filter((key) => compareBytes(key, region.start) > 0);
    if (splitKeys.length === 0) return undefined;
    const response = await sender.send(
      region,
      sender.request(COMMANDS.SplitRegion, { splitKeys, isRawKv }),
      batchOperation,
    );
    return response === STALE ? await shard(splitKeys, batchOperation) : undefined;
  }, { operation, concurrency });
}

const KEYS_PER_PAGE = 256;
/** client-go's `maxSplitRegionsBackoff`. */
const STEP_TIMEOUT_MS = 120_000;
