// SPDX-License-Identifier: Apache-2.0
// Work over all regions of a range, a few at a time, that can go on where it has stopped.

import type { Operation } from "../async/operation/operation.ts";
import { compareEnds, isEmptyRange, type KeyRange } from "../bytes/key_range.ts";
import type { Region } from "../region/cache/region.ts";
import { STALE, type Stale } from "../region/stale.ts";
import { type PartSource, runParts } from "./run.ts";
import { cutAtBuckets, type RangePart, type RegionSource, shardRange } from "./shard.ts";

/** A part of a range, with the borders of regions. */
export interface RangeShare {
  readonly range: KeyRange;
  /** Regions that had it when they were looked up; of several shares of one region, the last one has it. */
  readonly regions: number;
}

/** What {@linkcode runShares} does. */
export interface SharesWork {
  readonly range: KeyRange;
  readonly regionsPerTask: number;
  /** A share for each bucket of a region, where there are any; with one region for each task only. */
  readonly isByBucket?: boolean | undefined;
  readonly concurrency: number;
  /** Time to look up the regions of the next shares. */
  readonly lookUpMs: number;
  readonly work: (share: RangeShare, operation: Operation) => Promise<void>;
  /** Called after each share, with the key up to which nothing is left; undefined when all is done. */
  readonly onDone?: ((share: RangeShare, upTo: Uint8Array | undefined) => void) | undefined;
}

/**
 * Does the work for each share of a range. The shares have every key once, whatever becomes of the regions
 * meanwhile. The first failure ends the rest.
 */
export async function runShares(
  regions: Pick<RegionSource, "locateRange">,
  { work, onDone, concurrency, ...of }: SharesWork,
  operation: Operation,
): Promise<void> {
  const source = new Shares(regions, { ...of, concurrency });
  await runParts(source, async (share, ofPart) => {
    await work(share, ofPart);
    const upTo = source.finish(share);
    onDone?.(share, upTo);
    return undefined;
  }, { operation, concurrency });
}

/**
 * Does something with each region of a range, one after the other. What is {@linkcode STALE} there is done again
 * with the regions that there are by then.
 */
export async function runByRegion(
  regions: RegionSource,
  { range, work }: {
    readonly range: KeyRange;
    readonly work: (region: Region, range: KeyRange, operation: Operation) => Promise<Stale | undefined>;
  },
  operation: Operation,
): Promise<void> {
  const whole: RangePart = { region: undefined, range };
  await runParts([whole], async ({ region, range: part }, ofPart) => {
    const done = region === undefined ? STALE : await work(region, part, ofPart);
    return done === STALE ? await shardRange(part, regions, ofPart) : undefined;
  }, { operation, concurrency: 1 });
}

class Shares implements PartSource<RangeShare> {
  readonly #regions: Pick<RegionSource, "locateRange">;
  readonly #options: Omit<SharesWork, "work" | "onDone">;
  /** In the order of their keys, from the first one that is not done; whether each is. */
  readonly #open = new Map<RangeShare, boolean>();
  #at: Uint8Array;
  #doneUpTo: Uint8Array;
  #isOver: boolean;

  constructor(regions: Pick<RegionSource, "locateRange">, options: Omit<SharesWork, "work" | "onDone">) {
    this.#regions = regions;
    this.#options = options;
    this.#at = options.range.start;
    this.#doneUpTo = options.range.start;
    this.#isOver = isEmptyRange(options.range);
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  async next(operation: Operation): Promise<readonly RangeShare[]> {
    if (this.#isOver) return [];
    const { range: { end }, regionsPerTask, isByBucket = false, concurrency, lookUpMs } = this.#options;
    const part = operation.fork({ deadline: operation.deadline.within(lookUpMs) });
    const limit = regionsPerTask * Math.min(concurrency, MAX_AHEAD);
    const found = await this.#regions.locateRange({ start: this.#at, end }, part, { limit });
    const shares: RangeShare[] = [];
    for (let index = 0; index < found.length; index += regionsPerTask) {
      const group = found.slice(index, index + regionsPerTask);
      const last = group.at(-1)?.end ?? end;
      const isLast = compareEnds(last, end) >= 0;
      const whole = { region: group[0], range: { start: this.#at, end: isLast ? end : last } };
      const parts = isByBucket && group.length === 1 ? cutAtBuckets(whole) : [whole];
      for (const [at, { range }] of parts.entries()) {
        const share = { range, regions: at === parts.length - 1 ? group.length : 0 };
        shares.push(share);
        this.#open.set(share, false);
      }
      this.#at = whole.range.end;
      if (isLast) this.#isOver = true;
    }
    return shares;
  }

  /** Notes that a share is done. Returns the key up to which all are; undefined when none is left. */
  finish(share: RangeShare): Uint8Array | undefined {
    this.#open.set(share, true);
    for (const [first, isDone] of this.#open) {
      if (!isDone) break;
      this.#doneUpTo = first.range.end;
      this.#open.delete(first);
    }
    return this.#isOver && this.#open.size === 0 ? undefined : this.#doneUpTo;
  }
}

/** Shares that are looked up at a time, so that the regions of a large cluster are not all in memory. */
const MAX_AHEAD = 32;
