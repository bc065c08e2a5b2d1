// SPDX-License-Identifier: Apache-2.0
// Adds and removes the keyspace prefix in the fields of requests and responses. No function modifies its
// argument, which may be sent or read again.

import { create } from "@bufbuild/protobuf";
import * as compact from "../../../gen/compact.ts";
import type * as coprocessor from "../../../gen/coprocessor_pb.ts";
import type { WaitForEntry } from "../../../gen/deadlock_pb.ts";
import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import type * as pb from "../../../gen/kvrpcpb_pb.ts";
import type { KeyError, LockInfo, MvccInfo, MvccLock, WriteConflict } from "../../../gen/kvrpcpb_pb.ts";
import type { Region } from "../../../gen/metapb_pb.ts";
import { EMPTY } from "../../bytes/concat.ts";
import type { ApiKeyCodec } from "../../codec/keyspace.ts";
import { TikvError } from "../../errors.ts";
import type { PessimisticLockBody } from "./bodies.ts";
import type { Init } from "./descriptor.ts";

type Key = Uint8Array | undefined;
type Keys = readonly Uint8Array[] | undefined;
type Bounds = { readonly startKey?: Key; readonly endKey?: Key };
type Reversible = { readonly reverse?: boolean | undefined };
type WithKeyError = { error?: KeyError | undefined };
type KeyedResult = WithKeyError & { key: Uint8Array };

/** The key mapping for messages that contain no keys. */
export function identity<T>(message: T): T {
  return message;
}

export function mapOptionalField<T, F extends keyof T>(
  message: T,
  field: F,
  map: (value: NonNullable<T[F]>) => T[F],
): T {
  const value = message[field];
  return value === undefined || value === null ? message : { ...message, [field]: map(value) };
}

export function encodeKey<B extends { readonly key?: Key }>(body: B, keys: ApiKeyCodec): B {
  return { ...body, key: keys.encodeKey(body.key ?? EMPTY) };
}

export function encodeKeyList<B extends { readonly keys?: Keys }>(body: B, keys: ApiKeyCodec): B {
  return { ...body, keys: encodeKeys(body.keys ?? [], keys) };
}

/** Encodes the primary key. An empty one means "no primary key" and is left empty. */
export function encodePrimaryKey<B extends { readonly primaryKey?: Key }>(body: B, keys: ApiKeyCodec): B {
  return isSet(body.primaryKey) ? { ...body, primaryKey: keys.encodeKey(body.primaryKey) } : body;
}

export function encodeLockKeys<B extends PessimisticLockBody & { readonly secondaries?: Keys }>(
  body: B,
  keys: ApiKeyCodec,
): B {
  return {
    ...body,
    mutations: encodeEach(body.mutations, keys),
    primaryLock: keys.encodeKey(body.primaryLock),
    ...(body.secondaries === undefined ? {} : { secondaries: encodeKeys(body.secondaries, keys) }),
  };
}

/** Encodes `startKey` and `endKey`. An unbounded end becomes the end of the keyspace. */
export function encodeBounds<B extends Bounds>(body: B, keys: ApiKeyCodec): B {
  const { start, end } = keys.encodeRange({ start: body.startKey ?? EMPTY, end: body.endKey ?? EMPTY });
  return { ...body, startKey: start, endKey: end };
}

export function encodeScanBounds<B extends Bounds & Reversible>(body: B, keys: ApiKeyCodec): B {
  return body.reverse === true ? encodeReverseBounds(body, keys) : encodeBounds(body, keys);
}

export function encodeRanges<B extends { readonly ranges?: readonly Bounds[] | undefined }>(
  body: B & Reversible,
  keys: ApiKeyCodec,
): B {
  const encode = body.reverse === true ? encodeReverseBounds : encodeBounds;
  return { ...body, ranges: (body.ranges ?? []).map((range) => encode(range, keys)) };
}

export function decodeError<R extends WithKeyError>(response: R, keys: ApiKeyCodec): R {
  return response.error === undefined
    ? response
    : { ...response, error: decodeKeyError(response.error, keys) };
}

export function decodeErrors<R extends { errors: KeyError[] }>(response: R, keys: ApiKeyCodec): R {
  if (response.errors.length === 0) return response;
  return { ...response, errors: response.errors.map((error) => decodeKeyError(error, keys)) };
}

export function decodeLocksAndError<R extends WithKeyError & { locks: LockInfo[] }>(
  response: R,
  keys: ApiKeyCodec,
): R {
  return { ...decodeError(response, keys), locks: response.locks.map((lock) => decodeLock(lock, keys)) };
}

export function pairs<R extends { pairs: KeyedResult[] }>(response: R, keys: ApiKeyCodec): R {
  return { ...response, pairs: decodePairs(response.pairs, keys) };
}

export function decodePairsAndError<R extends WithKeyError & { pairs: KeyedResult[] }>(
  response: R,
  keys: ApiKeyCodec,
): R {
  return pairs(decodeError(response, keys), keys);
}

export function kvs<R extends { kvs: KeyedResult[] }>(response: R, keys: ApiKeyCodec): R {
  return { ...response, kvs: decodePairs(response.kvs, keys) };
}

export function decodeMvccResponse<R extends { info?: MvccInfo | undefined }>(
  response: R,
  keys: ApiKeyCodec,
): R {
  return response.info === undefined ? response : { ...response, info: decodeMvcc(response.info, keys) };
}

/** Decodes the locks in this keyspace and drops the rest, since a store reports locks from all keyspaces. */
export function decodeKeyspaceLocks<R extends { locks: LockInfo[] }>(response: R, keys: ApiKeyCodec): R {
  const inKeyspace = response.locks.filter(({ key }) => isInKeyspace(key, keys));
  return { ...response, locks: inKeyspace.map((lock) => decodeLock(lock, keys)) };
}

/** Like {@linkcode decodeKeyspaceLocks}, for lock waits. */
export function decodeKeyspaceWaits<R extends { entries: WaitForEntry[] }>(
  response: R,
  keys: ApiKeyCodec,
): R {
  const inKeyspace = response.entries.filter(({ key }) => isInKeyspace(key, keys));
  return { ...response, entries: inKeyspace.map((entry) => withDecodedKey(entry, keys)) };
}

export function encodeCoprocessorRequest<B extends Init<typeof compact.coprocessor_Request>>(
  body: B,
  keys: ApiKeyCodec,
): B {
  const encode = (range: coprocessor.KeyRange): coprocessor.KeyRange => ({
    ...range,
    ...keys.encodeRange(range),
  });
  const encodeTaskRanges = (source: Pick<B, "ranges" | "versionedRanges">): object => ({
    ranges: (source.ranges ?? []).map((range) => encode(create(compact.coprocessor_KeyRange, range))),
    versionedRanges: (source.versionedRanges ?? []).map((item) =>
      mapOptionalField(create(compact.coprocessor_VersionedKeyRange, item), "range", encode)
    ),
  });
  const tasks = (body.tasks ?? []).map((task) => create(compact.coprocessor_StoreBatchTask, task));
  return {
    ...body,
    ...encodeTaskRanges(body),
    tasks: tasks.map((task) => ({ ...task, ...encodeTaskRanges(task) })),
  };
}

export function decodeCoprocessorResponse(
  response: coprocessor.Response,
  keys: ApiKeyCodec,
): coprocessor.Response {
  const lock = (item: LockInfo): LockInfo => decodeLock(item, keys);
  // The range is empty when all of it is outside the keyspace.
  const range = (item: coprocessor.KeyRange): coprocessor.KeyRange => ({
    ...item,
    ...(keys.decodeRange(item) ?? { start: EMPTY, end: EMPTY }),
  });
  return {
    ...mapOptionalField(mapOptionalField(response, "locked", lock), "range", range),
    // Unlike client-go, also decode the responses to batched tasks.
    batchResponses: response.batchResponses.map((item) =>
      mapOptionalField(
        mapOptionalField(item, "locked", lock),
        "regionError",
        (error) => decodeRegionError(error, keys),
      )
    ),
  };
}

export function encodeSplitRequest<B extends Init<typeof pb.SplitRegionRequestSchema>>(
  body: B,
  keys: ApiKeyCodec,
): B {
  return {
    ...body,
    splitKeys: encodeKeys(body.splitKeys ?? [], keys),
    ...(isSet(body.splitKey) ? { splitKey: keys.encodeKey(body.splitKey) } : {}),
  };
}

export function decodeSplitResponse(
  response: pb.SplitRegionResponse,
  keys: ApiKeyCodec,
): pb.SplitRegionResponse {
  const { left, right, ...otherFields } = decodeErrors(response, keys);
  const [newLeft, newRight] = [left, right].map((item) => item && decodeRegion(item, keys));
  return {
    ...otherFields,
    ...(newLeft === undefined ? {} : { left: newLeft }),
    ...(newRight === undefined ? {} : { right: newRight }),
    regions: decodeRegions(response.regions, keys),
  };
}

export function encodeEach<T extends { readonly key?: Key }>(list: readonly T[], keys: ApiKeyCodec): T[] {
  return list.map((item) => ({ ...item, key: keys.encodeKey(item.key ?? EMPTY) }));
}

function decodePairs(list: readonly KeyedResult[], keys: ApiKeyCodec): KeyedResult[] {
  return list.map((pair) =>
    pair.error === undefined
      ? { ...pair, key: keys.decodeKey(pair.key) }
      : { ...pair, key: keys.decodeKey(pair.key), error: decodeKeyError(pair.error, keys) }
  );
}

/** Decodes a lock, including the shared locks nested in it. */
export function decodeLock(lock: LockInfo, keys: ApiKeyCodec): LockInfo {
  return {
    ...lock,
    key: keys.decodeKey(lock.key),
    primaryLock: keys.decodeKey(lock.primaryLock),
    secondaries: decodeKeys(lock.secondaries, keys),
    sharedLockInfos: lock.sharedLockInfos.map((sharedLock) => decodeLock(sharedLock, keys)),
  };
}

function decodeKeyError(error: KeyError, keys: ApiKeyCodec): KeyError {
  const decoded: KeyError = { ...error };
  if (error.locked !== undefined) decoded.locked = decodeLock(error.locked, keys);
  if (error.conflict !== undefined) decoded.conflict = decodeConflict(error.conflict, keys);
  for (const name of ["alreadyExist", "commitTsExpired", "assertionFailed", "txnLockNotFound"] as const) {
    const detail = error[name];
    if (detail !== undefined) Object.assign(decoded, { [name]: withDecodedKey(detail, keys) });
  }
  if (error.txnNotFound !== undefined) {
    decoded.txnNotFound = { ...error.txnNotFound, primaryKey: keys.decodeKey(error.txnNotFound.primaryKey) };
  }
  if (error.deadlock !== undefined) {
    decoded.deadlock = {
      ...error.deadlock,
      lockKey: keys.decodeKey(error.deadlock.lockKey),
      deadlockKey: keys.decodeKey(error.deadlock.deadlockKey),
      waitChain: error.deadlock.waitChain.map((entry) => withDecodedKey(entry, keys)),
    };
  }
  const lockInfo = error.primaryMismatch?.lockInfo;
  if (error.primaryMismatch !== undefined && lockInfo !== undefined) {
    decoded.primaryMismatch = { ...error.primaryMismatch, lockInfo: decodeLock(lockInfo, keys) };
  }
  if (error.debugInfo !== undefined) {
    decoded.debugInfo = {
      ...error.debugInfo,
      mvccInfo: error.debugInfo.mvccInfo.map((info) => ({
        ...info,
        key: keys.decodeKey(info.key),
        ...(info.mvcc === undefined ? {} : { mvcc: decodeMvcc(info.mvcc, keys) }),
      })),
    };
  }
  return decoded;
}

/** In `MvccInfo`, only the lock contains keys. */
function decodeMvcc(info: MvccInfo, keys: ApiKeyCodec): MvccInfo {
  return info.lock === undefined ? info : { ...info, lock: decodeMvccLock(info.lock, keys) };
}

/**
 * Decodes a region error. Regions are clamped to the keyspace or dropped, because they are cached and must
 * not cover another keyspace's keys.
 */
export function decodeRegionError(error: RegionError, keys: ApiKeyCodec): RegionError {
  const decoded: RegionError = { ...error };
  if (error.epochNotMatch !== undefined) {
    decoded.epochNotMatch = {
      ...error.epochNotMatch,
      currentRegions: decodeRegions(error.epochNotMatch.currentRegions, keys),
    };
  }
  if (error.keyNotInRegion !== undefined) {
    const { key, startKey, endKey } = error.keyNotInRegion;
    const range = keys.decodeRegionRange({ start: startKey, end: endKey });
    decoded.keyNotInRegion = {
      ...error.keyNotInRegion,
      key: isInKeyspace(key, keys) ? keys.decodeKey(key) : key,
      startKey: range?.start ?? EMPTY,
      endKey: range?.end ?? EMPTY,
    };
  }
  if (error.bucketVersionNotMatch !== undefined) {
    decoded.bucketVersionNotMatch = {
      ...error.bucketVersionNotMatch,
      keys: keys.decodeBucketKeys(error.bucketVersionNotMatch.keys),
    };
  }
  return decoded;
}

function decodeRegions(regions: readonly Region[], keys: ApiKeyCodec): Region[] {
  return regions.flatMap((region) => decodeRegion(region, keys) ?? []);
}

/** Returns undefined if the region is outside the keyspace. */
function decodeRegion(region: Region, keys: ApiKeyCodec): Region | undefined {
  const range = keys.decodeRegionRange({ start: region.startKey, end: region.endKey });
  return range === undefined ? undefined : { ...region, startKey: range.start, endKey: range.end };
}

function decodeMvccLock(lock: MvccLock, keys: ApiKeyCodec): MvccLock {
  return { ...lock, primary: keys.decodeKey(lock.primary), secondaries: decodeKeys(lock.secondaries, keys) };
}

function decodeConflict(conflict: WriteConflict, keys: ApiKeyCodec): WriteConflict {
  return { ...conflict, key: keys.decodeKey(conflict.key), primary: keys.decodeKey(conflict.primary) };
}

export function withDecodedKey<T extends { key: Uint8Array }>(message: T, keys: ApiKeyCodec): T {
  return { ...message, key: keys.decodeKey(message.key) };
}

function isInKeyspace(key: Uint8Array, keys: ApiKeyCodec): boolean {
  try {
    keys.decodeKey(key);
    return true;
  } catch (error) {
    if (TikvError.is(error)) return false;
    throw error;
  }
}

/** In a reverse scan, `startKey` is the upper bound. */
function encodeReverseBounds<B extends Bounds>(body: B, keys: ApiKeyCodec): B {
  const { start, end } = keys.encodeRange({ start: body.endKey ?? EMPTY, end: body.startKey ?? EMPTY });
  return { ...body, startKey: end, endKey: start };
}

function encodeKeys(list: readonly Uint8Array[], keys: ApiKeyCodec): Uint8Array[] {
  return list.map((key) => keys.encodeKey(key));
}

function decodeKeys(list: readonly Uint8Array[], keys: ApiKeyCodec): Uint8Array[] {
  return list.map((key) => keys.decodeKey(key));
}

function isSet(key: Key): key is Uint8Array {
  return key !== undefined && key.length > 0;
}
