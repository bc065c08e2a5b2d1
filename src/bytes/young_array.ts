// SPDX-License-Identifier: Apache-2.0

/** An empty array that V8 never pretenures; see "Allocation on hot paths" in docs/contributing/architecture.md. */
export function youngArray<T>(): T[] {
  return EMPTY_TEMPLATE.slice();
}

/** An object literal that begins with `...YOUNG` is a spread copy, which V8 never pretenures either. */
export const YOUNG: Record<never, never> = {};

const EMPTY_TEMPLATE: never[] = [];
