// SPDX-License-Identifier: Apache-2.0

/**
 * Compares keys in TiKV's order: lexicographically by unsigned byte.
 *
 * Returns a negative number, zero or a positive number, as `Array.prototype.sort` expects.
 */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const length = a.length < b.length ? a.length : b.length;
  for (let i = 0; i < length; i++) {
    // Both indexes are in bounds; checking for undefined would slow the loop by 10%.
    const difference = (a[i] as number) - (b[i] as number);
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}

/**
 * Returns the number of items whose key is less than `key`, by binary search. Items must be sorted by key.
 */
export function lowerBound(items: readonly KeyedItem[], key: Uint8Array): number {
  let [low, high] = [0, items.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compareBytes((items[middle] as KeyedItem).key, key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

type KeyedItem = { readonly key: Uint8Array };

/** Returns whether two byte strings have the same content. */
export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a === b) return true;
  return a.length === b.length && startsWith(a, b);
}

export function startsWith(bytes: Uint8Array, prefix: Uint8Array): boolean {
  const length = prefix.length;
  if (bytes.length < length) return false;
  // Compare backwards: keys usually share table and keyspace prefixes.
  for (let i = length - 1; i >= 0; i--) {
    if (bytes[i] !== prefix[i]) return false;
  }
  return true;
}
