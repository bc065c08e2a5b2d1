// SPDX-License-Identifier: Apache-2.0
// Stores collect garbage when PD's safe point has moved. Here they do it at once.

import { prefixEnd } from "../../bytes/key_range.ts";
import { encodeBytes } from "../../bytes/memcomparable.ts";
import { EMPTY } from "../../bytes/concat.ts";
import type { Cluster } from "../state/cluster.ts";
import { NULL_KEYSPACE } from "../state/gc_states.ts";
import type { SortedRange } from "../sorted_map.ts";

/**
 * Collects what the safe point of a keyspace allows. TiKV applies that of the null keyspace to all keys, including
 * those of keyspaces with a safe point of their own.
 */
export function collectKeyspace(cluster: Cluster, keyspaceId: number, safePoint: bigint): void {
  const range = keyspaceId === NULL_KEYSPACE ? { start: EMPTY, end: EMPTY } : rangeOf(cluster, keyspaceId);
  cluster.mvcc.collectGarbage(range, safePoint);
}

function rangeOf(cluster: Cluster, id: number): SortedRange {
  const prefix = cluster.keyspacePrefix(id, "txn");
  return { start: encodeBytes(prefix), end: encodeBytes(prefixEnd(prefix)) };
}
