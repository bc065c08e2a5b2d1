// SPDX-License-Identifier: Apache-2.0

import type { BatchEntry } from "./entry.ts";

/**
 * In-flight entries by request ID, in a hash table with linear probing.
 *
 * V8 links a `Map`'s outgrown tables to their successors, which keeps deleted entries alive until a full GC.
 * This table clears a slot on deletion.
 */
export class EntryTable {
  #slots: (BatchEntry | undefined)[] = emptySlots(MIN_SLOTS);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(id: number): BatchEntry | undefined {
    return this.#slots[this.#slotOf(id)];
  }

  /** The entry's ID must be absent. */
  add(entry: BatchEntry): void {
    if (++this.#size * 2 > this.#slots.length) this.#grow();
    this.#slots[this.#slotOf(entry.id)] = entry;
  }

  delete(id: number): boolean {
    const slots = this.#slots;
    const mask = slots.length - 1;
    let hole = this.#slotOf(id);
    if (slots[hole] === undefined) return false;
    this.#size--;
    // Backward-shift deletion: move later entries into the hole, unless that would put them before their home
    // slot.
    for (let at = (hole + 1) & mask;; at = (at + 1) & mask) {
      const entry = slots[at];
      if (entry === undefined) break;
      if (((at - homeOf(entry.id, mask)) & mask) < ((at - hole) & mask)) continue;
      slots[hole] = entry;
      hole = at;
    }
    slots[hole] = undefined;
    return true;
  }

  /** Returns the entries in ID order. */
  values(): BatchEntry[] {
    return this.#slots.filter((entry) => entry !== undefined).sort((a, b) => a.id - b.id);
  }

  clear(): void {
    this.#slots = emptySlots(MIN_SLOTS);
    this.#size = 0;
  }

  /** Returns the slot that holds the ID, or the free slot where it belongs. */
  #slotOf(id: number): number {
    const slots = this.#slots;
    const mask = slots.length - 1;
    let at = homeOf(id, mask);
    for (let entry = slots[at]; entry !== undefined && entry.id !== id; entry = slots[at]) {
      at = (at + 1) & mask;
    }
    return at;
  }

  #grow(): void {
    const before = this.#slots;
    this.#slots = emptySlots(before.length * 2);
    for (let at = 0; at < before.length; at++) {
      const entry = before[at];
      if (entry === undefined) continue;
      this.#slots[this.#slotOf(entry.id)] = entry;
      before[at] = undefined;
    }
  }
}

/** Fibonacci hashing. Sequential IDs would otherwise form one cluster, which every deletion would scan. */
function homeOf(id: number, mask: number): number {
  return Math.imul(id, 0x9e3779b9) >>> Math.clz32(mask);
}

function emptySlots(count: number): (BatchEntry | undefined)[] {
  return new Array<BatchEntry | undefined>(count).fill(undefined);
}

/** Table sizes must be powers of two. */
const MIN_SLOTS = 64;
