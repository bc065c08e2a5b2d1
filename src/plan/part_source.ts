// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import { Pace } from "../async/time/time_slice.ts";
import type { Region } from "../region/cache/region.ts";
import type { PartSource } from "./run.ts";
import type { ItemsPart, RegionSource } from "./shard.ts";

/** What is cut, and how. */
export interface ItemsSourceOptions<T> {
  readonly regions: RegionSource;
  readonly items: readonly T[];
  readonly keyOf: (item: T) => Uint8Array;
  /** The most that goes into one request, in whatever `sizeOf` counts; an item that is larger goes alone. */
  readonly most: number;
  readonly sizeOf: (item: T) => number;
  /** Leaves items out. It is asked once for each, in order. */
  readonly admits?: ((item: T) => boolean) | undefined;
  /** Begins with the last item, for an `admits` that has to see that one first. */
  readonly isReverse?: boolean | undefined;
}

/**
 * Cuts items into requests, by region and size, as they are needed: the first ones are on their way while
 * most of a long list has not been looked at.
 */
export class ItemsSource<T> implements PartSource<ItemsPart<T>> {
  readonly #options: ItemsSourceOptions<T>;
  /** What has not filled a request yet. */
  readonly #open = new Map<Region, OpenPart<T>>();
  #seen = 0;
  isOver = false;

  constructor(options: ItemsSourceOptions<T>) {
    this.#options = options;
  }

  /** The next requests, at least one unless there is no more. */
  async next(operation: Operation): Promise<ItemsPart<T>[]> {
    const { items } = this.#options;
    if (this.#seen === 0 && items.length > WINDOW) await this.#locateSome(operation);
    const pace = new Pace(operation.deadline.clock);
    for (;;) {
      const parts = await this.#sort(this.#take(), operation);
      if (this.#seen === items.length) {
        this.isOver = true;
        for (const [region, { items }] of this.#open) parts.push({ region, items });
        return parts;
      }
      if (parts.length > 0) return parts;
      if (pace.isOver(WINDOW)) await pace.next();
      operation.deadline.throwIfExpired("send a batch");
    }
  }

  /** Puts items to those of their region. Returns the requests that are full by that. */
  async #sort(items: readonly T[], operation: Operation): Promise<ItemsPart<T>[]> {
    if (items.length === 0) return [];
    const { regions, keyOf, sizeOf, most } = this.#options;
    const full: ItemsPart<T>[] = [];
    for (const { region, indexes } of await regions.groupKeys(items.map(keyOf), operation)) {
      let part = this.#open.get(region);
      for (const index of indexes) {
        const item = items[index] as T;
        const size = sizeOf(item);
        if (part !== undefined && part.size + size > most) {
          full.push({ region, items: part.items });
          part = undefined;
        }
        if (part === undefined) this.#open.set(region, part = { items: [], size: 0 });
        part.items.push(item);
        part.size += size;
      }
    }
    return full;
  }

  /** The next items that are not left out. */
  #take(): readonly T[] {
    const { items, admits, isReverse = false } = this.#options;
    const from = isReverse ? Math.max(0, items.length - this.#seen - WINDOW) : this.#seen;
    const some = items.slice(from, isReverse ? items.length - this.#seen : from + WINDOW);
    this.#seen += some.length;
    if (admits === undefined) return some;
    return isReverse ? some.reverse().filter(admits).reverse() : some.filter(admits);
  }

  /** Looks up regions all over the list at once, so that not each part of it has to wait for its own. */
  async #locateSome(operation: Operation): Promise<void> {
    const { regions, items, keyOf } = this.#options;
    const step = items.length / SAMPLES;
    const some = Array.from({ length: SAMPLES }, (_, index) => keyOf(items[Math.floor(index * step)] as T));
    await regions.groupKeys(some, operation);
  }
}

interface OpenPart<T> {
  readonly items: T[];
  size: number;
}

/** Items that are looked at in one go: a fraction of a millisecond. */
const WINDOW = 1_024;
/** As many as PD answers with at a time. */
const SAMPLES = 128;
