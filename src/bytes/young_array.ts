// SPDX-License-Identifier: Apache-2.0

/** An empty array that V8 never pretenures; see "Allocation on hot paths" in docs/contributing/architecture.md. */
export function youngArray<T>(): T[] {
  return NONE.slice();
}

const NONE: never[] = [];
