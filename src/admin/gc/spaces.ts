// SPDX-License-Identifier: Apache-2.0
// The key ranges in which GC must resolve locks before it advances a safe point.

import { ALL_KEYS, type KeyRange } from "../../bytes/key_range.ts";
import { utf8Encode } from "../../bytes/utf8.ts";
import { type ApiKeyCodec, v1Codec } from "../../codec/keyspace.ts";
import type { PdGcState } from "../../pd/api/gc.ts";
import type { GcSpace } from "./collect.ts";
import type { LockSpace } from "../../txn/locks/lock_scan.ts";

export interface GcSpaceOptions {
  readonly hasKeyspace: boolean;
  /** The client's keyspace, or all keys on API V1. */
  readonly own: LockSpace;
  /** Opens routing and lock resolution for another key encoding. */
  readonly open: (keys: ApiKeyCodec) => LockSpace & { close(): void };
}

/** Returns the keys that a GC state covers. */
export function gcSpaceOf({ hasKeyspace, own, open }: GcSpaceOptions, state: PdGcState): GcSpace {
  if (!hasKeyspace || state.keyspaceId !== undefined) {
    return { routing: own.routing, locks: own.locks, ranges: [ALL_KEYS], close: () => {} };
  }
  // The shared safe point covers all keyspaces. Use API V1 keys, which V2 stores accept for ScanLock and
  // ResolveLock (`scan_lock` and `sched_txn_command` in TiKV's `src/storage/mod.rs`). Keyspaces with
  // keyspace-level GC are included, because stores without that feature apply the shared safe point to them.
  const { routing, locks, close } = open(v1Codec("txn"));
  return { routing, locks, ranges: SHARED_RANGES, close };
}

/**
 * The transactional ranges on API V2: TiDB's `m` and `t`, and the keyspaces under `x` (`parse_key_mode` in
 * TiKV's `components/api_version/src/api_v2.rs`).
 */
const SHARED_RANGES: readonly KeyRange[] = [["m", "n"], ["t", "u"], ["x", "y"]].map((
  [start = "", end = ""],
) => ({ start: utf8Encode(start), end: utf8Encode(end) }));
