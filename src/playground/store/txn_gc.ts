// SPDX-License-Identifier: Apache-2.0

import { prefixEnd } from "../../bytes/key_range.ts";
import { encodeBytes } from "../../bytes/memcomparable.ts";
import { EMPTY } from "../../bytes/concat.ts";
import type { Cluster } from "../state/cluster.ts";
import { NULL_KEYSPACE } from "../state/gc_states.ts";
import type { SortedRange } from "../sorted_map.ts";

/**
 * Runs GC immediately when a GC safe point advances. TiKV applies the null keyspace's safe point to all keys,
 * even in keyspaces with keyspace-level GC.
 */
export function collectKeyspace(cluster: Cluster, keyspaceId: number, safePoint: bigint): void {
  const range = keyspaceId === NULL_KEYSPACE ? { start: EMPTY, end: EMPTY } : rangeOf(cluster, keyspaceId);
  cluster.mvcc.collectGarbage(range, safePoint);
}

function rangeOf(cluster: Cluster, id: number): SortedRange {
  const prefix = cluster.keyspacePrefix(id, "txn");
  return { start: encodeBytes(prefix), end: encodeBytes(prefixEnd(prefix)) };
}
