// SPDX-License-Identifier: Apache-2.0

import { pooledArray } from "../../bytes/pool.ts";
import { copyInto } from "../../bytes/concat.ts";

/** A cached read; `value` is undefined if the key does not exist. */
export interface CachedRead {
  readonly value: Uint8Array | undefined;
  readonly commitTs: bigint;
}

/** Read results packed into one buffer. Supports iteration but not lookup. */
export class PackedReads {
  readonly #bytes: Uint8Array;
  readonly #ends: { readonly key: number; readonly value: number | undefined; readonly commitTs: bigint }[] =
    [];
  #at = 0;

  /** `sizeBytes` is the total size of the keys and values to be added. */
  constructor(sizeBytes: number) {
    this.#bytes = pooledArray(sizeBytes);
  }

  add(key: Uint8Array, read: CachedRead | undefined): void {
    this.#ends.push({
      key: this.#append(key),
      value: read?.value === undefined ? undefined : this.#append(read.value),
      commitTs: read?.commitTs ?? 0n,
    });
  }

  /** Visits the reads in insertion order, as views of the buffer. */
  forEach(visit: (key: Uint8Array, read: CachedRead) => void): void {
    const bytes = this.#bytes;
    let at = 0;
    for (const { key, value, commitTs } of this.#ends) {
      visit(bytes.subarray(at, key), {
        value: value === undefined ? undefined : bytes.subarray(key, value),
        commitTs,
      });
      at = value ?? key;
    }
  }

  /** Returns the end offset. */
  #append(bytes: Uint8Array): number {
    copyInto(this.#bytes, this.#at, bytes);
    return this.#at += bytes.length;
  }
}
