// SPDX-License-Identifier: Apache-2.0

/** An empty array that V8 never pretenures; see "Allocation on hot paths" in docs/contributing/architecture.md. */
export function nonPretenuredArray<T>(): T[] {
  return EMPTY_TEMPLATE.slice();
}

/** Begin an object literal with `...NO_PRETENURE` to make it a spread copy, which V8 never pretenures. */
export const NO_PRETENURE: Record<never, never> = {};

const EMPTY_TEMPLATE: never[] = [];
