// SPDX-License-Identifier: Apache-2.0
// Raw range requests, sent to every region that overlaps the range.

import type { Operation } from "../async/operation/operation.ts";
import { compareBytes } from "../bytes/compare.ts";
import { attachToJson } from "../bytes/json_form.ts";
import { isEmptyRange, type KeyRange } from "../bytes/key_range.ts";
import { deepCopy } from "../bytes/ownership.ts";
import { type Routing, sendRange } from "../plan/dispatch.ts";
import { assertKeySize } from "../plan/size_limits.ts";
import { runShards, shardRange } from "../plan/shard.ts";
import type { Region } from "../region/cache/region.ts";
import { STALE } from "../region/send.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import { type RawScope, writeCommandsOf } from "./scope.ts";
import { assertNoError } from "./server_error.ts";

export async function deleteRange(scope: RawScope, range: KeyRange, operation: Operation): Promise<void> {
  const { routing, settings } = scope.session;
  // TiKV applies the key size limit to the bounds. Check first, since only the first and last region would
  // reject them.
  if (!isEmptyRange(range)) [range.start, range.end].forEach((bound) => assertKeySize(settings, bound));
  await sendRange(routing, {
    range,
    request: ({ start, end }) =>
      routing.sender.request(writeCommandsOf(scope).RawDeleteRange, {
        startKey: start,
        endKey: end,
        cf: scope.columnFamily ?? "",
      }),
    onResponse: ({ error }) => assertNoError("RawDeleteRange", error),
  }, operation);
}

/** A checksum of the entries in a range. */
export interface RawRangeChecksum {
  /** The XOR of the CRC-64 of every key-value pair; independent of region boundaries. */
  readonly checksum: bigint;
  /** The number of keys in the range. */
  readonly keys: number;
  /**
   * The total size of keys and values in bytes. In API version 2 it includes each key's 4-byte keyspace
   * prefix.
   */
  readonly bytes: number;
  /** @deprecated Use `keys`. */
  readonly totalKeys: bigint;
  /** @deprecated Use `bytes`. */
  readonly totalBytes: bigint;
}

/**
 * The result of a raw checksum.
 *
 * @deprecated Use {@linkcode RawRangeChecksum}.
 */
export type RawChecksum = RawRangeChecksum;

export async function computeChecksum(
  scope: RawScope,
  range: KeyRange,
  operation: Operation,
): Promise<RawRangeChecksum> {
  let checksum = 0n, totalKeys = 0n, totalBytes = 0n;
  const { routing } = scope.session;
  await sendRange(routing, {
    range,
    byBuckets: true,
    request: ({ start, end }) =>
      routing.sender.request(COMMANDS.RawChecksum, {
        algorithm: 0,
        ranges: [{ startKey: start, endKey: end }],
      }),
    onResponse: (response) => {
      assertNoError("RawChecksum", response.error);
      checksum ^= response.checksum;
      totalKeys += response.totalKvs;
      totalBytes += response.totalBytes;
    },
  }, operation);
  return attachToJson({
    checksum,
    keys: Number(totalKeys),
    bytes: Number(totalBytes),
    totalKeys,
    totalBytes,
  });
}

export interface PluginRequest {
  readonly plugin: string;
  readonly version: string;
  readonly ranges: readonly KeyRange[];
  readonly encodePayload: (ranges: readonly KeyRange[]) => Uint8Array;
}

export interface PluginResponse {
  readonly ranges: readonly KeyRange[];
  readonly data: Uint8Array;
}

/** Sends one RawCoprocessor request per region. */
export async function callPlugin(
  scope: RawScope,
  { plugin, version, ranges, encodePayload }: PluginRequest,
  operation: Operation,
): Promise<PluginResponse[]> {
  const { routing } = scope.session;
  const { sender, concurrency } = routing;
  const responses: PluginResponse[] = [];
  const initialBatch: RangeBatch = { region: undefined, ranges };
  await runShards([initialBatch], async (shard, batchOperation) => {
    if (shard.region === undefined) return await groupByRegion(shard.ranges, routing, batchOperation);
    const request = sender.request(COMMANDS.RawCoprocessor, {
      coprName: plugin,
      coprVersionReq: version,
      ranges: shard.ranges.map(({ start, end }) => ({ startKey: start, endKey: end })),
      data: encodePayload(shard.ranges),
    });
    const response = await sender.send(shard.region, request, batchOperation);
    if (response === STALE) return await groupByRegion(shard.ranges, routing, batchOperation);
    assertNoError("RawCoprocessor", response.error);
    responses.push(deepCopy({ ranges: shard.ranges, data: response.data }));
    return undefined;
  }, { operation, concurrency });
  return responses.sort((a, b) => compareBytes(startOf(a), startOf(b)));
}

interface RangeBatch {
  /** Undefined until the ranges are grouped by region. */
  readonly region: Region | undefined;
  readonly ranges: readonly KeyRange[];
}

async function groupByRegion(
  ranges: readonly KeyRange[],
  { regions }: Routing,
  operation: Operation,
): Promise<RangeBatch[]> {
  const groups = new Map<Region | undefined, KeyRange[]>();
  for (const range of ranges) {
    for (const shard of await shardRange(range, regions, operation)) {
      const group = groups.get(shard.region);
      if (group === undefined) groups.set(shard.region, [shard.range]);
      else group.push(shard.range);
    }
  }
  return [...groups].map(([region, regionRanges]) => ({ region, ranges: regionRanges }));
}

function startOf({ ranges }: PluginResponse): Uint8Array {
  // Every batch has at least one range.
  return (ranges[0] as KeyRange).start;
}
