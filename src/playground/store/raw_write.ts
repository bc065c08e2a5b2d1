// SPDX-License-Identifier: Apache-2.0
// The RawKV writes. Each runs the checks of TiKV's `src/storage/mod.rs` in the same order, which differs
// between commands.

import { create } from "@bufbuild/protobuf";
import {
  type Context,
  RawBatchDeleteResponseSchema,
  RawBatchPutResponseSchema,
  RawCASResponseSchema,
  RawDeleteRangeResponseSchema,
  RawDeleteResponseSchema,
  RawPutResponseSchema,
} from "../../../gen/kvrpcpb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { Panic, RaftStoreError } from "../errors.ts";
import { StorageError } from "../state/api_version.ts";
import type { Cluster } from "../state/cluster.ts";
import type { ColumnFamily } from "../state/raw_engine.ts";
import { checkEntrySize, checkKeyInRegion, checkRangeInRegion, checkRegion } from "../state/region_check.ts";
import type { Region } from "../state/regions.ts";
import { checkKeySizes, type StoreCommand, storeCommand, type StoreScope } from "./command.ts";
import { checkRawReadInRegion } from "./raw_read.ts";

export const RAW_WRITE_COMMANDS: readonly StoreCommand[] = [
  storeCommand(Tikv.method.rawPut, "RawPut", (scope, { context, cf, key, value, ttl, forCas }) => {
    const { cluster } = scope;
    cluster.rules.checkKeys(forCas ? "raw_atomic_store" : "raw_put", "raw", context?.apiVersion ?? 0, [key]);
    // Atomic writes go through the scheduler, which does not check the key size.
    if (!forCas) checkKeySizes(scope, [key]);
    checkTtlAllowed(cluster, [ttl]);
    const columnFamily = cluster.rules.columnFamily(cf);
    put(scope, context, columnFamily, [{ key, value, ttl }]);
    return create(RawPutResponseSchema);
  }),

  storeCommand(Tikv.method.rawBatchPut, "RawBatchPut", (scope, { context, cf, pairs, ttls, forCas }) => {
    const { cluster } = scope;
    const keys = pairs.map((pair) => pair.key);
    cluster.rules.checkKeys(
      forCas ? "raw_atomic_store" : "raw_batch_put",
      "raw",
      context?.apiVersion ?? 0,
      keys,
    );
    const columnFamily = cluster.rules.columnFamily(cf);
    if (!forCas) checkKeySizes(scope, keys);
    const pairTtls = expandTtls(ttls, pairs.length);
    checkTtlAllowed(cluster, pairTtls);
    if (cluster.rules.hasTtl && pairTtls.length !== pairs.length) {
      throw new StorageError(
        "The length of ttls does not equal to the length of pairs",
        "TtlLenNotEqualsToPairs",
      );
    }
    assertNotEmpty(pairs, forCas);
    put(
      scope,
      context,
      columnFamily,
      pairs.map(({ key, value }, index) => ({ key, value, ttl: pairTtls[index] ?? 0n })),
    );
    return create(RawBatchPutResponseSchema);
  }),

  storeCommand(Tikv.method.rawDelete, "RawDelete", (scope, { context, cf, key, forCas }) => {
    const { cluster } = scope;
    cluster.rules.checkKeys(forCas ? "raw_atomic_store" : "raw_delete", "raw", context?.apiVersion ?? 0, [
      key,
    ]);
    if (!forCas) checkKeySizes(scope, [key]);
    remove(scope, context, cluster.rules.columnFamily(cf), [key]);
    return create(RawDeleteResponseSchema);
  }),

  storeCommand(Tikv.method.rawBatchDelete, "RawBatchDelete", (scope, { context, cf, keys, forCas }) => {
    const { cluster } = scope;
    cluster.rules.checkKeys(
      forCas ? "raw_atomic_store" : "raw_batch_delete",
      "raw",
      context?.apiVersion ?? 0,
      keys,
    );
    const columnFamily = cluster.rules.columnFamily(cf);
    if (!forCas) checkKeySizes(scope, keys);
    assertNotEmpty(keys, forCas);
    remove(scope, context, columnFamily, keys);
    return create(RawBatchDeleteResponseSchema);
  }),

  storeCommand(Tikv.method.rawDeleteRange, "RawDeleteRange", (scope, { context, cf, startKey, endKey }) => {
    const { cluster } = scope;
    const { rules } = cluster;
    checkKeySizes(scope, [startKey, endKey]);
    rules.checkRanges("raw_delete_range", "raw", context?.apiVersion ?? 0, [{
      start: startKey,
      end: endKey,
    }]);
    const columnFamily = rules.columnFamily(cf);
    const region = checkRegionForWrite(scope, context);
    const start = rules.encodeRawKey(startKey);
    const end = endKey.length === 0 ? endKey : rules.encodeRawKey(endKey);
    if (end.length > 0 && compareBytes(start, end) >= 0) {
      // TiKV rejects this when applying the Raft entry, so it becomes a region error with only a message.
      throw new RaftStoreError({ message: "invalid delete range command, start_key is not before end_key" });
    }
    checkRangeInRegion(region, { start, end });
    cluster.raw.deleteRange(columnFamily, { start, end });
    cluster.rawLog.deleteRange({ start, end });
    return create(RawDeleteRangeResponseSchema);
  }),

  storeCommand(Tikv.method.rawCompareAndSwap, undefined, (scope, request) => {
    const { cluster } = scope;
    const { rules } = cluster;
    const { context, key, value, ttl } = request;
    rules.checkKeys("raw_compare_and_swap", "raw", context?.apiVersion ?? 0, [key]);
    const columnFamily = rules.columnFamily(request.cf);
    checkTtlAllowed(cluster, [ttl]);
    const region = checkRegionForWrite(scope, context);
    const encoded = rules.encodeRawKey(key);
    checkRawReadInRegion(rules, region, encoded);
    checkEntrySize(cluster, region, entryBytes(cluster, [{ key: encoded, value }]));
    // TiKV 8.5 ignores the `delete` flag and writes the value.
    const isDelete = request.delete && cluster.version !== "8.5";
    const { previous, hasSwapped } = cluster.raw.compareAndSwap(columnFamily, { key: encoded, value }, {
      expected: request.previousNotExist ? undefined : request.previousValue,
      ttlSeconds: ttl,
      isDelete,
    });
    if (hasSwapped) {
      notifyObservers(cluster, region, [{ key: encoded, value: isDelete ? undefined : value, ttl }]);
    }
    return create(
      RawCASResponseSchema,
      previous === undefined
        ? { succeed: hasSwapped, previousNotExist: true }
        : { succeed: hasSwapped, previousValue: previous },
    );
  }),
];

interface RawWrite {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly ttl: bigint;
}

/** The approximate protobuf overhead of a Raft entry, per pair and in total. */
const PAIR_OVERHEAD_BYTES = 19;
const ENTRY_OVERHEAD_BYTES = 16;
/** The bytes that a store appends to each pair: an expiry time, or a timestamp and flags. */
const SUFFIX_BYTES = { v1: 0, v1ttl: 8, v2: 9 } as const;

function checkRegionForWrite(scope: StoreScope, context: Context | undefined): Region {
  return checkRegion(scope.cluster, scope.storeId, context, { isWrite: true });
}

/** The pairs of a request are one Raft entry, so they are written atomically. */
function put(
  scope: StoreScope,
  context: Context | undefined,
  columnFamily: ColumnFamily,
  pairs: readonly RawWrite[],
): void {
  const { cluster } = scope;
  const region = checkRegionForWrite(scope, context);
  const encoded = pairs.map((pair) => ({ ...pair, key: cluster.rules.encodeRawKey(pair.key) }));
  checkEntrySize(cluster, region, entryBytes(cluster, encoded));
  for (const { key } of encoded) checkWriteKeyInRegion(cluster, region, key);
  for (const pair of encoded) cluster.raw.put(columnFamily, pair, pair.ttl);
  if (columnFamily === "default") notifyObservers(cluster, region, encoded);
}

/** On API V2, the key in a KeyNotInRegion error includes its inverted timestamp suffix. */
function checkWriteKeyInRegion({ rules, mvcc }: Cluster, region: Region, key: Uint8Array): void {
  checkKeyInRegion(region, key, () => {
    if (rules.version !== "v2") return key;
    const storedKey = new Uint8Array(key.length + 8);
    storedKey.set(key);
    new DataView(storedKey.buffer).setBigUint64(key.length, ~mvcc.nextTs());
    return storedKey;
  });
}

/** Notifies the CDC observers. On API V2, all changes of a request share one causal timestamp. */
function notifyObservers(
  cluster: Cluster,
  region: Region,
  pairs: readonly {
    readonly key: Uint8Array;
    readonly value: Uint8Array | undefined;
    readonly ttl: bigint;
  }[],
): void {
  const { observers, rules, rawLog, raw } = cluster;
  const hasCausalTs = rules.version === "v2";
  if (!hasCausalTs && observers.size === 0) return;
  const ts = hasCausalTs ? cluster.causalTs() : 0n;
  const changes = pairs.map(({ key, value, ttl }) => ({
    key,
    value,
    expiresAt: raw.ttlToExpiry(ttl) ?? 0n,
    ts,
  }));
  if (hasCausalTs) rawLog.add(changes);
  for (const observer of observers) observer.onRawWrite(region, changes);
}

function remove(
  scope: StoreScope,
  context: Context | undefined,
  columnFamily: ColumnFamily,
  keys: readonly Uint8Array[],
): void {
  const { cluster } = scope;
  const region = checkRegionForWrite(scope, context);
  const encoded = keys.map((key) => cluster.rules.encodeRawKey(key));
  for (const key of encoded) checkWriteKeyInRegion(cluster, region, key);
  for (const key of encoded) cluster.raw.delete(columnFamily, key);
  if (columnFamily === "default") {
    notifyObservers(cluster, region, encoded.map((key) => ({ key, value: undefined, ttl: 0n })));
  }
}

/** Rejects an empty request. An atomic one panics, because the scheduler requires a key to latch. */
function assertNotEmpty({ length }: { readonly length: number }, isAtomic: boolean): void {
  if (length > 0) return;
  if (isAtomic) throw new Panic("write lock is expected for command kv::command::atomic_store");
  throw new StorageError("an empty request", "EmptyRequest");
}

function entryBytes(
  { rules }: Cluster,
  pairs: readonly { readonly key: Uint8Array; readonly value: Uint8Array }[],
): number {
  let bytes = ENTRY_OVERHEAD_BYTES + pairs.length * SUFFIX_BYTES[rules.version];
  for (const { key, value } of pairs) bytes += key.length + value.length + PAIR_OVERHEAD_BYTES;
  return bytes;
}

function checkTtlAllowed({ rules }: Cluster, ttls: readonly bigint[]): void {
  if (rules.hasTtl || ttls.every((ttl) => ttl === 0n)) return;
  throw new StorageError("ttl is not enabled, but get put request with ttl", "TtlNotEnabled");
}

/** An empty list means no TTL, and a single TTL applies to all pairs (`future_raw_batch_put`). */
function expandTtls(ttls: readonly bigint[], pairs: number): readonly bigint[] {
  const first = ttls[0];
  if (first === undefined) return new Array<bigint>(pairs).fill(0n);
  return ttls.length === 1 ? new Array<bigint>(pairs).fill(first) : ttls;
}
