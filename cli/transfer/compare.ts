// SPDX-License-Identifier: Apache-2.0
// Compares two sorted streams entry by entry. TiKV's checksum cannot prove equality: it is an XOR of CRCs, so
// identical changes to two entries cancel out.

import type { Entry } from "../../mod.ts";
import { compareBytes, equalBytes } from "../../src/bytes/compare.ts";
import { copyBytes } from "../../src/bytes/concat.ts";
import { formatBytes } from "../formats/encoding.ts";

/** How the actual entries differ from the expected ones; empty if they are equal. */
export type Differences = Map<
  "missing" | "changed" | "extra",
  { count: number; readonly firstKey: Uint8Array }
>;

/** Entries in ascending key order. */
export type SortedPages = AsyncIterable<readonly Entry[]>;

/** Consumes both streams, holding one page of each in memory. */
export async function compareEntries(expected: SortedPages, actual: SortedPages): Promise<Differences> {
  const differences: Differences = new Map();
  const record = (kind: "missing" | "changed" | "extra", { key }: Entry): void => {
    const match = differences.get(kind);
    if (match === undefined) differences.set(kind, { count: 1, firstKey: copyBytes(key) });
    else match.count++;
  };
  for await (const pairs of joinEntries(expected, actual)) {
    for (const [expectedEntry, match] of pairs) {
      if (expectedEntry === undefined) record("extra", match);
      else if (match === undefined) record("missing", expectedEntry);
      else if (!equalBytes(expectedEntry.value, match.value)) record("changed", expectedEntry);
    }
  }
  return differences;
}

/** The left and right entry for one key; at least one is defined. */
export type JoinedEntry = readonly [Entry, Entry | undefined] | readonly [undefined, Entry];

/** A full outer join by key. Keeps one page of each stream in memory. */
export async function* joinEntries(
  left: SortedPages,
  right: SortedPages,
): AsyncGenerator<readonly JoinedEntry[], void, undefined> {
  const [leftCursor, rightCursor] = [new PageCursor(left), new PageCursor(right)];
  try {
    for (;;) {
      await leftCursor.fill();
      await rightCursor.fill();
      const pairs: JoinedEntry[] = [];
      while (!leftCursor.needsPage && !rightCursor.needsPage) {
        const [a, b] = [leftCursor.entry, rightCursor.entry];
        const order = a === undefined ? 1 : b === undefined ? -1 : compareBytes(a.key, b.key);
        if (a !== undefined && order <= 0) pairs.push([a, order === 0 ? b : undefined]);
        else if (b !== undefined) pairs.push([undefined, b]);
        else break;
        if (order <= 0) leftCursor.index++;
        if (order >= 0) rightCursor.index++;
      }
      if (pairs.length === 0) return;
      yield pairs;
    }
  } finally {
    await Promise.all([leftCursor.close(), rightCursor.close()]);
  }
}

/** For example `2 changed (first: job/1), 1 extra (first: job/9)`. */
export function formatDifferences(differences: Differences): string {
  return Array.from(
    differences,
    ([kind, { count, firstKey }]) => `${count} ${kind} (first: ${formatBytes(firstKey, "typed")})`,
  )
    .join(", ");
}

class PageCursor {
  readonly #pages: AsyncIterator<readonly Entry[]>;
  #page: readonly Entry[] = [];
  #isDone = false;
  index = 0;

  constructor(pages: SortedPages) {
    this.#pages = pages[Symbol.asyncIterator]();
  }

  get entry(): Entry | undefined {
    return this.#page[this.index];
  }

  get needsPage(): boolean {
    return !this.#isDone && this.index >= this.#page.length;
  }

  async fill(): Promise<void> {
    while (this.needsPage) {
      const { done = false, value } = await this.#pages.next();
      [this.#isDone, this.#page, this.index] = [done, done ? [] : value, 0];
    }
  }

  async close(): Promise<void> {
    await this.#pages.return?.();
  }
}
