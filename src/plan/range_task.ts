// SPDX-License-Identifier: Apache-2.0
// Resumable, concurrent tasks over the regions of a range, like client-go's `rangetask`.

import type { Operation } from "../async/operation/operation.ts";
import { compareEnds, isEmptyRange, type KeyRange } from "../bytes/key_range.ts";
import type { Region } from "../region/cache/region.ts";
import { STALE, type Stale } from "../region/stale.ts";
import {
  type RangeShard,
  type RegionSource,
  runShards,
  shardRange,
  type ShardSource,
  splitAtBuckets,
} from "./shard.ts";

/** A subrange aligned to region or bucket boundaries. */
export interface Subrange {
  readonly range: KeyRange;
  /**
   * Number of regions at lookup time. A region that is split by bucket is counted only in its last subrange.
   */
  readonly regions: number;
}

export interface SubrangeOptions {
  readonly range: KeyRange;
  readonly regionsPerTask: number;
  /** Creates one subrange per bucket, if the region has buckets. Requires one region per task. */
  readonly byBuckets?: boolean | undefined;
  readonly concurrency: number;
  /** Timeout of each region lookup. */
  readonly lookupMs: number;
  readonly work: (subrange: Subrange, operation: Operation) => Promise<void>;
  /**
   * Called after each subrange with the key below which all work is done; undefined when the range is
   * complete.
   */
  readonly onDone?: ((subrange: Subrange, checkpointKey: Uint8Array | undefined) => void) | undefined;
}

/**
 * Runs the work for each subrange. The subranges cover each key exactly once, even across splits and merges.
 * The first failure cancels the rest.
 */
export async function runSubranges(
  regions: Pick<RegionSource, "locateRange">,
  { work, onDone, concurrency, ...sourceOptions }: SubrangeOptions,
  operation: Operation,
): Promise<void> {
  const source = new SubrangeSource(regions, { ...sourceOptions, concurrency });
  await runShards(source, async (subrange, child) => {
    await work(subrange, child);
    const checkpointKey = source.finish(subrange);
    onDone?.(subrange, checkpointKey);
    return undefined;
  }, { operation, concurrency });
}

/**
 * Runs the work for each region of a range sequentially. A subrange that returns {@linkcode STALE} is
 * resharded and retried.
 */
export async function runByRegion(
  regions: RegionSource,
  { range, work }: {
    readonly range: KeyRange;
    readonly work: (region: Region, range: KeyRange, operation: Operation) => Promise<Stale | undefined>;
  },
  operation: Operation,
): Promise<void> {
  const fullShard: RangeShard = { region: undefined, range };
  await runShards([fullShard], async ({ region, range: subrange }, child) => {
    const result = region === undefined ? STALE : await work(region, subrange, child);
    return result === STALE ? await shardRange(subrange, regions, child) : undefined;
  }, { operation, concurrency: 1 });
}

class SubrangeSource implements ShardSource<Subrange> {
  readonly #regions: Pick<RegionSource, "locateRange">;
  readonly #options: Omit<SubrangeOptions, "work" | "onDone">;
  /** Whether each subrange is done, in key order, starting at the first unfinished one. */
  readonly #pending = new Map<Subrange, boolean>();
  #nextKey: Uint8Array;
  #checkpointKey: Uint8Array;
  #isDone: boolean;

  constructor(regions: Pick<RegionSource, "locateRange">, options: Omit<SubrangeOptions, "work" | "onDone">) {
    this.#regions = regions;
    this.#options = options;
    this.#nextKey = options.range.start;
    this.#checkpointKey = options.range.start;
    this.#isDone = isEmptyRange(options.range);
  }

  get isDone(): boolean {
    return this.#isDone;
  }

  async next(operation: Operation): Promise<readonly Subrange[]> {
    if (this.#isDone) return [];
    const { range: { end }, regionsPerTask, byBuckets = false, concurrency, lookupMs } = this.#options;
    const lookup = operation.fork({ deadline: operation.deadline.within(lookupMs) });
    const limit = regionsPerTask * Math.min(concurrency, MAX_SUBRANGES_PER_LOOKUP);
    const regions = await this.#regions.locateRange({ start: this.#nextKey, end }, lookup, { limit });
    const subranges: Subrange[] = [];
    for (let index = 0; index < regions.length; index += regionsPerTask) {
      const group = regions.slice(index, index + regionsPerTask);
      const groupEnd = group.at(-1)?.end ?? end;
      const isLast = compareEnds(groupEnd, end) >= 0;
      const fullShard = { region: group[0], range: { start: this.#nextKey, end: isLast ? end : groupEnd } };
      const shards = byBuckets && group.length === 1 ? splitAtBuckets(fullShard) : [fullShard];
      for (const [shardIndex, { range }] of shards.entries()) {
        const subrange = { range, regions: shardIndex === shards.length - 1 ? group.length : 0 };
        subranges.push(subrange);
        this.#pending.set(subrange, false);
      }
      this.#nextKey = fullShard.range.end;
      if (isLast) this.#isDone = true;
    }
    return subranges;
  }

  /** Marks a subrange as done. Returns the key below which all are done; undefined when none remain. */
  finish(subrange: Subrange): Uint8Array | undefined {
    this.#pending.set(subrange, true);
    for (const [first, isDone] of this.#pending) {
      if (!isDone) break;
      this.#checkpointKey = first.range.end;
      this.#pending.delete(first);
    }
    return this.#isDone && this.#pending.size === 0 ? undefined : this.#checkpointKey;
  }
}

/** Maximum subranges per lookup, which bounds memory on a large cluster. */
const MAX_SUBRANGES_PER_LOOKUP = 32;
