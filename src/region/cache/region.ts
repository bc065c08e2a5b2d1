// SPDX-License-Identifier: Apache-2.0

import { compareBytes } from "../../bytes/compare.ts";
import { concatBytes, EMPTY } from "../../bytes/concat.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import type { BucketsMeta, PeerMeta, RegionMeta } from "./meta.ts";
import type { CachedStore, RegionPeer } from "./store.ts";

export type { RegionPeer } from "./store.ts";

/** Why a cached region was invalidated. */
export type InvalidReason =
  | "no-leader"
  | "region-not-found"
  | "epoch-not-match"
  | "store-not-found"
  | "other";

/**
 * Whether a usable region needs a reload.
 * - `none`: it does not.
 * - `on-access`: the next lookup reloads it, and falls back to the cached entry on failure.
 * - `delayed`: becomes `on-access` when the cache's sweep next visits it.
 */
export type ReloadState = "none" | "on-access" | "delayed";

/** A peer passed to the {@linkcode Region} constructor. */
export interface PeerInit {
  /** The peer ID, kept separately because `peer` is shared between regions. */
  readonly id: bigint;
  readonly peer: RegionPeer;
}

/**
 * Selects the read flags of `kvrpcpb.Context`: none for the leader, `replica_read` (uses ReadIndex) or
 * `stale_read` (requires a sufficient safe timestamp).
 */
export type ReadType = "plain" | "replica" | "stale";

/** The encoded `kvrpcpb.Context` for one peer of a region. */
export interface PeerContext {
  readonly store: CachedStore;
  /** The fields common to all requests. */
  readonly fixed: Uint8Array;
  /**
   * The complete encoded context for a first attempt with the `kind`, `maxExecutionMs` and `bucketsVersion`
   * below. Equal to `fixed` if `maxExecutionMs` is -1, which means that no complete context is cached.
   */
  readonly firstAttempt: Uint8Array;
  readonly kind: ReadType;
  readonly maxExecutionMs: number;
  readonly bucketsVersion: bigint | undefined;
}

/** The unpacked ID and keys, and encoded contexts, cached for recently used regions. */
export interface RecentRegionState {
  readonly id: bigint;
  readonly start: Uint8Array;
  readonly end: Uint8Array;
  /** One context for each peer that has been sent a request. */
  readonly contexts: readonly PeerContext[];
}

export interface RegionOptions {
  readonly meta: RegionMeta;
  /** Must not be empty. */
  readonly peers: readonly PeerInit[];
  readonly leaderIndex: number;
}

/**
 * A key range stored in a buffer that other ranges can share, because each `Uint8Array` has up to 200 bytes
 * of overhead. Comparisons run in place; `start` and `end` return copies.
 */
export class PackedRange implements KeyRange {
  // The start key, directly followed by the end key.
  #buffer: Uint8Array;
  #startOffset = 0;
  #endOffset: number;
  #limitOffset: number;

  constructor({ start, end }: KeyRange) {
    this.#buffer = concatBytes(start, end);
    this.#endOffset = start.length;
    this.#limitOffset = this.#buffer.length;
  }

  get start(): Uint8Array {
    return this.#buffer.slice(this.#startOffset, this.#endOffset);
  }

  /** Exclusive; empty when unbounded. */
  get end(): Uint8Array {
    return this.#isUnbounded() ? EMPTY : this.#buffer.slice(this.#endOffset, this.#limitOffset);
  }

  /** A view of the start key. Do not store it, because it retains the whole buffer. */
  get startView(): Uint8Array {
    return this.#buffer.subarray(this.#startOffset, this.#endOffset);
  }

  /** Combined length of the start and end keys. */
  get keyBytes(): number {
    return this.#limitOffset - this.#startOffset;
  }

  #isUnbounded(): boolean {
    return this.#endOffset === this.#limitOffset;
  }

  contains(key: Uint8Array): boolean {
    return this.compareStart(key) <= 0 && this.endsAfter(key);
  }

  /** Returns whether an exclusive end key (empty: unbounded) is in (start, end]. */
  containsByEnd(key: Uint8Array): boolean {
    if (this.#isUnbounded()) return key.length === 0 || this.compareStart(key) < 0;
    return key.length > 0 && this.compareStart(key) < 0 &&
      this.#compare(this.#endOffset, this.#limitOffset, key) >= 0;
  }

  endsAfter(key: Uint8Array): boolean {
    return this.#isUnbounded() || this.#compare(this.#endOffset, this.#limitOffset, key) > 0;
  }

  /** Equivalent to `compareBytes(start, key)`. */
  compareStart(key: Uint8Array): number {
    return this.#compare(this.#startOffset, this.#endOffset, key);
  }

  /** Returns the common prefix length of the start key and `key`, given that it is at least `knownLength`. */
  commonPrefixLength(key: Uint8Array, knownLength: number): number {
    const buffer = this.#buffer;
    const from = this.#startOffset;
    const bytes = this.#endOffset - from;
    const length = bytes < key.length ? bytes : key.length;
    let prefixLength = knownLength;
    while (prefixLength < length && buffer[from + prefixLength] === key[prefixLength]) prefixLength++;
    return prefixLength;
  }

  /** Like `compareStart()`, given the result of `commonPrefixLength()`. */
  compareStartFrom(key: Uint8Array, prefixLength: number): number {
    const bytes = this.#endOffset - this.#startOffset;
    if (prefixLength === bytes || prefixLength === key.length) return bytes - key.length;
    return (this.#buffer[this.#startOffset + prefixLength] as number) - (key[prefixLength] as number);
  }

  /**
   * Returns true if `next` reuses this range's end key as its start key. Compares offsets only, so false does
   * not imply a gap.
   */
  sharesEnd(next: PackedRange | undefined): boolean {
    return next !== undefined && next.#startOffset === this.#endOffset &&
      next.#endOffset === this.#limitOffset &&
      next.#buffer === this.#buffer;
  }

  /** Copies the keys into `buffer` after its first `usedBytes` bytes, and returns the new used length. */
  moveTo(buffer: Uint8Array, usedBytes: number): number {
    const oldBuffer = this.#buffer;
    const from = this.#startOffset;
    const startBytes = this.#endOffset - from;
    const bytes = this.keyBytes;
    // The previous range's end key usually equals this start key, so store it only once.
    const sharedOffset = usedBytes - startBytes;
    let prefixLength = 0;
    while (
      sharedOffset >= 0 && prefixLength < startBytes &&
      buffer[sharedOffset + prefixLength] === oldBuffer[from + prefixLength]
    ) prefixLength++;
    const offset = prefixLength === startBytes ? sharedOffset : usedBytes;
    for (let i = 0; i < bytes; i++) buffer[offset + i] = oldBuffer[from + i] as number;
    this.#buffer = buffer;
    this.#startOffset = offset;
    this.#endOffset = offset + startBytes;
    this.#limitOffset = offset + bytes;
    return this.#limitOffset;
  }

  #compare(from: number, to: number, key: Uint8Array): number {
    const buffer = this.#buffer;
    const bytes = to - from;
    const length = bytes < key.length ? bytes : key.length;
    for (let i = 0; i < length; i++) {
      const difference = (buffer[from + i] as number) - (key[i] as number);
      if (difference !== 0) return difference;
    }
    return bytes - key.length;
  }
}

/**
 * A cached region. A caller may keep using an entry that was replaced; TiKV returns a region error if it is
 * stale.
 */
export class Region extends PackedRange {
  /** The region ID, as the key of `RegionIndex`'s map. */
  readonly compactId: CompactU64;
  readonly #confVer: CompactU64;
  readonly #version: CompactU64;
  // Alternating shared `RegionPeer`s and peer IDs. An object per peer would more than double the region's
  // size.
  readonly #peers: (RegionPeer | CompactU64)[];
  // Copy-on-write; most regions share the defaults.
  #rareFields: RareFields = RARE_DEFAULTS;
  leaderIndex: number;
  /** Set only for recently used regions; see `RecentRegions`. */
  recent: RecentRegionState | undefined;

  /** Clock time at which the entry expires. Access extends it. */
  expiresAt = 0;
  // Intrusive LRU links, which save a list node per region.
  newer: Region | undefined;
  older: Region | undefined;

  constructor(options: RegionOptions) {
    const { meta, peers, leaderIndex } = options;
    super(meta);
    this.compactId = toCompactU64(meta.id);
    this.#confVer = toCompactU64(meta.confVer);
    this.#version = toCompactU64(meta.version);
    // Preallocated, because a grown array has spare capacity.
    this.#peers = new Array(2 * peers.length);
    for (const [index, { id, peer }] of peers.entries()) {
      this.#peers[2 * index] = peer;
      this.#peers[2 * index + 1] = toCompactU64(id);
    }
    this.leaderIndex = leaderIndex;
    if (meta.buckets !== undefined) this.#setRare({ buckets: meta.buckets });
    // Down peers were omitted, so the entry must eventually be reloaded.
    if (meta.downPeers.length > 0) this.mustExpire = true;
  }

  get id(): bigint {
    return this.recent?.id ?? BigInt(this.compactId);
  }

  get confVer(): bigint {
    return BigInt(this.#confVer);
  }

  get version(): bigint {
    return BigInt(this.#version);
  }

  override get start(): Uint8Array {
    return this.recent?.start ?? super.start;
  }

  override get end(): Uint8Array {
    return this.recent?.end ?? super.end;
  }

  /** The peers, in the order that PD returned them. */
  get peers(): RegionPeer[] {
    return this.#peers.filter((_, index) => index % 2 === 0) as RegionPeer[];
  }

  get peerCount(): number {
    return this.#peers.length / 2;
  }

  get leader(): RegionPeer {
    // `leaderIndex` is always in bounds, and there is at least one peer.
    return this.peerAt(this.leaderIndex) as RegionPeer;
  }

  get leaderId(): bigint {
    return this.peerIdAt(this.leaderIndex);
  }

  peerAt(index: number): RegionPeer | undefined {
    return this.#peers[2 * index] as RegionPeer | undefined;
  }

  peerIdAt(index: number): bigint {
    return BigInt(this.#peers[2 * index + 1] as CompactU64);
  }

  get buckets(): BucketsMeta | undefined {
    return this.#rareFields.buckets;
  }

  /** Set once the region is invalidated. */
  get invalidReason(): InvalidReason | undefined {
    return this.#rareFields.invalidReason;
  }

  get isValid(): boolean {
    return this.invalidReason === undefined;
  }

  /** The peer that last forwarded a request to the unreachable leader, or -1. */
  get proxyIndex(): number {
    return this.#rareFields.proxyIndex;
  }

  set proxyIndex(proxyIndex: number) {
    if (proxyIndex !== this.proxyIndex) this.#setRare({ proxyIndex });
  }

  /** If set, access no longer extends the TTL. */
  get mustExpire(): boolean {
    return this.#rareFields.mustExpire;
  }

  set mustExpire(mustExpire: boolean) {
    this.#setRare({ mustExpire });
  }

  get reload(): ReloadState {
    return this.#rareFields.reload;
  }

  set reload(reload: ReloadState) {
    this.#setRare({ reload });
  }

  /** Whether a newer region overlaps the end of this region's range. */
  get isShadowed(): boolean {
    return this.#rareFields.isShadowed;
  }

  set isShadowed(isShadowed: boolean) {
    this.#setRare({ isShadowed });
  }

  #setRare(fields: Partial<RareFields>): void {
    this.#rareFields = { ...this.#rareFields, ...fields };
  }

  /** Estimated memory use, including buckets. */
  get sizeBytes(): number {
    return sizeOf(this);
  }

  /** Compares the region ID and epoch. */
  isSameVersion(other: { id: bigint; confVer: bigint; version: bigint }): boolean {
    return this.id === other.id && this.version === other.version && this.confVer === other.confVer;
  }

  /** Invalidates the region, keeping the first reason. Returns whether it was valid. */
  invalidate(reason: InvalidReason): boolean {
    if (this.invalidReason !== undefined) return false;
    this.#setRare({ invalidReason: reason });
    this.expiresAt = -Infinity;
    return true;
  }

  /**
   * Switches the leader and returns whether it changed. Also refreshes the peer's cached store epoch, since
   * the peer was just confirmed as leader.
   */
  setLeader(index: number): boolean {
    const peer = this.peerAt(index);
    if (peer === undefined) return false;
    this.#peers[2 * index] = peer.store.asPeer(peer);
    const isChanged = this.leaderIndex !== index;
    this.leaderIndex = index;
    return isChanged;
  }

  /** Schedules a reload; the entry stays usable until then. */
  reloadLater(): void {
    if (this.reload === "none") this.reload = "delayed";
  }

  /** Returns the index of the peer with this store ID and, if given, peer ID; otherwise -1. */
  indexOfPeer(peer: { readonly id?: bigint | undefined; readonly storeId: bigint }): number {
    return this.peers.findIndex(({ storeId }, index) =>
      storeId === peer.storeId && (peer.id === undefined || peer.id === this.peerIdAt(index))
    );
  }

  /** Updates the buckets if their version is newer. Returns whether they were updated. */
  updateBuckets(buckets: BucketsMeta | undefined): boolean {
    if (buckets === undefined || buckets.version <= (this.buckets?.version ?? -1n)) return false;
    this.#setRare({ buckets });
    return true;
  }

  /** Returns the key's bucket, clamped to the region; without buckets, the region's range. */
  bucketOf(key: Uint8Array): KeyRange {
    const keys = this.buckets?.keys ?? [];
    const { end } = this;
    let { start } = this;
    for (const boundary of keys) {
      if (boundary.length > 0 && compareBytes(boundary, key) <= 0) {
        if (compareBytes(boundary, start) > 0) start = boundary;
      } else if (boundary.length > 0) {
        return { start, end: this.endsAfter(boundary) ? boundary : end };
      }
    }
    return { start, end };
  }
}

export function toPeerInit(meta: PeerMeta, store: CachedStore): PeerInit {
  return { id: meta.id, peer: store.asPeer(meta) };
}

/** Returns the leader's index, or 0 if it is not among the peers. */
export function findLeaderIndex(peers: readonly PeerInit[], leader: PeerMeta | undefined): number {
  const index = leader === undefined ? -1 : peers.findIndex((peer) => peer.id === leader.id);
  return Math.max(0, index);
}

/** Explains, for an error message, why no replica could be tried. */
export function unavailableReason(region: Region): string {
  const { liveness, id, address } = region.leader.store;
  const reason = region.isValid && liveness !== "reachable"
    ? `store ${id} is ${liveness} at ${address}`
    : "its cached metadata is outdated";
  return `${reason} (region ${region.id})`;
}

function sizeOf(region: Region): number {
  let bytes = REGION_BYTES + PEER_BYTES * region.peerCount + region.keyBytes;
  for (const key of region.buckets?.keys ?? []) bytes += ARRAY_BYTES + key.length;
  return bytes;
}

/** Fields that have their default value in most regions. */
interface RareFields {
  readonly buckets: BucketsMeta | undefined;
  readonly invalidReason: InvalidReason | undefined;
  readonly proxyIndex: number;
  readonly mustExpire: boolean;
  readonly reload: ReloadState;
  readonly isShadowed: boolean;
}

/** A u64, stored as a number if that is exact. Unlike a bigint, a small number needs no heap allocation. */
export type CompactU64 = number | bigint;

/** Converts a u64 so that equal values compare equal with `===`. `BigInt()` converts it back. */
export function toCompactU64(value: bigint): CompactU64 {
  return value <= Number.MAX_SAFE_INTEGER ? Number(value) : value;
}

const RARE_DEFAULTS: RareFields = {
  buckets: undefined,
  invalidReason: undefined,
  proxyIndex: -1,
  mustExpire: false,
  reload: "none",
  isShadowed: false,
};

// Overhead per cached region, per peer and per key array: the mean across engines, measured by
// bench/micro/region_cache_bench.ts.
const REGION_BYTES = 270;
const PEER_BYTES = 16;
const ARRAY_BYTES = 200;
