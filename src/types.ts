// SPDX-License-Identifier: Apache-2.0

/** A TSO timestamp: Unix milliseconds shifted left by 18 bits, plus a logical counter. */
export type Timestamp = bigint & { readonly __brand: "Timestamp" };

/** Identifier of a region. */
export type RegionId = bigint;

/** Identifier of a store. */
export type StoreId = bigint;

/**
 * Composes a {@linkcode Timestamp} from Unix milliseconds, rounded down, and a logical counter. PD's clock
 * advances in steps of 50 ms, so a snapshot or flashback at a wall-clock time can include slightly later commits.
 */
export function timestampOf(physicalMs: number | bigint, logical: number | bigint = 0n): Timestamp {
  return ((toBigInt("physicalMs", physicalMs) << 18n) + toBigInt("logical", logical)) as Timestamp;
}

function toBigInt(name: string, value: number | bigint): bigint {
  if (typeof value === "bigint") return value;
  if (Number.isFinite(value)) return BigInt(Math.floor(value));
  throw new RangeError(`Cannot use ${value} as "${name}": expected a finite number or a bigint`);
}

/** The physical part of a timestamp, in milliseconds since the Unix epoch. */
export function physicalMsOf(timestamp: Timestamp): number {
  return Number(timestamp >> 18n);
}

/** The logical counter of a timestamp. */
export function logicalOf(timestamp: Timestamp): number {
  return Number(timestamp & 0x3ffffn);
}

/** Options that every call takes. */
export interface CallOptions {
  /** Cancels the call, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Timeout for the whole call, including retries, in milliseconds.
   *
   * @default {20000} the retry budget of a raw call in client-go
   */
  readonly timeoutMs?: number | undefined;
}

/**
 * An API version: 1 or `"v1"`, `"v1ttl"` (version 1 with `enable-ttl`), or 2 or `"v2"` (with keyspaces). Must
 * match the stores' `storage.api-version`.
 */
export type ApiVersionInput = 1 | 2 | "v1" | "v1ttl" | "v2";

/** A key with its value. */
export interface Entry<K = Uint8Array, V = Uint8Array> {
  /** The key. */
  readonly key: K;
  /** The value of the key. */
  readonly value: V;
}

/** The isolation level of a transaction. */
export type TransactionIsolation = "snapshot" | "serializable";

/** The maximum timestamp, at which every lock TTL has expired. */
export const MAX_TS = 0xffff_ffff_ffff_ffffn;
