// SPDX-License-Identifier: Apache-2.0
// FlashbackInProgress does not prove that a flashback is running. A peer reports the state that it has applied,
// so it returns the error until it has applied FinishFlashback, for example while it catches up after a restart.
// TiKV checks that state before leadership (`validate_request` in raftstore's `worker/read.rs`), and without
// waiting for a new leader to apply its log (`pre_propose_raft_command` in `fsm/peer.rs`). So the cached leader
// can be such a peer in two ways: it has just been elected, or it is no longer the leader.
//
// The request is therefore retried a few times, once on another peer, which names the current leader. Splits
// and merges cannot spread the state, because a region rejects them during a flashback.

import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { TikvError } from "../../errors.ts";
import type { Region } from "../cache/region.ts";
import type { Replica, ReplicaSelector } from "../replica/selector.ts";

interface FlashbackRejection {
  readonly region: Region;
  readonly operation: Operation;
  readonly error: RegionError;
  readonly replica: Replica;
  readonly selector: ReplicaSelector;
}

/** Counts a FlashbackInProgress from the cached leader, and throws if the request has no retry left. */
export function onFlashbackInProgress(
  { region, operation, error, replica, selector }: FlashbackRejection,
): void {
  const retries = RETRIES.get(selector) ?? 0;
  if (retries < MAX_RETRIES && !PROBES.has(operation)) {
    RETRIES.set(selector, retries + 1);
    return selector.suspect(replica);
  }
  // The other peer may have been lagging too.
  region.reloadLater();
  const { storeId, store: { address } } = replica.peer;
  throw new TikvError(
    "region-unavailable",
    `Region error (region ${region.id}): flashbackInProgress: a flashback has closed the region; wait until it ` +
      "ends, or resume or cancel it if it has failed",
    { cause: error, context: { regionId: region.id, storeId, address } },
  );
}

/** Forks an operation whose requests look for a flashback, and so fail at the first FlashbackInProgress. */
export function forkFlashbackProbe(operation: Operation): Operation {
  const probe = operation.fork();
  PROBES.add(probe);
  return probe;
}

/** With the backoff of the `flashbackInProgress` rule, these take 0.75 to 1.5 s. */
const MAX_RETRIES = 4;

/** The retries so far of each request, which has one selector. */
const RETRIES = new WeakMap<ReplicaSelector, number>();
const PROBES = new WeakSet<Operation>();
