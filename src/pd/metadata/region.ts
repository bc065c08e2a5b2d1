// SPDX-License-Identifier: Apache-2.0

import type { Buckets, Peer, Region, Store } from "../../../gen/metapb_pb.ts";
import { NodeState, PeerRole, StoreState } from "../../../gen/metapb_pb.ts";
import type { PeerStats, StoreStats } from "../../../gen/pdpb_pb.ts";
import type { ApiKeyCodec } from "../../codec/keyspace.ts";
import { TikvError } from "../../errors.ts";

/** Part of a region's Raft group. */
export interface PdPeer {
  /** Never used for another peer. */
  readonly id: bigint;
  /** The store that has it. */
  readonly storeId: bigint;
  /** The Raft role; the last two occur during membership changes. */
  readonly role: "voter" | "learner" | "incoming-voter" | "demoting-voter";
  /** It votes but holds no data. */
  readonly isWitness: boolean;
}

/** Region metadata from PD. */
export interface PdRegion {
  /** The region ID, which one half of a split keeps. */
  readonly id: bigint;
  /** Counts changes of the peers. */
  readonly confVer: bigint;
  /** Counts splits and merges. */
  readonly version: bigint;
  /** The start key, decoded as a user key. */
  readonly start: Uint8Array;
  /** The exclusive end key; empty for the last region visible to this client. */
  readonly end: Uint8Array;
  /** All of its peers. */
  readonly peers: readonly PdPeer[];
  /** The leader last reported to PD; undefined if unknown. */
  readonly leader?: PdPeer | undefined;
  /** IDs of peers reported as down. */
  readonly downPeers: readonly bigint[];
  /** IDs of peers whose Raft log is lagging. */
  readonly pendingPeers: readonly bigint[];
  /** Bucket boundaries, which divide the region into parts of similar size. */
  readonly buckets?: { readonly version: bigint; readonly keys: readonly Uint8Array[] } | undefined;
}

/** Store metadata from PD. */
export interface PdStore {
  /** Stays the same when the store moves to another address. */
  readonly id: bigint;
  /** `host:port` at which it serves clients, as it advertises it. */
  readonly address: string;
  /** `"offline"`: its data is being moved away. `"tombstone"`: it was removed. */
  readonly state: "up" | "offline" | "tombstone";
  /** Where it is, such as `zone` and `host`. */
  readonly labels: ReadonlyMap<string, string>;
  /** The TiKV version, such as `"8.5.0"`. */
  readonly version: string;
  /** The HTTP status address; empty if not reported. */
  readonly statusAddress: string;
  /** Where the other stores reach it; empty when it is `address`. */
  readonly peerAddress: string;
  /** The latest heartbeat statistics. Returned only by `pd.store()`, and absent for a new store. */
  readonly report?: PdStoreReport | undefined;
}

/** Statistics from a store's heartbeat to PD. Counts cover `intervalMs`. */
export interface PdStoreReport {
  /** Time of the heartbeat. */
  readonly at: Date;
  /** The interval that the counts cover; 0 if there are none yet. */
  readonly intervalMs: number;
  /** Size of its disk. */
  readonly capacityBytes: number;
  /** Free disk space. */
  readonly availableBytes: number;
  /** Regions that it has a peer of. */
  readonly regions: number;
  /** Bytes of keys and values that were read. */
  readonly readBytes: number;
  /** Bytes of keys and values that were written. */
  readonly writtenBytes: number;
  /** Requests for data. */
  readonly queries: number;
  /** Whether the store reports itself as busy. */
  readonly isBusy: boolean;
  /** 1 is healthy, 100 is the slowest. */
  readonly slowScore: number;
  /** Regions whose files on this store are corrupt; absent if there are none. */
  readonly damagedRegionIds?: readonly bigint[];
  /** Present while its gRPC service is paused. */
  readonly isPaused?: true;
  /** Present while it shuts down gracefully. */
  readonly isStopping?: true;
}

/** A region in any of the shapes in which PD sends it. */
export interface WireRegion {
  readonly region?: Region | undefined;
  readonly leader?: Peer | undefined;
  readonly downPeers: readonly PeerStats[];
  readonly pendingPeers: readonly Peer[];
  readonly buckets?: Buckets | undefined;
}

/**
 * Reads a region. Undefined when PD sent none, or one that has no key of the codec's keyspace.
 * Borders that the codec cannot read are an error; asking again would not change them.
 */
export function readRegion(wire: WireRegion, keys: ApiKeyCodec): PdRegion | undefined {
  const { region, leader, buckets } = wire;
  if (region === undefined) return undefined;
  const range = decodeBorders(region, keys);
  if (range === undefined) return undefined;
  return {
    id: region.id,
    confVer: region.regionEpoch?.confVer ?? 0n,
    version: region.regionEpoch?.version ?? 0n,
    // Copies: the message they come in holds a whole page of regions.
    start: range.start.slice(),
    end: range.end.slice(),
    peers: region.peers.map(readPeer),
    // PD sends an empty peer for a region whose leader it does not know.
    leader: leader === undefined || leader.id === 0n ? undefined : readPeer(leader),
    downPeers: wire.downPeers.map(({ peer }) => peer?.id ?? 0n).filter((id) => id !== 0n),
    pendingPeers: wire.pendingPeers.map(({ id }) => id),
    buckets: buckets === undefined || buckets.keys.length === 0 ? undefined : {
      version: buckets.version,
      keys: keys.decodeBucketKeys(buckets.keys).map((key) => key.slice()),
    },
  };
}

/** Tells a store of TiFlash, which has copies for analytics and takes none of the requests of TiKV. */
export function isTiFlash({ labels }: Pick<PdStore, "labels">): boolean {
  const engine = labels.get("engine");
  return engine === "tiflash" || engine === "tiflash_compute";
}

/** Reads a store. */
export function readStore(store: Store): PdStore {
  return {
    id: store.id,
    address: store.address,
    state: stateOf(store),
    labels: new Map(store.labels.map(({ key, value }) => [key, value])),
    version: store.version,
    statusAddress: store.statusAddress,
    peerAddress: store.peerAddress,
  };
}

/** The store with what it has reported, if it has. */
export function withReport(store: PdStore, stats: StoreStats | undefined): PdStore {
  const { startTimestamp: start = 0n, endTimestamp: end = 0n } = stats?.interval ?? {};
  if (stats === undefined || end === 0n) return store;
  const counts = Object.values(stats.queryStats ?? {}).filter((count) => typeof count === "bigint");
  const report: PdStoreReport = {
    at: new Date(Number(end) * 1_000),
    intervalMs: Math.max(0, Number(end - start) * 1_000),
    capacityBytes: Number(stats.capacity),
    availableBytes: Number(stats.available),
    regions: stats.regionCount,
    readBytes: Number(stats.bytesRead),
    writtenBytes: Number(stats.bytesWritten),
    queries: counts.reduce((sum, count) => sum + Number(count), 0),
    isBusy: stats.isBusy,
    slowScore: Number(stats.slowScore),
    ...stats.damagedRegionsId.length > 0 && { damagedRegionIds: stats.damagedRegionsId },
    ...stats.isGrpcPaused && { isPaused: true },
    ...stats.isStopping && { isStopping: true },
  };
  return { ...store, report };
}

function stateOf(store: Store): PdStore["state"] {
  if (store.state === StoreState.Tombstone || store.nodeState === NodeState.Removed) return "tombstone";
  return store.state === StoreState.Offline || store.nodeState === NodeState.Removing ? "offline" : "up";
}

function decodeBorders(
  region: Region,
  keys: ApiKeyCodec,
): { start: Uint8Array; end: Uint8Array } | undefined {
  try {
    return keys.decodeRegionRange({ start: region.startKey, end: region.endKey });
  } catch (cause) {
    if (!TikvError.is(cause)) throw cause;
    const what = `Cannot read the boundaries of region ${region.id}: ${cause.message}`;
    if (keys.apiVersion === "v1" && keys.mode === "txn") {
      // Trap 38: raw data cuts regions at plain keys, transactional data at encoded ones.
      const advice = "raw and transactional data were mixed in one cluster of API version 1";
      throw new TikvError("mixed-mode", `${what}; ${advice}`, { cause, context: { regionId: region.id } });
    }
    throw new TikvError("codec", what, { cause, context: { regionId: region.id } });
  }
}

function readPeer(peer: Peer): PdPeer {
  return {
    id: peer.id,
    storeId: peer.storeId,
    role: ROLES[peer.role] ?? "voter",
    isWitness: peer.isWitness,
  };
}

const ROLES: Readonly<Record<number, PdPeer["role"]>> = {
  [PeerRole.Voter]: "voter",
  [PeerRole.Learner]: "learner",
  [PeerRole.IncomingVoter]: "incoming-voter",
  [PeerRole.DemotingVoter]: "demoting-voter",
};
