// SPDX-License-Identifier: Apache-2.0
// What is read and written, in bytes.

import type { ExpiryOptions } from "../expiry/types.ts";

/** A value in bytes. */
export interface KvData {
  /** One of `ENCODING`. */
  readonly encoding: number;
  readonly data: Uint8Array;
}

/** A value and the transaction that has written it. */
export interface KvRow extends KvData {
  /** A timestamp taken during that transaction. */
  readonly stamp: bigint;
}

/** A change that needs to know the value before it. */
export interface Calculation {
  readonly type: "sum" | "min" | "max";
  readonly value: KvData;
  /** Bounds of a sum of numbers or bigints, as V8 writes them; empty for none. */
  readonly least?: Uint8Array | undefined;
  readonly most?: Uint8Array | undefined;
  /** Whether a sum outside the bounds is the bound, and not an error. */
  readonly isClamped?: boolean | undefined;
}

/** A part of the keys. */
export interface ReadRange {
  readonly start: Uint8Array;
  readonly end: Uint8Array;
  readonly limit: number;
  readonly reverse?: boolean | undefined;
}

/** A row with its key. */
export interface KeyedRow {
  readonly key: Uint8Array;
  readonly row: KvRow;
}

/** What must be so for a write to happen. */
export interface Check {
  readonly key: Uint8Array;
  /** The versionstamp in 10 bytes; undefined where there must be no entry. */
  readonly versionstamp: Uint8Array | undefined;
}

/** A change of one key. */
export type Mutation =
  & { readonly key: Uint8Array }
  & (
    | {
      readonly type: "set";
      readonly value: KvData;
      readonly expiry?: ExpiryOptions | undefined;
      /** Whether the versionstamp follows the key, as a string. */
      readonly isStamped?: boolean | undefined;
    }
    | { readonly type: "delete" }
    | Calculation
  );

/** A message of a queue. */
export interface Message {
  readonly payload: Uint8Array;
  /** How long it waits before it is delivered. */
  readonly delayMs: number;
  /** Entries that get the payload when the last attempt to deliver it has failed. */
  readonly keysIfUndelivered: readonly Uint8Array[];
  /** The waits between attempts; undefined for the usual ones. */
  readonly backoffMs?: readonly number[] | undefined;
}

/** Everything that happens at once, or not at all. */
export interface AtomicWrite {
  readonly checks: readonly Check[];
  readonly mutations: readonly Mutation[];
  readonly enqueues: readonly Message[];
  /** Pending reads of blobs, which complete the values in place. */
  readonly blobReads?: readonly Promise<void>[] | undefined;
}
