// SPDX-License-Identifier: Apache-2.0
// Selects the replica for each attempt. Writes, raw requests and reads without a route go to the leader;
// replica reads go to the replica with the highest score.

import type { Random } from "../../async/time/clock.ts";
import { BACKOFF_CONFIGS, type BackoffName } from "../../async/operation/backoff.ts";
import type { ReadType, Region } from "../cache/region.ts";
import { type CachedStore, isStale, type RegionPeer } from "../cache/store.ts";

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
   * If a store's estimated wait exceeds this, it returns ServerIsBusy and another replica is tried. 0
   * disables the check.
   */
  readonly busyThresholdMs: number;
}

/** The state of one replica during one request. */
export class Replica {
  readonly #region: Region;
  readonly index: number;
  attempts = 0;
  attemptedMs = 0;
  isNotLeader = false;
  isTimedOut = false;
  /** Whether this may be a leader that is partitioned from its Raft group. */
  isSuspect = false;
  /** Whether it returned DataIsNotReady for a stale read. */
  isLagging = false;
  /** Whether its estimated wait exceeded the busy threshold. */
  isBusy = false;
  /** Timeouts and ServerIsBusy errors that count toward `isSuspect`. */
  failures = 0;
  /** The backoff to take before retrying this replica. */
  pending: PendingBackoff | undefined;

  constructor(region: Region, index: number) {
    this.#region = region;
    this.index = index;
  }

  /** Read from the region each time, because `Region.setLeader()` replaces the peer object. */
  get peer(): RegionPeer {
    return this.#region.peerAt(this.index) as RegionPeer;
  }
}

export interface PendingBackoff {
  readonly backoff: BackoffName;
  readonly cause: unknown;
}

/**
 * The selector's state.
 * - `leader`: sends to the cached leader for as long as it is a candidate.
 * - `suspect`: the leader keeps timing out or returning ServerIsBusy. Sends one leader request to another
 *   peer, whose NotLeader hint identifies the real leader. Happens at most once.
 * - `probe`: the leader is unusable. Sends a leader request to each other peer once; a leader hint returns to
 *   `leader`.
 * - `replica-read`: a follower serves the read after ReadIndex, because the route requests it or the leader
 *   timed out or is busy.
 * - `stale-read`: a replica serves the read without ReadIndex. DataIsNotReady leads to `leader`, then to
 *   `replica-read`.
 * - `proxy`: the leader's store is unreachable from this client, and another store forwards to it.
 * - `exhausted`: no candidate is left. Terminal.
 */
export type SelectorState =
  | "leader"
  | "suspect"
  | "probe"
  | "replica-read"
  | "stale-read"
  | "proxy"
  | "exhausted";

export const SELECTOR_TRANSITIONS = {
  "leader": ["leader", "suspect", "probe", "replica-read", "stale-read", "proxy", "exhausted"],
  "suspect": ["leader", "probe", "replica-read", "proxy", "exhausted"],
  "probe": ["leader", "suspect", "probe", "replica-read", "proxy", "exhausted"],
  "replica-read": ["leader", "suspect", "probe", "replica-read", "proxy", "exhausted"],
  "stale-read": ["leader", "probe", "replica-read", "stale-read", "proxy", "exhausted"],
  "proxy": ["leader", "probe", "replica-read", "proxy", "exhausted"],
  "exhausted": [],
} as const satisfies Record<SelectorState, readonly SelectorState[]>;

export interface ReplicaTarget {
  readonly state: Exclude<SelectorState, "exhausted">;
  readonly replica: Replica;
  readonly kind: ReadType;
  /** See {@linkcode ReadRoute}. */
  readonly busyThresholdMs: number;
  /** The replica whose store forwards the request. */
  readonly proxy: Replica | undefined;
}

export interface SelectorOptions {
  readonly random: Random;
  /** A follower may serve the read if the leader times out. */
  readonly hasReadTimeout: boolean;
  readonly allowForwarding: boolean;
  /** Defaults to the leader. */
  readonly route?: ReadRoute | undefined;
  readonly isSlow: (store: CachedStore) => boolean;
  /** For a read, whether admission control finds no queue in a store. */
  readonly hasRoom?: ((store: CachedStore) => boolean) | undefined;
  /** Returns the current time, to compute a store's remaining estimated wait. */
  readonly now: () => number;
}

/** Picks the replicas for one request to one region. */
export class ReplicaSelector {
  readonly #region: Region;
  readonly #options: SelectorOptions;
  readonly #replicas: readonly Replica[];
  #state: SelectorState = "leader";
  #hasProbedSuspect = false;
  // Disables follower reads.
  #isLeaderOnly = false;
  #readsReplicas: boolean;
  // The current busy threshold; reset to 0 once every replica is busy.
  #busyThresholdMs: number;
  #readAttempts = 0;

  constructor(region: Region, options: SelectorOptions) {
    this.#region = region;
    this.#options = options;
    this.#replicas = region.peers.map((_, index) => new Replica(region, index));
    const { route } = options;
    this.#readsReplicas = route !== undefined && (route.isStale || route.mode !== "leader");
    this.#busyThresholdMs = route?.busyThresholdMs ?? 0;
  }

  get state(): SelectorState {
    return this.#state;
  }

  get leader(): Replica {
    return this.#replicas[this.#region.leaderIndex] as Replica;
  }

  /** Whether a replica was skipped for a timeout, which does not imply that the cached region is stale. */
  get hasTimedOut(): boolean {
    return this.#replicas.some((replica) => replica.isTimedOut);
  }

  /** Whether this is a replica read, which tries the replicas in order of score. */
  get readsReplicas(): boolean {
    return this.#readsReplicas;
  }

  /** Records the first attempt, which the fast path sent without a selector, to the peer that was then the leader. */
  adopt(index: number): ReplicaTarget {
    const replica = this.#replicas[index] as Replica;
    replica.attempts++;
    return { state: "leader", replica, kind: "plain", busyThresholdMs: 0, proxy: undefined };
  }

  /** Returns the next target, or undefined if the replicas are exhausted. */
  next(): ReplicaTarget | undefined {
    const { leader } = this;
    const { route } = this.#options;
    if (this.#replicas.some((replica) => needsReload(replica, leader))) this.#region.reloadLater();
    if (route !== undefined && this.#readsReplicas) return this.#nextForRead(route);
    if (this.#options.allowForwarding) {
      if (leader.peer.store.liveness === "reachable" || leader.isNotLeader) {
        this.#region.proxyIndex = -1;
      } else {
        const proxy = this.#pickProxy(leader);
        return proxy === undefined ? this.#exhaust() : this.#transition("proxy", leader, proxy);
      }
    }
    if (isLeaderCandidate(leader) && !leader.isSuspect) {
      const idleReplica = this.#pickIdle(leader);
      return idleReplica === undefined
        ? this.#transition("leader", leader)
        : this.#transition("replica-read", idleReplica);
    }
    const follower = this.#pickFollower();
    if (leader.isSuspect && isLeaderCandidate(leader)) {
      if (follower !== undefined && !this.#hasProbedSuspect) {
        this.#hasProbedSuspect = true;
        return this.#transition("suspect", follower);
      }
      // No peer reported another leader, so retry this one.
      leader.isSuspect = false;
      return this.#transition("leader", leader);
    }
    if (follower === undefined) return this.#exhaust();
    const mayRead = this.#options.hasReadTimeout && leader.isTimedOut && !this.#isLeaderOnly;
    return this.#transition(mayRead ? "replica-read" : "probe", follower);
  }

  /** Retries the same replica if it has attempts left; otherwise calls `next()`. */
  retry(target: ReplicaTarget): ReplicaTarget | undefined {
    if (!hasAttemptsLeft(target.replica) || isStale(target.replica.peer)) return this.next();
    target.replica.attempts++;
    return target;
  }

  /** Handles a leader hint from NotLeader. */
  onLeaderHint(index: number): void {
    const replica = this.#replicas[index];
    if (replica === undefined) return;
    // Each hint grants the leader one more attempt. Retries stay bounded, because each follower is tried only
    // once.
    if (!hasAttemptsLeft(replica)) {
      replica.attempts = MAX_LEADER_ATTEMPTS - 1;
      replica.attemptedMs = 0;
    }
    replica.isNotLeader = false;
    replica.isSuspect = false;
    replica.failures = 0;
    // A replica redirected the read, so follow its hint instead of the route.
    if (isLeaderCandidate(replica)) this.#readsReplicas = false;
  }

  /** Restricts the request to the leader, even if the leader timed out earlier. */
  onLeaderOnly(): void {
    this.#isLeaderOnly = true;
    this.#readsReplicas = false;
    this.#busyThresholdMs = 0;
    this.leader.isTimedOut = false;
  }

  /**
   * Counts a timeout or ServerIsBusy from the leader. Repeated ones suggest that it is partitioned from its
   * Raft group.
   */
  suspect(replica: Replica): void {
    if (replica !== this.leader || this.#hasProbedSuspect) return;
    replica.failures++;
    if (replica.failures >= SUSPECT_THRESHOLD) replica.isSuspect = true;
  }

  /** Returns whether the next attempt would go to a follower, so that a backoff can be deferred. */
  hasAlternative(): boolean {
    const { leader } = this;
    return this.#readsReplicas || !isLeaderCandidate(leader) || leader.isSuspect;
  }

  maxPending(): PendingBackoff | undefined {
    let largest: PendingBackoff | undefined;
    for (const { pending } of this.#replicas) {
      if (pending !== undefined && baseMs(pending) > (largest === undefined ? -1 : baseMs(largest))) {
        largest = pending;
      }
    }
    return largest;
  }

  // Every mode eventually tries all replicas, in order of score.
  #nextForRead(route: ReadRoute): ReplicaTarget | undefined {
    const { leader } = this;
    this.#readAttempts++;
    // Retry a failed stale read on the leader: a lagging follower may keep lagging.
    if (route.isStale && this.#readAttempts === 2 && leader.attempts === 0 && isLeaderCandidate(leader)) {
      return this.#transition("leader", leader);
    }
    // Once the leader has been tried, retry lagging followers with ReadIndex. If the leader timed out or is
    // busy, ReadIndex would be slow too, so continue with stale reads.
    const keepsStaleRead = route.isStale && (leader.attempts === 0 || leader.isTimedOut || leader.isBusy);
    const candidates = keepsStaleRead
      ? this.#replicas.filter(({ attempts }) => attempts === 0)
      : this.#replicas;
    let chosen = this.#choose(route, candidates) ?? this.#choose(route);
    if (chosen === undefined && this.#disableBusyThreshold()) chosen = this.#choose(route);
    if (chosen === undefined) return this.#exhaust();
    // Unlike client-go, send a normal read to the leader. A stale read would not advance the leader's max_ts,
    // so a later commit could change the snapshot.
    if (chosen === leader) return this.#transition("leader", leader);
    return this.#transition(keepsStaleRead ? "stale-read" : "replica-read", chosen);
  }

  #choose(route: ReadRoute, candidates: readonly Replica[] = this.#replicas): Replica | undefined {
    const { random, isSlow } = this.#options;
    return chooseReplica(candidates, { leader: this.leader, route, random, isSlow });
  }

  // If every replica is busy, retry them without the threshold.
  #disableBusyThreshold(): boolean {
    const busyReplicas = this.#replicas.filter(({ isBusy }) => isBusy);
    if (this.#busyThresholdMs === 0 || busyReplicas.length === 0) return false;
    this.#busyThresholdMs = 0;
    for (const replica of busyReplicas) {
      replica.isBusy = false;
      replica.attempts = 0;
    }
    return true;
  }

  // If the leader exceeds the busy threshold, returns a replica that does not, if any.
  #pickIdle(leader: Replica): Replica | undefined {
    const { route, now } = this.#options;
    if (this.#busyThresholdMs === 0 || route === undefined || this.#isLeaderOnly) return undefined;
    const nowMs = now();
    const isBusy = ({ isBusy, peer }: Replica): boolean =>
      isBusy || peer.store.estimatedWaitMs(nowMs) > this.#busyThresholdMs;
    if (!isBusy(leader)) return undefined;
    const candidatePeers = this.#replicas.filter((replica) => replica !== leader && !isBusy(replica));
    const idleReplica = this.#choose(route, candidatePeers);
    if (idleReplica === undefined) this.#busyThresholdMs = 0;
    return idleReplica;
  }

  #transition(state: ReplicaTarget["state"], replica: Replica, proxy?: Replica): ReplicaTarget | undefined {
    const allowed: readonly SelectorState[] = SELECTOR_TRANSITIONS[this.#state];
    if (!allowed.includes(state)) return this.#exhaust();
    this.#state = state;
    replica.attempts++;
    if (proxy !== undefined) proxy.attempts++;
    return { state, replica, kind: readTypeOf(state), busyThresholdMs: this.#busyThresholdMs, proxy };
  }

  #exhaust(): undefined {
    this.#state = "exhausted";
    return undefined;
  }

  // Picks a peer to query for the current leader, or to read from. Prefers voters, and among them those with
  // room. Chooses at random to spread the load.
  #pickFollower(): Replica | undefined {
    const candidatePeers = this.#replicas.filter((replica) =>
      replica.attempts === 0 && !replica.isNotLeader && !isStale(replica.peer) &&
      replica.peer.store.liveness !== "unreachable"
    );
    const voters = candidatePeers.filter((replica) => replica.peer.role !== "learner");
    const { hasRoom, random } = this.#options;
    const spare = voters.filter((replica) => hasRoom?.(replica.peer.store));
    return pickRandom(spare, random) ?? pickRandom(voters, random) ?? pickRandom(candidatePeers, random);
  }

  // Prefers the proxy that last worked.
  #pickProxy(leader: Replica): Replica | undefined {
    const candidates = this.#replicas.filter((replica) =>
      replica !== leader && replica.attempts === 0 && !isStale(replica.peer) &&
      replica.peer.store.liveness === "reachable"
    );
    return candidates.find((replica) => replica.index === this.#region.proxyIndex) ?? candidates[0];
  }
}

interface ScoringContext {
  readonly leader: Replica;
  readonly route: ReadRoute;
  readonly random: Random;
  readonly isSlow: (store: CachedStore) => boolean;
}

/** Returns the candidate with the highest score, breaking ties randomly, or undefined if there is none. */
function chooseReplica(replicas: readonly Replica[], scoring: ScoringContext): Replica | undefined {
  let bestScore = -1;
  let ties = 0;
  for (const replica of replicas) {
    const score = calculateScore(replica, scoring);
    if (score > bestScore) [bestScore, ties] = [score, 1];
    else if (score === bestScore) ties++;
  }
  if (bestScore < 0) return undefined;
  // Avoids allocating a list of ties: this runs for every replica read.
  let tiesToSkip = ties === 1 ? 0 : Math.floor(scoring.random.next() * ties);
  return replicas.find((replica) => calculateScore(replica, scoring) === bestScore && tiesToSkip-- === 0);
}

function pickRandom<T>(list: readonly T[], random: Random): T | undefined {
  return list.length < 2 ? list[0] : list[Math.floor(random.next() * list.length)];
}

function isCandidate(replica: Replica, { leader, route, isSlow }: ScoringContext): boolean {
  const { peer } = replica;
  if (isStale(peer) || peer.store.liveness === "unreachable") return false;
  const isLeader = replica === leader;
  // After DataIsNotReady, a follower gets a second attempt as a replica read.
  if (replica.attempts >= (replica.isLagging && !isLeader ? 2 : 1)) return false;
  return isLeader || route.mode !== "prefer-leader" || !isSlow(peer.store);
}

// Each bit outweighs all lower ones, as in client-go's `calculateScore`
// (`internal/locate/replica_selector.go`).
const SCORE = { isUntried: 1, isWanted: 2, isPreferred: 4, isMatch: 8, isFast: 16 };

// Returns -1 if the replica is not a candidate.
function calculateScore(replica: Replica, scoring: ScoringContext): number {
  if (!isCandidate(replica, scoring)) return -1;
  const { leader, route, isSlow } = scoring;
  const { store } = replica.peer;
  const isFast = !isSlow(store);
  let score = replica === leader ? leaderScore(route, isFast) : followerScore(route, replica.peer);
  if (isMatch(store, route)) score += SCORE.isMatch;
  if (isFast) score += SCORE.isFast;
  if (replica.attempts === 0) score += SCORE.isUntried;
  return score;
}

function leaderScore({ mode, labels }: ReadRoute, isFast: boolean): number {
  if (mode === "prefer-leader") return isFast ? SCORE.isPreferred : SCORE.isWanted;
  if (mode !== "mixed") return 0;
  // The leader needs no ReadIndex round trip, so it wins among replicas with matching labels.
  return labels.size > 0 ? SCORE.isPreferred : SCORE.isWanted;
}

function followerScore({ mode }: ReadRoute, { role }: RegionPeer): number {
  return mode !== "learner" || role === "learner" ? SCORE.isWanted : 0;
}

function isMatch(store: CachedStore, { labels, storeIds }: ReadRoute): boolean {
  return store.matches(labels) && (storeIds.size === 0 || storeIds.has(store.id));
}

function readTypeOf(state: ReplicaTarget["state"]): ReadType {
  if (state === "stale-read") return "stale";
  return state === "replica-read" ? "replica" : "plain";
}

// Whether to schedule a region reload for a stale peer: either its store has recovered, or it was the leader
// and a new one has probably been elected.
function needsReload(replica: Replica, leader: Replica): boolean {
  const { peer } = replica;
  return isStale(peer) && (peer.store.liveness === "reachable" || replica === leader);
}

// The leader's store must be known to be reachable. If its liveness is unknown, a follower is tried instead,
// because only a request to a follower wakes a hibernated Raft group whose leader is down.
function isLeaderCandidate(leader: Replica): boolean {
  return leader.peer.store.liveness === "reachable" && !isStale(leader.peer) && hasAttemptsLeft(leader) &&
    !leader.isNotLeader && !leader.isTimedOut;
}

function hasAttemptsLeft(replica: Replica): boolean {
  return replica.attempts < MAX_LEADER_ATTEMPTS && replica.attemptedMs < MAX_LEADER_MS;
}

function baseMs(pending: PendingBackoff): number {
  return BACKOFF_CONFIGS[pending.backoff].baseMs;
}

// `maxReplicaAttempt` and `maxReplicaAttemptTime` of client-go.
const MAX_LEADER_ATTEMPTS = 10;
const MAX_LEADER_MS = 50_000;
// A leader becomes suspect after this many failures: timeouts, or ServerIsBusy without a wait estimate.
const SUSPECT_THRESHOLD = 2;
