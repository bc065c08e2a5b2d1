// SPDX-License-Identifier: Apache-2.0
// Collections, expiring entries and Deno KV store auxiliary keys outside their prefix. A backup, export, copy or
// restore of the prefix omits those keys.

import { type Client, TikvError } from "../../mod.ts";
import { startsWith } from "../../src/bytes/compare.ts";
import { covers, type KeyRange, prefixRange, toRange } from "../../src/bytes/key_range.ts";
import { toBytes } from "../../src/bytes/utf8.ts";
import { SHARDS } from "../../src/expiry/layout.ts";
import { formatRange } from "../args/options.ts";
import { warn } from "../terminal/log.ts";
import type { Omission } from "./manifest.ts";

type Transfer = "backed up" | "restored" | "exported" | "dumped" | "copied";

/**
 * Returns the ranges where the default layouts store auxiliary keys (indexes, expiry entries, queues), except
 * those inside `range`.
 */
export function auxiliaryRangesOf(range: KeyRange): (readonly [Omission, KeyRange])[] {
  return (Object.keys(AUXILIARY_KEY_KINDS) as Omission[])
    .map((kind) => [kind, auxiliaryRangeOf(kind, range)] as const)
    .filter(([, auxiliaryRange]) => !covers(range, auxiliaryRange));
}

/**
 * Returns the kinds of auxiliary keys that exist in the cluster for a range. They are in other regions, so a
 * failure is only a warning.
 */
export async function findOmissions(
  client: Client,
  range: KeyRange,
  { signal }: { readonly signal?: AbortSignal | undefined },
): Promise<Omission[]> {
  const [omissions, options] = [[] as Omission[], { signal, timeoutMs: LOOKUP_TIMEOUT_MS }];
  try {
    for (const [kind, auxiliaryRange] of auxiliaryRangesOf(range)) {
      const snapshot = await client.snapshot(options);
      for await (const _ of snapshot.scanKeys(auxiliaryRange, { ...options, limit: 1 })) omissions.push(kind);
    }
  } catch (error) {
    if (!TikvError.is(error)) throw error;
    warn(`could not check for indexes outside the range: ${error.message}`);
  }
  return omissions;
}

/** Warns of each kind of auxiliary keys that the cluster has for a range. */
export async function warnOfOmissions(
  client: Client,
  range: KeyRange,
  { action, signal }: { readonly action: Transfer; readonly signal?: AbortSignal | undefined },
): Promise<void> {
  for (const kind of await findOmissions(client, range, { signal })) {
    warn(formatOmission(kind, { range, action }));
  }
  await warnOfEnclosingIndexes(client, range, { action, signal });
}

/**
 * Warns if the range starts inside the prefix of a collection or of expiring entries. Their index is under that
 * shorter prefix, where {@linkcode findOmissions} does not look.
 */
export async function warnOfEnclosingIndexes(
  client: Client,
  range: KeyRange,
  { action, signal }: { readonly action: Transfer; readonly signal?: AbortSignal | undefined },
): Promise<void> {
  try {
    for (const kind of ["index", "expiry"] as const) {
      const enclosing = await findEnclosingRange(client, range.start, { kind, signal });
      if (enclosing === undefined || covers(range, auxiliaryRangeOf(kind, enclosing))) continue;
      const { name, effect } = AUXILIARY_KEY_KINDS[kind];
      warn(
        `the range has only part of ${formatRange(enclosing)}, whose ${name} are not ${action}: ${effect}`,
      );
    }
  } catch (error) {
    if (!TikvError.is(error)) throw error;
    warn(`could not check whether the range is part of a collection: ${error.message}`);
  }
}

/** For example `the collection indexes under prefix "index/a/" are not backed up: …`. */
export function formatOmission(
  kind: Omission,
  { range, action }: { readonly range: KeyRange; readonly action: Transfer },
): string {
  const { name, effect } = AUXILIARY_KEY_KINDS[kind];
  return `the ${name} under ${formatRange(auxiliaryRangeOf(kind, range))} are not ${action}: ${effect}`;
}

function auxiliaryRangeOf(kind: Omission, range: KeyRange): KeyRange {
  return prefixRange(toBytes(`${kind}/`), range);
}

/** Returns the range of a proper prefix of `key` that has an index. Prefixes do not nest, so it is a neighbor's. */
async function findEnclosingRange(
  client: Client,
  key: Uint8Array,
  { kind, signal }: { readonly kind: "index" | "expiry"; readonly signal: AbortSignal | undefined },
): Promise<KeyRange | undefined> {
  if (key.length < 2) return undefined;
  const options = { signal, timeoutMs: LOOKUP_TIMEOUT_MS };
  const index = (await client.snapshot(options)).sub(`${kind}/`);
  const neighbors = [
    ...await index.scanKeys({ end: key }, { ...options, limit: 1, reverse: true }).toArray(),
    ...await index.scanKeys({ start: key }, { ...options, limit: 1 }).toArray(),
  ];
  for (const neighbor of neighbors) {
    // The prefix is followed by the name of an index, or by a shard.
    const length = neighbor.findIndex((byte) => kind === "index" ? byte === TUPLE_STRING_TAG : byte < SHARDS);
    const prefix = neighbor.subarray(0, length);
    if (length > 0 && length < key.length && startsWith(key, prefix)) return toRange({ prefix });
  }
  return undefined;
}

const TUPLE_STRING_TAG = 0x02;
const LOOKUP_TIMEOUT_MS = 5_000;
const AUXILIARY_KEY_KINDS = {
  index: {
    name: "collection indexes",
    effect: "after a restore, lookups and unique constraints are wrong until you call reindex()",
  },
  expiry: { name: "expiry entries", effect: "after a restore, the sweeper does not delete expired entries" },
  queue: { name: "Deno KV queue messages", effect: "after a restore, they are not delivered" },
} satisfies Record<Omission, { readonly name: string; readonly effect: string }>;
