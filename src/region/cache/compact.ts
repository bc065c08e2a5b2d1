// SPDX-License-Identifier: Apache-2.0

/** A u64, stored as a number if that is exact. Unlike a bigint, a small number needs no heap allocation. */
export type Compact = number | bigint;

/** Equal values give `===` results. `BigInt()` converts back. */
export function compact(value: bigint): Compact {
  return value <= Number.MAX_SAFE_INTEGER ? Number(value) : value;
}
