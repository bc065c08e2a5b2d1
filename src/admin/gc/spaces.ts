// SPDX-License-Identifier: Apache-2.0
// For which keys a safe point of garbage collection holds: all transactions there have to be ended.

import { ALL_KEYS, type KeyRange } from "../../bytes/key_range.ts";
import { utf8Encode } from "../../bytes/utf8.ts";
import { type ApiKeyCodec, v1Codec } from "../../codec/keyspace.ts";
import type { PdGcState } from "../../pd/api/gc.ts";
import type { GcSpace } from "./collect.ts";
import type { LockSpace } from "../../txn/locks/lock_scan.ts";

/** What {@linkcode gcSpaceOf} is made with. */
export interface GcSpaceOptions {
  /** The client has a keyspace. */
  readonly hasKeyspace: boolean;
  /** The space of the client. */
  readonly own: LockSpace;
  /** Opens the space of other keys. */
  readonly open: (keys: ApiKeyCodec) => LockSpace & { close(): void };
}

/** Where locks can be that a state holds for. */
export function gcSpaceOf({ hasKeyspace, own, open }: GcSpaceOptions, state: PdGcState): GcSpace {
  if (!hasKeyspace || state.keyspaceId !== undefined) {
    return { routing: own.routing, locks: own.locks, ranges: [ALL_KEYS], close: () => {} };
  }
  // As keys of version 1, which stores of version 2 take from whoever looks for locks and resolves them (`scan_lock`
  // and `sched_txn_command` in `src/storage/mod.rs` of TiKV). Keyspaces with a state of their own are
  // among them: stores that do not know of it remove by this one.
  const { routing, locks, close } = open(v1Codec("txn"));
  return { routing, locks, ranges: SHARED_RANGES, close };
}

/**
 * The keys of transactions in a cluster of API version 2: two ranges of TiDB, and all keyspaces
 * (`parse_key_mode` in `components/api_version/src/api_v2.rs` of TiKV).
 */
const SHARED_RANGES: readonly KeyRange[] = [["m", "n"], ["t", "u"], ["x", "y"]].map((
  [start = "", end = ""],
) => ({ start: utf8Encode(start), end: utf8Encode(end) }));
