// SPDX-License-Identifier: Apache-2.0
// The authoritative region map, shared by the stores and PD. Boundaries are opaque bytes in the encoding that
// clients send to PD.

import { compareBytes } from "../../bytes/compare.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { ALL_KEYS, compareEnds, contains, type KeyRange } from "../../bytes/key_range.ts";
import { SortedMap } from "../sorted_map.ts";

/** The Raft role of a replica. */
export type PeerRole = "voter" | "learner";

/** One replica of a region. */
export interface Peer {
  /** The peer ID, unique in the cluster. */
  readonly id: bigint;
  /** The store that hosts the peer. */
  readonly storeId: bigint;
  /** The Raft role. */
  readonly role: PeerRole;
}

/** An immutable region at one epoch. */
export interface Region {
  /** The region ID. The rightmost region of a split and the target of a merge keep it. */
  readonly id: bigint;
  /** The inclusive start key, encoded as in PD. */
  readonly start: Uint8Array;
  /** The exclusive end key, encoded as in PD; empty if unbounded. */
  readonly end: Uint8Array;
  /** The epoch's `conf_ver`, incremented by membership changes. */
  readonly confVer: bigint;
  /** The epoch's `version`, incremented by splits and merges. */
  readonly version: bigint;
  /** The replicas, in the order in which they were added. */
  readonly peers: readonly Peer[];
  /** The Raft leader; undefined while there is none. */
  readonly leader: Peer | undefined;
  /** The last leader reported to PD, which may be stale. */
  readonly reportedLeader: Peer | undefined;
  /** The Raft term, incremented by every election. */
  readonly term: bigint;
}

export type RegionChange =
  /** `newRegions` are the regions after the split. */
  | { readonly kind: "split"; readonly ids: readonly bigint[]; readonly newRegions: readonly Region[] }
  /** `ids` are the source and the target. */
  | { readonly kind: "merge"; readonly ids: readonly bigint[] }
  /** The region has a new leader, or none. */
  | { readonly kind: "leader"; readonly region: Region };

/** TiKV starts both epochs at 1 (`INIT_EPOCH_VER` and `INIT_EPOCH_CONF_VER` in `raftstore`). */
const INITIAL_EPOCH = 1n;

/** The Raft term of a new region (`RAFT_INIT_LOG_TERM`) after its first election. */
const INITIAL_TERM = 6n;

/** All regions, in key order and without gaps. It must scale to a million regions. */
export class RegionMap {
  /** Called on splits, merges and leader changes. */
  readonly watchers: Set<(change: RegionChange) => void> = new Set();
  readonly #allocateId: () => bigint;
  readonly byStart: SortedMap<Region> = new SortedMap();
  readonly #byId: Map<bigint, Region> = new Map();
  /** A cache of all regions in key order, cleared by any change. */
  #all: readonly Region[] | undefined;
  #regionsByStore: ReadonlyMap<bigint, readonly Region[]> | undefined;

  /** Starts with one region that has a voter on each store. `allocateId` returns the cluster's next ID. */
  constructor(allocateId: () => bigint, storeIds: readonly bigint[]) {
    this.#allocateId = allocateId;
    const id = allocateId();
    const peers = storeIds.map((storeId): Peer => ({ id: allocateId(), storeId, role: "voter" }));
    const region: Region = {
      id,
      start: EMPTY,
      end: EMPTY,
      confVer: INITIAL_EPOCH,
      version: INITIAL_EPOCH,
      peers,
      leader: peers[0],
      reportedLeader: peers[0],
      term: INITIAL_TERM,
    };
    this.#replace([], [region]);
  }

  /** Every region in key order. The list is a snapshot. */
  all(): readonly Region[] {
    return this.#all ??= Array.from(this.byStart.ascending(ALL_KEYS), ({ value }) => value);
  }

  byId(id: bigint): Region | undefined {
    return this.#byId.get(id);
  }

  byKey(key: Uint8Array): Region {
    const region = this.byStart.floor(key);
    if (region === undefined) throw new RangeError("Cannot find a region: there is none");
    return region;
  }

  /** The regions that have a peer on the store, in key order. */
  regionsOnStore(storeId: bigint): readonly Region[] {
    this.#regionsByStore ??= groupByStore(this.all());
    return this.#regionsByStore.get(storeId) ?? [];
  }

  /**
   * Splits a region at the keys, which must be strictly inside it, and returns the resulting regions in key
   * order.
   *
   * As with TiKV's default `right-derive-when-split`, the rightmost region keeps the ID. Every region gets
   * the old version plus the number of split keys, and its leader is on the old leader's store.
   */
  split(id: bigint, keys: readonly Uint8Array[]): readonly Region[] {
    const region = this.#require(id);
    const splitKeys = sortedUnique(keys);
    for (const key of splitKeys) {
      if (key.length === 0 || compareBytes(key, region.start) === 0 || !contains(region, key)) {
        throw new RangeError(`Cannot split region ${id}: a split key is not inside it`);
      }
    }
    if (splitKeys.length === 0) return [region];
    const version = region.version + BigInt(splitKeys.length);
    const newRegions: Region[] = [];
    let start = region.start;
    for (const key of splitKeys) {
      const peers = region.peers.map((peer): Peer => ({ ...peer, id: this.#allocateId() }));
      const leader = peers.find((peer) => peer.storeId === region.leader?.storeId);
      const id = this.#allocateId();
      newRegions.push({
        ...region,
        id,
        start,
        end: key,
        version,
        peers,
        leader,
        reportedLeader: leader,
        term: INITIAL_TERM,
      });
      start = key;
    }
    newRegions.push({ ...region, start, version });
    this.#replace([region], newRegions);
    this.#notify({ kind: "split", ids: [id], newRegions });
    return newRegions;
  }

  /**
   * Merges a region into an adjacent one, which keeps its ID, peers and leader.
   *
   * PrepareMerge increments both parts of the source's epoch. CommitMerge sets the target's version to the
   * larger of the two plus one (`exec_prepare_merge` and `exec_commit_merge` in TiKV's `apply.rs`).
   */
  merge(sourceId: bigint, targetId: bigint): Region {
    const source = this.#require(sourceId);
    const target = this.#require(targetId);
    const isLeft = compareBytes(source.end, target.start) === 0 && source.end.length > 0;
    const isRight = compareBytes(target.end, source.start) === 0 && target.end.length > 0;
    if (!isLeft && !isRight) {
      throw new RangeError(`Cannot merge region ${sourceId} into ${targetId}: they are not neighbours`);
    }
    if (storeSetKey(source) !== storeSetKey(target)) {
      throw new RangeError(
        `Cannot merge region ${sourceId} into ${targetId}: their peers are on other stores`,
      );
    }
    const preparedVersion = source.version + 1n;
    const version = (preparedVersion > target.version ? preparedVersion : target.version) + 1n;
    const merged: Region = {
      ...target,
      start: isLeft ? source.start : target.start,
      end: isLeft ? target.end : source.end,
      version,
    };
    this.#replace(isLeft ? [source, target] : [target, source], [merged]);
    this.#notify({ kind: "merge", ids: [sourceId, targetId] });
    return merged;
  }

  /** Makes the peer on this store the leader, or leaves the region without one. */
  setLeader(id: bigint, storeId: bigint | undefined): Region {
    const region = this.#require(id);
    const leader = region.peers.find((peer) => peer.storeId === storeId && peer.role === "voter");
    if (storeId !== undefined && leader === undefined) {
      throw new RangeError(`Cannot make store ${storeId} lead region ${id}: it has no voter of it`);
    }
    if (leader?.id === region.leader?.id) return region;
    const reportedLeader = leader ?? region.reportedLeader;
    return this.#update({ ...region, leader, reportedLeader, term: region.term + 1n });
  }

  addPeer(id: bigint, storeId: bigint, role: PeerRole = "voter"): Region {
    const region = this.#require(id);
    const otherPeers = region.peers.filter((peer) => peer.storeId !== storeId);
    const existing = region.peers.find((peer) => peer.storeId === storeId);
    if (existing?.role === role) return region;
    const peer: Peer = { id: existing?.id ?? this.#allocateId(), storeId, role };
    return this.#update({ ...region, peers: [...otherPeers, peer], confVer: region.confVer + 1n });
  }

  removePeer(id: bigint, storeId: bigint): Region {
    const region = this.#require(id);
    const peers = region.peers.filter((peer) => peer.storeId !== storeId);
    if (peers.length === region.peers.length) return region;
    const hasLostLeader = region.leader?.storeId === storeId;
    return this.#update({
      ...region,
      peers,
      confVer: region.confVer + 1n,
      leader: hasLostLeader ? undefined : region.leader,
      reportedLeader: region.reportedLeader?.storeId === storeId ? undefined : region.reportedLeader,
    });
  }

  /** Distributes the peers across the stores round-robin; the first peer of each region is its leader. */
  scatter(storeIds: readonly bigint[]): void {
    for (const [index, region] of this.all().entries()) {
      const peers = region.peers.map((peer, peerIndex): Peer => ({
        ...peer,
        storeId: storeIds[(index + peerIndex) % storeIds.length] ?? peer.storeId,
      }));
      const [leader] = peers;
      this.#replace([region], [{ ...region, peers, leader, reportedLeader: leader }]);
    }
  }

  /** Rebuilds the indexes after `byStart` was filled from a data directory. */
  reindex(): void {
    this.#all = undefined;
    this.#regionsByStore = undefined;
    this.#byId.clear();
    for (const region of this.all()) this.#byId.set(region.id, region);
  }

  #require(id: bigint): Region {
    const region = this.#byId.get(id);
    if (region === undefined) throw new RangeError(`Cannot find region ${id}`);
    return region;
  }

  #update(region: Region): Region {
    const oldRegion = this.#require(region.id);
    this.#replace([oldRegion], [region]);
    if (oldRegion.leader?.id !== region.leader?.id) this.#notify({ kind: "leader", region });
    return region;
  }

  #notify(change: RegionChange): void {
    for (const watcher of [...this.watchers]) watcher(change);
  }

  /** Replaces adjacent regions with new ones that cover the same range. */
  #replace(oldRegions: readonly Region[], newRegions: readonly Region[]): void {
    this.#all = undefined;
    this.#regionsByStore = undefined;
    for (const region of oldRegions) {
      // Keep the entry of a surviving ID instead of deleting and reinserting it: deleted entries slow down
      // `Map` lookups until the next rehash.
      if (!newRegions.some(({ id }) => id === region.id)) this.#byId.delete(region.id);
    }
    for (const region of newRegions) {
      this.byStart.set(region.start, region);
      this.#byId.set(region.id, region);
    }
    // The first new region has replaced the old entry with the same start key. After a merge, delete the
    // other start keys.
    for (const { start } of oldRegions.slice(newRegions.length)) this.byStart.delete(start);
  }
}

export function groupByStore(regions: readonly Region[]): ReadonlyMap<bigint, readonly Region[]> {
  const result = new Map<bigint, Region[]>();
  for (const region of regions) {
    for (const { storeId } of region.peers) {
      const list = result.get(storeId);
      if (list === undefined) result.set(storeId, [region]);
      else list.push(region);
    }
  }
  return result;
}

/** The index of the region that contains the key, in a sorted list without gaps. */
export function indexOfKey(sortedRegions: readonly Region[], key: Uint8Array): number {
  let low = 0;
  let high = sortedRegions.length;
  while (low + 1 < high) {
    const middle = (low + high) >> 1;
    if (compareBytes(regionAt(sortedRegions, middle).start, key) <= 0) low = middle;
    else high = middle;
  }
  return low;
}

/** The regions that overlap the range. A `limit` of 0 is unlimited. */
export function regionsIn(
  sortedRegions: readonly Region[],
  range: KeyRange,
  limit: number,
): readonly Region[] {
  const result: Region[] = [];
  for (let i = indexOfKey(sortedRegions, range.start); i < sortedRegions.length; i++) {
    const region = regionAt(sortedRegions, i);
    if (range.end.length > 0 && compareBytes(region.start, range.end) >= 0) break;
    if (limit > 0 && result.length >= limit) break;
    result.push(region);
  }
  return result;
}

/** Intersects a range with a region. If they are disjoint, `end` is at or before `start`. */
export function clampToRegion(region: Region, range: KeyRange): KeyRange {
  return {
    start: compareBytes(range.start, region.start) >= 0 ? range.start : region.start,
    end: compareEnds(range.end, region.end) <= 0 ? range.end : region.end,
  };
}

export function peerOn(region: Region, storeId: bigint): Peer | undefined {
  return region.peers.find((peer) => peer.storeId === storeId);
}

function regionAt(sortedRegions: readonly Region[], index: number): Region {
  const region = sortedRegions[index];
  if (region === undefined) throw new RangeError(`Cannot find a region at index ${index}`);
  return region;
}

function storeSetKey(region: Region): string {
  return region.peers.map((peer) => peer.storeId).sort().join();
}

export function sortedUnique(keys: readonly Uint8Array[]): Uint8Array[] {
  const sortedKeys = [...keys].sort(compareBytes);
  return sortedKeys.filter((key, index) =>
    index === 0 || compareBytes(key, sortedKeys[index - 1] ?? EMPTY) !== 0
  );
}
