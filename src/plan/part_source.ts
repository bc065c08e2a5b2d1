// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import { TimeSlicer } from "../async/time/time_slice.ts";
import type { Region } from "../region/cache/region.ts";
import type { ShardSource } from "./run.ts";
import type { ItemsShard, RegionSource } from "./shard.ts";

export interface ItemsSourceOptions<T> {
  readonly regions: RegionSource;
  readonly items: readonly T[];
  readonly keyOf: (item: T) => Uint8Array;
  /** Maximum size of one request, in the unit of `sizeOf`. A larger item is sent alone. */
  readonly most: number;
  readonly sizeOf: (item: T) => number;
  /** Filters the items; called once per item, in order. */
  readonly admits?: ((item: T) => boolean) | undefined;
  /** Processes the items from last to first, for a filter that needs that order. */
  readonly isReverse?: boolean | undefined;
}

/**
 * Lazily batches items by region and size, so that the first requests are in flight before a long list is
 * fully processed.
 */
export class ItemsSource<T> implements ShardSource<ItemsShard<T>> {
  readonly #options: ItemsSourceOptions<T>;
  /** The partly filled batch of each region. */
  readonly #open = new Map<Region, OpenBatch<T>>();
  #seen = 0;
  isDone = false;

  constructor(options: ItemsSourceOptions<T>) {
    this.#options = options;
  }

  /** Returns the next batches; at least one unless the items are exhausted. */
  async next(operation: Operation): Promise<ItemsShard<T>[]> {
    const { items } = this.#options;
    if (this.#seen === 0 && items.length > WINDOW) await this.#warmCache(operation);
    const slicer = new TimeSlicer(operation.deadline.clock);
    for (;;) {
      const shards = await this.#group(this.#take(), operation);
      if (this.#seen === items.length) {
        this.isDone = true;
        for (const [region, { items }] of this.#open) shards.push({ region, items });
        return shards;
      }
      if (shards.length > 0) return shards;
      if (slicer.isExpired(WINDOW)) await slicer.next();
      operation.deadline.throwIfExpired("send a batch");
    }
  }

  /** Adds items to their regions' batches, and returns the batches that became full. */
  async #group(items: readonly T[], operation: Operation): Promise<ItemsShard<T>[]> {
    if (items.length === 0) return [];
    const { regions, keyOf, sizeOf, most } = this.#options;
    const full: ItemsShard<T>[] = [];
    for (const { region, indexes } of await regions.groupKeys(items.map(keyOf), operation)) {
      let batch = this.#open.get(region);
      for (const index of indexes) {
        const item = items[index] as T;
        const size = sizeOf(item);
        if (batch !== undefined && batch.size + size > most) {
          full.push({ region, items: batch.items });
          batch = undefined;
        }
        if (batch === undefined) this.#open.set(region, batch = { items: [], size: 0 });
        batch.items.push(item);
        batch.size += size;
      }
    }
    return full;
  }

  /** Returns the next window of items that pass the filter. */
  #take(): readonly T[] {
    const { items, admits, isReverse = false } = this.#options;
    const from = isReverse ? Math.max(0, items.length - this.#seen - WINDOW) : this.#seen;
    const some = items.slice(from, isReverse ? items.length - this.#seen : from + WINDOW);
    this.#seen += some.length;
    if (admits === undefined) return some;
    return isReverse ? some.reverse().filter(admits).reverse() : some.filter(admits);
  }

  /** Warms the region cache from a sample of the list, so that each window need not wait for a lookup. */
  async #warmCache(operation: Operation): Promise<void> {
    const { regions, items, keyOf } = this.#options;
    const step = items.length / SAMPLES;
    const some = Array.from({ length: SAMPLES }, (_, index) => keyOf(items[Math.floor(index * step)] as T));
    await regions.groupKeys(some, operation);
  }
}

interface OpenBatch<T> {
  readonly items: T[];
  size: number;
}

/** Items per step, which takes a fraction of a millisecond. */
const WINDOW = 1_024;
/** The number of regions in one PD response. */
const SAMPLES = 128;
