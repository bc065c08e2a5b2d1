// SPDX-License-Identifier: Apache-2.0

import * as compact from "../../../gen/compact.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { type RangeInput, toRange } from "../../bytes/key_range.ts";
import { deepCopy, toBytesCopy } from "../../bytes/ownership.ts";
import { type KeyInput } from "../../bytes/utf8.ts";
import { TikvError } from "../../errors.ts";
import type { Entry } from "../../types.ts";
import { hasPdMessage, PdCompactedError } from "../errors.ts";
import type { PdCall, PdConnection, PdOperationCall } from "../connection/connection.ts";

/** Entries of PD's storage at one revision. */
export interface PdStorageEntries {
  /** The entries, in key order. */
  readonly entries: readonly Entry[];
  /** Whether the range has more than `limit` entries. */
  readonly hasMore: boolean;
  /** The current revision. Watch from it to miss no changes. */
  readonly revision: bigint;
}

/** The result of a write. */
export interface PdStorageWrite {
  /** The revision of the write, or the current one if there was nothing to delete. */
  readonly revision: bigint;
  /** The previous value, if there was one and `withPrevious` is set. */
  readonly previous?: Uint8Array | undefined;
}

/** A key that has changed. */
export interface PdStorageChange {
  /** The key. */
  readonly key: Uint8Array;
  /** The new value; undefined for a delete. */
  readonly value: Uint8Array | undefined;
  /** The previous value, if there was one and `withPrevious` is set. */
  readonly previous?: Uint8Array | undefined;
}

/** The changes of one revision. */
export interface PdStorageRevision {
  /** The revision, which increases monotonically. */
  readonly revision: bigint;
  /** The changes within the watched range. */
  readonly changes: readonly PdStorageChange[];
}

/** A range in etcd's convention: an empty `rangeEnd` selects one key, and a single zero byte is unbounded. */
export interface StorageRange {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

export class MetaStorageClient {
  readonly #conn: PdConnection;

  constructor(conn: PdConnection) {
    this.#conn = conn;
  }

  /** Loads a range. A limit of 0 is unlimited, and revision 0 is the latest. */
  async load(
    range: StorageRange,
    { limit, revision }: { readonly limit: number; readonly revision: bigint },
    call: PdCall,
  ): Promise<PdStorageEntries> {
    const request = { header: this.#header(), ...range, limit: BigInt(limit), revision };
    try {
      const response = await this.#conn.call(compact.MetaStorage_Get, request, call);
      return {
        entries: response.kvs.map(({ key, value }) => deepCopy({ key, value })),
        hasMore: response.more,
        revision: response.header?.revision ?? 0n,
      };
    } catch (error) {
      if (!hasPdMessage(error, "storage-compacted")) throw error;
      const message = `PD has compacted revision ${revision}`;
      throw new PdCompactedError(message, undefined, error);
    }
  }

  async revision(call: PdCall): Promise<bigint> {
    return (await this.load({ key: ZERO_BYTE, rangeEnd: EMPTY }, { limit: 1, revision: 0n }, call)).revision;
  }

  async put(
    key: Uint8Array,
    write: { readonly value: Uint8Array; readonly leaseId: bigint; readonly withPrevious: boolean },
    call: PdOperationCall,
  ): Promise<PdStorageWrite> {
    const { value, leaseId: lease, withPrevious: prevKv } = write;
    const request = { header: this.#header(), key, value, lease, prevKv };
    const response = await this.#conn.call(compact.MetaStorage_Put, request, { ...call, isWrite: true });
    return toWriteResult(response.header?.revision, prevKv ? [response.prevKv] : undefined, call);
  }

  async delete(key: Uint8Array, withPrevious: boolean, call: PdOperationCall): Promise<PdStorageWrite> {
    const request = { header: this.#header(), key, prevKv: withPrevious };
    const response = await this.#conn.call(compact.MetaStorage_Delete, request, { ...call, isWrite: true });
    return toWriteResult(response.header?.revision, withPrevious ? response.prevKvs : undefined, call);
  }

  #header(): { readonly clusterId: bigint; readonly source: string } {
    const { clusterId, callerId } = this.#conn.header;
    return { clusterId, source: callerId };
  }
}

function toWriteResult(
  revision: bigint = 0n,
  previous: readonly ({ readonly value: Uint8Array } | undefined)[] | undefined,
  { operation }: PdOperationCall,
): PdStorageWrite {
  if (previous === undefined) return { revision };
  if (operation.isUndetermined) {
    // The write succeeded, but the retry may report the first attempt's value as the previous one.
    throw new TikvError("connection", "Previous value is unknown: PD's first response was lost");
  }
  return { revision, previous: deepCopy(previous[0]?.value) };
}

/** Converts a key. etcd does not allow an empty one. */
export function storageKey(input: KeyInput): Uint8Array {
  const key = toBytesCopy(input);
  if (key.length > 0) return key;
  throw new RangeError("Cannot use an empty key in the storage of PD: expected at least one byte");
}

/** Converts a range to etcd's convention. */
export function storageRange(input: RangeInput): StorageRange {
  const { start, end } = toRange(input);
  return { key: start.length === 0 ? ZERO_BYTE : start, rangeEnd: end.length === 0 ? ZERO_BYTE : end };
}

const ZERO_BYTE = new Uint8Array(1);
