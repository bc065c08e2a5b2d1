// SPDX-License-Identifier: Apache-2.0
// Compares two sorted streams entry by entry. TiKV's checksum cannot prove equality: it is an XOR of CRCs, in
// which the same change to two entries cancels out.

import type { Entry } from "../mod.ts";
import { compareBytes, equalBytes } from "../src/bytes/compare.ts";
import { copyBytes } from "../src/bytes/concat.ts";
import { showBytes } from "./encoding.ts";

/** How the actual entries differ from the expected ones; empty if they are equal. */
export type Differences = Map<
  "missing" | "changed" | "extra",
  { count: number; readonly firstKey: Uint8Array }
>;

/** Entries in ascending key order. */
export type Pages = AsyncIterable<readonly Entry[]>;

/** Reads both streams to their end, holding one page of each. */
export async function compareEntries(expected: Pages, actual: Pages): Promise<Differences> {
  const differences: Differences = new Map();
  const note = (kind: "missing" | "changed" | "extra", { key }: Entry): void => {
    const found = differences.get(kind);
    if (found === undefined) differences.set(kind, { count: 1, firstKey: copyBytes(key) });
    else found.count++;
  };
  const others = flattened(actual);
  try {
    let other = await others.next();
    for await (const page of expected) {
      for (const entry of page) {
        for (; !other.done && compareBytes(other.value.key, entry.key) < 0; other = await others.next()) {
          note("extra", other.value);
        }
        if (other.done || !equalBytes(other.value.key, entry.key)) note("missing", entry);
        else {
          if (!equalBytes(other.value.value, entry.value)) note("changed", entry);
          other = await others.next();
        }
      }
    }
    for (; !other.done; other = await others.next()) note("extra", other.value);
    return differences;
  } finally {
    await others.return();
  }
}

/** For example `2 changed (first: job/1), 1 extra (first: job/9)`. */
export function showDifferences(differences: Differences): string {
  return Array.from(
    differences,
    ([kind, { count, firstKey }]) => `${count} ${kind} (first: ${showBytes(firstKey, "typed")})`,
  )
    .join(", ");
}

async function* flattened(pages: Pages): AsyncGenerator<Entry, void, undefined> {
  for await (const page of pages) yield* page;
}
