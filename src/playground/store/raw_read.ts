// SPDX-License-Identifier: Apache-2.0
// The RawKV reads. Each runs the checks of TiKV's `src/storage/mod.rs` in the same order.

import { create } from "@bufbuild/protobuf";
import {
  ChecksumAlgorithm,
  type Context,
  type KeyRange,
  RawBatchGetResponseSchema,
  RawBatchScanResponseSchema,
  RawChecksumResponseSchema,
  RawCoprocessorResponseSchema,
  RawGetKeyTTLResponseSchema,
  RawGetResponseSchema,
  RawScanResponseSchema,
} from "../../../gen/kvrpcpb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { Panic } from "../errors.ts";
import { formatAbort } from "../service/error_response.ts";
import { type ApiVersionRules, type RequestRange, StorageError } from "../state/api_version.ts";
import type { RawPair } from "../state/raw_engine.ts";
import {
  checkKeyInRegion,
  checkReadInRegion,
  checkRegion,
  checkSeekInRegion,
} from "../state/region_check.ts";
import { clampToRegion, type Region } from "../state/regions.ts";
import { readPoolCommand, type StoreCommand, storeCommand, type StoreScope } from "./command.ts";

export const RAW_READ_COMMANDS: readonly StoreCommand[] = [
  readPoolCommand(Tikv.method.rawGet, "RawGet", (scope, { context, cf, key }) => {
    const { rules, raw } = scope.cluster;
    rules.checkKeys("raw_get", "raw", context?.apiVersion ?? 0, [key]);
    const region = checkRegionForRead(scope, context);
    const columnFamily = rules.columnFamily(cf);
    const encoded = rules.encodeRawKey(key);
    checkRawReadInRegion(rules, region, encoded);
    const value = raw.get(columnFamily, encoded);
    return create(RawGetResponseSchema, value === undefined ? { notFound: true } : { value });
  }),

  readPoolCommand(Tikv.method.rawBatchGet, "RawBatchGet", (scope, { context, cf, keys }) => {
    const { rules, raw } = scope.cluster;
    rules.checkKeys("raw_batch_get", "raw", context?.apiVersion ?? 0, keys);
    const region = checkRegionForRead(scope, context);
    const columnFamily = rules.columnFamily(cf);
    const pairs: RawPairInit[] = [];
    for (const key of keys) {
      const encoded = rules.encodeRawKey(key);
      try {
        checkRawReadInRegion(rules, region, encoded);
      } catch (error) {
        // TiKV reports this in the pair, not as a region error of the response.
        pairs.push({ error: { abort: formatAbort(error) } });
        continue;
      }
      const value = raw.get(columnFamily, encoded);
      if (value !== undefined) pairs.push({ key, value });
    }
    return create(RawBatchGetResponseSchema, { pairs });
  }),

  readPoolCommand(Tikv.method.rawScan, "RawScan", (scope, request) => {
    const { context, cf, startKey, endKey, limit, keyOnly, reverse } = request;
    const { rules } = scope.cluster;
    const range: RequestRange = { start: startKey, end: endKey.length === 0 ? undefined : endKey };
    rules.checkRanges("raw_scan", "raw", context?.apiVersion ?? 0, [range]);
    const region = checkRegionForRead(scope, context);
    const scan = { columnFamily: rules.columnFamily(cf), limit, keysOnly: keyOnly, isReverse: reverse };
    return create(RawScanResponseSchema, { kvs: scanRange(scope, region, range, scan) });
  }),

  readPoolCommand(Tikv.method.rawBatchScan, "RawBatchScan", (scope, request) => {
    const { context, cf, ranges, eachLimit, keyOnly, reverse } = request;
    const { rules } = scope.cluster;
    rules.checkRanges("raw_batch_scan", "raw", context?.apiVersion ?? 0, ranges.map(rangeOf));
    const region = checkRegionForRead(scope, context);
    const scan = {
      columnFamily: rules.columnFamily(cf),
      limit: eachLimit,
      keysOnly: keyOnly,
      isReverse: reverse,
    };
    checkBatchRanges(ranges, reverse);
    const kvs = ranges.flatMap((range, index) => {
      // A missing end key defaults to the start of the next range.
      const end = range.endKey.length > 0 ? range.endKey : ranges[index + 1]?.startKey;
      return scanRange(scope, region, { start: range.startKey, end }, scan);
    });
    return create(RawBatchScanResponseSchema, { kvs });
  }),

  readPoolCommand(Tikv.method.rawGetKeyTTL, undefined, (scope, { context, cf, key }) => {
    const { rules, raw } = scope.cluster;
    rules.checkKeys("raw_get_key_ttl", "raw", context?.apiVersion ?? 0, [key]);
    const region = checkRegionForRead(scope, context);
    const columnFamily = rules.columnFamily(cf);
    if (!rules.hasTtl) throw new Panic("get ttl on non-ttl store");
    const encoded = rules.encodeRawKey(key);
    checkRawReadInRegion(rules, region, encoded);
    const ttl = raw.ttl(columnFamily, encoded);
    return create(RawGetKeyTTLResponseSchema, ttl === undefined ? { notFound: true } : { ttl });
  }),

  storeCommand(Tikv.method.rawChecksum, undefined, (scope, { context, algorithm, ranges }) => {
    const { rules, raw } = scope.cluster;
    if (algorithm !== ChecksumAlgorithm.Crc64_Xor) {
      throw new StorageError(
        `unknown checksum algorithm ${algorithm}`,
        `Other("unknown checksum algorithm")`,
      );
    }
    rules.checkRanges("raw_checksum", "raw", context?.apiVersion ?? 0, ranges.map(rangeOf));
    const region = checkRegionForRead(scope, context);
    const total = { checksum: 0n, totalKvs: 0n, totalBytes: 0n };
    for (const { startKey, endKey } of ranges) {
      const start = rules.encodeRawKey(startKey);
      checkSeekInRegion(region, start);
      const end = endKey.length === 0 ? EMPTY : rules.encodeRawKey(endKey);
      const rangeChecksum = raw.checksum(
        clampToRegion(region, { start, end }),
        (key) => rules.decodeRawKey(key),
      );
      total.checksum ^= rangeChecksum.checksum;
      total.totalKvs += rangeChecksum.pairs;
      total.totalBytes += rangeChecksum.bytes;
    }
    return create(RawChecksumResponseSchema, total);
  }),

  // The response of a store without coprocessor plugins, which is the default.
  storeCommand(
    Tikv.method.rawCoprocessor,
    "RawCoprocessor",
    () => create(RawCoprocessorResponseSchema, { error: "Coprocessor plugin is disabled!" }),
  ),
];

interface RawPairInit {
  readonly key?: Uint8Array;
  readonly value?: Uint8Array;
  readonly error?: { readonly abort: string };
}

interface RawScanOptions {
  readonly columnFamily: "default" | "lock" | "write";
  readonly limit: number;
  readonly keysOnly: boolean;
  readonly isReverse: boolean;
}

/**
 * Rejects a key outside the region. On API V2 a get is a seek, which fails with KeyNotInRegion. On API V1 it
 * fails with an error string instead of a region error.
 */
export function checkRawReadInRegion({ version }: ApiVersionRules, region: Region, key: Uint8Array): void {
  if (version === "v2") checkKeyInRegion(region, key);
  else checkReadInRegion(region, key);
}

function checkRegionForRead(scope: StoreScope, context: Context | undefined): Region {
  return checkRegion(scope.cluster, scope.storeId, context, { isWrite: false });
}

/** Scans one range, clamped to the region. A reverse scan goes from `start` down to `end`. */
function scanRange(scope: StoreScope, region: Region, range: RequestRange, scan: RawScanOptions): RawPair[] {
  const { rules, raw } = scope.cluster;
  if (scan.limit === 0) return [];
  const start = rules.encodeRawKey(range.start);
  checkSeekInRegion(region, start);
  const endBound = range.end === undefined ? EMPTY : rules.encodeRawKey(range.end);
  // No key precedes the empty key, so a reverse scan from it is empty.
  if (scan.isReverse && start.length === 0) return [];
  const clampedRange = clampToRegion(
    region,
    scan.isReverse ? { start: endBound, end: start } : { start, end: endBound },
  );
  if (clampedRange.end.length > 0 && compareBytes(clampedRange.start, clampedRange.end) >= 0) return [];
  const pairs = raw.scan(scan.columnFamily, { range: clampedRange, ...scan });
  return pairs.map(({ key, value }) => ({ key: rules.decodeRawKey(key), value }));
}

/** Rejects an empty or inverted range. A missing end key defaults to the start of the next range. */
function checkBatchRanges(ranges: readonly KeyRange[], isReverse: boolean): void {
  ranges.forEach(({ startKey, endKey }, index) => {
    const end = endKey.length === 0 ? ranges[index + 1]?.startKey ?? EMPTY : endKey;
    if (end.length === 0) return;
    const order = compareBytes(startKey, end);
    if (isReverse ? order <= 0 : order >= 0) {
      throw new StorageError("Invalid KeyRanges", `Other("Invalid KeyRanges")`);
    }
  });
}

function rangeOf({ startKey, endKey }: KeyRange): RequestRange {
  return { start: startKey, end: endKey };
}
