// SPDX-License-Identifier: Apache-2.0

import type { Liveness } from "../../rpc/store/probe.ts";
import { UnresponsivePeriod } from "../../rpc/unresponsive_period.ts";
import type { PeerMeta, StoreMeta } from "./meta.ts";
import type { SlowScores } from "./slow_score.ts";

/**
 * The resolution state of a store's address.
 * - `unresolved`: only the ID is known, until PD first responds.
 * - `resolved`: the address from PD is in use.
 * - `needs-check`: the address may be outdated, and stays in use while it is reloaded.
 * - `tombstone`: PD reports the store as removed. Terminal.
 */
export type CachedStoreState = "unresolved" | "resolved" | "needs-check" | "tombstone";

const TRANSITIONS = {
  "unresolved": ["resolved", "tombstone"],
  "resolved": ["needs-check", "tombstone"],
  "needs-check": ["resolved", "tombstone"],
  "tombstone": [],
} as const satisfies Record<CachedStoreState, readonly CachedStoreState[]>;

/**
 * A peer without its ID, so that all regions whose peer on a store has the same role can share one object.
 */
export interface RegionPeer {
  readonly storeId: bigint;
  readonly role: PeerMeta["role"];
  readonly isWitness: boolean;
  readonly store: CachedStore;
  /** The store's epoch when the region was loaded. The peer is stale if it differs from `store.epoch`. */
  readonly storeEpoch: number;
}

/** Returns whether the peer's store was found unreachable or removed since the region was loaded. */
export function isStale(peer: RegionPeer): boolean {
  return peer.store.epoch !== peer.storeEpoch;
}

/** A store, shared by all regions that have a peer on it. */
export class CachedStore {
  readonly id: bigint;
  #state: CachedStoreState = "unresolved";
  #address = "";
  #labels: ReadonlyMap<string, string> = new Map();
  #busyUntilMs = 0;
  // Interned peers of the current epoch, one per role.
  #peers: readonly RegionPeer[] = [];

  /**
   * Incremented when the store is found unreachable or removed. Regions loaded earlier skip the store until
   * they are reloaded.
   */
  epoch = 0;
  /** The TiKV version that PD last reported; empty until the store is resolved. */
  version = "";
  liveness: Liveness = "reachable";
  readonly unresponsive: UnresponsivePeriod = new UnresponsivePeriod();
  /** When a request to one of its leaders first failed, or those were last checked. Reset when a leader serves one. */
  stalledAt: number | undefined = undefined;
  /** Created on first use. */
  scores: SlowScores | undefined;

  constructor(id: bigint) {
    this.id = id;
  }

  get state(): CachedStoreState {
    return this.#state;
  }

  /** Empty if the store is unresolved or PD has no address for it. */
  get address(): string {
    return this.#address;
  }

  get labels(): ReadonlyMap<string, string> {
    return this.#labels;
  }

  get hasAddress(): boolean {
    return this.#address !== "" && this.#state !== "tombstone";
  }

  /** Changes state if `TRANSITIONS` allows it, and returns whether it did. */
  transition(state: CachedStoreState): boolean {
    const allowed: readonly CachedStoreState[] = TRANSITIONS[this.#state];
    if (!allowed.includes(state)) return false;
    this.#state = state;
    return true;
  }

  /** Returns the shared peer object for a role at the store's current epoch. */
  asPeer({ role, isWitness }: Pick<PeerMeta, "role" | "isWitness">): RegionPeer {
    const { id: storeId, epoch: storeEpoch } = this;
    const interned = this.#peers.find((peer) =>
      peer.role === role && peer.isWitness === isWitness && peer.storeEpoch === storeEpoch
    );
    if (interned !== undefined) return interned;
    const peer: RegionPeer = { storeId, role, isWitness, store: this, storeEpoch };
    this.#peers = [...this.#peers.filter((other) => other.storeEpoch === storeEpoch), peer];
    return peer;
  }

  /** Applies PD's metadata and returns whether the address changed. Keeps the epoch. */
  update(meta: StoreMeta): boolean {
    const hasAddressChanged = this.#address !== "" && this.#address !== meta.address;
    this.#address = meta.address;
    this.#labels = meta.labels;
    this.version = meta.version;
    return hasAddressChanged;
  }

  /** Returns whether the store has all of these labels. */
  matches(labels: ReadonlyMap<string, string>): boolean {
    for (const [key, value] of labels) if (this.#labels.get(key) !== value) return false;
    return true;
  }

  /** Records `estimated_wait_ms` from ServerIsBusy. */
  recordBusy(estimatedWaitMs: number, nowMs: number): void {
    this.#busyUntilMs = nowMs + estimatedWaitMs;
  }

  /** Returns the store's last wait estimate minus the time elapsed since. */
  estimatedWaitMs(nowMs: number): number {
    return Math.max(0, this.#busyUntilMs - nowMs);
  }
}
