// SPDX-License-Identifier: Apache-2.0
// An in-process reader-writer lock table for the retries of conflicting transactions. It only avoids wasted
// attempts: TiKV still detects every conflict.

import type { Clock } from "../../async/time/clock.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import { KeyMap } from "../../bytes/key_map.ts";

/** A key that an attempt expects to access. */
export interface KeyClaim {
  readonly key: Uint8Array;
  /** Claims are exclusive for writes and shared for reads. */
  readonly isWrite: boolean;
}

/** Permission to run one attempt. */
export interface Turn {
  /** Whether one of its keys was hot when it was granted. */
  readonly isHot: boolean;
  /** The last commits that were handed over on its keys. */
  readonly predecessors: readonly PendingCommit[];
  /** Admits the next attempts at the commit point, while this one's locks are still being committed. */
  handOver(startTs: bigint, commitTs: bigint): void;
  /** Admits the next attempts, and reports that this one has no locks left. Idempotent. */
  release(): void;
}

/** A committed transaction that may still have prewrite locks. */
export interface PendingCommit {
  readonly startTs: bigint;
  readonly commitTs: bigint;
  /** Resolves when its locks are committed or its lease expires. */
  readonly done: Promise<void>;
}

/** The options of {@linkcode KeyQueue.acquire}. */
export interface TurnRequest {
  readonly deadline: Deadline;
  /** Whether the attempt can still commit. It may keep its permit after that, for background cleanup. */
  readonly isActive: () => boolean;
  /** The permit expires this long after it is granted. */
  readonly leaseMs?: number | undefined;
}

/**
 * How long a permit, or the locks of an optimistic callback, may block other transactions beyond the
 * attempt's expected duration. The callback may be awaiting one of them, a deadlock that no detector sees.
 */
export const LEASE_MS = 1_000;

/** Describes the wait in timeout errors. */
export const WAIT_FOR_QUEUE = "wait for conflicting transactions of this client";

/**
 * Grants an attempt all its keys atomically, so that it holds none while it waits. An attempt whose keys are
 * free overtakes up to `WINDOW` blocked ones per key. Keys that other clients contend for are strictly FIFO:
 * their permits include lock waits in TiKV, so each overtaking attempt would add a long delay.
 */
export class KeyQueue {
  readonly #clock: Clock;
  readonly #lines = new KeyMap<Line>();
  /**
   * Keys that other clients contend for, with the number of uncontended locks and the time until each is
   * dropped.
   */
  readonly #remote = new KeyMap<{ readonly turns: number; readonly until: number }>();
  #remoteUntil = 0;
  #sequence = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether no key is claimed or marked as remote. */
  get isIdle(): boolean {
    if (this.#remote.size > 0 && this.#clock.now() >= this.#remoteUntil) this.#remote.clear();
    return this.#lines.size === 0 && this.#remote.size === 0;
  }

  /** Whether a commit with this claim would conflict with attempts that are queued for a hot key. */
  isQueued({ key, isWrite }: KeyClaim): boolean {
    const line = this.#lines.get(key);
    if (line === undefined || (!line.isHot && !this.isRemote(key))) return false;
    if (isWrite && line.waiting.size > 0) return true;
    for (const holder of line.running) {
      if (!isWrite && !holder.isWrite) break;
      if (holder.entry.isActive()) return true;
    }
    return false;
  }

  /** Whether other clients recently contended for a key, so that only a pessimistic lock protects it. */
  isRemote(key: Uint8Array): boolean {
    return (this.#remote.get(key)?.until ?? 0) > this.#clock.now();
  }

  /** Records a conflict with another client. */
  markRemote(key: Uint8Array): void {
    if (this.#remote.size >= MAX_REMOTE_KEYS) this.#remote.clear();
    this.#remoteUntil = this.#clock.now() + REMOTE_MS;
    this.#remote.set(key, { turns: REMOTE_TURNS, until: this.#remoteUntil });
  }

  /** Records that a key was locked without contention. */
  markFree(key: Uint8Array): void {
    const known = this.#remote.get(key);
    if (known !== undefined && known.turns > 1) this.#remote.set(key, { ...known, turns: known.turns - 1 });
    else this.#remote.delete(key);
  }

  /** Waits for a permit for the claimed keys, which must be distinct. */
  enter(claims: readonly KeyClaim[], { deadline, isActive, leaseMs = LEASE_MS }: TurnRequest): Promise<Turn> {
    return new Promise((resolve, reject) => {
      let stopWaiting = (): void => {};
      const entry: Entry = {
        sequence: this.#sequence++,
        places: [],
        deadline,
        isDeferred: false,
        isActive,
        start: () => {
          stopWaiting();
          const startedAt = this.#clock.now();
          const ended = Promise.withResolvers<void>();
          const end = (turnMs?: number): void => {
            lease.cancel();
            ended.resolve();
            this.#leave(entry, turnMs);
          };
          const lease = this.#clock.timer(leaseMs, () => end(), { background: true });
          const release = (): void => end(this.#clock.now() - startedAt);
          resolve({
            isHot: entry.places.some(({ line }) => line.isHot),
            predecessors: entry.places.flatMap(({ line }) => line.lastCommit ?? []),
            handOver: (startTs, commitTs) => {
              for (const { line, isWrite } of entry.places) {
                if (isWrite) line.lastCommit = { startTs, commitTs, done: ended.promise };
              }
              this.#leave(entry, this.#clock.now() - startedAt);
            },
            release,
          });
        },
      };
      entry.places = claims.map((claim) => this.#join(entry, claim));
      if (tryStart(entry)) return;
      stopWaiting = deadline.onExpired(WAIT_FOR_QUEUE, (reason) => {
        this.#leave(entry);
        reject(reason);
      });
    });
  }

  #join(entry: Entry, { key, isWrite }: KeyClaim): Place {
    let line = this.#lines.get(key);
    if (line === undefined) {
      line = {
        key,
        tickets: 0,
        window: 0,
        waiting: new Set(),
        writers: new Set(),
        running: new Set(),
        isHot: false,
      };
      this.#lines.set(key, line);
    }
    line.window = this.isRemote(key) ? 0 : WINDOW;
    const place = { entry, line, isWrite, ticket: line.tickets++ };
    line.isHot ||= isTaken(place) || rivalsOf(place).size > 0;
    line.waiting.add(place);
    if (isWrite) line.writers.add(place);
    return place;
  }

  #leave(entry: Entry, turnMs = 0): void {
    const vacated = entry.places.splice(0).flatMap((place) => {
      const { line } = place;
      for (const set of [line.waiting, line.writers, line.running]) set.delete(place);
      if (line.waiting.size + line.running.size === 0) this.#lines.delete(line.key);
      return [place, ...this.#deferLate(line, 2 * turnMs)];
    });
    const candidates = new Set<Entry>();
    for (const place of vacated) {
      for (const next of rivalsOf(place)) {
        if (isInWindow(next)) candidates.add(next.entry);
        else break;
      }
    }
    for (const next of [...candidates].sort((a, b) => a.sequence - b.sequence)) tryStart(next);
  }

  /**
   * Moves waiters with less than `neededMs` left from the front of the queue to the back, once each, and
   * returns their claims. Otherwise, once the queueing delay reaches the timeout, every permit would go to a
   * call that times out while it holds it.
   */
  #deferLate({ waiting }: Line, neededMs: number): Place[] {
    const moved: Place[] = [];
    for (const { entry } of waiting) {
      if (entry.isDeferred || entry.deadline.remainingMs() >= neededMs) break;
      entry.isDeferred = true;
      entry.sequence = this.#sequence++;
      for (const place of entry.places) {
        place.ticket = place.line.tickets++;
        for (const set of [place.line.waiting, place.line.writers]) if (set.delete(place)) set.add(place);
        moved.push(place);
      }
    }
    return moved;
  }
}

/** A waiting or running attempt. */
interface Entry {
  sequence: number;
  places: Place[];
  readonly deadline: Deadline;
  isDeferred: boolean;
  readonly isActive: () => boolean;
  readonly start: () => void;
}

/** An attempt's claim in the queue of one key. */
interface Place {
  readonly entry: Entry;
  readonly line: Line;
  readonly isWrite: boolean;
  ticket: number;
}

/** The holders and waiters of one key. */
interface Line {
  readonly key: Uint8Array;
  tickets: number;
  /** The number of waiters that a claim may overtake. */
  window: number;
  /** In order of arrival. */
  readonly waiting: Set<Place>;
  /** The exclusive claims in `waiting`. */
  readonly writers: Set<Place>;
  /** One writer, or any number of readers. */
  readonly running: Set<Place>;
  /** Whether two claims have conflicted since the key was last unclaimed. */
  isHot: boolean;
  lastCommit?: PendingCommit;
}

function tryStart(entry: Entry): boolean {
  if (entry.places.some((place) => isTaken(place) || !isInWindow(place))) return false;
  for (const place of entry.places) {
    place.line.waiting.delete(place);
    place.line.writers.delete(place);
    place.line.running.add(place);
  }
  entry.start();
  return true;
}

function isTaken({ line, isWrite }: Place): boolean {
  const [holder] = line.running;
  return holder !== undefined && (isWrite || holder.isWrite);
}

/** Returns the waiting claims that are incompatible with a claim. */
function rivalsOf({ line, isWrite }: Place): ReadonlySet<Place> {
  return isWrite ? line.waiting : line.writers;
}

function isInWindow(place: Place): boolean {
  const [oldest = place] = rivalsOf(place);
  return place.ticket - oldest.ticket <= place.line.window;
}

/** Bounds both starvation and the work of a release. */
const WINDOW = 16;
/** A key stops being remote after this many uncontended locks, or this long after the last contended one. */
const REMOTE_TURNS = 3;
const REMOTE_MS = 2_000;
const MAX_REMOTE_KEYS = 4_096;
