// SPDX-License-Identifier: Apache-2.0
// The indexes of a collection are outside its prefix, so a backup or a restore of that prefix omits them.

import type { Client } from "../../mod.ts";
import { equalBytes } from "../../src/bytes/compare.ts";
import { concatBytes } from "../../src/bytes/concat.ts";
import { covers, type KeyRange, prefixEnd, toRange } from "../../src/bytes/key_range.ts";
import { toBytes } from "../../src/bytes/utf8.ts";
import { showRange } from "../range.ts";

/** Warns if the range is a prefix, and the default `indexPrefix` of a collection with that prefix has keys. */
export async function warnOfIndexes(client: Client, range: KeyRange, consequence: string): Promise<void> {
  const indexes = toRange({ prefix: concatBytes(toBytes("index/"), range.start) });
  if (!equalBytes(prefixEnd(range.start), range.end) || covers(range, indexes)) return;
  for await (const _ of (await client.snapshot()).scanKeys(indexes, { limit: 1 })) {
    console.error(`tikv: warning: the collection indexes under ${showRange(indexes)} ${consequence}`);
  }
}
