// SPDX-License-Identifier: Apache-2.0

import { compareBytes } from "../../bytes/compare.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { type Compact, compact } from "./compact.ts";
import type { BucketsMeta, PeerMeta, RegionMeta } from "./meta.ts";
import { PackedRange } from "./packed_range.ts";
import type { CachedStore, RegionPeer } from "./store.ts";

export type { RegionPeer } from "./store.ts";

/** Why a cached region is not used any more. */
export type InvalidReason =
  | "no-leader"
  | "region-not-found"
  | "epoch-not-match"
  | "store-not-found"
  | "other";

/**
 * Whether a region that still serves has to be loaded again.
 *
 * - `none`: no.
 * - `on-access`: the next lookup loads it, and keeps this one if that fails.
 * - `delayed`: as `on-access`, but only after the next round of the cache's sweep.
 */
export type Reload = "none" | "on-access" | "delayed";

/** A peer of a region that is being made. */
export interface NewPeer {
  /** What distinguishes it from other regions' peers on the store. */
  readonly id: bigint;
  readonly peer: RegionPeer;
}

/**
 * What a request says of itself: `plain` is for the leader, `replica` for who knows how far the leader
 * is, `stale` for who has all that the read wants to see.
 */
export type ReadKind = "plain" | "replica" | "stale";

/** Bytes of request contexts for one peer of a region. */
export interface PeerContext {
  readonly store: CachedStore;
  /** The part that is the same in all requests. */
  readonly fixed: Uint8Array;
  /** The whole context of a first attempt of this kind with this time limit and these buckets. */
  readonly usual: Uint8Array;
  readonly kind: ReadKind;
  readonly maxExecutionMs: number;
  readonly bucketsVersion: bigint | undefined;
}

/** What a region has at hand while requests go to it. */
export interface AtHand {
  readonly start: Uint8Array;
  readonly end: Uint8Array;
  /** Of the peers that were asked. */
  readonly contexts: readonly PeerContext[];
}

/** What is needed to make a {@linkcode Region}. */
export interface RegionOptions {
  readonly meta: RegionMeta;
  /** The peers to use, with their stores; not empty. */
  readonly peers: readonly NewPeer[];
  readonly leaderIndex: number;
}

/**
 * A region as the cache has it. Who holds one may go on using it after it was replaced; the
 * stores then answer with an error that tells so.
 */
export class Region extends PackedRange {
  /** Its id as the index has it. */
  readonly compactId: Compact;
  readonly #confVer: Compact;
  readonly #version: Compact;
  // Of each peer what it shares with other regions, and behind that its id: an object for each would take more
  // than all the rest.
  readonly #peers: (RegionPeer | Compact)[];
  // Shared by all regions about which there is nothing to note.
  #notes: Notes = NO_NOTES;
  leaderIndex: number;
  /** Absent for most regions of a large cache; see `busy_regions.ts`. */
  atHand: AtHand | undefined;

  /** Point on the clock after which it is not used; access moves it on. */
  expiresAt = 0;
  // Links of the cache's list by last use. Fields here spare a list node for each region.
  newer: Region | undefined;
  older: Region | undefined;

  constructor(options: RegionOptions) {
    const { meta, peers, leaderIndex } = options;
    super(meta);
    this.compactId = compact(meta.id);
    this.#confVer = compact(meta.confVer);
    this.#version = compact(meta.version);
    // Made as long as it will be: a list that grows has room for more.
    this.#peers = new Array(2 * peers.length);
    for (const [index, { id, peer }] of peers.entries()) {
      this.#peers[2 * index] = peer;
      this.#peers[2 * index + 1] = compact(id);
    }
    this.leaderIndex = leaderIndex;
    if (meta.buckets !== undefined) this.#note({ buckets: meta.buckets });
    // The view is incomplete and must not live for ever.
    if (meta.downPeers.length > 0) this.mustExpire = true;
  }

  get id(): bigint {
    return BigInt(this.compactId);
  }

  get confVer(): bigint {
    return BigInt(this.#confVer);
  }

  get version(): bigint {
    return BigInt(this.#version);
  }

  override get start(): Uint8Array {
    return this.atHand?.start ?? super.start;
  }

  override get end(): Uint8Array {
    return this.atHand?.end ?? super.end;
  }

  /** In the order in which PD has them. */
  get peers(): RegionPeer[] {
    return Array.from({ length: this.peerCount }, (_, index) => this.peerAt(index) as RegionPeer);
  }

  get peerCount(): number {
    return this.#peers.length / 2;
  }

  get leader(): RegionPeer {
    // The index is only ever set to that of a peer, and there is at least one.
    return this.peerAt(this.leaderIndex) as RegionPeer;
  }

  /** Id of the peer that leads. */
  get leaderId(): bigint {
    return this.peerIdAt(this.leaderIndex);
  }

  peerAt(index: number): RegionPeer | undefined {
    return this.#peers[2 * index] as RegionPeer | undefined;
  }

  peerIdAt(index: number): bigint {
    return BigInt(this.#peers[2 * index + 1] as Compact);
  }

  get buckets(): BucketsMeta | undefined {
    return this.#notes.buckets;
  }

  /** Set when it must not be used for new requests. */
  get invalidReason(): InvalidReason | undefined {
    return this.#notes.invalidReason;
  }

  get isValid(): boolean {
    return this.invalidReason === undefined;
  }

  /** The peer through which the leader was reached when it could not be reached itself; -1 for none. */
  get proxyIndex(): number {
    return this.#notes.proxyIndex;
  }

  set proxyIndex(proxyIndex: number) {
    if (proxyIndex !== this.proxyIndex) this.#note({ proxyIndex });
  }

  /** Access does not keep it alive any more. */
  get mustExpire(): boolean {
    return this.#notes.mustExpire;
  }

  set mustExpire(mustExpire: boolean) {
    this.#note({ mustExpire });
  }

  get reload(): Reload {
    return this.#notes.reload;
  }

  set reload(reload: Reload) {
    this.#note({ reload });
  }

  /** Another region covers the right part of it. */
  get isShadowed(): boolean {
    return this.#notes.isShadowed;
  }

  set isShadowed(isShadowed: boolean) {
    this.#note({ isShadowed });
  }

  #note(notes: Partial<Notes>): void {
    this.#notes = { ...this.#notes, ...notes };
  }

  /** Bytes that the cache counts for it; other buckets change them. */
  get sizeBytes(): number {
    return sizeOf(this);
  }

  /** Tells whether it is the same state of the same region. */
  isSameVersion(other: { id: bigint; confVer: bigint; version: bigint }): boolean {
    return this.id === other.id && this.version === other.version && this.confVer === other.confVer;
  }

  /** Gives it up, with the first reason that is given, and tells whether it still was in use. */
  invalidate(reason: InvalidReason): boolean {
    if (this.invalidReason !== undefined) return false;
    this.#note({ invalidReason: reason });
    this.expiresAt = -Infinity;
    return true;
  }

  /**
   * Sends to another peer as the leader from now on. Its store counts as known again, because a
   * peer vouched for it.
   */
  setLeader(index: number): boolean {
    const peer = this.peerAt(index);
    if (peer === undefined) return false;
    this.#peers[2 * index] = peer.store.asPeer(peer);
    const isChanged = this.leaderIndex !== index;
    this.leaderIndex = index;
    return isChanged;
  }

  /** Has it loaded again some time after now; what it knows is good enough until then. */
  reloadLater(): void {
    if (this.reload === "none") this.reload = "delayed";
  }

  /** The position of the peer on a store, or with an id; -1 if there is none. */
  indexOfPeer(peer: { readonly id?: bigint | undefined; readonly storeId: bigint }): number {
    return this.peers.findIndex(({ storeId }, index) =>
      storeId === peer.storeId && (peer.id === undefined || peer.id === this.peerIdAt(index))
    );
  }

  /** Takes borders over that are newer than the known ones. */
  updateBuckets(buckets: BucketsMeta | undefined): boolean {
    if (buckets === undefined || buckets.version <= (this.buckets?.version ?? -1n)) return false;
    this.#note({ buckets });
    return true;
  }

  /** The bucket that has the key, within the region; the region's own range when none is known. */
  bucketOf(key: Uint8Array): KeyRange {
    const keys = this.buckets?.keys ?? [];
    const { end } = this;
    let { start } = this;
    for (const border of keys) {
      if (border.length > 0 && compareBytes(border, key) <= 0) {
        if (compareBytes(border, start) > 0) start = border;
      } else if (border.length > 0) {
        return { start, end: this.endsBehind(border) ? border : end };
      }
    }
    return { start, end };
  }
}

/** Makes the peer that a region keeps of what PD says and the store that was resolved for it. */
export function peerOf(meta: PeerMeta, store: CachedStore): NewPeer {
  return { id: meta.id, peer: store.asPeer(meta) };
}

/** The leader as the position in a list of peers; the first peer when it is not in it. */
export function leaderIndexIn(peers: readonly NewPeer[], leader: PeerMeta | undefined): number {
  const index = leader === undefined ? -1 : peers.findIndex((peer) => peer.id === leader.id);
  return Math.max(0, index);
}

/** Why a request to the region could not go anywhere, for messages. */
export function whyUnusable(region: Region): string {
  const { liveness, id, address } = region.leader.store;
  const why = region.isValid && liveness !== "reachable"
    ? `store ${id} is ${liveness} at ${address}`
    : "its cached metadata is outdated";
  return `${why} (region ${region.id})`;
}

function sizeOf(region: Region): number {
  let bytes = REGION_BYTES + PEER_BYTES * region.peerCount + region.borderBytes;
  for (const key of region.buckets?.keys ?? []) bytes += ARRAY_BYTES + key.length;
  return bytes;
}

/** What is out of the ordinary with a region. */
interface Notes {
  readonly buckets: BucketsMeta | undefined;
  readonly invalidReason: InvalidReason | undefined;
  readonly proxyIndex: number;
  readonly mustExpire: boolean;
  readonly reload: Reload;
  readonly isShadowed: boolean;
}

const NO_NOTES: Notes = {
  buckets: undefined,
  invalidReason: undefined,
  proxyIndex: -1,
  mustExpire: false,
  reload: "none",
  isShadowed: false,
};

// Memory of a region with its place in the cache, of each of its peers, and of a key apart from its content; as
// measured by bench/region_cache_bench.ts, in the middle between the engines.
const REGION_BYTES = 270;
const PEER_BYTES = 16;
const ARRAY_BYTES = 200;
