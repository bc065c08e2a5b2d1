// SPDX-License-Identifier: Apache-2.0
// Allocations that V8 never pretenures.
//
// V8 tracks each object and array literal. If at least 100 of its instances were created since the last
// scavenge and most survive, which a burst of concurrent calls causes, it allocates all later ones in the old
// generation. Until the next full GC, each dead one then retains the young objects it refers to, such as a page
// of rows. This can double the CPU time of a workload for the life of the process.
//
// Class instances, spread copies and `nonPretenuredArray()` are exempt. Use them where a per-call object
// outlives an `await` and refers to results, or is part of a transaction: Deno's young generation starts so small
// that everything in the first concurrent transactions survives.
//
// A function literal that is assigned to a property, as in `a.b = () => c`, is always pretenured. An argument is not.
//
// `--v8-flags=--no-allocation-site-pretenuring` in Deno shows how much a workload is affected.

import { IS_ALLOCATION_CHEAP } from "./concat.ts";

/** An empty array that V8 never pretenures. */
export function nonPretenuredArray<T>(): T[] {
  // JavaScriptCore does not pretenure, and its `slice()` costs five times as much as a literal.
  return IS_ALLOCATION_CHEAP ? [] : EMPTY_TEMPLATE.slice();
}

/**
 * Begin an object literal with `...NO_PRETENURE` to make it a spread copy, which V8 never pretenures. The copy has
 * room for four fields and is reallocated for more, so a larger object is cheaper as a class or as `{ ...literal }`.
 */
export const NO_PRETENURE: Record<never, never> = {};

const EMPTY_TEMPLATE: never[] = [];
