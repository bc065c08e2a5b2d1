// SPDX-License-Identifier: Apache-2.0

import type { Entry } from "./entry.ts";

/**
 * The commands that wait for their answers, by their ids.
 *
 * Not a `Map`, for the reason that `async/waiting_line.ts` has against a `Set`. Here a slot forgets its command, and
 * a table knows of no other.
 */
export class EntryTable {
  #slots: (Entry | undefined)[] = emptySlots(LEAST_SLOTS);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(id: number): Entry | undefined {
    return this.#slots[this.#slotOf(id)];
  }

  /** Adds a command whose id is not there. */
  add(entry: Entry): void {
    if (++this.#size * 2 > this.#slots.length) this.#grow();
    this.#slots[this.#slotOf(entry.id)] = entry;
  }

  /** Tells whether it was there. */
  delete(id: number): boolean {
    const slots = this.#slots;
    const mask = slots.length - 1;
    let hole = this.#slotOf(id);
    if (slots[hole] === undefined) return false;
    this.#size--;
    // Those behind it move up, unless they are where they are looked for first.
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

  /** All of them, in the order of their ids. */
  values(): Entry[] {
    return this.#slots.filter((entry) => entry !== undefined).sort((a, b) => a.id - b.id);
  }

  clear(): void {
    this.#slots = emptySlots(LEAST_SLOTS);
    this.#size = 0;
  }

  /** Where a command is, or would be. */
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

/**
 * Where a command is looked for first. Ids count up: side by side they would be one row without a gap, and each that
 * is deleted would look at all behind it. Steps of the golden ratio spread them evenly.
 */
function homeOf(id: number, mask: number): number {
  return Math.imul(id, 0x9e3779b9) >>> Math.clz32(mask);
}

function emptySlots(count: number): (Entry | undefined)[] {
  return new Array<Entry | undefined>(count).fill(undefined);
}

/** A power of two, as every length of a table. */
const LEAST_SLOTS = 64;
