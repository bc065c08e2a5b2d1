// SPDX-License-Identifier: Apache-2.0
// Applies a batch of atomic writes in one transaction, as if each had been committed separately, in order.

import { equalBytes } from "../bytes/compare.ts";
import { concatBytes } from "../bytes/concat.ts";
import { KeyMap } from "../bytes/key_map.ts";
import { utf8Encode } from "../bytes/utf8.ts";
import type { ExpiryOptions } from "../expiry/types.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import type { Timestamp } from "../types.ts";
import type { AtomicOp, AtomicWrite, Check, Mutation } from "./request.ts";
import {
  ENCODING,
  formatVersionstamp,
  type KvData,
  type KvEntries,
  type KvRow,
  packU64,
  unpackU64,
  versionstampBytes,
} from "./row.ts";
import type { MessageQueue } from "./queue.ts";
import { decodeV8 } from "./v8_read.ts";
import { encodeV8 } from "./v8_write.ts";
import { takeVersionstamps } from "./versionstamp.ts";

/** A write in the write queue. All writes of a batch belong to one database. */
export interface QueuedWrite {
  readonly store: {
    readonly entries: KvEntries;
    readonly queue: MessageQueue;
    storedKey(key: Uint8Array): Uint8Array;
  };
  readonly write: AtomicWrite;
  readonly bytes: number;
  /**
   * Set after the first attempt. Only that attempt defers existence checks to prewrite; retries read the
   * keys.
   */
  hasTriedInsert: boolean;
}

/** The versionstamp of an applied write, the error of an invalid one, or neither if a check failed. */
export interface AppliedWrite {
  readonly versionstamp?: Timestamp | undefined;
  readonly error?: unknown;
}

interface RowUpdate {
  /** Undefined for a delete. */
  readonly row?: KvRow | undefined;
  readonly expiry?: ExpiryOptions | undefined;
}

/** Applies the writes. `timestamp` returns a new timestamp from PD. */
export async function applyWrites(
  txn: Transaction,
  batch: readonly QueuedWrite[],
  timestamp: () => Promise<Timestamp>,
): Promise<AppliedWrite[]> {
  const [firstWrite, ...otherWrites] = batch;
  if (firstWrite === undefined) return [];
  const { store } = firstWrite;
  const entries = store.entries.in(txn);
  const isInsert = otherWrites.length === 0 && !firstWrite.hasTriedInsert && isPureInsert(firstWrite.write);
  firstWrite.hasTriedInsert = true;
  const readOps = batch.flatMap(({ write }) => [...write.checks, ...write.mutations.filter(isAtomicOp)]);
  const readKeys = new KeyMap(readOps.map(({ key }) => [key, store.storedKey(key)]));
  const [storedRows, versionstamps] = await Promise.all([
    isInsert || readKeys.size === 0 ? [] : entries.batchGet(readKeys.keys()),
    takeVersionstamps(txn, { count: batch.length, timestamp }),
    Promise.all(batch.flatMap(({ write }) => write.blobReads ?? [])),
  ]);
  const rows = new KeyMap<KvRow | undefined>(storedRows);
  const changes = new KeyMap<RowUpdate>();
  const outcomes = batch.map(({ write }, i): AppliedWrite => {
    const versionstamp = versionstamps[i] as Timestamp;
    if (!write.checks.every((check) => checkPasses(check, rows.get(check.key)))) return {};
    try {
      for (const [key, change] of computeUpdates(write.mutations, { rows, versionstamp })) {
        changes.set(key, change);
        rows.set(key, change.expiry?.ttlMs === 0 ? undefined : change.row);
      }
    } catch (error) {
      return { error };
    }
    store.queue.add(txn, write.enqueues, versionstamp);
    return { versionstamp };
  });
  // Mark the keys as inserts, so that prewrite checks that they do not exist. The put below replaces only the
  // placeholder value.
  if (isInsert) { for (const key of readKeys.values()) txn.insert(key, PLACEHOLDER); }
  for (const [key, { row, expiry }] of changes) {
    if (row === undefined) entries.delete(key);
    else entries.put(key, row, expiry);
  }
  // Lock the keys that were only read; otherwise snapshot isolation would allow write skew.
  const readOnlyKeys = [...readKeys].filter(([key]) => !changes.has(key)).map(([, stored]) => stored);
  if (readOnlyKeys.length > 0 && txn.keyCount > 0) await txn.lock(readOnlyKeys);
  return outcomes;
}

/** Whether the store can verify all checks at prewrite, which saves the read. */
function isPureInsert({ checks, mutations }: AtomicWrite): boolean {
  return mutations.every((mutation) => mutation.type === "set" && mutation.isVersionstamped !== true) &&
    checks.every(({ key, versionstamp }) =>
      versionstamp === undefined && mutations.some((mutation) => equalBytes(mutation.key, key))
    );
}

function checkPasses({ versionstamp }: Check, row: KvRow | undefined): boolean {
  if (row === undefined || versionstamp === undefined) return row === versionstamp;
  return equalBytes(versionstampBytes(row.versionstamp), versionstamp);
}

function computeUpdates(
  mutations: readonly Mutation[],
  { rows, versionstamp }: { readonly rows: KeyMap<KvRow | undefined>; readonly versionstamp: bigint },
): KeyMap<RowUpdate> {
  const changes = new KeyMap<RowUpdate>();
  for (const mutation of mutations) {
    const { key } = mutation;
    if (mutation.type === "delete") changes.set(key, {});
    else if (mutation.type === "set") {
      const { value, expiry, isVersionstamped } = mutation;
      changes.set(isVersionstamped === true ? versionstampedKey(key, versionstamp) : key, {
        row: { ...value, versionstamp },
        expiry,
      });
    } else {
      const currentValue = changes.has(key) ? changes.get(key)?.row : rows.get(key);
      changes.set(key, { row: { ...applyAtomicOp(currentValue, mutation), versionstamp } });
    }
  }
  return changes;
}

function isAtomicOp(mutation: Mutation): boolean {
  return mutation.type !== "set" && mutation.type !== "delete";
}

/** Appends the versionstamp to a key as a string part. */
function versionstampedKey(key: Uint8Array, versionstamp: bigint): Uint8Array {
  return concatBytes(
    key,
    Uint8Array.of(STRING_TYPE_CODE),
    utf8Encode(formatVersionstamp(versionstamp)),
    Uint8Array.of(0),
  );
}

/** Applies a sum, min or max mutation. For a missing key the result is the operand. */
export function applyAtomicOp(currentValue: KvData | undefined, atomicOp: AtomicOp): KvData {
  const { type, value } = atomicOp;
  if (type === "sum" && value.encoding === ENCODING.v8) return sumV8(currentValue, atomicOp);
  if (value.encoding !== ENCODING.u64) throw typeMismatchError(type, "with an operand that is not a KvU64");
  const operand = unpackU64(value.data);
  if (currentValue === undefined) return packU64(operand);
  if (currentValue.encoding !== ENCODING.u64) throw typeMismatchError(type, "on a value that is not a KvU64");
  const previous = unpackU64(currentValue.data);
  if (type === "sum") return packU64(BigInt.asUintN(64, previous + operand));
  return packU64((type === "min") === (operand < previous) ? operand : previous);
}

function sumV8(currentValue: KvData | undefined, { value, min, max, isClamped }: AtomicOp): KvData {
  const operand = decodeNumeric(value);
  const bounds = [min, max].map((data) =>
    data === undefined || data.length === 0 ? undefined : decodeNumeric({ encoding: ENCODING.v8, data })
  );
  if (bounds.some((bound) => bound !== undefined && typeof bound !== typeof operand)) {
    throw typeMismatchError("sum", "with bounds of another type than the operand");
  }
  if (currentValue === undefined) return packNumeric(operand);
  if (currentValue.encoding === ENCODING.u64) {
    const isPlainU64 = typeof operand === "bigint" && BigInt.asUintN(64, operand) === operand &&
      bounds.every((bound) => bound === undefined);
    if (!isPlainU64) throw typeMismatchError("sum", "on a KvU64 with a number or with bounds");
    return packU64(BigInt.asUintN(64, unpackU64(currentValue.data) + operand));
  }
  const previous = decodeNumeric(currentValue);
  let sum: number | bigint;
  if (typeof previous === "bigint" && typeof operand === "bigint") sum = previous + operand;
  else if (typeof previous === "number" && typeof operand === "number") sum = previous + operand;
  else throw typeMismatchError("sum", `of a ${typeof previous} and a ${typeof operand}`);
  const [low, high] = bounds;
  const clamped = low !== undefined && sum < low ? low : high !== undefined && sum > high ? high : sum;
  if (!Object.is(clamped, sum) && isClamped !== true) {
    throw new RangeError(`Sum is out of bounds: the result would be ${sum}`);
  }
  return packNumeric(clamped);
}

function decodeNumeric({ encoding, data }: KvData): number | bigint {
  const value = encoding === ENCODING.v8 ? decodeV8(data) : undefined;
  if (typeof value === "number" || typeof value === "bigint") return value;
  throw typeMismatchError("sum", "with a value that is neither a number nor a bigint");
}

function packNumeric(value: number | bigint): KvData {
  return { encoding: ENCODING.v8, data: encodeV8(value) };
}

function typeMismatchError(type: string, reason: string): TypeError {
  return new TypeError(`Invalid "${type}" ${reason}`);
}

/** The tuple encoding's type code for a string. */
const STRING_TYPE_CODE = 0x02;
const PLACEHOLDER = Uint8Array.of(0);
