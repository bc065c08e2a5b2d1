// SPDX-License-Identifier: Apache-2.0
// How requests find their regions, with the same promise in each form: what comes back because its
// region has changed is sent again, that part of it alone.

import type { Operation } from "../async/operation/operation.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import type { Region } from "../region/cache/region.ts";
import { type RegionRequest, type RequestOptions, STALE } from "../region/send.ts";
import type { Descriptor } from "../rpc/commands/descriptor.ts";
import { runParts } from "./run.ts";
import { ItemsSource } from "./part_source.ts";
import {
  cutAtBuckets,
  cutByBytes,
  halvesOf,
  type RangePart,
  type RegionSource,
  shardItems,
  shardRange,
} from "./shard.ts";

/** Sends a request to a region; the region sender is one. */
export interface RequestSender {
  /** Makes a request of a body in the caller's keys. */
  request<I, O>(command: Descriptor<I, O>, body: I, options?: RequestOptions): RegionRequest<I, O>;
  /** The reply, or `STALE` when the region has to be looked up again. */
  send<I, O>(region: Region, request: RegionRequest<I, O>, operation: Operation): Promise<O | typeof STALE>;
}

/** What requests are routed with. */
export interface Routing {
  readonly regions: RegionSource;
  readonly sender: RequestSender;
  /** Parts of one operation that are under way at a time. */
  readonly concurrency: number;
}

/** Sends a request to the region that has the key. */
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
 * Sends a request to the cached region of a key; `STALE` when there is none, or it is not right. Hot calls try
 * this before {@linkcode sendToKey}: it is no async function, so what goes right costs no further promise.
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

/** What is sent for items with keys. */
export interface ItemsWork<T, I, O> {
  readonly items: readonly T[];
  readonly keyOf: (item: T) => Uint8Array;
  /** The most that goes into one request, in whatever `sizeOf` counts; an item that is larger goes alone. */
  readonly most: number;
  /** @default {1} for each item */
  readonly sizeOf?: ((item: T) => number) | undefined;
  /** Leaves items out; it sees the last one first if `isReverse`. */
  readonly admits?: ((item: T) => boolean) | undefined;
  readonly isReverse?: boolean | undefined;
  readonly request: (items: readonly T[]) => RegionRequest<I, O>;
  /** Takes the reply to the request of these items; what it throws ends the operation. */
  readonly take: (reply: O, items: readonly T[]) => void;
}

/**
 * Sends items to the regions of their keys, several requests at a time. What is too large together, such as
 * an answer with all the values, is asked for in halves.
 */
export async function sendItems<T, I, O>(
  { regions, sender, concurrency }: Routing,
  work: ItemsWork<T, I, O>,
  operation: Operation,
): Promise<void> {
  const { keyOf, most, sizeOf = one, request, take } = work;
  const cut = (items: readonly T[]) => cutByBytes(items, sizeOf, most);
  await runParts(new ItemsSource({ ...work, regions, sizeOf }), async ({ region, items }, ofPart) => {
    let reply: O | typeof STALE;
    try {
      reply = await sender.send(region, request(items), ofPart);
    } catch (error) {
      if (ofPart.deadline.isAbortReason(error)) throw error;
      return halvesOf({ region, items }, error);
    }
    if (reply === STALE) return await shardItems(items, { regions, operation: ofPart, keyOf, cut });
    take(reply, items);
    return undefined;
  }, { operation, concurrency });
}

function one(): number {
  return 1;
}

/** What is sent for a range. */
export interface RangeWork<I, O> {
  readonly range: KeyRange;
  /** The request reads all of the range: one for each bucket of a region, where there are any. */
  readonly isByBucket?: boolean | undefined;
  readonly request: (range: KeyRange) => RegionRequest<I, O>;
  /** Takes the reply for a part of the range; what it throws ends the operation. */
  readonly take: (reply: O) => void;
}

/** Sends a request to every region of a range, several at a time, each for its part of the range. */
export async function sendRange<I, O>(
  { regions, sender, concurrency }: Routing,
  { range, isByBucket = false, request, take }: RangeWork<I, O>,
  operation: Operation,
): Promise<void> {
  const all: RangePart = { region: undefined, range };
  await runParts([all], async (part, ofPart) => {
    const reply = part.region === undefined
      ? STALE
      : await sender.send(part.region, request(part.range), ofPart);
    // Only this part is cut anew: the others are under way or done.
    if (reply === STALE) {
      const parts = await shardRange(part.range, regions, ofPart);
      return isByBucket ? parts.flatMap(cutAtBuckets) : parts;
    }
    take(reply);
    return undefined;
  }, { operation, concurrency });
}
