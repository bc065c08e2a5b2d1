// SPDX-License-Identifier: Apache-2.0

import type { BackoffName } from "../../async/operation/backoff.ts";
import type { Random } from "../../async/time/clock.ts";
import type { Region, RegionPeer } from "../cache/region.ts";
import type { CachedStore } from "../cache/store.ts";

/**
 * The replicas that a read prefers.
 * - `leader`: only the leader, unless its estimated wait exceeds the busy threshold.
 * - `follower`: any replica except the leader.
 * - `mixed`: all replicas equally.
 * - `learner`: non-voting replicas.
 * - `prefer-leader`: the leader, unless its store is slow.
 */
export type ReplicaMode = "leader" | "follower" | "mixed" | "learner" | "prefer-leader";

/**
 * How a read selects replicas. Except for `mode: "leader"`, these are preferences, with other replicas as
 * fallback.
 */
export interface ReadRoute {
  readonly mode: ReplicaMode;
  /** A stale read: the timestamp is old enough for a replica to serve it without ReadIndex. */
  readonly isStale: boolean;
  /** Labels of preferred stores; empty for no preference. */
  readonly labels: ReadonlyMap<string, string>;
  /** IDs of preferred stores; empty for no preference. */
  readonly storeIds: ReadonlySet<bigint>;
  /**
   * A store whose estimated wait is longer returns ServerIsBusy, and another replica is tried. 0 disables it.
   */
  readonly busyThresholdMs: number;
}

/** The state of one replica during one request. */
export class Replica {
  readonly #region: Region;
  readonly index: number;
  attempts = 0;
  attemptedMs = 0;
  /** Returned NotLeader. */
  isNotLeader = false;
  /** A read on it timed out. */
  isTimedOut = false;
  /** May be a leader that is partitioned from its Raft group. */
  isSuspect = false;
  /** Returned DataIsNotReady for a stale read. */
  isBehind = false;
  /** Its estimated wait exceeded the busy threshold. */
  isBusy = false;
  /** Timeouts and ServerIsBusy errors that count toward `isSuspect`. */
  strikes = 0;
  /** The backoff to take before retrying this replica. */
  pending: PendingBackoff | undefined;

  constructor(region: Region, index: number) {
    this.#region = region;
    this.index = index;
  }

  /** Not cached, because `Region.setLeader()` replaces the peer object. */
  get peer(): RegionPeer {
    return this.#region.peerAt(this.index) as RegionPeer;
  }
}

export interface PendingBackoff {
  readonly backoff: BackoffName;
  readonly cause: unknown;
}

export interface Choice {
  readonly leader: Replica;
  readonly route: ReadRoute;
  readonly random: Random;
  readonly isSlow: (store: CachedStore) => boolean;
}

/** Returns the candidate with the highest score, breaking ties randomly, or undefined if there is none. */
export function chooseReplica(replicas: readonly Replica[], choice: Choice): Replica | undefined {
  let best = -1;
  let ties = 0;
  for (const replica of replicas) {
    const score = scoreOf(replica, choice);
    if (score > best) [best, ties] = [score, 1];
    else if (score === best) ties++;
  }
  if (best < 0) return undefined;
  // Avoids allocating a list of ties: this runs for every replica read.
  let left = ties === 1 ? 0 : Math.floor(choice.random.next() * ties);
  return replicas.find((replica) => scoreOf(replica, choice) === best && left-- === 0);
}

export function pick<T>(list: readonly T[], random: Random): T | undefined {
  return list.length < 2 ? list[0] : list[Math.floor(random.next() * list.length)];
}

/** Returns whether the peer's store was found unreachable or removed since the region was loaded. */
export function isStale(peer: RegionPeer): boolean {
  return peer.store.epoch !== peer.storeEpoch;
}

function isCandidate(replica: Replica, { leader, route, isSlow }: Choice): boolean {
  const { peer } = replica;
  if (isStale(peer) || peer.store.liveness === "unreachable") return false;
  const isLeader = replica === leader;
  // After DataIsNotReady, a follower gets a second attempt as a replica read.
  if (replica.attempts >= (replica.isBehind && !isLeader ? 2 : 1)) return false;
  return isLeader || route.mode !== "prefer-leader" || !isSlow(peer.store);
}

// Each bit outweighs all lower ones, as in client-go's `calculateScore`
// (`internal/locate/replica_selector.go`).
const SCORE = { isUntried: 1, isWanted: 2, isPreferred: 4, isMatch: 8, isFast: 16 };

// Returns -1 if the replica is not a candidate.
function scoreOf(replica: Replica, choice: Choice): number {
  if (!isCandidate(replica, choice)) return -1;
  const { leader, route, isSlow } = choice;
  const { store } = replica.peer;
  const isFast = !isSlow(store);
  let score = replica === leader ? scoreOfLeader(route, isFast) : scoreOfFollower(route, replica.peer);
  if (isMatch(store, route)) score += SCORE.isMatch;
  if (isFast) score += SCORE.isFast;
  if (replica.attempts === 0) score += SCORE.isUntried;
  return score;
}

function scoreOfLeader({ mode, labels }: ReadRoute, isFast: boolean): number {
  if (mode === "prefer-leader") return isFast ? SCORE.isPreferred : SCORE.isWanted;
  if (mode !== "mixed") return 0;
  // The leader needs no ReadIndex round trip, so it wins among replicas with matching labels.
  return labels.size > 0 ? SCORE.isPreferred : SCORE.isWanted;
}

function scoreOfFollower({ mode }: ReadRoute, { role }: RegionPeer): number {
  return mode !== "learner" || role === "learner" ? SCORE.isWanted : 0;
}

function isMatch(store: CachedStore, { labels, storeIds }: ReadRoute): boolean {
  return store.matches(labels) && (storeIds.size === 0 || storeIds.has(store.id));
}
