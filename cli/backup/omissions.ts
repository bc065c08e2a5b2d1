// SPDX-License-Identifier: Apache-2.0
// Collections, expiring entries and Deno KV store auxiliary keys outside their prefix. A backup, export, copy or
// restore of the prefix omits those keys.

import { type Client, TikvError } from "../../mod.ts";
import { covers, type KeyRange, prefixRange } from "../../src/bytes/key_range.ts";
import { toBytes } from "../../src/bytes/utf8.ts";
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

const LOOKUP_TIMEOUT_MS = 5_000;
const AUXILIARY_KEY_KINDS = {
  index: {
    name: "collection indexes",
    effect: "after a restore, lookups and unique constraints are wrong until you call reindex()",
  },
  expiry: { name: "expiry entries", effect: "after a restore, the sweeper does not delete expired entries" },
  queue: { name: "Deno KV queue messages", effect: "after a restore, they are not delivered" },
} satisfies Record<Omission, { readonly name: string; readonly effect: string }>;
