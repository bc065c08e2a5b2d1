// SPDX-License-Identifier: Apache-2.0
// Selects the replica for each attempt. Writes, raw requests and reads without a route go to the leader;
// replica reads go to the replica with the highest score.

import type { Random } from "../../async/time/clock.ts";
import { BACKOFF_KINDS } from "../../async/operation/backoff.ts";
import type { ReadKind, Region } from "../cache/region.ts";
import { chooseReplica, isStale, type PendingBackoff, pick, type ReadRoute, Replica } from "./choice.ts";
import type { CachedStore } from "../cache/store.ts";

export { isStale, type ReadRoute, Replica } from "./choice.ts";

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

/** The destination of an attempt. */
export interface Target {
  readonly state: Exclude<SelectorState, "exhausted">;
  readonly replica: Replica;
  readonly kind: ReadKind;
  /** See {@linkcode ReadRoute}. */
  readonly busyThresholdMs: number;
  /** The replica whose store forwards the request. */
  readonly proxy: Replica | undefined;
}

export interface SelectorOptions {
  readonly random: Random;
  /** A follower may serve the read if the leader times out. */
  readonly isTimedRead: boolean;
  readonly allowForwarding: boolean;
  /** Defaults to the leader. */
  readonly route?: ReadRoute | undefined;
  readonly isSlow: (store: CachedStore) => boolean;
  /** The clock, for stores' wait estimates. */
  readonly now: () => number;
}

/** Picks the replicas for one request to one region. */
export class ReplicaSelector {
  readonly #region: Region;
  readonly #options: SelectorOptions;
  readonly #replicas: readonly Replica[];
  #state: SelectorState = "leader";
  #hadSuspect = false;
  // Disables follower reads.
  #isLeaderOnly = false;
  #readsReplicas: boolean;
  // The current busy threshold; reset to 0 once every replica is busy.
  #thresholdMs: number;
  #reads = 0;

  constructor(region: Region, options: SelectorOptions) {
    this.#region = region;
    this.#options = options;
    this.#replicas = region.peers.map((_, index) => new Replica(region, index));
    const { route } = options;
    this.#readsReplicas = route !== undefined && (route.isStale || route.mode !== "leader");
    this.#thresholdMs = route?.busyThresholdMs ?? 0;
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

  /** Whether replicas are selected by score, each once. */
  get readsReplicas(): boolean {
    return this.#readsReplicas;
  }

  /** Records the first attempt, which the fast path sent to the leader without a selector. */
  adopt(): Target {
    const { leader } = this;
    leader.attempts++;
    return { state: "leader", replica: leader, kind: "plain", busyThresholdMs: 0, proxy: undefined };
  }

  /** Returns the next target, or undefined if the replicas are exhausted. */
  next(): Target | undefined {
    const { leader } = this;
    const { route } = this.#options;
    if (this.#replicas.some((replica) => isOutdated(replica, leader))) this.#region.reloadLater();
    if (route !== undefined && this.#readsReplicas) return this.#nextForRead(route);
    if (this.#options.allowForwarding) {
      if (leader.peer.store.liveness === "reachable" || leader.isNotLeader) {
        this.#region.proxyIndex = -1;
      } else {
        const proxy = this.#pickProxy(leader);
        return proxy === undefined ? this.#exhaust() : this.#transition("proxy", leader, proxy);
      }
    }
    if (canLead(leader) && !leader.isSuspect) {
      const idle = this.#pickIdle(leader);
      return idle === undefined ? this.#transition("leader", leader) : this.#transition("replica-read", idle);
    }
    const other = this.#pickOther();
    if (leader.isSuspect && canLead(leader)) {
      if (other !== undefined && !this.#hadSuspect) {
        this.#hadSuspect = true;
        return this.#transition("suspect", other);
      }
      // No peer reported another leader, so retry this one.
      leader.isSuspect = false;
      return this.#transition("leader", leader);
    }
    if (other === undefined) return this.#exhaust();
    const mayRead = this.#options.isTimedRead && leader.isTimedOut && !this.#isLeaderOnly;
    return this.#transition(mayRead ? "replica-read" : "probe", other);
  }

  /** Retries the same replica if it has attempts left; otherwise calls `next()`. */
  again(target: Target): Target | undefined {
    if (!hasAttemptsLeft(target.replica) || isStale(target.replica.peer)) return this.next();
    target.replica.attempts++;
    return target;
  }

  /** Handles a leader hint from NotLeader. */
  onLeaderKnown(index: number): void {
    const replica = this.#replicas[index];
    if (replica === undefined) return;
    // Each hint grants one more attempt. This terminates because each follower is tried once.
    if (!hasAttemptsLeft(replica)) {
      replica.attempts = MAX_LEADER_ATTEMPTS - 1;
      replica.attemptedMs = 0;
    }
    replica.isNotLeader = false;
    replica.isSuspect = false;
    replica.strikes = 0;
    // A replica redirected the read, so follow its hint instead of the route.
    if (canLead(replica)) this.#readsReplicas = false;
  }

  /** Restricts the request to the leader, even if the leader timed out earlier. */
  onLeaderOnly(): void {
    this.#isLeaderOnly = true;
    this.#readsReplicas = false;
    this.#thresholdMs = 0;
    this.leader.isTimedOut = false;
  }

  /** Counts a timeout or ServerIsBusy. A healthy leader would not return them repeatedly. */
  suspect(replica: Replica): void {
    if (replica !== this.leader || this.#hadSuspect) return;
    replica.strikes++;
    if (replica.strikes >= SUSPECT_STRIKES) replica.isSuspect = true;
  }

  /** Returns whether the next attempt would go to a follower, so that a backoff can be deferred. */
  hasAlternative(): boolean {
    const { leader } = this;
    return this.#readsReplicas || !canLead(leader) || leader.isSuspect;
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
  #nextForRead(route: ReadRoute): Target | undefined {
    const { leader } = this;
    this.#reads++;
    // Retry a failed stale read on the leader: a lagging follower may keep lagging.
    if (route.isStale && this.#reads === 2 && leader.attempts === 0 && canLead(leader)) {
      return this.#transition("leader", leader);
    }
    // Once the leader has been tried, retry lagging followers with ReadIndex. If it timed out or is busy,
    // ReadIndex would be slow too, so continue with stale reads.
    const staysStale = route.isStale && (leader.attempts === 0 || leader.isTimedOut || leader.isBusy);
    const untried = staysStale ? this.#replicas.filter(({ attempts }) => attempts === 0) : this.#replicas;
    let chosen = this.#choose(route, untried) ?? this.#choose(route);
    if (chosen === undefined && this.#liftThreshold()) chosen = this.#choose(route);
    if (chosen === undefined) return this.#exhaust();
    // Unlike client-go, send the leader a normal read. A stale read would not advance its max_ts, so a later
    // commit could change the snapshot.
    if (chosen === leader) return this.#transition("leader", leader);
    return this.#transition(staysStale ? "stale-read" : "replica-read", chosen);
  }

  #choose(route: ReadRoute, among: readonly Replica[] = this.#replicas): Replica | undefined {
    const { random, isSlow } = this.#options;
    return chooseReplica(among, { leader: this.leader, route, random, isSlow });
  }

  // If every replica is busy, retry them without the threshold.
  #liftThreshold(): boolean {
    const busy = this.#replicas.filter(({ isBusy }) => isBusy);
    if (this.#thresholdMs === 0 || busy.length === 0) return false;
    this.#thresholdMs = 0;
    for (const replica of busy) {
      replica.isBusy = false;
      replica.attempts = 0;
    }
    return true;
  }

  // If the leader exceeds the busy threshold, returns a replica that does not, if any.
  #pickIdle(leader: Replica): Replica | undefined {
    const { route, now } = this.#options;
    if (this.#thresholdMs === 0 || route === undefined || this.#isLeaderOnly) return undefined;
    const at = now();
    const isBusy = ({ isBusy, peer }: Replica): boolean =>
      isBusy || peer.store.estimatedWaitMs(at) > this.#thresholdMs;
    if (!isBusy(leader)) return undefined;
    const others = this.#replicas.filter((replica) => replica !== leader && !isBusy(replica));
    const idle = this.#choose(route, others);
    if (idle === undefined) this.#thresholdMs = 0;
    return idle;
  }

  #transition(state: Target["state"], replica: Replica, proxy?: Replica): Target | undefined {
    const allowed: readonly SelectorState[] = SELECTOR_TRANSITIONS[this.#state];
    if (!allowed.includes(state)) return this.#exhaust();
    this.#state = state;
    replica.attempts++;
    if (proxy !== undefined) proxy.attempts++;
    return { state, replica, kind: kindOf(state), busyThresholdMs: this.#thresholdMs, proxy };
  }

  #exhaust(): undefined {
    this.#state = "exhausted";
    return undefined;
  }

  // Picks a peer to probe for the leader: voters first, at random to spread clients.
  #pickOther(): Replica | undefined {
    const others = this.#replicas.filter((replica) =>
      replica.attempts === 0 && !replica.isNotLeader && !isStale(replica.peer) &&
      replica.peer.store.liveness !== "unreachable"
    );
    const voters = others.filter((replica) => replica.peer.role !== "learner");
    return pick(voters.length > 0 ? voters : others, this.#options.random);
  }

  // Prefers the proxy that last worked.
  #pickProxy(leader: Replica): Replica | undefined {
    const usable = this.#replicas.filter((replica) =>
      replica !== leader && replica.attempts === 0 && !isStale(replica.peer) &&
      replica.peer.store.liveness === "reachable"
    );
    return usable.find((replica) => replica.index === this.#region.proxyIndex) ?? usable[0];
  }
}

function kindOf(state: Target["state"]): ReadKind {
  if (state === "stale-read") return "stale";
  return state === "replica-read" ? "replica" : "plain";
}

// The store has recovered or the leader has probably changed. Either calls for a reload, but not urgently.
function isOutdated(replica: Replica, leader: Replica): boolean {
  const { peer } = replica;
  return isStale(peer) && (peer.store.liveness === "reachable" || replica === leader);
}

// The leader must be known to be reachable, whereas followers may have unknown liveness: only a request to a
// follower wakes a hibernated group whose leader is down.
function canLead(leader: Replica): boolean {
  return leader.peer.store.liveness === "reachable" && !isStale(leader.peer) && hasAttemptsLeft(leader) &&
    !leader.isNotLeader && !leader.isTimedOut;
}

function hasAttemptsLeft(replica: Replica): boolean {
  return replica.attempts < MAX_LEADER_ATTEMPTS && replica.attemptedMs < MAX_LEADER_MS;
}

function baseMs(pending: PendingBackoff): number {
  return BACKOFF_KINDS[pending.backoff].baseMs;
}

// `maxReplicaAttempt` and `maxReplicaAttemptTime` of client-go.
const MAX_LEADER_ATTEMPTS = 10;
const MAX_LEADER_MS = 50_000;
// Timeouts or ServerIsBusy errors without a wait estimate after which a leader is suspect.
const SUSPECT_STRIKES = 2;
