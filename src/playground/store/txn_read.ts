// SPDX-License-Identifier: Apache-2.0

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import {
  BatchGetResponseSchema,
  BufferBatchGetResponseSchema,
  type ExecDetailsV2Schema,
  GetResponseSchema,
  type KvPairSchema,
  MvccGetByKeyResponseSchema,
  MvccGetByStartTsResponseSchema,
  ScanLockResponseSchema,
  ScanResponseSchema,
} from "../../../gen/kvrpcpb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { isEmptyRange, type KeyRange } from "../../bytes/key_range.ts";
import { encodeBytes } from "../../bytes/memcomparable.ts";
import type { ColumnFamilies } from "../mvcc/column_families.ts";
import { collectMvccInfo, rawKey } from "../mvcc/lock_info.ts";
import type { MaxTsUpdate } from "../mvcc/max_timestamp.ts";
import { extractKeyError, MvccError } from "../mvcc/mvcc_error.ts";
import { readFlushed, readKey, type ScanItem, scanKeys, scanLocks } from "../mvcc/read.ts";
import { StorageError } from "../state/api_version.ts";
import { checkSeekInRegion } from "../state/region_check.ts";
import { clampToRegion, type Region, sortedUnique } from "../state/regions.ts";
import type { StoreCommand, StoreScope } from "./command.ts";
import {
  checkTxnKeys,
  checkTxnReadInRegion,
  createReadView,
  needsExactTs,
  prepareRead,
  prepareWrite,
  readCommand,
  txnCommand,
} from "./txn_access.ts";

type PairInit = MessageInitShape<typeof KvPairSchema>;

export const TXN_READ_COMMANDS: readonly StoreCommand[] = [
  readCommand(Tikv.method.kvGet, "Get", {
    tsOf: ({ version }) => version,
    run: (scope, { context, key, version, needCommitTs }) => {
      const startedAt = scope.cluster.environment.clock.now();
      const encoded = encodeBytes(key);
      checkTxnKeys(scope, "get", context, [encoded]);
      const { region } = prepareRead(scope, context, maxTsUpdateFor(version, "get"));
      checkTxnReadInRegion(region, encoded);
      const { cfs } = scope.cluster.mvcc;
      const result = readKey(cfs, encoded, createReadView(context, version), needCommitTs);
      const versions = cfs.versions(encoded).length;
      const execDetailsV2 = readExecDetails(scope, { pairs: [[key, result?.value]], versions, startedAt });
      if (result === undefined) return create(GetResponseSchema, { notFound: true, execDetailsV2 });
      const commitTs = needCommitTs ? result.commitTs ?? 0n : 0n;
      return create(GetResponseSchema, { value: result.value, commitTs, execDetailsV2 });
    },
  }),

  readCommand(Tikv.method.kvBatchGet, "BatchGet", {
    tsOf: ({ version }) => version,
    run: (scope, { context, keys, version, needCommitTs }) => {
      const startedAt = scope.cluster.environment.clock.now();
      const encoded = keys.map((key) => ({ key, encoded: encodeBytes(key) }));
      checkTxnKeys(scope, "batch_get", context, encoded.map((entry) => entry.encoded));
      const { region } = prepareRead(scope, context, maxTsUpdateFor(version, "batch_get"));
      const { cfs } = scope.cluster.mvcc;
      const view = createReadView(context, version);
      const pairs: PairInit[] = [];
      let versions = 0;
      for (const { key, encoded: encodedKey } of encoded) {
        versions += cfs.versions(encodedKey).length;
        try {
          checkTxnReadInRegion(region, encodedKey);
          const result = readKey(cfs, encodedKey, view, needCommitTs);
          if (result === undefined) continue;
          const commitTs = needCommitTs ? result.commitTs ?? 0n : 0n;
          pairs.push({ key, value: result.value, commitTs });
        } catch (error) {
          pairs.push({ error: pairError(error) });
        }
      }
      const read = pairs.map(({ key, value }) => [key ?? EMPTY, value] as const);
      const execDetailsV2 = readExecDetails(scope, {
        pairs: read,
        versions,
        startedAt,
        batchKeys: keys.length,
      });
      return create(BatchGetResponseSchema, { pairs, execDetailsV2 });
    },
  }),

  readCommand(Tikv.method.kvScan, "Scan", {
    tsOf: ({ version }) => version,
    run: (scope, request) => {
      const { context, startKey, endKey, limit, version, keyOnly, reverse, sampleStep } = request;
      const { rules, mvcc } = scope.cluster;
      const end = endKey.length === 0 ? undefined : endKey;
      rules.checkRanges("scan", "txn", context?.apiVersion ?? 0, [{ start: startKey, end }]);
      const { region } = prepareRead(scope, context, maxTsUpdateFor(version, "scan"));
      const encodedStart = encodeBytes(startKey);
      const encodedEnd = end === undefined ? undefined : encodeBytes(end);
      // A reverse scan starts at its upper bound.
      const [lower, upper] = reverse ? [encodedEnd, encodedStart] : [encodedStart, encodedEnd];
      const range = scanRange(region, lower, upper);
      checkSeekInRegion(region, encodedStart);
      const isReverse = reverse;
      const items = scanKeys(
        mvcc.cfs,
        { range, limit, isReverse, keysOnly: keyOnly, sampleStep },
        createReadView(context, version),
      );
      return create(ScanResponseSchema, { pairs: items.map(toKvPair) });
    },
  }),

  readCommand(Tikv.method.kvBufferBatchGet, "BufferBatchGet", {
    tsOf: ({ version }) => version,
    run: (scope, { context, keys, version }) => {
      const encoded = sortedUnique(keys.map((key) => encodeBytes(key)));
      checkTxnKeys(scope, "buffer_batch_get", context, encoded);
      const { region } = prepareRead(scope, context, maxTsUpdateFor(version, "buffer_batch_get"));
      const pairs = encoded.flatMap((key): PairInit[] => {
        try {
          checkTxnReadInRegion(region, key);
          const value = readFlushed(scope.cluster.mvcc.cfs, key, version);
          return value === undefined ? [] : [{ key: rawKey(key), value }];
        } catch (error) {
          return [{ error: pairError(error) }];
        }
      });
      return create(BufferBatchGetResponseSchema, { pairs });
    },
  }),

  txnCommand(Tikv.method.kvScanLock, "ScanLock", (scope, request) => {
    const { context, maxVersion, startKey, endKey, limit } = request;
    const read = { ts: maxVersion, source: "scan_lock", isExact: needsExactTs(context) };
    // ScanLock ignores `replica_read`, because only the leader has all locks.
    const leaderContext = context && { ...context, replicaRead: false };
    const { region } = prepareRead(scope, leaderContext, read);
    const start = startKey.length === 0 ? region.start : encodeBytes(startKey);
    checkSeekInRegion(region, start);
    const range = clampToRegion(region, { start, end: endKey.length === 0 ? EMPTY : encodeBytes(endKey) });
    const locks = isEmptyRange(range) ? [] : scanLocks(scope.cluster.mvcc.cfs, range, maxVersion, limit);
    return create(ScanLockResponseSchema, { locks });
  }),

  txnCommand(Tikv.method.mvccGetByKey, undefined, (scope, { context, key }) => {
    const encoded = encodeBytes(key);
    prepareWrite(scope, context, [encoded]);
    return create(MvccGetByKeyResponseSchema, { info: collectMvccInfo(scope.cluster.mvcc.cfs, encoded) });
  }),

  txnCommand(Tikv.method.mvccGetByStartTs, undefined, (scope, { context, startTs }) => {
    const { region } = prepareWrite(scope, context, []);
    const { cfs } = scope.cluster.mvcc;
    const key = findKeyByStartTs(cfs, region, startTs);
    if (key === undefined) return create(MvccGetByStartTsResponseSchema, { info: {} });
    return create(MvccGetByStartTsResponseSchema, { key: rawKey(key), info: collectMvccInfo(cfs, key) });
  }),
];

function maxTsUpdateFor(ts: bigint, command: string): MaxTsUpdate {
  return { ts, source: `prepare_snap_ctx-${command}-${ts}`, isExact: false };
}

/** TiKV rejects a range that extends beyond the region; clients must clamp it. */
export function scanRange(
  region: Region,
  lower: Uint8Array | undefined,
  upper: Uint8Array | undefined,
): KeyRange {
  const isBefore = lower !== undefined && compareBytes(lower, region.start) < 0;
  const isAfter = upper !== undefined && region.end.length > 0 && compareBytes(upper, region.end) > 0;
  if (isBefore || isAfter) {
    const formattedKeys = [lower, upper, region.start, region.end].map((key) =>
      key === undefined ? "None" : `Some([${[...key].join(", ")}])`
    );
    const debug = `InvalidReqRange { start: ${formattedKeys[0]}, end: ${formattedKeys[1]}, lower_bound: ${
      formattedKeys[2]
    }, upper_bound: ${formattedKeys[3]} }`;
    throw new MvccError({ kind: "abort", debug: `Error(Txn(Error(${debug})))` });
  }
  return { start: lower ?? region.start, end: upper ?? region.end };
}

function toKvPair(item: ScanItem): PairInit {
  return item.kind === "pair" ? { key: item.key, value: item.value } : { error: extractKeyError(item.error) };
}

function pairError(error: unknown): NonNullable<PairInit["error"]> {
  if (error instanceof StorageError) return { abort: error.debug };
  if (error instanceof MvccError) return extractKeyError(error.inner);
  throw error;
}

/** Finds the first key with a write record of the transaction. Locks are not searched. */
function findKeyByStartTs(cfs: ColumnFamilies, region: Region, startTs: bigint): Uint8Array | undefined {
  for (const key of cfs.versionedKeys(region)) {
    if (cfs.versions(key).some(({ write }) => write.startTs === startTs)) return key;
  }
  return undefined;
}

/** The execution details of a read. With a manual clock the durations are zero. */
function readExecDetails(
  { cluster }: StoreScope,
  { pairs, versions, startedAt, batchKeys }: {
    readonly batchKeys?: number;
    readonly pairs: readonly (readonly [Uint8Array, Uint8Array | undefined])[];
    readonly versions: number;
    readonly startedAt: number;
  },
): MessageInitShape<typeof ExecDetailsV2Schema> {
  const ns = BigInt(Math.round((cluster.environment.clock.now() - startedAt) * 1_000_000));
  const result = pairs.filter(([, value]) => value !== undefined);
  const size = result.reduce((sum, [key, value]) => sum + key.length + (value?.length ?? 0), 0);
  return {
    timeDetail: {
      processWallTimeMs: ns / 1_000_000n,
      kvReadWallTimeMs: ns / 1_000_000n,
      totalRpcWallTimeNs: ns,
    },
    timeDetailV2: { processWallTimeNs: ns, kvReadWallTimeNs: ns, totalRpcWallTimeNs: ns },
    scanDetailV2: {
      processedVersions: BigInt(result.length),
      processedVersionsSize: BigInt(size),
      totalVersions: BigInt(versions),
    },
    // Missing keys count as processed too (`get` and `batch_get` in `src/storage/mod.rs`).
    ruV2: batchKeys === undefined
      ? { storageProcessedKeysGet: 1n }
      : { storageProcessedKeysBatchGet: BigInt(batchKeys) },
  };
}
