// SPDX-License-Identifier: Apache-2.0
// A table of the store RPCs that take a region and a key, for the request validation suites.

import { Op } from "../../gen/kvrpcpb_pb.ts";
import { concatBytes } from "../../src/bytes/concat.ts";

export type RequestMode = "raw" | "txn";

/** Matches the message for a key outside the region, whether a region error or a failed read reports it. */
export const KEY_NOT_IN_REGION = /not in region|is out of \[region/;

export interface KeyRequest {
  readonly name: string;
  readonly mode: RequestMode;
  /** The BatchCommands case, or undefined for a unary-only RPC. */
  readonly batchCase?: string;
  /** The whole request fails if a key is outside the region. */
  readonly isBoundToRegion?: boolean;
  /**
   * The RPC reads from a snapshot first, so a key outside the region may cause a plain error message instead
   * of a region error.
   */
  readonly readsFirst?: boolean;
  /** TiKV does not check the context's store or peer ID. */
  readonly ignoresPeer?: boolean;
  /** TiKV does not check the cluster ID. */
  readonly ignoresClusterId?: boolean;
  /** In API V2 the stored key has a timestamp suffix. */
  readonly hasTsSuffix?: boolean;
  /** The request carries a value. */
  readonly hasValue?: boolean;
  /** TiKV checks the API version and key mode. */
  readonly checksApiVersion?: boolean;
  /** TiKV enforces `max-key-size`. */
  readonly limitsKeys?: boolean;
  readonly body: (key: Uint8Array, value: Uint8Array) => object;
}

/** Returns the immediate successor of `key`. */
function after(key: Uint8Array): Uint8Array {
  return concatBytes(key, new Uint8Array([0]));
}

function rangeOf(key: Uint8Array): { readonly startKey: Uint8Array; readonly endKey: Uint8Array } {
  return { startKey: key, endKey: after(key) };
}

/** Describes a raw RPC. Its BatchCommands case has the same name. */
function raw(
  name: string,
  traits: Omit<KeyRequest, "name" | "mode" | "batchCase" | "body"> & { readonly isUnaryOnly?: boolean },
  body: KeyRequest["body"],
): KeyRequest {
  const { isUnaryOnly = false, ...otherTraits } = traits;
  const batchCase = isUnaryOnly ? {} : { batchCase: name };
  return { name, mode: "raw", checksApiVersion: true, ...otherTraits, ...batchCase, body };
}

/** Describes a transactional RPC. Its BatchCommands case is the RPC name without "Kv". */
function txn(
  name: string,
  traits: Omit<KeyRequest, "name" | "mode" | "batchCase" | "body"> & { readonly isUnaryOnly?: boolean },
  body: KeyRequest["body"],
): KeyRequest {
  const { isUnaryOnly = false, ...otherTraits } = traits;
  const batchCase = isUnaryOnly ? {} : { batchCase: name.slice(2) };
  // Every transactional request reads the lock CF first.
  return { name, mode: "txn", readsFirst: true, ...otherTraits, ...batchCase, body };
}

const START_TS = 10n;
const POINT = { isBoundToRegion: true } as const;
const WRITE = { ...POINT, limitsKeys: true } as const;
const READ = { ...POINT, readsFirst: true } as const;

export const REQUESTS: readonly KeyRequest[] = [
  raw("RawGet", READ, (key) => ({ key })),
  raw("RawBatchGet", {}, (key) => ({ keys: [key] })),
  raw("RawPut", { ...WRITE, hasValue: true, hasTsSuffix: true }, (key, value) => ({ key, value })),
  raw(
    "RawBatchPut",
    { ...WRITE, hasValue: true, hasTsSuffix: true },
    (key, value) => ({ pairs: [{ key, value }] }),
  ),
  raw("RawDelete", { ...WRITE, hasTsSuffix: true }, (key) => ({ key })),
  raw("RawBatchDelete", { ...WRITE, hasTsSuffix: true }, (key) => ({ keys: [key] })),
  raw("RawDeleteRange", WRITE, rangeOf),
  raw("RawScan", {}, (key) => ({ ...rangeOf(key), limit: 1 })),
  raw("RawBatchScan", {}, (key) => ({ ranges: [rangeOf(key)], eachLimit: 1 })),
  raw("RawChecksum", { isUnaryOnly: true }, (key) => ({ ranges: [rangeOf(key)] })),
  raw(
    "RawCompareAndSwap",
    { ...READ, isUnaryOnly: true, hasValue: true },
    (key, value) => ({ key, value, previousNotExist: true }),
  ),
  raw(
    "SplitRegion",
    { ...POINT, isUnaryOnly: true, checksApiVersion: false, ignoresPeer: true, ignoresClusterId: true },
    (key) => ({
      splitKeys: [key],
      isRawKv: true,
    }),
  ),

  txn("KvGet", { ...POINT, checksApiVersion: true }, (key) => ({ key, version: START_TS })),
  txn("KvBatchGet", { checksApiVersion: true }, (key) => ({ keys: [key], version: START_TS })),
  txn("KvScan", { checksApiVersion: true }, (key) => ({ ...rangeOf(key), limit: 1, version: START_TS })),
  txn("KvScanLock", {}, (key) => ({ ...rangeOf(key), limit: 1, maxVersion: START_TS })),
  txn("KvPrewrite", { ...WRITE, checksApiVersion: true, hasValue: true }, (key, value) => ({
    mutations: [{ op: Op.Put, key, value }],
    primaryLock: key,
    startVersion: START_TS,
    lockTtl: 100n,
  })),
  txn("KvPessimisticLock", { ...WRITE, checksApiVersion: true }, (key) => ({
    mutations: [{ op: Op.PessimisticLock, key }],
    primaryLock: key,
    startVersion: START_TS,
    forUpdateTs: START_TS,
    lockTtl: 100n,
  })),
  {
    ...txn("KVPessimisticRollback", POINT, (key) => ({
      keys: [key],
      startVersion: START_TS,
      forUpdateTs: START_TS,
    })),
    batchCase: "PessimisticRollback",
  },
  txn("KvTxnHeartBeat", POINT, (key) => ({ primaryLock: key, startVersion: START_TS, adviseLockTtl: 1n })),
  txn("KvCheckTxnStatus", POINT, (key) => ({ primaryKey: key, lockTs: START_TS, currentTs: START_TS })),
  txn("KvCheckSecondaryLocks", POINT, (key) => ({ keys: [key], startVersion: START_TS })),
  txn("KvCommit", POINT, (key) => ({ keys: [key], startVersion: START_TS, commitVersion: START_TS + 1n })),
  txn("KvCleanup", POINT, (key) => ({ key, startVersion: START_TS })),
  txn("KvBatchRollback", POINT, (key) => ({ keys: [key], startVersion: START_TS })),
  txn("KvResolveLock", POINT, (key) => ({ keys: [key], startVersion: START_TS })),
  txn("KvFlush", { ...WRITE, checksApiVersion: true, hasValue: true }, (key, value) => ({
    mutations: [{ op: Op.Put, key, value }],
    primaryKey: key,
    startTs: START_TS,
    generation: 1n,
    lockTtl: 100n,
  })),
  txn("KvBufferBatchGet", { checksApiVersion: true }, (key) => ({ keys: [key], version: START_TS })),
  txn("KvDeleteRange", { checksApiVersion: true }, rangeOf),
  txn("MvccGetByKey", { ...POINT, isUnaryOnly: true }, (key) => ({ key })),
  txn("MvccGetByStartTs", { isUnaryOnly: true }, () => ({ startTs: START_TS })),
];
