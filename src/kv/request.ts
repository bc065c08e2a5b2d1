// SPDX-License-Identifier: Apache-2.0
// Byte-level KV requests, shared by the in-process API and the KV Connect server.

import type { ExpiryOptions } from "../expiry/types.ts";

export interface KvData {
  /** One of `ENCODING`. */
  readonly encoding: number;
  readonly data: Uint8Array;
}

export interface KvRow extends KvData {
  /** A timestamp taken during the writing transaction. */
  readonly versionstamp: bigint;
}

/** A read-modify-write mutation. */
export interface AtomicOp {
  readonly type: "sum" | "min" | "max";
  readonly value: KvData;
  /** V8-serialized bounds of a number or bigint sum; empty if unbounded. */
  readonly min?: Uint8Array | undefined;
  readonly max?: Uint8Array | undefined;
  /** Clamps an out-of-bounds sum instead of failing. */
  readonly isClamped?: boolean | undefined;
}

export interface ReadRange {
  readonly start: Uint8Array;
  readonly end: Uint8Array;
  readonly limit: number;
  readonly reverse?: boolean | undefined;
}

export interface KeyedRow {
  readonly key: Uint8Array;
  readonly row: KvRow;
}

export interface Check {
  readonly key: Uint8Array;
  /** The expected 10-byte versionstamp; undefined if the key must not exist. */
  readonly versionstamp: Uint8Array | undefined;
}

export type Mutation =
  & { readonly key: Uint8Array }
  & (
    | {
      readonly type: "set";
      readonly value: KvData;
      readonly expiry?: ExpiryOptions | undefined;
      /** Appends the versionstamp to the key as a string part. */
      readonly isVersionstamped?: boolean | undefined;
    }
    | { readonly type: "delete" }
    | AtomicOp
  );

export interface Message {
  readonly payload: Uint8Array;
  readonly delayMs: number;
  /** Keys that receive the payload if the last delivery attempt fails. */
  readonly keysIfUndelivered: readonly Uint8Array[];
  /** Retry delays; undefined for the default schedule. */
  readonly backoffMs?: readonly number[] | undefined;
}

export interface AtomicWrite {
  readonly checks: readonly Check[];
  readonly mutations: readonly Mutation[];
  readonly enqueues: readonly Message[];
  /** Pending blob reads. Each copies a blob's contents into an already encoded value. */
  readonly blobReads?: readonly Promise<void>[] | undefined;
}
