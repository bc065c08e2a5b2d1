// SPDX-License-Identifier: Apache-2.0
// Routes requests to regions by key, by batch of keys or by range. When a region has changed, only the
// affected shard is routed and sent again.

import type { Operation } from "../async/operation/operation.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import type { CallEnvironment } from "../observe/lifecycle.ts";
import type { Region } from "../region/cache/region.ts";
import { type RegionRequest, type RequestOptions, STALE } from "../region/send.ts";
import type { Descriptor } from "../rpc/commands/descriptor.ts";
import {
  batchByBytes,
  type ItemsShard,
  type RangeShard,
  type RegionSource,
  runShards,
  shardItems,
  shardRange,
  type ShardSource,
  splitAtBuckets,
  splitInHalf,
} from "./shard.ts";
import { TimeSlicer } from "../async/time/time_slice.ts";

/** Sends requests to a region. Implemented by `RegionSender` and its wrappers. */
export interface RequestSender {
  /** Builds a request from a body with user keys. */
  request<I, O>(command: Descriptor<I, O>, body: I, options?: RequestOptions): RegionRequest<I, O>;
  /** Returns the response, or `STALE` if the region must be looked up again. */
  send<I, O>(region: Region, request: RegionRequest<I, O>, operation: Operation): Promise<O | typeof STALE>;
}

export interface Routing {
  readonly regions: RegionSource;
  readonly sender: RequestSender;
  /** Maximum concurrent requests of one operation. */
  readonly concurrency: number;
  /** Waits for a commit's turn at the region's leader; see `Admission.reserve()`. */
  readonly reserve?:
    | ((region: Region, operation: Operation, withinMs: number) => Promise<() => void>)
    | undefined;
}

/** The client state for the calls of one data mode. */
export interface Session extends CallEnvironment {
  readonly routing: Routing;
  readonly closing: AbortSignal;
}

export function sendToKey<I, O>(
  routing: Routing,
  key: Uint8Array,
  args: { readonly request: RegionRequest<I, O>; readonly operation: Operation },
): Promise<O> {
  const first = sendToCached(routing, key, args.request, args.operation);
  if (first === STALE) return locateAndSend(routing, key, args);
  return first.then((response) => response === STALE ? locateAndSend(routing, key, args) : response);
}

async function locateAndSend<I, O>(
  { regions, sender }: Routing,
  key: Uint8Array,
  { request, operation }: { readonly request: RegionRequest<I, O>; readonly operation: Operation },
): Promise<O> {
  for (;;) {
    const region = regions.peek(key) ?? await regions.locate(key, operation);
    const response = await sender.send(region, request, operation);
    if (response !== STALE) return response;
  }
}

/**
 * Sends a request to the key's cached region; `STALE` on a cache miss or a stale entry. Hot paths try this
 * before {@linkcode sendToKey}, which saves a promise.
 */
export function sendToCached<I, O>(
  { regions, sender }: Routing,
  key: Uint8Array,
  request: RegionRequest<I, O>,
  operation: Operation,
): Promise<O | typeof STALE> | typeof STALE {
  const region = regions.peek(key);
  return region === undefined ? STALE : sender.send(region, request, operation);
}

/** A multi-key request, to be split by region and size. */
export interface ItemsRequest<T, I, O> {
  readonly items: readonly T[];
  readonly keyOf: (item: T) => Uint8Array;
  /** Maximum size of one request, in the unit of `sizeOf`. A larger item is sent alone. */
  readonly maxSize: number;
  /** Returns the size of an item; by default, each item counts as 1. */
  readonly sizeOf?: ((item: T) => number) | undefined;
  /** Filters the items; called in reverse order if `isReverse`. */
  readonly filter?: ((item: T) => boolean) | undefined;
  readonly isReverse?: boolean | undefined;
  readonly request: (items: readonly T[]) => RegionRequest<I, O>;
  /** Handles the response for these items. An exception fails the operation. */
  readonly onResponse: (response: O, items: readonly T[]) => void;
}

/**
 * Sends items to their regions concurrently. A batch whose request or response is too large is split in half.
 */
export async function sendItems<T, I, O>(
  { regions, sender, concurrency }: Routing,
  work: ItemsRequest<T, I, O>,
  operation: Operation,
): Promise<void> {
  const { keyOf, maxSize, sizeOf = () => 1, request, onResponse } = work;
  const toBatches = (items: readonly T[]) => batchByBytes(items, sizeOf, maxSize);
  await runShards(new LazyBatcher({ ...work, regions, sizeOf }), async ({ region, items }, child) => {
    let response: O | typeof STALE;
    try {
      response = await sender.send(region, request(items), child);
    } catch (error) {
      if (child.deadline.isAbortReason(error)) throw error;
      return splitInHalf({ region, items }, error);
    }
    if (response === STALE) return await shardItems(items, { regions, operation: child, keyOf, toBatches });
    onResponse(response, items);
    return undefined;
  }, { operation, concurrency, isIndependent: true });
}

/** A range request, to be split by region. */
export interface RangeRequest<I, O> {
  readonly range: KeyRange;
  /** Splits further by bucket, for requests that read the whole range. */
  readonly byBuckets?: boolean | undefined;
  readonly request: (range: KeyRange) => RegionRequest<I, O>;
  /** Handles the response for one subrange. An exception fails the operation. */
  readonly onResponse: (response: O) => void;
}

/** Sends a request to each region of a range concurrently, clipped to that region. */
export async function sendRange<I, O>(
  { regions, sender, concurrency }: Routing,
  { range, byBuckets = false, request, onResponse }: RangeRequest<I, O>,
  operation: Operation,
): Promise<void> {
  const initialShard: RangeShard = { region: undefined, range };
  await runShards([initialShard], async (shard, child) => {
    const response = shard.region === undefined
      ? STALE
      : await sender.send(shard.region, request(shard.range), child);
    // Reshard only this subrange; the others are in flight or done.
    if (response === STALE) {
      const shards = await shardRange(shard.range, regions, child);
      return byBuckets ? shards.flatMap(splitAtBuckets) : shards;
    }
    onResponse(response);
    return undefined;
  }, { operation, concurrency, isIndependent: true });
}

export interface LazyBatcherOptions<T> {
  readonly regions: RegionSource;
  readonly items: readonly T[];
  readonly keyOf: (item: T) => Uint8Array;
  /** Maximum size of one request, in the unit of `sizeOf`. A larger item is sent alone. */
  readonly maxSize: number;
  readonly sizeOf: (item: T) => number;
  /** Filters the items; called once per item, in order. */
  readonly filter?: ((item: T) => boolean) | undefined;
  /** Processes the items from last to first, for a filter that needs that order. */
  readonly isReverse?: boolean | undefined;
}

/**
 * Lazily batches items by region and size, so that the first requests are in flight before a long list is
 * fully processed.
 */
export class LazyBatcher<T> implements ShardSource<ItemsShard<T>> {
  readonly #options: LazyBatcherOptions<T>;
  /** The partly filled batch of each region. */
  readonly #openBatches = new Map<Region, OpenBatch<T>>();
  #consumedCount = 0;
  isDone = false;

  constructor(options: LazyBatcherOptions<T>) {
    this.#options = options;
  }

  /** Returns the next batches; at least one unless the items are exhausted. */
  async next(operation: Operation): Promise<ItemsShard<T>[]> {
    const { items } = this.#options;
    if (this.#consumedCount === 0 && items.length > WINDOW_SIZE) await this.#warmCache(operation);
    const timeSlicer = new TimeSlicer(operation.deadline.clock);
    for (;;) {
      const shards = await this.#group(this.#nextWindow(), operation);
      if (this.#consumedCount === items.length) {
        this.isDone = true;
        for (const [region, { items }] of this.#openBatches) shards.push({ region, items });
        return shards;
      }
      if (shards.length > 0) return shards;
      if (timeSlicer.isExpired(WINDOW_SIZE)) await timeSlicer.next();
      operation.deadline.throwIfExpired("send a batch");
    }
  }

  /** Adds items to their regions' batches, and returns the batches that became full. */
  async #group(items: readonly T[], operation: Operation): Promise<ItemsShard<T>[]> {
    if (items.length === 0) return [];
    const { regions, keyOf, sizeOf, maxSize } = this.#options;
    const fullBatches: ItemsShard<T>[] = [];
    for (const { region, indexes } of await regions.groupKeys(items.map(keyOf), operation)) {
      let batch = this.#openBatches.get(region);
      for (const index of indexes) {
        const item = items[index] as T;
        const size = sizeOf(item);
        if (batch !== undefined && batch.size + size > maxSize) {
          fullBatches.push({ region, items: batch.items });
          batch = undefined;
        }
        if (batch === undefined) this.#openBatches.set(region, batch = { items: [], size: 0 });
        batch.items.push(item);
        batch.size += size;
      }
    }
    return fullBatches;
  }

  /** Returns the next window of items that pass the filter. */
  #nextWindow(): readonly T[] {
    const { items, filter, isReverse = false } = this.#options;
    const from = isReverse
      ? Math.max(0, items.length - this.#consumedCount - WINDOW_SIZE)
      : this.#consumedCount;
    const chunk = items.slice(from, isReverse ? items.length - this.#consumedCount : from + WINDOW_SIZE);
    this.#consumedCount += chunk.length;
    if (filter === undefined) return chunk;
    return isReverse ? chunk.reverse().filter(filter).reverse() : chunk.filter(filter);
  }

  /** Warms the region cache from a sample of the list, so that each window need not wait for a lookup. */
  async #warmCache(operation: Operation): Promise<void> {
    const { regions, items, keyOf } = this.#options;
    const step = items.length / SAMPLE_SIZE;
    const sample = Array.from(
      { length: SAMPLE_SIZE },
      (_, index) => keyOf(items[Math.floor(index * step)] as T),
    );
    await regions.groupKeys(sample, operation);
  }
}

interface OpenBatch<T> {
  readonly items: T[];
  size: number;
}

/** Items grouped per step; one step takes a fraction of a millisecond. */
const WINDOW_SIZE = 1_024;
/** Keys sampled to warm the cache; equals the number of regions in one PD response. */
const SAMPLE_SIZE = 128;
