// SPDX-License-Identifier: Apache-2.0

import { crc64 } from "../bytes/crc64.ts";
import type { IndexEntry } from "./layout.ts";

/**
 * The unique entries that earlier pages of a dry run would have written: an open-addressing hash table of
 * CRC-64 checksums, with a fixed size.
 */
export class UniqueKeyReservations {
  readonly #keys: BigUint64Array;
  /** Zero marks a free slot. */
  readonly #owners: Uint32Array;
  readonly #onFull: () => void;
  #size = 0;

  /** `onFull` is called once, for the first entry that does not fit. */
  constructor(onFull: () => void, slots: number = SLOTS) {
    [this.#keys, this.#owners, this.#onFull] = [new BigUint64Array(slots), new Uint32Array(slots), onFull];
  }

  add({ spec, key, value }: IndexEntry): void {
    if (!spec.isUnique) return;
    const capacity = this.#keys.length * 0.75;
    if (this.#size++ === capacity) this.#onFull();
    if (this.#size > capacity) return;
    const hash = crc64(key);
    const slot = this.#slotOf(hash);
    [this.#keys[slot], this.#owners[slot]] = [hash, ownerHashOf(value)];
  }

  /** Whether the key is reserved for the entry's record; undefined if it is not reserved. */
  isOwner({ key, value }: IndexEntry): boolean | undefined {
    const owner = this.#owners[this.#slotOf(crc64(key))];
    return owner === 0 ? undefined : owner === ownerHashOf(value);
  }

  #slotOf(hash: bigint): number {
    const { length } = this.#keys;
    let slot = Number(hash % BigInt(length));
    while (this.#owners[slot] !== 0 && this.#keys[slot] !== hash) slot = (slot + 1) % length;
    return slot;
  }
}

function ownerHashOf(value: Uint8Array): number {
  return Number(BigInt.asUintN(31, crc64(value))) + 1;
}

/** 24 MB, for 1,500,000 entries. */
const SLOTS = 2_000_000;
