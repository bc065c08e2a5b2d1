// SPDX-License-Identifier: Apache-2.0
// Routes requests to regions by key, by batch of keys or by range. When a region has changed, only the
// affected shard is routed and sent again.

import type { Operation } from "../async/operation/operation.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import type { CallEnvironment } from "../observe/lifecycle.ts";
import type { Region } from "../region/cache/region.ts";
import { type RegionRequest, type RequestOptions, STALE } from "../region/send.ts";
import type { Descriptor } from "../rpc/commands/descriptor.ts";
import { runShards } from "./run.ts";
import { ItemsSource } from "./part_source.ts";
import {
  batchByBytes,
  halvesOf,
  type RangeShard,
  type RegionSource,
  shardItems,
  shardRange,
  splitAtBuckets,
} from "./shard.ts";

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
}

/** The client state for the calls of one data mode. */
export interface Session extends CallEnvironment {
  readonly routing: Routing;
  readonly closing: AbortSignal;
}

/** Sends a request to the region that contains the key. */
export async function sendToKey<I, O>(
  { regions, sender }: Routing,
  key: Uint8Array,
  { request, operation }: { readonly request: RegionRequest<I, O>; readonly operation: Operation },
): Promise<O> {
  for (;;) {
    const region = regions.peek(key) ?? await regions.locate(key, operation);
    const reply = await sender.send(region, request, operation);
    if (reply !== STALE) return reply;
  }
}

/**
 * Sends a request to the key's cached region; `STALE` on a cache miss or a stale entry. Hot paths try this
 * before {@linkcode sendToKey}: it is not async, so it saves a promise.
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
export interface ItemsWork<T, I, O> {
  readonly items: readonly T[];
  readonly keyOf: (item: T) => Uint8Array;
  /** Maximum size of one request, in the unit of `sizeOf`. A larger item is sent alone. */
  readonly most: number;
  /** @default {1} for each item */
  readonly sizeOf?: ((item: T) => number) | undefined;
  /** Filters the items; called in reverse order if `isReverse`. */
  readonly admits?: ((item: T) => boolean) | undefined;
  readonly isReverse?: boolean | undefined;
  readonly request: (items: readonly T[]) => RegionRequest<I, O>;
  /** Handles the response for these items. An exception fails the operation. */
  readonly take: (reply: O, items: readonly T[]) => void;
}

/**
 * Sends items to their regions concurrently. A batch whose request or response is too large is split in half.
 */
export async function sendItems<T, I, O>(
  { regions, sender, concurrency }: Routing,
  work: ItemsWork<T, I, O>,
  operation: Operation,
): Promise<void> {
  const { keyOf, most, sizeOf = one, request, take } = work;
  const cut = (items: readonly T[]) => batchByBytes(items, sizeOf, most);
  await runShards(new ItemsSource({ ...work, regions, sizeOf }), async ({ region, items }, child) => {
    let reply: O | typeof STALE;
    try {
      reply = await sender.send(region, request(items), child);
    } catch (error) {
      if (child.deadline.isAbortReason(error)) throw error;
      return halvesOf({ region, items }, error);
    }
    if (reply === STALE) return await shardItems(items, { regions, operation: child, keyOf, cut });
    take(reply, items);
    return undefined;
  }, { operation, concurrency });
}

function one(): number {
  return 1;
}

/** A range request, to be split by region. */
export interface RangeWork<I, O> {
  readonly range: KeyRange;
  /** Splits further by bucket, for requests that read the whole range. */
  readonly isByBucket?: boolean | undefined;
  readonly request: (range: KeyRange) => RegionRequest<I, O>;
  /** Handles the response for one subrange. An exception fails the operation. */
  readonly take: (reply: O) => void;
}

/** Sends a request to each region of a range concurrently, clipped to that region. */
export async function sendRange<I, O>(
  { regions, sender, concurrency }: Routing,
  { range, isByBucket = false, request, take }: RangeWork<I, O>,
  operation: Operation,
): Promise<void> {
  const all: RangeShard = { region: undefined, range };
  await runShards([all], async (shard, child) => {
    const reply = shard.region === undefined
      ? STALE
      : await sender.send(shard.region, request(shard.range), child);
    // Reshard only this subrange; the others are in flight or done.
    if (reply === STALE) {
      const shards = await shardRange(shard.range, regions, child);
      return isByBucket ? shards.flatMap(splitAtBuckets) : shards;
    }
    take(reply);
    return undefined;
  }, { operation, concurrency });
}
