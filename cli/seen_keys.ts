// SPDX-License-Identifier: Apache-2.0

/**
 * Detects duplicate keys in 12 bytes per slot, outside the heap, whatever their length.
 *
 * It stores randomly seeded 64-bit fingerprints. Among 5 million keys, about one run in a million reports a
 * false duplicate, and the next run does not.
 */
export class SeenKeys {
  readonly #seeds = crypto.getRandomValues(new Int32Array(2));
  readonly #capacity: number;
  /** Open addressing; each slot has two halves of a fingerprint and a line number, which is 0 if it is free. */
  #slots = new Int32Array(3 * 1_024);
  #count = 0;

  /** @param capacity keys after this many are looked up, but not remembered */
  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get isFull(): boolean {
    return this.#count === this.#capacity;
  }

  /** Remembers a key; returns the line of its first occurrence if it is a duplicate. */
  add(key: Uint8Array, line: number): number | undefined {
    let low = this.#seeds[0] as number;
    let high = this.#seeds[1] as number;
    for (const byte of key) {
      low = mix(low ^ byte) + high | 0;
      high = mix(high + low + 1);
    }
    const at = this.#find(low, high);
    if (this.#slots[at + 2] !== 0) return this.#slots[at + 2];
    if (this.isFull) return undefined;
    this.#slots.set([low, high, line], at);
    if (++this.#count * 4 > this.#slots.length) this.#grow();
    return undefined;
  }

  #find(low: number, high: number): number {
    const slots = this.#slots;
    let at = 3 * (high & (slots.length / 3 - 1));
    while (slots[at + 2] !== 0 && (slots[at] !== low || slots[at + 1] !== high)) at = (at + 3) % slots.length;
    return at;
  }

  #grow(): void {
    const old = this.#slots;
    this.#slots = new Int32Array(2 * old.length);
    for (let at = 0; at < old.length; at += 3) {
      if (old[at + 2] === 0) continue;
      this.#slots.set(old.subarray(at, at + 3), this.#find(old[at] as number, old[at + 1] as number));
    }
  }
}

function mix(value: number): number {
  const product = Math.imul(value ^ (value >>> 16), 0x9e3779b1);
  return product ^ (product >>> 15);
}
